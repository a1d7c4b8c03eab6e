/*
 * Detects conditions under which a running node cannot serve its cluster's traffic.
 *
 * A joining node that lacks the configuration keeps its listeners closed. A serving node with a
 * problem is taken out of traffic like a drained one, and returns when the problem ends.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_APP_READINESS_H
#define SKEIN_NODE_APP_READINESS_H

#include "node/base/defs.h"

struct node;

struct readiness {
    const char *problem;   /* static text; NULL: none */
    unsigned missed_pings; /* consecutive seconds in which a worker did not respond */
    bool was_behind;
};

/* Call once the database is loaded. Carries has_forgotten over restarts until data is back. */
void readiness_load(struct node *node);

/* Why the node has no configuration to serve, or NULL. */
const char *readiness_missing_config(const struct node *node);

/* Evaluates `problem` again and logs a change. */
void readiness_update(struct node *node);

/* Every loop turn: follows the gossip core's verdict on staying behind without delay. */
void readiness_turn(struct node *node);

/* Once a second: pings the workers, feeds the watchdog and updates. */
void readiness_tick(struct node *node);

#endif
