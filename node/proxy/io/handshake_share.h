/*
 * Decides whether a full TLS handshake goes to the handshake thread or runs on the worker.
 *
 * The thread is used while handshakes follow each other closely; a rare one delays few requests.
 * It has a low priority, so a busy CPU can starve it. It should run for a third of the time in
 * which it has work. When it falls too far behind that, the worker takes over for a while.
 * Pure; the caller passes the times.
 */
#ifndef SKEIN_NODE_PROXY_IO_HANDSHAKE_SHARE_H
#define SKEIN_NODE_PROXY_IO_HANDSHAKE_SHARE_H

#include "node/base/defs.h"

enum {
    HANDSHAKE_FREQUENT_NS = 50 * 1000 * 1000,
    HANDSHAKE_WALL_PER_CPU = 3,
    HANDSHAKE_LAG_MAX_NS = 25 * 1000 * 1000,
    /* Each retry can delay new connections by the lag limit, so a takeover doubles in length unless
     * the thread has finished HANDSHAKE_RECOVERED jobs since the last one. */
    HANDSHAKE_TAKEOVER_NS = 250 * 1000 * 1000,
    HANDSHAKE_DOUBLINGS_MAX = 6,
    HANDSHAKE_RECOVERED = 50,
};

struct handshake_share {
    uint64_t frequent_until_ns;
    uint64_t takeover_until_ns;
    uint64_t progress_ns; /* when the thread last finished a job, or got one while it was idle */
    uint64_t lag_ns;      /* what its jobs took beyond their allowance, up to progress_ns */
    uint64_t allowed_ns;  /* the last job's allowance, which the running one is assumed to share */
    uint64_t jobs;        /* finished since the last takeover began */
    uint32_t doublings;
};

/* Call once for each full handshake. */
static inline bool handshake_share_is_frequent(struct handshake_share *share, uint64_t now_ns)
{
    bool frequent = now_ns < share->frequent_until_ns;
    share->frequent_until_ns = now_ns + HANDSHAKE_FREQUENT_NS;
    return frequent;
}

/* The thread was idle and has got a job. */
static inline void handshake_share_wake(struct handshake_share *share, uint64_t now_ns)
{
    share->progress_ns = now_ns;
}

static inline void handshake_share_done(struct handshake_share *share, uint64_t done_ns,
                                        uint64_t cpu_ns)
{
    done_ns = MAX(done_ns, share->progress_ns);
    share->jobs++;
    uint64_t owed_ns = share->lag_ns + (done_ns - share->progress_ns);
    share->allowed_ns = HANDSHAKE_WALL_PER_CPU * cpu_ns;
    share->lag_ns = owed_ns - MIN(owed_ns, share->allowed_ns);
    share->progress_ns = done_ns;
    if (done_ns < share->takeover_until_ns) {
        share->lag_ns = 0; /* this job has caused its takeover already */
    }
}

static inline bool handshake_share_is_taken_over(const struct handshake_share *share,
                                                 uint64_t now_ns)
{
    return now_ns < share->takeover_until_ns;
}

static inline void handshake_share_take_over(struct handshake_share *share, uint64_t now_ns)
{
    uint32_t doublings = share->jobs < HANDSHAKE_RECOVERED ? share->doublings : 0;
    share->takeover_until_ns = now_ns + ((uint64_t)HANDSHAKE_TAKEOVER_NS << doublings);
    share->doublings = MIN(doublings + 1, (uint32_t)HANDSHAKE_DOUBLINGS_MAX);
    share->jobs = 0;
    share->progress_ns = now_ns;
    share->lag_ns = 0;
}

static inline bool handshake_share_is_starved(const struct handshake_share *share, uint64_t now_ns,
                                              bool thread_is_idle)
{
    uint64_t waited_ns = thread_is_idle ? 0 : now_ns - MIN(share->progress_ns, now_ns);
    return !handshake_share_is_taken_over(share, now_ns) &&
           share->lag_ns + waited_ns > HANDSHAKE_LAG_MAX_NS + share->allowed_ns;
}

#endif
