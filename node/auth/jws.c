/*
 * Verifies JWS signatures with OpenSSL, which gets only signatures of the key's exact length.
 */
#include "node/auth/jws.h"

#include <openssl/ec.h>
#include <openssl/err.h>
#include <openssl/rsa.h>
#include <string.h>

static const struct jws_algorithm algorithms[] = {
    {"HS256", "SHA256", JWS_SECRET, false},
    {"HS384", "SHA384", JWS_SECRET, false},
    {"HS512", "SHA512", JWS_SECRET, false},
    {"RS256", "SHA256", JWS_RSA, false},
    {"RS384", "SHA384", JWS_RSA, false},
    {"RS512", "SHA512", JWS_RSA, false},
    {"PS256", "SHA256", JWS_RSA, true},
    {"PS384", "SHA384", JWS_RSA, true},
    {"PS512", "SHA512", JWS_RSA, true},
    {"ES256", "SHA256", JWS_P256, false},
    {"ES384", "SHA384", JWS_P384, false},
    {"ES512", "SHA512", JWS_P521, false},
    {"EdDSA", NULL, JWS_ED25519 | JWS_ED448, false},
    {"Ed25519", NULL, JWS_ED25519, false},
    {"Ed448", NULL, JWS_ED448, false},
};

const struct jws_algorithm *jws_algorithm_find(const struct json_node *name)
{
    for (size_t i = 0; i < ARRAY_LEN(algorithms); i++) {
        if (json_node_is_text(name, algorithms[i].name)) {
            return &algorithms[i];
        }
    }
    return NULL;
}

bool jws_key_allows(const struct jws_key *key, const struct jws_algorithm *algorithm)
{
    /* EdDSA and the name of the key's curve are one algorithm. */
    return (algorithm->key_types & key->type) != 0 &&
           (key->only == NULL || key->only == algorithm || algorithm->digest == NULL);
}

static bool verify_mac(const char *secret, const char *digest, const char *input, size_t input_len,
                       const uint8_t *signature, size_t len)
{
    uint8_t mac[EVP_MAX_MD_SIZE];
    size_t mac_len = 0;
    return EVP_Q_mac(NULL, "HMAC", NULL, digest, NULL, secret, strlen(secret),
                     (const uint8_t *)input, input_len, mac, sizeof(mac), &mac_len) != NULL &&
           mac_len == len && CRYPTO_memcmp(mac, signature, len) == 0;
}

static bool verify_public(EVP_PKEY *key, const struct jws_algorithm *algorithm, const char *input,
                          size_t input_len, const uint8_t *signature, size_t len)
{
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    EVP_PKEY_CTX *options = NULL;
    bool valid =
        context != NULL &&
        EVP_DigestVerifyInit_ex(context, &options, algorithm->digest, NULL, NULL, key, NULL) == 1 &&
        (!algorithm->pss ||
         (EVP_PKEY_CTX_set_rsa_padding(options, RSA_PKCS1_PSS_PADDING) == 1 &&
          EVP_PKEY_CTX_set_rsa_pss_saltlen(options, RSA_PSS_SALTLEN_DIGEST) == 1)) &&
        EVP_DigestVerify(context, signature, len, (const uint8_t *)input, input_len) == 1;
    EVP_MD_CTX_free(context);
    return valid;
}

/* JWS concatenates R and S, and OpenSSL wants them in DER. */
static bool verify_ecdsa(EVP_PKEY *key, const struct jws_algorithm *algorithm, const char *input,
                         size_t input_len, const uint8_t *signature, size_t len)
{
    ECDSA_SIG *pair = ECDSA_SIG_new();
    BIGNUM *r = BN_bin2bn(signature, (int)(len / 2), NULL);
    BIGNUM *s = BN_bin2bn(signature + len / 2, (int)(len / 2), NULL);
    uint8_t *der = NULL;
    int der_len = 0;
    if (pair != NULL && ECDSA_SIG_set0(pair, r, s) == 1) {
        der_len = i2d_ECDSA_SIG(pair, &der);
    } else {
        BN_free(r);
        BN_free(s);
    }
    bool valid =
        der_len > 0 && verify_public(key, algorithm, input, input_len, der, (size_t)der_len);
    OPENSSL_free(der);
    ECDSA_SIG_free(pair);
    return valid;
}

bool jws_verify(const struct jws_key *key, const struct jws_algorithm *algorithm, const char *input,
                size_t input_len, const uint8_t *signature, size_t len)
{
    bool valid = false;
    if (key->type == JWS_SECRET) {
        valid = verify_mac(key->secret, algorithm->digest, input, input_len, signature, len);
    } else if (len == key->signature_len) {
        bool ecdsa = (key->type & (JWS_P256 | JWS_P384 | JWS_P521)) != 0;
        valid = (ecdsa ? verify_ecdsa : verify_public)(key->public_key, algorithm, input, input_len,
                                                       signature, len);
    }
    ERR_clear_error(); /* TLS connections of this thread share the error queue */
    return valid;
}
