/*
 * Questions about the members of the cluster, and their names in messages.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_MEMBERSHIP_H
#define SKEIN_NODE_CONTROL_CLUSTER_MEMBERSHIP_H

#include "gossip/core/gossip.h"
#include "node/base/capability.h"

#include <stddef.h>

enum { NODE_NAMES_TEXT_MAX = 160 };

/* A list of limited length, such as "r1, r2 and 98 more". It starts zeroed. */
struct node_names {
    char text[NODE_NAMES_TEXT_MAX];
    size_t count;
    size_t named;     /* the others did not fit */
    size_t named_len; /* of the text before "and N more" */
};

void node_names_add(struct node_names *names, const char *name);

/* The number of live members with a smaller ID. Rank 0 does a task of the cluster first, and the
 * others step in by rank. */
size_t member_rank_of_self(const struct gossip *core);

#endif
