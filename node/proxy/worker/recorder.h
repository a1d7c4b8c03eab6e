/*
 * One worker's record of flows, tailed requests and tops (proxy_flows.h).
 *
 * There are two tables. To write, the worker takes the current one out of `table` and then puts it
 * back. The control thread replaces it with the spare one, which only succeeds while the worker is
 * not writing. Neither thread waits for the other, and workers share nothing.
 */
#ifndef SKEIN_NODE_PROXY_WORKER_RECORDER_H
#define SKEIN_NODE_PROXY_WORKER_RECORDER_H

#include "node/proxy/api/proxy_flows.h"
#include "node/proxy/route/attempt.h"
#include "node/proxy/route/catalog.h"

enum {
    RECORDER_FLOWS = 4096,
    RECORDER_INDEX_BITS = 12,
    RECORDER_KEY_BYTES = 128 * RECORDER_FLOWS,
    RECORDER_TAIL_BYTES = 64 << 10,
    RECORDER_FAILURES = 512,
    RECORDER_FLOW_FAILURES = 10, /* so that one failing route leaves room for others */
    RECORDER_HANDSHAKES = 2 * PROXY_WATCHED_HOSTS_MAX,
};

struct recorder_entry {
    uint64_t id;
    struct recorder_entry *next; /* with the same index position */
    struct proxy_flow flow;
};

/* Pages that are never written take no memory. */
struct recorder_table {
    struct {
        size_t entries;
        size_t key_bytes;
        size_t failures;
        size_t handshakes;
        size_t tail_bytes[PROXY_TAILS_MAX];
        uint64_t tail_drops[PROXY_TAILS_MAX];
        uint32_t tops; /* one bit for each that has counts */
        struct proxy_flow overflow;
    } used;
    struct recorder_entry *index[1 << RECORDER_INDEX_BITS];
    struct recorder_entry entries[RECORDER_FLOWS];
    char keys[RECORDER_KEY_BYTES];
    _Alignas(uint64_t) char tails[PROXY_TAILS_MAX][RECORDER_TAIL_BYTES]; /* access records */
    struct recorder_failure {
        const char *key;
        struct failed_request request;
    } failures[RECORDER_FAILURES];
    struct proxy_handshakes handshakes[RECORDER_HANDSHAKES];
    struct recorder_top {
        uint64_t scope; /* under which it was counted, because a top's number is reused */
        struct top_tables tables;
    } tops[PROXY_TOPS_MAX];
};

struct recorder {
    _Atomic(struct recorder_table *) table;
    _Atomic uint64_t tails;                            /* one bit per active tail, then per top */
    struct recorder_table *spare;                      /* belongs to the control thread */
    _Atomic uint64_t tail_hosts[PROXY_TAILS_MAX];      /* recorder_hash of each */
    _Atomic uint64_t tail_namespaces[PROXY_TAILS_MAX]; /* likewise; 0: any */
    _Atomic uint32_t watched_count;
    _Atomic uint64_t watched_hosts[PROXY_WATCHED_HOSTS_MAX]; /* see proxy_watch_handshakes */
    _Atomic uint64_t top_scopes[PROXY_TOPS_MAX];             /* recorder_hash of each */
};

/* Any pointer may be NULL. */
struct flow_source {
    const struct route *route;
    const struct backend *backend;
    const struct addr *endpoint;
    const char *socket; /* replaces `endpoint` */
    uint64_t endpoint_identity;
    bool tcp_route;
    bool udp_route;
    bool failed; /* may use the part of the table that is reserved for failures */
};

void recorder_init(struct recorder *recorder);
void recorder_deinit(struct recorder *recorder);

static inline struct recorder_table *recorder_open(struct recorder *recorder)
{
    return atomic_exchange_explicit(&recorder->table, NULL, memory_order_acquire);
}

static inline void recorder_close(struct recorder *recorder, struct recorder_table *table)
{
    atomic_store_explicit(&recorder->table, table, memory_order_release);
}

static inline uint64_t recorder_flow_id(const struct route *route, const struct backend *backend,
                                        uint64_t endpoint_identity)
{
    const uint64_t odd = UINT64_C(0x9e3779b97f4a7c15);
    return ((route != NULL ? route->identity : 0) + (uintptr_t)backend + endpoint_identity) * odd;
}

/* The flow with this id, or NULL. */
static inline struct proxy_flow *recorder_find(struct recorder_table *table, uint64_t id)
{
    struct recorder_entry *entry = table->index[id >> (64 - RECORDER_INDEX_BITS)];
    while (entry != NULL && entry->id != id) {
        entry = entry->next;
    }
    return entry != NULL ? &entry->flow : NULL;
}

/* Finds or adds a flow. Returns the overflow entry if the table is full. */
struct proxy_flow *recorder_flow(struct recorder_table *table, const struct flow_source *source);

/* Sets the endpoint of a source: the one in use, or else the last one that failed. */
void flow_source_endpoint(struct worker *worker, struct flow_source *source,
                          const struct endpoint *endpoint, const struct attempt *attempt);

/* Finds the counts of a host. It adds them for a watched host, and with `is_refusal` for any host
 * while there is room. Otherwise it returns NULL. */
struct proxy_handshakes *recorder_handshakes(const struct recorder *recorder,
                                             struct recorder_table *table, uint64_t id,
                                             bool is_refusal);

/* Whether any tail or top is active. */
static inline bool recorder_is_tailing(const struct recorder *recorder)
{
    return atomic_load_explicit(&recorder->tails, memory_order_relaxed) != 0;
}

static inline bool recorder_has_tops(const struct recorder *recorder)
{
    return atomic_load_explicit(&recorder->tails, memory_order_relaxed) >> PROXY_TAILS_MAX != 0;
}

uint64_t recorder_hash(const char *text, size_t len);

/* One bit for each tail of this host. */
uint16_t recorder_tails_of(const struct recorder *recorder, const char *host, size_t len);

/* Appends a record to each of `tails` that may see the route ("": none). size: a multiple of 8. */
void recorder_put_tail(struct recorder *recorder, uint16_t tails, const char *route,
                       const void *record, size_t size);

#endif
