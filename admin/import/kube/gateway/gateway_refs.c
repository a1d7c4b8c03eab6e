/*
 * References of the Gateway API: ReferenceGrants, backendRefs and BackendTLSPolicies.
 */
#include "admin/import/kube/gateway/gateway.h"

#include "node/base/mem.h"

enum { GATEWAY_WEIGHT_MAX = 1000000 };

bool gateway_is_kind(const json_t *ref, const char *kind)
{
    return *text_at(ref, "group") == '\0' && text_is(text_or(text_at(ref, "kind"), kind), kind);
}

void gateway_grant_task(struct kube *kube, const char *id)
{
    struct source grant = kube_source(kube, id);
    if (gateway_check_fields(&grant, NULL) != NULL) {
        return;
    }
    KUBE_EACH(from, value_at(grant.object, "spec.from"))
    {
        const char *group = text_at_is(from, "kind", "Policy") ? "skein.dev" : GATEWAY_GROUP;
        if (value_at(from, "group") == NULL || text_at_is(from, "group", group)) {
            (void)kube_publish(kube, "grants %s %s/%s", grant.namespace_, text_at(from, "kind"),
                               text_at(from, "namespace"));
        }
    }
}

bool gateway_is_granted(const struct source *source, const char *kind, const json_t *ref)
{
    struct kube *kube = source->kube;
    const char *namespace_ = text_or(text_at(ref, "namespace"), source->namespace_);
    if (text_is(namespace_, source->namespace_)) {
        return true;
    }
    json_t *grants = graph_facts(kube->graph, kube_printf(kube, "grants %s %s/%s", namespace_,
                                                          source->kind, source->namespace_));
    KUBE_EACH_MEMBER(id, grant, grants)
    {
        KUBE_EACH(to, value_at(kube_object(kube, id), "spec.to"))
        {
            if (value_at(to, "kind") != NULL && gateway_is_kind(to, kind) &&
                (value_at(to, "name") == NULL || text_at_is(to, "name", text_at(ref, "name")))) {
                return true;
            }
        }
    }
    return false;
}

void gateway_check_policy(struct source *source, const char *kind, const char *name)
{
    struct kube *kube = source->kube;
    const json_t *policy = json_object_get(kube->targets, kube_printf(kube, "%s/%s", kind, name));
    if (policy == NULL) {
        policy = json_object_get(kube->targets, kube_printf(kube, "%s/", kind)); /* by selector */
    }
    if (policy != NULL) {
        kube_report(source, KUBE_BLOCK, NULL, "the %s on %s %s cannot be translated",
                    text_of(policy), kind, name);
    }
}

const char *gateway_read_ca(const struct source *source, const json_t *refs, json_t *fact)
{
    struct kube *kube = source->kube;
    const char *bundle = "";
    KUBE_EACH(ref, refs)
    {
        const char *kind = gateway_is_kind(ref, "ConfigMap") ? "ConfigMap" : "Secret";
        const char *name = text_at(ref, "name");
        const json_t *object =
            kube_find(kube, kind, text_or(text_at(ref, "namespace"), source->namespace_), name);
        const char *pem = text_is(kind, "Secret")
                              ? kube_secret_value(kube, object, "ca.crt")
                              : text_of(json_object_get(value_at(object, "data"), "ca.crt"));
        if (!gateway_is_kind(ref, kind)) {
            kube_fault(fact, "ResolvedRefs",
                       text_is(source->kind, "Gateway") ? "InvalidCACertificateKind"
                                                        : "InvalidKind",
                       "a CA certificate must be a ConfigMap or a Secret");
        } else if (!gateway_is_granted(source, kind, ref)) {
            kube_fault(fact, "ResolvedRefs", "RefNotPermitted",
                       kube_printf(kube, "no ReferenceGrant allows %s %s", kind, name));
        } else if (!kube_is_certificate(pem)) {
            kube_fault(fact, "ResolvedRefs", "InvalidCACertificateRef",
                       kube_printf(kube, "%s %s has no certificate in ca.crt", kind, name));
        } else {
            bundle = kube_printf(kube, "%s%s\n", bundle, pem);
        }
    }
    return bundle;
}

static const char *policy_key(struct kube *kube, const char *namespace_, const char *service)
{
    return kube_printf(kube, "policies %s/%s", namespace_, service);
}

/* With subjectAltNames, the hostname is only sent as the server name. */
static json_t *policy_tls(struct source *policy, const json_t *validation, const char *ca,
                          json_t *status)
{
    struct kube *kube = policy->kube;
    json_t *spec =
        kube_keep(kube, json_pack("{s{ss ss*}}", "tls", "serverName",
                                  text_at(validation, "hostname"), "ca", text_or(ca, NULL)));
    KUBE_EACH(name, value_at(validation, "subjectAltNames"))
    {
        const char *field = text_at_is(name, "type", "URI") ? "uri" : "hostname";
        kube_append(spec, "tls.subjectAltNames", json_string(text_at(name, field)));
    }
    if (!kube_try(policy, "Backend", "policy", spec)) {
        kube_fault(status, "Accepted", "Invalid", "hostname or subjectAltNames is invalid");
    }
    return value_at(spec, "tls");
}

/* Publishes the "sections" and, if the policy is valid, the Backend's "tls" to each Service. */
void gateway_policy_task(struct kube *kube, const char *id)
{
    struct source policy = kube_source(kube, id);
    json_t *status = kube_status_fact(&policy);
    const char *problem = gateway_check_fields(&policy, NULL);
    const json_t *options = value_at(policy.object, "spec.options");
    if (json_object_size(options) > 0) {
        problem = "options are not supported";
        kube_report(&policy, KUBE_BLOCK, options, "%s", problem);
    }
    if (!kube->live) {
        kube_report_unread(&policy);
    }
    if (policy.blocked) {
        kube_fault(status, "Accepted", "Invalid",
                   text_or(problem, "the policy cannot be translated"));
    }
    const json_t *validation = value_at(policy.object, "spec.validation");
    const char *ca = gateway_read_ca(&policy, value_at(validation, "caCertificateRefs"), status);
    if (*ca == '\0' && !text_at_is(validation, "wellKnownCACertificates", "System")) {
        kube_fault(status, "Accepted", "NoValidCACertificate", "no CA certificate is usable");
    }
    json_t *tls = policy_tls(&policy, validation, ca, status);
    KUBE_EACH(item, value_at(policy.object, "spec.targetRefs"))
    {
        if (!gateway_is_kind(item, "Service")) {
            continue;
        }
        json_t *fact =
            graph_publish(kube->graph, policy_key(kube, policy.namespace_, text_at(item, "name")));
        kube_append(fact, "sections", json_string(text_at(item, "sectionName")));
        if (value_at(status, "faults") == NULL) {
            kube_set(fact, "tls", json_incref(tls));
        }
    }
}

/* The oldest policy for exactly this section. Its id is NULL if there is none. */
static struct source find_policy(struct kube *kube, const char *key, const char *section)
{
    size_t count = 0;
    struct source *policies = kube_sources(kube, key, &count);
    struct source found = {0};
    for (size_t i = 0; i < count && found.id == NULL; i++) {
        if (kube_contains(value_at(policies[i].fact, "sections"), section)) {
            found = policies[i];
        }
    }
    mem_free(policies);
    return found;
}

void gateway_policy_conflicts(const struct source *policy, json_t *fact)
{
    struct kube *kube = policy->kube;
    KUBE_EACH(target, value_at(policy->object, "spec.targetRefs"))
    {
        struct source winner =
            find_policy(kube, policy_key(kube, policy->namespace_, text_at(target, "name")),
                        text_at(target, "sectionName"));
        if (winner.id != NULL && !text_is(winner.id, policy->id)) {
            kube_fault(fact, "Accepted", "Conflicted",
                       kube_printf(kube, "the older policy %s has the same target", winner.name));
        }
        const struct service_ref port = {.namespace_ = policy->namespace_,
                                         .name = text_at(target, "name"),
                                         .port = text_at(target, "sectionName")};
        if (*port.port != '\0' && kube_find(kube, "Service", port.namespace_, port.name) != NULL &&
            kube_service_port(kube, &port) == NULL) {
            kube_fault(fact, "Accepted", "TargetNotFound",
                       kube_printf(kube, "Service %s has no TCP port %s", port.name, port.port));
        }
    }
}

static struct service_ref service_of(const struct source *source, const json_t *ref)
{
    return (struct service_ref){.at = ref,
                                .namespace_ =
                                    text_or(text_at(ref, "namespace"), source->namespace_),
                                .name = text_at(ref, "name"),
                                .port = text_at(ref, "port"),
                                .app_protocol = gateway_is_http(source),
                                .is_udp = text_is(source->kind, "UDPRoute")};
}

/* An import denies the rule of an invalid reference. The controller fails only its share. */
static bool resolves(struct source *source, const struct service_ref *service)
{
    struct kube *kube = source->kube;
    const json_t *object = kube_find(kube, "Service", service->namespace_, service->name);
    const char *reason = "BackendNotFound";
    const char *cause = NULL;
    if (!gateway_is_kind(service->at, "Service")) {
        reason = "InvalidKind";
        cause = "it is not a Service";
    } else if (!gateway_is_granted(source, "Service", service->at)) {
        reason = "RefNotPermitted";
        cause = "no ReferenceGrant allows it";
    } else if (kube->live && object == NULL) {
        cause = "the Service does not exist";
    } else if (kube->live && kube_service_port(kube, service) == NULL &&
               value_at(object, "spec.externalName") == NULL) {
        cause = kube_printf(kube, "the Service has no such %s port", kube_port_protocol(service));
    } else {
        return true;
    }
    const char *message =
        kube_printf(kube, "backend %s/%s: %s", service->namespace_, service->name, cause);
    kube_fault(kube_status_fact(source), "ResolvedRefs", reason, message);
    kube_report_as(source, reason, kube->live ? KUBE_ERROR : KUBE_BLOCK, service->at, "%s",
                   message);
    return false;
}

/* A BackendTLSPolicy applies unless the client's bytes pass unchanged. */
static bool may_use_backend_tls(const struct source *source)
{
    return gateway_is_http(source) || value_at(source->binding, "secrets") != NULL;
}

void gateway_check_backend(struct source *source, const json_t *ref, json_t *ancestors)
{
    struct kube *kube = source->kube;
    struct service_ref service = service_of(source, ref);
    if (!resolves(source, &service) || !may_use_backend_tls(source)) {
        return;
    }
    json_t *policies = graph_facts(kube->graph, policy_key(kube, service.namespace_, service.name));
    KUBE_EACH_MEMBER(id, fact, policies)
    {
        struct source policy = {.kube = kube, .id = id};
        kube_set(kube_status_fact(&policy), "parents", json_incref(ancestors));
    }
}

/* Returns false if the Service has a policy that cannot be followed. */
static bool add_backend_tls(struct source *source, const struct service_ref *service,
                            json_t *options)
{
    struct kube *kube = source->kube;
    const char *key = policy_key(kube, service->namespace_, service->name);
    const json_t *port = kube_service_port(kube, service);
    struct source policy = find_policy(kube, key, text_at(port, "name"));
    policy = policy.id != NULL ? policy : find_policy(kube, key, "");
    kube_set(options, "tls", json_incref(value_at(policy.fact, "tls")));
    bool required = policy.id != NULL || (port == NULL && graph_count(kube->graph, key) > 0);
    if (required && value_at(options, "tls") == NULL) {
        kube_report_as(source, "InvalidPolicy", KUBE_ERROR, service->at,
                       "the BackendTLSPolicy of Service %s lacks a usable CA, name or port",
                       service->name);
        return false;
    }
    return true;
}

/* Returns false if the Gateway has a client certificate that cannot be presented. */
static bool add_client_certificate(struct source *source, const char *namespace_, json_t *options)
{
    const json_t *secret = value_at(source->binding, "clientCertificate");
    if (secret == NULL || value_at(options, "tls") == NULL) {
        return true;
    }
    const char *name = *text_of(secret) != '\0'
                           ? kube_client_certificate(source, namespace_, text_of(secret))
                           : "";
    if (*name == '\0') {
        kube_report_as(
            source, "InvalidClientCertificateRef", KUBE_ERROR, NULL,
            "backends with TLS get no requests while %s has no usable client certificate",
            text_at(source->binding, "gateway"));
        return false;
    }
    kube_set(options, "tls", json_copy(value_at(options, "tls"))); /* other Gateways share it */
    kube_set_text(options, "tls.clientCertificate", name);
    return true;
}

json_t *gateway_target(struct source *source, const char *home, const json_t *ref)
{
    struct service_ref service = service_of(source, ref);
    json_t *options = kube_keep(source->kube, json_object());
    gateway_check_policy(source, "Service", service.name);
    if (!resolves(source, &service) ||
        (may_use_backend_tls(source) && !add_backend_tls(source, &service, options)) ||
        !add_client_certificate(source, source->kube->live ? service.namespace_ : home, options)) {
        return NULL;
    }
    kube_set_text(options, "protocol", text_is(source->kind, "GRPCRoute") ? "Http2" : "");
    kube_set_text(options, "protocol", service.is_udp ? "Udp" : "");
    bool foreign = source->kube->live && !text_is(home, service.namespace_);
    return json_pack("{ss ss*}", "backend", kube_backend(source, home, &service, options),
                     "namespace", foreign ? service.namespace_ : NULL);
}

static json_int_t weight_of(struct source *source, const json_t *ref)
{
    uint64_t weight = 0;
    if (!count_parse(text_or(text_at(ref, "weight"), "1"), &weight) ||
        weight > GATEWAY_WEIGHT_MAX) {
        kube_report(source, KUBE_BLOCK, ref, "weight must be from 0 to %d", GATEWAY_WEIGHT_MAX);
        return 0;
    }
    return (json_int_t)weight;
}

/* gRPC clients read 503 as UNAVAILABLE. A connection for a missing Backend is closed. */
static json_t *failing_target(const struct source *source)
{
    return gateway_is_http(source) ? json_pack("{s{si}}", "respond", "status",
                                               text_is(source->kind, "GRPCRoute") ? 503 : 500)
                                   : json_pack("{ss}", "backend", GATEWAY_NO_BACKEND);
}

void gateway_add_targets(struct source *source, const char *home, const json_t *refs,
                         const json_t *edits, json_t *spec)
{
    struct kube *kube = source->kube;
    json_t *targets = kube_keep(kube, json_object()); /* repeated references add up */
    json_int_t largest = 0;
    KUBE_EACH(ref, refs)
    {
        json_t *target = gateway_target(source, home, ref);
        (void)json_object_update(target, json_array_get(edits, ref_at)); /* either may be NULL */
        target = target != NULL ? target : failing_target(source);
        const char *key = kube_dump(kube, target);
        json_int_t weight =
            weight_of(source, ref) + integer_at(json_object_get(targets, key), "weight");
        kube_set(target, "weight", json_integer(weight));
        put(targets, key, target);
        largest = MAX(largest, weight);
    }
    if (largest == 0) {
        kube_append(spec, "to", failing_target(source));
        return;
    }
    KUBE_EACH_MEMBER(id, target, targets)
    {
        json_t *weight = value_at(target, "weight");
        if (json_object_size(targets) > 1 && text_at_is(target, "backend", GATEWAY_NO_BACKEND)) {
            kube_set(target, "keepShare", json_true());
        }
        (void)json_integer_set(
            weight,
            kube_scale_weight(source, (uint64_t)json_integer_value(weight), (uint64_t)largest));
        kube_append(spec, "to", json_incref(target));
    }
}
