/*
 * The control plane's access to cluster-wide rate limits and shared slots.
 */
#include "node/base/metrics_text.h"
#include "node/base/series_limit.h"
#include "node/proxy/limits/cluster_rates.h"
#include "node/proxy/limits/proxy_rates.h"
#include "node/proxy/limits/shared_slots.h"
#include "node/proxy/route/queue.h"
#include "node/proxy/worker/proxy_int.h"

/* ---- Reports of cluster-wide rate limits ---- */

static struct cluster_rates *existing_rates(const struct proxy *proxy)
{
    struct limiter *limiter = proxy->catalog.limiter;
    return limiter != NULL ? limiter_cluster_rates(limiter, false) : NULL;
}

void proxy_rates_watch(struct proxy *proxy, const struct proxy_rates_alarm *alarm)
{
    struct cluster_rates *rates = existing_rates(proxy);
    if (rates != NULL) {
        cluster_rates_watch(rates, alarm);
    }
}

void proxy_rates_report_urgent(struct proxy *proxy, struct buf *out)
{
    struct cluster_rates *rates = existing_rates(proxy);
    if (rates != NULL) {
        cluster_rates_report_urgent(rates, uv_hrtime(), out);
    }
}

bool proxy_rates_report(struct proxy *proxy, struct buf *out)
{
    struct cluster_rates *rates = existing_rates(proxy);
    return rates == NULL || cluster_rates_report(rates, uv_hrtime(), out);
}

/* A node also keeps the buckets of routes that it does not own, since it may take them over. */
bool proxy_rates_merge(struct proxy *proxy, const void *report, size_t len)
{
    struct cluster_rates *rates = limiter_cluster_rates(policy_limiter(&proxy->catalog), true);
    return cluster_rates_merge(rates, uv_hrtime(), report, len);
}

void proxy_rates_combine(struct proxy *proxy, struct buf *reports)
{
    struct cluster_rates *rates = limiter_cluster_rates(policy_limiter(&proxy->catalog), true);
    cluster_rates_combine(rates, uv_hrtime(), reports);
}

bool proxy_rates_exist(const struct proxy *proxy)
{
    return existing_rates(proxy) != NULL;
}

void proxy_rates_snapshot(struct proxy *proxy, struct buf *out)
{
    struct cluster_rates *rates = existing_rates(proxy);
    if (rates != NULL) {
        cluster_rates_snapshot(rates, uv_hrtime(), out);
    }
}

bool proxy_rates_catch_up(struct proxy *proxy, uint64_t age_ms, const void *report, size_t len)
{
    struct cluster_rates *rates = limiter_cluster_rates(policy_limiter(&proxy->catalog), true);
    return cluster_rates_catch_up(rates, uv_hrtime(), age_ms * 1000000, report, len);
}

/* ---- The control plane's access to the slots of shared limits, and their metrics ---- */

enum { LEASE_SERIES_MAX = 10000 };

void proxy_slots_watch(struct proxy *proxy, void (*ring)(void *arg), void *arg)
{
    struct shared_slots *slots = shared_slots_of(&proxy->catalog);
    slots->ring = ring;
    slots->arg = arg;
}

uint64_t proxy_slots_poll(struct proxy *proxy, uint64_t now_ms, uint64_t valid_until_ms,
                          proxy_slots_visit visit, void *ctx)
{
    struct shared_slots *slots = shared_slots_of(&proxy->catalog);
    atomic_store(&slots->valid_until_ms, valid_until_ms);
    return shared_slots_poll(slots, now_ms, visit, ctx);
}

uint32_t proxy_slots_allow(struct proxy *proxy, uint64_t key, uint32_t slots)
{
    return shared_slots_allow(shared_slots_of(&proxy->catalog), key, slots);
}

void proxy_slots_metrics(const struct proxy *proxy, struct buf *out)
{
    static const char metric[] = "skein_endpoint_leased_slots";
    text_family(out, metric, "gauge",
                "This node's part of an endpoint's limit, with limits.scope: Cluster.");
    const struct shared_slots *slots = proxy->catalog.shared_slots;
    struct series_limit limit = {.max = LEASE_SERIES_MAX};
    for (const struct shared_entry *entry = slots != NULL ? slots->entries : NULL; entry != NULL;
         entry = entry->hh.next) {
        if (entry->endpoint != NULL && series_limit_take(&limit, entry->backend->name, 1)) {
            text_sample(out, metric,
                        TEXT_LABELS("backend", entry->backend->name, "endpoint",
                                    endpoint_text(entry->endpoint)),
                        entry->allowed);
        }
    }
    tenant_tally_clear(&limit.held);
}

struct proxy_slots_total backend_slots_total(const struct backend *backend)
{
    const struct endpoint_set *set = backend_endpoints(backend);
    uint32_t limit = set->policy.connections_per_endpoint_max;
    struct proxy_slots_total total = {.waiting = place_waiting(backend)};
    for (uint32_t i = 0; set->policy.shared_limit && i < set->count; i++) {
        total.limit += limit;
        total.leased += endpoint_cap(set->entries[i].endpoint, limit);
        total.used += endpoint_load(set->entries[i].endpoint);
    }
    return total;
}
