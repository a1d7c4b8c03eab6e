/*
 * Anycast addresses: host addresses on the loopback interface, which a routing daemon announces.
 *
 * Each address has a local route of its own, which is added first and removed last. The route keeps
 * the machine receiving for a withdrawn address, and identifies a stale address on every kernel.
 * While an IPv4 route exists, the Ethernet interfaces neither answer ARP for the address nor use it
 * as the sender. The guard is told of all three. Thread: the owner of the vip_net.
 */
#ifndef SKEIN_NODE_VIP_LINKS_ANYCAST_H
#define SKEIN_NODE_VIP_LINKS_ANYCAST_H

#include "node/vip/guard_state.h"

enum {
    ANYCAST_LINGER_MS = 120000, /* how long a withdrawn address keeps its local route */
    ANYCAST_PROBLEM_MAX = 120,
};

struct anycast_request {
    struct addr address;
    uint64_t key; /* identifies it in a view; never 0 */
    bool hold;
    bool is_failover;  /* its mode changed, so the claims may hold it as well */
    bool is_multipath; /* anycast_steer decides instead of `hold` */
    int ifindex;       /* on which the packets of a multipath address arrive; or 0 */
};

struct anycast_view {
    uint64_t key;
    bool holds;
    char problem[ANYCAST_PROBLEM_MAX]; /* "": none */
};

/*
 * Replaces the list, which has each address once and at most VIP_HELD_MAX of them. An address that
 * is no longer listed is removed together with its route. The route of a multipath address stays
 * for another second, because peers may continue to pass packets to this node.
 */
void anycast_set(struct vip_net *net, const struct anycast_request *requests, size_t count,
                 uint64_t now_ms);

enum anycast_order {
    ANYCAST_REMOVE,   /* neither the address nor its route */
    ANYCAST_WITHDRAW, /* only the route */
    ANYCAST_CONTINUE, /* the route, and the address if it is there */
    ANYCAST_ANNOUNCE,
};

/* For a listed multipath address. Returns whether it has its route. */
bool anycast_steer(struct vip_net *net, const struct addr *address, enum anycast_order order,
                   uint64_t now_ms);

bool anycast_is_announced(const struct vip_net *net, const struct addr *address);

/* Like vip_net_extend_fence, for a multipath address. */
void anycast_extend_fence(struct vip_net *net, const struct addr *address, uint32_t fence_ms);

/* The shortest fence of the addresses in use, or UINT32_MAX. */
uint32_t anycast_fence_ms(const struct vip_net *net);

/* Returns the state of the listed addresses. Release it with mem_free. */
struct anycast_view *anycast_views(const struct vip_net *net, size_t *ret_count);

/* What one process passes to the next in an in-place upgrade. */
struct anycast_legacy {
    bool is_supported; /* false: the next process cannot adopt them, so they are removed */
    size_t count;
    struct anycast_inherited {
        struct addr address;
        bool holds; /* false: only its route exists */
    } addresses[VIP_HELD_MAX];
    size_t arp_count;
    struct guard_arp arps[GUARD_ARPS_MAX]; /* the settings to restore */
};

/* Makes this process and its guard forget everything, which stays in the kernel. */
void anycast_disown(struct vip_net *net, struct anycast_legacy *legacy);

/* Call before the first anycast_set. */
void anycast_adopt(struct vip_net *net, const struct anycast_legacy *legacy, uint64_t now_ms);

#endif
