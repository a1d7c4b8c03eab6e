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

/* Logs the crashes of earlier processes, whose objects now have names. From now on, the guard
 * passes the row of an object that becomes blocked to `apply`, so that a stand-in replaces the
 * object. */
void crash_guard_loaded(struct crash_guard *guard,
                        void (*apply)(void *ctx, const struct row *row, const struct row *old),
                        void *ctx);

/* Appends a sentence for each blocked object to the array. */
void crash_guard_warnings(const struct crash_guard *guard, json_t *warnings);

void crash_guard_use_keys(struct crash_guard *guard, const struct key_ring *ring);

/* Whether the previous process crashed a moment ago while it served. Its database is then as
 * current as that of a running node. */
bool crash_guard_is_restart(const struct crash_guard *guard);

/* The wall clock time of this node's latest crash or hang, or 0. */
uint64_t crash_guard_own_crash_ms(const struct crash_guard *guard);

/* Applies what has changed. Call in every turn of the loop, before the node starts to serve. */
void crash_guard_turn(struct crash_guard *guard, bool serving);

#endif
