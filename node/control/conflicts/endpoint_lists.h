/*
 * Makes one of several concurrent writes of a Backend's whole list of endpoints win whole.
 *
 * A list write changes only the Backend and Endpoint rows that differ, which is all that version
 * 0.2 reads. It ends with a list row (list_row.h) that holds the whole result. A deletion of the
 * Backend ends with a tombstone of that row. The gossip core picks the winner among list rows, and
 * its vector names the last list write of each node.
 *
 * 1. A list is contested if its vector has a write that its author had not seen. A tombstone with
 *    several writers may always be contested.
 * 2. While a list is contested, it replaces every row that it covers: each row that a node wrote no
 *    later than its own last list write. It also replaces rows that are absent, since Endpoint
 *    tombstones are collected. Other rows are single writes and stay.
 * 3. The same holds while a list is early: it has arrived before the rows of a list that its author
 *    had seen.
 * 4. One node writes the result of a contest as ordinary rows, which ends it. This repair is a list
 *    write itself, and is backdated so that it loses against every newer write.
 *
 * What a node serves is therefore a function of its rows, in whatever order they arrive.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_CONFLICTS_ENDPOINT_LISTS_H
#define SKEIN_NODE_CONTROL_CONFLICTS_ENDPOINT_LISTS_H

#include "gossip/core/gossip.h"
#include "node/control/cluster/objects.h"
#include "node/control/conflicts/list_row.h"

struct endpoint_lists;

struct list_source {
    struct objects *objects;
    const struct row *(*find)(void *ctx, uint16_t kind, const char *id); /* as gossip_find */
    bool (*has)(void *ctx, const struct dot *dot); /* whether this write has arrived */
    void *ctx;
};

/* The rows of one change-set. Zeroed is empty. It owns the ids, which end with a NUL, and values.
 */
struct row_batch {
    struct gossip_change *rows;
    size_t count;
    size_t bytes;
};

/* Copies the id and the value. A NULL value makes a tombstone. */
void row_batch_add(struct row_batch *batch, const struct gossip_change *change);
void row_batch_deinit(struct row_batch *batch);

struct endpoint_lists *endpoint_lists_new(const struct list_source *source);
void endpoint_lists_free(struct endpoint_lists *lists);

/* Must pass the row to objects_apply. */
typedef void (*row_server)(void *ctx, const struct row *row);

/* A row of any kind, or the vector of a list row, has changed. Calls `serve` with each row that the
 * table of objects has to follow. */
void endpoint_lists_apply(struct endpoint_lists *lists, const struct row *row, row_server serve,
                          void *ctx);

/* Call in every turn of the loop once the node serves, and before it publishes routes. Rule 3
 * applies from the first call on. May call the last `serve`. */
void endpoint_lists_poll(struct endpoint_lists *lists);

/* The stored form of an object of the table. Its value is NULL if there is no such object. */
struct gossip_change endpoint_lists_served(const struct endpoint_lists *lists, uint16_t kind,
                                           const char *id);

/* Whether this Backend or Endpoint row is covered by its list (rule 2), given the write `dot`. */
bool endpoint_lists_cover(const struct endpoint_lists *lists, const struct row *row,
                          const struct dot *dot);

/* Shallow copies of the Backend and Endpoint rows of a batch, in ascending order of id. */
struct list_changes {
    struct gossip_change *rows;
    size_t count;
};

/* The batch has all changes of a write except its lists. The caller frees `rows`. */
struct list_changes endpoint_lists_changes(const struct endpoint_lists *lists,
                                           const struct row_batch *batch);

/* Appends the list row of a Backend to that batch. False: it does not fit, and is left out. */
bool endpoint_lists_write(const struct endpoint_lists *lists, const char *backend,
                          const struct list_changes *changes, struct row_batch *batch);

/* Adds repairs to an empty batch: immediately for the lists that node `self` wrote, and for others
 * that have been contested for `wait_ms`. */
void endpoint_lists_repair(struct endpoint_lists *lists, uint64_t self, uint64_t now_ms,
                           uint64_t wait_ms, struct row_batch *batch);

#endif
