/*
 * The tasks of the translation in their order, and the controller's input and output.
 */
#include "admin/import/kube/gateway/gateway.h"

#include "node/base/mem.h"

static void slice_task(struct kube *kube, const char *id)
{
    struct source slice = kube_source(kube, id);
    const json_t *service =
        json_object_get(value_at(slice.object, "metadata.labels"), "kubernetes.io/service-name");
    (void)kube_publish(kube, "slices %s/%s", slice.namespace_, text_of(service));
}

/* A task reads only objects and the facts of tasks above it, or facts that it cannot affect. */
static const struct graph_rule rules[] = {
    {"EndpointSlice/", slice_task},
    {"fronts", kube_fronts_task},
    {KUBE_STORED_SHARD "/", kube_stored_shard_task},
    {"Shard/", kube_shard_task},
    {"VirtualAddress/", kube_virtual_address_task},
    {"AddressList/", kube_address_list_task},
    {"NamespaceLimits/", kube_limits_task},
    {"Settings/", kube_settings_object_task},
    {"IngressClass/", ingress_class_task},
    {"ConfigMap/", nginx_config_map_task},
    {NGINX_CONFIG_KEY, nginx_config_task},
    {KUBE_SETTINGS_KEY, kube_settings_task},
    {NGINX_STREAMS_KEY, nginx_streams_task},
    {"stream ", nginx_stream_task},
    {"ReferenceGrant/", gateway_grant_task},
    {"BackendTLSPolicy/", gateway_policy_task},
    {"Policy/", kube_policy_task},
    {"GatewayClass/", gateway_class_task},
    {"Gateway/", gateway_task},
    {"ListenerSet/", gateway_set_task},
    {"gateways", gateway_ports_task},
    {GATEWAY_SERVICES_KEY, gateway_services_task},
    {"plan Gateway/", gateway_index_task},
    {"listener ", gateway_listener_task},
    {"Route/", openshift_task},
    {"Ingress/", ingress_task},
    {"HTTPRoute/", gateway_route_task},
    {"GRPCRoute/", gateway_route_task},
    {"TLSRoute/", gateway_route_task},
    {"TCPRoute/", gateway_route_task},
    {"UDPRoute/", gateway_route_task},
    {"domain ", kube_domain_task},
    {"host ", kube_host_task},
    {"Middleware/", ingress_middleware_task}, /* after the hosts that use it */
    {"port ", gateway_layer4_task},
    {"retained ", kube_retained_task},
    {"backend ", kube_backend_task},
    {"certificate ", kube_certificate_task},
    {"namespace ", kube_namespace_task},
    {"refusal ", kube_refusal_task},
    {"status ListenerSet/", kube_status_task}, /* the status of a Gateway counts them */
    {"status ", kube_status_task},
    {"entries ", openshift_namespace_task},
    {"router name ", openshift_name_task},
};

static void report_group(struct kube *kube, const char *key)
{
    struct graph_memo *memo = graph_memo(kube->graph, key);
    uint64_t hash = json_array_size(kube->documents) > 0 ? kube_hash(kube->documents) : 0;
    if (hash != memo->documents) {
        memo->documents = hash;
        graph_put(kube->graph, kube_printf(kube, "refusal %s", key), NULL);
        kube->sink->group(kube->sink->arg, key, kube->documents);
    }
    json_decref(kube->documents);
    kube->documents = json_array();
    if (kube->live && kube->sink->progress != NULL) {
        kube->sink->progress(kube->sink->arg);
    }
}

struct kube *kube_model_new(const struct kube_options *options)
{
    struct kube *kube = mem_new(sizeof(*kube));
    *kube = (struct kube){.graph = graph_new(kube, rules, ARRAY_LEN(rules), report_group),
                          .options = *options,
                          .live = true,
                          .shapes = json_object(),
                          .unknown_fields = json_object(),
                          .documents = json_array()};
    kube->options.router_name = text_or(options->router_name, "default");
    kube->options.managed_by = text_or(options->managed_by, kube->options.router_name);
    graph_put(kube->graph, NGINX_CONFIG_KEY, json_true()); /* it also runs without a ConfigMap */
    graph_put(kube->graph, NGINX_STREAMS_KEY, json_true());
    kube_watch_default_certificate(kube);
    return kube;
}

void kube_free(struct kube *kube)
{
    graph_free(kube->graph);
    json_decref(kube->shapes);
    json_decref(kube->unknown_fields);
    json_decref(kube->documents);
    json_decref(kube->inputs);
    mem_free(kube);
}

static const char *object_id(struct kube *kube, const char *kind, const json_t *object)
{
    return kube_printf(kube, "%s/%s/%s", kind, text_at(object, "metadata.namespace"),
                       text_at(object, "metadata.name"));
}

static bool has_status(const char *kind)
{
    return kube_is_cluster_kind(kind) || strstr(kind, "Route") != NULL ||
           strstr(kind, "Gateway") != NULL || text_is(kind, "Ingress") ||
           text_is(kind, "ListenerSet") || strstr(kind, "Policy") != NULL;
}

/* Copies the values at the paths, which have spaces between them. */
static json_t *pick(struct kube *kube, const json_t *object, const char *paths)
{
    json_t *copy = kube_keep(kube, json_object());
    const json_t *list = kube_words(kube, paths, " ");
    KUBE_EACH(path, list)
    {
        json_t *value = value_at(object, text_of(path));
        if (value != NULL && !json_is_null(value)) {
            kube_set(copy, text_of(path), kube_normalise(value));
        }
    }
    return copy;
}

static json_t *pick_data(struct kube *kube, const char *kind, const json_t *object)
{
    enum { SECRET_VALUE_MAX = 64 * 1024 }; /* in base64 */
    static const char *const keys[] = {"tls.crt", "tls.key", "ca.crt", "ca.crl", "auth"};
    json_t *data = kube_keep(kube, json_object());
    KUBE_EACH_MEMBER(key, value, text_is(kind, "Secret") ? value_at(object, "data") : NULL)
    {
        if (json_string_length(value) <= SECRET_VALUE_MAX) { /* a Policy may name it later */
            (void)json_object_set(data, key, value);
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        (void)json_object_set(data, keys[i], json_object_get(value_at(object, "data"), keys[i]));
    }
    return json_object_size(data) > 0 ? kube_keep(kube, json_pack("{sO}", "data", data)) : NULL;
}

/* The parts of an object that the translation reads. Changes to other parts cost nothing. */
static json_t *trim(struct kube *kube, const char *kind, const json_t *object)
{
    if (text_is(kind, "ConfigMap") && nginx_needs_config_map(kube, object)) {
        json_t *map = pick(kube, object, "metadata.uid metadata.labels data");
        kube_set_text(map, "metadata.name", text_at(object, "metadata.name"));
        kube_set_text(map, "apiVersion", "v1");
        return map;
    }
    if (text_is(kind, "Secret") || text_is(kind, "ConfigMap")) {
        return pick_data(kube, kind, object);
    }
    if (text_is(kind, "Service")) {
        json_t *service = pick(kube, object,
                               "spec.ports spec.externalName spec.clusterIP spec.externalIPs "
                               "status.loadBalancer.ingress");
        if (kube_service_prefers_zone(object)) {
            kube_set_text(service, "spec.trafficDistribution", "PreferClose");
        }
        KUBE_EACH_MEMBER(name, value, value_at(object, "metadata.annotations"))
        {
            if (kube_reads_service_annotation(name)) {
                put(kube_child(kube_child(service, "metadata"), "annotations"), name,
                    json_incref(value));
            }
        }
        const char *gateway = kube_service_gateway(&kube->options, object);
        if (*gateway != '\0') {
            kube_set_text(service, "gateway", gateway);
            kube_copy(kube_child(service, "spec"), value_at(object, "spec"), "type clusterIPs");
        }
        return service;
    }
    if (text_is(kind, "Namespace")) {
        return pick(kube, object, "metadata.labels");
    }
    if (text_is(kind, "EndpointSlice")) {
        json_t *slice = pick(kube, object, "metadata.labels ports");
        KUBE_EACH(endpoint, value_at(object, "endpoints"))
        {
            kube_append(slice, "endpoints",
                        json_incref(pick(kube, endpoint, "addresses conditions zone")));
        }
        return slice;
    }
    json_t *copy = pick(kube, object,
                        "apiVersion metadata.uid metadata.creationTimestamp metadata.generation "
                        "metadata.labels metadata.annotations spec status.addresses");
    (void)json_object_del(value_at(copy, "metadata.annotations"),
                          "kubectl.kubernetes.io/last-applied-configuration");
    KUBE_EACH(owner, text_is(kind, "Route") ? value_at(object, "metadata.ownerReferences") : NULL)
    {
        if (text_at_is(owner, "kind", "Ingress") && json_is_true(value_at(owner, "controller"))) {
            kube_set_text(copy, "ownerIngress", text_at(owner, "name"));
        }
    }
    if (kube_is_cluster_kind(kind)) { /* Skein reads these specs with their types */
        kube_set(copy, "spec", json_incref(value_at(object, "spec")));
    }
    kube_set_text(copy, "metadata.creationTimestamp",
                  text_at(object, "metadata.created")); /* Shard */
    return copy;
}

void kube_model_put(struct kube *kube, const char *kind, json_t *object)
{
    if (kube_is_cluster_kind(kind) && !kube_is_for_router(kube, object)) {
        kube_model_delete(kube, kind, object);
        return;
    }
    if (text_is(kind, "AddressList")) {
        kube_model_retry_policies(kube);
    }
    const char *id = object_id(kube, kind, object);
    json_t *trimmed = trim(kube, kind, object);
    gateway_note_fields(kube, kind, trimmed);
    graph_put(kube->graph, id, trimmed);
    if (has_status(kind)) {
        struct graph_memo *memo = graph_memo(kube->graph, id);
        memo->arrival = memo->arrival != 0 ? memo->arrival : kube->updates + 1;
        json_t *observed =
            json_pack("{ss sO*}", "version", text_at(object, "metadata.resourceVersion"), "status",
                      value_at(object, "status"));
        graph_put(kube->graph, kube_printf(kube, "status %s", id), kube_keep(kube, observed));
    }
    graph_release(kube->graph);
}

static void delete_object(struct kube *kube, const char *id)
{
    struct graph_memo *memo = graph_memo(kube->graph, id);
    if (memo != NULL) {
        memo->arrival = 0;
    }
    graph_put(kube->graph, id, NULL);
    graph_put(kube->graph, kube_printf(kube, "status %s", id), NULL);
    graph_put(kube->graph, kube_printf(kube, "problems %s", id), NULL);
}

void kube_model_delete(struct kube *kube, const char *kind, const json_t *object)
{
    delete_object(kube, object_id(kube, kind, object));
    graph_release(kube->graph);
}

void kube_model_list_begin(struct kube *kube, const char *kind)
{
    graph_unmark(kube->graph, kube_printf(kube, "%s/", kind));
    graph_release(kube->graph);
}

void kube_model_list_end(struct kube *kube, const char *kind)
{
    const json_t *ids =
        kube_keep(kube, graph_unmarked(kube->graph, kube_printf(kube, "%s/", kind)));
    KUBE_EACH(id, ids)
    {
        delete_object(kube, text_of(id));
    }
    graph_release(kube->graph);
}

void kube_model_set_addresses(struct kube *kube, json_t *addresses)
{
    graph_put(kube->graph, "addresses", addresses);
}

void kube_model_set_held_hosts(struct kube *kube, const json_t *hosts)
{
    graph_put(kube->graph, "held hosts", json_object_size(hosts) > 0 ? hosts : NULL);
}

void kube_model_reject(struct kube *kube, const char *group, const json_t *document,
                       const char *reason, const char *message)
{
    const char *key = kube_printf(kube, "refusal %s", group);
    const char *id = object_id(kube, text_at(document, "kind"), document);
    json_t *records = kube_keep(kube, json_object());
    (void)json_object_update(records, graph_value(kube->graph, key));
    if (reason != NULL) {
        json_t *source = kube_annotation_of(document, SOURCE_ANNOTATION);
        put(records, id,
            json_pack("{ss ss sO*}", "reason", reason, "message", text_or(message, reason),
                      "source", source));
    } else {
        (void)json_object_del(records, id);
    }
    graph_put(kube->graph, key, json_object_size(records) > 0 ? records : NULL);
    const json_t *hash = kube_annotation_of(document, KUBE_POLICY_ANNOTATION);
    if (hash != NULL && kube_is_listed("Invalid " KUBE_UPGRADE_PENDING, text_or(reason, ""), "")) {
        key = kube_printf(kube, KUBE_POLICY_REFUSAL "//%s", text_of(hash));
        graph_put(kube->graph, key, json_object_get(records, id));
    }
    graph_release(kube->graph);
}

void kube_model_retry_policies(struct kube *kube)
{
    kube_model_list_begin(kube, KUBE_POLICY_REFUSAL);
    kube_model_list_end(kube, KUBE_POLICY_REFUSAL);
}

void kube_model_update(struct kube *kube, const struct kube_sink *sink)
{
    kube->sink = sink;
    graph_put(kube->graph, KUBE_SETTINGS_KEY, json_true()); /* it also runs without facts */
    kube->incumbents = json_object();
    graph_run(kube->graph);
    json_decref(kube->incumbents);
    kube->incumbents = NULL;
    kube->updates++;
    kube->sink = NULL;
}
