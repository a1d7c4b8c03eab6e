/*
 * HTTP/1 to clients: heads, bodies, answers of our own, and what follows a response.
 */
#include "node/base/mem.h"
#include "node/http/status.h"
#include "node/proxy/base/ops_check.h"
#include "node/proxy/client/client_int.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/route/half_close.h"
#include "node/proxy/worker/proxy_int.h"

enum { H2_LINGER_BYTES = 1 << 20 };

static struct client *of_side(struct client_side *side)
{
    return CONTAINER_OF(side, struct client, side);
}

static struct worker *worker_of(const struct client *client)
{
    return client->sock.worker;
}

/* The response is out or will be; end the connection when it is. */
void client_close_soon(struct client *client, bool linger)
{
    client->state = CLIENT_LINGER;
    client->closing_soon = true;
    client->linger = linger;
    client->sock.corked = true;
    client_arm(client);
    sock_end(&client->sock);
    if (linger && client->sock.late) {
        sock_start(&client->sock);
    }
    if (client->held || client->stuffed) {
        client->held = client->stuffed = false;
        client_update_reading(client);
    }
    sock_want_drain(&client->sock);
}

/* Waits for more of a request whose response was sent at progress_ms. */
static void wait_for_rest(struct client *client)
{
    uint64_t now_ms = worker_now(worker_of(client));
    uint64_t until_ms =
        client->progress_ms + MIN(client->client_ms, (uint32_t)CLIENT_DISCARD_TOTAL_MS);
    if (now_ms < until_ms) {
        worker_deadline(worker_of(client), &client->timer,
                        MIN(until_ms - now_ms, (uint64_t)CLIENT_DISCARD_IDLE_MS));
    }
}

void client_all_sent(struct client *client)
{
    client->closing_soon = false;
    if (client->sock.late && sock_has_input(&client->sock)) {
        /* Nothing was read since the request, and more came behind it. */
        client->linger = true;
        sock_start(&client->sock);
    }
    sock_finish(&client->sock); /* sends the corked segment, which a reset would discard */
    client_touch(client);
    if (!client->linger || client->eof) {
        if (LIKELY(!client_must_deliver(client))) {
            client_close(client);
        } else {
            sock_start(&client->sock);
            (void)client_await_delivery(client); /* it has just made progress */
        }
        return;
    }
    /* Unread input would make the kernel reset the connection, and the answer be lost. */
    if (client->h2 == NULL && !client->request_done) {
        wait_for_rest(client);
    } else {
        worker_deadline(worker_of(client), &client->timer, CLIENT_LINGER_MS);
    }
}

/* Many clients read the response only after they have sent the whole request, so the limits for
 * HTTP/1 are times and not sizes. An HTTP/2 session has no request left when it ends, but its
 * client sends WINDOW_UPDATE frames while it reads. */
void client_discard(struct client *client, size_t len)
{
    if (client->h2 != NULL) {
        client->discarded += (uint32_t)MIN(len, (size_t)H2_LINGER_BYTES);
        if (client->discarded > H2_LINGER_BYTES) {
            client_close(client);
            return;
        }
    }
    if (!client->closing_soon) {
        wait_for_rest(client);
    }
}

/* The response is complete: the next request, or the end. */
static void response_done(struct client *client)
{
    struct worker *worker = worker_of(client);
    if (client->state == CLIENT_TUNNEL) {
        client_close_soon(client, false);
        return;
    }
    bool last = client->eof && client->in.len == 0;
    if (!client->request_done || !client->keep || last || worker->stopping) {
        client_close_soon(client, !client->request_done || client->in.len != 0);
        return;
    }
    client->state = CLIENT_IDLE;
    if (client->sock.late) {
        sock_start(&client->sock);
    }
    client->held = false;
    client->stuffed = false;
    client_update_reading(client);
    worker_deadline(worker, &client->timer,
                    worker->draining ? CLIENT_DRAIN_GRACE_MS : client->keepalive_ms);
    if (client->in.len == 0) {
        client_end_work(client);
    }
    client_resume_soon(client);
}

static void write_head(struct client *client, const struct h1_head *head, const char *bytes,
                       const struct h1_out *how)
{
    struct worker *worker = worker_of(client);
    /* Where it will be sent from, when it fits there. */
    size_t bound = (size_t)head->len + how->extra_len + H1_WRITE_ROOM;
    char *room = sock_room(&client->sock, bound);
    if (LIKELY(room != NULL)) {
        struct buf out = {.data = room, .size = bound, .cap_bytes = bound - 1};
        if (h1_write_response(&out, head, bytes, how) == RC_OK) {
            sock_staged(&client->sock, out.len);
            return;
        }
    }
    buf_reset(&worker->head_out);
    if (h1_write_response(&worker->head_out, head, bytes, how) != RC_OK) {
        return; /* cannot be: it has room for the largest head and what is added */
    }
    sock_write(&client->sock, worker->head_out.data, worker->head_out.len);
}

static void side_interim(struct client_side *side, const struct http_message *response)
{
    struct client *client = of_side(side);
    if (client->http10) {
        return; /* RFC 9110 15.2 */
    }
    write_head(client, response->head, response->bytes, &(const struct h1_out){0});
    client_touch(client);
}

/* How the body goes out, whatever it came in. */
static enum h1_framing out_framing(const struct client *client, const struct h1_head *head)
{
    switch (head->framing) {
    case H1_BODY_NONE:
    case H1_BODY_LENGTH:
        return head->framing;
    case H1_BODY_CHUNKED:
    case H1_BODY_UNTIL_CLOSE:
        return client->http10 ? H1_BODY_UNTIL_CLOSE : H1_BODY_CHUNKED;
    }
    UNREACHABLE("framing");
}

/* The client must answer an NTLM or Negotiate challenge on the same connection. */
static bool continues_login(const struct exchange *exchange)
{
    return exchange->authenticates && exchange->status == 401;
}

static void side_head(struct client_side *side, const struct http_message *response)
{
    struct client *client = of_side(side);
    struct worker *worker = worker_of(client);
    const struct h1_head *head = response->head;
    struct h1_out how = {0};
    if (response->added != NULL) {
        how.extra = response->added->data;
        how.extra_len = response->added->len;
    }
    if ((head->present & H1_BIT(H1_DATE)) == 0) {
        how.date = worker_date(worker);
    }
    if (head->upgrade) {
        how.connection = H1_CONNECTION_UPGRADE;
        client->keep = false;
        client->state = CLIENT_TUNNEL;
    } else {
        how.framing = out_framing(client, head);
        how.content_length = head->content_length;
        if (how.framing == H1_BODY_UNTIL_CLOSE || !client->request_done ||
            (client_is_parting(client) && !continues_login(side->exchange)) ||
            (client->eof && client->in.len == 0)) {
            client->keep = false;
        }
        how.connection = !client->keep    ? H1_CONNECTION_CLOSE
                         : client->http10 ? H1_CONNECTION_KEEP_ALIVE
                                          : H1_CONNECTION_SILENT;
        client->chunked = how.framing == H1_BODY_CHUNKED;
        client->until_close = how.framing == H1_BODY_UNTIL_CLOSE;
    }
    write_head(client, response->head, response->bytes, &how);
    client_touch(client);
    if (client->state == CLIENT_TUNNEL) {
        client_arm(client);
        sock_start(&client->sock);
        if (client->in.len != 0) {
            client_resume_soon(client); /* what was sent ahead */
        } else if (client->eof) {
            exchange_client_finished(client->side.exchange);
        }
    }
}

static void side_data(struct client_side *side, const char *bytes, size_t len)
{
    struct client *client = of_side(side);
    client_touch(client);
    if (!client->chunked) {
        sock_write(&client->sock, bytes, len);
        return;
    }
    char head[H1_CHUNK_HEAD_MAX];
    sock_write(&client->sock, head, h1_chunk_head(head, len));
    sock_write(&client->sock, bytes, len);
    sock_write(&client->sock, "\r\n", 2);
}

static void side_end(struct client_side *side, struct http_fields trailers)
{
    struct client *client = of_side(side);
    if (client->chunked && client->state == CLIENT_BUSY) {
        sock_write(&client->sock, "0\r\n", 3);
        sock_write(&client->sock, trailers.data, trailers.len);
        sock_write(&client->sock, "\r\n", 2);
    }
    response_done(client);
}

enum reason client_fault_reason(enum h1_fault fault)
{
    static const uint8_t reasons[H1_FAULT_COUNT] = {
        [H1_FAULT_TARGET] = REASON_BAD_PATH,
        [H1_FAULT_VERSION] = REASON_BAD_VERSION,
        [H1_FAULT_HOST] = REASON_BAD_HOST,
        [H1_FAULT_LENGTH] = REASON_BAD_FRAMING,
        [H1_FAULT_CODING] = REASON_BAD_FRAMING,
        [H1_FAULT_CODING_UNKNOWN] = REASON_NOT_IMPLEMENTED,
        [H1_FAULT_LENGTH_AND_CODING] = REASON_BAD_FRAMING,
        [H1_FAULT_HEAD_TOO_BIG] = REASON_HEADERS_TOO_BIG,
        [H1_FAULT_FIELDS_TOO_MANY] = REASON_HEADERS_TOO_BIG,
        [H1_FAULT_TARGET_TOO_LONG] = REASON_URI_TOO_LONG,
        [H1_FAULT_CHUNK_SIZE] = REASON_BAD_FRAMING,
        [H1_FAULT_CHUNK_LINE] = REASON_BAD_FRAMING,
        [H1_FAULT_CHUNK_DATA] = REASON_BAD_FRAMING,
        [H1_FAULT_CHUNK_OVERHEAD] = REASON_BAD_FRAMING,
        [H1_FAULT_TRAILER] = REASON_BAD_FRAMING,
        [H1_FAULT_TRAILER_TOO_BIG] = REASON_HEADERS_TOO_BIG,
        [H1_FAULT_BODY_TOO_BIG] = REASON_BODY_TOO_BIG,
    };
    return reasons[fault] != REASON_NONE ? (enum reason)reasons[fault] : REASON_BAD_REQUEST;
}

#define METHODS "GET, HEAD, POST, PUT, DELETE, OPTIONS, PATCH"

/* The lines that an answer has by itself. */
static const char *lines_of(enum reason reason, uint16_t status)
{
    if ((status == 405 && reason != REASON_DENIED_METHOD) || reason == REASON_OPTIONS) {
        return HTTP_FIELD("Allow", METHODS);
    }
    return status == 503 && reason != REASON_ROUTE_FULL && reason != REASON_RATE_LIMITED &&
                   reason != REASON_TOO_MANY
               ? HTTP_FIELD("Retry-After", "1")
               : NULL;
}

/* Settings may have a page for an answer that no exchange gives. */
static void find_page(struct worker *worker, struct status_answer *answer)
{
    const struct policy_base *base = worker_settings(worker)->base;
    if (base != NULL && answer->body == NULL) {
        struct policy_page page = policy_page(base->spec->error_pages, base->spec->n_error_pages,
                                              (unsigned)answer->status);
        if (page.body != NULL) {
            answer->body = page.body;
            answer->body_len = page.body_len;
            answer->content_type = page.content_type;
        }
    }
}

struct status_answer client_local_response(struct worker *worker,
                                           const struct exchange_answer *what, bool is_head)
{
    const struct reason_row *row = reason_row(what->reason);
    struct status_answer answer = {
        .status = what->status != 0 ? what->status : row->status,
        .is_head = is_head,
        .date = worker_date(worker),
        .extra = lines_of(what->reason, row->status),
        .fields = what->fields,
        .detail = what->detail != NULL ? what->detail : row->text,
        .body = what->body,
        .body_len = what->body_len,
        .content_type = what->content_type,
    };
    find_page(worker, &answer);
    return answer;
}

void client_put_answer(struct client *client, const struct exchange_answer *what)
{
    struct worker *worker = worker_of(client);
    client->keep = client->keep && client->request_done && !client_is_parting(client);
    struct status_answer answer = client_local_response(worker, what, client->is_head);
    answer.end = !client->keep    ? STATUS_END_CLOSE
                 : client->http10 ? STATUS_END_KEEP_ALIVE
                                  : STATUS_END_KEEP;
    bool large_body = answer.body_len > WORKER_LINES_MAX && !answer.is_head; /* written apart */
    answer.is_head |= large_body;
    buf_reset(&worker->head_out);
    if (status_put_answer(&worker->head_out, &answer) != RC_OK) {
        client->keep = false; /* nothing was written, so the client sees the connection close */
        large_body = false;
    }
    sock_write(&client->sock, worker->head_out.data, worker->head_out.len);
    if (large_body) {
        sock_write(&client->sock, answer.body, answer.body_len);
    }
    client_touch(client);
    response_done(client);
}

static void side_answer(struct client_side *side, const struct exchange_answer *answer)
{
    struct client *client = of_side(side);
    /* A request without body is complete, though nobody was told so yet. */
    client->request_done = client->request_done || h1_body_done(&client->work->body);
    if (answer->reason == REASON_CONNECT_METHOD) {
        client->keep = false; /* what follows is meant for somebody else */
    } else if ((answer->reason == REASON_BANNED || answer->reason == REASON_DENIED) &&
               !client->noted &&
               client_conn_block_reason(worker_of(client), &client->conn) != REASON_NONE) {
        client->keep = false;
    }
    if (answer->reason == REASON_WRONG_NODE && client->over && !client->noted) {
        client->keep = false; /* the relaying node may serve the route on a new connection */
    }
    client_put_answer(client, answer);
}

static void side_cut(struct client_side *side)
{
    struct client *client = of_side(side);
    if (client->state == CLIENT_BUSY && !client->request_done && !client->until_close) {
        client_close_soon(client, true); /* it may not have read the status yet */
        return;
    }
    sock_push(&client->sock);
    if (client->state == CLIENT_TUNNEL && client_delivery(client).undelivered != 0) {
        /* An endpoint may close after its last message without reading the client's replies. */
        if (!client->want_finish) {
            sock_mark_truncated(&client->sock);
        }
        client_close_soon(client, false);
        return;
    }
    if (client->until_close && client->state == CLIENT_BUSY) {
        /* A FIN would look like a complete body. */
        io_reset_on_close(client->sock.fd);
    }
    client_close(client);
}

static void side_hold(struct client_side *side, bool hold)
{
    struct client *client = of_side(side);
    /* A waiting request passes here on every attempt, which must not restart clientFin. */
    if (!hold && (client->held || !client->eof)) {
        client_touch(client);
    }
    client->held = hold;
    client_update_reading(client);
}

static void side_finish(struct client_side *side)
{
    struct client *client = of_side(side);
    client->want_finish = true;
    client->tunnel_ms =
        half_closed_tunnel_ms(client->tunnel_ms, side->exchange->timeouts.server_fin_ms);
    client_arm(client);
    sock_want_drain(&client->sock);
}

void client_local(struct client *client, struct addr *ret_local)
{
    struct addr local = {0};
    if (client->local == NULL) {
        (void)io_local_addr(client->sock.fd, &local);   /* stays unset on failure */
        client->local = mem_dup(&local, sizeof(local)); /* its next request wants it, too */
    }
    *ret_local = *client->local;
}

static void side_local(const struct client_side *side, struct addr *ret_local)
{
    client_local(CONTAINER_OF(unconst(side), struct client, side), ret_local);
}

static bool side_peer(const struct client_side *side, struct addr *ret_peer)
{
    return io_peer_addr(CONTAINER_OF(unconst(side), struct client, side)->sock.fd, ret_peer);
}

static const struct client_tls *side_tls(const struct client_side *side)
{
    return CONTAINER_OF(unconst(side), struct client, side)->conn.tls;
}

static struct sock *side_raw(struct client_side *side)
{
    struct client *client = of_side(side);
    client_touch(client);
    bool is_raw = client->state == CLIENT_BUSY && !client->chunked && !client->sock.write_dead &&
                  client->sock.tls == NULL;
    return is_raw ? &client->sock : NULL;
}

/* HTTP/1 can refuse a request only by closing, after which most clients repeat it. */
static void side_reconnect(struct client_side *side, UNUSED bool refuses)
{
    of_side(side)->keep = false;
}

const struct client_ops client_side_ops = {
    .local = side_local,
    .peer = side_peer,
    .tls = side_tls,
    .interim = side_interim,
    .head = side_head,
    .data = side_data,
    .end = side_end,
    .answer = side_answer,
    .cut = side_cut,
    .hold = side_hold,
    .finish = side_finish,
    .raw = side_raw,
    .reconnect = side_reconnect,
};
CHECK_OPS_BEFORE(client_side_ops, check_upgrade);
