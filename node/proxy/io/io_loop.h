/*
 * A worker's event loop: a libuv loop with the socket poller, timeouts, deferred tasks, mail and
 * the buffers that all sockets share. docs/design/io.md describes a turn of the loop.
 * Thread: the worker's, unless a function says otherwise.
 */
#ifndef SKEIN_NODE_PROXY_IO_IO_LOOP_H
#define SKEIN_NODE_PROXY_IO_IO_LOOP_H

#include "node/base/buf.h"
#include "node/base/rng.h"
#include "node/net/mailbox.h"
#include "node/proxy/io/handshake_thread.h"
#include "node/proxy/io/poller.h"
#include "node/proxy/io/sock.h"
#include "node/proxy/io/wheel.h"

#include <stdatomic.h>
#include <uv.h>

enum { IO_SCRATCH_BYTES = 65536 };

/* The loop flushes after the first three callbacks. */
struct io_loop_ops {
    /* Takes ownership of the mail. */
    void (*on_mail)(struct worker *worker, struct mail *mail);
    void (*on_timeout)(struct worker *worker, struct wheel_entry *entry);
    /* Runs at least twice a second while a timeout is set. True asks for the very next tick. */
    bool (*on_tick)(struct worker *worker);
    /* Runs after each batch of events and before the thread sleeps. Must call io_loop_catch_up. */
    void (*on_turn_end)(struct worker *worker);
};

struct io_loop {
    uv_loop_t loop;
    size_t idx; /* of the worker */
    uint64_t turn;
    struct poller poller;
    struct rng rng;
    struct chunk_pool chunks;
    struct buf cipher; /* output of TLS engines, emptied immediately */
    struct buf plain;  /* the bytes that were decrypted last */
    struct wheel wheel;
    char scratch[IO_SCRATCH_BYTES]; /* the bytes that were read last */

    const struct io_loop_ops *ops;
    uint64_t now_ms;  /* uv_now at the start of the current batch or callback */
    uint64_t tick_ms; /* when the ticker fires; UINT64_MAX: it is off */
    bool stopping;
    bool is_shared;          /* by several tenants; the owner keeps this current */
    bool has_work;           /* the owner sets this to get another turn without an event */
    struct sock *late;       /* utlist: watched from the next tick on */
    struct sock *fresh;      /* utlist: read for the first time at the end of this turn */
    struct sock *ready;      /* utlist: have more input, read at the end of this turn */
    struct sock *reading;    /* NULL: it was closed during the read */
    struct sock *dirty;      /* have output to send at the end of this event */
    struct task_queue tasks; /* run at the end of this event, in order */
    struct task_queue last;  /* run at the end of this turn */

    uv_poll_t sockets; /* readable while the poller has events */
    uv_prepare_t before_poll;
    uv_check_t after_poll;
    uv_idle_t busy; /* active while work is left, so that libuv does not block */
    uv_timer_t ticker;
    struct mailbox box;
    atomic_bool has_mail; /* only a hint to return to libuv early */
    struct handshake_thread handshakes;
    struct backlog *backlog; /* NULL until a Unix socket has been full */
};

/* A worker begins with its loop. Below node/proxy/worker the rest of it is opaque. */
static inline struct io_loop *io_loop_of(struct worker *worker)
{
    return (struct io_loop *)worker;
}

/* `io` must be zeroed, except for idx. */
void io_loop_init(struct io_loop *io, const struct io_loop_ops *ops);
/* Returns after io_loop_stop, once the owner has closed its own libuv handles too. */
void io_loop_run(struct io_loop *io);
/* Runs the deferred tasks, delivers pending mail and closes the loop's handles. */
void io_loop_stop(struct io_loop *io);
void io_loop_deinit(struct io_loop *io);

/* Returns what mailbox_post_mt returns. Any thread. */
MUST_CHECK int io_loop_post_mt(struct io_loop *io, struct mail *mail);

/* Sends staged output and runs deferred tasks. Every event and callback ends with it. */
void io_loop_flush(struct io_loop *io);
/* Reads the sockets that have input left, then runs the tasks of io_loop_defer_last. */
void io_loop_catch_up(struct io_loop *io);

/* Runs the task at the end of the event. A task may be queued only once at a time. */
void io_loop_defer(struct io_loop *io, struct task *task, void (*run)(struct task *task));
/* Runs the task at the end of the turn. */
void io_loop_defer_last(struct io_loop *io, struct task *task, void (*run)(struct task *task));

/* Whether several tenants share the worker, and it does not keep up with its events. */
bool io_loop_is_behind(const struct io_loop *io);

/* The ticker skips ticks at which no timeout is due. These two ask for an earlier one. */
void io_loop_tick_by(struct io_loop *io, uint64_t due_ms);

static inline void io_loop_tick_soon(struct io_loop *io)
{
    if (UNLIKELY(io->tick_ms > io->now_ms + WHEEL_TICK_MS)) {
        io_loop_tick_by(io, io->now_ms + WHEEL_TICK_MS);
    }
}

void io_loop_set_deadline(struct io_loop *io, struct wheel_entry *entry, uint64_t deadline_ms);

static inline void io_loop_set_timeout(struct io_loop *io, struct wheel_entry *entry,
                                       uint64_t delay_ms)
{
    uint64_t deadline_ms = io->now_ms + MAX(delay_ms, (uint64_t)1);
    if (UNLIKELY(!wheel_move(entry, deadline_ms))) {
        io_loop_set_deadline(io, entry, deadline_ms);
    }
}

#endif
