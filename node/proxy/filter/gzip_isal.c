/*
 * gzip with ISA-L, which needs a fraction of zlib's CPU time.
 */
#include "node/proxy/filter/gzip.h"

#include "node/base/mem.h"

#include <isa-l/igzip_lib.h>

enum {
    OUTPUT_BYTES = 16384,
    LEVEL = 2, /* level 3 saves 3% of the output, and takes twice as long */
    LEVEL_BUFFER_BYTES = ISAL_DEF_LVL2_SMALL,
    FIRST_BLOCK_BYTES = 1024,
};

struct gzip_stream {
    encoder_sink *sink;
    void *ctx;
    bool has_unflushed_input;
    struct isal_zstream isal;
    _Alignas(max_align_t) uint8_t level_buffer[LEVEL_BUFFER_BYTES];
};

struct gzip_stream *gzip_stream_new(int window_bits, encoder_sink *sink, void *ctx)
{
    /* Not zeroed: ISA-L sets up what it reads, and a short response touches few of the pages. */
    struct gzip_stream *gzip = mem_grow(NULL, 1, sizeof(*gzip));
    gzip->sink = sink;
    gzip->ctx = ctx;
    gzip->has_unflushed_input = false;
    isal_deflate_init(&gzip->isal);
    gzip->isal.gzip_flag = IGZIP_GZIP;
    gzip->isal.hist_bits = (uint16_t)MIN(window_bits, ISAL_DEF_MAX_HIST_BITS);
    gzip->isal.level = LEVEL;
    gzip->isal.level_buf = gzip->level_buffer;
    gzip->isal.level_buf_size = sizeof(gzip->level_buffer);
    return gzip;
}

void gzip_stream_free(struct gzip_stream *gzip)
{
    mem_free(gzip);
}

static bool is_done(const struct isal_zstream *isal, enum encoder_mode mode)
{
    enum isal_zstate_state state = isal->internal_state.state;
    if (mode == ENCODER_FINISH) {
        return state == ZSTATE_END;
    }
    return isal->avail_in == 0 && isal->avail_out != 0 &&
           (mode == ENCODER_BUFFER || state == ZSTATE_NEW_HDR);
}

static bool compress_input(struct gzip_stream *gzip, enum encoder_mode mode)
{
    struct isal_zstream *isal = &gzip->isal;
    if (mode != ENCODER_FINISH && !gzip->has_unflushed_input) {
        return true; /* ISA-L would write an empty block for each flush */
    }
    gzip->has_unflushed_input = mode == ENCODER_BUFFER;
    isal->flush = mode == ENCODER_FLUSH ? SYNC_FLUSH : NO_FLUSH;
    isal->end_of_stream = mode == ENCODER_FINISH;
    uint8_t out[OUTPUT_BYTES];
    bool good = true;
    do {
        uint32_t input_before = isal->avail_in;
        isal->next_out = out;
        isal->avail_out = sizeof(out);
        good = isal_deflate(isal) == COMP_OK;
        size_t len = sizeof(out) - isal->avail_out;
        if (len != 0) {
            gzip->sink(gzip->ctx, (const char *)out, len);
        } else if (isal->avail_in == input_before && !is_done(isal, mode)) {
            good = false; /* a call without progress would repeat forever */
        }
    } while (good && !is_done(isal, mode));
    isal->next_out = NULL;
    return good;
}

bool gzip_stream_write(struct gzip_stream *gzip, const uint8_t *bytes, size_t len,
                       enum encoder_mode mode)
{
    struct isal_zstream *isal = &gzip->isal;
    if (isal->internal_state.state == ZSTATE_END) {
        return len == 0;
    }
    isal->next_in = unconst(bytes);
    isal->avail_in = (uint32_t)len;
    gzip->has_unflushed_input |= len != 0;
    /* Until ISA-L has compressed something, each call clears its hash table. A final call also
     * sizes the table for that call's input alone, and so finds no matches in buffered input.
     * An early flush avoids both. */
    bool flushes_first = isal->internal_state.has_hist == IGZIP_NO_HIST &&
                         (mode == ENCODER_FINISH || isal->total_in + len >= FIRST_BLOCK_BYTES);
    if (flushes_first && !compress_input(gzip, ENCODER_FLUSH)) {
        return false;
    }
    return compress_input(gzip, mode);
}
