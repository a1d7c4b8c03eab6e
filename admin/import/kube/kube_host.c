/*
 * Translates all sources of one host, and leaves out the namespaces that have no valid route there.
 */
#include "admin/import/kube/gateway/gateway.h"
#include "admin/import/kube/ingress/ingress.h"
#include "node/base/mem.h"
#include "proto/validate/validate.h"

enum { ROUNDS_MAX = 8 }; /* translations of one host, each without some more namespaces */

bool kube_is_node_table(const char *table)
{
    return text_is(table, "http") || text_is(table, "https");
}

const char *kube_host_key(struct kube *kube, const char *table, const char *name)
{
    struct err_info err = {0};
    char canonical[NAME_LONG_MAX_BYTES + 1];
    bool valid = route_host_canonical(name, canonical, &err) == RC_OK;
    return kube_printf(kube, "host %s/%s", kube_is_node_table(table) ? "" : table,
                       valid ? canonical : name);
}

json_t *kube_join_host(struct source *source, const char *table, const char *name)
{
    const char *key = kube_host_key(source->kube, table, name);
    json_t *fact = graph_publish(source->kube->graph, key);
    kube_announce_claim(source, key);
    kube_set(fact, "blocked", source->blocked ? json_true() : NULL);
    if (*name == '*') {
        (void)kube_publish(source->kube, "wildcards of %s", source->namespace_);
    }
    return fact;
}

const char *kube_home(const struct source *source, const json_t *host)
{
    return source->kube->live ? source->namespace_
                              : text_or(text_at(host, "namespace"), source->namespace_);
}

json_t *kube_tenant(const struct source *source, json_t *host)
{
    return source->kube->live ? kube_child(kube_child(host, "tenants"), source->namespace_) : host;
}

/* Other invalid Routes, and Gateway API routes, count as absent, as their APIs define. */
static bool may_have_access_rule(const struct source *source)
{
    const json_t *annotations = value_at(source->object, "metadata.annotations");
    return text_is(source->kind, "Ingress") ||
           (text_is(source->kind, "Route") &&
            (json_object_get(annotations, "haproxy.router.openshift.io/ip_allowlist") != NULL ||
             json_object_get(annotations, "haproxy.router.openshift.io/ip_whitelist") != NULL));
}

/* Finds the sources that were not dropped or, with deny_dropped, those that close the host. */
static void find_sources(struct kube *kube, json_t *host, const json_t *dropped, bool deny_dropped)
{
    const char *key = text_at(host, "key");
    size_t count = 0;
    kube->sources = kube_sources(kube, key, &count);
    if (graph_count(kube->graph, key) > count) {
        kube_set(host, "gateways",
                 json_incref(value_at(graph_facts(kube->graph, key), "gateways")));
    }
    kube->source_count = 0;
    for (size_t i = 0; i < count; i++) {
        struct source *source = &kube->sources[i];
        bool is_dropped =
            json_object_get(dropped, kube_printf(kube, "status %s", source->id)) != NULL;
        if (deny_dropped ? !is_dropped || !may_have_access_rule(source) : is_dropped) {
            continue;
        }
        source->blocked |= deny_dropped;
        (void)kube_child(kube_child(host, "contenders"), source->namespace_);
        kube->sources[kube->source_count++] = *source;
    }
    kube_admit_sources(kube, host);
    for (size_t i = 0; i < kube->source_count; i++) {
        struct source *source = &kube->sources[i];
        kube_append(kube_tenant(source, host), "sources", json_string(source->id));
    }
}

static void for_ingresses(struct kube *kube, json_t *host,
                          void (*run)(struct source *source, json_t *host))
{
    for (size_t i = 0; i < kube->source_count; i++) {
        if (text_is(kube->sources[i].kind, "Ingress")) {
            run(&kube->sources[i], host);
        }
    }
}

static json_t *translate_host(struct kube *kube, const char *key, const json_t *dropped,
                              bool deny_dropped)
{
    json_t *host = kube_keep(kube, json_pack("{ss ss}", "key", key, "name", strchr(key, '/') + 1));
    find_sources(kube, host, dropped, deny_dropped);
    for_ingresses(kube, host, ingress_survey);
    ingress_sort_alb(kube);
    gateway_survey(kube, host);
    for (size_t i = 0; i < kube->source_count; i++) {
        struct source *source = &kube->sources[i];
        if (text_is(source->kind, "Route")) {
            openshift_translate(source, host);
        } else if (text_is(source->kind, "Ingress")) {
            ingress_translate(source, host);
        } else {
            gateway_translate(source, host);
        }
    }
    for_ingresses(kube, host, ingress_finish);
    gateway_finish(kube, host);
    MEM_FREE(kube->sources);
    return host;
}

/* Returns the status fact of a source that leaves a host, without the notes on its routes there. */
static json_t *report_dropped(struct kube *kube, const char *id, const json_t *host)
{
    struct source source = {.kube = kube, .id = id};
    json_t *fact = kube_status_fact(&source), *problems = value_at(fact, "problems"), *reason;
    const char *message;
    void *next;
    json_object_foreach_safe(problems, next, message, reason)
    {
        if (text_is(text_of(reason), "Approximated")) {
            (void)json_object_del(problems, message);
        }
    }
    kube_remove(fact, "served routes");
    kube_report_as(&source, "NotServed", KUBE_ERROR, NULL,
                   "not served on host %s, where the namespace has no valid route",
                   text_at(host, "name"));
    return fact;
}

/*
 * A denial keeps requests from the more open routes of its own namespace. Without such routes it
 * could only take the requests of others, so the namespace leaves the host, unless it owns the host
 * and was already served there. dropped receives the status facts of its sources. Returns whether
 * any were added.
 */
static bool drop_invalid_tenants(struct kube *kube, const json_t *host, json_t *dropped)
{
    size_t before = json_object_size(dropped);
    KUBE_EACH_MEMBER(namespace_, tenant, value_at(host, "tenants"))
    {
        const json_t *sources = value_at(tenant, "sources");
        size_t own_wildcards = *text_at(host, "name") == '*' ? json_array_size(sources) : 0;
        if (value_at(tenant, "hasDenial") == NULL || value_at(tenant, "stays") != NULL ||
            (json_object_size(value_at(host, "contenders")) == 1 &&
             graph_count(kube->graph, kube_printf(kube, "wildcards of %s", namespace_)) >
                 own_wildcards)) {
            continue;
        }
        KUBE_EACH(id, sources)
        {
            (void)json_object_set(dropped, kube_printf(kube, "status %s", text_of(id)),
                                  report_dropped(kube, text_of(id), host));
        }
    }
    return json_object_size(dropped) > before;
}

static void discard_output(struct kube *kube)
{
    (void)json_array_clear(kube->documents);
    (void)json_object_clear(graph_published(kube->graph));
}

/*
 * A host without Routes would be served by a wildcard, so the dropped sources deny their paths.
 * The status of the sources stays as it is.
 */
static json_t *close_host(struct kube *kube, const char *key, const json_t *dropped)
{
    json_t *facts = kube_keep(kube, json_copy(graph_published(kube->graph)));
    discard_output(kube);
    json_t *host = translate_host(kube, key, dropped, true);
    (void)json_object_update(graph_published(kube->graph), facts);
    return host;
}

/* The record has "invalid" if only invalid objects want the host. */
static json_t *settle_host(struct kube *kube, const char *key)
{
    json_t *dropped = kube_keep(kube, json_object());
    json_t *host = translate_host(kube, key, dropped, false);
    json_t *first = value_at(host, "first");
    for (int round = 1; round < ROUNDS_MAX && drop_invalid_tenants(kube, host, dropped); round++) {
        discard_output(kube);
        (void)json_object_update(graph_published(kube->graph), dropped);
        host = translate_host(kube, key, dropped, false);
    }
    if (json_object_size(dropped) == 0 || json_array_size(kube->documents) > 0 ||
        text_at_is(host, "name", "*") ||
        json_object_get(graph_value(kube->graph, "held hosts"), key) != NULL) {
        return host;
    }
    bool has_listener = value_at(host, "first") != NULL;
    host = close_host(kube, key, dropped);
    kube_set(host, "first", json_incref(first));
    kube_set(host, "invalid", json_true());
    kube_set(host, "closed", has_listener ? NULL : json_true());
    return host;
}

/* Only a stored Route shows that a namespace has the host. */
static bool must_keep_tenure(struct kube *kube, const json_t *host, const char *table)
{
    return value_at(host, "first.waiting") != NULL && json_array_size(kube->documents) == 0 &&
           text_is(table, "https") && !text_at_is(host, "name", "*") &&
           kube_is_incumbent(kube, text_at(host, "key"), text_at(host, "first.namespace"));
}

/* Where a host has no Route, its requests must not go to a newer wildcard of another namespace. */
static void keep_from_strangers(struct kube *kube, json_t *host, const char *table)
{
    const json_t *first = value_at(host, "first");
    if (json_object_get(value_at(host, "claims"), table) != NULL ||
        !(must_keep_tenure(kube, host, table) ||
          kube_would_fall_to_stranger(kube, text_at(host, "key"), first, table))) {
        return;
    }
    struct source owner = kube_source(kube, text_at(first, "id"));
    owner.quiet = true;
    json_t *spec = json_pack("{ss s[s] s{si}}", "host", text_at(host, "name"), "listeners", table,
                             "respond", "status", 404);
    if (!text_is(table, "http")) {
        kube_set(spec, "tls", json_pack("{ss ss}", "termination", "Edge", "insecure", "Allow"));
    }
    kube_emit_route(&owner, NULL, host, kube_keep(kube, spec));
}

/* Only a translation shows which claims on a wildcard are valid. All hosts run after this trial. */
void kube_domain_task(struct kube *kube, const char *key)
{
    const char *host_key = strchr(key, ' ') + 1;
    const json_t *host = settle_host(kube, host_key);
    discard_output(kube);
    kube_publish_owners(kube, host_key, value_at(host, "owners"), value_at(host, "closed") != NULL);
}

void kube_host_task(struct kube *kube, const char *key)
{
    json_t *host = settle_host(kube, key);
    const char *table = text_or(text_at(host, "first.table"), "http");
    if (kube->live && value_at(host, "first") != NULL) {
        if (strstr(key, " /") != NULL) {
            keep_from_strangers(kube, host, "http");
            keep_from_strangers(kube, host, "https");
        } else if (!kube_is_node_table(table)) {
            keep_from_strangers(kube, host, table);
        }
    }
    KUBE_EACH(route, value_at(host, "invalid") != NULL ? kube->documents : NULL)
    {
        put(value_at(route, "metadata.annotations"), KUBE_NO_CLAIM_ANNOTATION, json_string("true"));
    }
}
