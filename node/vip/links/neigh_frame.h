/*
 * ARP frames, neighbour solicitations and advertisements as bytes: whole Ethernet frames out, what
 * strangers sent in. Pure.
 *
 * Sources: RFC 826, RFC 5227 (ARP); RFC 4861 4.3, 4.4, 7.1 (neighbour discovery).
 */
#ifndef SKEIN_NODE_VIP_LINKS_NEIGH_FRAME_H
#define SKEIN_NODE_VIP_LINKS_NEIGH_FRAME_H

#include "node/base/addr.h"
#include "node/base/defs.h"

enum {
    NEIGH_MAC_LEN = 6,
    NEIGH_ARP_LEN = 42, /* 14 Ethernet, 28 ARP; drivers pad to 60 */
    NEIGH_ND_LEN = 86,  /* 14 Ethernet, 40 IPv6, 24 message, 8 link-layer address option */
    NEIGH_FRAME_MAX = NEIGH_ND_LEN,
    NEIGH_ARP_TARGET_MAC_AT = 32,
};

/* One frame to send. */
struct neigh_frame {
    uint8_t bytes[NEIGH_FRAME_MAX];
    size_t len;
};

/*
 * ARP "who has target", to everyone. sender unset (AF_UNSPEC): 0.0.0.0, a probe that no cache
 * learns from (RFC 5227 2.1.1).
 */
void neigh_arp_request(struct neigh_frame *out, const uint8_t mac[NEIGH_MAC_LEN],
                       const struct addr *sender, const struct addr *target);

/*
 * ARP announcement of an address, to everyone: sender and target protocol address are the address
 * (RFC 5227 2.3). Request form (reply false) updates entries at once; reply form is for those that
 * take only replies.
 */
void neigh_arp_announce(struct neigh_frame *out, const uint8_t mac[NEIGH_MAC_LEN],
                        const struct addr *address, bool reply);

/*
 * Neighbour solicitation for target, to its solicited-node group. source unset: "::", as for
 * duplicate address detection, without the source link-layer option; the answer then goes to all.
 */
void neigh_solicit(struct neigh_frame *out, const uint8_t mac[NEIGH_MAC_LEN],
                   const struct addr *source, const struct addr *target);

/*
 * Unsolicited neighbour advertisement of an address to all nodes, Override set, hop limit 255, with
 * the target link-layer option (RFC 4861 7.2.6).
 */
void neigh_advertise(struct neigh_frame *out, const uint8_t mac[NEIGH_MAC_LEN],
                     const struct addr *address, bool router);

/* What a frame says: this address is at this MAC. */
struct neigh_said {
    struct addr address;
    uint8_t mac[NEIGH_MAC_LEN];
    uint8_t target_mac[NEIGH_MAC_LEN]; /* only of ARP */
};

/*
 * An Ethernet frame with ARP in it. False: no ARP for IPv4 over Ethernet, or it claims nothing
 * (sender 0.0.0.0 or a group's MAC).
 */
bool neigh_parse_arp(const uint8_t *frame, size_t len, struct neigh_said *ret_said);

/*
 * An ICMPv6 message, from its type on, that came with that hop limit. False: no valid neighbour
 * advertisement (RFC 4861 7.1.2), or none that names a link-layer address.
 */
bool neigh_parse_advert(const uint8_t *message, size_t len, int hop_limit,
                        struct neigh_said *ret_said);

#endif
