/*
 * Streams of HTTP/2: a request into an exchange, and its response into frames.
 */
#include "node/base/mem.h"
#include "node/proxy/client/h2_int.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/worker/proxy_int.h"

#include <utlist.h>

enum { FIELDS_MAX = WORKER_FIELDS_MAX + 256 }; /* of a response, with what policies add */

static struct h2_stream *of_side(struct client_side *side)
{
    return CONTAINER_OF(side, struct h2_stream, side);
}

static struct worker *worker_of(const struct h2_stream *stream)
{
    return h2_stream_worker(stream);
}

static nghttp2_session *session_of(const struct h2_stream *stream)
{
    return stream->client->h2->session;
}

static void touch(struct h2_stream *stream)
{
    stream->progress_ms = worker_now(worker_of(stream));
}

static const struct client_ops side_ops;

struct h2_stream *h2_stream_new(struct client *client, int32_t id)
{
    struct worker *worker = client->sock.worker;
    struct h2_stream *stream = pool_take(&worker->stream_pool);
    memset(stream, 0, sizeof(*stream));
    stream->side.ops = &side_ops;
    stream->client = client;
    stream->id = id;
    stream->heading = true;
    stream->start_ns = worker_turn_ns(worker);
    stream->client_ms = worker_defaults(worker)->timeouts.client_header_ms;
    touch(stream);
    DL_APPEND(client->h2->streams, stream);
    counter_add(&worker->stats.h2_streams, 1);
    h2_arm_stream(stream);
    return stream;
}

/* Reopens the stream's window for what was forwarded or discarded. */
static void pay_owed(struct h2_stream *stream)
{
    if (stream->owed != 0) { /* this fails for lack of memory only */
        (void)nghttp2_session_consume_stream(session_of(stream), stream->id, stream->owed);
        stream->owed = 0;
        h2_flush_soon(stream->client);
    }
}

/* Reserves a descriptor for the stream's upstream connection. One comes with the connection. */
static bool charge(struct h2_stream *stream)
{
    struct client *client = stream->client;
    struct worker *worker = worker_of(stream);
    if (client->h2->exchanges != 0 && !worker_has_spare_file(worker) &&
        !worker_shed(worker, OVERLOAD_DESCRIPTORS, &client->addr)) {
        return false;
    }
    stream->charged = true;
    worker->extra_files += client->h2->exchanges++ != 0;
    return true;
}

static void discharge(struct h2_stream *stream)
{
    if (stream->charged) {
        stream->charged = false;
        worker_of(stream)->extra_files -= --stream->client->h2->exchanges != 0;
    }
}

static void stream_free(struct h2_stream *stream)
{
    struct client *client = stream->client;
    struct worker *worker = worker_of(stream);
    if (stream->side.exchange != NULL) {
        exchange_client_gone(stream->side.exchange);
    }
    discharge(stream);
    if (stream->wide) {
        client->h2->wide_streams--;
    }
    if (UNLIKELY(stream->websocket != NULL)) {
        h2_websocket_free(stream);
    }
    DL_DELETE(client->h2->streams, stream);
    chunkq_clear(&worker->io.chunks, &stream->out);
    if (stream->trailers != NULL) {
        chunk_put(&worker->io.chunks, stream->trailers);
    }
    counter_add(&worker->stats.h2_streams, UINT64_MAX); /* one less */
    pool_put(&worker->stream_pool, stream);
    if (client->h2->streams == NULL) {
        h2_idle(client);
    }
}

void h2_stream_closed(struct h2_stream *stream)
{
    struct h2 *h2 = stream->client->h2;
    if (h2->pushing) {
        stream->closed = h2->has_closed = true;
        h2_flush_soon(stream->client);
    } else {
        stream_free(stream);
    }
}

void h2_release_closed(struct client *client)
{
    struct h2_stream *stream, *next;
    client->h2->has_closed = false;
    DL_FOREACH_SAFE (client->h2->streams, stream, next) {
        if (stream->closed) {
            stream_free(stream);
        }
    }
}

/* RFC 9113 8.1 allows an immediate reset, but curl then drops the response and reports an error. */
void h2_stream_discard(struct h2_stream *stream)
{
    stream->discarding = true;
    touch(stream);
    stream->discard_until_ms =
        stream->progress_ms + MIN(stream->client_ms, (uint32_t)CLIENT_DISCARD_TOTAL_MS);
    stream->client_ms = MIN(stream->client_ms, (uint32_t)CLIENT_DISCARD_IDLE_MS);
    h2_arm_stream(stream);
    pay_owed(stream);
}

static void reset(struct h2_stream *stream, uint32_t error)
{
    if (!stream->closed && !stream->aborted) { /* this fails for lack of memory only */
        stream->aborted = true;
        (void)nghttp2_submit_rst_stream(session_of(stream), NGHTTP2_FLAG_NONE, stream->id, error);
        h2_flush_soon(stream->client);
    }
}

void h2_stream_abort(struct h2_stream *stream, uint32_t error)
{
    if (stream->side.exchange != NULL) {
        exchange_client_gone(stream->side.exchange);
    }
    reset(stream, error);
}

/* ---- requests ---- */

/* As client.c does with a head that could not be read, but the connection stays. */
static void refuse(struct h2_stream *stream, enum reason reason, enum h1_fault fault)
{
    const struct client *client = stream->client;
    struct h1_salvage salvage;
    h2_block_salvage(&client->h2->head, &salvage);
    exchange_refused(worker_of(stream), &(const struct exchange_refusal){
                                            .client = &client->addr,
                                            .listener = client->acceptor->text,
                                            .start_ns = stream->start_ns,
                                            .reason = reason,
                                            .tls = client->tls,
                                            .h2 = true,
                                            .salvage = &salvage,
                                            .head = client->h2->head.text.data,
                                            .head_len = client->h2->head.text.len,
                                            .head_size = client->h2->head_size,
                                            .fault = fault,
                                        });
    if (client->h2->head.malformed) {
        reset(stream, NGHTTP2_PROTOCOL_ERROR);
    } else {
        const struct exchange_answer answer =
            filters_on_unreadable(worker_of(stream), &stream->side, &client->addr, reason);
        side_ops.answer(&stream->side, &answer);
    }
}

void h2_stream_request(struct h2_stream *stream, bool body)
{
    struct client *client = stream->client;
    struct worker *worker = worker_of(stream);
    const struct proxy_defaults *defaults = worker_defaults(worker);
    struct h1_head *head = &worker->request;
    stream->heading = false;
    stream->request_done = !body;
    stream->client_ms = defaults->timeouts.client_ms;
    touch(stream);
    client->start_ns = stream->start_ns;
    const struct h1_limits limits = {
        .head_bytes = defaults->header_bytes_max,
        .field_count = defaults->header_count_max,
        .target_bytes = defaults->uri_bytes_max,
    };
    if (UNLIKELY(h2_block_is_websocket(&client->h2->head)) && !h2_websocket_begin(stream)) {
        refuse(stream, REASON_NOT_IMPLEMENTED, H1_FAULT_NONE);
        return;
    }
    struct http_message message;
    enum h1_fault fault = h2_block_request(&client->h2->head, &limits, !body, head, &message);
    if (fault != H1_FAULT_NONE) {
        refuse(stream, client_fault_reason(fault), fault);
        return;
    }
    stream->announced =
        head->length_announced && !head->upgrade ? head->content_length : UINT64_MAX;
    if (UNLIKELY(head->upgrade)) {
        h2_websocket_drop_client_key(&message);
    }
    stream->is_head = head->method_id == H1_HEAD;
    if (!charge(stream)) {
        refuse(stream, REASON_OVERLOAD, H1_FAULT_NONE);
        return;
    }
    const struct exchange_request request = {
        .message = message,
        .peer = &client->peer,
        .client = &client->addr,
        .start_ns = stream->start_ns,
        .routed_ns = worker_turn_ns(worker),
        .tls = client->tls,
        .listener = client->acceptor->text,
        .table = client->acceptor->table,
        .arrival = client->over ? ARRIVED_OVER : ARRIVED_DIRECTLY,
        .bindings = &client->bindings,
    };
    exchange_start(worker, &stream->side, &request);
    if (stream->side.exchange != NULL) {
        stream->client_ms = stream->side.exchange->timeouts.client_ms;
        h2_arm_stream(stream);
        if (!body || stream->websocket != NULL) {
            exchange_request_end(stream->side.exchange, HTTP_NO_FIELDS);
        }
    }
    if (worker->parting) {
        h2_part(client);
    }
}

void h2_stream_data(struct h2_stream *stream, const char *bytes, size_t len)
{
    struct h2 *h2 = stream->client->h2;
    if (UNLIKELY(stream->websocket != NULL) && !stream->tunnel && stream->side.exchange != NULL) {
        h2_websocket_buffer(stream, bytes, len);
        return;
    }
    stream->owed += len;
    stream->taken += len;
    if (UNLIKELY(stream->taken > stream->announced) && stream->side.exchange != NULL) {
        h2_stream_abort(stream, NGHTTP2_PROTOCOL_ERROR); /* RFC 9113 8.1.1 */
        return;
    }
    if (stream->side.exchange != NULL) {
        touch(stream);
        exchange_request_data(stream->side.exchange, bytes, len);
    } else if (stream->discarding && len != 0) {
        uint64_t latest_ms = stream->discard_until_ms - stream->client_ms;
        stream->progress_ms = MIN(worker_now(worker_of(stream)), latest_ms);
    }
    if (stream->held && stream->side.exchange != NULL) {
        return;
    }
    if (stream->taken >= H2_STREAM_WINDOW && !stream->wide && !stream->ended &&
        h2->wide_streams < H2_WIDE_STREAMS_MAX) {
        stream->wide = true; /* over a long way a window is slow */
        h2->wide_streams++;
        (void)nghttp2_session_set_local_window_size(session_of(stream), NGHTTP2_FLAG_NONE,
                                                    stream->id, H2_WIDE_WINDOW);
    }
    pay_owed(stream);
}

void h2_stream_end(struct h2_stream *stream, bool has_trailers)
{
    struct exchange *exchange = stream->side.exchange;
    stream->request_done = true;
    touch(stream);
    if (exchange == NULL) {
        /* If its own END_STREAM closes the stream, curl 7.88 waits for more input before it
         * completes a response without Content-Length. */
        if (stream->discarding && stream->declined) {
            (void)nghttp2_submit_ping(session_of(stream), NGHTTP2_FLAG_NONE, NULL);
        }
        return;
    }
    if (UNLIKELY(stream->websocket != NULL)) {
        h2_websocket_client_finished(stream);
        return;
    }
    if (UNLIKELY(stream->announced != UINT64_MAX && stream->taken != stream->announced)) {
        /* curl ends an upload early when it sees an error status, and still wants the response. The
         * request stays incomplete, so its upstream connection is not reused. */
        if (!stream->declined) {
            h2_stream_abort(stream, NGHTTP2_PROTOCOL_ERROR);
        }
        return;
    }
    struct h2_block *block = &stream->client->h2->head;
    struct http_fields trailers = HTTP_NO_FIELDS;
    if (has_trailers &&
        (block->fault == H1_FAULT_HEAD_TOO_BIG || block->text.len > CLIENT_TRAILER_BYTES_MAX ||
         h2_block_count(block) > H2_TRAILERS_MAX)) {
        exchange_request_fault(exchange, REASON_HEADERS_TOO_BIG);
    } else if (has_trailers && h2_block_trailers(block, &trailers) != H1_FAULT_NONE) {
        h2_stream_abort(stream, NGHTTP2_PROTOCOL_ERROR);
    } else {
        exchange_request_end(exchange, trailers);
    }
}

static void side_hold(struct client_side *side, bool hold)
{
    struct h2_stream *stream = of_side(side);
    stream->held = hold;
    if (!hold) {
        touch(stream);
        pay_owed(stream);
    }
}

/* ---- responses ---- */

/* The next bytes of the body, at most len; returns how many. */
static size_t take_out(struct h2_stream *stream, uint8_t *room, size_t len)
{
    struct chunk_pool *chunks = &worker_of(stream)->io.chunks;
    size_t taken = 0, n;
    for (; taken < len && stream->out.len != 0; taken += n) {
        const struct chunk *head = stream->out.head;
        n = MIN(len - taken, (size_t)(head->end - head->start));
        memcpy(room + taken, head->bytes + head->start, n);
        chunkq_drop(chunks, &stream->out, n);
    }
    n = MIN(len - taken, stream->lent_len);
    if (n != 0) {
        memcpy(room + taken, stream->lent, n);
        stream->lent += n;
        stream->lent_len -= n;
    }
    return taken + n;
}

static void put_trailers(struct h2_stream *stream)
{
    nghttp2_nv nv[FIELDS_MAX];
    struct h2_fields fields = {.at = nv, .size = ARRAY_LEN(nv)};
    h2_put_fields(&fields, (struct http_fields){stream->trailers->bytes, stream->trailers->end});
    if (fields.full || nghttp2_submit_trailer(session_of(stream), stream->id, nv, fields.count)) {
        reset(stream, NGHTTP2_INTERNAL_ERROR);
    }
}

static ssize_t on_read(nghttp2_session *session, int32_t id, uint8_t *room, size_t len,
                       uint32_t *flags, nghttp2_data_source *source, void *arg)
{
    struct h2_stream *stream = source->ptr;
    struct h2 *h2 = stream->client->h2;
    (void)session;
    (void)id;
    (void)arg;
    size_t n = take_out(stream, room, MIN(len, (size_t)H2_FRAME_BYTES));
    h2->stirred = h2->stirred || (stream->full && stream->out.len <= H2_LOW_BYTES);
    if (stream->out.len + stream->lent_len == 0 && stream->ended) {
        stream->sealed = true;
        *flags |= NGHTTP2_DATA_FLAG_EOF;
        if (stream->trailers != NULL) {
            *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
            put_trailers(stream);
        }
    } else if (n == 0) {
        stream->waits = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    touch(stream);
    h2->moved_ms = stream->progress_ms;
    return (ssize_t)n;
}

/* There is more of it, or its end. */
static void wake(struct h2_stream *stream)
{
    if (stream->waits) {
        stream->waits = false;
        (void)nghttp2_session_resume_data(session_of(stream), stream->id); /* it waits */
    }
    h2_flush_soon(stream->client);
}

static void submit(struct h2_stream *stream, const struct h2_fields *fields, bool bare)
{
    const nghttp2_data_provider body = {.source = {.ptr = stream}, .read_callback = on_read};
    stream->sealed = bare;
    if (stream->closed) {
        return;
    }
    if (fields->full || nghttp2_submit_response(session_of(stream), stream->id, fields->at,
                                                fields->count, bare ? NULL : &body) != 0) {
        reset(stream, NGHTTP2_INTERNAL_ERROR);
    }
    h2_flush_soon(stream->client);
}

static void side_interim(struct client_side *side, const struct http_message *response)
{
    struct h2_stream *stream = of_side(side);
    nghttp2_nv nv[FIELDS_MAX];
    struct h2_fields fields = {.at = nv, .size = ARRAY_LEN(nv)};
    h2_put_response(&fields, response->head, response->bytes, &(const struct h1_out){0});
    if (!fields.full) { /* one that is lost is no loss */
        (void)nghttp2_submit_headers(session_of(stream), NGHTTP2_FLAG_NONE, stream->id, NULL, nv,
                                     fields.count, NULL);
        h2_flush_soon(stream->client);
    }
    touch(stream);
}

static void side_head(struct client_side *side, const struct http_message *response)
{
    struct h2_stream *stream = of_side(side);
    nghttp2_nv nv[FIELDS_MAX];
    struct h2_fields fields = {.at = nv, .size = ARRAY_LEN(nv)};
    struct h1_head *head = response->head;
    bool bare = http_message_is_complete(response);
    /* A gRPC client would report the Content-Length of the hop between nodes as metadata. */
    bool trailers_only = bare && side->exchange->grpc;
    head->length_announced = head->length_announced && !trailers_only;
    const struct h1_out how = {
        .framing = response->end_stream || trailers_only ? H1_BODY_NONE : head->framing,
        .content_length = head->content_length,
        .date = (head->present & H1_BIT(H1_DATE)) == 0 ? worker_date(worker_of(stream)) : NULL,
    };
    h2_put_response(&fields, response->head, response->bytes, &how);
    h2_put_fields(&fields, http_fields_of(response->added));
    /* In HTTP/2, trailers may follow a body of known length. */
    bool ends_at_length = head->framing == H1_BODY_LENGTH && response->version != HTTP_2;
    stream->left = ends_at_length ? head->content_length : UINT64_MAX;
    stream->declined = head->status >= 300;
    submit(stream, &fields, bare);
    touch(stream);
    if (UNLIKELY(head->upgrade)) {
        h2_websocket_open(stream);
    }
}

/* A large piece goes on at once and from where it lies, as it does on a socket; the last one with
 * the end, which is known when it had a length. */
static void side_data(struct client_side *side, const char *bytes, size_t len)
{
    struct h2_stream *stream = of_side(side);
    struct h2 *h2 = stream->client->h2;
    if (stream->out.len == 0) {
        touch(stream);
    }
    stream->left -= len;
    stream->ended = stream->left == 0;
    stream->lent = bytes;
    stream->lent_len = len;
    wake(stream);
    if (len >= SOCK_DIRECT_BYTES) {
        h2_push(stream->client);
    }
    if (stream->lent_len != 0) {
        chunkq_put(&worker_of(stream)->io.chunks, &stream->out, stream->lent, stream->lent_len);
        stream->lent_len = 0;
    }
    h2->stirred = h2->stirred || (!stream->full && stream->out.len > SOCK_FULL_BYTES);
}

/* After a complete successful response, curl 7.88 goes on sending but reads no more frames. It
 * would hang unless it gets the window for the rest, which is discarded, before that response ends.
 * Only the windows of the streams bound memory, so that of the connection may stay open. */
static void open_windows(struct h2_stream *stream)
{
    enum { WINDOW = 1 << 30 };
    (void)nghttp2_session_set_local_window_size(session_of(stream), NGHTTP2_FLAG_NONE, 0, WINDOW);
    (void)nghttp2_session_set_local_window_size(session_of(stream), NGHTTP2_FLAG_NONE, stream->id,
                                                WINDOW);
}

static void side_end(struct client_side *side, struct http_fields trailers)
{
    struct h2_stream *stream = of_side(side);
    stream->ended = true;
    discharge(stream);
    if (UNLIKELY(!stream->request_done) && !stream->declined && stream->websocket == NULL) {
        open_windows(stream);
    }
    if (trailers.len != 0 && !stream->sealed) {
        stream->trailers = chunk_take(&worker_of(stream)->io.chunks, trailers.len);
        memcpy(stream->trailers->bytes, trailers.data, trailers.len);
        stream->trailers->end = (uint32_t)trailers.len;
    }
    wake(stream);
}

static void side_answer(struct client_side *side, const struct exchange_answer *answer)
{
    struct h2_stream *stream = of_side(side);
    struct worker *worker = worker_of(stream);
    const struct status_answer local = client_local_response(worker, answer, stream->is_head);
    struct buf *list = &worker->head_out;
    struct status_body body;
    nghttp2_nv nv[FIELDS_MAX];
    struct h2_fields fields = {.at = nv, .size = ARRAY_LEN(nv)};
    discharge(stream);
    buf_reset(list);
    http_fields_add_number(list, ":status", (uint64_t)local.status);
    status_render(&local, list, &body);
    h2_put_fields(&fields, http_fields_of(list));
    stream->ended = true;
    if (UNLIKELY(!stream->request_done) && local.status < 300 && stream->websocket == NULL) {
        open_windows(stream);
    }
    chunkq_put(&worker->io.chunks, &stream->out, body.data, body.len);
    submit(stream, &fields, stream->out.len == 0);
    touch(stream);
}

static void side_cut(struct client_side *side)
{
    struct h2_stream *stream = of_side(side);
    discharge(stream);
    h2_push(stream->client); /* what is there of it */
    reset(stream, NGHTTP2_INTERNAL_ERROR);
}

static void side_finish(struct client_side *side)
{
    struct h2_stream *stream = of_side(side);
    stream->ended = true;
    h2_websocket_endpoint_finished(stream);
    wake(stream);
}

static void side_local(const struct client_side *side, struct addr *ret_local)
{
    client_local(CONTAINER_OF(unconst(side), struct h2_stream, side)->client, ret_local);
}

static bool side_peer(const struct client_side *side, struct addr *ret_peer)
{
    return io_peer_addr(CONTAINER_OF(unconst(side), struct h2_stream, side)->client->sock.fd,
                        ret_peer);
}

static const struct client_tls *side_tls(const struct client_side *side)
{
    return CONTAINER_OF(unconst(side), struct h2_stream, side)->client->tls;
}

static struct sock *side_raw(struct client_side *side)
{
    (void)side; /* all is in frames */
    return NULL;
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
    .check_upgrade = h2_websocket_check,
    .raw = side_raw,
};

/* ---- fullness and time ---- */

void h2_tell_room(struct client *client)
{
    struct h2_stream *stream;
    struct h2_stream *next;
    DL_FOREACH_SAFE (client->h2->streams, stream, next) {
        bool full = stream->out.len > (stream->full ? H2_LOW_BYTES : SOCK_FULL_BYTES);
        if (full != stream->full && stream->side.exchange != NULL) {
            stream->full = full;
            exchange_client_full(stream->side.exchange, full);
        }
    }
}

void h2_stream_late(struct h2_stream *stream, bool stuck)
{
    nghttp2_session *session = session_of(stream);
    struct exchange *exchange = stream->side.exchange;
    bool has_more = stream->out.len != 0 || (stream->ended && !stream->sealed);
    touch(stream);
    if (stream->heading) {
        (void)nghttp2_session_terminate_session(session, NGHTTP2_ENHANCE_YOUR_CALM);
    } else if (stream->discarding) {
        reset(stream, NGHTTP2_NO_ERROR);
    } else if (stream->tunnel ||
               (has_more && (stuck || nghttp2_session_get_stream_remote_window_size(
                                          session, stream->id) <= 0))) {
        h2_stream_abort(stream, NGHTTP2_CANCEL);
    } else if (exchange != NULL && !stream->request_done && !stream->held &&
               stream->websocket == NULL) {
        exchange_request_fault(exchange, REASON_CLIENT_TIMEOUT);
    } /* else it is the endpoint's turn, whose side has a limit of its own */
}
