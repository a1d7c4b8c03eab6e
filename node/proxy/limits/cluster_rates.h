/*
 * Token buckets that count over all nodes.
 *
 * Every node has a copy of each bucket and decides from that copy alone. Once per period it reports
 * what it admitted and refused, and the other nodes charge their copies. Four rules make up for
 * the delay:
 *
 * - A bucket can go into debt, so tokens that several nodes spent at once are paid back.
 * - A node reports a key early if all nodes together, spending as it does, would run up more debt
 *   than is paid back.
 * - While several nodes use a key and requests are being refused, a request passes with probability
 *   tokens / recent refusals. Otherwise every node would spend each new token.
 * - A node that refuses requests also corrects copies that are fuller than its own.
 *
 * A node that has missed reports gets a snapshot instead. It only raises a copy to the sender's
 * level, at most to an empty bucket, so it never causes debt and may be applied twice.
 *
 * Pure: time is passed in, and reports contain only durations, so clocks need not agree.
 * Thread: any for take, refund and backlog, which neither lock nor allocate; one for the rest.
 */
#ifndef SKEIN_NODE_PROXY_LIMITS_CLUSTER_RATES_H
#define SKEIN_NODE_PROXY_LIMITS_CLUSTER_RATES_H

#include "node/proxy/limits/limiter.h"
#include "node/proxy/limits/proxy_rates.h"

enum {
    CLUSTER_RATE_SLOTS = 1 << 18,
    CLUSTER_RATE_ENTRY_BYTES = 40, /* per key in a report */
};

enum { RATE_SET_WAYS = 8 };

/* Selects the bucket that a new key of `tenant` replaces in a set whose buckets are all in use. The
 * tenant with the most buckets, counting the new one, loses the one that is full soonest. */
size_t rate_set_victim(const uint8_t tenants[RATE_SET_WAYS], const uint64_t full_ns[RATE_SET_WAYS],
                       uint8_t tenant);

/* `slots` is a multiple of 64. The table never grows; it evicts by rate_set_victim. */
struct cluster_rates *cluster_rates_new(size_t slots, uint64_t secret);
void cluster_rates_free(struct cluster_rates *rates); /* accepts NULL */

/* As limiter_take. */
bool cluster_rates_take(struct cluster_rates *rates, const struct limit *limit, uint64_t key,
                        uint64_t now_ns, uint64_t *ret_wait_ns);

/* As limiter_refund. A token that was reported already is deducted from the next report. */
void cluster_rates_refund(struct cluster_rates *rates, const struct limit *limit, uint64_t key);
/* The time until this node's copy of the bucket is full. Creates no bucket. */
uint64_t cluster_rates_backlog(struct cluster_rates *rates, uint64_t key, uint64_t now_ns);

/* As in proxy_rates.h. The busiest keys are reported first. */
void cluster_rates_watch(struct cluster_rates *rates, const struct proxy_rates_alarm *alarm);
void cluster_rates_report_urgent(struct cluster_rates *rates, uint64_t now_ns, struct buf *out);
bool cluster_rates_report(struct cluster_rates *rates, uint64_t now_ns, struct buf *out);
bool cluster_rates_merge(struct cluster_rates *rates, uint64_t now_ns, const void *report,
                         size_t len);
void cluster_rates_combine(struct cluster_rates *rates, uint64_t now_ns, struct buf *reports);
void cluster_rates_snapshot(struct cluster_rates *rates, uint64_t now_ns, struct buf *out);
bool cluster_rates_catch_up(struct cluster_rates *rates, uint64_t now_ns, uint64_t age_ns,
                            const void *report, size_t len);

#endif
