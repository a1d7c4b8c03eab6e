/*
 * ARP and neighbour discovery as bytes.
 *
 * ARP for IPv4 over Ethernet, offsets in the frame:
 *   0 destination 6, 6 source 6, 12 0x0806, 14 hardware type 1, 16 protocol 0x0800, 18 lengths 6 4,
 *   20 operation (1 request, 2 reply), 22 sender MAC, 28 sender IP, 32 target MAC, 38 target IP
 * Neighbour messages, offsets in the ICMPv6 message:
 *   0 type (135 solicitation, 136 advertisement), 1 code 0, 2 checksum, 4 flags and zeros, 8
 * target, 24 options: type (1 source, 2 target link-layer address), length in 8 octets, MAC
 */
#include "node/vip/links/neigh_frame.h"

#include "node/base/byte_order.h"
#include "node/vip/steering/ip_header.h"

#include <string.h>

enum {
    ETHER_LEN = 14,
    ETHER_ARP = 0x0806,
    ETHER_IPV6 = 0x86dd,
    ARP_REQUEST = 1,
    ARP_REPLY = 2,
    IPV6_LEN = 40,
    ICMPV6 = 58,
    ND_SOLICIT = 135,
    ND_ADVERT = 136,
    ND_FIXED = 24,
    ND_OPTION_SOURCE = 1,
    ND_OPTION_TARGET = 2,
    ND_HOP_LIMIT = 255,
    ND_ROUTER = 0x80,
    ND_OVERRIDE = 0x20,
};

static const uint8_t everyone[NEIGH_MAC_LEN] = {0xff, 0xff, 0xff, 0xff, 0xff, 0xff};
static const uint8_t nobody[NEIGH_MAC_LEN];

static void put_ether(struct neigh_frame *out, const uint8_t *to, const uint8_t *from,
                      unsigned type)
{
    memset(out->bytes, 0, sizeof(out->bytes));
    memcpy(out->bytes, to, NEIGH_MAC_LEN);
    memcpy(out->bytes + 6, from, NEIGH_MAC_LEN);
    put_be16(out->bytes + 12, (uint16_t)type);
}

/* ---- ARP ---- */

static void put_arp(struct neigh_frame *out, unsigned operation, const uint8_t *mac,
                    const struct addr *sender, const struct addr *target)
{
    uint8_t *at = out->bytes;
    put_ether(out, everyone, mac, ETHER_ARP);
    put_be16(at + 14, 1);
    put_be16(at + 16, 0x0800);
    at[18] = NEIGH_MAC_LEN;
    at[19] = 4;
    put_be16(at + 20, (uint16_t)operation);
    memcpy(at + 22, mac, NEIGH_MAC_LEN);
    if (sender->sa.sa_family == AF_INET) {
        memcpy(at + 28, &sender->in4.sin_addr, 4);
    }
    memcpy(at + 38, &target->in4.sin_addr, 4);
    out->len = NEIGH_ARP_LEN;
}

void neigh_arp_request(struct neigh_frame *out, const uint8_t mac[NEIGH_MAC_LEN],
                       const struct addr *sender, const struct addr *target)
{
    put_arp(out, ARP_REQUEST, mac, sender, target);
}

void neigh_arp_announce(struct neigh_frame *out, const uint8_t mac[NEIGH_MAC_LEN],
                        const struct addr *address, bool reply)
{
    put_arp(out, reply ? ARP_REPLY : ARP_REQUEST, mac, address, address);
    if (reply) {
        memcpy(out->bytes + 32, everyone, NEIGH_MAC_LEN);
    }
}

bool neigh_parse_arp(const uint8_t *frame, size_t len, struct neigh_said *ret_said)
{
    static const uint8_t no_address[4];
    if (len < NEIGH_ARP_LEN || get_be16(frame + 12) != ETHER_ARP || get_be16(frame + 14) != 1 ||
        get_be16(frame + 16) != 0x0800 || frame[18] != NEIGH_MAC_LEN || frame[19] != 4) {
        return false;
    }
    unsigned operation = get_be16(frame + 20);
    if ((operation != ARP_REQUEST && operation != ARP_REPLY) || (frame[22] & 1) != 0 ||
        memcmp(frame + 22, nobody, NEIGH_MAC_LEN) == 0 || memcmp(frame + 28, no_address, 4) == 0) {
        return false;
    }
    memset(ret_said, 0, sizeof(*ret_said));
    ret_said->address.in4.sin_family = AF_INET;
    memcpy(&ret_said->address.in4.sin_addr, frame + 28, 4);
    memcpy(ret_said->mac, frame + 22, NEIGH_MAC_LEN);
    memcpy(ret_said->target_mac, frame + NEIGH_ARP_TARGET_MAC_AT, NEIGH_MAC_LEN);
    return true;
}

/* ---- neighbour discovery ---- */

static void put_checksum(uint8_t *ipv6, size_t message_len)
{
    put_be16(ipv6 + IPV6_LEN + 2, ip_payload_checksum(ip_header_of(AF_INET6), ipv6, message_len));
}

/* Everything but the addresses of the IPv6 header, which are there already, and the checksum. */
static void put_neighbour(struct neigh_frame *out, unsigned type, const struct addr *target,
                          unsigned option, const uint8_t *mac)
{
    uint8_t *ipv6 = out->bytes + ETHER_LEN;
    uint8_t *message = ipv6 + IPV6_LEN;
    size_t message_len = ND_FIXED + (option != 0 ? 8U : 0U);
    ipv6[0] = 0x60;
    put_be16(ipv6 + 4, (uint16_t)message_len);
    ipv6[6] = ICMPV6;
    ipv6[7] = ND_HOP_LIMIT;
    message[0] = (uint8_t)type;
    memcpy(message + 8, &target->in6.sin6_addr, 16);
    if (option != 0) {
        message[24] = (uint8_t)option;
        message[25] = 1;
        memcpy(message + 26, mac, NEIGH_MAC_LEN);
    }
    out->len = ETHER_LEN + IPV6_LEN + message_len;
}

void neigh_solicit(struct neigh_frame *out, const uint8_t mac[NEIGH_MAC_LEN],
                   const struct addr *source, const struct addr *target)
{
    static const uint8_t group[13] = {0xff, 0x02, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xff};
    const uint8_t *last = (const uint8_t *)&target->in6.sin6_addr + 13;
    const uint8_t to[NEIGH_MAC_LEN] = {0x33, 0x33, 0xff, last[0], last[1], last[2]};
    bool known = source->sa.sa_family == AF_INET6;
    uint8_t *ipv6 = out->bytes + ETHER_LEN;
    put_ether(out, to, mac, ETHER_IPV6);
    if (known) {
        memcpy(ipv6 + 8, &source->in6.sin6_addr, 16);
    }
    memcpy(ipv6 + 24, group, sizeof(group));
    memcpy(ipv6 + 37, last, 3);
    put_neighbour(out, ND_SOLICIT, target, known ? ND_OPTION_SOURCE : 0, mac);
    put_checksum(ipv6, out->len - ETHER_LEN - IPV6_LEN);
}

void neigh_advertise(struct neigh_frame *out, const uint8_t mac[NEIGH_MAC_LEN],
                     const struct addr *address, bool router)
{
    static const uint8_t to[NEIGH_MAC_LEN] = {0x33, 0x33, 0, 0, 0, 1};
    uint8_t *ipv6 = out->bytes + ETHER_LEN;
    put_ether(out, to, mac, ETHER_IPV6);
    memcpy(ipv6 + 8, &address->in6.sin6_addr, 16);
    ipv6[24] = 0xff;
    ipv6[25] = 0x02;
    ipv6[39] = 1;
    put_neighbour(out, ND_ADVERT, address, ND_OPTION_TARGET, mac);
    ipv6[IPV6_LEN + 4] = (uint8_t)(ND_OVERRIDE | (router ? ND_ROUTER : 0));
    put_checksum(ipv6, out->len - ETHER_LEN - IPV6_LEN);
}

bool neigh_parse_advert(const uint8_t *message, size_t len, int hop_limit,
                        struct neigh_said *ret_said)
{
    if (hop_limit != ND_HOP_LIMIT || len < ND_FIXED || message[0] != ND_ADVERT || message[1] != 0 ||
        message[8] == 0xff) {
        return false;
    }
    const uint8_t *mac = NULL;
    for (size_t at = ND_FIXED; at < len;) {
        if (len - at < 8 || message[at + 1] == 0 || len - at < (size_t)message[at + 1] * 8) {
            return false; /* an option that is cut, or of no length, spoils the whole */
        }
        if (message[at] == ND_OPTION_TARGET && message[at + 1] == 1 && mac == NULL) {
            mac = message + at + 2;
        }
        at += (size_t)message[at + 1] * 8;
    }
    if (mac == NULL || (mac[0] & 1) != 0 || memcmp(mac, nobody, NEIGH_MAC_LEN) == 0) {
        return false;
    }
    memset(ret_said, 0, sizeof(*ret_said));
    ret_said->address.in6.sin6_family = AF_INET6;
    memcpy(&ret_said->address.in6.sin6_addr, message + 8, 16);
    memcpy(ret_said->mac, mac, NEIGH_MAC_LEN);
    return true;
}
