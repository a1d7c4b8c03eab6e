/*
 * The message has the 8 bytes of an ICMP echo header, a magic number, the sender and the receiver.
 */
#include "node/vip/links/beacon.h"

#include "node/base/byte_order.h"

#include <linux/filter.h>
#include <linux/if_ether.h>
#include <linux/if_packet.h>
#include <netinet/icmp6.h>
#include <netinet/ip_icmp.h>
#include <string.h>
#include <unistd.h>

enum { IPV4_BYTES = 20, IPV6_BYTES = 40, HOPS = 2, MAGIC = 0x536b6e42 };
enum { MAGIC_AT = 8, FROM_AT = 12, TO_AT = 20, MESSAGE_BYTES = 28 };

_Static_assert(ETH_HLEN + IPV6_BYTES + MESSAGE_BYTES <= NEIGH_FRAME_MAX, "a beacon fits");

static uint16_t checksum(uint32_t sum, const uint8_t *bytes, size_t len)
{
    for (size_t i = 0; i < len; i += 2) {
        sum += get_be16(bytes + i);
    }
    sum = (sum & UINT16_MAX) + (sum >> 16);
    return (uint16_t) ~(sum + (sum >> 16));
}

static void build(struct neigh_frame *out, const struct beacon *beacon, const struct addr *source,
                  const struct addr *target)
{
    bool is_ipv4 = target->sa.sa_family == AF_INET;
    size_t header = is_ipv4 ? IPV4_BYTES : IPV6_BYTES;
    *out = (struct neigh_frame){.len = ETH_HLEN + header + MESSAGE_BYTES};
    uint8_t *ip = out->bytes + ETH_HLEN;
    uint8_t *message = ip + header;
    memcpy(out->bytes, beacon->gateway_mac, ETH_ALEN);
    memcpy(out->bytes + ETH_ALEN, beacon->mac, ETH_ALEN);
    put_be16(ip - 2, is_ipv4 ? ETH_P_IP : ETH_P_IPV6);
    put_be32(message + MAGIC_AT, MAGIC);
    put_be64(message + FROM_AT, beacon->from);
    put_be64(message + TO_AT, beacon->to);
    if (is_ipv4) {
        ip[0] = 0x45;
        ip[3] = IPV4_BYTES + MESSAGE_BYTES;
        ip[8] = HOPS;
        ip[9] = IPPROTO_ICMP;
        memcpy(ip + 12, &source->in4.sin_addr, 4);
        memcpy(ip + 16, &target->in4.sin_addr, 4);
        put_be16(ip + 10, checksum(0, ip, IPV4_BYTES));
        message[0] = ICMP_ECHO;
        put_be16(message + 2, checksum(0, message, MESSAGE_BYTES));
    } else {
        ip[0] = 0x60;
        ip[5] = MESSAGE_BYTES;
        ip[6] = IPPROTO_ICMPV6;
        ip[7] = HOPS;
        memcpy(ip + 8, &source->in6.sin6_addr, 16);
        memcpy(ip + 24, &target->in6.sin6_addr, 16);
        message[0] = ICMP6_ECHO_REQUEST;
        put_be16(message + 2, checksum(MESSAGE_BYTES + IPPROTO_ICMPV6, ip + 8, 32 + MESSAGE_BYTES));
    }
}

void beacon_forwarded(struct neigh_frame *out, const struct beacon *beacon)
{
    build(out, beacon, &beacon->source, &beacon->target);
}

void beacon_reflected(struct neigh_frame *out, const struct beacon *beacon)
{
    build(out, beacon, &beacon->target, &beacon->gateway);
}

uint64_t beacon_parse(const uint8_t *packet, size_t len, uint64_t self)
{
    size_t header = len > 0 && packet[0] >> 4 == 4 ? IPV4_BYTES : IPV6_BYTES;
    if (len < header + MESSAGE_BYTES || get_be32(packet + header + MAGIC_AT) != MAGIC ||
        get_be64(packet + header + TO_AT) != self) {
        return 0;
    }
    return get_be64(packet + header + FROM_AT);
}

int beacon_open(int ifindex, int family)
{
    uint32_t header = family == AF_INET ? IPV4_BYTES : IPV6_BYTES;
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, header + MAGIC_AT),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, MAGIC, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, header + MESSAGE_BYTES),
        BPF_STMT(BPF_RET | BPF_K, 0),
    };
    const struct sock_fprog program = {.len = ARRAY_LEN(filter), .filter = filter};
    const struct sockaddr_ll link = {
        .sll_family = AF_PACKET,
        .sll_protocol = htons(family == AF_INET ? ETH_P_IP : ETH_P_IPV6),
        .sll_ifindex = ifindex,
    };
    int fd = socket(AF_PACKET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd >= 0 && (setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof(program)) != 0 ||
                    bind(fd, (const struct sockaddr *)&link, sizeof(link)) != 0)) {
        (void)close(fd);
        return -1;
    }
    return fd;
}
