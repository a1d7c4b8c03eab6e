/*
 * Backends: a name, counters, and an atomic pointer to an immutable endpoint set.
 *
 * An endpoint change replaces the set and nothing else. Workers read the pointer within one loop
 * iteration; what outlives it holds a reference on the endpoint. A backend is kept by its owner
 * (the control thread) and by each rule that targets it.
 */
#ifndef SKEIN_NODE_PROXY_ROUTE_BACKEND_H
#define SKEIN_NODE_PROXY_ROUTE_BACKEND_H

#include "node/proxy/io/sock.h"
#include "node/proxy/io/worker_mail.h"
#include "node/proxy/route/endpoint.h"
#include "node/proxy/route/retry.h"

#include <pthread.h>

struct set_entry {
    struct endpoint *endpoint; /* one reference */
    uint16_t weight;
    bool usable;         /* among the first usable_count of its set */
    bool standby;        /* also in its set's `backups` */
    uint32_t weight_end; /* sum of the weights up to and with this one */
};

/* Which entry a sticky token stands for; the table is open-addressed by the token's first bytes,
 * which are as good as random. */
struct set_token {
    uint8_t token[PROXY_TOKEN_BYTES];
    uint32_t entry; /* index + 1; 0: free */
};

/* Immutable once published. */
struct endpoint_set {
    struct qsbr_node retired;
    struct backend *backend; /* outlives it */
    uint32_t schedule_len;   /* round robin: order of turns, indices into entries */
    uint32_t token_mask;
    uint32_t *schedule;
    uint64_t *identities;      /* BALANCE_HASH: of the usable ones, close together */
    struct set_zones *zones;   /* BALANCE_ZONE; see balance.h */
    struct set_token *tokens;  /* NULL: none has one */
    struct set_entry *by_addr; /* the entries sorted by address; NULL if they are in that order */
    /* The usable backup endpoints, for balancing only. NULL if there are none, or if there are no
     * others: then they count as this set's usable ones. */
    struct endpoint_set *backups;

    /* Requests read the fields from here on, so they are adjacent. */
    uint64_t extended_in;        /* the last generation that added or enabled an endpoint */
    struct proxy_backend policy; /* the texts are the set's own, tls a reference */
    uint32_t count;              /* all that are configured */
    uint32_t usable_count;       /* those in front: with a weight and not draining */
    uint32_t weight_total;       /* of the usable ones */
    bool even;                   /* the usable ones weigh the same */
    bool ordered;                /* the usable ones are backups, of which only one serves */
    bool counts_debt;            /* the policy is the default one; see outcomes.h */
    struct set_entry entries[];
};

/* How long things took, on one worker. */
struct backend_times {
    struct histogram connect;
    struct histogram response; /* request sent to response head */
    struct counter grpc_calls[GRPC_STATUS_COUNT];
};

/* What one worker has with the backend. */
struct backend_slot {
    _Alignas(CACHE_LINE) uint64_t turn; /* round robin */
    struct traffic traffic;
    struct counter reused;
    struct retry_budget budget;
    struct counter connect_errors;
    struct counter response_errors;
    struct counter retries;
    struct counter retries_refused; /* the budget was used up */
    struct counter queued;
    struct counter queue_refused;  /* it was full */
    struct counter queue_timeouts; /* waited in vain */
    struct counter raced;          /* connects that were raced by another */
    struct counter tls_full;       /* handshakes with endpoints, by how they ended */
    struct counter tls_resumed;
    struct counter tls_failed;

    /* Who is called on this worker, and its task or mail; guarded by the queue's lock. */
    struct waiter *called;
    bool call_due;
    struct task call_task;
    struct worker_mail call_mail;
    struct backend *backend; /* of this slot */
    struct backend_times times;
};

/* Who waits for a place; see queue.h. */
struct queue {
    struct waiter *waiting; /* utlist, by rank */
    uint64_t last_rank;
    _Atomic uint32_t ahead;  /* those for whom any endpoint will do; called ones included */
    _Atomic uint32_t length; /* all but the held ones */

    /* The order under overload; see place_note_loss. */
    uint64_t standing_since_ms;
    uint64_t last_loss_ms;
    uint64_t front_rank; /* the waiters from this rank on go first; 0: oldest first */
    uint32_t loss_score;
    uint32_t patience_ms; /* how long the clients that left had waited */

    /* hold.c */
    _Atomic uint64_t permit_tick;
    _Atomic uint32_t held;
    uint32_t permits;
    uint32_t permits_used;
};

struct catalog;

struct backend {
    struct qsbr_node retired;
    struct backend *prev; /* registry of the catalog, control thread */
    struct backend *next;
    struct catalog *catalog;
    char *name;
    struct refcnt refs;
    _Atomic bool panic;         /* so few are available that all are used */
    _Atomic uint32_t available; /* usable, neither down nor ejected; written under the lock */
    pthread_mutex_t lock;       /* a leaf: the queue, ejection, `panic` */
    struct queue queue;
    _Atomic uint64_t trial_ms;      /* when panic mode last tried an endpoint that is down */
    struct counter ejections;       /* written under the lock */
    unsigned series_share;          /* enum series_share (catalog.h) */
    _Atomic bool touched;           /* it was asked for; else there is nothing to sum up */
    _Atomic uint8_t served;         /* see exchange_stream.h */
    _Atomic bool is_reported;       /* it is in the catalog's reported_backends */
    struct endpoint_set *other_set; /* in a transaction: the next set, and then the replaced one */
    struct backend *next_changed;
    struct backend *next_reported; /* while is_reported */
    size_t slot_count;
    _Atomic(struct endpoint_set *) set;     /* never NULL */
    _Atomic(struct backend_slot *) slots[]; /* by worker; see backend_slot */
};

struct backend *backend_make(struct catalog *catalog, const char *name);
void backend_ref(struct backend *backend);
/* Any thread: the last one posts it to the control thread. NULL is accepted. */
void backend_put(struct backend *backend);

/* At the end of the catalog, whoever still refers to it. */
void backend_destroy(struct backend *backend);

/* As backend_set of proxy.h. An address given twice counts once, as it was given first. Control
 * thread. */
MUST_CHECK int backend_replace(struct backend *backend, const struct proxy_backend *policy,
                               const struct proxy_endpoint *endpoints, size_t count,
                               struct err_info *err);

/* The two steps that end a transaction. The first only stores pointers. Control thread. */
void backends_publish(struct catalog *catalog);
void backends_retire(struct catalog *catalog);
/* Drops the prepared sets of a transaction that is still open when the proxy stops. */
void backends_discard(struct catalog *catalog);

/* A set for balancing only, with some entries of `set` and its policy. Control thread. */
struct endpoint_set *set_subset(const struct endpoint_set *set, const struct set_entry *entries,
                                uint32_t count);
void set_subset_free(struct endpoint_set *subset);

/* O(log endpoints). NULL: the set has no such address. */
const struct set_entry *set_find_addr(const struct endpoint_set *set,
                                      const struct endpoint_addr *addr);
/* The entry with the address of this endpoint, which may be of another set. */
const struct set_entry *set_find_endpoint(const struct endpoint_set *set,
                                          const struct endpoint *endpoint);

/* The usable entry whose part of the total weight holds this point. O(log endpoints). */
const struct set_entry *set_entry_at(const struct endpoint_set *set, uint32_t point);

/* The endpoint that a token stands for, with its weight or without; NULL: none. */
struct endpoint *set_find_token(const struct endpoint_set *set,
                                const uint8_t token[PROXY_TOKEN_BYTES]);

/* ---- backend_live.c: who is available ---- */

/* A connect failed, a response was a 5xx or never came. May eject the endpoint. A worker, online.
 */
void backend_failed(struct backend *backend, struct endpoint *endpoint, uint64_t now_ms);
/* Whether passiveCheck counts a failure, given as a proxy_retry_on bit, or a response. */
bool backend_counts_failure(const struct backend *backend, unsigned kind);
bool backend_counts_status(const struct backend *backend, uint16_t status, bool is_retried);
/* Clear what is over; returns what holds. A worker, online. */
uint32_t backend_check_flags(struct backend *backend, struct endpoint *endpoint, uint64_t now_ms);
/* For an endpoint on probation: whether it still owes the response to its trial request. */
bool backend_awaits_trial(const struct backend *backend, struct endpoint *endpoint,
                          uint64_t now_ms);
/* Control thread. */
void backend_set_health(struct backend *backend, const struct endpoint_addr *addr,
                        enum proxy_health health, uint64_t now_ms);
/* Find `panic` anew: after the set or a flag changed. */
void backend_recount(struct backend *backend);
/* So few are available that all are used. */
static inline bool backend_panics(const struct backend *backend)
{
    return atomic_load_explicit(&backend->panic, memory_order_relaxed);
}

/* Something is counted. Any thread. */
static inline void backend_touch(struct backend *backend)
{
    if (UNLIKELY(!atomic_load_explicit(&backend->touched, memory_order_relaxed))) {
        atomic_store_explicit(&backend->touched, true, memory_order_relaxed);
    }
}

/* Returns NULL if worker idx has never used the backend. Any thread. */
static inline struct backend_slot *backend_slot_peek(const struct backend *backend, size_t idx)
{
    return atomic_load_explicit(&backend->slots[idx], memory_order_acquire);
}

struct backend_slot *backend_slot_make(struct backend *backend, size_t idx)
    __attribute__((cold, returns_nonnull));

/* Allocates the slot on first use. Thread: worker idx, or any thread once the slot exists. */
static inline struct backend_slot *backend_slot(struct backend *backend, size_t idx)
{
    struct backend_slot *slot = backend_slot_peek(backend, idx);
    return LIKELY(slot != NULL) ? slot : backend_slot_make(backend, idx);
}

static inline struct backend_times *backend_times(struct backend *backend, size_t idx)
{
    return &backend_slot(backend, idx)->times;
}

/* Valid for the rest of this loop iteration; the worker is online (qsbr.h). */
static inline const struct endpoint_set *backend_endpoints(const struct backend *backend)
{
    return atomic_load_explicit(&backend->set, memory_order_seq_cst);
}

#endif
