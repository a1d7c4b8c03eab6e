/*
 * What keeps Backends and endpoints from taking traffic, for their status and that of routes.
 */
#include "node/control/status/status_int.h"

#include "node/base/mem.h"
#include "node/base/socket_path.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/routing/routing_check_specs.h"
#include "node/control/routing/routing_grants.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_tcp.h"
#include "node/control/status/status.h"

#include <stdio.h>
#include <string.h>

/* ---- drains and health checks of endpoints ---- */

enum { DRAINS_NAMED_MAX = 5 };

static char *drain_warning(const struct endpoint_node *node)
{
    const Skein__Metadata *metadata = endpoint_object(node)->message->metadata;
    const Skein__EndpointDrainSpec *spec =
        (const void *)drains_find(node->pool->routing, node->id)->message->spec;
    bool has_reason = spec->reason != NULL;
    return mem_printf("endpoint %s is drained%s%.100s%s until: skeinctl undrain endpoint %s -n %s",
                      endpoint_spec(endpoint_object(node))->address, has_reason ? " (" : "",
                      has_reason ? spec->reason : "", has_reason ? ")" : "", metadata->name,
                      metadata->namespace_);
}

static char *check_warning(const struct endpoint_node *node)
{
    return mem_printf("a part of the healthCheck of endpoint %s has no effect: port needs a check "
                      "of the Backend, path an Http check, and bodyPattern one with a body",
                      endpoint_spec(endpoint_object(node))->address);
}

/* Returns a warning if preferZone is set but no endpoint is in the zone of a node. */
static char *zone_warning(const struct pool *pool)
{
    const Skein__BackendSpec *spec = pool_spec(pool);
    const struct owner_view *view = pool->routing->sharding.view;
    if (spec == NULL || !spec->prefer_zone || pool->endpoint_count == 0 || view == NULL) {
        return NULL;
    }
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        const char *zone = endpoint_spec(endpoint_object(node))->zone;
        for (size_t i = 0; zone != NULL && i < view->count; i++) {
            if (view->members[i].zone != NULL && strcmp(view->members[i].zone, zone) == 0) {
                return NULL;
            }
        }
    }
    return mem_strdup(
        "preferZone has no effect: no endpoint's zone equals the label zone of a node");
}

static void report_backend(const struct object *object, const struct pool *pool)
{
    size_t drained = 0;
    const struct endpoint_node *ignored = NULL;
    bool may_have_backups = pool->endpoint_count == 0;
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        if (node->is_drained && ++drained <= DRAINS_NAMED_MAX) {
            status_warn(object, drain_warning(node));
        }
        ignored = ignored == NULL && endpoint_check_is_ignored(node) ? node : ignored;
        /* The endpoint of a lost agent becomes a backup. */
        const Skein__EndpointSpec *endpoint = endpoint_spec(endpoint_object(node));
        may_have_backups |= endpoint->backup || endpoint->agent != NULL;
    }
    if (drained > DRAINS_NAMED_MAX) {
        status_warn(object, mem_printf("further drained endpoints: %zu; see \"skeinctl get "
                                       "endpointdrains\"",
                                       drained - DRAINS_NAMED_MAX));
    }
    status_warn(object, ignored != NULL ? check_warning(ignored) : NULL);
    status_warn(object, zone_warning(pool));
    if (!may_have_backups && pool_spec(pool) != NULL && pool_spec(pool)->ordered_backups) {
        status_warn(
            object,
            mem_strdup("spec.orderedBackups has no effect while no endpoint has backup: true"));
    }
}

void status_endpoints(const struct routing *routing, const struct object *object)
{
    const ProtobufCMessageDescriptor *type = object->kind->descriptor;
    const struct endpoint_node *node = NULL;
    if (type == &skein__backend__descriptor) {
        const struct pool *pool = pool_named(routing, object->id);
        if (pool != NULL) {
            report_backend(object, pool);
        }
    } else if (type == &skein__endpoint_drain__descriptor) {
        node = endpoint_find(routing, object->id);
        status_warn(object, node == NULL ? mem_strdup("there is no such Endpoint yet") : NULL);
    } else if (type == &skein__endpoint__descriptor) {
        node = endpoint_find(routing, object->id);
        if (node != NULL && node->is_drained) {
            Skein__EndpointStatus *status = (void *)object->message->status;
            status->has_drained = status->drained = true;
            status_warn(object, drain_warning(node));
        }
        status_warn(object,
                    node != NULL && endpoint_check_is_ignored(node) ? check_warning(node) : NULL);
    }
}

/* ---- the Backends of a route ---- */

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

/* The pools of the targets come first. */
struct used_pools {
    struct pool *const *items;
    size_t count;
    Skein__Target *const *targets;
    size_t target_count;
};

static struct used_pools pools_of(const struct routing *routing, const struct object *route)
{
    struct used_pools pools = {.count = 0};
    if (route->kind->descriptor == &skein__route__descriptor) {
        const struct route *entry = route_entry(routing, route->id, NULL);
        if (entry != NULL) {
            pools = (struct used_pools){entry->pools, entry->pool_count, route_spec(route)->to,
                                        entry->target_count};
        }
    } else {
        const struct tcp_route *entry = tcp_route_find(routing, route->kind, route->id);
        if (entry != NULL) {
            const Skein__TcpRouteSpec *spec = tcp_spec(route);
            pools =
                (struct used_pools){entry->pools, entry->pool_count, spec->to, entry->target_count};
        }
    }
    return pools;
}

void status_backend_problems(const struct routing *routing, const struct object *route,
                             json_t *cache, json_t *problems)
{
    struct used_pools pools = pools_of(routing, route);
    for (size_t i = 0; i < pools.count; i++) {
        const struct pool *pool = pools.items[i];
        bool is_unused =
            i < pools.target_count && pools.targets[i]->has_weight && pools.targets[i]->weight == 0;
        if (!is_unused && pool->exists) {
            add_problem(routing, pool, cache, problems);
        } else if (pool_is_only_for_waf(pool, route->id)) {
            (void)json_array_append_new(
                problems, json_sprintf("Backend %s has wafOnly, so only waf.backend can name it",
                                       pool_backend_id(pool)));
        }
    }
}

bool status_any_backend(const struct routing *routing, const struct kind *kind, const char *id,
                        bool (*visit)(void *arg, const char *backend), void *arg)
{
    struct used_pools pools = {.count = 0};
    if (kind->descriptor == &skein__route__descriptor) {
        const struct route *entry = route_entry(routing, id, NULL);
        if (entry != NULL) {
            pools = (struct used_pools){.items = entry->pools, .count = entry->pool_count};
        }
    } else if (kind_is_port_route(kind)) {
        const struct tcp_route *entry = tcp_route_find(routing, kind, id);
        if (entry != NULL) {
            pools = (struct used_pools){.items = entry->pools, .count = entry->pool_count};
        }
    }
    bool found = false;
    for (size_t i = 0; i < pools.count && !found; i++) {
        found = visit(arg, pool_backend_id(pools.items[i]));
    }
    return found;
}

const char *status_endpoint_subject(const char *id, char out[OBJECT_ID_MAX + 1])
{
    const char *address = endpoint_address_slash(id);
    (void)snprintf(out, OBJECT_ID_MAX + 1, "%.*s%s", (int)strcspn(id, "/"), id,
                   address != NULL ? address : "");
    return out;
}

static void warn_of_client_ports(const struct pool *pool, const struct object *route)
{
    struct port_span permitted = backend_client_ports(pool_spec(pool));
    if (!port_span_covers(permitted, port_route_ports(tcp_spec(route)))) {
        char text[PORT_SPAN_TEXT_MAX];
        status_warn(
            route,
            mem_printf("Backend %s has clientPorts %s, and refuses the clients of other ports",
                       pool->name, port_span_format(permitted, text)));
    }
}

void status_udp_warnings(const struct routing *routing, const struct object *route)
{
    struct used_pools pools = pools_of(routing, route);
    for (size_t i = 0; i < pools.count; i++) {
        const char *error = pool_protocol_error(pools.items[i], route);
        if (error != NULL) {
            status_warn(route, mem_printf("Backend %s %s", pool_backend_id(pools.items[i]), error));
        } else if (pools.items[i]->keeps_port && kind_is_port_route(route->kind)) {
            warn_of_client_ports(pools.items[i], route);
        }
    }
    const struct tcp_route *entry =
        kind_is_udp_route(route->kind) ? tcp_route_find(routing, route->kind, route->id) : NULL;
    const char *own = entry != NULL ? claims_own_use(routing, entry->claims) : NULL;
    if (own != NULL) {
        status_warn(route, mem_printf("the port stays closed: this node uses it for %s", own));
    }
}
