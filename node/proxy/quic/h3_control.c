/*
 * The unidirectional streams of an HTTP/3 client: its control stream and those of QPACK. Only
 * PRIORITY_UPDATE changes how it is served, and the rest is validated.
 */
#include "node/base/byte_order.h"
#include "node/proxy/quic/conn.h"
#include "node/proxy/quic/h3.h"

/*
 * The integers and frame headers of HTTP/3, read from input that may be split anywhere.
 */

/* These consume input, and return true when the value, or the frame's type and length, is complete.
 */
static bool h3_read_varint(struct h3_varint *varint, struct h3_input *in)
{
    while (in->len != 0) {
        uint8_t byte = *in->bytes++;
        in->len--;
        if (varint->left == 0) {
            varint->left = (uint8_t)(1U << (byte >> 6));
            varint->value = byte & 0x3fU;
        } else {
            varint->value = varint->value << 8 | byte;
        }
        if (--varint->left == 0) {
            return true;
        }
    }
    return false;
}

bool h3_read_frame_header(struct h3_frame *frame, struct h3_input *in)
{
    if (frame->part == H3_IN_TYPE && h3_read_varint(&frame->varint, in)) {
        frame->type = frame->varint.value;
        frame->part = H3_IN_LENGTH;
    }
    if (frame->part == H3_IN_LENGTH && h3_read_varint(&frame->varint, in)) {
        frame->left = frame->varint.value;
        frame->part = H3_IN_PAYLOAD;
    }
    return frame->part == H3_IN_PAYLOAD;
}

struct h3_input h3_read_payload(struct h3_frame *frame, struct h3_input *in)
{
    const struct h3_input piece = {in->bytes, (size_t)MIN(frame->left, (uint64_t)in->len)};
    in->bytes += piece.len;
    in->len -= piece.len;
    frame->left -= piece.len;
    frame->part = frame->left == 0 ? H3_IN_TYPE : H3_IN_PAYLOAD;
    return piece;
}

bool h3_frame_is_forbidden(uint64_t type)
{
    /* RFC 9114 7.2.8: PRIORITY, PING, WINDOW_UPDATE and CONTINUATION */
    return type == 0x2 || type == 0x6 || type == 0x8 || type == 0x9 || type == H3_PUSH_PROMISE;
}

size_t h3_put_varint(uint8_t *out, uint64_t value)
{
    unsigned log2_len = value < 1U << 6 ? 0 : value < 1U << 14 ? 1 : value < 1U << 30 ? 2 : 3;
    size_t len = (size_t)1 << log2_len;
    put_be(out, value, len);
    out[0] |= (uint8_t)(log2_len << 6);
    return len;
}

/* ---- streams ---- */

enum {
    TYPE_CONTROL = 0,
    TYPE_PUSH = 1,
    TYPE_ENCODER = 2,
    TYPE_DECODER = 3,
    BYTES_PER_UNIT = 16, /* of the flood budget */
    SETTING_CONNECT_PROTOCOL = 0x8,
    SET_CAPACITY_TO_ZERO = 0x20,
};

static struct h3_uni_stream *find(struct quic_conn *conn, int64_t id)
{
    return id / 4 < H3_UNI_STREAMS_MAX ? &conn->h3.uni[id / 4] : NULL;
}

static int begin_stream(struct quic_conn *conn, struct h3_uni_stream *stream, uint64_t type)
{
    enum h3_uni_kind kind = type == TYPE_CONTROL   ? H3_UNI_CONTROL
                            : type == TYPE_ENCODER ? H3_UNI_ENCODER
                            : type == TYPE_DECODER ? H3_UNI_DECODER
                                                   : H3_UNI_IGNORED;
    bool is_second = false;
    for (size_t i = 0; kind != H3_UNI_IGNORED && i < H3_UNI_STREAMS_MAX; i++) {
        is_second = is_second || conn->h3.uni[i].kind == kind;
    }
    stream->kind = kind;
    return is_second || type == TYPE_PUSH ? h3_fail(conn, H3_STREAM_CREATION_ERROR) : 0;
}

/* ---- priorities (RFC 9218 7) ---- */

static struct h3_early_priority *early_priority_of(struct h3_session *h3, uint64_t id)
{
    return &h3->early_priorities[id / 4 % H3_EARLY_PRIORITIES];
}

void h3_apply_early_priority(struct h3_stream *stream)
{
    uint64_t id = (uint64_t)stream->base.id;
    const struct h3_early_priority *early =
        early_priority_of(&quic_conn_of(stream->base.mux)->h3, id);
    if (early->stream_number == id / 4 + 1) {
        stream->has_priority_update = true;
        h3_set_priority(stream, (nghttp2_extpri){early->urgency, early->takes_turns});
    }
}

static int update_priority(struct quic_conn *conn, uint64_t id, struct h3_input value)
{
    if (id % 4 != 0 || id / 4 >= conn->h3.streams_granted) {
        return h3_fail(conn, H3_ID_ERROR);
    }
    if (conn->h3.payload_len > H3_PAYLOAD_KEPT) {
        return 0;
    }
    nghttp2_extpri priority = h2_priority_parse((const char *)value.bytes, value.len);
    for (struct client_stream *base = conn->mux.streams; base != NULL; base = base->next) {
        if ((uint64_t)base->id == id) {
            struct h3_stream *stream = CONTAINER_OF(base, struct h3_stream, base);
            stream->has_priority_update = true;
            h3_set_priority(stream, priority);
            return 0;
        }
    }
    struct h3_early_priority *early = early_priority_of(&conn->h3, id);
    if (early->stream_number <= id / 4 + 1) { /* an older stream may be closed already */
        *early = (struct h3_early_priority){id / 4 + 1, priority.urgency, priority.inc != 0};
    }
    return 0;
}

/* ---- the control stream ---- */

static bool begins_with_id(uint64_t type)
{
    return type == H3_CANCEL_PUSH || type == H3_GOAWAY || type == H3_MAX_PUSH_ID ||
           type == H3_PRIORITY_UPDATE || type == H3_PUSH_PRIORITY_UPDATE;
}

static bool has_only_id(uint64_t type)
{
    return begins_with_id(type) && type < H3_PRIORITY_UPDATE;
}

static int begin_frame(struct quic_conn *conn, const struct h3_frame *frame)
{
    struct h3_session *h3 = &conn->h3;
    if (frame->type != H3_SETTINGS && !h3->has_settings) {
        return h3_fail(conn, H3_MISSING_SETTINGS);
    }
    if (frame->type == H3_DATA || frame->type == H3_HEADERS || h3_frame_is_forbidden(frame->type) ||
        (frame->type == H3_SETTINGS && h3->has_settings)) {
        return h3_fail(conn, H3_FRAME_UNEXPECTED);
    }
    if (has_only_id(frame->type) && frame->left > H3_VARINT_MAX) {
        return h3_fail(conn, H3_FRAME_ERROR);
    }
    h3->has_settings = true;
    h3->payload_len = 0;
    return h3_charge(conn, 1);
}

static int read_settings(struct quic_conn *conn, struct h3_varint *varint, struct h3_input in)
{
    const uint64_t of_http2 = 0x3d; /* RFC 9114 7.2.4.1: 0, 2, 3, 4 and 5 */
    struct h3_session *h3 = &conn->h3;
    while (h3_read_varint(varint, &in)) {
        uint64_t bit = h3->setting_id == 0 && varint->value < 64 ? (uint64_t)1 << varint->value : 0;
        if ((bit & (h3->settings_seen | of_http2)) != 0 ||
            (h3->setting_id == SETTING_CONNECT_PROTOCOL + 1 && varint->value > 1)) {
            return h3_fail(conn, H3_SETTINGS_ERROR);
        }
        h3->settings_seen |= bit;
        h3->setting_id = h3->setting_id == 0 ? varint->value + 1 : 0;
    }
    bool is_cut = h3->control_frame.left == 0 && (h3->setting_id != 0 || varint->left != 0);
    return is_cut ? h3_fail(conn, H3_FRAME_ERROR) : 0;
}

static int end_frame_with_id(struct quic_conn *conn, uint64_t type)
{
    struct h3_session *h3 = &conn->h3;
    struct h3_input rest = {h3->payload, MIN((size_t)h3->payload_len, sizeof(h3->payload))};
    struct h3_varint id = {0};
    if (!h3_read_varint(&id, &rest) || (has_only_id(type) && rest.len != 0)) {
        return h3_fail(conn, H3_FRAME_ERROR);
    }
    if (type == H3_PRIORITY_UPDATE) {
        return update_priority(conn, id.value, rest);
    }
    if (type == H3_GOAWAY && (h3->goaway_limit == 0 || id.value < h3->goaway_limit)) {
        h3->goaway_limit = id.value + 1;
        return 0;
    }
    if (type == H3_MAX_PUSH_ID && id.value + 1 >= h3->push_ids_allowed) {
        h3->push_ids_allowed = id.value + 1;
        return 0;
    }
    /* GOAWAY has risen, MAX_PUSH_ID has fallen, or the frame names a push, and there is none. */
    return h3_fail(conn, H3_ID_ERROR);
}

static int read_frame_with_id(struct quic_conn *conn, struct h3_input piece)
{
    struct h3_session *h3 = &conn->h3;
    if (h3->payload_len < H3_PAYLOAD_KEPT) {
        memcpy(h3->payload + h3->payload_len, piece.bytes,
               MIN(piece.len, sizeof(h3->payload) - h3->payload_len));
    }
    h3->payload_len = (uint8_t)MIN(h3->payload_len + piece.len, sizeof(h3->payload) + 1);
    return h3->control_frame.left == 0 ? end_frame_with_id(conn, h3->control_frame.type) : 0;
}

static int read_control(struct quic_conn *conn, struct h3_uni_stream *stream, struct h3_input in)
{
    struct h3_frame *frame = &conn->h3.control_frame;
    int rv = 0;
    while (rv == 0 && in.len != 0) {
        if (frame->part != H3_IN_PAYLOAD) {
            if (!h3_read_frame_header(frame, &in)) {
                break;
            }
            rv = begin_frame(conn, frame);
        }
        const struct h3_input payload = h3_read_payload(frame, &in);
        if (rv == 0 && frame->type == H3_SETTINGS) {
            rv = read_settings(conn, &stream->varint, payload);
        } else if (rv == 0 && begins_with_id(frame->type)) {
            rv = read_frame_with_id(conn, payload);
        }
    }
    return rv;
}

/* ---- QPACK ---- */

static int read_encoder(struct quic_conn *conn, struct h3_input in)
{
    for (size_t i = 0; i < in.len; i++) {
        if (in.bytes[i] != SET_CAPACITY_TO_ZERO) {
            return h3_fail(conn, H3_QPACK_ENCODER_STREAM_ERROR);
        }
    }
    return 0;
}

/* Without a dynamic table only Stream Cancellation is valid. varint.left marks its further bytes.
 */
static int read_decoder(struct quic_conn *conn, struct h3_uni_stream *stream, struct h3_input in)
{
    for (size_t i = 0; i < in.len; i++) {
        uint8_t byte = in.bytes[i];
        if (stream->varint.left == 0 && (byte & 0xc0U) != 0x40) {
            return h3_fail(conn, H3_QPACK_DECODER_STREAM_ERROR);
        }
        stream->varint.left = stream->varint.left != 0 ? byte >= 0x80 : byte == 0x7f;
    }
    return 0;
}

int h3_uni_input(struct quic_conn *conn, int64_t id, struct h3_input in)
{
    struct h3_uni_stream *stream = find(conn, id);
    int rv = h3_charge(conn, (int32_t)(in.len / BYTES_PER_UNIT) + 1);
    if (rv != 0 || stream == NULL) {
        return rv != 0 ? rv : h3_fail(conn, H3_EXCESSIVE_LOAD);
    }
    if (stream->kind == H3_UNI_NEW && h3_read_varint(&stream->varint, &in)) {
        rv = begin_stream(conn, stream, stream->varint.value);
    }
    return rv != 0                          ? rv
           : stream->kind == H3_UNI_CONTROL ? read_control(conn, stream, in)
           : stream->kind == H3_UNI_ENCODER ? read_encoder(conn, in)
           : stream->kind == H3_UNI_DECODER ? read_decoder(conn, stream, in)
                                            : 0;
}

int h3_uni_ended(struct quic_conn *conn, int64_t id)
{
    const struct h3_uni_stream *stream = find(conn, id);
    bool is_critical =
        stream != NULL && stream->kind != H3_UNI_NEW && stream->kind != H3_UNI_IGNORED;
    return is_critical ? h3_fail(conn, H3_CLOSED_CRITICAL_STREAM)
                       : h3_charge(conn, FLOOD_COST_RESET);
}
