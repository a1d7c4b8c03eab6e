/*
 * Finds the routes that a write could break, so that the others need no preview.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_SUSPECTS_H
#define SKEIN_NODE_CONTROL_IMPACT_SUSPECTS_H

#include "node/control/impact/preview.h"

/* Adds the changed objects that can affect traffic. Returns false if there are none. */
bool suspects_add_changes(struct preview *after);

/* The position of a search for suspects between its slices. It starts zeroed. */
struct suspect_sweep {
    char from[OBJECT_ID_MAX + 1]; /* the id of the next Route */
    bool is_complete;
};

/*
 * Adds one slice of the unchanged routes that depend on something that the write takes away. Routes
 * are scanned only if it takes away more than Backends with few routes. `changed` is an array with
 * the ids of Routes to examine again, or NULL.
 */
void suspects_add_routes(struct preview *after, struct suspect_sweep *sweep, const json_t *changed);

/* Adds the deleted routes that restrict access to `before`, and rivals for their ports to `after`.
 */
void suspects_add_deletions(struct preview *before, struct preview *after);

/* Whether an endpoint can take new requests. With `live`, those that are down there cannot. */
bool pool_has_endpoint(const struct pool *pool, const struct routing *live);

/* False if the pool has no usable endpoint, or if its preview has lost the last healthy one. */
bool pool_is_usable(const struct pool *pool);

/* Whether some node serves a route of these Shards, as an owner or on demand. */
bool shards_have_server(const struct shards *shards, uint64_t mask);

#endif
