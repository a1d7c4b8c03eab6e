/*
 * Beacons tell a member that this node is running, by way of the gateway. They cross a link that
 * passes no frames between two nodes while both still reach the gateway.
 *
 * A beacon is an ICMP echo message with the ids of both members. Like ARP it is not authenticated,
 * and it can only keep a member from being forgotten. Needs CAP_NET_RAW.
 */
#ifndef SKEIN_NODE_VIP_LINKS_BEACON_H
#define SKEIN_NODE_VIP_LINKS_BEACON_H

#include "node/vip/links/neigh_frame.h"

/* The three addresses have one family. */
struct beacon {
    uint64_t from, to;
    struct addr source, target, gateway;
    const uint8_t *mac, *gateway_mac;
};

/* A packet for the gateway to forward to the target. */
void beacon_forwarded(struct neigh_frame *out, const struct beacon *beacon);
/* For a gateway that does not forward within a link: a ping to it from the target's address. */
void beacon_reflected(struct neigh_frame *out, const struct beacon *beacon);

/* Returns the sender of an IP packet that is a beacon for `self`, otherwise 0. */
uint64_t beacon_parse(const uint8_t *packet, size_t len, uint64_t self);

/* Returns a socket that receives beacons as IP packets, ahead of the firewall; -1 on failure. */
int beacon_open(int ifindex, int family);

#endif
