/*
 * Reports the usage of this node's response cache, and what it has for one URL.
 */
#include "node/control/purge/purge_ops.h"

#include "admin/server/problem.h"
#include "node/control/cluster/rpc_json.h"
#include "node/proxy/cache/proxy_cache.h"

enum { TEXT_MAX = 1024 };

void cache_usage_report(struct proxy *proxy, const json_t *params, json_t *response)
{
    const char *namespace_ = text_at(params, "namespace");
    /* The cache keeps no figures for a route or a Backend. */
    if (proxy == NULL || text_at(params, "route")[0] != '\0' ||
        text_at(params, "backend")[0] != '\0') {
        return;
    }
    struct proxy_cache_usage usage =
        proxy_cache_usage(proxy, namespace_[0] != '\0' ? namespace_ : NULL);
    (void)json_object_set_new(response, "cache",
                              json_pack("{s:I,s:I,s:I,s:I}", "cacheBytes", (json_int_t)usage.bytes,
                                        "cacheLimitBytes", (json_int_t)usage.limit_bytes,
                                        "cacheResponses", (json_int_t)usage.responses,
                                        "cacheEvictions", (json_int_t)usage.evictions));
}

json_t *cache_url_report(struct proxy *proxy, const json_t *params)
{
    struct buf text;
    buf_init(&text, TEXT_MAX);
    if (proxy != NULL) {
        proxy_cache_describe(proxy, text_at(params, "namespace"), text_at(params, "host"),
                             text_at(params, "target"), &text);
    }
    json_t *report = json_pack("{s:o}", "text",
                               problem_string(text.len != 0 ? text.data : "the cache is empty"));
    buf_deinit(&text);
    return report;
}
