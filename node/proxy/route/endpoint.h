/*
 * Live state of one endpoint, shared by all workers and kept across configuration changes.
 *
 * References: each endpoint set that lists it and each upstream connection to it hold one; the last
 * one gone, the memory goes. `gone` is set when it stops being offered (removed or draining):
 * workers then pool no connection to it and close the idle ones.
 *
 * `flags` says whether there is anything at all to know before it is used; 0, the ordinary case,
 * is one relaxed load. What ends by itself (skip, ejection, ramp) is cleared by whoever finds that
 * its time is over.
 *
 *   flag      set by                             cleared by
 *   SKIPPED   a connect that failed              a connect that worked, or time
 *   EJECTED   passive checks (backend_live.c)    time
 *   DOWN      active checks (backend_health)     the same
 *   RAMPING   being new, or back from the above  time
 *   REMOVED   leaving the configuration          nobody: an address that returns is a new endpoint
 *
 * Thread: any; slot i belongs to worker i.
 */
#ifndef SKEIN_NODE_PROXY_ROUTE_ENDPOINT_H
#define SKEIN_NODE_PROXY_ROUTE_ENDPOINT_H

#include "node/base/addr.h"
#include "node/proxy/api/proxy.h"
#include "node/proxy/base/qsbr.h"
#include "node/proxy/base/stats.h"

struct outcomes;
struct shared_slots;
struct upstream;
struct utls;

/* What one worker has with the endpoint. */
struct endpoint_slot {
    _Alignas(CACHE_LINE) struct upstream *idle; /* utlist, most recently used first */
    uint32_t idle_count;
    uint32_t idle_ms;       /* how long an idle connection is trusted, as learned */
    struct utls *tls;       /* utlist: by what targets it was asked over TLS (utls.h) */
    struct mux *muxes;      /* utlist: HTTP/2 connections that have a free stream */
    struct mux *grpc_muxes; /* uthash by client: those reserved for its streaming calls */
    uint32_t closes_by_ms;  /* the idle time by which the endpoint closes; 0: it is not short */
    uint32_t mux_idle_count;
    uint32_t mux_streams_max; /* the stream limit that the endpoint last announced; 0: unknown */
    struct traffic traffic;
    _Atomic uint64_t good_ms; /* when it answered well, monotonic; 0: never */
    struct counter retries;   /* attempts at this endpoint that were followed by another */
};

enum {
    ENDPOINT_IDLE_MS = 4000,    /* before anything is known: many servers close at 5 s */
    ENDPOINT_IDLE_MS_MIN = 500, /* below it pooling is given up for one connection at a time */
    ENDPOINT_IDLE_MS_MAX = 55000,
    ENDPOINT_SKIP_MS = 1000,   /* after a failed connect */
    ENDPOINT_SHARE_FULL = 256, /* all of its weight; see endpoint_share */
};

enum endpoint_flag {
    ENDPOINT_SKIPPED = 1,
    ENDPOINT_EJECTED = 2,
    ENDPOINT_DOWN = 4,
    ENDPOINT_RAMPING = 8,
    ENDPOINT_REMOVED = 16,
    ENDPOINT_ON_PROBATION = 32, /* it has served nothing since its ejection ended */
    ENDPOINT_OUT = ENDPOINT_EJECTED | ENDPOINT_DOWN,
};

/* Failures that count for ejection; guarded by the backend's lock. */
struct endpoint_faults {
    uint64_t good_ms; /* the latest of the slots at the last failure, for `consecutive` */
    uint64_t window;  /* number of the window in which `now` counts; with probation, its end */
    uint32_t now;
    uint32_t before;    /* in the window before it */
    uint32_t ejections; /* that count for the back-off */
    uint32_t last_ms;   /* how long the last ejection was */
    uint64_t last_end_ms;
};

#define ENDPOINT_UNCAPPED UINT32_MAX

/* This node's part of a limit that all nodes share; see shared_slots.h. */
struct endpoint_lease {
    _Atomic uint32_t cap;
    _Atomic uint32_t peak;
    _Atomic uint32_t begun; /* requests; wraps around */
    _Atomic bool is_notified;
    _Atomic bool is_short; /* the control thread knows that requests wait */
    uint64_t key;
    struct shared_slots *slots;
};

/* The recent turns of the default policy, which decay; see verdict.c. */
struct endpoint_turns {
    _Atomic int32_t all;
    _Atomic int32_t lost; /* to rivals, less those that it has taken from others */
    _Atomic uint32_t period;
};

struct endpoint {
    /* Workers write the first cache line. */
    _Alignas(CACHE_LINE) _Atomic uint32_t in_flight; /* exchanges, of all workers */
    _Atomic uint32_t flags;                          /* enum endpoint_flag */
    _Atomic uint32_t waiting;                        /* who want this one only (queue.h) */
    _Atomic uint32_t connect_us;                     /* smoothed; 0: not known */
    _Atomic uint64_t skip_until_ms;
    _Atomic uint32_t sent;     /* watched requests so far, which numbers them */
    _Atomic uint32_t answered; /* the highest such number that has had a response; 0: none */
    struct endpoint_turns turns;
    struct refcnt refs;
    _Atomic uint32_t offered;               /* free slots for which a waiter has been called */
    _Atomic(struct endpoint_lease *) lease; /* NULL unless its limit is or was shared */

    _Alignas(CACHE_LINE) struct addr addr; /* unset for a Unix socket; see endpoint_addr_of */
    uint32_t slot_count;
    struct endpoint_faults faults;
    _Atomic uint64_t connect_failures;
    _Atomic uint64_t ejected_until_ms;
    _Atomic uint64_t ramp_from_ms;
    _Atomic bool gone;
    _Atomic uint8_t connect_fault; /* enum connect_fault */
    _Atomic bool is_pending;       /* ENDPOINT_DOWN is no verdict, but comes from startDown */
    _Atomic uint8_t locality;      /* enum proxy_locality */
    /* As the backend says; written by the control thread. */
    _Atomic uint32_t idle_max;     /* PROXY_POOL_DEFAULT: the default's */
    _Atomic uint32_t idle_ms;      /* 0: learned */
    _Atomic uint32_t requests_max; /* of one connection; 0: no limit */
    _Atomic uint64_t token_head;   /* first 8 bytes of its token; a torn read is a wrong cookie, */
    _Atomic uint32_t token_tail;   /* which is issued again */
    uint64_t identity;             /* of its address: the same on every node */
    _Atomic uint64_t added_in;     /* the last generation that added or enabled it */
    _Atomic(struct outcomes *) outcomes;     /* see outcomes.h */
    _Atomic(struct endpoint_slot *) slots[]; /* by worker; see endpoint_slot */
};

/* The address as text, which follows the slots. */
static inline const char *endpoint_text(const struct endpoint *endpoint)
{
    return (const char *)endpoint + offsetof(struct endpoint, slots) +
           endpoint->slot_count * sizeof(void *);
}

static inline bool endpoint_is_socket(const struct endpoint *endpoint)
{
    return endpoint->addr.sa.sa_family == AF_UNSPEC;
}

/* Whether an inspection has found that the path of a socket leads to another file, or is refused.
 * Thread: the control thread. */
bool endpoint_socket_is_replaced(struct endpoint *endpoint, bool inspects);

/* The texts are the endpoint's. A socket's grant follows its text. */
static inline struct endpoint_addr endpoint_addr_of(const struct endpoint *endpoint)
{
    if (LIKELY(!endpoint_is_socket(endpoint))) {
        return (struct endpoint_addr){.ip = endpoint->addr};
    }
    const char *text = endpoint_text(endpoint);
    return (struct endpoint_addr){.socket = text, .grant = text + strlen(text) + 1};
}

/* The order of endpoint_addr_compare. */
static inline int endpoint_compare(const struct endpoint *a, const struct endpoint *b)
{
    int order = addr_compare(&a->addr, &b->addr);
    return order == 0 && endpoint_is_socket(a) ? strcmp(endpoint_text(a), endpoint_text(b)) : order;
}

/* One reference, the caller's. */
struct endpoint *endpoint_new(const struct endpoint_addr *addr, size_t slot_count);
void endpoint_ref(struct endpoint *endpoint);
/* Any thread: what it owns besides memory is gone by then. */
void endpoint_unref(struct endpoint *endpoint);

/* Returns NULL if worker idx has never used the endpoint. Any thread. */
static inline struct endpoint_slot *endpoint_slot_peek(const struct endpoint *endpoint, size_t idx)
{
    return atomic_load_explicit(&endpoint->slots[idx], memory_order_acquire);
}

struct endpoint_slot *endpoint_slot_make(struct endpoint *endpoint, size_t idx)
    __attribute__((cold, returns_nonnull));

/* Allocates the slot on first use. Thread: worker idx, or any thread once the slot exists. */
static inline struct endpoint_slot *endpoint_slot(struct endpoint *endpoint, size_t idx)
{
    struct endpoint_slot *slot = endpoint_slot_peek(endpoint, idx);
    return LIKELY(slot != NULL) ? slot : endpoint_slot_make(endpoint, idx);
}

static inline uint32_t endpoint_load(const struct endpoint *endpoint)
{
    return atomic_load_explicit(&endpoint->in_flight, memory_order_relaxed);
}

static inline uint32_t endpoint_flags(const struct endpoint *endpoint)
{
    return atomic_load_explicit(&endpoint->flags, memory_order_relaxed);
}

static inline bool endpoint_is_skipped(const struct endpoint *endpoint, uint64_t now_ms)
{
    return (endpoint_flags(endpoint) & ENDPOINT_SKIPPED) != 0 &&
           atomic_load_explicit(&endpoint->skip_until_ms, memory_order_relaxed) > now_ms;
}

/* Traffic went well: what checks of other nodes say against it must wait. Worker idx. */
static inline void endpoint_note_good(struct endpoint *endpoint, size_t idx, uint64_t now_ms)
{
    atomic_store_explicit(&endpoint_slot(endpoint, idx)->good_ms, now_ms, memory_order_relaxed);
}

/* The latest time of endpoint_note_good on any worker, or 0. */
uint64_t endpoint_good_ms(const struct endpoint *endpoint);

/* When a connect last failed, or 0. */
static inline uint64_t endpoint_connect_failed_ms(const struct endpoint *endpoint)
{
    uint64_t until_ms = atomic_load_explicit(&endpoint->skip_until_ms, memory_order_relaxed);
    return until_ms - MIN(until_ms, (uint64_t)ENDPOINT_SKIP_MS);
}

static inline bool endpoint_is_gone(const struct endpoint *endpoint)
{
    return atomic_load_explicit(&endpoint->gone, memory_order_acquire);
}

/* How much of the backend's limit this node may use. */
static inline uint32_t endpoint_cap(const struct endpoint *endpoint, uint32_t limit)
{
    const struct endpoint_lease *lease = atomic_load(&endpoint->lease);
    uint32_t cap = lease != NULL ? atomic_load(&lease->cap) : limit;
    return MIN(cap, limit);
}

/* Ordered with what the queue counts: either who frees a place sees the waiter, or the waiter sees
 * the place. limit 0: never. */
static inline bool endpoint_is_full(const struct endpoint *endpoint, uint32_t limit)
{
    return limit != 0 && atomic_load_explicit(&endpoint->in_flight, memory_order_seq_cst) >=
                             endpoint_cap(endpoint, limit);
}

/* One exchange more; false: limit (0: none) are in flight, and nothing changed. */
bool endpoint_begin_within(struct endpoint *endpoint, uint32_t limit);
void endpoint_begin(struct endpoint *endpoint);
void endpoint_end(struct endpoint *endpoint);

void endpoint_connect_failed(struct endpoint *endpoint, uint64_t now_ms);
void endpoint_connected(struct endpoint *endpoint);
void endpoint_end_skip(struct endpoint *endpoint);
/* How long a connect took, into the smoothed time. */
void endpoint_connect_took(struct endpoint *endpoint, uint64_t took_us);

/* Begin a slow start; harmless when the backend has none. */
void endpoint_ramp(struct endpoint *endpoint, uint64_t now_ms);
/* How much of its weight counts now, out of ENDPOINT_SHARE_FULL: from a tenth up, linear over
 * slow_start_ms. Clears RAMPING when that is over. */
uint32_t endpoint_share(struct endpoint *endpoint, uint32_t slow_start_ms, uint64_t now_ms);

void endpoint_set_token(struct endpoint *endpoint, const uint8_t token[PROXY_TOKEN_BYTES]);
/* All zero: it has none. */
void endpoint_token(const struct endpoint *endpoint, uint8_t ret_token[PROXY_TOKEN_BYTES]);

#endif
