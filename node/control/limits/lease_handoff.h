/*
 * Shares a node's slots between its processes during and after an in-place upgrade.
 *
 * Only the newest process can talk to other nodes, but an older one finishes its requests. Each
 * older process therefore has a table in shared memory. It records there what it wants, and takes
 * slots out when it no longer needs them. The newest process counts the table's slots as in use,
 * and adds slots to it. A file lock shows whether the older process still runs. Thread: control.
 */
#ifndef SKEIN_NODE_CONTROL_LIMITS_LEASE_HANDOFF_H
#define SKEIN_NODE_CONTROL_LIMITS_LEASE_HANDOFF_H

#include "node/base/defs.h"

#include <stdatomic.h>

/* Different versions share this layout. */
struct handoff_slots {
    uint64_t key;
    _Atomic uint32_t held;
    _Atomic uint32_t wanted;
};

struct handoff_table {
    int fd;
    struct handoff_slots *slots; /* ordered by key */
    size_t count;
    uint64_t *seen; /* `held` and `wanted` of each entry at the last scan */
    struct handoff_table *next;
    bool is_own; /* a process cannot see its own lock */
};

/* For the older process. Sorts `slots`. Returns NULL if the system lacks the resources. */
struct handoff_table *handoff_table_create(struct handoff_slots *slots, size_t count);

/* For the newest process. Takes over the descriptor, also if it fails and returns NULL. */
struct handoff_table *handoff_table_open(int fd);

/* NULL is accepted. */
void handoff_table_free(struct handoff_table *table);

struct handoff_slots *handoff_table_find(const struct handoff_table *table, uint64_t key);

/* Visits the keys that have changed since the last scan. Returns false if the table's process has
 * exited; all its entries are zero then. */
bool handoff_table_scan(struct handoff_table *table, void (*visit)(void *ctx, uint64_t key),
                        void *ctx);

#endif
