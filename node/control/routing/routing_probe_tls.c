/*
 * Nodes share their votes only on equal probes, so the choice depends on the objects alone.
 */
#include "node/control/routing/routing_probe_tls.h"

#include "node/base/mem.h"
#include "node/control/compile/compile.h"
#include "proto/validate/route_tls.h"

#include <string.h>

/* One element of a route's spec.to. */
struct probe_route {
    uintptr_t key; /* the address of the element of route->pools */
    const struct route *route;
    bool uses_tls;      /* a Stream route sends plaintext, as an Edge route does */
    uint32_t tls_count; /* of the whole table; valid only in its first item */
    UT_hash_handle hh;
};

static bool is_passthrough(const struct route *route)
{
    return route_termination(route) == SKEIN__ROUTE_TLS__TERMINATION__Passthrough;
}

static bool is_reencrypt(const struct route *route)
{
    return route_termination(route) == SKEIN__ROUTE_TLS__TERMINATION__Reencrypt;
}

static bool is_relay(const struct route *route)
{
    return route_tls_relays(route_spec(route_object(route))->tls);
}

static uint32_t count_tls_routes(const struct pool *pool)
{
    return pool->extra->probe_routes != NULL ? pool->extra->probe_routes->tls_count : 0;
}

void probe_route_add(const struct route *route)
{
    if (!is_relay(route) && !is_reencrypt(route)) {
        return;
    }
    for (size_t i = 0; i < route->target_count; i++) {
        struct probe_route *use = mem_new(sizeof(*use));
        use->key = (uintptr_t)&route->pools[i];
        use->route = route;
        use->uses_tls = is_passthrough(route) || is_reencrypt(route);
        (void)pool_extend(route->pools[i]);
        HASH_ADD(hh, route->pools[i]->extra->probe_routes, key, sizeof(use->key), use);
        route->pools[i]->extra->probe_routes->tls_count += use->uses_tls;
    }
}

void probe_route_remove(const struct route *route)
{
    for (size_t i = 0; i < route->target_count; i++) {
        struct pool *pool = route->pools[i];
        uintptr_t key = (uintptr_t)&route->pools[i];
        struct probe_route *use = NULL;
        HASH_FIND(hh, pool->extra->probe_routes, &key, sizeof(key), use);
        if (use != NULL) {
            uint32_t tls_count = count_tls_routes(pool) - use->uses_tls;
            HASH_DEL(pool->extra->probe_routes, use);
            if (pool->extra->probe_routes != NULL) {
                pool->extra->probe_routes->tls_count = tls_count;
            }
            mem_free(use);
        }
    }
}

static bool is_older(const struct object *a, const struct object *b)
{
    return a->created_hlc != b->created_hlc ? a->created_hlc < b->created_hlc
                                            : strcmp(a->id, b->id) < 0;
}

/* A probe has one server name, so it follows a Route's own host and not its aliases. */
static bool counts_for_probes(const struct route *route)
{
    return !route->refused &&
           (route_extra(route)->host_number == 0 || !route_extra(route)->is_repeat);
}

static const struct route *oldest_route(const struct pool *pool,
                                        bool (*matches)(const struct route *route))
{
    const struct route *found = NULL;
    for (const struct probe_route *use = pool->extra->probe_routes; use != NULL;
         use = use->hh.next) {
        if (counts_for_probes(use->route) && matches(use->route) &&
            (found == NULL || is_older(route_object(use->route), route_object(found)))) {
            found = use->route;
        }
    }
    return found;
}

bool pool_has_relay(const struct pool *pool)
{
    return oldest_route(pool, is_relay) != NULL;
}

bool probe_uses_traffic_port(const struct pool *pool, const Skein__HealthCheck *check)
{
    const struct endpoint_node *node = check->has_port ? pool_endpoints(pool) : NULL;
    while (node != NULL &&
           check->port == (node->host != NULL ? node->port : addr_port(&node->addr))) {
        node = node->next;
    }
    return node == NULL;
}

/* TcpRoutes say nothing about the protocol, so only Routes count. */
static bool all_routes_use_tls(const struct pool *pool)
{
    size_t count = count_tls_routes(pool);
    const struct tcp_route *route = count > 0 ? pool->routing->tcp.routes : NULL;
    for (; route != NULL && count < pool->route_count; route = route->hh.next) {
        for (size_t i = 0; i < route->pool_count; i++) {
            count += route->pools[i] == pool;
        }
    }
    return count == pool->route_count;
}

/* Clients verify the endpoint's certificate themselves; the node has no CA for it. */
static struct tls_target *passthrough_target(const struct route *route)
{
    const char *host = route->host->name;
    const struct tls_target_spec spec = {.verify = TLS_VERIFY_NONE,
                                         .server_name = host[0] != '*' ? host : NULL};
    struct tls_target *target = NULL;
    struct err_info err = {0};
    if (tls_target_new(&spec, &target, &err) != RC_OK) {
        log_error("probes cannot use TLS", "route=%s reason=\"%s\"", route->id, err.text);
        return NULL;
    }
    return target;
}

static bool all_routes_verify_as(const struct pool *pool, const struct tls_target *target)
{
    for (const struct probe_route *use = pool->extra->probe_routes; use != NULL;
         use = use->hh.next) {
        const struct tls_target *own = route_extra(use->route)->target;
        if (counts_for_probes(use->route) &&
            (own == NULL ||
             memcmp(tls_target_digest(own), tls_target_digest(target), TLS_DIGEST_BYTES) != 0)) {
            return false;
        }
    }
    return true;
}

struct tls_target *probe_tls_target(const struct pool *pool, const Skein__HealthCheck *check,
                                    bool uses_traffic_port)
{
    const Skein__BackendSpec *spec = pool_spec(pool);
    struct tls_target *target =
        compile_check_tls(check, spec != NULL ? spec->tls : NULL) ? pool->extra->target : NULL;
    bool is_explicit = check->has_tls && (!check->tls || target != NULL);
    if (!is_explicit && uses_traffic_port && all_routes_use_tls(pool)) {
        const struct route *route = oldest_route(pool, is_reencrypt);
        if (route != NULL) {
            target = route_extra(route)->target;
            if (target != NULL && !all_routes_verify_as(pool, target)) {
                /* One route's requirements must not mark the endpoint down for the others. */
                return tls_target_unverified(target);
            }
        } else if (target == NULL && check->type != SKEIN__HEALTH_CHECK__TYPE__Tcp) {
            route = oldest_route(pool, is_passthrough);
            return route != NULL ? passthrough_target(route) : NULL;
        }
    }
    if (target != NULL) {
        tls_target_ref(target);
    }
    return target;
}

static char *pool_warning(const struct pool *pool)
{
    const Skein__SettingsSpec *defaults = settings_spec_of(pool->routing);
    const Skein__BackendSpec *spec = pool_spec(pool);
    Skein__HealthCheck check;
    if (count_tls_routes(pool) == 0 || spec == NULL ||
        !compile_check_merge(spec->health_check, defaults != NULL ? defaults->health_check : NULL,
                             &check) ||
        check.type == SKEIN__HEALTH_CHECK__TYPE__Tcp || check.has_tls ||
        compile_check_tls(&check, spec->tls) || all_routes_use_tls(pool) ||
        !probe_uses_traffic_port(pool, &check)) {
        return NULL;
    }
    return mem_printf("Backend %s gets both TLS and plaintext traffic from its Routes, so its "
                      "probes use plaintext; set healthCheck.tls to choose",
                      pool->name);
}

char *probe_tls_warning(const struct routing *routing, const struct object *object)
{
    const struct pool *pool = NULL;
    const struct route *route = NULL;
    if (object->kind->descriptor == &skein__backend__descriptor) {
        pool = pool_named(routing, object->id);
    } else if (object->kind->descriptor == &skein__route__descriptor) {
        HASH_FIND_STR(routing->routes, object->id, route);
    }
    char *text = pool != NULL ? pool_warning(pool) : NULL;
    for (size_t i = 0; route != NULL && i < route->target_count && text == NULL; i++) {
        text = pool_warning(route->pools[i]);
    }
    return text;
}
