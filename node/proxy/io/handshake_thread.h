/*
 * A worker's low-priority thread for the key exchange and signature of full TLS handshakes.
 *
 * That step costs as much as dozens of requests. On its own thread, the kernel interrupts it as
 * soon as the worker has an event. The two threads exchange jobs without a lock, because the worker
 * must not wait for a thread that may get no CPU time.
 *
 * Frequent handshakes wait in a backlog and pass to the thread through a small ring. While the
 * thread is starved (handshake_share.h) or disabled, the worker runs one of them per turn.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_IO_HANDSHAKE_THREAD_H
#define SKEIN_NODE_PROXY_IO_HANDSHAKE_THREAD_H

#include "node/proxy/base/stats.h"
#include "node/proxy/io/handshake_share.h"
#include "node/proxy/io/sock.h"

#include <stdatomic.h>
#include <uv.h>

enum {
    HANDSHAKE_SLOTS = 8,
    /* With so many jobs, further connections wait in the kernel, where they cost no memory and
     * their timeouts have not begun. The cluster port gets more, as it also carries plaintext. */
    HANDSHAKE_DIRECT_ENOUGH = 8,
    HANDSHAKE_FORWARDED_ENOUGH = 512,
};

enum handshake_slot_state {
    HANDSHAKE_SLOT_FREE = 0,
    HANDSHAKE_SLOT_QUEUED,
    HANDSHAKE_SLOT_RUNNING, /* whichever thread sets this owns `step` */
    HANDSHAKE_SLOT_DONE,
};

struct handshake_slot {
    _Atomic enum handshake_slot_state state;
    struct handshake_job *job;
    struct tls_step *step;
    uint64_t done_ns;
    uint64_t cpu_ns;
};

struct handshake_thread {
    /* Both are indexed by sock_tls.forwarded. The two backlogs take turns. */
    uint32_t pending[2];              /* jobs in the backlog or in the ring */
    struct handshake_job *backlog[2]; /* utlist */
    bool forwarded_is_next;
    uint32_t next_slot;
    uint32_t slots_used;
    struct handshake_share share;
    struct stats *stats; /* the worker's; it sets this before its loop runs */
    struct poller_item item;
    int done_fd;   /* an eventfd */
    bool disabled; /* a CPU quota ignores priorities, and would stop the worker too */
    bool started;
    atomic_bool stopping;
    uv_sem_t queued;
    uv_thread_t thread;
    struct handshake_slot slots[HANDSHAKE_SLOTS];
};

/* The thread itself starts with the first job. */
void handshake_thread_init(struct io_loop *io);
/* Waits for the thread. All sockets have been freed. */
void handshake_thread_deinit(struct io_loop *io);

/* Takes the engine of a socket whose handshake has paused; sock_tls_continue or an error follows.
 * Returns false if the caller has to continue the handshake itself. */
bool handshake_thread_take(struct io_loop *io, struct sock *sock);

/* The socket is being freed before sock_tls_continue. The job takes its engine. */
void handshake_thread_abandon(struct io_loop *io, const struct sock *sock);

/* Call at the end of each turn while there are jobs. */
void handshake_thread_watch(struct io_loop *io);

static inline bool handshake_thread_has_jobs(const struct handshake_thread *thread)
{
    return (thread->pending[0] | thread->pending[1]) != 0;
}

/* While this is true, further handshakes should wait in a queue that is fair to tenants. */
static inline bool handshake_thread_has_enough(const struct handshake_thread *thread)
{
    return thread->pending[0] + thread->pending[1] >= HANDSHAKE_DIRECT_ENOUGH;
}

/* While this is true, new connections of that kind should wait in the kernel's accept queue. */
static inline bool handshake_thread_is_full(const struct handshake_thread *thread, bool forwarded)
{
    return thread->pending[forwarded] >=
           (forwarded ? HANDSHAKE_FORWARDED_ENOUGH : HANDSHAKE_DIRECT_ENOUGH);
}

#endif
