/*
 * SRV priorities and weights; see routing_srv.h.
 */
#include "node/control/routing/routing_srv.h"

#include "node/net/dns/resolver.h"

const struct resolver_target *srv_target(const struct endpoint_node *node, const struct addr *addr)
{
    struct resolver_view view = {0};
    if (node_is_srv(node) && node->watch != NULL) {
        resolver_view(node->watch, &view);
    }
    for (size_t i = 0; i < view.count; i++) {
        if (addr_compare(&view.addrs[i], addr) == 0) {
            return &view.targets[i];
        }
    }
    return NULL;
}

/* Addresses are sorted by priority. If all are down, the first one counts. */
static size_t first_healthy(const struct pool *pool, const struct proxy_endpoint *endpoints,
                            size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct watched *watched = pool_find_watched(pool, &endpoints[i].addr);
        if (watched == NULL || !pool_counts_down(pool, watched->told)) {
            return i;
        }
    }
    return 0;
}

void srv_set_weights(const struct endpoint_node *node, struct proxy_endpoint *endpoints,
                     size_t count)
{
    if (!node_is_srv(node) || count == 0) {
        return;
    }
    const struct resolver_target *targets[RESOLVER_ADDRS_MAX];
    for (size_t i = 0; i < count; i++) {
        targets[i] = srv_target(node, &endpoints[i].addr.ip);
        ASSERT(targets[i] != NULL);
    }
    uint16_t active = targets[first_healthy(node->pool, endpoints, count)]->priority;
    uint32_t highest = 0;
    for (size_t i = 0; i < count; i++) {
        if (targets[i]->priority == active) {
            highest = MAX(highest, (uint32_t)targets[i]->weight);
        }
    }
    for (size_t i = 0; i < count; i++) {
        uint32_t *weight = &endpoints[i].weight;
        if (targets[i]->priority != active) {
            *weight = 0;
        } else if (highest > 0 && *weight > 0) {
            *weight = MAX((*weight * targets[i]->weight + highest / 2) / highest, 1U);
        }
    }
}

void srv_health_changed(struct pool *pool, const struct addr *addr)
{
    const struct endpoint_node *node = pool->name_count > 0 ? pool->nodes : NULL;
    for (; node != NULL && !pool->marked; node = node->next) {
        if (srv_target(node, addr) != NULL) {
            mark_pool(pool->routing, pool);
        }
    }
}
