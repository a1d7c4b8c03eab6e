/*
 * The entries of this router in the status of an OpenShift Route.
 *
 * Two routers can have the same name, so an entry is ours by the signature in its condition
 * Admitted. A new Route has no entry that could show such a conflict. A name therefore counts as
 * taken everywhere while more namespaces have another router's entries of that name than ours. A
 * tenant, who may be able to write a status, cannot cause that alone.
 */
#include "admin/import/kube/gateway/gateway.h"

#define SIGNED_KEY "all entries are signed"

void kube_model_set_always_signed(struct kube *kube, bool is_true)
{
    graph_put(kube->graph, SIGNED_KEY, is_true ? json_true() : NULL);
}

/* The field takes no IP address. */
static const char *host_name_of(const json_t *addresses)
{
    const char *first = text_of(json_array_get(addresses, 0));
    return gateway_is_ip(first) ? "" : first;
}

static bool is_ours(struct kube *kube, const json_t *entry)
{
    const json_t *admitted = kube_find_entry(value_at(entry, "conditions"), "type", "Admitted");
    enum kube_party signer = kube_signer(kube, admitted);
    if (signer != KUBE_THIRD_PARTY) {
        return signer == KUBE_THIS_ROUTER;
    }
    /* Version 0.5 signed nothing, and named its entries like its objects in Skein. */
    return text_at_is(entry, "routerName", kube->options.managed_by) &&
           graph_value(kube->graph, SIGNED_KEY) == NULL &&
           text_at_is(entry, "routerCanonicalHostname",
                      host_name_of(graph_value(kube->graph, "addresses")));
}

/* entries maps names to canonical host names. placement is NULL without Shards. */
static void add_entry(struct kube *kube, const json_t *placement, json_t *entries)
{
    const char *name = text_or(text_at(placement, "entry"), kube->options.router_name);
    const char *hostname = host_name_of(value_at(placement, "addresses"));
    if (value_at(placement, "addresses") == NULL) {
        hostname = text_or(kube->options.canonical_hostname,
                           host_name_of(graph_value(kube->graph, "addresses")));
    }
    if (*text_of(json_object_get(entries, name)) == '\0') {
        put(entries, name, json_string(text_or(text_at(placement, "hostname"), hostname)));
    }
}

static void count_entries(const struct report *report, const json_t *wanted)
{
    struct kube *kube = report->source.kube;
    KUBE_EACH(entry, value_at(report->old, "ingress"))
    {
        const char *name = text_at(entry, "routerName");
        if (text_is(name, kube->options.router_name) || json_object_get(wanted, name) != NULL) {
            (void)kube_publish(kube, "entries %s %s %s", report->source.namespace_,
                               is_ours(kube, entry) ? "own" : "foreign", name);
        }
    }
}

/* The key is "entries NAMESPACE own NAME", or the same with "foreign". */
void openshift_namespace_task(struct kube *kube, const char *key)
{
    const char *rest = strchr(key + strlen("entries "), ' ') + 1;
    (void)kube_publish(kube, "namespaces with %s", rest);
    (void)kube_publish(kube, "router name %s", strchr(rest, ' ') + 1);
}

void openshift_name_task(struct kube *kube, const char *key)
{
    const char *name = key + strlen("router name ");
    if (graph_count(kube->graph, kube_printf(kube, "namespaces with foreign %s", name)) >
        graph_count(kube->graph, kube_printf(kube, "namespaces with own %s", name))) {
        (void)kube_publish(kube, "taken %s", name);
    }
}

void openshift_choose_entries(const struct report *report)
{
    struct kube *kube = report->source.kube;
    json_t *wanted = kube_keep(kube, json_object());
    KUBE_EACH(shard, value_at(report->facts, "shards"))
    {
        add_entry(kube, kube_placement(kube, text_of(shard)), wanted);
    }
    if (json_object_size(wanted) == 0 && value_at(report->facts, "host") != NULL) {
        add_entry(kube, NULL, wanted);
    }
    count_entries(report, wanted);
    KUBE_EACH_MEMBER(name, hostname, wanted)
    {
        const json_t *old = kube_find_entry(value_at(report->old, "ingress"), "routerName", name);
        if (old != NULL ? is_ours(kube, old)
                        : graph_count(kube->graph, kube_printf(kube, "taken %s", name)) == 0) {
            put(kube_child(report->facts, "entries"), name, json_incref(hostname));
            continue;
        }
        put(kube_child(report->facts, "problems"),
            kube_printf(kube,
                        "another router has the name %s, so the status does not show Skein; set "
                        "the chart value routerName (the flag --router-name)",
                        name),
            json_string("RouterNameInUse"));
    }
}

static json_t *new_entry(const struct report *report, const char *name, const json_t *old)
{
    json_t *entry =
        json_pack("{ss ss}", "routerName", name, "wildcardPolicy",
                  text_or(text_at(report->source.object, "spec.wildcardPolicy"), "None"));
    kube_set_text(entry, "host", text_at(report->facts, "host"));
    kube_set_text(entry, "routerCanonicalHostname",
                  text_of(json_object_get(value_at(report->facts, "entries"), name)));
    kube_set_conditions(report, entry, old, report->facts, "Admitted Degraded Overridden");
    json_t *admitted = unconst(kube_find_entry(value_at(entry, "conditions"), "type", "Admitted"));
    kube_set_text(admitted, "message",
                  kube_sign(report->source.kube, text_or(text_at(admitted, "message"), "served")));
    return entry;
}

void openshift_status(const struct report *report, json_t *status)
{
    json_t *missing = kube_keep(report->source.kube, json_copy(value_at(report->facts, "entries")));
    kube_set(status, "ingress", json_array());
    KUBE_EACH(old, value_at(report->old, "ingress"))
    {
        const char *name = text_at(old, "routerName");
        if (!is_ours(report->source.kube, old)) {
            kube_append(status, "ingress", json_incref(old));
        } else if (json_object_del(missing, name) == 0) {
            kube_append(status, "ingress", new_entry(report, name, old));
        }
    }
    KUBE_EACH_MEMBER(name, hostname, missing)
    {
        kube_append(status, "ingress", new_entry(report, name, NULL));
    }
}
