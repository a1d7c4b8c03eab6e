/*
 * Finds the names behind failed connects and failed health checks; see the header.
 */
#include "node/control/routing/routing_prompts.h"

#include "node/base/timesrc.h"
#include "node/control/routing/routing_int.h"
#include "node/net/dns/resolver.h"
#include "node/proxy/api/proxy_failures.h"

#include <jansson.h>

enum { RECENT_MS = 3000 }; /* longer than the time between two calls, even on a busy node */

/* Returns whether a health check has found one of the name's addresses down. */
static bool prompt_name(const struct endpoint_node *node, uint64_t now_ms)
{
    const struct pool *pool = node->pool;
    struct endpoint_addr addrs[RESOLVER_ADDRS_MAX];
    size_t count = node->watch != NULL ? node_addresses(node, addrs) : 0;
    bool has_down = false;
    for (size_t i = 0; i < count; i++) {
        const struct watched *watched = pool_find_watched(pool, &addrs[i]);
        bool is_down = watched != NULL && watched->told == PROXY_HEALTH_DOWN;
        uint64_t failed_ms = backend_connect_failed_ms(pool->backend, &addrs[i]);
        if (is_down || (failed_ms != 0 && failed_ms + RECENT_MS > now_ms)) {
            resolver_prompt(node->watch, &addrs[i].ip);
        }
        has_down |= is_down;
    }
    return has_down;
}

void routing_note_failure(struct routing *routing, const char *backend)
{
    if (routing->failed_pools == NULL) {
        routing->failed_pools = json_object();
    }
    (void)json_object_set_new_nocheck(routing->failed_pools, backend, json_true());
}

static void prompt_pool(void *routing, const char *name)
{
    const struct pool *pool = pool_named(routing, name);
    if (pool == NULL || pool->backend == NULL) {
        return;
    }
    routing_note_failure(routing, name);
    if (pool->name_count == 0) {
        return;
    }
    uint64_t now_ms = time_mono_ms();
    bool has_down = false;
    for (const struct endpoint_node *node = pool->nodes; node != NULL; node = node->next) {
        has_down |= prompt_name(node, now_ms);
    }
    if (has_down) { /* such an address gets no requests that could report it again */
        backend_report_failure(pool->backend);
    }
}

void routing_prompt_lookups(struct routing *routing)
{
    if (routing->proxy != NULL) {
        proxy_take_failures(routing->proxy, prompt_pool, routing);
    }
}
