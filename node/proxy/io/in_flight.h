/*
 * Counts the requests of a worker that began recently and still wait for a response. In a tunnel
 * or stream, data from the client counts as a request and data from the endpoint as its response.
 *
 * The count decides how long the worker may rest (poller.h). Idle tunnels and long polls add no
 * events to a batch, so a request expires at the end of the window after the one in which it began.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_IO_IN_FLIGHT_H
#define SKEIN_NODE_PROXY_IO_IN_FLIGHT_H

#include "node/base/defs.h"

/* Both structures start zeroed. */
struct in_flight {
    uint64_t window;
    uint32_t counts[2]; /* of the current window and the previous one */
    uint32_t peak;      /* of their sum */
};

struct in_flight_mark {
    uint64_t expires; /* the first window in which the request no longer counts */
};

/* Does nothing if the request has ended or expired. */
static inline void in_flight_end(struct in_flight *all, struct in_flight_mark *mark)
{
    if (mark->expires > all->window) {
        all->counts[mark->expires % 2]--;
        mark->expires = 0;
    }
}

/* Does nothing if the request still counts. */
static inline void in_flight_begin(struct in_flight *all, struct in_flight_mark *mark)
{
    if (mark->expires <= all->window) {
        mark->expires = all->window + 2;
        all->counts[all->window % 2]++;
        all->peak = MAX(all->peak, all->counts[0] + all->counts[1]);
    }
}

/* Data came from the endpoint. A large piece is probably not the end of its response. */
static inline void in_flight_respond(struct in_flight *all, struct in_flight_mark *mark,
                                     uint64_t bytes)
{
    enum { LARGE_BYTES = 16384 };
    if (bytes < LARGE_BYTES) {
        in_flight_end(all, mark);
    } else {
        in_flight_begin(all, mark);
    }
}

/* Returns the highest count since the last call. */
static inline uint32_t in_flight_take_peak(struct in_flight *all)
{
    uint32_t peak = all->peak;
    all->peak = all->counts[0] + all->counts[1];
    return peak;
}

/* Window numbers never decrease. */
static inline void in_flight_advance(struct in_flight *all, uint64_t window)
{
    if (window - all->window >= 2) {
        *all = (struct in_flight){.window = window};
    } else if (window != all->window) {
        all->window = window;
        all->counts[window % 2] = 0;
    }
}

#endif
