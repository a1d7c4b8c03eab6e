/*
 * Local writes on their way to the disk and to the other members. Private to gossip/core.
 */
#ifndef SKEIN_GOSSIP_CORE_WRITE_H
#define SKEIN_GOSSIP_CORE_WRITE_H

#include "gossip/core/message.h"
#include "node/base/hashtable.h"

struct gossip;

/* A key with a local write that is not durable yet. */
struct pending_key {
    UT_hash_handle hh;
    uint64_t token; /* of the write */
    uint8_t key[];  /* kind (2 bytes) and id */
};

struct write {
    struct write *prev;
    struct write *next;
    uint64_t token;
    uint64_t after_batch; /* the batch with the remote writes that it depends on (persist.c) */
    struct origin origin;
    uint64_t first_seq; /* of its change-set, once it is durable */
    uint64_t last_seq;
    struct row **rows; /* owned */
    size_t row_count;
    size_t applied_count;
    size_t passed_count; /* the rows that the frontier has passed */
    size_t bytes;
    struct dot *dependencies; /* owned */
    size_t dependency_count;
    struct pending_key **keys; /* owned array of owned keys, one per row */
};

enum write_gate {
    GATE_OPEN = 0,
    GATE_ASKING,  /* peers have yet to say what they have of our writes */
    GATE_BUMPING, /* a new generation is on its way to the disk */
    GATE_TWIN,    /* another node lives under our identity, and it is the newer one */
};

/* Sequence numbers of this node. They keep growing over its generations. */
struct push {
    uint64_t last_seq;   /* of the latest durable write */
    uint64_t sent_seq;   /* every member was sent the writes up to here, or has to fetch them */
    uint64_t next_ms;    /* no datagrams before */
    uint64_t stream_seq; /* the latest write that members have to fetch; 0: all have it */
    uint64_t stream_until_ms;
    size_t turn; /* selects the next member to notify */
};

/* ---- write.c ---- */

/* Hands over the writes whose dependencies are on the disk. */
void write_submit(struct gossip *core);
/* Ends the writes that still wait for their dependencies, with this error. */
void write_fail_waiting(struct gossip *core, int rc);
/* True when the token was a write's. */
bool write_persisted(struct gossip *core, uint64_t token, int rc);
/* Applies further rows of core->applying_write, and ends it after the last one. */
void write_continue(struct gossip *core, bool may_pause);
void write_deinit(struct gossip *core);

/* ---- push.c ---- */

/* A change-set of this node is durable. */
void push_change_set(struct gossip *core, const struct gossip_part *part);
/* At the end of every event. */
void push_turn(struct gossip *core);

#endif
