/*
 * Adds the warnings that an apply also prints, so that a user learns what it did not change.
 */
#include "node/control/status/status_endpoints.h"

#include "node/base/mem.h"
#include "node/control/routing/routing_check_specs.h"
#include "node/control/routing/routing_int.h"
#include "node/control/status/status.h"

#include <string.h>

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
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        if (node->is_drained && ++drained <= DRAINS_NAMED_MAX) {
            status_warn(object, drain_warning(node));
        }
        ignored = ignored == NULL && endpoint_check_is_ignored(node) ? node : ignored;
    }
    if (drained > DRAINS_NAMED_MAX) {
        status_warn(object, mem_printf("further drained endpoints: %zu; see \"skeinctl get "
                                       "endpointdrains\"",
                                       drained - DRAINS_NAMED_MAX));
    }
    status_warn(object, ignored != NULL ? check_warning(ignored) : NULL);
    status_warn(object, zone_warning(pool));
}

void status_endpoints(const struct routing *routing, const struct object *object)
{
    const ProtobufCMessageDescriptor *type = object->kind->descriptor;
    const struct endpoint_node *node = NULL;
    if (type == &skein__backend__descriptor) {
        const struct pool *pool = NULL;
        HASH_FIND_STR(routing->pools, object->id, pool);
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
