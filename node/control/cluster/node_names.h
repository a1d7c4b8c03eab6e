/*
 * Names nodes in a message of limited length, such as "r1, r2 and 98 more". Pure.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_NODE_NAMES_H
#define SKEIN_NODE_CONTROL_CLUSTER_NODE_NAMES_H

#include <stddef.h>

enum { NODE_NAMES_TEXT_MAX = 160 };

/* Starts zeroed. */
struct node_names {
    char text[NODE_NAMES_TEXT_MAX];
    size_t count;
    size_t named;     /* the others did not fit */
    size_t named_len; /* of the text before "and N more" */
};

void node_names_add(struct node_names *names, const char *name);

#endif
