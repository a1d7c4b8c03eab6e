/*
 * The part of an explanation that depends on who asks, and how: cookies, hash keys. Each
 * is decided by the code that the data plane decides it by.
 */
#include "node/control/explain/explain_int.h"

#include "node/control/routing/routing_int.h"

void explain_binding(struct explanation *explanation, const struct question *question,
                     const struct route *route)
{
    const struct proxy_rule *rule = explanation->trace.matched;
    char cookie[PROXY_COOKIE_NAME_BYTES];
    const Skein__Sticky *sticky = route_spec(route_object(route))->sticky;
    const struct proxy_binding binding = {
        .is_header = sticky != NULL && sticky->header != NULL,
        .cookie = proxy_sticky_cookie(rule->route, rule->policy, cookie),
        .head = &question->head,
        .bytes = question->bytes.data,
        .path = question->path,
        .client = question->has_client ? &question->client : NULL,
    };
    for (size_t i = 0; i < route->target_count; i++) {
        const struct pool *pool = route->pools[i];
        struct addr addr;
        char text[ADDR_TEXT_MAX];
        enum proxy_bound bound =
            pool->backend != NULL ? backend_bound(pool->backend, &binding, &addr) : PROXY_UNBOUND;
        const Skein__BackendSpec *spec = pool_spec(pool);
        if (bound == PROXY_BOUND_FIRST) {
            explain_step(explanation, "balance First sends it to %s of Backend %s",
                         addr_format(&addr, text), pool->name);
        } else if (bound == PROXY_UNBOUND && spec != NULL && spec->n_endpoint_order > 0) {
            explain_step(explanation, "balance First tries %s of Backend %s, then the next ones",
                         spec->endpoint_order[0], pool->name);
        } else if (bound != PROXY_UNBOUND) {
            explain_step(explanation, "%s binds it to %s of Backend %s",
                         bound == PROXY_BOUND_HASH ? "the hash key"
                         : binding.is_header       ? "the sticky header"
                                                   : "the sticky cookie",
                         addr_format(&addr, text), pool->name);
        }
    }
}
