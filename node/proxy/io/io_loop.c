/*
 * A worker's event loop; see io_loop.h.
 */
#include "node/proxy/io/io_loop.h"

#include "node/base/check.h"
#include "node/base/crash_subject.h"
#include "node/base/timesrc.h"
#include "node/net/loop.h"
#include "node/proxy/io/backlog.h"
#include "node/proxy/io/sock_tls.h"

enum {
    MAILS_MAX = 1 << 18, /* before a worker starts, each socket of a port range takes one */
    BEHIND_MS = 10, /* a worker is behind if a turn takes this long, or so many batches are full */
    BEHIND_BATCHES = 4,
    TICK_GAP_MAX_MS = 500,
};

static struct worker *owner_of(struct io_loop *io)
{
    return (struct worker *)io;
}

/* ---- deferred work ---- */

/* Returns false if the queue is empty. */
static bool run_one(struct task_queue *queue)
{
    struct task *task = queue->first;
    if (task == NULL) {
        return false;
    }
    queue->first = task->next;
    if (queue->first == NULL) {
        queue->end = &queue->first;
    }
    task->run(task);
    return true;
}

void io_loop_flush(struct io_loop *io)
{
    for (;;) {
        struct sock *sock = io->dirty;
        if (sock != NULL) {
            io->dirty = sock->next_dirty;
            sock->dirty = false;
            sock_settle(sock);
            continue;
        }
        crash_attribute(0);
        if (!run_one(&io->tasks)) {
            return;
        }
    }
}

static void queue_task(struct task_queue *queue, struct task *task, void (*run)(struct task *task))
{
    task->run = run;
    task->next = NULL;
    *queue->end = task;
    queue->end = &task->next;
}

void io_loop_defer(struct io_loop *io, struct task *task, void (*run)(struct task *task))
{
    queue_task(&io->tasks, task, run);
}

void io_loop_defer_last(struct io_loop *io, struct task *task, void (*run)(struct task *task))
{
    queue_task(io->stopping ? &io->tasks : &io->last, task, run);
}

static void run_last(struct io_loop *io)
{
    while (run_one(&io->last)) {
        io_loop_flush(io);
    }
}

void io_loop_catch_up(struct io_loop *io)
{
    sock_read_ready(io);
    run_last(io);
}

/* ---- timeouts and mail ---- */

static void on_timeout(void *ctx, struct wheel_entry *entry)
{
    struct io_loop *io = ctx;
    io->ops->on_timeout(owner_of(io), entry);
    io_loop_flush(io);
}

static void on_tick(uv_timer_t *timer)
{
    struct io_loop *io = CONTAINER_OF(timer, struct io_loop, ticker);
    io->now_ms = uv_now(&io->loop);
    sock_start_waiting(io);
    wheel_advance(&io->wheel, io->now_ms, on_timeout, io);
    io->tick_ms = UINT64_MAX;
    if (io->ops->on_tick(owner_of(io)) || io->late != NULL) {
        io_loop_tick_soon(io);
    }
    if (io->wheel.count != 0) {
        io_loop_tick_by(io, wheel_next_ms(&io->wheel, io->now_ms + TICK_GAP_MAX_MS));
    }
    io_loop_flush(io);
}

void io_loop_tick_by(struct io_loop *io, uint64_t due_ms)
{
    if (due_ms < io->tick_ms && !io->stopping) {
        uint64_t now_ms = uv_now(&io->loop);
        io->tick_ms = due_ms;
        (void)uv_timer_start(&io->ticker, on_tick, MAX(due_ms, now_ms + 1) - now_ms, 0);
    }
}

void io_loop_set_deadline(struct io_loop *io, struct wheel_entry *entry, uint64_t deadline_ms)
{
    if (UNLIKELY(deadline_ms < io->tick_ms)) {
        if (io->wheel.count == 0) {
            wheel_restart(&io->wheel, io->now_ms);
        }
        io_loop_tick_by(io, (io->now_ms / WHEEL_TICK_MS + 1) * WHEEL_TICK_MS);
    }
    wheel_set(&io->wheel, entry, deadline_ms);
}

int io_loop_post_mt(struct io_loop *io, struct mail *mail)
{
    atomic_store_explicit(&io->has_mail, true, memory_order_relaxed);
    return mailbox_post_mt(&io->box, mail);
}

static void on_mail(void *owner, struct mail *mail)
{
    struct io_loop *io = owner;
    atomic_store_explicit(&io->has_mail, false, memory_order_relaxed);
    io->now_ms = uv_now(&io->loop);
    io->ops->on_mail(owner_of(io), mail);
    io_loop_flush(io);
}

/* ---- turns ---- */

bool io_loop_is_behind(const struct io_loop *io)
{
    return io->is_shared &&
           (io->poller.full_batches >= BEHIND_BATCHES || time_mono_ms() >= io->now_ms + BEHIND_MS);
}

static void finish_share(void *ctx)
{
    io_loop_flush(ctx);
    run_last(ctx);
}

static __attribute__((noinline)) void share_time(struct io_loop *io)
{
    struct time_shares *shares = &io->poller.shares;
    if (shares->is_on) {
        time_shares_run(shares, finish_share, io);
    }
    if (io_loop_is_behind(io)) {
        time_shares_engage(shares);
    }
}

static bool has_work_left(const struct io_loop *io)
{
    return io->ready != NULL || io->has_work || io->poller.shares.waiting != NULL;
}

static void end_turn(struct io_loop *io)
{
    io_loop_flush(io);
    if (UNLIKELY(io->is_shared || io->poller.shares.is_on)) {
        share_time(io);
    }
    io->turn++;
    io->has_work = false;
    io->ops->on_turn_end(owner_of(io));
    if (!has_work_left(io)) {
        poller_rest(&io->poller);
    }
}

/* While events are dense, polling libuv's set between two batches would be a wasted system call.
 * Timers count in milliseconds, so none becomes due before the clock advances. */
static bool may_take_next_batch(const struct io_loop *io, uint64_t began_ms)
{
    return io->poller.is_busy && io->now_ms == began_ms &&
           !atomic_load_explicit(&io->has_mail, memory_order_relaxed);
}

static void on_sockets(uv_poll_t *handle, int status, int events)
{
    struct io_loop *io = CONTAINER_OF(handle, struct io_loop, sockets);
    ASSERT(status == 0 && events == UV_READABLE); /* an epoll descriptor reports nothing else */
    uint64_t began_ms = uv_now(&io->loop);
    io->now_ms = began_ms;
    while (poller_dispatch(&io->poller) && may_take_next_batch(io, began_ms)) {
        end_turn(io);
        uv_update_time(&io->loop);
        io->now_ms = uv_now(&io->loop);
    }
}

static void on_busy(uv_idle_t *handle)
{
    (void)uv_idle_stop(handle); /* cannot fail */
}

static void on_before_poll(uv_prepare_t *handle)
{
    struct io_loop *io = CONTAINER_OF(handle, struct io_loop, before_poll);
    end_turn(io);
    if (has_work_left(io)) {
        (void)uv_idle_start(&io->busy, on_busy); /* fails only without a callback */
    }
}

/* The owner's own libuv timers run next, possibly after a long sleep. */
static void on_after_poll(uv_check_t *handle)
{
    struct io_loop *io = CONTAINER_OF(handle, struct io_loop, after_poll);
    io->now_ms = uv_now(&io->loop);
}

/* ---- life cycle ---- */

void io_loop_init(struct io_loop *io, const struct io_loop_ops *ops)
{
    uv_loop_t *loop = &io->loop;
    loop_init(loop);
    io->ops = ops;
    io->now_ms = uv_now(loop);
    io->tick_ms = UINT64_MAX;
    io->tasks.end = &io->tasks.first;
    io->last.end = &io->last.first;
    poller_init(&io->poller);
    handshake_thread_init(io);
    wheel_init(&io->wheel, io->now_ms);
    rng_init(&io->rng, rng_secret_u64());
    buf_init(&io->cipher, SOCK_TLS_CIPHER_MAX);
    buf_init(&io->plain, IO_SCRATCH_BYTES);
    mailbox_open(&io->box, loop, MAILS_MAX, on_mail, io);
    bool started = uv_timer_init(loop, &io->ticker) == 0 && uv_idle_init(loop, &io->busy) == 0 &&
                   uv_prepare_init(loop, &io->before_poll) == 0 &&
                   uv_prepare_start(&io->before_poll, on_before_poll) == 0 &&
                   uv_check_init(loop, &io->after_poll) == 0 &&
                   uv_check_start(&io->after_poll, on_after_poll) == 0 &&
                   uv_poll_init(loop, &io->sockets, io->poller.fd) == 0 &&
                   uv_poll_start(&io->sockets, UV_READABLE, on_sockets) == 0;
    ASSERT(started);
}

void io_loop_run(struct io_loop *io)
{
    void *signal_stack = crash_stack_begin();
    poller_begin();
    (void)uv_run(&io->loop, UV_RUN_DEFAULT); /* nothing calls uv_stop, so no handle is left */
    crash_stack_end(signal_stack);
}

static void on_box_closed(void *owner)
{
    (void)owner; /* the box lives as long as the loop */
}

void io_loop_stop(struct io_loop *io)
{
    io->stopping = true;
    run_last(io);
    io_loop_flush(io);
    uv_close((uv_handle_t *)&io->sockets, NULL);
    uv_close((uv_handle_t *)&io->before_poll, NULL);
    uv_close((uv_handle_t *)&io->after_poll, NULL);
    uv_close((uv_handle_t *)&io->busy, NULL);
    uv_close((uv_handle_t *)&io->ticker, NULL);
    backlog_stop(io);
    mailbox_close(&io->box, on_box_closed);
}

void io_loop_deinit(struct io_loop *io)
{
    loop_close_clean(&io->loop);
    handshake_thread_deinit(io);
    poller_deinit(&io->poller);
    buf_deinit(&io->cipher);
    buf_deinit(&io->plain);
    chunk_pool_deinit(&io->chunks);
}
