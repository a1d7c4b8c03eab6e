/*
 * Finds the routes that mention a pool without a scan of all routes. A pool with one route costs
 * one pointer. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_POOL_ROUTES_H
#define SKEIN_NODE_CONTROL_ROUTING_POOL_ROUTES_H

#include "node/base/defs.h"

struct pool;
struct route;

/* Call these while the route holds its pools. */
void pool_routes_add(struct route *route);
void pool_routes_remove(const struct route *route);

/* Visits each entry of a Route once, in the order of indexing, until `visit` returns false. */
void pool_routes_each(const struct pool *pool, bool (*visit)(void *arg, const struct route *route),
                      void *arg);

#endif
