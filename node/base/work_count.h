/*
 * Limits a computation by counted work, so that its result is the same on every machine and build.
 * One unit is about a nanosecond on a fast machine. Thread: any; each has its own count.
 */
#ifndef SKEIN_NODE_BASE_WORK_COUNT_H
#define SKEIN_NODE_BASE_WORK_COUNT_H

#include "node/base/defs.h"

/* The units that the running computation may still use, or NULL if nothing is counted. The
 * computation sets this, and resets it before it returns to the loop. */
extern _Thread_local int64_t *work_left;

static inline void work_count(size_t units)
{
    if (work_left != NULL) {
        *work_left -= (int64_t)units;
    }
}

#endif
