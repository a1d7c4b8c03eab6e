/*
 * Streams of HTTP/2: responses into frames, windows and resets. client_stream.c has the rest.
 */
#include "node/base/mem.h"
#include "node/base/uninitialized.h"
#include "node/proxy/base/ops_check.h"
#include "node/proxy/client/h2_int.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/worker/proxy_int.h"

#include <utlist.h>

static struct worker *worker_of(const struct h2_stream *stream)
{
    return stream->base.mux->worker;
}

static nghttp2_session *session_of(const struct h2_stream *stream)
{
    return stream->client->h2->session;
}

static int32_t id_of(const struct h2_stream *stream)
{
    return (int32_t)stream->base.id;
}

struct h2_stream *h2_stream_new(struct client *client, int32_t id)
{
    struct worker *worker = client->sock.worker;
    struct h2_stream *stream = pool_take(&worker->stream_pool);
    memset(stream, 0, sizeof(*stream));
    stream->client = client;
    client_stream_open(&stream->base, &client->h2->mux, id);
    counter_add(&worker->stats.h2_streams, 1);
    return stream;
}

static void stream_free(struct h2_stream *stream)
{
    struct client *client = stream->client;
    struct worker *worker = worker_of(stream);
    client_stream_close(&stream->base);
    chunkq_clear(&worker->io.chunks, &stream->out);
    if (stream->trailers != NULL) {
        chunk_put(&worker->io.chunks, stream->trailers);
    }
    counter_add(&worker->stats.h2_streams, UINT64_MAX); /* one less */
    pool_put(&worker->stream_pool, stream);
    if (client->h2->mux.streams == NULL) {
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
    struct client_stream *base, *next;
    client->h2->has_closed = false;
    DL_FOREACH_SAFE (client->h2->mux.streams, base, next) {
        if (h2_stream_of(base)->closed) {
            stream_free(h2_stream_of(base));
        }
    }
}

static void reset(struct h2_stream *stream, uint32_t error)
{
    if (!stream->closed && !stream->aborted) { /* this fails for lack of memory only */
        stream->aborted = true;
        (void)nghttp2_submit_rst_stream(session_of(stream), NGHTTP2_FLAG_NONE, id_of(stream),
                                        error);
        h2_flush_soon(stream->client);
    }
}

static void mux_reset(struct client_stream *base, enum stream_error error)
{
    static const uint32_t codes[] = {
        [STREAM_NO_ERROR] = NGHTTP2_NO_ERROR,       [STREAM_MALFORMED] = NGHTTP2_PROTOCOL_ERROR,
        [STREAM_INTERNAL] = NGHTTP2_INTERNAL_ERROR, [STREAM_STALLED] = NGHTTP2_CANCEL,
        [STREAM_REFUSED] = NGHTTP2_REFUSED_STREAM,
    };
    if (error == STREAM_INTERNAL && base->tunnel && h2_stream_of(base)->out.len != 0) {
        h2_stream_of(base)->broken = true; /* the endpoint's last message may be complete */
        return;
    }
    if (error == STREAM_INTERNAL) {
        h2_push(h2_stream_of(base)->client); /* what there is of the response */
    }
    reset(h2_stream_of(base), codes[error]);
}

/* There is more of it, or its end. */
static void wake(struct h2_stream *stream)
{
    if (stream->waits) {
        stream->waits = false;
        (void)nghttp2_session_resume_data(session_of(stream), id_of(stream)); /* it waits */
    }
    h2_flush_soon(stream->client);
}

/* ---- responses that are complete before their request ---- */

/*
 * curl 8.14 exits with 55 if its own END_STREAM closes the stream, and curl 7.88 drops the response
 * after a reset. So END_STREAM waits until the request ends or client_stream_due_ms passes. gRPC
 * and WebSocket clients wait for the server's end before they end their side.
 */
static bool must_delay_end(const struct client_stream *base)
{
    if (LIKELY(base->request_done) || base->discarding) {
        return base->delays_end;
    }
    return !base->is_grpc && base->websocket == NULL;
}

void h2_stream_send_delayed_end(struct h2_stream *stream)
{
    stream->base.delays_end = false;
    wake(stream);
}

/* ---- requests ---- */

static void open_window(struct client_stream *base, size_t len)
{
    struct h2_stream *stream = h2_stream_of(base);
    /* This fails for lack of memory only. */
    (void)nghttp2_submit_window_update(session_of(stream), NGHTTP2_FLAG_NONE, id_of(stream),
                                       (int32_t)len);
    h2_flush_soon(stream->client);
}

static size_t credit(struct client_stream *base)
{
    const struct h2_stream *stream = h2_stream_of(base);
    int32_t size = nghttp2_session_get_stream_local_window_size(session_of(stream), id_of(stream));
    return size > 0 ? (size_t)size : 0;
}

void h2_stream_end(struct h2_stream *stream, bool has_trailers)
{
    if (UNLIKELY(stream->base.delays_end)) {
        h2_stream_send_delayed_end(stream);
    } else if (UNLIKELY(stream->base.discarding) && stream->base.declined &&
               stream->base.side.exchange == NULL) {
        /* If its own END_STREAM closes the stream, curl 7.88 waits for more input before it
         * completes a response without Content-Length. */
        (void)nghttp2_submit_ping(session_of(stream), NGHTTP2_FLAG_NONE, NULL);
    }
    client_stream_end(&stream->base, has_trailers ? &stream->client->h2->head : NULL);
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
    nghttp2_nv nv[MUX_FIELDS_MAX] UNINITIALIZED;
    struct h2_fields fields = {.at = nv, .size = ARRAY_LEN(nv)};
    h2_put_fields(&fields, (struct http_fields){stream->trailers->bytes, stream->trailers->end});
    if (fields.full ||
        nghttp2_submit_trailer(session_of(stream), id_of(stream), nv, fields.count)) {
        reset(stream, NGHTTP2_INTERNAL_ERROR);
    }
}

/* Whether other streams would fill the batch while this one, which nghttp2 has preferred, reads
 * more from its endpoint. */
static bool would_lose_turn(const struct h2_stream *stream)
{
    const struct h2 *h2 = stream->client->h2;
    return h2->prioritized && h2->mux.streams->next != NULL && stream->body_sent >= SOCK_FULL_BYTES;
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
    h2->stirred = h2->stirred || (stream->base.full && stream->out.len <= MUX_LOW_BYTES);
    if (UNLIKELY(n == 0 && stream->broken)) {
        stream->aborted = true;
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE; /* nghttp2 sends INTERNAL_ERROR */
    }
    bool is_complete =
        stream->out.len + stream->lent_len == 0 && stream->base.ended && !stream->broken;
    if (is_complete && must_delay_end(&stream->base)) {
        stream->base.delays_end = true;
        client_stream_sent(&stream->base);
    }
    if (is_complete && !stream->base.delays_end) {
        stream->sealed = true;
        *flags |= NGHTTP2_DATA_FLAG_EOF;
        if (stream->trailers != NULL) {
            *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
            put_trailers(stream);
        }
    } else if (n == 0) {
        stream->waits = true;
        return NGHTTP2_ERR_DEFERRED;
    } else if (stream->out.len + stream->lent_len == 0 && would_lose_turn(stream)) {
        unsent_batch_end(&h2->batch);
    }
    h2->mux.moved_ms = worker_now(worker_of(stream));
    h2->data_end = h2_output_position(stream->client) + worker_of(stream)->head_out.len + n;
    if (LIKELY(!stream->base.discarding)) { /* a delayed end does not extend the upload's limits */
        stream->base.progress_ms = h2->mux.moved_ms;
        if (stream->data_end == 0 && !is_complete) {
            h2_arm(&h2->mux, h2_stream_measure_ms(&stream->base));
        }
        stream->data_end = h2->data_end;
        stream->body_sent = (uint32_t)MIN(stream->body_sent + n, (size_t)CLIENT_WINDOW_MAX);
    }
    return (ssize_t)n;
}

static void send_head(struct client_stream *base, const struct h2_fields *fields,
                      enum stream_head kind)
{
    struct h2_stream *stream = h2_stream_of(base);
    const nghttp2_data_provider body = {.source = {.ptr = stream}, .read_callback = on_read};
    stream->sealed = kind == STREAM_HEAD_ONLY && !must_delay_end(base);
    if (stream->closed) {
        return;
    }
    if (kind == STREAM_HEAD_INTERIM) {
        (void)nghttp2_submit_headers(session_of(stream), NGHTTP2_FLAG_NONE, id_of(stream), NULL,
                                     fields->at, fields->count, NULL);
    } else if (nghttp2_submit_response(session_of(stream), id_of(stream), fields->at, fields->count,
                                       stream->sealed ? NULL : &body) != 0) {
        reset(stream, NGHTTP2_INTERNAL_ERROR);
    }
    h2_flush_soon(stream->client);
}

/* A large piece goes on at once and from where it lies, as it does on a socket; the last one with
 * the end, which is known when it had a length. */
static void send_data(struct client_stream *base, const char *bytes, size_t len)
{
    struct h2_stream *stream = h2_stream_of(base);
    struct h2 *h2 = stream->client->h2;
    if (stream->out.len == 0) {
        client_stream_touch(base);
    }
    stream->lent = bytes;
    stream->lent_len = len;
    wake(stream);
    if (len >= SOCK_DIRECT_BYTES && base->charged) { /* a local response may be in head_out */
        h2_push(stream->client);
    }
    if (stream->lent_len != 0) {
        chunkq_put(&worker_of(stream)->io.chunks, &stream->out, stream->lent, stream->lent_len);
        stream->lent_len = 0;
        if (stream->out.len >= UNSENT_BATCH_MIN && !base->ended) {
            /* Before the end of the turn, the endpoint would be read several more times. */
            client_stream_report_backlog(base, stream->out.len);
        }
    }
    h2->stirred = h2->stirred || (!base->full && stream->out.len > SOCK_FULL_BYTES);
}

/* After a complete successful response, curl 7.88 goes on sending but reads no more frames. It
 * would hang unless it gets the window for the rest, which is discarded, before that response ends.
 * Only the windows of the streams bound memory, so that of the connection may stay open. */
static void open_windows(struct client_stream *base)
{
    enum { WINDOW = 1 << 30 };
    const struct h2_stream *stream = h2_stream_of(base);
    (void)nghttp2_session_set_local_window_size(session_of(stream), NGHTTP2_FLAG_NONE, 0, WINDOW);
    (void)nghttp2_session_set_local_window_size(session_of(stream), NGHTTP2_FLAG_NONE,
                                                id_of(stream), WINDOW);
}

static void send_end(struct client_stream *base, struct http_fields trailers)
{
    struct h2_stream *stream = h2_stream_of(base);
    if (trailers.len != 0 && !stream->sealed) {
        stream->trailers = chunk_take(&worker_of(stream)->io.chunks, trailers.len);
        memcpy(stream->trailers->bytes, trailers.data, trailers.len);
        stream->trailers->end = (uint32_t)trailers.len;
    }
    wake(stream);
}

static void mux_local(const struct client_mux *mux, struct addr *ret_local)
{
    client_local(client_of_conn(mux->conn), ret_local);
}

static bool mux_peer(const struct client_mux *mux, struct addr *ret_peer)
{
    return io_peer_addr(client_of_conn(mux->conn)->sock.fd, ret_peer);
}

static void mux_shut_down(struct client_mux *mux, bool refuses)
{
    struct client *client = client_of_conn(mux->conn);
    if (refuses) {
        h2_refuse_streams(client);
        h2_flush_soon(client);
    } else {
        client->relay_drains = true; /* GOAWAY waits for a pause between requests */
    }
}

const struct client_mux_ops h2_mux_ops = {
    .send_head = send_head,
    .send_data = send_data,
    .send_end = send_end,
    .reset = mux_reset,
    .open_window = open_window,
    .credit = credit,
    .round_trip_us = h2_round_trip_us,
    .on_early_success = open_windows,
    .arm = h2_arm,
    .local = mux_local,
    .peer = mux_peer,
    .shut_down = mux_shut_down,
};
CHECK_OPS_BEFORE(h2_mux_ops, on_early_success);

/* ---- fullness and time ---- */

void h2_tell_room(struct client *client)
{
    struct client_stream *base, *next;
    DL_FOREACH_SAFE (client->h2->mux.streams, base, next) {
        client_stream_report_backlog(base, h2_stream_of(base)->out.len);
    }
}

void h2_stream_late(struct h2_stream *stream, bool stuck)
{
    nghttp2_session *session = session_of(stream);
    bool has_more = stream->out.len != 0 || (stream->base.ended && !stream->sealed);
    if (stream->base.heading) {
        client_stream_touch(&stream->base);
        (void)nghttp2_session_terminate_session(session, NGHTTP2_ENHANCE_YOUR_CALM);
        return;
    }
    stuck = stuck || nghttp2_session_get_stream_remote_window_size(session, id_of(stream)) <= 0;
    if (stream->base.discarding && has_more && !stuck) {
        client_stream_touch(&stream->base); /* a reset would overtake the delayed end */
        return;
    }
    client_stream_timeout(&stream->base, has_more && stuck);
}
