/*
 * PEM text (RFC 7468) without a crypto library: layout repair, and removal of private keys.
 * Thread: any; all functions are pure.
 */
#ifndef SKEIN_NODE_BASE_PEM_H
#define SKEIN_NODE_BASE_PEM_H

#include "node/base/defs.h"

/* These markers replace a private key in a public field. They are stored, so they never change. */
#define PEM_KEY_REMOVED "[private key removed]"         /* the key was never stored */
#define PEM_KEY_EXPOSED "[exposed private key removed]" /* the key had been stored */

struct pem_span {
    size_t off;
    size_t len; /* always longer than either marker */
};

/* Finds a private key: a PEM block, even a truncated one, OpenSSL's text dump, or a PEM file in
 * base64. Text that only quotes a BEGIN line is not a key. */
bool pem_find_key(const char *text, size_t len, struct pem_span *ret_span);

/* Replaces every private key with a marker above, or with "". Zeroes the bytes that this frees at
 * the end, and returns the new length. */
size_t pem_remove_keys(char *text, size_t len, const char *marker);

/* Returns the blocks of the text with LF line ends, no indentation and nothing between them. The
 * result for a file that OpenSSL wrote is that file. The caller frees it with mem_free. */
char *pem_canonical(const char *text);

/*
 * Recognizes public keys and certificates in text that should be a secret. Thread: any; pure.
 */

/* Finds PEM, DER, JWK, OpenSSH, XML and OpenSSL's text dump, also inside base64 or hexadecimal.
 * A bare modulus or curve point looks like a random secret and is not found. */
bool public_key_in_text(const char *text);

#endif
