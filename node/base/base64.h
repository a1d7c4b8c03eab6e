/*
 * Base64, and base64url without padding as JOSE and ACME use it (RFC 4648, RFC 7515 section 2).
 * Thread: any; all functions are pure.
 */
#ifndef SKEIN_NODE_BASE_BASE64_H
#define SKEIN_NODE_BASE_BASE64_H

#include "node/base/defs.h"
#include "node/base/errors.h"

/* Both return NUL-terminated text, which the caller frees with mem_free. */
char *base64_encode(const void *bytes, size_t len);
char *base64url_encode(const void *bytes, size_t len);

/* Accepts only what base64url_encode produces: no padding, no whitespace and no stray bits in the
 * last character. Also fails if the result exceeds `room` bytes. A failure may leave bytes in out.
 */
MUST_CHECK bool base64url_decode(const char *text, size_t len, uint8_t *out, size_t room,
                                 size_t *ret_len);

/* The same for what base64_encode produces. */
MUST_CHECK bool base64_decode_strict(const char *text, size_t len, uint8_t *out, size_t room,
                                     size_t *ret_len);

/* Accepts both alphabets, and optional padding. Free *ret_bytes with mem_free. RC_INVALID. */
MUST_CHECK int base64_decode(const char *text, size_t len, uint8_t **ret_bytes, size_t *ret_len);

/* The value of a digit of either alphabet, or -1. */
int base64_value(char digit);

/* Returns the length without the padding of RFC 4648. Padding of the wrong length or in the wrong
 * place is still counted, so that base64url_decode refuses it. */
size_t base64_unpadded_len(const char *text, size_t len);

#endif
