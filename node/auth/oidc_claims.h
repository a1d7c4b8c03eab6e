/*
 * Reduces a user's claims to those that the routes use, so that they fit into a cookie.
 * Thread: any; pure.
 */
#ifndef SKEIN_NODE_AUTH_OIDC_CLAIMS_H
#define SKEIN_NODE_AUTH_OIDC_CLAIMS_H

#include "node/auth/jwt.h"

struct oidc_claim_use {
    const char *name;
    char *const *values; /* only these are tested for; NULL: the whole value is used */
    size_t value_count;
};

/* JSON objects, or "". */
struct oidc_claim_sources {
    const char *id_token;
    const char *userinfo;
    const char *previous; /* an earlier selection; replaces a missing ID token */
};

/* Appends a JSON object with `sub` and the used claims. The ID token precedes UserInfo. */
void oidc_claims_select(const struct oidc_claim_sources *sources, const struct oidc_claim_use *uses,
                        size_t count, struct buf *out);

#endif
