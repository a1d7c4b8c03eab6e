/*
 * Tests whether the kernel accepts the rules of steer.h, which also makes it load their modules.
 * Thread: any that may block for seconds, one at a time for each struct steers.
 */
#ifndef SKEIN_NODE_VIP_STEERING_RULE_TRIAL_H
#define SKEIN_NODE_VIP_STEERING_RULE_TRIAL_H

#include "node/vip/steering/steer.h"

/*
 * Adds and removes the rules of an unused address. `steers` must serve only trials. Its netlink
 * socket stays open until steer_end_all, because closing it can delay the commits of other threads.
 */
MUST_CHECK int rule_trial_run(struct steers *steers, sa_family_t family, struct err_info *err);

#endif
