/*
 * Validates auth.jwt of a Route. No message quotes a secret.
 */
#include "node/base/pem.h"
#include "node/base/user_text.h"
#include "proto/validate/route_auth.h"
#include "proto/validate/validate_auth.h"

#include <jansson.h>
#include <string.h>

enum {
    SECRET_MIN = 32,
    JWKS_BYTES_MAX = 65536,
    JWKS_KEYS_MAX = 64,
    RSA_2048_CHARS = 342, /* of the modulus in base64url */
};

static bool has_member(const json_t *key, const char *name)
{
    const json_t *value = json_object_get(key, name);
    return value != NULL && !json_is_null(value);
}

/* The node checks the numbers of each key before it stores the route. */
static void check_jwks(struct faults *faults, const char *text)
{
    size_t len = strlen(text);
    user_text_skip_bom(&text, &len);
    json_t *document = len <= JWKS_BYTES_MAX ? json_loadb(text, len, 0, NULL) : NULL;
    const json_t *keys = json_object_get(document, "keys");
    bool usable = false;
    bool secret = false;
    for (size_t i = 0; i < json_array_size(keys); i++) {
        const json_t *key = json_array_get(keys, i);
        secret = secret || has_member(key, "d") || has_member(key, "k");
        usable = usable || json_string_length(json_object_get(key, "n")) >= RSA_2048_CHARS ||
                 json_is_string(json_object_get(key, "x"));
    }
    if (document == NULL && strstr(text, "-----BEGIN ") != NULL) {
        fault_field(faults, "jwks", "is PEM text, not JSON; put it into publicKeys");
    } else if (strncmp(text, "http", strlen("http")) == 0 || text[0] == '/') {
        fault_field(faults, "jwks", "is a URL or path, not JSON; use jwksFrom to fetch the keys");
    } else if (!json_is_array(keys) || json_array_size(keys) > JWKS_KEYS_MAX) {
        fault_field(faults, "jwks",
                    "expected JSON of the form {\"keys\": [...]} with at most %d keys and %d bytes",
                    JWKS_KEYS_MAX, JWKS_BYTES_MAX);
    } else if (secret) {
        fault_field(faults, "jwks",
                    "contains a private or symmetric key, but this field is public");
    } else if (!usable) {
        fault_field(faults, "jwks", "has no EC or OKP key and no RSA key of at least 2048 bits");
    }
    json_decref(document);
}

static void check_public_keys(struct faults *faults, struct route_jwt_keys keys)
{
    if (keys.jwks != NULL) {
        check_jwks(faults, keys.jwks);
    }
    if (keys.pem != NULL && strlen(keys.pem) > JWKS_BYTES_MAX) {
        fault_field(faults, "publicKeys", "must have at most %d bytes", JWKS_BYTES_MAX);
    }
    if (keys.pem != NULL && strstr(keys.pem, PEM_KEY_REMOVED) != NULL) {
        fault_field(faults, "publicKeys",
                    "contains a private key, but this field is public; get the public key with "
                    "`openssl pkey -pubout`");
    }
    if (keys.source != NULL) {
        size_t mark = faults_enter(faults, "jwksFrom");
        check_backend_reference(faults, keys.source->namespace_, keys.source->backend);
        check_auth_text(faults, "host", keys.source->host);
        check_auth_host(faults, keys.source->host);
        check_auth_url(faults, "path", keys.source->path, false);
        faults_leave(faults, mark);
    }
}

static void check_issuer(struct faults *faults, const Skein__JwtAuth *jwt, size_t index)
{
    const Skein__JwtIssuer *issuer = jwt->issuers[index];
    size_t item = faults_enter_item(faults, "issuers", index);
    check_auth_text(faults, "issuer", issuer->issuer);
    for (size_t i = 0; i < index && issuer->issuer != NULL; i++) {
        const char *earlier = jwt->issuers[i]->issuer;
        if (earlier != NULL && strcmp(earlier, issuer->issuer) == 0) {
            fault_field(faults, "issuer", "repeats that of issuers[%zu]", i);
        }
    }
    if (route_jwt_key_fields(route_issuer_keys(issuer)) > 1) {
        fault_add(faults, "expected only one of jwks, jwksFrom and publicKeys");
    }
    check_public_keys(faults, route_issuer_keys(issuer));
    faults_leave(faults, item);
}

static void check_keys(struct faults *faults, const Skein__JwtAuth *jwt)
{
    struct route_jwt_keys shared = route_shared_keys(jwt);
    if (route_jwt_key_fields(shared) > 1) {
        fault_add(faults, "expected only one of jwks, jwksFrom, publicKeys and secret");
    }
    if (route_jwt_key_fields(shared) != 0 && !route_uses_shared_keys(jwt)) {
        fault_add(faults, "has keys that nothing uses, because each of the issuers has its own");
    }
    check_public_keys(faults, shared);
    if (jwt->secret != NULL &&
        (strlen(jwt->secret) < SECRET_MIN || strlen(jwt->secret) > AUTH_TEXT_MAX)) {
        fault_field(faults, "secret", "must have %d to %d bytes", SECRET_MIN, AUTH_TEXT_MAX);
    }
}

static void check_requirement(struct faults *faults, const Skein__ClaimRequirement *requirement)
{
    check_auth_text(faults, "claim", requirement->claim);
    if (requirement->n_values == 0) {
        fault_field(faults, "values", "is missing; expected at least one value");
    }
    for (size_t i = 0; i < requirement->n_values; i++) {
        size_t item = faults_enter_item(faults, "values", i);
        check_auth_text(faults, NULL, requirement->values[i]);
        faults_leave(faults, item);
    }
}

void check_claim_rules(struct faults *faults, const Skein__RouteAuth *auth)
{
    struct route_claims rules = route_claims(auth);
    for (size_t i = 0; i < rules.header_count; i++) {
        size_t item = faults_enter_item(faults, "claimHeaders", i);
        check_auth_text(faults, "claim", rules.headers[i]->claim);
        check_header_name(faults, "header", rules.headers[i]->header);
        faults_leave(faults, item);
    }
    for (size_t i = 0; i < rules.require_count; i++) {
        size_t item = faults_enter_item(faults, "require", i);
        check_requirement(faults, rules.require[i]);
        faults_leave(faults, item);
    }
}

void check_jwt_auth(struct faults *faults, const Skein__RouteAuth *auth)
{
    const Skein__JwtAuth *jwt = auth->jwt;
    size_t mark = faults_enter(faults, "jwt");
    check_keys(faults, jwt);
    check_absent(faults, "issuer", jwt->issuer != NULL && jwt->n_issuers != 0, "with issuers");
    for (size_t i = 0; i < jwt->n_issuers; i++) {
        check_issuer(faults, jwt, i);
    }
    check_credential_source(faults, jwt->header, jwt->query);
    check_token(faults, "cookie", jwt->cookie, "cookie name");
    check_claim_rules(faults, auth);
    faults_leave(faults, mark);
}
