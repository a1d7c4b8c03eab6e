/*
 * Runs the lease protocol on a node: it connects the protocol to the network, to the data plane and
 * to the node's other processes in an upgrade. Thread: control.
 */
#ifndef SKEIN_NODE_CONTROL_LIMITS_LEASE_SYNC_H
#define SKEIN_NODE_CONTROL_LIMITS_LEASE_SYNC_H

#include "node/base/buf.h"
#include "node/net/handoff.h"

#include <uv.h>

struct gossip_net;
struct lease_sync;
struct proxy;

/* ---- in-place upgrades ---- */

/* The old process leaves the protocol and keeps the slots that it has. */
void lease_sync_hand_over(struct lease_sync *sync, struct handoff *channel);
/* The new process serves, so the old one returns every slot that it does not need. */
void lease_sync_retire(struct lease_sync *sync);
/* The upgrade has failed. Does nothing without a hand-over. */
void lease_sync_resume(struct lease_sync *sync);
/* The new process takes a HANDOFF_LEASES message. */
void lease_sync_take_over(struct lease_sync *sync, struct handoff_message *message);

#endif
