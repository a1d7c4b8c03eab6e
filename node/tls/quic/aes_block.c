/*
 * Keeps a keyed OpenSSL context for each direction, so that a block needs no lookup.
 */
#include "node/tls/quic/aes_block.h"

#include "node/base/check.h"
#include "node/base/mem.h"

#include <openssl/evp.h>

struct aes_block {
    EVP_CIPHER_CTX *encrypt;
    EVP_CIPHER_CTX *decrypt;
};

static EVP_CIPHER_CTX *context_new(const uint8_t key[AES_BLOCK_KEY_BYTES], int encrypt)
{
    EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
    bool is_ready = ctx != NULL &&
                    EVP_CipherInit_ex2(ctx, EVP_aes_128_ecb(), key, NULL, encrypt, NULL) == 1 &&
                    EVP_CIPHER_CTX_set_padding(ctx, 0) == 1;
    ASSERT(is_ready);
    return ctx;
}

struct aes_block *aes_block_new(const uint8_t key[AES_BLOCK_KEY_BYTES])
{
    struct aes_block *cipher = mem_new(sizeof(*cipher));
    cipher->encrypt = context_new(key, 1);
    cipher->decrypt = context_new(key, 0);
    return cipher;
}

void aes_block_free(struct aes_block *cipher)
{
    if (cipher != NULL) {
        EVP_CIPHER_CTX_free(cipher->encrypt); /* wipes the key */
        EVP_CIPHER_CTX_free(cipher->decrypt);
        mem_free(cipher);
    }
}

static void transform(EVP_CIPHER_CTX *ctx, const uint8_t *in, uint8_t *out)
{
    int len = 0;
    int result = EVP_CipherUpdate(ctx, out, &len, in, AES_BLOCK_BYTES);
    ASSERT(result == 1 && len == AES_BLOCK_BYTES);
}

void aes_block_encrypt(struct aes_block *cipher, const uint8_t in[AES_BLOCK_BYTES],
                       uint8_t out[AES_BLOCK_BYTES])
{
    transform(cipher->encrypt, in, out);
}

void aes_block_decrypt(struct aes_block *cipher, const uint8_t in[AES_BLOCK_BYTES],
                       uint8_t out[AES_BLOCK_BYTES])
{
    transform(cipher->decrypt, in, out);
}
