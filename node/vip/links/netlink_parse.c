/*
 * rtnetlink messages to structures.
 */
#include "node/vip/links/netlink_parse.h"

#include <linux/if.h>
#include <linux/if_addr.h>
#include <linux/if_arp.h>
#include <linux/if_link.h>
#include <linux/ip.h>
#include <linux/ipv6.h>
#include <linux/neighbour.h>
#include <linux/rtnetlink.h>
#include <string.h>

/* libmnl's own iteration macros do not compile with -Wconversion and -Wcast-qual. */
#define EACH_ATTR(attr, start, end)                                                                \
    for (const struct nlattr *attr = (const void *)(start);                                        \
         mnl_attr_ok(attr, (int)((const char *)(end) - (const char *)attr));                       \
         attr = mnl_attr_next(attr))
#define EACH_NESTED(attr, nest)                                                                    \
    EACH_ATTR(attr, mnl_attr_get_payload(nest), (const char *)(nest) + mnl_attr_get_len(nest))

void netlink_begin(union netlink_request *out, uint16_t type, uint16_t flags, const void *family,
                   size_t len)
{
    memset(out, 0, sizeof(*out)); /* libmnl 1.0.4 does not clear the padding of attributes */
    struct nlmsghdr *message = mnl_nlmsg_put_header(out);
    message->nlmsg_type = type;
    message->nlmsg_flags = flags;
    memcpy(mnl_nlmsg_put_extra_header(message, len), family, len);
}

const void *netlink_payload(const struct nlmsghdr *message, size_t len)
{
    return message->nlmsg_len >= mnl_nlmsg_size(len) ? mnl_nlmsg_get_payload(message) : NULL;
}

/* Element i of an array of 32-bit numbers; 0 beyond its end. */
static uint32_t u32_at(const struct nlattr *attr, size_t i)
{
    const uint32_t *values = mnl_attr_get_payload(attr);
    return i < mnl_attr_get_payload_len(attr) / sizeof(*values) ? values[i] : 0;
}

/* An address of that family; false if the attribute has another length. */
static bool take_addr(int family, const struct nlattr *attr, struct addr *ret_addr)
{
    if (mnl_attr_get_payload_len(attr) != (family == AF_INET ? 4 : 16)) {
        return false;
    }
    memset(ret_addr, 0, sizeof(*ret_addr));
    ret_addr->sa.sa_family = (sa_family_t)family;
    if (family == AF_INET) {
        memcpy(&ret_addr->in4.sin_addr, mnl_attr_get_payload(attr), 4);
    } else {
        memcpy(&ret_addr->in6.sin6_addr, mnl_attr_get_payload(attr), 16);
    }
    return true;
}

/* ---- links ---- */

/* IFLA_AF_SPEC: per family, the settings of the link. Arrays of 32-bit numbers, IPv4's from 1 on.
 */
static void take_settings(const struct nlattr *spec, struct netlink_link *link)
{
    EACH_NESTED(family, spec)
    {
        EACH_NESTED(attr, family)
        {
            if (mnl_attr_get_type(family) == AF_INET && mnl_attr_get_type(attr) == IFLA_INET_CONF) {
                link->arp_ignore = u32_at(attr, IPV4_DEVCONF_ARP_IGNORE - 1);
                link->arp_announce = u32_at(attr, IPV4_DEVCONF_ARP_ANNOUNCE - 1);
                link->route_localnet = u32_at(attr, IPV4_DEVCONF_ROUTE_LOCALNET - 1) != 0;
            } else if (mnl_attr_get_type(family) == AF_INET6 &&
                       mnl_attr_get_type(attr) == IFLA_INET6_CONF) {
                link->forwarding6 = u32_at(attr, DEVCONF_FORWARDING) != 0;
            }
        }
    }
}

static bool has_kind(const struct nlattr *info, const char *kind)
{
    EACH_NESTED(attr, info)
    {
        if (mnl_attr_get_type(attr) == IFLA_INFO_KIND) {
            return mnl_attr_get_payload_len(attr) == strlen(kind) + 1 &&
                   memcmp(mnl_attr_get_payload(attr), kind, strlen(kind) + 1) == 0;
        }
    }
    return false;
}

bool netlink_parse_link(const struct nlmsghdr *message, struct netlink_link *ret_link)
{
    const struct ifinfomsg *family = netlink_payload(message, sizeof(*family));
    if (family == NULL || family->ifi_family != AF_UNSPEC) {
        return false;
    }
    bool has_mac = false, is_macvlan = false, is_port_here = true;
    int port = 0;
    memset(ret_link, 0, sizeof(*ret_link));
    ret_link->link.ifindex = family->ifi_index;
    ret_link->link.up =
        (family->ifi_flags & IFF_UP) != 0 && (family->ifi_flags & IFF_LOWER_UP) != 0;
    ret_link->loopback = (family->ifi_flags & IFF_LOOPBACK) != 0;
    EACH_ATTR(attr, mnl_nlmsg_get_payload_offset(message, sizeof(*family)),
              mnl_nlmsg_get_payload_tail(message))
    {
        if (mnl_attr_get_type(attr) == IFLA_IFNAME) {
            memcpy(ret_link->link.name, mnl_attr_get_payload(attr),
                   MIN((size_t)mnl_attr_get_payload_len(attr), VIP_LINK_NAME_MAX - 1U));
        } else if (mnl_attr_get_type(attr) == IFLA_ADDRESS &&
                   mnl_attr_get_payload_len(attr) == VIP_MAC_LEN) {
            memcpy(ret_link->link.mac, mnl_attr_get_payload(attr), VIP_MAC_LEN);
            has_mac = true;
        } else if (mnl_attr_get_type(attr) == IFLA_AF_SPEC) {
            take_settings(attr, ret_link);
        } else if (mnl_attr_get_type(attr) == IFLA_LINKINFO) {
            is_macvlan = has_kind(attr, "macvlan");
        } else if (mnl_attr_get_type(attr) == IFLA_LINK) {
            port = (int)u32_at(attr, 0);
        } else if (mnl_attr_get_type(attr) == IFLA_LINK_NETNSID) {
            is_port_here = false;
        }
    }
    ret_link->macvlan_port = is_macvlan && is_port_here ? port : 0;
    ret_link->ethernet = has_mac && family->ifi_type == ARPHRD_ETHER;
    return true;
}

/* ---- addresses ---- */

bool netlink_parse_address(const struct nlmsghdr *message, struct netlink_address *ret_address)
{
    const struct ifaddrmsg *family = netlink_payload(message, sizeof(*family));
    if (family == NULL || (family->ifa_family != AF_INET && family->ifa_family != AF_INET6)) {
        return false;
    }
    bool local = false, found = false;
    memset(ret_address, 0, sizeof(*ret_address));
    ret_address->ifindex = (int)family->ifa_index;
    ret_address->prefix = family->ifa_prefixlen;
    ret_address->host_scope = family->ifa_scope == RT_SCOPE_HOST;
    ret_address->tentative = (family->ifa_flags & IFA_F_TENTATIVE) != 0;
    EACH_ATTR(attr, mnl_nlmsg_get_payload_offset(message, sizeof(*family)),
              mnl_nlmsg_get_payload_tail(message))
    {
        /* On point-to-point links IFA_ADDRESS is the peer; IFA_LOCAL is ours then. */
        if (mnl_attr_get_type(attr) == IFA_LOCAL ||
            (mnl_attr_get_type(attr) == IFA_ADDRESS && !local)) {
            found = take_addr(family->ifa_family, attr, &ret_address->address) || found;
            local = local || mnl_attr_get_type(attr) == IFA_LOCAL;
        } else if (mnl_attr_get_type(attr) == IFA_PROTO && mnl_attr_get_payload_len(attr) == 1) {
            ret_address->ours = mnl_attr_get_u8(attr) == NETLINK_PROTO;
        }
    }
    return found;
}

bool netlink_parse_neighbor(const struct nlmsghdr *message, struct addr *ret_address,
                            uint8_t ret_mac[VIP_MAC_LEN])
{
    const struct ndmsg *family = netlink_payload(message, sizeof(*family));
    if (family == NULL || (family->ndm_family != AF_INET && family->ndm_family != AF_INET6)) {
        return false;
    }
    bool has_address = false, has_mac = false;
    EACH_ATTR(attr, mnl_nlmsg_get_payload_offset(message, sizeof(*family)),
              mnl_nlmsg_get_payload_tail(message))
    {
        if (mnl_attr_get_type(attr) == NDA_DST) {
            has_address = take_addr(family->ndm_family, attr, ret_address);
        } else if (mnl_attr_get_type(attr) == NDA_LLADDR &&
                   mnl_attr_get_payload_len(attr) == VIP_MAC_LEN) {
            memcpy(ret_mac, mnl_attr_get_payload(attr), VIP_MAC_LEN);
            has_mac = true;
        }
    }
    return has_address && has_mac;
}

/* ---- routes ---- */

/* The gateway of one of several next hops, if it goes over that link. */
static bool take_hop(int family, const struct nlattr *multipath, int ifindex,
                     struct addr *ret_gateway)
{
    const char *hops = mnl_attr_get_payload(multipath);
    size_t len = mnl_attr_get_payload_len(multipath);
    size_t at = 0;
    struct rtnexthop hop;
    while (len - at >= sizeof(hop)) {
        memcpy(&hop, hops + at, sizeof(hop));
        if (hop.rtnh_len < sizeof(hop) || hop.rtnh_len > len - at) {
            return false;
        }
        EACH_ATTR(attr, hops + at + sizeof(hop), hops + at + hop.rtnh_len)
        {
            if (hop.rtnh_ifindex == ifindex && mnl_attr_get_type(attr) == RTA_GATEWAY &&
                take_addr(family, attr, ret_gateway)) {
                return true;
            }
        }
        at += MIN(((size_t)hop.rtnh_len + 3) & ~(size_t)3, len - at);
    }
    return false;
}

bool netlink_parse_default_route(const struct nlmsghdr *message, int ifindex,
                                 struct netlink_route *ret_route)
{
    const struct rtmsg *family = netlink_payload(message, sizeof(*family));
    if (family == NULL || (family->rtm_family != AF_INET && family->rtm_family != AF_INET6) ||
        family->rtm_dst_len != 0 || family->rtm_type != RTN_UNICAST) {
        return false;
    }
    bool over_link = false, direct = false, found = false;
    struct netlink_route route = {0};
    EACH_ATTR(attr, mnl_nlmsg_get_payload_offset(message, sizeof(*family)),
              mnl_nlmsg_get_payload_tail(message))
    {
        if (mnl_attr_get_type(attr) == RTA_OIF) {
            over_link = u32_at(attr, 0) == (uint32_t)ifindex;
        } else if (mnl_attr_get_type(attr) == RTA_GATEWAY) {
            direct = take_addr(family->rtm_family, attr, &route.gateway);
        } else if (mnl_attr_get_type(attr) == RTA_PRIORITY) {
            route.metric = u32_at(attr, 0);
        } else if (mnl_attr_get_type(attr) == RTA_MULTIPATH) {
            found = take_hop(family->rtm_family, attr, ifindex, &route.gateway) || found;
        }
    }
    if (!found && !(direct && over_link)) {
        return false;
    }
    *ret_route = route;
    return true;
}

bool netlink_parse_local_route(const struct nlmsghdr *message, struct addr *ret_address)
{
    const struct rtmsg *route = netlink_payload(message, sizeof(*route));
    if (route == NULL || (route->rtm_family != AF_INET && route->rtm_family != AF_INET6) ||
        route->rtm_type != RTN_LOCAL || route->rtm_protocol != NETLINK_PROTO) {
        return false;
    }
    EACH_ATTR(attr, mnl_nlmsg_get_payload_offset(message, sizeof(*route)),
              mnl_nlmsg_get_payload_tail(message))
    {
        if (mnl_attr_get_type(attr) == RTA_DST) {
            return take_addr(route->rtm_family, attr, ret_address);
        }
    }
    return false;
}

static void visit_gateway(int family, const struct nlattr *attr, netlink_gateway_visit visit,
                          void *arg)
{
    struct addr gateway;
    if (mnl_attr_get_type(attr) == RTA_GATEWAY && take_addr(family, attr, &gateway)) {
        visit(arg, &gateway);
    }
}

static void visit_hops(int family, const struct nlattr *multipath, netlink_gateway_visit visit,
                       void *arg)
{
    const char *hops = mnl_attr_get_payload(multipath);
    size_t len = mnl_attr_get_payload_len(multipath);
    struct rtnexthop hop;
    for (size_t at = 0; at + sizeof(hop) <= len; at += ((size_t)hop.rtnh_len + 3) & ~(size_t)3) {
        memcpy(&hop, hops + at, sizeof(hop));
        if (hop.rtnh_len < sizeof(hop) || hop.rtnh_len > len - at) {
            return;
        }
        EACH_ATTR(attr, hops + at + sizeof(hop), hops + at + hop.rtnh_len)
        {
            visit_gateway(family, attr, visit, arg);
        }
    }
}

void netlink_parse_gateways(const struct nlmsghdr *message, netlink_gateway_visit visit, void *arg)
{
    const struct rtmsg *route = netlink_payload(message, sizeof(*route));
    if (route == NULL || (route->rtm_family != AF_INET && route->rtm_family != AF_INET6)) {
        return;
    }
    EACH_ATTR(attr, mnl_nlmsg_get_payload_offset(message, sizeof(*route)),
              mnl_nlmsg_get_payload_tail(message))
    {
        visit_gateway(route->rtm_family, attr, visit, arg);
        if (mnl_attr_get_type(attr) == RTA_MULTIPATH) {
            visit_hops(route->rtm_family, attr, visit, arg);
        }
    }
}
