/*
 * The checks that wait for a worker. The next one belongs to the tenant that has had the least
 * worker time. Thread: the loop's.
 */
#ifndef SKEIN_NODE_WAF_QUEUE_H
#define SKEIN_NODE_WAF_QUEUE_H

#include "node/waf/engine.h"

struct waf_tenant;
struct waf_worker;

struct waf_check {
    char *message; /* a packed WafRequest, from mem_new or try_mem */
    uint32_t len;
    size_t charge; /* what it counts against the memory budget */
    uint64_t deadline_ms;
    /* Called once, unless the check is cancelled: with a result, or with NULL, a status and why. */
    void (*on_done)(struct waf_check *check, const struct waf_result *result, int status,
                    const char *reason);

    struct waf_tenant *tenant; /* set while it is queued */
    struct waf_worker *worker; /* set while it runs */
    struct waf_check *prev, *next;
};

struct waf_queue {
    struct waf_tenant *tenants; /* those with queued or running checks */
    uint64_t clock_ns;          /* the time used by the tenant that was served last */
    uint32_t running_max;       /* for each tenant */
};

/* The newest check of the tenant with the largest queue, if that is larger than `charge`. */
struct waf_check *waf_queue_victim(const struct waf_queue *queue, size_t charge);

#endif
