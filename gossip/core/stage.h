/*
 * Holds what a sync session delivers until its END arrives. commit.h then applies all of it.
 *
 * The rows of a session are the sender's table at one moment, but only all of them together: they
 * come by origin and sequence number, not by change-set. A session that is cut applies nothing.
 * Its rows stay for a while, and the next session with the same process of that peer resumes.
 *
 * A node receives one large transfer at a time, because a second one would repeat the first.
 * Private to gossip/core.
 */
#ifndef SKEIN_GOSSIP_CORE_STAGE_H
#define SKEIN_GOSSIP_CORE_STAGE_H

#include "gossip/core/kv.h"

struct gossip;
struct member;
struct stream;

/* What one member has sent. All pointers are owned. */
struct stage {
    struct row_table *rows; /* numbered from 1 in the order of arrival, one for each key */
    size_t row_count;
    uint64_t oldest_hlc;         /* of the rows; 0 if one is in quarantine */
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
    size_t stages;             /* that have rows */
    uint64_t source;           /* the member that sends the large transfer; 0: none */
    uint64_t source_ms;        /* when that transfer last made progress */
    uint64_t partial_since_ms; /* since when old versions offer incomplete change-sets; 0: not */
    uint64_t partial_last_ms;
};

/* True while the large transfer of another member makes progress. */
bool stage_is_taken(const struct gossip *core, const struct member *member);

/* Call with the member's SYNC_OPEN. False: its transfer is large and has to wait for another. */
bool stage_admit(struct gossip *core, struct stream *stream, const struct gossip_part *open);

/* The member's SYNC_OPEN arrived. False: it restarted and cannot resume, so the session must end.
 */
bool stage_open(struct gossip *core, struct member *member);

/* False: the stage is full, or another transfer has overtaken this one. */
bool stage_rows(struct gossip *core, struct stream *stream, const struct gossip_part *chunk);
/* A chunk of rows or keys has arrived. */
void stage_note_progress(struct gossip *core, const struct stream *stream);
bool stage_mark(struct member *member, struct dot mark);

/* The END arrived. False: nothing may be applied, and the session must end as incomplete. */
bool stage_close(struct gossip *core, struct stream *stream);

/* After stage_close. True: the rows have to wait for the end of gossip_defer, and so does the next
 * session with the member. */
bool stage_is_deferred(struct gossip *core, const struct stream *stream);

/* The session with the member ended, or the member is removed. */
void stage_suspend(struct gossip *core, struct member *member);
void stage_clear(struct gossip *core, struct stage *stage);

/* Frees the stages that no session has resumed in time. */
void stage_expire(struct gossip *core);

#endif
