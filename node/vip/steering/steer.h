/*
 * Passes the packets of a virtual address between nodes, with rules of nf_tables.
 * docs/design/shared-addresses.md has the design.
 *
 * Every node gets the same plan, whether it holds the address or not. A node always keeps the
 * packets of its own connections. It passes any other packet from a client to the owner of the
 * packet's bucket. If the owner does not know the connection either, the packet visits the bucket's
 * keepers in the order of `nodes`, and finally returns to the owner.
 *
 * The rules belong to a socket, so they end with the process, and no other process can change them.
 * Needs Linux 5.12, CAP_NET_ADMIN and CAP_NET_RAW. Thread: one for each struct steers.
 */
#ifndef SKEIN_NODE_VIP_STEERING_STEER_H
#define SKEIN_NODE_VIP_STEERING_STEER_H

#include "node/base/addr.h"
#include "node/base/errors.h"

enum {
    STEERS_MAX = 128, /* addresses */
    STEER_NODES_MAX = 32,
    STEER_PORTS_MAX = 128,
    STEER_BUCKETS = 256,
    STEER_REST = STEER_BUCKETS, /* one more bucket, for TCP on the ports that are not spread */
    STEER_FDS = 3,
    STEER_CLIENT_BYTES_MAX = 8,
    STEER_SIBLINGS_MAX = 3,
    STEER_FLOW_IDLE_MS = 30000,
    STEER_FLOW_GROUPS = 16,
};

struct steer_port {
    uint16_t number;
    uint8_t protocol; /* IPPROTO_TCP or IPPROTO_UDP */
    uint16_t more;    /* ports of a range that follow `number`; probes test only the first */
};

static inline bool steer_port_covers(struct steer_port whole, struct steer_port part)
{
    return whole.protocol == part.protocol && whole.number <= part.number &&
           part.number + part.more <= whole.number + whole.more;
}

/* Decides the bucket of a packet. Without ports, only STEER_REST is used. */
struct steer_spread {
    uint32_t seed;
    bool is_by_client; /* the hash has only the client's address, or its IPv6 /64 */
    uint32_t port_count;
    struct steer_port ports[STEER_PORTS_MAX];
};

/* The ports of UdpRoutes. The first entry that has a port applies to it. */
struct steer_udp_routes {
    uint32_t count;
    struct steer_udp_route {
        struct steer_port port;
        uint8_t group;    /* 1 to STEER_FLOW_GROUPS; each group has its own room for flows */
        uint32_t idle_ms; /* a silent flow stays this long, at least STEER_FLOW_IDLE_MS */
    } list[STEER_PORTS_MAX];
};

/* Whether a node passes packets on. Dead ends must come last. */
enum steer_role {
    STEER_PASSES = 0,
    STEER_DEAD_END,    /* it has no rules, or outdated ones */
    STEER_OLD_RELEASE, /* a dead end that is known to run release 0.4 */
    /* Its plan may be outdated. All keepers of its buckets get copies of TCP, and none resets. */
    STEER_SILENT,
    STEER_ABSENT, /* the same, but it has lost its UDP flows */
};

struct steer_node {
    struct addr addr; /* of the virtual address's family, and reached without a gateway */
    int ifindex;      /* the local interface that leads there, or 0 to follow the routes */
    enum steer_role role;
};

struct steer_bucket {
    uint32_t keepers; /* a bit for each node that may have connections; the owner is implied */
    uint8_t owner;    /* gets the new connections; those of STEER_REST stay where they arrive */
};

struct steer_plan {
    struct addr address;
    int ifindex; /* only connections that arrive on this interface are spread */
    int siblings[STEER_SIBLINGS_MAX]; /* further interfaces on its segment, or 0 */
    struct steer_spread spread;
    struct steer_udp_routes udp_routes;
    struct steer_node nodes[STEER_NODES_MAX]; /* in an order on which all nodes agree */
    uint8_t node_count;
    uint8_t self; /* this node's index; only probes need its address */
    struct steer_bucket buckets[STEER_BUCKETS + 1];
    bool is_multipath; /* clients arrive at all nodes */
};

struct steer {
    struct addr address;
    uint64_t digest; /* of the installed plan; 0 if it is inherited */
    unsigned commits;
};

/* All zero is empty. An upgrade passes on is_open, the fds that are not -1, and the addresses. */
struct steers {
    bool is_open;
    int fds[STEER_FDS];
    struct steer list[STEERS_MAX];
    size_t count;
    uint16_t probe_secret;
};

/*
 * Replaces the rules of the address atomically, and does nothing if the plan is unchanged. After
 * RC_FULL, RC_INVALID (indexes), RC_UNSUPPORTED (families) or RC_IO, the previous rules remain.
 */
MUST_CHECK int steer_apply(struct steers *steers, const struct steer_plan *plan,
                           struct err_info *err);

/* Does nothing if the address has no rules. */
void steer_end(struct steers *steers, const struct addr *address);
void steer_end_all(struct steers *steers);

/* The bucket that the kernel computes for a client's address and port. Pure. */
size_t steer_bucket_of(const struct steer_spread *spread, const struct addr *client,
                       struct steer_port port);

#endif
