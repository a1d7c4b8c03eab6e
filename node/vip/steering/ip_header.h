/*
 * The layout of IPv4 and IPv6 headers without options. Pure.
 */
#ifndef SKEIN_NODE_VIP_STEERING_IP_HEADER_H
#define SKEIN_NODE_VIP_STEERING_IP_HEADER_H

#include "node/base/byte_order.h"

#include <sys/socket.h>

struct ip_header {
    size_t len, address_len;
    size_t protocol, hop_limit, source, destination; /* offsets */
};

static inline const struct ip_header *ip_header_of(int family)
{
    static const struct ip_header v4 = {20, 4, 9, 8, 12, 16}, v6 = {40, 16, 6, 7, 8, 24};
    return family == AF_INET ? &v4 : &v6;
}

/* The checksum of TCP, UDP or ICMPv6. The payload follows the header, and has an even length. */
static inline uint16_t ip_payload_checksum(const struct ip_header *ip, const uint8_t *packet,
                                           size_t payload_len)
{
    uint32_t sum = (uint32_t)payload_len + packet[ip->protocol];
    for (size_t i = ip->source; i < ip->len + payload_len; i += 2) {
        sum += get_be16(packet + i);
    }
    while (sum >> 16 != 0) {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    return (uint16_t)~sum;
}

#endif
