/*
 * What backends with prefer_zone need to know: this node's zone, and in which zones their traffic
 * arrives. A zone is a key other than 0. Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_ROUTE_PROXY_ZONES_H
#define SKEIN_NODE_PROXY_ROUTE_PROXY_ZONES_H

#include "node/base/defs.h"

struct backend;
struct proxy;

/* The load that one node takes in. Only ratios matter, and a zone may appear several times. */
struct proxy_zone_load {
    uint64_t zone;
    uint32_t load;
};

/* Sets this node's zone (0: none), and the loads assumed for backends without measured ones. */
void proxy_set_zones(struct proxy *proxy, uint64_t own, const struct proxy_zone_load *loads,
                     size_t count);

/* `picks` counts first attempts since the last visit. Return true to be visited again even if the
 * backend is idle; false also drops its measured loads. */
typedef bool (*proxy_zone_visit)(void *ctx, struct backend *backend, const char *name,
                                 uint64_t picks);

/* Visits the busy ones of the backends that balance by zone. The pointers stay valid until the next
 * change of the configuration. */
void proxy_take_zone_picks(struct proxy *proxy, proxy_zone_visit visit, void *ctx);

/* Sets the measured loads of a visited backend. With count 0, the assumed ones apply. */
void backend_set_zone_loads(struct backend *backend, const struct proxy_zone_load *loads,
                            size_t count);

struct proxy_zone_split {
    uint32_t local_percent;    /* of this node's new requests, what stays in its zone */
    uint32_t capacity_percent; /* the zone's part of the healthy capacity */
    uint32_t load_percent;     /* the zone's part of the load */
    bool is_measured;
};

/* Returns false if the backend does not balance by zone on this node now. */
bool backend_zone_split(const struct backend *backend, struct proxy_zone_split *ret_split);

#endif
