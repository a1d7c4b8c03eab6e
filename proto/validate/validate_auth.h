/*
 * The validation of each authentication method, and the checks that they share. Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_VALIDATE_AUTH_H
#define SKEIN_PROTO_VALIDATE_VALIDATE_AUTH_H

#include "proto/validate/checks.h"

enum { AUTH_TEXT_MAX = 2048 };

void check_forward_auth(struct faults *faults, const Skein__ForwardAuth *forward);
void check_jwt_auth(struct faults *faults, const Skein__RouteAuth *auth);
void check_api_key_auth(struct faults *faults, const Skein__ApiKeyAuth *auth);
void check_oidc_auth(struct faults *faults, const Skein__RouteSpec *spec);

/* The fields claimHeaders and require. */
void check_claim_rules(struct faults *faults, const Skein__RouteAuth *auth);

/* The requestHeaders of a fallback or an error Backend. */
void check_service_headers(struct faults *faults, Skein__HeaderAction *const *actions,
                           size_t count);
/* A required text. */
void check_auth_text(struct faults *faults, const char *field, const char *text);
/* A path with an optional query, or with `absolute` also a whole URL. */
void check_auth_url(struct faults *faults, const char *field, const char *url, bool absolute);
/* The field `host`, which becomes the Host header of a subrequest. */
void check_auth_host(struct faults *faults, const char *host);
/* The fields `header` and `query`, which say where a token or key is. */
void check_credential_source(struct faults *faults, const char *header, const char *query);

/* Refuses the auth.* variables that `auth` cannot supply. It may be NULL. */
void check_auth_in_headers(struct faults *faults, const Skein__RouteAuth *auth,
                           const Skein__HeaderActions *headers);

#endif
