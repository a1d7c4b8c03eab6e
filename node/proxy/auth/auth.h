/*
 * What the authentication filters share, and the identity that they have verified.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_AUTH_AUTH_H
#define SKEIN_NODE_PROXY_AUTH_AUTH_H

#include "node/proxy/exchange/identity.h"
#include "node/proxy/exchange/suspension.h"
#include "node/proxy/log/access_log.h"

enum { AUTH_SERVICE_TIMEOUT_MS = 5000 };

/* ---- for the rows below the authentication filters, and for later phases ---- */

/* Each appends a verified value, which may contain any byte. False: the value is absent or empty,
 * or does not fit, and `out` is unspecified. */

/* A Basic user, the name of an API key, the claim `sub`, or the header of auth.forward.userFrom. */
bool auth_user(const struct exchange *exchange, struct buf *out);
/* A claim of the JWT or session. Users and claims are unique only together with the claim `iss`. */
bool auth_claim(const struct exchange *exchange, const char *name, struct buf *out);

/* Returns an auth.* variable, or the value that the node gives the identity header in a
 * request.header.* variable. The result is in `scratch`; `at` is NULL for any other header. */
struct template_value auth_variable(const struct exchange *exchange,
                                    const struct template_part *part, struct buf *scratch);

/* ---- for the authentication filters ---- */

/* The first member of each filter's state. The filter sets one field when it accepts a request. */
struct auth_identity {
    const char *user;
    const struct jwt_result *token;
    const struct subrequest *response;
};

/* Returns whether auth.exempt has the client. If so, it removes the request's credentials, which
 * the endpoint would take for verified. */
bool auth_is_exempt(const struct filter *filter);

/* Logs the verified user and returns REASON_NONE. Overwrites worker->value. */
enum reason auth_accept(const struct filter *filter);

/* Reports the cause to the access log and to explain, and returns the reason. */
enum reason auth_reject(const struct filter *filter, enum reason reason, const char *cause);

/* A recipient trims a header, which would turn the user "admin " into "admin". */
bool auth_fits_in_header(const struct buf *value);

/* Whether auth.oidc has admitted the request with a session that has signed out since. */
bool auth_is_signed_out(struct exchange *exchange);

#endif
