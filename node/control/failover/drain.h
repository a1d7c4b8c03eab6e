/*
 * Takes a node out of traffic and back, as its fitness verdict says or because it stops.
 *
 * `spec.drain` of the Node object with its name holds until it is taken back, over restarts too,
 * and may be written on any node. The node is not ready any more (outside balancers and peers see
 * it), hands over its virtual addresses and its hosts, and ends the connections of clients with
 * their next response. It stays in the cluster and still serves, or forwards, whoever comes: its
 * listeners close when it stops (node.c), which is the same sequence and then the end. Thread: the
 * control thread.
 */
#ifndef SKEIN_NODE_CONTROL_FAILOVER_DRAIN_H
#define SKEIN_NODE_CONTROL_FAILOVER_DRAIN_H

#include "admin/server/admin.h"
#include "gossip/core/gossip.h"
#include "node/control/config/settings.h"
#include "node/control/module/control.h"
#include "node/health/fitness.h"

/* The owner sets the pointers, which are borrowed, and zeroes the rest. */
struct drain {
    const struct control *control;
    const struct notify *notify;

    uint64_t hand_over_ms; /* when virtual addresses go to other nodes */
    bool drained;          /* it is not ready, and owns no hosts */
    bool is_withdrawn;     /* it also holds no virtual addresses */
};

/* Call with each verdict while the node serves. `reason` is for the log. */
void drain_follow(struct drain *drain, const struct fitness_input *input,
                  const struct fitness_verdict *verdict, const char *reason);

/* The first step of a stop: as if the object said so. */
void drain_begin(struct drain *drain);

/* The second one, half a second later where addresses are held: hand them over. Nothing before. */
void drain_hand_over(struct drain *drain);

/* A Node object under its name, or under its id, says that this member is drained. */
bool drain_is_wanted(const struct drain *drain, const struct gossip_member *member);

/* As admin_ops.drain_check. */
MUST_CHECK int drain_check(const struct drain *drain, const char *text, bool wanted,
                           char ret_object[ADMIN_NAME_MAX], struct err_info *err);

#endif
