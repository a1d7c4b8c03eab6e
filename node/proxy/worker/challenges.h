/*
 * The workers' view of pending ACME challenges. Results are valid for one loop iteration.
 */
#ifndef SKEIN_NODE_PROXY_WORKER_CHALLENGES_H
#define SKEIN_NODE_PROXY_WORKER_CHALLENGES_H

#include "node/proxy/worker/proxy_challenges.h"
#include "node/proxy/worker/proxy_int.h"

struct challenges {
    struct qsbr_node retired;
    struct tls_policy *policy; /* never asks the CA for a client certificate */
    size_t count;
    struct proxy_challenge items[];
};

/* Returns NULL if none is pending. The worker must be online. */
static inline const struct challenges *worker_challenges(const struct worker *worker)
{
    return atomic_load_explicit(&worker->proxy->challenges, memory_order_seq_cst);
}

/* Returns the body of the HTTP-01 response, or NULL if the request is for the application. */
const char *challenges_find_http(const struct challenges *challenges, const char *host,
                                 const char *path, size_t path_len);

/* Returns the TLS-ALPN-01 certificate of a host, or NULL. */
struct tls_cert *challenges_find_tls(const struct challenges *challenges, const char *host);

void challenges_free(struct challenges *challenges); /* accepts NULL */

#endif
