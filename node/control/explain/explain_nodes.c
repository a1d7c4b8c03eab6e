/*
 * The parts of an explanation that depend on which nodes serve the request: zones and caches.
 */
#include "node/control/compile/compile.h"

#include "node/control/explain/explain_int.h"
#include "node/control/routing/routing_int.h"
#include "node/proxy/route/proxy_zones.h"

#include <string.h>

/* ---- zones ---- */

static const char *zone_of_node(const struct explanation *explanation)
{
    return explanation->asked != NULL ? explanation->asked->zone : NULL;
}

static bool is_listed(const char *name, const char *const *names, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(name, names[i]) == 0) {
            return true;
        }
    }
    return false;
}

void explain_nearest_owner(struct explanation *explanation, const char *const *owners, size_t count)
{
    const struct owner_view *view = explanation->routing->sharding.view;
    const char *zone = zone_of_node(explanation);
    if (zone == NULL || view == NULL) {
        return;
    }
    for (size_t i = 0; i < view->count; i++) {
        const struct owner_member *member = view->named[i];
        if (member->usable && member->zone != NULL && strcmp(member->zone, zone) == 0 &&
            is_listed(member->name, owners, count)) {
            explain_step(explanation, "owners in zone %s, such as %s, are tried first", zone,
                         member->name);
            return;
        }
    }
    explain_step(explanation, "no owner is available in zone %s, so the traffic leaves the zone",
                 zone);
}

static bool has_endpoint_in(const struct pool *pool, const char *zone)
{
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        const char *own = endpoint_spec(endpoint_object(node))->zone;
        if (own != NULL && strcmp(own, zone) == 0) {
            return true;
        }
    }
    return false;
}

void explain_zone_preference(struct explanation *explanation, const struct pool *pool)
{
    const Skein__BackendSpec *spec = pool_spec(pool);
    if (spec == NULL || !spec->prefer_zone) {
        return;
    }
    const struct routing *routing = explanation->routing;
    const char *zone = zone_of_node(explanation);
    struct proxy_zone_split split;
    if (!compile_backend(spec, settings_spec_of(routing)).prefer_zone) {
        explain_step(explanation,
                     "preferZone of Backend %s has no effect: the balance of Settings selects the "
                     "same endpoint in every zone",
                     pool->name);
    } else if (!pool_is_active(routing, pool) || (zone != NULL && !explanation->asked->is_self)) {
        explain_step(explanation,
                     "Backend %s prefers the zone of the node that serves the request; that "
                     "node's own API explains the split",
                     pool->name);
    } else if (zone == NULL) {
        explain_step(explanation, "preferZone of Backend %s has no effect: %s has no label zone",
                     pool->name, explanation->node);
    } else if (!has_endpoint_in(pool, zone)) {
        explain_step(explanation, "Backend %s prefers zone %s, but has no endpoint there",
                     pool->name, zone);
    } else if (pool->backend == NULL || !backend_zone_split(pool->backend, &split)) {
        explain_step(explanation,
                     "preferZone of Backend %s has no effect now: its usable endpoints are all in "
                     "one zone, are backups, or too few are up",
                     pool->name);
    } else if (split.capacity_percent == 0 && split.local_percent == 0) {
        explain_step(explanation, "Backend %s prefers zone %s, but has no healthy capacity there",
                     pool->name, zone);
    } else {
        explain_step(explanation,
                     "Backend %s prefers zone %s: %u%% of new requests stay there; the zone has "
                     "%u%% of the healthy capacity and %u%% of the %s",
                     pool->name, zone, split.local_percent, split.capacity_percent,
                     split.load_percent, split.is_measured ? "traffic" : "nodes");
    }
}

/* ---- caches ---- */

enum { NODES_ASKED_MAX = 8 };

/* The nodes whose caches would see the request. */
static json_t *serving_nodes(struct explanation *explanation, enum way way)
{
    if (way != WAY_FORWARD) {
        return json_pack("[O]", json_object_get(explanation->json, "node"));
    }
    const json_t *owners = json_object_get(explanation->json, "owners");
    json_t *nodes = json_array();
    for (size_t i = 0; i < MIN(json_array_size(owners), (size_t)NODES_ASKED_MAX); i++) {
        (void)json_array_append(nodes, json_array_get(owners, i));
    }
    return nodes;
}

void explain_cache(struct explanation *explanation, const struct question *question,
                   const struct route *route, enum way way)
{
    const struct object *object = route_object(route);
    bool has_response = explanation->trace.response != NULL;
    if (route_spec(object)->cache == NULL) {
        if (has_response) {
            explain_step(explanation, "the route has no cache, so no response is stored");
        }
        return;
    }
    if (has_response && explanation->trace.status != 0) {
        explain_step(explanation,
                     "the request ends before the cache, so the given response is not evaluated");
    }
    (void)json_object_set_new(
        explanation->json, "cacheQuery",
        json_pack("{s:s,s:s,s:s%,s:o}", "namespace", object->message->metadata->namespace_, "host",
                  question->host, "target", question->target, question->target_len, "nodes",
                  serving_nodes(explanation, way)));
}
