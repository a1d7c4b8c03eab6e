/*
 * Token buckets in a table of a fixed size; see dns_throttle.h. Networks with the same hash share
 * a bucket, so forged sources can neither fill the table nor evict a victim's entry.
 */
#include "node/control/dns/dns_throttle.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/rng.h"

enum { BUCKETS = 4096, BURST_MS = 2000, MS_PER_S = 1000 };

/* The amounts are what was spent, in thousandths. */
struct dns_allowance {
    uint64_t updated_ms;
    uint64_t queries;
    uint64_t growth;
};

struct dns_throttle {
    uint64_t key[2];
    uint64_t queries_per_s;
    struct dns_allowance node;
    struct dns_allowance networks[BUCKETS];
};

struct dns_throttle *dns_throttle_new(uint64_t queries_per_s)
{
    struct dns_throttle *throttle = mem_new(sizeof(*throttle));
    throttle->queries_per_s = queries_per_s;
    rng_secret(throttle->key, sizeof(throttle->key));
    return throttle;
}

void dns_throttle_free(struct dns_throttle *throttle)
{
    mem_free(throttle);
}

struct cidr dns_client_network(const struct addr *client)
{
    return cidr_around(client, 24, 56);
}

static void refill(struct dns_allowance *allowance, uint64_t queries_per_s, uint64_t growth_per_s,
                   uint64_t now_ms)
{
    uint64_t passed_ms = MIN(now_ms - allowance->updated_ms, (uint64_t)BURST_MS);
    allowance->updated_ms = now_ms;
    allowance->queries -= MIN(allowance->queries, passed_ms * queries_per_s);
    allowance->growth -= MIN(allowance->growth, passed_ms * growth_per_s);
}

/* These services reply to any datagram, so a forged query would start an endless exchange. */
static bool is_echo_port(uint16_t port)
{
    return port == 7 || port == 13 || port == 17 || port == 19 || port == 37 || port == 464;
}

struct dns_allowance *dns_throttle_admit(struct dns_throttle *throttle, const struct addr *client,
                                         uint64_t now_ms)
{
    const struct cidr network = dns_client_network(client);
    uint64_t hash = hash_sip64(throttle->key[0], throttle->key[1], network.addr, network.len);
    struct dns_allowance *allowance = &throttle->networks[hash % BUCKETS];
    refill(allowance, throttle->queries_per_s, DNS_NETWORK_GROWTH, now_ms);
    refill(&throttle->node, 0, DNS_NODE_GROWTH, now_ms);
    if (is_echo_port(addr_port(client)) ||
        allowance->queries + MS_PER_S > throttle->queries_per_s * BURST_MS) {
        return NULL;
    }
    allowance->queries += MS_PER_S;
    return allowance;
}

size_t dns_throttle_growth(const struct dns_throttle *throttle,
                           const struct dns_allowance *allowance)
{
    uint64_t network = (uint64_t)DNS_NETWORK_GROWTH * BURST_MS - allowance->growth;
    uint64_t node = (uint64_t)DNS_NODE_GROWTH * BURST_MS - throttle->node.growth;
    return (size_t)(MIN(network, node) / MS_PER_S);
}

void dns_throttle_charge(struct dns_throttle *throttle, struct dns_allowance *allowance,
                         size_t growth)
{
    uint64_t amount = MIN(growth, dns_throttle_growth(throttle, allowance)) * (uint64_t)MS_PER_S;
    allowance->growth += amount;
    throttle->node.growth += amount;
}
