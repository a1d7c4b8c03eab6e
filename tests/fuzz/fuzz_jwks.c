/* unit: node_auth */
/*
 * Key material from a provider or a tenant: as a key set or PEM text, whose keys OpenSSL then uses
 * on signatures of every size, and as an HMAC secret that might be a public key.
 */
#include "tests/fuzz/support/target.h"

#include "node/auth/jwt.h"
#include "node/base/base64.h"
#include "node/base/mem.h"
#include "node/base/pem.h"

#include <openssl/err.h>
#include <string.h>

enum { SECRET_MAX = 2048 };

static void use_keys(const struct jwt_keys *keys)
{
    static const struct {
        const char *algorithm;
        size_t len;
    } signatures[] = {{"RS256", 256}, {"RS512", 1024}, {"PS256", 256}, {"PS384", 257},
                      {"ES256", 64},  {"ES384", 96},   {"ES512", 132}, {"EdDSA", 64},
                      {"EdDSA", 114}, {"HS256", 32}};
    char *none[] = {NULL};
    const struct jwt_rules rules = {.audiences = none, .claims = none};
    uint8_t bytes[1024];
    memset(bytes, 1, sizeof(bytes));
    for (size_t i = 0; i < ARRAY_LEN(signatures); i++) {
        char *json = mem_printf("{\"alg\":\"%s\"}", signatures[i].algorithm);
        char *header = base64url_encode(json, strlen(json));
        char *signature = base64url_encode(bytes, signatures[i].len);
        char *token = mem_printf("%s.e30.%s", header, signature);
        ASSERT(jwt_validate(token, strlen(token), keys, &rules, 0).needs_keys);
        mem_free(token);
        mem_free(signature);
        mem_free(header);
        mem_free(json);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct jwt_keys *keys = NULL;
    struct err_info err = {0};
    if (jwt_keys_read((const char *)data, size, &keys, &err) == RC_OK &&
        jwt_keys_count(keys) != 0) {
        use_keys(keys);
    } else {
        ASSERT(err.text[0] != '\0');
    }
    ASSERT(ERR_peek_error() == 0);
    jwt_keys_free(keys);
    char *text = mem_strndup((const char *)data, size);
    if (jwt_keys_from_pem(text, &keys, &err) == RC_OK) {
        use_keys(keys);
        jwt_keys_free(keys);
    }
    ASSERT(ERR_peek_error() == 0);
    mem_free(text);
    char *secret = mem_strndup((const char *)data, MIN(size, (size_t)SECRET_MAX));
    (void)public_key_in_text(secret);
    mem_free(secret);
    return 0;
}
