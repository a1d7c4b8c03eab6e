/*
 * A route depends on its hosts, its namespace, its failure reports and its Backends. Every change
 * of a route or an endpoint marks the Backend, so the routes of a Backend that many of them share
 * depend only on its condition: what their statuses say about it, and whether it has a problem.
 */
#include "node/control/status/status_inputs.h"

#include "node/base/mem.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/routing/routing_grants.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_probe_tls.h"
#include "node/control/status/status.h"
#include "proto/validate/acme.h"
#include "proto/validate/route_oidc.h"

#include <stdio.h>
#include <string.h>

enum { SHARED_ROUTES_MIN = 16, REPORTED_ENDPOINTS_MAX = 8 };

/* Marked before each scan, for objects with more inputs than fit. */
static const char always[] = "every scan";

struct shared_pool {
    UT_hash_handle hh;
    uint64_t time; /* of the condition */
    unsigned condition;
    uint32_t slot;
    char name[];
};

static void add(struct admin_status_inputs *inputs, uint32_t slot)
{
    size_t at = 0;
    if (inputs->count + 2 <= ADMIN_STATUS_INPUTS_MAX) {
        at = inputs->count;
        inputs->count += 2;
    } else {
        slot = change_slot(always);
    }
    inputs->slots[at] = (uint16_t)(slot >> 16);
    inputs->slots[at + 1] = (uint16_t)slot;
}

static void add_failures(const struct status_sources *sources, const struct object *object,
                         struct admin_status_inputs *inputs)
{
    char subject[OBJECT_ID_MAX + 32];
    (void)snprintf(subject, sizeof(subject), "%s\t%s", object->id, object->kind->name);
    add(inputs, sources->report_slot(subject));
    if (object->kind->descriptor == &skein__route__descriptor) {
        (void)snprintf(subject, sizeof(subject), "%s\t" LAST_ERROR, object->id);
        add(inputs, sources->report_slot(subject));
    }
}

static void add_endpoint_problems(const struct pool *pool, struct admin_status_inputs *inputs)
{
    if (pool->endpoint_count > REPORTED_ENDPOINTS_MAX) {
        add(inputs, change_slot(CHANGE_PROBLEMS));
        return;
    }
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        char subject[OBJECT_ID_MAX + 1];
        add(inputs, change_slot(status_endpoint_subject(node->id, subject)));
    }
}

/* A non-owner learns the health of endpoints from reports. */
static void add_pool(const struct status_sources *sources, const struct pool *pool,
                     struct admin_status_inputs *inputs)
{
    add(inputs, change_slot(pool->name));
    add_endpoint_problems(pool, inputs);
    inputs->is_volatile |= pool->name_count > 0;
    if (pool_is_active(sources->routing, pool)) {
        return;
    }
    if (pool->endpoint_count > REPORTED_ENDPOINTS_MAX) {
        add(inputs, change_slot(CHANGE_REPORTS));
        return;
    }
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        add(inputs, sources->report_slot(node->id));
    }
}

static unsigned condition_of(const struct status_sources *sources, const struct pool *pool)
{
    const struct routing *routing = sources->routing;
    struct routing_pool_view view = {0};
    (void)routing_pool_view(routing, pool->name, &view);
    char *warning = pool->exists ? probe_tls_warning(routing, pool_object(pool)) : NULL;
    const bool facts[] = {
        view.exists,
        view.ready == 0,
        view.down == view.offering,
        warning != NULL,
        pool->extra->egress != NULL,
        sources->has_problem(sources->ctx, kind_by_name("Backend"), pool_backend_id(pool))};
    mem_free(warning);
    unsigned condition = 0;
    for (size_t i = 0; i < ARRAY_LEN(facts); i++) {
        condition |= (unsigned)facts[i] << i;
    }
    return condition;
}

static uint32_t shared_slot(const struct status_sources *sources, const struct pool *pool)
{
    struct shared_pool *shared = NULL;
    HASH_FIND_STR(*sources->shared_pools, pool->name, shared);
    if (shared == NULL) {
        size_t len = strlen(pool->name);
        shared = mem_new(sizeof(*shared) + len + 1);
        memcpy(shared->name, pool->name, len + 1);
        shared->slot = ~change_slot(pool->name);
        shared->condition = condition_of(sources, pool);
        HASH_ADD_KEYPTR(hh, *sources->shared_pools, shared->name, (unsigned)len, shared);
    }
    return shared->slot;
}

static void add_route(const struct status_sources *sources, const struct object *object,
                      struct admin_status_inputs *inputs)
{
    const Skein__RouteSpec *spec = route_spec(object);
    inputs->is_volatile = spec != NULL && spec->tls != NULL; /* CAs and CRLs expire */
    if (spec != NULL && acme_is_requested(spec)) {
        add(inputs, change_slot(CHANGE_ACME));
    }
    add(inputs, change_slot(object->message->metadata->namespace_));
    add_failures(sources, object, inputs);
    if (route_oidc(spec) != NULL) {
        add(inputs, change_slot(CHANGE_REPORTS));
    }
    const struct route *route = NULL;
    HASH_FIND_STR(sources->routing->routes, object->id, route);
    for (size_t i = 0; route != NULL && i < route->pool_count; i++) {
        const struct pool *pool = route->pools[i];
        if (pool->route_count >= SHARED_ROUTES_MIN) {
            add(inputs, shared_slot(sources, pool));
        } else {
            add_pool(sources, pool, inputs);
        }
    }
    for (; route != NULL; route = route_extra(route)->sibling) {
        add(inputs, change_slot(route->host->name));
    }
}

void status_inputs(const struct status_sources *sources, const struct object *object,
                   struct admin_status_inputs *ret_inputs)
{
    const ProtobufCMessageDescriptor *type = object->kind->descriptor;
    const struct pool *pool = NULL;
    const struct endpoint_node *node = NULL;
    ret_inputs->count = 0;
    ret_inputs->is_volatile = false;
    add(ret_inputs, change_slot(object->id)); /* a conflict marks it */
    if (type == &skein__route__descriptor) {
        add_route(sources, object, ret_inputs);
    } else if (type == &skein__backend__descriptor) {
        pool = pool_named(sources->routing, object->id);
        add_failures(sources, object, ret_inputs);
    } else if (type == &skein__endpoint__descriptor) {
        node = endpoint_find(sources->routing, object->id);
        pool = node != NULL ? node->pool : NULL;
    } else {
        ret_inputs->is_volatile = true;
    }
    if (pool != NULL) {
        add_pool(sources, pool, ret_inputs);
    }
}

/* Returns false if the Backend is no longer shared. */
static bool update_shared(const struct status_sources *sources, struct shared_pool *shared,
                          uint64_t now)
{
    const struct pool *pool = pool_named(sources->routing, shared->name);
    if (pool == NULL || pool->route_count < SHARED_ROUTES_MIN) {
        change_mark_slot(shared->slot);
        return false;
    }
    struct admin_status_inputs inputs = {0};
    add_pool(sources, pool, &inputs);
    if (change_marked_since(inputs.slots, inputs.count, shared->time)) {
        unsigned condition = condition_of(sources, pool);
        if (condition != shared->condition || pool->extra->egress != NULL) {
            change_mark_slot(shared->slot);
        }
        shared->condition = condition;
        shared->time = now;
    }
    return true;
}

void status_inputs_update(const struct status_sources *sources)
{
    uint64_t now = change_marks_now();
    struct shared_pool *shared, *next;
    change_mark(always);
    HASH_ITER (hh, *sources->shared_pools, shared, next) {
        struct routing_mark mark = routing_mark(sources->routing);
        if (!update_shared(sources, shared, now)) {
            ASSERT(*sources->shared_pools != NULL);
            HASH_DEL(*sources->shared_pools, shared);
            mem_free(shared);
        }
        routing_release(sources->routing, mark);
    }
}

void shared_pools_clear(struct shared_pool **table)
{
    HASH_FREE_ALL(*table, mem_free);
}
