/*
 * Replaces clock_gettime for the whole program, including libuv, and runs calls on the worker.
 */
#include "tests/fuzz/scenario/worker.h"

#include "node/app/node.h"
#include "node/proxy/route/outcomes.h"
#include "node/proxy/route/queue.h"
#include "node/proxy/worker/worker.h"
#include "tests/fuzz/support/live_node.h"

#include <errno.h>
#include <poll.h>
#include <semaphore.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { ROUND_MS = 10000 }; /* a multiple of the windows and ticks of the data plane */

static _Thread_local uint64_t scripted_ms; /* 0: this thread has the real clock */
static struct worker *only_worker;
static sem_t call_done;
static struct scripted_state state;
static bool is_quiet;

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name): glibc's are reserved */
int clock_gettime(clockid_t clock, struct timespec *now)
{
    if (scripted_ms == 0 || (clock != CLOCK_MONOTONIC && clock != CLOCK_MONOTONIC_COARSE)) {
        return (int)syscall(SYS_clock_gettime, clock, now);
    }
    *now = (struct timespec){.tv_sec = (time_t)(scripted_ms / 1000),
                             .tv_nsec = (long)(scripted_ms % 1000) * 1000000};
    return 0;
}

struct call {
    void (*run)(struct worker *worker, uint64_t ms);
    uint64_t ms;
};

static void on_call(struct worker *worker, const void *arg)
{
    const struct call *call = arg;
    call->run(worker, call->ms);
    ASSERT(sem_post(&call_done) == 0);
}

static void call_worker(void (*run)(struct worker *worker, uint64_t ms), uint64_t ms)
{
    const struct call call = {run, ms};
    ASSERT(worker_call_mt(only_worker, on_call, &call, sizeof(call)));
    ASSERT(TEMP_FAILURE_RETRY(sem_wait(&call_done)) == 0);
}

static void note_worker(struct worker *worker, const void *arg UNUSED)
{
    only_worker = worker;
    live_node_return();
}

static void find_worker(struct node *node)
{
    workers_call_mt(node->control.proxy, note_worker, NULL, 0);
}

const struct stats *scripted_init(void)
{
    ASSERT(sem_init(&call_done, 0, 0) == 0);
    live_node_call(find_worker);
    return &only_worker->stats;
}

static void advance(struct worker *worker, uint64_t ms)
{
    scripted_ms += ms;
    uv_update_time(&worker->io.loop);
    ASSERT(uv_now(&worker->io.loop) == scripted_ms);
}

void scripted_advance(uint64_t ms)
{
    call_worker(advance, ms);
}

static void restart(struct worker *worker, uint64_t real_ms)
{
    rng_init(&worker->io.rng, 1);
    advance(worker, (MAX(scripted_ms, real_ms) / ROUND_MS + 2) * ROUND_MS - scripted_ms);
}

void scripted_restart(void)
{
    call_worker(restart, uv_hrtime() / 1000000);
}

static void note_quiet(struct worker *worker, uint64_t ms UNUSED)
{
    static uint64_t last_turn;
    struct pollfd events = {.fd = worker->io.poller.fd, .events = POLLIN};
    is_quiet = worker->io.turn != last_turn && worker->io.ready == NULL && poll(&events, 1, 0) == 0;
    last_turn = worker->io.turn;
}

bool scripted_is_quiet(void)
{
    call_worker(note_quiet, 0);
    return is_quiet;
}

static void count_delay(uv_handle_t *handle, void *arg)
{
    const struct worker *worker = arg;
    const void *timer = handle;
    state.delays += handle->type == UV_TIMER && uv_is_active(handle) &&
                    timer != &worker->io.ticker && timer != &worker->race_timer;
}

static uint64_t read_at_ms;

static void read_worker(struct worker *worker, uint64_t ms UNUSED)
{
    state = (struct scripted_state){
        .exchanges = worker->exchange_pool.taken_count,
        .connections = worker->client_count + counter_read(&worker->stats.upstreams),
    };
    uv_walk(&worker->io.loop, count_delay, worker);
    read_at_ms = scripted_ms;
}

static void read_backends(struct node *node UNUSED)
{
    for (const struct backend *at = only_worker->catalog->backends; at != NULL; at = at->next) {
        const struct endpoint_set *set = backend_endpoints(at);
        state.queued += atomic_load(&at->queue.length);
        state.held += atomic_load(&at->queue.held);
        for (uint32_t i = 0; i < set->count; i++) {
            const struct endpoint *endpoint = set->entries[i].endpoint;
            state.slots += endpoint_load(endpoint);
            state.ejected += (endpoint_flags(endpoint) & ENDPOINT_EJECTED) != 0;
            state.penalized += outcomes_debt(endpoint, read_at_ms) > 0;
        }
    }
    live_node_return();
}

struct scripted_state scripted_state(void)
{
    call_worker(read_worker, 0);
    live_node_call(read_backends);
    return state;
}
