/*
 * Finds the routes that would serve a Backend on a further host, while a host that serves it now
 * has a separate route that protects some of its paths. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_EXPOSURE_H
#define SKEIN_NODE_CONTROL_IMPACT_EXPOSURE_H

#include "node/control/impact/preview.h"

struct exposure {
    const struct admin_change *route;
    const struct host *source; /* in the live index */
};

/* The caller frees `items`. */
struct exposure_list {
    struct exposure *items;
    size_t count;
};

/* Adds the routes of both hosts of each result to the previews. */
struct exposure_list exposures_find(struct preview *before, struct preview *after);

/* Whether a target of the first route is also one of the second. The indexes may differ. */
bool routes_share_backend(const struct route *a, const struct route *b);

#endif
