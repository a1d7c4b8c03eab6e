/*
 * Validates EdDSA public keys (RFC 8032), which OpenSSL imports unchecked. Thread: any; pure.
 */
#ifndef SKEIN_NODE_AUTH_EDWARDS_H
#define SKEIN_NODE_AUTH_EDWARDS_H

#include "node/base/defs.h"

enum { ED25519_KEY_BYTES = 32, ED448_KEY_BYTES = 57 };

/* Returns whether the bytes encode a point of the curve that their length selects. Refuses the
 * points of small order, such as a key of zeros, for which anyone can make a signature. */
MUST_CHECK bool edwards_key_is_valid(const uint8_t *bytes, size_t len);

#endif
