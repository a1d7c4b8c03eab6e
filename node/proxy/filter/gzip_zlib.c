/*
 * gzip with zlib, for builds without ISA-L.
 */
#include "node/proxy/filter/gzip.h"

#include "node/base/mem.h"

#define ZLIB_CONST
#include <zlib.h>

enum {
    OUTPUT_BYTES = 16384,
    GZIP_WRAPPER = 16, /* added to the window bits */
    LEVEL = 4,
};

struct gzip_stream {
    encoder_sink *sink;
    void *ctx;
    z_stream zlib;
};

struct gzip_stream *gzip_stream_new(int window_bits, encoder_sink *sink, void *ctx)
{
    struct gzip_stream *gzip = mem_new(sizeof(*gzip));
    gzip->sink = sink;
    gzip->ctx = ctx;
    int bits = MIN(window_bits, MAX_WBITS);
    int memory_level = bits - 7; /* one hash slot per byte of the window */
    if (deflateInit2(&gzip->zlib, LEVEL, Z_DEFLATED, bits + GZIP_WRAPPER, memory_level,
                     Z_DEFAULT_STRATEGY) != Z_OK) {
        MEM_FREE(gzip);
    }
    return gzip;
}

void gzip_stream_free(struct gzip_stream *gzip)
{
    if (gzip != NULL) {
        (void)deflateEnd(&gzip->zlib); /* it reports an unfinished stream, and frees it anyway */
        mem_free(gzip);
    }
}

bool gzip_stream_write(struct gzip_stream *gzip, const uint8_t *bytes, size_t len,
                       enum encoder_mode mode)
{
    static const int modes[] = {Z_NO_FLUSH, Z_SYNC_FLUSH, Z_FINISH};
    uint8_t out[OUTPUT_BYTES];
    z_stream *stream = &gzip->zlib;
    stream->next_in = bytes;
    stream->avail_in = (uInt)len;
    int rc = Z_OK;
    do {
        stream->next_out = out;
        stream->avail_out = sizeof(out);
        rc = deflate(stream, modes[mode]);
        if (stream->avail_out != sizeof(out)) {
            gzip->sink(gzip->ctx, (const char *)out, sizeof(out) - stream->avail_out);
        }
    } while (stream->avail_out == 0);
    stream->next_out = NULL;
    return rc != Z_STREAM_ERROR;
}
