/*
 * Gives established connections priority over new TLS handshakes.
 *
 * A full handshake costs as much as dozens of requests and cannot be interrupted. While established
 * connections are active, handshakes therefore get at most half of a worker's time, and the
 * remaining connections wait in the kernel's accept queue.
 *
 * A connection is active while its socket has events, and also while its request waits for a fast
 * endpoint: that response would otherwise arrive just after the next handshake began. The worker
 * stops waiting for responses if they keep missing the deadline.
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
    HANDSHAKE_MISSES_MAX = 4,
    HANDSHAKE_PROBE_EVERY = 16, /* after that many misses, only every such group waits */
};

struct handshake_pace {
    uint64_t ended_ns; /* when the worker last finished responding to ClientHellos */
    uint64_t cost_ns;  /* the average time for one of them */
    uint32_t accepted; /* TLS connections in this turn */
    uint32_t awaited;  /* open requests of established connections that began after ended_ns */
    uint32_t misses;   /* consecutive groups that began while `awaited` was not 0 */
};

/* Returns a nonzero mark for handshake_pace_response. */
static inline uint64_t handshake_pace_request(struct handshake_pace *pace)
{
    pace->awaited++;
    return pace->ended_ns + 1;
}

/* A mark of 0 is ignored. */
static inline void handshake_pace_response(struct handshake_pace *pace, uint64_t mark)
{
    if (mark > pace->ended_ns && --pace->awaited == 0) {
        pace->misses = 0;
    }
}

static inline bool handshake_pace_waits(const struct handshake_pace *pace)
{
    return pace->awaited != 0 &&
           (pace->misses < HANDSHAKE_MISSES_MAX || pace->misses % HANDSHAKE_PROBE_EVERY == 0);
}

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
    return other_events != 0 || handshake_pace_waits(pace) ? 0 : group;
}

/* Records the time spent on the connections of this turn, of which there is at least one. */
static inline void handshake_pace_record(struct handshake_pace *pace, uint64_t began_ns,
                                         uint64_t ended_ns)
{
    pace->cost_ns = MIN((ended_ns - began_ns) / pace->accepted, (uint64_t)HANDSHAKE_COST_MAX_NS);
    pace->ended_ns = MAX(ended_ns, pace->ended_ns + 1); /* invalidates all marks */
    pace->accepted = 0;
    pace->misses += pace->awaited != 0;
    pace->awaited = 0;
}

#endif
