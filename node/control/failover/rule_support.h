/*
 * Finds out before any move whether this node's kernel can pass connections to other nodes.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_FAILOVER_RULE_SUPPORT_H
#define SKEIN_NODE_CONTROL_FAILOVER_RULE_SUPPORT_H

#include "node/control/failover/vips_int.h"

struct rule_support *rule_support_new(struct control *control);
/* Call it after the loop has ended. */
void rule_support_free(struct rule_support *support);

/* Starts a trial if one is due. Call it after each build of the set of addresses. */
void rule_support_check(struct rule_support *support);

/* Whether the first trial may still be loading modules, which would block the heartbeat thread. */
bool rule_support_is_pending(const struct vips *vips, const struct vip_entry *entry);

/* Writes the problem and returns true if the address needs rules that the kernel has rejected. */
bool rule_support_problem(const struct vips *vips, const struct vip_entry *entry,
                          char out[VIPS_PROBLEM_MAX]);

#endif
