/*
 * Translates the key, lifetimes, stale responses and lock of nginx's cache.
 */
#include "admin/import/nginx/syntax.h"

#include "admin/import/nginx/config.h"
#include "proto/validate/checks.h"

#include <strings.h>

enum { KEY_HEADERS_MAX = 32, LIFETIME_MAX_S = 365 * 86400, LOCK_MAX_MS = 300000 };

#define USUAL_STATUSES "200 203 204 300 301 302 303 307 308 404 410"
/* One client can cause these for all others, so "any" does not cover them. */
#define FAILURES "400 403 405 414 451 500 501 502 503 504"

#define REPORT(cache, at, ...)                                                                     \
    (cache)->note((cache)->ctx, IMPORT_APPROXIMATION, at, draft_printf((cache)->draft, __VA_ARGS__))

struct list nginx_cache_settings(const struct nginx_cache *cache, const char *name)
{
    for (size_t i = 0; i < cache->blocks.count; i++) {
        const struct list *list = draft_find(cache->blocks.items[i], name);
        if (list != NULL) {
            (void)draft_spend(cache->draft, 8 * list->count);
            return *list;
        }
    }
    return (struct list){0};
}

const struct nginx_directive *nginx_cache_setting(const struct nginx_cache *cache, const char *name)
{
    struct list list = nginx_cache_settings(cache, name);
    return list.count > 0 ? list.items[list.count - 1] : NULL;
}

/* Returns the directive of this name that has the argument, in any case, or NULL. */
static const struct nginx_directive *find_argument(const struct nginx_cache *cache,
                                                   const char *name, const char *argument)
{
    struct list list = nginx_cache_settings(cache, name);
    for (size_t i = 0; i < list.count; i++) {
        const struct nginx_directive *at = list.items[i];
        for (size_t j = 1; j < at->words.count; j++) {
            if (strcasecmp(WORD(at, j), argument) == 0) {
                return at;
            }
        }
    }
    return NULL;
}

bool nginx_cache_omit(const struct nginx_cache *cache, const struct nginx_directive *at,
                      const char *cause)
{
    cache->note(cache->ctx, IMPORT_CACHE, at,
                draft_printf(cache->draft, "the route has no cache: %s", cause));
    return false;
}

static bool add_key_header(struct nginx_cache *cache, const char *name)
{
    if (cache->key_headers == NULL) {
        cache->key_headers = draft_keep(cache->draft, json_array());
    }
    for (size_t i = 0; i < json_array_size(cache->key_headers); i++) {
        if (same(text_of(json_array_get(cache->key_headers, i)), name)) {
            return true;
        }
    }
    struct faults faults;
    faults_init(&faults);
    check_token(&faults, "name", name, "header name");
    bool is_valid = !faults_any(&faults) && json_array_size(cache->key_headers) < KEY_HEADERS_MAX;
    faults_deinit(&faults);
    return is_valid && json_array_append_new(cache->key_headers, json_string(name)) == 0;
}

bool nginx_cache_add_to_key(struct nginx_cache *cache, const char *variable)
{
    bool is_query = among(variable, "%{request.target} %{query} $is_args$args $request");
    cache->key_has_query |= is_query;
    if (is_query || after(variable, "%{request.query.") != NULL ||
        among(variable, "%{host} %{request.header.host} %{scheme} %{listener.port} %{method} "
                        "%{path} $uri $is_args $proxy_host $proxy_port $slice_range")) {
        return true;
    }
    /* key.cookies needs the exact name, whereas $cookie_sid also reads a cookie named SID. */
    if (after(variable, "%{request.cookie.") != NULL) {
        cache->key_has_cookie = true;
        return add_key_header(cache, "cookie");
    }
    const char *name = after(variable, "%{request.header.");
    return name != NULL && add_key_header(cache, draft_printf(cache->draft, "%.*s",
                                                              (int)strcspn(name, ":}"), name));
}

static long long seconds_of(const char *time)
{
    return MIN(MAX(ngx_milliseconds(time), 0) / 1000, (long long)LIFETIME_MAX_S);
}

/* The first proxy_cache_valid that covers the status decides. */
static long long valid_seconds(const struct nginx_cache *cache, const char *status)
{
    struct list rules = nginx_cache_settings(cache, "proxy_cache_valid");
    for (size_t i = 0; i < rules.count; i++) {
        const struct nginx_directive *at = rules.items[i];
        bool is_named = at->words.count == 2 && among(status, "200 301 302");
        bool is_any = false;
        for (size_t j = 1; j + 1 < at->words.count; j++) {
            is_named |= same(WORD(at, j), status);
            is_any |= same(WORD(at, j), "any");
        }
        if (is_named || is_any) {
            return is_named || !among(status, FAILURES) ? seconds_of(LAST_WORD(at)) : 0;
        }
    }
    return 0;
}

/* A route has one default lifetime, so it stores the statuses that nginx keeps at least as long. */
static void put_statuses(const struct nginx_cache *cache, json_t *spec, long long lifetime)
{
    const char *stored = "";
    for (char *rest = draft_printf(cache->draft, USUAL_STATUSES " " FAILURES); rest != NULL;) {
        const char *status = strsep(&rest, " ");
        if (valid_seconds(cache, status) >= lifetime) {
            (void)json_array_append_new(draft_array(spec, "statuses"),
                                        json_integer(draft_number(status)));
            stored = draft_printf(cache->draft, "%s %s", stored, status);
        }
    }
    REPORT(cache, nginx_cache_setting(cache, "proxy_cache_valid"),
           "Skein stores only these statuses:%s", stored);
}

static bool put_lifetimes(const struct nginx_cache *cache, json_t *spec)
{
    long long lifetime = valid_seconds(cache, "200");
    const struct nginx_directive *valid = nginx_cache_setting(cache, "proxy_cache_valid");
    const struct nginx_directive *ignores =
        find_argument(cache, "proxy_ignore_headers", "Cache-Control");
    ignores = ignores != NULL ? ignores : find_argument(cache, "proxy_ignore_headers", "Expires");
    if (ignores != NULL && lifetime == 0) {
        return nginx_cache_omit(cache, ignores,
                                "Skein cannot ignore a response's lifetime, and no "
                                "proxy_cache_valid for status 200 limits it");
    }
    if (ignores != NULL) {
        put(spec, "maxTtl", json_sprintf("%llds", lifetime));
        REPORT(cache, ignores,
               "Skein obeys Cache-Control and Expires, up to a lifetime of %llds; responses that "
               "forbid caching reach the endpoint",
               lifetime);
    }
    put(spec, "defaultTtl", json_sprintf("%llds", lifetime));
    if (lifetime > 0) {
        put_statuses(cache, spec, lifetime);
    } else if (valid != NULL) {
        REPORT(cache, valid, "proxy_cache_valid is left out, because status 200 has no time");
    }
    return true;
}

static const struct nginx_directive *find_zone(const struct nginx_cache *cache, const char *zone)
{
    struct list paths = nginx_cache_settings(cache, "proxy_cache_path");
    for (size_t i = 0; i < paths.count; i++) {
        const char *keys = ngx_option(paths.items[i], "keys_zone=");
        const char *rest = keys != NULL ? after(keys, zone) : NULL;
        if (rest != NULL && *rest == ':') {
            return paths.items[i];
        }
    }
    return NULL;
}

/* `inactive` is how long nginx keeps a response that is not requested. */
static void put_stale(const struct nginx_cache *cache, json_t *spec, long long inactive)
{
    static const char *const errors[] = {"http_500", "http_502", "http_503", "http_504"};
    const char *name = "proxy_cache_use_stale";
    const struct nginx_directive *at = nginx_cache_setting(cache, name);
    bool is_on = at != NULL && find_argument(cache, name, "off") == NULL;
    bool on_status = false;
    for (size_t i = 0; is_on && i < ARRAY_LEN(errors); i++) {
        on_status |= find_argument(cache, name, errors[i]) != NULL;
    }
    if (on_status) {
        put(spec, "staleIfError", json_sprintf("%llds", inactive));
        REPORT(cache, at,
               "a response is used for up to %llds after it expires, if the endpoint fails or "
               "sends 500, 502, 503 or 504",
               inactive);
    } else if (is_on && (find_argument(cache, name, "error") != NULL ||
                         find_argument(cache, name, "timeout") != NULL)) {
        REPORT(cache, at,
               "a response is used for up to 1m after it expires, if no endpoint responds; see "
               "cache.staleIfError");
    } else {
        put(spec, "staleIfError", json_string("0s"));
    }
    if (!is_on || find_argument(cache, name, "updating") == NULL) {
        return;
    }
    if (find_argument(cache, "proxy_cache_background_update", "on") != NULL) {
        put(spec, "staleWhileRevalidate", json_sprintf("%llds", inactive));
    } else {
        REPORT(cache, at,
               "updating is left out: Skein would also send the stale response to the request "
               "that starts the update; see cache.staleWhileRevalidate");
    }
}

static void put_lock(const struct nginx_cache *cache, json_t *spec)
{
    const struct nginx_directive *at = nginx_cache_setting(cache, "proxy_cache_lock_timeout");
    long long ms = MIN(ngx_milliseconds(at != NULL ? WORD(at, 1) : "5s"), (long long)LOCK_MAX_MS);
    bool waits = ms > 0 && find_argument(cache, "proxy_cache_lock", "on") != NULL;
    put(spec, "lockTimeout", waits ? ngx_duration(ms) : json_string("0s"));
}

static void report_differences(const struct nginx_cache *cache)
{
    /* A directive, the argument that it must have or NULL, and the note. */
    static const char *const rows[][3] = {
        {"proxy_cache", NULL,
         "Skein takes no lifetime from X-Accel-Expires, stores bodies of up to 16 MiB, and shares "
         "a response to an authenticated request only if it has public or s-maxage"},
        {"proxy_cache", NULL,
         "Skein also obeys CDN-Cache-Control and Surrogate-Control, even against no-store; check "
         "what the endpoints send for a CDN"},
        {"proxy_ignore_headers", "Set-Cookie",
         "Skein never stores a response with Set-Cookie, even if the route hides that header"},
        {"proxy_ignore_headers", "Vary", "Skein keeps the variants that Vary names apart"},
        {"proxy_ignore_headers", "X-Accel-Expires",
         "Skein stores no response whose X-Accel-Expires is 0 or in the past"},
        {"proxy_ignore_headers", "X-Accel-Buffering",
         "Skein stores no response with X-Accel-Buffering: no"},
        {"proxy_cache_methods", "POST", "Skein caches only GET and HEAD"},
        {"proxy_cache_bypass", NULL,
         "a request that bypasses the cache does not renew the stored response; use skeinctl "
         "purge"},
        {"proxy_no_cache", NULL, "a request whose response is not stored also gets no stored one"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        const struct nginx_directive *at = rows[i][1] != NULL
                                               ? find_argument(cache, rows[i][0], rows[i][1])
                                               : nginx_cache_setting(cache, rows[i][0]);
        if (at != NULL) {
            REPORT(cache, at, "%s", rows[i][2]);
        }
    }
    const struct nginx_directive *at = nginx_cache_setting(cache, "proxy_cache_min_uses");
    if (draft_number(WORD(at, 1)) > 1) {
        REPORT(cache, at, "proxy_cache_min_uses is left out: Skein stores the first response");
    }
    at = nginx_cache_setting(cache, "slice");
    if (ngx_bytes(WORD(at, 1)) > 0) {
        REPORT(cache, at, "slice is left out: Skein stores whole bodies, up to cache.objectBytes");
    }
    at = nginx_cache_setting(cache, "proxy_cache_key");
    if (at != NULL && !cache->key_has_query) {
        REPORT(cache, at,
               "Skein's key has the whole query; cache.key.query and ignoreQuery shorten it, but "
               "also remove the parameters from the request");
    }
    if (cache->key_has_cookie) {
        REPORT(cache, at,
               "the key has the whole Cookie header, because nginx ignores the case of a cookie's "
               "name; for more hits, put the exact name into cache.key.cookies instead");
    }
}

/* nginx shares a response whatever cookies its request has, unless its key names them. */
static json_t *key_of(const struct nginx_cache *cache)
{
    json_t *key = json_pack("{sO*}", "headers", cache->key_headers);
    for (size_t i = 0; i < json_array_size(cache->key_headers); i++) {
        if (strcasecmp(text_of(json_array_get(cache->key_headers, i)), "cookie") == 0) {
            return key;
        }
    }
    put(key, "ignoreHeaders", json_pack("[s]", "Cookie"));
    return key;
}

json_t *nginx_cache_spec(const struct nginx_cache *cache, const char *zone)
{
    json_t *spec = draft_keep(cache->draft, json_object());
    const struct nginx_directive *path = find_zone(cache, zone);
    if (path == NULL) { /* the missing http block can also have a key and conditions */
        (void)nginx_cache_omit(
            cache, nginx_cache_setting(cache, "proxy_cache"),
            draft_printf(cache->draft, "the proxy_cache_path of zone %s is missing; import it too",
                         zone));
    }
    if (path == NULL || !put_lifetimes(cache, spec)) {
        return NULL;
    }
    const char *size = ngx_option(path, "max_size=");
    const char *inactive = ngx_option(path, "inactive=");
    REPORT(cache, path,
           "the disk space of zone %s (%s) is left out: each node caches in memory, 256 MiB "
           "unless Settings has cache.sizeBytes",
           zone, size != NULL ? size : "unlimited");
    put(spec, "key", key_of(cache));
    long long unused = seconds_of(inactive != NULL ? inactive : "10m");
    if (inactive != NULL || valid_seconds(cache, "200") > unused) {
        REPORT(cache, path,
               "inactive: Skein serves a response until it expires, even if no client has asked "
               "for it for %llds; cache.maxTtl shortens that",
               unused);
    }
    put_stale(cache, spec, unused);
    put_lock(cache, spec);
    put(spec, "requestDirectives", json_false());
    report_differences(cache);
    return spec;
}
