/*
 * Tests whether another node can serve clients of a shared address.
 *
 * Both nodes need an applied plan that has any port and lists both of them, with or without
 * buckets. The other node also needs the address on `lo`. Its kernel answers, and the rules of this
 * node record the answers. Thread: that of the struct steers. Nothing waits for the network.
 */
#ifndef SKEIN_NODE_VIP_STEERING_STEER_PROBE_H
#define SKEIN_NODE_VIP_STEERING_STEER_PROBE_H

#include "node/vip/steering/steer.h"

enum { STEER_PROBE_VALID_MS = 3500 }; /* how long an answer counts */

enum steer_path {
    STEER_PATH_NO_PASSING = 0, /* packets with a client's source address do not get through */
    STEER_PATH_PORT_BLOCKED,   /* the node's firewall or rp_filter drops packets for `port` */
    STEER_PATH_NO_REPLY,       /* no reply from the virtual address and `port` gets out */
    STEER_PATH_WORKS,
};

struct steer_verdict {
    enum steer_path path;
    struct steer_port port;            /* the first that fails */
    bool works[STEER_PORTS_MAX];       /* for each port of the plan */
    bool is_filtered[STEER_PORTS_MAX]; /* this machine's firewall has dropped the new probe */
    /* Since a probe of the first port arrived; at most STEER_PROBE_VALID_MS. */
    uint32_t silent_ms;
};

/*
 * Reports on the earlier probes of every node of the plan, and probes the nodes in the bit set
 * `targets` again. Call it every second, and more often for a new node, which needs two rounds.
 * The nodes in `brief` get a probe of the first port only.
 */
MUST_CHECK int steer_probe(const struct steers *steers, const struct steer_plan *plan,
                           uint32_t targets, uint32_t brief,
                           struct steer_verdict ret_verdicts[STEER_NODES_MAX],
                           struct err_info *err);

enum { STEER_ECHO_BYTES_MAX = 1500 };

struct steer_echoes {
    bool has_small; /* of the previous serial number */
    bool has_large;
    bool is_filtered; /* this machine's firewall has dropped the new ones */
};

/* Sends a small echo to a node, and one that fills the MTU. Each crosses the link four times. */
MUST_CHECK int steer_echo(const struct steers *steers, const struct steer_plan *plan, size_t node,
                          size_t mtu, uint32_t serial, struct steer_echoes *ret_echoes);

/* The MTU of an interface, at most STEER_ECHO_BYTES_MAX, or 0. */
uint16_t steer_link_mtu(const struct steers *steers, int ifindex);

/*
 * The address of this machine to which other nodes pass the packets of a virtual address. It may be
 * link-local. RC_NOT_FOUND if the interface has none of that family. Thread: any.
 */
MUST_CHECK int steer_link_address(const struct addr *address, int ifindex,
                                  const struct addr *advertised, struct addr *ret_addr,
                                  struct err_info *err);

#endif
