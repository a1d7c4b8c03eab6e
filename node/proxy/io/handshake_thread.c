/*
 * The handshake thread; see handshake_thread.h.
 */
#include "node/proxy/io/handshake_thread.h"

#include "node/base/check.h"
#include "node/base/crash_subject.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/io/io_loop.h"
#include "node/proxy/io/sock_tls.h"

#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>
#include <utlist.h>

/* This leaves about 3% of a contended CPU. With 10, Linux often lets the thread run until the next
 * timer tick although the worker has woken. With SCHED_IDLE, a lock of the allocator or of OpenSSL
 * that the starved thread holds could block the worker for hundreds of milliseconds. */
enum { NICE_INCREMENT = 15 };

struct handshake_job {
    struct handshake_job *prev; /* utlist: the backlog; NULL: the job has left it */
    struct handshake_job *next;
    struct sock *sock; /* NULL: it has closed, and the job owns the engine */
    struct tls_engine *engine;
    uint64_t crash_subject;
    bool forwarded;
};

/* ---- the thread ---- */

/* On Linux both calls affect only this thread. If they fail, it keeps the worker's priority. */
static void lower_priority(void)
{
    /* A batch thread does not preempt the worker that wakes it. */
    (void)sched_setscheduler(0, SCHED_BATCH, &(const struct sched_param){0});
    (void)setpriority(PRIO_PROCESS, 0, getpriority(PRIO_PROCESS, 0) + NICE_INCREMENT);
}

static uint64_t thread_cpu_ns(void)
{
    struct timespec used = {0};
    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used); /* the clock always exists */
    return (uint64_t)used.tv_sec * 1000000000 + (uint64_t)used.tv_nsec;
}

static bool claim(struct handshake_slot *slot)
{
    enum handshake_slot_state expected = HANDSHAKE_SLOT_QUEUED;
    return atomic_compare_exchange_strong(&slot->state, &expected, HANDSHAKE_SLOT_RUNNING);
}

static void thread_main(void *arg)
{
    struct io_loop *io = arg;
    struct handshake_thread *thread = &io->handshakes;
    char name[16];
    (void)snprintf(name, sizeof(name), "handshake-%u", (unsigned)(uint16_t)io->idx);
    (void)pthread_setname_np(pthread_self(), name);
    lower_priority();
    uint64_t cpu_ns = 0;
    for (uint32_t i = 0;; i++) {
        uv_sem_wait(&thread->queued);
        if (atomic_load(&thread->stopping)) {
            return;
        }
        struct handshake_slot *slot = &thread->slots[i % HANDSHAKE_SLOTS];
        if (claim(slot)) {
            crash_attribute(slot->job->crash_subject);
            tls_step_run(slot->step);
            slot->cpu_ns = thread_cpu_ns() - cpu_ns;
            cpu_ns += slot->cpu_ns;
            slot->done_ns = time_mono_ns();
            atomic_store(&slot->state, HANDSHAKE_SLOT_DONE);
            (void)eventfd_write(thread->done_fd, 1); /* its 64-bit count cannot fill up */
        }
    }
}

/* ---- the worker's side ---- */

/* Returns the slots from the oldest to the newest. */
static struct handshake_slot *slot_at(struct handshake_thread *thread, uint32_t index)
{
    return &thread->slots[(thread->next_slot + index) % HANDSHAKE_SLOTS];
}

static void leave_backlog(struct handshake_thread *thread, struct handshake_job *job)
{
    DL_DELETE(thread->backlog[job->forwarded], job);
    job->prev = NULL;
}

static bool has_hung_up(const struct sock *sock)
{
    char byte;
    ssize_t n = recv(sock->fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT);
    return n == 0 || (n < 0 && errno == ECONNRESET);
}

/* Drops the jobs of clients that gave up waiting. Returns NULL if both backlogs are empty. */
static struct handshake_job *pop_backlog(struct handshake_thread *thread)
{
    for (;;) {
        struct handshake_job *job = thread->backlog[thread->forwarded_is_next];
        job = job != NULL ? job : thread->backlog[!thread->forwarded_is_next];
        if (job == NULL) {
            return NULL;
        }
        leave_backlog(thread, job);
        if (!has_hung_up(job->sock)) {
            thread->forwarded_is_next = !job->forwarded;
            return job;
        }
        job->sock->tls->job = NULL;
        sock_fail(job->sock, ECONNRESET);
        thread->pending[job->forwarded]--;
        mem_free(job);
    }
}

/* Continues the handshake, which runs the costly step unless the thread has done so. */
static void finish(struct io_loop *io, struct handshake_job *job)
{
    io->handshakes.pending[job->forwarded]--;
    if (job->sock == NULL) {
        tls_engine_free(job->engine);
    } else {
        sock_tls_continue(job->sock);
        io_loop_flush(io);
    }
    mem_free(job);
}

static void finish_slot(struct io_loop *io, struct handshake_slot *slot)
{
    struct handshake_job *job = slot->job;
    tls_step_end(slot->step);
    if (job->sock == NULL) {
        buf_reset(&io->cipher);
    }
    atomic_store(&slot->state, HANDSHAKE_SLOT_FREE);
    io->handshakes.slots_used--;
    finish(io, job);
}

static void collect(struct io_loop *io)
{
    struct handshake_thread *thread = &io->handshakes;
    for (uint32_t i = 0; i < HANDSHAKE_SLOTS; i++) {
        struct handshake_slot *slot = slot_at(thread, i);
        if (atomic_load(&slot->state) == HANDSHAKE_SLOT_DONE) {
            handshake_share_done(&thread->share, slot->done_ns, slot->cpu_ns);
            stat_add(thread->stats, STAT_TLS_OFFLOADED, 1);
            finish_slot(io, slot);
        }
    }
}

/* The eventfd is edge-triggered, so each write is an event and nothing needs to read it. */
static void on_done(struct poller_item *item, uint32_t events)
{
    (void)events;
    collect(CONTAINER_OF(item, struct io_loop, handshakes.item));
}

static void take_over(struct handshake_thread *thread, uint64_t now_ns)
{
    handshake_share_take_over(&thread->share, now_ns);
    stat_add(thread->stats, STAT_TLS_STARVED, 1);
}

static bool worker_runs_jobs(const struct handshake_thread *thread, uint64_t now_ns)
{
    return thread->disabled || handshake_share_is_taken_over(&thread->share, now_ns);
}

/* Returns false if the system lacks the resources. */
static bool fill_ring(struct io_loop *io, uint64_t now_ns)
{
    struct handshake_thread *thread = &io->handshakes;
    thread->started = thread->started || uv_thread_create(&thread->thread, thread_main, io) == 0;
    struct handshake_job *job;
    while (thread->started && atomic_load(&slot_at(thread, 0)->state) == HANDSHAKE_SLOT_FREE &&
           (job = pop_backlog(thread)) != NULL) {
        struct handshake_slot *slot = slot_at(thread, 0);
        slot->job = job;
        slot->step = tls_step_begin(job->engine);
        if (slot->step == NULL) {
            DL_PREPEND(thread->backlog[job->forwarded], job);
            return false;
        }
        if (thread->slots_used++ == 0) {
            handshake_share_wake(&thread->share, now_ns);
        }
        thread->next_slot++;
        atomic_store(&slot->state, HANDSHAKE_SLOT_QUEUED);
        uv_sem_post(&thread->queued);
    }
    return thread->started;
}

/* Passes jobs to the thread, or asks for a further turn in which the worker runs one. */
static void schedule(struct io_loop *io, uint64_t now_ns)
{
    struct handshake_thread *thread = &io->handshakes;
    if (!worker_runs_jobs(thread, now_ns)) {
        if (fill_ring(io, now_ns)) {
            return;
        }
        take_over(thread, now_ns);
    }
    (void)eventfd_write(thread->done_fd, 1); /* its 64-bit count cannot fill up */
}

/* Returns false if no job waits. */
static bool run_on_worker(struct io_loop *io)
{
    struct handshake_thread *thread = &io->handshakes;
    for (uint32_t i = 0; i < HANDSHAKE_SLOTS; i++) {
        if (claim(slot_at(thread, i))) {
            finish_slot(io, slot_at(thread, i));
            return true;
        }
    }
    struct handshake_job *job = pop_backlog(thread);
    if (job != NULL) {
        finish(io, job);
    }
    return job != NULL;
}

void handshake_thread_watch(struct io_loop *io)
{
    struct handshake_thread *thread = &io->handshakes;
    uint64_t now_ns = time_mono_ns();
    collect(io); /* if the worker itself was delayed, the thread is not to blame */
    if (handshake_share_is_starved(&thread->share, now_ns, thread->slots_used == 0)) {
        take_over(thread, now_ns);
    }
    if (!worker_runs_jobs(thread, now_ns) || run_on_worker(io)) {
        schedule(io, time_mono_ns());
    }
    io_loop_flush(io);
}

bool handshake_thread_take(struct io_loop *io, struct sock *sock)
{
    struct handshake_thread *thread = &io->handshakes;
    uint64_t now_ns = time_mono_ns();
    if (!handshake_share_is_frequent(&thread->share, now_ns)) {
        return false;
    }
    struct handshake_job *job = mem_new(sizeof(*job));
    job->sock = sock;
    job->engine = sock->tls->engine;
    job->crash_subject = sock->tls->crash_subject;
    job->forwarded = sock->tls->forwarded;
    sock->tls->job = job;
    DL_APPEND(thread->backlog[job->forwarded], job);
    thread->pending[job->forwarded]++;
    schedule(io, now_ns);
    io_loop_tick_soon(io); /* a starved thread causes no event */
    return true;
}

void handshake_thread_abandon(struct io_loop *io, const struct sock *sock)
{
    struct handshake_job *job = sock->tls->job;
    job->sock = NULL;
    if (job->prev != NULL) {
        leave_backlog(&io->handshakes, job);
        finish(io, job);
    }
}

void handshake_thread_init(struct io_loop *io)
{
    struct handshake_thread *thread = &io->handshakes;
    thread->item.on_events = on_done;
    thread->done_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    bool ready = thread->done_fd >= 0 && uv_sem_init(&thread->queued, 0) == 0 &&
                 poller_add(&io->poller, thread->done_fd, &thread->item, false);
    ASSERT(ready); /* at start, with descriptors set aside */
}

void handshake_thread_deinit(struct io_loop *io)
{
    struct handshake_thread *thread = &io->handshakes;
    if (thread->started) {
        atomic_store(&thread->stopping, true);
        uv_sem_post(&thread->queued);
        (void)uv_thread_join(&thread->thread); /* fails only for misuse */
    }
    for (uint32_t i = 0; i < HANDSHAKE_SLOTS; i++) {
        if (atomic_load(&thread->slots[i].state) != HANDSHAKE_SLOT_FREE) {
            ASSERT(thread->slots[i].job->sock == NULL);
            finish_slot(io, &thread->slots[i]);
        }
    }
    ASSERT(!handshake_thread_has_jobs(thread));
    uv_sem_destroy(&thread->queued);
    (void)close(thread->done_fd); /* it holds no data */
}
