/*
 * This node's part of the limits that all nodes share (`limits.scope: Cluster`).
 *
 * A key stands for one address of one backend, and is the same on every node. Such an endpoint
 * gets no request until proxy_slots_allow gives it slots. Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_LIMITS_PROXY_SLOTS_H
#define SKEIN_NODE_PROXY_LIMITS_PROXY_SLOTS_H

#include "node/base/buf.h"

struct backend;
struct proxy;

struct proxy_slots {
    uint32_t limit; /* 0: the endpoint is gone or no longer shares its limit */
    uint32_t used;
    uint32_t wanted; /* in use, and the endpoint's part of the waiting requests */
    uint32_t peak;   /* the maximum of `used` in the last 100 to 200 ms */
    uint32_t pinned; /* slots that long requests held while others had to wait */
};

typedef void (*proxy_slots_visit)(void *ctx, uint64_t key, const struct proxy_slots *slots);

/* `ring` is called on any thread when proxy_slots_poll is due. Call before any backend exists. */
void proxy_slots_watch(struct proxy *proxy, void (*ring)(void *arg), void *arg);

/* Visits the keys whose values have changed, and returns when to poll again (UINT64_MAX: after a
 * ring). From valid_until_ms on, no slot is given out until the next poll. */
uint64_t proxy_slots_poll(struct proxy *proxy, uint64_t now_ms, uint64_t valid_until_ms,
                          proxy_slots_visit visit, void *ctx);

/* Returns the slots in use. That number then stays below the greater of itself and `slots`. */
uint32_t proxy_slots_allow(struct proxy *proxy, uint64_t key, uint32_t slots);

void proxy_slots_metrics(const struct proxy *proxy, struct buf *out);

/* Sums over the backend's endpoints. */
struct proxy_slots_total {
    uint64_t limit; /* 0: the backend shares no limit */
    uint64_t leased;
    uint64_t used;
    uint64_t waiting;
};

struct proxy_slots_total backend_slots_total(const struct backend *backend);

#endif
