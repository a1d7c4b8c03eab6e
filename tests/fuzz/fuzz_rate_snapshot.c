/* unit: node_proxy */
/*
 * Snapshots of cluster-wide rate limits, from a peer or from the process before an upgrade.
 * A damaged snapshot changes nothing, and no backlog exceeds the deepest bucket that it names.
 *
 * Input: the snapshot's age in nanoseconds (8 bytes), then the snapshot.
 */
#include "node/base/byte_order.h"
#include "node/base/check.h"
#include "node/proxy/limits/cluster_rates.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { SLOTS = 64, AGE_BYTES = 8, DEPTH_OFFSET = 32 };

static const uint64_t NOW_NS = UINT64_C(1000000000000);

static void check_snapshot_is_accepted(struct cluster_rates *from)
{
    struct buf snapshot;
    buf_init(&snapshot, (size_t)SLOTS * CLUSTER_RATE_ENTRY_BYTES);
    cluster_rates_snapshot(from, NOW_NS, &snapshot);
    struct cluster_rates *to = cluster_rates_new(SLOTS, 2);
    ASSERT(!snapshot.full && cluster_rates_catch_up(to, NOW_NS, 0, snapshot.data, snapshot.len));
    cluster_rates_free(to);
    buf_deinit(&snapshot);
}

/* A relay gets the same entries as reports. What it passes on is a valid report and no longer. */
static void check_relaying(const uint8_t *report, size_t len)
{
    struct cluster_rates *relay = cluster_rates_new(SLOTS, 3);
    struct buf pending;
    buf_init(&pending, len + 1);
    if (cluster_rates_merge(relay, NOW_NS, report, len) &&
        buf_put(&pending, report, len) == RC_OK) {
        cluster_rates_combine(relay, NOW_NS, &pending);
        ASSERT(pending.len <= len && cluster_rates_merge(relay, NOW_NS, pending.data, pending.len));
    }
    buf_deinit(&pending);
    cluster_rates_free(relay);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < AGE_BYTES) {
        return 0;
    }
    const uint8_t *snapshot = data + AGE_BYTES;
    size_t len = size - AGE_BYTES;
    struct cluster_rates *rates = cluster_rates_new(SLOTS, 1);
    bool is_accepted = cluster_rates_catch_up(rates, NOW_NS, get_be64(data), snapshot, len);
    ASSERT(is_accepted == (len % CLUSTER_RATE_ENTRY_BYTES == 0));
    check_snapshot_is_accepted(rates);
    check_relaying(snapshot, len);

    uint64_t depth_max_ns = 0;
    for (size_t at = 0; is_accepted && at < len; at += CLUSTER_RATE_ENTRY_BYTES) {
        depth_max_ns = MAX(depth_max_ns, get_be64(snapshot + at + DEPTH_OFFSET));
    }
    for (size_t at = 0; at + CLUSTER_RATE_ENTRY_BYTES <= len; at += CLUSTER_RATE_ENTRY_BYTES) {
        ASSERT(cluster_rates_backlog(rates, get_be64(snapshot + at), NOW_NS) <= depth_max_ns);
    }
    struct limit limit;
    limit_init(&limit, 1, 10, 1000, 0, 0);
    for (size_t at = 0; at + CLUSTER_RATE_ENTRY_BYTES <= len; at += CLUSTER_RATE_ENTRY_BYTES) {
        uint64_t wait_ns = 0;
        (void)cluster_rates_take(rates, &limit, get_be64(snapshot + at), NOW_NS, &wait_ns);
    }
    cluster_rates_free(rates);
    return 0;
}
