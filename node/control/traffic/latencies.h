/*
 * Finds the endpoints that respond much later than their peers. The default policy notices that
 * only when requests overlap, and the other policies never do. The result is only reported. Pure.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_LATENCIES_H
#define SKEIN_NODE_CONTROL_TRAFFIC_LATENCIES_H

#include "node/proxy/api/proxy_flows.h"

/* A table of Backends with recent slow responses. An empty one is NULL. */
struct timed_backend;

void latencies_add(struct timed_backend **table, const struct proxy_flow *flow);
/* Call once a second. It visits the Backends that have a slow endpoint, and `visit` may ask
 * which one. */
void latencies_tick(struct timed_backend **table, void (*visit)(void *arg, const char *backend),
                    void *arg);
bool latencies_is_slow(const struct timed_backend *table, const char *backend,
                       const struct addr *addr);
void latencies_free(struct timed_backend **table);

#endif
