/*
 * Builds transactions for one table of nf_tables, and reads its sets.
 *
 * A rule is nft_rule() followed by its expressions. Consecutive loads are concatenated, and the
 * next expression that needs a value consumes them. Thread: any, one for each struct nft.
 */
#ifndef SKEIN_NODE_VIP_STEERING_NFT_H
#define SKEIN_NODE_VIP_STEERING_NFT_H

#include "node/base/addr.h"
#include "node/base/buf.h"
#include "node/vip/steering/ip_header.h"

#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>

/* How nft(8) prints a key. The parts of a concatenation take NFT_KEY_BITS each. */
enum { NFT_KEY_IPV4 = 7, NFT_KEY_IPV6 = 8, NFT_KEY_PORT = 13, NFT_KEY_NUMBER = 19 };
enum { NFT_KEY_BITS = 6 };

enum { NFT_MAP_MAX = 256, NFT_INTERFACES_MAX = 4, NFT_INTERFACE_NAME_MAX = 16 };

struct nft_verdict {
    int code;
    char chain[24]; /* empty except for NFT_GOTO and NFT_JUMP */
};

struct nft {
    uint8_t family;
    const struct ip_header *ip;
    uint32_t address_key; /* NFT_KEY_IPV4 or NFT_KEY_IPV6 */
    char table[sizeof("skein_") + ADDR_TEXT_MAX];
    struct buf messages;
    struct nftnl_rule *rule; /* unfinished, or NULL */
    uint32_t loaded_words;
    char interfaces[NFT_INTERFACES_MAX][NFT_INTERFACE_NAME_MAX];
    size_t interface_count;
};

/* Begins a transaction for the table of a virtual address, and creates the table if necessary. */
void nft_begin(struct nft *ret_nft, const struct addr *address);
/* Applies all of it or nothing, and frees it. fd is the netlink socket that owns the table. */
int nft_commit(struct nft *nft, int fd, struct err_info *err);

/* Looks up the name through the socket, and does nothing if the interface does not exist. */
void nft_use_interface(struct nft *nft, int fd, int ifindex);

void nft_delete_table(struct nft *nft);
void nft_delete_rules(struct nft *nft);

/* ---- chains and sets, which may exist already ---- */

void nft_chain(struct nft *nft, const char *name);
void nft_base_chain(struct nft *nft, const char *name, uint32_t hook, int32_t priority);

/* A set that rules fill. It keeps its elements until they expire. */
void nft_dynamic_set(struct nft *nft, const char *name, uint32_t type, size_t key_len,
                     uint32_t size_max);
void nft_flush_set(struct nft *nft, const char *name);
/* Replaces the contents of a map from the numbers below `count` to verdicts. */
void nft_fill_map(struct nft *nft, const char *name, const struct nft_verdict *verdicts,
                  uint32_t count);

/* A counter that keeps its value when the rules are replaced. */
void nft_counter(struct nft *nft, const char *name);

/* ---- reading, which returns RC_NOT_FOUND for a missing object, or RC_IO ---- */

struct nft_element {
    const uint32_t *key; /* each part of a concatenation begins a word */
    size_t words;
    uint64_t left_ms; /* until it expires */
};

int nft_each_element(int fd, const struct addr *address, const char *set,
                     void (*visit)(void *arg, const struct nft_element *element), void *arg);

struct nft_count {
    uint64_t packets;
    uint64_t bytes;
};

/* The sum of the table's counters. */
int nft_read_counters(int fd, const struct addr *address, struct nft_count *ret_count);

/* The calling thread's socket for reading tables that it does not own. */
int nft_reader(void);

/* ---- rules ---- */

void nft_rule(struct nft *nft, const char *chain);

void nft_load_protocol(struct nft *nft);
void nft_load_network(struct nft *nft, size_t offset, size_t len);
void nft_load_transport(struct nft *nft, size_t offset, size_t len);
void nft_load_source(struct nft *nft);
void nft_load_destination(struct nft *nft);
void nft_load_ip(struct nft *nft, const struct addr *address);
/* One byte. The rule ends if the packet has no socket for which the key is defined. */
void nft_load_socket(struct nft *nft, enum nft_socket_keys key);
/* Replaces the loaded value with its hash, plus the offset. */
void nft_hash(struct nft *nft, uint32_t seed, uint32_t modulus, uint32_t offset);

/* Compares with a number of len bytes in network order. */
void nft_compare(struct nft *nft, enum nft_cmp_ops op, uint32_t number, size_t len);
void nft_match_ip(struct nft *nft, const struct addr *address);
void nft_match_set(struct nft *nft, const char *set);

/* These load their own values. */
void nft_match_protocol(struct nft *nft, uint8_t protocol);
void nft_match_other_interface(struct nft *nft); /* than those of nft_use_interface */
void nft_match_hop_limit(struct nft *nft, enum nft_range_ops op, uint8_t min, uint8_t max);
void nft_match_syn(struct nft *nft);
/* NFT_CMP_EQ matches TCP with none of the flags, and NFT_CMP_NEQ with any. */
void nft_match_tcp_flags(struct nft *nft, enum nft_cmp_ops op, uint8_t flags);
void nft_limit_rate(struct nft *nft, uint32_t per_second);
void nft_count(struct nft *nft, const char *counter);
void nft_untrack(struct nft *nft);
void nft_set_hop_limit(struct nft *nft, uint8_t limit);
void nft_tproxy(struct nft *nft, const struct addr *listener);

void nft_update_set(struct nft *nft, const char *set, uint64_t timeout_ms);
/* Leaves the timeout of an existing element alone. */
void nft_add_to_set(struct nft *nft, const char *set, uint64_t timeout_ms);
/* Sends a copy to the loaded address, with one hop less. With ifindex 0, the routes decide. */
void nft_dup(struct nft *nft, int ifindex);
/* The loaded number selects the verdict. */
void nft_verdict_map(struct nft *nft, const char *map);
/* chain is NULL except for NFT_GOTO and NFT_JUMP. */
void nft_verdict(struct nft *nft, int verdict, const char *chain);

#endif
