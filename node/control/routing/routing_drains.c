/*
 * Keeps endpoint_node.is_drained in sync with the EndpointDrain objects.
 */

#include "node/base/mem.h"
#include "node/control/routing/routing_int.h"

#include <string.h>

struct endpoint_drain {
    const struct object *object;
    UT_hash_handle hh; /* by object id */
};

void drains_change(struct routing *routing, const struct object *now, const struct object *before)
{
    const char *id = now != NULL ? now->id : before->id;
    struct endpoint_drain *drain = NULL;
    HASH_FIND_STR(routing->drains, id, drain);
    if (drain != NULL) {
        HASH_DEL(routing->drains, drain);
        mem_free(drain);
    }
    if (now != NULL) {
        drain = mem_new(sizeof(*drain));
        drain->object = now;
        HASH_ADD_KEYPTR(hh, routing->drains, id, strlen(id), drain);
    }
    struct endpoint_node *node = endpoint_find_loaded(routing, id);
    if (node != NULL) {
        node->is_drained = now != NULL;
        mark_pool(routing, node->pool);
    }
}

const struct object *drains_find(const struct routing *routing, const char *id)
{
    const struct endpoint_drain *drain = NULL;
    HASH_FIND_STR(routing->drains, id, drain);
    return drain != NULL ? drain->object : NULL;
}

void drains_clear(struct routing *routing)
{
    HASH_FREE_ALL(routing->drains, mem_free);
}
