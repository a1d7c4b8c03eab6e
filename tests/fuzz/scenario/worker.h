/*
 * Controls the clock of the only worker in live_node.h, and reads its state.
 *
 * The worker's monotonic clock stands still between two calls of scripted_advance. All other
 * threads keep the real clock.
 */
#ifndef SKEIN_TESTS_FUZZ_SCENARIO_WORKER_H
#define SKEIN_TESTS_FUZZ_SCENARIO_WORKER_H

#include "node/proxy/base/stats.h"

struct scripted_state {
    size_t exchanges, connections;
    size_t delays; /* running timers of rate limits */

    /* The sums over all Backends, including deleted ones that requests still use. */
    size_t slots, queued, held, ejected, penalized;
};

/* Call it once, after live_node_start. Returns the worker's counters. */
const struct stats *scripted_init(void);

void scripted_advance(uint64_t ms);

/* Advances to a round time and seeds the worker's random numbers, so that an input can repeat. */
void scripted_restart(void);

/* Waits for the worker. Returns true if it has had a turn since the last call and has no events. */
bool scripted_is_quiet(void);

struct scripted_state scripted_state(void);

#endif
