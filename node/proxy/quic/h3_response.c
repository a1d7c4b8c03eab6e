/*
 * Frames the responses of HTTP/3 streams, and chooses the stream whose bytes go into the next
 * packet. ngtcp2 retransmits from the stream's queue, so bytes stay there until they are
 * acknowledged.
 */
#include "node/base/uninitialized.h"
#include "node/proxy/base/ops_check.h"
#include "node/proxy/quic/conn.h"

#include <utlist.h>

enum {
    UNACKNOWLEDGED_MAX = 8 << 20, /* of a connection: 640 Mbit/s at a round trip of 100 ms */
    WORKER_UNACKNOWLEDGED_MAX = 256 << 20,
    UNACKNOWLEDGED_MIN = 64 << 10, /* of a connection, while its worker is at that limit */
    TURN_BYTES = 32768,
    FIRST_CHUNK_MAX = 16000,
    BYTES_PER_UNIT = 1024, /* of the flood budget */
};

static struct h3_stream *of_base(struct client_stream *base)
{
    return CONTAINER_OF(base, struct h3_stream, base);
}

static struct quic_conn *conn_of(const struct h3_stream *stream)
{
    return quic_conn_of(stream->base.mux);
}

/* ---- scheduling (RFC 9218 10) ---- */

static bool goes_before(const struct h3_stream *stream, const struct h3_stream *other)
{
    return stream->urgency != other->urgency
               ? stream->urgency < other->urgency
               : !stream->takes_turns && !other->takes_turns && stream->base.id < other->base.id;
}

static void unschedule(struct h3_session *h3, struct h3_stream *stream)
{
    DL_DELETE2(h3->ready, stream, ready_prev, ready_next);
    stream->ready_prev = NULL;
    stream->turn_bytes = 0;
}

void h3_schedule(struct h3_stream *stream)
{
    struct h3_session *h3 = &conn_of(stream)->h3;
    bool is_ready =
        !stream->is_dead &&
        (stream->unsent != 0 ? !stream->is_blocked : stream->has_fin && !stream->is_fin_sent);
    if (is_ready == (stream->ready_prev != NULL)) {
        return;
    }
    if (!is_ready) {
        unschedule(h3, stream);
        return;
    }
    struct h3_stream *after = h3->ready != NULL ? h3->ready->ready_prev : NULL;
    while (after != NULL && goes_before(stream, after)) {
        after = after != h3->ready ? after->ready_prev : NULL;
    }
    DL_APPEND_ELEM2(h3->ready, after, stream, ready_prev, ready_next);
}

void h3_set_priority(struct h3_stream *stream, nghttp2_extpri priority)
{
    stream->urgency = (uint8_t)priority.urgency;
    stream->takes_turns = priority.inc != 0;
    if (stream->ready_prev != NULL) {
        unschedule(&conn_of(stream)->h3, stream);
        h3_schedule(stream);
    }
}

static bool may_send_more(struct quic_conn *conn)
{
    bool is_scarce = conn->mux.worker->quic->unacknowledged >= WORKER_UNACKNOWLEDGED_MAX;
    return conn->h3.unacknowledged < (is_scarce ? UNACKNOWLEDGED_MIN : UNACKNOWLEDGED_MAX) &&
           ngtcp2_conn_get_max_data_left(conn->lib) != 0;
}

void h3_offer(struct quic_conn *conn, struct h3_offer *offer)
{
    struct h3_session *h3 = &conn->h3;
    struct h3_stream *stream = h3->ready;
    if (UNLIKELY(h3->control_sent != h3->control_len) && !h3->is_control_blocked) {
        offer->stream_id = h3->control_id;
        offer->data[0] = (ngtcp2_vec){h3->control + h3->control_sent,
                                      (size_t)(h3->control_len - h3->control_sent)};
        offer->data_count = 1;
        offer->flags = NGTCP2_WRITE_STREAM_FLAG_MORE;
        return;
    }
    if (stream == NULL || (stream->unsent != 0 && !may_send_more(conn))) {
        return;
    }
    size_t left = stream->unsent;
    size_t at = stream->cursor_at;
    for (struct chunk *chunk = stream->cursor;
         left != 0 && stream->unsent - left < QUIC_JUMBO_MAX && offer->data_count < H3_OFFER_PIECES;
         chunk = chunk->next, at = 0) {
        offer->data[offer->data_count++] =
            (ngtcp2_vec){(uint8_t *)chunk->bytes + at, chunk->end - at};
        left -= chunk->end - at;
    }
    offer->stream = stream;
    offer->stream_id = stream->base.id;
    offer->flags = (stream->ready_next != NULL && stream->unsent < QUIC_JUMBO_MAX
                        ? NGTCP2_WRITE_STREAM_FLAG_MORE
                        : 0) |
                   (left == 0 && stream->has_fin ? NGTCP2_WRITE_STREAM_FLAG_FIN : 0);
}

void h3_taken(struct quic_conn *conn, const struct h3_offer *offer, size_t len)
{
    struct h3_stream *stream = offer->stream;
    if (UNLIKELY(stream == NULL)) {
        conn->h3.control_sent += (uint8_t)len;
        return;
    }
    if (conn->h3.unacknowledged == 0) {
        conn->mux.moved_ms = worker_now(conn->mux.worker);
    }
    conn->h3.unacknowledged += len;
    conn->mux.worker->quic->unacknowledged += len;
    stream->unsent -= len;
    stream->cursor_at += len;
    while (stream->unsent != 0 && stream->cursor_at >= stream->cursor->end) {
        stream->cursor_at -= stream->cursor->end;
        stream->cursor = stream->cursor->next;
    }
    stream->is_fin_sent = stream->unsent == 0 && (offer->flags & NGTCP2_WRITE_STREAM_FLAG_FIN) != 0;
    stream->turn_bytes += (uint32_t)len;
    if (stream->takes_turns && stream->turn_bytes >= TURN_BYTES) {
        unschedule(&conn->h3, stream);
    }
    if (stream->unsent == 0 || stream->ready_prev == NULL) {
        h3_schedule(stream);
    }
    h3_stream_changed(stream);
}

void h3_declined(struct quic_conn *conn, const struct h3_offer *offer, bool is_blocked)
{
    struct h3_stream *stream = offer->stream;
    if (stream == NULL) {
        conn->h3.is_control_blocked = true;
        return;
    }
    stream->is_blocked = is_blocked;
    stream->is_dead = !is_blocked; /* the client has sent STOP_SENDING */
    h3_schedule(stream);
    h3_stream_changed(stream);
}

void h3_acknowledged(struct h3_stream *stream, size_t len)
{
    struct client_mux *mux = stream->base.mux;
    conn_of(stream)->h3.unacknowledged -= len;
    mux->worker->quic->unacknowledged -= len;
    chunkq_drop(&mux->worker->io.chunks, &stream->out, len);
    client_mux_earn(mux, (int32_t)(len / BYTES_PER_UNIT));
    mux->moved_ms = worker_now(mux->worker);
    if (len != 0) {
        client_stream_touch(&stream->base);
    }
    if (UNLIKELY(!stream->base.request_done) && stream->is_fin_sent) {
        h3_stream_changed(stream);
    }
}

/* ---- frames ---- */

static void put(struct h3_stream *stream, const void *bytes, size_t len)
{
    struct chunk_pool *chunks = &stream->base.mux->worker->io.chunks;
    struct chunk *tail = stream->out.tail;
    size_t tail_end = tail != NULL ? tail->end : 0;
    if (len == 0) {
        return;
    }
    chunkq_put(chunks, &stream->out, bytes, len);
    if (stream->unsent == 0) {
        bool is_in_tail = tail != NULL && tail->end != tail_end;
        stream->cursor = is_in_tail ? tail : tail != NULL ? tail->next : stream->out.head;
        stream->cursor_at = is_in_tail ? tail_end : 0;
    }
    stream->unsent += len;
}

static void put_frame_header(struct h3_stream *stream, enum h3_frame_type type, uint64_t len)
{
    uint8_t header[1 + H3_VARINT_MAX] = {(uint8_t)type};
    put(stream, header, 1 + h3_put_varint(header + 1, len));
}

/* `body_len` only sizes the first chunk. */
static void put_section(struct h3_stream *stream, const struct h2_fields *fields, uint64_t body_len)
{
    struct worker *worker = stream->base.mux->worker;
    struct h3_qpack *qpack = &worker->quic->qpack;
    if (fields->full || !h3_qpack_encode(qpack, fields)) {
        h3_stream_reset(stream, H3_INTERNAL_ERROR);
        return;
    }
    size_t prefix_len = nghttp3_buf_len(&qpack->prefix);
    size_t lines_len = nghttp3_buf_len(&qpack->lines);
    size_t expected =
        (size_t)4 * H3_VARINT_MAX + lines_len + (body_len <= FIRST_CHUNK_MAX ? body_len : 0);
    chunkq_begin(&worker->io.chunks, &stream->out, MIN(expected, (size_t)FIRST_CHUNK_MAX));
    put_frame_header(stream, H3_HEADERS, prefix_len + lines_len);
    put(stream, qpack->prefix.pos, prefix_len);
    put(stream, qpack->lines.pos, lines_len);
}

static bool is_writable(const struct h3_stream *stream)
{
    return !stream->has_fin && !stream->is_dead && stream->reset_code == 0;
}

static void wrote(struct h3_stream *stream, bool is_end)
{
    stream->has_fin = is_end && stream->reset_code == 0;
    h3_schedule(stream);
    h3_stream_changed(stream);
    quic_flush_soon(conn_of(stream));
}

static void send_head(struct client_stream *base, const struct h2_fields *fields,
                      enum stream_head kind)
{
    struct h3_stream *stream = of_base(base);
    if (!is_writable(stream)) {
        return;
    }
    put_section(stream, fields, kind == STREAM_HEAD_WITH_BODY ? base->left : 0);
    stream->has_one_frame = kind == STREAM_HEAD_WITH_BODY && base->left <= NGTCP2_MAX_VARINT;
    if (stream->has_one_frame) {
        put_frame_header(stream, H3_DATA, base->left);
    }
    wrote(stream, kind == STREAM_HEAD_ONLY);
}

static void send_data(struct client_stream *base, const char *bytes, size_t len)
{
    struct h3_stream *stream = of_base(base);
    if (!is_writable(stream) || len == 0) {
        return;
    }
    if (stream->out.len == 0) {
        client_stream_touch(base);
    }
    if (!stream->has_one_frame) {
        put_frame_header(stream, H3_DATA, len);
    }
    put(stream, bytes, len);
    wrote(stream, base->ended);
    if (stream->unsent >
        SOCK_FULL_BYTES) { /* while the bytes are in the cache, and before the next read */
        quic_flush_early(conn_of(stream));
    }
}

static void send_end(struct client_stream *base, struct http_fields trailers)
{
    struct h3_stream *stream = of_base(base);
    if (!is_writable(stream)) {
        return;
    }
    if (trailers.len != 0) {
        nghttp2_nv nv[MUX_FIELDS_MAX] UNINITIALIZED;
        struct h2_fields fields = {.at = nv, .size = ARRAY_LEN(nv)};
        h2_put_fields(&fields, trailers);
        put_section(stream, &fields, 0);
    }
    wrote(stream, true);
}

/* ---- the other operations of client_stream.h ---- */

static void reset(struct client_stream *base, enum stream_error error)
{
    static const enum h3_error codes[] = {
        [STREAM_NO_ERROR] = H3_NO_ERROR,        [STREAM_MALFORMED] = H3_MESSAGE_ERROR,
        [STREAM_INTERNAL] = H3_INTERNAL_ERROR,  [STREAM_STALLED] = H3_REQUEST_CANCELLED,
        [STREAM_REFUSED] = H3_REQUEST_REJECTED,
    };
    h3_stream_reset(of_base(base), codes[error]);
}

static void open_window(struct client_stream *base, size_t len)
{
    struct h3_stream *stream = of_base(base);
    stream->window += len;
    stream->granted += len;
    h3_stream_changed(stream);
    quic_flush_soon(conn_of(stream));
}

static size_t credit(struct client_stream *base)
{
    return (size_t)(MUX_STREAM_WINDOW + of_base(base)->granted - base->taken);
}

static uint32_t round_trip_us(const struct client_mux *mux)
{
    return quic_conn_of(mux)->round_trip_us;
}

static void local_address(const struct client_mux *mux, struct addr *ret_local)
{
    *ret_local = quic_conn_of(mux)->path.local;
}

static bool peer_address(const struct client_mux *mux, struct addr *ret_peer)
{
    const struct addr *via = &quic_conn_of(mux)->path.via;
    *ret_peer = via->sa.sa_family != AF_UNSPEC ? *via : mux->conn->addr;
    return true;
}

static void shut_down(struct client_mux *mux, bool refuses)
{
    struct quic_conn *conn = CONTAINER_OF(mux, struct quic_conn, mux);
    if (refuses) {
        h3_refuse_streams(conn);
    } else {
        h3_shut_down(conn);
    }
}

const struct client_mux_ops h3_mux_ops = {
    .send_head = send_head,
    .send_data = send_data,
    .send_end = send_end,
    .reset = reset,
    .open_window = open_window,
    .credit = credit,
    .round_trip_us = round_trip_us,
    .arm = h3_arm,
    .local = local_address,
    .peer = peer_address,
    .shut_down = shut_down,
};
CHECK_OPS_BEFORE(h3_mux_ops, on_early_success);
