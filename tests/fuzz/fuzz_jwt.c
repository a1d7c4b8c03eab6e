/* unit: node_auth proto */
/*
 * Tokens, through OpenSSL. An input of one line is a token. Otherwise its lines are the header, the
 * claims and the signature, which are encoded here; without a signature they get a valid HMAC, so
 * that the claims are reached. Jansson gives a second opinion on the JSON.
 */
#include "tests/fuzz/support/target.h"

#include "node/auth/json_index.h"
#include "node/auth/jwt.h"
#include "node/base/base64.h"
#include "node/base/mem.h"

#include <jansson.h>
#include <openssl/err.h>
#include <openssl/hmac.h>
#include <string.h>

static const char secret[] = "a shared key of at least 32 bytes";
static const char jwks[] =
    "{\"keys\":[{\"kty\":\"RSA\",\"n\":\"qSfOFZYKursP1CBZ_8OconSVagcd6ieJElY7uz6nzZ2"
    "3Z0Oh0QWFNzfZonaaU7v4Hmn0xG1KGU3Bpi091p2kC45GeYGr6BXAJOOTDkhARzFzu_7tL"
    "wqc96UAZz_8YtNdh-2-tN5WSfZf9socRsmYIQTJmQmdWwfyD7PuGS_tKpz1oCtu8wIYPK3"
    "x_fBxf3qBcHkhe9y3NHxfS3k0e64syl3jcWkmuMk98m_lAKl6bu_DldiAb-MM82LNqre-R"
    "Rna4-uqZj7hqMzRHZ9_wZIKbTaOmRlSWk75r1l_B1mpKG8UKyeXfGYVjyrDFsW4pndRCNS"
    "VnvTM7Sr_WRJfTrBQ4w\",\"e\":\"AQAB\",\"kid\":\"RS256\"},{\"kty\":\"EC\",\"crv\":\"P-25"
    "6\",\"x\":\"Fbkvf3U_iytIniIhSdIyDWBStPQmocgn4f14UXyrRrw\",\"y\":\"Lb3Bi-OvpMxq"
    "HbdibsgKh1_RUFZ13-OV8_4TagP6kw4\",\"kid\":\"ES256\"},{\"kty\":\"EC\",\"crv\":\"P-5"
    "21\",\"x\":\"AO-NgYZdDsmnxAK-lkaBZu57om1ut36nZ9HKRCWyXafvo9MdClAGlcTZaINXN"
    "mg9dHl_Cq9ifbnqHDkv0eSSaTj5\",\"y\":\"ASKi8n0EkxUW48Ns5cEOvTqtTql9sl6MDIaw"
    "T-TFQn2dML2Ox95oAblwBsvSrOtsHYM0HOxUWr55YqGYC91z5XWa\",\"kid\":\"ES512\"},{"
    "\"kty\":\"OKP\",\"crv\":\"Ed25519\",\"x\":\"xojyQzjkOWYyBx3FlkiPJ9fraafKJyw7R1MdO"
    "ND5teA\",\"kid\":\"EdDSA\"},{\"kty\":\"OKP\",\"crv\":\"Ed448\",\"x\":\"5_ZICseLIxL0y-2"
    "OOWHu78E58lfzd0f1CLP3liEK-SVBP-VZLhkMiQw8vZJ2N4b0--rcl4Ik8PIA\",\"kid\":\""
    "ed448\"}]}";

static struct jwt_keys *key_sets[2];

int LLVMFuzzerInitialize(int *argc UNUSED, char ***argv UNUSED)
{
    ASSERT(jwt_keys_parse(jwks, strlen(jwks), &key_sets[0], NULL) == RC_OK);
    ASSERT(jwt_keys_count(key_sets[0]) == 5);
    key_sets[1] = jwt_keys_from_secret(secret);
    return 0;
}

static void validate(const char *token, size_t len)
{
    static char names[][8] = {"idp", "api", "sub", "a.b.c"};
    char *audiences[] = {names[1], NULL};
    char *claims[] = {names[2], names[3], NULL};
    const struct jwt_rules rules = {.issuer = names[0], .audiences = audiences, .claims = claims};
    for (size_t i = 0; i < ARRAY_LEN(key_sets); i++) {
        struct jwt_result result = jwt_validate(token, len, key_sets[i], &rules, 2000000000000);
        struct buf text;
        buf_init(&text, JWT_BYTES_MAX);
        ASSERT((result.error == NULL) == (result.claims != NULL) && ERR_peek_error() == 0);
        for (size_t j = 0; claims[j] != NULL; j++) {
            (void)jwt_put_claim(&result, claims[j], &text);
        }
        (void)jwt_claim_contains(&result, "scope", "read");
        (void)jwt_claim_contains(&result, "a.b.c", "1");
        buf_reset(&text);
        const char *error = jwt_peek_issuer(token, len, &text);
        ASSERT(result.error != NULL || (error == NULL && strcmp(text.data, rules.issuer) == 0));
        buf_deinit(&text);
        jwt_result_deinit(&result);
    }
}

static void compare_members(json_t *object, const struct json_node *index)
{
    const char *name = NULL;
    json_t *value = NULL;
    json_object_foreach(object, name, value)
    {
        bool duplicate = false;
        const struct json_node *node = json_node_member(index, name, strlen(name), &duplicate);
        ASSERT(node != NULL || duplicate);
        ASSERT(duplicate || !json_is_string(value) ||
               json_node_equals(node, json_string_value(value), json_string_length(value)));
    }
}

static void compare_json(const char *text, size_t len)
{
    json_error_t error;
    json_t *document = json_loadb(text, len, JSON_ALLOW_NUL, &error);
    struct json_node *index = json_index_new(text, len);
    if (memchr(text, '\0', len) != NULL) { /* Jansson overlooks a NUL after a number or word */
        ASSERT(index == NULL);
    } else if (document != NULL) {
        ASSERT((index != NULL) == json_is_object(document));
        compare_members(document, index);
    } else if (index != NULL) {
        ASSERT(json_error_code(&error) == json_error_numeric_overflow ||
               json_error_code(&error) == json_error_stack_overflow ||
               json_error_code(&error) == json_error_null_byte_in_key ||
               strstr(error.text, "invalid Unicode") != NULL);
    }
    mem_free(index);
    json_decref(document);
}

static void put_encoded(struct buf *token, const void *bytes, size_t len)
{
    char *text = base64url_encode(bytes, len);
    (void)buf_puts(token, text);
    mem_free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const char *text = (const char *)data;
    const char *first = memchr(text, '\n', size);
    if (first == NULL) {
        validate(text, size);
        return 0;
    }
    size_t rest = size - (size_t)(first + 1 - text);
    const char *second = memchr(first + 1, '\n', rest);
    size_t claims_len = second != NULL ? (size_t)(second - first - 1) : rest;
    struct buf token;
    buf_init(&token, 2 * size + 128);
    put_encoded(&token, text, (size_t)(first - text));
    (void)buf_putc(&token, '.');
    put_encoded(&token, first + 1, claims_len);
    uint8_t mac[32];
    ASSERT(HMAC(EVP_sha256(), secret, (int)strlen(secret), (uint8_t *)token.data, token.len, mac,
                NULL) != NULL);
    (void)buf_putc(&token, '.');
    if (second != NULL) {
        put_encoded(&token, second + 1, rest - claims_len - 1);
    } else {
        put_encoded(&token, mac, sizeof(mac));
    }
    validate(token.data, token.len);
    compare_json(first + 1, claims_len);
    buf_deinit(&token);
    return 0;
}
