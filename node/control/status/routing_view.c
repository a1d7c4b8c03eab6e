/*
 * What people are told of routes, backends and endpoints: read from the index when somebody looks.
 */
#include "node/control/routing/routing_check_specs.h"
#include "node/control/routing/routing_int.h"

#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_grants.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_srv.h"
#include "node/net/dns/resolver.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

void routing_route_view(const struct routing *routing, const struct route *route,
                        struct routing_route_view *ret_view)
{
    for (const struct route *other = route; other != NULL; other = route_next_table(other)) {
        if (!route->admitted && (other->admitted || route_protocols(route) == 0)) {
            route = other; /* the status describes the route table in which it fares best */
        }
    }
    const struct route_extra *extra = route_extra(route);
    *ret_view = (struct routing_route_view){
        .admitted = route->admitted,
        .claimed_by = extra->claimed_by,
        .denial = host_policy_denial(settings_spec_of(routing), route->host->name),
        .kind_text = extra->kind_text,
        .heir = extra->heir,
        .refusal = route_refusal(routing, route),
        .target_count = route->target_count,
        .warning = extra->tls_warning,
    };
    const struct host_tls *tls = route->host->tls;
    ret_view->needs_default_certificate =
        extra->tls_warning != NULL && tls != NULL &&
        (tls->shown_count == 0 || tls->shown[0].cert->tls == NULL);
    for (size_t i = 0; i < route->pool_count; i++) {
        ret_view->missing[i] = !route->pools[i]->exists &&
                               pool_protocol_error(route->pools[i], route_object(route)) == NULL;
    }
}

const char *routing_settings_error(const struct routing *routing)
{
    return routing->settings_error;
}

/* ---- endpoints ---- */

static void say(struct routing_health *health, enum proxy_health verdict, const char *text)
{
    health->health = verdict;
    (void)snprintf(health->message, sizeof(health->message), "%s", text);
}

static void address_health(const struct endpoint_node *node, const struct endpoint_addr *addr,
                           struct routing_health *ret_health)
{
    *ret_health = (struct routing_health){0};
    struct watched *watched = pool_find_watched(node->pool, addr);
    if (egress_denial(node, addr, ret_health)) {
        return;
    }
    if (watched == NULL) {
        if (endpoint_is_unchecked(node)) {
            say(ret_health, PROXY_HEALTH_UP, "exempt from the health check");
        }
        return;
    }
    if (watched->share.is_shared) {
        ret_health->health = watched->told;
        ret_health->since_wall_ms = watched->share.since_wall_ms;
        share_reason(watched, ret_health->message, sizeof(ret_health->message));
        return;
    }
    struct prober_view view = {0};
    if (watched->target != NULL) {
        prober_view(watched->target, &view);
    }
    struct routing_health health = {.health = watched->told, .since_wall_ms = view.since_wall_ms};
    if (watched->told == PROXY_HEALTH_UNKNOWN) {
        (void)snprintf(health.message, sizeof(health.message), "not checked yet");
    } else if (watched->told == PROXY_HEALTH_UP && view.streak > 0) {
        (void)snprintf(health.message, sizeof(health.message),
                       "%" PRIu32 " of %" PRIu32 " checks failed: %s", view.streak, view.needed,
                       view.why);
    } else if (watched->told == PROXY_HEALTH_DOWN && view.streak > 0) {
        (void)snprintf(health.message, sizeof(health.message),
                       "%s; %" PRIu32 " of %" PRIu32 " checks succeeded since", view.why,
                       view.streak, view.needed);
    } else {
        (void)snprintf(health.message, sizeof(health.message), "%s",
                       view.why != NULL ? view.why : "");
    }
    *ret_health = health;
}

/* The verdicts of a name's addresses as one: up if one is, down if all are. */
static void name_health(const struct endpoint_node *node, size_t *ret_count,
                        struct routing_health *ret_health)
{
    struct routing_health health = {0};
    struct addr addrs[RESOLVER_ADDRS_MAX];
    size_t count = node_name_addresses(node, addrs, RESOLVER_ADDRS_MAX);
    size_t counts[PROXY_HEALTH_DOWN + 1] = {0};
    uint64_t since[PROXY_HEALTH_DOWN + 1] = {0};
    struct routing_health last = {0};
    for (size_t i = 0; i < count; i++) {
        struct routing_health one;
        address_health(node, ENDPOINT_IP(addrs[i]), &one);
        counts[one.health]++;
        since[one.health] = MAX(since[one.health], one.since_wall_ms);
        last = one;
    }
    if (counts[PROXY_HEALTH_UP] > 0) {
        health.health = PROXY_HEALTH_UP;
    } else if (counts[PROXY_HEALTH_DOWN] > 0 && counts[PROXY_HEALTH_DOWN] == count) {
        health.health = PROXY_HEALTH_DOWN;
    }
    health.since_wall_ms = since[health.health];
    if (count == 1) {
        (void)snprintf(health.message, sizeof(health.message), "%s", last.message);
    } else if (counts[PROXY_HEALTH_DOWN] > 0) {
        (void)snprintf(health.message, sizeof(health.message), "%zu of %zu addresses are down",
                       counts[PROXY_HEALTH_DOWN], count);
    }
    *ret_count = count;
    *ret_health = health;
}

/* What the look-up has to say goes before what checks say. */
static void resolve_health(const struct endpoint_node *node, struct routing_health *health)
{
    struct resolver_view view;
    if (node->watch == NULL) {
        return;
    }
    resolver_view(node->watch, &view);
    if (view.pending) {
        say(health, PROXY_HEALTH_UNKNOWN, "being resolved");
    } else if (view.error != NULL && view.count == 0 && !node_is_srv(node) &&
               node->host[0] == '_' && strstr(node->host, "._tcp.") != NULL) {
        health->health = PROXY_HEALTH_DOWN;
        (void)snprintf(health->message, sizeof(health->message),
                       "remove the port to use SRV records; %s does not resolve: %s", node->host,
                       view.error);
    } else if (view.error != NULL && view.count == 0) {
        health->health = PROXY_HEALTH_DOWN;
        (void)snprintf(health->message, sizeof(health->message), "%s does not resolve: %s",
                       node->host, view.error);
    } else if (view.error != NULL && (view.targets != NULL || view.is_partial)) {
        (void)snprintf(health->message, sizeof(health->message),
                       "a lookup failed, and the known addresses stay in use: %s", view.error);
    } else if (view.error != NULL) {
        (void)snprintf(health->message, sizeof(health->message),
                       "%s does not resolve any more, its last addresses remain in use: %s",
                       node->host, view.error);
    }
}

static bool is_served_elsewhere(const struct pool *pool)
{
    return pool_serves(pool) && pool->route_count > 0 && !pool_is_active(pool->routing, pool);
}

static void node_health(const struct endpoint_node *node, size_t *ret_count,
                        struct routing_health *ret_health)
{
    struct proxy_endpoint offer;
    *ret_count = 0;
    *ret_health = (struct routing_health){0};
    if (!node_offers(node, &offer)) {
        const Skein__EndpointSpec *spec = endpoint_spec(endpoint_object(node));
        bool disabled = spec->has_state && spec->state == SKEIN__ENDPOINT_SPEC__STATE__Disabled;
        say(ret_health, PROXY_HEALTH_UNKNOWN,
            disabled ? "disabled" : "spec.address is not valid on this node's version");
    } else if (node->host != NULL) {
        name_health(node, ret_count, ret_health);
        resolve_health(node, ret_health);
    } else {
        const struct endpoint_addr addr = node_addr(node);
        address_health(node, &addr, ret_health);
    }
    const struct routing *routing = node->pool->routing;
    Skein__HealthCheck check;
    if (is_served_elsewhere(node->pool) && ret_health->message[0] == '\0' &&
        (node->host != NULL || pool_merged_check(node->pool, &check)) &&
        (routing->owner_health == NULL ||
         !routing->owner_health(routing->owner_health_ctx, node->id, ret_health))) {
        say(ret_health, PROXY_HEALTH_UNKNOWN,
            "only the owners of its routes resolve and probe this endpoint; none reports its "
            "health");
    }
}

bool routing_endpoint_view(const struct routing *routing, const char *id,
                           struct routing_endpoint_view *ret_view)
{
    struct endpoint_node *node = endpoint_find(routing, id);
    if (node == NULL) {
        return false;
    }
    *ret_view = (struct routing_endpoint_view){.is_name = node->host != NULL};
    node_health(node, &ret_view->address_count, &ret_view->health);
    return true;
}

void routing_endpoint_address(const struct routing *routing, const char *id, size_t idx,
                              struct addr *ret_addr, struct routing_health *ret_health)
{
    struct endpoint_node *node = NULL;
    struct addr addrs[RESOLVER_ADDRS_MAX];
    node = endpoint_find(routing, id);
    size_t count = node != NULL ? node_name_addresses(node, addrs, RESOLVER_ADDRS_MAX) : 0;
    *ret_addr = idx < count ? addrs[idx] : (struct addr){0};
    *ret_health = (struct routing_health){0};
    if (idx < count) {
        address_health(node, ENDPOINT_IP(*ret_addr), ret_health);
    }
}

/* ---- backends ---- */

bool routing_has_backend(const struct routing *routing, const char *id)
{
    struct pool *pool = pool_named(routing, id);
    return pool != NULL && pool->exists;
}

static void count_node(const struct endpoint_node *node, struct routing_pool_view *view)
{
    struct proxy_endpoint offer;
    if (!node_offers(node, &offer)) {
        return;
    }
    size_t addresses;
    struct routing_health health;
    node_health(node, &addresses, &health);
    bool down = health.health == PROXY_HEALTH_DOWN;
    bool absent = node->host != NULL && addresses == 0 && !is_served_elsewhere(node->pool);
    view->offering++;
    view->truncated += addresses == RESOLVER_ADDRS_MAX;
    view->draining += offer.draining;
    view->down += down;
    bool ready = !offer.draining && offer.weight > 0 && !absent &&
                 !pool_counts_down(node->pool, health.health);
    view->ready += ready;
    view->ready_backups += ready && offer.backup;
    struct resolver_view name = {0};
    if (node->watch != NULL) {
        resolver_view(node->watch, &name);
    }
    view->unresolved += name.error != NULL;
}

bool routing_pool_view(const struct routing *routing, const char *id,
                       struct routing_pool_view *ret_view)
{
    struct pool *pool = pool_named(routing, id);
    if (pool == NULL) {
        return false;
    }
    *ret_view = (struct routing_pool_view){
        .exists = pool->exists,
        .refusal = pool->extra->refusal != NULL ? pool->extra->refusal : pool->extra->target_fault,
        .routes = pool->route_count - pool->repeat_count,
        .endpoints = pool->endpoint_count,
    };
    struct endpoint_node *node = NULL;
    DL_FOREACH (pool_endpoints(pool), node) {
        count_node(node, ret_view);
    }
    if (pool->extra->activation_error != NULL) {
        ret_view->refusal = pool->extra->activation_error;
    }
    if (ret_view->refusal != NULL) {
        ret_view->ready = 0;
    }
    ret_view->panic = pool->backend != NULL &&
                      backend_availability(pool->backend, &ret_view->usable, &ret_view->available);
    share_pool_view(pool, &ret_view->lacking, &ret_view->degraded);
    return true;
}
