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

/* All arguments are borrowed. */
struct crash_guard *crash_guard_new(struct gossip_net *net, struct objects *objects,
                                    const char *data_dir);
void crash_guard_free(struct crash_guard *guard); /* NULL is accepted */

/* Reads and logs this node's crash files. Call once all routes are loaded, also the sealed ones. */
void crash_guard_load(struct crash_guard *guard);

void crash_guard_use_keys(struct crash_guard *guard, const struct key_ring *ring);

/* Whether the previous process crashed a moment ago while it served. Its database is then as
 * current as that of a running node. */
bool crash_guard_is_restart(const struct crash_guard *guard);

/* The handler for FACT_CRASHES. */
void crash_guard_heard(void *guard, uint64_t member, uint16_t topic, const void *key,
                       size_t key_len, const void *value, size_t value_len);

/* These two only note the change. The guard may be NULL. */
void crash_guard_object_changed(struct crash_guard *guard, const struct object *object);
void crash_guard_members_changed(struct crash_guard *guard);

/* Applies what has changed. Call in every turn of the loop, before the node starts to serve. */
void crash_guard_turn(struct crash_guard *guard, bool serving);

/* Adds a block to the status of a route or of Settings, and to the result of explain. */
void crash_guard_status(const struct crash_guard *guard, const struct object *object);
void crash_guard_explain(const struct crash_guard *guard, json_t *explanation);

void crash_guard_metrics(const struct crash_guard *guard, struct buf *out);

#endif
