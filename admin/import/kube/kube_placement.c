/*
 * Finds the addresses that serve the routes of each Shard, so that a status names no other.
 *
 * A front is something that leads clients to nodes; see kube_model_set_fronts. It serves a Shard if
 * the Shard selects all of its nodes.
 */
#include "admin/import/kube/gateway/gateway.h"

#include "proto/selector.h"
#include "proto/validate/validate.h"

#define FRONTS_KEY "fronts"
#define KNOWN_KEY  "Shards are listed"

enum { ADDRESSES_MAX = 16 };
enum verdict { UNKNOWN, REFUSES, SERVES };

void kube_model_set_fronts(struct kube *kube, const json_t *fronts)
{
    graph_put(kube->graph, FRONTS_KEY, fronts);
}

void kube_model_set_knows_shards(struct kube *kube, bool is_true)
{
    graph_put(kube->graph, KNOWN_KEY, is_true ? json_true() : NULL);
}

json_t *kube_placement(struct kube *kube, const char *shard)
{
    return graph_any_fact(kube->graph, kube_printf(kube, "placement %s", shard));
}

static bool implies(const char *narrow, const char *wide)
{
    struct err_info err = {0};
    struct selector *a = NULL, *b = NULL;
    bool result = selector_parse(narrow, &a, &err) == RC_OK &&
                  selector_parse(wide, &b, &err) == RC_OK && selector_implies(a, b);
    selector_free(a);
    selector_free(b);
    return result;
}

/* The selector for the nodes of a front, or NULL if it does not say. */
static const char *nodes_of(struct kube *kube, const json_t *front)
{
    const char *own = text_at_or(front, "nodes", NULL);
    const json_t *shard = kube_find(kube, KUBE_STORED_SHARD, "", text_at(front, "shard"));
    const char *inherited = text_at(shard, "spec.nodeSelector");
    if (*text_or(own, "") == '\0') {
        return text_or(inherited, own);
    }
    return *inherited != '\0' ? kube_printf(kube, "%s,%s", own, inherited) : own;
}

/* The addresses that a front's nodes have if it has no selector: its own, and its endpoints. */
static json_t *targets_of(struct kube *kube, const json_t *front)
{
    json_t *targets = kube_keep(kube, json_copy(value_at(front, "addresses")));
    json_t *slices =
        graph_facts(kube->graph, kube_printf(kube, "slices %s", text_at(front, "service")));
    KUBE_EACH_MEMBER(id, fact, slices)
    {
        const json_t *endpoints = value_at(kube_object(kube, id), "endpoints");
        KUBE_EACH(endpoint, endpoints)
        {
            (void)json_array_extend(targets, value_at(endpoint, "addresses"));
        }
    }
    return targets;
}

/* Ready nodes decide. The labels of the others may be outdated, or may not have arrived yet. */
static enum verdict judge_front(struct kube *kube, const json_t *front, const char *selected)
{
    const char *nodes = nodes_of(kube, front);
    if (implies(text_or(nodes, ""), selected)) {
        return SERVES;
    }
    const json_t *members = value_at(graph_value(kube->graph, FRONTS_KEY), "members");
    const json_t *targets = nodes == NULL ? targets_of(kube, front) : NULL;
    enum verdict by_readiness[2] = {UNKNOWN, UNKNOWN};
    bool selects_all = true;
    KUBE_EACH(member, members)
    {
        json_t *labels = value_at(member, "labels");
        bool is_selected = kube_selects(selected, labels);
        bool is_ready = json_is_true(value_at(member, "ready"));
        selects_all &= is_selected || !is_ready;
        if ((nodes != NULL ? kube_selects(nodes, labels)
                           : kube_contains(targets, text_at(member, "ip"))) &&
            by_readiness[is_ready] != REFUSES) {
            by_readiness[is_ready] = is_selected ? SERVES : REFUSES;
        }
    }
    enum verdict verdict = by_readiness[by_readiness[true] != UNKNOWN];
    if (verdict != UNKNOWN) {
        return verdict;
    }
    if (nodes != NULL) {
        return REFUSES;
    }
    return selects_all ? SERVES : UNKNOWN;
}

static void add_addresses(json_t *list, const json_t *addresses)
{
    KUBE_EACH(address, addresses)
    {
        if (json_array_size(list) < ADDRESSES_MAX && !kube_contains(list, text_of(address))) {
            (void)json_array_append(list, address);
        }
    }
}

static void close_front(json_t *placement, const json_t *front)
{
    KUBE_EACH(address, value_at(front, "addresses"))
    {
        put(kube_child(placement, "closed"), text_of(address), json_true());
    }
}

static bool is_isolated(const json_t *shard)
{
    return text_at_is(shard, "spec.mode", "Refuse") && !text_at_is(shard, "spec.nodeSelector", "");
}

static bool are_all_isolated(struct kube *kube)
{
    json_t *shards = graph_facts(kube->graph, "shards");
    KUBE_EACH_MEMBER(id, fact, shards)
    {
        if (!is_isolated(kube_object(kube, id))) {
            return false;
        }
    }
    return true;
}

/* Takes the fronts of the best rank that serve the Shard. They are sorted by rank. */
static void derive_addresses(const struct source *shard, json_t *placement)
{
    struct kube *kube = shard->kube;
    bool isolated = is_isolated(shard->object), on_main = true, may_be_on_main = true;
    const json_t *chosen = NULL, *fronts = value_at(graph_value(kube->graph, FRONTS_KEY), "fronts");
    json_t *addresses = kube_keep(kube, json_array());
    KUBE_EACH(front, fronts)
    {
        enum verdict verdict = judge_front(kube, front, text_at(placement, "nodes"));
        if (value_at(front, "main") != NULL) {
            on_main &= verdict == SERVES;
            may_be_on_main &= verdict != REFUSES;
        }
        if (verdict == REFUSES) {
            close_front(placement, front);
        }
        /* Every front serves a Shard that forwards, so only one that is meant for it counts. */
        bool is_meant =
            isolated || value_at(front, "group") != NULL || text_at_is(front, "shard", shard->name);
        if (verdict != SERVES || !is_meant || value_at(front, "reserved") != NULL) {
            continue;
        }
        if (value_at(placement, "service") == NULL) {
            kube_set_text(placement, "service", text_at(front, "service"));
        }
        if (value_at(front, "internal") == NULL &&
            (chosen == NULL || integer_at(front, "rank") == integer_at(chosen, "rank"))) {
            chosen = front;
            add_addresses(addresses, value_at(front, "addresses"));
        }
    }
    kube_set(placement, "onMain", on_main ? json_true() : NULL);
    if (chosen != NULL ? on_main && value_at(chosen, "main") != NULL : !isolated || on_main) {
        return;
    }
    /* The router's addresses must be for some Shard, and removing them would delete DNS records. */
    if (chosen == NULL && may_be_on_main && !kube->options.is_named && are_all_isolated(kube)) {
        kube_set(placement, "unverified", json_true());
        kube_set(placement, "onMain", json_true());
        return;
    }
    kube_set(placement, "addresses", json_incref(addresses));
}

json_t *kube_service_addresses(struct kube *kube, const char *reference)
{
    const json_t *service = kube_object(kube, kube_printf(kube, "Service/%s", reference));
    json_t *addresses = json_array();
    KUBE_EACH(entry, value_at(service, "status.loadBalancer.ingress"))
    {
        const char *address = text_or(text_at(entry, "ip"), text_at(entry, "hostname"));
        if (*address != '\0') {
            (void)json_array_append_new(addresses, json_string(address));
        }
    }
    (void)json_array_extend(addresses, value_at(service, "spec.externalIPs"));
    return addresses;
}

static bool is_host_name(const char *text)
{
    for (size_t len; name_is_label(text, len = strcspn(text, ".")); text += len + 1) {
        if (text[len] == '\0') {
            return strspn(text, "0123456789") < len; /* else it is a mistyped IP address */
        }
    }
    return false;
}

static void report_annotation(const struct source *shard, struct source *object, const char *name,
                              const char *problem)
{
    kube_report_as(object, "Warning", KUBE_NOTE, NULL, "%s %s, but is \"%.200s\"", name, problem,
                   kube_annotation_text(shard, name));
}

/* A wrong annotation gives no address, because that of the router may not serve the Shard. */
static void read_addresses(const struct source *shard, struct source *object, json_t *placement)
{
    struct kube *kube = shard->kube;
    const char *service = kube_annotation_text(shard, "skein.dev/publish-service");
    if (*service != '\0') {
        kube_set_text(placement, "service", service);
        kube_set(placement, "addresses", kube_service_addresses(kube, service));
        if (kube_object(kube, kube_printf(kube, "Service/%s", service)) == NULL) {
            report_annotation(shard, object, "skein.dev/publish-service",
                              "must be the NAMESPACE/NAME of a Service that exists");
        }
    }
    json_t *given = kube_list(kube, kube_annotation_text(shard, "skein.dev/addresses"));
    json_t *valid = json_array();
    const char *wrong = NULL;
    KUBE_EACH(address, given)
    {
        if (json_array_size(valid) < ADDRESSES_MAX &&
            (gateway_is_ip(text_of(address)) || is_host_name(text_of(address)))) {
            (void)json_array_append(valid, address);
        } else if (wrong == NULL) {
            wrong = text_of(address);
        }
    }
    if (json_array_size(given) > 0) {
        kube_set(placement, "addresses", json_incref(valid));
    }
    json_decref(valid);
    if (wrong != NULL) {
        kube_report_as(object, "Warning", KUBE_NOTE, NULL,
                       "skein.dev/addresses takes up to 16 IP addresses or lower-case host names, "
                       "so \"%.200s\" is left out",
                       wrong);
    }
}

static void read_name(const struct source *shard, struct source *object, const char *annotation,
                      const char *field, json_t *placement)
{
    const char *value = kube_annotation_text(shard, annotation);
    if (is_host_name(value) && !gateway_is_ip(value)) {
        kube_set_text(placement, field, value);
    } else if (*value != '\0') {
        report_annotation(shard, object, annotation, "must be a lower-case DNS name");
    }
}

static void check_certificate(const struct source *shard, struct source *object)
{
    struct kube *kube = shard->kube;
    const char *path = kube_annotation_text(shard, SHARD_CERTIFICATE_ANNOTATION);
    if (*path == '\0') {
        return;
    }
    (void)graph_publish(kube->graph, "shard certificates");
    if (!kube_is_key_pair(kube, kube_object(kube, kube_printf(kube, "Secret/%s", path)))) {
        report_annotation(shard, object, SHARD_CERTIFICATE_ANNOTATION,
                          "must be the NAMESPACE/NAME of a Secret with a certificate and its key");
    }
}

static void check_nodes(const struct source *shard, struct source *object)
{
    const char *selector = text_at(shard->object, "spec.nodeSelector");
    const json_t *members = value_at(graph_value(shard->kube->graph, FRONTS_KEY), "members");
    bool has_node = json_array_size(members) == 0;
    KUBE_EACH(member, members)
    {
        has_node |= kube_selects(selector, value_at(member, "labels"));
    }
    if (!has_node) {
        kube_report_as(object, "Warning", KUBE_NOTE, NULL, "no node matches the nodeSelector %s",
                       selector);
    }
}

/*
 * The nodes keep a Shard while it is the only one of some route. A named router therefore stops
 * selecting with a deleted Shard, which removes those routes first. A Shard that is not stored yet
 * may be its successor.
 */
static bool is_deleted(const struct source *shard, const struct source *object)
{
    struct kube *kube = shard->kube;
    return kube->options.is_named && object->object == NULL &&
           text_is(kube_label_of(shard->object, OWNER_LABEL), kube->options.managed_by) &&
           graph_value(kube->graph, KNOWN_KEY) != NULL && !kube_has_pending_shards(kube);
}

void kube_stored_shard_task(struct kube *kube, const char *id)
{
    const struct kube_options *options = &kube->options;
    struct source shard = kube_source(kube, id);
    struct source object = kube_source(kube, kube_printf(kube, "Shard//%s", shard.name));
    if (is_deleted(&shard, &object)) {
        return;
    }
    object.quiet = object.object == NULL;
    (void)graph_publish(kube->graph, "shards");
    kube_note_class_selector(kube, value_at(shard.object, "spec"));
    json_t *placement = kube_publish(kube, "placement %s", shard.name);
    kube_set_text(placement, "entry",
                  options->is_named && !text_is(shard.name, options->router_name)
                      ? kube_printf(kube, "%s-%s", options->router_name, shard.name)
                      : options->router_name);
    kube_set_text(placement, "nodes", text_at(shard.object, "spec.nodeSelector"));
    kube_set(placement, "isolated", is_isolated(shard.object) ? json_true() : NULL);
    /* Nodes before 0.6 do not report labels, so nothing is known about their fronts. */
    if (json_array_size(value_at(graph_value(kube->graph, FRONTS_KEY), "members")) == 0) {
        kube_set(placement, "onMain", json_true());
    } else if (is_isolated(shard.object) ||
               (options->is_named && value_at(placement, "nodes") != NULL)) {
        derive_addresses(&shard, placement);
    }
    read_addresses(&shard, &object, placement);
    read_name(&shard, &object, "skein.dev/router-name", "entry", placement);
    read_name(&shard, &object, "skein.dev/canonical-hostname", "hostname", placement);
    check_certificate(&shard, &object);
    check_nodes(&shard, &object);
}

/* The addresses of a group of nodes are not for the Gateways of the other nodes. */
void kube_fronts_task(struct kube *kube, const char *key)
{
    json_t *placement = graph_publish(kube->graph, "placement ");
    const json_t *fronts = value_at(graph_value(kube->graph, key), "fronts");
    KUBE_EACH(front, fronts)
    {
        if (value_at(front, "group") != NULL) {
            close_front(placement, front);
        }
    }
}

const char *kube_gateway_shard(const struct source *gateway)
{
    const json_t *names = kube_selecting_shards(gateway);
    KUBE_EACH(name, names)
    {
        if (value_at(kube_placement(gateway->kube, text_of(name)), "addresses") == NULL) {
            return "";
        }
    }
    return text_of(json_array_get(names, 0));
}

bool kube_has_pending_shards(struct kube *kube)
{
    return graph_count(kube->graph, "pending shards") > 0;
}

bool kube_awaits_shards(struct kube *kube)
{
    return kube_has_pending_shards(kube) ||
           (kube->options.requires_shard && graph_count(kube->graph, "shards") == 0);
}

/* ---- status ---- */

static void add_problem(const struct report *report, const char *reason, const char *message)
{
    put(kube_child(report->facts, "problems"), message, json_string(reason));
}

/* The addresses of an Ingress whose class has its own listeners, without those that refuse it. */
static json_t *open_addresses(struct kube *kube, const json_t *names, const json_t *addresses)
{
    json_t *open = json_array();
    KUBE_EACH(address, addresses)
    {
        bool is_open = false;
        KUBE_EACH(name, names)
        {
            const json_t *placement = kube_placement(kube, text_of(name));
            is_open |= value_at(placement, "isolated") == NULL ||
                       json_object_get(value_at(placement, "closed"), text_of(address)) == NULL;
        }
        (void)json_array_append(open, is_open ? address : NULL);
    }
    return open;
}

static void report_addresses(const struct report *report, const json_t *names)
{
    struct kube *kube = report->source.kube;
    const json_t *of_class = value_at(report->facts, "addresses");
    if (of_class != NULL) {
        json_t *open = open_addresses(kube, names, of_class);
        if (json_array_size(open) == 0 && json_array_size(of_class) > 0) {
            add_problem(report, "NoAddress",
                        "the address of its class leads to nodes that its Shard does not select");
        }
        kube_set(report->facts, "addresses", open);
        return;
    }
    json_t *all = kube_keep(kube, json_array());
    bool has_own = false;
    KUBE_EACH(name, names)
    {
        const json_t *placement = kube_placement(kube, text_of(name));
        const json_t *own = value_at(placement, "addresses");
        add_addresses(all, own != NULL ? own : graph_value(kube->graph, "addresses"));
        has_own |= own != NULL;
        if (own != NULL ? json_array_size(own) == 0 && value_at(placement, "service") == NULL
                        : value_at(placement, "unverified") != NULL) {
            add_problem(
                report, "NoAddress",
                kube_printf(kube,
                            "no known address leads only to the nodes of Shard %s; check its "
                            "nodeSelector, give those nodes a Service or a VirtualAddress, "
                            "or list valid addresses in the Shard's skein.dev/addresses",
                            text_of(name)));
        }
    }
    kube_set(report->facts, "addresses", has_own ? json_incref(all) : NULL);
}

static bool is_exposed(struct kube *kube, const json_t *names, const char *gateway_shard)
{
    const char *nodes = text_at(kube_placement(kube, gateway_shard), "nodes");
    KUBE_EACH(name, names)
    {
        const json_t *placement = kube_placement(kube, text_of(name));
        if (value_at(placement, "isolated") == NULL ||
            (*gateway_shard != '\0' ? implies(nodes, text_at(placement, "nodes"))
                                    : value_at(placement, "onMain") != NULL)) {
            return true;
        }
    }
    return false;
}

/* Whether every Gateway of the route is only on the nodes of a Shard that isolates it. */
static bool has_only_isolated_parents(const struct source *route)
{
    struct kube *kube = route->kube;
    KUBE_EACH(ref, value_at(route->object, "spec.parentRefs"))
    {
        const json_t *parent = gateway_parent(kube, kube_parent_id(route, ref));
        const char *shard = text_at(gateway_parent(kube, text_at(parent, "gateway")), "shard");
        if (parent != NULL && value_at(kube_placement(kube, shard), "isolated") == NULL) {
            return false;
        }
    }
    return true;
}

const char *kube_shard_mismatch(const struct source *route, const char *gateway)
{
    struct kube *kube = route->kube;
    const json_t *names = kube_selecting_shards(route);
    if (json_array_size(names) == 0) {
        return NULL;
    }
    const char *shard = text_at(gateway_parent(kube, gateway), "shard");
    if (!is_exposed(kube, names, shard)) {
        return kube_printf(
            kube, "the nodes of %s refuse this route; Shard %s must select both or neither",
            gateway, text_of(json_array_get(names, 0)));
    }
    /* A forgotten label must not publish the route of an internal Gateway. */
    bool must_stay_apart = kube->options.is_named && has_only_isolated_parents(route);
    KUBE_EACH(name, must_stay_apart ? names : NULL)
    {
        const json_t *placement = kube_placement(kube, text_of(name));
        if (value_at(placement, "isolated") == NULL || value_at(placement, "onMain") != NULL) {
            return kube_printf(
                kube, "Shard %s would serve this route outside Shard %s, which isolates %s",
                text_of(name), shard, gateway);
        }
    }
    return NULL;
}

void kube_report_placement(const struct report *report)
{
    const char *mark = text_is(report->source.kind, "Ingress") ? "ours" : "host";
    json_t *names =
        value_at(report->facts, mark) != NULL ? kube_selecting_shards(&report->source) : NULL;
    if (json_array_size(names) > 0) {
        kube_set(report->facts, "shards", json_incref(names));
        report_addresses(report, names);
    }
}
