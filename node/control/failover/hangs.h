/*
 * Runs the monitor thread (node/base/stall.h), and applies the fitness verdict on that thread while
 * the control thread hangs. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_FAILOVER_HANGS_H
#define SKEIN_NODE_CONTROL_FAILOVER_HANGS_H

#include "gossip/core/gossip.h"
#include "node/health/fitness.h"

/* Returns false if the thread cannot start. Call hangs_stop in either case. */
bool hangs_start(void);
void hangs_stop(void);

/* Call in every turn of the loop. */
void hangs_respond(void);

/* Returns the current faults of the threads, as a set of enum fitness_fault. */
uint32_t hangs_faults(const struct gossip *core);

/* Copies the input for later verdicts. Its peers are the members, in their order. */
void hangs_prepare(const struct fitness_input *input, const struct gossip *core);

#endif
