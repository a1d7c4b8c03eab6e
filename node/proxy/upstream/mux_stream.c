/*
 * One request and its response on an HTTP/2 connection to an endpoint; see mux.h.
 */
#include "node/base/ascii.h"
#include "node/base/mem.h"
#include "node/base/uninitialized.h"
#include "node/proxy/base/ops_check.h"
#include "node/proxy/exchange/exchange_grpc.h"
#include "node/proxy/exchange/exchange_stream.h"
#include "node/proxy/exchange/request_buffer.h"
#include "node/proxy/exchange/response_tail.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/upstream/mux.h"
#include "node/proxy/upstream/race.h"

#include <stdio.h>
#include <utlist.h>

enum {
    BODY_PAUSE_BYTES = 32768,
    BODY_RESUME_BYTES = 16384,
    PROBE_WAIT_MS = 250,
    CONTINUE_WAIT_MS = 100,
    DATA_FRAME_BYTES = 16384 - 9,         /* with its header, one TLS record */
    FIELDS_MAX = WORKER_FIELDS_MAX + 256, /* with those that filters add */
    FIELD_OVERHEAD_BYTES = 32,            /* RFC 9113 6.5.2 */
    UNREAD_BYTES_MAX = 131072, /* of an aborted request, on a connection that stays in use */
};

static struct mux_stream *of_side(const struct upstream_side *side)
{
    return CONTAINER_OF(unconst(side), struct mux_stream, side);
}

void mux_stream_schedule(struct mux_stream *stream)
{
    if (!stream->is_due) {
        stream->is_due = true;
        DL_APPEND2(stream->mux->due, stream, due_prev, due_next);
        mux_flush_soon(stream->mux);
    }
}

static void unschedule(struct mux_stream *stream)
{
    if (stream->is_due) {
        stream->is_due = false;
        DL_DELETE2(stream->mux->due, stream, due_prev, due_next);
    }
}

/* The handlers of cancelled streams may go on running and count against the endpoint's limit for
 * the connection, and an aborted upload may still fill the socket. */
static void cancel(const struct mux_stream *stream)
{
    struct mux *mux = stream->mux;
    (void)nghttp2_submit_rst_stream(mux->session, NGHTTP2_FLAG_NONE, stream->id, NGHTTP2_CANCEL);
    if (!stream->head_done &&
        (++mux->cancelled >= MUX_STREAMS_MAX || stream->sent > UNREAD_BYTES_MAX)) {
        mux_retire(mux);
    }
}

/* Resets the stream unless it is complete in both directions. */
static void stream_free(struct upstream_side *side)
{
    struct mux_stream *stream = of_side(side);
    struct mux *mux = stream->mux;
    struct worker *worker = mux_worker(mux);
    if (stream->id == 0) {
        chunk_put(&worker->io.chunks, stream->head);
    } else {
        mux->open_count--;
        (void)nghttp2_session_set_stream_user_data(mux->session, stream->id, NULL);
        bool complete =
            stream->ended && nghttp2_session_get_stream_local_close(mux->session, stream->id) == 1;
        if (!stream->closed && !complete) {
            cancel(stream);
        }
    }
    unschedule(stream);
    wheel_clear(&worker->io.wheel, &stream->timer.entry);
    wheel_clear(&worker->io.wheel, &stream->continue_timer.entry);
    chunkq_clear(&worker->io.chunks, &stream->body);
    buf_deinit(&stream->trailers);
    receive_window_release(&stream->window, &mux->windows);
    mux_detach(stream);
    mem_free(stream);
}

void mux_stream_lose(struct mux_stream *stream, enum lost lost, int error, const char *cause)
{
    struct exchange *exchange = stream->side.exchange;
    if (cause != NULL) {
        access_note(exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
    }
    exchange_upstream_lost(exchange, lost, error, stream->any_byte);
    stream_free(&stream->side);
}

static void lose_response(struct mux_stream *stream, enum lost lost, const char *why)
{
    char cause[ACCESS_CAUSE_MAX];
    (void)snprintf(cause, sizeof(cause), "response: %s%s", stream->reset ? "RST_STREAM " : "", why);
    mux_stream_lose(stream, lost, 0, cause);
}

/* ---- timeouts ---- */

static void set_timeout(struct mux_stream *stream, uint64_t delay_ms)
{
    struct worker *worker = mux_worker(stream->mux);
    bool uploading = stream->mux->ready && !stream->request_done;
    if (!stream->head_done && !uploading && stream->attempt_until_ms > worker_now(worker)) {
        delay_ms = MIN(delay_ms, stream->attempt_until_ms - worker_now(worker));
    }
    worker_deadline(worker, &stream->timer.entry, delay_ms);
}

static void note_progress(struct mux_stream *stream)
{
    if (stream->mux->ready) {
        set_timeout(stream, stream->side.exchange->timeouts.server_ms);
    }
}

/* Restarts the timeout from the last acknowledgement of the request body. Once the body is
 * delivered, acknowledgements on a shared connection are those of other streams. */
static bool extend_for_upload(struct mux_stream *stream)
{
    struct mux *mux = stream->mux;
    uint64_t now_ms = worker_now(mux_worker(mux));
    bool is_attempt_over = stream->attempt_until_ms != 0 && stream->attempt_until_ms <= now_ms &&
                           stream->request_done && !stream->head_done;
    if (stream->upload_end == 0 || is_attempt_over) {
        return false;
    }
    const struct delivery delivery = sock_delivery(&mux->up->sock);
    bool is_pending = delivery.undelivered != 0 && delivery.delivered < stream->upload_end;
    mux->delivery_ms = MAX(mux->delivery_ms, delivery.progress_ms);
    stream->upload_end = is_pending ? stream->upload_end : 0;
    uint64_t due_ms = mux->delivery_ms + stream->side.exchange->timeouts.server_ms;
    if (due_ms <= now_ms || (!is_pending && mux->stream_count > 1)) {
        return false;
    }
    set_timeout(stream, due_ms - now_ms);
    return true;
}

static void on_timeout(struct wheel_timer *timer)
{
    struct mux_stream *stream = CONTAINER_OF(timer, struct mux_stream, timer);
    struct mux *mux = stream->mux;
    if (!mux->ready) {
        if (mux->up->sock.connecting && mux->stream_count == 1) {
            upstream_note_late(mux->up, stream->side.exchange);
        }
        mux_retire(mux);
        mux_stream_lose(stream, LOST_CONNECT_TIMEOUT, 0, NULL);
    } else if (stream->held ||
               (!stream->request_done && !stream->head_done && stream->body.len == 0)) {
        note_progress(stream); /* the client is the slow side, and has its own timeout */
    } else if (!extend_for_upload(stream)) {
        if (mux->unanswered_ms != 0 || sock_waiting(&mux->up->sock) != 0 ||
            nghttp2_session_get_remote_window_size(mux->session) <= 0) {
            mux_retire(mux);
        }
        mux_stream_lose(stream, LOST_TIMEOUT, 0, NULL);
    }
}

static void on_continue_timeout(struct wheel_timer *timer)
{
    struct mux_stream *stream = CONTAINER_OF(timer, struct mux_stream, continue_timer);
    struct exchange *exchange = stream->side.exchange;
    if (stream->id == 0) { /* the probe has at least caused no reset */
        stream->mux->input_ms = worker_now(exchange->worker);
        mux_stream_schedule(stream);
    } else if (!stream->continued && !stream->head_done && !stream->request_done &&
               exchange->bytes_in == 0) {
        stream->continued = true;
        request_send_continue(exchange);
    }
}

/* nginx ignores the expectation in HTTP/2. Other endpoints get a moment to refuse the body. */
static void watch_expectation(struct mux_stream *stream, const struct h2_fields *fields)
{
    for (size_t i = 0; i < fields->count && !stream->request_done; i++) {
        const nghttp2_nv *field = &fields->at[i];
        if (ascii_equals_nocase((const char *)field->name, field->namelen, "expect")) {
            worker_deadline(mux_worker(stream->mux), &stream->continue_timer.entry,
                            CONTINUE_WAIT_MS);
        }
    }
}

void mux_stream_connected(struct mux_stream *stream)
{
    struct exchange *exchange = stream->side.exchange;
    exchange_note_connected(exchange);
    if (stream == stream->mux->streams) {
        endpoint_connect_took(exchange->endpoint,
                              (exchange->connected_ns - exchange->sent_ns) / 1000);
    }
    race_forget(exchange);
    note_progress(stream);
    mux_stream_schedule(stream);
}

/* ---- the request ---- */

static bool submit_trailers(struct mux_stream *stream)
{
    nghttp2_nv nv[FIELDS_MAX] UNINITIALIZED;
    struct h2_fields fields = {.at = nv, .size = ARRAY_LEN(nv)};
    h2_put_fields(&fields, http_fields_of(&stream->trailers));
    return !fields.full &&
           nghttp2_submit_trailer(stream->mux->session, stream->id, nv, fields.count) == 0;
}

static ssize_t read_body(nghttp2_session *session, int32_t id, uint8_t *room, size_t size,
                         uint32_t *flags, nghttp2_data_source *source, void *arg)
{
    struct mux *mux = arg;
    struct mux_stream *stream = mux_find(mux, id);
    (void)session, (void)source;
    if (stream == NULL) {
        return NGHTTP2_ERR_DEFERRED; /* its RST_STREAM is queued */
    }
    size_t len = MIN(size, stream->body.len);
    len = MIN(len, (size_t)DATA_FRAME_BYTES);
    for (size_t done = 0; done < len;) {
        const struct chunk *chunk = stream->body.head;
        size_t part = MIN(len - done, (size_t)(chunk->end - chunk->start));
        memcpy(room + done, chunk->bytes + chunk->start, part);
        chunkq_drop(&mux_worker(mux)->io.chunks, &stream->body, part);
        done += part;
    }
    if (stream->body.len == 0 && stream->request_done) {
        *flags |= NGHTTP2_DATA_FLAG_EOF;
        if (stream->trailers.len != 0) {
            *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
            if (!submit_trailers(stream)) {
                return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
            }
        }
    } else if (len == 0) {
        stream->deferred = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    uint32_t fulfilled = (uint32_t)MIN(len, (size_t)stream->promised);
    stream->promised -= fulfilled;
    mux->promised -= fulfilled;
    stream->sent += len;
    if (stream->sent > DELIVERY_SMALL_BYTES) {
        stream->upload_end = mux->up->sock.sent + sock_waiting(&mux->up->sock) + len;
    }
    mux->overhead = 0;
    note_progress(stream);
    if (stream->full && stream->body.len <= BODY_RESUME_BYTES) {
        mux_stream_schedule(stream);
    }
    return (ssize_t)len;
}

/* Some endpoints close the whole connection when one request exceeds their announced limit. */
static bool fits_endpoint(const struct mux *mux, const struct h2_fields *fields)
{
    size_t size = 0;
    for (size_t i = 0; i < fields->count; i++) {
        size += fields->at[i].namelen + fields->at[i].valuelen + FIELD_OVERHEAD_BYTES;
    }
    return !fields->full && size <= nghttp2_session_get_remote_settings(
                                        mux->session, NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE);
}

static void lose_unprocessed(struct mux_stream *stream)
{
    bool displaced = stream->mux->rotated;
    mux_retire(stream->mux);
    mux_stream_lose(stream, displaced ? LOST_DISPLACED : LOST_REFUSED, 0,
                    "the endpoint refused the HTTP/2 stream");
}

static void submit(struct mux_stream *stream)
{
    struct mux *mux = stream->mux;
    if (mux->streams_max == 0 || nghttp2_session_check_request_allowed(mux->session) == 0) {
        lose_unprocessed(stream);
        return;
    }
    if (mux->open_count >= mux->streams_max) {
        mux_stream_lose(stream, LOST_DISPLACED, 0, NULL);
        return;
    }
    nghttp2_nv nv[FIELDS_MAX] UNINITIALIZED;
    const char *scheme = mux->up->tls != NULL ? "https" : "http";
    nv[0] = (nghttp2_nv){unconst(":scheme"), unconst(scheme), strlen(":scheme"), strlen(scheme), 0};
    struct h2_fields fields = {.at = nv, .size = ARRAY_LEN(nv), .count = 1};
    h2_put_fields(&fields, (struct http_fields){stream->head->bytes, stream->head->end});
    if (!fits_endpoint(mux, &fields)) {
        exchange_answer(stream->side.exchange, REASON_HEADERS_TOO_BIG);
        return;
    }
    const nghttp2_data_provider body = {.read_callback = read_body};
    bool empty = stream->request_done && stream->body.len == 0 && stream->trailers.len == 0;
    int32_t id =
        nghttp2_submit_request(mux->session, NULL, nv, fields.count, empty ? NULL : &body, stream);
    if (id < 0) {
        lose_unprocessed(stream);
        return;
    }
    stream->id = id;
    stream->wire_start = mux->up->sock.sent;
    mux->open_count++;
    watch_expectation(stream, &fields);
    chunk_put(&mux_worker(mux)->io.chunks, stream->head);
    stream->head = NULL;
}

/* Schedules the request, or waits for its connection. */
static void start(struct mux_stream *stream)
{
    if (stream->mux->ready) {
        note_progress(stream);
        mux_stream_schedule(stream);
    } else {
        set_timeout(stream, stream->side.exchange->timeouts.connect_ms);
    }
}

static void place(struct mux_stream *stream)
{
    const struct mux *before = stream->mux;
    int error = mux_place(stream);
    if (error != 0) {
        mux_stream_lose(stream, attempt_classify(error), error, NULL);
    } else if (stream->mux == before) {
        submit(stream);
    } else {
        start(stream);
    }
}

static void report_closed(struct mux_stream *stream)
{
    if (stream->error == NGHTTP2_REFUSED_STREAM && !stream->any_byte) {
        lose_unprocessed(stream);
    } else if (stream->reset) {
        exchange_grpc_reset(stream->side.exchange, stream->error);
        lose_response(stream, LOST_RESET, nghttp2_http2_strerror(stream->error));
    } else {
        lose_response(stream, LOST_GARBLED, nghttp2_http2_strerror(stream->error));
    }
}

/* A request that cannot be repeated first tests a connection that has been silent. An empty
 * SETTINGS frame does that, because gRPC servers disconnect clients that send PING often. */
static bool awaits_probe(struct mux_stream *stream)
{
    struct mux *mux = stream->mux;
    uint64_t now_ms = worker_now(mux_worker(mux));
    wheel_relax(&stream->continue_timer.entry);
    if (stream->side.exchange->idempotent || mux->open_count != 0 ||
        now_ms - mux->input_ms <= UPSTREAM_TRUSTED_MS) {
        return false;
    }
    if (!mux->probing) {
        mux->probing = nghttp2_submit_settings(mux->session, NGHTTP2_FLAG_NONE, NULL, 0) == 0;
    }
    worker_deadline(mux_worker(mux), &stream->continue_timer.entry, PROBE_WAIT_MS);
    return true;
}

void mux_stream_run(struct mux_stream *stream)
{
    unschedule(stream);
    if (stream->closed) {
        report_closed(stream);
    } else if (stream->id == 0) {
        if (!awaits_probe(stream)) {
            place(stream);
        }
    } else if (stream->full && stream->body.len <= BODY_RESUME_BYTES) {
        stream->full = false;
        exchange_upstream_full(stream->side.exchange, false);
    }
}

static void side_request(struct upstream_side *side)
{
    struct mux_stream *stream = of_side(side);
    const struct exchange *exchange = side->exchange;
    stream->head = chunk_share(exchange->head);
    if (exchange->per_try_ms != 0) {
        stream->attempt_until_ms = worker_now(exchange->worker) + exchange->per_try_ms;
    }
    start(stream);
}

static void resume_body(struct mux_stream *stream)
{
    if (stream->deferred) {
        stream->deferred = false;
        note_progress(stream);
        (void)nghttp2_session_resume_data(stream->mux->session, stream->id); /* unless closed */
        mux_flush_soon(stream->mux);
    }
}

static void side_data(struct upstream_side *side, const char *bytes, size_t len)
{
    struct mux_stream *stream = of_side(side);
    chunkq_put(&mux_worker(stream->mux)->io.chunks, &stream->body, bytes, len);
    resume_body(stream);
    if (!stream->full && stream->body.len > BODY_PAUSE_BYTES) {
        stream->full = true;
        exchange_upstream_full(side->exchange, true);
    }
}

static void side_end(struct upstream_side *side, struct http_fields trailers)
{
    struct mux_stream *stream = of_side(side);
    stream->request_done = true;
    if (trailers.len != 0) {
        buf_init(&stream->trailers, trailers.len);
        (void)buf_put(&stream->trailers, trailers.data, trailers.len);
    }
    if (stream->attempt_until_ms != 0) {
        note_progress(stream);
    }
    resume_body(stream);
}

/* ---- the response ---- */

static void reopen_window(struct mux_stream *stream)
{
    struct mux *mux = stream->mux;
    if (stream->held || stream->uncredited == 0) {
        return;
    }
    int32_t credit = nghttp2_session_get_stream_local_window_size(mux->session, stream->id);
    size_t added = credit < 0
                       ? 0 /* the stream is closed */
                       : receive_window_refill(&stream->window, &mux->windows, stream->uncredited,
                                               (size_t)credit, worker_turn_ns(mux_worker(mux)));
    stream->uncredited = 0;
    if (added != 0) { /* this fails only without memory */
        (void)nghttp2_submit_window_update(mux->session, NGHTTP2_FLAG_NONE, stream->id,
                                           (int32_t)added);
        mux_flush_soon(mux);
    }
}

static void side_hold(struct upstream_side *side, bool hold)
{
    struct mux_stream *stream = of_side(side);
    stream->held = hold;
    note_progress(stream);
    reopen_window(stream);
}

void mux_stream_data(struct mux_stream *stream, const char *bytes, size_t len)
{
    if (!stream->head_done || (stream->has_length && len > stream->left)) {
        lose_response(stream, LOST_GARBLED, "DATA outside the body");
        return;
    }
    stream->uncredited += len;
    note_progress(stream);
    reopen_window(stream);
    stream->left -= stream->has_length ? len : 0;
    if (stream->has_length && stream->left == 0) {
        /* With this byte the client would consider the response complete and miss its trailers. */
        stream->last_byte = bytes[--len];
        stream->has_last_byte = true;
    }
    if (len != 0) {
        exchange_response_data(stream->side.exchange, bytes, len);
    }
}

/* The tail keeps the charge for a grown window that a paused client has not read. */
static void replace_by_tail(struct mux_stream *stream, struct http_fields trailers)
{
    struct exchange *exchange = stream->side.exchange;
    struct response_tail *tail = response_tail_begin(exchange, trailers);
    bool is_request_paused = stream->full;
    tail->last_byte = stream->last_byte;
    tail->has_last_byte = stream->has_last_byte;
    tail->window = receive_window_detach(&stream->window, &stream->mux->windows, &tail->account);
    stream_free(&stream->side);
    if (is_request_paused) {
        exchange_upstream_full(exchange, false);
    }
}

void mux_stream_end(struct mux_stream *stream, struct http_fields trailers)
{
    const struct mux *mux = stream->mux;
    int32_t id = stream->id;
    if (!stream->head_done || stream->left != 0) {
        lose_response(stream, LOST_GARBLED, "the stream ended early");
        return;
    }
    if (UNLIKELY(stream->window.charged != 0) && stream->held) {
        replace_by_tail(stream, trailers);
        return;
    }
    if (stream->has_last_byte) {
        char last_byte = stream->last_byte;
        exchange_response_data(stream->side.exchange, &last_byte, 1);
    }
    if (mux_find(mux, id) != NULL) {
        exchange_response_end(stream->side.exchange, trailers);
    }
}

static void take_final_head(struct mux_stream *stream, struct http_message *message)
{
    const struct mux *mux = stream->mux;
    int32_t id = stream->id;
    struct exchange *exchange = stream->side.exchange;
    struct h1_head *head = message->head;
    stream->has_length = head->framing == H1_BODY_LENGTH;
    stream->left = stream->has_length ? head->content_length : 0;
    if (stream->has_length && !message->end_stream &&
        (exchange->grpc || head->content_length == 0 ||
         (head->present & H1_BIT(H1_TRAILER)) != 0)) {
        head->framing = H1_BODY_CHUNKED; /* HTTP/1 has no other way to send trailers */
    }
    bool complete = http_message_is_complete(message);
    stream->head_done = true;
    exchange_stream_response(exchange, message);
    note_progress(stream);
    exchange_response_head(exchange, message);
    if (complete && mux_find(mux, id) != NULL) {
        exchange_response_end(stream->side.exchange, HTTP_NO_FIELDS); /* it may have a new owner */
    }
}

void mux_stream_headers(struct mux_stream *stream, bool end_stream)
{
    struct h2_block *block = &stream->mux->block;
    struct exchange *exchange = stream->side.exchange;
    struct http_message message = {0};
    struct http_fields trailers = HTTP_NO_FIELDS;
    stream->any_byte = true;
    enum h1_fault fault = stream->head_done
                              ? h2_block_response_trailers(block, &trailers)
                              : h2_block_response(block, exchange->method, end_stream,
                                                  &exchange->worker->response, &message);
    if (fault != H1_FAULT_NONE) {
        lose_response(stream, LOST_GARBLED, h1_fault_text(fault));
    } else if (stream->head_done && !end_stream) {
        lose_response(stream, LOST_GARBLED, "trailers without END_STREAM");
    } else if (stream->head_done) {
        mux_stream_end(stream, trailers);
    } else if (exchange->worker->response.status >= 200) {
        take_final_head(stream, &message);
    } else if (++stream->interims > UPSTREAM_INTERIMS_MAX) {
        lose_response(stream, LOST_GARBLED, "too many interim responses");
    } else if (message.head->status != 100 || !stream->continued) {
        stream->continued = stream->continued || message.head->status == 100;
        note_progress(stream);
        exchange_interim(exchange, &message);
    }
}

static uint64_t side_sent(const struct upstream_side *side)
{
    return of_side(side)->sent;
}

static enum upstream_phase side_phase(const struct upstream_side *side)
{
    const struct mux *mux = of_side(side)->mux;
    if (mux->ready) {
        return UPSTREAM_READY;
    }
    return mux->up->sock.sent == 0 ? UPSTREAM_CONNECTING : UPSTREAM_HANDSHAKE;
}

/* Tunnels use HTTP/1.1. */
static void ignore_finish(UNUSED struct upstream_side *side)
{
}

static const struct upstream_ops side_ops = {
    .request = side_request,
    .data = side_data,
    .end = side_end,
    .hold = side_hold,
    .finish = ignore_finish,
    .sent = side_sent,
    .phase = side_phase,
    .release = stream_free,
    .abandon = stream_free,
};
CHECK_OPS(side_ops);

struct mux_stream *mux_stream_new(void)
{
    struct mux_stream *stream = mem_new(sizeof(*stream));
    stream->side.ops = &side_ops;
    stream->timer =
        (struct wheel_timer){.entry = {.kind = WHEEL_CALLBACK}, .on_timeout = on_timeout};
    stream->continue_timer =
        (struct wheel_timer){.entry = {.kind = WHEEL_CALLBACK}, .on_timeout = on_continue_timeout};
    return stream;
}
