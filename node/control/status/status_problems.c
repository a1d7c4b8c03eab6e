/*
 * Tells why a Backend of a route cannot take traffic, before any request has failed.
 */
#include "node/control/status/status_problems.h"

#include "node/control/cluster/change_marks.h"
#include "node/control/routing/routing_grants.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_tcp.h"

enum { UNCACHED_ENDPOINTS_MAX = 16 };

/* Returns a new string, or JSON null if the Backend has a usable endpoint. */
static json_t *find_problem(const struct routing *routing, const struct pool *pool)
{
    struct routing_pool_view view;
    if (!routing_pool_view(routing, pool->name, &view)) {
        return json_null();
    }
    if (view.endpoints == 0) {
        return json_sprintf("Backend %s has no endpoints", pool->name);
    }
    if (view.offering > 0 && view.down == view.offering) {
        return json_sprintf("all endpoints of Backend %s are down", pool->name);
    }
    return view.ready == 0 ? json_sprintf("Backend %s has no usable endpoint", pool->name)
                           : json_null();
}

static void add_problem(const struct routing *routing, const struct pool *pool, json_t *cache,
                        json_t *problems)
{
    const json_t *cached = json_object_get(cache, pool->name);
    json_t *problem = NULL;
    if (cached != NULL) {
        uint32_t own = change_slot(pool->name), reports = change_slot(CHANGE_REPORTS);
        const uint16_t slots[] = {(uint16_t)(own >> 16), (uint16_t)own, (uint16_t)(reports >> 16),
                                  (uint16_t)reports};
        uint64_t time = (uint64_t)json_integer_value(json_array_get(cached, 1));
        if (!change_marked_since(slots, ARRAY_LEN(slots), time)) {
            problem = json_incref(json_array_get(cached, 0));
        }
    }
    if (problem == NULL) {
        problem = find_problem(routing, pool);
        if (pool->endpoint_count > UNCACHED_ENDPOINTS_MAX) {
            (void)json_object_set_new(cache, pool->name,
                                      json_pack("[O,I]", problem, (json_int_t)change_marks_now()));
        }
    }
    bool is_new = json_is_string(problem);
    for (size_t i = 0; is_new && i < json_array_size(problems); i++) {
        is_new = json_equal(json_array_get(problems, i), problem) == 0;
    }
    if (is_new) {
        (void)json_array_append(problems, problem);
    }
    json_decref(problem);
}

void status_backend_problems(const struct routing *routing, const struct object *route,
                             json_t *cache, json_t *problems)
{
    struct pool *const *pools = NULL;
    Skein__Target *const *targets = NULL;
    size_t pool_count = 0;
    size_t target_count = 0;
    if (route->kind->descriptor == &skein__route__descriptor) {
        const struct route *entry = route_entry(routing, route->id, NULL);
        if (entry != NULL) {
            pools = entry->pools;
            pool_count = entry->pool_count;
            targets = route_spec(route)->to;
            target_count = entry->target_count;
        }
    } else {
        const struct tcp_route *entry = NULL;
        HASH_FIND_STR(routing->tcp.routes, route->id, entry);
        if (entry != NULL) {
            pools = entry->pools;
            pool_count = entry->pool_count;
            targets = ((const Skein__TcpRouteSpec *)route->message->spec)->to;
            target_count = entry->target_count;
        }
    }
    for (size_t i = 0; i < pool_count; i++) {
        bool is_unused = i < target_count && targets[i]->has_weight && targets[i]->weight == 0;
        if (!is_unused && pools[i]->exists) {
            add_problem(routing, pools[i], cache, problems);
        } else if (pool_is_only_for_waf(pools[i], route->id)) {
            (void)json_array_append_new(
                problems, json_sprintf("Backend %s has wafOnly, so only waf.backend can name it",
                                       pool_backend_id(pools[i])));
        }
    }
}
