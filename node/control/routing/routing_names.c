/*
 * Endpoints and their addresses: those that are written as one, and those that a DNS name stands
 * for at the moment.
 *
 * A name is kept resolved while its endpoint is not disabled and its Backend exists, whether routes
 * use it or not, so that a route that begins to use it finds its addresses. Each address serves
 * with the weight and the state of the Endpoint object.
 */
#include "node/control/routing/routing_int.h"

#include "node/base/mem.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/compile/compile.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_srv.h"
#include "node/net/dns/resolver.h"
#include "node/net/fair_queue.h"
#include "node/place/place.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LOG_BURST = 20 }; /* lines a second about names */

/* ---- one endpoint ---- */

void node_address(struct endpoint_node *node)
{
    const Skein__EndpointSpec *spec = endpoint_spec(endpoint_object(node));
    char canonical[ENDPOINT_ADDRESS_MAX];
    if (spec->address == NULL ||
        backend_address_canonical(spec->address, canonical, NULL) != RC_OK) {
        return; /* written by a node with other rules: it has no address here */
    }
    if (socket_path_of(canonical) != NULL) {
        node->is_socket = strcmp(endpoint_address_slash(node->id) + 1, canonical) == 0;
        return;
    }
    if (endpoint_address_is_ip(canonical)) {
        struct addr addr;
        if (addr_parse(canonical, &addr, NULL) == RC_OK) {
            node->addr = addr;
        }
        return;
    }
    const char *colon = strchrnul(canonical, ':'); /* an SRV name has no port */
    node->host = mem_strndup(canonical, (size_t)(colon - canonical));
    node->port = *colon != '\0' ? (uint16_t)strtoul(colon + 1, NULL, 10) : 0;
    node->pool->name_count++;
}

void node_forget(struct endpoint_node *node)
{
    if (node->host != NULL) {
        resolver_unwatch(node->watch);
        node->watch = NULL;
        node->pool->name_count--;
        MEM_FREE(node->host);
    }
}

static bool node_is_offered(const struct endpoint_node *node)
{
    return !node->is_unsupported && !node->is_disabled &&
           (node->host != NULL || node->is_socket || node->addr.sa.sa_family != AF_UNSPEC);
}

bool node_offers(const struct endpoint_node *node, struct proxy_endpoint *ret_endpoint)
{
    if (node->is_unsupported || node->is_disabled) {
        return false;
    }
    const Skein__EndpointSpec *spec = endpoint_spec(endpoint_object(node));
    *ret_endpoint = (struct proxy_endpoint){
        .weight = compile_weight(spec->has_weight, spec->weight),
        .backup = spec->backup || node->is_demoted,
        .zone = place_zone(spec->zone),
        .draining = endpoint_node_drains(node, spec),
    };
    return node_is_offered(node);
}

size_t node_name_addresses(const struct endpoint_node *node, struct addr *ret_addrs, size_t cap)
{
    if (node->watch == NULL) {
        return 0;
    }
    struct resolver_view view;
    resolver_view(node->watch, &view);
    size_t count = MIN(view.count, cap);
    for (size_t i = 0; i < count; i++) {
        ret_addrs[i] = view.addrs[i];
        if (!node_is_srv(node)) {
            addr_set_port(&ret_addrs[i], node->port);
        }
    }
    return count;
}

struct endpoint_addr node_addr(const struct endpoint_node *node)
{
    if (node->is_socket) {
        return (struct endpoint_addr){.socket = endpoint_address_slash(node->id) + 1,
                                      .grant = egress_socket_grant(node)};
    }
    return (struct endpoint_addr){.ip = node->addr};
}

size_t node_addresses(const struct endpoint_node *node,
                      struct endpoint_addr addrs[RESOLVER_ADDRS_MAX])
{
    if (node->host == NULL) {
        addrs[0] = node_addr(node);
        return 1;
    }
    struct addr resolved[RESOLVER_ADDRS_MAX];
    size_t count = node_name_addresses(node, resolved, RESOLVER_ADDRS_MAX);
    for (size_t i = 0; i < count; i++) {
        addrs[i] = (struct endpoint_addr){.ip = resolved[i]};
    }
    return count;
}

size_t node_offered_addresses(const struct endpoint_node *node,
                              struct endpoint_addr addrs[RESOLVER_ADDRS_MAX])
{
    return node_is_offered(node) ? node_addresses(node, addrs) : 0;
}

/* ---- watching ---- */

static void log_name(struct routing *routing, struct endpoint_node *node)
{
    struct resolver_view view;
    resolver_view(node->watch, &view);
    bool failing = view.error != NULL;
    uint32_t left_out = 0;
    if (failing != node->name_failing) {
        change_mark(node->pool->name);
        routing_note_failure(routing, node->pool->name);
    }
    if (failing == node->name_failing ||
        !log_limit_pass(&routing->name_log, LOG_BURST, &left_out)) {
        node->name_failing = failing;
        return;
    }
    node->name_failing = failing;
    if (failing) {
        log_info("a name does not resolve", "endpoint=%s reason=\"%s\" addresses_kept=%zu more=%u",
                 node->id, view.error, view.count, left_out);
    } else {
        log_info("a name resolves again", "endpoint=%s addresses=%zu more=%u", node->id, view.count,
                 left_out);
    }
}

static void on_name_changed(void *arg)
{
    struct endpoint_node *node = arg;
    log_name(node->pool->routing, node);
    mark_pool(node->pool->routing, node->pool);
}

static void name_sync(struct routing *routing, struct endpoint_node *node, const char *servers,
                      uint64_t interval_ms, uint64_t hold_ms)
{
    /* Non-owners need the ports of SRV records to detect loops between TcpRoutes. */
    bool wanted = pool_serves(node->pool) &&
                  (pool_is_active(routing, node->pool) || node->pool->resolves_always ||
                   (node_is_srv(node) && !pool_is_idle(node->pool))) &&
                  node_is_offered(node);
    char *host = servers != NULL ? resolver_name_at(node->host, servers, node->pool->name)
                                 : mem_strdup(node->host);
    if (node->watch != NULL && (!wanted || strcmp(resolver_watch_host(node->watch), host) != 0)) {
        resolver_unwatch(node->watch);
        node->watch = NULL;
    }
    if (node->watch != NULL) {
        resolver_watch_times(node->watch, interval_ms, hold_ms);
    } else if (wanted && node_is_srv(node)) {
        node->watch = resolver_watch_srv(routing->resolver, tenant_of(node->pool->name), host,
                                         interval_ms, hold_ms, on_name_changed, node);
    } else if (wanted) {
        node->watch = resolver_watch(routing->resolver, tenant_of(node->pool->name), host,
                                     interval_ms, hold_ms, on_name_changed, node);
    }
    mem_free(host);
}

void names_sync(struct routing *routing, struct pool *pool)
{
    if (pool->name_count == 0 || routing->resolver == NULL) {
        return;
    }
    const Skein__BackendSpec *spec = pool_spec(pool);
    uint64_t interval_ms =
        duration_ms(spec != NULL ? spec->resolve_interval : NULL, RESOLVER_DEFAULT_INTERVAL);
    uint64_t hold_ms = duration_ms(spec != NULL ? spec->resolve_hold : NULL, RESOLVER_DEFAULT_HOLD);
    char *servers = egress_nameservers(pool);
    struct endpoint_node *node;
    DL_FOREACH (pool->nodes, node) {
        if (node->host != NULL) {
            name_sync(routing, node, servers, MAX(interval_ms, (uint64_t)1), hold_ms);
        }
    }
    mem_free(servers);
}

/* ---- a pool ---- */

static int compare_ids(const void *a, const void *b)
{
    return strcmp((*(struct endpoint_node *const *)a)->id, (*(struct endpoint_node *const *)b)->id);
}

/* Addresses before names, names by id: of two endpoints with one address every node takes the same.
 */
static int compare_nodes(const void *a, const void *b)
{
    const struct endpoint_node *left = *(struct endpoint_node *const *)a;
    const struct endpoint_node *right = *(struct endpoint_node *const *)b;
    if ((left->host == NULL) != (right->host == NULL)) {
        return left->host == NULL ? -1 : 1;
    }
    return compare_ids(a, b);
}

/* Moves the endpoints that the Backend's endpointOrder names to the front, in that order. */
static void apply_order(const struct pool *pool, struct endpoint_node **nodes, size_t count)
{
    const Skein__BackendSpec *spec = pool_spec(pool);
    size_t placed = 0;
    for (size_t i = 0; i < spec->n_endpoint_order; i++) {
        char id[OBJECT_ID_MAX + ENDPOINT_ADDRESS_MAX + 2];
        struct endpoint_node *node = NULL;
        (void)snprintf(id, sizeof(id), "%s/%s", pool->name, spec->endpoint_order[i]);
        node = endpoint_find(pool->routing, id);
        for (size_t at = placed; node != NULL && at < count; at++) {
            if (nodes[at] == node) {
                memmove(&nodes[placed + 1], &nodes[placed], (at - placed) * sizeof(*nodes));
                nodes[placed++] = node;
                break;
            }
        }
    }
}

static void expand_name(struct endpoint_node *node, const struct proxy_endpoint *offer,
                        struct pool_expansion *expansion)
{
    struct endpoint_addr addrs[RESOLVER_ADDRS_MAX];
    size_t count = node_addresses(node, addrs);
    size_t first = expansion->count;
    for (size_t i = 0; i < count; i++) {
        if (!egress_allows(node, &addrs[i])) {
            continue;
        }
        expansion->endpoints[expansion->count] = *offer;
        expansion->endpoints[expansion->count].addr = addrs[i];
        expansion->nodes[expansion->count++] = node;
    }
    srv_set_weights(node, &expansion->endpoints[first], expansion->count - first);
}

struct endpoint_node **pool_ordered_nodes(const struct pool *pool)
{
    (void)pool_endpoints(pool);
    struct endpoint_node **nodes = mem_array(pool->endpoint_count + 1, sizeof(*nodes));
    size_t count = 0;
    for (struct endpoint_node *node = pool->nodes; node != NULL; node = node->next) {
        nodes[count++] = node;
    }
    if (count > 1 && pool_serves(pool) &&
        pool_spec(pool)->balance == SKEIN__BACKEND_SPEC__BALANCE__First) {
        qsort(nodes, count, sizeof(*nodes), compare_ids);
        apply_order(pool, nodes, count);
    } else if (pool->name_count > 0) {
        qsort(nodes, count, sizeof(*nodes), compare_nodes);
    }
    return nodes;
}

/* Whether backupOnlyWhenDown must wait for the first lookup of another endpoint's name. */
static bool withholds_backups(const struct pool *pool)
{
    const Skein__BackendSpec *spec = pool->name_count != 0 ? pool_spec(pool) : NULL;
    if (spec == NULL || !spec->backup_only_when_down) {
        return false;
    }
    for (const struct endpoint_node *node = pool->nodes; node != NULL; node = node->next) {
        struct proxy_endpoint offer;
        struct resolver_view view;
        if (node->watch != NULL && node_offers(node, &offer) && !offer.backup) {
            resolver_view(node->watch, &view);
            if (view.pending) {
                return true;
            }
        }
    }
    return false;
}

void pool_expand(const struct pool *pool, struct pool_expansion *ret_expansion)
{
    struct pool_expansion *expansion = ret_expansion;
    (void)pool_endpoints(pool); /* for name_count */
    size_t room = pool->endpoint_count + (size_t)pool->name_count * RESOLVER_ADDRS_MAX + 1;
    *expansion = (struct pool_expansion){
        .endpoints = mem_array(room, sizeof(*expansion->endpoints)),
        .nodes = mem_array(room, sizeof(struct endpoint_node *)),
    };
    if (!pool_serves(pool) || !pool_is_active(pool->routing, pool)) {
        return;
    }
    struct endpoint_node **nodes = pool_ordered_nodes(pool);
    bool has_no_backups = withholds_backups(pool);
    for (size_t i = 0; i < pool->endpoint_count; i++) {
        struct proxy_endpoint offer;
        if (!node_offers(nodes[i], &offer)) {
            continue;
        }
        if (offer.backup && has_no_backups) {
            offer.weight = 0;
        }
        offer.addr = node_addr(nodes[i]);
        if (nodes[i]->host != NULL) {
            expand_name(nodes[i], &offer, expansion);
        } else if (egress_allows(nodes[i], &offer.addr)) {
            expansion->nodes[expansion->count] = nodes[i];
            expansion->endpoints[expansion->count++] = offer;
        }
    }
    mem_free(nodes);
}

bool pool_is_resolving(const struct pool *pool)
{
    bool any = false;
    const struct endpoint_node *node;
    for (node = pool->name_count > 0 && pool_serves(pool) ? pool->nodes : NULL; node != NULL;
         node = node->next) {
        struct resolver_view view;
        if (!node_is_offered(node)) {
            continue;
        }
        if (node->watch == NULL) {
            return false; /* an address, which serves at once */
        }
        resolver_view(node->watch, &view);
        if (view.count > 0) {
            return false;
        }
        any = any || view.pending;
    }
    return any;
}

bool routing_is_resolving(const struct routing *routing)
{
    const struct pool *pool, *next;
    HASH_ITER (hh, routing->pools, pool, next) {
        const struct endpoint_node *node;
        for (node = pool->name_count > 0 ? pool->nodes : NULL; node != NULL; node = node->next) {
            struct resolver_view view;
            if (node->watch != NULL) {
                resolver_view(node->watch, &view);
                if (view.pending) {
                    return true;
                }
            }
        }
    }
    return false;
}
