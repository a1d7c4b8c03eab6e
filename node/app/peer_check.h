/*
 * Asks every member whether it has the same writes as this node.
 *
 * A write that changes nothing here may change something on a node whose writes have not arrived.
 * Membership cannot rule that out, because a node notices a partition only after seconds. A fresh
 * response with an equal frontier can. Thread: the control thread.
 */
#ifndef SKEIN_NODE_APP_PEER_CHECK_H
#define SKEIN_NODE_APP_PEER_CHECK_H

#include "node/app/node.h"

/* Responds to the checks of other nodes from now on. */
void peer_check_serve(struct node *node);

/* admin_ops.compare; ctx is the node. */
void peer_check_start(void *ctx, enum admin_ack ack, admin_compared done, void *arg);

#endif
