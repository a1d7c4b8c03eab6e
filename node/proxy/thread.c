/*
 * Connects a worker to the protocols; see thread.h.
 */
#include "node/proxy/thread.h"

#include "node/base/mem.h"
#include "node/net/inherited.h"
#include "node/proxy/base/ops_check.h"
#include "node/proxy/client/client.h"
#include "node/proxy/client/h2_int.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/subrequest.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/quic/quic.h"
#include "node/proxy/quic/quic_ingress.h"
#include "node/proxy/route/queue.h"
#include "node/proxy/tcp/greet.h"
#include "node/proxy/tcp/hello.h"
#include "node/proxy/tcp/park.h"
#include "node/proxy/tcp/peers.h"
#include "node/proxy/tcp/tcp.h"
#include "node/proxy/udp/datagram_hop.h"
#include "node/proxy/udp/udp.h"
#include "node/proxy/upstream/race.h"
#include "node/proxy/upstream/upstream.h"
#include "node/proxy/worker/datagram_group.h"
#include "node/proxy/worker/hop_tls.h"
#include "node/proxy/worker/proxy_int.h"
#include "node/proxy/worker/wish.h"

#include <pthread.h>
#include <stdio.h>
#include <utlist.h>

enum {
    CLIENTS_KEPT = 1024, /* free objects kept for reuse */
    UPSTREAMS_KEPT = 512,
    EXCHANGES_KEPT = 512,
    TCPS_KEPT = 512,
    KEPT_WHEN_IDLE = 2,
};

static void on_timeout(struct worker *worker, struct wheel_entry *entry)
{
    (void)worker;
    switch (entry->kind) {
    case WHEEL_CLIENT:
        client_timeout(CONTAINER_OF(entry, struct client, timer));
        break;
    case WHEEL_UPSTREAM:
        upstream_timeout(CONTAINER_OF(entry, struct upstream, timer));
        break;
    case WHEEL_WAITER:
        place_late(CONTAINER_OF(entry, struct waiter, timer));
        break;
    case WHEEL_EXCHANGE:
        exchange_timeout(CONTAINER_OF(entry, struct exchange, timer));
        break;
    case WHEEL_TCP:
        tcp_timeout(CONTAINER_OF(entry, struct tcp, timer));
        break;
    case WHEEL_GREET:
        greet_timeout(CONTAINER_OF(entry, struct greet, timer));
        break;
    case WHEEL_HELLO:
        hello_timeout(CONTAINER_OF(entry, struct hello, timer));
        break;
    case WHEEL_RACE:
        race_timeout(entry);
        break;
    case WHEEL_WISH:
        wish_timeout(entry);
        break;
    case WHEEL_CALLBACK: {
        struct wheel_timer *timer = CONTAINER_OF(entry, struct wheel_timer, entry);
        timer->on_timeout(timer);
        break;
    }
    }
}

static bool on_tick(struct worker *worker)
{
    local_refs_trim(&worker->refs);
    if (worker->accepting_paused) {
        worker_accept_again(worker);
    }
    return worker->accepting_paused;
}

/* Between events and the next poll: nothing found in the catalog is held any more. */
static void on_turn_end(struct worker *worker)
{
    client_read_fresh(worker);
    if (UNLIKELY(handshake_thread_has_jobs(&worker->io.handshakes) || worker->held != NULL)) {
        handshake_thread_watch(&worker->io);
        acceptor_release_held(worker);
        io_loop_tick_soon(&worker->io); /* a starved thread causes no event */
    }
    if (UNLIKELY(worker->hellos != NULL)) {
        io_loop_catch_up(&worker->io); /* finished HTTP/2 frames must not wait for a signature */
        hello_read_fresh(worker);
    }
    io_loop_catch_up(&worker->io);
    conn_slots_trim(&worker->slots, worker->client_count);
    worker_note_empty(worker);
    worker->turn_ns_of = 0; /* the thread may sleep before the next event */
    qsbr_offline(worker->reader);
    if (worker->access != NULL) {
        access_log_wake(worker->access);
    }
}

static void thread_wind(struct worker *worker, bool down)
{
    struct acceptor *acceptor;
    DL_FOREACH (worker->listening, acceptor) {
        acceptor_defer(acceptor, !down);
    }
    worker->parting = down || worker->draining;
    streams_survey(worker);
}

static void thread_drain(struct worker *worker)
{
    if (worker->draining) {
        return;
    }
    struct acceptor *acceptor, *next;
    DL_FOREACH_SAFE (worker->listening, acceptor, next) {
        if (!inherited_refuses_remote(acceptor->fd)) { /* its clients have no other node */
            acceptor_close(acceptor);
        }
    }
    worker->draining = worker->parting = true;
    client_drain_all(worker);
    udp_drain(worker);
    atomic_fetch_add(&worker->proxy->workers_draining, 1);
}

static void thread_stop(struct worker *worker)
{
    if (worker->stopping) {
        return;
    }
    worker->stopping = true;
    worker->draining = worker->parting = true;
    while (worker->listening != NULL) {
        acceptor_abandon(worker->listening);
    }
    client_conns_abort(worker);
    quic_stop(worker);
    subrequests_stop(worker);
    tcp_close_all(worker);
    udp_stop(worker);
    datagram_hop_stop(worker);
    greet_cut(worker, NULL);
    hello_cut(worker);
    park_cut(worker, NULL);
    wish_stop(worker);
    race_stop(worker);
    io_loop_catch_up(&worker->io);
    worker_settle(worker);
    upstream_close_all(worker);
    quic_steering_stop(worker);
    io_loop_stop(&worker->io);
}

/* Runs once a second. The pools keep enough for the work in progress and for an eighth of a second
 * at the current rate, so a busy worker releases nothing. */
static void shrink_pools(struct worker *worker)
{
    const struct counter *counters = worker->stats.values;
    uint64_t served = counter_read(&counters[STAT_REQUESTS]) +
                      counter_read(&counters[STAT_CLIENT_ACCEPTED]) +
                      counter_read(&counters[STAT_TCP_ACCEPTED]);
    size_t keep = KEPT_WHEN_IDLE + worker->exchange_pool.taken_count +
                  worker->tcp_pool.taken_count + (size_t)(served - worker->served_at_ping) / 8;
    worker->served_at_ping = served;
    pool_shrink(&worker->client_pool, keep);
    pool_shrink(&worker->work_pool, keep);
    pool_shrink(&worker->upstream_pool, keep);
    pool_shrink(&worker->exchange_pool, keep);
    pool_shrink(&worker->stream_pool, keep);
    pool_shrink(&worker->tcp_pool, keep);
    chunk_pool_shrink(&worker->io.chunks, keep);
}

static void on_mail(struct worker *worker, struct mail *mail)
{
    struct worker_mail *message = CONTAINER_OF(mail, struct worker_mail, mail);
    switch (message->kind) {
    case WORKER_MAIL_ENDPOINT_GONE:
        /* It may have come back since; then its connections may stay as well. */
        if (endpoint_is_gone(message->endpoint)) {
            upstream_flush(worker, message->endpoint);
        }
        endpoint_unref(message->endpoint);
        break;
    case WORKER_MAIL_ENDPOINT_DOWN:
        endpoint_down_abort(worker, message->endpoint);
        endpoint_unref(message->endpoint);
        break;
    case WORKER_MAIL_DRAIN:
        thread_drain(worker);
        break;
    case WORKER_MAIL_STOP:
        thread_stop(worker);
        break;
    case WORKER_MAIL_WIND_DOWN:
    case WORKER_MAIL_WIND_UP:
        thread_wind(worker, message->kind == WORKER_MAIL_WIND_DOWN);
        break;
    case WORKER_MAIL_SHED:
        (void)worker_shed(worker, OVERLOAD_CONNECTIONS, NULL); /* the sender retries */
        break;
    case WORKER_MAIL_PING:
        worker->io.is_shared = catalog_is_shared(worker->catalog);
        listener_slots_release(worker);
        shrink_pools(worker);
        streams_survey(worker);
        reconnect_old_clients(worker);
        acceptor_relieve_late_workers(worker);
        datagram_relieve_hung_workers(worker);
        stall_respond(&worker->stall);
        break;
    case WORKER_MAIL_PLACE: /* the remaining kinds are embedded in larger objects */
        place_mail(message);
        return;
    case WORKER_MAIL_CONNECTION:
        spread_receive(worker, message);
        if (worker->draining) {
            client_drain_all(worker); /* the sender had not begun to drain yet */
        }
        return;
    case WORKER_MAIL_CALLBACK:
        CONTAINER_OF(message, struct worker_callback, mail)->run(message);
        return;
    case WORKER_MAIL_LISTENER_OPEN:
        listener_slot_open(worker, CONTAINER_OF(message, struct listener_slot, open));
        return;
    case WORKER_MAIL_LISTENER_CLOSE:
        listener_slot_close(worker, CONTAINER_OF(message, struct listener_slot, close));
        return;
    }
    mem_free(message);
}

static void on_accept(struct acceptor *acceptor, int fd, const struct addr *peer)
{
    struct worker *worker = acceptor->worker;
    if (UNLIKELY(worker->proxy->shared_ports != 0)) {
        acceptor = listener_dispatch(acceptor, fd);
    }
    if (acceptor->tcp != NULL) {
        peers_accept_tcp(acceptor, fd, peer);
    } else if (acceptor->table != PROXY_TABLE_DEFAULT) {
        peers_accept_listener(acceptor, fd, peer);
    } else if (UNLIKELY(acceptor->hop || cidr_set_has(worker->proxy->proxy_trusted, peer))) {
        greet_accept(worker, acceptor, fd, peer);
    } else if (acceptor->tls) {
        hello_accept(worker, acceptor, fd, peer, NULL);
    } else {
        client_accept(worker, acceptor, fd, peer, NULL);
    }
}

static void shed_tcp(const struct holder *holder)
{
    struct tcp *tcp = holder->owner;
    tcp->reset = true;
    tcp_end(tcp, EXCHANGE_END_RESOURCE);
}

static void shed_hello(const struct holder *holder)
{
    hello_shed(holder->owner);
}

static void list_holders(struct overload *overload, enum overload_resource resource,
                         struct holder_list *list)
{
    struct worker *worker = CONTAINER_OF(overload, struct worker, overload);
    overload->is_shared = catalog_is_shared(worker->catalog);
    client_conns_list_holders(worker, resource, list);
    for (struct tcp *tcp = worker->tcps; tcp != NULL; tcp = tcp->next) {
        bool silent = tcp->state == TCP_HANDSHAKE;
        const struct holder holder = {.shed = shed_tcp,
                                      .owner = tcp,
                                      .tenant = silent ? 0 : tcp->rule->route->tenant,
                                      .state = silent ? HOLDER_SILENT : HOLDER_ACTIVE,
                                      .since_ms = tcp->accepted_ms};
        if (resource != OVERLOAD_HANDSHAKES || (silent && tcp->client_tls != NULL)) {
            holder_list_add(list, &tcp->peer, &holder);
        }
    }
    if (resource == OVERLOAD_HANDSHAKES) {
        return;
    }
    for (struct hello *hello = worker->hellos; hello != NULL; hello = hello->next) {
        const struct holder holder = {.shed = shed_hello,
                                      .owner = hello,
                                      .state = HOLDER_SILENT,
                                      .since_ms = hello->start_ns / 1000000};
        holder_list_add(list, &hello->peer, &holder);
    }
}

/* idle_max arrives as a fifth of the worker's descriptors. Pipes get up to half of that fifth, and
 * the other four are for clients and the upstream connections that they use. */
static void divide_files(struct worker *worker)
{
    uint64_t pipes = MIN(worker->idle_max / 4, (uint64_t)SPLICE_PIPES_MAX);
    worker->files_max = MAX(4 * worker->idle_max, (uint64_t)2);
    worker->pipes.withheld = (uint32_t)(SPLICE_PIPES_MAX - pipes);
    worker->idle_max -= 2 * pipes;
}

static const struct io_loop_ops loop_ops = {
    .on_mail = on_mail, .on_timeout = on_timeout, .on_tick = on_tick, .on_turn_end = on_turn_end};
CHECK_OPS(loop_ops);

static const struct acceptor_ops acceptor_ops = {.at_handshake_limit = hello_is_full,
                                                 .on_accept = on_accept};
CHECK_OPS(acceptor_ops);

void thread_init(struct worker *worker)
{
    io_loop_init(&worker->io, &loop_ops);
    worker->io.handshakes.stats = &worker->stats;
    divide_files(worker);
    worker->acceptor_ops = &acceptor_ops;
    worker->overload.list = list_holders;
    worker->reader = &worker->catalog->qsbr.readers[worker->io.idx];
    pool_init(&worker->client_pool, sizeof(struct client), CLIENTS_KEPT);
    pool_init(&worker->work_pool, sizeof(struct client_work), CLIENTS_KEPT);
    pool_init(&worker->upstream_pool, sizeof(struct upstream), UPSTREAMS_KEPT);
    pool_init(&worker->exchange_pool, sizeof(struct exchange), EXCHANGES_KEPT);
    pool_init(&worker->stream_pool, sizeof(struct h2_stream), EXCHANGES_KEPT);
    pool_init(&worker->tcp_pool, sizeof(struct tcp), TCPS_KEPT);
    upstream_init(worker);
    h1_head_init(&worker->request, worker->request_fields, WORKER_FIELDS_MAX);
    h1_head_init(&worker->response, worker->response_fields, WORKER_FIELDS_MAX);
    buf_init(&worker->head_out, WORKER_HEAD_OUT_MAX);
    buf_init(&worker->lines, WORKER_LINES_MAX);
    buf_init(&worker->value, WORKER_SCRATCH_BYTES);
    for (size_t i = 0; i < worker->acceptor_count; i++) {
        acceptor_start(&worker->acceptors[i], worker);
    }
}

static void thread_main(void *arg)
{
    struct worker *worker = arg;
    char name[16];
    (void)snprintf(name, sizeof(name), "worker-%u", (unsigned)(uint16_t)worker->io.idx);
    (void)pthread_setname_np(pthread_self(), name); /* for top -H and profilers */
    stall_watch_begin(&worker->stall, false);
    io_loop_run(&worker->io);
    stall_watch_end(&worker->stall);
    qsbr_offline(worker->reader);
}

int thread_start(struct worker *worker)
{
    int rc = uv_thread_create(&worker->thread, thread_main, worker);
    return rc == 0 ? RC_OK : RC_IO;
}

void thread_join(struct worker *worker)
{
    (void)uv_thread_join(&worker->thread); /* aborts on misuse only */
}

void thread_deinit(struct worker *worker)
{
    if (!worker->stopping) {
        thread_stop(worker); /* its thread never ran */
    }
    local_refs_trim(&worker->refs);
    filters_stop(worker);
    io_loop_deinit(&worker->io);
    quic_deinit(worker); /* the loop may have had to close its timers first */
    ASSERT(worker->clients == NULL && worker->upstreams == NULL && worker->tcps == NULL);
    h2_block_deinit(&worker->spare_block);
    buf_deinit(&worker->head_out);
    buf_deinit(&worker->lines);
    buf_deinit(&worker->value);
    regex_scratch_free(worker->regex);
    regex_scratch_free(worker->value_regex);
    mem_free(worker->paths);
    hop_tls_deinit(worker);
    udp_deinit(worker);
    datagram_worker_deinit(worker);
    tls_lib_free(worker->tls);
    pool_deinit(&worker->client_pool);
    pool_deinit(&worker->work_pool);
    pool_deinit(&worker->upstream_pool);
    pool_deinit(&worker->exchange_pool);
    pool_deinit(&worker->stream_pool);
    pool_deinit(&worker->tcp_pool);
    splice_pool_deinit(&worker->pipes);
}
