/*
 * The integers and frame headers of HTTP/3, read from input that may be split anywhere.
 */
#include "node/base/byte_order.h"
#include "node/proxy/quic/h3.h"

bool h3_read_varint(struct h3_varint *varint, struct h3_input *in)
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
