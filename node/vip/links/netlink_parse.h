/*
 * What rtnetlink says of links, addresses and routes, out of its messages. Pure.
 * Source: linux/rtnetlink.h, linux/if_link.h, linux/if_addr.h.
 */
#ifndef SKEIN_NODE_VIP_LINKS_NETLINK_PARSE_H
#define SKEIN_NODE_VIP_LINKS_NETLINK_PARSE_H

#include "node/vip/links/netlink.h"

#include <libmnl/libmnl.h>

union netlink_request {
    struct nlmsghdr header;
    uint8_t bytes[1024]; /* requests have fixed sizes far below this */
};

/* Start a message with a copy of its family header (ifaddrmsg, ifinfomsg, rtmsg). */
void netlink_begin(union netlink_request *out, uint16_t type, uint16_t flags, const void *family,
                   size_t len);

/* The payload, or NULL if it is shorter than len. */
const void *netlink_payload(const struct nlmsghdr *message, size_t len);

/* RTM_NEWLINK or RTM_DELLINK of the general family; false if it is no such message. */
bool netlink_parse_link(const struct nlmsghdr *message, struct netlink_link *ret_link);

/* RTM_NEWADDR or RTM_DELADDR of IPv4 or IPv6. */
bool netlink_parse_address(const struct nlmsghdr *message, struct netlink_address *ret_address);

/* RTM_NEWNEIGH of IPv4 or IPv6. False unless the entry has an Ethernet address. */
bool netlink_parse_neighbor(const struct nlmsghdr *message, struct addr *ret_address,
                            uint8_t ret_mac[VIP_MAC_LEN]);

struct netlink_route {
    struct addr gateway;
    uint32_t metric;
};

/* RTM_NEWROUTE of a unicast default route with a gateway over that link, alone or among several. */
bool netlink_parse_default_route(const struct nlmsghdr *message, int ifindex,
                                 struct netlink_route *ret_route);

/* RTM_NEWROUTE of a route that netlink_add_local_route made. */
bool netlink_parse_local_route(const struct nlmsghdr *message, struct addr *ret_address);

/* Visits the gateway of each next hop of an RTM_NEWROUTE message. */
void netlink_parse_gateways(const struct nlmsghdr *message, netlink_gateway_visit visit, void *arg);

#endif
