/*
 * Tells which hosts this node may adopt, what they cost and when they can be served.
 */
#include "node/control/routing/routing_adopt.h"

#include "node/control/routing/routing_int.h"
#include "node/net/fair_queue.h"

/* These include the counters of a few workers. */
enum {
    ROUTE_BYTES = 6 << 10,
    SPEC_FACTOR = 8, /* a decoded and compiled spec, relative to its stored form */
    ENDPOINT_BYTES = 1 << 10,
    CERTIFICATE_BYTES = 16 << 10,
};

bool routing_has_adaptive_shard(const struct routing *routing)
{
    return routing->sharding.shards.adaptive != 0;
}

bool routing_is_placed(const struct routing *routing)
{
    return !routing->sharding.objects_marked && !routing->sharding.is_placing;
}

static struct host *find_placed(const struct routing *routing, uint64_t id, const char *name)
{
    const struct route_table *table = table_with_id(routing, id);
    if (table == NULL && id != PROXY_TABLE_DEFAULT) {
        return NULL;
    }
    struct host *host = host_find(routing, table, name);
    return host != NULL && host->place != NULL ? host : NULL;
}

struct host *routing_find_adoptable(const struct routing *routing, uint64_t table, const char *name)
{
    struct host *host = find_placed(routing, table, name);
    return host != NULL && place_is_adoptable(&routing->sharding, host->place) ? host : NULL;
}

bool routing_member_may_adopt(const struct routing *routing, uint64_t table, const char *name,
                              const struct owner_member *member)
{
    const struct host *host = find_placed(routing, table, name);
    return host != NULL &&
           shards_adapting(&routing->sharding.shards, host->place->mask, member) != 0;
}

struct host_place *host_place_of(const struct host *host)
{
    return host->place;
}

uint64_t host_route_bytes(const struct routing *routing, const struct host *host, size_t *decoded)
{
    uint64_t bytes = 0;
    bool has_certificate = false;
    for (const struct route *route = host->routes; route != NULL; route = route->next) {
        struct routing_mark mark = routing_mark(routing);
        const Skein__RouteSpec *spec = route_spec(route_object(route));
        bytes += ROUTE_BYTES + SPEC_FACTOR * protobuf_c_message_get_packed_size(&spec->base);
        has_certificate |= route->terminates_tls;
        routing_release(routing, mark);
    }
    *decoded += host->route_count;
    host->place->is_measured = true;
    return has_certificate ? bytes + CERTIFICATE_BYTES : bytes;
}

/* A Backend that several hosts share counts for each, so no host's cost depends on the others. */
uint64_t host_endpoint_bytes(const struct host *host)
{
    uint64_t bytes = 0;
    for (const struct route *route = host->routes; route != NULL; route = route->next) {
        for (size_t i = 0; i < route->pool_count; i++) {
            struct pool *pool = route->pools[i];
            if (!pool->is_counted) {
                pool->is_counted = true;
                bytes += (uint64_t)pool->endpoint_count * ENDPOINT_BYTES;
            }
        }
    }
    for (const struct route *route = host->routes; route != NULL; route = route->next) {
        for (size_t i = 0; i < route->pool_count; i++) {
            route->pools[i]->is_counted = false;
        }
    }
    return bytes;
}

uint64_t host_tenant(const struct host *host)
{
    const struct route *route = host->routes;
    while (route != NULL && !route->admitted) {
        route = route->next;
    }
    return route != NULL ? tenant_of(route->id) : 0;
}

static bool only_owners_resolve(const struct routing *routing, const struct endpoint_node *node)
{
    struct routing_health reported = {0};
    if (!node->name_failing || routing->owner_health == NULL) {
        return false;
    }
    return !routing->owner_health(routing->owner_health_ctx, node->id, &reported) ||
           reported.health != PROXY_HEALTH_DOWN;
}

static bool pool_is_ready(const struct routing *routing, const struct pool *pool)
{
    for (const struct endpoint_node *at = pool->nodes; pool->name_count > 0 && at != NULL;
         at = at->next) {
        if (only_owners_resolve(routing, at)) {
            return false;
        }
    }
    return !pool_is_resolving(pool) && (pool->extra->verdicts[PROXY_HEALTH_UNKNOWN] == 0 ||
                                        pool->extra->verdicts[PROXY_HEALTH_UP] > 0);
}

bool host_copy_is_ready(const struct routing *routing, const struct host *host)
{
    bool is_ready = host->has_local_copy;
    for (const struct route *route = host->routes; route != NULL; route = route->next) {
        for (size_t i = 0; is_ready && i < route->pool_count; i++) {
            is_ready = pool_is_ready(routing, route->pools[i]);
        }
    }
    return is_ready;
}

static bool find_adopted(void *arg, const struct route *route)
{
    const struct host **found = arg;
    if (!route->active) {
        return true;
    }
    const struct host_place *place = route->host->place;
    *found = place != NULL && place->adoption != ADOPTION_NONE ? route->host : NULL;
    return *found != NULL;
}

const struct host *pool_adopted_host(const struct pool *pool)
{
    const struct host *found = NULL;
    if (pool->routing->sharding.shards.adapting_here != 0 && pool->tcp_count == 0) {
        pool_routes_each(pool, find_adopted, (void *)&found);
    }
    return found;
}
