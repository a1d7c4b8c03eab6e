/*
 * A worker's low-priority thread for the key exchange and signature of full TLS handshakes.
 *
 * That step costs as much as dozens of requests. On its own thread, the kernel interrupts it as
 * soon as the worker has an event. The two threads exchange jobs without a lock, because the worker
 * must not wait for a thread that may get no CPU time. handshake_share.h decides when it is used.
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
    HANDSHAKE_JOBS_MAX = 32,
    HANDSHAKE_JOBS_ENOUGH = 8, /* the rest is for ClientHellos that arrive after their accept */
};

enum handshake_job_state {
    HANDSHAKE_JOB_FREE = 0,
    HANDSHAKE_JOB_QUEUED,
    HANDSHAKE_JOB_RUNNING, /* whichever thread sets this owns `step` */
    HANDSHAKE_JOB_DONE,
};

struct handshake_job {
    _Atomic enum handshake_job_state state;
    struct sock *sock; /* NULL: it has closed, and the job owns the engine */
    struct tls_step *step;
    uint64_t done_ns;
    uint64_t cpu_ns;
};

struct handshake_thread {
    uint32_t pending; /* jobs that are not free */
    uint32_t next;    /* the jobs form a ring */
    struct handshake_share share;
    struct stats *stats; /* the worker's; it sets this before its loop runs */
    struct poller_item item;
    int done_fd;   /* an eventfd */
    bool disabled; /* a CPU quota ignores priorities, and would stop the worker too */
    bool started;
    atomic_bool stopping;
    uv_sem_t queued;
    uv_thread_t thread;
    struct handshake_job jobs[HANDSHAKE_JOBS_MAX];
};

/* The thread itself starts with the first job. */
void handshake_thread_init(struct io_loop *io);
/* Waits for the thread. All sockets have been freed. */
void handshake_thread_deinit(struct io_loop *io);

/* Takes the engine of a socket whose handshake has paused; sock_tls_continue follows later.
 * Returns false if the caller has to continue the handshake itself. */
bool handshake_thread_take(struct io_loop *io, struct sock *sock);

/* The socket is being freed before sock_tls_continue. Its engine is freed with the job. */
void handshake_thread_abandon(struct io_loop *io, const struct sock *sock);

/* Call at the end of each turn while jobs are pending. Runs one if the thread is starved. */
void handshake_thread_watch(struct io_loop *io);

/* While this is true, new TLS connections should wait in the kernel's accept queue. */
static inline bool handshake_thread_is_full(const struct handshake_thread *thread)
{
    return thread->pending >= HANDSHAKE_JOBS_ENOUGH;
}

#endif
