/*
 * Attaches a route to the listeners of its parents, which gives it hosts, tables and TLS.
 */
#include "admin/import/kube/gateway/gateway.h"

#include <stdlib.h>

enum { HOSTNAMES_MAX = 16, PARENT_REFS_MAX = 32 }; /* as in the Gateway API */

/* How far a parentRef got with a listener. */
enum attachment { NO_LISTENER, NOT_ALLOWED, NO_HOSTNAME, ATTACHED };

struct parent {
    const json_t *ref, *plan;
    const char *id, *kind, *namespace_;
};

const char *gateway_host(struct kube *kube, const char *hostname)
{
    return after(hostname, "*.") != NULL ? kube_printf(kube, "*%s", hostname)
                                         : text_or(hostname, "*");
}

/* a.b.test gives **.b.test, then **.test, then *, then NULL. */
const char *gateway_wider_host(struct kube *kube, const char *name)
{
    if (text_is(name, "*")) {
        return NULL;
    }
    const char *dot = strchr(name + strspn(name, "*."), '.');
    return dot != NULL ? kube_printf(kube, "**%s", dot) : "*";
}

bool gateway_covers(const char *pattern, const char *host)
{
    const char *suffix = pattern + strspn(pattern, "*");
    size_t len = strlen(suffix);
    return *pattern == '*' && strlen(host) > len
               ? strcasecmp(suffix, host + strlen(host) - len) == 0
               : strcasecmp(pattern, host) == 0;
}

static bool meets(const json_t *requirement, const json_t *labels)
{
    const char *test = text_at(requirement, "operator");
    const json_t *value = json_object_get(labels, text_at(requirement, "key"));
    bool listed = value != NULL && kube_contains(value_at(requirement, "values"), text_of(value));
    return text_is(test, listed ? "In" : "NotIn") ||
           text_is(test, value != NULL ? "Exists" : "DoesNotExist");
}

bool gateway_allows(const struct source *source, const char *owner, const json_t *rule)
{
    const char *from = text_or(text_at(rule, "from"), "Same");
    if (!text_is(from, "Selector")) {
        return text_is(from, "All") ||
               (text_is(from, "Same") && text_is(owner, source->namespace_));
    }
    const json_t *labels = kube_namespace_labels(source);
    bool matches = json_is_object(value_at(rule, "selector"));
    KUBE_EACH_MEMBER(key, item, value_at(rule, "selector.matchLabels"))
    {
        matches &= json_equal(item, json_object_get(labels, key)) != 0;
    }
    KUBE_EACH(item, value_at(rule, "selector.matchExpressions"))
    {
        matches &= meets(item, labels);
    }
    return matches;
}

/* An import must not put the routes of an internal Gateway on the listeners of a public one. */
static void check_merge(struct source *source, const struct parent *parent, const char *table)
{
    json_t *first = kube_child(source->kube->emitted, kube_printf(source->kube, "table %s", table));
    const char *gateway = text_at(parent->plan, "gateway");
    kube_set_text(first, "id", text_or(text_at(first, "id"), gateway));
    if (!text_at_is(first, "id", gateway)) {
        kube_report(source, KUBE_BLOCK, parent->ref,
                    "%s and %s would share the same listeners; give them spec.addresses, or import "
                    "them separately",
                    text_at(first, "id"), gateway);
    }
}

static void join(struct source *source, const struct parent *parent, const json_t *listener,
                 const char *host)
{
    struct kube *kube = source->kube;
    if (value_at(listener, "faults.Programmed") != NULL) {
        /* A route keeps the host that it had while the listener's Secret is missing. */
        if (kube->live && text_at_is(listener, "table", "https") &&
            value_at(listener, "faults.Conflicted") == NULL) {
            json_t *fact = kube_join_host(source, "https", host);
            (void)kube_child(fact, "tables");
            kube_set(fact, "waiting", json_incref(value_at(listener, "binding")));
        }
        return;
    }
    if (gateway_is_isolated(kube, listener, host)) {
        kube_set_text(kube_child(kube_child(source->policy, "isolated"), host), "listener",
                      text_at(listener, "name"));
        return;
    }
    (void)kube_child(kube_child(source->policy, "joined"), host);
    const char *table = text_at(listener, "table"), *id = text_at(listener, "binding.id");
    json_t *gateway = value_at(listener, "binding.gateway");
    if (!kube->live) {
        check_merge(source, parent, table);
    }
    if (gateway_is_layer4(listener)) {
        json_t *fact = graph_publish(kube->graph, text_at(listener, "group"));
        (void)json_object_update(fact, value_at(listener, "socket"));
        (void)json_object_set(kube_child(fact, "listeners"), id, gateway);
        kube_set(fact, "blocked", source->blocked ? json_true() : NULL);
        return;
    }
    json_t *binding = gateway_binding(kube, listener, host);
    json_t *joined = kube_join_host(source, table, host);
    kube_set(kube_child(joined, "tables"), table, json_incref(binding));
    /* Several Gateways can share a table, and the Policies of all of them apply. */
    (void)json_object_set(kube_child(kube_child(joined, "listeners"), table), id, gateway);
    if (*host == '*' && gateway_is_http(source)) {
        json_t *fact = kube_publish(kube, "wildcard %s %s", text_at(binding, "id"), host);
        kube_set(fact, "blocked", source->blocked ? json_true() : NULL);
    }
}

static enum attachment attach(struct source *source, const struct parent *parent,
                              const json_t *listener)
{
    struct kube *kube = source->kube;
    const char *name = text_at(listener, "name");
    const char *port = text_at(listener, "port");
    if (!text_is(text_or(text_at(parent->ref, "sectionName"), name), name) ||
        !text_is(text_or(text_at(parent->ref, "port"), port), port)) {
        return NO_LISTENER;
    }
    if (!kube_contains(value_at(listener, "kinds"), source->kind) ||
        !gateway_allows(source, parent->namespace_, value_at(listener, "namespaces"))) {
        return NOT_ALLOWED;
    }
    enum attachment result = NO_HOSTNAME;
    const char *pattern = text_at(listener, "host");
    const json_t *hostnames = value_at(source->object, "spec.hostnames");
    for (size_t i = 0; i == 0 || i < json_array_size(hostnames); i++) {
        const char *host = gateway_host(kube, text_of(json_array_get(hostnames, i)));
        if (gateway_covers(pattern, host) || gateway_covers(host, pattern)) {
            join(source, parent, listener, gateway_covers(pattern, host) ? host : pattern);
            (void)kube_publish(kube, "attached %s/%s", parent->id, name);
            result = ATTACHED;
            if (value_at(listener, "binding.secrets") != NULL) {
                source->binding = value_at(listener, "binding"); /* for gateway_check_backend */
            }
        }
    }
    return result;
}

static enum attachment attach_all(struct source *source, const struct parent *parent,
                                  const json_t *listeners)
{
    enum attachment best = NO_LISTENER;
    KUBE_EACH(listener, listeners)
    {
        enum attachment result = attach(source, parent, listener);
        best = MAX(best, result);
    }
    return best;
}

/* The reference as the API server stores it, with its defaults. */
static json_t *status_ref(const struct parent *parent)
{
    const json_t *ref = parent->ref;
    json_t *copy = json_pack("{ss ss ss}", "group", GATEWAY_GROUP, "kind", parent->kind, "name",
                             text_at(ref, "name"));
    kube_set_text(copy, "namespace", text_at(ref, "namespace"));
    kube_set_text(copy, "sectionName", text_at(ref, "sectionName"));
    if (value_at(ref, "port") != NULL) {
        kube_set(copy, "port", json_integer(strtoll(text_at(ref, "port"), NULL, 10)));
    }
    return copy;
}

static void deny_orphan(struct source *source, const struct parent *parent)
{
    kube_report(source, KUBE_BLOCK, parent->ref, "the input has no %s", parent->id);
    KUBE_EACH(hostname, value_at(source->object, "spec.hostnames"))
    {
        json_t *fact =
            kube_join_host(source, "http", gateway_host(source->kube, text_of(hostname)));
        kube_set(fact, "tables", json_pack("{s{} s{s[]}}", "http", "https", "secrets"));
    }
}

static void attach_parent(struct source *source, const struct parent *parent, json_t *ancestors)
{
    static const char *const faults[][2] = {
        [NO_LISTENER] = {"NoMatchingParent", "no listener has this sectionName and port"},
        [NOT_ALLOWED] = {"NotAllowedByListeners",
                         "no listener allows routes of this kind and namespace"},
        [NO_HOSTNAME] = {"NoMatchingListenerHostname", "no listener has a matching hostname"},
    };
    const char *name = text_at(parent->ref, "name");
    json_t *entry = kube_child(kube_child(kube_status_fact(source), "parents"),
                               kube_dump(source->kube, parent->ref));
    kube_set(entry, "ref", status_ref(parent));
    if (json_array_size(value_at(source->object, "spec.hostnames")) > HOSTNAMES_MAX) {
        kube_report(source, KUBE_BLOCK, NULL, "left out: more than %d hostnames", HOSTNAMES_MAX);
        return;
    }
    if (kube_shard_domain(source) == NULL) {
        kube_fault(entry, "Accepted", "NoShard", "no Shard selects the route");
        return;
    }
    const char *gateway = text_at(parent->plan, "gateway");
    const char *mismatch = kube_shard_mismatch(source, gateway);
    if (mismatch != NULL) {
        kube_fault(entry, "Accepted", "OtherShard", mismatch);
        kube_report_as(source, "OtherShard", KUBE_ERROR, NULL, "%s", mismatch);
        /* Otherwise its own Shard still serves it, and clients may rely on that. */
        if (source->kube->options.is_named) {
            return;
        }
    }
    const char *gateway_namespace = strchr(gateway, '/') + 1;
    const char *gateway_name = strchr(gateway_namespace, '/') + 1;
    gateway_check_policy(source, "Gateway", gateway_name);
    if (value_at(parent->plan, "blocked") != NULL) {
        kube_report(source, KUBE_BLOCK, NULL, "%s cannot be translated", parent->id);
    }
    if (!text_is(gateway, parent->id)) {
        gateway_check_policy(source, parent->kind, name);
    }
    const json_t *listeners = value_at(parent->plan, "listeners");
    if (listeners == NULL) {
        listeners = gateway_candidates(source, parent->id, parent->ref);
    }
    enum attachment best = attach_all(source, parent, listeners);
    if (best < ATTACHED) { /* the reason depends on the other listeners too */
        listeners = value_at(gateway_plan(source->kube, parent->id), "listeners");
        best = attach_all(source, parent, listeners);
    }
    if (best < ATTACHED) {
        const char *message =
            listeners == NULL ? "the parent has no accepted listeners" : faults[best][1];
        kube_fault(entry, "Accepted", faults[best][0], message);
        kube_report_as(source, faults[best][0], KUBE_ERROR, parent->ref,
                       "not attached to %s %s: %s", parent->kind, name, message);
        return;
    }
    kube_set(kube_child(ancestors, gateway), "ref",
             json_pack("{ss ss ss% ss}", "group", GATEWAY_GROUP, "kind", "Gateway", "namespace",
                       gateway_namespace, strcspn(gateway_namespace, "/"), "name", gateway_name));
}

/* part is a rule or one of its backendRefs. */
static void check_references(struct source *source, const json_t *part, json_t *ancestors)
{
    KUBE_EACH(item, value_at(part, "backendRefs"))
    {
        gateway_check_backend(source, item, ancestors);
        check_references(source, item, ancestors);
    }
    KUBE_EACH(item, value_at(part, "filters"))
    {
        if (value_at(item, "requestMirror") != NULL) {
            gateway_check_backend(source, value_at(item, "requestMirror.backendRef"), ancestors);
        } else if (value_at(item, "extensionRef") != NULL) {
            kube_fault(kube_status_fact(source), "ResolvedRefs", "InvalidKind",
                       "Skein has no extension filters");
        }
    }
}

/* The API keeps such a route Accepted, so only an Event can show that it gets no requests. */
static void report_isolated_hosts(struct source *source)
{
    KUBE_EACH_MEMBER(host, entry, value_at(source->policy, "isolated"))
    {
        if (source->kube->live &&
            json_object_get(value_at(source->policy, "joined"), host) == NULL) {
            kube_report_as(source, "NotServed", KUBE_NOTE, NULL,
                           "host %s belongs to a more specific listener than %s, and the route is "
                           "not attached to that one",
                           host, text_at(entry, "listener"));
        }
    }
}

void gateway_route_task(struct kube *kube, const char *id)
{
    struct source source = kube_source(kube, id);
    source.policy = kube_keep(kube, json_object());
    const json_t *refs = value_at(source.object, "spec.parentRefs");
    if (!kube->live && (json_array_size(refs) == 0 || json_array_size(refs) > PARENT_REFS_MAX)) {
        kube_report(&source, KUBE_ERROR, NULL, "left out: expected 1 to %d parentRefs",
                    PARENT_REFS_MAX);
        return;
    }
    json_t *ancestors = NULL;
    KUBE_EACH(item, refs)
    {
        struct parent parent = {.ref = item,
                                .kind = text_or(text_at(item, "kind"), "Gateway"),
                                .namespace_ =
                                    text_or(text_at(item, "namespace"), source.namespace_)};
        parent.id =
            kube_printf(kube, "%s/%s/%s", parent.kind, parent.namespace_, text_at(item, "name"));
        if (value_at(item, "group") == NULL || text_at_is(item, "group", GATEWAY_GROUP)) {
            parent.plan = gateway_parent(kube, parent.id);
        }
        if (parent.plan != NULL && ancestors == NULL) {
            ancestors = kube_keep(kube, json_object());
            (void)gateway_check_fields(&source, NULL);
            kube_report_unread(&source);
            gateway_check_policy(&source, source.kind, source.name);
        }
        if (parent.plan != NULL) {
            attach_parent(&source, &parent, ancestors);
        } else if (!kube->live) {
            deny_orphan(&source, &parent);
        }
    }
    report_isolated_hosts(&source);
    const json_t *rules = ancestors != NULL ? value_at(source.object, "spec.rules") : NULL;
    KUBE_EACH(item, rules)
    {
        check_references(&source, item, ancestors);
    }
}
