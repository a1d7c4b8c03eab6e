/*
 * Explains failed probes of a shared address on a node with several interfaces on its segment.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_FAILOVER_SIBLINGS_H
#define SKEIN_NODE_CONTROL_FAILOVER_SIBLINGS_H

#include "node/control/failover/vips_int.h"

/* Writes the problem and returns true if this node's other interfaces are a likely cause. */
bool siblings_problem(const struct vips *vips, const struct vip_entry *entry,
                      char out[VIPS_PROBLEM_MAX]);

#endif
