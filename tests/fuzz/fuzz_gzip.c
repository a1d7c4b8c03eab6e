/* unit: node_proxy fuzz_inflate */
/*
 * A body that is compressed with gzip in pieces. zlib must decode all input so far after each
 * flush, and a complete stream at the end.
 *
 * The first byte selects the window. Each further four describe a piece: two give a length, the
 * third a shift of that length and the kind of content, and the fourth whether it is flushed.
 * The input also seeds the content.
 */
#include "tests/fuzz/support/target.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/proxy/filter/gzip.h"

#include <string.h>

#define ZLIB_CONST
#include <zlib.h>

enum { BODY_MAX = 512 * 1024, STEP_BYTES = 4, GZIP_WRAPPER = 16 };
enum content { CONTENT_RANDOM, CONTENT_RUN, CONTENT_LETTERS, CONTENT_REPEATS, CONTENTS };

struct gzip_check {
    struct gzip_stream *gzip;
    z_stream decoder;
    struct rng rng;
    size_t written;
    bool has_ended;
};

static uint8_t body[BODY_MAX];

static void decode(void *ctx, const char *bytes, size_t len)
{
    struct gzip_check *check = ctx;
    z_stream *decoder = &check->decoder;
    uint8_t out[4096];
    ASSERT(len != 0 && !check->has_ended);
    decoder->next_in = (const uint8_t *)bytes;
    decoder->avail_in = (uInt)len;
    do {
        size_t at = decoder->total_out;
        decoder->next_out = out;
        decoder->avail_out = sizeof(out);
        int rc = inflate(decoder, Z_SYNC_FLUSH);
        ASSERT(rc == Z_OK || rc == Z_STREAM_END || rc == Z_BUF_ERROR);
        ASSERT(decoder->total_out <= check->written);
        ASSERT(memcmp(out, body + at, decoder->total_out - at) == 0);
        check->has_ended = rc == Z_STREAM_END;
    } while (decoder->avail_out == 0 && !check->has_ended);
    decoder->next_out = NULL;
    ASSERT(decoder->avail_in == 0);
}

static void extend_body(struct gzip_check *check, size_t len, enum content content)
{
    size_t distance = 0;
    for (size_t at = check->written; at < check->written + len; at++) {
        uint64_t chance = rng_next(&check->rng);
        if (content == CONTENT_RUN) {
            body[at] = 0;
        } else if (content == CONTENT_LETTERS) {
            body[at] = (uint8_t)('a' + chance % 8);
        } else if (content == CONTENT_REPEATS && distance != 0 && chance % 64 != 0) {
            body[at] = body[at - distance];
        } else {
            body[at] = (uint8_t)(chance >> 8);
            distance = (chance >> 16) % (MIN(at, (size_t)40000) + 1); /* also beyond the window */
        }
    }
    check->written += len;
}

/* The piece has its own memory, which is overwritten afterwards, like a worker's read buffer. */
static void write_piece(struct gzip_check *check, size_t len, enum encoder_mode mode)
{
    uint8_t *piece = mem_dup(body + check->written - len, len);
    ASSERT(gzip_stream_write(check->gzip, piece, len, mode));
    mem_wipe(piece, len);
    mem_free(piece);
    ASSERT(mode == ENCODER_BUFFER || check->decoder.total_out == check->written);
    ASSERT(check->has_ended == (mode == ENCODER_FINISH));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    struct gzip_check check = {0};
    rng_init(&check.rng, crc32(0, data, (uInt)size));
    ASSERT(inflateInit2(&check.decoder, MAX_WBITS + GZIP_WRAPPER) == Z_OK);
    check.gzip = gzip_stream_new(12 + data[0] % 6, decode, &check);
    ASSERT(check.gzip != NULL);
    for (size_t at = 1; at + STEP_BYTES <= size; at += STEP_BYTES) {
        const uint8_t *step = data + at;
        size_t len = ((size_t)step[0] << 9 | (size_t)step[1] << 1 | step[3] >> 7) >> step[2] / 16;
        len = MIN(len, BODY_MAX - check.written);
        extend_body(&check, len, (enum content)(step[2] % CONTENTS));
        write_piece(&check, len, (step[3] & 3) == 1 ? ENCODER_FLUSH : ENCODER_BUFFER);
        if ((step[3] & 3) == 2) {
            write_piece(&check, 0, ENCODER_FLUSH);
        }
    }
    write_piece(&check, 0, ENCODER_FINISH);
    (void)gzip_stream_write(check.gzip, data, 0, ENCODER_FLUSH); /* the filter's last task */
    gzip_stream_free(check.gzip);
    ASSERT(inflateEnd(&check.decoder) == Z_OK);
    return 0;
}
