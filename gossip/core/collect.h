/*
 * Bounded tombstones for the one row kind whose keys come and go all the time: settings.churn_kind.
 *
 * The table keeps the newest settings.churn_tombstones of them. The frontier stands in for the
 * older ones: a write that it covers and that the table does not hold was deleted. This is the rule
 * of an observed-remove set without tombstones. It needs no clock and waits for no member.
 *
 * 1. A tombstone is collected only when the frontier on disk covers every write in its vector.
 * 2. A covered version that arrives again is dropped.
 * 3. A peer whose frontier lies below a collected write gets an inventory at the end of the sync:
 *    the sender's frontier and a hash of each key that exists there. The peer removes the covered
 *    rows that are not listed, and advances its frontier in the same step.
 * 4. An origin stays in the frontier while a row of this kind names it, and the last such row is
 *    not collected. It expires after tombstone_ms, when the floor of absence.c takes over.
 * 5. Version 0.1 ignores inventories, so nothing is collected while any member has that version.
 *
 * Collection does not raise the floor, so it sends nothing to the quarantine. A collected deletion
 * no longer wins against a concurrent write that it had not seen. Private to gossip/core.
 */
#ifndef SKEIN_GOSSIP_CORE_COLLECT_H
#define SKEIN_GOSSIP_CORE_COLLECT_H

#include "gossip/core/session.h"

struct collect_pass {
    uint64_t hlc; /* with no: the last tombstone visited */
    uint64_t no;
    size_t skipped;
};

struct collect {
    struct collect_pass pass;
    uint64_t next_ms;
    bool paused;
};

void collect_tick(struct gossip *core);

/* Rule 2. Returns true if the row must not be merged, and removes any older version of its key. */
bool collect_drops(struct gossip *core, const struct row *row);

/* Removes a row whose deletion a peer has collected, and tells the application. */
void collect_remove(struct gossip *core, struct kv_entry *entry);

/* Returns true if the mark of this finished range travels with the inventory instead. */
bool inventory_takes_mark(struct gossip *core, struct stream *stream,
                          const struct sync_range *range, uint64_t seq);

/* Sends the inventory, if the peer needs one. Returns false while it waits for credit. */
bool inventory_send(struct gossip *core, struct stream *stream);

/* May end the stream. */
void inventory_receive(struct gossip *core, struct stream *stream, const struct gossip_part *part);

/* Applies the inventory that was received, if any. */
void inventory_apply(struct gossip *core, struct inventory *inventory);

void inventory_deinit(struct inventory *inventory);

#endif
