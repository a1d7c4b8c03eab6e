/*
 * Route accessLog and captures: applies them to the record of the exchange.
 */
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/log/access_log.h"

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    if (from->policy->access_log_off || from->policy->captures != NULL) {
        *ret_config = unconst(from->policy);
    }
    return RC_OK;
}

static enum reason on_request(struct filter *filter)
{
    if (filter->exchange->log != NULL) {
        access_follow(filter->exchange, filter->request);
    }
    return REASON_NONE;
}

FILTER(access_log) = {
    .name = "accessLog",
    .compile = compile,
    .on = {[FILTER_REQUEST] = on_request},
};
