/*
 * Validates a GatewayClass, Gateway or ListenerSet by itself, and drafts its plan.
 */
#include "admin/import/kube/gateway/gateway.h"

#include <arpa/inet.h>

enum { LISTENERS_MAX = 64, ADDRESSES_MAX = 16 }; /* as in the Gateway API */

bool gateway_is_ip(const char *text)
{
    struct in6_addr address;
    return inet_pton(strchr(text, ':') != NULL ? AF_INET6 : AF_INET, text, &address) == 1;
}

void gateway_class_task(struct kube *kube, const char *id)
{
    struct source source = kube_source(kube, id);
    if (kube_class_party(kube, source.object) != KUBE_THIS_ROUTER) {
        return;
    }
    (void)kube_publish(kube, "classes of %s", text_at(source.object, "spec.controllerName"));
    kube_set(kube_status_fact(&source), "ours", json_true());
    if (value_at(source.object, "spec.parametersRef") != NULL) {
        kube_fault(kube_status_fact(&source), "Accepted", "InvalidParameters",
                   "Skein takes no parameters");
    }
    const char *problem = gateway_check_fields(&source, NULL);
    if (problem != NULL) {
        kube_fault(kube_status_fact(&source), "Accepted", "Unsupported", problem);
    }
}

void gateway_disable(struct source *owner, json_t *part, const char *type, const char *reason,
                     const char *message)
{
    const char *name = text_at(part, "name");
    kube_fault(part, type, reason, message);
    kube_fault(part, "Programmed", "Invalid", message);
    kube_report_as(owner, reason, KUBE_ERROR, NULL, "%s%s",
                   *name != '\0' ? kube_printf(owner->kube, "listener %s: ", name) : "", message);
}

static bool is_port(const char *text)
{
    uint64_t number = 0;
    return *text != '0' && u64_parse(text, strlen(text), &number) && number <= UINT16_MAX;
}

const char *gateway_transport(const json_t *listener)
{
    const char *protocol = is_port(text_at(listener, "port")) ? text_at(listener, "protocol") : "";
    if (text_is(protocol, "HTTPS") || text_is(protocol, "TLS")) {
        return "Https";
    }
    if (text_is(protocol, "HTTP")) {
        return "Http";
    }
    if (text_is(protocol, "UDP")) {
        return "Udp";
    }
    return text_is(protocol, "TCP") ? "Tcp" : "";
}

bool gateway_is_udp(const json_t *listener)
{
    return text_at_is(listener, "protocol", "UDP");
}

bool gateway_is_layer4(const json_t *listener)
{
    return text_at_is(listener, "protocol", "TCP") || gateway_is_udp(listener);
}

const char *gateway_port_id(struct kube *kube, const json_t *listener)
{
    const char *port = text_at(listener, "port");
    return gateway_is_udp(listener) ? kube_printf(kube, "%s/udp", port) : port;
}

static bool terminates_tls(const json_t *given)
{
    const char *protocol = text_at(given, "protocol");
    return text_is(protocol, "HTTPS") ||
           (text_is(protocol, "TLS") && !text_at_is(given, "tls.mode", "Passthrough"));
}

static const char *protocol_kinds(struct source *owner, const json_t *given, json_t *listener)
{
    const char *protocol = text_at(given, "protocol");
    bool passthrough = text_at_is(given, "tls.mode", "Passthrough");
    if (text_is(protocol, "HTTP") || (text_is(protocol, "HTTPS") && !passthrough)) {
        return "HTTPRoute GRPCRoute";
    }
    if (text_is(protocol, "TLS") || gateway_is_layer4(given)) {
        return kube_printf(owner->kube, "%sRoute", protocol);
    }
    gateway_disable(owner, listener, "Accepted", "UnsupportedProtocol",
                    "the protocol must be HTTP, HTTPS with the mode Terminate, TLS, TCP or UDP");
    return "";
}

static void add_kinds(struct source *owner, const json_t *given, json_t *listener)
{
    json_t *supported = kube_words(owner->kube, protocol_kinds(owner, given, listener), " ");
    const json_t *wanted = value_at(given, "allowedRoutes.kinds");
    kube_set(listener, "kinds",
             json_array_size(wanted) > 0 ? json_array() : json_incref(supported));
    KUBE_EACH(entry, wanted)
    {
        const char *kind = text_at(entry, "kind");
        const json_t *group = value_at(entry, "group");
        if (kube_contains(supported, kind) &&
            (group == NULL || text_is(text_of(group), GATEWAY_GROUP))) {
            kube_append(listener, "kinds", json_string(kind));
        } else {
            kube_fault(listener, "ResolvedRefs", "InvalidRouteKinds",
                       kube_printf(owner->kube, "this listener cannot serve the kind %s", kind));
        }
    }
}

/* Returns NULL if the reference is usable, or else the problem. */
static const char *check_key_pair(const struct source *owner, const json_t *ref,
                                  const char **ret_id, const char **reason)
{
    struct kube *kube = owner->kube;
    *ret_id =
        kube_printf(kube, "Secret/%s/%s", text_or(text_at(ref, "namespace"), owner->namespace_),
                    text_at(ref, "name"));
    if (!gateway_is_kind(ref, "Secret")) {
        return "a certificate must be a Secret";
    }
    if (!gateway_is_granted(owner, "Secret", ref)) {
        *reason = "RefNotPermitted";
        return kube_printf(kube, "no ReferenceGrant allows %s", *ret_id);
    }
    if (kube->live && !kube_is_key_pair(kube, kube_object(kube, *ret_id))) {
        return kube_printf(kube, "%s does not exist, or holds no certificate with its key",
                           *ret_id);
    }
    return NULL;
}

static void add_secrets(struct source *owner, const json_t *refs, json_t *listener)
{
    if (json_array_size(refs) == 0) {
        gateway_disable(owner, listener, "ResolvedRefs", "InvalidCertificateRef",
                        "the mode Terminate requires certificateRefs");
    }
    kube_set(listener, "binding.secrets", json_array());
    KUBE_EACH(ref, refs)
    {
        const char *id;
        const char *reason = "InvalidCertificateRef";
        const char *problem = check_key_pair(owner, ref, &id, &reason);
        if (problem != NULL) {
            gateway_disable(owner, listener, "ResolvedRefs", reason, problem);
        } else {
            kube_append(listener, "binding.secrets", json_string(id));
        }
    }
}

static void add_client_certificate(struct source *gateway, json_t *plan)
{
    const json_t *ref = value_at(gateway->object, "spec.tls.backend.clientCertificateRef");
    if (ref == NULL) {
        return;
    }
    const char *id;
    const char *reason = "InvalidClientCertificateRef";
    const char *problem = check_key_pair(gateway, ref, &id, &reason);
    if (problem != NULL) {
        kube_fault(plan, "ResolvedRefs", reason, problem);
        kube_report_as(gateway, reason, KUBE_ERROR, ref, "tls.backend: %s", problem);
    }
    kube_set(plan, "clientCertificate", json_string(problem == NULL ? id : ""));
}

static void add_client_auth(struct source *owner, const struct source *gateway, const json_t *given,
                            json_t *listener)
{
    const json_t *own = value_at(given, "tls.frontendValidation"); /* before version 1.4 */
    const json_t *validation =
        own != NULL ? own : value_at(gateway->object, "spec.tls.frontend.default.validation");
    KUBE_EACH(entry, value_at(gateway->object, "spec.tls.frontend.perPort"))
    {
        if (text_at_is(entry, "port", text_at(given, "port"))) {
            validation = value_at(entry, "tls.validation");
        }
    }
    if (validation == NULL) {
        return;
    }
    const char *ca = gateway_read_ca(validation == own ? owner : gateway,
                                     value_at(validation, "caCertificateRefs"), listener);
    if (*ca == '\0') {
        gateway_disable(owner, listener, "Accepted", "NoValidCACertificate",
                        "no CA certificate for clients is usable");
        return;
    }
    bool optional = text_at_is(validation, "mode", "AllowInsecureFallback");
    kube_set(listener, "binding.clientAuth",
             json_pack("{ss ss}", "policy", optional ? "Unverified" : "Required", "ca", ca));
}

/* Refuses a listener that would be served with less protection than it asks for. */
static void check_support(struct source *owner, json_t *given, json_t *listener)
{
    const char *problem = gateway_check_fields(owner, given);
    const json_t *filter = json_array_get(value_at(given, "filters.requests"), 0);
    if (problem != NULL && owner->kube->live) {
        gateway_disable(owner, listener, "Accepted", "UnsupportedValue", problem);
    }
    if (filter != NULL) {
        problem =
            kube_printf(owner->kube, "the filter %s is not supported", text_at(filter, "type"));
        if (owner->kube->live) {
            gateway_disable(owner, listener, "Accepted", "UnsupportedValue", problem);
        } else {
            kube_report(owner, KUBE_BLOCK, filter, "%s", problem);
        }
    }
    if (json_object_size(value_at(given, "tls.options")) > 0) {
        gateway_disable(owner, listener, "Accepted", "UnsupportedValue",
                        "tls.options are not supported");
    }
}

static json_t *new_listener(struct source *owner, const struct source *gateway, json_t *given)
{
    const char *name = text_at(given, "name");
    const char *port = text_at(given, "port");
    const char *protocol = text_at(given, "protocol");
    json_t *namespaces = value_at(given, "allowedRoutes.namespaces");
    const char *hostname = gateway_is_layer4(given) ? "" : text_at(given, "hostname");
    json_t *listener =
        json_pack("{ss ss ss ss sO*}", "name", name, "port", port, "protocol", protocol, "host",
                  gateway_host(owner->kube, hostname), "namespaces", namespaces);
    kube_set(listener, "binding",
             json_pack("{ss++ ss ss ss sO*}", "id", owner->id, "/", name, "port", port, "protocol",
                       protocol, "gateway", gateway->id, "namespaces", namespaces));
    add_kinds(owner, given, listener);
    if (!is_port(port)) {
        gateway_disable(owner, listener, "Accepted", "PortUnavailable",
                        "the port must be from 1 to 65535");
    }
    check_support(owner, given, listener);
    if (terminates_tls(given)) {
        add_secrets(owner, value_at(given, "tls.certificateRefs"), listener);
    }
    if (text_is(protocol, "HTTPS")) {
        add_client_auth(owner, gateway, given, listener);
    }
    return listener;
}

static json_t *draft_plan(struct source *owner, const struct source *gateway)
{
    json_t *plan = graph_publish(owner->kube->graph, "gateways");
    kube_set_text(plan, "gateway", gateway->id);
    const json_t *listeners = value_at(owner->object, "spec.listeners");
    if (json_array_size(listeners) > LISTENERS_MAX) {
        gateway_disable(owner, plan, "Accepted", "Invalid", "it has more than 64 listeners");
        return plan;
    }
    KUBE_EACH(listener, listeners)
    {
        kube_append(plan, "listeners", new_listener(owner, gateway, listener));
    }
    return plan;
}

static void request_addresses(struct source *gateway, json_t *plan)
{
    const json_t *entries = value_at(gateway->object, "spec.addresses");
    if (json_array_size(entries) > ADDRESSES_MAX) {
        gateway_disable(gateway, plan, "Accepted", "Invalid", "it has more than 16 addresses");
        return;
    }
    KUBE_EACH(entry, entries)
    {
        const char *value = text_at(entry, "value");
        const char *ip = gateway_canonical_ip(gateway->kube, value);
        if (!text_is(text_or(text_at(entry, "type"), "IPAddress"), "IPAddress")) {
            gateway_disable(gateway, plan, "Accepted", "UnsupportedAddress",
                            "an address must have the type IPAddress");
        } else if (*text_at(entry, "routability") != '\0') {
            gateway_disable(gateway, plan, "Accepted", "UnsupportedAddress",
                            "the routability of an address is not supported");
        } else if (*ip == '\0' && *value != '\0') {
            gateway_disable(gateway, plan, "Programmed", "AddressNotUsable",
                            kube_printf(gateway->kube, "%s is not a unicast IP address", value));
        } else if (*ip != '\0' && !kube_contains(value_at(plan, "requested"), ip)) {
            kube_append(plan, "requested", json_string(ip));
        }
    }
}

static const json_t *class_of(const struct source *gateway)
{
    return kube_find(gateway->kube, "GatewayClass", "",
                     text_at(gateway->object, "spec.gatewayClassName"));
}

/* The Policies of a Gateway may be among the objects that cannot be read. */
static bool is_ours(const struct source *gateway)
{
    struct kube *kube = gateway->kube;
    return gateway->object != NULL && !kube_is_unreadable(kube, gateway->namespace_) &&
           (!kube->live || kube_class_party(kube, class_of(gateway)) == KUBE_THIS_ROUTER);
}

/* An import denies the routes of an object with a field or annotation that it does not know. */
static void check_owner(struct source *owner, json_t *plan)
{
    const char *problem = gateway_check_fields(owner, NULL);
    if (!owner->kube->live) {
        kube_report_unread(owner);
        kube_set(plan, "blocked", owner->blocked ? json_true() : NULL);
    } else if (problem != NULL) {
        gateway_disable(owner, plan, "Accepted", "Invalid", problem);
    }
}

static void check_class(struct source *gateway, json_t *plan)
{
    struct source class_ = {.kube = gateway->kube,
                            .kind = "GatewayClass",
                            .object = unconst(class_of(gateway)),
                            .quiet = true};
    const char *problem = class_.object != NULL ? gateway_check_fields(&class_, NULL) : NULL;
    if (problem != NULL) {
        gateway_disable(gateway, plan, "Accepted", "Invalid",
                        kube_printf(gateway->kube, "its GatewayClass: %s", problem));
    }
}

void gateway_task(struct kube *kube, const char *id)
{
    struct source gateway = kube_source(kube, id);
    if (!is_ours(&gateway)) {
        /* The class may return, but a released address cannot. */
        if (class_of(&gateway) == NULL || kube_is_unreadable(kube, gateway.namespace_)) {
            gateway_keep_service(&gateway);
        }
        return;
    }
    json_t *plan = draft_plan(&gateway, &gateway);
    kube_set_text(plan, "controller", text_at(class_of(&gateway), "spec.controllerName"));
    kube_set_text(plan, "shard", kube_gateway_shard(&gateway));
    check_owner(&gateway, plan);
    check_class(&gateway, plan);
    kube_check_gateway_policies(&gateway, id);
    if (value_at(gateway.object, "spec.infrastructure.parametersRef") != NULL ||
        value_at(class_of(&gateway), "spec.parametersRef") != NULL) {
        if (kube->live) {
            gateway_disable(&gateway, plan, "Accepted", "InvalidParameters",
                            "Skein takes no parameters");
        } else {
            kube_report(&gateway, KUBE_ERROR, NULL, "parametersRef cannot be translated");
        }
    }
    add_client_certificate(&gateway, plan);
    request_addresses(&gateway, plan);
    gateway_draft_service(&gateway, plan);
}

void gateway_set_task(struct kube *kube, const char *id)
{
    struct source set = kube_source(kube, id);
    const json_t *ref = value_at(set.object, "spec.parentRef");
    struct source gateway = kube_source(
        kube, kube_printf(kube, "Gateway/%s/%s", text_or(text_at(ref, "namespace"), set.namespace_),
                          text_at(ref, "name")));
    if (!text_is(text_or(text_at(ref, "kind"), "Gateway"), "Gateway") ||
        !text_is(text_at_or(ref, "group", GATEWAY_GROUP), GATEWAY_GROUP) || !is_ours(&gateway)) {
        if (!kube->live) {
            kube_report(&set, KUBE_ERROR, ref, "left out: the input has no %s", gateway.id);
        }
        return;
    }
    const json_t *rule = value_at(gateway.object, "spec.allowedListeners.namespaces");
    if (value_at(rule, "from") != NULL && gateway_allows(&set, gateway.namespace_, rule)) {
        check_owner(&set, draft_plan(&set, &gateway));
        kube_check_gateway_policies(&set, gateway.id);
        return;
    }
    json_t *plan = kube_publish(kube, "plan %s", id);
    const char *message =
        kube_printf(kube, "allowedListeners of %s does not select this namespace", gateway.id);
    kube_set_text(plan, "gateway", gateway.id);
    kube_fault(plan, "Programmed", "NotAllowed", message);
    gateway_disable(&set, plan, "Accepted", "NotAllowed", message);
}
