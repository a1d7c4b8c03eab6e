/*
 * The control plane's access to the response cache; see proxy_cache.h.
 */
#include "node/proxy/cache/cache_purge_call.h"
#include "node/proxy/worker/proxy_int.h"

void proxy_cache_set_size(struct proxy *proxy, const Skein__SettingsSpec *settings)
{
    const Skein__SettingsCache *spec = settings != NULL ? settings->cache : NULL;
    cache_set_size(proxy->catalog.cache,
                   spec != NULL && spec->has_size_bytes ? spec->size_bytes : CACHE_DEFAULT_BYTES,
                   spec != NULL && spec->has_namespace_bytes ? spec->namespace_bytes
                                                             : PROXY_CACHE_DEFAULT_QUOTA);
}

uint64_t proxy_cache_purge(struct proxy *proxy, const struct proxy_purge *purge)
{
    return cache_purge(proxy->catalog.cache, purge);
}

uint64_t proxy_cache_work(struct proxy *proxy)
{
    return cache_work(proxy->catalog.cache);
}

void proxy_cache_accept_purges(struct proxy *proxy, void (*wake)(void *arg), void *arg)
{
    cache_purge_calls_accept(proxy->catalog.cache, wake, arg);
}

struct proxy_purge_request *proxy_cache_take_purge(struct proxy *proxy)
{
    return cache_purge_call_take(proxy->catalog.cache);
}

void proxy_cache_end_purge(struct proxy_purge_request *request, int rc)
{
    cache_purge_call_end(request, rc);
}

void proxy_cache_disable(struct proxy *proxy)
{
    cache_disable(proxy->catalog.cache);
}

void proxy_cache_maintain(struct proxy *proxy)
{
    cache_maintain(proxy->catalog.cache);
}

void proxy_cache_set_quota(struct proxy *proxy, const char *namespace_, uint64_t bytes)
{
    cache_set_quota(proxy->catalog.cache, namespace_, bytes);
}

struct proxy_cache_usage proxy_cache_usage(struct proxy *proxy, const char *namespace_)
{
    return cache_usage(proxy->catalog.cache, namespace_);
}

void proxy_cache_describe(struct proxy *proxy, const char *namespace_, const char *host,
                          const char *target, struct buf *out)
{
    cache_describe(proxy->catalog.cache, namespace_, host, target, out);
}
