/*
 * Names the change marks (cluster/change_marks.h) that the status of an object depends on.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_STATUS_STATUS_INPUTS_H
#define SKEIN_NODE_CONTROL_STATUS_STATUS_INPUTS_H

#include "admin/server/change.h"
#include "node/control/routing/routing.h"

/* A table of Backends with many routes. NULL is an empty one. */
struct shared_pool;

struct status_sources {
    const struct routing *routing; /* flushed */
    struct shared_pool **shared_pools;
    uint32_t (*report_slot)(const char *subject);
    bool (*has_problem)(void *ctx, const struct kind *kind, const char *id); /* as in admin_ops */
    void *ctx;
};

void status_inputs(const struct status_sources *sources, const struct object *object,
                   struct admin_status_inputs *ret_inputs);

/* Marks the routes of shared Backends whose condition has changed. Call it before a scan. */
void status_inputs_update(const struct status_sources *sources);

void shared_pools_clear(struct shared_pool **table);

/* Follows the id of a Route and a tab in the subject of the report on its last error. */
#define LAST_ERROR "last error"

#endif
