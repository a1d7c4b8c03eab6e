/*
 * Addresses, links and routes of the machine, by rtnetlink, without a library between.
 *
 * A struct netlink is one request socket of one thread; a request waits for the kernel's answer
 * (tens of microseconds; at most NETLINK_WAIT_MS, then RC_TIMEOUT). Changes need CAP_NET_ADMIN.
 * Every function gives RC_IO with a text for what the kernel refuses, unless it says more.
 */
#ifndef SKEIN_NODE_VIP_LINKS_NETLINK_H
#define SKEIN_NODE_VIP_LINKS_NETLINK_H

#include "node/base/addr.h"
#include "node/base/defs.h"
#include "node/base/errors.h"
#include "node/vip/links/vip_net.h"

#include <linux/netlink.h>

enum {
    NETLINK_WAIT_MS = 1000,
    NETLINK_PROTO = 83,        /* address protocol (ip address ... proto 83): a Skein node's own */
    NETLINK_ANSWERS = 1 << 17, /* messages of a dump that are read at most */
};

struct netlink {
    int fd;
    uint32_t sequence;
};

MUST_CHECK int netlink_open(struct netlink *ret_netlink, struct err_info *err);
void netlink_close(struct netlink *netlink);

/*
 * Requests a dump on a netlink socket of any protocol. If visit returns false, the rest stays
 * unread and the socket must be closed. RC_NOT_FOUND: the kernel lacks the object.
 */
int netlink_dump(int fd, const struct nlmsghdr *request,
                 bool (*visit)(void *arg, const struct nlmsghdr *message), void *arg);

/* ---- addresses ---- */

struct netlink_address {
    struct addr address; /* port 0 */
    int ifindex;
    uint8_t prefix;
    bool ours;       /* has NETLINK_PROTO */
    bool host_scope; /* IPv4: for add, scope host instead of global */
    bool tentative;  /* IPv6: not usable yet */
};

/*
 * Add with full prefix (/32, /128), without duplicate address detection, as ours. An IPv6 address
 * is deprecated from the start, so that it is no source of what this machine begins by itself.
 * RC_EXISTS: is there. RC_NOT_FOUND: no such link.
 */
MUST_CHECK int netlink_add_address(struct netlink *netlink, const struct addr *address, int ifindex,
                                   bool host_scope, struct err_info *err);

/* Remove the one with full prefix. RC_NOT_FOUND: is not there. */
int netlink_remove_address(struct netlink *netlink, const struct addr *address, int ifindex,
                           struct err_info *err);

typedef void (*netlink_address_visit)(void *arg, const struct netlink_address *address);
/* All addresses of a link, of all with ifindex 0. */
MUST_CHECK int netlink_each_address(struct netlink *netlink, int ifindex,
                                    netlink_address_visit visit, void *arg, struct err_info *err);

/* A host route of type local with NETLINK_PROTO: the machine receives for the address without
 * having it. RC_EXISTS; RC_NOT_FOUND for the removal. */
MUST_CHECK int netlink_add_local_route(struct netlink *netlink, const struct addr *address,
                                       int ifindex, struct err_info *err);
int netlink_remove_local_route(struct netlink *netlink, const struct addr *address, int ifindex,
                               struct err_info *err);

typedef void (*netlink_route_visit)(void *arg, const struct addr *address);
/* The addresses of all such routes. */
MUST_CHECK int netlink_each_local_route(struct netlink *netlink, netlink_route_visit visit,
                                        void *arg, struct err_info *err);

/* ---- links ---- */

struct netlink_link {
    struct vip_link link;
    bool ethernet;
    bool loopback;
    bool forwarding6;      /* net.ipv6.conf.LINK.forwarding */
    bool route_localnet;   /* net.ipv4.conf.LINK.route_localnet */
    uint32_t arp_ignore;   /* net.ipv4.conf.LINK.arp_ignore */
    uint32_t arp_announce; /* net.ipv4.conf.LINK.arp_announce */
    int macvlan_port;      /* the interface below a macvlan, if it is in this namespace; or 0 */
};

typedef void (*netlink_link_visit)(void *arg, const struct netlink_link *link);
MUST_CHECK int netlink_each_link(struct netlink *netlink, netlink_link_visit visit, void *arg,
                                 struct err_info *err);

/* Set what netlink_link tells of ARP; works where /proc/sys is read-only. */
int netlink_set_arp(struct netlink *netlink, int ifindex, uint32_t ignore, uint32_t announce,
                    struct err_info *err);

/* Whether route_localnet is on for that link or under `all`. False while the link is down. */
bool netlink_routes_localnet(struct netlink *netlink, int ifindex);

/*
 * The gateway of the best default route over that link. RC_NOT_FOUND: there is none. Reads the
 * routes over that link, at most NETLINK_ANSWERS of them.
 */
MUST_CHECK int netlink_find_gateway(struct netlink *netlink, int family, int ifindex,
                                    struct addr *ret_gateway, struct err_info *err);

typedef void (*netlink_gateway_visit)(void *arg, const struct addr *gateway);
/* The gateways of all routes in all tables, with repetitions. */
int netlink_each_gateway(struct netlink *netlink, netlink_gateway_visit visit, void *arg,
                         struct err_info *err);

/* ---- changes ---- */

/* What changed. Only the fields that the kind names are set. */
struct netlink_change {
    enum {
        NETLINK_LINK = 0,     /* link: new, or changed */
        NETLINK_LINK_GONE,    /* link.link.ifindex */
        NETLINK_ADDRESS,      /* address */
        NETLINK_ADDRESS_GONE, /* address */
        NETLINK_MISSED,       /* nothing: changes were lost, look at everything again */
    } kind;
    struct netlink_link link;
    struct netlink_address address;
};

/* A non-blocking socket that becomes readable when links or addresses change. */
MUST_CHECK int netlink_watch_open(int *ret_fd, struct err_info *err);

typedef void (*netlink_change_visit)(void *arg, const struct netlink_change *change);
/* Read what has come, at most 64 datagrams. */
void netlink_watch_read(int fd, netlink_change_visit visit, void *arg);

#endif
