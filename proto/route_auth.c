/*
 * Secrets and services of a Route; see route_auth.h.
 */
#include "proto/route_auth.h"

#include "node/base/mem.h"
#include "node/base/public_key.h"
#include "proto/unknown.h"

#include <string.h>

static const Skein__RouteAuth *auth_of(const Skein__RouteSpec *spec)
{
    static const Skein__RouteAuth none = SKEIN__ROUTE_AUTH__INIT;
    return spec != NULL && spec->auth != NULL ? spec->auth : &none;
}

static const Skein__RouteAuth *auth_of_route(const void *message)
{
    const Skein__Route *route = message;
    return auth_of(route->spec);
}

static void add_service(struct route_services *services, char *namespace, char *backend)
{
    Skein__Target *target = &services->storage[services->count];
    skein__target__init(target);
    target->namespace_ = namespace;
    target->backend = backend;
    services->targets[services->count++] = target;
}

void route_services(const Skein__RouteSpec *spec, struct route_services *ret_services)
{
    ret_services->count = 0;
    for (size_t i = 0; i < MIN(spec->n_mirrors, (size_t)ROUTE_MIRRORS_MAX); i++) {
        add_service(ret_services, spec->mirrors[i]->namespace_, spec->mirrors[i]->backend);
    }
    const Skein__RouteAuth *auth = auth_of(spec);
    if (auth->forward != NULL) {
        add_service(ret_services, auth->forward->namespace_, auth->forward->backend);
    } else if (auth->jwt != NULL && auth->jwt->jwks_from != NULL) {
        add_service(ret_services, auth->jwt->jwks_from->namespace_, auth->jwt->jwks_from->backend);
    }
}

const char *route_identity_header(const Skein__RouteAuth *auth, size_t index)
{
    if (auth != NULL && auth->basic != NULL) {
        return index == 0 ? auth->basic->user_header : NULL;
    }
    if (auth != NULL && auth->forward != NULL && index < auth->forward->n_response_headers) {
        return auth->forward->response_headers[index];
    }
    bool has_claim = auth != NULL && auth->jwt != NULL && index < auth->jwt->n_claim_headers;
    return has_claim ? auth->jwt->claim_headers[index]->header : NULL;
}

static char **find_secret(const ProtobufCMessage *message)
{
    const Skein__RouteAuth *auth = auth_of_route(message);
    if (auth->basic != NULL && auth->basic->users != NULL) {
        return &auth->basic->users;
    }
    return auth->jwt != NULL && auth->jwt->secret != NULL ? &auth->jwt->secret : NULL;
}

ProtobufCMessage *route_without_secrets(const ProtobufCMessage *message)
{
    if (find_secret(message) == NULL && !message_may_hide_secrets(message)) {
        return NULL;
    }
    ProtobufCMessage *copy = message_copy(message);
    message_blank_unknown(copy);
    for (char **secret = find_secret(copy); secret != NULL; secret = find_secret(copy)) {
        mem_wipe(*secret, strlen(*secret));
        MEM_FREE(*secret);
    }
    return copy;
}

static bool lacks_users(const Skein__BasicAuth *basic)
{
    return basic != NULL && basic->users == NULL;
}

static bool lacks_keys(const Skein__JwtAuth *jwt)
{
    return jwt != NULL && jwt->secret == NULL && jwt->jwks == NULL && jwt->jwks_from == NULL;
}

void route_keep_secrets(ProtobufCMessage *now, const ProtobufCMessage *before)
{
    const Skein__RouteAuth *auth = auth_of_route(now);
    const Skein__RouteAuth *stored = auth_of_route(before);
    if (lacks_users(auth->basic) && stored->basic != NULL && stored->basic->users != NULL) {
        auth->basic->users = mem_strdup(stored->basic->users);
    }
    if (lacks_keys(auth->jwt) && stored->jwt != NULL && stored->jwt->secret != NULL) {
        auth->jwt->secret = mem_strdup(stored->jwt->secret);
    }
}

const char *route_auth_warning(const Skein__RouteSpec *spec)
{
    const Skein__RouteAuth *auth = auth_of(spec);
    if (lacks_users(auth->basic)) {
        return "auth.basic.users is missing, so every request gets 401; exports omit secrets";
    }
    if (lacks_keys(auth->jwt)) {
        return "auth.jwt has no jwks, jwksFrom or secret, so every request gets 401; exports omit "
               "secrets";
    }
    if (auth->jwt != NULL && auth->jwt->secret != NULL && public_key_in_text(auth->jwt->secret)) {
        return "auth.jwt.secret is a public key, with which anyone could sign tokens, so every "
               "request gets 401; use jwks or jwksFrom";
    }
    if (auth->jwt != NULL && auth->jwt->jwks_from != NULL && auth->jwt->n_audiences == 0) {
        return "auth.jwt.audiences is empty, so tokens issued for other applications are accepted";
    }
    return NULL;
}
