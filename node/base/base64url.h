/*
 * Base64url without padding, as JOSE and ACME use it (RFC 4648 section 5, RFC 7515 section 2).
 * Thread: any; all functions are pure.
 */
#ifndef SKEIN_NODE_BASE_BASE64URL_H
#define SKEIN_NODE_BASE_BASE64URL_H

#include "node/base/defs.h"

/* Returns NUL-terminated text, which the caller frees with mem_free. */
char *base64url_encode(const void *bytes, size_t len);

/* Accepts only what base64url_encode produces: no padding, no whitespace and no stray bits in the
 * last character. Also fails if the result exceeds `room` bytes. A failure may leave bytes in out.
 */
MUST_CHECK bool base64url_decode(const char *text, size_t len, uint8_t *out, size_t room,
                                 size_t *ret_len);

/* Returns the length without the padding of RFC 4648. Padding of the wrong length or in the wrong
 * place is still counted, so that base64url_decode refuses it. */
size_t base64_unpadded_len(const char *text, size_t len);

#endif
