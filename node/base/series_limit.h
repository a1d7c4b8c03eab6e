/*
 * Limits the number of metric series of one kind. Objects get series in the order in which they
 * ask, so one tenant could take them all. Beyond the limit there is therefore a reserve for the
 * tenants that have few. Thread: the owner's.
 */
#ifndef SKEIN_NODE_BASE_SERIES_LIMIT_H
#define SKEIN_NODE_BASE_SERIES_LIMIT_H

#include "node/base/tenant.h"

static inline size_t series_reserve_of(size_t limit)
{
    return limit / 5;
}

/* Whether a tenant that would then hold `held` series may take them from the unused reserve. */
static inline bool series_reserve_admits(size_t held, size_t unused)
{
    return held <= unused / 4;
}

/* For series that are chosen anew in each scrape. Set `max`, and clear `held` at the end. */
struct series_limit {
    size_t max;
    size_t used;
    size_t reserved;
    struct tenant_tally *held;
};

/* Returns whether the object "namespace/name" gets its `count` series. */
static inline bool series_limit_take(struct series_limit *limit, const char *id, size_t count)
{
    uint64_t tenant = tenant_of(id);
    if (limit->used + count <= limit->max) {
        limit->used += count;
    } else if (series_reserve_admits(tenant_tally_count(limit->held, tenant) + count,
                                     series_reserve_of(limit->max) - limit->reserved)) {
        limit->reserved += count;
    } else {
        return false;
    }
    tenant_tally_add_many(&limit->held, tenant, count);
    return true;
}

#endif
