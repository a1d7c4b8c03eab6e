/*
 * Connects to endpoints that have refused a connection, until one attempt succeeds. Without this,
 * a Backend with little traffic could show neither that the fault lasts nor that it is over. The
 * result changes only the endpoint's reported verdict, and no choice of the balancer.
 *
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_RECONNECTS_H
#define SKEIN_NODE_CONTROL_TRAFFIC_RECONNECTS_H

#include "node/base/endpoint_addr.h"

#include <uv.h>

struct reconnects;
struct routing;

struct reconnects *reconnects_new(const struct routing *routing, uv_loop_t *loop);
/* The loop must still run. */
void reconnects_free(struct reconnects *reconnects);

/* Probes the address until `until_ms`, or for longer if this call is repeated. */
void reconnects_want(struct reconnects *reconnects, const char *backend,
                     const struct endpoint_addr *addr, uint64_t until_ms);
/* Passes the results to the data plane. Call it once a second. */
void reconnects_tick(struct reconnects *reconnects, uint64_t now_ms);

#endif
