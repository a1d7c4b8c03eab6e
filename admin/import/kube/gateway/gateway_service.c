/*
 * Describes the Kubernetes Service of each Gateway, and reports its state. admin/kube/services.c
 * writes it. An invalid description leaves the Service as it is, and the Gateway keeps serving.
 */
#include "admin/import/kube/gateway/gateway.h"

#include "proto/codec/near.h"

#include <ctype.h>

#define OPTION_PREFIX "skein.dev/"

enum { LABEL_BYTES_MAX = 63 };

/* Annotations of spec.infrastructure that are not copied to the Service. */
static const struct service_option {
    const char *name, *path;
    const char *values; /* NULL: the API server validates the value */
} service_options[] = {
    {"service-type", "spec.type", "LoadBalancer NodePort ClusterIP None"},
    {"external-traffic-policy", "spec.externalTrafficPolicy", "Local Cluster"},
    {"ip-family-policy", "spec.ipFamilyPolicy", "SingleStack PreferDualStack RequireDualStack"},
    {"load-balancer-class", "spec.loadBalancerClass", NULL},
    {"load-balancer-source-ranges", "sourceRanges", NULL},
    {"allocate-node-ports", "nodePorts", "true false"},
    {"http3", "http3", "true false"},
    {"proxy-protocol", "proxyProtocol", "true false"},
};

static const struct service_option *find_option(const char *name, size_t len)
{
    for (size_t i = 0; i < ARRAY_LEN(service_options); i++) {
        if (strlen(service_options[i].name) == len &&
            strncmp(service_options[i].name, name, len) == 0) {
            return &service_options[i];
        }
    }
    return NULL;
}

static bool accepts_value(const struct service_option *option, const char *value)
{
    return option->values == NULL || (strchr(value, ' ') == NULL && among(value, option->values));
}

bool kube_is_service_annotation(const char *pair)
{
    const char *equals = strchr(pair, '='), *name = after(pair, OPTION_PREFIX);
    if (equals == NULL || name == NULL) {
        return equals != NULL && equals != pair;
    }
    const struct service_option *option = find_option(name, (size_t)(equals - name));
    return option != NULL && accepts_value(option, equals + 1);
}

static void add_annotation(json_t *service, const char *key, const char *value)
{
    const char *name = after(key, OPTION_PREFIX);
    if (name == NULL) {
        put(kube_child(kube_child(service, "metadata"), "annotations"), key, json_string(value));
        return;
    }
    const struct service_option *option = find_option(name, strlen(name));
    if (option == NULL) {
        kube_set(service, "error", json_sprintf("the annotation %s is unknown", key));
    } else if (!accepts_value(option, value)) {
        kube_set(service, "error", json_sprintf("%s must be one of: %s", key, option->values));
    } else {
        kube_set(service, option->path, json_string(value));
    }
}

static bool resembles(const char *word, const char *wanted)
{
    struct near near = {.word = word};
    near_try(&near, wanted);
    return near.best != NULL;
}

/* Cloud providers have annotations with the names of some options, so the prefix counts too. */
static bool may_mean_option(struct kube *kube, const char *key, bool has_type)
{
    key = kube_lower(kube, key);
    const char *slash = strchr(key, '/'), *name = slash != NULL ? slash + 1 : key;
    bool is_ours = strstr(key, "skein") != NULL ||
                   (slash != NULL && resembles(kube_prefix(kube, key, slash - key), "skein.dev"));
    for (size_t i = 0; i < ARRAY_LEN(service_options); i++) {
        const char *option = service_options[i].name;
        if (text_is(key, option) ||
            (is_ours && (strstr(name, option) != NULL || resembles(name, option)))) {
            return true;
        }
    }
    return !has_type && text_is(key, "networking.istio.io/service-type");
}

static bool is_for_load_balancer(const char *key)
{
    return kube_is_listed("*load-balancer* *loadbalancer* service.beta.kubernetes.io/* "
                          "service.kubernetes.io/* metallb.* lbipam.cilium.io/*",
                          key, "");
}

/* An option that is overlooked could give an internal Gateway a public address. */
static void check_stray_options(const struct source *gateway, json_t *service)
{
    static const char *const places[] = {"spec.infrastructure.annotations",
                                         "spec.infrastructure.labels", "metadata.annotations",
                                         "metadata.labels"};
    bool has_type =
        json_object_get(value_at(gateway->object, places[0]), OPTION_PREFIX "service-type") != NULL;
    for (size_t i = 0; i < ARRAY_LEN(places); i++) {
        KUBE_EACH_MEMBER(key, value, value_at(gateway->object, places[i]))
        {
            if ((i > 0 || after(key, OPTION_PREFIX) == NULL) &&
                may_mean_option(gateway->kube, key, has_type)) {
                kube_set(service, "error",
                         json_sprintf("%s in %s has no effect; options are named " OPTION_PREFIX
                                      "NAME and belong in %s",
                                      key, places[i], places[0]));
            } else if (text_is(places[i], "metadata.annotations") && is_for_load_balancer(key) &&
                       !json_equal(kube_annotation_of(service, key), value)) {
                kube_set(service, "error",
                         json_sprintf("%s in %s has no effect; it belongs in %s", key, places[i],
                                      places[0]));
            }
        }
    }
}

static void add_identity(const struct source *gateway, json_t *service)
{
    struct kube *kube = gateway->kube;
    const char *class_name = text_at(gateway->object, "spec.gatewayClassName");
    const char *name = kube_printf(kube, "%s-%s", gateway->name, class_name);
    if (strlen(name) > LABEL_BYTES_MAX || !islower((unsigned char)*name) ||
        name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-")] != '\0') {
        name = kube_stable_name(kube, kube_printf(kube, "gateway-%.38s", gateway->name), name);
    }
    json_t *metadata = kube_child(service, "metadata"), *labels = kube_child(metadata, "labels");
    kube_set_text(metadata, "name", name);
    kube_set_text(metadata, "namespace", gateway->namespace_);
    kube_append(metadata, "ownerReferences",
                json_pack("{ss ss ss ss sb}", "apiVersion", text_at(gateway->object, "apiVersion"),
                          "kind", "Gateway", "name", gateway->name, "uid",
                          text_at(gateway->object, "metadata.uid"), "controller", true));
    put(labels, OWNER_LABEL, json_string(kube->options.router_name));
    put(kube_child(metadata, "annotations"), OWNER_LABEL, json_string(kube->options.router_name));
    put(labels, CONTROLLER_LABEL, json_string(kube->options.controller_id));
    put(labels, GATEWAY_GROUP "/gateway-name",
        json_string(strlen(gateway->name) <= LABEL_BYTES_MAX ? gateway->name : name));
}

/* Version 0.5 named only the router. */
bool kube_is_written_by(const struct kube_options *options, const json_t *object)
{
    if (*kube_label_of(object, CONTROLLER_LABEL) != '\0') {
        return kube_is_for_controller(options, object);
    }
    return text_is(kube_label_of(object, OWNER_LABEL), options->router_name) ||
           text_is(text_of(kube_annotation_of(object, OWNER_LABEL)), options->router_name);
}

const char *kube_service_gateway(const struct kube_options *options, const json_t *service)
{
    if (!kube_is_written_by(options, service)) {
        return "";
    }
    const json_t *owners = value_at(service, "metadata.ownerReferences");
    if (owners == NULL && *kube_label_of(service, GATEWAY_GROUP "/gateway-name") != '\0') {
        return KUBE_NO_GATEWAY;
    }
    return text_at(kube_find_entry(owners, "kind", "Gateway"), "uid");
}

/* The API server refuses fields that the type of a Service has no use for. */
static void fit_to_type(struct source *gateway, json_t *service)
{
    json_t *spec = value_at(service, "spec");
    json_t *ranges = kube_list(gateway->kube, text_at(service, "sourceRanges"));
    bool is_balanced = text_at_is(spec, "type", "LoadBalancer");
    if (!is_balanced || text_at_is(spec, "loadBalancerClass", "")) {
        kube_remove(spec, "loadBalancerClass");
    }
    if (text_at_is(spec, "type", "ClusterIP")) {
        kube_remove(spec, "externalTrafficPolicy");
    }
    if (is_balanced && text_at_is(service, "nodePorts", "false")) {
        kube_set(spec, "allocateLoadBalancerNodePorts", json_false());
    }
    const json_t *own = value_at(gateway->object, "spec.infrastructure.annotations");
    if (json_array_size(ranges) > 0 && is_balanced) {
        kube_set(spec, "loadBalancerSourceRanges", json_incref(ranges));
    } else if (json_array_size(ranges) > 0 &&
               json_object_get(own, OPTION_PREFIX "load-balancer-source-ranges") != NULL) {
        kube_set_text(service, "error", "source ranges need the service type LoadBalancer");
    }
}

/* The Service of a group of nodes has its own defaults, since the group may be an internal one. */
static void add_nodes(const struct source *gateway, const char *shard, json_t *service)
{
    struct kube *kube = gateway->kube;
    const struct kube_options *options = &kube->options;
    const char *nodes = options->nodes_service;
    if (*shard != '\0') {
        nodes = text_at(kube_placement(kube, shard), "service");
    }
    kube_set_text(service, "nodes", nodes);
    if (strncmp(nodes, options->nodes_service, strcspn(options->nodes_service, "/") + 1) != 0) {
        kube_set(service, "error",
                 json_sprintf("no Service beside %s leads only to the nodes of Shard %s",
                              options->nodes_service, shard));
    }
    const json_t *text =
        kube_annotation_of(kube_object(kube, kube_printf(kube, "Service/%s", nodes)),
                           OPTION_PREFIX "gateway-defaults");
    json_t *defaults = kube_keep(kube, json_loads(text_of(text), 0, NULL));
    if (text != NULL && !json_is_object(defaults)) {
        kube_set(service, "error",
                 json_sprintf(OPTION_PREFIX "gateway-defaults of %s is no JSON object", nodes));
    }
    KUBE_EACH_MEMBER(key, value, defaults)
    {
        add_annotation(service, key, text_of(value));
    }
    for (size_t i = 0; text == NULL && i < options->service_annotation_count; i++) {
        const char *pair = options->service_annotations[i], *equals = strchr(pair, '=');
        add_annotation(service, kube_prefix(kube, pair, equals - pair), equals + 1);
    }
}

void gateway_draft_service(struct source *gateway, json_t *plan)
{
    struct kube *kube = gateway->kube;
    const struct kube_options *options = &kube->options;
    if (options->nodes_service == NULL) {
        return;
    }
    json_t *service = kube_keep(kube, json_pack("{ss ss s{ss ss}}", "uid",
                                                text_at(gateway->object, "metadata.uid"), "http3",
                                                options->http3 ? "true" : "false", "spec", "type",
                                                "LoadBalancer", "externalTrafficPolicy", "Local"));
    add_nodes(gateway, text_at(plan, "shard"), service);
    KUBE_EACH_MEMBER(key, value, value_at(gateway->object, "spec.infrastructure.annotations"))
    {
        add_annotation(service, key, text_of(value));
    }
    KUBE_EACH_MEMBER(key, value, value_at(gateway->object, "spec.infrastructure.labels"))
    {
        if (after(key, OPTION_PREFIX) != NULL || after(key, GATEWAY_GROUP "/") != NULL) {
            kube_set(service, "error", json_sprintf("the label %s is reserved", key));
        }
        put(kube_child(kube_child(service, "metadata"), "labels"), key, json_incref(value));
    }
    check_stray_options(gateway, service);
    add_identity(gateway, service);
    fit_to_type(gateway, service);
    if (!text_at_is(service, "spec.type", "None")) {
        kube_set(plan, "service", json_incref(service));
    } else if (value_at(service, "error") != NULL) {
        kube_report_as(gateway, "InvalidParameters", KUBE_NOTE, NULL, "%s",
                       text_at(service, "error"));
    }
}

void gateway_keep_service(const struct source *gateway)
{
    if (gateway->kube->options.nodes_service != NULL) {
        json_t *all = graph_publish(gateway->kube->graph, GATEWAY_SERVICES_KEY);
        kube_set_text(kube_child(all, gateway->id), "uid",
                      text_at(gateway->object, "metadata.uid"));
    }
}

static void add_ports(struct kube *kube, json_t *service)
{
    json_t *ports = value_at(service, "ports");
    KUBE_EACH_MEMBER(name, entry, ports)
    {
        json_int_t port = integer_at(entry, "port"), target = integer_at(entry, "target");
        kube_append(service, "spec.ports",
                    json_pack("{ss ss sI sI}", "name", name, "protocol",
                              after(name, "udp") != NULL ? "UDP" : "TCP", "port", port,
                              "targetPort", target));
        const char *suffix = strchr(name, '-');
        if (value_at(entry, "https") != NULL && text_at_is(service, "http3", "true") &&
            json_object_get(ports, kube_printf(kube, "udp%s", suffix)) == NULL) {
            kube_append(service, "spec.ports",
                        json_pack("{ss+ ss sI sI}", "name", "http3", suffix, "protocol", "UDP",
                                  "port", port, "targetPort", target));
        }
    }
}

void gateway_request_service(const struct source *gateway)
{
    json_t *service = value_at(gateway->fact, "service");
    if (service == NULL) {
        return;
    }
    json_t *addresses = value_at(gateway->fact, "addresses");
    if (!text_at_is(service, "spec.type", "LoadBalancer")) {
        kube_set(service, "spec.externalIPs", json_incref(addresses));
    } else if (json_array_size(addresses) > 1) {
        kube_set_text(service, "error", "a load balancer can have only one of spec.addresses");
    } else {
        kube_set(service, "spec.loadBalancerIP", json_incref(json_array_get(addresses, 0)));
    }
    if (value_at(gateway->fact, "faults.Programmed") == NULL &&
        value_at(service, "error") == NULL) {
        add_ports(gateway->kube, service);
    }
    put(graph_publish(gateway->kube->graph, GATEWAY_SERVICES_KEY), gateway->id,
        json_incref(service));
    kube_remove(gateway->fact, "service");
}

/* ---- state ---- */

/* Anyone who can edit the Service can set its externalIPs, so only the wanted ones count. */
static json_t *find_addresses(const json_t *wanted, const json_t *stored)
{
    json_t *addresses = json_array();
    if (!text_at_is(stored, "spec.type", "LoadBalancer")) {
        json_t *granted = value_at(wanted, "spec.externalIPs");
        (void)json_array_extend(addresses,
                                granted != NULL ? granted : value_at(stored, "spec.clusterIPs"));
        return addresses;
    }
    KUBE_EACH(entry, value_at(stored, "status.loadBalancer.ingress"))
    {
        (void)json_array_append(addresses, value_at(entry, "ip"));
        (void)json_array_append(addresses, value_at(entry, "hostname"));
    }
    return addresses;
}

static bool has_all_ports(struct kube *kube, const json_t *wanted, const json_t *stored)
{
    const json_t *in_slices = graph_value(kube->graph, GATEWAY_TARGETS_KEY);
    KUBE_EACH(port, value_at(wanted, "spec.ports"))
    {
        const char *target = kube_printf(kube, "%d", (int)integer_at(port, "targetPort"));
        if (json_object_get(in_slices, target) == NULL ||
            kube_find_entry(value_at(stored, "spec.ports"), "name", text_at(port, "name")) ==
                NULL) {
            return false;
        }
    }
    return true;
}

static void report_failure(struct source *gateway, const char *reason, const char *message)
{
    kube_fault(kube_status_fact(gateway), "Programmed", reason, message);
    kube_report_as(gateway, reason, KUBE_ERROR, NULL, "%s", message);
}

/* Returns whether the Service may be written. */
static bool report_service(struct source *gateway, const json_t *wanted)
{
    struct kube *kube = gateway->kube;
    const char *name = text_at(wanted, "metadata.name"), *uid = text_at(wanted, "uid");
    const json_t *stored = kube_find(kube, "Service", text_at(wanted, "metadata.namespace"), name);
    bool is_taken = stored != NULL && !text_at_is(stored, "gateway", uid) &&
                    !text_at_is(stored, "gateway", KUBE_NO_GATEWAY);
    json_t *fact = kube_status_fact(gateway);
    json_t *addresses = is_taken ? json_array() : find_addresses(wanted, stored);
    kube_set(fact, "addresses", addresses);
    const char *requested = text_at(wanted, "spec.loadBalancerIP");
    const json_t *refusal = json_object_get(graph_value(kube->graph, "service refusals"), uid);
    const char *nodes = text_at(wanted, "nodes");
    if (value_at(wanted, "error") != NULL) {
        report_failure(
            gateway, "InvalidParameters",
            kube_printf(kube, "%s; the Service %s is not written", text_at(wanted, "error"), name));
    } else if (value_at(wanted, "spec.ports") == NULL) {
        return false; /* the Gateway or its listeners have the cause */
    } else if (stored == NULL && kube_awaits_shards(kube)) {
        /* It might get the load balancer of the wrong nodes, which cannot be changed later. */
        kube_fault(fact, "Programmed", "Pending", "the nodes do not have their Shards yet");
        return false;
    } else if (is_taken) {
        report_failure(
            gateway, "ServiceConflict",
            kube_printf(kube, "the Service %s exists and does not belong to this Gateway", name));
    } else if (refusal != NULL) {
        report_failure(gateway, "ServiceRefused", text_of(refusal));
    } else if (kube_object(kube, kube_printf(kube, "Service/%s", nodes)) == NULL) {
        report_failure(gateway, "NoResources",
                       kube_printf(kube, "the nodes' Service %s does not exist", nodes));
    } else if (!has_all_ports(kube, wanted, stored)) {
        kube_fault(fact, "Programmed", "Pending",
                   kube_printf(kube, "the Service %s is being written", name));
    } else if (json_array_size(addresses) == 0 ||
               (*requested != '\0' && !kube_contains(addresses, requested))) {
        kube_fault(fact, "Programmed", "AddressNotAssigned",
                   kube_printf(kube, "the Service %s waits for %s from its load balancer", name,
                               text_or(requested, "an address")));
    }
    return !is_taken && value_at(wanted, "spec.ports") != NULL;
}

void gateway_services_task(struct kube *kube, const char *key)
{
    json_t *requests = kube_merged_facts(kube, key), *all = kube_keep(kube, json_object());
    KUBE_EACH_MEMBER(id, wanted, requests)
    {
        json_t *service = kube_child(all, text_at(wanted, "uid"));
        struct source gateway = {.kube = kube, .id = id};
        if (value_at(wanted, "metadata") != NULL && report_service(&gateway, wanted)) {
            kube_copy(service, wanted, "metadata spec nodes");
        }
    }
    if (kube->sink->services != NULL) {
        kube->sink->services(kube->sink->arg, all);
    }
}

void kube_model_set_services(struct kube *kube, const json_t *targets, const json_t *refusals)
{
    graph_put(kube->graph, GATEWAY_TARGETS_KEY, targets);
    graph_put(kube->graph, "service refusals", refusals);
    graph_put(kube->graph, GATEWAY_SERVICES_KEY, json_true()); /* it also runs without Gateways */
}
