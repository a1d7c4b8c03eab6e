/*
 * TCP connections: what happens to them, and their end; see tcp.h. tcp_connect.c finds and connects
 * endpoints, tcp_flow.c moves bytes.
 */
#include "node/proxy/tcp/tcp_int.h"

#include "node/base/mem.h"
#include "node/proxy/io/backlog.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/limits/rate_limits.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/route/half_close.h"
#include "node/proxy/tcp/client_port.h"
#include "node/proxy/tcp/tcp_account.h"

#include <unistd.h>
#include <utlist.h>

enum { SETTLE_MS = 15000 }; /* a connection that lasts longer gets the options for that */
enum { OWNER_PROBE_S = 2 }; /* by then an owner has forgotten a connection that it closed */

/* ---- the end ---- */

/* What moved since the last time, into the counters. */
static void count_traffic(struct tcp *tcp)
{
    struct worker *worker = tcp->worker;
    uint64_t in = tcp->up.bytes - tcp->up.counted;
    uint64_t out = tcp->down.bytes - tcp->down.counted;
    tcp->up.counted = tcp->up.bytes;
    tcp->down.counted = tcp->down.bytes;
    const struct stream_traffic traffic = {
        .tcp_route = !tcp->through,
        .is_ended = tcp->state == TCP_GONE,
        .failure = tcp->failure,
        .backend = tcp->backend,
        .endpoint = tcp->endpoint,
        .endpoint_port = tcp->endpoint_port,
        .attempt = &tcp->attempt,
        .client = &tcp->peer,
        .bytes_in = in,
        .bytes_out = out,
    };
    stream_account(worker, tcp->rule, &traffic);
    stat_add(&worker->stats, STAT_TCP_BYTES_IN, in);
    stat_add(&worker->stats, STAT_TCP_BYTES_OUT, out);
}

static void log_end(struct tcp *tcp)
{
    if (!tcp->logged) {
        return;
    }
    char endpoint[ADDR_TEXT_MAX];
    const struct tcp_record record = {
        .client = &tcp->peer,
        .listener = tcp->acceptor->text,
        .route = tcp->rule->route->name,
        .backend = tcp->backend != NULL ? tcp->backend->name : NULL,
        .endpoint = endpoint_text_with_port(tcp->endpoint, tcp->endpoint_port, endpoint),
        .server_name = tcp->client_tls == NULL ? tcp->server_name : NULL,
        .tls = tcp->client_tls,
        .forwarded = tcp->forwarded ? "sent"
                     : tcp->again   ? "on_demand"
                     : tcp->here    ? "received"
                                    : NULL,
        .start_ns = tcp->start_ns,
        .sent_ns = tcp->sent_ns,
        .connected_ns = tcp->connected_ns,
        .bytes_in = tcp->up.bytes,
        .bytes_out = tcp->down.bytes,
        .retries = tcp->attempt.tried_count,
        .reason = tcp->failure,
        .end = tcp->why,
    };
    access_log_tcp(tcp->worker, &record);
}

/* The end of the event: nothing of this batch looks at it any more. */
static void on_end(struct task *task)
{
    struct tcp *tcp = CONTAINER_OF(task, struct tcp, end);
    tcp_rule_unref(tcp->rule);
    mem_free(tcp->server_name);
    pool_put(&tcp->worker->tcp_pool, tcp);
}

void tcp_side_close(struct tcp *tcp, struct tcp_side *side, bool reset)
{
    if (side->fd < 0) {
        return;
    }
    if (side->watched) {
        poller_remove(&tcp->worker->io.poller, side->fd, &side->item);
    } else if (side->waits_for_room) {
        backlog_cancel(&tcp->worker->io, side->fd);
    }
    if (UNLIKELY(reset)) {
        io_reset_on_close(side->fd);
    }
    (void)close(side->fd); /* a socket: nothing to be told about */
    side->fd = -1;
}

void tcp_leave_endpoint(struct tcp *tcp)
{
    if (tcp->endpoint == NULL) {
        return;
    }
    response_watch_abandon(&tcp->watch, worker_now(tcp->worker));
    place_give_back(tcp->worker, tcp->backend, tcp->endpoint);
    endpoint_unref(tcp->endpoint);
    tcp->endpoint = NULL;
}

void tcp_end(struct tcp *tcp, enum exchange_end why)
{
    if (tcp->state == TCP_GONE) {
        return;
    }
    struct worker *worker = tcp->worker;
    tcp->state = TCP_GONE;
    tcp->why = why;
    in_flight_end(&worker->io.poller.in_flight, &tcp->awaited);
    count_traffic(tcp);
    struct route_slot *route = route_slot(tcp->rule->route, worker->io.idx);
    if (tcp->failure != REASON_NONE) {
        counter_add(&route->failures, 1);
    } else if (tcp->upstream.fd >= 0) {
        counter_add(&route->connections, 1);
    }
    if (UNLIKELY(tcp->client_tls != NULL)) {
        tcp_handshake_abort(tcp);
    }
    log_end(tcp);
    DL_DELETE(worker->tcps, tcp);
    wheel_clear(&worker->io.wheel, &tcp->timer);
    place_cancel(&tcp->waiter);
    if (UNLIKELY(tcp_has_tls(tcp))) {
        tcp_tls_close(tcp);
    }
    tcp_flow_drop(tcp, &tcp->up);
    tcp_flow_drop(tcp, &tcp->down);
    tcp_side_close(tcp, &tcp->client, tcp->reset);
    tcp_side_close(tcp, &tcp->upstream, tcp->reset);
    tcp_leave_endpoint(tcp);
    attempt_release(&tcp->attempt);
    limiter_leave(tcp->client_slot);
    if (tcp->usage != NULL) {
        rate_usage_release(tcp->usage);
        MEM_FREE(tcp->usage);
    }
    worker_client_closed(worker);
    worker_defer(worker, &tcp->end, on_end);
}

void tcp_fail(struct tcp *tcp, enum reason reason)
{
    if (UNLIKELY(tcp->forwarded) && tcp_forward_failed(tcp)) {
        return;
    }
    tcp->failure = reason;
    stat_add(&tcp->worker->stats, STAT_TCP_UNAVAILABLE, 1);
    bool of_endpoint = reason == REASON_CONNECT_FAILED || reason == REASON_ENDPOINT_TLS ||
                       reason == REASON_ENDPOINT_CERTIFICATE;
    tcp_end(tcp, of_endpoint                        ? EXCHANGE_END_ENDPOINT
                 : reason == REASON_CONNECT_TIMEOUT ? EXCHANGE_END_TIME
                                                    : EXCHANGE_END_RESOURCE);
}

/* ---- moving bytes ---- */

void tcp_set_limit(struct tcp *tcp)
{
    uint32_t limit_ms = tcp->timeouts.tunnel_ms;
    if (tcp->up.done) {
        limit_ms = half_closed_tunnel_ms(limit_ms, tcp->timeouts.client_fin_ms);
    }
    if (tcp->down.done) {
        limit_ms = half_closed_tunnel_ms(limit_ms, tcp->timeouts.server_fin_ms);
    }
    uint64_t silent_ms = worker_now(tcp->worker) - tcp->active_ms;
    if (silent_ms >= limit_ms) {
        tcp_end(tcp, EXCHANGE_END_TIME);
        return;
    }
    limit_ms -= (uint32_t)silent_ms;
    worker_deadline(tcp->worker, &tcp->timer,
                    tcp->settled ? limit_ms : MIN(limit_ms, (uint32_t)SETTLE_MS));
}

/* The sink takes nothing more, but what it sent before may still be there to read. */
static void sink_lost(struct tcp *tcp, struct tcp_flow *flow)
{
    tcp->reset = true;
    flow->done = true;
    tcp_flow_drop(tcp, flow);
    flow->to->failed = true;
    flow->to->readable = true;
}

/* One flow as far as it goes. False: the connection is over. */
static bool tcp_move(struct tcp *tcp, struct tcp_flow *flow)
{
    uint64_t before = flow->bytes;
    enum tcp_moved moved = tcp_flow_move(tcp, flow);
    if (flow->bytes != before) {
        tcp->active_ms = worker_now(tcp->worker);
        if (flow == &tcp->up) {
            in_flight_begin(&tcp->worker->io.poller.in_flight, &tcp->awaited);
        } else {
            in_flight_respond(&tcp->worker->io.poller.in_flight, &tcp->awaited,
                              flow->bytes - before);
            response_watch_answer(&tcp->watch, OUTCOME_SUCCESS, tcp->active_ms);
        }
    }
    if (LIKELY(moved == TCP_MOVED)) {
        return true;
    }
    if (moved == TCP_MOVED_MORE) {
        struct tcp_side *from = flow->from;
        if (from->watched) { /* else it is told when watching begins */
            poller_change(&tcp->worker->io.poller, from->fd, &from->item, from->waits_for_room);
        }
        return true;
    }
    if (moved == TCP_TO_RESET && !flow->done) {
        struct tcp_flow *other = flow == &tcp->up ? &tcp->down : &tcp->up;
        sink_lost(tcp, flow);
        if (!other->done) {
            return tcp_move(tcp, other); /* until that ends, too */
        }
    }
    const struct tcp_side *lost = moved == TCP_FROM_RESET ? flow->from : flow->to;
    tcp->reset = true;
    tcp_finish(tcp, lost == &tcp->client ? EXCHANGE_END_CLIENT : EXCHANGE_END_ENDPOINT);
    return false;
}

/* A FIN does not show whether its sender still reads. A keepalive probe does. */
static void probe_half_closed(const struct tcp *tcp)
{
    if (tcp->forwarded && tcp->down.done) {
        sock_keepalive(tcp->upstream.fd, OWNER_PROBE_S);
    }
    if (tcp->settled && tcp->up.done) {
        sock_keepalive(tcp->client.fd, SOCK_KEEPALIVE_S);
    }
}

/* After moving: pass on the end of a flow, or end when both have. */
static void tcp_moved(struct tcp *tcp, const struct tcp_flow *flow)
{
    if (LIKELY(!flow->done)) {
        return;
    }
    if (flow == &tcp->down && !tcp->up.ended) {
        /* The endpoint has closed first, and without a byte. */
        response_watch_end(&tcp->watch, OUTCOME_FAILURE, worker_now(tcp->worker));
    }
    if (tcp->up.done && tcp->down.done && !tcp_tls_awaits_hop(tcp)) {
        tcp_finish(tcp, EXCHANGE_END_NONE);
        return;
    }
    if (!flow->to->shut) {
        flow->to->shut = true;
        probe_half_closed(tcp);
        io_shutdown_write(flow->to->fd); /* fails when the peer is gone: reading tells */
        tcp->active_ms = worker_now(tcp->worker);
        tcp_set_limit(tcp);
    }
}

void tcp_run(struct tcp *tcp, struct tcp_flow *flow)
{
    if (tcp_move(tcp, flow)) {
        tcp_moved(tcp, flow);
    }
}

/* ---- events ---- */

static void side_note(struct tcp_side *side, uint32_t events)
{
    if ((events & (IO_READABLE | IO_PEER_CLOSED | IO_HANGUP | IO_ERROR)) != 0) {
        side->readable = true;
        side->fin = side->fin || (events & IO_PEER_CLOSED) != 0;
        side->urgent = side->urgent || (events & IO_URGENT) != 0;
        side->failed = side->failed || (events & (IO_ERROR | IO_HANGUP)) != 0;
    }
}

/* Room in this side, and input from it. */
static void side_run(struct tcp *tcp, struct tcp_side *side, uint32_t events)
{
    struct tcp_flow *to = side == &tcp->client ? &tcp->down : &tcp->up;
    struct tcp_flow *from = side == &tcp->client ? &tcp->up : &tcp->down;
    if (UNLIKELY((events & IO_ERROR) != 0) && from->done) { /* no read will report the error */
        tcp_finish(tcp, side == &tcp->client ? EXCHANGE_END_CLIENT : EXCHANGE_END_NONE);
        return;
    }
    if ((events & IO_WRITABLE) != 0 && to->full) {
        to->full = false;
        tcp_run(tcp, to);
    }
    if (tcp->state == TCP_OPEN && side->readable) {
        tcp_run(tcp, from);
    }
}

/* The owner sends no response to the client's Finished, so this node would delay its ACK (see
 * sock_tls.c). Finished is encrypted, but it is among the first flights after the ClientHello. */
static void acknowledge_handshake(struct tcp *tcp)
{
    enum { FLIGHTS_MAX = 3 };
    if (tcp->through && tcp->down.bytes != 0 && tcp->flights_acknowledged < FLIGHTS_MAX &&
        tcp->state == TCP_OPEN) {
        tcp->flights_acknowledged++;
        io_acknowledge(tcp->client.fd);
    }
}

static void attribute_event(const struct tcp *tcp)
{
    crash_attribute(tcp->crash_subject);
    if (tcp->state == TCP_OPEN) { /* handshakes have their own queue */
        poller_attribute(&tcp->worker->io.poller, tcp->rule->route->tenant);
    }
}

static void on_client_events(struct poller_item *item, uint32_t events)
{
    struct tcp *tcp = CONTAINER_OF(item, struct tcp, client.item);
    attribute_event(tcp);
    if (UNLIKELY(tcp->waiter.rank != 0) && !tcp->client.fin &&
        (events & (IO_PEER_CLOSED | IO_ERROR)) != 0) {
        place_note_loss(tcp->worker, tcp->backend, worker_now(tcp->worker) - tcp->accepted_ms);
    }
    side_note(&tcp->client, events);
    if (UNLIKELY((events & IO_ERROR) != 0) && tcp->state == TCP_OPEN && tcp->down.done) {
        /* It has the whole answer and was closed. That is how most TLS connections end, and what
         * came last would only make the endpoint answer with a reset, too. */
        tcp->reset = true;
        tcp_side_close(tcp, &tcp->client, false); /* the peer has reset it already */
        tcp_end(tcp, EXCHANGE_END_NONE);
    } else if (LIKELY(tcp->state == TCP_OPEN)) {
        side_run(tcp, &tcp->client, events);
        if (UNLIKELY(tcp->forwarded)) {
            acknowledge_handshake(tcp);
        }
    } else if (tcp->state == TCP_HANDSHAKE) {
        tcp_handshake_run(tcp, events);
    } else if (tcp->state == TCP_DELIVERING) {
        tcp_deliver(tcp);
    } else if (tcp->state != TCP_GONE && (events & IO_ERROR) != 0) {
        tcp_end(tcp, EXCHANGE_END_CLIENT); /* it will not be there when the endpoint is */
    }
}

/* Connected, and something has come of the handshake. True: it is done. */
static bool go_on_shaking(struct tcp *tcp)
{
    enum lost lost = LOST_TLS;
    switch (tcp_tls_shake(tcp, &lost)) {
    case TCP_SHAKING:
        return false;
    case TCP_SHAKEN:
        tcp_start(tcp);
        return true;
    case TCP_SHAKE_FAILED:
        tcp_connect_failed(tcp, lost, 0);
        return false;
    }
    UNREACHABLE("shaken");
}

static void on_upstream_events(struct poller_item *item, uint32_t events)
{
    struct tcp *tcp = CONTAINER_OF(item, struct tcp, upstream.item);
    attribute_event(tcp);
    if (UNLIKELY(tcp->state == TCP_CONNECTING) && tcp->tls != NULL) {
        if (!go_on_shaking(tcp)) {
            return;
        }
    } else if (UNLIKELY(tcp->state == TCP_CONNECTING)) {
        if ((events & (IO_ERROR | IO_HANGUP)) != 0) {
            tcp_connect_failed(tcp, LOST_CONNECT, io_socket_error(tcp->upstream.fd));
            return;
        }
        if ((events & IO_WRITABLE) == 0) {
            return;
        }
        int error = tcp_open(tcp);
        if (error != 0) {
            tcp_connect_failed(tcp, attempt_classify(error), error);
            return;
        }
    }
    if (tcp->state == TCP_OPEN) {
        side_note(&tcp->upstream, events);
        side_run(tcp, &tcp->upstream, events);
    }
}

/* Peers that vanish without a word are found out by the kernel. */
static void settle(struct tcp *tcp)
{
    tcp->settled = true;
    sock_keepalive(tcp->upstream.fd, SOCK_KEEPALIVE_S);
    probe_half_closed(tcp);
}

void tcp_timeout(struct tcp *tcp)
{
    if (tcp->state == TCP_HANDSHAKE) {
        tcp_handshake_timeout(tcp);
        return;
    }
    if (tcp->state == TCP_CONNECTING) {
        tcp_tls_late(tcp);
        tcp_connect_failed(tcp, LOST_CONNECT_TIMEOUT, 0);
        return;
    }
    if (tcp->state == TCP_OPEN) {
        count_traffic(tcp);
        if (!tcp->settled) {
            settle(tcp);
        }
        (void)tcp_flow_undelivered(tcp, &tcp->up);
        (void)tcp_flow_undelivered(tcp, &tcp->down);
        tcp_set_limit(tcp);
    } else if (tcp->state == TCP_DELIVERING) {
        tcp_deliver(tcp);
    }
}

/* ---- the beginning and the end of many ---- */

static void on_turn(struct waiter *waiter)
{
    tcp_try(CONTAINER_OF(waiter, struct tcp, waiter));
}

struct tcp *tcp_new(struct worker *worker, const struct acceptor *acceptor, int fd)
{
    struct tcp *tcp = pool_take(&worker->tcp_pool);
    memset(tcp, 0, sizeof(*tcp));
    tcp->worker = worker;
    tcp->acceptor = acceptor;
    tcp->client =
        (struct tcp_side){.item = {on_client_events}, .fd = fd, .readable = true, .nodelay = true};
    tcp->upstream = (struct tcp_side){.item = {on_upstream_events}, .fd = -1};
    tcp->up.from = tcp->down.to = &tcp->client;
    tcp->up.to = tcp->down.from = &tcp->upstream;
    tcp->timer.kind = WHEEL_TCP;
    tcp->attempt.retry_on = PROXY_RETRY_CONNECT;
    tcp->waiter.on_turn = on_turn;
    tcp->state = TCP_WAITING;
    tcp->accepted_ms = worker_now(worker);
    in_flight_begin(&worker->io.poller.in_flight, &tcp->awaited);
    worker_client_opened(worker);
    DL_APPEND(worker->tcps, tcp);
    return tcp;
}

void tcp_close_all(struct worker *worker)
{
    while (worker->tcps != NULL) {
        tcp_end(worker->tcps, EXCHANGE_END_PROXY);
    }
}
