/*
 * Receives datagrams with recvmmsg, and splits those that the kernel has coalesced (UDP_GRO).
 */
#include "node/proxy/io/datagram_socket.h"

#include "node/base/mem.h"

#include <errno.h>
#include <netinet/udp.h>
#include <string.h>

enum {
    MESSAGES_MAX = 32,
    /* The padding keeps the starts of the buffers in different cache sets. */
    BUFFER_BYTES = DATAGRAM_MAX + 1 + 192,
    CONTROL_BYTES = 256, /* a socket unit may have asked for more than PKTINFO and UDP_GRO */
};

struct received_message {
    struct iovec iov;
    struct addr peer;
    _Alignas(struct cmsghdr) char control[CONTROL_BYTES];
};

struct datagram_batch {
    uint16_t port;
    size_t count;
    size_t next;    /* the message after the current one */
    size_t left;    /* bytes of the current message behind `datagram` */
    size_t segment; /* of the current message */
    struct datagram datagram;
    struct mmsghdr headers[MESSAGES_MAX];
    struct received_message messages[MESSAGES_MAX];
    uint8_t buffers[MESSAGES_MAX][BUFFER_BYTES]; /* only the pages in use take memory */
};

static void reset_header(struct datagram_batch *batch, size_t idx)
{
    struct received_message *message = &batch->messages[idx];
    message->iov = (struct iovec){batch->buffers[idx], BUFFER_BYTES};
    batch->headers[idx].msg_hdr = (struct msghdr){.msg_name = &message->peer,
                                                  .msg_namelen = sizeof(message->peer),
                                                  .msg_iov = &message->iov,
                                                  .msg_iovlen = 1,
                                                  .msg_control = message->control,
                                                  .msg_controllen = sizeof(message->control)};
}

struct datagram_batch *datagram_batch_new(void)
{
    struct datagram_batch *batch = mem_new(sizeof(*batch));
    for (size_t i = 0; i < MESSAGES_MAX; i++) {
        reset_header(batch, i);
    }
    return batch;
}

void datagram_batch_free(struct datagram_batch *batch)
{
    mem_free(batch);
}

int datagram_batch_read(struct datagram_batch *batch, int fd, uint16_t port)
{
    for (size_t i = 0; i < batch->count; i++) {
        reset_header(batch, i);
    }
    int count = recvmmsg(fd, batch->headers, MESSAGES_MAX, MSG_DONTWAIT, NULL);
    batch->port = port;
    batch->count = count > 0 ? (size_t)count : 0;
    batch->next = batch->left = 0;
    return count >= 0 || errno == EAGAIN || errno == EINTR ? 0 : errno;
}

/* The kernel suggests another source address only for a broadcast or multicast. It suggests none if
 * the datagram was queued before IP_PKTINFO was set. */
static void read_local_ipv4(const struct cmsghdr *control, struct addr *ret_local)
{
    struct in_pktinfo info;
    memcpy(&info, CMSG_DATA(control), sizeof(info));
    if (info.ipi_spec_dst.s_addr == info.ipi_addr.s_addr || info.ipi_spec_dst.s_addr == 0) {
        ret_local->in4 = (struct sockaddr_in){.sin_family = AF_INET, .sin_addr = info.ipi_addr};
    }
}

static void read_local_ipv6(const struct cmsghdr *control, struct addr *ret_local)
{
    struct in6_pktinfo info;
    memcpy(&info, CMSG_DATA(control), sizeof(info));
    if (!IN6_IS_ADDR_V4MAPPED(&info.ipi6_addr) && !IN6_IS_ADDR_MULTICAST(&info.ipi6_addr)) {
        ret_local->in6 = (struct sockaddr_in6){
            .sin6_family = AF_INET6,
            .sin6_addr = info.ipi6_addr,
            .sin6_scope_id = IN6_IS_ADDR_LINKLOCAL(&info.ipi6_addr) ? info.ipi6_ifindex : 0};
    }
}

/* Sets the path and the segment size. Returns false if no response is possible. */
static bool read_path(struct datagram_batch *batch, struct msghdr *header)
{
    struct datagram_path *path = &batch->datagram.path;
    for (struct cmsghdr *at = CMSG_FIRSTHDR(header); at != NULL; at = CMSG_NXTHDR(header, at)) {
        if (at->cmsg_level == IPPROTO_IP && at->cmsg_type == IP_PKTINFO) {
            read_local_ipv4(at, &path->local);
        } else if (at->cmsg_level == IPPROTO_IPV6 && at->cmsg_type == IPV6_PKTINFO) {
            read_local_ipv6(at, &path->local);
        } else if (at->cmsg_level == IPPROTO_UDP && at->cmsg_type == UDP_GRO) {
            int segment = 0;
            memcpy(&segment, CMSG_DATA(at), sizeof(segment));
            batch->segment = segment > 0 ? (size_t)segment : batch->segment;
        }
    }
    addr_from_sockaddr(header->msg_name, &path->peer);
    if (path->local.sa.sa_family != path->peer.sa.sa_family || addr_port(&path->peer) == 0) {
        return false;
    }
    addr_set_port(&path->local, batch->port);
    return true;
}

static bool begin_message(struct datagram_batch *batch)
{
    while (batch->next < batch->count) {
        size_t idx = batch->next++;
        struct mmsghdr *message = &batch->headers[idx];
        batch->datagram = (struct datagram){.bytes = batch->buffers[idx]};
        batch->segment = message->msg_len;
        if ((message->msg_hdr.msg_flags & (MSG_TRUNC | MSG_CTRUNC)) == 0 &&
            (batch->port == 0 || read_path(batch, &message->msg_hdr))) {
            batch->left = message->msg_len;
            return true;
        }
    }
    return false;
}

const struct datagram *datagram_batch_next(struct datagram_batch *batch)
{
    if (batch->left == 0 && !begin_message(batch)) {
        return NULL;
    }
    struct datagram *datagram = &batch->datagram;
    datagram->bytes += datagram->len;
    datagram->len = MIN(batch->left, batch->segment);
    batch->left -= datagram->len;
    return datagram;
}
