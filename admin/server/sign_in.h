/*
 * Users who show a JWT of an issuer in Settings.adminAuth: who they are, and what their claims
 * grant. A user may have roles in several namespaces, but each request acts in one of them, like
 * that of a namespace token. See docs/design/admin-sign-in.md. Thread: the control thread.
 */
#ifndef SKEIN_ADMIN_SERVER_SIGN_IN_H
#define SKEIN_ADMIN_SERVER_SIGN_IN_H

#include "admin/server/access.h"
#include "admin/server/show.h"

#include <jansson.h>

/* A verified token, with the roles that the rules gave it. */
struct sign_in;

/* Whether a bearer token has the form of a JWT, and Settings have an issuer. */
bool sign_in_applies(const struct view *view, const char *token, size_t len);

/* Whether the token needs keys that the node lacks, and a fetch is under way that began no earlier
 * than since_ms. It starts that fetch. */
bool sign_in_awaits_keys(const struct view *view, const char *token, size_t len, uint64_t since_ms);

/* RC_AUTH: the token is not valid. RC_AGAIN: the node has no keys to verify it. */
MUST_CHECK int sign_in_new(const struct view *view, const char *token, size_t len,
                           struct sign_in **ret_sign_in, struct err_info *err);
void sign_in_free(struct sign_in *sign_in); /* NULL is accepted */

/*
 * Sets the name, role and namespace of a request for this namespace. With NULL, the request names
 * none: it then gets the role for the whole cluster, or that of the user's only namespace.
 * RC_AUTH: the user has no role there, or has several namespaces. Any thread.
 */
MUST_CHECK int sign_in_select(const struct sign_in *sign_in, const char *namespace_,
                              struct who *who, struct err_info *err);

/* Iterates over the namespaces whose role exceeds the cluster's, from "" until it returns NULL. */
const char *sign_in_next_namespace(const struct sign_in *sign_in, const char *previous);

/* Whether the token is valid with the present keys, and Settings still give `who` its role. */
bool sign_in_still_holds(const struct view *view, const struct sign_in *sign_in,
                         const struct who *who);

/* Adds "issuer" and "roles" to the user of GET /v1. */
void sign_in_describe(const struct sign_in *sign_in, json_t *user);

#endif
