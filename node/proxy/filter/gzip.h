/*
 * The gzip stream behind an encoder. A build has either gzip_isal.c or gzip_zlib.c.
 */
#ifndef SKEIN_NODE_PROXY_FILTER_GZIP_H
#define SKEIN_NODE_PROXY_FILTER_GZIP_H

#include "node/proxy/filter/compression.h"

struct gzip_stream;

/* The window is limited to deflate's 15 bits. Returns NULL if out of memory. */
struct gzip_stream *gzip_stream_new(int window_bits, encoder_sink *sink, void *ctx);
void gzip_stream_free(struct gzip_stream *gzip); /* accepts NULL */

/* Consumes all input, and keeps no pointer to it. Returns false if the library fails. After the
 * end of the stream, a call has no output. */
bool gzip_stream_write(struct gzip_stream *gzip, const uint8_t *bytes, size_t len,
                       enum encoder_mode mode);

#endif
