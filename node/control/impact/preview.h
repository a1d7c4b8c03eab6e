/*
 * A temporary routing index without a data plane. It holds some objects as they would be after a
 * write, and whatever their status depends on, so predictions use the code that routes traffic.
 * Thread: the control thread, within one turn of the loop.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_PREVIEW_H
#define SKEIN_NODE_CONTROL_IMPACT_PREVIEW_H

#include "node/control/cluster/objects.h"
#include "node/control/impact/change_set.h"
#include "node/control/routing/routing_claims.h"
#include "node/control/routing/routing_int.h"

struct preview {
    /* Set by the caller: */
    const struct routing *live; /* flushed */
    struct objects *objects;
    struct change_set changes;
    struct claim_write claims; /* of the same changes */
    const struct owner_view *owners;

    struct routing *routing; /* valid after preview_settle */
    struct preview_item *items;
    struct preview_item *settled; /* the last item that is in the index */
};

/* Returns the preview's copy of the object, or NULL if it would not exist. */
const struct object *preview_add(struct preview *preview, const struct kind *kind, const char *id);

/* As preview_add, but returns NULL if the object has not been added. */
const struct object *preview_find(const struct preview *preview, const struct kind *kind,
                                  const char *id);

/* Adds the Routes and TcpRoutes that `from` has. Returns whether any of them exists here. */
bool preview_add_routes(struct preview *preview, const struct preview *from);

/* Adds the routes and Listeners that claim a port. The port 0 stands for all Listeners. */
void preview_add_port_rivals(struct preview *preview, uint32_t port);

/* Adds the dependencies of the added objects, and decides admission. More may be added later. */
void preview_settle(struct preview *preview);
void preview_deinit(struct preview *preview);

/* Whether the configuration lets the endpoint take new requests. Health does not count. */
bool endpoint_is_usable(const struct endpoint_node *node);

#endif
