/*
 * Route errorPages: replaces the body of a local response. The pages of Settings are applied when
 * the response is written, because they also cover requests that never become an exchange.
 */
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    *ret_config = from->route->n_error_pages != 0 ? unconst(from->route) : NULL;
    return RC_OK;
}

static enum reason on_local_response(struct filter *filter)
{
    const Skein__RouteSpec *spec = filter->config;
    struct exchange_answer *answer = filter->answer;
    unsigned status = answer->status != 0 ? answer->status : reason_row(answer->reason)->status;
    struct policy_page page = policy_page(spec->error_pages, spec->n_error_pages, status);
    if (page.body != NULL && answer->body == NULL) {
        answer->content_type = page.content_type;
        answer->body = page.body;
        answer->body_len = page.body_len;
    }
    return REASON_NONE;
}

FILTER(error_pages) = {
    .name = "errorPages",
    .compile = compile,
    .on = {[FILTER_LOCAL_RESPONSE] = on_local_response},
};
