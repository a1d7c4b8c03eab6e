/*
 * Route limits.bodyBytes: overrides the limit of Settings, which the exchange enforces.
 */
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    if (from->route->limits != NULL && from->route->limits->has_body_bytes) {
        *ret_config = from->route->limits;
    }
    return RC_OK;
}

static enum reason on_request(struct filter *filter)
{
    const Skein__RouteLimits *limits = filter->config;
    /* An explicit 0 lifts the limit of Settings. */
    filter->exchange->body_bytes_max = limits->body_bytes != 0 ? limits->body_bytes : UINT64_MAX;
    return REASON_NONE;
}

FILTER(body_limit) = {
    .name = "limits.bodyBytes",
    .compile = compile,
    .on = {[FILTER_REQUEST] = on_request},
};
