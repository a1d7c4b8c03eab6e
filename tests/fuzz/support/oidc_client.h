/*
 * Makes the session cookie that a client of an auth.oidc route has after a sign-in.
 */
#ifndef SKEIN_TESTS_FUZZ_SUPPORT_OIDC_CLIENT_H
#define SKEIN_TESTS_FUZZ_SUPPORT_OIDC_CLIENT_H

#include "node/auth/oidc_record.h"
#include "node/control/module/control.h"

/* Returns "NAME=VALUE" for plaintext requests (mem_free), or NULL if the node has no such route or
 * no keys. An expiry of 0 becomes a new time in the past, so that the node cannot reuse the result
 * of an earlier refresh. Thread: the control thread. */
char *oidc_client_cookie(struct control *control, const char *route_id,
                         const struct oidc_record *session);

#endif
