/*
 * Gives established connections priority over new TLS handshakes.
 *
 * The worker's own part of a handshake cannot be interrupted; without the handshake thread, it
 * costs as much as dozens of requests. While other sockets have events, ClientHellos therefore get
 * at most half of a worker's time, and the remaining connections wait in the kernel's accept queue.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_WORKER_HANDSHAKE_PACE_H
#define SKEIN_NODE_PROXY_WORKER_HANDSHAKE_PACE_H

#include "node/base/defs.h"

enum {
    /* A longer measurement probably includes time in which the thread did not run. */
    HANDSHAKE_COST_MAX_NS = 5 * 1000 * 1000,
    /* Cheap handshakes, such as resumed ones, run in groups that share warm CPU caches. */
    HANDSHAKE_GROUP_MAX = 4,
    HANDSHAKE_GROUP_NS = 600 * 1000,
    /* So many events cost about as much as a group. A long pause with fewer was a stall. */
    HANDSHAKE_EVENTS_PER_GROUP = 32,
};

struct handshake_pace {
    uint64_t ended_ns; /* when the worker last finished responding to ClientHellos */
    uint64_t cost_ns;  /* the average time for one of them */
    uint32_t accepted; /* TLS connections in this turn */
};

/* Returns how many connections a TLS listener may accept now, given the number of other events in
 * its batch. */
static inline uint64_t handshake_pace_allowance(const struct handshake_pace *pace, uint64_t now_ns,
                                                uint64_t other_events)
{
    uint64_t cost_ns = MAX(pace->cost_ns, (uint64_t)1);
    uint64_t earned = (now_ns - pace->ended_ns) / cost_ns;
    uint64_t group = MAX(HANDSHAKE_GROUP_NS / cost_ns, (uint64_t)1);
    group = MIN(group, (uint64_t)HANDSHAKE_GROUP_MAX);
    if (earned >= group) {
        return MIN(earned, group * (1 + other_events / HANDSHAKE_EVENTS_PER_GROUP));
    }
    return other_events != 0 ? 0 : group;
}

/* Records the time spent on the connections of this turn, of which there is at least one. */
static inline void handshake_pace_record(struct handshake_pace *pace, uint64_t began_ns,
                                         uint64_t ended_ns)
{
    pace->cost_ns = MIN((ended_ns - began_ns) / pace->accepted, (uint64_t)HANDSHAKE_COST_MAX_NS);
    pace->ended_ns = ended_ns;
    pace->accepted = 0;
}

#endif
