/*
 * Turns a stream's header list and body into an exchange, and its response into header lists and
 * data for the protocol.
 */
#include "node/proxy/client/client_stream.h"

#include "node/base/uninitialized.h"
#include "node/http/grpc.h"
#include "node/proxy/base/ops_check.h"
#include "node/proxy/client/client_int.h"
#include "node/proxy/exchange/exchange_grpc.h"
#include "node/proxy/exchange/exchange_stream.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/worker/proxy_int.h"

#include <utlist.h>

enum { TRAILERS_MAX = 64, SHORT_DELAY_IDLE_MS = 100, SHORT_DELAY_TOTAL_MS = 1000 };

static const struct client_ops side_ops;

static struct client_stream *of_side(const struct client_side *side)
{
    return CONTAINER_OF(unconst(side), struct client_stream, side);
}

/* ---- the connection ---- */

static uint32_t measure_round_trip_us(struct receive_account *account)
{
    const struct client_mux *mux = CONTAINER_OF(account, struct client_mux, windows);
    return mux->ops->round_trip_us(mux);
}

void client_mux_init(struct client_mux *mux, const struct client_mux_ops *ops,
                     struct worker *worker, struct client_conn *conn, enum http_version version)
{
    uint64_t now_ms = worker_now(worker);
    *mux = (struct client_mux){.ops = ops,
                               .worker = worker,
                               .conn = conn,
                               .since_ms = now_ms,
                               .moved_ms = now_ms,
                               .refilled_ms = now_ms,
                               .windows = {.budget = &worker->receive_budget,
                                           .measure_round_trip_us = measure_round_trip_us,
                                           .initial = MUX_STREAM_WINDOW,
                                           .wide_left = MUX_WIDE_STREAMS_MAX},
                               .flood_budget = FLOOD_BUDGET_MAX,
                               .version = (uint8_t)version};
}

void client_mux_refill(struct client_mux *mux)
{
    uint64_t now_ms = worker_now(mux->worker);
    uint64_t gained =
        MIN((now_ms - mux->refilled_ms) * FLOOD_BUDGET_PER_S / 1000, (uint64_t)FLOOD_BUDGET_MAX);
    if (gained != 0) {
        client_mux_earn(mux, (int32_t)gained);
        mux->refilled_ms = now_ms;
    }
}

uint64_t client_mux_oldest_response_ms(const struct client_mux *mux)
{
    uint64_t oldest_ms = UINT64_MAX;
    for (const struct client_stream *at = mux->streams; at != NULL; at = at->next) {
        uint64_t since_ms = exchange_response_since_ms(at->side.exchange);
        oldest_ms = MIN(oldest_ms, since_ms);
    }
    return oldest_ms;
}

bool client_mux_abort_calls(struct client_mux *mux)
{
    bool had_calls = false;
    for (const struct client_stream *at = mux->streams; at != NULL; at = at->next) {
        had_calls |= at->side.exchange != NULL && exchange_grpc_abort(at->side.exchange);
    }
    return had_calls;
}

/* ---- life cycle ---- */

void client_stream_open(struct client_stream *stream, struct client_mux *mux, int64_t id)
{
    stream->side.ops = &side_ops;
    stream->mux = mux;
    stream->id = id;
    stream->heading = true;
    stream->start_ns = worker_turn_ns(mux->worker);
    stream->client_ms = worker_defaults(mux->worker)->timeouts.client_header_ms;
    client_stream_touch(stream);
    DL_APPEND(mux->streams, stream);
    client_stream_arm(stream);
}

/* Reopens the stream's window for what was forwarded or discarded. */
static void pay_owed(struct client_stream *stream)
{
    struct client_mux *mux = stream->mux;
    if (stream->request_done) {
        receive_window_release(&stream->window, &mux->windows);
    } else if (stream->owed != 0) {
        size_t forwarded = stream->side.exchange != NULL ? stream->owed : 0;
        size_t added = receive_window_refill(&stream->window, &mux->windows, forwarded,
                                             mux->ops->credit(stream), worker_turn_ns(mux->worker));
        stream->owed = 0;
        if (added != 0) {
            mux->ops->open_window(stream, added);
        }
    }
}

/* Reserves a descriptor for the stream's upstream connection. One comes with the connection. */
static bool charge(struct client_stream *stream)
{
    struct client_mux *mux = stream->mux;
    if (mux->exchanges != 0 && !worker_has_spare_file(mux->worker) &&
        !worker_shed(mux->worker, OVERLOAD_DESCRIPTORS, &mux->conn->addr)) {
        return false;
    }
    stream->charged = true;
    mux->worker->extra_files += mux->exchanges++ != 0;
    return true;
}

static void discharge(struct client_stream *stream)
{
    if (stream->charged) {
        stream->charged = false;
        stream->mux->worker->extra_files -= --stream->mux->exchanges != 0;
    }
}

void client_stream_close(struct client_stream *stream)
{
    if (stream->side.exchange != NULL) {
        exchange_client_gone(stream->side.exchange);
    }
    discharge(stream);
    receive_window_release(&stream->window, &stream->mux->windows);
    if (UNLIKELY(stream->websocket != NULL)) {
        stream_websocket_free(stream);
    }
    DL_DELETE(stream->mux->streams, stream);
}

/* RFC 9113 8.1 allows an immediate reset, but curl then drops the response and reports an error. */
void client_stream_sent(struct client_stream *stream)
{
    if (stream->request_done || stream->tunnel || stream->discarding) {
        return;
    }
    stream->discarding = true;
    client_stream_touch(stream);
    stream->discard_since_ms = stream->progress_ms;
    stream->discard_until_ms =
        stream->progress_ms + MIN(stream->client_ms, (uint32_t)CLIENT_DISCARD_TOTAL_MS);
    stream->client_ms = MIN(stream->client_ms, (uint32_t)CLIENT_DISCARD_IDLE_MS);
    client_stream_arm(stream);
    pay_owed(stream);
}

/*
 * An accepted upload gets almost all the time until its reset. The delay is short where the client
 * may be waiting for the end: in a duplex stream, and after a status of 300 or above, on which curl
 * and Go stop sending without ending the request.
 */
uint64_t client_stream_delayed_end_ms(const struct client_stream *stream)
{
    uint64_t due_ms = stream->progress_ms + stream->client_ms * 9 / 10;
    if (stream->declined || stream->is_duplex) {
        due_ms = MIN(due_ms, stream->progress_ms + SHORT_DELAY_IDLE_MS);
        due_ms = MIN(due_ms, stream->discard_since_ms + SHORT_DELAY_TOTAL_MS);
    }
    return due_ms;
}

void client_stream_abort(struct client_stream *stream, enum stream_error error)
{
    if (stream->side.exchange != NULL) {
        exchange_client_gone(stream->side.exchange);
    }
    stream->mux->ops->reset(stream, error);
}

/* ---- requests ---- */

/* As client.c does with a head that could not be read, but the connection stays. */
static void refuse(struct client_stream *stream, const struct h2_block *block,
                   struct exchange_refusal refusal)
{
    const struct client_mux *mux = stream->mux;
    struct h1_salvage salvage;
    h2_block_salvage(block, &salvage);
    refusal.client = &mux->conn->addr;
    refusal.listener = mux->conn->acceptor->text;
    refusal.start_ns = stream->start_ns;
    refusal.tls = mux->conn->tls;
    refusal.version = mux->version;
    refusal.salvage = &salvage;
    refusal.head = block->text.data;
    refusal.head_len = block->text.len;
    exchange_refused(mux->worker, &refusal);
    if (block->malformed) {
        mux->ops->reset(stream, STREAM_MALFORMED);
    } else if (h2_block_is_grpc(block)) {
        stream->is_grpc = true;
        exchange_grpc_respond(&stream->side, &(struct exchange_answer){.reason = refusal.reason},
                              grpc_status_of_reason(refusal.reason, 0), false);
    } else {
        const struct exchange_answer answer =
            filters_on_unreadable(mux->worker, &stream->side, &mux->conn->addr, refusal.reason);
        side_ops.answer(&stream->side, &answer);
    }
}

/* Returns REASON_NONE if the request may begin. */
static enum reason admit(struct client_stream *stream, struct h2_block *block,
                         struct http_message *ret_message, enum h1_fault *ret_fault)
{
    struct worker *worker = stream->mux->worker;
    const struct proxy_defaults *defaults = worker_defaults(worker);
    struct h1_head *head = &worker->request;
    const struct h1_limits limits = {
        .head_bytes = defaults->header_bytes_max,
        .field_count = defaults->header_count_max,
        .target_bytes = defaults->uri_bytes_max,
    };
    stream->client_ms = defaults->timeouts.client_ms;
    if (UNLIKELY(h2_block_is_websocket(block)) && !stream_websocket_begin(stream, block)) {
        return REASON_NOT_IMPLEMENTED;
    }
    *ret_fault = h2_block_request(block, &limits, stream->request_done, head, ret_message);
    if (*ret_fault != H1_FAULT_NONE) {
        return client_fault_reason(*ret_fault);
    }
    ret_message->version = stream->mux->version;
    stream->announced =
        head->length_announced && !head->upgrade ? head->content_length : UINT64_MAX;
    if (UNLIKELY(head->upgrade)) {
        stream_websocket_drop_client_key(ret_message);
    }
    stream->is_head = head->method_id == H1_HEAD;
    stream->is_grpc = !stream->request_done && grpc_has_content_type(head, ret_message->bytes);
    return charge(stream) ? REASON_NONE : REASON_OVERLOAD;
}

void client_stream_request(struct client_stream *stream, struct h2_block *block, size_t head_size,
                           bool has_body)
{
    struct worker *worker = stream->mux->worker;
    struct client_conn *conn = stream->mux->conn;
    struct http_message message = {0};
    enum h1_fault fault = H1_FAULT_NONE;
    stream->heading = false;
    stream->request_done = !has_body;
    client_stream_touch(stream);
    enum reason reason = admit(stream, block, &message, &fault);
    if (reason != REASON_NONE) {
        refuse(stream, block,
               (struct exchange_refusal){.reason = reason, .fault = fault, .head_size = head_size});
        return;
    }
    const struct exchange_request request = {
        .message = message,
        .peer = &conn->peer,
        .client = &conn->addr,
        .start_ns = stream->start_ns,
        .routed_ns = worker_turn_ns(worker),
        .tls = conn->tls,
        .listener = conn->acceptor->text,
        .table = conn->acceptor->table,
        .arrival = conn->acceptor->hop ? ARRIVED_OVER : ARRIVED_DIRECTLY,
        .bindings = &conn->bindings,
    };
    exchange_start(worker, &stream->side, &request);
    if (stream->side.exchange != NULL) {
        stream->client_ms = stream->side.exchange->timeouts.client_ms;
        client_stream_arm(stream);
        if (!has_body || stream->websocket != NULL) {
            exchange_request_end(stream->side.exchange, HTTP_NO_FIELDS);
        }
    }
}

void client_stream_data(struct client_stream *stream, const char *bytes, size_t len)
{
    struct client_mux *mux = stream->mux;
    if (UNLIKELY(stream->websocket != NULL) && !stream->tunnel && stream->side.exchange != NULL) {
        stream_websocket_buffer(stream, bytes, len);
        return;
    }
    stream->owed += len;
    stream->taken += len;
    if (UNLIKELY(stream->taken > stream->announced) && stream->side.exchange != NULL) {
        client_stream_abort(stream, STREAM_MALFORMED); /* RFC 9113 8.1.1 */
        return;
    }
    if (stream->side.exchange != NULL) {
        client_stream_touch(stream);
        exchange_request_data(stream->side.exchange, bytes, len);
    } else if (stream->discarding && len != 0) {
        uint64_t latest_ms = stream->discard_until_ms - stream->client_ms;
        stream->progress_ms = MIN(worker_now(mux->worker), latest_ms);
    }
    if (!stream->held || stream->side.exchange == NULL) {
        pay_owed(stream);
    }
}

void client_stream_end(struct client_stream *stream, struct h2_block *trailers)
{
    struct exchange *exchange = stream->side.exchange;
    stream->request_done = true;
    client_stream_touch(stream);
    if (!stream->held) {
        pay_owed(stream);
    }
    if (exchange == NULL) {
        return;
    }
    if (UNLIKELY(stream->websocket != NULL)) {
        stream_websocket_client_finished(stream);
        return;
    }
    if (UNLIKELY(stream->announced != UINT64_MAX && stream->taken != stream->announced)) {
        /* curl ends an upload early when it sees an error status, and still wants the response. The
         * request stays incomplete, so its upstream connection is not reused. */
        if (!stream->declined) {
            client_stream_abort(stream, STREAM_MALFORMED);
        }
        return;
    }
    struct http_fields fields = HTTP_NO_FIELDS;
    if (trailers != NULL && (trailers->fault == H1_FAULT_HEAD_TOO_BIG ||
                             trailers->text.len > CLIENT_TRAILER_BYTES_MAX ||
                             h2_block_count(trailers) > TRAILERS_MAX)) {
        exchange_request_fault(exchange, REASON_HEADERS_TOO_BIG);
    } else if (trailers != NULL && h2_block_trailers(trailers, &fields) != H1_FAULT_NONE) {
        client_stream_abort(stream, STREAM_MALFORMED);
    } else {
        exchange_request_end(exchange, fields);
    }
}

static void side_hold(struct client_side *side, bool hold)
{
    struct client_stream *stream = of_side(side);
    stream->held = hold;
    if (!hold) {
        client_stream_touch(stream);
        pay_owed(stream);
    }
}

/* ---- responses ---- */

static void send_head(struct client_stream *stream, const struct h2_fields *fields, bool is_only)
{
    const struct client_mux_ops *ops = stream->mux->ops;
    if (UNLIKELY(fields->full)) {
        ops->reset(stream, STREAM_INTERNAL);
    } else {
        ops->send_head(stream, fields, is_only ? STREAM_HEAD_ONLY : STREAM_HEAD_WITH_BODY);
    }
    client_stream_touch(stream);
}

static void side_interim(struct client_side *side, const struct http_message *response)
{
    struct client_stream *stream = of_side(side);
    nghttp2_nv nv[MUX_FIELDS_MAX] UNINITIALIZED;
    struct h2_fields fields = {.at = nv, .size = ARRAY_LEN(nv)};
    h2_put_response(&fields, response->head, response->bytes, &(const struct h1_out){0});
    if (!fields.full) { /* the client does not depend on it */
        stream->mux->ops->send_head(stream, &fields, STREAM_HEAD_INTERIM);
    }
    client_stream_touch(stream);
}

static void side_head(struct client_side *side, const struct http_message *response)
{
    struct client_stream *stream = of_side(side);
    nghttp2_nv nv[MUX_FIELDS_MAX] UNINITIALIZED;
    struct h2_fields fields = {.at = nv, .size = ARRAY_LEN(nv)};
    struct h1_head *head = response->head;
    bool bare = http_message_is_complete(response);
    /* A gRPC client would report the Content-Length of the hop between nodes as metadata. */
    bool trailers_only = bare && side->exchange->grpc;
    head->length_announced = head->length_announced && !trailers_only;
    const struct h1_out how = {
        .framing = response->end_stream || trailers_only ? H1_BODY_NONE : head->framing,
        .content_length = head->content_length,
        .date = (head->present & H1_BIT(H1_DATE)) == 0 ? worker_date(stream->mux->worker) : NULL,
    };
    h2_put_response(&fields, response->head, response->bytes, &how);
    h2_put_fields(&fields, http_fields_of(response->added));
    /* In HTTP/2, trailers may follow a body of known length. */
    bool ends_at_length = head->framing == H1_BODY_LENGTH && response->version != HTTP_2;
    stream->left = ends_at_length ? head->content_length : UINT64_MAX;
    stream->declined = head->status >= 300;
    stream->is_duplex = stream->announced == UINT64_MAX && !bare && head->framing != H1_BODY_LENGTH;
    send_head(stream, &fields, bare);
    if (UNLIKELY(head->upgrade)) {
        stream_websocket_open(stream);
    }
}

static void side_data(struct client_side *side, const char *bytes, size_t len)
{
    struct client_stream *stream = of_side(side);
    stream->left -= len;
    /* A buffered response ends later, and its stream must not close before that. */
    stream->ended =
        stream->left == 0 && (side->exchange == NULL || side->exchange->response_buffer == NULL);
    stream->mux->ops->send_data(stream, bytes, len);
}

static void end_exchange(struct client_stream *stream)
{
    stream->ended = true;
    discharge(stream);
    if (UNLIKELY(!stream->request_done) && !stream->declined && stream->websocket == NULL &&
        stream->mux->ops->on_early_success != NULL) {
        stream->mux->ops->on_early_success(stream);
    }
}

static void side_end(struct client_side *side, struct http_fields trailers)
{
    struct client_stream *stream = of_side(side);
    end_exchange(stream);
    client_stream_touch(stream); /* after a long silence, an unsent end would look like a stall */
    stream->mux->ops->send_end(stream, trailers);
}

static void side_answer(struct client_side *side, const struct exchange_answer *answer)
{
    struct client_stream *stream = of_side(side);
    struct worker *worker = stream->mux->worker;
    const struct status_answer local = client_local_response(worker, answer, stream->is_head);
    struct buf *list = &worker->head_out;
    struct status_body body;
    nghttp2_nv nv[MUX_FIELDS_MAX] UNINITIALIZED;
    struct h2_fields fields = {.at = nv, .size = ARRAY_LEN(nv)};
    buf_reset(list);
    http_fields_add_number(list, ":status", (uint64_t)local.status);
    status_render(&local, list, &body);
    h2_put_fields(&fields, http_fields_of(list));
    stream->declined = local.status >= 300;
    if (answer->reason == REASON_WRONG_NODE && stream->mux->conn->acceptor->hop) {
        /* The relaying node may serve the route on a new connection. */
        stream->mux->ops->shut_down(stream->mux, false);
    }
    end_exchange(stream);
    stream->left = body.len;
    send_head(stream, &fields, body.len == 0);
    if (body.len != 0) {
        side_data(side, body.data, body.len);
    }
}

static void side_cut(struct client_side *side)
{
    struct client_stream *stream = of_side(side);
    discharge(stream);
    stream->mux->ops->reset(stream, stream->is_refused ? STREAM_REFUSED : STREAM_INTERNAL);
}

static void side_reconnect(struct client_side *side, bool refuses)
{
    struct client_stream *stream = of_side(side);
    stream->is_refused |= refuses;
    stream->mux->ops->shut_down(stream->mux, refuses);
}

static void side_finish(struct client_side *side)
{
    struct client_stream *stream = of_side(side);
    stream->ended = true;
    stream_websocket_endpoint_finished(stream);
    stream->mux->ops->send_end(stream, HTTP_NO_FIELDS);
}

static void side_local(const struct client_side *side, struct addr *ret_local)
{
    const struct client_mux *mux = of_side(side)->mux;
    mux->ops->local(mux, ret_local);
}

static bool side_peer(const struct client_side *side, struct addr *ret_peer)
{
    const struct client_mux *mux = of_side(side)->mux;
    return mux->ops->peer(mux, ret_peer);
}

static const struct client_tls *side_tls(const struct client_side *side)
{
    return of_side(side)->mux->conn->tls;
}

static struct sock *side_raw(UNUSED struct client_side *side)
{
    return NULL; /* everything is framed */
}

static const struct client_ops side_ops = {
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
    .check_upgrade = stream_websocket_check,
    .raw = side_raw,
    .reconnect = side_reconnect,
};
CHECK_OPS_BEFORE(side_ops, check_upgrade);

/* ---- back-pressure and time ---- */

void client_stream_report_backlog(struct client_stream *stream, size_t waiting)
{
    bool full = waiting > (stream->full ? MUX_LOW_BYTES : SOCK_FULL_BYTES);
    if (full != stream->full && stream->side.exchange != NULL) {
        stream->full = full;
        exchange_client_full(stream->side.exchange, full);
    }
}

void client_stream_timeout(struct client_stream *stream, bool is_blocked)
{
    struct exchange *exchange = stream->side.exchange;
    uint64_t upstream_ms = exchange != NULL ? exchange_tunnel_progress_ms(exchange) : 0;
    client_stream_touch(stream);
    if (stream->discarding) {
        stream->mux->ops->reset(stream, STREAM_NO_ERROR);
    } else if (upstream_ms != 0 && upstream_ms + stream->client_ms > stream->progress_ms) {
        stream->progress_ms = upstream_ms;
    } else if (stream->tunnel || is_blocked) {
        exchange_client_stalled(exchange);
        client_stream_abort(stream, STREAM_STALLED);
    } else if (exchange != NULL && !stream->request_done && !stream->held &&
               stream->websocket == NULL && !exchange_stream_allow_pause(exchange)) {
        exchange_request_fault(exchange, REASON_CLIENT_TIMEOUT);
    } /* else the stream waits for the endpoint, which has its own timeout */
}
