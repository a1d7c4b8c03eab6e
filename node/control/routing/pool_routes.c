/*
 * Keeps the routes of each pool. pool->routes points to the only route, or to a hash table of
 * members if pool->is_shared is set.
 */
#include "node/control/routing/pool_routes.h"

#include "node/base/mem.h"
#include "node/control/routing/routing_int.h"

struct pool_member {
    const struct route *route;
    UT_hash_handle hh;
};

static void insert(struct pool_member **table, const struct route *route)
{
    struct pool_member *member = NULL;
    HASH_FIND_PTR(*table, &route, member);
    if (member == NULL) {
        member = mem_new(sizeof(*member));
        member->route = route;
        HASH_ADD_PTR(*table, route, member);
    }
}

void pool_routes_add(struct route *route)
{
    for (size_t i = 0; i < route->pool_count; i++) {
        struct pool *pool = route->pools[i];
        if (pool->routes == NULL || pool->routes == route) {
            pool->routes = route;
            continue;
        }
        struct pool_member *table = pool->is_shared ? pool->routes : NULL;
        if (table == NULL) {
            insert(&table, pool->routes);
        }
        insert(&table, route);
        pool->routes = table;
        pool->is_shared = true;
    }
}

void pool_routes_remove(const struct route *route)
{
    for (size_t i = 0; i < route->pool_count; i++) {
        struct pool *pool = route->pools[i];
        if (!pool->is_shared) {
            pool->routes = NULL;
            continue;
        }
        struct pool_member *table = pool->routes;
        struct pool_member *member = NULL;
        HASH_FIND_PTR(table, &route, member);
        if (member != NULL) {
            HASH_DEL(table, member);
            mem_free(member);
        }
        pool->routes = table;
        pool->is_shared = table != NULL;
    }
}

void pool_routes_each(const struct pool *pool, bool (*visit)(void *arg, const struct route *route),
                      void *arg)
{
    if (!pool->is_shared && pool->routes != NULL) {
        (void)visit(arg, pool->routes);
    }
    const struct pool_member *member = pool->is_shared ? pool->routes : NULL;
    while (member != NULL && visit(arg, member->route)) {
        member = member->hh.next;
    }
}
