/*
 * Route cache.purgeFrom: turns a PURGE request into a purge on all nodes.
 */
#include "node/base/log.h"
#include "node/proxy/api/proxy_explain.h"
#include "node/proxy/cache/cache_purge_call.h"
#include "node/proxy/cache/cache_query.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/suspension.h"

enum { TIMEOUT_MS = 30000 }; /* longer than the control thread waits */

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    *ret_config = from->policy->purge_from;
    return RC_OK;
}

static void *start(struct worker *worker)
{
    (void)worker;
    return mem_new(sizeof(struct log_limit));
}

static enum reason respond(const struct filter *filter, enum reason reason, const char *line)
{
    struct exchange *exchange = filter->exchange;
    int len = (int)strcspn(line, "\n");
    uint32_t suppressed = 0;
    filter->answer->content_type = "text/plain; charset=utf-8";
    filter->answer->body = line;
    filter->answer->body_len = strlen(line);
    FILTER_CAUSE(exchange, "%.*s", len, line);
    /* Most applications ignore the response. */
    if (reason != REASON_PURGED && exchange->trace == NULL &&
        log_limit_pass(filter_worker_state(exchange->worker, filter->row), 1, &suppressed)) {
        log_warn("a PURGE request failed", "route=%s reason=\"%.*s\" more=%u",
                 exchange->rule->route->name, len, line, suppressed);
    }
    return reason;
}

static enum reason report(const struct filter *filter, int rc)
{
    if (rc == RC_OK) {
        return respond(filter, REASON_PURGED, "Purged.\n");
    }
    http_fields_add(filter->added, "Retry-After", "1");
    return rc == RC_FULL
               ? respond(filter, REASON_RATE_LIMITED, "There are too many purges.\n")
               : respond(filter, REASON_OVERLOAD, "This node cannot confirm the purge.\n");
}

static enum reason begin(const struct filter *filter)
{
    struct exchange *exchange = filter->exchange;
    const struct http_message *request = &filter->request->message;
    const struct cache_config *cache = exchange->policy->chain.configs[FILTER_ROW_cache];
    struct cache_purge_list list;
    const char *error = cache_read_purge(request, cache->tag_header, &list);
    if (error != NULL) {
        return respond(filter, REASON_BAD_REQUEST, error);
    }
    if (exchange->trace != NULL) {
        FILTER_CAUSE(exchange, "a client in cache.purgeFrom purges the cache on all nodes");
        return REASON_PURGED;
    }
    struct cache_purge_call *call = NULL;
    int rc = cache_purge_call_start(exchange, cache->scope->space, request->head->host_name, &list,
                                    &call);
    if (rc != RC_OK) {
        return report(filter, rc);
    }
    (void)filter_save(filter, &call, sizeof(struct cache_purge_call *));
    filter_suspend(filter, TIMEOUT_MS, REASON_OVERLOAD);
    return EXCHANGE_SUSPENDED;
}

static enum reason on_request(struct filter *filter)
{
    const struct exchange *exchange = filter->exchange;
    if (!policy_takes_purge(exchange->policy, &filter->request->message)) {
        return REASON_NONE;
    }
    struct cache_purge_call **call = filter_state(filter, NULL);
    if (call != NULL) {
        return report(filter, cache_purge_call_result(*call));
    }
    bool has_client = exchange->trace == NULL || exchange->trace->peer != NULL;
    if (has_client && !cidr_set_has(filter->config, &exchange->client_addr)) {
        FILTER_CAUSE(exchange, "cache.purgeFrom does not have the client");
        return REASON_DENIED;
    }
    return begin(filter);
}

static void on_close(void *state)
{
    cache_purge_call_close(*(struct cache_purge_call **)state);
}

FILTER(purge_method) = {
    .name = "cache.purgeFrom",
    .compile = compile,
    .on = {[FILTER_REQUEST] = on_request},
    .on_close = on_close,
    .start = start,
    .stop = mem_free,
};
