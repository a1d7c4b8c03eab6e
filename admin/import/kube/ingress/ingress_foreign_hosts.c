/*
 * ALB, Kong and Traefik compare a request with the rules of all hosts, whereas Skein chooses the
 * host first. This file finds the Ingresses for which that changes the result, and denies them.
 */
#include "admin/import/kube/ingress/ingress.h"

/* One path of a rule. */
struct entry {
    const struct source *source;
    const char *host; /* "" without one */
    size_t rule_at;
    const json_t *path;
};

static bool compares_all_hosts(const struct source *source)
{
    return source->controller == CONTROLLER_ALB || source->controller == CONTROLLER_TRAEFIK ||
           source->controller == CONTROLLER_KONG;
}

/* The node of the Ingresses with a wildcard or without a host. No tenant may deny another's. */
static const char *wide_rules_key(struct source *source)
{
    if (!source->kube->live) {
        return "wide rules";
    }
    return kube_printf(source->kube, "wide rules %s/%s/%d", source->namespace_,
                       ingress_effective_class(source), (int)source->controller);
}

void ingress_publish_foreign(struct source *source)
{
    if (!compares_all_hosts(source)) {
        return;
    }
    ingress_join_alb_group(source);
    const json_t *rules = ingress_all_rules(source);
    KUBE_EACH(rule, rules)
    {
        if (*text_or(text_at(rule, "host"), "*") == '*') {
            (void)graph_publish(source->kube->graph, wide_rules_key(source));
        }
    }
}

/* The wildcards of ALB and Kong match several labels. Skein gives such names to the host "*". */
static bool covers(const struct source *source, const char *wide, const char *name)
{
    bool is_deep = source->controller != CONTROLLER_TRAEFIK;
    if (*wide != '*' || text_is(name, "*")) {
        return text_is(name, "*") ? *wide == '*' && is_deep : *wide == '\0';
    }
    const char *dot = strchr(name, '.');
    while (is_deep && dot != NULL && strcasecmp(dot, wide + 1) != 0) {
        dot = strchr(dot + 1, '.');
    }
    return dot != NULL && strcasecmp(dot, wide + 1) == 0 && strcasecmp(wide, name) != 0;
}

/* The length of the text with which every matching request starts. */
static size_t literal_length(const char *text)
{
    size_t len = after(text, "/~") != NULL ? 0 : strcspn(text, "*?");
    return len - (len > 0 && text[len - 1] == '/');
}

static bool may_overlap(const struct entry *left, const struct entry *right)
{
    const char *a = text_at(left->path, "path");
    const char *b = text_at(right->path, "path");
    size_t a_len = literal_length(a);
    size_t b_len = literal_length(b);
    return strncmp(a, b, MIN(a_len, b_len)) == 0;
}

/* The length of the rule that Traefik 3 writes, which is its priority. */
static size_t traefik_length(const struct entry *entry)
{
    const char *path = text_at(entry->path, "path");
    bool is_exact = text_at_is(entry->path, "pathType", "Exact");
    size_t len = strlen(entry->host);
    if (*entry->host == '*') {
        len += strlen("HostRegexp(`^[a-zA-Z0-9-]+$`)") - 1;
        for (const char *at = entry->host; *at != '\0'; at++) {
            len += *at == '.'; /* escaped */
        }
    } else if (len > 0) {
        len += strlen("Host(``)");
    }
    if (*path != '\0') {
        len += (len > 0 ? strlen(" && ") : 0) + strlen(is_exact ? "Path(``)" : "PathPrefix(``)");
    }
    return len + strlen(path);
}

/* Kong prefers the route with more kinds of conditions, and then a host without a wildcard. */
static int kong_weight(const struct entry *entry)
{
    const json_t *methods = kube_annotation_of(entry->source->object, "konghq.com/methods");
    int kinds = (*entry->host != '\0') + (methods != NULL);
    return 2 * kinds + (*entry->host != '\0' && *entry->host != '*');
}

static bool may_precede(const struct entry *wide, const struct entry *own)
{
    if (own->source->controller == CONTROLLER_TRAEFIK) {
        return traefik_length(wide) >= traefik_length(own);
    }
    if (own->source->controller == CONTROLLER_KONG) {
        return kong_weight(wide) >= kong_weight(own);
    }
    int order = ingress_compare_alb(wide->source, own->source);
    return order != 0 ? order < 0 : wide->rule_at < own->rule_at;
}

static void check_precedence(struct source *source, const struct entry *wide)
{
    const json_t *rules = ingress_all_rules(source);
    KUBE_EACH(index, value_at(source->fact, "rules"))
    {
        size_t rule_at = (size_t)json_integer_value(index);
        const json_t *rule = json_array_get(rules, rule_at);
        KUBE_EACH(path, value_at(rule, "http.paths"))
        {
            struct entry own = {source, text_at(rule, "host"), rule_at, path};
            if (may_overlap(wide, &own) && may_precede(wide, &own)) {
                kube_report(source, KUBE_BLOCK, path,
                            "%s can prefer path %s of host %s in Ingress %s to this path, and "
                            "Skein chooses the host first; list the paths for each host",
                            kube_controller_name(source), text_at(wide->path, "path"),
                            text_or(wide->host, "*"), wide->source->name);
                return;
            }
        }
    }
}

/* Returns whether the other Ingress has a rule that also matches the host. */
static bool check_ingress(struct source *source, const struct source *other, const char *name,
                          bool compares)
{
    bool is_same = text_is(other->id, source->id);
    bool found = false;
    const json_t *rules = ingress_all_rules(other);
    KUBE_EACH(rule, rules)
    {
        struct entry wide = {other, text_at(rule, "host"), rule_at, NULL};
        if (!covers(source, wide.host, name)) {
            continue;
        }
        /* The empty rule stands for a default backend. */
        found |= json_object_size(rule) == 0 && !is_same;
        KUBE_EACH(path, value_at(rule, "http.paths"))
        {
            if (is_same && rule_at + path_at == 0 && *wide.host == '\0' &&
                ingress_is_alb_redirect(source, path)) {
                continue; /* translated for all hosts of the Ingress */
            }
            found = true;
            wide.path = path;
            if (compares && !source->blocked) {
                check_precedence(source, &wide);
            }
        }
    }
    return found;
}

/* Returns the name of an Ingress with a rule that also matches the host, or NULL. */
static const char *check_all(struct source *source, const json_t *host, bool compares)
{
    struct kube *kube = source->kube;
    const char *found = NULL;
    json_t *facts =
        compares_all_hosts(source) ? graph_facts(kube->graph, wide_rules_key(source)) : NULL;
    KUBE_EACH_MEMBER(id, fact, facts)
    {
        struct source other = kube_source(kube, id);
        other.controller = source->controller; /* they have the same class */
        if ((source->controller != CONTROLLER_ALB || ingress_shares_alb(source, &other)) &&
            check_ingress(source, &other, text_at(host, "name"), compares)) {
            found = other.name;
        }
    }
    return found;
}

void ingress_check_wider_hosts(struct source *source, const json_t *host)
{
    (void)check_all(source, host, true);
}

void ingress_check_fallback(struct source *source, const json_t *rule, const json_t *host)
{
    struct kube *kube = source->kube;
    if (!compares_all_hosts(source) || text_at_is(host, "name", "*") ||
        kube_is_claimed(kube, host, kube_keep(kube, json_object()))) {
        return;
    }
    const char *other = check_all(source, host, false);
    if (other != NULL) {
        kube_report(source, KUBE_BLOCK, rule,
                    "%s gives other paths of host %s to a wider rule of Ingress %s, and Skein does "
                    "not; repeat those paths for the host",
                    kube_controller_name(source), text_at(host, "name"), other);
    }
}
