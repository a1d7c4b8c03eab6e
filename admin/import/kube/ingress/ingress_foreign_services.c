/*
 * How Ingress controllers other than ingress-nginx connect to a Service: with TLS or HTTP/2.
 */
#include "admin/import/kube/ingress/ingress.h"

#define SCHEME   "traefik.ingress.kubernetes.io/service.serversscheme"
#define SSL      "haproxy.org/server-ssl"
#define PROTO    "haproxy.org/server-proto"
#define PROTOCOL "haproxy-ingress.github.io/backend-protocol"
#define SECURE   "haproxy-ingress.github.io/secure-backends"

/* Other values are reported like unknown annotations. */
static const struct protocol_rule {
    enum kube_controller controller;
    const char *name, *plain, *tls, *http2;
} protocol_rules[] = {
    {CONTROLLER_TRAEFIK, SCHEME, "http", "https", "h2c"},
    {CONTROLLER_HAPROXY, SSL, "false", "true", ""},
    {CONTROLLER_HAPROXY, PROTO, "", "", "h2"},
    {CONTROLLER_HAPROXY, PROTOCOL, "h1 http", "h1-ssl https h2-ssl grpcs", "h2 grpc h2-ssl grpcs"},
    {CONTROLLER_HAPROXY, SECURE, "false", "true", ""},
};

enum kube_controller ingress_protocol_reader(const char *name, const char *value)
{
    for (size_t i = 0; i < ARRAY_LEN(protocol_rules); i++) {
        const struct protocol_rule *rule = &protocol_rules[i];
        if (text_is(name, rule->name) &&
            (kube_is_listed(rule->plain, value, "") || kube_is_listed(rule->tls, value, "") ||
             kube_is_listed(rule->http2, value, ""))) {
            return rule->controller;
        }
    }
    return CONTROLLER_UNKNOWN;
}

void ingress_accept_haproxy_protocols(struct source *source)
{
    KUBE_EACH_MEMBER(name, value, value_at(source->object, "metadata.annotations"))
    {
        if (ingress_protocol_reader(name, text_of(value)) == CONTROLLER_HAPROXY) {
            (void)kube_annotation(source, name);
        }
    }
}

/* Without a scheme, Traefik chooses TLS by the number or name of the port. */
static bool implies_tls(struct kube *kube, const struct service_ref *service)
{
    const json_t *object = kube_find(kube, "Service", service->namespace_, service->name);
    const json_t *port = kube_service_port(kube, service);
    return *text_of(kube_annotation_of(object, SCHEME)) == '\0' &&
           (kube_is_listed("443 https*", service->port, "") || text_at_is(port, "port", "443") ||
            kube_is_listed("https*", text_at(port, "name"), ""));
}

/* Traefik verifies the certificates of pods by default, and both HAProxy controllers do not. */
static void add_tls(struct source *source, const struct service_ref *service, json_t *options)
{
    struct kube *kube = source->kube;
    if (source->controller != CONTROLLER_TRAEFIK) {
        kube_set_text(options, "tls.verify", "Skip");
        return;
    }
    kube_set_text(options, "tls.verify", "Full");
    kube_set_text(options, "tls.serverName",
                  kube_printf(kube, "%s.%s.svc", service->name, service->namespace_));
    kube_set_text(options, "tls.ca", text_or(kube->options.service_ca, ""));
}

static void apply_protocol_rules(struct source *source, const struct service_ref *service,
                                 json_t *options)
{
    const json_t *object = kube_find(source->kube, "Service", service->namespace_, service->name);
    for (size_t i = 0; i < ARRAY_LEN(protocol_rules); i++) {
        const struct protocol_rule *rule = &protocol_rules[i];
        if (rule->controller != source->controller) {
            continue;
        }
        const char *value = text_of(kube_annotation_of(object, rule->name));
        if (rule->controller == CONTROLLER_HAPROXY) { /* the Service overrides the Ingress */
            value = text_or(value, kube_annotation_text(source, rule->name));
        }
        if (kube_is_listed(rule->tls, value, "")) {
            add_tls(source, service, options);
        }
        if (kube_is_listed(rule->http2, value, "")) {
            kube_set_text(options, "protocol", "Http2");
        }
    }
}

json_t *ingress_foreign_options(struct source *source, const json_t *backend)
{
    struct service_ref service = ingress_service(source, backend);
    json_t *options = kube_keep(source->kube, json_deep_copy(value_at(source->policy, "backend")));
    if (kube_contains(value_at(source->policy, "tlsServices"), service.name)) {
        add_tls(source, &service, options);
    }
    if (kube_contains(value_at(source->policy, "grpcServices"), service.name)) {
        kube_set_text(options, "protocol", "Http2");
    }
    if (text_at_is(source->policy, "termination", "reencrypt")) {
        kube_set(
            options, "tls",
            openshift_backend_tls(source, service.name, text_at(source->policy, "destinationCa")));
    }
    if (source->controller == CONTROLLER_TRAEFIK && implies_tls(source->kube, &service)) {
        add_tls(source, &service, options);
    }
    apply_protocol_rules(source, &service, options);
    return options;
}

void ingress_check_plaintext(struct source *source, const struct service_ref *service)
{
    if (source->kube->live && json_is_object(service->at) && implies_tls(source->kube, service) &&
        ingress_live_dialect(source) == CONTROLLER_TRAEFIK) {
        kube_report_as(source, "UnsupportedProtocol", KUBE_NOTE, service->at,
                       "Service %s gets plaintext, but Traefik uses TLS for its port; start "
                       "skein-kube with --foreign-annotations",
                       service->name);
    }
}
