/*
 * HTTP/1 from clients: requests in, tunnels, the end of connections; see client.h for the states.
 * What goes out is in client_out.c.
 */
#include "node/proxy/client/client.h"

#include "node/base/mem.h"
#include "node/proxy/base/hop_note.h"
#include "node/proxy/client/client_int.h"
#include "node/proxy/client/h2.h"
#include "node/proxy/client/h2_int.h"
#include "node/proxy/exchange/exchange_stream.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/tls_client.h"
#include "node/proxy/io/sock_tls.h"
#include "node/proxy/route/half_close.h"
#include "node/proxy/worker/hop_keys.h"
#include "node/proxy/worker/proxy_int.h"

#include <unistd.h>

/*
 * TLS of clients, as far as their connections know of it: the handshake, what it came to, and a
 * session ticket for who waits long. Bytes are the socket's business (sock_tls.h).
 */

/* The handshake is done. */
static void client_tls_opened(struct client *client)
{
    if (tls_client_opened(client->sock.worker, client->conn.acceptor, client->conn.tls)) {
        h2_begin(client);
    }
}

/* It is being closed: if it has not shaken hands, that is counted and told. */
static void client_tls_closed(struct client *client)
{
    if (client->conn.tls->counted) {
        tls_client_failed(client->sock.worker, client->conn.acceptor, &client->conn.addr,
                          client->conn.tls, client->sock.tls->job == NULL);
    }
}

void client_give_up(struct client *client, enum shake_failure failure)
{
    if (UNLIKELY(client->conn.tls != NULL)) {
        client->conn.tls->failure = failure;
    }
}

/* Its first exchange has begun; the deadline is set.
 * Who waits long for a first response has its ticket before (client_timeout): should it give up and
 * come again, as many do when endpoints are slow, that costs no full handshake. */
static void client_tls_first_request(struct client *client)
{
    client->conn.tls->fresh = false;
    worker_deadline(client->sock.worker, &client->timer,
                    MIN(client->client_ms, (uint32_t)CLIENT_TICKET_MS));
}

bool client_any_established(struct worker *worker)
{
    enum { ESTABLISHED_NS = 1000 * 1000 * 1000 };
    const struct client_conn *oldest = worker->clients;
    return oldest != NULL &&
           (oldest->tls == NULL || worker_turn_ns(worker) - oldest->tls->start_ns > ESTABLISHED_NS);
}

void client_accept_tls(struct worker *worker, const struct client_origin *origin,
                       const struct client_secure *secure, const char *bytes, size_t len)
{
    struct client *client = client_begin(worker, origin, true);
    if (client == NULL) {
        tls_engine_free(secure->engine);
        shake_failed(worker, &(const struct shake_end){
                                 .acceptor = origin->acceptor,
                                 .client = origin->peer,
                                 .server_name = secure->server_name,
                                 .failure = SHAKE_LIMIT,
                             });
        return;
    }
    client->conn.tls = tls_client_new(worker, origin->acceptor, secure->engine, secure->policy,
                                      secure->server_name);
    sock_start_tls(&client->sock, secure->engine, TLS_SERVER);
    client->sock.tls->forwarded = origin->acceptor->hop;
    sock_tls_input(&client->sock, bytes, len);
    sock_start(&client->sock);
}

/* ---- connections ---- */

static const struct client_conn_ops conn_ops;

static struct client *of_sock(struct sock *sock)
{
    return CONTAINER_OF(sock, struct client, sock);
}

static struct worker *worker_of(const struct client *client)
{
    return client->sock.worker;
}

static uint32_t limit_ms(const struct client *client)
{
    return client->state == CLIENT_TUNNEL ? client->tunnel_ms : client->client_ms;
}

/* The same, but shorter for a request whose client has half-closed. */
static uint32_t silence_limit_ms(const struct client *client)
{
    if (client->state == CLIENT_BUSY && client->eof &&
        !worker_defaults(worker_of(client))->continue_closed) {
        return MIN(client->client_ms, half_closed_request_ms(&client->side.exchange->timeouts));
    }
    return limit_ms(client);
}

void client_arm(struct client *client)
{
    client_touch(client);
    worker_deadline(worker_of(client), &client->timer, limit_ms(client));
}

struct delivery client_delivery(struct client *client)
{
    const struct delivery delivery = sock_delivery(&client->sock);
    client->progress_ms = MAX(client->progress_ms, delivery.progress_ms);
    if (client->state == CLIENT_H2) {
        h2_note_delivery(client, &delivery);
    }
    return delivery;
}

/* The buffers of a forwarding node hide its client's progress, so that node applies the timeout. */
static uint64_t delivery_wait_left_ms(const struct client *client)
{
    enum { NODE_STALL_MS = 10 * 60 * 1000 };
    uint32_t stall_ms = MAX(client_stall_ms(client, client->client_ms),
                            client->noted ? (uint32_t)NODE_STALL_MS : 0);
    return delivery_wait_ms(client->progress_ms, stall_ms, worker_now(worker_of(client)));
}

bool client_is_receiving(struct client *client)
{
    return client->start_ns != 0 && client_delivery(client).undelivered != 0 &&
           delivery_wait_left_ms(client) != 0;
}

bool client_await_delivery(struct client *client)
{
    uint64_t wait_ms = delivery_wait_left_ms(client);
    if (wait_ms != 0) {
        worker_deadline(worker_of(client), &client->timer, wait_ms);
    }
    return wait_ms != 0;
}

bool client_must_deliver(struct client *client)
{
    return (client->sock.sent > DELIVERY_SMALL_BYTES || worker_of(client)->parting) &&
           client_delivery(client).undelivered != 0;
}

/* Sets the timer to delay_ms after the last progress. False: that time has passed. */
static bool wait_from_progress(struct client *client, uint32_t delay_ms)
{
    uint64_t now_ms = worker_now(worker_of(client));
    uint64_t due_ms = client->progress_ms + delay_ms;
    if (due_ms > now_ms) {
        worker_deadline(worker_of(client), &client->timer, due_ms - now_ms);
    }
    return due_ms > now_ms;
}

static struct client_work *client_begin_work(struct client *client)
{
    if (client->work == NULL) {
        struct client_work *work = pool_take(&worker_of(client)->work_pool);
        work->scan = (struct h1_scan){0};
        buf_init(&work->trailers, CLIENT_TRAILER_BYTES_MAX);
        client->work = work;
    }
    return client->work;
}

void client_end_work(struct client *client)
{
    if (client->work != NULL) {
        buf_deinit(&client->work->trailers);
        pool_put(&worker_of(client)->work_pool, client->work);
        client->work = NULL;
    }
}

static void on_connected(struct sock *sock)
{
    if (!of_sock(sock)->noted) {
        client_tls_opened(of_sock(sock));
    }
}

void client_close(struct client *client)
{
    if (client->state == CLIENT_CLOSED) {
        return;
    }
    struct worker *worker = worker_of(client);
    ASSERT(client->side.exchange == NULL);
    client->state = CLIENT_CLOSED;
    wheel_clear(&worker->io.wheel, &client->timer);
    client_conn_close(worker, &client->conn);
    if (UNLIKELY(client->conn.tls != NULL)) {
        client_tls_closed(client);
    }
    sock_close(&client->sock);
}

static void client_free(struct client *client)
{
    struct worker *worker = worker_of(client);
    h2_free(client);
    chunkq_clear(&worker->io.chunks, &client->in);
    client_end_work(client);
    mem_free(client->local);
    mem_free(client->conn.tls);
    pool_put(&worker->client_pool, client);
}

static void on_resume(struct task *task);

void client_closed(struct sock *sock)
{
    struct client *client = of_sock(sock);
    if (client->resuming) {
        client->free_on_resume = true; /* the task is queued and looks at it */
        return;
    }
    client_free(client);
}

bool client_resumed(struct client *client)
{
    client->resuming = false;
    if (client->free_on_resume) {
        client_free(client);
        return false;
    }
    return true;
}

void client_resume_soon(struct client *client)
{
    if (!client->resuming && client->in.len != 0) {
        client->resuming = true;
        worker_defer(worker_of(client), &client->resume, on_resume);
    }
}

void client_update_reading(struct client *client)
{
    if (client->held || client->stuffed) {
        sock_pause(&client->sock);
    } else {
        sock_resume(&client->sock);
    }
}

/* ---- requests ---- */

/* Counts and logs a request that never became an exchange. Without a head of its own, `what` gets
 * the incomplete one that is buffered. */
static void log_refusal(const struct client *client, struct exchange_refusal what)
{
    const struct chunk *kept = client->in.head;
    if (what.head == NULL && kept != NULL) {
        what.head = kept->bytes + kept->start;
        what.head_len = kept->end - kept->start;
    }
    what.head_size = what.head_len;
    what.client = &client->conn.addr;
    what.listener = client->conn.acceptor->text;
    what.start_ns = client->start_ns;
    what.tls = client->conn.tls;
    exchange_refused(worker_of(client), &what);
}

/* Answer a head that could not be read, and end the connection. */
static void answer_refusal(struct client *client, struct exchange_refusal what)
{
    log_refusal(client, what);
    client->keep = false;
    client->request_done = false;
    client->http10 = false;
    client->is_head = false;
    const struct exchange_answer answer =
        filters_on_unreadable(worker_of(client), &client->side, &client->conn.addr, what.reason);
    client_put_answer(client, &answer);
}

static void client_refuse(struct client *client, enum h1_fault fault, const char *bytes, size_t len)
{
    if (client->state == CLIENT_IDLE) {
        client->start_ns = worker_turn_ns(worker_of(client));
    }
    answer_refusal(client, (struct exchange_refusal){.reason = client_fault_reason(fault),
                                                     .head = bytes,
                                                     .head_len = len,
                                                     .fault = fault});
}

/* Begin the exchange for the head that was just parsed. */
static void begin_exchange(struct client *client, const char *bytes,
                           const struct proxy_defaults *defaults, const struct hop_note *note)
{
    struct worker *worker = worker_of(client);
    struct client_work *work = client->work;
    struct h1_head *head = &worker->request;
    uint64_t routed_ns = worker_turn_ns(worker);
    if (client->state == CLIENT_IDLE) {
        client->start_ns = routed_ns;
    }
    work->scan = (struct h1_scan){0};
    client->state = CLIENT_BUSY;
    client->keep = head->keep_alive;
    client->http10 = head->minor == 0;
    client->is_head = head->method_id == H1_HEAD;
    if (UNLIKELY(head->method_id != H1_GET) && !client->is_head) {
        client->has_written = true;
    }
    client->request_done = client->chunked = client->until_close = false;
    client->client_ms = defaults->timeouts.client_ms;
    client->keepalive_ms = defaults->timeouts.keepalive_ms;
    client->tunnel_ms = defaults->timeouts.tunnel_ms;
    buf_reset(&work->trailers);
    h1_body_init(&work->body, head->framing, head->content_length, NULL, &work->trailers);
    const struct exchange_request request = {
        .message = {.head = head, .bytes = bytes, .version = HTTP_1_0 + head->minor},
        .peer = &client->conn.peer,
        .client = &client->conn.addr,
        .start_ns = client->start_ns,
        .routed_ns = routed_ns,
        .tls = client->conn.tls,
        .listener = client->conn.acceptor->text,
        .arrival = client->noted  ? ARRIVED_NOTED
                   : client->over ? ARRIVED_OVER
                                  : ARRIVED_DIRECTLY,
        .note = note,
        .table = client->noted ? note->table : client->conn.acceptor->table,
        .bindings = &client->conn.bindings,
    };
    if (UNLIKELY(head->host.len == 0)) {
        exchange_start_without_host(worker, &client->side, &request);
    } else {
        exchange_start(worker, &client->side, &request);
    }
    const struct exchange *exchange = client->side.exchange;
    if (exchange != NULL) {
        client->client_ms = exchange->timeouts.client_ms;
        client->keepalive_ms = exchange->timeouts.keepalive_ms;
        client->tunnel_ms = exchange->timeouts.tunnel_ms;
        client_arm(client);
        if (UNLIKELY(client->conn.tls != NULL) && client->conn.tls->fresh) {
            client_tls_first_request(client);
        }
    }
}

/* Whose request it is, from its note. False: it has none that is right. */
static bool take_note(struct client *client, const struct h1_head *head, const char *bytes,
                      struct hop_note *ret_note)
{
    struct hop_note note;
    if (hop_note_read(head, bytes, &note) != RC_OK) {
        stat_add(&worker_of(client)->stats, STAT_HOP_NOTE, 1);
        return false;
    }
    *ret_note = note;
    bool same = client->local != NULL && client->conn.peer.secure == note.secure &&
                addr_compare(client->local, &note.local) == 0 &&
                addr_compare(&client->conn.addr, &note.client) == 0;
    if (same) {
        return true; /* as the request before it: texts are dear */
    }
    if (client->local == NULL) {
        client->local = mem_new(sizeof(*client->local));
    }
    *client->local = note.local;
    client->conn.addr = note.client;
    fwd_peer_init(&client->conn.peer, &note.client,
                  table_public_port(worker_of(client)->proxy, note.table, addr_port(&note.local)),
                  note.secure);
    return true;
}

/* What is no head may be the preface of HTTP/2 with prior knowledge (RFC 9113 3.3). Over TLS it is
 * agreed on before, and other nodes speak HTTP/1. */
static bool speaks_h2(const struct client *client, const struct proxy_defaults *defaults,
                      const char *bytes, size_t len)
{
    return client->conn.tls == NULL && !client->over && !client->noted && !defaults->http1_only &&
           h2_is_preface(bytes, len);
}

/* A head at the front of bytes; returns how much it took, 0: incomplete, or the end. */
static size_t take_head(struct client *client, const char *bytes, size_t len)
{
    struct worker *worker = worker_of(client);
    const struct proxy_defaults *defaults = worker_defaults(worker);
    struct h1_limits limits = {
        .head_bytes = defaults->header_bytes_max,
        .field_count = defaults->header_count_max,
        .target_bytes = defaults->uri_bytes_max,
    };
    if (UNLIKELY(client->noted)) { /* the other node applied the limits before adding its fields */
        limits.head_bytes = H1_HEAD_BYTES_MAX;
        limits.field_count = WORKER_FIELDS_MAX;
    }
    struct h1_head *head = &worker->request;
    struct client_work *work = client_begin_work(client);
    int rc = h1_parse_request(&work->scan, bytes, len, &limits, head);
    if (rc == RC_AGAIN) {
        if (client->state == CLIENT_IDLE) {
            client->state = CLIENT_HEAD;
            client->start_ns = worker_turn_ns(worker_of(client));
            worker_deadline(worker, &client->timer, defaults->timeouts.client_header_ms);
        }
        return 0;
    }
    if (rc != RC_OK) {
        if (speaks_h2(client, defaults, bytes, len)) {
            h2_begin(client);
            h2_input(client, bytes, len);
            return len;
        }
        client_refuse(client, head->fault, bytes, len);
        return 0;
    }
    struct hop_note note;
    if (UNLIKELY(client->noted) && !take_note(client, head, bytes, &note)) {
        client_refuse(client, H1_FAULT_NONE, bytes, len);
        return 0;
    }
    size_t used = head->len;
    begin_exchange(client, bytes, defaults, client->noted ? &note : NULL);
    return used;
}

/* Body data at the front of bytes; returns how much it took. */
static size_t take_body(struct client *client, const char *bytes, size_t len)
{
    struct h1_piece piece;
    struct h1_body *body = &client->work->body;
    crash_attribute(client->side.exchange->crash_subject);
    int rc = h1_body_next(body, bytes, len, &piece);
    if (rc != RC_OK) {
        exchange_request_fault(client->side.exchange, client_fault_reason(body->fault));
        return 0;
    }
    if (piece.data_len != 0) {
        exchange_request_data(client->side.exchange, piece.data, piece.data_len);
        if (client->side.exchange != NULL) { /* its body is within the limit */
            client_touch(client);
        }
    }
    return piece.used;
}

/* As far as these bytes go and can be used now; returns how many were. */
static size_t take_input(struct client *client, const char *bytes, size_t len)
{
    size_t used = 0;
    for (;;) {
        if (client->state == CLIENT_IDLE || client->state == CLIENT_HEAD) {
            if (sock_is_backed_up(&client->sock)) {
                sock_want_drain(&client->sock); /* first the answers before */
                break;
            }
            size_t n = used == len ? 0 : take_head(client, bytes + used, len - used);
            if (n == 0) {
                break;
            }
            used += n;
        } else if (!client->request_done &&
                   (client->state == CLIENT_BUSY || client->state == CLIENT_TUNNEL)) {
            const struct client_work *work = client->work;
            if (h1_body_done(&work->body)) {
                client->request_done = true;
                exchange_request_end(client->side.exchange, http_fields_of(&work->trailers));
                continue;
            }
            size_t n = used == len ? 0 : take_body(client, bytes + used, len - used);
            if (n == 0) {
                break;
            }
            used += n;
        } else if (client->state == CLIENT_TUNNEL && used != len) {
            client_touch(client);
            exchange_request_data(client->side.exchange, bytes + used, len - used);
            used = len;
        } else {
            break;
        }
    }
    return client->state == CLIENT_LINGER || client->state == CLIENT_CLOSED ? len : used;
}

/* Use what is kept in `in`, now that the state allows more or more has come. */
static void take_kept(struct client *client)
{
    struct chunk_pool *chunks = &worker_of(client)->io.chunks;
    while (client->in.len != 0) {
        /* Only a head must lie in one piece. */
        const struct chunk *head = client->in.head;
        size_t len = head->end - head->start;
        if (client->state == CLIENT_IDLE || client->state == CLIENT_HEAD) {
            len = MAX(len, MIN(client->in.len, (size_t)H1_HEAD_BYTES_MAX));
        }
        const char *bytes = chunkq_pull(chunks, &client->in, len);
        len = client->in.head->end - client->in.head->start;
        size_t used = take_input(client, bytes, len);
        chunkq_drop(chunks, &client->in, used);
        if (used == 0) {
            break;
        }
    }
    /* In HEAD all that came belongs to the head, which has a limit of its own. */
    bool stuffed = client->in.len > CLIENT_PIPELINE_BYTES &&
                   (client->state == CLIENT_BUSY || client->state == CLIENT_IDLE);
    if (stuffed != client->stuffed && client->state != CLIENT_CLOSED) {
        client->stuffed = stuffed;
        client_update_reading(client);
    }
}

static void after_eof(struct client *client);

static void on_resume(struct task *task)
{
    struct client *client = CONTAINER_OF(task, struct client, resume);
    if (!client_resumed(client) || client->state == CLIENT_CLOSED) {
        return;
    }
    take_kept(client);
    if (client->eof) {
        after_eof(client);
    }
}

static void on_data(struct sock *sock, const char *bytes, size_t len)
{
    struct client *client = of_sock(sock);
    if (client->state == CLIENT_CLOSED) {
        return;
    }
    if (client->state == CLIENT_LINGER) {
        client_discard(client, len);
        return;
    }
    struct chunk_pool *chunks = &worker_of(client)->io.chunks;
    if (client->in.len == 0) {
        size_t used = take_input(client, bytes, len);
        if (used == len) {
            return;
        }
        chunkq_put(chunks, &client->in, bytes + used, len - used);
        if (client->in.len <= CLIENT_PIPELINE_BYTES) {
            return;
        }
    } else {
        chunkq_put(chunks, &client->in, bytes, len);
    }
    take_kept(client);
}

/* ---- the end of connections ---- */

/* The connection ends before there was a request, or a whole head of one. */
static void note_no_request(const struct client *client)
{
    bool empty =
        (client->state == CLIENT_IDLE || client->state == CLIENT_H2) && client->start_ns == 0;
    if (!sock_tls_is_open(&client->sock)) {
        return; /* its handshake is told of */
    }
    if (empty || client->state == CLIENT_HEAD) {
        log_refusal(client, (struct exchange_refusal){.reason = REASON_NONE});
    }
}

void client_lost(struct client *client)
{
    note_no_request(client);
    if (client->state == CLIENT_H2) {
        h2_cancel(client);
    }
    if (client->side.exchange != NULL) {
        exchange_client_gone(client->side.exchange);
    }
    client_close(client);
}

/* Not a byte has come, and nothing is answered yet. */
static bool client_is_unused(const struct client *client)
{
    return client->start_ns == 0 && client->in.len == 0 && sock_is_quiet(&client->sock);
}

/* It ends without another request; one that had none at all is told so if Settings want it. */
static void client_end_unused(struct client *client, enum reason reason)
{
    bool unused = client->start_ns == 0 && client->in.len == 0;
    if (unused && !worker_defaults(worker_of(client))->ignore_empty) {
        answer_refusal(client, (struct exchange_refusal){.reason = reason});
    } else {
        note_no_request(client);
        client_close_soon(client, false);
    }
}

/*
 * The client sends no more. It may have closed for good or only this direction (RFC 9112 9.6),
 * which nobody can tell before something is written; so what is complete is answered, but it is
 * waited for with little patience unless Settings say otherwise, and what can never be complete
 * ends now.
 */
static void after_eof(struct client *client)
{
    switch (client->state) {
    case CLIENT_IDLE:
        if (client->in.len != 0 && sock_is_backed_up(&client->sock)) {
            return; /* the next one is taken up when the answers before are out */
        }
        client_end_unused(client, REASON_EMPTY);
        return;
    case CLIENT_HEAD:
        note_no_request(client);
        client_close_soon(client, false);
        return;
    case CLIENT_BUSY:
        /* A node closes its connection to cancel the gRPC call that it forwarded. */
        if ((!client->request_done && client->in.len == 0) ||
            (client->noted && client->side.exchange->grpc)) {
            client_lost(client);
            return;
        }
        exchange_note_loss(client->side.exchange);
        client_touch(client);
        worker_deadline(worker_of(client), &client->timer, silence_limit_ms(client));
        return;
    case CLIENT_TUNNEL:
        client->tunnel_ms =
            half_closed_tunnel_ms(client->tunnel_ms, client->side.exchange->timeouts.client_fin_ms);
        client_arm(client);
        exchange_client_finished(client->side.exchange);
        return;
    case CLIENT_LINGER:
        if (!client->closing_soon &&
            !(client_must_deliver(client) && client_await_delivery(client))) {
            client_close(client);
        }
        return;
    case CLIENT_H2:
    case CLIENT_CLOSED:
        return;
    }
}

static void on_eof(struct sock *sock)
{
    struct client *client = of_sock(sock);
    client->eof = true;
    after_eof(client);
}

static void on_error(struct sock *sock, int error)
{
    (void)error; /* the peer is gone, whatever the kernel calls it */
    client_lost(of_sock(sock));
}

static void on_full(struct sock *sock)
{
    struct client *client = of_sock(sock);
    if (client->side.exchange != NULL) {
        exchange_client_full(client->side.exchange, true);
    }
}

static void on_drain(struct sock *sock)
{
    struct client *client = of_sock(sock);
    if (client->state == CLIENT_CLOSED) {
        return;
    }
    if (client->want_finish) {
        sock_finish(sock);
    }
    if (client->closing_soon) {
        client_all_sent(client);
        return;
    }
    if (client->side.exchange != NULL) {
        client_touch(client);
        exchange_client_full(client->side.exchange, false);
    }
    client_resume_soon(client);
}

static const struct sock_ops client_sock_ops = {
    .on_connected = on_connected,
    .on_data = on_data,
    .on_eof = on_eof,
    .on_error = on_error,
    .on_full = on_full,
    .on_drain = on_drain,
    .on_closed = client_closed,
};
CHECK_OPS_BEFORE(client_sock_ops, on_connected);

void client_end_h2(struct client *client)
{
    client->sock.ops = &client_sock_ops;
    client_close_soon(client, true);
}

/* Not when a request has come this very moment: closing would reset it. It is answered, then. */
static void client_close_idle(struct client *client)
{
    if (client->in.len == 0 && sock_is_quiet(&client->sock)) {
        client_give_up(client, SHAKE_STOPPING);
        note_no_request(client);
        client_close(client);
    } else {
        worker_deadline(worker_of(client), &client->timer, CLIENT_LINGER_MS);
    }
}

/* BUSY and TUNNEL: sets the timer again if either side has made progress since it was set. */
static bool client_went_on(struct client *client)
{
    if (client->state != CLIENT_BUSY && client->state != CLIENT_TUNNEL) {
        return false;
    }
    if (wait_from_progress(client, silence_limit_ms(client))) {
        return true;
    }
    bool is_pending = client_delivery(client).undelivered != 0;
    uint64_t upstream_ms = exchange_tunnel_progress_ms(client->side.exchange);
    client->progress_ms = MAX(client->progress_ms, upstream_ms);
    bool may_wait = is_pending && (client->state == CLIENT_BUSY || client->over);
    return wait_from_progress(client, silence_limit_ms(client)) ||
           (may_wait && client_await_delivery(client));
}

/* BUSY: who is it that does not go on? */
static void busy_timeout(struct client *client)
{
    if (client->sock.writing) {
        exchange_client_stalled(client->side.exchange);
        client_lost(client);
    } else if (client->eof && !worker_defaults(worker_of(client))->continue_closed) {
        client_lost(client);
    } else if (!client->request_done && !client->held &&
               !exchange_stream_allow_pause(client->side.exchange)) {
        exchange_request_fault(client->side.exchange, REASON_CLIENT_TIMEOUT);
    } else {
        client_arm(client); /* the endpoint's turn; its side has a limit of its own */
    }
}

/* The connection has served a request. It is idle once the client has that response. */
static void keepalive_timeout(struct client *client)
{
    bool is_ending = worker_of(client)->draining || !client->keep;
    if (client_delivery(client).undelivered != 0) {
        if (!client_await_delivery(client)) {
            client_close(client);
        }
    } else if (!wait_from_progress(client,
                                   is_ending ? CLIENT_DRAIN_GRACE_MS : client->keepalive_ms)) {
        client_close_idle(client);
    }
}

/* After the delivery, a client that may still send gets time to read the output and close. */
static void linger_timeout(struct client *client)
{
    uint32_t linger_ms = client->eof ? 0 : MIN(client->client_ms, (uint32_t)CLIENT_LINGER_MS);
    bool waits = client_delivery(client).undelivered != 0 ? client_await_delivery(client)
                                                          : wait_from_progress(client, linger_ms);
    if (!waits) {
        client_close(client);
    }
}

static bool is_reader(const struct client *client)
{
    return client->start_ns != 0 && !client->has_written;
}

/* How long a drain still waits for the next request. Closing an idle connection loses a request
 * that is on its way, and clients repeat no POST. */
static uint64_t idle_wait_left_ms(const struct client *client)
{
    enum { NODE_IDLE_MS = 2000 }; /* twice as long as a node uses its connection for a POST */
    struct worker *worker = worker_of(client);
    uint32_t idle_ms = client->keepalive_ms;
    if (client->state != CLIENT_IDLE || (client->start_ns != 0 && !client->keep)) {
        return 0;
    }
    if (client->noted) {
        idle_ms = NODE_IDLE_MS;
    } else if (client->start_ns == 0) {
        idle_ms = worker_defaults(worker)->timeouts.client_header_ms;
    }
    uint64_t until_ms =
        is_reader(client) ? worker->proxy->idle_readers_ms : worker->proxy->idle_until_ms;
    until_ms = MIN(until_ms, client->progress_ms + idle_ms);
    return until_ms > worker_now(worker) ? until_ms - worker_now(worker) : 0;
}

static bool await_last_request(struct client *client)
{
    uint64_t left_ms = worker_of(client)->draining ? idle_wait_left_ms(client) : 0;
    if (left_ms != 0) {
        worker_deadline(worker_of(client), &client->timer,
                        MIN(left_ms, (uint64_t)CLIENT_DRAIN_GRACE_MS));
    }
    return left_ms != 0;
}

void client_timeout(struct client *client)
{
    if (UNLIKELY(client->conn.tls != NULL)) {
        sock_tls_ticket(&client->sock); /* nothing when it has gone out */
    }
    if (client_went_on(client) || await_last_request(client)) {
        return;
    }
    if (!sock_tls_is_open(&client->sock)) { /* it can be told nothing */
        client_give_up(client, SHAKE_TIMEOUT);
        client_lost(client);
        return;
    }
    switch (client->state) {
    case CLIENT_CLOSED:
        return;
    case CLIENT_H2:
        h2_timeout(client);
        return;
    case CLIENT_IDLE:
        if (client->start_ns != 0) {
            keepalive_timeout(client);
        } else if (client_is_unused(client) && !worker_of(client)->draining && !client->noted) {
            client_end_unused(client, REASON_CLIENT_TIMEOUT);
        } else {
            client_close_idle(client);
        }
        return;
    case CLIENT_HEAD:
        answer_refusal(client, (struct exchange_refusal){.reason = REASON_CLIENT_TIMEOUT});
        return;
    case CLIENT_BUSY:
        busy_timeout(client);
        return;
    case CLIENT_TUNNEL:
        exchange_client_stalled(client->side.exchange);
        client_lost(client);
        return;
    case CLIENT_LINGER:
        linger_timeout(client);
        return;
    }
}

struct client *client_begin(struct worker *worker, const struct client_origin *origin, bool secure)
{
    const struct settings *settings = worker_settings(worker);
    struct limiter_place *place = NULL;
    if (!origin->noted && !policy_client_place(settings->base, origin->peer, &place)) {
        stat_add(&worker->stats, STAT_CLIENT_LIMITED, 1);
        (void)close(origin->fd); /* nothing was answered, and nobody waits for the result */
        return NULL;
    }
    struct client *client = pool_take(&worker->client_pool);
    struct acceptor *acceptor = origin->acceptor;
    const struct addr *local = origin->local;
    memset(client, 0, sizeof(*client));
    client->conn.place = place;
    sock_init(&client->sock, worker, &client_sock_ops, origin->fd);
    client->side.ops = &client_side_ops;
    client->state = CLIENT_IDLE;
    client->conn.addr = *origin->peer;
    client->conn.acceptor = acceptor;
    client->over = acceptor->hop;
    client->noted = origin->noted;
    client->relay_drains = client->over && hop_uses_former_address(worker, origin->fd);
    client->local = UNLIKELY(local != NULL) ? mem_dup(local, sizeof(*local)) : NULL;
    uint16_t port = local != NULL ? addr_port(local) : acceptor->port;
    fwd_peer_init(&client->conn.peer, origin->peer,
                  table_public_port(worker->proxy, acceptor->table, port), secure);
    client->conn.ops = &conn_ops;
    client_conn_open(worker, &client->conn);
    stat_add(&worker->stats, STAT_CLIENT_ACCEPTED, 1);
    client_touch(client);
    client->client_ms = settings->defaults.timeouts.client_ms;
    worker_deadline(worker, &client->timer, settings->defaults.timeouts.client_header_ms);
    return client;
}

void client_accept(struct worker *worker, struct acceptor *acceptor, int fd,
                   const struct addr *peer, const struct addr *local)
{
    const struct client_origin origin = {
        .acceptor = acceptor, .fd = fd, .peer = peer, .local = local};
    struct client *client = client_begin(worker, &origin, false);
    if (client != NULL) {
        sock_read_soon(&client->sock);
    }
}

void client_accept_noted(struct worker *worker, struct acceptor *acceptor, int fd,
                         const struct addr *peer, struct tls_engine *hop_tls)
{
    const struct client_origin origin = {
        .acceptor = acceptor, .fd = fd, .peer = peer, .noted = true};
    struct client *client = client_begin(worker, &origin, false); /* no limit applies to nodes */
    if (hop_tls != NULL) {
        sock_start_tls(&client->sock, hop_tls, TLS_SERVER);
    }
    sock_read_soon(&client->sock);
}

void client_read_fresh(struct worker *worker)
{
    struct sock *sock;
    while ((sock = sock_take_fresh(worker)) != NULL) {
        struct client *client = CONTAINER_OF(sock, struct client, sock);
        if (UNLIKELY(worker->io.poller.shares.is_on) && !worker->draining &&
            client_joins_tenant(client)) {
            continue;
        }
        sock_read_now(sock);
        if (client->state == CLIENT_BUSY && client->request_done) {
            sock_start_late(sock); /* nothing is expected before the response */
        } else {
            sock_start(sock);
        }
        worker_settle(worker);
    }
}

static void conn_drain(struct client_conn *conn, bool listener_closed)
{
    struct client *client = client_of_conn(conn);
    struct worker *worker = worker_of(client);
    client->keep = client->keep && !listener_closed;
    if (client->state == CLIENT_H2) {
        client->h2->must_close |= listener_closed;
        h2_part(client);
    } else if (client->state != CLIENT_IDLE ||
               (!listener_closed && client->sock.tls != NULL && client->sock.tls->job != NULL)) {
        return; /* it waits for this node, and keeps its timeout */
    } else if (!listener_closed && client->start_ns == 0) {
        worker_deadline(worker, &client->timer, CLIENT_LINGER_MS); /* it is about to ask */
    } else if (listener_closed && client->in.len == 0 && client_is_receiving(client)) {
        client_close_soon(client, true);
    } else if (client_is_receiving(client) ||
               (!listener_closed &&
                client->progress_ms + CLIENT_DRAIN_GRACE_MS > worker_now(worker))) {
        worker_deadline(worker, &client->timer, CLIENT_DRAIN_GRACE_MS);
    } else if (!await_last_request(client)) {
        client_close_idle(client);
    }
}

void client_drain_relayed(struct client *client, bool closes_idle)
{
    bool has_request = client->start_ns != 0;
    uint64_t now_ms = worker_now(worker_of(client));
    client->relay_drains = true;
    if (client->state == CLIENT_H2) {
        client->h2->must_close |= closes_idle;
        h2_part(client);
    } else if (closes_idle && has_request && client->state == CLIENT_IDLE &&
               !client_is_receiving(client) &&
               client->progress_ms + CLIENT_DRAIN_GRACE_MS <= now_ms) {
        client_close_idle(client);
    }
}

static void conn_abort(struct client_conn *conn)
{
    struct client *client = client_of_conn(conn);
    if (client->state == CLIENT_H2 && client_mux_abort_calls(&client->h2->mux)) {
        h2_push(client);
        sock_push(&client->sock);
    }
    client_give_up(client, SHAKE_STOPPING);
    client_lost(client);
}

static uint64_t conn_oldest_response_ms(const struct client_conn *conn)
{
    struct client *client = client_of_conn(conn);
    uint64_t since_ms = client->state == CLIENT_H2
                            ? client_mux_oldest_response_ms(&client->h2->mux)
                            : exchange_response_since_ms(client->side.exchange);
    if (since_ms == UINT64_MAX && client->side.exchange == NULL && client_is_receiving(client)) {
        return client->start_ns / 1000000;
    }
    if (!client->noted && !is_reader(client) && idle_wait_left_ms(client) != 0) {
        return client->start_ns != 0 ? client->start_ns / 1000000 : client->progress_ms;
    }
    return since_ms;
}

static const struct client_conn_ops conn_ops = {conn_drain, conn_abort, client_list_holders,
                                                conn_oldest_response_ms, client_end_blocked};
CHECK_OPS(conn_ops);

struct client *client_of_conn(const struct client_conn *conn)
{
    return conn->ops == &conn_ops ? CONTAINER_OF(unconst(conn), struct client, conn) : NULL;
}

void client_drain_all(struct worker *worker)
{
    client_read_fresh(worker); /* one that was accepted has its request served */
    client_conns_drain(worker);
}
