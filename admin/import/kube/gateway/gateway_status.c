/*
 * The status of GatewayClasses, Gateways and ListenerSets.
 */
#include "admin/import/kube/gateway/gateway.h"

enum { ADDRESSES_MAX = 16 };

/* The Gateway API requires ascending order. */
static const char supported_features[] =
    "BackendTLSPolicy BackendTLSPolicySANValidation GRPCRoute GRPCRouteNamedRouteRule "
    "GRPCRouteRequestHeaderModifier Gateway "
    "GatewayAddressEmpty GatewayBackendClientCertificate "
    "GatewayFrontendClientCertificateValidation "
    "GatewayFrontendClientCertificateValidationInsecureFallback GatewayHTTPListenerIsolation "
    "GatewayHTTPSListenerDetectMisdirectedRequests GatewayInfrastructurePropagation "
    "GatewayPort8080 GatewayStaticAddresses "
    "HTTPRoute HTTPRoute303RedirectStatusCode HTTPRoute307RedirectStatusCode "
    "HTTPRoute308RedirectStatusCode HTTPRouteBackendProtocolH2C HTTPRouteBackendProtocolWebSocket "
    "HTTPRouteBackendRequestHeaderModification HTTPRouteBackendTimeout "
    "HTTPRouteBackendURLRewrite HTTPRouteCORS "
    "HTTPRouteDestinationPortMatching HTTPRouteHostRewrite HTTPRouteMethodMatching "
    "HTTPRouteNamedRouteRule HTTPRouteParentRefPort HTTPRoutePathRedirect HTTPRoutePathRewrite "
    "HTTPRoutePortRedirect HTTPRouteQueryParamMatching HTTPRouteRequestMirror "
    "HTTPRouteRequestMultipleMirrors HTTPRouteRequestPercentageMirror HTTPRouteRequestTimeout "
    "HTTPRouteResponseHeaderModification HTTPRouteRetry HTTPRouteRetryBackendTimeout "
    "HTTPRouteRetryCodes HTTPRouteRetryConnectionError HTTPRouteSchemeRedirect ListenerSet "
    "ReferenceGrant TCPRoute "
    "TLSRoute TLSRouteModeMixed TLSRouteModeTerminate UDPRoute";

void gateway_class_status(const struct report *report, json_t *status)
{
    const json_t *names = kube_words(report->source.kube, supported_features, " ");
    for (size_t i = 0; i < json_array_size(names); i++) {
        if (report->source.kube->options.nodes_service == NULL &&
            text_is(text_of(json_array_get(names, i)), "GatewayInfrastructurePropagation")) {
            continue;
        }
        kube_append(status, "supportedFeatures",
                    json_pack("{ss}", "name", text_of(json_array_get(names, i))));
    }
    kube_set_conditions(report, status, report->old, report->facts, "Accepted");
}

bool gateway_concerns_port(const json_t *refusal)
{
    return after(text_at(refusal, "reason"), "Port") != NULL;
}

/* Adds what the tasks after the plan, and Skein itself, have found. */
static void add_late_faults(const struct report *report, json_t *listener)
{
    struct kube *kube = report->source.kube;
    const json_t *lost =
        json_object_get(value_at(report->facts, "lostListeners"), text_at(listener, "name"));
    if (lost != NULL) {
        kube_fault(listener, "Conflicted", "HostnameConflict", text_of(lost));
        kube_fault(listener, "Accepted", "HostnameConflict", text_of(lost));
        kube_fault(listener, "Programmed", "HostnameConflict", text_of(lost));
    }
    const json_t *refusal = json_object_iter_value(json_object_iter(
        graph_value(kube->graph, kube_printf(kube, "refusal %s", text_at(listener, "group")))));
    if (!gateway_is_layer4(listener) || gateway_concerns_port(refusal)) {
        kube_copy_fault(listener, "Accepted", "PortUnavailable", refusal);
        kube_copy_fault(listener, "Programmed", "Invalid", refusal);
    }
}

static void add_listeners(const struct report *report, const json_t *plan, json_t *status)
{
    struct kube *kube = report->source.kube;
    kube_set(status, "listeners", json_array());
    KUBE_EACH(listener, value_at(plan, "listeners"))
    {
        const char *name = text_at(listener, "name");
        size_t attached =
            graph_count(kube->graph, kube_printf(kube, "attached %s/%s", report->source.id, name));
        json_t *entry = json_pack("{ss sI s[]}", "name", name, "attachedRoutes",
                                  (json_int_t)attached, "supportedKinds");
        KUBE_EACH(kind, value_at(listener, "kinds"))
        {
            kube_append(entry, "supportedKinds",
                        json_pack("{ss ss}", "group", GATEWAY_GROUP, "kind", text_of(kind)));
        }
        add_late_faults(report, listener);
        kube_set_conditions(report, entry,
                            kube_find_entry(value_at(report->old, "listeners"), "name", name),
                            listener, "Accepted Programmed ResolvedRefs Conflicted");
        kube_append(status, "listeners", entry);
    }
}

/*
 * Gives the plan a fault that names the listeners whose condition listener_type is false, unless
 * there are none. Returns how many listeners are free of that fault.
 */
static size_t summarize(struct kube *kube, json_t *plan, const char *type, const char *reason,
                        const char *listener_type)
{
    size_t good = 0;
    const char *names = "";
    KUBE_EACH(listener, value_at(plan, "listeners"))
    {
        if (value_at(value_at(listener, "faults"), listener_type) == NULL) {
            good++;
        } else {
            names = kube_printf(kube, "%s, %s", names, text_at(listener, "name"));
        }
    }
    if (*names != '\0') {
        kube_fault(plan, type, reason,
                   kube_printf(kube, "see the conditions of these listeners: %s", names + 2));
    }
    return good;
}

static bool has_programmed_listener(const json_t *plan)
{
    KUBE_EACH(listener, value_at(plan, "listeners"))
    {
        if (value_at(listener, "faults.Programmed") == NULL) {
            return true;
        }
    }
    return false;
}

static void summarize_acceptance(struct kube *kube, json_t *plan, const char *listener_type)
{
    if (value_at(plan, "faults.Accepted") == NULL &&
        summarize(kube, plan, "Accepted", "ListenersNotValid", listener_type) > 0) {
        kube_set(value_at(plan, "faults.Accepted"), "tolerated", json_true());
    }
}

static void add_addresses(const struct report *report, json_t *plan, json_t *status)
{
    const json_t *addresses = value_at(plan, "addresses");
    if (value_at(report->facts, "addresses") != NULL) { /* of its own Service */
        addresses = value_at(report->facts, "addresses");
        kube_copy_fault(plan, "Programmed", NULL, value_at(report->facts, "faults.Programmed"));
    } else if (addresses == NULL && value_at(plan, "faults.Programmed") == NULL) {
        struct kube *kube = report->source.kube;
        const char *shard = text_at(plan, "shard");
        const char *message = "the load balancer of the nodes has no address yet";
        addresses = graph_value(kube->graph, "addresses");
        if (*shard != '\0') {
            addresses = value_at(kube_placement(kube, shard), "addresses");
            message = kube_printf(kube, "no address leads only to the nodes of Shard %s", shard);
        }
        if (addresses != NULL && json_array_size(addresses) == 0) {
            kube_fault(plan, "Programmed", "AddressNotAssigned", message);
        }
    }
    kube_set(status, "addresses", json_array());
    for (size_t i = 0; i < MIN(json_array_size(addresses), (size_t)ADDRESSES_MAX); i++) {
        const char *address = text_of(json_array_get(addresses, i));
        kube_append(status, "addresses",
                    json_pack("{ss ss}", "type", gateway_is_ip(address) ? "IPAddress" : "Hostname",
                              "value", address));
    }
}

static bool allows_insecure_fallback(const json_t *frontend)
{
    bool found = text_at_is(frontend, "default.validation.mode", "AllowInsecureFallback");
    KUBE_EACH(entry, value_at(frontend, "perPort"))
    {
        found |= text_at_is(entry, "tls.validation.mode", "AllowInsecureFallback");
    }
    return found;
}

void gateway_status(const struct report *report, json_t *status)
{
    struct kube *kube = report->source.kube;
    json_t *plan = gateway_plan(kube, report->source.id);
    if (plan == NULL) {
        return;
    }
    add_addresses(report, plan, status);
    add_listeners(report, plan, status);
    size_t sets = graph_count(kube->graph, kube_printf(kube, "sets of %s", report->source.id));
    if (value_at(report->source.object, "spec.allowedListeners") != NULL ||
        value_at(report->old, "attachedListenerSets") != NULL) {
        kube_set(status, "attachedListenerSets", json_integer((json_int_t)sets));
    }
    summarize_acceptance(kube, plan, "Accepted");
    if (sets > 0 && text_at_is(plan, "faults.Accepted.reason", "ListenersNotValid")) {
        kube_set(plan, "faults.Accepted.tolerated", json_true());
    }
    (void)summarize(kube, plan, "ResolvedRefs", "ListenersNotResolved", "ResolvedRefs");
    if (sets == 0 && !has_programmed_listener(plan)) {
        kube_fault(plan, "Programmed", "Invalid", "no listener is programmed");
    }
    if (allows_insecure_fallback(value_at(report->source.object, "spec.tls.frontend"))) {
        kube_fault(plan, "InsecureFrontendValidationMode", "ConfigurationChanged",
                   "clients without a valid certificate are accepted");
    }
    kube_copy_fault(plan, "Degraded", NULL, value_at(report->facts, "faults.Degraded"));
    kube_set_conditions(
        report, status, report->old, plan,
        "Accepted Programmed ResolvedRefs Degraded SharedAddress InsecureFrontendValidationMode");
}

/* The status names no controller, so only the process that served an orphan withdraws it. */
static json_t *orphan_plan(const struct report *report, struct graph_memo *memo)
{
    struct kube *kube = report->source.kube;
    const json_t *ref = value_at(report->source.object, "spec.parentRef");
    if (!memo->served ||
        kube_find(kube, "Gateway", text_or(text_at(ref, "namespace"), report->source.namespace_),
                  text_at(ref, "name")) != NULL) {
        memo->served = false;
        return NULL;
    }
    json_t *plan = kube_keep(kube, json_object());
    kube_fault(plan, "Accepted", "ParentNotAccepted", "the Gateway does not exist");
    kube_fault(plan, "Programmed", "ParentNotProgrammed", "the Gateway does not exist");
    return plan;
}

void gateway_set_status(const struct report *report, json_t *status)
{
    struct kube *kube = report->source.kube;
    struct graph_memo *memo = graph_memo(kube->graph, report->source.id);
    json_t *plan = gateway_plan(kube, report->source.id);
    plan = plan != NULL ? plan : orphan_plan(report, memo);
    if (plan == NULL) {
        return;
    }
    memo->served = true;
    add_listeners(report, plan, status);
    /* While the Gateway is not programmed, no listener is, however valid it may be. */
    summarize_acceptance(kube, plan,
                         value_at(plan, "faults.Programmed") == NULL ? "Programmed" : "Accepted");
    if (!has_programmed_listener(plan)) {
        kube_fault(plan, "Programmed", "ListenersNotValid", "no listener is programmed");
    }
    if (value_at(plan, "faults.Accepted") == NULL ||
        value_at(plan, "faults.Accepted.tolerated") != NULL) {
        (void)kube_publish(kube, "sets of %s", text_at(plan, "gateway"));
    }
    kube_copy_fault(plan, "Degraded", NULL, value_at(report->facts, "faults.Degraded"));
    kube_set_conditions(report, status, report->old, plan, "Accepted Programmed Degraded");
}
