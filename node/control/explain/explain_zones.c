/*
 * The steps of an explanation that depend on zones: the nearest owner, and preferZone.
 */
#include "node/control/compile/compile.h"
#include "node/control/explain/explain_int.h"
#include "node/control/routing/routing_int.h"
#include "node/proxy/route/proxy_zones.h"

#include <string.h>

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
