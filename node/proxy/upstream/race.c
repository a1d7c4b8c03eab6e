/*
 * Racing of slow connects; see race.h.
 */
#include "node/proxy/upstream/race.h"

#include "node/base/mem.h"
#include "node/proxy/api/proxy_failures.h"
#include "node/proxy/io/backlog.h"
#include "node/proxy/io/poller.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/route/balance.h"
#include "node/proxy/route/verdict.h"
#include "node/proxy/upstream/mux.h"

#include <unistd.h>
#include <utlist.h>

enum { SLOW_FACTOR = 4 };

/* The second connect. The exchange holds a place at its endpoint, but only while it is in the race.
 */
struct race {
    struct poller_item item;
    int fd;
    struct worker *worker;
    struct exchange *exchange; /* NULL: the other one won; the pool gets this one */
    bool tls;                  /* a handshake, of TLS or HTTP/2, is to follow */
    struct endpoint *endpoint; /* a reference */
    struct race *prev;         /* utlist: the worker's */
    struct race *next;
    struct wheel_entry timer;
    struct task end; /* frees it */
    uint64_t start_ns;
};

static void on_end(struct task *task)
{
    struct race *race = CONTAINER_OF(task, struct race, end);
    endpoint_unref(race->endpoint);
    mem_free(race);
}

/* It has no exchange and its descriptor is somebody else's, or closed here. */
static void race_end(struct race *race)
{
    struct worker *worker = race->worker;
    ASSERT(race->exchange == NULL);
    if (race->fd >= 0) {
        poller_remove(&worker->io.poller, race->fd, &race->item);
        (void)close(race->fd); /* a socket: nothing to be told about */
        race->fd = -1;
    }
    DL_DELETE(worker->races, race);
    worker->extra_files--;
    wheel_clear(&worker->io.wheel, &race->timer);
    worker_defer(worker, &race->end, on_end);
}

/* It leaves the race. */
static void drop(struct race *race)
{
    struct exchange *exchange = race->exchange;
    if (exchange != NULL) {
        exchange->race = NULL;
        race->exchange = NULL;
        place_give_back(race->worker, exchange->backend, race->endpoint);
    }
}

static void race_failed(struct race *race)
{
    endpoint_connect_failed(race->endpoint, worker_now(race->worker));
    if (race->exchange != NULL) {
        worker_online(race->worker);
        backend_report_failure(race->exchange->backend);
    }
    stat_add(&race->worker->stats, STAT_CONNECT_FAILED, 1);
    drop(race);
    race_end(race);
}

static void race_stands(struct race *race)
{
    struct worker *worker = race->worker;
    struct exchange *exchange = race->exchange;
    if (!race->tls) {
        endpoint_connected(race->endpoint);
    }
    endpoint_connect_took(race->endpoint, (uv_hrtime() - race->start_ns) / 1000);
    if (exchange == NULL && race->tls) {
        race_end(race); /* a handshake that nobody waits for is dearer than a connect */
        return;
    }
    poller_remove(&worker->io.poller, race->fd, &race->item);
    int fd = race->fd;
    race->fd = -1;
    if (exchange == NULL) {
        upstream_spare(worker, race->endpoint, fd);
        race_end(race);
        return;
    }
    worker_online(worker);
    struct upstream_side *side = exchange->http2 ? mux_adopt(exchange, race->endpoint, fd)
                                                 : upstream_adopt(exchange, race->endpoint, fd);
    if (side == NULL) {
        drop(race); /* the other connect goes on */
    } else {
        exchange->race = NULL;
        race->exchange = NULL;                     /* its place is the exchange's now */
        backend_report_failure(exchange->backend); /* the slow connect counts as failed */
        exchange_race_won(exchange, side, race->endpoint);
    }
    race_end(race);
}

static void on_events(struct poller_item *item, uint32_t events)
{
    struct race *race = CONTAINER_OF(item, struct race, item);
    if (race->fd < 0) {
        return;
    }
    if (io_socket_error(race->fd) != 0) {
        race_failed(race);
    } else if ((events & IO_WRITABLE) != 0) {
        race_stands(race);
    }
}

void race_timeout(struct wheel_entry *entry)
{
    race_failed(CONTAINER_OF(entry, struct race, timer));
}

/* ---- beginning ---- */

/* Another endpoint that is well, with a place; NULL: none. */
static struct endpoint *find_rival(struct exchange *exchange)
{
    worker_online(exchange->worker);
    const struct endpoint_set *set = backend_endpoints(exchange->backend);
    if (set->policy.balance == BALANCE_FIRST ||
        balance_stays(set, exchange->endpoint == exchange->wanted)) {
        return NULL; /* a slow connect must not send traffic to a passive endpoint */
    }
    struct endpoint *tried[ATTEMPTS_MAX];
    memcpy(tried, exchange->attempt.tried, exchange->attempt.tried_count * sizeof(*tried));
    tried[exchange->attempt.tried_count] = exchange->endpoint;
    const struct place_ask ask = {
        .backend = exchange->backend,
        .hash = exchange->hash,
        .tried = tried,
        .tried_count = exchange->attempt.tried_count + 1,
        .rule = exchange->rule,
        .generation = exchange->generation,
    };
    struct endpoint *endpoint = NULL;
    if (place_take(exchange->worker, &ask, &endpoint) != PLACE_TAKEN) {
        return NULL;
    }
    if (!verdict_allows(verdict_of(set, endpoint, worker_now(exchange->worker)),
                        VERDICTS_HEALTHY)) {
        place_give_back(exchange->worker, exchange->backend, endpoint);
        return NULL;
    }
    return endpoint;
}

static void begin(struct exchange *exchange)
{
    struct worker *worker = exchange->worker;
    struct endpoint *endpoint = worker_has_spare_file(worker) ? find_rival(exchange) : NULL;
    if (endpoint == NULL) {
        return;
    }
    struct race *race = mem_new(sizeof(*race));
    int fd = -1;
    const struct endpoint_addr addr = endpoint_addr_of(endpoint);
    int error = addr.socket != NULL ? backlog_dial(&worker->io, &addr, NULL, NULL, &fd)
                                    : sock_dial(&addr.ip, SOCK_DIAL_NODELAY, &fd);
    if (error != 0 || !poller_add(&worker->io.poller, fd, &race->item, true)) {
        if (fd >= 0) {
            (void)close(fd); /* nothing was written to it */
        }
        mem_free(race);
        place_give_back(worker, exchange->backend, endpoint);
        return;
    }
    endpoint_ref(endpoint);
    *race = (struct race){
        .item = {.on_events = on_events},
        .fd = fd,
        .worker = worker,
        .exchange = exchange,
        .tls = exchange->http2 || upstream_wants_tls(exchange),
        .endpoint = endpoint,
        .timer = {.kind = WHEEL_RACE},
        .start_ns = uv_hrtime(),
    };
    exchange->race = race;
    DL_APPEND(worker->races, race);
    worker->extra_files++;
    worker_deadline(worker, &race->timer, exchange->timeouts.connect_ms);
    counter_add(&backend_slot(exchange->backend, worker->io.idx)->raced, 1);
}

/* ---- watching ---- */

static void unwatch(struct exchange *exchange)
{
    exchange->watched = false;
    DL_DELETE2(exchange->worker->connecting, exchange, race_prev, race_next);
}

static bool is_slow(const struct exchange *exchange, uint64_t now_ns)
{
    uint64_t usual_us = atomic_load_explicit(&exchange->endpoint->connect_us, memory_order_relaxed);
    uint64_t patience_ns = MAX(usual_us * SLOW_FACTOR * 1000, (uint64_t)RACE_TICK_MS * 1000 * 1000);
    return now_ns - exchange->sent_ns >= patience_ns;
}

static void on_tick(uv_timer_t *timer)
{
    struct worker *worker = timer->data;
    uint64_t now_ns = uv_hrtime();
    struct exchange *next;
    for (struct exchange *exchange = worker->connecting; exchange != NULL; exchange = next) {
        next = exchange->race_next;
        if (exchange->upstream->ops->phase(exchange->upstream) != UPSTREAM_CONNECTING) {
            unwatch(exchange); /* the handshake is under way: nothing is raced any more */
        } else if (is_slow(exchange, now_ns)) {
            unwatch(exchange);
            begin(exchange);
        }
    }
    if (worker->connecting == NULL) {
        (void)uv_timer_stop(timer); /* always 0 */
    }
    worker_settle(worker);
}

void race_watch(struct exchange *exchange)
{
    struct worker *worker = exchange->worker;
    const struct endpoint_set *set = backend_endpoints(exchange->backend);
    bool raced = set->usable_count > exchange->attempt.tried_count + 1 &&
                 attempt_can_retry(&exchange->attempt) &&
                 (exchange->attempt.retry_on & PROXY_RETRY_CONNECT) != 0 &&
                 exchange->wanted == NULL && set->policy.proxy_protocol == PROXY_PROTOCOL_OFF &&
                 !worker->stopping;
    if (!raced) {
        return;
    }
    exchange->watched = true;
    DL_APPEND2(worker->connecting, exchange, race_prev, race_next);
    if (!uv_is_active((const uv_handle_t *)&worker->race_timer)) {
        (void)uv_timer_start(&worker->race_timer, on_tick, RACE_TICK_MS, RACE_TICK_MS);
    }
}

void race_forget(struct exchange *exchange)
{
    if (exchange->watched) {
        unwatch(exchange);
    }
    if (exchange->race != NULL) {
        drop(exchange->race);
    }
}

/* ---- life ---- */

void race_init(struct worker *worker)
{
    int rc = uv_timer_init(&worker->io.loop, &worker->race_timer);
    ASSERT(rc == 0);
    worker->race_timer.data = worker;
}

void race_stop(struct worker *worker)
{
    while (worker->races != NULL) {
        race_end(worker->races);
    }
    if (!uv_is_closing((const uv_handle_t *)&worker->race_timer)) {
        uv_close((uv_handle_t *)&worker->race_timer, NULL); /* embedded in the worker */
    }
}
