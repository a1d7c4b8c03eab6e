/*
 * Holds what a sync session delivers until its END arrives, and then applies all of it in one
 * event.
 *
 * The rows of a session are the sender's table at one moment, but only all of them together: they
 * come by origin and sequence number, not by change-set. A session that is cut applies nothing.
 * Its rows stay for a while, and the next session with the same process of that peer resumes.
 *
 * Sessions that deliver the same row share one copy of it, so parallel sessions need the memory of
 * one table. Private to gossip/core.
 */
#ifndef SKEIN_GOSSIP_CORE_STAGE_H
#define SKEIN_GOSSIP_CORE_STAGE_H

#include "gossip/core/kv.h"

struct gossip;
struct member;
struct stream;

struct staged_row {
    UT_hash_handle hh;
    uint64_t hash;
    struct row *row; /* owned */
    uint32_t users;
    bool indexed; /* false: another row has the same hash */
};

/* What one member has sent. All arrays are owned. */
struct stage {
    struct staged_row **rows; /* in the order of arrival */
    size_t row_count;
    size_t row_size;
    struct msg_reached *reached; /* how far the rows of each origin go */
    size_t reached_count;
    struct dot *marks; /* of the running session */
    size_t mark_count;
    uint64_t epoch;      /* of the member's process that sent the rows */
    uint64_t expires_ms; /* without a session */
    bool needs_stream;   /* rumors cannot carry some of the rows to other members */
};

/* What the stages of all members share. */
struct staging {
    struct staged_row *rows;
    uint64_t transfer_ms;      /* when a large transfer last made progress; 0: never */
    uint64_t partial_since_ms; /* since when old versions offer incomplete change-sets; 0: not */
    uint64_t partial_last_ms;
};

/* The member's SYNC_OPEN arrived. False: it restarted and cannot resume, so the session must end.
 */
bool stage_open(struct gossip *core, struct member *member);

/* False: the stage is full. */
bool stage_rows(struct gossip *core, struct member *member, const struct gossip_part *chunk);
bool stage_mark(struct member *member, struct dot mark);

/* Applies the rows, the inventory and the marks. False: the session must end as incomplete. */
bool stage_commit(struct gossip *core, struct stream *stream);

/* The session with the member ended, or the member is removed. */
void stage_suspend(struct gossip *core, struct member *member);
void stage_clear(struct gossip *core, struct stage *stage);

/* Frees the stages that no session has resumed in time. */
void stage_expire(struct gossip *core);

#endif
