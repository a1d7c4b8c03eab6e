/*
 * Measures in which zones the traffic of each Backend with preferZone arrives.
 *
 * A node's load for a Backend is its new requests and connections per second plus those in
 * progress. The node publishes it as a LoadFact under a hash of the Backend's name, and gives the
 * loads of all nodes to the data plane. Idle Backends have no fact. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_OWNERSHIP_ZONE_LOAD_H
#define SKEIN_NODE_CONTROL_OWNERSHIP_ZONE_LOAD_H

#include "node/control/cluster/owner_view.h"

struct proxy;

/* All zero is empty. */
struct zone_loads {
    struct busy_backend *busy;
    uint64_t ticked_ms;
};

void zone_loads_deinit(struct zone_loads *loads);

/* Gives the data plane this node's zone. Without a measurement, it assumes that all serving nodes
 * get the same traffic. proxy may be NULL. */
void zone_loads_assume(struct proxy *proxy, const struct owner_view *view);

/* About once a second. proxy may be NULL. */
void zone_loads_tick(struct zone_loads *loads, struct proxy *proxy, struct gossip *core,
                     const struct owner_view *view);

#endif
