/*
 * The store thread: takes batches from one submitting thread, commits all that wait in one
 * transaction (group commit: many concurrent writes share one fsync) and reports each in order.
 *
 * Every submitted token gets exactly one call of `done`, in the order of submission, whatever
 * happens to it. The queue is bounded in bytes, plus one batch of any size. A further batch that
 * does not fit is reported with RC_FULL. A batch with `more` is durable only with the last part of
 * its transaction.
 */
#ifndef SKEIN_STORE_WRITER_H
#define SKEIN_STORE_WRITER_H

#include "store/store.h"

struct store_writer;

/*
 * On the store thread: post it to a loop and return. rc 0: durable. Otherwise nothing of the batch
 * is on the disk: RC_NO_SPACE, RC_IO, RC_FULL (too much is waiting), RC_INVALID (this batch only),
 * RC_NO_MEMORY, RC_BUSY. The next batches are tried again. RC_CORRUPT: the database is damaged, and
 * so are told all until store_writer_restart.
 */
typedef void (*store_done_fn)(void *ctx, uint64_t token, int rc);

/*
 * Start the thread; the store is its own until store_writer_stop. cap_bytes bounds what may wait
 * (0: 64 MiB). Aborts when the system has no thread to give.
 */
struct store_writer *store_writer_start(struct store *store, size_t cap_bytes, store_done_fn done,
                                        void *ctx);

/* Copy the batch and queue it. Never blocks on the disk. Any thread, but order is per thread. */
void store_writer_submit(struct store_writer *writer, const struct gossip_batch *batch,
                         uint64_t token);

/*
 * Queue a new beginning after RC_CORRUPT: the damaged database is kept aside and an empty one takes
 * its place, as store_restart_empty does. Whoever has the rows submits all of them behind this.
 * RC_CORRUPT again: it did not succeed either, and the disk is what has to be repaired.
 */
void store_writer_restart(struct store_writer *writer, uint64_t token);

/* On the store thread. copy is the callee's, NULL when rc is not RC_OK (text says why). */
typedef void (*store_copied_fn)(void *ctx, struct store_copy *copy, int rc, const char *text);

/*
 * Copy the database a piece at a time, between writes; done is called once, with the ctx of
 * store_writer_start. RC_BUSY: a copy is being made, and done is not called. Any thread.
 */
MUST_CHECK int store_writer_copy(struct store_writer *writer, store_copied_fn done);

/*
 * While the writer is paused, batches stay in the queue, and store_writer_stop discards them
 * without calling `done`. Returns false while the thread still uses the database; call it again
 * later.
 */
bool store_writer_pause(struct store_writer *writer, bool paused);

/* Write what is queued, report it, end the thread, free the writer. The store is the caller's
 * again. */
void store_writer_stop(struct store_writer *writer);

enum { STORE_STALL_MS = 5000 /* nothing moved for so long: the disk does not answer */ };

/*
 * Whether the disk takes writes. After a failure it is tried once a second until a write of some
 * size is durable again; so this turns good by itself, also when nobody writes.
 */
struct store_health {
    int rc;            /* RC_OK; RC_NO_SPACE; RC_TIMEOUT: no answer; else what the last write met */
    uint64_t since_ms; /* monotonic; not with RC_OK */
    char text[200];    /* for people; "" with RC_OK */
    bool uses_reserve; /* the disk is nearly full; see store_keep_reserve */
    bool lacks_rows;   /* it is, and rows of peers are only in memory */
};

/* Never waits for the disk. Any thread. */
void store_writer_health(const struct store_writer *writer, struct store_health *ret_health);

/* Counters since the start. Any thread. */
struct store_stats {
    uint64_t commits;       /* transactions made durable */
    uint64_t jobs;          /* batches reported, failed ones included */
    uint64_t failed;        /* batches reported with an error */
    uint64_t batch_max;     /* most batches in one transaction */
    uint64_t commit_us;     /* the last transaction, begin to durable */
    uint64_t queue_jobs;    /* waiting or being written now */
    uint64_t queue_bytes;   /* the same in bytes */
    uint64_t frontier_held; /* 1: see store_note_failed */
};
void store_writer_stats(const struct store_writer *writer, struct store_stats *ret_stats);

#endif
