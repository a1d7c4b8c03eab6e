/*
 * Finds the routes of a large host that a small write can affect, so that the previews can leave
 * out the others. The warnings are the same as with the whole host; docs/design/impact.md has the
 * conditions. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_NEAR_ROUTES_H
#define SKEIN_NODE_CONTROL_IMPACT_NEAR_ROUTES_H

#include "node/control/impact/impact_int.h"

/* Returns routes of one live host, in its order and followed by NULL (mem_free). Returns NULL if
 * the previews need whole hosts. */
const struct route **near_routes_find(struct preview *after);

#endif
