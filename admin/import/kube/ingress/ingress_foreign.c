/*
 * The defaults and annotations of Ingress controllers other than ingress-nginx. The live
 * controller uses them with --foreign-annotations. Besides "route" and "backend", the policy gets
 * these members:
 *
 *   noHttp, noHttps  the Ingress is not served with that scheme
 *   redirects        whether plain HTTP is redirected on a host with TLS, or "always"
 *   redirectStatus   the status of that redirect
 *   newPrefix        replaces the matched part of the path
 */
#include "admin/import/kube/ingress/ingress.h"

#define LEGACY  "ingress.kubernetes.io/"
#define TRAEFIK "traefik.ingress.kubernetes.io/"
#define KONG    "konghq.com/"
#define AZURE   "appgw.ingress.kubernetes.io/"

static const struct profile {
    const char *server_timeout, *tunnel_timeout;
    int redirect_status;
    bool redirects;    /* a host with TLS redirects plain HTTP by default */
    bool sets_real_ip; /* the endpoint gets X-Real-IP */
} profiles[CONTROLLER_COUNT] = {
    [CONTROLLER_NGINX_INC] = {"1m", "1m", 301, true, true},
    [CONTROLLER_ALB] = {"1m", "1m", 301, false, false},
    [CONTROLLER_GCE] = {"30s", "1d", 301, false, false},
    [CONTROLLER_AZURE] = {"30s", "1h", 301, false, false},
    [CONTROLLER_TRAEFIK] = {"1d", "1d", 301, false, true},
    [CONTROLLER_KONG] = {"1m", "1m", 302, false, true},
    [CONTROLLER_CONTOUR] = {"15s", "1h", 301, false, false},
    [CONTROLLER_ISTIO] = {"1d", "1d", 301, false, false},
    [CONTROLLER_HAPROXY] = {"50s", "1h", 302, true, false},
};

static void set_flag(struct source *source, const char *name, bool value)
{
    kube_set(source->policy, name, json_boolean(value));
}

static void redirect_if(struct source *source, bool condition)
{
    kube_set_text(source->policy, "redirects", condition ? "always" : "");
}

static json_t *annotation_list(struct source *source, const char *name)
{
    return kube_list(source->kube, text_of(kube_annotation(source, name)));
}

static void read_ssl_redirect(struct source *source, const char *name)
{
    if (kube_annotation(source, name) != NULL) {
        set_flag(source, "redirects", kube_flag(source, name, false));
    }
}

/* Reads a list of the entry points or protocols on which the Ingress is served. */
static void read_schemes(struct source *source, const char *name, const char *http,
                         const char *https)
{
    const json_t *list = annotation_list(source, name);
    bool has_http = false;
    bool has_https = false;
    KUBE_EACH(item, list)
    {
        has_http |= kube_is_listed(http, text_of(item), "");
        has_https |= kube_is_listed(https, text_of(item), "");
        if (!kube_is_listed(http, text_of(item), "") && !kube_is_listed(https, text_of(item), "")) {
            kube_report(source, KUBE_BLOCK, kube_annotation(source, name),
                        "%s: %s cannot be translated", name, text_of(item));
        }
    }
    set_flag(source, "noHttp", has_https && !has_http);
    set_flag(source, "noHttps", has_http && !has_https);
}

static void read_traefik(struct source *source)
{
    read_schemes(source, TRAEFIK "router.entrypoints", "web http", "websecure https");
    if (kube_flag(source, TRAEFIK "router.tls", false)) {
        set_flag(source, "noHttp", true);
    }
    redirect_if(source, kube_flag(source, LEGACY "ssl-redirect", false));
    /* These two are from Traefik 1. */
    bool is_permanent = kube_flag(source, TRAEFIK "redirect-permanent", false);
    if (text_is(text_of(json_object_get(source->unread, TRAEFIK "redirect-entry-point")),
                "https")) {
        redirect_if(source, kube_annotation(source, TRAEFIK "redirect-entry-point") != NULL);
        kube_set_text(source->policy, "redirectStatus", is_permanent ? "301" : "302");
    }
    kube_set_text(source->policy, "route.forwarded", "Trusted");
    ingress_read_middlewares(source);
}

static void read_kong(struct source *source)
{
    read_schemes(source, KONG "protocols", "http", "https");
    const char *status = text_of(kube_annotation(source, KONG "https-redirect-status-code"));
    bool is_forced = kube_flag(source, LEGACY "force-ssl-redirect", false);
    if (is_forced || ingress_is_on(source, "noHttp")) {
        bool has_status = kube_is_listed("30[1278]", status, "");
        bool redirects = has_status || (is_forced && !text_is(status, "426"));
        set_flag(source, "noHttp", !redirects);
        set_flag(source, "noHttps", false);
        redirect_if(source, redirects);
        kube_set_text(source->policy, "redirectStatus", has_status ? status : "");
    }
    kube_set_text(source->policy, "newPrefix",
                  kube_flag(source, KONG "strip-path", false) ? "/" : "");
    json_t *methods = annotation_list(source, KONG "methods");
    kube_set(source->policy, "route.match.methods",
             json_array_size(methods) > 0 ? json_incref(methods) : NULL);
}

static void read_nginx_inc(struct source *source)
{
    static const struct annotation_rule rules[] = {
        {"nginx.org/client-max-body-size", AS_SIZE, "route.limits.bodyBytes"},
        {"nginx.org/proxy-connect-timeout", AS_SECONDS, "route.timeouts.connect"},
        {"nginx.org/proxy-send-timeout", AS_SECONDS, "route.timeouts.server"},
        {"nginx.org/proxy-read-timeout", AS_SECONDS, "route.timeouts.server"},
        {"nginx.org/proxy-read-timeout", AS_SECONDS, "route.timeouts.tunnel"},
        {0},
    };
    kube_set(source->policy, "route.limits.bodyBytes", json_integer(1 << 20));
    kube_set_text(source->policy, "backend.balance", "Random");
    kube_map_annotations(source, rules, source->policy);
    read_ssl_redirect(source, LEGACY "ssl-redirect");
    read_ssl_redirect(source, "nginx.org/ssl-redirect");
    kube_set(source->policy, "tlsServices",
             json_incref(annotation_list(source, "nginx.org/ssl-services")));
    kube_set(source->policy, "grpcServices",
             json_incref(annotation_list(source, "nginx.org/grpc-services")));
}

static void read_gce(struct source *source)
{
    const json_t *name = kube_annotation(source, "networking.gke.io/v1beta1.FrontendConfig");
    const json_t *config =
        kube_find(source->kube, "FrontendConfig", source->namespace_, text_of(name));
    const json_t *redirect = value_at(config, "spec.redirectToHttps");
    const json_t *ssl_policy = value_at(config, "spec.sslPolicy");
    size_t known = (size_t)(redirect != NULL) + (ssl_policy != NULL);
    if (*text_of(ssl_policy) != '\0') {
        kube_report(source, KUBE_CHANGED, name,
                    "the SSL policy %s is not in the input; set its TLS versions and ciphers in "
                    "Settings.tls of Skein",
                    text_of(ssl_policy));
    }
    if (name != NULL && (config == NULL || json_object_size(value_at(config, "spec")) > known)) {
        kube_report(source, KUBE_BLOCK, name,
                    "FrontendConfig %s is not in the input, or has an unknown field",
                    text_of(name));
    }
    redirect_if(source, text_at_is(redirect, "enabled", "true"));
    const char *code = text_at(redirect, "responseCodeName");
    kube_set_text(source->policy, "redirectStatus",
                  text_is(code, "PERMANENT_REDIRECT")   ? "308"
                  : text_is(code, "TEMPORARY_REDIRECT") ? "307"
                  : text_is(code, "FOUND")              ? "302"
                  : text_is(code, "SEE_OTHER")          ? "303"
                                                        : "");
}

static void read_azure(struct source *source)
{
    static const struct annotation_rule rules[] = {
        {AZURE "request-timeout", AS_SECONDS, "route.timeouts.server"},
        {AZURE "backend-hostname", AS_TEXT, "route.rewrite.host"},
        {AZURE "backend-path-prefix", AS_TEXT, "newPrefix"},
        {AZURE "health-probe-path", AS_TEXT, "backend.healthCheck.path"},
        {0},
    };
    kube_map_annotations(source, rules, source->policy);
    if (value_at(source->policy, "backend.healthCheck") != NULL) {
        kube_set_text(source->policy, "backend.healthCheck.type", "Http");
        kube_set(source->policy, "backend.panicPercent", json_integer(0));
    }
    bool has_tls = value_at(source->object, "spec.tls") != NULL ||
                   kube_annotation(source, AZURE "appgw-ssl-certificate") != NULL;
    bool redirects = kube_flag(source, AZURE "ssl-redirect", false) && has_tls;
    redirect_if(source, redirects);
    set_flag(source, "noHttp", has_tls && !redirects);
    if (kube_flag(source, AZURE "cookie-based-affinity", false)) {
        kube_set_text(source->policy, "route.sticky.cookie", "ApplicationGatewayAffinity");
    }
    const json_t *protocol = kube_annotation(source, AZURE "backend-protocol");
    if (protocol != NULL && !keyword_matches(text_of(protocol), "http")) {
        kube_report(source, KUBE_BLOCK, protocol, "backend-protocol %s cannot be translated",
                    text_of(protocol));
    }
}

static void read_haproxy(struct source *source)
{
    static const struct annotation_rule rules[] = {
        {"haproxy.org/timeout-server", AS_MILLISECONDS, "route.timeouts.server"},
        {"haproxy.org/timeout-tunnel", AS_MILLISECONDS, "route.timeouts.tunnel"},
        {"haproxy.org/whitelist", AS_ADDRESSES, "route.allowFrom"},
        {"haproxy.org/allow-list", AS_ADDRESSES, "route.allowFrom"},
        {"haproxy.org/blacklist", AS_ADDRESSES, "route.denyFrom"},
        {"haproxy.org/deny-list", AS_ADDRESSES, "route.denyFrom"},
        {"haproxy.org/ssl-redirect-code", AS_TEXT, "redirectStatus"},
        {0},
    };
    kube_map_annotations(source, rules, source->policy);
    redirect_if(source, json_array_size(value_at(source->object, "spec.tls")) > 0);
    read_ssl_redirect(source, LEGACY "ssl-redirect");
    read_ssl_redirect(source, "haproxy-ingress.github.io/ssl-redirect");
    read_ssl_redirect(source, "haproxy.org/ssl-redirect");
    redirect_if(source, kube_flag(source, "haproxy.org/ssl-redirect", false));
    ingress_accept_haproxy_protocols(source);
}

static void read_contour(struct source *source)
{
    kube_map_annotation(source, "projectcontour.io/response-timeout", AS_SECONDS, source->policy,
                        "route.timeouts.server");
}

void ingress_read_foreign(struct source *source)
{
    static void (*const readers[CONTROLLER_COUNT])(struct source *) = {
        [CONTROLLER_NGINX_INC] = read_nginx_inc,
        [CONTROLLER_ALB] = ingress_read_alb,
        [CONTROLLER_GCE] = read_gce,
        [CONTROLLER_AZURE] = read_azure,
        [CONTROLLER_TRAEFIK] = read_traefik,
        [CONTROLLER_KONG] = read_kong,
        [CONTROLLER_CONTOUR] = read_contour,
        [CONTROLLER_HAPROXY] = read_haproxy};
    enum kube_controller controller = source->controller;
    if (controller == CONTROLLER_OPENSHIFT) {
        ingress_read_openshift(source);
        return;
    }
    const struct profile *profile = &profiles[controller];
    json_t *route = kube_child(source->policy, "route");
    kube_set_text(route, "timeouts.server", profile->server_timeout);
    kube_set_text(route, "timeouts.tunnel", profile->tunnel_timeout);
    kube_add_edit(route, "headers.request", NULL, "X-Forwarded-Proto", "%{scheme}");
    if (profile->sets_real_ip) {
        kube_add_edit(route, "headers.request", NULL, "X-Real-IP", "%{client.address}");
    }
    kube_set_text(source->policy, "backend.balance", "RoundRobin");
    kube_set(source->policy, "redirectStatus", json_integer(profile->redirect_status));
    set_flag(source, "redirects", profile->redirects);
    if (readers[controller] != NULL) {
        readers[controller](source);
    }
    if (controller == CONTROLLER_GCE || controller == CONTROLLER_CONTOUR) {
        set_flag(source, "noHttp", !kube_flag(source, "kubernetes.io/ingress.allow-http", true));
    }
    if (controller == CONTROLLER_CONTOUR && kube_flag(source, LEGACY "force-ssl-redirect", false)) {
        set_flag(source, "noHttp", false);
        redirect_if(source, true);
    }
}

void ingress_apply_foreign_tls(const struct source *source, json_t *host, json_t *spec)
{
    bool has_tls =
        value_at(kube_tenant(source, host), "tls") != NULL || value_at(host, "hasTls") != NULL;
    bool redirects = text_at_is(source->policy, "redirects", "always") ||
                     (has_tls && ingress_is_on(source, "redirects"));
    /* Another Ingress can require client certificates for the whole host. */
    redirects |= source->kube->live && ingress_requires_certificate(spec);
    (void)json_object_del(spec, "hsts");
    kube_copy(spec, value_at(source->policy, "route"), "hsts");
    if (ingress_is_on(source, "noHttp")) {
        kube_set_text(spec, "tls.insecure", "Deny");
        /* Kong refuses such a request. The others look for another path. */
        kube_set(spec, "listeners",
                 source->controller != CONTROLLER_KONG ? json_pack("[s]", "https") : NULL);
    } else if (ingress_is_on(source, "noHttps")) {
        if (redirects) {
            (void)json_object_del(spec, "respond");
            kube_set_text(spec, "redirect.scheme", "Https");
            kube_set(spec, "redirect.status",
                     json_incref(value_at(source->policy, "redirectStatus")));
        }
        (void)json_object_del(spec, "tls");
        kube_set(spec, "listeners", json_pack("[s]", "http"));
    } else {
        kube_set_text(spec, "tls.insecure", redirects ? "Redirect" : "Allow");
        kube_set(spec, "tls.redirectStatus",
                 redirects ? json_incref(value_at(source->policy, "redirectStatus")) : NULL);
    }
}
