/*
 * Route sticky: hides the cookie or header from the endpoint and sets it on the response. The
 * cookie itself is part of the rule, because it also selects the backend (sticky/affinity.h).
 */
#include "node/http/h1_edit.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/route/rules.h"
#include "node/proxy/sticky/affinity.h"

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    const Skein__Sticky *spec = from->route->sticky;
    if (spec != NULL && (!spec->has_enabled || spec->enabled)) {
        *ret_config = unconst(from->policy);
    }
    return RC_OK;
}

static enum reason on_forward(struct filter *filter)
{
    FILTER_STEP(filter->exchange, "a client with the sticky %s goes to its endpoint again",
                filter->exchange->rule->sticky->is_header ? "header" : "cookie");
    affinity_hide_cookie(filter->exchange, filter->request, filter->added);
    return REASON_NONE;
}

/* A cookie would keep the client at a fallback that is listed with weight 0 after the outage. */
static bool has_weight(const struct exchange *exchange)
{
    uint32_t start = 0;
    for (uint32_t i = 0; i < exchange->rule->target_count; i++) {
        const struct rule_target *target = &exchange->rule->targets[i];
        if (target->backend == exchange->backend && target->weight_end != start) {
            return true;
        }
        start = target->weight_end;
    }
    return false;
}

static enum reason on_response(struct filter *filter)
{
    const struct sticky *sticky = filter->exchange->rule->sticky;
    if (sticky->is_header) { /* any other value would replace the client's token */
        h1_drop_named(filter->response->head, filter->response->bytes, sticky->cookie,
                      sticky->cookie_len);
        http_fields_remove(filter->added, sticky->cookie, sticky->cookie_len, false);
    }
    if (!filter->exchange->fell_back || has_weight(filter->exchange)) {
        affinity_set_cookie(filter->exchange, filter->added);
    }
    return REASON_NONE;
}

FILTER(sticky) = {
    .name = "sticky",
    .compile = compile,
    .on = {[FILTER_FORWARD] = on_forward, [FILTER_RESPONSE] = on_response},
};
