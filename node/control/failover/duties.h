/*
 * Describes the peers and this node's duties for the fitness verdict. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_FAILOVER_DUTIES_H
#define SKEIN_NODE_CONTROL_FAILOVER_DUTIES_H

#include "node/control/cluster/shards.h"
#include "node/control/module/control.h"
#include "node/health/fitness.h"

/* Fills in the peers, which are the members in their order, and the duties. Shards come first, and
 * `shard_names` borrows their names. Set input->faults before, and call duties_release after. */
void duties_collect(const struct control *control, struct fitness_input *input,
                    const char *shard_names[SHARDS_MAX]);
void duties_release(struct fitness_input *input);

#endif
