/*
 * Generates P-256 account keys, and signs requests with ES256 and account bindings with HS256.
 */
#include "node/control/acme/protocol.h"

#include "node/base/base64.h"
#include "node/base/mem.h"
#include "node/control/acme/acme.h"
#include "node/tls/crypto.h"

#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/param_build.h>

enum { P256_BYTES = 32, P256_DER_SIGNATURE_MAX = 72 };

/* ---- keys ---- */

static bool export_number(const EVP_PKEY *pkey, const char *param, json_t *key, const char *name)
{
    uint8_t bytes[P256_BYTES];
    BIGNUM *number = NULL;
    bool ok = EVP_PKEY_get_bn_param(pkey, param, &number) == 1 &&
              BN_bn2binpad(number, bytes, P256_BYTES) == P256_BYTES;
    if (ok) {
        char *text = base64url_encode(bytes, sizeof(bytes));
        field_set_text(key, name, text);
        mem_wipe(text, strlen(text));
        mem_free(text);
    }
    mem_wipe(bytes, sizeof(bytes));
    BN_clear_free(number);
    return ok;
}

json_t *jose_generate_key(void)
{
    EVP_PKEY *pkey = EVP_EC_gen("P-256");
    json_t *key = json_pack("{s:s,s:s}", "kty", "EC", "crv", "P-256");
    if (pkey == NULL || !export_number(pkey, OSSL_PKEY_PARAM_EC_PUB_X, key, "x") ||
        !export_number(pkey, OSSL_PKEY_PARAM_EC_PUB_Y, key, "y") ||
        !export_number(pkey, OSSL_PKEY_PARAM_PRIV_KEY, key, "d")) {
        json_decref(key);
        key = NULL;
    }
    EVP_PKEY_free(pkey);
    return key;
}

/* Signing needs only the private number. Returns NULL if the JWK has none. */
static EVP_PKEY *import_key(const json_t *key)
{
    const char *text = text_at(key, "d");
    uint8_t bytes[P256_BYTES];
    size_t len = 0;
    BIGNUM *number = BN_secure_new();
    OSSL_PARAM_BLD *builder = OSSL_PARAM_BLD_new();
    bool ok =
        number != NULL && builder != NULL &&
        base64url_decode(text, strlen(text), bytes, sizeof(bytes), &len) &&
        BN_bin2bn(bytes, (int)len, number) != NULL && !BN_is_zero(number) &&
        OSSL_PARAM_BLD_push_utf8_string(builder, OSSL_PKEY_PARAM_GROUP_NAME, "P-256", 0) == 1 &&
        OSSL_PARAM_BLD_push_BN(builder, OSSL_PKEY_PARAM_PRIV_KEY, number) == 1;
    OSSL_PARAM *params = ok ? OSSL_PARAM_BLD_to_param(builder) : NULL;
    EVP_PKEY_CTX *ctx = EVP_PKEY_CTX_new_from_name(NULL, "EC", NULL);
    EVP_PKEY *pkey = NULL;
    if (params != NULL && ctx != NULL && EVP_PKEY_fromdata_init(ctx) == 1) {
        (void)EVP_PKEY_fromdata(ctx, &pkey, EVP_PKEY_KEYPAIR, params);
    }
    EVP_PKEY_CTX_free(ctx);
    OSSL_PARAM_free(params);
    OSSL_PARAM_BLD_free(builder);
    BN_clear_free(number);
    mem_wipe(bytes, sizeof(bytes));
    return pkey;
}

json_t *jose_public_key(const json_t *key)
{
    return json_pack("{s:s,s:s,s:s,s:s}", "crv", text_at(key, "crv"), "kty", text_at(key, "kty"),
                     "x", text_at(key, "x"), "y", text_at(key, "y"));
}

char *jose_thumbprint(const json_t *key)
{
    json_t *public_key = jose_public_key(key);
    char *text = json_dumps(public_key, JSON_COMPACT | JSON_SORT_KEYS);
    json_decref(public_key);
    if (text == NULL) {
        return NULL;
    }
    uint8_t digest[SHA256_BYTES];
    crypto_sha256(text, strlen(text), digest);
    mem_free(text);
    return base64url_encode(digest, sizeof(digest));
}

/* ---- signatures ---- */

static char *encode_json(const json_t *value)
{
    char *text = value != NULL ? json_dumps(value, JSON_COMPACT) : NULL;
    char *encoded = text != NULL ? base64url_encode(text, strlen(text)) : mem_strdup("");
    mem_free(text);
    return encoded;
}

/* Returns "HEADER.PAYLOAD", and releases `header`. */
static char *signing_input(json_t *header, const json_t *payload)
{
    char *first = encode_json(header), *second = encode_json(payload);
    char *input = mem_printf("%s.%s", first, second);
    mem_free(first);
    mem_free(second);
    json_decref(header);
    return input;
}

static json_t *flatten(const char *input, const uint8_t *signature, size_t len)
{
    size_t header_len = strcspn(input, ".");
    char *encoded = base64url_encode(signature, len);
    json_t *jws = json_pack("{s:s%,s:s,s:s}", "protected", input, header_len, "payload",
                            input + header_len + 1, "signature", encoded);
    mem_free(encoded);
    return jws;
}

/* JWS wants R and S side by side, where OpenSSL returns DER (RFC 7518 section 3.4). */
static bool sign_es256(EVP_PKEY *pkey, const char *input, uint8_t out[2 * P256_BYTES])
{
    uint8_t der[P256_DER_SIGNATURE_MAX];
    const uint8_t *at = der;
    size_t len = sizeof(der);
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    bool ok = ctx != NULL && EVP_DigestSignInit(ctx, NULL, EVP_sha256(), NULL, pkey) == 1 &&
              EVP_DigestSign(ctx, der, &len, (const uint8_t *)input, strlen(input)) == 1;
    ECDSA_SIG *pair = ok ? d2i_ECDSA_SIG(NULL, &at, (long)len) : NULL;
    ok = pair != NULL && BN_bn2binpad(ECDSA_SIG_get0_r(pair), out, P256_BYTES) == P256_BYTES &&
         BN_bn2binpad(ECDSA_SIG_get0_s(pair), out + P256_BYTES, P256_BYTES) == P256_BYTES;
    ECDSA_SIG_free(pair);
    EVP_MD_CTX_free(ctx);
    return ok;
}

json_t *jose_sign(const json_t *key, json_t *header, const json_t *payload)
{
    uint8_t signature[2 * P256_BYTES];
    EVP_PKEY *pkey = header != NULL ? import_key(key) : NULL;
    char *input = signing_input(header, payload);
    json_t *jws = pkey != NULL && sign_es256(pkey, input, signature)
                      ? flatten(input, signature, sizeof(signature))
                      : NULL;
    mem_free(input);
    EVP_PKEY_free(pkey);
    return jws;
}

json_t *jose_sign_hmac(const char *secret, json_t *header, const json_t *payload)
{
    /* Settings accept padding and stray bits. Zero digits complete the last group instead. */
    size_t digits = strcspn(secret, "="), padded = (digits + 3) / 4 * 4, len = 0;
    char *text = mem_printf("%.*sAAA", (int)digits, secret);
    uint8_t *key = mem_new(padded + 1), mac[SHA256_BYTES];
    bool ok = header != NULL && base64url_decode(text, padded, key, padded, &len);
    char *input = signing_input(header, payload);
    crypto_hmac(key, digits * 3 / 4, input, strlen(input), mac);
    json_t *jws = ok ? flatten(input, mac, sizeof(mac)) : NULL;
    mem_wipe(text, digits);
    mem_wipe(key, padded);
    mem_free(text);
    mem_free(key);
    mem_free(input);
    return jws;
}
