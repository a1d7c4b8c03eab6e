/*
 * Authenticated encryption that tolerates a repeated nonce, as after the revert of a machine with
 * its memory. A repetition reveals only whether two messages are equal.
 *
 * The construction is AES-GMAC-SIV, the structure that ZeroTier uses, here with three independent
 * keys and a full 128-bit tag. Its bytes are not those of ZeroTier, nor of AES-GCM-SIV (RFC 8452),
 * which OpenSSL 3.0 lacks.
 *
 *   K1 | K2 | K3 = HKDF-SHA256(key, no salt, info "skein siv")
 *   tag          = AES-256(K2, GMAC(K1, nonce, length of the AAD as be64 | AAD | plaintext))
 *   sealed       = AES-256-CTR(K3, tag as the initial counter, plaintext) | tag
 *
 * Thread: a struct siv belongs to one.
 */
#ifndef SKEIN_NODE_TLS_SIV_H
#define SKEIN_NODE_TLS_SIV_H

#include "node/tls/crypto.h"

struct siv;

/* The key may also be that of a struct aead. Never NULL. */
struct siv *siv_new(const struct crypto *crypto, const uint8_t key[AEAD_KEY_BYTES]);
void siv_free(struct siv *siv); /* accepts NULL */

/* As aead_seal and aead_open, with the same sizes. */
void siv_seal(struct siv *siv, const struct aead_frame *frame, const uint8_t *plain, size_t len,
              uint8_t *out);
MUST_CHECK int siv_open(struct siv *siv, const struct aead_frame *frame, const uint8_t *sealed,
                        size_t len, uint8_t *out);

/* A keyed hash of the frame and the plaintext. A part of it can serve as a nonce for AES-GCM. */
void siv_tag(struct siv *siv, const struct aead_frame *frame, const uint8_t *plain, size_t len,
             uint8_t ret_tag[AEAD_TAG_BYTES]);

#endif
