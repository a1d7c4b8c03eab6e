/*
 * What validation, the status and the data plane derive from auth.oidc of a Route. Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_ROUTE_OIDC_H
#define SKEIN_PROTO_VALIDATE_ROUTE_OIDC_H

#include "proto/validate/route_auth.h"

#define OIDC_CALLBACK_SUFFIX "/oauth2/callback"
#define OIDC_LOGOUT_SUFFIX   "/oauth2/logout"

enum { OIDC_PATH_MAX = 1024, OIDC_LIFETIME_MAX_S = 30 * 86400 };

/* spec may be NULL. */
static inline const Skein__OidcAuth *route_oidc(const Skein__RouteSpec *spec)
{
    return spec != NULL && spec->auth != NULL ? spec->auth->oidc : NULL;
}

static inline bool route_oidc_limits_domains(const Skein__OidcAuth *spec)
{
    return spec->n_email_domains != 0 &&
           !auth_list_is_any(spec->email_domains, spec->n_email_domains);
}

/* Returns a text that is equal for the routes that share sessions. The caller frees it. */
char *route_oidc_identity(const char *route, const Skein__OidcAuth *spec);

/* Returns the value of the parameter `scope`. The caller frees it. */
char *route_oidc_scope(const Skein__OidcAuth *spec);

/* Returns whether the path has only one spelling: segments of letters, digits and -._~ */
bool route_oidc_path_is_plain(const char *path, size_t len);

/* Returns `stated`, or else the default below a route's path prefix, which is written to `out`.
 * `prefix` is NULL if the route has none. Returns NULL if there is no default. */
const char *route_oidc_path(const char *stated, const char *prefix, size_t prefix_len,
                            const char *suffix, char out[OIDC_PATH_MAX + 1]);
/* The same for the spec of a Route that has auth.oidc. */
const char *route_oidc_callback(const Skein__RouteSpec *spec, char out[OIDC_PATH_MAX + 1]);

/* Reports each claim whose whole value the route uses in a header, a variable or a rate limit. The
 * name is not NUL-terminated, and may be reported twice. */
typedef void route_claim_visit(void *context, const char *name, size_t len);
void route_visit_claims(const Skein__RouteSpec *spec, route_claim_visit *visit, void *context);

/* Returns what follows ROUTE_SESSION_COOKIE in a cookie's name, or NULL for another cookie. */
const char *route_session_cookie(const char *name, size_t len);

#endif
