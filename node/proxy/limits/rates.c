/*
 * Reports of cluster-wide rate limits; see proxy_rates.h.
 */
#include "node/proxy/limits/proxy_rates.h"

#include "node/proxy/limits/cluster_rates.h"
#include "node/proxy/worker/proxy_int.h"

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
