/*
 * What the network driver reports about the use of this node's identity. Thread: the core's.
 */
#ifndef SKEIN_GOSSIP_CORE_GENERATION_H
#define SKEIN_GOSSIP_CORE_GENERATION_H

#include "gossip/core/gossip.h"

/* Another process has used this node's identity with its consent: resets the detection of clones.
 */
void gossip_expect_challenge(struct gossip *core);

/* The member with this id if it is alive or suspected, or NULL. */
const struct gossip_member *gossip_identity_holder(const struct gossip *core, uint64_t id);

/* Another running node keeps this identity. This one accepts no more writes. */
void gossip_yield_identity(struct gossip *core);

/* A clone has yielded. This node may write, and corrects what peers have heard from the clone. */
void gossip_keep_identity(struct gossip *core, struct gossip_now now);

#endif
