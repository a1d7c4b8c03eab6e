/*
 * Backends from Services and EndpointSlices.
 */
#include "admin/import/kube/ingress/ingress.h"

#include "node/base/addr.h"
#include "proto/validate/validate.h"

enum pod_state { POD_NOT_READY, POD_TERMINATING, POD_READY };

static bool is_number(const char *text)
{
    uint64_t number = 0;
    return count_parse(text, &number);
}

static const char *pod_port(const json_t *port)
{
    return text_or(text_at(port, "targetPort"), text_at(port, "port"));
}

const char *kube_port_protocol(const struct service_ref *ref)
{
    return ref->is_udp ? "UDP" : "TCP";
}

/* Searches the ports of a Service or an EndpointSlice. */
static const json_t *find_port(const json_t *ports, const char *protocol, const char *wanted,
                               bool is_pod_port)
{
    KUBE_EACH(port, ports)
    {
        if (text_is(text_or(text_at(port, "protocol"), "TCP"), protocol) &&
            (*wanted == '\0' || text_is(wanted, text_at(port, "name")) ||
             text_is(wanted, is_pod_port ? pod_port(port) : text_at(port, "port")))) {
            return port;
        }
    }
    return NULL;
}

const json_t *kube_service_port(struct kube *kube, const struct service_ref *ref)
{
    const json_t *service = kube_find(kube, "Service", ref->namespace_, ref->name);
    return find_port(value_at(service, "spec.ports"), kube_port_protocol(ref), ref->port,
                     ref->is_pod_port);
}

static bool has_condition(const json_t *endpoint, const char *name, bool fallback)
{
    bool value = fallback;
    return bool_parse(text_at(value_at(endpoint, "conditions"), name), &value) ? value : fallback;
}

static enum pod_state pod_state(const json_t *endpoint)
{
    bool terminating = has_condition(endpoint, "terminating", false);
    if (has_condition(endpoint, "ready", !terminating)) {
        return POD_READY;
    }
    return terminating && has_condition(endpoint, "serving", true) ? POD_TERMINATING
                                                                   : POD_NOT_READY;
}

/* pods maps each address to [state, zone]. The best state wins if an address is in two slices. */
static void add_pod(struct kube *kube, json_t *pods, const char *host, const char *port,
                    enum pod_state state, const char *zone)
{
    const char *address =
        kube_printf(kube, strchr(host, ':') != NULL ? "[%s]:%s" : "%s:%s", host, port);
    struct err_info err = {0};
    char canonical[ENDPOINT_ADDRESS_MAX];
    if (endpoint_address_canonical(address, canonical, &err) == RC_OK) {
        address = canonical;
    } else if (kube->live) {
        return; /* it must not hold up the other pods */
    }
    const json_t *known = json_object_get(pods, address);
    if (known == NULL || state > json_integer_value(json_array_get(known, 0))) {
        put(pods, address, json_pack("[is]", (int)state, zone));
    }
}

/* Kubernetes accepts any text as a zone, and an invalid one must not hold up the Backend. */
static const char *endpoint_zone(struct kube *kube, const json_t *endpoint)
{
    const char *zone = text_at(endpoint, "zone");
    return zone_is_valid(zone) && kube_nodes_support(kube, CAPABILITY_ZONES) ? zone : "";
}

static void add_slices(struct kube *kube, const struct service_ref *ref, const char *wanted,
                       json_t *pods)
{
    json_t *slices =
        graph_facts(kube->graph, kube_printf(kube, "slices %s/%s", ref->namespace_, ref->name));
    KUBE_EACH_MEMBER(id, fact, slices)
    {
        const json_t *slice = kube_object(kube, id);
        const json_t *port =
            find_port(value_at(slice, "ports"), kube_port_protocol(ref), wanted, false);
        if (port == NULL ||
            (*ref->port != '\0' && *wanted == '\0' && *text_at(port, "name") != '\0')) {
            continue;
        }
        KUBE_EACH(endpoint, value_at(slice, "endpoints"))
        {
            add_pod(kube, pods, text_of(json_array_get(value_at(endpoint, "addresses"), 0)),
                    text_at(port, "port"), pod_state(endpoint), endpoint_zone(kube, endpoint));
        }
    }
}

/* As with kube-proxy, terminating pods get new requests only while no pod is ready. */
static void add_endpoints(const struct kube *kube, json_t *pods, json_t *spec)
{
    json_int_t active = POD_TERMINATING;
    KUBE_EACH_MEMBER(address, value, pods)
    {
        active = MAX(active, json_integer_value(json_array_get(value, 0)));
    }
    KUBE_EACH_MEMBER(address, value, pods)
    {
        json_int_t state = json_integer_value(json_array_get(value, 0));
        const char *zone = text_of(json_array_get(value, 1));
        const char *inactive = state == POD_TERMINATING ? "Drain" : "Disabled";
        if (state != POD_NOT_READY || !kube->live) {
            kube_append(spec, "endpoints",
                        json_pack("{ss ss* ss*}", "address", address, "state",
                                  state == active ? NULL : inactive, "zone",
                                  *zone != '\0' ? zone : NULL));
        }
    }
}

/* Returns why the controller sends no traffic to an ExternalName Service, or NULL. */
static const char *external_name_error(const struct kube *kube, const json_t *service)
{
    const char *name = text_at(service, "spec.externalName");
    if (!kube->live || *name == '\0') {
        return NULL;
    }
    if (kube->options.no_external_names) {
        return "skein-kube runs with --no-external-names";
    }
    struct addr addr;
    bool is_local = addr_parse_ip(name, strlen(name), &addr) == RC_OK
                        ? addr_is_loopback(&addr) || addr_is_any(&addr)
                        : text_is(name, "localhost") || text_is(name, "localhost.");
    return is_local ? "its externalName is a node's own loopback address" : NULL;
}

static bool selects_http2(const struct service_ref *ref, const json_t *port)
{
    const char *protocol = text_at(port, "appProtocol");
    return ref->app_protocol && (strstr(protocol, "h2c") != NULL || text_is(protocol, "grpc"));
}

/* Sets preferZone in a Backend's spec if the Service asks for it and the balance allows it. */
static void prefer_zone(struct kube *kube, const json_t *service, json_t *spec)
{
    bool binds = among(text_at(spec, "balance"), "Source Hash First");
    if (kube_service_prefers_zone(service) && !binds &&
        kube_nodes_support(kube, CAPABILITY_ZONES)) {
        kube_set(spec, "preferZone", json_true());
    }
}

static bool has_ready_pod(json_t *pods)
{
    KUBE_EACH_MEMBER(address, value, pods)
    {
        if (json_integer_value(json_array_get(value, 0)) == POD_READY) {
            return true;
        }
    }
    return false;
}

/*
 * A connection to the cluster IP of an idled Service starts its pods. OVN-Kubernetes drops the
 * packets, and replaces the first annotation by the second before a pod is ready. Requests
 * therefore wait with either annotation, for as long as its grace period.
 */
static void apply_idling(struct kube *kube, const struct service_ref *ref, json_t *pods,
                         json_t *spec)
{
    const json_t *service = kube_find(kube, "Service", ref->namespace_, ref->name);
    const json_t *port = kube_service_port(kube, ref);
    const char *address = text_or(text_at(service, "spec.clusterIP"), "None");
    bool is_idled = *text_of(kube_annotation_of(service, KUBE_IDLED_ANNOTATION)) != '\0';
    if (!kube->live || port == NULL || text_is(address, "None") ||
        (!is_idled && kube_annotation_of(service, KUBE_UNIDLED_ANNOTATION) == NULL)) {
        return;
    }
    if (is_idled && (ref->cluster_ip || !has_ready_pod(pods))) {
        add_pod(kube, pods, address, text_at(port, "port"), POD_READY, "");
        kube_set(spec, "healthCheck", json_pack("{ss}", "type", "None")); /* a probe wakes it */
        kube_remove(spec, "backupOnlyWhenDown");
    }
    if (!ref->is_udp && value_at(spec, "waitForEndpoint") == NULL &&
        value_at(spec, "waitForRestart") == NULL &&
        kube_nodes_support(kube, CAPABILITY_ROUTE_SCHEME)) {
        kube_set_text(spec, "waitForEndpoint", "30s");
    }
}

static void resolve(struct kube *kube, const struct service_ref *ref, const char *external_port,
                    json_t *spec)
{
    const json_t *service = kube_find(kube, "Service", ref->namespace_, ref->name);
    const json_t *port = kube_service_port(kube, ref);
    kube_set_text(spec, "protocol", selects_http2(ref, port) ? "Http2" : "");
    json_t *pods = kube_keep(kube, json_object());
    const char *external = text_at(service, "spec.externalName");
    if (*external != '\0') {
        if (external_name_error(kube, service) == NULL) {
            add_pod(kube, pods, external,
                    text_or(external_port, text_or(text_at(port, "port"), ref->port)), POD_READY,
                    "");
        }
    } else if (port != NULL && ref->cluster_ip && !text_at_is(service, "spec.clusterIP", "None")) {
        if (value_at(service, "spec.clusterIP") != NULL) {
            add_pod(kube, pods, text_at(service, "spec.clusterIP"), text_at(port, "port"),
                    POD_READY, "");
        }
    } else if (port != NULL) {
        add_slices(kube, ref, text_at(port, "name"), pods);
    } else if ((service != NULL || !kube->live) && (ref->is_pod_port || !is_number(ref->port))) {
        add_slices(kube, ref, ref->port, pods);
    }
    apply_idling(kube, ref, pods, spec);
    add_endpoints(kube, pods, spec);
    prefer_zone(kube, service, spec);
}

static void add_cluster_name(struct source *source, const struct service_ref *ref, json_t *spec)
{
    struct kube *kube = source->kube;
    const json_t *service = kube_find(kube, "Service", ref->namespace_, ref->name);
    const json_t *port = kube_service_port(kube, ref);
    bool headless = text_at_is(service, "spec.clusterIP", "None");
    const char *number = text_or(headless ? pod_port(port) : text_at(port, "port"), ref->port);
    if (!is_number(number)) {
        kube_report(source, KUBE_NOTE, ref->at,
                    "the Backend of Service %s has no endpoints, because the input lacks its port "
                    "number; add the Service or its EndpointSlices",
                    ref->name);
        return;
    }
    const char *address =
        kube_printf(kube, "%s.%s.svc.cluster.local:%s", ref->name, ref->namespace_, number);
    kube_report(source, KUBE_NOTE, ref->at, "the input has no endpoints of Service %s; using %s%s",
                ref->name, address, port == NULL ? " (check that the Service has this port)" : "");
    kube_append(spec, "endpoints", json_pack("{ss}", "address", address));
}

static const char *import_backend(struct source *source, const char *namespace_,
                                  const struct service_ref *service, const json_t *request)
{
    struct kube *kube = source->kube;
    const char *key = kube_printf(kube, "Backend %s %s", namespace_, kube_dump(kube, request));
    if (json_object_get(kube->emitted, key) == NULL) {
        json_t *spec = value_at(request, "options");
        /* With the port in the name, separate imports do not redirect each other's routes. */
        const char *text = import_variant(kube->import,
                                          kube_printf(kube, "%s-%s%s", service->name, service->port,
                                                      service->is_udp ? "-udp" : ""),
                                          request);
        resolve(kube, service, text_at(request, "externalPort"), spec);
        if (value_at(spec, "endpoints") == NULL) {
            add_cluster_name(source, service, spec);
        }
        char name[IMPORT_NAME_SIZE];
        import_name(kube->import, "Backend", namespace_, text, name);
        bool valid =
            kube_emit(source, NULL, kube_document(kube, "Backend", namespace_, name, spec));
        put(kube->emitted, key, json_string(valid ? name : ""));
    }
    return text_of(json_object_get(kube->emitted, key));
}

/* Leaves the endpoints to kube_backend_task, so that a change of pods recomputes no route. */
static const char *request_backend(struct source *source, const char *namespace_,
                                   const struct service_ref *service, json_t *request)
{
    struct kube *kube = source->kube;
    const char *name = kube_stable_name(kube, service->name, kube_dump(kube, request));
    if (!kube_validate(source, kube_document(kube, "Backend", service->namespace_, name,
                                             value_at(request, "options")))) {
        source->blocked = true;
        return "";
    }
    const json_t *object = kube_find(kube, "Service", service->namespace_, service->name);
    if (object == NULL) {
        kube_report_as(source, "BackendNotFound", KUBE_NOTE, NULL, "Service %s does not exist",
                       service->name);
    } else if (external_name_error(kube, object) != NULL) {
        kube_report_as(source, "BackendNotFound", KUBE_ERROR, NULL,
                       "Service %s gets no traffic: %s", service->name,
                       external_name_error(kube, object));
    } else if (kube_service_port(kube, service) == NULL &&
               value_at(object, "spec.externalName") == NULL &&
               !(service->is_pod_port && is_number(service->port))) {
        kube_report_as(source, "BackendNotFound", KUBE_NOTE, NULL, "Service %s has no %s port %s",
                       service->name, kube_port_protocol(service), service->port);
    }
    const char *key = kube_printf(kube, "backend %s/%s", service->namespace_, name);
    json_t *fact = graph_publish(kube->graph, key);
    (void)json_object_update(fact, request);
    (void)kube_child(kube_child(fact, "sources"), source->id);
    if (!text_is(namespace_, service->namespace_)) {
        (void)kube_child(kube_publish(kube, "guests %s", key), namespace_);
    }
    return name;
}

/* appProtocol does not say how to verify the pods, so it cannot turn TLS on. */
static void check_app_protocol(struct source *source, const struct service_ref *service,
                               const json_t *port, const json_t *options)
{
    const char *protocol = text_at(port, "appProtocol");
    bool sends_plain_http = among(source->kind, "HTTPRoute GRPCRoute Ingress Route") &&
                            value_at(options, "tls") == NULL &&
                            !json_is_true(value_at(source->policy, "ssl-passthrough")) &&
                            !kube_is_listed("passthrough reencrypt",
                                            text_at(source->object, "spec.tls.termination"), "");
    if (!sends_plain_http) {
        return;
    }
    if (!kube_is_listed("kubernetes.io/wss wss https grpcs", protocol, "")) {
        if (text_is(source->kind, "Ingress")) {
            ingress_check_plaintext(source, service);
        }
        return;
    }
    const char *message =
        kube_printf(source->kube,
                    "Service %s has the appProtocol %s, but gets plaintext; give it %sa Policy "
                    "with backend.tls",
                    service->name, protocol,
                    among(source->kind, "Ingress Route") ? "" : "a BackendTLSPolicy or ");
    kube_fault(kube_status_fact(source), "ResolvedRefs", "UnsupportedProtocol", message);
    kube_report_as(source, "UnsupportedProtocol", KUBE_NOTE, service->at, "%s", message);
}

const char *kube_backend(struct source *source, const char *namespace_,
                         const struct service_ref *service, json_t *options)
{
    if (*service->name == '\0') {
        kube_report(source, KUBE_BLOCK, service->at, "the backend does not name a Service");
    }
    if (!source->kube->live) { /* the controller does this in the survey of an Ingress */
        kube_check_service(source, service);
    }
    struct source scope = *source; /* a Policy closes only the routes that use this Service */
    options = kube_backend_with_policies(&scope, namespace_, service, options);
    if (scope.blocked) {
        return "";
    }
    const json_t *object = kube_find(source->kube, "Service", service->namespace_, service->name);
    const json_t *port = kube_service_port(source->kube, service);
    struct service_ref by_target = *service; /* ingress-nginx also accepts the targetPort */
    if (port == NULL && text_is(source->kind, "Ingress")) {
        port = find_port(value_at(object, "spec.ports"), "TCP", service->port, true);
        by_target.port = text_or(text_at(port, "port"), service->port);
        service = &by_target;
    }
    check_app_protocol(source, service, port, options);
    source->uses_http2 |= selects_http2(service, port) || text_at_is(options, "protocol", "Http2");
    json_t *request =
        kube_keep(source->kube, json_pack("{s[sssbb] so}", "service", service->namespace_,
                                          service->name, service->port, service->is_pod_port,
                                          service->app_protocol, "options", json_copy(options)));
    kube_set(request, "clusterIp", service->cluster_ip ? json_true() : NULL);
    if (kube_is_foreign(source) && source->controller == CONTROLLER_OPENSHIFT) {
        kube_set(request, "isLikeRoute", json_true());
    }
    /* ingress-nginx connects to the targetPort of an ExternalName Service. */
    if (text_is(source->kind, "Ingress") && value_at(object, "spec.externalName") != NULL &&
        is_number(pod_port(port)) && !text_is(pod_port(port), text_at(port, "port"))) {
        kube_set_text(request, "externalPort", pod_port(port));
    }
    return source->kube->live ? request_backend(source, namespace_, service, request)
                              : import_backend(source, namespace_, service, request);
}

static void add_endpoint_policies(struct kube *kube, const struct service_ref *service,
                                  bool is_for_route, json_t *spec)
{
    bool is_external = value_at(kube_find(kube, "Service", service->namespace_, service->name),
                                "spec.externalName") != NULL;
    size_t active = 0;
    KUBE_EACH(endpoint, value_at(spec, "endpoints"))
    {
        struct addr addr;
        struct err_info err = {0};
        active += value_at(endpoint, "state") == NULL;
        /* Kubernetes refuses local addresses in an EndpointSlice, but a name can lead anywhere. */
        if (addr_parse(text_at(endpoint, "address"), &addr, &err) != RC_OK || is_external) {
            kube_set(spec, "denyLocalAddresses", json_true());
        }
    }
    /* The OpenShift router probes the pods of a Route as soon as there is a choice. */
    if (is_for_route && !service->is_udp && active > 1 && value_at(spec, "healthCheck") == NULL) {
        kube_set_text(spec, "healthCheck.type", "Tcp");
    }
}

void kube_backend_task(struct kube *kube, const char *key)
{
    const json_t *request = graph_any_fact(kube->graph, key);
    const json_t *fields = value_at(request, "service");
    struct service_ref service = {.namespace_ = text_of(json_array_get(fields, 0)),
                                  .name = text_of(json_array_get(fields, 1)),
                                  .port = text_of(json_array_get(fields, 2)),
                                  .is_pod_port = json_is_true(json_array_get(fields, 3)),
                                  .app_protocol = json_is_true(json_array_get(fields, 4)),
                                  .cluster_ip = value_at(request, "clusterIp") != NULL,
                                  .is_udp = text_at_is(request, "options.protocol", "Udp")};
    json_t *spec = value_at(request, "options");
    kube_set(spec, "endpoints", json_array());
    resolve(kube, &service, text_at(request, "externalPort"), spec);
    add_endpoint_policies(kube, &service,
                          service.is_pod_port || value_at(request, "isLikeRoute") != NULL, spec);
    json_t *guests = kube_merged_facts(kube, kube_printf(kube, "guests %s", key));
    KUBE_EACH_MEMBER(namespace_, guest, guests)
    {
        kube_append(spec, "allowNamespaces", json_string(namespace_));
    }
    json_t *document =
        kube_document(kube, "Backend", service.namespace_, strchr(key, '/') + 1, spec);
    kube_set(document, "metadata.annotations", json_pack("{ss}", SERVICE_ANNOTATION, service.name));
    /* Tenants choose these addresses, so the nodes must keep them away from their own ports. */
    kube_set_text(document, "metadata.writtenBy", "Tenant");
    (void)json_array_append(kube->documents, document);
}

/*
 * Translates the topology of Services and EndpointSlices. Hints are not read, because the nodes
 * split the traffic by their own measurements.
 */

static const char OLDEST_VERSION[] = "oldest version";

/* A version with all capabilities is not stored, so that its upgrade recomputes nothing. */
void kube_set_oldest_version(struct kube *kube, const char *version)
{
    json_t *value = version != NULL && !version_supports(version, CAPABILITY_ROUTE_SCHEME)
                        ? json_string(version)
                        : NULL;
    graph_put(kube->graph, OLDEST_VERSION, value);
    json_decref(value);
}

bool kube_nodes_support(struct kube *kube, enum capability capability)
{
    const json_t *oldest = kube->live ? graph_value(kube->graph, OLDEST_VERSION) : NULL;
    return oldest == NULL || version_supports(text_of(oldest), capability);
}

bool kube_service_prefers_zone(const json_t *service)
{
    const json_t *mode = kube_annotation_of(service, "service.kubernetes.io/topology-aware-hints");
    mode = mode != NULL ? mode : kube_annotation_of(service, "service.kubernetes.io/topology-mode");
    const char *distribution = text_at(service, "spec.trafficDistribution");
    /* PreferSameNode falls back to the zone, which is as near as Skein can get. */
    return among(text_of(mode), "Auto auto") ||
           among(distribution, "PreferClose PreferSameZone PreferSameNode");
}

/*
 * Requests retained Backends from kube_backend_task, as a route would.
 */

void kube_model_retain_backend(struct kube *kube, const char *path, const json_t *record)
{
    graph_put(kube->graph, kube_printf(kube, "retained %s", path), record);
    graph_release(kube->graph);
}

/* Without a successor, the Backend's name gives the Service, unless that name was shortened. */
static json_t *service_by_name(const char *path, json_int_t port)
{
    const char *name = strchr(path, '/') + 1;
    size_t len = strlen(name) - MIN(strlen(name), KUBE_NAME_HASH_LENGTH);
    return json_pack("[s% s% o bb]", path, (size_t)(name - path - 1), name, len,
                     json_sprintf("%lld", (long long)port), true, false);
}

void kube_retained_task(struct kube *kube, const char *key)
{
    const json_t *record = graph_value(kube->graph, key);
    const char *path = strchr(key, ' ') + 1, *backend = kube_printf(kube, "backend %s", path);
    if (value_at(record, "guests") != NULL) {
        (void)json_object_update(kube_publish(kube, "guests %s", backend),
                                 value_at(record, "guests"));
    }
    const json_t *requests = graph_facts(kube->graph, backend);
    if (json_object_size(requests) > (json_object_get(requests, key) != NULL ? 1U : 0U)) {
        return; /* the translation still asks for it */
    }
    json_t *request = graph_publish(kube->graph, backend);
    (void)json_object_update(
        request,
        graph_any_fact(kube->graph, kube_printf(kube, "backend %s", text_at(record, "successor"))));
    (void)json_object_del(request, "sources");
    if (value_at(request, "service") == NULL) {
        kube_set(request, "service", service_by_name(path, integer_at(record, "port")));
    }
    kube_set(request, "options", json_incref(value_at(record, "options")));
}
