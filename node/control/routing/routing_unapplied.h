/*
 * Finds the valid configuration that this node cannot apply: ports that it cannot open, the TLS
 * policy of Settings, and health checks that too few nodes can run. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_UNAPPLIED_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_UNAPPLIED_H

struct findings;
struct routing;

/* Call it only while the node serves. */
void routing_unapplied_problems(struct routing *routing, struct findings *findings);

#endif
