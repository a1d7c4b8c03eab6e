/*
 * The hosts of an Ingress: those of its rules, of server-alias and of from-to-www-redirect.
 *
 * The fact for a host has the indexes of its own "rules", those of other hosts in "aliases" by
 * host, and "redirectTo". An alias belongs to a whole nginx server, so the Ingresses of one host
 * and namespace tell each other their aliases through the node "aliases NAMESPACE/HOST".
 */
#include "admin/import/kube/ingress/ingress.h"

#include "proto/validate/validate.h"

enum { ALIASES_PER_HOST_MAX = 100 };

const json_t *ingress_all_rules(const struct source *source)
{
    const json_t *rules = value_at(source->object, "spec.rules");
    /* Other controllers also give their default backend the hosts that no rule has. */
    if (kube_is_foreign(source) && json_array_size(rules) > 0 &&
        ingress_has_default_backend(source, "*") && ingress_default_backend(source) != NULL) {
        json_t *all = kube_keep(source->kube, json_copy(unconst(rules)));
        (void)json_array_append_new(all, json_object());
        return all;
    }
    return json_array_size(rules) > 0 ? rules : kube_keep(source->kube, json_pack("[{}]"));
}

static json_t *join(struct source *source, const json_t *tls, const char *name)
{
    json_t *fact = ingress_join_host(source, name);
    if (value_at(fact, "rules") == NULL && value_at(fact, "aliases") == NULL &&
        value_at(fact, "redirectTo") == NULL) {
        ingress_add_secrets(source, tls, name, fact);
    }
    return fact;
}

static json_t *own_aliases(struct source *source)
{
    const json_t *value = kube_annotation(source, NGINX "server-alias");
    const json_t *names = kube_list(source->kube, text_of(value));
    json_t *aliases = kube_keep(source->kube, json_object());
    KUBE_EACH(name, names)
    {
        char canonical[NAME_LONG_MAX_BYTES + 1];
        struct err_info err = {0};
        if (name_at == ALIASES_PER_HOST_MAX) {
            kube_report(source, KUBE_ERROR, value, "server-alias: only the first %d are served",
                        ALIASES_PER_HOST_MAX);
            break;
        }
        if (text_is(text_of(name), "*") ||
            route_host_canonical(text_of(name), canonical, &err) != RC_OK) {
            kube_report(source, KUBE_ERROR, value,
                        "server-alias: %s is left out; expected a host name or *.DOMAIN",
                        text_of(name));
        } else {
            (void)json_object_set(aliases, canonical, json_true());
        }
    }
    return aliases;
}

/* Publishes the Ingress's own aliases, and returns those of all Ingresses of the host. */
static json_t *share_aliases(struct source *source, const char *host, json_t *own)
{
    struct kube *kube = source->kube;
    const char *key =
        kube_printf(kube, "aliases %s/%s", kube->live ? source->namespace_ : "", host);
    json_t *aliases = kube_keep(kube, json_copy(own));
    const char *class_name = ingress_class_name(source);
    if (json_object_size(own) > 0) {
        json_t *fact = graph_publish(kube->graph, key);
        kube_set(fact, "names", json_incref(own));
        kube_set_text(fact, "class", class_name);
    }
    json_t *facts = graph_facts(kube->graph, key);
    KUBE_EACH_MEMBER(id, fact, facts)
    {
        if (!text_is(id, source->id) && json_object_size(aliases) < ALIASES_PER_HOST_MAX &&
            (text_at_is(fact, "class", class_name) || *text_at(fact, "class") == '\0' ||
             *class_name == '\0')) {
            (void)json_object_update(aliases, value_at(fact, "names"));
        }
    }
    (void)json_object_del(aliases, host);
    return aliases;
}

/* A rule that cert-manager added for a challenge must not displace an alias or a redirect. */
static bool has_only_challenges(const json_t *rule)
{
    const json_t *paths = value_at(rule, "http.paths");
    KUBE_EACH(path, paths)
    {
        if (!ingress_is_challenge(path)) {
            return false;
        }
    }
    return json_array_size(paths) > 0;
}

static void join_www(struct source *source, const json_t *tls, const char *host)
{
    bool has_www = strncasecmp(host, "www.", strlen("www.")) == 0;
    const char *from = has_www ? host + strlen("www.") : kube_printf(source->kube, "www.%s", host);
    if (*host != '*' && *from != '\0' && *from != '*') {
        kube_set_text(join(source, tls, from), "redirectTo", host);
    }
}

void ingress_join_hosts(struct source *source)
{
    const json_t *tls = kube_keep(source->kube, ingress_index_tls(source));
    bool is_canary = kube_flag(source, NGINX "canary", false);
    bool redirects = kube_flag(source, NGINX "from-to-www-redirect", false) && !is_canary;
    json_t *own = is_canary ? kube_keep(source->kube, json_object()) : own_aliases(source);
    const json_t *rules = ingress_all_rules(source);
    KUBE_EACH(rule, rules)
    {
        const char *host = text_or(text_at(rule, "host"), "*");
        json_t *fact = join(source, tls, host);
        kube_append(fact, "rules", json_integer((json_int_t)rule_at));
        if (has_only_challenges(rule)) {
            continue;
        }
        kube_set(fact, "isReal", is_canary ? NULL : json_true());
        json_t *aliases = share_aliases(source, host, own);
        KUBE_EACH_MEMBER(alias, unused, aliases)
        {
            json_t *by_host = kube_child(join(source, tls, alias), "aliases");
            kube_append(kube_child(by_host, host), "rules", json_integer((json_int_t)rule_at));
        }
        if (redirects) {
            join_www(source, tls, host);
        }
    }
}

/* Within a namespace, a rule for the host wins over an alias. Between namespaces, age decides. */
static const struct source *find_real_source(const struct source *source)
{
    const struct kube *kube = source->kube;
    for (size_t i = 0; i < kube->source_count; i++) {
        const struct source *other = &kube->sources[i];
        bool is_real = !text_is(other->kind, "Ingress") || value_at(other->fact, "isReal") != NULL;
        bool is_own = !kube->live || text_is(other->namespace_, source->namespace_);
        if (is_own ? is_real : other < source) {
            return other;
        }
    }
    return NULL;
}

bool ingress_choose_rules(struct source *source, json_t *host)
{
    json_t *fact = source->fact;
    json_t *tenant = kube_tenant(source, host);
    json_t *aliases = value_at(fact, "aliases");
    const char *target = text_at(fact, "redirectTo");
    if (aliases == NULL && *target == '\0') {
        return true;
    }
    const struct source *real = find_real_source(source);
    if (real != NULL) {
        if (!text_is(real->namespace_, source->namespace_) || (aliases != NULL && real != source)) {
            kube_report(source, KUBE_NOTE, NULL, "%s is a host of %s %s/%s, so it is no %s",
                        text_at(host, "name"), real->kind, real->namespace_, real->name,
                        aliases != NULL ? "alias" : "redirect");
        }
    } else if (aliases != NULL) {
        if (value_at(tenant, "aliasOf") == NULL) {
            kube_set_text(tenant, "aliasOf", json_object_iter_key(json_object_iter(aliases)));
        }
        kube_set(
            fact, "aliasRules",
            json_incref(value_at(json_object_get(aliases, text_at(tenant, "aliasOf")), "rules")));
    } else {
        kube_set(fact, "redirects", json_true());
    }
    return json_array_size(ingress_rules(source)) > 0 || value_at(fact, "redirects") != NULL;
}

const json_t *ingress_rules(const struct source *source)
{
    static const char *const lists[] = {"rules", "aliasRules"};
    json_t *rules = kube_keep(source->kube, json_array());
    const json_t *all = ingress_all_rules(source);
    for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
        KUBE_EACH(index, value_at(source->fact, lists[i]))
        {
            (void)json_array_append(rules, json_array_get(all, (size_t)json_integer_value(index)));
        }
    }
    return rules;
}

const json_t *ingress_paths(const struct source *source)
{
    json_t *paths = kube_keep(source->kube, json_array());
    const json_t *rules = ingress_rules(source);
    for (size_t i = 0; i < json_array_size(rules); i++) {
        (void)json_array_extend(paths, value_at(json_array_get(rules, i), "http.paths"));
    }
    return paths;
}

bool ingress_has_root(const struct source *source)
{
    const json_t *paths = ingress_paths(source);
    for (size_t i = 0; i < json_array_size(paths); i++) {
        if (text_is(ingress_path_text(json_array_get(paths, i)), "/")) {
            return true;
        }
    }
    return false;
}

bool ingress_passes_tls(struct source *source)
{
    return kube_flag(source, NGINX "ssl-passthrough", false) &&
           (ingress_has_root(source) || json_array_size(ingress_paths(source)) == 0 ||
            ingress_default_backend(source) != NULL);
}
