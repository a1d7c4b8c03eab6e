/*
 * The state that the control thread's files of this folder share.
 */
#ifndef SKEIN_NODE_CONTROL_OIDC_OIDC_INT_H
#define SKEIN_NODE_CONTROL_OIDC_OIDC_INT_H

#include "gossip/net/rpc.h"
#include "node/control/module/module.h"
#include "node/control/oidc/oidc.h"
#include "node/control/oidc/provider.h"
#include "node/tls/crypto.h"

struct oidc {
    struct proxy_oidc port;
    struct control *control;
    bool is_serving;
    struct providers *providers; /* NULL until the first call */
    struct oidc_refreshes *refreshes;
    struct oidc_problem *problems;
    uint64_t counts[OIDC_OPERATIONS][OIDC_OUTCOMES];

    uv_async_t wakeup;
    pthread_mutex_t lock; /* of the members below */
    pthread_cond_t decided;
    bool is_closed;
    struct oidc_keys keys;
    struct oidc_call *calls;
    struct provider_job *finished;
    struct address_check *check;
};

/* ---- oidc.c ---- */

/* Returns the request's Route, or NULL if it is gone or has another client by now. */
const struct object *oidc_route_of(const struct oidc *oidc, const struct oidc_record *request);

/* Runs a request on this node. `done` takes the result, and may run before this returns. */
void oidc_run(struct oidc *oidc, const struct oidc_record *request,
              void (*done)(void *arg, struct oidc_record *result), void *arg);

/* ---- oidc_refresh.c ---- */

struct oidc_refreshes *oidc_refreshes_new(struct oidc *oidc);
void oidc_refreshes_submit(struct oidc_refreshes *refreshes, struct oidc_call *from);
/* Makes all nodes forget the results that lead to the session of this logout. */
void oidc_refreshes_forget(struct oidc_refreshes *refreshes, const struct oidc_record *logout);
void oidc_refreshes_tick(struct oidc_refreshes *refreshes);
/* Completes the calls that wait for other nodes. */
void oidc_refreshes_stop(struct oidc_refreshes *refreshes);
void oidc_refreshes_free(struct oidc_refreshes *refreshes);

/* ---- oidc.c ---- */

#endif
