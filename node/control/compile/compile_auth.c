/*
 * Compiles spec.auth and spec.mirrors; see compile_auth.h.
 */
#include "node/control/compile/compile_auth.h"

#include "node/base/mem.h"
#include "node/base/public_key.h"
#include "node/proxy/api/proxy_auth.h"
#include "node/tls/crypto.h"
#include "proto/validate.h"

#include <string.h>

enum { SERVICE_TIMEOUT_MS = 5000, CLOCK_SKEW_MS = 60000, JWKS_REFRESH_MS = 300000 };

static const char *text_or(const char *text, const char *fallback)
{
    return text != NULL ? text : fallback;
}

static void compile_basic(const Skein__BasicAuth *from, struct proxy_auth *auth)
{
    auth->method = PROXY_AUTH_BASIC;
    auth->headers = compile_texts(&from->user_header, from->user_header != NULL);
    auth->basic.users = text_or(from->users, "");
    auth->basic.realm = text_or(from->realm, "Restricted");
    auth->basic.keep_authorization = from->keep_authorization;
}

static void compile_forward(const Skein__ForwardAuth *from, struct proxy_auth *auth)
{
    auth->method = PROXY_AUTH_FORWARD;
    auth->headers = compile_texts(from->response_headers, from->n_response_headers);
    auth->service.host = from->host;
    auth->service.path = text_or(from->path, "/");
    auth->service.timeout_ms = (uint32_t)duration_ms(from->timeout, SERVICE_TIMEOUT_MS);
    auth->forward.sign_in = from->sign_in;
    auth->forward.parameter = text_or(from->sign_in_parameter, "rd");
}

static void compile_jwt(const Skein__JwtAuth *from, struct compile_store *store,
                        struct proxy_auth *auth)
{
    char **headers = compile_make(store, from->n_claim_headers, sizeof(*headers));
    char **claims = compile_make(store, from->n_claim_headers, sizeof(*claims));
    for (size_t i = 0; i < from->n_claim_headers; i++) {
        headers[i] = from->claim_headers[i]->header;
        claims[i] = from->claim_headers[i]->claim;
    }
    auth->method = PROXY_AUTH_JWT;
    auth->headers = compile_texts(headers, from->n_claim_headers);
    auth->jwt.claims = compile_texts(claims, from->n_claim_headers);
    auth->jwt.audiences = compile_texts(from->audiences, from->n_audiences);
    auth->jwt.jwks = from->jwks;
    /* An older node may have stored a public key. Without a secret, no token is valid. */
    auth->jwt.secret =
        from->secret != NULL && public_key_in_text(from->secret) ? NULL : from->secret;
    auth->jwt.issuer = from->issuer;
    auth->jwt.cookie = from->cookie;
    auth->jwt.skew_ms = (uint32_t)duration_ms(from->clock_skew, CLOCK_SKEW_MS);
    if (from->jwks_from != NULL) {
        auth->service.host = from->jwks_from->host;
        auth->service.path = text_or(from->jwks_from->path, "/.well-known/jwks.json");
        auth->service.timeout_ms = SERVICE_TIMEOUT_MS;
        auth->jwt.refresh_ms = (uint32_t)duration_ms(from->jwks_from->refresh, JWKS_REFRESH_MS);
    }
}

/* Covers the route's namespace, because the names of Backends are relative to it. */
static uint64_t auth_id(const char *route, const Skein__RouteAuth *auth)
{
    size_t len = skein__route_auth__get_packed_size(auth);
    uint8_t *packed = mem_new(len);
    uint8_t digest[SHA256_BYTES];
    (void)skein__route_auth__pack(auth, packed);
    crypto_hmac(route, strcspn(route, "/"), packed, len, digest);
    mem_wipe(packed, len);
    mem_free(packed);
    uint64_t id;
    memcpy(&id, digest, sizeof(id));
    return id;
}

void compile_auth_and_mirrors(const char *id, const Skein__RouteSpec *spec,
                              struct compile_store *store, struct proxy_policy *policy)
{
    if (spec->n_mirrors != 0) {
        policy->mirror_count = spec->n_mirrors;
        policy->mirrors = compile_make(store, spec->n_mirrors, sizeof(*policy->mirrors));
    }
    for (size_t i = 0; i < spec->n_mirrors; i++) {
        policy->mirrors[i].percent =
            spec->mirrors[i]->has_percent ? spec->mirrors[i]->percent : 100;
    }
    if (spec->auth == NULL) {
        return;
    }
    policy->auth = compile_make(store, 1, sizeof(*policy->auth));
    policy->auth->id = auth_id(id, spec->auth);
    if (spec->auth->basic != NULL) {
        compile_basic(spec->auth->basic, policy->auth);
    } else if (spec->auth->forward != NULL) {
        compile_forward(spec->auth->forward, policy->auth);
    } else {
        compile_jwt(spec->auth->jwt, store, policy->auth);
    }
}

void compile_bind_service(const struct proxy_policy *policy, size_t index, struct backend *backend)
{
    if (index < policy->mirror_count) {
        policy->mirrors[index].backend = backend;
    } else {
        policy->auth->service.backend = backend;
    }
}
