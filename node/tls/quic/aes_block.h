/*
 * AES-128 on single blocks: a keyed permutation of 16-byte values, such as QUIC connection IDs.
 * Thread: a struct aes_block belongs to one.
 */
#ifndef SKEIN_NODE_TLS_QUIC_AES_BLOCK_H
#define SKEIN_NODE_TLS_QUIC_AES_BLOCK_H

#include "node/base/defs.h"

enum { AES_BLOCK_BYTES = 16, AES_BLOCK_KEY_BYTES = 16 };

struct aes_block;

/* Never returns NULL. */
struct aes_block *aes_block_new(const uint8_t key[AES_BLOCK_KEY_BYTES]);
void aes_block_free(struct aes_block *cipher); /* accepts NULL */

void aes_block_encrypt(struct aes_block *cipher, const uint8_t in[AES_BLOCK_BYTES],
                       uint8_t out[AES_BLOCK_BYTES]);
void aes_block_decrypt(struct aes_block *cipher, const uint8_t in[AES_BLOCK_BYTES],
                       uint8_t out[AES_BLOCK_BYTES]);

#endif
