/*
 * The expressions of nf_tables rules. Every value begins in the first register.
 *
 * nft(8) prints an interface's index as its name, and refuses to load such a rule while the
 * interface is missing, as at boot. No expression therefore has an index as a plain value.
 */
#include "node/vip/steering/nft.h"

#include "node/base/byte_order.h"
#include "node/base/check.h"
#include "node/base/cidr.h"

#include <stdio.h> /* libnftnl needs it first */

#include <libnftnl/expr.h>
#include <libnftnl/rule.h>
#include <netinet/ip.h>
#include <netinet/tcp.h>

static struct nftnl_expr *add(struct nft *nft, const char *name)
{
    struct nftnl_expr *expr = nftnl_expr_alloc(name);
    ASSERT(expr != NULL);
    nftnl_rule_add_expr(nft->rule, expr);
    return expr;
}

/* Returns the register for the next len bytes. */
static uint32_t produce(struct nft *nft, size_t len)
{
    uint32_t reg = NFT_REG32_00 + nft->loaded_words;
    nft->loaded_words += (uint32_t)(len + 3) / 4;
    return reg;
}

static uint32_t consume(struct nft *nft)
{
    nft->loaded_words = 0;
    return NFT_REG32_00;
}

/* ---- loads ---- */

static struct nftnl_expr *add_payload(struct nft *nft, uint32_t base, size_t offset, size_t len)
{
    struct nftnl_expr *expr = add(nft, "payload");
    nftnl_expr_set_u32(expr, NFTNL_EXPR_PAYLOAD_BASE, base);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_PAYLOAD_OFFSET, (uint32_t)offset);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_PAYLOAD_LEN, (uint32_t)len);
    return expr;
}

void nft_load_network(struct nft *nft, size_t offset, size_t len)
{
    nftnl_expr_set_u32(add_payload(nft, NFT_PAYLOAD_NETWORK_HEADER, offset, len),
                       NFTNL_EXPR_PAYLOAD_DREG, produce(nft, len));
}

void nft_load_transport(struct nft *nft, size_t offset, size_t len)
{
    nftnl_expr_set_u32(add_payload(nft, NFT_PAYLOAD_TRANSPORT_HEADER, offset, len),
                       NFTNL_EXPR_PAYLOAD_DREG, produce(nft, len));
}

void nft_load_source(struct nft *nft)
{
    nft_load_network(nft, nft->ip->source, nft->ip->address_len);
}

void nft_load_destination(struct nft *nft)
{
    nft_load_network(nft, nft->ip->destination, nft->ip->address_len);
}

static uint32_t load_value(struct nft *nft, const void *value, size_t len)
{
    uint32_t reg = produce(nft, len);
    struct nftnl_expr *expr = add(nft, "immediate");
    nftnl_expr_set_u32(expr, NFTNL_EXPR_IMM_DREG, reg);
    nftnl_expr_set(expr, NFTNL_EXPR_IMM_DATA, value, (uint32_t)len);
    return reg;
}

void nft_load_ip(struct nft *nft, const struct addr *address)
{
    const struct cidr ip = cidr_of_addr(address);
    load_value(nft, ip.addr, ip.len);
}

static void load_meta(struct nft *nft, enum nft_meta_keys key)
{
    struct nftnl_expr *expr = add(nft, "meta");
    nftnl_expr_set_u32(expr, NFTNL_EXPR_META_KEY, key);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_META_DREG, produce(nft, 4));
}

void nft_load_protocol(struct nft *nft)
{
    load_meta(nft, NFT_META_L4PROTO);
}

void nft_load_socket(struct nft *nft, enum nft_socket_keys key)
{
    struct nftnl_expr *expr = add(nft, "socket");
    nftnl_expr_set_u32(expr, NFTNL_EXPR_SOCKET_KEY, key);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_SOCKET_DREG, produce(nft, 1));
}

/* Replaces what is loaded from that word on, and returns the register. */
static uint32_t hash_from(struct nft *nft, uint32_t word, uint32_t seed, uint32_t modulus,
                          uint32_t offset)
{
    struct nftnl_expr *expr = add(nft, "hash");
    nftnl_expr_set_u32(expr, NFTNL_EXPR_HASH_TYPE, NFT_HASH_JENKINS);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_HASH_LEN, 4 * (nft->loaded_words - word));
    nft->loaded_words = word;
    uint32_t reg = produce(nft, 4);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_HASH_SREG, reg);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_HASH_DREG, reg);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_HASH_SEED, seed);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_HASH_MODULUS, modulus);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_HASH_OFFSET, offset);
    return reg;
}

void nft_hash(struct nft *nft, uint32_t seed, uint32_t modulus, uint32_t offset)
{
    hash_from(nft, 0, seed, modulus, offset);
}

/* A hash modulo 1 is always its offset. Returns the register. */
static uint32_t load_ifindex(struct nft *nft, int ifindex)
{
    uint32_t word = nft->loaded_words;
    nft_load_source(nft);
    return hash_from(nft, word, 0, 1, (uint32_t)ifindex);
}

/* ---- matches ---- */

static void compare_bytes(struct nft *nft, enum nft_cmp_ops op, const void *value, size_t len)
{
    struct nftnl_expr *expr = add(nft, "cmp");
    nftnl_expr_set_u32(expr, NFTNL_EXPR_CMP_SREG, consume(nft));
    nftnl_expr_set_u32(expr, NFTNL_EXPR_CMP_OP, op);
    nftnl_expr_set(expr, NFTNL_EXPR_CMP_DATA, value, (uint32_t)len);
}

void nft_compare(struct nft *nft, enum nft_cmp_ops op, uint32_t number, size_t len)
{
    uint8_t bytes[sizeof(number)];
    put_be32(bytes, number);
    compare_bytes(nft, op, bytes + sizeof(bytes) - len, len);
}

void nft_match_ip(struct nft *nft, const struct addr *address)
{
    const struct cidr ip = cidr_of_addr(address);
    compare_bytes(nft, NFT_CMP_EQ, ip.addr, ip.len);
}

static struct nftnl_expr *add_lookup(struct nft *nft, const char *set)
{
    struct nftnl_expr *expr = add(nft, "lookup");
    nftnl_expr_set_u32(expr, NFTNL_EXPR_LOOKUP_SREG, consume(nft));
    nftnl_expr_set_str(expr, NFTNL_EXPR_LOOKUP_SET, set);
    return expr;
}

void nft_match_set(struct nft *nft, const char *set)
{
    add_lookup(nft, set);
}

void nft_match_protocol(struct nft *nft, uint8_t protocol)
{
    nft_load_protocol(nft);
    nft_compare(nft, NFT_CMP_EQ, protocol, 1);
}

void nft_match_other_interface(struct nft *nft)
{
    for (size_t i = 0; i < nft->interface_count; i++) {
        load_meta(nft, NFT_META_IIFNAME);
        compare_bytes(nft, NFT_CMP_NEQ, nft->interfaces[i], sizeof(nft->interfaces[i]));
    }
}

void nft_match_hop_limit(struct nft *nft, enum nft_range_ops op, uint8_t min, uint8_t max)
{
    nft_load_network(nft, nft->ip->hop_limit, 1);
    if (min == max && op == NFT_RANGE_EQ) {
        nft_compare(nft, NFT_CMP_EQ, min, 1);
        return;
    }
    struct nftnl_expr *expr = add(nft, "range");
    nftnl_expr_set_u32(expr, NFTNL_EXPR_RANGE_SREG, consume(nft));
    nftnl_expr_set_u32(expr, NFTNL_EXPR_RANGE_OP, op);
    nftnl_expr_set(expr, NFTNL_EXPR_RANGE_FROM_DATA, &min, 1);
    nftnl_expr_set(expr, NFTNL_EXPR_RANGE_TO_DATA, &max, 1);
}

void nft_match_syn(struct nft *nft)
{
    nft_match_tcp_flags(nft, NFT_CMP_NEQ, TH_SYN);
}

void nft_match_tcp_flags(struct nft *nft, enum nft_cmp_ops op, uint8_t flags)
{
    static const uint8_t none = 0;
    nft_match_protocol(nft, IPPROTO_TCP);
    nft_load_transport(nft, offsetof(struct tcphdr, th_flags), 1);
    struct nftnl_expr *expr = add(nft, "bitwise");
    nftnl_expr_set_u32(expr, NFTNL_EXPR_BITWISE_SREG, consume(nft));
    nftnl_expr_set_u32(expr, NFTNL_EXPR_BITWISE_DREG, produce(nft, 1));
    nftnl_expr_set_u32(expr, NFTNL_EXPR_BITWISE_LEN, 1);
    nftnl_expr_set(expr, NFTNL_EXPR_BITWISE_MASK, &flags, 1);
    nftnl_expr_set(expr, NFTNL_EXPR_BITWISE_XOR, &none, 1);
    nft_compare(nft, op, 0, 1);
}

void nft_limit_rate(struct nft *nft, uint32_t per_second)
{
    struct nftnl_expr *expr = add(nft, "limit");
    nftnl_expr_set_u64(expr, NFTNL_EXPR_LIMIT_RATE, per_second);
    nftnl_expr_set_u64(expr, NFTNL_EXPR_LIMIT_UNIT, 1);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_LIMIT_BURST, per_second / 2);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_LIMIT_TYPE, NFT_LIMIT_PKTS);
}

/* ---- actions ---- */

void nft_count(struct nft *nft, const char *counter)
{
    struct nftnl_expr *expr = add(nft, "objref");
    nftnl_expr_set_u32(expr, NFTNL_EXPR_OBJREF_IMM_TYPE, NFT_OBJECT_COUNTER);
    nftnl_expr_set_str(expr, NFTNL_EXPR_OBJREF_IMM_NAME, counter);
}

void nft_untrack(struct nft *nft)
{
    add(nft, "notrack");
}

void nft_set_hop_limit(struct nft *nft, uint8_t limit)
{
    load_value(nft, &limit, 1);
    struct nftnl_expr *expr = add_payload(nft, NFT_PAYLOAD_NETWORK_HEADER, nft->ip->hop_limit, 1);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_PAYLOAD_SREG, consume(nft));
    if (nft->family == NFPROTO_IPV4) {
        nftnl_expr_set_u32(expr, NFTNL_EXPR_PAYLOAD_CSUM_TYPE, NFT_PAYLOAD_CSUM_INET);
        nftnl_expr_set_u32(expr, NFTNL_EXPR_PAYLOAD_CSUM_OFFSET, offsetof(struct ip, ip_sum));
    }
}

void nft_tproxy(struct nft *nft, const struct addr *listener)
{
    const uint16_t port = htons(addr_port(listener));
    nft_load_ip(nft, listener);
    uint32_t port_register = load_value(nft, &port, sizeof(port));
    struct nftnl_expr *expr = add(nft, "tproxy");
    nftnl_expr_set_u32(expr, NFTNL_EXPR_TPROXY_FAMILY, nft->family);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_TPROXY_REG_ADDR, consume(nft));
    nftnl_expr_set_u32(expr, NFTNL_EXPR_TPROXY_REG_PORT, port_register);
}

static void change_set(struct nft *nft, enum nft_dynset_ops op, const char *set,
                       uint64_t timeout_ms)
{
    struct nftnl_expr *expr = add(nft, "dynset");
    nftnl_expr_set_u32(expr, NFTNL_EXPR_DYNSET_SREG_KEY, consume(nft));
    nftnl_expr_set_u32(expr, NFTNL_EXPR_DYNSET_OP, op);
    nftnl_expr_set_u64(expr, NFTNL_EXPR_DYNSET_TIMEOUT, timeout_ms);
    nftnl_expr_set_str(expr, NFTNL_EXPR_DYNSET_SET_NAME, set);
}

void nft_update_set(struct nft *nft, const char *set, uint64_t timeout_ms)
{
    change_set(nft, NFT_DYNSET_OP_UPDATE, set, timeout_ms);
}

void nft_add_to_set(struct nft *nft, const char *set, uint64_t timeout_ms)
{
    change_set(nft, NFT_DYNSET_OP_ADD, set, timeout_ms);
}

void nft_dup(struct nft *nft, int ifindex)
{
    uint32_t device_register = ifindex != 0 ? load_ifindex(nft, ifindex) : 0;
    struct nftnl_expr *expr = add(nft, "dup");
    nftnl_expr_set_u32(expr, NFTNL_EXPR_DUP_SREG_ADDR, consume(nft));
    if (ifindex != 0) {
        nftnl_expr_set_u32(expr, NFTNL_EXPR_DUP_SREG_DEV, device_register);
    }
}

void nft_verdict_map(struct nft *nft, const char *map)
{
    struct nftnl_expr *expr = add_lookup(nft, map);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_LOOKUP_DREG, NFT_REG_VERDICT);
}

void nft_verdict(struct nft *nft, int verdict, const char *chain)
{
    struct nftnl_expr *expr = add(nft, "immediate");
    nftnl_expr_set_u32(expr, NFTNL_EXPR_IMM_DREG, NFT_REG_VERDICT);
    nftnl_expr_set_u32(expr, NFTNL_EXPR_IMM_VERDICT, (uint32_t)verdict);
    if (chain != NULL) {
        nftnl_expr_set_str(expr, NFTNL_EXPR_IMM_CHAIN, chain);
    }
}
