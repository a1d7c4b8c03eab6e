/*
 * Compiles the name and the attributes of a route's sticky cookie.
 */
#include "node/proxy/sticky/sticky_cookie.h"

#include "node/base/hash.h"
#include "node/base/mem.h"

#include <stdio.h>
#include <string.h>

const char *proxy_sticky_cookie(const char *route, const struct proxy_policy *policy,
                                char storage[PROXY_COOKIE_NAME_BYTES])
{
    const Skein__Sticky *sticky =
        policy != NULL && policy->spec != NULL ? policy->spec->sticky : NULL;
    if (sticky == NULL || (sticky->has_enabled && !sticky->enabled)) {
        return NULL;
    }
    if (sticky->header != NULL) {
        return sticky->header;
    }
    /* The default is the route's own, so that two routes of a host keep separate cookies. */
    uint64_t hash[2];
    hash_sip128(UINT64_C(0x736b65696e), UINT64_C(0x636f6f6b6965), route, strlen(route), hash);
    (void)snprintf(storage, PROXY_COOKIE_NAME_BYTES, "%016llx%016llx", (unsigned long long)hash[0],
                   (unsigned long long)hash[1]);
    return sticky->cookie != NULL ? sticky->cookie : storage;
}

struct sticky *sticky_new(const char *route, const struct proxy_policy *policy)
{
    char storage[PROXY_COOKIE_NAME_BYTES];
    const char *cookie = proxy_sticky_cookie(route, policy, storage);
    if (cookie == NULL) {
        return NULL;
    }
    const Skein__Sticky *from = policy->spec->sticky;
    struct sticky *sticky = mem_new(sizeof(*sticky));
    sticky->cookie = mem_strdup(cookie);
    sticky->cookie_len = strlen(cookie);
    sticky->is_header = from->header != NULL;
    sticky->secure_by_scheme = !from->has_secure;
    char age[32] = "";
    if (from->max_age != NULL) {
        (void)snprintf(age, sizeof(age), "; Max-Age=%u", (unsigned)(from->max_age->ms / 1000));
    }
    const char *same_site = from->same_site == SKEIN__STICKY__SAME_SITE__Strict ? "Strict"
                            : from->same_site == SKEIN__STICKY__SAME_SITE__None ? "None"
                                                                                : "Lax";
    sticky->attributes =
        mem_printf("; Path=%s%s; HttpOnly; SameSite=%s%s", from->path != NULL ? from->path : "/",
                   age, same_site, from->secure ? "; Secure" : "");
    return sticky;
}

void sticky_free(struct sticky *sticky)
{
    if (sticky != NULL) {
        mem_free(sticky->cookie);
        mem_free(sticky->attributes);
        mem_free(sticky);
    }
}
