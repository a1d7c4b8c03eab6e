/*
 * The status and Events of source objects, from the facts that tasks publish to "status ID":
 *
 *   problems   message -> reason, for Events     served    one of its Routes was emitted
 *   faults     condition -> {reason, message}    shadowed  an older route has one of its matches
 *   parents    the Gateways that it concerns     refusal   {reason, message} from Skein itself
 *   wonOn, lostOn  the parents on which it has, or has lost, a host
 *   routes     ids of an Ingress's Routes -> whether Skein already serves their host
 *   lost       ids of refused Routes -> whether they lost a claim in Skein
 *   unselected  no Shard of a named router selects an Ingress of its class
 *   leftToRoutes  OpenShift's Routes take the place of an Ingress
 *   addresses  an Ingress's own addresses        lostListeners  name -> why it lost its hostname
 *
 * A route's faults "Closed" and "Ignored" come from its Policies, and give the condition Degraded.
 */
#include "admin/import/kube/gateway/gateway.h"

#include <stdlib.h>

enum { EVENTS_MAX = 16, ANCESTORS_MAX = 16, PARENTS_MAX = 32 };

#define PAUSE_KEY "paused status"

void kube_model_pause_status(struct kube *kube, bool is_paused)
{
    graph_put(kube->graph, PAUSE_KEY, is_paused ? json_true() : NULL);
}

void kube_fault(json_t *fact, const char *type, const char *reason, const char *message)
{
    json_t *faults = kube_child(fact, "faults");
    if (value_at(faults, type) == NULL) {
        kube_set(faults, type, json_pack("{ss ss}", "reason", reason, "message", message));
    }
}

void kube_copy_fault(json_t *fact, const char *type, const char *reason, const json_t *fault)
{
    if (fault != NULL) {
        kube_fault(fact, type, text_or(reason, text_at(fault, "reason")),
                   text_at(fault, "message"));
    }
}

const json_t *kube_find_entry(const json_t *list, const char *field, const char *value)
{
    KUBE_EACH(entry, list)
    {
        if (text_at_is(entry, field, value)) {
            return entry;
        }
    }
    return NULL;
}

/* The first message with a reason, or NULL. */
static const char *find_problem(const struct report *report, const char *reason)
{
    KUBE_EACH_MEMBER(message, value, value_at(report->facts, "problems"))
    {
        if (text_is(text_of(value), reason)) {
            return message;
        }
    }
    return NULL;
}

/* A route that only a Policy closes stays accepted, or external-dns would delete its records. */
static const char *find_own_error(const struct report *report)
{
    KUBE_EACH_MEMBER(message, reason, value_at(report->facts, "problems"))
    {
        if (text_is(text_of(reason), "Invalid") && after(message, "Policy/") == NULL) {
            return message;
        }
    }
    return NULL;
}

static void add_policy_faults(const json_t *facts, json_t *entry)
{
    kube_copy_fault(entry, "Degraded", NULL, value_at(facts, "faults.Closed"));
    kube_copy_fault(entry, "Degraded", NULL, value_at(facts, "faults.Ignored"));
    kube_copy_fault(entry, "Overridden", NULL, value_at(facts, "faults.Overridden"));
}

/* NULL for a condition that appears only with its fault. */
static json_t *condition(const struct report *report, const char *type, const json_t *fault,
                         const json_t *old)
{
    bool negative = among(type, "Conflicted Overridden PartiallyInvalid "
                                "InsecureFrontendValidationMode Degraded SharedAddress");
    if (negative && fault == NULL) {
        return NULL;
    }
    const char *status =
        fault == NULL || negative || value_at(fault, "tolerated") != NULL ? "True" : "False";
    const char *since = text_at_is(old, "status", status) ? text_at(old, "lastTransitionTime") : "";
    json_t *result = json_pack("{ss ss ss}", "type", type, "status", status, "lastTransitionTime",
                               text_or(since, report->now));
    if (!text_is(report->source.kind, "Route")) {
        kube_set(
            result, "observedGeneration",
            json_integer(strtoll(text_at(report->source.object, "metadata.generation"), NULL, 10)));
    } else if (fault == NULL) {
        return result;
    }
    kube_set_text(result, "reason", text_or(text_at(fault, "reason"), type));
    kube_set(result, "message", json_string(text_at(fault, "message")));
    return result;
}

void kube_set_conditions(const struct report *report, json_t *entry, const json_t *old,
                         const json_t *fact, const char *types)
{
    struct kube *kube = report->source.kube;
    json_t *by_type = kube_keep(kube, json_object());
    KUBE_EACH(item, value_at(old, "conditions"))
    {
        (void)json_object_set(by_type, text_at(item, "type"), item);
    }
    const json_t *ours = kube_words(kube, types, " ");
    KUBE_EACH(item, ours)
    {
        const char *type = text_of(item);
        json_t *next = condition(report, type, value_at(value_at(fact, "faults"), type),
                                 value_at(by_type, type));
        (void)(next != NULL ? json_object_set_new(by_type, type, next)
                            : json_object_del(by_type, type));
    }
    KUBE_EACH_MEMBER(type, item, by_type)
    {
        kube_append(entry, "conditions", json_incref(item));
    }
}

static void add_admission_faults(const struct report *report)
{
    const char *claimed = find_problem(report, "HostAlreadyClaimed");
    if (claimed != NULL) {
        kube_fault(report->facts, "Admitted", "HostAlreadyClaimed", claimed);
    } else if (value_at(report->facts, "served") == NULL &&
               (value_at(report->facts, "faults.Closed") == NULL ||
                find_own_error(report) != NULL)) {
        kube_fault(report->facts, "Admitted", "ExtendedValidationFailed",
                   text_or(find_own_error(report), "the Route is invalid"));
    }
    add_policy_faults(report->facts, report->facts);
    kube_copy_fault(report->facts, "Admitted", NULL, value_at(report->facts, "refusal"));
}

static bool has_lost_all_routes(const struct report *report)
{
    json_t *routes = value_at(report->facts, "routes");
    KUBE_EACH_MEMBER(id, is_served, routes)
    {
        const json_t *lost = json_object_get(value_at(report->facts, "lost"), id);
        /* After a refused edit, the previous version needs its DNS record. */
        if (lost == NULL || (json_is_false(lost) && json_is_true(is_served))) {
            return false;
        }
    }
    return routes != NULL;
}

/* The addresses carry no owner. They are removed only if this process has served the Ingress, or if
 * they are those of a named router whose Shards no longer select it. */
static void ingress_status(const struct report *report, json_t *status)
{
    struct kube *kube = report->source.kube;
    struct graph_memo *memo = graph_memo(kube->graph, report->source.id);
    const json_t *addresses = value_at(report->facts, "addresses");
    addresses = addresses != NULL ? addresses : graph_value(kube->graph, "addresses");
    json_t *entries = kube_keep(kube, json_array());
    KUBE_EACH(address, addresses)
    {
        (void)json_array_append_new(
            entries, json_pack("{ss}", gateway_is_ip(text_of(address)) ? "ip" : "hostname",
                               text_of(address)));
    }
    const json_t *old = value_at(report->old, "loadBalancer.ingress");
    bool ours = value_at(report->facts, "ours") != NULL;
    bool is_left = value_at(report->facts, "leftToRoutes") != NULL;
    if (is_left && value_at(json_array_get(entries, 0), "ip") == NULL) {
        return; /* OpenShift itself copies host names from the Routes */
    }
    if (ours && json_array_size(entries) > 0) {
        memo->addresses = kube_hash(entries);
    }
    bool equal = json_array_size(old) > 0 && kube_hash(old) == memo->addresses;
    bool rejected = value_at(report->facts, "served") == NULL &&
                    value_at(report->facts, "faults.Closed") == NULL &&
                    (find_problem(report, "HostAlreadyClaimed") != NULL ||
                     find_problem(report, "NotServed") != NULL);
    bool shown = ours && !is_left && !rejected && !has_lost_all_routes(report);
    /* The watch may deliver our own write late, so only the removal of the addresses ends this. */
    memo->served = ours || (memo->served && (equal || !memo->had_addresses));
    memo->had_addresses = equal;
    bool is_stale = (memo->served && equal) ||
                    (value_at(report->facts, "unselected") != NULL && json_equal(old, entries));
    if (shown && json_array_size(entries) > 0) {
        kube_set(status, "loadBalancer.ingress", json_incref(entries));
    } else if (json_array_size(old) > 0 && (shown ? addresses != NULL : is_stale)) {
        kube_set(status, "loadBalancer.ingress", json_array());
    }
}

static void add_route_faults(const struct report *report, json_t *parent)
{
    const char *invalid = find_own_error(report);
    const char *claimed = find_problem(report, "HostAlreadyClaimed");
    bool served = value_at(report->facts, "served") != NULL ||
                  value_at(report->facts, "faults.Closed") != NULL;
    kube_copy_fault(parent, "ResolvedRefs", NULL, value_at(report->facts, "faults.ResolvedRefs"));
    kube_copy_fault(parent, "Accepted", NULL, value_at(report->facts, "faults.Accepted"));
    const json_t *refusal = value_at(report->facts, "refusal");
    kube_copy_fault(parent, "Accepted", NULL, gateway_concerns_port(refusal) ? NULL : refusal);
    const char *id = kube_parent_id(&report->source, value_at(parent, "ref"));
    add_policy_faults(json_object_get(value_at(report->facts, "byParent"), id), parent);
    add_policy_faults(value_at(report->facts, "byParent.all"), parent);
    const json_t *lost = json_object_get(value_at(report->facts, "lostOn"), id);
    if (lost != NULL && json_object_get(value_at(report->facts, "wonOn"), id) == NULL) {
        kube_fault(parent, "Accepted", "HostAlreadyClaimed", text_of(lost));
    }
    if (invalid != NULL && !served) {
        kube_fault(parent, "Accepted", "UnsupportedValue", invalid);
    } else if (invalid != NULL && value_at(parent, "faults.Accepted") == NULL) {
        kube_fault(parent, "PartiallyInvalid", "UnsupportedValue",
                   kube_printf(report->source.kube, "Dropped Rule: %s", invalid));
    } else if (claimed != NULL && !served && value_at(report->facts, "shadowed") == NULL) {
        kube_fault(parent, "Accepted", "HostAlreadyClaimed", claimed);
    }
}

/* The controller name of our entry for a parent. That of a Gateway comes from its class. */
static const char *controller_name(const struct report *report, const json_t *ref)
{
    struct kube *kube = report->source.kube;
    const char *router = kube->options.router_name;
    if (text_is(report->source.kind, "Policy")) {
        return text_is(router, "default") ? GATEWAY_CONTROLLER
                                          : kube_printf(kube, GATEWAY_CONTROLLER "/%s", router);
    }
    const json_t *parent = gateway_parent(kube, kube_parent_id(&report->source, ref));
    return text_or(text_at(gateway_parent(kube, text_at(parent, "gateway")), "controller"),
                   GATEWAY_CONTROLLER);
}

/* Whether we wrote an entry for which we no longer have a parent. */
static bool is_obsolete(const struct report *report, const json_t *entry, const json_t *ref)
{
    struct kube *kube = report->source.kube;
    const char *suffix = after(text_at(entry, "controllerName"), GATEWAY_CONTROLLER);
    if (suffix == NULL) {
        return false;
    }
    if (*suffix == '/' && text_is(suffix + 1, kube->options.router_name)) {
        return true;
    }
    bool has_name = *suffix == '\0' && text_is(kube->options.router_name, "default");
    if (!text_is(report->source.kind, "Policy")) {
        const char *key = kube_printf(kube, "classes of %s", text_at(entry, "controllerName"));
        has_name =
            (*suffix == '\0' && !kube->options.is_named) || graph_count(kube->graph, key) > 0;
    }
    return has_name && !kube_is_elsewhere(kube, kube_parent_id(&report->source, ref));
}

/* Replaces our entries of a list that controllers share, without moving those of the others. */
static void parents_status(const struct report *report, json_t *status, const char *list,
                           const char *field, size_t limit)
{
    struct kube *kube = report->source.kube;
    const json_t *old = value_at(report->old, list);
    json_t *ours = kube_keep(kube, json_array()), *replaced = kube_keep(kube, json_object());
    KUBE_EACH_MEMBER(key, parent, value_at(report->facts, "parents"))
    {
        const char *us = controller_name(report, value_at(parent, "ref"));
        const json_t *previous = NULL;
        KUBE_EACH(item, old)
        {
            if (text_at_is(item, "controllerName", us) &&
                json_equal(value_at(item, field), value_at(parent, "ref"))) {
                previous = item;
                put(replaced, kube_printf(kube, "%zu", item_at), json_true());
            }
        }
        json_t *entry = json_pack("{sO ss}", field, value_at(parent, "ref"), "controllerName", us);
        add_route_faults(report, parent);
        kube_set_conditions(report, entry, previous, parent,
                            "Accepted ResolvedRefs PartiallyInvalid Degraded Overridden");
        (void)json_array_append_new(ours, entry);
    }
    json_t *merged = json_array();
    size_t used = 0;
    KUBE_EACH(item, old)
    {
        bool is_ours = json_object_get(replaced, kube_printf(kube, "%zu", item_at)) != NULL ||
                       is_obsolete(report, item, value_at(item, field));
        (void)json_array_append(merged, is_ours ? json_array_get(ours, used++) : item);
    }
    while (used < json_array_size(ours) && json_array_size(merged) < limit) {
        (void)json_array_append(merged, json_array_get(ours, used++));
    }
    kube_set(status, list, merged);
}

static bool is_paused(const struct source *source)
{
    /* Other tools act on the status of the other kinds, for example by moving DNS records. */
    bool is_own_kind = kube_is_cluster_kind(source->kind) || text_is(source->kind, "Policy");
    return kube_is_unreadable(source->kube, source->namespace_) ||
           (!is_own_kind && graph_value(source->kube->graph, PAUSE_KEY) != NULL);
}

/* The members of the status that must change, or NULL. */
static json_t *status_patch(const struct report *report)
{
    const char *kind = report->source.kind;
    if (is_paused(&report->source)) {
        return NULL;
    }
    json_t *status = kube_keep(report->source.kube, json_object());
    if (text_is(kind, "Route")) {
        add_admission_faults(report);
        openshift_status(report, status);
    } else if (text_is(kind, "Ingress")) {
        ingress_status(report, status);
    } else if (kube_is_cluster_kind(kind)) {
        kube_cluster_status(report, status);
    } else if (text_is(kind, "Gateway")) {
        gateway_status(report, status);
    } else if (text_is(kind, "ListenerSet")) {
        gateway_set_status(report, status);
    } else if (text_is(kind, "BackendTLSPolicy")) {
        gateway_policy_conflicts(&report->source, report->facts);
        parents_status(report, status, "ancestors", "ancestorRef", ANCESTORS_MAX);
    } else if (text_is(kind, "Policy")) {
        parents_status(report, status, "ancestors", "ancestorRef", SIZE_MAX);
    } else if (!text_is(kind, "GatewayClass")) {
        parents_status(report, status, "parents", "parentRef", PARENTS_MAX);
    } else if (value_at(report->facts, "ours") != NULL) {
        gateway_class_status(report, status);
    }
    KUBE_EACH_MEMBER(key, value, status)
    {
        const json_t *old = value_at(report->old, key);
        bool both_empty =
            json_is_array(value) && json_array_size(value) + json_array_size(old) == 0;
        if (!both_empty && !json_equal(value, old)) {
            return status;
        }
    }
    return NULL;
}

static struct report new_report(struct kube *kube, const char *key, const char *now)
{
    struct report report = {kube_source(kube, strchr(key, ' ') + 1), kube_merged_facts(kube, key),
                            value_at(graph_value(kube->graph, key), "status"), now};
    if (text_is(report.source.kind, "Policy")) {
        kube_policy_ancestors(&report.source, report.facts);
    }
    if (report.source.object != NULL && !is_paused(&report.source)) {
        kube_report_placement(&report);
        if (text_is(report.source.kind, "Route")) {
            openshift_choose_entries(&report);
        }
    }
    return report;
}

json_t *kube_model_status(struct kube *kube, const char *id, const char *now)
{
    const char *key = kube_printf(kube, "status %s", id);
    struct report report = new_report(kube, key, now);
    json_t *status = report.source.object != NULL ? status_patch(&report) : NULL;
    json_t *body = status == NULL ? NULL
                                  : json_pack("{s{ss} sO}", "metadata", "resourceVersion",
                                              text_at(graph_value(kube->graph, key), "version"),
                                              "status", status);
    graph_release(kube->graph);
    return body;
}

static json_t *new_reference(const struct source *source)
{
    return json_pack("{ss ss ss ss ss}", "apiVersion", text_at(source->object, "apiVersion"),
                     "kind", source->kind, "namespace", source->namespace_, "name", source->name,
                     "uid", text_at(source->object, "metadata.uid"));
}

json_t *kube_model_observed(struct kube *kube, const char *id)
{
    struct source source = kube_source(kube, id);
    const json_t *observed = graph_value(kube->graph, kube_printf(kube, "status %s", id));
    json_t *result = json_pack("{so ss sO*}", "involved", new_reference(&source), "generation",
                               text_at(source.object, "metadata.generation"), "status",
                               value_at(observed, "status"));
    graph_release(kube->graph);
    return result;
}

static void send_events(const struct source *source, json_t *problems)
{
    const struct kube_sink *sink = source->kube->sink;
    json_t *involved = new_reference(source);
    size_t count = 0;
    KUBE_EACH_MEMBER(message, reason, problems)
    {
        if (count++ < EVENTS_MAX) {
            sink->event(sink->arg, involved, text_of(reason), message);
        }
    }
    const char *key = kube_printf(source->kube, "problems %s", source->id);
    json_t *previous = graph_value(source->kube->graph, key);
    KUBE_EACH_MEMBER(message, reason, previous)
    {
        if (sink->resolved != NULL && json_object_get(problems, message) == NULL) {
            sink->resolved(sink->arg, involved, text_of(reason), message);
        }
    }
    graph_put(source->kube->graph, key, problems);
    json_decref(involved);
}

void kube_status_task(struct kube *kube, const char *key)
{
    struct report report = new_report(kube, key, "");
    if (report.source.object == NULL || kube_is_unreadable(kube, report.source.namespace_)) {
        return;
    }
    json_t *problems = value_at(report.facts, "problems");
    uint64_t hash = problems != NULL ? kube_hash(problems) : 0;
    struct graph_memo *memo = graph_memo(kube->graph, key);
    if (hash != memo->problems) {
        memo->problems = hash;
        send_events(&report.source, problems);
    }
    if (find_problem(&report, "Invalid") != NULL ||
        find_problem(&report, "PolicyMissing") != NULL ||
        find_problem(&report, "HostAlreadyClaimed") != NULL ||
        value_at(report.facts, "refusal") != NULL) {
        (void)graph_publish(kube->graph, "rejected");
    }
    if (status_patch(&report) != NULL) {
        kube->sink->status(kube->sink->arg, report.source.id);
    }
}

size_t kube_model_rejected(struct kube *kube)
{
    return graph_count(kube->graph, "rejected");
}

static void refuse(struct kube *kube, const char *id, const char *refused_id, json_t *record)
{
    struct source source = {.kube = kube, .id = id};
    if (!text_at_is(record, "reason", KUBE_UPGRADE_PENDING)) {
        kube_set(kube_status_fact(&source), "refusal", json_incref(record));
        put(kube_child(kube_status_fact(&source), "lost"), refused_id,
            json_boolean(text_at_is(record, "reason", "HostAlreadyClaimed")));
    }
    kube_report_as(&source, text_at(record, "reason"), KUBE_ERROR, NULL, "%s",
                   text_at(record, "message"));
}

/* A Route names its source. A Backend or Certificate concerns all sources that requested it. */
void kube_refusal_task(struct kube *kube, const char *key)
{
    json_t *records = graph_value(kube->graph, key);
    json_t *users = value_at(kube_merged_facts(kube, strchr(key, ' ') + 1), "sources");
    KUBE_EACH_MEMBER(id, record, records)
    {
        if (kube_object(kube, text_at(record, "source")) != NULL) {
            refuse(kube, text_at(record, "source"), id, record);
        }
        KUBE_EACH_MEMBER(user_id, user, users)
        {
            refuse(kube, user_id, id, record);
        }
    }
}
