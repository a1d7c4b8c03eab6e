/*
 * Exchanges the reports of cluster-wide rate limits with the other nodes. A node sends nothing
 * while no request meets such a limit.
 *
 * In a large cluster a report reaches most nodes through a relay (rate_peers.h), which combines the
 * reports of a period into one. A node then sends about 2 * sqrt(nodes) messages per period.
 *
 * A report is only valid when it is fresh, so a missed one is never delivered later. A member that
 * has missed reports, or has restarted, gets a snapshot of the buckets instead. Thread: control.
 */
#ifndef SKEIN_NODE_CONTROL_LIMITS_RATE_SYNC_H
#define SKEIN_NODE_CONTROL_LIMITS_RATE_SYNC_H

#include "node/control/limits/rate_peers.h"
#include "node/net/handoff.h"
#include "node/proxy/limits/proxy_rates.h"

#include <uv.h>

/* Starts zeroed and must outlive the loop. */
struct rate_sync {
    struct gossip_net *net;
    struct proxy *proxy; /* NULL unless running */
    uv_timer_t timer;
    uv_check_t check;
    uv_async_t urgent;
    struct proxy_rates_alarm alarm;
    struct rate_peers peers;
    /* Reports for this node's group, by the number of group bits that their senders used. */
    struct buf pending[RATE_GROUP_BITS_MAX + 1];
    bool has_urgent;        /* a pending report should not wait for the period */
    uint32_t early_flushes; /* less one per period; up to PROXY_RATES_EARLY_MAX */
    uint32_t relayed;       /* reports that arrived for relaying in this period */
    uint32_t relayed_before;
    uint64_t tick_ms;    /* when the timer last ran */
    uint64_t stalled_ms; /* how long this thread stood still before that; 0: it did not */
    uint64_t delivered;
    uint64_t failed;
    uint64_t truncated;
};

void rate_sync_start(struct rate_sync *sync, uv_loop_t *loop, struct gossip_net *net,
                     struct proxy *proxy);
/* Call after the workers have ended, also if it was never started. */
void rate_sync_stop(struct rate_sync *sync);

/* In an in-place upgrade, the old process passes its buckets to the new one. */
void rate_sync_hand_over(const struct rate_sync *sync, struct handoff *channel);
void rate_sync_take_over(const struct rate_sync *sync, const struct handoff_message *message);

#endif
