/*
 * Secrets and services of a Route; see route_auth.h.
 */
#include "proto/validate/route_auth.h"

#include "node/base/mem.h"
#include "node/base/pem.h"
#include "node/base/template.h"
#include "proto/compat/unknown.h"
#include "proto/header_secrets.h"
#include "proto/route_policy.h"
#include "proto/validate/rate_limit.h"
#include "proto/validate/validate.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

static const Skein__RouteAuth *auth_of(const Skein__RouteSpec *spec)
{
    static const Skein__RouteAuth none = SKEIN__ROUTE_AUTH__INIT;
    return spec != NULL && spec->auth != NULL ? spec->auth : &none;
}

static const Skein__RouteAuth *auth_of_route(const void *message)
{
    return auth_of(route_fields_of(message));
}

static char *text_field(const ProtobufCMessage *message, const char *name)
{
    const ProtobufCFieldDescriptor *field =
        protobuf_c_message_descriptor_get_field_by_name(message->descriptor, name);
    size_t count = 0;
    char *const *values = field != NULL ? message_field_values(message, field, &count) : NULL;
    return count != 0 ? values[0] : NULL;
}

static void add_services(const ProtobufCMessage *message, struct route_services *services)
{
    char *backend = text_field(message, "backend");
    if (backend != NULL && services->count < ROUTE_SERVICES_MAX) {
        Skein__Target *target = &services->storage[services->count];
        skein__target__init(target);
        target->namespace_ = text_field(message, "namespace");
        target->backend = backend;
        services->targets[services->count++] = target;
    }
    for (unsigned i = 0; i < message->descriptor->n_fields; i++) {
        const ProtobufCFieldDescriptor *field = &message->descriptor->fields[i];
        if (field->type != PROTOBUF_C_TYPE_MESSAGE ||
            field->descriptor == &skein__target__descriptor ||
            field->descriptor == &skein__api_key__descriptor ||
            field->descriptor == &skein__on_demand__descriptor) {
            continue;
        }
        size_t count = 0;
        ProtobufCMessage *const *children = message_field_values(message, field, &count);
        for (size_t j = 0; j < count; j++) {
            add_services(children[j], services);
        }
    }
}

void route_services(const Skein__RouteSpec *spec, struct route_services *ret_services)
{
    ret_services->count = 0;
    add_services(&spec->base, ret_services);
    if (spec->tls != NULL && spec->tls->on_demand != NULL) {
        add_services(&spec->tls->on_demand->base, ret_services); /* last: mirrors stay first */
    }
}

const char *route_identity_header(const Skein__RouteAuth *auth, size_t index)
{
    if (auth != NULL && auth->basic != NULL) {
        return index == 0 ? auth->basic->user_header : NULL;
    }
    if (auth != NULL && auth->api_key != NULL) {
        return index == 0 ? auth->api_key->user_header : NULL;
    }
    if (auth != NULL && auth->forward != NULL && index < auth->forward->n_response_headers) {
        return auth->forward->response_headers[index];
    }
    struct route_claims claims = route_claims(auth);
    if (index < claims.header_count) {
        return claims.headers[index]->header;
    }
    if (auth == NULL || auth->oidc == NULL) {
        return NULL;
    }
    const char *tokens[] = {auth->oidc->access_token_header, auth->oidc->id_token_header};
    index = index - claims.header_count + (tokens[0] == NULL);
    return index < ARRAY_LEN(tokens) ? tokens[index] : NULL;
}

struct route_claims route_claims(const Skein__RouteAuth *auth)
{
    if (auth != NULL && auth->jwt != NULL) {
        return (struct route_claims){true, auth->jwt->claim_headers, auth->jwt->n_claim_headers,
                                     auth->jwt->require, auth->jwt->n_require};
    }
    if (auth != NULL && auth->oidc != NULL) {
        return (struct route_claims){true, auth->oidc->claim_headers, auth->oidc->n_claim_headers,
                                     auth->oidc->require, auth->oidc->n_require};
    }
    return (struct route_claims){0};
}

bool route_auth_names_user(const Skein__RouteAuth *auth)
{
    return auth != NULL && (auth->forward == NULL || auth->forward->user_from != NULL);
}

struct route_credential route_credential(const Skein__RouteAuth *auth)
{
    if (auth != NULL && auth->jwt != NULL) {
        const char *header = auth->jwt->header != NULL ? auth->jwt->header : "Authorization";
        return (struct route_credential){header, auth->jwt->query, auth->jwt->cookie};
    }
    if (auth != NULL && auth->api_key != NULL) {
        const char *header =
            auth->api_key->header != NULL ? auth->api_key->header : ROUTE_API_KEY_HEADER;
        return (struct route_credential){header, auth->api_key->query, NULL};
    }
    return (struct route_credential){0};
}

bool route_reads_header(const Skein__RouteAuth *auth, const char *name, size_t len)
{
    const char *const names[] = {"Authorization", route_credential(auth).header};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (names[i] != NULL && strlen(names[i]) == len && strncasecmp(names[i], name, len) == 0) {
            return true;
        }
    }
    return false;
}

/* An auth service may hand the endpoint a token, as in X-Auth-Request-Access-Token. */
static bool suggests_token(const char *header)
{
    static const char *const words[] = {"token", "jwt", "authorization", "secret", "password"};
    bool found = false;
    for (size_t i = 0; i < ARRAY_LEN(words) && !found; i++) {
        found = strcasestr(header, words[i]) != NULL;
    }
    return found;
}

static void visit_edits(const Skein__HeaderActions *edits, void (*visit)(void *, struct route_name),
                        void *context)
{
    for (size_t i = 0; edits != NULL && i < edits->n_request; i++) {
        const Skein__HeaderAction *edit = edits->request[i];
        if (edit->name != NULL && (template_variables(edit->value) & TEMPLATE_AUTH_BITS) != 0) {
            visit(context, (struct route_name){ROUTE_IDENTITY_HEADER, edit->name});
        }
    }
}

void route_visit_names(const Skein__RouteSpec *spec, void (*visit)(void *, struct route_name),
                       void *context)
{
    const Skein__RouteAuth *auth = spec->auth;
    if (auth == NULL) {
        return;
    }
    struct route_credential credential = route_credential(auth);
    const struct route_name names[] = {
        {ROUTE_CREDENTIAL_HEADER, "Authorization"},
        {ROUTE_CREDENTIAL_HEADER, credential.header},
        {ROUTE_CREDENTIAL_PARAMETER, credential.query},
        {ROUTE_CREDENTIAL_PARAMETER, credential.cookie},
        {ROUTE_IDENTITY_HEADER, auth->forward != NULL ? auth->forward->user_from : NULL},
        {ROUTE_CREDENTIAL_PARAMETER, auth->oidc != NULL ? ROUTE_SESSION_COOKIE : NULL},
        {ROUTE_CREDENTIAL_HEADER, auth->oidc != NULL ? auth->oidc->access_token_header : NULL},
        {ROUTE_CREDENTIAL_HEADER, auth->oidc != NULL ? auth->oidc->id_token_header : NULL},
    };
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (names[i].name != NULL) {
            visit(context, names[i]);
        }
    }
    for (size_t i = 0; route_identity_header(auth, i) != NULL; i++) {
        const char *header = route_identity_header(auth, i);
        visit(context, (struct route_name){ROUTE_IDENTITY_HEADER, header});
        if (auth->forward != NULL && suggests_token(header)) {
            visit(context, (struct route_name){ROUTE_CREDENTIAL_HEADER, header});
        }
    }
    /* Applications read these whether or not responseHeaders lists them. */
    static const char *const usual[] = {"Remote-User",
                                        "Remote-Groups",
                                        "Remote-Name",
                                        "Remote-Email", /* Authelia */
                                        "X-Authentik-*",
                                        "X-Auth-Request-User",
                                        "X-Auth-Request-Email",
                                        "X-Auth-Request-Groups",
                                        "X-Auth-Request-Preferred-Username",
                                        "X-Auth-Request-Access-Token",
                                        "X-Forwarded-User",
                                        "X-Forwarded-Email",
                                        "X-Forwarded-Groups",
                                        "X-Forwarded-Preferred-Username",
                                        "X-Forwarded-Access-Token"};
    for (size_t i = 0; auth->forward != NULL && i < ARRAY_LEN(usual); i++) {
        visit(context, (struct route_name){ROUTE_IDENTITY_HEADER, usual[i]});
    }
    visit_edits(spec->headers, visit, context);
    for (size_t i = 0; i < spec->n_to; i++) {
        visit_edits(spec->to[i]->headers, visit, context);
    }
}

struct route_jwt_keys route_issuer_keys(const Skein__JwtIssuer *issuer)
{
    return (struct route_jwt_keys){issuer->jwks, issuer->public_keys, issuer->jwks_from, NULL};
}

struct route_jwt_keys route_shared_keys(const Skein__JwtAuth *jwt)
{
    return (struct route_jwt_keys){jwt->jwks, jwt->public_keys, jwt->jwks_from, jwt->secret};
}

int route_jwt_key_fields(struct route_jwt_keys keys)
{
    return (keys.jwks != NULL) + (keys.pem != NULL) + (keys.source != NULL) + (keys.secret != NULL);
}

Skein__JwtIssuer route_jwt_issuer(const Skein__JwtAuth *jwt, size_t index)
{
    Skein__JwtIssuer issuer = SKEIN__JWT_ISSUER__INIT;
    issuer.issuer = jwt->issuer;
    if (jwt->n_issuers != 0) {
        issuer = *jwt->issuers[index];
    }
    if (issuer.n_audiences == 0) {
        issuer.audiences = jwt->audiences;
        issuer.n_audiences = jwt->n_audiences;
    }
    if (auth_list_is_any(issuer.audiences, issuer.n_audiences)) {
        issuer.n_audiences = 0;
    }
    return issuer;
}

bool route_uses_shared_keys(const Skein__JwtAuth *jwt)
{
    bool used = jwt->n_issuers == 0;
    for (size_t i = 0; i < jwt->n_issuers; i++) {
        used = used || route_jwt_key_fields(route_issuer_keys(jwt->issuers[i])) == 0;
    }
    return used;
}

/* ---- normal forms ---- */

static void normalise_host(char **host)
{
    if (*host != NULL && strstr(*host, "..") == NULL) {
        char *plain = authority_without_dot(*host);
        mem_free(*host);
        *host = plain;
    }
}

/* Users of other proxies list it. The client gets the service's cookies in any case. */
static void remove_set_cookie(Skein__ForwardAuth *forward)
{
    size_t kept = 0;
    for (size_t i = 0; i < forward->n_response_headers; i++) {
        char *name = forward->response_headers[i];
        if (name != NULL && strcasecmp(name, "Set-Cookie") == 0) {
            mem_free(name);
        } else {
            forward->response_headers[kept++] = name;
        }
    }
    forward->n_response_headers = kept;
}

/* A key or hash that was read from a file often ends with a line break. */
static void trim_end(char *text)
{
    for (size_t len = text != NULL ? strlen(text) : 0;
         len != 0 && isspace((unsigned char)text[len - 1]); len--) {
        text[len - 1] = '\0';
    }
}

void route_auth_normalise(Skein__RouteAuth *auth)
{
    if (auth == NULL) {
        return;
    }
    if (auth->forward != NULL) {
        normalise_host(&auth->forward->host);
        remove_set_cookie(auth->forward);
    }
    if (auth->jwt != NULL && auth->jwt->jwks_from != NULL) {
        normalise_host(&auth->jwt->jwks_from->host);
    }
    for (size_t i = 0; auth->jwt != NULL && i < auth->jwt->n_issuers; i++) {
        if (auth->jwt->issuers[i] != NULL && auth->jwt->issuers[i]->jwks_from != NULL) {
            normalise_host(&auth->jwt->issuers[i]->jwks_from->host);
        }
    }
    if (auth->oidc != NULL) {
        trim_end(auth->oidc->client_secret);
    }
    for (size_t i = 0; auth->api_key != NULL && i < auth->api_key->n_keys; i++) {
        Skein__ApiKey *key = auth->api_key->keys[i];
        if (key == NULL) {
            continue;
        }
        trim_end(key->key);
        trim_end(key->sha256);
        for (char *at = key->sha256; at != NULL && *at != '\0'; at++) {
            *at = (char)tolower((unsigned char)*at);
        }
    }
}

/* ---- secrets ---- */

bool route_secret_is_placeholder(const char *text)
{
    size_t len = strlen(text);
    size_t name_end = len != 0 ? 1 : 0;
    while (isalnum((unsigned char)text[name_end]) || text[name_end] == '_') {
        name_end++;
    }
    return (strstr(text, "${") != NULL && strchr(text, '}') != NULL) ||
           (strstr(text, "{{") != NULL && strstr(text, "}}") != NULL) ||
           (text[0] == '$' && (name_end == len || (text[1] == '(' && text[len - 1] == ')'))) ||
           (text[0] == '%' && strcmp(text + name_end, "%") == 0) ||
           (text[0] == '<' && text[len - 1] == '>');
}

static bool visit_secret(char **secret, bool remove)
{
    bool found = *secret != NULL;
    if (found && remove) {
        mem_wipe(*secret, strlen(*secret));
        MEM_FREE(*secret);
    }
    return found;
}

/* Returns whether the Route had a secret. */
static bool visit_secrets(const ProtobufCMessage *message, bool remove)
{
    const Skein__RouteAuth *auth = auth_of_route(message);
    bool found = auth->basic != NULL && visit_secret(&auth->basic->users, remove);
    found |= auth->jwt != NULL && visit_secret(&auth->jwt->secret, remove);
    found |= auth->oidc != NULL && visit_secret(&auth->oidc->client_secret, remove);
    for (size_t i = 0; auth->api_key != NULL && i < auth->api_key->n_keys; i++) {
        found |= visit_secret(&auth->api_key->keys[i]->key, remove);
        found |= visit_secret(&auth->api_key->keys[i]->sha256, remove);
    }
    return found;
}

ProtobufCMessage *route_without_secrets(const ProtobufCMessage *message)
{
    if (!visit_secrets(message, false) && !header_secrets_exist(message) &&
        !message_may_hide_secrets(message)) {
        return NULL;
    }
    ProtobufCMessage *copy = message_copy(message);
    message_blank_unknown(copy);
    (void)visit_secrets(copy, true);
    header_secrets_remove(copy);
    return copy;
}

static bool lacks_users(const Skein__BasicAuth *basic)
{
    return basic != NULL && basic->users == NULL;
}

static bool lacks_keys(const Skein__JwtAuth *jwt)
{
    return jwt != NULL && route_jwt_key_fields(route_shared_keys(jwt)) == 0 &&
           route_uses_shared_keys(jwt);
}

static bool shares_keys_with(const Skein__JwtAuth *jwt, const char *name)
{
    bool found = name != NULL && jwt->issuer != NULL && strcmp(jwt->issuer, name) == 0;
    for (size_t i = 0; name != NULL && i < jwt->n_issuers && !found; i++) {
        const Skein__JwtIssuer *issuer = jwt->issuers[i];
        found = issuer->issuer != NULL && strcmp(issuer->issuer, name) == 0 &&
                route_jwt_key_fields(route_issuer_keys(issuer)) == 0;
    }
    return found;
}

/* A secret is invisible in an export, so it must not pass to an issuer that did not have it. */
static bool may_keep_secret(const Skein__JwtAuth *now, const Skein__JwtAuth *stored)
{
    bool allowed =
        now->n_issuers != 0 || stored->n_issuers == 0 || shares_keys_with(stored, now->issuer);
    for (size_t i = 0; i < now->n_issuers && allowed; i++) {
        allowed = route_jwt_key_fields(route_issuer_keys(now->issuers[i])) != 0 ||
                  shares_keys_with(stored, now->issuers[i]->issuer);
    }
    return allowed;
}

static bool lacks_client_secret(const Skein__OidcAuth *now, const Skein__OidcAuth *stored)
{
    return now != NULL && now->client_secret == NULL && stored != NULL &&
           stored->client_secret != NULL;
}

static bool is_same_text(const char *a, const char *b)
{
    return a != NULL && b != NULL ? strcmp(a, b) == 0 : a == b;
}

/* The node sends the secret where discovery points, and the CA certificates verify that. */
static bool may_keep_client_secret(const Skein__OidcAuth *now, const Skein__OidcAuth *stored)
{
    return stored->client_secret[0] == '\0' ||
           (is_same_text(now->issuer, stored->issuer) && is_same_text(now->ca, stored->ca) &&
            is_same_text(now->client_id, stored->client_id) &&
            is_same_text(now->discovery_url, stored->discovery_url));
}

static bool is_named(const Skein__ApiKey *key, const char *name)
{
    return key->name != NULL && name != NULL && strcmp(key->name, name) == 0;
}

/* Returns whether a stored key has this name and the document does not state its hash. */
static bool is_left_over(const Skein__ApiKey *stored, const char *name,
                         const Skein__ApiKeyAuth *now)
{
    bool left = is_named(stored, name);
    for (size_t i = 0; left && stored->sha256 != NULL && i < now->n_keys; i++) {
        left = now->keys[i]->sha256 == NULL || strcmp(now->keys[i]->sha256, stored->sha256) != 0;
    }
    return left;
}

/* The keys of a name get its stored hashes in order, but only if their number is unchanged.
 * Otherwise the key that was meant to go might be the one that stays. */
static void keep_hashes(Skein__ApiKeyAuth *now, const Skein__ApiKeyAuth *stored, const char *name)
{
    size_t wanted = 0;
    size_t count = 0;
    const char **hashes = mem_array(stored->n_keys + 1, sizeof(*hashes));
    for (size_t i = 0; i < now->n_keys; i++) {
        wanted += is_named(now->keys[i], name) && now->keys[i]->sha256 == NULL;
    }
    for (size_t i = 0; i < stored->n_keys; i++) {
        if (is_left_over(stored->keys[i], name, now)) {
            hashes[count++] = stored->keys[i]->sha256;
        }
    }
    for (size_t i = 0, next = 0; wanted == count && i < now->n_keys; i++) {
        if (is_named(now->keys[i], name) && now->keys[i]->sha256 == NULL) {
            const char *hash = hashes[next++];
            now->keys[i]->sha256 = hash != NULL ? mem_strdup(hash) : NULL;
        }
    }
    mem_free((void *)hashes);
}

static bool is_first_without_hash(const Skein__ApiKeyAuth *auth, size_t index)
{
    bool first = auth->keys[index]->sha256 == NULL;
    for (size_t i = 0; first && i < index; i++) {
        first = auth->keys[i]->sha256 != NULL || !is_named(auth->keys[i], auth->keys[index]->name);
    }
    return first;
}

void route_keep_secrets(ProtobufCMessage *now, const ProtobufCMessage *before)
{
    const Skein__RouteAuth *auth = auth_of_route(now);
    const Skein__RouteAuth *stored = auth_of_route(before);
    header_secrets_keep(now, before);
    if (lacks_users(auth->basic) && stored->basic != NULL && stored->basic->users != NULL) {
        auth->basic->users = mem_strdup(stored->basic->users);
    }
    if (lacks_keys(auth->jwt) && stored->jwt != NULL && stored->jwt->secret != NULL &&
        may_keep_secret(auth->jwt, stored->jwt)) {
        auth->jwt->secret = mem_strdup(stored->jwt->secret);
    }
    if (lacks_client_secret(auth->oidc, stored->oidc) &&
        may_keep_client_secret(auth->oidc, stored->oidc)) {
        auth->oidc->client_secret = mem_strdup(stored->oidc->client_secret);
    }
    for (size_t i = 0;
         auth->api_key != NULL && stored->api_key != NULL && i < auth->api_key->n_keys; i++) {
        if (is_first_without_hash(auth->api_key, i)) {
            keep_hashes(auth->api_key, stored->api_key, auth->api_key->keys[i]->name);
        }
    }
}

void route_check_kept_keys(const ProtobufCMessage *now, const ProtobufCMessage *before,
                           struct faults *faults)
{
    const Skein__JwtAuth *stored_jwt = auth_of_route(before)->jwt;
    size_t mark = faults_enter(faults, route_fields_path(now));
    if (lacks_keys(auth_of_route(now)->jwt) && stored_jwt != NULL && stored_jwt->secret != NULL) {
        fault_field(faults, "auth.jwt.secret",
                    "is missing, and the stored one is not kept for another issuer; state the "
                    "secret again, or give each issuer its own keys");
    }
    if (lacks_client_secret(auth_of_route(now)->oidc, auth_of_route(before)->oidc)) {
        fault_field(faults, "auth.oidc.clientSecret",
                    "is missing, and the stored one is not kept when issuer, discoveryUrl, "
                    "clientId or ca changes; state the secret again, or \"\" for a public client");
    }
    const Skein__ApiKeyAuth *auth = auth_of_route(now)->api_key;
    const Skein__ApiKeyAuth *stored = auth_of_route(before)->api_key;
    for (size_t i = 0; auth != NULL && stored != NULL && i < auth->n_keys; i++) {
        bool ambiguous = false;
        size_t count = is_first_without_hash(auth, i) ? stored->n_keys : 0;
        for (size_t j = 0; j < count && !ambiguous; j++) {
            ambiguous = stored->keys[j]->sha256 != NULL &&
                        is_left_over(stored->keys[j], auth->keys[i]->name, auth);
        }
        if (ambiguous) {
            size_t item = faults_enter_item(faults, "auth.apiKey.keys", i);
            fault_add(faults, "needs key or sha256: the number of keys with this name has changed, "
                              "so the stored key that it stands for is unknown");
            faults_leave(faults, item);
        }
    }
    faults_leave(faults, mark);
}

/* ---- warnings ---- */

/* Whether an htpasswd text has only blank lines and comments. */
static bool has_no_entries(const char *users)
{
    users += strspn(users, " \t\r\n");
    while (*users == '#') {
        users += strcspn(users, "\n");
        users += strspn(users, " \t\r\n");
    }
    return *users == '\0';
}

enum auth_defect {
    AUTH_SOUND,
    AUTH_KEY_WITHOUT_SECRET,
    AUTH_USERS_MISSING,
    AUTH_USERS_EMPTY,
    AUTH_NO_API_KEYS,
    AUTH_ISSUER_WITHOUT_KEYS,
    AUTH_JWT_WITHOUT_KEYS,
    AUTH_PUBLIC_SECRET,
};

static const struct {
    bool refuses_all;
    const char *text;
} auth_defects[] = {
    [AUTH_USERS_MISSING] =
        {true, "auth.basic.users is missing, so every request gets 401; exports omit secrets"},
    [AUTH_USERS_EMPTY] = {true, "auth.basic.users has no entries, so every request gets 401"},
    [AUTH_NO_API_KEYS] = {true, "auth.apiKey has no keys, so every request gets 401"},
    [AUTH_ISSUER_WITHOUT_KEYS] =
        {false,
         "an entry of auth.jwt.issuers has no keys, so its tokens get 401; exports omit secrets"},
    [AUTH_JWT_WITHOUT_KEYS] = {true, "auth.jwt has no jwks, jwksFrom, publicKeys or secret, so "
                                     "every request gets 401; exports omit secrets"},
    [AUTH_PUBLIC_SECRET] = {true, NULL}, /* ineffective.c reports it */
};

/* Returns the first defect. *ret_key is the index of the key for AUTH_KEY_WITHOUT_SECRET. */
static enum auth_defect find_defect(const Skein__RouteAuth *auth, size_t *ret_key)
{
    for (*ret_key = 0; auth->api_key != NULL && *ret_key < auth->api_key->n_keys; ++*ret_key) {
        if (auth->api_key->keys[*ret_key]->sha256 == NULL) {
            return AUTH_KEY_WITHOUT_SECRET;
        }
    }
    if (lacks_users(auth->basic)) {
        return AUTH_USERS_MISSING;
    }
    if (auth->basic != NULL && has_no_entries(auth->basic->users)) {
        return AUTH_USERS_EMPTY;
    }
    if (auth->api_key != NULL && auth->api_key->n_keys == 0) {
        return AUTH_NO_API_KEYS;
    }
    if (lacks_keys(auth->jwt)) {
        return auth->jwt->n_issuers != 0 ? AUTH_ISSUER_WITHOUT_KEYS : AUTH_JWT_WITHOUT_KEYS;
    }
    if (auth->jwt != NULL && auth->jwt->secret != NULL && public_key_in_text(auth->jwt->secret)) {
        return AUTH_PUBLIC_SECRET;
    }
    return AUTH_SOUND;
}

bool route_auth_refuses_all(const Skein__RouteSpec *spec)
{
    size_t key;
    return auth_defects[find_defect(auth_of(spec), &key)].refuses_all;
}

char *route_auth_warning(const Skein__RouteSpec *spec)
{
    const Skein__RouteAuth *auth = auth_of(spec);
    size_t key;
    enum auth_defect defect = find_defect(auth, &key);
    if (defect == AUTH_KEY_WITHOUT_SECRET) {
        const char *name = auth->api_key->keys[key]->name;
        return mem_printf("auth.apiKey.keys[%zu] (%s) has neither key nor sha256, so its "
                          "requests get 401; exports omit secrets",
                          key, name != NULL ? name : "");
    }
    return auth_defects[defect].text != NULL ? mem_strdup(auth_defects[defect].text) : NULL;
}

struct header_search {
    const char *name;
    bool found;
};

static void find_identity_header(void *arg, struct route_name name)
{
    struct header_search *search = arg;
    search->found |= name.kind == ROUTE_IDENTITY_HEADER && strcasecmp(name.name, search->name) == 0;
}

char *route_rate_limit_warning(const Skein__RouteSpec *spec)
{
    for (size_t i = 0; spec != NULL && i <= spec->n_rate_limits; i++) {
        const Skein__RateLimit *limit = route_rate_limit(spec, i);
        struct header_search search = {limit != NULL ? limit->header : NULL, false};
        if (search.name != NULL &&
            !route_reads_header(spec->auth, search.name, strlen(search.name))) {
            route_visit_names(spec, find_identity_header, &search);
        }
        if (search.found) {
            return mem_printf("the rate limit by the header %s counts by client address, because "
                              "auth sets that header later; use key: User%s",
                              search.name,
                              route_claims(spec->auth).exist ? " or key: Claim"
                              : spec->auth->forward != NULL  ? " with auth.forward.userFrom"
                                                             : "");
        }
    }
    return NULL;
}
