/*
 * Traffic of one shard that this node hands to its owners: what is counted of it.
 *
 * Rules that forward share one of these for all hosts and ports of their shard. Slot i is written
 * by worker i. References: the maker's and one of each rule; control thread.
 */
#ifndef SKEIN_NODE_PROXY_ROUTE_FORWARDING_H
#define SKEIN_NODE_PROXY_ROUTE_FORWARDING_H

#include "node/proxy/base/hop_header.h"
#include "node/proxy/base/shared.h"

struct buf;
struct catalog;
struct endpoint;

/* What becomes of it; each is counted by kind (enum hop_kind). */
enum forward_fate {
    FORWARD_SENT = 0, /* requests or connections that were handed to an owner, or would have been */
    FORWARD_FAILED,   /* of those: no owner took it, or it was lost on the way */
    FORWARD_ON_DEMAND,  /* that were served here after all, since no owner could */
    FORWARD_RECEIVED,   /* that other nodes handed to this one, which did not own it either */
    FORWARD_REFUSED,    /* clients that were told that this is the wrong node */
    FORWARD_SAME_ZONE,  /* that went to an owner in this node's zone */
    FORWARD_OTHER_ZONE, /* that went to an owner in another zone */
    FORWARD_FATE_COUNT,
};

enum { FORWARD_KINDS = HOP_UDP };

struct forward_slot {
    _Alignas(CACHE_LINE) struct counter counts[FORWARD_FATE_COUNT][FORWARD_KINDS];
};

struct proxy_forward {
    struct catalog *catalog;
    struct proxy_forward *prev; /* utlist: the catalog's */
    struct proxy_forward *next;
    char *shard;
    size_t users;
    size_t slot_count;
    struct forward_slot slots[];
};

/* One reference, the caller's. */
struct proxy_forward *forwarding_new(struct catalog *catalog, const char *shard);
void forwarding_ref(struct proxy_forward *forward); /* NULL is accepted, as it is below */
void forwarding_unref(struct proxy_forward *forward);

/* Thread: worker idx. */
static inline void forwarding_count(struct proxy_forward *forward, size_t idx,
                                    enum forward_fate fate, enum hop_kind kind)
{
    counter_add(&forward->slots[idx].counts[fate][kind - HOP_HTTP], 1);
}

/* Counts by the owner's zone, if it and this node have one. Thread: worker idx. */
void forwarding_count_zone(struct proxy_forward *forward, size_t idx, const struct endpoint *owner,
                           enum hop_kind kind);

/* At the end of the catalog, whoever still refers to one. */
void forwarding_drop_all(struct catalog *catalog);

/* Requests and connections, but not datagrams, over all shards and workers. Control thread. */
uint64_t forwarding_sum_all(const struct catalog *catalog, enum forward_fate fate);

/* Prometheus text of all, appended. Control thread. */
void forwarding_metrics(const struct catalog *catalog, struct buf *out);

#endif
