/*
 * What the comparison of wall clocks means for this node. Thread: the core's.
 *
 * A clock is wrong if more than half of the live nodes are ahead of it, or behind it, by more than
 * settings.clock_limit_ms. The node with the median clock is therefore never wrong.
 */
#ifndef SKEIN_GOSSIP_CORE_CLOCK_H
#define SKEIN_GOSSIP_CORE_CLOCK_H

#include "gossip/core/gossip.h"

bool gossip_clock_is_wrong(const struct gossip *core);

/* Whether this node's clock is wrong, after a serving node has let the measurements settle. */
bool gossip_clock_is_unfit(const struct gossip *core);

/* Whether most peers disagree with this node's clock. In an even split, that holds on all nodes. */
bool gossip_clock_is_disputed(const struct gossip *core);

/* Whether the clock of a live member is further than the limit from this node's. */
bool gossip_clock_differs(const struct gossip *core, const struct gossip_member *member);

/* The wall time minus the monotonic time to which the members' offsets refer. */
int64_t gossip_clock_base_ms(const struct gossip *core);

#endif
