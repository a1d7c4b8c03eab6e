/*
 * Predicts which virtual addresses a write leaves without a node. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_IMPACT_IMPACT_HOLDERS_H
#define SKEIN_NODE_CONTROL_IMPACT_IMPACT_HOLDERS_H

#include "node/control/cluster/owner_view.h"
#include "node/control/impact/preview.h"

/* Whether a Node object drains this member, after `changes`. */
bool impact_is_drained(struct objects *objects, const struct change_set *changes,
                       const struct owner_member *member);

void impact_assess_holders(const struct preview *before, const struct preview *after,
                           json_t *warnings);

#endif
