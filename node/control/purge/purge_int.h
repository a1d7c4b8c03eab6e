/*
 * What the files of this folder share. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_PURGE_PURGE_INT_H
#define SKEIN_NODE_CONTROL_PURGE_PURGE_INT_H

#include "admin/server/admin.h"
#include "admin/server/handlers/purge_request.h"
#include "gossip/core/gossip.h"
#include "gossip/core/row.h"
#include "node/control/module/control.h"
#include "node/control/module/row_kinds.h"
#include "node/proxy/cache/proxy_cache.h"
#include "proto/rows.pb-c.h"

/*
 * The replicated rows that carry cache purges; see docs/design/purges.md. Pure, any thread.
 *
 * A scope is a namespace, or "" for all namespaces.
 */

enum {
    PURGE_ROW_ID_MAX = 32,
    PURGE_SCOPE_MAX = 64,
    PURGE_OVERWRITTEN_MAX = 64,
};

/* Returns the length. */
size_t purge_row_id(struct origin writer, unsigned slot, char ret_id[PURGE_ROW_ID_MAX]);

/* The last write to this row by the ring's writer, also for a tombstone. 0 for NULL. */
uint64_t purge_row_seq(const struct row *row);

/* Returns NULL if the value is malformed. */
Skein__Rows__PurgeBatch *purge_row_decode(const uint8_t *value, size_t len);
void purge_row_free(Skein__Rows__PurgeBatch *batch);

static inline const char *purge_batch_scope(const Skein__Rows__PurgeBatch *batch)
{
    return batch->namespace_ != NULL ? batch->namespace_ : "";
}

/* One purge of a batch, whose strings it borrows. What this version does not understand becomes a
 * purge of the batch's whole scope. */
struct proxy_purge purge_batch_at(const Skein__Rows__PurgeBatch *batch, size_t index);

/* Encodes a batch that overwrites `previous` (NULL: nothing). With keeps_history the value names
 * the scopes of the earlier versions. The caller frees the result. */
uint8_t *purge_row_encode(const Skein__Rows__PurgeBatch *batch, const struct row *previous,
                          bool keeps_history, size_t *ret_len);

/*
 * The fixed set of rows that this node writes its purges to; see docs/design/purges.md.
 * Thread: the control thread, and not from within the gossip core.
 */

enum {
    PURGE_SLOTS = 32,
    PURGE_BATCH_BYTES_MAX = 160 * 1024, /* of a batch's encoded purges */
};

struct purge_slot {
    char scope[PURGE_SCOPE_MAX];
    uint64_t written_ms; /* 0: not by this process */
    bool is_writing;
};

/* Starts zeroed. */
struct purge_ring {
    struct purge_slot slots[PURGE_SLOTS];
    uint64_t sweep_ms; /* no search for the rows of former writers before */
};

/*
 * Writes a batch, as gossip_write does. RC_BUSY: call again in a few milliseconds. The caller
 * passes *ret_slot to purge_ring_written when the write has ended.
 */
MUST_CHECK int purge_ring_write(struct purge_ring *ring, struct gossip *core,
                                const Skein__Rows__PurgeBatch *batch, uint64_t *ret_token,
                                unsigned *ret_slot, struct err_info *err);

/* Frees the slot for later batches, and returns the write that it holds. */
struct dot purge_ring_written(struct purge_ring *ring, const struct gossip *core, unsigned slot);

/* Whether a batch of this scope should wait and grow, because members lag behind earlier ones. */
bool purge_ring_is_pacing(const struct purge_ring *ring, const struct gossip *core,
                          const char *scope);

/*
 * The purges that this node has learned of and has yet to apply to its cache. Scopes take turns,
 * one purge at a time, so one namespace cannot hold up another.
 */

/* Starts zeroed. */
struct purge_queue {
    struct proxy *proxy; /* NULL: the node has no cache, and queues nothing */
    struct purge_lane *lanes;
    struct purge_lane *current;
    uint64_t running; /* the number of the purge that the cache works on; 0: none */
    size_t bytes;

    uint64_t pending;
    uint64_t applied;
    uint64_t namespace_fallbacks;
    uint64_t node_fallbacks;
};

/* Drops what is queued. */
void purge_queue_clear(struct purge_queue *queue);

/* As gossip_ops.applied. Also queues broader purges for the versions that the node has missed. */
void purge_queue_add(struct purge_queue *queue, const struct row *row, const struct row *old);

/* Works for about a millisecond. Returns whether work remains. Not from within the core. */
bool purge_queue_work(struct purge_queue *queue, const struct gossip *core);

/* Whether a write for this scope, which the table already covers, has taken effect. */
bool purge_queue_is_done(const struct purge_queue *queue, const char *scope, struct dot write);

/*
 * Responds to the requests of a durable batch of purges once enough nodes have applied it.
 */

struct purge_waiter {
    struct purge_waiter *prev, *next;
    struct purge_request request; /* until it is written */
    struct admin_wait wait;
    uint64_t deadline_ms;
    json_t *warnings;
    admin_done done;
    void *arg;
};

struct purge_acks {
    struct control *control;
    const struct purge_queue *queue;
    struct purge_ack *batches;
};

/* Responds to a request and frees it. */
void purge_waiter_end(struct control *control, struct purge_waiter **list,
                      struct purge_waiter *waiter, int rc, const char *text);

/* Lets other nodes ask this one. */
void purge_acks_serve(struct purge_acks *acks);

/* Takes over the list of waiters. */
void purge_acks_add(struct purge_acks *acks, const char *scope, struct dot write,
                    struct purge_waiter *waiters);

/* Returns whether requests still wait. With is_stopping, none does. */
bool purge_acks_turn(struct purge_acks *acks, bool is_stopping);

#endif
