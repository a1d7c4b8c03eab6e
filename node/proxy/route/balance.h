/*
 * Which endpoint of a set gets the next request.
 *
 * Load is the shared count of exchanges in flight, divided by weight. Never given: an endpoint that
 * this request tried, one that is full, and one that active checks found down (unless so few are up
 * that all are used). One that refused a connection a moment ago or is ejected only when nothing
 * else is left. One in its slow start gets the part of its share that it has reached.
 *
 * Hashing is weighted rendezvous: the endpoint with the highest score for the key, so that one that
 * leaves gives away its own keys and no others, and every node agrees. When it cannot serve, the
 * one with the next score does. Pure but for live state. Thread: a worker, online.
 */
#ifndef SKEIN_NODE_PROXY_ROUTE_BALANCE_H
#define SKEIN_NODE_PROXY_ROUTE_BALANCE_H

#include "node/base/rng.h"
#include "node/proxy/route/backend.h"

struct balance_ask {
    struct rng *rng; /* BALANCE_FIRST accepts NULL, and then ignores slow starts */
    uint64_t *turn;  /* round robin position of this worker */
    uint64_t now_ms;
    uint64_t hash; /* BALANCE_HASH: of the key */
    struct endpoint *const *tried;
    size_t tried_count;
    bool is_probe; /* no request follows, so the pick does not count as load */
};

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

/* Picks by random, least connections or round robin. NULL: no endpoint is fit. */
const struct set_entry *balance_within(const struct endpoint_set *set, enum balance balance,
                                       const struct balance_ask *ask);

/* balance.c: the fit one with the highest score; NULL: none. */
const struct set_entry *balance_by_hash(const struct endpoint_set *set,
                                        const struct balance_ask *ask);

#endif
