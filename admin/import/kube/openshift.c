/*
 * Translates OpenShift Routes with the annotations and defaults of the OpenShift router.
 */
#include "admin/import/kube/kube_internal.h"

#include "admin/import/haproxy/haproxy.h"
#include "node/base/mem.h"

#define ROUTER  "router.openshift.io/"
#define HAPROXY "haproxy." ROUTER
#define LIMIT   HAPROXY "rate-limit-connections"
#define TARGET  "{kind: x, name: x, weight: x}"
#define ACTIONS "[{name: x, action: {type: x, set: {value: x}}}]"

static const char shape[] =
    "{host: x, subdomain: x, path: x, wildcardPolicy: x, port: {targetPort: x},"
    " to: " TARGET ", alternateBackends: [" TARGET "],"
    " httpHeaders: {actions: {request: " ACTIONS ", response: " ACTIONS "}},"
    " tls: {termination: x, insecureEdgeTerminationPolicy: x, certificate: x, key: x,"
    " caCertificate: x, destinationCACertificate: x, externalCertificate: {name: x}}}";

static const struct annotation_rule route_rules[] = {
    {HAPROXY "timeout-tunnel", AS_MILLISECONDS, "timeouts.tunnel"},
    {HAPROXY "ip_whitelist", AS_ADDRESSES, "allowFrom"},
    {HAPROXY "ip_allowlist", AS_ADDRESSES, "allowFrom"},
    {0},
};
static const struct annotation_rule backend_rules[] = {
    {HAPROXY "pod-concurrent-connections", AS_LIMIT, "limits.connectionsPerEndpoint"},
    {ROUTER "haproxy.health.check.interval", AS_MILLISECONDS, "healthCheck.interval"},
    {0},
};

static bool has_termination(const struct source *source, const char *termination)
{
    if (text_is(source->kind, "Ingress")) {
        return keyword_matches(text_at(source->policy, "termination"), termination);
    }
    return keyword_matches(text_at(source->object, "spec.tls.termination"), termination);
}

static const char *route_host(struct source *source)
{
    struct kube *kube = source->kube;
    const char *domain = text_or(kube_shard_domain(source), kube->options.domain);
    const char *host = text_at(source->object, "spec.host");
    const json_t *subdomain = value_at(source->object, "spec.subdomain");
    if (*host == '\0' && domain != NULL) {
        char label[IMPORT_NAME_SIZE * 5];
        (void)snprintf(label, sizeof(label), "%s-%s", source->name, source->namespace_);
        (void)draft_replace(label, ".", '-');
        host = kube_printf(kube, "%s.%s", text_or(text_of(subdomain), label), domain);
    }
    const json_t *status = json_array_get(value_at(source->object, "status.ingress"), 0);
    host = text_or(host, text_at(status, "host"));
    if (*host == '\0' && kube->live) {
        kube_report(source, KUBE_BLOCK, NULL,
                    "the Route has no host; set spec.host, start skein-kube with --domain, or give "
                    "the Route's Shard a domain");
    } else if (*host == '\0' && *text_of(subdomain) != '\0') {
        kube_report(source, KUBE_BLOCK, subdomain, "subdomain requires --domain");
    } else if (*host == '\0') {
        kube_report(source, KUBE_NOTE, NULL,
                    "has no host; use --domain, or apply it with a Shard that has a domain");
    }
    return host;
}

static bool has_admission(const struct source *source, const char *status)
{
    KUBE_EACH(router, value_at(source->object, "status.ingress"))
    {
        KUBE_EACH(condition, value_at(router, "conditions"))
        {
            if (text_at_is(condition, "type", "Admitted") &&
                keyword_matches(text_at(condition, "status"), status)) {
                return true;
            }
        }
    }
    return false;
}

void openshift_add_hsts(struct source *source, json_t *spec)
{
    const json_t *header = kube_annotation(source, HAPROXY "hsts_header");
    kube_set(spec, "hsts", kube_parse_hsts(text_of(header)));
    if (header != NULL && value_at(spec, "hsts") == NULL) {
        kube_report(source, KUBE_NOTE, header, "hsts_header is ignored: it has no max-age");
    }
}

static void add_tls(struct source *source, const json_t *tls, const char *namespace_, json_t *spec)
{
    bool passthrough = has_termination(source, "Passthrough");
    if (!passthrough && !has_termination(source, "Edge") && !has_termination(source, "Reencrypt")) {
        kube_report(source, KUBE_BLOCK, tls, "termination must be edge, passthrough or reencrypt");
    }
    /* Reencrypt becomes TLS on each Backend, because each Service has its own server name. */
    kube_set_text(spec, "tls.termination", passthrough ? "Passthrough" : "Edge");
    const char *insecure = text_at(tls, "insecureEdgeTerminationPolicy");
    if (!keyword_matches(insecure, "None") && !keyword_matches(insecure, "Disable")) {
        kube_set_text(spec, "tls.insecure", insecure);
    }
    if (keyword_matches(insecure, "Redirect")) {
        kube_set(spec, "tls.redirectStatus", json_integer(302));
    }
    if (passthrough) {
        return;
    }
    const char *name = kube_secret_certificate(source, namespace_, source->namespace_,
                                               text_at(tls, "externalCertificate.name"));
    if (*text_at(tls, "certificate") != '\0') {
        name = kube_certificate(source, namespace_, source->id);
    }
    if (source->kube->live && *name == '\0' &&
        *text_or(text_at(tls, "certificate"), text_at(tls, "externalCertificate.name")) != '\0') {
        kube_report(source, KUBE_BLOCK, tls,
                    "the certificate or its key is missing or invalid, or they do not match");
    }
    kube_set_text(spec, "tls.certificate", name);
    openshift_add_hsts(source, spec);
}

static void add_headers(struct source *source, const char *direction, json_t *spec)
{
    KUBE_EACH(header, value_at(value_at(source->object, "spec.httpHeaders.actions"), direction))
    {
        const json_t *value = value_at(header, "action.set.value");
        const char *name = text_at(header, "name");
        char *template = log_format_to_template(text_of(value));
        if (template == NULL) { /* an endpoint may decide on access by a request header */
            kube_report(source, text_is(direction, "request") ? KUBE_BLOCK : KUBE_CHANGED, value,
                        "the HAProxy expression in header %s cannot be translated", name);
        } else {
            kube_add_edit(kube_child(spec, "headers"), direction, text_at(header, "action.type"),
                          name, value != NULL ? template : NULL);
        }
        mem_free(template);
    }
}

static void add_cookie(struct source *source, json_t *spec)
{
    bool secure =
        value_at(spec, "tls") != NULL && !keyword_matches(text_at(spec, "tls.insecure"), "Allow");
    kube_set(spec, "sticky.secure", json_boolean(secure));
    if (secure) {
        const char *value = text_of(kube_annotation(source, ROUTER "cookie-same-site"));
        kube_set_text(spec, "sticky.sameSite",
                      kube_is_listed("Lax Strict", value, "") ? value : "None");
    }
    kube_map_annotation(source, ROUTER "cookie_name", AS_TEXT, spec, "sticky.cookie");
}

void openshift_add_policies(struct source *source, json_t *spec)
{
    bool http = !has_termination(source, "Passthrough");
    kube_map_annotation(source, HAPROXY "timeout", AS_MILLISECONDS, spec,
                        http ? "timeouts.server" : "timeouts.tunnel");
    if (http) {
        kube_map_annotation(source, HAPROXY "set-forwarded-headers", AS_TEXT, spec, "forwarded");
    }
    kube_map_annotations(source, route_rules, spec);
    const json_t *target = http ? kube_annotation(source, HAPROXY "rewrite-target") : NULL;
    if (*text_of(target) == '/') {
        kube_set_text(spec, "rewrite.replacePrefix",
                      kube_escape_path(source->kube, text_of(target)));
    } else if (target != NULL) {
        kube_report(source, KUBE_NOTE, target, "rewrite-target is ignored: it must start with /");
    }
    if (!kube_flag(source, HAPROXY "disable_cookies", false) && http) {
        add_cookie(source, spec);
    }
    if (kube_flag(source, LIMIT, false)) {
        kube_map_annotation(source, LIMIT ".concurrent-tcp", AS_LIMIT, spec,
                            "rateLimit.connections");
        if (http) {
            kube_map_annotation(source, LIMIT ".rate-http", AS_LIMIT, spec, "rateLimit.requests");
        }
    } else if (!source->kube->live) { /* the router reads no limit without that flag */
        (void)kube_annotation(source, LIMIT ".concurrent-tcp");
        (void)kube_annotation(source, LIMIT ".rate-tcp");
    }
    if (value_at(spec, "rateLimit.requests") != NULL) {
        kube_set_text(spec, "rateLimit.window", "10s");
    }
    add_headers(source, "request", spec);
    add_headers(source, "response", spec);
}

static const char *balance(struct source *source)
{
    static const char *const names[] = {"Random", "RoundRobin", "LeastConn", "Source"};
    const json_t *value = kube_annotation(source, HAPROXY "balance");
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (keyword_matches(text_of(value), names[i])) {
            return names[i];
        }
    }
    if (value != NULL) {
        kube_report(source, KUBE_NOTE, value, "the unknown balance %s is ignored", text_of(value));
    }
    return has_termination(source, "Passthrough") ? "Source" : "";
}

json_t *openshift_backend_options(struct source *source)
{
    json_t *options = kube_defaults(source->kube, "Route backend");
    kube_set_text(options, "balance", balance(source));
    kube_map_annotations(source, backend_rules, options);
    /* kube_backend_task adds the default check, which depends on the number of pods. */
    if (source->kube->live && value_at(options, "healthCheck.interval") == NULL) {
        (void)json_object_del(options, "healthCheck");
    }
    return options;
}

json_t *openshift_backend_tls(struct source *source, const char *service, const char *ca)
{
    const json_t *tls = value_at(source->object, "spec.tls");
    const char *trusted = text_or(ca, source->kube->options.service_ca);
    if (source->kube->live && *ca != '\0' && !kube_is_certificate(ca)) {
        kube_report(source, KUBE_BLOCK, tls, "destinationCACertificate has no valid certificate");
    }
    if (trusted == NULL && !source->kube->live) {
        kube_report(source, KUBE_NOTE, tls,
                    "set tls.ca of the Backend to the cluster's service CA; until then endpoints "
                    "are verified against the system's CAs");
    }
    return json_pack("{ss+++ ss ss*}", "serverName", service, ".", source->namespace_, ".svc",
                     "verify", *ca != '\0' ? "CaOnly" : "Full", "ca", trusted);
}

static void add_target(struct source *source, const json_t *target, const char *namespace_,
                       json_t *options, json_t *spec)
{
    struct service_ref service = {target,
                                  source->namespace_,
                                  text_at(target, "name"),
                                  text_at(source->object, "spec.port.targetPort"),
                                  true,
                                  !has_termination(source, "Passthrough"),
                                  false,
                                  false};
    uint64_t weight = 0;
    if (!count_parse(text_or(text_at(target, "weight"), "100"), &weight) ||
        !keyword_matches(text_or(text_at(target, "kind"), "Service"), "Service")) {
        kube_report(source, KUBE_BLOCK, target, "expected a Service with a weight from 0 to 256");
    }
    if (has_termination(source, "Reencrypt")) {
        const char *ca = text_at(source->object, "spec.tls.destinationCACertificate");
        kube_set(options, "tls", openshift_backend_tls(source, service.name, ca));
    }
    const char *backend = kube_backend(source, namespace_, &service, options);
    json_t *earlier = unconst(kube_find_entry(value_at(spec, "to"), "backend", backend));
    if (earlier == NULL) {
        kube_append(spec, "to",
                    json_pack("{ss sI}", "backend", backend, "weight", (json_int_t)weight));
    } else { /* the router keeps the last weight of a repeated Service */
        kube_set(earlier, "weight", json_integer((json_int_t)weight));
    }
}

void openshift_task(struct kube *kube, const char *id)
{
    struct source source = kube_source(kube, id);
    const char *owner = text_at(source.object, "ownerIngress");
    if (*owner != '\0') {
        (void)kube_publish(kube, OPENSHIFT_ROUTES_KEY "Ingress/%s/%s", source.namespace_, owner);
    }
    if (kube_shard_domain(&source) == NULL) {
        return; /* another router may select it */
    }
    if (!has_admission(&source, "True") && has_admission(&source, "False")) {
        kube_report(&source, KUBE_NOTE, NULL, "left out, because no router admitted it");
        return;
    }
    kube_check_shape(&source, shape);
    const char *name = route_host(&source);
    kube_set(kube_status_fact(&source), "host", json_string(name));
    if (kube->live && *name == '\0') {
        return;
    }
    if (kube->live && strchr(name, '*') != NULL) {
        kube_report(&source, KUBE_BLOCK, NULL, "the host must be a DNS name; use wildcardPolicy");
        return;
    }
    const char *parent = strchr(name, '.');
    if (parent != NULL &&
        keyword_matches(text_at(source.object, "spec.wildcardPolicy"), "Subdomain")) {
        name = kube_printf(kube, "*%s", parent);
    }
    kube_set_text(kube_join_host(&source, "http", text_or(name, id)), "host", name);
}

void openshift_add_path(struct kube *kube, const char *path, json_t *spec)
{
    kube_set_text(spec, "path", *path == '/' ? kube_escape_path(kube, path) : path);
    if (strlen(path) > 1 && path[strlen(path) - 1] == '/') {
        kube_set_text(spec, "pathType", "StringPrefix"); /* /a/ does not match /a */
    }
}

void openshift_translate(struct source *source, json_t *host)
{
    const char *name = text_at(source->fact, "host");
    const char *namespace_ = kube_home(source, host);
    source->controller = CONTROLLER_OPENSHIFT;
    source->is_controller_known = true;
    if (!has_admission(source, "True") && !text_is(namespace_, source->namespace_)) {
        kube_report(source, KUBE_BLOCK, value_at(source->object, "spec.host"),
                    "namespace %s owns the host, and no status shows that it is shared",
                    namespace_);
    }
    json_t *spec = json_object();
    kube_set_text(spec, "host", name);
    openshift_add_path(source->kube, text_at(source->object, "spec.path"), spec);
    const json_t *tls = value_at(source->object, "spec.tls");
    if (json_object_size(tls) > 0) {
        add_tls(source, tls, namespace_, spec);
    }
    openshift_add_policies(source, spec);
    json_t *options = openshift_backend_options(source);
    kube_report_unread(source);
    add_target(source, value_at(source->object, "spec.to"), namespace_, options, spec);
    KUBE_EACH(target, value_at(source->object, "spec.alternateBackends"))
    {
        add_target(source, target, namespace_, options, spec);
    }
    kube_allow_quiet_streams(source, spec);
    kube_emit_route(source, NULL, host, spec);
    json_decref(spec);
}
