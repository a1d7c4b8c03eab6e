/*
 * Decides when a starting node may open its listeners.
 *
 * gossip/core/catchup.h has the rules about peers. This file supplies what only the node knows, and
 * adds short waits for things that the first requests need. Thread: the control thread.
 */
#ifndef SKEIN_NODE_APP_STARTUP_H
#define SKEIN_NODE_APP_STARTUP_H

#include "gossip/core/catchup.h"

enum { STARTUP_REASON_MAX = 512 };

struct node;

struct startup {
    bool is_new;          /* the node had never caught up when it started */
    bool may_write;       /* before it serves: the first ticket key and default certificate */
    bool has_marker;      /* the file `catching-up` may exist */
    uint32_t marked;      /* the generation in that file; 0: not written */
    uint64_t deadline_ms; /* the end of node.joinWait */
    uint64_t names_ms;    /* the end of the wait for endpoint names; 0: it has not begun */
    uint64_t keys_ms;     /* the same for the first ticket key and the default certificate */
    uint64_t logged_hash; /* of the reason that was logged last */
    char reason[STARTUP_REASON_MAX]; /* what the node waits for */
};

/* Call once the database is loaded, before the gossip driver starts. */
void startup_load(struct node *node);

/* Call after the gossip driver has started. Returns the time limit of the wait for peers. */
uint32_t startup_begin(struct node *node);

/* Call in every loop turn while the node is joining. Returns why it may serve now, or NULL. */
const char *startup_decide(struct node *node);

/* Call in every later turn. Removes the marker of a new node once its data is on disk. */
void startup_turn(struct node *node);

/* Call every second. Logs what the node waits for. */
void startup_tick(struct node *node);

#endif
