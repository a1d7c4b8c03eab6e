/*
 * rtnetlink requests. One request is sent, then its answers are read until the acknowledgement or
 * the end of the dump; answers of earlier requests that timed out are told apart by sequence.
 */
#include "node/vip/links/netlink.h"

#include "node/vip/links/netlink_parse.h"

#include <errno.h>
#include <linux/if_addr.h>
#include <linux/ip.h>
#include <linux/rtnetlink.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { RECEIVE_BYTES = 32768, WATCH_READS = 64, DUMP_TRIES = 3 };

/* Called for each message of a dump; never for the acknowledgement. */
typedef void (*message_visit)(void *arg, const struct nlmsghdr *message);

static int open_socket(uint32_t groups, int flags, int *ret_fd, struct err_info *err)
{
    struct sockaddr_nl self = {.nl_family = AF_NETLINK, .nl_groups = groups};
    int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | flags, NETLINK_ROUTE);
    if (fd < 0) {
        return err_set(err, RC_IO, "netlink socket: %s", strerror(errno));
    }
    if (bind(fd, (const struct sockaddr *)&self, sizeof(self)) != 0) {
        int code = errno;
        (void)close(fd);
        return err_set(err, RC_IO, "netlink socket: bind: %s", strerror(code));
    }
    *ret_fd = fd;
    return RC_OK;
}

int netlink_open(struct netlink *ret_netlink, struct err_info *err)
{
    const int on = 1;
    int fd = -1;
    int rc = open_socket(0, 0, &fd, err);
    if (rc != RC_OK) {
        return rc;
    }
    /* Filters in dumps are heeded, or refused; kernels before 4.20 filter nothing, so do we. */
    (void)setsockopt(fd, SOL_NETLINK, NETLINK_GET_STRICT_CHK, &on, sizeof(on));
    *ret_netlink = (struct netlink){.fd = fd, .sequence = 1};
    return RC_OK;
}

void netlink_close(struct netlink *netlink)
{
    if (netlink->fd >= 0) {
        (void)close(netlink->fd);
    }
    netlink->fd = -1;
}

/* ---- request and answer ---- */

static int send_request(struct netlink *netlink, union netlink_request *out, struct err_info *err)
{
    struct sockaddr_nl kernel = {.nl_family = AF_NETLINK};
    out->header.nlmsg_seq = ++netlink->sequence;
    ssize_t sent;
    do {
        sent = sendto(netlink->fd, out->bytes, out->header.nlmsg_len, 0,
                      (const struct sockaddr *)&kernel, sizeof(kernel));
    } while (sent < 0 && errno == EINTR);
    return sent < 0 ? err_set(err, RC_IO, "netlink: send: %s", strerror(errno)) : RC_OK;
}

/* One datagram from the kernel into buffer; other senders are not listened to. */
static int receive(struct netlink *netlink, void *buffer, int *ret_len, struct err_info *err)
{
    for (;;) {
        struct sockaddr_nl from = {0};
        socklen_t from_len = sizeof(from);
        struct pollfd ready = {.fd = netlink->fd, .events = POLLIN};
        int polled = poll(&ready, 1, NETLINK_WAIT_MS);
        if (polled == 0) {
            return err_set(err, RC_TIMEOUT, "netlink: no answer");
        }
        ssize_t len = polled < 0 ? -1
                                 : recvfrom(netlink->fd, buffer, RECEIVE_BYTES, MSG_DONTWAIT,
                                            (struct sockaddr *)&from, &from_len);
        if (len < 0 && (errno == EINTR || errno == EAGAIN)) {
            continue;
        }
        if (len < 0) {
            return err_set(err, RC_IO, "netlink: %s", strerror(errno));
        }
        if (from.nl_pid == 0) {
            *ret_len = (int)len;
            return RC_OK;
        }
    }
}

static int rc_of(int code, struct err_info *err)
{
    bool is_missing = code == ENODEV || code == EADDRNOTAVAIL || code == ENOENT || code == ESRCH;
    int rc = code == EEXIST                    ? RC_EXISTS
             : is_missing                      ? RC_NOT_FOUND
             : code == EPERM || code == EACCES ? RC_AUTH
                                               : RC_IO;
    return err_set(err, rc, "netlink: %s", strerror(code));
}

/* The code that an NLMSG_ERROR carries: 0 is the acknowledgement. */
static int error_of(const struct nlmsghdr *message)
{
    int code = -EPROTO;
    const struct nlmsgerr *body = netlink_payload(message, sizeof(code));
    if (body != NULL) {
        memcpy(&code, body, sizeof(code)); /* its first field */
    }
    return -code;
}

int netlink_dump(int fd, const struct nlmsghdr *request,
                 bool (*visit)(void *arg, const struct nlmsghdr *message), void *arg)
{
    _Alignas(struct nlmsghdr) uint8_t bytes[RECEIVE_BYTES];
    struct err_info ignored;
    int left = 0;
    if (send(fd, request, request->nlmsg_len, 0) < 0) {
        return RC_IO;
    }
    while (receive(&(struct netlink){.fd = fd}, bytes, &left, &ignored) == RC_OK) {
        const struct nlmsghdr *message = (const void *)bytes;
        for (; mnl_nlmsg_ok(message, left); message = mnl_nlmsg_next(message, &left)) {
            if (message->nlmsg_type == NLMSG_DONE || message->nlmsg_type == NLMSG_ERROR) {
                return error_of(message) == 0 ? RC_OK : rc_of(error_of(message), &ignored);
            }
            if (!visit(arg, message)) {
                return RC_OK;
            }
        }
    }
    return RC_IO;
}

/* One round of request and answers. *ret_torn: the kernel says that its tables changed meanwhile.
 */
static int exchange(struct netlink *netlink, union netlink_request *out, message_visit visit,
                    void *arg, bool *ret_torn, struct err_info *err)
{
    static _Thread_local union {
        struct nlmsghdr align;
        uint8_t bytes[RECEIVE_BYTES];
    } buffer;
    size_t answers = 0;
    int rc = send_request(netlink, out, err);
    while (rc == RC_OK) {
        int left = 0;
        const struct nlmsghdr *message = &buffer.align;
        rc = receive(netlink, buffer.bytes, &left, err);
        for (; mnl_nlmsg_ok(message, left); message = mnl_nlmsg_next(message, &left)) {
            if (message->nlmsg_seq != netlink->sequence) {
                continue;
            }
            *ret_torn = *ret_torn || (message->nlmsg_flags & NLM_F_DUMP_INTR) != 0;
            if (message->nlmsg_type == NLMSG_DONE) {
                return RC_OK;
            }
            if (message->nlmsg_type == NLMSG_ERROR) {
                int code = error_of(message);
                return code == 0 ? RC_OK : rc_of(code, err);
            }
            if (++answers > NETLINK_ANSWERS) {
                return err_set(err, RC_TOO_BIG, "netlink: too many answers");
            }
            if (visit != NULL) {
                visit(arg, message);
            }
        }
    }
    return rc;
}

static int change(struct netlink *netlink, union netlink_request *out, struct err_info *err)
{
    bool torn = false;
    return exchange(netlink, out, NULL, NULL, &torn, err);
}

/*
 * Visits may see something twice when the kernel's tables changed under a dump, which is then made
 * anew; what the visits here gather bears that.
 */
static int dump(struct netlink *netlink, union netlink_request *out, message_visit visit, void *arg,
                struct err_info *err)
{
    int rc = RC_OK;
    bool torn = true;
    for (int i = 0; i < DUMP_TRIES && torn && rc == RC_OK; i++) {
        torn = false;
        rc = exchange(netlink, out, visit, arg, &torn, err);
    }
    return rc;
}

/* ---- addresses ---- */

static void begin_address(union netlink_request *out, uint16_t type, uint16_t flags,
                          const struct addr *address, int ifindex)
{
    bool v4 = address->sa.sa_family == AF_INET;
    const void *bytes =
        v4 ? (const void *)&address->in4.sin_addr : (const void *)&address->in6.sin6_addr;
    struct ifaddrmsg family = {.ifa_family = (uint8_t)address->sa.sa_family,
                               .ifa_prefixlen = v4 ? 32 : 128,
                               .ifa_flags = v4 ? 0 : IFA_F_NODAD,
                               .ifa_scope = RT_SCOPE_UNIVERSE,
                               .ifa_index = (uint32_t)ifindex};
    netlink_begin(out, type, flags, &family, sizeof(family));
    mnl_attr_put(&out->header, IFA_LOCAL, v4 ? 4 : 16, bytes);
    mnl_attr_put(&out->header, IFA_ADDRESS, v4 ? 4 : 16, bytes);
}

int netlink_add_address(struct netlink *netlink, const struct addr *address, int ifindex,
                        bool host_scope, struct err_info *err)
{
    const uint8_t proto = NETLINK_PROTO;
    union netlink_request out;
    begin_address(&out, RTM_NEWADDR, NLM_F_REQUEST | NLM_F_ACK | NLM_F_CREATE | NLM_F_EXCL, address,
                  ifindex);
    if (address->sa.sa_family == AF_INET) {
        struct ifaddrmsg *family = mnl_nlmsg_get_payload(&out.header);
        family->ifa_scope = host_scope ? RT_SCOPE_HOST : RT_SCOPE_UNIVERSE;
    } else {
        const struct ifa_cacheinfo lives = {.ifa_prefered = 0, .ifa_valid = UINT32_MAX};
        mnl_attr_put(&out.header, IFA_CACHEINFO, sizeof(lives), &lives);
    }
    mnl_attr_put(&out.header, IFA_PROTO, sizeof(proto), &proto);
    return change(netlink, &out, err);
}

int netlink_remove_address(struct netlink *netlink, const struct addr *address, int ifindex,
                           struct err_info *err)
{
    union netlink_request out;
    begin_address(&out, RTM_DELADDR, NLM_F_REQUEST | NLM_F_ACK, address, ifindex);
    return change(netlink, &out, err);
}

struct each_address {
    netlink_address_visit visit;
    void *arg;
    int ifindex;
};

static void visit_address(void *arg, const struct nlmsghdr *message)
{
    const struct each_address *each = arg;
    struct netlink_address address;
    if (message->nlmsg_type == RTM_NEWADDR && netlink_parse_address(message, &address) &&
        (each->ifindex == 0 || each->ifindex == address.ifindex)) {
        each->visit(each->arg, &address);
    }
}

int netlink_each_address(struct netlink *netlink, int ifindex, netlink_address_visit visit,
                         void *arg, struct err_info *err)
{
    struct each_address each = {.visit = visit, .arg = arg, .ifindex = ifindex};
    const struct ifaddrmsg family = {.ifa_family = AF_UNSPEC, .ifa_index = (uint32_t)ifindex};
    union netlink_request out;
    netlink_begin(&out, RTM_GETADDR, NLM_F_REQUEST | NLM_F_DUMP, &family, sizeof(family));
    int rc = dump(netlink, &out, visit_address, &each, err);
    return rc == RC_NOT_FOUND ? RC_OK : rc; /* a link that is gone has no addresses */
}

/* ---- links ---- */

struct each_link {
    netlink_link_visit visit;
    void *arg;
};

static void visit_link(void *arg, const struct nlmsghdr *message)
{
    const struct each_link *each = arg;
    struct netlink_link link;
    if (message->nlmsg_type == RTM_NEWLINK && netlink_parse_link(message, &link)) {
        each->visit(each->arg, &link);
    }
}

int netlink_each_link(struct netlink *netlink, netlink_link_visit visit, void *arg,
                      struct err_info *err)
{
    struct each_link each = {.visit = visit, .arg = arg};
    const struct ifinfomsg family = {.ifi_family = AF_UNSPEC};
    union netlink_request out;
    netlink_begin(&out, RTM_GETLINK, NLM_F_REQUEST | NLM_F_DUMP, &family, sizeof(family));
    return dump(netlink, &out, visit_link, &each, err);
}

int netlink_set_arp(struct netlink *netlink, int ifindex, uint32_t ignore, uint32_t announce,
                    struct err_info *err)
{
    const struct ifinfomsg family = {.ifi_family = AF_UNSPEC, .ifi_index = ifindex};
    union netlink_request out;
    netlink_begin(&out, RTM_SETLINK, NLM_F_REQUEST | NLM_F_ACK, &family, sizeof(family));
    struct nlattr *spec = mnl_attr_nest_start(&out.header, IFLA_AF_SPEC);
    struct nlattr *inet = mnl_attr_nest_start(&out.header, AF_INET);
    struct nlattr *conf = mnl_attr_nest_start(&out.header, IFLA_INET_CONF);
    mnl_attr_put_u32(&out.header, IPV4_DEVCONF_ARP_IGNORE, ignore);
    mnl_attr_put_u32(&out.header, IPV4_DEVCONF_ARP_ANNOUNCE, announce);
    mnl_attr_nest_end(&out.header, conf);
    mnl_attr_nest_end(&out.header, inet);
    mnl_attr_nest_end(&out.header, spec);
    return change(netlink, &out, err);
}

/* ---- routes ---- */

static int change_local_route(struct netlink *netlink, uint16_t type, uint16_t flags,
                              const struct addr *address, int ifindex, struct err_info *err)
{
    enum { METRIC = 1024 }; /* differs from the kernel's route for the address itself */
    bool v4 = address->sa.sa_family == AF_INET;
    const void *bytes =
        v4 ? (const void *)&address->in4.sin_addr : (const void *)&address->in6.sin6_addr;
    const struct rtmsg header = {.rtm_family = (uint8_t)address->sa.sa_family,
                                 .rtm_dst_len = v4 ? 32 : 128,
                                 .rtm_table = RT_TABLE_LOCAL,
                                 .rtm_protocol = NETLINK_PROTO,
                                 .rtm_scope = RT_SCOPE_HOST,
                                 .rtm_type = RTN_LOCAL};
    union netlink_request out;
    netlink_begin(&out, type, NLM_F_REQUEST | NLM_F_ACK | flags, &header, sizeof(header));
    mnl_attr_put(&out.header, RTA_DST, v4 ? 4 : 16, bytes);
    mnl_attr_put_u32(&out.header, RTA_OIF, (uint32_t)ifindex);
    mnl_attr_put_u32(&out.header, RTA_PRIORITY, METRIC);
    return change(netlink, &out, err);
}

int netlink_add_local_route(struct netlink *netlink, const struct addr *address, int ifindex,
                            struct err_info *err)
{
    return change_local_route(netlink, RTM_NEWROUTE, NLM_F_CREATE | NLM_F_EXCL, address, ifindex,
                              err);
}

int netlink_remove_local_route(struct netlink *netlink, const struct addr *address, int ifindex,
                               struct err_info *err)
{
    return change_local_route(netlink, RTM_DELROUTE, 0, address, ifindex, err);
}

struct route_walk {
    netlink_route_visit visit;
    void *arg;
};

static void visit_local_route(void *arg, const struct nlmsghdr *message)
{
    const struct route_walk *walk = arg;
    struct addr address;
    if (message->nlmsg_type == RTM_NEWROUTE && netlink_parse_local_route(message, &address)) {
        walk->visit(walk->arg, &address);
    }
}

int netlink_each_local_route(struct netlink *netlink, netlink_route_visit visit, void *arg,
                             struct err_info *err)
{
    struct route_walk walk = {visit, arg};
    const struct rtmsg header = {
        .rtm_family = AF_UNSPEC, .rtm_table = RT_TABLE_LOCAL, .rtm_protocol = NETLINK_PROTO};
    union netlink_request out;
    netlink_begin(&out, RTM_GETROUTE, NLM_F_REQUEST | NLM_F_DUMP, &header, sizeof(header));
    return dump(netlink, &out, visit_local_route, &walk, err);
}

/* Netlink does not show the value under `all`, but only with it may 127.0.0.1 send on a link. */
bool netlink_routes_localnet(struct netlink *netlink, int ifindex)
{
    const struct rtmsg header = {.rtm_family = AF_INET, .rtm_dst_len = 32, .rtm_src_len = 32};
    union netlink_request out;
    netlink_begin(&out, RTM_GETROUTE, NLM_F_REQUEST | NLM_F_ACK, &header, sizeof(header));
    mnl_attr_put_u32(&out.header, RTA_SRC, htonl(INADDR_LOOPBACK));
    mnl_attr_put_u32(&out.header, RTA_DST, htonl(INADDR_BROADCAST));
    mnl_attr_put_u32(&out.header, RTA_OIF, (uint32_t)ifindex);
    return change(netlink, &out, NULL) == RC_OK;
}

struct best_gateway {
    int ifindex;
    bool found;
    struct netlink_route route;
};

static void visit_route(void *arg, const struct nlmsghdr *message)
{
    struct best_gateway *best = arg;
    struct netlink_route route;
    if (message->nlmsg_type == RTM_NEWROUTE &&
        netlink_parse_default_route(message, best->ifindex, &route) &&
        (!best->found || route.metric < best->route.metric)) {
        best->route = route;
        best->found = true;
    }
}

int netlink_find_gateway(struct netlink *netlink, int family, int ifindex, struct addr *ret_gateway,
                         struct err_info *err)
{
    struct best_gateway best = {.ifindex = ifindex};
    const struct rtmsg header = {.rtm_family = (uint8_t)family, .rtm_table = RT_TABLE_MAIN};
    union netlink_request out;
    netlink_begin(&out, RTM_GETROUTE, NLM_F_REQUEST | NLM_F_DUMP, &header, sizeof(header));
    mnl_attr_put_u32(&out.header, RTA_OIF, (uint32_t)ifindex);
    int rc = dump(netlink, &out, visit_route, &best, err);
    if (rc == RC_OK && !best.found) {
        rc = err_set(err, RC_NOT_FOUND, "no default route over that link");
    }
    if (rc == RC_OK) {
        *ret_gateway = best.route.gateway;
    }
    return rc;
}

struct gateway_walk {
    netlink_gateway_visit visit;
    void *arg;
};

static void visit_gateways(void *arg, const struct nlmsghdr *message)
{
    const struct gateway_walk *walk = arg;
    if (message->nlmsg_type == RTM_NEWROUTE) {
        netlink_parse_gateways(message, walk->visit, walk->arg);
    }
}

int netlink_each_gateway(struct netlink *netlink, netlink_gateway_visit visit, void *arg,
                         struct err_info *err)
{
    struct gateway_walk walk = {visit, arg};
    const struct rtmsg header = {.rtm_family = AF_UNSPEC};
    union netlink_request out;
    netlink_begin(&out, RTM_GETROUTE, NLM_F_REQUEST | NLM_F_DUMP, &header, sizeof(header));
    return dump(netlink, &out, visit_gateways, &walk, err);
}

/* ---- changes ---- */

int netlink_watch_open(int *ret_fd, struct err_info *err)
{
    return open_socket(RTMGRP_LINK | RTMGRP_IPV4_IFADDR | RTMGRP_IPV6_IFADDR, SOCK_NONBLOCK, ret_fd,
                       err);
}

static bool parse_change(const struct nlmsghdr *message, struct netlink_change *ret_change)
{
    memset(ret_change, 0, sizeof(*ret_change));
    switch (message->nlmsg_type) {
    case RTM_NEWLINK:
    case RTM_DELLINK:
        ret_change->kind = message->nlmsg_type == RTM_NEWLINK ? NETLINK_LINK : NETLINK_LINK_GONE;
        return netlink_parse_link(message, &ret_change->link);
    case RTM_NEWADDR:
    case RTM_DELADDR:
        ret_change->kind =
            message->nlmsg_type == RTM_NEWADDR ? NETLINK_ADDRESS : NETLINK_ADDRESS_GONE;
        return netlink_parse_address(message, &ret_change->address);
    default:
        return false;
    }
}

void netlink_watch_read(int fd, netlink_change_visit visit, void *arg)
{
    static _Thread_local union {
        struct nlmsghdr align;
        uint8_t bytes[RECEIVE_BYTES];
    } buffer;
    for (int i = 0; i < WATCH_READS; i++) {
        struct sockaddr_nl from = {0};
        socklen_t from_len = sizeof(from);
        ssize_t len = recvfrom(fd, buffer.bytes, sizeof(buffer.bytes), MSG_DONTWAIT,
                               (struct sockaddr *)&from, &from_len);
        if (len < 0 && errno == ENOBUFS) {
            visit(arg, &(struct netlink_change){.kind = NETLINK_MISSED});
            continue;
        }
        if (len < 0 && errno == EINTR) {
            continue;
        }
        if (len <= 0) {
            return;
        }
        int left = from.nl_pid == 0 ? (int)len : 0;
        const struct nlmsghdr *message = &buffer.align;
        for (; mnl_nlmsg_ok(message, left); message = mnl_nlmsg_next(message, &left)) {
            struct netlink_change one;
            if (parse_change(message, &one)) {
                visit(arg, &one);
            }
        }
    }
}
