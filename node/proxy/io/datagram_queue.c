/*
 * Sends datagrams: small ones together with sendmmsg, and trains with one UDP_SEGMENT (GSO) call.
 */
#include "node/proxy/io/datagram_socket.h"

#include "node/base/mem.h"

#include <errno.h>
#include <netinet/udp.h>
#include <string.h>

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
    struct mmsghdr headers[MESSAGES_MAX];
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
