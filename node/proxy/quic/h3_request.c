/*
 * Reads the frames of an HTTP/3 request stream.
 *
 * HTTP/3 has no flag for the end of a message, and a client may end the stream in a later packet
 * than its HEADERS frame. So a GET waits for the end or for DATA, lest it get an empty chunked
 * body, and trailers wait for the end.
 */
#include "node/proxy/quic/conn.h"

enum {
    SECTION_SLACK =
        1024, /* beyond limits.headerBytes, since an encoding may be longer than its text */
    SECTION_BYTES_MAX = 1 << 20,  /* that all streams of a connection may buffer */
    IGNORED_BYTES_PER_UNIT = 256, /* of the flood budget */
    DEFAULT_URGENCY = 3,
};

static struct quic_conn *conn_of(const struct h3_stream *stream)
{
    return quic_conn_of(stream->base.mux);
}

static struct h3_qpack *qpack_of(const struct h3_stream *stream)
{
    return &stream->base.mux->worker->quic->qpack;
}

static size_t header_bytes_max(const struct h3_stream *stream)
{
    return worker_defaults(stream->base.mux->worker)->header_bytes_max;
}

void h3_drop_section(struct h3_stream *stream)
{
    conn_of(stream)->h3.section_bytes -= stream->section.len;
    buf_deinit(&stream->section);
    stream->section.len = 0;
    stream->has_section = stream->is_oversized = false;
}

static int keep_section(struct h3_stream *stream, struct h3_input piece)
{
    struct quic_conn *conn = conn_of(stream);
    if (conn->h3.section_bytes + piece.len > SECTION_BYTES_MAX ||
        buf_put(&stream->section, piece.bytes, piece.len) != RC_OK) {
        return h3_fail(conn, H3_EXCESSIVE_LOAD);
    }
    conn->h3.section_bytes += piece.len;
    return 0;
}

static int decode(struct h3_stream *stream, struct h3_input section)
{
    bool is_valid =
        section.len != 0 &&
        h3_qpack_decode(qpack_of(stream), section, stream->is_oversized, header_bytes_max(stream));
    return is_valid ? 0 : h3_fail(conn_of(stream), H3_QPACK_DECOMPRESSION_FAILED);
}

static struct h3_input kept_section(const struct h3_stream *stream)
{
    return (struct h3_input){(const uint8_t *)stream->section.data, stream->section.len};
}

/* The worker's block has the request. */
static void begin_request(struct h3_stream *stream, bool has_body)
{
    struct h3_qpack *qpack = qpack_of(stream);
    struct worker *worker = stream->base.mux->worker;
    /* Unless the client says otherwise (RFC 9218), responses take turns. */
    nghttp2_extpri priority = {.urgency = DEFAULT_URGENCY, .inc = 1};
    if (qpack->block.priority.len != 0) {
        priority = h2_block_priority(&qpack->block);
    }
    if (!stream->has_priority_update) {
        h3_set_priority(stream, priority);
    }
    h3_drop_section(stream);
    client_stream_request(&stream->base, &qpack->block, qpack->block_size, has_body);
    if (worker->parting || !worker_defaults(worker)->http3) {
        h3_shut_down(conn_of(stream));
    }
}

static int begin_kept_request(struct h3_stream *stream, bool has_body)
{
    int rv = decode(stream, kept_section(stream));
    if (rv == 0) {
        begin_request(stream, has_body);
    }
    return rv;
}

/* Keeps the start of the section for the log, and skips the rest. The response is 431. */
static int read_oversized(struct h3_stream *stream, struct h3_input piece)
{
    size_t room = stream->section.cap_bytes - stream->section.len;
    int rv = keep_section(stream, (struct h3_input){piece.bytes, MIN(piece.len, room)});
    if (rv != 0 || piece.len < room) {
        return rv;
    }
    stream->frame.type = UINT64_MAX;
    return stream->has_trailers ? 0 : begin_kept_request(stream, true);
}

/* is_last: the stream ends behind this piece. */
static int read_section(struct h3_stream *stream, struct h3_input piece, bool is_last)
{
    bool is_complete = stream->frame.left == 0;
    bool is_kept = !is_complete || stream->section.len != 0 || !stream->base.heading;
    int rv = is_kept ? keep_section(stream, piece) : 0;
    if (rv != 0 || !is_complete || !stream->base.heading) {
        return rv;
    }
    rv = decode(stream, is_kept ? kept_section(stream) : piece);
    if (rv == 0 && !is_last && h2_block_looks_bodiless(&qpack_of(stream)->block)) {
        stream->has_section = true;
        return is_kept ? 0 : keep_section(stream, piece);
    }
    if (rv == 0) {
        begin_request(stream, !is_last);
    }
    return rv;
}

static void begin_section(struct h3_stream *stream)
{
    size_t bytes_max = header_bytes_max(stream) + SECTION_SLACK;
    stream->has_trailers = !stream->base.heading;
    stream->is_oversized = stream->frame.left > bytes_max;
    buf_init(&stream->section, bytes_max);
    if (stream->has_trailers && stream->base.websocket != NULL) {
        client_stream_abort(&stream->base, STREAM_MALFORMED);
    }
}

static int begin_frame(struct h3_stream *stream)
{
    struct quic_conn *conn = conn_of(stream);
    uint64_t type = stream->frame.type;
    if (type != H3_DATA && type != H3_HEADERS) {
        bool is_unexpected = h3_frame_is_forbidden(type) || type == H3_CANCEL_PUSH ||
                             type == H3_SETTINGS || type == H3_GOAWAY || type == H3_MAX_PUSH_ID ||
                             type == H3_PRIORITY_UPDATE || type == H3_PUSH_PRIORITY_UPDATE;
        return is_unexpected ? h3_fail(conn, H3_FRAME_UNEXPECTED) : h3_charge(conn, 1);
    }
    int rv = stream->has_section ? begin_kept_request(stream, true) : 0;
    if (rv != 0) {
        return rv;
    }
    if (stream->has_trailers || (type == H3_DATA && stream->base.heading)) {
        return h3_fail(conn, H3_FRAME_UNEXPECTED);
    }
    if (type == H3_HEADERS) {
        begin_section(stream);
    }
    return h3_charge(conn, stream->frame.left == 0);
}

static int end_request(struct h3_stream *stream)
{
    if (stream->frame.part != H3_IN_TYPE || stream->frame.varint.left != 0) {
        return h3_fail(conn_of(stream), H3_FRAME_ERROR);
    }
    if (stream->has_section) {
        return begin_kept_request(stream, false);
    }
    if (stream->base.heading) {
        h3_stream_reset(stream, H3_REQUEST_INCOMPLETE);
        return 0;
    }
    int rv = stream->has_trailers ? decode(stream, kept_section(stream)) : 0;
    h3_drop_section(stream);
    if (rv == 0 && !stream->base.request_done) {
        client_stream_end(&stream->base, stream->has_trailers ? &qpack_of(stream)->block : NULL);
    }
    return rv;
}

int h3_request_input(struct h3_stream *stream, struct h3_input in, bool is_end)
{
    struct h3_frame *frame = &stream->frame;
    size_t framing = in.len; /* client_stream.c opens the window for the body */
    int rv = 0;
    while (rv == 0 && in.len != 0 && stream->reset_code == 0) {
        if (frame->part != H3_IN_PAYLOAD) {
            if (!h3_read_frame_header(frame, &in)) {
                break;
            }
            rv = begin_frame(stream);
        }
        if (rv != 0 || stream->reset_code != 0) {
            break;
        }
        const struct h3_input piece = h3_read_payload(frame, &in);
        if (frame->type == H3_HEADERS) {
            rv = stream->is_oversized ? read_oversized(stream, piece)
                                      : read_section(stream, piece, is_end && in.len == 0);
        } else if (frame->type != H3_DATA) {
            rv = h3_charge(conn_of(stream), (int32_t)(piece.len / IGNORED_BYTES_PER_UNIT));
        } else if (piece.len != 0) {
            framing -= piece.len;
            client_stream_data(&stream->base, (const char *)piece.bytes, piece.len);
        }
    }
    if (rv != 0 || stream->reset_code != 0) {
        return rv;
    }
    if (is_end) {
        return end_request(stream);
    }
    stream->window += framing;
    h3_stream_changed(stream);
    return 0;
}
