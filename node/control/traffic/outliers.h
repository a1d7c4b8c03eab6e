/*
 * Compares the responses of a Backend's endpoints. The balancer's own symptoms last only while
 * requests overlap or follow closely, and need the default policy for a slow endpoint. These last
 * until the endpoint responds well again. They are only reported. Pure.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_OUTLIERS_H
#define SKEIN_NODE_CONTROL_TRAFFIC_OUTLIERS_H

#include "node/base/endpoint_addr.h"
#include "node/proxy/api/proxy_flows.h"
#include "node/proxy/api/proxy_verdicts.h"

/* A table of Backends with recent slow or failed responses. An empty one is NULL. */
struct compared_backend;

struct outlier {
    enum verdict_symptom symptom;
    unsigned status;  /* of its latest failure; 0: none */
    unsigned slow_ms; /* with SYMPTOM_SLOW: what its responses exceed */
    /* The balancer has given some of its requests to the peers, and they have served those well.
     * Otherwise a client may have timed its bad requests for this endpoint's turns. */
    bool is_proven;
    struct client_sample clients; /* that had such responses from the Backend */
};

void outliers_add(struct compared_backend **table, const struct proxy_flow *flow);
/* Call it while the verdict on the endpoint is VERDICT_AVOIDED. */
void outliers_note_avoided(struct compared_backend **table, const char *backend,
                           const struct endpoint_addr *addr);
/* Call once a second. It visits the Backends that have an outlier, and `visit` may ask which. */
void outliers_tick(struct compared_backend **table, void (*visit)(void *arg, const char *backend),
                   void *arg);
struct outlier outliers_find(const struct compared_backend *table, const char *backend,
                             const struct endpoint_addr *addr);
void outliers_free(struct compared_backend **table);

#endif
