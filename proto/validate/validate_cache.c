/*
 * Validates the fields of the response cache, and warns of limits that defeat a route's cache.
 */
#include "node/base/mem.h"
#include "proto/fault.h"
#include "proto/validate/checks.h"
#include "proto/validate/route_cache.h"
#include "proto/validate/route_tls.h"

#include <inttypes.h>
#include <string.h>
#include <strings.h>

#define CACHE_BYTES_MAX (UINT64_C(1) << 40)

enum {
    PARAMETER_BYTES_MAX = 255,
    DEFAULT_SIZE_BYTES = 256 << 20,
};

typedef void name_check(struct faults *faults, const Skein__CacheKey *key, const char *name);

/* A `*` is valid in a token, but a user who writes one expects a wildcard. */
static void check_exact(struct faults *faults, const char *name, const char *what)
{
    if (strchr(name, '*') != NULL) {
        fault_add(faults, "has a *, but this list takes no wildcards");
    } else {
        check_token(faults, NULL, name, what);
    }
}

static void check_wildcard(struct faults *faults, const char *name)
{
    const char *star = strchr(name, '*');
    if (star != NULL && star[1] != '\0') {
        fault_add(faults, "may have a * only at its end");
    }
}

static void check_header(struct faults *faults, const Skein__CacheKey *key, const char *name)
{
    (void)key;
    check_exact(faults, name, "header name");
}

static void check_cookie(struct faults *faults, const Skein__CacheKey *key, const char *name)
{
    (void)key;
    check_exact(faults, name, "cookie name");
}

static void check_ignored_cookie(struct faults *faults, const Skein__CacheKey *key,
                                 const char *name)
{
    (void)key;
    check_token(faults, NULL, name, "cookie name");
    check_wildcard(faults, name);
}

/* Names such as "filter[size]" are common, so a parameter need not be a token. */
static void check_parameter(struct faults *faults, const Skein__CacheKey *key, const char *name)
{
    (void)key;
    size_t len = 0;
    while ((unsigned char)name[len] > ' ' && strchr("&=?#%\x7f", name[len]) == NULL) {
        len++;
    }
    if (len == 0 || len > PARAMETER_BYTES_MAX || name[len] != '\0') {
        fault_add(faults,
                  "expected the decoded name of a query parameter: 1 to %d bytes without spaces "
                  "and & = ? # %%",
                  PARAMETER_BYTES_MAX);
    }
    check_wildcard(faults, name);
}

static void check_ignored_header(struct faults *faults, const Skein__CacheKey *key,
                                 const char *name)
{
    static const char *const identifying[] = {"Host", "Authorization"};
    check_exact(faults, name, "header name");
    for (size_t i = 0; i < ARRAY_LEN(identifying); i++) {
        if (strcasecmp(name, identifying[i]) == 0) {
            fault_add(faults,
                      "%s cannot be ignored, because clients could get each other's "
                      "responses",
                      identifying[i]);
        }
    }
    for (size_t i = 0; i < key->n_headers; i++) {
        if (strcasecmp(name, key->headers[i]) == 0) {
            fault_add(faults, "is also in headers[%zu], which makes it part of the key", i);
            break;
        }
    }
}

static void check_key(struct faults *faults, const Skein__CacheKey *key)
{
    const struct {
        const char *field;
        char *const *names;
        size_t count;
        name_check *check;
    } lists[] = {
        {"headers", key->headers, key->n_headers, check_header},
        {"cookies", key->cookies, key->n_cookies, check_cookie},
        {"query", key->query, key->n_query, check_parameter},
        {"ignoreQuery", key->ignore_query, key->n_ignore_query, check_parameter},
        {"ignoreCookies", key->ignore_cookies, key->n_ignore_cookies, check_ignored_cookie},
        {"ignoreHeaders", key->ignore_headers, key->n_ignore_headers, check_ignored_header},
    };
    size_t mark = faults_enter(faults, "key");
    for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
        for (size_t j = 0; j < lists[i].count; j++) {
            size_t item = faults_enter_item(faults, lists[i].field, j);
            lists[i].check(faults, key, lists[i].names[j]);
            faults_leave(faults, item);
        }
    }
    check_absent(faults, "ignoreQuery", key->n_query != 0 && key->n_ignore_query != 0,
                 "together with query");
    faults_leave(faults, mark);
}

static bool has_backend(const Skein__RouteSpec *spec)
{
    bool found = false;
    for (size_t i = 0; i < spec->n_to && !found; i++) {
        found = spec->to[i]->respond == NULL;
    }
    return found;
}

void check_route_cache(struct faults *faults, const Skein__RouteSpec *spec)
{
    const Skein__Cache *cache = spec->cache;
    if (cache == NULL) {
        return;
    }
    check_absent(faults, "cache", !has_backend(spec) || route_tls_relays(spec->tls),
                 "unless the route sends HTTP requests to Backends");
    size_t mark = faults_enter(faults, "cache");
    if (cache->default_ttl != NULL && cache->max_ttl != NULL &&
        cache->default_ttl->ms > cache->max_ttl->ms) {
        fault_field(faults, "defaultTtl", "is above maxTtl");
    }
    check_cidrs(faults, "purgeFrom", cache->purge_from, cache->n_purge_from);
    check_token(faults, "tagHeader", cache->tag_header, "header name");
    if (cache->key != NULL) {
        check_key(faults, cache->key);
    }
    faults_leave(faults, mark);
}

void check_cache_bytes(struct faults *faults, const char *field, uint64_t bytes)
{
    fault_add_range(faults, field, 0, CACHE_BYTES_MAX);
    if (bytes > CACHE_BYTES_MAX) {
        fault_field(faults, field, "%" PRIu64 " is above %" PRIu64 " (1 TiB)", bytes,
                    CACHE_BYTES_MAX);
    }
}

void check_settings_cache(struct faults *faults, const Skein__SettingsCache *cache)
{
    if (cache != NULL) {
        check_cache_bytes(faults, "cache.sizeBytes", cache->size_bytes);
        check_cache_bytes(faults, "cache.namespaceBytes", cache->namespace_bytes);
    }
}

char *route_cache_warning(const Skein__Cache *cache, const Skein__SettingsSpec *settings,
                          const Skein__NamespaceSpec *namespace_)
{
    static const Skein__SettingsCache defaults = SKEIN__SETTINGS_CACHE__INIT;
    const Skein__SettingsCache *shared =
        settings != NULL && settings->cache != NULL ? settings->cache : &defaults;
    uint64_t limit = shared->has_size_bytes ? shared->size_bytes : DEFAULT_SIZE_BYTES;
    const char *source = "cache.sizeBytes in Settings";
    if (namespace_ != NULL && namespace_->has_cache_bytes) {
        source = namespace_->cache_bytes < limit ? "cacheBytes of the Namespace" : source;
        limit = MIN(limit, namespace_->cache_bytes);
    } else if (shared->has_namespace_bytes && shared->namespace_bytes < limit) {
        source = "cache.namespaceBytes in Settings";
        limit = shared->namespace_bytes;
    }
    if (limit == 0) {
        return mem_printf("spec.cache stores nothing, because %s is 0", source);
    }
    if (cache->has_object_bytes && cache->object_bytes > limit) {
        return mem_printf("spec.cache.objectBytes is above %s (%" PRIu64
                          "), so the largest responses are not stored",
                          source, limit);
    }
    return NULL;
}
