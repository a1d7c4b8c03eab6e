/*
 * Reads the routing index for reachability.c: whether this node may have lost its route to the
 * endpoints, and which addresses show it. Loopback and link-local addresses are left out, unless
 * their check has `sharing: Always`. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_FAILOVER_ENDPOINT_SAMPLE_H
#define SKEIN_NODE_CONTROL_FAILOVER_ENDPOINT_SAMPLE_H

#include "node/control/cluster/owner_view.h"
#include "node/control/routing/routing.h"
#include "node/health/reach.h"

struct endpoint_sample {
    struct reach_sample reach;
    struct addr addresses[REACH_ADDRESSES_MAX];
    uint64_t endpoints[REACH_ADDRESSES_MAX]; /* a hash of the id of each address's Endpoint */
};

/*
 * Samples the Backends of all routes that this node may own. It takes the namespaces with the
 * oldest Backends, so that new namespaces cannot displace them. Only owners resolve names, so a
 * name that this node has handed over keeps its addresses from `previous`. O(endpoints).
 */
void endpoint_sample_take(struct routing *routing, const struct owner_member *self,
                          const struct endpoint_sample *previous,
                          struct endpoint_sample *ret_sample);

/* The Shards that select a member, in the form of struct reach_member. */
uint64_t endpoint_sample_shards(const struct routing *routing, const struct owner_member *member);

/* What this node's health checks can show. */
struct probe_coverage {
    bool is_failing; /* a probe fails that is not explained by an endpoint long known as down */
    /* If it probes no endpoint that is up: an address to connect to instead, and how often. */
    struct addr substitute;
    uint32_t substitute_interval_ms; /* 0: none is needed */
};
void endpoint_probe_coverage(const struct routing *routing, uint64_t now_ms,
                             struct probe_coverage *ret_coverage);

/* Whether recent traffic and probes fail for at least as many Backends as they succeed for. */
bool endpoints_mostly_fail(const struct routing *routing, uint64_t now_ms);

size_t endpoints_in_index(const struct routing *routing);

enum { NAME_SAMPLE_MAX = 32 };

struct name_sample {
    struct sampled_name {
        char host[256];
        bool is_srv;
        uint32_t space; /* one bit, which identifies its namespace in the sample */
    } names[NAME_SAMPLE_MAX];
    size_t count;
    size_t namespaces; /* with or without names; the count stops at 32 */
};

/* Samples the DNS names of all routes that this node may own. O(Backends). */
void name_sample_take(struct routing *routing, const struct owner_member *self,
                      struct name_sample *ret_sample);

/* Whether a name in use has failed to resolve and has no address. O(Backends). */
bool names_lack_addresses(const struct routing *routing);

/* Visits the ids of some Endpoints that have no address because DNS fails. */
void names_each_unresolved(const struct routing *routing, void (*visit)(void *arg, const char *id),
                           void *arg);
bool name_has_address(const struct routing *routing, const char *endpoint_id);

#endif
