/*
 * Translates the ModSecurity switches of ingress-nginx, in its ConfigMap and in annotations.
 */
#include "admin/import/kube/ingress/ingress.h"
#include "proto/validate/route_waf.h"
#include "proto/validate/waf_exclusion.h"

#include <strings.h>

/* A snippet takes the place of the default file. */
static void read_snippet(struct source *source, const json_t *at, const char *text, json_t *config)
{
    size_t line = modsecurity_read(text_or(text, "Include " MODSECURITY_DEFAULT_FILE), config);
    if (line != 0) {
        const char *rest = text;
        for (size_t i = 1; i < line; i++) {
            rest = strchr(rest, '\n') + 1;
        }
        rest += strspn(rest, " \t");
        const char *why =
            strncasecmp(rest, "SecRuleUpdateTarget", strlen("SecRuleUpdateTarget")) == 0
                ? "expected targets such as !ARGS:name, without patterns"
            : strncasecmp(rest, "SecRule", strcspn(rest, " \t")) == 0 ||
                    strncasecmp(rest, "SecAction", strlen("SecAction")) == 0 ||
                    strncasecmp(rest, "Include", strlen("Include")) == 0
                ? "custom rules belong in the --rules of skein-waf"
                : "the directive or its value is not supported";
        kube_report(source, KUBE_BLOCK, at,
                    "line %zu of modsecurity-snippet%s cannot be translated: %s", line,
                    at == NULL ? " in the ConfigMap" : "", why);
    }
}

/* Without a limit of its own, ModSecurity inspects whatever proxy-body-size lets in. */
static void set_body_limit(struct source *source, const json_t *at, json_t *config)
{
    json_t *waf = value_at(config, "waf");
    json_int_t own = integer_at(waf, "bodyBytes");
    json_int_t accepted = integer_at(source->policy, "route.limits.bodyBytes");
    json_int_t bytes = accepted != 0 ? accepted : INT32_MAX;
    bytes = own != 0 ? MIN(own, bytes) : bytes;
    if (json_is_true(value_at(config, "noBody"))) {
        bytes = 0;
        kube_set_text(waf, "oversize", "Partial");
    } else if (value_at(waf, "oversize") == NULL) {
        kube_set_text(waf, "oversize",
                      own != 0 && own <= WAF_BODY_BYTES_MAX ? "Partial" : "Reject");
    }
    kube_set(waf, "bodyBytes", json_integer(MIN(bytes, (json_int_t)WAF_BODY_BYTES_MAX)));
    if (!text_at_is(waf, "mode", "Block")) {
        return;
    }
    /* nginx waits for the rules, which need seconds for a large body. */
    kube_set_text(waf, "timeout", bytes > WAF_DEFAULT_BODY_BYTES ? "1m" : "");
    if (bytes > WAF_BODY_BYTES_MAX) {
        kube_report(source, KUBE_NOTE, at,
                    "enable-modsecurity: at most 16 MiB of a body are inspected, so %s",
                    text_at_is(waf, "oversize", "Reject")
                        ? "larger uploads get 413; SecRequestBodyLimitAction ProcessPartial lets "
                          "their rest pass"
                        : "the rest of a larger one passes uninspected");
    }
}

static void report_surprises(struct source *source, const json_t *at, const json_t *config)
{
    bool blocks = text_at_is(config, "waf.mode", "Block");
    const struct {
        bool applies;
        const char *text;
    } notes[] = {
        {value_at(config, "hasCoreRules") == NULL,
         "skein-waf applies the Core Rule Set, which was not enabled"},
        {!blocks && value_at(config, "overridesOn") != NULL,
         "the mode is Detect, as in ingress-nginx, because the Include of modsecurity.conf "
         "overrides the SecRuleEngine On before it"},
        {blocks && value_at(config, "neverBlocks") != NULL,
         "the snippet removes rule 949110, by which the Core Rule Set blocks, so attacks pass"},
        {blocks && value_at(config, "hasDefaults") == NULL &&
             !json_is_true(value_at(config, "noBody")),
         "skein-waf also refuses malformed bodies and those with 1,000 or more arguments, as the "
         "default modsecurity.conf does"},
    };
    for (size_t i = 0; i < ARRAY_LEN(notes); i++) {
        if (notes[i].applies) {
            kube_report(source, KUBE_NOTE, at, "enable-modsecurity: %s", notes[i].text);
        }
    }
}

void ingress_name_waf(struct source *source, const char *home, const json_t *at, json_t *waf)
{
    struct kube *kube = source->kube;
    const char *reference = text_or(kube->options.waf_service, kube->options.waf_backend);
    if (reference == NULL) {
        kube_report(source, KUBE_BLOCK, at, "enable-modsecurity needs skein-waf; name it with %s",
                    kube->live ? "--waf-service or --waf-backend of skein-kube" : "--waf-backend");
        return;
    }
    const json_t *parts = kube_words(kube, reference, "/:");
    const struct service_ref service = {.at = at,
                                        .namespace_ = text_of(json_array_get(parts, 0)),
                                        .name = text_of(json_array_get(parts, 1)),
                                        .port = text_of(json_array_get(parts, 2))};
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
    const json_t *snippet = kube_annotation(source, NGINX "modsecurity-snippet");
    if (!is_on && at == NULL && snippet != NULL) { /* the ConfigMap may be unknown */
        kube_report(source, KUBE_BLOCK, snippet,
                    "modsecurity-snippet needs enable-modsecurity, as an annotation or in the "
                    "ConfigMap; if ModSecurity was off, set that annotation to false");
    }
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
    /* Without the default file, ModSecurity only detects. */
    json_t *config = kube_keep(source->kube, json_pack("{s{ss}}", "waf", "mode", "Detect"));
    if (is_global) {
        read_snippet(source, NULL, nginx_setting(source, "modsecurity-snippet"), config);
        has_core_rules |= nginx_setting_is_on(source, "enable-owasp-modsecurity-crs", false);
    }
    if (snippet != NULL || !is_global) {
        read_snippet(source, snippet, text_of(snippet), config);
    }
    if (source->blocked || json_is_true(value_at(config, "off"))) {
        return;
    }
    json_t *waf = value_at(config, "waf");
    kube_set(config, "hasCoreRules", has_core_rules ? json_true() : NULL);
    set_body_limit(source, at, config);
    report_surprises(source, at, config);
    if (text_at_is(source->policy, "backend.protocol", "Http2")) {
        kube_append(waf, "streamTypes", json_string("application/grpc"));
    }
    ingress_name_waf(source, kube_home(source, host), at, waf);
    kube_set(source->policy, "route.waf", json_incref(waf));
}
