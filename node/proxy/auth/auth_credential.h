/*
 * Finds the password, token or API key of a request. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_AUTH_AUTH_CREDENTIAL_H
#define SKEIN_NODE_PROXY_AUTH_AUTH_CREDENTIAL_H

#include "node/proxy/exchange/filter.h"
#include "proto/validate/route_auth.h"

struct auth_credential {
    const char *at; /* in the request's head or in worker->value */
    size_t len;     /* 0: the request has none, or more than one */
    bool in_query;
    bool in_header; /* the request has the header, so no other place was read */
};

/* Reads the first of the header, the query parameter and the cookie that the request has, so that
 * an endpoint cannot prefer an unverified one. The header must start with `scheme`. If that is
 * NULL, it may start with Bearer. */
struct auth_credential auth_find_credential(const struct filter *filter,
                                            const struct route_credential *where,
                                            const char *scheme);

/* Removes the spellings such as X_Token that an endpoint could mistake for the verified header. */
void auth_drop_aliases(const struct filter *filter, const char *header);

#endif
