/*
 * What a node does after it has yielded its identity to another running node (gossip/net/clones.h).
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_APP_CLONED_H
#define SKEIN_NODE_APP_CLONED_H

#include "node/base/defs.h"

struct node;

struct cloned {
    const char *problem; /* why the node is out of traffic; NULL: it is no clone */
    bool restarts;       /* once it has stopped */
};

/* Call in every loop turn. Returns true once, if the node must stop. */
bool cloned_turn(struct node *node);

/* At a start: a former clone without cluster.join contacts the node that kept the identity. */
void cloned_rejoin(struct node *node);

/* Replaces the stopped process with a new one. Returns only on failure. */
void cloned_restart(const struct node *node);

#endif
