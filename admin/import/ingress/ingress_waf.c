/*
 * Translates the ModSecurity switches of ingress-nginx, in its ConfigMap and in annotations.
 */
#include "admin/import/ingress/ingress.h"
#include "admin/import/ingress/modsecurity.h"

/* A snippet takes the place of the default file. */
static void read_snippet(struct source *source, const json_t *at, const char *text, json_t *config)
{
    size_t line = modsecurity_read(text_or(text, "Include " MODSECURITY_DEFAULT_FILE), config);
    if (line != 0) {
        kube_report(source, KUBE_BLOCK, at,
                    "line %zu of modsecurity-snippet%s cannot be translated; custom rules belong "
                    "in the --rules of skein-waf",
                    line, at == NULL ? " in the ConfigMap" : "");
    }
}

static void name_backend(struct source *source, const json_t *host, const json_t *at, json_t *waf)
{
    struct kube *kube = source->kube;
    const char *reference = text_or(kube->options.waf_service, kube->options.waf_backend);
    if (reference == NULL) {
        kube_report(source, KUBE_BLOCK, at, "enable-modsecurity needs skein-waf; name it with %s",
                    kube->live ? "--waf-service or --waf-backend of skein-kube" : "--waf-backend");
        return;
    }
    const json_t *parts = kube_keep(kube, kube_split(reference, "/:"));
    const struct service_ref service = {.at = at,
                                        .namespace_ = text_of(json_array_get(parts, 0)),
                                        .name = text_of(json_array_get(parts, 1)),
                                        .port = text_of(json_array_get(parts, 2))};
    const char *home = kube_home(source, host);
    json_t *options =
        kube_keep(kube, json_pack("{ss sb}", "balance", "LeastConn", "wafOnly", true));
    kube_set_text(waf, "backend",
                  kube->options.waf_service != NULL ? kube_backend(source, home, &service, options)
                                                    : service.name);
    kube_set_text(waf, "namespace", text_is(home, service.namespace_) ? "" : service.namespace_);
}

void ingress_read_waf(struct source *source, const json_t *host)
{
    bool is_global = nginx_setting_is_on(source, "enable-modsecurity", false);
    const json_t *at = kube_annotation(source, NGINX "enable-modsecurity");
    bool is_on = kube_flag(source, NGINX "enable-modsecurity", is_global);
    if (!is_on && at == NULL) {
        return; /* a snippet stays unread and so denies, because the ConfigMap may be unknown */
    }
    const json_t *snippet = kube_annotation(source, NGINX "modsecurity-snippet");
    bool has_core_rules = kube_flag(source, NGINX "enable-owasp-core-rules", false);
    (void)kube_annotation(source, NGINX "modsecurity-transaction-id"); /* only for the log */
    if (!is_on || ingress_is_on(source, "ssl-passthrough") || ingress_is_on(source, "canary")) {
        return;
    }
    if (snippet != NULL && !nginx_setting_is_on(source, "allow-snippet-annotations", true)) {
        kube_report(source, KUBE_NOTE, snippet,
                    "modsecurity-snippet is ignored: allow-snippet-annotations is false");
        snippet = NULL;
    }
    /* Without the default file, ModSecurity neither blocks nor limits the body. */
    json_t *config = kube_keep(
        source->kube, json_pack("{s{ss ss}}", "waf", "mode", "Detect", "oversize", "Partial"));
    if (is_global) {
        read_snippet(source, NULL, nginx_setting(source, "modsecurity-snippet"), config);
        has_core_rules |= nginx_setting_is_on(source, "enable-owasp-modsecurity-crs", false);
    }
    if (snippet != NULL || !is_global) {
        read_snippet(source, snippet, text_of(snippet), config);
    }
    if (json_is_true(value_at(config, "off"))) {
        return;
    }
    json_t *waf = value_at(config, "waf");
    if (json_is_true(value_at(config, "noBody"))) {
        (void)json_object_update_new(waf,
                                     json_pack("{si ss}", "bodyBytes", 0, "oversize", "Partial"));
    }
    if (!has_core_rules && value_at(config, "hasCoreRules") == NULL) {
        kube_report(
            source, KUBE_NOTE, at,
            "enable-modsecurity: skein-waf applies the Core Rule Set, which was not enabled");
    }
    if (text_is(text_at(source->policy, "backend.protocol"), "Http2")) {
        kube_append(waf, "streamTypes", json_string("application/grpc"));
    }
    name_backend(source, host, at, waf);
    kube_set(source->policy, "route.waf", json_incref(waf));
}
