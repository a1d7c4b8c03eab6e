/*
 * A monitor thread that notices when the control thread or a worker hangs.
 *
 * Time in which a thread waits for a CPU, or in which the whole process is paused, does not count.
 * The monitor only measures; node/health/fitness.h decides what follows.
 */
#ifndef SKEIN_NODE_BASE_STALL_H
#define SKEIN_NODE_BASE_STALL_H

#include "node/base/defs.h"

#include <stdatomic.h>
#include <sys/types.h>

/* Starts zeroed. */
struct stall_watch {
    atomic_bool is_awaited; /* the thread owes a stall_respond */
    atomic_bool has_responded;
    atomic_bool is_hung;

    /* The monitor's lock protects the rest. */
    struct stall_watch *next;
    pid_t thread;
    const volatile uint64_t *thread_subject;
    bool is_control;
    bool is_overdue;
    uint64_t cpu_ms, queued_ms; /* the scheduler's totals at the last sample */
    uint64_t stalled_ms;
    uint64_t subject; /* see crash_subject.h */
    uint64_t subject_ms;
};

/* Thread: the watched one. The control thread always owes a response. */
void stall_watch_begin(struct stall_watch *watch, bool is_control);
void stall_watch_end(struct stall_watch *watch);

static inline void stall_respond(struct stall_watch *watch)
{
    watch->has_responded = true;
    watch->is_awaited = false;
}

struct stall_sample {
    unsigned workers;
    unsigned hung_workers;
    bool is_control_hung;
    bool is_attributed; /* a hung control thread, or else a worker, is stuck on one subject */
};

/* `on_sample` runs on the monitor thread, four times a second. Returns false without a thread. */
bool stall_monitor_start(void (*on_sample)(void *arg, const struct stall_sample *sample),
                         void *arg);
void stall_monitor_stop(void);

/* `report` runs on the monitor thread, once per hang, when a thread has been stuck for 3 s with one
 * crash subject. After this call returns, the previous function no longer runs. NULL is accepted.
 */
void stall_set_reporter(void (*report)(uint64_t subject));

/* The scheduler's totals over up to 64 workers. They are 0 if the kernel hides them. */
struct stall_times {
    uint64_t workers;
    uint64_t cpu_ms;
    uint64_t queued_ms;
};
struct stall_times stall_worker_times(void);

/* What the other threads do while the control thread cannot instruct them. */
enum stall_order {
    STALL_CONTINUE = 0,
    STALL_KEEP_SERVING,    /* the same, because no peer is better */
    STALL_OFFER_ADDRESSES, /* each virtual address goes to a node that takes it */
    STALL_REFUSE_TRAFFIC,  /* workers also refuse requests, and anycast addresses are withdrawn */
};

extern _Atomic enum stall_order stall_current_order;

static inline bool stall_refuses_traffic(void)
{
    return UNLIKELY(atomic_load_explicit(&stall_current_order, memory_order_relaxed) ==
                    STALL_REFUSE_TRAFFIC);
}

#endif
