/*
 * Sockets for ARP and neighbour discovery: send whole frames, hear what is said of the addresses
 * that are watched.
 *
 * IPv4: a packet socket for ARP whose filter passes only frames that name a watched address as
 * their sender; the rest of the link's chatter costs a few instructions in the kernel. IPv6: a raw
 * ICMPv6 socket that passes only advertisements, rather than a packet socket, which would put a
 * filter run on every IPv6 packet of the machine. Sockets open with the first address of their
 * family. Thread: one per struct neigh. Needs CAP_NET_RAW.
 */
#ifndef SKEIN_NODE_VIP_LINKS_NEIGH_H
#define SKEIN_NODE_VIP_LINKS_NEIGH_H

#include "node/base/addr.h"
#include "node/base/defs.h"
#include "node/base/errors.h"
#include "node/vip/links/neigh_frame.h"

#include <linux/filter.h>

enum {
    NEIGH_WATCHED_MAX = 256, /* with more, the filter passes all ARP */
    NEIGH_FILTER_MAX = 2 * NEIGH_WATCHED_MAX + 4,
    NEIGH_READS = 64, /* frames that one neigh_read takes from a socket */
};

struct neigh {
    int send_fd;
    int arp_fd;    /* -1: not open */
    int advert_fd; /* -1: not open */
};

/* RC_IO with a text. Only the socket for sending is opened. */
MUST_CHECK int neigh_open(struct neigh *ret_neigh, struct err_info *err);
void neigh_close(struct neigh *neigh);

/*
 * Watch exactly these addresses; opens what they need. Sockets that opened are >= 0 in *neigh from
 * then on: poll them for POLLIN.
 */
MUST_CHECK int neigh_watch(struct neigh *neigh, const struct addr *addresses, size_t count,
                           struct err_info *err);

/* RC_IO: not sent. RC_AGAIN: the queue is full. */
int neigh_send(const struct neigh *neigh, int ifindex, const struct neigh_frame *frame);

struct neigh_ops {
    void (*said)(void *ctx, int ifindex, const struct neigh_said *said);
    void (*bad)(void *ctx); /* a frame that says nothing; may be counted */
};

/* Read what has come, up to NEIGH_READS from each socket. What we sent ourselves is left out. */
void neigh_read(const struct neigh *neigh, const struct neigh_ops *ops, void *ctx);

/*
 * The filter for ARP: passes Ethernet frames that carry one of the senders (network order), or all
 * if there are more than NEIGH_WATCHED_MAX. Returns its length. Pure.
 */
size_t neigh_arp_filter(struct sock_filter out[NEIGH_FILTER_MAX], const uint32_t *senders,
                        size_t count);

#endif
