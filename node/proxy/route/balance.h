/*
 * Which endpoint of a set gets the next request.
 *
 * Load is the shared count of exchanges in flight, divided by weight. A request never gets an
 * endpoint that it has tried, and otherwise the verdict (verdict.h) decides. An endpoint that
 * refused a connection a moment ago or is ejected is used only when nothing else is left. One in
 * its slow start gets the part of its share that it has reached.
 *
 * Hashing is weighted rendezvous: the endpoint with the highest score for the key, so that one that
 * leaves gives away its own keys and no others, and every node agrees. When it cannot serve, the
 * one with the next score does. Pure but for live state. Thread: a worker, online.
 */
#ifndef SKEIN_NODE_PROXY_ROUTE_BALANCE_H
#define SKEIN_NODE_PROXY_ROUTE_BALANCE_H

#include "node/base/rng.h"
#include "node/proxy/route/backend.h"
#include "node/proxy/route/proxy_zones.h"

/* Which endpoints take part in panic mode. */
enum balance_scope {
    BALANCE_ALL = 0,
    BALANCE_SERVING, /* those that are up, and those that serve all the same */
    BALANCE_UP,
};

struct balance_ask {
    struct rng *rng; /* BALANCE_FIRST accepts NULL, and then ignores slow starts */
    uint64_t *turn;  /* round robin position of this worker */
    uint64_t now_ms;
    uint64_t hash; /* BALANCE_HASH: of the key */
    struct endpoint *const *tried;
    size_t tried_count;
    enum balance_scope scope;
    bool is_probe;   /* no request follows, so the pick does not count as load */
    bool has_waited; /* for BALANCE_DEBT_WAIT_MS or its whole time, so any free slot will do */
};

/* The longest that a request waits in the queue while an endpoint with debt has a free slot. */
enum { BALANCE_DEBT_WAIT_MS = 500 };

/* NULL: the set has none that can be given now; *ret_full: but it would have, were they not full.
 */
struct endpoint *balance_pick(const struct endpoint_set *set, const struct balance_ask *ask,
                              bool *ret_full);

/* The available entry with the highest weight, even if it is full. All nodes break ties alike. */
const struct set_entry *balance_first(const struct endpoint_set *set,
                                      const struct balance_ask *ask);

/* The set itself, or its backups if it has no endpoint for this request. A full one counts. */
const struct endpoint_set *balance_tier(const struct endpoint_set *set,
                                        const struct balance_ask *ask);

/* Whether an endpoint is known or assumed to accept connections. A full one counts. */
bool balance_has_available(const struct endpoint_set *set, uint64_t now_ms);

/* May this very endpoint be given, though its weight is 0 or it drains? Full ones count as fit. */
bool balance_can_hold(const struct endpoint_set *set, struct endpoint *endpoint,
                      const struct balance_ask *ask);

/* ---- for the policies ---- */

/* The part of its weight with which an endpoint takes part now, out of ENDPOINT_SHARE_FULL; 0: it
 * is not fit for this request. */
uint32_t balance_share(const struct endpoint_set *set, const struct balance_ask *ask,
                       struct endpoint *endpoint);

/* The same by health alone: neither limits nor earlier attempts count. */
uint32_t balance_healthy_share(const struct endpoint_set *set, struct endpoint *endpoint,
                               uint64_t now_ms);

/* In its slow start, an endpoint is left out now and then. */
static inline bool balance_takes_part(const struct balance_ask *ask, uint32_t share)
{
    return share == ENDPOINT_SHARE_FULL ||
           (share != 0 && rng_below(ask->rng, ENDPOINT_SHARE_FULL) < share);
}

/* Draws a usable entry by weight. */
static inline const struct set_entry *balance_draw(const struct endpoint_set *set, struct rng *rng)
{
    return set_entry_at(set, (uint32_t)rng_below(rng, set->weight_total));
}

/* Picks by one policy. NULL: no endpoint is fit. */
const struct set_entry *balance_within(const struct endpoint_set *set, enum balance balance,
                                       const struct balance_ask *ask);

/* balance.c: the fit one with the highest score; NULL: none. */
const struct set_entry *balance_by_hash(const struct endpoint_set *set,
                                        const struct balance_ask *ask);

/* balance_rival.c: round robin, in which a less loaded rival may take the turn. */
const struct set_entry *balance_by_default(const struct endpoint_set *set,
                                           const struct balance_ask *ask);

/* Lets an endpoint of any zone take the request if `entry` is failing. `entry` may be NULL. */
const struct set_entry *balance_across_zones(const struct endpoint_set *set,
                                             const struct balance_ask *ask,
                                             const struct set_entry *entry);

/* For panic mode while some endpoint is up. NULL: no endpoint that serves is fit. */
const struct set_entry *balance_in_panic(const struct endpoint_set *set,
                                         const struct balance_ask *ask);

/*
 * Balancing for prefer_zone: a request first gets a zone, and then an endpoint of that zone by the
 * backend's own policy.
 *
 * A zone keeps the load that arrives in it, up to 1.2 times its part of the healthy capacity. The
 * rest goes to the zones that keep less than their part, in proportion to what they have left.
 * Endpoints without a zone form a group in which no load arrives. All nodes calculate the same
 * split from the same loads, so no endpoint gets more than 1.2 times its share by weight.
 */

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

/* Whether waitForRestart keeps a request from moving to another endpoint after a failed connect. */
bool balance_stays(const struct endpoint_set *set, bool is_sticky);

#endif
