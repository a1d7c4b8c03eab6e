/*
 * Validates the authentication and the mirrors of a Route. No message quotes a secret.
 */
#include "node/base/htpasswd.h"
#include "node/base/mem.h"
#include "node/base/user_text.h"
#include "proto/checks.h"
#include "proto/route_auth.h"

#include <ctype.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>

enum {
    ITEMS_MAX = 32,
    TEXT_MAX = 2048,
    REALM_MAX = 256,
    SECRET_MIN = 32,
    JWKS_BYTES_MAX = 65536,
    JWKS_KEYS_MAX = 64,
    RSA_2048_CHARS = 342, /* of the modulus in base64url */
};

static void require(struct faults *faults, const char *field, const char *text)
{
    if (text == NULL || text[0] == '\0') {
        fault_field(faults, field, "is missing");
    }
}

static void check_url(struct faults *faults, const char *field, const char *url, bool absolute)
{
    if (url == NULL) {
        return;
    }
    bool valid =
        url[0] == '/' ||
        (absolute && (strncmp(url, "https://", 8) == 0 || strncmp(url, "http://", 7) == 0));
    for (const char *at = url; *at != '\0'; at++) {
        valid = valid && isgraph((unsigned char)*at) && strchr("#\"<>\\", *at) == NULL;
    }
    if (!valid || strlen(url) > TEXT_MAX) {
        fault_field(faults, field,
                    "expected %sa path that starts with /, percent-encoded, without a fragment and "
                    "of at most %d bytes",
                    absolute ? "an HTTP or HTTPS URL or " : "", TEXT_MAX);
    }
}

static void check_host_header(struct faults *faults, const char *host)
{
    if (host == NULL) {
        return;
    }
    char *name = mem_strdup(host);
    char *port = strrchr(name, ':');
    char *end = NULL;
    if (port != NULL && isdigit((unsigned char)port[1]) &&
        strtoul(port + 1, &end, 10) <= UINT16_MAX && *end == '\0') {
        *port = '\0';
    }
    check_server_name(faults, "host", name);
    mem_free(name);
}

static void check_basic(struct faults *faults, const Skein__BasicAuth *basic)
{
    size_t mark = faults_enter(faults, "basic");
    struct htpasswd file;
    struct err_info err;
    if (htpasswd_init(&file, basic->users != NULL ? basic->users : "", &err) != RC_OK) {
        fault_field(faults, "users", "%s", err.text);
    }
    htpasswd_deinit(&file);
    check_people_text(faults, "realm", basic->realm, REALM_MAX);
    if (basic->realm != NULL && strpbrk(basic->realm, "\"\\\n") != NULL) {
        fault_field(faults, "realm", "must not contain a double quote, backslash or line break");
    }
    if (basic->user_header != NULL) {
        check_header_name(faults, "userHeader", basic->user_header);
    }
    faults_leave(faults, mark);
}

static void check_forward(struct faults *faults, const Skein__ForwardAuth *forward)
{
    size_t mark = faults_enter(faults, "forward");
    check_backend_reference(faults, forward->namespace_, forward->backend);
    check_url(faults, "path", forward->path, false);
    check_host_header(faults, forward->host);
    check_url(faults, "signIn", forward->sign_in, true);
    check_token(faults, "signInParameter", forward->sign_in_parameter, "parameter name");
    check_absent(faults, "signInParameter",
                 forward->sign_in_parameter != NULL && forward->sign_in == NULL, "without signIn");
    check_duration(faults, "timeout", forward->timeout, 1, 60000);
    check_count(faults, "responseHeaders", forward->n_response_headers, ITEMS_MAX);
    for (size_t i = 0; i < MIN(forward->n_response_headers, (size_t)ITEMS_MAX); i++) {
        size_t item = faults_enter_item(faults, "responseHeaders", i);
        check_header_name(faults, NULL, forward->response_headers[i]);
        faults_leave(faults, item);
    }
    faults_leave(faults, mark);
}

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
    if (!json_is_array(keys) || json_array_size(keys) > JWKS_KEYS_MAX) {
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

static void check_keys(struct faults *faults, const Skein__JwtAuth *jwt)
{
    const Skein__JwksSource *source = jwt->jwks_from;
    if ((jwt->jwks != NULL) + (source != NULL) + (jwt->secret != NULL) > 1) {
        fault_add(faults, "expected only one of jwks, jwksFrom and secret");
    }
    if (jwt->jwks != NULL) {
        check_jwks(faults, jwt->jwks);
    }
    if (jwt->secret != NULL &&
        (strlen(jwt->secret) < SECRET_MIN || strlen(jwt->secret) > TEXT_MAX)) {
        fault_field(faults, "secret", "must have %d to %d bytes", SECRET_MIN, TEXT_MAX);
    }
    if (source != NULL) {
        size_t mark = faults_enter(faults, "jwksFrom");
        check_backend_reference(faults, source->namespace_, source->backend);
        require(faults, "host", source->host);
        check_host_header(faults, source->host);
        check_url(faults, "path", source->path, false);
        check_duration(faults, "refresh", source->refresh, 100, 86400000);
        faults_leave(faults, mark);
    }
}

static void check_jwt(struct faults *faults, const Skein__JwtAuth *jwt)
{
    size_t mark = faults_enter(faults, "jwt");
    check_keys(faults, jwt);
    check_people_text(faults, "issuer", jwt->issuer, TEXT_MAX);
    check_token(faults, "cookie", jwt->cookie, "cookie name");
    check_duration(faults, "clockSkew", jwt->clock_skew, 0, 3600000);
    check_count(faults, "audiences", jwt->n_audiences, ITEMS_MAX);
    for (size_t i = 0; i < MIN(jwt->n_audiences, (size_t)ITEMS_MAX); i++) {
        check_people_text(faults, "audiences", jwt->audiences[i], TEXT_MAX);
    }
    check_count(faults, "claimHeaders", jwt->n_claim_headers, ITEMS_MAX);
    for (size_t i = 0; i < MIN(jwt->n_claim_headers, (size_t)ITEMS_MAX); i++) {
        size_t item = faults_enter_item(faults, "claimHeaders", i);
        require(faults, "claim", jwt->claim_headers[i]->claim);
        check_people_text(faults, "claim", jwt->claim_headers[i]->claim, TEXT_MAX);
        check_header_name(faults, "header", jwt->claim_headers[i]->header);
        faults_leave(faults, item);
    }
    faults_leave(faults, mark);
}

static void check_auth(struct faults *faults, const Skein__RouteAuth *auth)
{
    size_t mark = faults_enter(faults, "auth");
    if ((auth->basic != NULL) + (auth->forward != NULL) + (auth->jwt != NULL) != 1) {
        fault_add(faults, "expected exactly one of basic, forward and jwt");
    } else if (auth->basic != NULL) {
        check_basic(faults, auth->basic);
    } else if (auth->forward != NULL) {
        check_forward(faults, auth->forward);
    } else if (auth->jwt != NULL) {
        check_jwt(faults, auth->jwt);
    }
    faults_leave(faults, mark);
}

void check_auth_and_mirrors(struct faults *faults, const Skein__RouteSpec *spec)
{
    if (spec->auth != NULL) {
        check_auth(faults, spec->auth);
    }
    check_absent(faults, "mirrors", spec->n_mirrors != 0 && spec->n_to == 0, "without to");
    check_count(faults, "mirrors", spec->n_mirrors, ROUTE_MIRRORS_MAX);
    for (size_t i = 0; i < MIN(spec->n_mirrors, (size_t)ROUTE_MIRRORS_MAX); i++) {
        const Skein__Mirror *mirror = spec->mirrors[i];
        size_t item = faults_enter_item(faults, "mirrors", i);
        check_backend_reference(faults, mirror->namespace_, mirror->backend);
        check_u32(faults, "percent", mirror->has_percent, mirror->percent, 0, 100);
        faults_leave(faults, item);
    }
}
