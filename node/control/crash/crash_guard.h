/*
 * Collects the crashes of all nodes and blocks the routes that keep causing them
 * (docs/design/crashes.md). Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_CRASH_CRASH_GUARD_H
#define SKEIN_NODE_CONTROL_CRASH_CRASH_GUARD_H

#include "gossip/net/gossip_net.h"
#include "node/control/cluster/objects.h"

#include <jansson.h>

struct crash_guard;

void crash_guard_use_keys(struct crash_guard *guard, const struct key_ring *ring);

/* Whether the previous process crashed a moment ago while it served. Its database is then as
 * current as that of a running node. */
bool crash_guard_is_restart(const struct crash_guard *guard);

/* Applies what has changed. Call in every turn of the loop, before the node starts to serve. */
void crash_guard_turn(struct crash_guard *guard, bool serving);

#endif
