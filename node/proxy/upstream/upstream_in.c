/*
 * Responses from endpoints: heads, bodies, and what comes behind them.
 */
#include "node/base/uninitialized.h"
#include "node/http/h1_tidy.h"
#include "node/proxy/exchange/exchange_stream.h"
#include "node/proxy/exchange/spare_buffers.h"
#include "node/proxy/exchange/subrequest.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/upstream/upstream_int.h"

#include <errno.h>
#include <stdio.h>

/*
 * Large response bodies, moved from socket to socket inside the kernel (splice.h).
 *
 * Begun when a read shows that much comes at once and a body of known length has much to go; ended
 * with the body. In between nothing of the response is read by libuv: it says that there is
 * something, and the bytes pass by. When the client takes no more, a little is taken out of the
 * pipe and waits in its socket as all other bytes do, and what is left in the pipe goes on when
 * that is through.
 */

enum { TAIL_BYTES = 4096 };

/* After a piece of the response: have the rest of a large body moved inside the kernel. */
static void upstream_begin_splice(struct upstream *up)
{
    struct exchange *exchange = up->side.exchange;
    if (exchange == NULL || up->state != UPSTREAM_BUSY || !up->head_done || up->pipe != NULL ||
        exchange->body_filters != 0 || up->tls != NULL || up->body.framing != H1_BODY_LENGTH ||
        h1_body_run(&up->body) < SPLICE_WORTH_BYTES || exchange->response_buffer != NULL ||
        exchange->client->ops->raw(exchange->client) == NULL) {
        return;
    }
    up->pipe = splice_pipe_take(&up->sock.worker->pipes);
    sock_leave_unread(&up->sock, up->pipe != NULL);
}

void upstream_end_splice(struct upstream *up)
{
    if (up->pipe != NULL) {
        splice_pipe_put(&up->sock.worker->pipes, up->pipe);
        up->pipe = NULL;
        sock_leave_unread(&up->sock, false);
    }
}

/* Nothing more until the client's socket has written what waits there. */
static void wait_for_client(struct upstream *up, struct sock *to)
{
    exchange_client_full(up->side.exchange, true);
    sock_want_drain(to);
}

/* The client takes no more. */
static void wait_with_rest(struct upstream *up, struct sock *to)
{
    char tail[TAIL_BYTES];
    sock_write(to, tail, splice_take_out(up->pipe, tail, sizeof(tail)));
    wait_for_client(up, to);
}

/* The rest of the body goes into memory, beginning with the contents of the pipe. */
static void empty_pipe(struct upstream *up, struct sock *to)
{
    char piece[UPSTREAM_SPLICE_READ] UNINITIALIZED;
    size_t len = 0;
    while (up->pipe->held != 0 && (len = splice_take_out(up->pipe, piece, sizeof(piece))) != 0) {
        response_buffer_add(up->side.exchange, len);
        sock_write(to, piece, len);
    }
    bool is_lost = up->pipe->held != 0;
    upstream_end_splice(up);
    if (is_lost) {
        upstream_lose(up, LOST_LOCAL);
    } else if (h1_body_done(&up->body)) {
        upstream_response_done(up, sock_is_quiet(&up->sock) ? 0 : 1);
    }
}

bool upstream_splice(struct upstream *up)
{
    struct exchange *exchange = up->side.exchange;
    struct sock *to = exchange == NULL ? NULL : exchange->client->ops->raw(exchange->client);
    if (to == NULL || up->state != UPSTREAM_BUSY) {
        return true; /* one of both is about to end */
    }
    exchange_attribute(exchange);
    upstream_touch(up);
    if (response_buffer_is_filling(exchange)) {
        empty_pipe(up, to);
        return false;
    }
    if (sock_waiting(to) != 0) {
        wait_for_client(up, to);
        return false;
    }
    uint64_t run = h1_body_run(&up->body), left = run;
    size_t moved = 0;
    enum splice_result result = splice_move(up->pipe, up->sock.fd, to->fd, &left, &moved);
    int error = errno;
    h1_body_skip(&up->body, run - left);
    exchange->bytes_out += run - left;
    to->sent += moved;
    poller_moved(&up->sock.worker->io.poller, moved);
    switch (result) {
    case SPLICE_MOVED:
        return false;
    case SPLICE_DRY:
        return true;
    case SPLICE_FULL:
        wait_with_rest(up, to);
        return false;
    case SPLICE_DONE:
        upstream_end_splice(up);
        /* Nobody saw whether something follows that belongs to no response. */
        upstream_response_done(up, sock_is_quiet(&up->sock) ? 0 : 1);
        return false; /* an end of the connection may follow */
    case SPLICE_EOF:
        upstream_end_splice(up);
        up->sock.eof = true;
        up->sock.ops->on_eof(&up->sock);
        return true;
    case SPLICE_IN_ERROR:
        upstream_end_splice(up);
        upstream_lose(up, LOST_CLOSED);
        return true;
    case SPLICE_OUT_ERROR:
        upstream_end_splice(up);
        sock_pause(&up->sock); /* its bytes have nowhere to go */
        sock_fail(to, error);
        return false;
    }
    UNREACHABLE("splice result");
}

/* ---- responses ---- */

static struct worker *worker_of(const struct upstream *up)
{
    return up->sock.worker;
}

/* "timeout=5" out of a Keep-Alive field: how long the endpoint promises to wait, less a second for
 * the way. */
static void read_keep_alive(struct upstream *up, const struct h1_head *head, const char *bytes)
{
    if ((head->present & H1_BIT(H1_KEEP_ALIVE)) == 0) {
        return;
    }
    const struct h1_field *field = h1_find(head, H1_KEEP_ALIVE);
    const char *text = bytes + field->value.off;
    static const char key[] = "timeout=";
    const char *at = memmem(text, field->value.len, key, sizeof(key) - 1);
    if (at == NULL) {
        return;
    }
    uint32_t seconds = 0;
    const char *end = text + field->value.len;
    for (at += sizeof(key) - 1; at < end && *at >= '0' && *at <= '9' && seconds < 1000; at++) {
        seconds = seconds * 10 + (uint32_t)(*at - '0');
    }
    uint32_t idle_ms = seconds > 1 ? (seconds - 1) * 1000 : ENDPOINT_IDLE_MS_MIN;
    up->idle_ms = MIN(idle_ms, (uint32_t)ENDPOINT_IDLE_MS_MAX);
}

/* Drops the connection after an invalid response, and gives the access log the cause. */
static void reject_response(struct upstream *up, const char *why, const char *advice,
                            size_t received)
{
    char cause[ACCESS_CAUSE_MAX];
    (void)snprintf(cause, sizeof(cause), "response: %s (%zu bytes received)%s", why, received,
                   advice);
    access_note(up->side.exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
    upstream_lose(up, LOST_GARBLED);
}

static bool is_lenient(const struct upstream *up)
{
    worker_online(worker_of(up));
    return backend_endpoints(up->side.exchange->backend)->policy.lenient_responses;
}

/* Returns false if it has dropped the connection. */
static __attribute__((noinline)) bool accept_untidy_end(struct upstream *up)
{
    const struct exchange *exchange = up->side.exchange;
    bool has_lf_head = up->untidy && up->line_ends == H1_ENDS_LF;
    bool is_mixed = up->body.is_untidy && up->body.has_bare_lf && !has_lf_head;
    up->keep = false;
    if (is_mixed && exchange->is_subrequest && subrequest_note_mixed_chunks(exchange) &&
        !is_lenient(up)) {
        reject_response(up, "the chunks mix line ends", H1_TIDY_ADVICE, exchange->bytes_out);
        return false;
    }
    return true;
}

/* The response is complete. May end the exchange and the connection. */
void upstream_response_done(struct upstream *up, size_t surplus)
{
    /* A surplus is bytes that nobody asked for: out of step. */
    if ((surplus != 0 || up->body.is_untidy) && !accept_untidy_end(up)) {
        return;
    }
    exchange_response_end(up->side.exchange, http_fields_of(&up->trailers));
}

/* Passes on the head in worker->response. Returns false if it has dropped the connection. */
static inline __attribute__((always_inline)) bool accept_head(struct upstream *up,
                                                              const char *bytes, size_t len)
{
    struct h1_head *head = &worker_of(up)->response;
    if (head->status == 101 && !(head->upgrade && up->upgrade)) {
        reject_response(up, "unexpected 101", "", len);
        return false;
    }
    if (UNLIKELY(head->status == 408) && up->side.reused && up->interims == 0 &&
        upstream_acknowledged(up) <= up->wire_start) {
        /* The endpoint sent this to close the idle connection, before the request arrived. */
        up->any_byte = false;
        up->sent_before = sock_sent(&up->sock);
        upstream_lose(up, LOST_CLOSED);
        return false;
    }
    up->scan = (struct h1_scan){0};
    struct http_message response = {
        .head = head, .bytes = bytes, .version = HTTP_1_0 + head->minor};
    if (head->status < 200 && head->status != 101) {
        if (++up->interims > UPSTREAM_INTERIMS_MAX) {
            reject_response(up, "too many interim responses", "", len);
            return false;
        }
        exchange_interim(up->side.exchange, &response);
        return true;
    }
    up->head_done = true;
    up->keep = head->keep_alive && head->framing != H1_BODY_UNTIL_CLOSE;
    read_keep_alive(up, head, bytes);
    if (UNLIKELY(up->side.binding != NULL)) {
        binding_on_response(up->side.binding, head->status);
    }
    if (UNLIKELY(up->trailers.len != 0)) {
        buf_reset(&up->trailers);
    }
    static const struct h1_body_limits body_limits = {.trailer_bytes = UPSTREAM_HEAD_BYTES_MAX,
                                                      .trailer_count = WORKER_FIELDS_MAX,
                                                      .is_response = true};
    h1_body_init(&up->body, head->framing, head->content_length, &body_limits, &up->trailers);
    if (head->status == 101) {
        up->state = UPSTREAM_TUNNEL;
        up->side.tunnel = &up->sock;
        up->keep = false;
        wheel_relax(&up->timer);
        sock_keepalive(up->sock.fd, SOCK_KEEPALIVE_S);
    }
    if (UNLIKELY(head->framing >= H1_BODY_CHUNKED || up->side.exchange->is_stream)) {
        exchange_stream_response(up->side.exchange, &response);
    }
    exchange_response_head(up->side.exchange, &response);
    return true;
}

static const struct h1_limits head_limits = {
    .head_bytes = UPSTREAM_HEAD_BYTES_MAX,
    .field_count = WORKER_FIELDS_MAX,
    .target_bytes = UPSTREAM_HEAD_BYTES_MAX,
};

static const char *describe_refusal(const struct upstream *up, const char *bytes, size_t len)
{
    if (len < 9 || memcmp(bytes + 3, "\4\0\0\0\0\0", 6) != 0) { /* SETTINGS */
        return h1_fault_text(worker_of(up)->response.fault);
    }
    return up->upgrade ? "the endpoint speaks only HTTP/2, but an upgrade needs HTTP/1.1"
                       : "the endpoint speaks HTTP/2; set protocol: Http2 on its Backend";
}

static __attribute__((noinline)) size_t take_untidy_head(struct upstream *up, const char *bytes,
                                                         size_t len)
{
    if (!up->untidy) { /* the strict parser has read any interim heads */
        up->line_ends = up->interims != 0 ? H1_ENDS_CRLF : 0;
    }
    struct h1_tidy tidy = {.method = up->method,
                           .is_lenient = is_lenient(up),
                           .has_trusted_fields = up->side.exchange->is_subrequest,
                           .searched = up->searched,
                           .line_ends = up->line_ends};
    int rc = h1_tidy_response(&tidy, bytes, len, &head_limits, &worker_of(up)->response);
    size_t used = 0;
    up->untidy = true;
    up->line_ends = tidy.line_ends & H1_ENDS_MIXED;
    up->searched = rc == RC_AGAIN ? (uint32_t)len : 0;
    if (rc == RC_OK) {
        up->side.exchange->is_ambiguous |= tidy.is_ambiguous;
        used = accept_head(up, tidy.text.data, len) ? tidy.used : 0;
    } else if (rc != RC_AGAIN) {
        reject_response(up, describe_refusal(up, bytes, len),
                        tidy.needs_leniency ? H1_TIDY_ADVICE : "", len);
    }
    buf_deinit(&tidy.text);
    return used;
}

/* A final or interim head at the front of bytes. Returns how much it took; 0: it is incomplete or
 * the connection was lost. */
static size_t take_head(struct upstream *up, const char *bytes, size_t len)
{
    struct h1_head *head = &worker_of(up)->response;
    int rc = RC_INVALID;
    if (LIKELY(!up->untidy)) {
        rc = h1_parse_response(&up->scan, bytes, len, up->method, &head_limits, head);
    }
    if (UNLIKELY(rc != RC_OK)) {
        return rc == RC_AGAIN ? 0 : take_untidy_head(up, bytes, len);
    }
    size_t used = head->len;
    return accept_head(up, bytes, len) ? used : 0;
}

/* Body data at the front of bytes; returns how much it took. */
static size_t take_body(struct upstream *up, const char *bytes, size_t len)
{
    struct h1_piece piece;
    int rc = h1_body_next(&up->body, bytes, len, &piece);
    if (rc != RC_OK) {
        reject_response(up, h1_fault_text(up->body.fault), "", up->side.exchange->bytes_out + len);
        return 0;
    }
    if (piece.data_len != 0) {
        exchange_response_data(up->side.exchange, piece.data, piece.data_len);
    }
    return piece.used;
}

/* As far as these bytes go; returns how many are left (only of an incomplete head). */
static size_t take_response(struct upstream *up, const char *bytes, size_t len)
{
    while (up->side.exchange != NULL && up->state == UPSTREAM_BUSY) {
        if (!up->head_done) {
            size_t used = len == 0 ? 0 : take_head(up, bytes, len);
            if (used == 0) {
                break;
            }
            bytes += used;
            len -= used;
            continue;
        }
        if (h1_body_done(&up->body)) {
            upstream_response_done(up, len);
            return 0;
        }
        if (len == 0) {
            break;
        }
        size_t used = take_body(up, bytes, len);
        if (used == 0) {
            break;
        }
        bytes += used;
        len -= used;
    }
    if (up->state == UPSTREAM_TUNNEL && len != 0 && up->side.exchange != NULL) {
        exchange_response_data(up->side.exchange, bytes, len);
        return 0;
    }
    return up->state == UPSTREAM_BUSY && !up->head_done ? len : 0;
}

static void take_input(struct upstream *up, const char *bytes, size_t len)
{
    struct worker *worker = worker_of(up);
    if (up->in.len == 0) {
        size_t left = take_response(up, bytes, len);
        if (left != 0) {
            chunkq_put(&worker->io.chunks, &up->in, bytes + len - left, left);
        } else if (len >= UPSTREAM_SPLICE_READ) {
            upstream_begin_splice(up);
        }
        return;
    }
    /* The rest of a head: what is kept and what came must lie in one piece, which the parser's
     * limit on heads bounds; the surplus is body and comes after. */
    while (len != 0 && up->in.len != 0) {
        size_t room =
            UPSTREAM_HEAD_BYTES_MAX + 1 - MIN(up->in.len, (size_t)UPSTREAM_HEAD_BYTES_MAX);
        size_t n = MIN(len, room);
        chunkq_put(&worker->io.chunks, &up->in, bytes, n);
        bytes += n;
        len -= n;
        size_t kept = up->in.len;
        const char *flat = chunkq_pull(&worker->io.chunks, &up->in, kept);
        struct chunkq hold = up->in; /* the bytes must outlive the calls */
        up->in = (struct chunkq){0};
        size_t left = take_response(up, flat, kept);
        if (up->state == UPSTREAM_CLOSED || left == 0) {
            chunkq_clear(&worker->io.chunks, &hold);
        } else {
            chunkq_drop(&worker->io.chunks, &hold, kept - left);
            up->in = hold;
        }
    }
    if (len != 0 && up->state != UPSTREAM_CLOSED) {
        if (up->state == UPSTREAM_IDLE) {
            upstream_close(up); /* more than the response: out of step */
            return;
        }
        (void)take_response(up, bytes, len); /* the head is done: nothing is left */
    }
}

void upstream_input(struct upstream *up, const char *bytes, size_t len)
{
    bool expects_tls = UNLIKELY(up->requests == 1) && !up->any_byte && up->tls == NULL &&
                       up->side.exchange != NULL &&
                       tls_hint_of_response(bytes, len) == TLS_HINT_EXPECTS_TLS;
    up->any_byte = true;
    if (expects_tls && bytes[0] != 'H') { /* an alert, not an HTTP response */
        exchange_note_tls_hint(up->side.exchange, TLS_HINT_EXPECTS_TLS, NULL);
        upstream_lose(up, LOST_GARBLED);
        return;
    }
    if (expects_tls) {
        exchange_note_needs_tls(up->side.exchange);
    }
    take_input(up, bytes, len);
    if (up->side.exchange != NULL) {
        upstream_touch(up);
    }
}

void upstream_input_end(struct upstream *up)
{
    static const char cause[] = "response: no empty line follows the last chunk" H1_TIDY_ADVICE;
    bool lacks_line = up->head_done && h1_body_lacks_last_line(&up->body);
    if ((up->head_done && h1_body_end(&up->body) == RC_OK) || (lacks_line && is_lenient(up))) {
        upstream_response_done(up, 0);
        return;
    }
    if (lacks_line) {
        access_note(up->side.exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
    }
    upstream_lose(up, LOST_CLOSED);
}
