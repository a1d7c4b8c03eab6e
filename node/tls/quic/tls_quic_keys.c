/*
 * Derives the keys of QUIC packets, and seals and opens packets with them (RFC 9001 5).
 */
#include "node/base/mem.h"
#include "node/tls/crypto.h"
#include "node/tls/tls_err.h"
#include "node/tls/tls_lib_int.h"

#include <openssl/core_names.h>
#include <openssl/kdf.h>
#include <string.h>

enum { KEY_MAX = 32, LABEL_MAX = 16 };

static const struct {
    const char *packet;
    const char *header;
    const char *digest;
    size_t key_len;
} suites[TLS_QUIC_SUITES] = {
    [TLS_QUIC_AES_128] = {"AES-128-GCM", "AES-128-ECB", "SHA256", 16},
    [TLS_QUIC_AES_256] = {"AES-256-GCM", "AES-256-ECB", "SHA384", 32},
    [TLS_QUIC_CHACHA20] = {"ChaCha20-Poly1305", "ChaCha20", "SHA256", 32},
};

/* Fetches the algorithms of a suite on first use. Returns NULL if one is missing. */
static const struct tls_quic_algorithms *algorithms(struct tls_lib *lib, enum tls_quic_suite suite)
{
    struct tls_quic_algorithms *at = &lib->quic[suite];
    if (at->kdf == NULL) {
        const OSSL_PARAM params[] = {
            OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, unconst(suites[suite].digest),
                                             0),
            OSSL_PARAM_construct_end(),
        };
        at->kdf = EVP_KDF_CTX_new(lib->kdf);
        if (at->kdf != NULL && EVP_KDF_CTX_set_params(at->kdf, params) == 1) {
            at->packet = EVP_CIPHER_fetch(lib->libctx, suites[suite].packet, NULL);
            at->header = EVP_CIPHER_fetch(lib->libctx, suites[suite].header, NULL);
        }
    }
    return at->packet != NULL && at->header != NULL ? at : NULL;
}

void tls_quic_algorithms_free(struct tls_lib *lib)
{
    for (size_t i = 0; i < TLS_QUIC_SUITES; i++) {
        EVP_KDF_CTX_free(lib->quic[i].kdf);
        EVP_CIPHER_free(lib->quic[i].packet);
        EVP_CIPHER_free(lib->quic[i].header);
    }
}

/* HKDF-Expand-Label of RFC 8446 7.1, without a context. The label is `prefix` and `label`. */
static bool expand(struct tls_lib *lib, const struct tls_quic_secret *secret, const char *prefix,
                   const char *label, uint8_t *out, size_t len)
{
    const struct tls_quic_algorithms *with = algorithms(lib, secret->suite);
    char info[sizeof("LLNtls13 ") + LABEL_MAX] = {0, (char)len};
    char *end = stpcpy(stpcpy(stpcpy(info + 3, "tls13 "), prefix), label);
    info[2] = (char)(end - info - 3);
    int mode = EVP_KDF_HKDF_MODE_EXPAND_ONLY;
    const OSSL_PARAM params[] = {
        OSSL_PARAM_construct_int(OSSL_KDF_PARAM_MODE, &mode),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_KEY, unconst(secret->bytes),
                                          tls_quic_secret_len(secret->suite)),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_INFO, info, (size_t)(end - info) + 1),
        OSSL_PARAM_construct_end(),
    };
    return with != NULL && EVP_KDF_derive(with->kdf, out, len, params) == 1;
}

bool tls_quic_initial_secrets(struct tls_lib *lib, const uint8_t *cid, size_t cid_len,
                              struct tls_quic_secret *ret_client,
                              struct tls_quic_secret *ret_server)
{
    static const uint8_t salt[] = {0x38, 0x76, 0x2c, 0xf7, 0xf5, 0x59, 0x34, 0xb3, 0x4d, 0x17,
                                   0x9a, 0xe6, 0xa4, 0xc8, 0x0c, 0xad, 0xcc, 0xbb, 0x7f, 0x0a};
    const struct tls_quic_algorithms *with = algorithms(lib, TLS_QUIC_AES_128);
    struct tls_quic_secret initial = {.suite = TLS_QUIC_AES_128};
    size_t len = tls_quic_secret_len(initial.suite);
    int mode = EVP_KDF_HKDF_MODE_EXTRACT_ONLY;
    const OSSL_PARAM params[] = {
        OSSL_PARAM_construct_int(OSSL_KDF_PARAM_MODE, &mode),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_KEY, unconst(cid), cid_len),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_SALT, unconst(salt), sizeof(salt)),
        OSSL_PARAM_construct_end(),
    };
    ret_client->suite = ret_server->suite = initial.suite;
    return with != NULL && EVP_KDF_derive(with->kdf, initial.bytes, len, params) == 1 &&
           expand(lib, &initial, "client ", "in", ret_client->bytes, len) &&
           expand(lib, &initial, "server ", "in", ret_server->bytes, len);
}

bool tls_quic_next_secret(struct tls_lib *lib, const struct tls_quic_secret *secret,
                          uint8_t *ret_bytes)
{
    return expand(lib, secret, "quic ", "ku", ret_bytes, tls_quic_secret_len(secret->suite));
}

static EVP_CIPHER_CTX *ctx_of(struct tls_quic_key *key)
{
    return (EVP_CIPHER_CTX *)key;
}

static struct tls_quic_key *key_new(const EVP_CIPHER *cipher, const uint8_t *bytes, bool seals)
{
    EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
    if (ctx != NULL && EVP_CipherInit_ex2(ctx, cipher, bytes, NULL, seals, NULL) != 1) {
        EVP_CIPHER_CTX_free(ctx);
        return NULL;
    }
    return (struct tls_quic_key *)ctx;
}

static struct tls_quic_key *derive_aead(struct tls_lib *lib, const struct tls_quic_secret *secret,
                                        const char *prefix, bool seals, uint8_t *ret_iv)
{
    uint8_t bytes[KEY_MAX];
    bool derived = expand(lib, secret, prefix, "key", bytes, suites[secret->suite].key_len) &&
                   expand(lib, secret, prefix, "iv", ret_iv, TLS_QUIC_IV_BYTES);
    struct tls_quic_key *key =
        derived ? key_new(lib->quic[secret->suite].packet, bytes, seals) : NULL;
    crypto_wipe(bytes, sizeof(bytes));
    return key;
}

struct tls_quic_key *tls_quic_packet_key(struct tls_lib *lib, const struct tls_quic_secret *secret,
                                         bool seals, uint8_t ret_iv[TLS_QUIC_IV_BYTES])
{
    return derive_aead(lib, secret, "quic ", seals, ret_iv);
}

struct tls_quic_key *tls_quic_record_key(struct tls_lib *lib, const struct tls_quic_secret *secret,
                                         uint8_t ret_iv[TLS_QUIC_IV_BYTES])
{
    return derive_aead(lib, secret, "", true, ret_iv);
}

struct tls_quic_key *tls_quic_header_key(struct tls_lib *lib, const struct tls_quic_secret *secret)
{
    uint8_t bytes[KEY_MAX];
    bool derived = expand(lib, secret, "quic ", "hp", bytes, suites[secret->suite].key_len);
    struct tls_quic_key *key =
        derived ? key_new(lib->quic[secret->suite].header, bytes, true) : NULL;
    crypto_wipe(bytes, sizeof(bytes));
    return key;
}

struct tls_quic_key *tls_quic_fixed_key(struct tls_lib *lib, const uint8_t *bytes)
{
    const struct tls_quic_algorithms *with = algorithms(lib, TLS_QUIC_AES_128);
    return with != NULL ? key_new(with->packet, bytes, true) : NULL;
}

void tls_quic_key_free(struct tls_quic_key *key)
{
    EVP_CIPHER_CTX_free(ctx_of(key));
}

bool tls_quic_seal(struct tls_quic_key *key, const struct tls_quic_packet *packet, uint8_t *out)
{
    EVP_CIPHER_CTX *ctx = ctx_of(key);
    OSSL_PARAM tag[] = {
        OSSL_PARAM_octet_string(OSSL_CIPHER_PARAM_AEAD_TAG, out + packet->len, TLS_QUIC_TAG_BYTES),
        OSSL_PARAM_END,
    };
    int len = 0;
    return EVP_EncryptInit_ex2(ctx, NULL, NULL, packet->nonce, NULL) == 1 &&
           EVP_EncryptUpdate(ctx, NULL, &len, packet->header, (int)packet->header_len) == 1 &&
           EVP_EncryptUpdate(ctx, out, &len, packet->payload, (int)packet->len) == 1 &&
           EVP_EncryptFinal_ex(ctx, out + packet->len, &len) == 1 &&
           EVP_CIPHER_CTX_get_params(ctx, tag) == 1;
}

bool tls_quic_open(struct tls_quic_key *key, const struct tls_quic_packet *packet, uint8_t *out)
{
    if (packet->len < TLS_QUIC_TAG_BYTES) {
        return false;
    }
    EVP_CIPHER_CTX *ctx = ctx_of(key);
    size_t plain_len = packet->len - TLS_QUIC_TAG_BYTES;
    const OSSL_PARAM tag[] = {
        OSSL_PARAM_octet_string(OSSL_CIPHER_PARAM_AEAD_TAG, unconst(packet->payload + plain_len),
                                TLS_QUIC_TAG_BYTES),
        OSSL_PARAM_END,
    };
    int len = 0;
    if (EVP_DecryptInit_ex2(ctx, NULL, NULL, packet->nonce, tag) == 1 &&
        EVP_DecryptUpdate(ctx, NULL, &len, packet->header, (int)packet->header_len) == 1 &&
        EVP_DecryptUpdate(ctx, out, &len, packet->payload, (int)plain_len) == 1 &&
        EVP_DecryptFinal_ex(ctx, out + plain_len, &len) == 1) {
        return true;
    }
    tls_err_clear();
    return false;
}

bool tls_quic_mask(struct tls_quic_key *key, const uint8_t sample[TLS_QUIC_SAMPLE_BYTES],
                   uint8_t ret_mask[TLS_QUIC_MASK_BYTES])
{
    static const uint8_t zeros[TLS_QUIC_SAMPLE_BYTES];
    EVP_CIPHER_CTX *ctx = ctx_of(key);
    uint8_t block[2 * TLS_QUIC_SAMPLE_BYTES] = {0};
    int len = 0;
    bool is_aes = EVP_CIPHER_CTX_get_block_size(ctx) == TLS_QUIC_SAMPLE_BYTES;
    bool done = (is_aes || EVP_EncryptInit_ex2(ctx, NULL, NULL, sample, NULL) == 1) &&
                EVP_EncryptUpdate(ctx, block, &len, is_aes ? sample : zeros, sizeof(zeros)) == 1;
    memcpy(ret_mask, block, TLS_QUIC_MASK_BYTES);
    return done;
}
