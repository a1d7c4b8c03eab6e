/*
 * The protocol by which nodes share a limit on concurrent requests (docs/design/leases.md).
 *
 * It has no socket, thread or clock: events and the time go in, and messages come out. A key names
 * one endpoint of one Backend. No callback may call back into this interface.
 */
#ifndef SKEIN_NODE_CONTROL_LIMITS_LEASE_H
#define SKEIN_NODE_CONTROL_LIMITS_LEASE_H

#include "gossip/core/gossip.h"
#include "node/base/buf.h"
#include "node/base/defs.h"

enum {
    LEASE_MESSAGE_MAX = 1100,
    LEASE_LIMIT_MAX = 1000000,
    LEASE_PAUSE_MS = 2000,   /* a node that stood still for longer must not use its leases */
    LEASE_SILENT_MS = 10000, /* then a node stops waiting for a member that does not respond */
};

struct lease_core;

struct lease_ops {
    void (*send)(void *ctx, uint64_t to, const uint8_t *bytes, size_t len);
    /* From now on, a request may begin only while fewer than `slots` are in use. Returns how many
     * are in use after that has taken effect. */
    uint32_t (*allow)(void *ctx, uint64_t key, uint32_t slots);
};

struct lease_member {
    uint64_t id;
    uint64_t incarnation; /* changes when the member restarts or refutes a suspicion */
    uint32_t rtt_ms;
    bool leaving; /* it takes part only while it is heard, and coordinates nothing */
};

struct lease_demand {
    uint32_t limit; /* 0: no new requests; the key is forgotten once `used` is 0 too */
    uint32_t used;
    uint32_t wanted; /* in use and waiting */
    uint32_t peak;   /* the recent maximum of `used` */
    uint32_t pinned; /* the part of `used` that long requests hold */
};

struct lease_stats {
    size_t keys;
    size_t coordinated; /* keys for which this node is the coordinator */
    size_t unreachable; /* coordinators that have been silent for LEASE_SILENT_MS */
    size_t awaited;     /* members whose leases this coordinator does not know yet */
    uint64_t messages;
    uint64_t malformed;
};

/* The seed must differ between processes. `ops` is borrowed. */
struct lease_core *lease_new(uint64_t self, const struct lease_ops *ops, void *ctx, uint64_t seed);
void lease_free(struct lease_core *core);

/* Replaces the members that are not dead. The list includes this node. Call it first. */
void lease_set_members(struct lease_core *core, const struct lease_member *members, size_t count,
                       uint64_t now_ms);

/* A new key begins without slots. */
void lease_set_demand(struct lease_core *core, uint64_t key, const struct lease_demand *demand,
                      uint64_t now_ms);

/* A malformed message changes nothing. */
void lease_receive(struct lease_core *core, uint64_t from, const uint8_t *bytes, size_t len,
                   uint64_t now_ms);

/* Sends what is due. Call it after the other functions, and again at the time that it returns. */
uint64_t lease_run(struct lease_core *core, uint64_t now_ms);

struct lease_stats lease_get_stats(const struct lease_core *core);

/*
 * The list of the members that take part in leasing, and its form on the wire.
 *
 * Gossip sends nothing to a node that has announced its departure. While that node finishes its
 * requests, it fetches the list from another member instead. Thread: control.
 */

/* Starts zeroed. The two arrays have the same order. */
struct lease_members {
    struct lease_member *members;
    struct addr *addrs;
    size_t count;
};

/* Lists the members that are not dead and know the protocol. */
void lease_members_read(struct lease_members *list, const struct gossip *core);

void lease_members_encode(const struct lease_members *list, struct buf *out);

/* The result includes `self`, as leaving. False: the bytes are malformed, and nothing changed. */
bool lease_members_decode(struct lease_members *list, uint64_t self, const uint8_t *bytes,
                          size_t len);

/* NULL: not listed. */
const struct addr *lease_members_addr(const struct lease_members *list, uint64_t id);

void lease_members_clear(struct lease_members *list);

#endif
