/*
 * The list of existing keys that replaces collected tombstones in a sync (rule 3 of collect.h).
 *
 * The list describes the table at the moment of the session's marks. The sender walks the table
 * while it has credit, so each change of a key meanwhile first records whether that key existed.
 * Private to gossip/core.
 */
#ifndef SKEIN_GOSSIP_CORE_SYNC_INVENTORY_H
#define SKEIN_GOSSIP_CORE_SYNC_INVENTORY_H

#include "gossip/core/kv.h"

struct gossip;
struct stage;
struct stream;
struct sync_range;

/* A set of key hashes with open addressing. It starts zeroed. */
struct key_set {
    uint64_t *slots; /* 0: free */
    size_t slot_count;
    size_t count;
};

/* The arrays of both structs are owned. */
struct inventory_out {
    struct msg_reached *marks;
    size_t mark_count;
    struct dot *frontier; /* NULL until the walk begins */
    size_t frontier_count;
    bool has_objects;
    size_t range; /* with seq and tie: the last entry visited */
    uint64_t seq;
    uint64_t tie;
    struct key_set changed; /* since the walk began; the walk skips them */
    uint64_t *pending;      /* those of them that existed before, and are not sent yet */
    size_t pending_count;
};

struct inventory_in {
    struct key_set keys;
    struct dot *frontier;
    size_t frontier_count;
    struct msg_reached *marks; /* NULL until the INVENTORY part arrives */
    size_t mark_count;
    bool has_evidence; /* the peer's deletion records came with it */
    bool has_begun;
    bool is_far_ahead; /* the peer has more new writes than it keeps tombstones */
    size_t checked; /* entries of the frontier; seq and tie are the last row checked of the next */
    uint64_t seq;
    uint64_t tie;
};

/* Returns true if the mark of this finished range travels with the inventory instead. */
bool inventory_takes_mark(struct gossip *core, struct stream *stream,
                          const struct sync_range *range, uint64_t seq);

/* Sends the inventory, if the peer needs one. Returns false while it waits for credit. */
bool inventory_send(struct gossip *core, struct stream *stream);

/* The key of `row` has changed. `old` is what it held, or NULL. */
void inventory_note_change(struct gossip *core, const struct row *row, const struct row *old);

/* Adds the inventory's marks to the stage. False: the session must end. */
bool inventory_receive(struct gossip *core, struct stream *stream, const struct gossip_part *part);

/* Checks one row, and settles it if it is covered and unlisted. False: all have been checked. */
bool inventory_check_next(struct gossip *core, struct inventory_in *inventory);

void inventory_out_deinit(struct inventory_out *inventory);
void inventory_in_deinit(struct inventory_in *inventory);

#endif
