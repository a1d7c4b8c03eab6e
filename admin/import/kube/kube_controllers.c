/*
 * Decides which controller served an object, and what an annotation that no translator
 * has read meant to that controller.
 *
 * A list is a text of shell patterns with spaces between them. A pattern with = also tests the
 * value.
 */
#include "admin/import/kube/kube_internal.h"

#include "node/base/check.h"

#include <fnmatch.h>

/* Annotations of tools that do not change how a request is routed or what the endpoint gets. */
static const char tools[] =
    "kubectl.kubernetes.io/* app.kubernetes.io/* kubernetes.io/description "
    "kubernetes.io/change-cause kubernetes.io/ingress.class kubernetes.io/tls-acme* "
    "kubernetes.io/service-* helm.sh/* *.helm.sh/* *argoproj.io/* *fluxcd.io/* flux.weave.works/* "
    "*config.kubernetes.io/* config.k8s.io/* kapp.k14s.io/* *werf.io/* *pulumi.com/* "
    "*spinnaker.io/* skaffold.dev/* kompose.* *jenkins* *gitlab.com/* *fabric8.io/* *jkube* "
    "*quarkus.io/* *cattle.io/* *rio.io/* kubesphere.io/* *portainer* *backstage.io/* "
    "*cert-manager.io/* certmanager.k8s.io/* external-dns.*/* dns.gardener.cloud/* "
    "cert.gardener.cloud/* *prometheus.io/* *datadoghq.com/* *monitor.stakater.com/* "
    "forecastle.stakater.com/* reloader.stakater.com/* gethomepage.dev/* hajimari.io/* "
    "flame.pawelmalak/* gatus.* checkov.io/* *polaris.fairwinds.com/* *kube-linter.io/* "
    "kube-score/* a8r.io/* openshift.io/* app.openshift.io/* console.*openshift.io/* "
    "template.*openshift.io/* service.*.openshift.io/* service.*kubernetes.io/* metallb.*/* "
    "*.cilium.io/ips lbipam.cilium.io/* kube-vip.io/* cloud.google.com/neg* "
    "cloud.google.com/load-balancer-type networking.gke.io/load-balancer-type "
    "getambassador.io/description gateway.networking.k8s.io/bundle-version "
    "gateway-api/skip-this-for-readiness "
    "ingress.kubernetes.io/backends ingress.kubernetes.io/*forwarding-rule "
    "ingress.kubernetes.io/*target-proxy ingress.kubernetes.io/*-map "
    "ingress.kubernetes.io/ssl-cert ingress.kubernetes.io/static-ip "
    "kubernetes.io/ingress.*-static-ip-name kubernetes.io/ingress.allow-http=true";

/* Names that suggest an access rule, whichever controller they are for. */
static const char access_rules[] =
    "*/auth */auth-* */*-auth */*-auth-* */oauth* */jwt-* *white*list* *allow*list* *deny*list* "
    "*bl[ao]ck*list* */*snippet* */*middlewares konghq.com/plugins */inbound-cidrs "
    "*/security-groups */waf* haproxy*/config-* ingress.kubernetes.io/config-* */*tls.options "
    "*/*entry*points */*authenticat* */*authoriz* */*mtls* */*client-ca* */*client-cert* "
    "*/*source-range* */*-acl */*modsecurity* */app-protect-* */*security-policy */*ssl-policy "
    "*/tls-minimum-* alb.*/listen-ports* alb.*/conditions.* konghq.com/protocols "
    "nginx.org/listen-ports* konghq.com/methods "
    "konghq.com/headers.* nginx.org/policies ingress.pomerium.io/* zalando.org/skipper-* "
    "k8s.apisix.apache.org/*-methods */plugin-config-name " NGINX "proxy-ssl-secret " NGINX
    "proxy-ssl-verify";

static const char nginx_harmless[] =
    /* buffers, logs and traces */
    "proxy-buffer* proxy-busy-buffers-size proxy-max-temp-file-size proxy-request-buffering "
    "client-body-buffer-size proxy-http-version=1.1 http2-push-preload enable-rewrite-log "
    "opentelemetry-* enable-opentracing=false enable-influxdb influxdb-* "
    "ssl-prefer-server-ciphers connection-proxy-header=keep-alive connection-proxy-header=upgrade "
    "preserve-trailing-slash=true use-port-in-redirects=false relative-redirects "
    "secure-backends=false enable-owasp-core-rules modsecurity-transaction-id "
    "limit-rate limit-rate-after ssl-ciphers "
    /* read only together with the annotation that turns their feature on */
    "cors-allow-origin cors-allow-methods cors-allow-headers cors-allow-credentials "
    "cors-expose-headers cors-max-age canary-weight* canary-by-* permanent-redirect-code "
    "temporal-redirect-code mirror-request-body affinity-mode affinity-canary-behavior=sticky "
    "session-cookie-name session-cookie-path session-cookie-samesite session-cookie-secure "
    "session-cookie-expires session-cookie-max-age session-cookie-change-on-failure";

/*
 * Files often have settings under these names that ingress-nginx has never had. It ignores them, so
 * they have no effect. nginx_untranslated and nginx_dispensable have the real annotations among
 * these names.
 */
static const char nginx_invented[] =
    "*websocket* upgrade eventsource add-base-url base-url-scheme *limit* hsts* health* client-* "
    "*timeout* ssl-* tls-* http2* proxy-* upstream-* session-* cors-* enable-* use-* *header* "
    "*gzip* *compress* *cache* keep*alive* server-tokens real-ip-* *forwarded-for* x-* security-* "
    "content-security-* referrer-policy access-log* log-* max-* listen-*";
static const char nginx_untranslated[] = "proxy-ssl-* global-rate-limit*";

/* ingress-nginx ignores these too. They are denied only if they seem to hold an access rule. */
static const char misspelled_snippets[] =
    NGINX "server-snippets " NGINX "location-snippet* " NGINX "configuration-snippets";
static const char snippet_access_words[] =
    "*allow* *deny* *auth* *return* *rewrite* *internal* *limit_* *verify* *lua* *include* *secur*";

/* These annotations have an effect that Skein lacks, but none on who may send which request. */
static const char nginx_dispensable[] =
    "proxy-http-version connection-proxy-header upstream-hash-by-subset* session-cookie-domain "
    "session-cookie-conditional-samesite-none affinity-canary-behavior enable-opentracing "
    "opentracing-* use-port-in-redirects preserve-trailing-slash mirror-host stream-snippet";

static const struct controller {
    const char *name;
    const char *classes;  /* names of classes, and the spec.controller of an IngressClass */
    const char *prefixes; /* of its annotations */
    const char *harmless; /* without the prefix */
} controllers[CONTROLLER_COUNT] = {
    [CONTROLLER_UNKNOWN] = {"an unknown controller", "", "", ""},
    [CONTROLLER_NGINX_INC] = {"NGINX Ingress Controller", "nginx.org/*", "nginx.org/* nginx.com/*",
                              "websocket-services proxy-buffer* proxy-max-temp-file-size keepalive "
                              "server-tokens hsts=false"},
    [CONTROLLER_NGINX] = {"ingress-nginx", "*nginx* webapprouting.* skein.dev/ingress", NGINX "*",
                          nginx_harmless},
    [CONTROLLER_OPENSHIFT] = {"the OpenShift router", "", "*router.openshift.io/*",
                              "websocket* h1-adjust-case=false cookie_name cookie-same-site "
                              "hsts_header rewrite-target set-forwarded-headers "
                              "rate-limit-connections.rate-http"},
    [CONTROLLER_ALB] = {"the AWS Load Balancer Controller", "alb alb-* *-alb *.aws/alb *.com/alb",
                        "alb.ingress.kubernetes.io/*",
                        "target-type tags subnets load-balancer-name ip-address-type "
                        "certificate-arn target-node-labels manage-backend-security-group-rules "
                        "shield-advanced-protection=false auth-type=none "
                        "ssl-policy=ELBSecurityPolicy-2016-08 ssl-policy=*-1-[012]-*"},
    [CONTROLLER_GCE] = {"the GKE Ingress controller", "gce gce-* k8s.io/ingress-gce",
                        "networking.gke.io/* ingress.gcp.kubernetes.io/* *cloud.google.com/*",
                        "managed-certificates pre-shared-cert certmap"},
    [CONTROLLER_AZURE] = {"Azure Application Gateway", "azure?application-gateway",
                          "appgw.ingress.kubernetes.io/*",
                          "connection-draining* appgw-ssl-certificate use-private-ip=false"},
    [CONTROLLER_TRAEFIK] = {"Traefik", "*traefik*", "traefik.*",
                            "router.tls.certresolver router.tls.domains.* router.observability.* "
                            "router.pathmatcher=PathPrefix service.passhostheader=true "
                            "traefik.frontend.rule.type=PathPrefix rule-type=PathPrefix "
                            "traefik.frontend.passHostHeader=true preserve-host=true "
                            "service.serversscheme=http proxy-body-size"},
    [CONTROLLER_KONG] = {"Kong", "kong kong-* *.konghq.com/kong", "*konghq.com/*",
                         "preserve-host=true re*-buffering tags path-handling=v0 protocol=http "
                         "strip-path=false"},
    [CONTROLLER_CONTOUR] = {"Contour", "*contour*", "projectcontour.io/* contour.heptio.com/*",
                            "websocket-routes tls-minimum-protocol-version=1.2"},
    [CONTROLLER_ISTIO] = {"Istio", "istio istio.io/*", "*istio.io/*", "exportTo"},
    [CONTROLLER_HAPROXY] = {"a HAProxy Ingress controller", "*haproxy*",
                            "haproxy.org/* haproxy.com/* haproxy-ingress.github.io/*",
                            "forwarded-for=true load-balance=roundrobin"},
};

bool kube_is_listed(const char *list, const char *name, const char *value)
{
    while (*list != '\0') {
        char pattern[80];
        size_t len = strcspn(list, " ");
        ASSERT(len < sizeof(pattern));
        memcpy(pattern, list, len);
        pattern[len] = '\0';
        list += len + (list[len] == ' ');
        char *equals = strchr(pattern, '=');
        if (equals != NULL) {
            *equals = '\0';
        }
        if (fnmatch(pattern, name, FNM_CASEFOLD) == 0 &&
            (equals == NULL || fnmatch(equals + 1, value, FNM_CASEFOLD) == 0)) {
            return true;
        }
    }
    return false;
}

const char *kube_controller_name(const struct source *source)
{
    return controllers[source->controller].name;
}

static enum kube_controller find_controller(const char *text, bool is_class)
{
    for (size_t i = CONTROLLER_COUNT; i-- > 0;) {
        if (kube_is_listed(is_class ? controllers[i].classes : controllers[i].prefixes, text, "")) {
            return (enum kube_controller)i;
        }
    }
    return CONTROLLER_UNKNOWN;
}

enum kube_controller kube_annotation_owner(const char *name)
{
    return find_controller(name, false);
}

bool kube_is_foreign_annotation(const char *name)
{
    return (find_controller(name, false) >= CONTROLLER_NGINX_INC ||
            kube_is_listed("ingress.kubernetes.io/* " OPENSHIFT_ANNOTATIONS, name, "")) &&
           !kube_is_listed(tools, name, "");
}

bool kube_reads_service_annotation(const char *name)
{
    return after(name, "skein.dev/") != NULL ||
           (kube_is_foreign_annotation(name) && !kube_is_listed(OPENSHIFT_ANNOTATIONS, name, "")) ||
           among(name, KUBE_IDLED_ANNOTATION " " KUBE_UNIDLED_ANNOTATION);
}

/* Whether a path ends with a slash and an asterisk, which GKE's default class takes as a prefix. */
static bool has_wildcard_path(const json_t *ingress)
{
    KUBE_EACH(rule, value_at(ingress, "spec.rules"))
    {
        KUBE_EACH(path, value_at(rule, "http.paths"))
        {
            if (fnmatch("*/\\*", text_at(path, "path"), 0) == 0) {
                return true;
            }
        }
    }
    return false;
}

/* Returns the controller that the annotations are for, or ingress-nginx if any is for that. */
static enum kube_controller infer_controller(const json_t *ingress)
{
    enum kube_controller found = CONTROLLER_UNKNOWN;
    KUBE_EACH_MEMBER(name, value, value_at(ingress, "metadata.annotations"))
    {
        enum kube_controller owner = kube_is_listed("kubernetes.io/ingress.*-ip-name", name, "")
                                         ? CONTROLLER_GCE
                                         : find_controller(name, false);
        if (owner != CONTROLLER_OPENSHIFT &&
            (found == CONTROLLER_UNKNOWN || owner == CONTROLLER_NGINX)) {
            found = owner;
        }
    }
    return found;
}

void kube_find_controller(struct source *source, const char *class_name)
{
    const json_t *class_ = kube_find(source->kube, "IngressClass", "", class_name);
    const char *id = text_or(text_at(class_, "spec.controller"), class_name);
    enum kube_controller named =
        kube_is_listed("nginx.org/*", id, "") ? CONTROLLER_NGINX_INC : find_controller(id, true);
    if (source->kube->live && after(id, "skein.dev/") != NULL) {
        named = CONTROLLER_UNKNOWN; /* an Ingress may have come from any controller */
    }
    enum kube_controller inferred = infer_controller(source->object);
    if (named == CONTROLLER_NGINX && inferred == CONTROLLER_NGINX_INC && class_ == NULL) {
        named = inferred; /* both name their class nginx */
    }
    if (inferred == CONTROLLER_UNKNOWN && *id == '\0' && has_wildcard_path(source->object)) {
        inferred = CONTROLLER_GCE;
    }
    source->is_controller_known = named != CONTROLLER_UNKNOWN;
    source->controller = source->is_controller_known ? named : inferred;
}

bool kube_is_dispensable(const char *name)
{
    return after(name, NGINX) != NULL && kube_is_listed(nginx_dispensable, after(name, NGINX), "");
}

bool kube_is_access_annotation(const char *name, const char *value)
{
    if (text_is(name, "kubernetes.io/ingress.allow-http")) {
        return !text_is(value, "true");
    }
    if (text_is(name, "alb.ingress.kubernetes.io/scheme")) {
        return !text_is(value, "internet-facing");
    }
    return !text_is(value, "false") && !text_is(value, "off") &&
           kube_is_listed(access_rules, name, "");
}

bool kube_is_open_allow_list(const char *name, const char *value)
{
    return among(name, NGINX "whitelist-source-range " NGINX "allowlist-source-range") &&
           text_is(value, "0.0.0.0/0,::/0");
}

/* Whether the controller of the source may have read an annotation with that owner. */
static bool may_be_read(const struct source *source, enum kube_controller owner, const char *name,
                        const char *value)
{
    enum kube_controller own = source->controller;
    if (!source->is_controller_known || owner == own) {
        return true;
    }
    /* ingress-nginx can run with any prefix, and NGINX Inc's controller under the same class. */
    if (owner == CONTROLLER_UNKNOWN || (own == CONTROLLER_NGINX && owner == CONTROLLER_NGINX_INC)) {
        bool is_shared = kube_is_listed("ingress.kubernetes.io/*", name, "") &&
                         (own >= CONTROLLER_TRAEFIK || own == CONTROLLER_NGINX_INC);
        return is_shared ||
               (kube_is_access_annotation(name, value) && fnmatch("*.allow-http", name, 0) != 0);
    }
    return false;
}

const char *kube_why_harmless(const struct source *source, const char *name, const char *value)
{
    enum kube_controller owner = find_controller(name, false);
    const char *slash = strrchr(name, '/');
    const char *key = slash != NULL ? slash + 1 : name;
    /* OpenShift also reads its annotations on an Ingress, where they are not translated. */
    bool has_list = owner != CONTROLLER_OPENSHIFT || source->controller == owner;
    if (kube_is_listed(tools, name, value) ||
        (has_list && kube_is_listed(controllers[owner].harmless, key, value)) ||
        (kube_is_listed("ingress.kubernetes.io/*", name, "") &&
         kube_is_listed(controllers[source->controller].harmless, key, value)) ||
        (slash == NULL && owner == CONTROLLER_UNKNOWN && !kube_is_access_annotation(name, value))) {
        return "";
    }
    bool is_invented = kube_is_listed(misspelled_snippets, name, "")
                           ? !kube_is_listed(snippet_access_words, value, "")
                           : kube_is_listed(nginx_invented, key, "") &&
                                 !kube_is_listed(nginx_untranslated, key, "") &&
                                 !kube_is_dispensable(name) &&
                                 !kube_is_access_annotation(name, value);
    if (owner == CONTROLLER_NGINX && is_invented && !kube_is_foreign(source) &&
        text_is(source->kind, "Ingress")) {
        return ": ingress-nginx has no such annotation";
    }
    return may_be_read(source, owner, name, value)
               ? NULL
               : kube_printf(source->kube, ": %s does not read it", kube_controller_name(source));
}
