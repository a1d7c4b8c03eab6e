/*
 * What the files behind steer.h share.
 */
#ifndef SKEIN_NODE_VIP_STEERING_STEER_INT_H
#define SKEIN_NODE_VIP_STEERING_STEER_INT_H

#include "node/vip/steering/nft.h"
#include "node/vip/steering/steer.h"

/*
 * The hop limit with which a packet arrives tells its stage. Clients begin with at most 128 or with
 * 255, so they do not arrive in this range. Within it, the limit only decreases. A packet with an
 * unnamed value has looped, or a router has sent it back, and it goes no further.
 * Nodes of different releases must agree on these values.
 */
enum {
    STAGE_OWNER = 216,      /* passed to the bucket's owner */
    STAGE_SEARCH_MAX = 215, /* visits the keepers */
    STAGE_SEARCH_MIN = 184,
    STAGE_COPY_MAX = 183, /* visits them too, but has also been delivered, and does not return */
    STAGE_COPY_MIN = 152,
    STAGE_OFFERED = 148,  /* a copy for one keeper, which drops it unless it has the connection */
    STAGE_RETURNED = 144, /* no keeper knows it */
    STAGE_MIN = 136,
    STAGE_OLD_RELEASE = 1, /* release 0.4 does not send back a packet that has one hop left */
};

enum { STEER_PRIORITY = -350 }; /* after reassembly, and before connection tracking */

enum { STEER_FD_NETLINK, STEER_FD_MARKER4, STEER_FD_MARKER6 };

/* Its keys, modulo STEER_BUCKETS, are the buckets that have flows. */
#define STEER_UDP_BUCKETS "udp_buckets"

/* A sample of the clients' SYNs that this node has kept, and of the ACKs that followed them. */
#define STEER_STARTED   "started"
#define STEER_COMPLETED "completed"
enum { STEER_SAMPLE_RATE = 100, STEER_SAMPLE_MS = 4000, STEER_SAMPLES_MAX = 1024 };

/* marker is the address of a transparent listener. commits counts those of this table. */
void steer_add_rules(struct nft *nft, const struct steer_plan *plan, const struct addr *marker,
                     uint16_t probe_secret, unsigned commits);

/* Begins a chain that returns for packets from other interfaces than the plan's. */
void steer_add_link_chain(struct nft *nft, const char *chain);

/* Appends to the chains `in`, which sees all packets, `address` and `after_firewall`. */
void steer_add_probe_rules(struct nft *nft, const struct steer_plan *plan, uint16_t secret);

#endif
