/*
 * Balancing for prefer_zone: a request first gets a zone, and then an endpoint of that zone by the
 * backend's own policy.
 *
 * A zone keeps the load that arrives in it, up to 1.2 times its part of the healthy capacity. The
 * rest goes to the zones that keep less than their part, in proportion to what they have left.
 * Endpoints without a zone form a group in which no load arrives. All nodes calculate the same
 * split from the same loads, so no endpoint gets more than 1.2 times its share by weight.
 */
#ifndef SKEIN_NODE_PROXY_ROUTE_BALANCE_ZONE_H
#define SKEIN_NODE_PROXY_ROUTE_BALANCE_ZONE_H

#include "node/proxy/route/balance.h"
#include "node/proxy/route/proxy_zones.h"

/* Splits a new set by zone and changes its policy to BALANCE_ZONE, unless its usable endpoints are
 * backups or all in one zone. from[i] describes entry i. Control thread. */
void set_zones_add(struct endpoint_set *set, const struct endpoint_set *previous,
                   const struct proxy_endpoint *const *from);
/* For a set that is replaced, and once no worker reads it. Both accept NULL. */
void set_zones_retire(struct set_zones *zones);
void set_zones_free(struct set_zones *zones);

/* Returns NULL if the chosen zones have no endpoint for this request. A worker, online. */
const struct set_entry *balance_by_zone(const struct endpoint_set *set,
                                        const struct balance_ask *ask);

/* As proxy_set_zones and proxy_take_zone_picks. */
void catalog_set_zones(struct catalog *catalog, uint64_t own, const struct proxy_zone_load *loads,
                       size_t count);
void catalog_take_zone_picks(struct catalog *catalog, proxy_zone_visit visit, void *ctx);

#endif
