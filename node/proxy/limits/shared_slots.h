/*
 * The slots of endpoints whose limit all nodes share; limits/proxy_slots.h is the control plane's
 * view.
 *
 * Workers take slots up to a cap, which the control thread sets from the node's lease. They never
 * talk to other nodes; they only notify the control thread when the cap is becoming tight.
 */
#ifndef SKEIN_NODE_PROXY_LIMITS_SHARED_SLOTS_H
#define SKEIN_NODE_PROXY_LIMITS_SHARED_SLOTS_H

#include "node/base/hashtable.h"
#include "node/proxy/limits/proxy_slots.h"
#include "node/proxy/route/backend.h"

enum { SHARED_SLOTS_WAIT_MS = 500 }; /* for a lease, if the backend's queue has no room */

/* The control thread's record of one key. It outlives an endpoint that is removed while in use. */
struct shared_entry {
    UT_hash_handle hh;
    uint64_t key;
    struct backend *backend;   /* NULL while `endpoint` is */
    struct endpoint *endpoint; /* a reference; NULL: not configured */
    struct endpoint **removed; /* references to earlier endpoints that still have requests */
    size_t removed_count;
    uint32_t limit;
    uint32_t allowed;
    uint32_t peaks[2]; /* of this period and the one before */
    uint64_t period;
    uint32_t ended;       /* requests, at the last sample; wraps around */
    uint64_t progress_ms; /* when a request last ended, or none was waiting */
    uint32_t pinned;
    uint64_t pinned_ms;
    struct proxy_slots reported;
    struct shared_entry *prev, *next; /* in `active`, if is_active */
    bool is_active;
};

struct shared_slots {
    struct shared_entry *entries;
    struct shared_entry *active; /* sampled periodically */
    uint64_t sample_due_ms;
    _Atomic uint64_t valid_until_ms;
    void (*ring)(void *arg);
    void *arg;
    pthread_mutex_t lock; /* a leaf; guards `notified` */
    struct buf notified;  /* keys */
};

/* ---- the control thread ---- */

struct shared_slots *shared_slots_of(struct catalog *catalog);
void shared_slots_free(struct shared_slots *slots);

/* Call before `set` replaces `old`. A NULL set: the backend goes away. */
void shared_slots_update(const struct endpoint_set *old, const struct endpoint_set *set);

uint64_t shared_slots_poll(struct shared_slots *slots, uint64_t now_ms, proxy_slots_visit visit,
                           void *ctx);
uint32_t shared_slots_allow(struct shared_slots *slots, uint64_t key, uint32_t allowed);

/* ---- workers, online ---- */

/* Call after endpoint_begin_within has counted the request. False: the cap was lowered meanwhile,
 * and the request is not counted any more. */
bool shared_slots_confirm(struct endpoint *endpoint);

/* A request has begun to wait. */
void shared_slots_on_wait(const struct endpoint_set *set);

/* A slot was given back while requests wait. */
void shared_slots_on_release(struct endpoint *endpoint);

/* Whether the limit would let more than `count` further requests begin, if this node had all slots.
 */
bool shared_slots_exceed(const struct endpoint_set *set, uint32_t count);

#endif
