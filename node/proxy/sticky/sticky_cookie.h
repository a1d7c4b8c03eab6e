/*
 * The sticky cookie of a rule; sticky/affinity.h uses it. Immutable.
 */
#ifndef SKEIN_NODE_PROXY_STICKY_STICKY_COOKIE_H
#define SKEIN_NODE_PROXY_STICKY_STICKY_COOKIE_H

#include "node/proxy/api/proxy_policy.h"

/* The sticky cookie of a rule, compiled; immutable. */
struct sticky {
    char *cookie; /* or the name of the header */
    size_t cookie_len;
    char *attributes;      /* "; Path=/; HttpOnly..." */
    bool secure_by_scheme; /* Secure when the client came over TLS */
    bool is_header;        /* the token travels in a header instead */
};

/* Returns NULL if the route is not sticky. */
struct sticky *sticky_new(const char *route, const struct proxy_policy *policy);
void sticky_free(struct sticky *sticky); /* NULL is accepted */

#endif
