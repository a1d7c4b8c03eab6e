/*
 * A worker's calls to providers. Equal requests share one call, and its result for a second, so a
 * flood reaches the control thread only as a trickle. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_AUTH_OIDC_CALLS_H
#define SKEIN_NODE_PROXY_AUTH_OIDC_CALLS_H

#include "node/proxy/auth/oidc_cookie.h"
#include "node/proxy/exchange/filter.h"

struct oidc_waiter {
    struct exchange *exchange;
    struct oidc_record *result; /* the waiter's own copy */
    struct shared_call *call;   /* NULL: it does not wait */
    struct oidc_waiter *prev, *next;
};

/* Returns false if the result is set already. Otherwise filter_resume follows in a later event. */
bool oidc_calls_start(struct oidc_waiter *waiter, const struct oidc_record *request);
/* Stops waiting and frees the result. The call goes on, because a refresh must complete. */
void oidc_calls_leave(struct oidc_waiter *waiter);

/* Returns false if the node has no keys. The scope is valid during this event. */
bool oidc_scope_of(const struct filter *filter, struct oidc_scope *ret_scope);

/* The worker hooks of the auth_oidc filter. */
void *oidc_worker_start(struct worker *worker);
void oidc_worker_stop(void *arg);

#endif
