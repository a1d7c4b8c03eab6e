/*
 * Repeats the warnings of Routes in the status of their Policy, because a user who writes only the
 * Policy sees no other status. The cost is that of POLICY_ROUTES_EXAMINED statuses.
 */
#include "node/control/impact/policy_findings.h"

#include "node/base/mem.h"
#include "node/control/status/status.h"

enum { WARNINGS_SHOWN = 5 };

/* `found` maps each text to the ids of its Routes. */
static void collect(json_t *found, const struct object *route)
{
    const Skein__RouteStatus *status = (const void *)route->message->status;
    /* The census reports a Route that a Policy closes, and no Policy decides about claims. */
    for (size_t i = 0; status != NULL && status->admitted && i < status->n_warnings; i++) {
        if (json_object_get(found, status->warnings[i]) == NULL) {
            (void)json_object_set_new_nocheck(found, status->warnings[i], json_array());
        }
        (void)json_array_append_new(json_object_get(found, status->warnings[i]),
                                    json_string_nocheck(route->id));
    }
}

void policy_show_route_warnings(const struct policy_census *census, const struct object *policy,
                                const struct object *(*find)(void *arg, const char *id),
                                void (*fill)(void *arg, const struct object *route), void *arg)
{
    if (policy->kind->descriptor != &skein__policy__descriptor) {
        return;
    }
    const char *ids[POLICY_ROUTES_EXAMINED];
    size_t count = policy_census_first_routes(census, policy->id, ids);
    json_t *found = json_object();
    for (size_t i = 0; i < count; i++) {
        const struct object *route = find(arg, ids[i]);
        if (route == NULL) {
            continue;
        }
        ProtobufCMessage *held = route->message->status;
        route->message->status = NULL;
        fill(arg, route);
        collect(found, route);
        message_free(route->message->status);
        route->message->status = held;
    }
    /* A warning that several Routes share probably comes from the Policy, so it comes first. */
    size_t shown = 0;
    for (size_t sharers = count; sharers > 0; sharers--) {
        for (void *at = json_object_iter(found); at != NULL && shown < WARNINGS_SHOWN;
             at = json_object_iter_next(found, at)) {
            const json_t *routes = json_object_iter_value(at);
            if (MIN(json_array_size(routes), count) == sharers) {
                shown++;
                status_warn(policy,
                            mem_printf("Route %s%s: %s",
                                       json_string_value(json_array_get(routes, 0)),
                                       sharers > 1 ? " and others" : "", json_object_iter_key(at)));
            }
        }
    }
    if (json_object_size(found) > shown) {
        status_warn(policy, mem_printf("further warnings of its Routes: %zu",
                                       json_object_size(found) - shown));
    }
    json_decref(found);
}
