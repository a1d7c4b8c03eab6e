/*
 * The fields `require` and `claimHeaders` of auth.jwt and auth.oidc. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_AUTH_CLAIM_RULES_H
#define SKEIN_NODE_PROXY_AUTH_CLAIM_RULES_H

#include "node/auth/jwt.h"
#include "node/proxy/exchange/filter.h"

/* In REQUEST. Returns REASON_NONE or REASON_INSUFFICIENT_SCOPE. */
enum reason claim_rules_authorize(const struct filter *filter, const struct jwt_result *token);

/* In FORWARD, for an authenticated request. */
void claim_rules_add_headers(const struct filter *filter);

#endif
