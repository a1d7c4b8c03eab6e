/*
 * Bounded tombstones for keys that come and go: those of settings.churn_kind, which are endpoints,
 * and those of settings.object_kinds.
 *
 * The table keeps the newest settings.churn_tombstones of each group. The older ones shrink to
 * deletion records (evidence.h).
 *
 * 1. A tombstone is collected only when the frontier on disk covers every write in its vector.
 * 2. A covered version that arrives again is dropped, unless the records rule out its deletion.
 * 3. A peer whose frontier lies below a collected write gets an inventory at the end of the sync:
 *    the sender's records, its frontier and a hash of each key in force there. Of the covered rows
 *    that are not listed, the peer removes those with a record and quarantines those that are older
 *    than the records. It advances its frontier in the same commit.
 * 4. An origin stays in the frontier while a row of the churn kind names it, and the last such row
 *    is not collected. It expires after tombstone_ms, when the floor of absence.c takes over. With
 *    the marker, the same holds for any row that names the origin, and for its highest write.
 * 5. Version 0.1 ignores inventories, and 0.2 reads them only for the churn kind. A group is not
 *    collected while any member is too old for it.
 * 6. These rules apply to the object kinds only once the table has the marker, a replicated row
 *    that a node writes when their tombstones first exceed the limit.
 * 7. A collected deletion no longer wins against a concurrent write that it had not seen. So the
 *    tombstone of an object stays while a member may hold such a write, up to COLLECT_HOLD_FACTOR
 *    times the limit. A member that is down holds back only objects created before it went down.
 *
 * Collection does not raise the floor.
 * Private to gossip/core.
 */
#ifndef SKEIN_GOSSIP_CORE_COLLECT_H
#define SKEIN_GOSSIP_CORE_COLLECT_H

#include "gossip/core/session.h"

enum {
    COLLECT_MARKER_KIND = 255, /* the application is not told of this row */
    COLLECT_HOLD_FACTOR = 25,
};

struct collect_pass {
    uint64_t hlc; /* with no: the last tombstone visited */
    uint64_t no;
    size_t skipped;
};

struct collect_group {
    struct collect_pass pass;
    uint64_t next_ms;
    bool paused;
};

struct collect {
    struct collect_group churn;
    struct collect_group objects;
    bool has_marker;
};

void collect_tick(struct gossip *core);

/* Whether the rules apply to this kind now. */
bool collect_covers_kind(const struct gossip *core, uint16_t kind);

/* Removes a row whose deletion a peer has collected, and tells the application. */
void collect_remove(struct gossip *core, struct kv_entry *entry);

#endif
