/*
 * Limits what UDP queries gain an attacker, who can forge their source. Each client network has a
 * budget of queries, and one for the bytes by which responses exceed their queries. The node has a
 * budget of such bytes too. Thread: one at a time.
 */
#ifndef SKEIN_NODE_CONTROL_DNS_DNS_THROTTLE_H
#define SKEIN_NODE_CONTROL_DNS_DNS_THROTTLE_H

#include "node/base/cidr.h"

/* The budgets are per second, and each can be saved for two seconds. */
enum {
    DNS_NETWORK_QUERIES = 2000,
    DNS_NETWORK_TCP_QUERIES = 400, /* lower, because one turn of the loop reads many of them */
    DNS_NETWORK_GROWTH = 4096,
    DNS_NODE_GROWTH = 256 * 1024,
};

struct dns_throttle;
struct dns_allowance;

struct dns_throttle *dns_throttle_new(uint64_t queries_per_s);
void dns_throttle_free(struct dns_throttle *throttle);

/* The /24 or /56 of a client. */
struct cidr dns_client_network(const struct addr *client);

/* Counts a query. Returns NULL if it must be dropped. */
struct dns_allowance *dns_throttle_admit(struct dns_throttle *throttle, const struct addr *client,
                                         uint64_t now_ms);

/* By how many bytes the response may exceed the query. */
size_t dns_throttle_growth(const struct dns_throttle *throttle,
                           const struct dns_allowance *allowance);
void dns_throttle_charge(struct dns_throttle *throttle, struct dns_allowance *allowance,
                         size_t growth);

#endif
