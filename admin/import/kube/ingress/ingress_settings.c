/*
 * Reads the keys of the ConfigMap of ingress-nginx. The result has these members:
 *
 *   defaults  the defaults of annotations       values   the keys that translators look up
 *   route     a part of each Route's spec       edits    header edits for each Route
 *   refusals  conditions for requests that get 403
 *   problem   why all Ingresses are denied      proxies  see ingress_proxies.c
 */
#include "admin/import/kube/ingress/ingress.h"

#include "node/base/regex.h"
#include "proto/validate/checks.h"

#include <fnmatch.h>

enum { REFUSALS_MAX = 32 };

enum setting_use {
    IGNORED,   /* harmless if harmless_keys has it */
    INHERITED, /* the default of an annotation */
    VALUE,
    SNIPPET,
    LOST_ROUTING,
    LOST_ACCESS,
};

#define TRUST_ADVICE                                                                               \
    "list the load balancers in Settings.trustedProxies of Skein; until then, address lists and "  \
    "redirects to HTTPS see the load balancer instead of the client"

/* Keys that cannot affect routing, access or what an endpoint receives, and default values. */
static const char harmless_keys[] =
    "*log* syslog-* enable-syslog worker-* max-worker-* *-hash-*-size *buffer* "
    "proxy-max-temp-file-size keep-alive* upstream-keepalive-* http2-max-* client-*-timeout "
    "proxy-protocol-header-timeout proxy-stream-* reuse-port enable-multi-accept enable-aio-write "
    "enable-serial-reloads lua-shared-dicts debug-connections server-tokens ssl-session-* "
    "ssl-dh-param ssl-ecdh-curve enable-ocsp gzip-* brotli-* use-geoip* geoip2-* nginx-status-* "
    "annotations-risk-level annotation-value-word-blocklist strict-validate-path-type "
    "allow-backend-server-header enable-vts-status disable-ipv6-dns default-type otel-* otlp-* "
    "opentelemetry-* zipkin-* jaeger-* datadog-* enable-open*=false enable-opentelemetry "
    "use-http2=true proxy-http-version=1.1 ignore-invalid-headers=true "
    "retry-non-idempotent=false disable-ipv6=false ssl-early-data=false limit-rate*=0 "
    "use-port-in-redirects=false relative-redirects forwarded-for-header=X-Forwarded-For";

/* The first pattern that matches decides. */
static const struct setting {
    const char *patterns;
    enum setting_use use;
    bool guards;        /* it can hold an access rule */
    const char *advice; /* for a key that a Route cannot express */
} known_settings[] = {
    {"whitelist-source-range allowlist-source-range denylist-source-range global-auth-*", INHERITED,
     true, NULL},
    {"ssl-redirect force-ssl-redirect proxy-body-size proxy-connect-timeout proxy-read-timeout "
     "proxy-send-timeout proxy-next-upstream* proxy-cookie-* proxy-redirect-* custom-http-errors "
     "disable-proxy-intercept-errors load-balance upstream-hash-by service-upstream",
     INHERITED, false, NULL},
    {"enable-modsecurity block-cidrs block-user-agents block-referers", VALUE, true, NULL},
    {"enable-owasp-modsecurity-crs modsecurity-snippet no-auth-locations no-tls-redirect-locations "
     "http-redirect-code limit-*-status-code enable-underscores-in-headers hsts* proxy-set-headers "
     "add-headers hide-headers global-allowed-response-headers generate-request-id "
     "proxy-add-original-uri-header use-gzip gzip-types gzip-min-length enable-brotli "
     "disable-access-log allow-snippet-annotations allow-cross-namespace-resources "
     "proxy-stream-timeout proxy-stream-responses compute-full-forwarded-for",
     VALUE, false, NULL},
    {"use-forwarded-headers enable-real-ip", VALUE, true, TRUST_ADVICE},
    {"proxy-real-ip-cidr", VALUE, false, TRUST_ADVICE},
    {"use-proxy-protocol", VALUE, true,
     "make the nodes accept the PROXY protocol with listen.proxyProtocol.trusted"},
    {"ssl-protocols", VALUE, false, "set the versions in Settings.tls of Skein"},
    {"ssl-ciphers", VALUE, false, "set the ciphers in Settings.tls of Skein"},
    {"ssl-reject-handshake", VALUE, false, "set Settings.tls.strictSni of Skein"},
    {"http-snippet server-snippet location-snippet", SNIPPET, true, NULL},
    {"http-snippet* server-snippet* location-snippet*", LOST_ACCESS, true, NULL},
    {"plugins", LOST_ACCESS, false, NULL},
    {"stream-snippet*", LOST_ROUTING, false, NULL},
    {"[0-9]*", LOST_ROUTING, false,
     " without --tcp-services-configmap or --udp-services-configmap"},
    {"*", IGNORED, false, NULL},
};

static const struct setting *find_setting(const char *key)
{
    size_t i = 0;
    while (i + 1 < ARRAY_LEN(known_settings) && !draft_is_listed(key, known_settings[i].patterns)) {
        i++;
    }
    return &known_settings[i];
}

static bool is_off(const json_t *value)
{
    return json_is_string(value) && (*text_of(value) == '\0' || text_is(text_of(value), "false"));
}

static bool has_key(const json_t *map, bool only_guards)
{
    KUBE_EACH_MEMBER(name, value, value_at(map, "data"))
    {
        const struct setting *setting = find_setting(name);
        if (only_guards ? setting->guards && !is_off(value) : setting->use != IGNORED) {
            return true;
        }
    }
    return false;
}

bool nginx_has_access_rule(const json_t *map)
{
    return has_key(map, true);
}

bool nginx_has_settings(const json_t *map)
{
    return has_key(map, false);
}

/* Returns an entry in the syntax of `map` as an expression for the whole value, or NULL. */
static const char *refusal_pattern(struct kube *kube, const char *entry)
{
    entry = kube_trim(kube, entry);
    size_t len = strlen(entry);
    if (len >= 2 && strchr("\"'", *entry) != NULL && entry[len - 1] == *entry) {
        entry++;
        len -= 2;
    }
    if (len == 0 || *entry != '~') {
        return len == 0 ? "" : kube_printf(kube, "(?i:\\Q%.*s\\E)", (int)len, entry);
    }
    size_t skip = entry[1] == '*' ? 2 : 1;
    const char *whole =
        nginx_search_pattern(kube, kube_prefix(kube, entry + skip, len - skip), skip == 2, false);
    return whole != NULL ? kube_printf(kube, "(?:%s)", whole) : NULL;
}

static void add_refusal(struct source *map, const char *key, const char *header,
                        const char *pattern, json_t *settings)
{
    struct err_info err = {0};
    struct regex *regex = regex_new(pattern, false, &err);
    if (regex == NULL || json_array_size(value_at(settings, "refusals")) >= REFUSALS_MAX) {
        kube_report(map, KUBE_BLOCK, json_object_get(value_at(map->object, "data"), key), "%s: %s",
                    key, regex == NULL ? err.text : "the lists are longer than 32 KiB");
    } else {
        kube_append(settings, "refusals",
                    json_pack("{ss ss ss}", "name", header, "type", "Regex", "value", pattern));
    }
    regex_free(regex);
}

static void read_refusals(struct source *map, const char *key, const char *header, json_t *settings)
{
    struct kube *kube = map->kube;
    const json_t *entries = kube_words(kube, nginx_setting(map, key), ",");
    const char *joined = "";
    KUBE_EACH(entry, entries)
    {
        const char *pattern = refusal_pattern(kube, text_of(entry));
        if (pattern == NULL) {
            kube_report(map, KUBE_BLOCK, json_object_get(value_at(map->object, "data"), key),
                        "%s: %s", key, "an entry is not a regular expression");
            return;
        }
        if (*joined != '\0' && strlen(joined) + strlen(pattern) >= REGEX_BYTES_MAX) {
            add_refusal(map, key, header, joined, settings);
            joined = "";
        }
        joined = kube_printf(kube, "%s%s%s", joined, *joined != '\0' && *pattern != '\0' ? "|" : "",
                             pattern);
    }
    if (*joined != '\0') {
        add_refusal(map, key, header, joined, settings);
    }
}

static void read_header_map(struct source *map, const char *key, bool in_request, json_t *settings)
{
    const json_t *at = json_object_get(value_at(map->settings, "values"), key);
    json_t *headers = at != NULL ? nginx_header_map(map, key, at, KUBE_ERROR) : NULL;
    KUBE_EACH_MEMBER(name, value, headers)
    {
        struct nginx_edit edit = {
            .name = name, .value = text_of(value), .in_request = in_request, .always = !in_request};
        if (!nginx_add_edit(map, settings, edit)) {
            kube_report(map, KUBE_ERROR, at, "%s: %s cannot be translated", key, name);
            edit.value = ""; /* the endpoint must not take a client's copy for it */
            (void)(in_request && nginx_add_edit(map, settings, edit));
        }
    }
}

static void read_headers(struct source *map, json_t *settings)
{
    const json_t *names = kube_words(map->kube, nginx_setting(map, "hide-headers"), ", ");
    KUBE_EACH(name, names)
    {
        (void)nginx_add_edit(map, settings,
                             (struct nginx_edit){.name = text_of(name), .value = ""});
    }
    read_header_map(map, "proxy-set-headers", true, settings);
    read_header_map(map, "add-headers", false, settings);
}

static void read_compression(struct source *map, json_t *settings)
{
    json_t *compression = kube_keep(map->kube, json_object());
    if (nginx_setting_is_on(map, "enable-brotli", false)) {
        kube_append(compression, "algorithms", json_string("Brotli"));
    }
    if (nginx_setting_is_on(map, "use-gzip", false)) {
        kube_append(compression, "algorithms", json_string("Gzip"));
    }
    if (json_object_size(compression) == 0) {
        return;
    }
    uint64_t bytes = 0;
    bool given = count_parse(nginx_setting(map, "gzip-min-length"), &bytes) && bytes <= INT32_MAX;
    kube_set(compression, "minBytes", json_integer(given ? (json_int_t)bytes : 256));
    const char *types = nginx_setting(map, "gzip-types");
    if (strchr(types, '/') != NULL) {
        kube_set(compression, "mimeTypes",
                 kube_split(kube_printf(map->kube, "text/html %s", types), " \t\r\n"));
    }
    json_t *trial = kube_keep(
        map->kube, json_pack("{ss s{} sO}", "host", "*", "respond", "compression", compression));
    if (kube_try(map, "Route", "gzip", trial)) {
        kube_set(settings, "route.compression", json_incref(compression));
    }
}

static void read_setting(struct source *map, const char *key, json_t *value, json_t *settings)
{
    const struct setting *setting = find_setting(key);
    const char *name = text_is(key, "allowlist-source-range") ? "whitelist-source-range" : key;
    json_t *known = kube_child(settings, setting->use == INHERITED ? "defaults" : "values");
    const json_t *earlier = json_object_get(known, name);
    if (json_is_string(value) && *text_of(value) == '\0' && fnmatch("no-*", key, 0) != 0) {
        return;
    }
    if (map->kube->live && nginx_is_proxy_key(key)) {
        (void)json_object_set(known, name, value);
        (void)json_object_set(value_at(map->settings, "values"), name, value);
    } else if (setting->use == IGNORED) {
        bool is_ignored = map->kube->live || kube_is_listed(harmless_keys, key, text_of(value));
        kube_report(map, is_ignored ? KUBE_NOTE : KUBE_BLOCK, value, "%s %s", key,
                    is_ignored ? "is ignored" : "cannot be translated");
    } else if (setting->use >= LOST_ROUTING || !json_is_string(value)) {
        kube_report(map, setting->use == LOST_ROUTING ? KUBE_ERROR : KUBE_BLOCK, value,
                    "%s cannot be translated%s", key,
                    setting->use == LOST_ROUTING ? text_or(setting->advice, "") : "");
    } else if (setting->use == SNIPPET) {
        (void)nginx_read_snippet(map, key, value, settings);
    } else if (earlier != NULL && !json_equal(earlier, value)) {
        kube_report(map, KUBE_BLOCK, value, "%s has two values%s", key,
                    map->kube->live ? "" : "; import each controller's objects separately");
    } else {
        if (setting->advice != NULL && !is_off(value)) {
            bool is_met = kube_is_listed("proxy-real-ip-cidr ssl-ciphers "
                                         "ssl-protocols=TLSv1.2?TLSv1.3",
                                         key, text_of(value));
            kube_report(map, is_met ? KUBE_NOTE : KUBE_CHANGED, value, "%s: %s", key,
                        setting->advice);
        } else if (!map->kube->live) {
            kube_report(map, KUBE_NOTE, value, "%s applies to the Ingresses of this import", key);
        }
        (void)json_object_set(known, name, value);
        if (setting->use == VALUE) {
            (void)json_object_set(value_at(map->settings, "values"), name, value);
        }
    }
}

void nginx_read_settings(struct source *map, json_t *settings)
{
    json_t *data = value_at(map->object, "data");
    map->settings = kube_keep(map->kube, json_pack("{s{}}", "values")); /* of this map alone */
    if (data != NULL && !json_is_object(data)) {
        kube_report(map, KUBE_BLOCK, data, "data must be a mapping");
    }
    KUBE_EACH_MEMBER(name, value, data)
    {
        read_setting(map, name, value, settings);
    }
    read_refusals(map, "block-user-agents", "User-Agent", settings);
    read_refusals(map, "block-referers", "Referer", settings);
    read_headers(map, settings);
    read_compression(map, settings);
    if (map->kube->live) {
        nginx_read_proxies(map, settings);
    }
    kube_set(settings, "buffering", json_incref(value_at(data, "proxy-buffering")));
    if (nginx_setting_is_on(map, "disable-access-log", false)) {
        kube_set(settings, "route.accessLog", json_false());
    }
    if (map->blocked) {
        kube_set(settings, "problem",
                 json_sprintf("ConfigMap %s/%s has an access rule that cannot be translated; see "
                              "its Events",
                              map->namespace_, map->name));
    }
}
