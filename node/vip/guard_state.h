/*
 * What the router tells its guard, and what the guard remembers of it. Pure.
 *
 * Records are structures as they lie in memory: both ends are the same program on the same machine.
 * The guard still checks what it reads, because it must live when the router has gone mad.
 */
#ifndef SKEIN_NODE_VIP_GUARD_STATE_H
#define SKEIN_NODE_VIP_GUARD_STATE_H

#include "node/base/addr.h"
#include "node/base/defs.h"
#include "node/vip/links/vip_net.h"

enum guard_op {
    GUARD_ALIVE = 0,  /* fence_ms: a sign of life */
    GUARD_HOLD,       /* address, ifindex: about to be added there */
    GUARD_DROP,       /* address, ifindex: has been removed from there */
    GUARD_ARP,        /* ifindex, ignore, announce: what to set the link to at the end */
    GUARD_ARP_KEEP,   /* ifindex: leave the link's settings alone again */
    GUARD_WILL,       /* slot, address: send the bytes there at the end; no bytes: do not */
    GUARD_ROUTE,      /* address, ifindex: its local route is about to be added */
    GUARD_ROUTE_GONE, /* address, ifindex: that route has been removed */
};

struct guard_record {
    uint32_t op;
    int32_t ifindex;
    struct addr address;
    uint32_t ignore;
    uint32_t announce;
    uint32_t fence_ms; /* silence after which the guard acts; 0: as at its start */
    uint16_t slot;
    uint16_t len;
    uint8_t bytes[VIP_WILL_BYTES_MAX];
};

/* Bytes of a record that are sent: what follows the will's end is not. */
size_t guard_record_size(const struct guard_record *record);

enum {
    GUARD_ADDRESSES_MAX = 3 * VIP_HELD_MAX, /* on two links during a change, and a route */
    GUARD_ARPS_MAX = 64,
};

struct guard_address {
    struct addr address;
    int ifindex;
    bool is_route;
};

struct guard_arp {
    int ifindex;
    uint32_t ignore;
    uint32_t announce;
};

struct guard_will {
    struct addr to;
    size_t len; /* 0: none */
    uint8_t bytes[VIP_WILL_BYTES_MAX];
};

/* All zero at first. */
struct guard_state {
    struct guard_address addresses[GUARD_ADDRESSES_MAX];
    size_t address_count;
    struct guard_arp arps[GUARD_ARPS_MAX];
    size_t arp_count;
    struct guard_will wills[VIP_WILLS_MAX];
    uint32_t fence_ms; /* of the last GUARD_ALIVE */
};

/*
 * Take one record of len bytes as it was received. False: it is not one, or there is no room; the
 * state is unchanged. Idempotent: what is told twice counts once.
 */
bool guard_take(struct guard_state *state, const void *bytes, size_t len);

/* Is there anything to do at the end? */
bool guard_idle(const struct guard_state *state);

#endif
