/*
 * The parts of response compression that tests reach directly.
 */
#ifndef SKEIN_NODE_PROXY_FILTER_COMPRESSION_H
#define SKEIN_NODE_PROXY_FILTER_COMPRESSION_H

#include "node/proxy/api/proxy_policy.h"

/* ---- Negotiation of a content coding (RFC 9110 12.5.3) ---- */

/* The coding's token in Accept-Encoding and Content-Encoding. */
const char *coding_name(enum proxy_coding coding);

/* Returns the offered coding with the highest weight in this Accept-Encoding value; the earlier
 * offer wins a tie. Returns PROXY_IDENTITY if the client accepts none or prefers identity. */
enum proxy_coding accept_encoding_choose(const char *value, size_t len,
                                         const enum proxy_coding *offered, size_t count);

/*
 * Streaming gzip, Brotli and Zstandard encoders behind one interface. Levels and windows are fixed,
 * so the memory of an encoder does not depend on the length of its stream.
 */

struct encoder;

enum encoder_mode {
    ENCODER_BUFFER, /* the encoder may hold the input back */
    ENCODER_FLUSH,  /* the output decodes to all input so far */
    ENCODER_FINISH, /* ends the stream */
};

/* Receives output; len is never 0. */
typedef void encoder_sink(void *ctx, const char *bytes, size_t len);

/* size_hint is the expected input length, or 0 if unknown. Returns NULL if out of memory. */
struct encoder *encoder_new(enum proxy_coding coding, uint64_t size_hint, encoder_sink *sink,
                            void *ctx);
void encoder_free(struct encoder *encoder); /* accepts NULL */

/* Consumes all input. Returns false if the library fails; every later call then fails too. */
bool encoder_write(struct encoder *encoder, const char *bytes, size_t len, enum encoder_mode mode);

#endif
