/*
 * Finds out whether this node has lost its route to the endpoints while peers still have theirs.
 *
 * Failing traffic or probes start a survey: the node opens TCP connections to a sample of endpoints
 * (endpoint_sample.h), and if most fail, asks peers to do the same. node/health/reach.h decides.
 * The survey continues while the node is drained, so it needs no traffic to return. It does not use
 * the Backends' health checks, which tenants define and which only some nodes run. Thread: the
 * control thread.
 */
#ifndef SKEIN_NODE_CONTROL_FAILOVER_REACHABILITY_H
#define SKEIN_NODE_CONTROL_FAILOVER_REACHABILITY_H

#include "gossip/net/gossip_net.h"
#include "node/control/ownership/ownership.h"

#include <uv.h>

struct reachability;

/* Each turn of the loop while the node serves. Returns the fault, or NULL. The text is
 * valid until the next call. */
const char *reachability_turn(struct reachability *self, const struct proxy *proxy);

/* Whether the sampled endpoints are unreachable while a member is not alive. */
bool reachability_is_stranded(const struct reachability *self);

#endif
