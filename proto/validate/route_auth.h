/*
 * The secrets of a Route, and the Backends that it sends subrequests to. Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_ROUTE_AUTH_H
#define SKEIN_PROTO_VALIDATE_ROUTE_AUTH_H

#include "proto/fault.h"
#include "proto/object.h"

#define ROUTE_API_KEY_HEADER "X-API-Key"
/* Starts the name of every cookie of auth.oidc, after an optional __Host-. */
#define ROUTE_SESSION_COOKIE "skein-oidc-"

enum { ROUTE_MIRRORS_MAX = 4, ROUTE_ISSUERS_MAX = 8, ROUTE_SERVICES_MAX = 16 };

/* Every message of a Route, except those of `to`, that has the fields `backend` and `namespace`, in
 * the order of the schema. The names are borrowed. */
struct route_services {
    size_t count;
    Skein__Target *targets[ROUTE_SERVICES_MAX]; /* point into `storage` */
    Skein__Target storage[ROUTE_SERVICES_MAX];
};

void route_services(const Skein__RouteSpec *spec, struct route_services *ret_services);

/* Returns the name of an identity header, or NULL after the last one. auth may be NULL. */
const char *route_identity_header(const Skein__RouteAuth *auth, size_t index);

/* The rules that auth.jwt and auth.oidc have in common. */
struct route_claims {
    bool exist; /* the method has claims */
    Skein__ClaimHeader *const *headers;
    size_t header_count;
    Skein__ClaimRequirement *const *require;
    size_t require_count;
};

/* auth may be NULL. */
struct route_claims route_claims(const Skein__RouteAuth *auth);

/* Returns whether the method verifies a user's name. auth may be NULL. */
bool route_auth_names_user(const Skein__RouteAuth *auth);

/* Where a request carries its token or API key. Each name may be NULL. */
struct route_credential {
    const char *header;
    const char *query;
    const char *cookie;
};

/* auth may be NULL. */
struct route_credential route_credential(const Skein__RouteAuth *auth);

enum route_name_kind {
    ROUTE_CREDENTIAL_HEADER,
    ROUTE_CREDENTIAL_PARAMETER, /* of the query, or a cookie */
    ROUTE_IDENTITY_HEADER,
};

struct route_name {
    enum route_name_kind kind;
    const char *name;
};

/* Reports the names that may hold a password, token or key on a route with authentication, and each
 * request header whose value comes from that authentication. A name may be reported twice, and a
 * final `*` in that of an identity header stands for any text. */
void route_visit_names(const Skein__RouteSpec *spec, void (*visit)(void *, struct route_name),
                       void *context);

/* Returns whether the route's authentication reads this request header. auth may be NULL. */
bool route_reads_header(const Skein__RouteAuth *auth, const char *name, size_t len);

/* The fields that supply the keys for tokens. A valid Route sets at most one. */
struct route_jwt_keys {
    const char *jwks;
    const char *pem;
    const Skein__JwksSource *source;
    const char *secret;
};

struct route_jwt_keys route_issuer_keys(const Skein__JwtIssuer *issuer);
/* The keys of auth.jwt itself, which serve every issuer that has none. */
struct route_jwt_keys route_shared_keys(const Skein__JwtAuth *jwt);
bool route_uses_shared_keys(const Skein__JwtAuth *jwt);
/* Returns how many of the fields are set. */
int route_jwt_key_fields(struct route_jwt_keys keys);

/* Gives hosts, API keys and their hashes one spelling. auth may be NULL. */
void route_auth_normalise(Skein__RouteAuth *auth);

/* Returns whether the text is an unexpanded variable, such as ${NAME}, {{ name }} or <name>. */
bool route_secret_is_placeholder(const char *text);

/* Refuses a Route whose stored API keys or secret route_keep_secrets could not assign. */
void route_check_kept_keys(const ProtobufCMessage *now, const ProtobufCMessage *before,
                           struct faults *faults);

/* The two hooks of struct kind. */
ProtobufCMessage *route_without_secrets(const ProtobufCMessage *message);
void route_keep_secrets(ProtobufCMessage *now, const ProtobufCMessage *before);

/* Whether route_auth_warning reports that no client can authenticate. */
bool route_auth_refuses_all(const Skein__RouteSpec *spec);

/* Each returns text that the caller frees, or NULL if there is nothing to warn of. */
char *route_auth_warning(const Skein__RouteSpec *spec);
char *route_rate_limit_warning(const Skein__RouteSpec *spec);

/* Validates spec.auth and spec.mirrors. */
void check_auth_and_mirrors(struct faults *faults, const Skein__RouteSpec *spec);

/* Reads both spellings: an entry of `issuers`, or without that list `issuer` at index 0. The result
 * is a shallow copy that has the audiences of `jwt` unless the entry has its own. */
Skein__JwtIssuer route_jwt_issuer(const Skein__JwtAuth *jwt, size_t index);

/* Whether `audiences` or `emailDomains` is ["*"], which admits what an absent list does. */
static inline bool auth_list_is_any(char *const *texts, size_t count)
{
    return count == 1 && texts[0] != NULL && texts[0][0] == '*' && texts[0][1] == '\0';
}

#endif
