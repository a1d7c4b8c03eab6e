/*
 * Differences between two tables that no missing write explains: one of them lost a row, or a
 * writer used a sequence number twice. docs/design/deletions.md has the model.
 *
 * - Equal frontiers with different rows lead to an audit, even while writes continue.
 * - A row that a peer lacks, without evidence of its deletion, stays in force until the peer takes
 *   it or an operator decides.
 * - A table that an older version stored has neither a checksum nor deletion records. It is
 *   unverified until it has matched every live member, and while it matches none of its former
 *   peers, it takes the rows that they have and it lacks.
 * - A table that has failed its checksum is incomplete, and has no frontier. Its node counts as new
 *   until sound peers have filled every gap in its writes, or an operator accepts the
 * loss.
 *
 * Private to gossip/core.
 */
#ifndef SKEIN_GOSSIP_CORE_DAMAGE_H
#define SKEIN_GOSSIP_CORE_DAMAGE_H

#include "gossip/core/session.h"

struct damage_member {
    uint64_t diverged_ms; /* since when its rows are known to differ; 0: they are not */
    bool is_audited;      /* an audit with it has completed since its rows last matched */
    bool is_incomplete;   /* its last summary showed rows without a frontier */
    bool has_matched;     /* since this node started */
};

struct damage {
    bool is_unverified;
    bool is_incomplete;
    bool verified_dirty;   /* the disk has yet to learn that the table is verified */
    bool verified_storing; /* the batch at the disk says so */
    struct absent *held;   /* owned: the unexplained rows of the last audit that found any */
    size_t held_count;
    uint64_t held_peer; /* the member that lacks them */
    bool is_confirmed;  /* an operator has agreed to their deletion */
};

void damage_start(struct gossip *core);
void damage_tick(struct gossip *core);
void damage_deinit(struct gossip *core);
void damage_on_summary(struct gossip *core, struct member *member,
                       const struct gossip_summary *summary);

/* The member's rows differ from this node's, and no audit has examined that yet. */
bool damage_is_suspected(const struct member *member);
bool damage_needs_audit(const struct gossip *core, const struct member *member);

/* is_current: the member's frontier covers all writes that this node has collected. */
enum audit_trust damage_trust(const struct gossip *core, const struct member *member,
                              bool is_current);

/* An audit has completed, and the peer lacks these rows without an explanation. */
void damage_audited(struct gossip *core, const struct stream *stream, const struct absent *rows,
                    size_t count);

/* This node has caught up with a sound peer. False: its table is still incomplete. */
bool damage_try_repair(struct gossip *core);
/* Whether the member may get this node's rows in a sync. */
bool damage_may_send(const struct gossip *core, const struct member *member);
/* An operator agrees that the unexplained rows, and those that this table has lost, are deleted. */
void damage_confirm(struct gossip *core);

/* The number of unexplained rows that wait for a decision. */
size_t damage_held(const struct gossip *core);

#endif
