/*
 * Sockets for ARP and neighbour discovery.
 */
#include "node/vip/links/neigh.h"

#include <errno.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <netinet/icmp6.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

enum { PASS_BYTES = 64, SENDER_OFFSET = 28, READ_BYTES = 256 };

int neigh_open(struct neigh *ret_neigh, struct err_info *err)
{
    /* Protocol 0: this socket receives nothing. */
    int fd = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0) {
        return err_set(err, RC_IO, "packet socket: %s", strerror(errno));
    }
    *ret_neigh = (struct neigh){.send_fd = fd, .arp_fd = -1, .advert_fd = -1};
    return RC_OK;
}

static void close_fd(int *fd)
{
    if (*fd >= 0) {
        (void)close(*fd);
    }
    *fd = -1;
}

void neigh_close(struct neigh *neigh)
{
    close_fd(&neigh->send_fd);
    close_fd(&neigh->arp_fd);
    close_fd(&neigh->advert_fd);
}

/* ---- what is heard ---- */

size_t neigh_arp_filter(struct sock_filter out[NEIGH_FILTER_MAX], const uint32_t *senders,
                        size_t count)
{
    const struct sock_filter pass = BPF_STMT(BPF_RET | BPF_K, PASS_BYTES);
    const struct sock_filter refuse = BPF_STMT(BPF_RET | BPF_K, 0);
    size_t len = 0;
    if (count <= NEIGH_WATCHED_MAX) {
        out[len++] = (struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, SENDER_OFFSET);
        for (size_t i = 0; i < count; i++) {
            out[len++] =
                (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, ntohl(senders[i]), 0, 1);
            out[len++] = pass;
        }
        out[len++] = refuse;
    } else {
        out[len++] = pass;
    }
    return len;
}

static int attach(int fd, const uint32_t *senders, size_t count, struct err_info *err)
{
    struct sock_filter filter[NEIGH_FILTER_MAX];
    struct sock_fprog program = {.filter = filter};
    program.len = (unsigned short)neigh_arp_filter(filter, senders, count);
    if (setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof(program)) != 0) {
        return err_set(err, RC_IO, "packet socket: filter: %s", strerror(errno));
    }
    return RC_OK;
}

/* Opened deaf, bound when its filter is in place: nothing gets in between. */
static int watch_arp(struct neigh *neigh, const uint32_t *senders, size_t count,
                     struct err_info *err)
{
    if (neigh->arp_fd >= 0) {
        return attach(neigh->arp_fd, senders, count, err);
    }
    const struct sockaddr_ll everywhere = {.sll_family = AF_PACKET,
                                           .sll_protocol = htons(ETH_P_ARP)};
    int fd = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0) {
        return err_set(err, RC_IO, "packet socket: %s", strerror(errno));
    }
    int rc = attach(fd, senders, count, err);
    if (rc == RC_OK && bind(fd, (const struct sockaddr *)&everywhere, sizeof(everywhere)) != 0) {
        rc = err_set(err, RC_IO, "packet socket: bind: %s", strerror(errno));
    }
    if (rc != RC_OK) {
        (void)close(fd);
        return rc;
    }
    neigh->arp_fd = fd;
    return RC_OK;
}

static int watch_adverts(struct neigh *neigh, struct err_info *err)
{
    const int on = 1;
    struct icmp6_filter filter;
    if (neigh->advert_fd >= 0) {
        return RC_OK;
    }
    int fd = socket(AF_INET6, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, IPPROTO_ICMPV6);
    if (fd < 0) {
        return err_set(err, RC_IO, "ICMPv6 socket: %s", strerror(errno));
    }
    ICMP6_FILTER_SETBLOCKALL(&filter);
    ICMP6_FILTER_SETPASS(ND_NEIGHBOR_ADVERT, &filter);
    if (setsockopt(fd, IPPROTO_ICMPV6, ICMP6_FILTER, &filter, sizeof(filter)) != 0 ||
        setsockopt(fd, IPPROTO_IPV6, IPV6_RECVHOPLIMIT, &on, sizeof(on)) != 0 ||
        setsockopt(fd, IPPROTO_IPV6, IPV6_RECVPKTINFO, &on, sizeof(on)) != 0) {
        int code = errno;
        (void)close(fd);
        return err_set(err, RC_IO, "ICMPv6 socket: %s", strerror(code));
    }
    neigh->advert_fd = fd;
    return RC_OK;
}

int neigh_watch(struct neigh *neigh, const struct addr *addresses, size_t count,
                struct err_info *err)
{
    uint32_t senders[NEIGH_WATCHED_MAX + 1];
    size_t v4 = 0;
    bool v6 = false;
    for (size_t i = 0; i < count; i++) {
        if (addresses[i].sa.sa_family == AF_INET6) {
            v6 = true;
        } else if (v4 <= NEIGH_WATCHED_MAX) {
            senders[v4++] = addresses[i].in4.sin_addr.s_addr;
        }
    }
    int rc = RC_OK;
    if (v4 > 0 || neigh->arp_fd >= 0) {
        rc = watch_arp(neigh, senders, v4, err);
    }
    if (rc == RC_OK && v6) {
        rc = watch_adverts(neigh, err);
    }
    return rc;
}

static void read_arp(const struct neigh *neigh, const struct neigh_ops *ops, void *ctx)
{
    uint8_t frame[READ_BYTES];
    for (int i = 0; i < NEIGH_READS; i++) {
        struct sockaddr_ll from = {0};
        struct neigh_said said;
        socklen_t from_len = sizeof(from);
        ssize_t len =
            recvfrom(neigh->arp_fd, frame, sizeof(frame), 0, (struct sockaddr *)&from, &from_len);
        if (len < 0) {
            if (errno == EINTR || errno == ENETDOWN) {
                continue; /* a link went down; others go on */
            }
            return;
        }
        if (from.sll_pkttype == PACKET_OUTGOING || from.sll_pkttype == PACKET_OTHERHOST) {
            continue; /* our own; another VLAN's, or another's by a promiscuous link */
        }
        if (neigh_parse_arp(frame, (size_t)len, &said)) {
            ops->said(ctx, from.sll_ifindex, &said);
        } else {
            ops->bad(ctx);
        }
    }
}

/* The hop limit and the link of a message. */
static void read_control(struct msghdr *message, int *ret_hop_limit, int *ret_ifindex)
{
    for (struct cmsghdr *c = CMSG_FIRSTHDR(message); c != NULL; c = CMSG_NXTHDR(message, c)) {
        if (c->cmsg_level != IPPROTO_IPV6) {
            continue;
        }
        if (c->cmsg_type == IPV6_HOPLIMIT) {
            memcpy(ret_hop_limit, CMSG_DATA(c), sizeof(*ret_hop_limit));
        } else if (c->cmsg_type == IPV6_PKTINFO) {
            struct in6_pktinfo info;
            memcpy(&info, CMSG_DATA(c), sizeof(info));
            *ret_ifindex = (int)info.ipi6_ifindex;
        }
    }
}

static void read_adverts(const struct neigh *neigh, const struct neigh_ops *ops, void *ctx)
{
    uint8_t bytes[READ_BYTES];
    union {
        struct cmsghdr align;
        uint8_t bytes[256];
    } control;
    for (int i = 0; i < NEIGH_READS; i++) {
        struct iovec part = {.iov_base = bytes, .iov_len = sizeof(bytes)};
        struct msghdr message = {.msg_iov = &part,
                                 .msg_iovlen = 1,
                                 .msg_control = control.bytes,
                                 .msg_controllen = sizeof(control.bytes)};
        struct neigh_said said;
        int hop_limit = 0, ifindex = 0;
        ssize_t len = recvmsg(neigh->advert_fd, &message, 0);
        if (len < 0) {
            if (errno == EINTR) {
                continue;
            }
            return;
        }
        read_control(&message, &hop_limit, &ifindex);
        if (neigh_parse_advert(bytes, (size_t)len, hop_limit, &said)) {
            ops->said(ctx, ifindex, &said);
        } else {
            ops->bad(ctx);
        }
    }
}

void neigh_read(const struct neigh *neigh, const struct neigh_ops *ops, void *ctx)
{
    if (neigh->arp_fd >= 0) {
        read_arp(neigh, ops, ctx);
    }
    if (neigh->advert_fd >= 0) {
        read_adverts(neigh, ops, ctx);
    }
}

/* ---- what is sent ---- */

int neigh_send(const struct neigh *neigh, int ifindex, const struct neigh_frame *frame)
{
    struct sockaddr_ll to = {.sll_family = AF_PACKET, .sll_ifindex = ifindex, .sll_halen = 6};
    memcpy(to.sll_addr, frame->bytes, NEIGH_MAC_LEN);
    memcpy(&to.sll_protocol, frame->bytes + 12, sizeof(to.sll_protocol));
    ssize_t sent;
    do {
        sent = sendto(neigh->send_fd, frame->bytes, frame->len, 0, (const struct sockaddr *)&to,
                      sizeof(to));
    } while (sent < 0 && errno == EINTR);
    if (sent < 0) {
        return errno == EAGAIN || errno == ENOBUFS ? RC_AGAIN : RC_IO;
    }
    return RC_OK;
}
