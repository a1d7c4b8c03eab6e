/*
 * Applies what a sync session has staged: its rows, its inventory, its marks and its floor.
 *
 * That normally takes one event. While the driver allows it (gossip_allow_slices), a large commit
 * takes a slice in each tick instead, so that the node keeps answering probes and the disk keeps
 * up. The table is not a state that anyone wrote until the last slice. Until then no session sends
 * or starts, rumors are held, writes are refused, no deletion is forgotten, and the disk's
 * transaction stays open.
 *
 * While the driver serves from the table, it can pause a large commit or a large local write
 * (ops.must_pause). The same rules apply, except that the disk gets nothing until the end, and that
 * other sessions wait instead of ending. An event that needs the whole table completes the change.
 * Private to gossip/core.
 */
#ifndef SKEIN_GOSSIP_CORE_SYNC_COMMIT_H
#define SKEIN_GOSSIP_CORE_SYNC_COMMIT_H

#include "gossip/core/stage.h"
#include "gossip/core/sync/inventory.h"

enum commit_phase {
    COMMIT_IDLE = 0,
    COMMIT_OLD_ROWS, /* first, so that a full quarantine stops the commit before any recent write */
    COMMIT_ROWS,
    COMMIT_INVENTORY,
    COMMIT_MARKS,
};

struct commit {
    enum commit_phase phase;
    size_t position; /* in the rows, the inventory's frontier or the marks */
    struct stage stage;
    struct inventory_in inventory;
    uint64_t stream; /* may have ended */
    uint64_t floor;  /* of the peer */
    uint64_t slice_ms;
    uint64_t keepalive_ms;
    bool changed;
    bool may_slice;
    bool may_pause;
};

/* Several batches that the disk stores together; see persist.c. */
struct transaction {
    bool is_open;      /* the last batch that the disk was given has `more` */
    size_t rows_left;  /* of those that waited when it began; its last batch takes all others */
    uint32_t *numbers; /* owned: the entries of its earlier batches, for a retry */
    size_t number_count;
    struct kv_entry **removed; /* owned and held: those of them that left the table */
    size_t removed_count;
};

/* Takes the stage and the inventory of the stream. False: the session must end as incomplete. */
bool commit_begin(struct gossip *core, struct stream *stream, uint64_t floor);
void commit_tick(struct gossip *core);
void commit_deinit(struct gossip *core);

/* Whether a change of so many rows is large enough for ops.must_pause. */
bool commit_may_pause(const struct gossip *core, size_t row_count);
/* Applies the rest of a paused commit or write, if there is one. */
void commit_complete(struct gossip *core);
/* Continues the rumors and sessions that have waited for a paused change. */
void commit_resume_others(struct gossip *core);

#endif
