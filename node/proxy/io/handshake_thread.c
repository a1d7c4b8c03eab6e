/*
 * The handshake thread; see handshake_thread.h.
 */
#include "node/proxy/io/handshake_thread.h"

#include "node/base/check.h"
#include "node/base/timesrc.h"
#include "node/proxy/io/io_loop.h"
#include "node/proxy/io/sock_tls.h"

#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

/* This leaves about 3% of a contended CPU. With 10, Linux often lets the thread run until the next
 * timer tick although the worker has woken. With SCHED_IDLE, a lock of the allocator or of OpenSSL
 * that the starved thread holds could block the worker for hundreds of milliseconds. */
enum { NICE_INCREMENT = 15 };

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

static bool claim(struct handshake_job *job)
{
    enum handshake_job_state expected = HANDSHAKE_JOB_QUEUED;
    return atomic_compare_exchange_strong(&job->state, &expected, HANDSHAKE_JOB_RUNNING);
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
        struct handshake_job *job = &thread->jobs[i % HANDSHAKE_JOBS_MAX];
        if (claim(job)) {
            tls_step_run(job->step);
            job->cpu_ns = thread_cpu_ns() - cpu_ns;
            cpu_ns += job->cpu_ns;
            job->done_ns = time_mono_ns();
            atomic_store(&job->state, HANDSHAKE_JOB_DONE);
            (void)eventfd_write(thread->done_fd, 1); /* its 64-bit count cannot fill up */
        }
    }
}

/* ---- the worker's side ---- */

/* Returns the jobs from the oldest to the newest. */
static struct handshake_job *job_at(struct handshake_thread *thread, uint32_t index)
{
    return &thread->jobs[(thread->next + index) % HANDSHAKE_JOBS_MAX];
}

/* The step may have run or not. */
static void finish(struct io_loop *io, struct handshake_job *job)
{
    struct tls_engine *engine = tls_step_end(job->step);
    struct sock *sock = job->sock;
    job->sock = NULL;
    atomic_store(&job->state, HANDSHAKE_JOB_FREE);
    io->handshakes.pending--;
    if (sock == NULL) {
        buf_reset(&io->cipher);
        tls_engine_free(engine);
    } else {
        sock_tls_continue(sock);
        io_loop_flush(io);
    }
}

static void collect(struct io_loop *io)
{
    struct handshake_thread *thread = &io->handshakes;
    for (uint32_t i = 0; i < HANDSHAKE_JOBS_MAX; i++) {
        struct handshake_job *job = job_at(thread, i);
        if (atomic_load(&job->state) == HANDSHAKE_JOB_DONE) {
            handshake_share_done(&thread->share, job->done_ns, job->cpu_ns);
            stat_add(thread->stats, STAT_TLS_OFFLOADED, 1);
            finish(io, job);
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

/* Returns whether the worker runs the handshakes. */
static bool check_share(struct handshake_thread *thread, uint64_t now_ns)
{
    if (handshake_share_is_starved(&thread->share, now_ns, thread->pending == 0)) {
        take_over(thread, now_ns);
    }
    return handshake_share_is_taken_over(&thread->share, now_ns);
}

void handshake_thread_watch(struct io_loop *io)
{
    struct handshake_thread *thread = &io->handshakes;
    uint64_t now_ns = time_mono_ns();
    collect(io); /* if the worker itself was delayed, the thread is not to blame */
    if (!check_share(thread, now_ns)) {
        return;
    }
    for (uint32_t i = 0; i < HANDSHAKE_JOBS_MAX; i++) {
        if (claim(job_at(thread, i))) {
            finish(io, job_at(thread, i));
            (void)eventfd_write(thread->done_fd, 1); /* a further turn, for the next job */
            return;
        }
    }
}

bool handshake_thread_take(struct io_loop *io, struct sock *sock)
{
    struct handshake_thread *thread = &io->handshakes;
    struct handshake_job *job = job_at(thread, 0);
    uint64_t now_ns = time_mono_ns();
    if (thread->pending == 0) {
        (void)check_share(thread, now_ns); /* nothing watched the last job's lag */
    }
    if (thread->disabled ||
        !handshake_share_offloads(&thread->share, now_ns, thread->pending == 0) ||
        atomic_load(&job->state) != HANDSHAKE_JOB_FREE) {
        return false;
    }
    thread->started = thread->started || uv_thread_create(&thread->thread, thread_main, io) == 0;
    job->step = thread->started ? tls_step_begin(sock->tls->engine) : NULL;
    if (job->step == NULL) {
        take_over(thread, now_ns);
        return false;
    }
    job->sock = sock;
    thread->next++;
    thread->pending++;
    atomic_store(&job->state, HANDSHAKE_JOB_QUEUED);
    uv_sem_post(&thread->queued);
    return true;
}

void handshake_thread_abandon(struct io_loop *io, const struct sock *sock)
{
    for (uint32_t i = 0; i < HANDSHAKE_JOBS_MAX; i++) {
        struct handshake_job *job = &io->handshakes.jobs[i];
        if (job->sock == sock) {
            job->sock = NULL;
        }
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
    for (uint32_t i = 0; i < HANDSHAKE_JOBS_MAX; i++) {
        if (atomic_load(&thread->jobs[i].state) != HANDSHAKE_JOB_FREE) {
            ASSERT(thread->jobs[i].sock == NULL);
            finish(io, &thread->jobs[i]);
        }
    }
    uv_sem_destroy(&thread->queued);
    (void)close(thread->done_fd); /* it holds no data */
}
