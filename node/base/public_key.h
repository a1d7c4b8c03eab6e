/*
 * Recognizes public keys and certificates in text that should be a secret. Thread: any; pure.
 */
#ifndef SKEIN_NODE_BASE_PUBLIC_KEY_H
#define SKEIN_NODE_BASE_PUBLIC_KEY_H

#include "node/base/defs.h"

/* Finds PEM, DER, JWK, OpenSSH, XML and OpenSSL's text dump, also inside base64 or hexadecimal.
 * A bare modulus or curve point looks like a random secret and is not found. */
bool public_key_in_text(const char *text);

#endif
