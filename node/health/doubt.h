/*
 * An observer's doubt of itself: when most of what it looks at goes down at once, it is more likely
 * that it is cut off than that they all died.
 *
 *   state  event                                                     next
 *   calm   more than half of all targets began to fail within one     in doubt, for two
 *          interval, and at least two                                 intervals
 *   doubt  the time is over, and at most half fail                    calm
 *   doubt  the time is over, and nobody else sees most of them up     calm: they did die
 *   doubt  the time is over, otherwise                                in doubt, one interval more
 *
 * In doubt an observer counts for nobody, and withholds its votes for down. Pure. Thread: the
 * owner's.
 */
#ifndef SKEIN_NODE_HEALTH_DOUBT_H
#define SKEIN_NODE_HEALTH_DOUBT_H

#include "node/base/defs.h"

/* One look at all that it looks at. */
struct doubt_sight {
    size_t targets;       /* that have been looked at */
    size_t failing;       /* their last look was bad */
    size_t turned;        /* of those: which began to fail within the last interval */
    size_t contradicted;  /* of the failing: which another observer, not in doubt, sees up */
    uint32_t interval_ms; /* the longest one of those that turned, or of all that fail */
    bool is_part;         /* there are further targets, so one failure is enough here */
};

/* All zero is calm. */
struct doubt {
    bool on;
    uint64_t until_ms;
    uint64_t times; /* how often it began */
};

/* True: `on` has changed. */
bool doubt_look(struct doubt *doubt, const struct doubt_sight *sight, uint64_t now_ms);

#endif
