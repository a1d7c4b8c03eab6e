/*
 * Opens UDP sockets and sets their options.
 */
#include "node/proxy/io/datagram_socket.h"

#include "node/proxy/io/socket.h"

#include <errno.h>
#include <netinet/udp.h>
#include <string.h>
#include <unistd.h>

enum { BUFFER_BYTES = 4 << 20, ERRORS_PER_CALL = 32 };

static bool set_option(int fd, int level, int name, int value)
{
    return setsockopt(fd, level, name, &value, sizeof(value)) == 0;
}

static int bind_failed(int fd, const struct addr *addr, struct err_info *err)
{
    int error = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    char text[ADDR_TEXT_MAX];
    return err_set(err, error == EADDRINUSE ? RC_BUSY : RC_IO, "cannot listen on %s (UDP): %s%s",
                   addr_format(addr, text), strerror(error),
                   error == EACCES ? " (ports below 1024 need CAP_NET_BIND_SERVICE)" : "");
}

/* SO_REUSEADDR stays off: with UDP it would let any other user's socket take the datagrams. */
static int open_unbound(const struct addr *addr, enum io_bind where)
{
    int fd = socket(addr->sa.sa_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd >= 0 && addr->sa.sa_family == AF_INET6) {
        (void)set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 1);
    }
    if (fd >= 0 && where == IO_BIND_ANYWHERE) {
        (void)set_option(fd, IPPROTO_IP, IP_FREEBIND, 1); /* for IPv6 too; bind shows a failure */
    }
    return fd;
}

int datagram_probe(struct addr *addr, enum io_bind where, struct err_info *err)
{
    int fd = open_unbound(addr, where);
    if (fd < 0) {
        return bind_failed(fd, addr, err);
    }
    /* A socket on one interface conflicts with those on all interfaces, but not with detached ones,
     * which are on another. The probe also receives nothing that way. */
    if (addr_port(addr) != 0) {
        (void)set_option(fd, SOL_SOCKET, SO_BINDTOIFINDEX, INHERITED_NO_INTERFACE - 1);
    }
    struct addr bound;
    if (bind(fd, &addr->sa, addr_len(addr)) != 0 || !io_local_addr(fd, &bound)) {
        return bind_failed(fd, addr, err);
    }
    addr_set_port(addr, addr_port(&bound));
    (void)close(fd);
    return RC_OK;
}

/* Without these options a datagram is queued without the address that it was sent to. */
static void request_local_address(int fd)
{
    (void)set_option(fd, IPPROTO_IP, IP_PKTINFO, 1);
    (void)set_option(fd, IPPROTO_IPV6, IPV6_RECVPKTINFO, 1); /* fails on an IPv4 socket */
}

int datagram_bind(const struct addr *addr, enum io_bind where, int *ret_fd, struct err_info *err)
{
    int fd = open_unbound(addr, where);
    if (fd < 0) {
        return bind_failed(fd, addr, err);
    }
    request_local_address(fd);
    if (!set_option(fd, SOL_SOCKET, SO_REUSEPORT, 1) || bind(fd, &addr->sa, addr_len(addr)) != 0) {
        return bind_failed(fd, addr, err);
    }
    inherited_mark_created(fd);
    *ret_fd = fd;
    return RC_OK;
}

/* Both IPv4 modes ignore ICMP messages about the path's MTU, which are easy to forge. The IPv6
 * options fail on an IPv4 socket. */
static void set_fragmentation(int fd, bool dont_fragment)
{
    (void)set_option(fd, IPPROTO_IP, IP_MTU_DISCOVER,
                     dont_fragment ? IP_PMTUDISC_PROBE : IP_PMTUDISC_OMIT);
    (void)set_option(fd, IPPROTO_IPV6, IPV6_MTU_DISCOVER,
                     dont_fragment ? IPV6_PMTUDISC_PROBE : IPV6_PMTUDISC_WANT);
    (void)set_option(fd, IPPROTO_IPV6, IPV6_DONTFRAG, dont_fragment);
}

struct datagram_socket datagram_configure(int fd, bool dont_fragment)
{
    request_local_address(fd);
    set_fragmentation(fd, dont_fragment);
    /* IPv6 otherwise refuses to send from an address that is local only by a route. */
    (void)set_option(fd, IPPROTO_IP, IP_FREEBIND, 1);
    (void)set_option(fd, IPPROTO_UDP, UDP_GRO, 1);
    /* Without CAP_NET_ADMIN, net.core.rmem_max and wmem_max limit the sizes. */
    if (!set_option(fd, SOL_SOCKET, SO_RCVBUFFORCE, BUFFER_BYTES)) {
        (void)set_option(fd, SOL_SOCKET, SO_RCVBUF, BUFFER_BYTES);
    }
    if (!set_option(fd, SOL_SOCKET, SO_SNDBUFFORCE, BUFFER_BYTES)) {
        (void)set_option(fd, SOL_SOCKET, SO_SNDBUF, BUFFER_BYTES);
    }
    int v6_only = 1;
    socklen_t len = sizeof(v6_only);
    (void)getsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &v6_only, &len); /* fails unless IPv6 */
    struct addr bound = {0};
    return (struct datagram_socket){
        .fd = fd,
        .has_gso = set_option(fd, IPPROTO_UDP, UDP_SEGMENT, 0),
        .is_dual_stack = v6_only == 0 && io_local_addr(fd, &bound) && addr_is_any(&bound),
    };
}

int datagram_dial(const struct addr *addr, int *ret_fd)
{
    int fd = socket(addr->sa.sa_family, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return errno;
    }
    (void)set_option(fd, IPPROTO_IP, IP_MTU_DISCOVER, IP_PMTUDISC_OMIT);
    /* Otherwise the kernel hides that a host is unreachable. */
    bool is_ipv6 = addr->sa.sa_family == AF_INET6;
    (void)set_option(fd, is_ipv6 ? IPPROTO_IPV6 : IPPROTO_IP, is_ipv6 ? IPV6_RECVERR : IP_RECVERR,
                     1);
    if (connect(fd, &addr->sa, addr_len(addr)) != 0) {
        int error = errno;
        (void)close(fd);
        /* A lack of local ports is EAGAIN, so this error means that no source address fits. */
        return error == EADDRNOTAVAIL ? ENETUNREACH : error;
    }
    *ret_fd = fd;
    return 0;
}

void datagram_clear_errors(int fd)
{
    struct msghdr header = {0};
    for (int i = 0; i < ERRORS_PER_CALL && recvmsg(fd, &header, MSG_ERRQUEUE) >= 0; i++) {
    }
}
