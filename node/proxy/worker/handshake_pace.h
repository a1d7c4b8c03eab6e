/*
 * Gives established connections priority over new TLS handshakes.
 *
 * A full handshake costs as much as dozens of requests and cannot be interrupted. While other
 * sockets have events, handshakes therefore get at most half of a worker's time, and the remaining
 * connections wait in the kernel's accept queue.
 *
 * The response of a fast endpoint would arrive just after the next handshake began. That handshake
 * therefore waits briefly for it, unless such waits keep timing out.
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
    HANDSHAKE_GROUP_NS = 1000 * 1000,
    HANDSHAKE_WAIT_DIVISOR = 3, /* the longest wait, as a fraction of a group's time */
    HANDSHAKE_MISSES_MAX = 4,
    HANDSHAKE_PROBE_EVERY = 16, /* after that many misses, only every such handshake waits */
};

struct handshake_pace {
    uint64_t ended_ns;   /* when the worker last finished responding to ClientHellos */
    uint64_t cost_ns;    /* the average time for one of them */
    uint32_t accepted;   /* TLS connections in this turn */
    uint32_t misses;     /* consecutive handshakes that began before the awaited response came */
    const void *awaited; /* identifies the latest request of an established connection, or NULL */
    uint64_t awaited_ns;
};

static inline void handshake_pace_request(struct handshake_pace *pace, const void *request,
                                          uint64_t now_ns)
{
    pace->awaited = request;
    pace->awaited_ns = now_ns;
}

static inline void handshake_pace_response(struct handshake_pace *pace, const void *request)
{
    if (pace->awaited == request) {
        pace->awaited = NULL;
        pace->misses = 0;
    }
}

static inline bool handshake_pace_waits(const struct handshake_pace *pace, uint64_t now_ns,
                                        uint64_t group_ns)
{
    return pace->awaited != NULL && now_ns - pace->awaited_ns < group_ns / HANDSHAKE_WAIT_DIVISOR &&
           (pace->misses < HANDSHAKE_MISSES_MAX || pace->misses % HANDSHAKE_PROBE_EVERY == 0);
}

/* Returns how many connections a TLS listener may accept now. */
static inline uint64_t handshake_pace_allowance(const struct handshake_pace *pace, uint64_t now_ns,
                                                bool has_other_events)
{
    uint64_t cost_ns = MAX(pace->cost_ns, (uint64_t)1);
    uint64_t earned = (now_ns - pace->ended_ns) / cost_ns;
    uint64_t group = MAX(HANDSHAKE_GROUP_NS / cost_ns, (uint64_t)1);
    group = MIN(group, (uint64_t)HANDSHAKE_GROUP_MAX);
    if (earned >= group) {
        return has_other_events ? earned : group; /* an idle worker has no backlog to make up */
    }
    return has_other_events || handshake_pace_waits(pace, now_ns, group * cost_ns) ? 0 : group;
}

/* Records the time spent on the connections of this turn, of which there is at least one. */
static inline void handshake_pace_record(struct handshake_pace *pace, uint64_t began_ns,
                                         uint64_t ended_ns)
{
    pace->cost_ns = MIN((ended_ns - began_ns) / pace->accepted, (uint64_t)HANDSHAKE_COST_MAX_NS);
    pace->ended_ns = ended_ns;
    pace->accepted = 0;
    pace->misses += pace->awaited != NULL;
    pace->awaited = NULL;
}

#endif
