/*
 * Keeps unhealthy endpoints out of traffic across an in-place upgrade. Without it, the new process
 * would use every endpoint until its first probe ends. Thread: the control thread.
 */
#ifndef SKEIN_NODE_APP_HEALTH_HANDOFF_H
#define SKEIN_NODE_APP_HEALTH_HANDOFF_H

#include "node/control/routing/routing.h"
#include "node/net/handoff.h"

/* Gives the endpoint that state until its first verdict. After routing_attach. */
void health_handoff_receive(struct routing *routing, const struct handoff_message *message);

#endif
