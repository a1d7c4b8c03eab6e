/*
 * Passes the calls of route/proxy_zones.h on to the catalog.
 */
#include "node/proxy/route/balance.h"
#include "node/proxy/worker/proxy_int.h"

void proxy_set_zones(struct proxy *proxy, uint64_t own, const struct proxy_zone_load *loads,
                     size_t count)
{
    catalog_set_zones(&proxy->catalog, own, loads, count);
}

void proxy_take_zone_picks(struct proxy *proxy, proxy_zone_visit visit, void *ctx)
{
    catalog_take_zone_picks(&proxy->catalog, visit, ctx);
}
