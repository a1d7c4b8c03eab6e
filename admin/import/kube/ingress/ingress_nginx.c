/*
 * The ingress-nginx annotations and defaults that apply to every path of an Ingress.
 */
#include "admin/import/kube/ingress/ingress.h"

#include <fnmatch.h>

static const struct annotation_rule route_rules[] = {
    {NGINX "proxy-body-size", AS_SIZE, "limits.bodyBytes"},
    {NGINX "proxy-connect-timeout", AS_SECONDS, "timeouts.connect"},
    {NGINX "whitelist-source-range", AS_ADDRESSES, "allowFrom"},
    {NGINX "allowlist-source-range", AS_ADDRESSES, "allowFrom"},
    {NGINX "denylist-source-range", AS_ADDRESSES, "denyFrom"},
    {NGINX "limit-connections", AS_LIMIT, "rateLimit.connections"},
    {0},
};
static const struct annotation_rule rate_rules[] = {
    {NGINX "limit-rps", AS_LIMIT, "1s"},
    {NGINX "limit-rpm", AS_LIMIT, "1m"},
    {NGINX "limit-burst-multiplier", AS_LIMIT, "multiplier"},
    {NGINX "limit-whitelist", AS_ADDRESSES, "exempt"},
    {NGINX "limit-allowlist", AS_ADDRESSES, "exempt"},
    {0},
};
static const struct annotation_rule cors_rules[] = {
    {NGINX "cors-allow-origin", AS_LIST, "allowOrigins"},
    {NGINX "cors-allow-methods", AS_LIST, "allowMethods"},
    {NGINX "cors-allow-headers", AS_LIST, "allowHeaders"},
    {NGINX "cors-expose-headers", AS_LIST, "exposeHeaders"},
    {NGINX "cors-max-age", AS_SECONDS, "maxAge"},
    {0},
};
static const struct annotation_rule cookie_rules[] = {
    {NGINX "session-cookie-name", AS_TEXT, "sticky.cookie"},
    {NGINX "session-cookie-path", AS_TEXT, "sticky.path"},
    {NGINX "session-cookie-samesite", AS_TEXT, "sticky.sameSite"},
    {NGINX "session-cookie-secure", AS_TEXT, "sticky.secure"},
    {NGINX "session-cookie-expires", AS_SECONDS, "sticky.maxAge"},
    {NGINX "session-cookie-max-age", AS_SECONDS, "sticky.maxAge"},
    {0},
};

static void add_timeouts(struct source *source, json_t *route)
{
    json_t *given = kube_keep(source->kube, json_object());
    kube_map_annotation(source, NGINX "proxy-read-timeout", AS_SECONDS, given, "read");
    kube_map_annotation(source, NGINX "proxy-send-timeout", AS_SECONDS, given, "send");
    const char *read = text_or(text_at(given, "read"), text_at(route, "timeouts.server"));
    const char *send = text_or(text_at(given, "send"), read);
    const char *longer = kube_milliseconds(send) > kube_milliseconds(read) ? send : read;
    if (!text_is(read, send)) {
        kube_report(source, KUBE_NOTE, kube_annotation(source, NGINX "proxy-send-timeout"),
                    "one timeout of %s covers reading and sending", longer);
    }
    kube_set_text(route, "timeouts.tunnel", longer);
    kube_set_text(route, "timeouts.server", longer);
}

/* nginx has one zone for each limit of an Ingress, whatever the host and path. */
static void share_limit(const struct source *source, const char *status_key, json_t *limit)
{
    kube_set_text(limit, "status", text_or(nginx_setting(source, status_key), "503"));
    kube_set_text(limit, "group", kube_stable_name(source->kube, source->name, source->id));
}

static void add_rate_limits(struct source *source, json_t *route)
{
    static const char *const windows[] = {"1s", "1m"};
    json_t *given = kube_keep(source->kube, json_pack("{si}", "multiplier", 5));
    kube_map_annotations(source, rate_rules, given);
    json_int_t multiplier = integer_at(given, "multiplier");
    for (size_t i = 0; i < ARRAY_LEN(windows); i++) {
        json_int_t requests = integer_at(given, windows[i]);
        if (requests == 0) {
            continue;
        }
        json_t *limit =
            json_pack("{sI ss sI sO*}", "requests", requests, "window", windows[i], "burst",
                      MIN(requests * multiplier + 1, (json_int_t)KUBE_LIMIT_MAX), "exempt",
                      value_at(given, "exempt"));
        share_limit(source, "limit-req-status-code", limit);
        if (value_at(route, "rateLimit") == NULL) {
            kube_set(route, "rateLimit", limit);
        } else {
            kube_append(route, "rateLimits", limit);
        }
    }
    if (value_at(route, "rateLimit.connections") != NULL) {
        share_limit(source, "limit-conn-status-code", value_at(route, "rateLimit"));
        kube_set(route, "rateLimit.exempt", json_incref(value_at(given, "exempt")));
    }
}

static void add_retry_condition(struct source *source, const json_t *at, const char *word,
                                json_t *retries)
{
    bool is_status = fnmatch("http_[45][0-9][0-9]", word, 0) == 0;
    const char *conditions = text_is(word, "error")     ? "ConnectFailure Reset"
                             : text_is(word, "timeout") ? "ConnectFailure Timeout"
                             : is_status                ? "Status"
                                                        : "";
    const json_t *list = kube_words(source->kube, conditions, " ");
    KUBE_EACH(condition, list)
    {
        if (!kube_contains(value_at(retries, "on"), text_of(condition))) {
            kube_append(retries, "on", json_incref(condition));
        }
    }
    if (is_status && !kube_contains(value_at(retries, "statuses"), word + strlen("http_"))) {
        kube_append(retries, "statuses", json_string(word + strlen("http_")));
    } else if (*conditions == '\0' && !text_is(word, "off")) {
        kube_report(source, text_is(word, "invalid_header") ? KUBE_NOTE : KUBE_CHANGED, at,
                    "proxy-next-upstream: %s is ignored", word);
    }
}

static void add_retries(struct source *source, json_t *route)
{
    enum { ATTEMPTS_MAX = 8 };
    const json_t *when = kube_annotation(source, NGINX "proxy-next-upstream");
    const json_t *tries = kube_annotation(source, NGINX "proxy-next-upstream-tries");
    const json_t *timeout = kube_annotation(source, NGINX "proxy-next-upstream-timeout");
    if (timeout != NULL && !text_is(text_of(timeout), "0")) {
        kube_report(source, KUBE_NOTE, timeout,
                    "proxy-next-upstream-timeout is ignored: only the number of tries is limited");
    }
    if (when == NULL && tries == NULL) {
        return;
    }
    json_t *retries = kube_child(route, "retries");
    const json_t *words =
        kube_words(source->kube, text_or(text_of(when), "error timeout"), " \t\r\n");
    KUBE_EACH(word, words)
    {
        add_retry_condition(source, when, text_of(word), retries);
    }
    uint64_t count = 0;
    count = count_parse(text_of(tries), &count) ? count : 3;
    count = count == 0 ? ATTEMPTS_MAX : MIN(count - 1, (uint64_t)ATTEMPTS_MAX);
    bool is_off = kube_contains(words, "off") || value_at(retries, "on") == NULL;
    kube_set(retries, "attempts", json_integer(is_off ? 0 : (json_int_t)count));
}

static void add_cors(struct source *source, json_t *route)
{
    json_t *cors = kube_defaults(source->kube, "Ingress cors");
    kube_set(route, "cors", json_incref(cors));
    kube_map_annotations(source, cors_rules, cors);
    if (kube_milliseconds(text_at(cors, "maxAge")) > kube_milliseconds("1d")) {
        kube_report(source, KUBE_NOTE, kube_annotation(source, NGINX "cors-max-age"),
                    "cors-max-age is reduced to one day, the most that browsers accept");
        kube_set_text(cors, "maxAge", "1d");
    }
    bool credentials = kube_flag(source, NGINX "cors-allow-credentials", true);
    if (credentials && kube_contains(value_at(cors, "allowOrigins"), "*")) {
        kube_report(source, KUBE_NOTE, kube_annotation(source, NGINX "enable-cors"),
                    "CORS credentials are left out: browsers refuse them with the origin *");
        credentials = false;
    }
    kube_set(cors, "allowCredentials", json_boolean(credentials));
}

static void add_hash(struct source *source, const json_t *value, json_t *backend)
{
    static const char *const keys[][2] = {
        {"remote_addr binary_remote_addr realip_remote_addr", "ClientAddress"},
        {"request_uri uri", "Path"},
        {"host", "Host"},
        {"http_?*", "Header"},
        {"cookie_?*", "Cookie"},
        {"arg_?*", "Query"},
    };
    /* Literal text around one variable does not change which requests belong together. */
    const char *rest = strchr(text_of(value), '$');
    const char *name = rest != NULL ? nginx_read_variable(source->kube, &rest) : "";
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        if (rest != NULL && strchr(rest, '$') == NULL && draft_is_listed(name, keys[i][0])) {
            kube_set_text(backend, "balance", "Hash");
            kube_set_text(backend, "hash.on", keys[i][1]);
            if (strchr(keys[i][0], '*') != NULL) {
                kube_set_text(backend, "hash.name",
                              text_or(nginx_header_of(source->kube, name), strchr(name, '_') + 1));
            }
            return;
        }
    }
    kube_report(source, KUBE_ERROR, value, "upstream-hash-by %s cannot be translated",
                text_of(value));
}

static void add_balance(struct source *source, json_t *backend)
{
    const json_t *hash = kube_annotation(source, NGINX "upstream-hash-by");
    const json_t *value = kube_annotation(source, NGINX "load-balance");
    const char *name = text_or(text_of(value), "round_robin");
    kube_set_text(backend, "balance", text_is(name, "ewma") ? "Random" : "");
    if (hash != NULL) {
        add_hash(source, hash, backend);
    } else if (!text_is(name, "round_robin")) {
        kube_report(source, KUBE_NOTE, value, "load-balance %s: %s", name,
                    text_is(name, "ewma") ? "of two random endpoints, the less busy one is chosen"
                                          : "as in ingress-nginx, round robin is used");
    }
}

/* Returns false if the snippet may hold an access rule that is lost. */
static bool add_snippet(struct source *source, const char *name)
{
    const json_t *snippet = kube_annotation(source, kube_printf(source->kube, NGINX "%s", name));
    json_t *policy = source->policy;
    if (snippet != NULL && !nginx_setting_is_on(source, "allow-snippet-annotations", true)) {
        kube_report(source, KUBE_NOTE, snippet, "%s is ignored: allow-snippet-annotations is false",
                    name);
        source->policy = kube_keep(source->kube, json_deep_copy(policy));
    }
    bool translated = nginx_read_snippet(source, name, snippet, source->policy);
    source->policy = policy;
    return translated;
}

/* Records in "server" the headers that the other Ingresses of the host inherit. */
static void add_server_snippet(struct source *source)
{
    json_t *policy = source->policy;
    size_t first = json_array_size(value_at(policy, "edits"));
    kube_set(policy, "blocksHost", json_boolean(!add_snippet(source, "server-snippet")));
    if (kube_annotation(source, NGINX "server-snippet") == NULL) {
        return;
    }
    json_t *server = kube_child(policy, "server");
    const json_t *edits = value_at(policy, "edits");
    for (size_t i = first; i < json_array_size(edits); i++) {
        kube_append(server, "edits", json_incref(json_array_get(edits, i)));
    }
    kube_set(server, "cacheLines", json_incref(value_at(policy, "cacheLines.server-snippet")));
    kube_set(server, "expires", json_incref(value_at(policy, "expires")));
    kube_set(server, "hsts", json_incref(value_at(policy, "route.hsts")));
}

/* No annotation overrides block-cidrs. */
static void add_blocked_networks(struct source *source, json_t *route)
{
    const char *text = nginx_setting(source, "block-cidrs");
    if (*text != '\0') {
        json_t *networks = kube_networks(text, false);
        (void)json_array_extend(networks, value_at(route, "denyFrom"));
        kube_set(route, "denyFrom", networks);
    }
}

static void add_protocol(struct source *source, json_t *backend)
{
    const json_t *value = kube_annotation(source, NGINX "backend-protocol");
    const char *name = text_or(kube_trim(source->kube, text_of(value)), "HTTP");
    bool grpc = keyword_matches(name, "GRPC") || keyword_matches(name, "GRPCS");
    if (grpc) {
        kube_set_text(backend, "protocol", "Http2");
    }
    if (keyword_matches(name, "HTTPS") || keyword_matches(name, "GRPCS")) {
        kube_set_text(backend, "tls.verify", "Skip"); /* the default of ingress-nginx */
    } else if (kube_is_listed("FCGI AJP AUTO_HTTP", name, "")) {
        kube_report(source, KUBE_BLOCK, value, "backend-protocol %s is not supported", name);
    } else if (!grpc && !keyword_matches(name, "HTTP")) {
        kube_report(source, KUBE_NOTE, value,
                    "backend-protocol %s is unknown; as in ingress-nginx, HTTP is used", name);
    }
}

void nginx_read_policy(struct source *source)
{
    json_t *route = kube_defaults(source->kube, "Ingress");
    json_t *backend = kube_defaults(source->kube, "Ingress backend");
    kube_set(source->policy, "route", json_incref(route));
    kube_set(source->policy, "backend", json_incref(backend));
    (void)json_object_update_new(route, json_deep_copy(value_at(source->settings, "route")));
    nginx_add_template_headers(source, route);
    /* An Ingress of Skein's own class has no ConfigMap that could turn this off. */
    if ((!source->kube->live || source->settings != NULL) &&
        value_at(route, "dropUnusualHeaders") == NULL &&
        !nginx_setting_is_on(source, "enable-underscores-in-headers", false)) {
        kube_set(route, "dropUnusualHeaders", json_true());
    }
    kube_map_annotations(source, route_rules, route);
    add_blocked_networks(source, route);
    add_timeouts(source, route);
    add_rate_limits(source, route);
    add_retries(source, route);
    if (kube_flag(source, NGINX "enable-cors", false)) {
        add_cors(source, route);
    }
    if (text_is(text_of(kube_annotation(source, NGINX "affinity")), "cookie")) {
        kube_set(route, "sticky", json_incref(kube_defaults(source->kube, "Ingress sticky")));
        kube_map_annotations(source, cookie_rules, route);
    }
    if (text_is(text_of(json_object_get(source->unread, NGINX "proxy-request-buffering")), "on") &&
        kube_nodes_support(source->kube, CAPABILITY_BUFFERING)) {
        (void)kube_annotation(source, NGINX "proxy-request-buffering");
        kube_set(route, "bufferChunkedRequests", json_true());
    }
    if (!kube_flag(source, NGINX "enable-access-log", true)) {
        kube_set(route, "accessLog", json_false());
    }
    if (!kube_flag(source, NGINX "enable-opentelemetry", true)) {
        kube_set(route, "tracing", json_false());
    } else if (kube_annotation(source, NGINX "enable-opentelemetry") != NULL) {
        kube_report(source, KUBE_NOTE, kube_annotation(source, NGINX "enable-opentelemetry"),
                    "enable-opentelemetry takes effect if Skein has Settings.tracing");
    }
    const json_t *prefix = kube_annotation(source, NGINX "x-forwarded-prefix");
    struct nginx_edit edit = {
        .name = "X-Forwarded-Prefix", .value = text_of(prefix), .in_request = true};
    if (prefix != NULL && !nginx_add_edit(source, source->policy, edit)) {
        kube_report(source, KUBE_ERROR, prefix,
                    "x-forwarded-prefix: its variables cannot be translated");
    }
    add_balance(source, backend);
    add_protocol(source, backend);
    nginx_read_rewrites(source);
    add_server_snippet(source);
    (void)add_snippet(source, "configuration-snippet");
    nginx_add_custom_headers(source);
}
