/*
 * Opens UDP sockets, sets their options, and sends through them.
 */
#include "node/proxy/io/datagram_socket.h"

#include "node/base/mem.h"
#include "node/base/uninitialized.h"
#include "node/proxy/io/socket.h"

#include <errno.h>
#include <netinet/udp.h>
#include <string.h>
#include <unistd.h>

enum { BUFFER_BYTES = 4 << 20, FLOW_BUFFER_BYTES = 1 << 20, ERRORS_PER_CALL = 32 };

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
     * which are on another. The probe also receives nothing that way. Linux binds a single IPv6
     * address only on an interface that exists. */
    enum { LOOPBACK_INDEX = 1 };
    bool needs_interface =
        addr->sa.sa_family == AF_INET6 && !IN6_IS_ADDR_UNSPECIFIED(&addr->in6.sin6_addr);
    if (addr_port(addr) != 0) {
        (void)set_option(fd, SOL_SOCKET, SO_BINDTOIFINDEX,
                         needs_interface ? LOOPBACK_INDEX : INHERITED_NO_INTERFACE - 1);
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

static struct datagram_enlarger enlarger;

void datagram_set_enlarger(struct datagram_enlarger functions)
{
    enlarger = functions;
}

/* The kernel doubles a size, for its own overhead. */
static bool has_buffer(int fd, int name, int bytes)
{
    int size = 0;
    socklen_t len = sizeof(size);
    return getsockopt(fd, SOL_SOCKET, name, &size, &len) == 0 && size / 2 >= bytes;
}

/* Returns false if net.core.rmem_max or wmem_max limits the size. */
static bool set_buffer(int fd, int name, int bytes)
{
    return set_option(fd, SOL_SOCKET, name, bytes) && has_buffer(fd, name, bytes);
}

void datagram_expect_bursts(int fd)
{
    if (!set_buffer(fd, SO_RCVBUF, FLOW_BUFFER_BYTES) && enlarger.flow_mt != NULL) {
        enlarger.flow_mt(fd, FLOW_BUFFER_BYTES);
    }
}

/* The buffers of an inherited socket must not shrink, even for a moment. */
static void set_listener_buffers(int fd)
{
    static const int names[] = {SO_RCVBUF, SO_SNDBUF};
    bool is_limited = false;
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        is_limited |=
            !has_buffer(fd, names[i], BUFFER_BYTES) && !set_buffer(fd, names[i], BUFFER_BYTES);
    }
    if (is_limited && enlarger.listener != NULL) {
        enlarger.listener(fd, BUFFER_BYTES);
    }
}

struct datagram_socket datagram_configure(int fd, bool dont_fragment)
{
    request_local_address(fd);
    set_fragmentation(fd, dont_fragment);
    /* IPv6 otherwise refuses to send from an address that is local only by a route. */
    (void)set_option(fd, IPPROTO_IP, IP_FREEBIND, 1);
    (void)set_option(fd, IPPROTO_UDP, UDP_GRO, 1);
    set_listener_buffers(fd);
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

/*
 * Sends datagrams: small ones together with sendmmsg, and trains with one UDP_SEGMENT (GSO) call.
 */

enum {
    MESSAGES_MAX = 64,
    COPIED_MAX = 2048, /* a larger datagram is sent immediately */
    CONTROL_BYTES = CMSG_SPACE(sizeof(struct in6_pktinfo)) + CMSG_SPACE(sizeof(uint16_t)),
};

struct outgoing_message {
    int fd; /* -1: it was sent */
    struct iovec iov;
    struct addr peer;
    size_t control_len;
    _Alignas(struct cmsghdr) char control[CONTROL_BYTES];
};

struct datagram_queue {
    size_t count;
    size_t used; /* of `bytes` */
    size_t refused;
    struct outgoing_message messages[MESSAGES_MAX];
    uint8_t bytes[MESSAGES_MAX * COPIED_MAX];
};

struct datagram_queue *datagram_queue_new(void)
{
    return mem_new(sizeof(struct datagram_queue));
}

void datagram_queue_free(struct datagram_queue *queue)
{
    mem_free(queue);
}

static void add_control(struct outgoing_message *message, int level, int type, const void *value,
                        size_t len)
{
    const struct cmsghdr header = {
        .cmsg_len = CMSG_LEN(len), .cmsg_level = level, .cmsg_type = type};
    memcpy(message->control + message->control_len, &header, sizeof(header));
    memcpy(message->control + message->control_len + CMSG_LEN(0), value, len);
    message->control_len += CMSG_SPACE(len);
}

/* A dual-stack socket accepts the IPv4 forms of the address and of PKTINFO. */
static void message_init(struct outgoing_message *message, int fd, const struct datagram_path *path,
                         const uint8_t *bytes, size_t len)
{
    const struct addr *local = &path->local;
    *message =
        (struct outgoing_message){.fd = fd, .iov = {unconst(bytes), len}, .peer = path->peer};
    if (local->sa.sa_family == AF_INET) {
        const struct in_pktinfo info = {.ipi_spec_dst = local->in4.sin_addr};
        add_control(message, IPPROTO_IP, IP_PKTINFO, &info, sizeof(info));
    } else if (local->sa.sa_family == AF_INET6) {
        const struct in6_pktinfo info = {.ipi6_addr = local->in6.sin6_addr,
                                         .ipi6_ifindex = local->in6.sin6_scope_id};
        add_control(message, IPPROTO_IPV6, IPV6_PKTINFO, &info, sizeof(info));
    }
}

static struct msghdr header_of(struct outgoing_message *message)
{
    return (struct msghdr){.msg_name = &message->peer,
                           .msg_namelen = addr_len(&message->peer),
                           .msg_iov = &message->iov,
                           .msg_iovlen = 1,
                           .msg_control = message->control,
                           .msg_controllen = message->control_len};
}

/* Sends the messages of one socket, from the first of them on. */
static void send_socket(struct datagram_queue *queue, size_t first)
{
    struct mmsghdr headers[MESSAGES_MAX] UNINITIALIZED;
    int fd = queue->messages[first].fd;
    unsigned count = 0;
    for (size_t i = first; i < queue->count; i++) {
        if (queue->messages[i].fd == fd) {
            queue->messages[i].fd = -1;
            headers[count++] = (struct mmsghdr){.msg_hdr = header_of(&queue->messages[i])};
        }
    }
    for (unsigned done = 0; done < count;) {
        int sent = sendmmsg(fd, headers + done, count - done, MSG_DONTWAIT | MSG_NOSIGNAL);
        queue->refused += sent <= 0;
        done += sent > 0 ? (unsigned)sent : 1; /* an error concerns only the first message */
    }
}

static void send_waiting(struct datagram_queue *queue)
{
    for (size_t i = 0; i < queue->count; i++) {
        if (queue->messages[i].fd >= 0) {
            send_socket(queue, i);
        }
    }
    queue->count = queue->used = 0;
}

/* Returns 0 or an errno. The waiting datagrams leave first, so that the order is kept. */
static int send_now(struct datagram_queue *queue, int fd, const struct datagram_path *path,
                    const uint8_t *bytes, size_t len, uint16_t segment)
{
    struct outgoing_message message;
    send_waiting(queue);
    message_init(&message, fd, path, bytes, len);
    if (segment != 0) {
        add_control(&message, IPPROTO_UDP, UDP_SEGMENT, &segment, sizeof(segment));
    }
    const struct msghdr header = header_of(&message);
    return sendmsg(fd, &header, MSG_DONTWAIT | MSG_NOSIGNAL) >= 0 ? 0 : errno;
}

static void add_one(struct datagram_queue *queue, int fd, const struct datagram_path *path,
                    const uint8_t *bytes, size_t len)
{
    if (len > COPIED_MAX) {
        int error = send_now(queue, fd, path, bytes, len, 0);
        queue->refused += error != 0;
        return;
    }
    if (queue->count == MESSAGES_MAX) {
        send_waiting(queue);
    }
    uint8_t *copy = queue->bytes + queue->used;
    if (len != 0) {
        memcpy(copy, bytes, len);
    }
    queue->used += len;
    message_init(&queue->messages[queue->count++], fd, path, copy, len);
}

void datagram_queue_add(struct datagram_queue *queue, const struct datagram_socket *sock,
                        const struct datagram_path *path, const uint8_t *bytes, size_t len,
                        size_t segment)
{
    if (segment == 0 || segment >= len) {
        add_one(queue, sock->fd, path, bytes, len);
        return;
    }
    /* EIO: the route cannot segment. The others: a segment exceeds the MTU, or there are too many.
     * All three depend on the destination, so the next call tries GSO again. */
    int error = sock->has_gso && len <= DATAGRAM_MAX
                    ? send_now(queue, sock->fd, path, bytes, len, (uint16_t)segment)
                    : EIO;
    if (error == EIO || error == EINVAL || error == EMSGSIZE) {
        for (size_t at = 0; at < len; at += segment) {
            add_one(queue, sock->fd, path, bytes + at, MIN(segment, len - at));
        }
    } else if (error != 0) {
        queue->refused += (len + segment - 1) / segment;
    }
}

size_t datagram_queue_flush(struct datagram_queue *queue)
{
    send_waiting(queue);
    size_t refused = queue->refused;
    queue->refused = 0;
    return refused;
}
