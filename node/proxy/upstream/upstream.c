/*
 * HTTP/1.1 to endpoints: requests out, tunnels, time, the end; see upstream.h for the states.
 * Connections are found or made in upstream_open.c, responses read in upstream_in.c.
 */
#include "node/proxy/upstream/upstream.h"

#include "node/base/mem.h"
#include "node/proxy/base/ops_check.h"
#include "node/proxy/base/prefetch.h"
#include "node/proxy/io/sock_tls.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/upstream/mux.h"
#include "node/proxy/upstream/race.h"
#include "node/proxy/upstream/upstream_int.h"
#include "node/proxy/worker/utls.h"

#include <errno.h>
#include <utlist.h>

static struct upstream *of_sock(struct sock *sock)
{
    return CONTAINER_OF(sock, struct upstream, sock);
}

static struct upstream *of_side(struct upstream_side *side)
{
    return CONTAINER_OF(side, struct upstream, side);
}

static struct worker *worker_of(const struct upstream *up)
{
    return up->sock.worker;
}

/* The time limit for what it is doing now. */
void upstream_touch(struct upstream *up)
{
    const struct exchange *exchange = up->side.exchange;
    if (exchange == NULL || up->state != UPSTREAM_BUSY) {
        return;
    }
    if (UNLIKELY(up->sock.connecting) && up->timer.deadline_ms != 0) {
        return; /* connect and handshake have one limit, whatever is staged meanwhile */
    }
    uint64_t delay_ms =
        up->sock.connecting ? exchange->timeouts.connect_ms : exchange->timeouts.server_ms;
    if (UNLIKELY(up->try_until_ms != 0) && !up->head_done) {
        uint64_t now_ms = worker_now(worker_of(up));
        delay_ms = now_ms < up->try_until_ms ? MIN(delay_ms, up->try_until_ms - now_ms) : delay_ms;
    }
    worker_deadline(worker_of(up), &up->timer, delay_ms);
}

/* A try that takes too long is given up, unless it is the client who keeps it waiting. */
static bool try_is_over(const struct upstream *up)
{
    return up->try_until_ms != 0 && !up->head_done && up->request_done &&
           worker_now(worker_of(up)) >= up->try_until_ms;
}

void upstream_close(struct upstream *up)
{
    if (up->state == UPSTREAM_CLOSED) {
        return;
    }
    struct worker *worker = worker_of(up);
    if (up->mux != NULL) {
        mux_retire(up->mux);
    } else if (UNLIKELY(up->side.binding != NULL)) {
        binding_free(up->side.binding);
    } else if (up->state == UPSTREAM_IDLE) {
        upool_remove(up);
    }
    if (UNLIKELY(up->counts_as_client)) {
        worker_client_closed(worker);
    }
    up->state = UPSTREAM_CLOSED;
    DL_DELETE(worker->upstreams, up);
    wheel_clear(&worker->io.wheel, &up->timer);
    counter_set(&worker->stats.upstreams, counter_read(&worker->stats.upstreams) - 1);
    if (up->tls != NULL && up->request_done && sock_tls_is_open(&up->sock)) {
        sock_end(&up->sock); /* RFC 8446 6.1; a request that was cut off does not end so */
        sock_push(&up->sock);
    }
    sock_close(&up->sock);
}

static void on_closed(struct sock *sock)
{
    struct upstream *up = of_sock(sock);
    struct worker *worker = worker_of(up);
    ASSERT(up->state == UPSTREAM_CLOSED && up->side.exchange == NULL);
    chunkq_clear(&worker->io.chunks, &up->in);
    upstream_end_splice(up);
    buf_deinit(&up->trailers);
    if (UNLIKELY(up->tls != NULL)) {
        utls_put(worker, up->tls);
    }
    endpoint_unref(up->endpoint);
    pool_put(&worker->upstream_pool, up);
}

uint64_t upstream_acknowledged(const struct upstream *up)
{
    if (endpoint_is_socket(up->endpoint)) {
        return UINT64_MAX; /* there are no acknowledgements, and a write after a close fails */
    }
    uint64_t unacknowledged = io_unacknowledged(up->sock.fd);
    return unacknowledged <= up->sock.sent ? up->sock.sent - unacknowledged : UINT64_MAX;
}

uint64_t upstream_received_before_close(const struct upstream *up)
{
    bool hides_reset = up->sock.failed != 0 && up->sock.failed != EPIPE;
    return up->sock.eof && !up->was_reset && !hides_reset ? upstream_acknowledged(up) : UINT64_MAX;
}

void upstream_note_error(struct upstream *up, int error)
{
    up->was_reset |= error != EPIPE && !up->sock.eof;
}

/*
 * Distinguishes a peer that closed an idle connection while the request was on its way from one
 * that read the request and then died. A kernel resets a connection that is closed with unread
 * input, and its FIN acknowledges all that arrived before. A request with a body may have been read
 * in part, so only a FIN that acknowledges none of it counts then.
 */
static bool peer_may_have_read(const struct upstream *up)
{
    uint64_t sent = sock_sent(&up->sock) - up->sent_before;
    size_t unacknowledged = io_unacknowledged(up->sock.fd);
    if (sent == 0 || (up->sock.eof && unacknowledged >= sent)) {
        return false;
    }
    return up->side.exchange->framing != H1_BODY_NONE ||
           (unacknowledged == 0 && !io_is_aborted(up->sock.fd));
}

/* The connection is of no use any more; its exchange, if any, learns why. */
static void lose(struct upstream *up, enum lost lost, int error)
{
    if (up->side.exchange != NULL) {
        if (lost == LOST_CLOSED && up->side.reused && !up->any_byte) {
            upool_learn_stale(up);
            if (upstream_received_before_close(up) <= up->wire_start) {
                up->sent_before = sock_sent(&up->sock); /* the request counts as unsent */
            }
        }
        if (up->side.exchange->forwarded && lost == LOST_CLOSED && peer_may_have_read(up)) {
            lost = LOST_OWNER;
        }
        if (lost == LOST_CLOSED && up->tls == NULL && !up->any_byte && !up->side.exchange->reused) {
            exchange_note_tls_hint(up->side.exchange, TLS_HINT_NO_RESPONSE, NULL);
        }
        upstream_advise(up, up->side.exchange);
        exchange_upstream_lost(up->side.exchange, lost, error, up->any_byte);
    }
    upstream_close(up);
}

void upstream_lose(struct upstream *up, enum lost lost)
{
    lose(up, lost, 0);
}

/*
 * A request that the owner's kernel never acknowledged did not crash the owner. It still counts as
 * sent, because only the acknowledgement may be lost. The reset discards the unsent bytes, which an
 * owner that becomes reachable again would otherwise still receive.
 */
void upstream_abort(struct upstream *up)
{
    if (up->state == UPSTREAM_CLOSED) {
        return;
    }
    bool received = io_unacknowledged(up->sock.fd) < sock_sent(&up->sock) - up->sent_before;
    enum lost lost = received ? LOST_OWNER : LOST_RESET;
    io_reset_on_close(up->sock.fd);
    lose(up, up->sock.connecting ? LOST_CONNECT : lost, ETIMEDOUT);
}

/* ---- the exchange's side ---- */

static void side_request(struct upstream_side *side)
{
    const struct exchange *exchange = side->exchange;
    struct upstream *up = of_side(side);
    up->chunked = exchange->framing == H1_BODY_CHUNKED;
    up->method = exchange->method;
    up->upgrade = exchange->upgrade;
    up->request_done = up->head_done = up->any_byte = up->held = false;
    up->interims = up->timeouts = 0;
    up->keep = true;
    up->scan = (struct h1_scan){0};
    up->sent_before = sock_sent(&up->sock);
    up->wire_start = up->sock.sent;
    up->requests++;
    uint32_t per_try_ms = exchange->per_try_ms;
    up->try_until_ms = per_try_ms == 0 ? 0 : worker_now(worker_of(up)) + per_try_ms;
    if (exchange->head_sent || !sock_write_chunk(&up->sock, exchange->head)) {
        sock_write(&up->sock, exchange->head->bytes, exchange->head_len);
    }
    upstream_touch(up);
}

static void write_data(struct upstream *up, const char *bytes, size_t len)
{
    if (!up->chunked || up->request_done) { /* a body may still be arriving after a 101 */
        sock_write(&up->sock, bytes, len);
        return;
    }
    char head[H1_CHUNK_HEAD_MAX];
    sock_write(&up->sock, head, h1_chunk_head(head, len));
    sock_write(&up->sock, bytes, len);
    sock_write(&up->sock, "\r\n", 2);
}

static void side_data(struct upstream_side *side, const char *bytes, size_t len)
{
    struct upstream *up = of_side(side);
    if (len != 0) {
        write_data(up, bytes, len);
        upstream_touch(up);
    }
}

static void side_end(struct upstream_side *side, struct http_fields trailers)
{
    struct upstream *up = of_side(side);
    up->request_done = true;
    if (up->chunked) {
        sock_write(&up->sock, "0\r\n", 3);
        sock_write(&up->sock, trailers.data, trailers.len);
        sock_write(&up->sock, "\r\n", 2);
        upstream_touch(up);
    } /* else nothing has been written since the last time */
}

static void side_hold(struct upstream_side *side, bool hold)
{
    struct upstream *up = of_side(side);
    up->held = hold;
    if (hold) {
        sock_pause(&up->sock);
    } else {
        upstream_touch(up);
        sock_resume(&up->sock);
        if (up->pipe != NULL) {
            upstream_splice(up); /* what is in the pipe; nobody else would tell of it */
        }
    }
}

static void side_finish(struct upstream_side *side)
{
    struct upstream *up = of_side(side);
    up->want_finish = true;
    sock_want_drain(&up->sock);
}

static uint64_t side_sent(const struct upstream_side *side)
{
    const struct upstream *up = CONTAINER_OF(unconst(side), struct upstream, side);
    return sock_sent(&up->sock) - up->sent_before;
}

static enum upstream_phase side_phase(const struct upstream_side *side)
{
    const struct upstream *up = CONTAINER_OF(unconst(side), struct upstream, side);
    if (!up->sock.connecting) {
        return UPSTREAM_READY;
    }
    return up->sock.sent == 0 ? UPSTREAM_CONNECTING : UPSTREAM_HANDSHAKE;
}

static void side_abandon(struct upstream_side *side)
{
    upstream_close(of_side(side));
}

static bool may_be_pooled(const struct upstream *up)
{
    uint32_t requests_max = atomic_load_explicit(&up->endpoint->requests_max, memory_order_relaxed);
    return (requests_max == 0 || up->requests < requests_max) && !endpoint_is_gone(up->endpoint) &&
           !up->introduced;
}

/* The descriptor budget covers one upstream connection per client, and the pool. */
static bool may_stay_bound(const struct upstream *up)
{
    const struct worker *worker = worker_of(up);
    bool scarce = counter_read(&worker->stats.upstreams) > worker->client_count + worker->idle_max;
    return binding_keep(up->side.binding, scarce ? 1 : BINDINGS_IDLE_MAX);
}

static void side_release(struct upstream_side *side)
{
    struct upstream *up = of_side(side);
    if (up->state == UPSTREAM_TUNNEL) {
        /* What the client sent last goes out before the end, within the time of one connect. */
        sock_want_drain(&up->sock);
        worker_deadline(worker_of(up), &up->timer, UPSTREAM_FLUSH_MS);
        if (sock_waiting(&up->sock) != 0) {
            up->counts_as_client = true;
            worker_client_opened(worker_of(up));
        }
        return;
    }
    bool fit = up->keep && !up->untidy && up->head_done && up->request_done && !up->eof &&
               !up->sock.write_dead && sock_waiting(&up->sock) == 0 && up->in.len == 0 &&
               !worker_of(up)->stopping;
    struct binding *binding = side->binding;
    if (!fit || !(LIKELY(binding == NULL) ? may_be_pooled(up) : may_stay_bound(up))) {
        upstream_close(up);
        return;
    }
    if (up->held) {
        up->held = false;
        sock_resume(&up->sock);
    }
    side->reused = true;
    up->state = UPSTREAM_IDLE;
    if (LIKELY(binding == NULL)) {
        upool_put(up);
    } else {
        upool_put_bound(up);
    }
}

static const struct upstream_ops side_ops = {
    .request = side_request,
    .data = side_data,
    .end = side_end,
    .hold = side_hold,
    .finish = side_finish,
    .sent = side_sent,
    .phase = side_phase,
    .release = side_release,
    .abandon = side_abandon,
};
CHECK_OPS(side_ops);

static void on_data(struct sock *sock, const char *bytes, size_t len)
{
    struct upstream *up = of_sock(sock);
    if (up->state == UPSTREAM_BUSY) {
        prefetch(up->side.exchange, offsetof(struct exchange, attempt.tried));
        crash_attribute(up->side.exchange->crash_subject);
        upstream_input(up, bytes, len);
    } else if (up->state == UPSTREAM_TUNNEL && up->side.exchange != NULL) {
        exchange_response_data(up->side.exchange, bytes, len);
    } else if (up->state == UPSTREAM_IDLE) {
        upstream_close(up); /* a response to nothing */
    }
}

static void on_eof(struct sock *sock)
{
    struct upstream *up = of_sock(sock);
    up->eof = true;
    switch (up->state) {
    case UPSTREAM_IDLE:
        upool_learn_closed(up);
        upstream_close(up);
        return;
    case UPSTREAM_TUNNEL:
        if (up->write_told) {
            upstream_lose(up, LOST_CLOSED); /* the failed write has consumed the reset */
        } else if (up->side.exchange != NULL) {
            exchange_upstream_finished(up->side.exchange);
        }
        return;
    case UPSTREAM_BUSY:
        upstream_input_end(up);
        return;
    case UPSTREAM_CLOSED:
        return;
    }
}

static void on_error(struct sock *sock, int error)
{
    struct upstream *up = of_sock(sock);
    upstream_note_error(up, error);
    switch (up->state) {
    case UPSTREAM_IDLE:
        upool_learn_closed(up);
        upstream_close(up);
        return;
    case UPSTREAM_BUSY:
        if (attempt_classify(error) == LOST_LOCAL) {
            lose(up, LOST_LOCAL, error);
            return;
        }
        if (up->sock.write_dead && !up->sock.connecting && !up->eof && !up->write_told &&
            error != EPROTO) {
            /* It takes no more of the request, but may have answered before it closed (413, 401):
             * reading tells. Not a second time, though. */
            up->write_told = true;
            sock_resume(&up->sock);
            return;
        }
        lose(up, upstream_lost_by(up, up->side.exchange), error);
        return;
    case UPSTREAM_TUNNEL:
        if (up->side.exchange != NULL && up->sock.write_dead && !up->sock.eof && !up->write_told &&
            error != EPROTO) {
            up->write_told = true; /* what the endpoint sent before its reset is still unread */
            exchange_upstream_full(up->side.exchange, false);
            return;
        }
        upstream_lose(up, LOST_CLOSED);
        return;
    case UPSTREAM_CLOSED:
        return;
    }
}

static void on_connected(struct sock *sock)
{
    struct upstream *up = of_sock(sock);
    endpoint_connected(up->endpoint);
    if (up->tls != NULL) {
        upstream_secured(up, up->side.exchange);
    }
    if (up->side.exchange != NULL) {
        const struct exchange *exchange = up->side.exchange;
        exchange_note_connected(up->side.exchange);
        endpoint_connect_took(up->endpoint, (exchange->connected_ns - exchange->sent_ns) / 1000);
        race_forget(up->side.exchange);
        if (exchange->attempt.held_until_ms != 0 && !sock->full && exchange->spool == NULL) {
            exchange_upstream_full(up->side.exchange, false); /* see awaits_connection */
        }
    }
    wheel_clear(&worker_of(up)->io.wheel, &up->timer);
    upstream_touch(up);
}

static void on_full(struct sock *sock)
{
    struct upstream *up = of_sock(sock);
    if (up->side.exchange != NULL) {
        exchange_upstream_full(up->side.exchange, true);
    }
}

static void on_drain(struct sock *sock)
{
    struct upstream *up = of_sock(sock);
    upstream_touch(up);
    if (up->state == UPSTREAM_TUNNEL) {
        if (up->want_finish) {
            sock_finish(sock);
        }
        if (up->side.exchange == NULL) {
            upstream_close(up);
            return;
        }
    }
    if (up->side.exchange != NULL) {
        exchange_upstream_full(up->side.exchange, false);
    }
}

static bool on_readable(struct sock *sock)
{
    return upstream_splice(of_sock(sock));
}

const struct sock_ops upstream_sock_ops = {
    .on_readable = on_readable,
    .on_data = on_data,
    .on_eof = on_eof,
    .on_error = on_error,
    .on_connected = on_connected,
    .on_full = on_full,
    .on_drain = on_drain,
    .on_closed = on_closed,
};
CHECK_OPS_BEFORE(upstream_sock_ops, on_connected);

/* An owner may spend the whole timeout on each of its attempts. Its buffers also hide the progress
 * of an endpoint that reads the request slowly, so the size of the request earns more time. */
static bool extend_for_owner(struct upstream *up)
{
    enum { BUFFERED_BYTES_MAX = 16 << 20, SLOW_BYTES_PER_MS = 8 };
    const struct exchange *exchange = up->side.exchange;
    uint64_t reading_ms =
        MIN(side_sent(&up->side), (uint64_t)BUFFERED_BYTES_MAX) / SLOW_BYTES_PER_MS;
    return exchange->forwarded && !up->head_done && !endpoint_is_gone(up->endpoint) &&
           ++up->timeouts < ATTEMPTS_MAX + reading_ms / exchange->timeouts.server_ms;
}

/* Restarts the timeout from the endpoint's last acknowledgement, if that is recent enough. */
static bool extend_for_progress(struct upstream *up, uint32_t limit_ms)
{
    uint64_t now_ms = worker_now(worker_of(up));
    uint64_t progress_ms = sock_delivery(&up->sock).progress_ms;
    uint64_t due_ms = progress_ms + limit_ms;
    if (progress_ms == 0 || due_ms <= now_ms) {
        return false;
    }
    if (up->try_until_ms > now_ms && !up->head_done) {
        due_ms = MIN(due_ms, up->try_until_ms);
    }
    up->timeouts = 0;
    worker_deadline(worker_of(up), &up->timer, due_ms - now_ms);
    return true;
}

void upstream_timeout(struct upstream *up)
{
    if (up->mux != NULL) {
        mux_retire(up->mux); /* it was idle; streams have their own timers */
        return;
    }
    if (up->state == UPSTREAM_IDLE) {
        upool_learn_unused(up);
        upstream_close(up);
        return;
    }
    if (up->side.exchange == NULL) {
        if (!extend_for_progress(up, UPSTREAM_FLUSH_MS)) {
            upstream_close(up); /* a tunnel that could not flush */
        }
        return;
    }
    if (up->state != UPSTREAM_BUSY) {
        return; /* tunnels are timed by the client's side */
    }
    if (up->sock.connecting) {
        upstream_note_late(up, up->side.exchange);
        upstream_lose(up, LOST_CONNECT_TIMEOUT);
        return;
    }
    if (try_is_over(up)) {
        upstream_lose(up, LOST_TIMEOUT);
        return;
    }
    bool waits_for_client =
        up->held || (!up->request_done && !up->head_done && sock_waiting(&up->sock) == 0);
    if (!waits_for_client && extend_for_progress(up, up->side.exchange->timeouts.server_ms)) {
        return;
    }
    if (waits_for_client || extend_for_owner(up)) {
        upstream_touch(up);
        return;
    }
    upstream_lose(up, LOST_TIMEOUT);
}

void upstream_begin(struct upstream *up, struct endpoint *endpoint)
{
    struct worker *worker = worker_of(up);
    endpoint_ref(endpoint);
    up->endpoint = endpoint;
    up->side.ops = &side_ops;
    up->timer.kind = WHEEL_UPSTREAM;
    up->state = UPSTREAM_BUSY;
    buf_init(&up->trailers, UPSTREAM_HEAD_BYTES_MAX);
    DL_APPEND(worker->upstreams, up);
    counter_set(&worker->stats.upstreams, counter_read(&worker->stats.upstreams) + 1);
    stat_add(&worker->stats, STAT_UPSTREAM_OPENED, 1);
    sock_start(&up->sock);
}

void upstream_close_all(struct worker *worker)
{
    struct upstream *up;
    struct upstream *next;
    DL_FOREACH_SAFE (worker->upstreams, up, next) {
        if (up->side.exchange == NULL) {
            upstream_close(up);
        }
    }
    utls_stop(worker);
}
