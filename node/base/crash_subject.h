/*
 * The route that each thread is working for, so that a crash can be attributed to it, and the set
 * of routes that are blocked because they crashed nodes. docs/design/crashes.md has the model.
 *
 * A subject is a route's identity with a phase in its low bits. It is a number and not a pointer,
 * so the signal handler can trust it when the heap is damaged. 0 means no route.
 */
#ifndef SKEIN_NODE_BASE_CRASH_SUBJECT_H
#define SKEIN_NODE_BASE_CRASH_SUBJECT_H

#include "node/base/defs.h"

#include <stdatomic.h>

/* These values are stored and sent to other nodes. */
enum crash_phase {
    CRASH_SERVING = 0,   /* a request or connection that the route has matched */
    CRASH_MATCHING = 1,  /* the route's path pattern and conditions */
    CRASH_HANDSHAKE = 2, /* a client's TLS handshake for the route's host */
    CRASH_CONFIG = 3,    /* not a route's traffic, but an object or a document: crash_config.h */
    CRASH_PHASE_MASK = 3,
};

enum { CRASH_BLOCKED_MAX = 256 };

extern _Thread_local volatile uint64_t crash_thread_subject
    __attribute__((tls_model("initial-exec")));
extern _Atomic size_t crash_blocked_slots;

/* Also changes the phase of a subject. */
static inline uint64_t crash_subject(uint64_t identity, enum crash_phase phase)
{
    return (identity & ~(uint64_t)CRASH_PHASE_MASK) | (uint64_t)phase;
}

/* Attributes a crash of the calling thread to this subject, until the next call. */
static inline void crash_attribute(uint64_t subject)
{
    crash_thread_subject = subject;
}

bool crash_find_blocked(uint64_t subject);

/* Thread: any. It costs one load while nothing is blocked. */
static inline bool crash_is_blocked(uint64_t subject)
{
    return UNLIKELY(atomic_load_explicit(&crash_blocked_slots, memory_order_relaxed) != 0) &&
           crash_find_blocked(subject);
}

/* Replaces the set of at most CRASH_BLOCKED_MAX subjects. A subject that is in the old and in the
 * new set stays blocked throughout. Thread: the control thread. */
void crash_set_blocked(const uint64_t *subjects, size_t count);

/* Gives the calling thread a stack for signal handlers, so that a stack overflow is recorded too.
 * The thread passes the result to crash_stack_end before it exits. */
void *crash_stack_begin(void);
void crash_stack_end(void *stack);

#endif
