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

/* Compares two uint64_t, for qsort and bsearch. */
int member_ids_compare(const void *left, const void *right);
bool member_ids_contain(const uint64_t *ids, size_t count, uint64_t id);

/* Returns NULL if no member, in any state, has this ID. */
const struct gossip_member *member_with_id(const struct gossip *core, uint64_t id);

/* A node's name while it is a member, else its id. */
void status_node_name(const struct gossip *core, uint64_t id, char *out, size_t size);

/* "alive", "suspect", "dead", "left". Static storage. */
const char *status_member_state(enum member_state state);

/* As far as is known: a suspect may well run. */
bool status_is_running(const struct gossip_member *member);

enum { MEMBER_ID_TEXT_MAX = 20 };

/* 16 hex digits, into out; returns out. */
const char *status_member_id(uint64_t id, char out[MEMBER_ID_TEXT_MAX]);

/* text is its name or its id. */
bool status_is_member(const struct gossip_member *member, const char *text);

/* The member of this name or id. Of several the one that is most alive: a node may have come back
 * without its disk. NULL: there is none, or core is NULL. */
const struct gossip_member *status_find_member(const struct gossip *core, const char *text);

/* The member that a person means by a name or an id, for what concerns one that runs. RC_NOT_FOUND;
 * RC_EXISTS: several run under the name, and err tells their ids. */
MUST_CHECK int status_pick_member(const struct gossip *core, const char *text,
                                  const struct gossip_member **ret_member, struct err_info *err);

/* Another member that runs under the same name at another address: two clusters have met, or a
 * setting was copied. NULL: none. */
const struct gossip_member *status_namesake(const struct gossip *core,
                                            const struct gossip_member *of);

#endif
