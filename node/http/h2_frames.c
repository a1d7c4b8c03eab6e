/*
 * Checks of HTTP/2 frame headers; see h2_frames.h.
 */
#include "node/http/h2_frames.h"

#include "node/base/byte_order.h"
#include "node/http/h2_block.h"

#include <string.h>

enum { TYPE = 3, FLAGS = 4, STREAM = 5, HEADER_BYTES = 9, PRIORITY_BYTES = 5, TRACKED = 64 };

void h2_frames_init(struct h2_frames *frames)
{
    *frames = (struct h2_frames){.skip = NGHTTP2_CLIENT_MAGIC_LEN};
}

static uint32_t read_id(const uint8_t *at)
{
    return get_be32(at) & INT32_MAX;
}

/* The header, and the payload up to the end of the stream dependency or priority, if any. */
static size_t prefix_size(const struct h2_frames *frames)
{
    const uint8_t *frame = frames->prefix;
    size_t more = 0;
    if (frames->prefix_len < HEADER_BYTES) {
        return HEADER_BYTES;
    }
    if (frame[TYPE] == NGHTTP2_PRIORITY) {
        more = 4;
    } else if (frame[TYPE] == NGHTTP2_PRIORITY_UPDATE) {
        more = MIN((size_t)get_be(frame, 3), sizeof(frames->prefix) - HEADER_BYTES);
    } else if (frame[TYPE] == NGHTTP2_HEADERS && (frame[FLAGS] & NGHTTP2_FLAG_PRIORITY) != 0) {
        more = (frame[FLAGS] & NGHTTP2_FLAG_PADDED) != 0 ? 5 : 4;
    }
    return HEADER_BYTES + (more <= (uint32_t)get_be(frame, 3) ? more : 0);
}

/* A new stream closes all unused streams below it. */
static void open_stream(struct h2_frames *frames, uint32_t id)
{
    uint32_t steps = (id - frames->highest + 1) / 2;
    uint64_t open = steps < TRACKED ? ~frames->closed << steps : 0;
    frames->closed = ~(open | 1);
    frames->used = (steps < TRACKED ? frames->used << steps : 0) | 1;
    frames->highest = id;
}

/* For HEADERS, DATA and RST_STREAM. */
static struct h2_frame_error check_state(struct h2_frames *frames, uint8_t type, uint32_t id)
{
    if (type == NGHTTP2_HEADERS && id > frames->highest) {
        open_stream(frames, id);
    }
    if (id > frames->highest || (frames->highest - id) / 2 >= TRACKED) {
        return (struct h2_frame_error){0};
    }
    uint64_t bit = UINT64_C(1) << (frames->highest - id) / 2;
    if ((frames->closed & bit) != 0 && type == NGHTTP2_HEADERS) {
        bool used = (frames->used & bit) != 0;
        return (struct h2_frame_error){.code =
                                           used ? NGHTTP2_STREAM_CLOSED : NGHTTP2_PROTOCOL_ERROR};
    }
    if ((frames->closed & bit) != 0 && type == NGHTTP2_DATA) {
        frames->closed &= ~bit; /* frames after the server's reset are ignored */
        return (struct h2_frame_error){NGHTTP2_STREAM_CLOSED, (int32_t)id};
    }
    if (type == NGHTTP2_RST_STREAM || (frames->prefix[FLAGS] & NGHTTP2_FLAG_END_STREAM) != 0) {
        frames->closed |= bit;
    }
    return (struct h2_frame_error){0};
}

static struct h2_frame_error read_priority_update(struct h2_frames *frames)
{
    const uint8_t *payload = frames->prefix + HEADER_BYTES;
    size_t len = (size_t)get_be(frames->prefix, 3);
    if (len < 4) {
        return (struct h2_frame_error){.code = NGHTTP2_FRAME_SIZE_ERROR};
    }
    if (read_id(frames->prefix + STREAM) != 0 || read_id(payload) % 2 == 0) {
        return (struct h2_frame_error){.code = NGHTTP2_PROTOCOL_ERROR}; /* we push no streams */
    }
    if (len - 4 <= H2_PRIORITY_VALUE_MAX) {
        frames->update.stream_id = (int32_t)read_id(payload);
        frames->update.priority = h2_priority_parse((const char *)payload + 4, len - 4);
    }
    return (struct h2_frame_error){0};
}

static struct h2_frame_error check_frame(struct h2_frames *frames)
{
    const uint8_t *frame = frames->prefix;
    uint8_t type = frame[TYPE];
    if (type == NGHTTP2_PRIORITY_UPDATE) {
        return read_priority_update(frames);
    }
    uint32_t id = read_id(frame + STREAM);
    bool depends_on_itself =
        frames->prefix_len > HEADER_BYTES && read_id(frame + frames->prefix_len - 4) == id;
    if (type == NGHTTP2_PRIORITY && (uint32_t)get_be(frame, 3) != PRIORITY_BYTES) {
        return (struct h2_frame_error){.code = NGHTTP2_FRAME_SIZE_ERROR};
    }
    if (depends_on_itself || (type == NGHTTP2_PRIORITY && id == 0)) {
        return (struct h2_frame_error){.code = NGHTTP2_PROTOCOL_ERROR};
    }
    bool changes_state =
        type == NGHTTP2_HEADERS || type == NGHTTP2_DATA || type == NGHTTP2_RST_STREAM;
    return changes_state && id % 2 == 1 ? check_state(frames, type, id)
                                        : (struct h2_frame_error){0};
}

size_t h2_frames_scan(struct h2_frames *frames, const uint8_t *bytes, size_t len,
                      struct h2_frame_error *ret_error)
{
    size_t at = 0;
    *ret_error = (struct h2_frame_error){0};
    frames->update.stream_id = 0;
    while (at < len && ret_error->code == 0 && frames->update.stream_id == 0) {
        size_t count = MIN(len - at, (size_t)frames->skip);
        frames->skip -= (uint32_t)count;
        at += count;
        count = MIN(len - at, prefix_size(frames) - frames->prefix_len);
        memcpy(frames->prefix + frames->prefix_len, bytes + at, count);
        frames->prefix_len += (uint8_t)count;
        at += count;
        if (frames->prefix_len == prefix_size(frames)) {
            *ret_error = check_frame(frames);
            frames->skip = (uint32_t)get_be(frames->prefix, 3) + HEADER_BYTES - frames->prefix_len;
            frames->prefix_len = 0;
        }
    }
    return at;
}
