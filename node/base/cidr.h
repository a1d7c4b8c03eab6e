/*
 * IP networks: parse, compare, and sets of them for access lists.
 *
 * An IPv4-mapped IPv6 address is the IPv4 address that it maps, in networks as in what is looked up
 * ("::ffff:10.0.0.0/104" is 10.0.0.0/8), so that a dual-stack listener changes no decision; "::/0"
 * is every IPv6 address and no IPv4 one. Any thread, except where lists are named.
 */
#ifndef SKEIN_NODE_BASE_CIDR_H
#define SKEIN_NODE_BASE_CIDR_H

#include "node/base/addr.h"

/* An IP network. bits counts from the left; addresses are in network order. */
struct cidr {
    uint8_t addr[16];
    uint8_t len;  /* 4 or 16; 0: no address at all */
    uint8_t bits; /* 0..32 or 0..128 */
};

/* "10.0.0.0/8", "2001:db8::/32", or one address. Bits to the right of the prefix must be zero.
 * RC_INVALID with a text. */
MUST_CHECK int cidr_parse(const char *text, struct cidr *ret_cidr, struct err_info *err);

/* The same, but clears the bits to the right of the prefix. */
MUST_CHECK int cidr_parse_masked(const char *text, struct cidr *ret_cidr, struct err_info *err);

/* Leaves out the prefix length of a single address. Returns out. */
const char *cidr_format(const struct cidr *cidr, char out[ADDR_TEXT_MAX]);

/* For qsort: IPv4 first, then by address, then wider networks first. */
int cidr_compare(const void *left, const void *right);

/* addr of 4 or 16 bytes. */
bool cidr_has(const struct cidr *cidr, const uint8_t *addr, size_t len);

/* The network of this one address; len 0 when it is no IP address. */
struct cidr cidr_of_addr(const struct addr *addr);

/* The same cut to a prefix: v4_bits of an IPv4 address, v6_bits of an IPv6 one. */
struct cidr cidr_around(const struct addr *addr, uint8_t v4_bits, uint8_t v6_bits);

/* The plain IPv4 form of an IPv4-mapped address; any other as it is. The port stays. */
struct addr addr_unmapped(const struct addr *addr);

/* An IP address of len bytes without port or brackets; the port is 0. RC_INVALID. */
MUST_CHECK int addr_parse_ip(const char *text, size_t len, struct addr *ret_addr);

/* Any number of networks, looked up in logarithmic time. Immutable. It may include named lists,
 * which it shares with other sets. */
struct cidr_set;

enum { CIDR_SET_LISTS_MAX = 8, CIDR_LIST_ID_SIZE = 320 };

/*
 * Compiles addresses, CIDRs and references to lists. `owner` is the id of the object that has the
 * texts, or NULL. An empty array is a set that has nothing. Fails with RC_INVALID or, if a list is
 * not published, RC_NOT_FOUND. Whether the owner may use a list is not checked.
 */
MUST_CHECK int cidr_set_compile(const char *const *texts, size_t count, const char *owner,
                                struct cidr_set **ret_set, struct err_info *err);
/* The same without an owner. */
MUST_CHECK int cidr_set_new(const char *const *texts, size_t count, struct cidr_set **ret_set,
                            struct err_info *err);
/* Takes linear time if the networks are in the order of cidr_compare. */
struct cidr_set *cidr_set_from(const struct cidr *networks, size_t count);
void cidr_set_free(struct cidr_set *set); /* drops a reference; NULL is accepted */

/* False for NULL and for what is no IP address. */
bool cidr_set_has(const struct cidr_set *set, const struct addr *addr);

/* Returns the prefix length of the narrowest network that contains the address, or -1. */
int cidr_set_longest(const struct cidr_set *set, const struct addr *addr);

/* Equal for lists of the same networks, whatever their order, spelling and repetitions. The value
 * depends on the machine's byte order, and does not cover named lists. */
uint64_t cidr_set_digest(const struct cidr_set *set);

/* The networks of a set and of its lists, by index. */
size_t cidr_set_count(const struct cidr_set *set);
struct cidr cidr_set_at(const struct cidr_set *set, size_t index);

enum { CIDR_QUERY_SETS = 3 };

/* Describes the addresses that are in every set of `in` and in none of `out`. NULL is skipped. */
struct cidr_query {
    const struct cidr_set *in[CIDR_QUERY_SETS];
    const struct cidr_set *out[CIDR_QUERY_SETS];
};

/* Whether such an address exists. Also returns true if the search passes more than steps_max
 * networks. */
bool cidr_query_has_match(const struct cidr_query *query, size_t steps_max);

/* ---- named lists: one table for the process, which only the control thread uses ---- */

#define CIDR_LIST_PREFIX "list:"

bool cidr_is_list(const char *text);

/* Writes the "NAMESPACE/NAME" that `list:NAME` or `list:NAMESPACE/NAME` means to this owner.
 * Returns ret_id. */
const char *cidr_list_id(const char *text, const char *owner, char ret_id[CIDR_LIST_ID_SIZE]);

/* Takes over a result of cidr_set_from, or withdraws the list with NULL. Sets that were compiled
 * earlier keep the previous networks. */
void cidr_list_publish(const char *id, struct cidr_set *set);
const struct cidr_set *cidr_list_find(const char *id); /* NULL: not published */

#endif
