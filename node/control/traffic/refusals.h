/*
 * Finds the routes on which Skein itself refuses many requests. Any client can cause that, so the
 * problem is only a notice. Pure.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_REFUSALS_H
#define SKEIN_NODE_CONTROL_TRAFFIC_REFUSALS_H

#include "node/control/module/findings.h"
#include "node/proxy/api/proxy_flows.h"

/* A table of routes with recent refusals. An empty one is NULL. */
struct refusing_route;

void refusals_add(struct refusing_route **table, const struct proxy_flow *flow);
/* Call once a second. */
void refusals_find(struct refusing_route **table, struct findings *findings);
void refusals_free(struct refusing_route **table);

#endif
