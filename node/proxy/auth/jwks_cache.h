/*
 * The key sets that a worker has fetched. Routes with the same source share one entry, which
 * survives changes to those routes. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_AUTH_JWKS_CACHE_H
#define SKEIN_NODE_PROXY_AUTH_JWKS_CACHE_H

#include "node/auth/jwt.h"
#include "node/proxy/exchange/subrequest.h"

struct jwks_source {
    char *id; /* names the Backend, host and path */
    struct proxy_service service;
    uint32_t refresh_ms;
};

struct jwks_waiter {
    struct exchange *exchange;
    struct jwks_entry *entry; /* NULL: the request does not wait */
    struct jwks_waiter *prev, *next;
};

/* Returns the usable keys, valid until the next call, or NULL. Refreshes them when that is due. */
const struct jwt_keys *jwks_get(const struct exchange *exchange, const struct jwks_source *source);

/* Fetches the keys unless that was tried recently. True: filter_resume follows in a later event. */
MUST_CHECK bool jwks_wait(struct jwks_waiter *waiter, const struct jwks_source *source);
void jwks_cancel(struct jwks_waiter *waiter);

/* The worker hooks of the auth_jwt filter. */
void *jwks_cache_start(struct worker *worker);
void jwks_cache_stop(void *arg);

#endif
