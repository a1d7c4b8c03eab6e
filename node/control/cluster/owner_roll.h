/*
 * Recognizes a rolling restart, in which waiting for cluster.ownerJoin would move all hosts to the
 * nodes that have not restarted yet.
 *
 * An owner is stable once it has been ready for the join delay. If a stable owner goes out of
 * service while this node is newer than that, hosts have to move in any case. This node then stops
 * waiting, and publishes that the departed owner need not wait when it returns. A node that keeps
 * restarting never becomes stable, so it cannot shorten any wait. Thread: pure.
 */
#ifndef SKEIN_NODE_CONTROL_CLUSTER_OWNER_ROLL_H
#define SKEIN_NODE_CONTROL_CLUSTER_OWNER_ROLL_H

#include "node/control/cluster/owner_view.h"

/* Starts as zero. */
struct owner_roll {
    uint64_t *stable; /* member ids */
    size_t stable_count;
    bool relieves; /* a stable owner has departed, so this node does not wait */
    uint64_t awaited[FACT_AWAITED_MAX]; /* the latest of those, until they are settled again */
    size_t awaited_count;
};

struct owner_roll_self {
    uint64_t id;
    bool is_new; /* starting, or ready for less than the join delay; not draining */
    uint64_t join_ms;
    uint64_t now_wall_ms;
};

/* Call whenever members or their facts have changed, and about once a second. */
void owner_roll_observe(struct owner_roll *roll, const struct owner_roll_self *self,
                        const struct owner_candidate *members, size_t count);

void owner_roll_deinit(struct owner_roll *roll);

#endif
