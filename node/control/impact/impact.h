/*
 * Predicts what a write would do to traffic and protection. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_IMPACT_H
#define SKEIN_NODE_CONTROL_IMPACT_IMPACT_H

#include "admin/server/admin.h"

struct gossip;
struct objects;
struct ownership;
struct routing;

struct impact_parts {
    const struct routing *routing; /* flushed */
    struct objects *objects;
    const struct ownership *ownership;
    const struct gossip *core;
};

/* See admin_ops.predict. */
json_t *impact_predict(const struct impact_parts *parts, const struct admin_prediction *request);

#endif
