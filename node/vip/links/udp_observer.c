/*
 * A raw socket with a filter on the first bytes of the UDP payload.
 */
#include "node/vip/links/udp_observer.h"

#include <linux/filter.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

enum { UDP_HEADER_BYTES = 8, IPV4_HEADER_BYTES = 20, OBSERVED_MAX = 256, NUMBERS = 8 };

/* Only for IPv4 does a raw socket deliver the IP header. Probes have no IP options. */
static uint32_t payload_offset(int family)
{
    return UDP_HEADER_BYTES + (family == AF_INET ? IPV4_HEADER_BYTES : 0U);
}

int udp_observer_open(int family, uint32_t mark)
{
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, payload_offset(family)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, mark, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, UINT16_MAX),
        BPF_STMT(BPF_RET | BPF_K, 0),
    };
    const struct sock_fprog filter = {ARRAY_LEN(code), code};
    int fd = socket(family, SOCK_RAW | SOCK_NONBLOCK | SOCK_CLOEXEC, IPPROTO_UDP);
    if (fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof(filter)) != 0) {
        (void)close(fd);
        return -1;
    }
    uint8_t byte;
    while (fd >= 0 && recv(fd, &byte, 1, 0) >= 0) {
        /* These datagrams arrived before the filter. */
    }
    return fd;
}

int udp_observer_read(int fd, int family)
{
    uint8_t bytes[IPV4_HEADER_BYTES + UDP_HEADER_BYTES + UDP_OBSERVER_PROBE_BYTES];
    size_t end = payload_offset(family) + UDP_OBSERVER_PROBE_BYTES;
    int arrived = 0;
    for (size_t i = 0; i < OBSERVED_MAX; i++) {
        ssize_t len = recv(fd, bytes, end, 0);
        if (len < 0) {
            break;
        }
        if ((size_t)len == end && bytes[end - 1] < NUMBERS) {
            arrived |= 1 << bytes[end - 1];
        }
    }
    return arrived;
}
