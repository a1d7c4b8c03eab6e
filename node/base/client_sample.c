/*
 * Samples of clients; see the header.
 */
#include "node/base/client_sample.h"

#include "node/base/hash.h"

#include <netinet/in.h>

enum { IPV6_CLIENT_BYTES = 6 };

uint32_t client_hash(const struct addr *client)
{
    const struct in6_addr *ipv6 = &client->in6.sin6_addr;
    size_t ipv4_len = sizeof(client->in4.sin_addr);
    if (client->sa.sa_family != AF_INET6) {
        return (uint32_t)hash_sip64(0, 0, &client->in4.sin_addr, ipv4_len);
    }
    if (IN6_IS_ADDR_V4MAPPED(ipv6)) {
        return (uint32_t)hash_sip64(0, 0, ipv6->s6_addr + sizeof(*ipv6) - ipv4_len, ipv4_len);
    }
    return (uint32_t)hash_sip64(0, 0, ipv6->s6_addr, IPV6_CLIENT_BYTES);
}

void client_sample_add(struct client_sample *sample, uint32_t hash)
{
    for (size_t i = 0; i < sample->count; i++) {
        if (sample->hashes[i] == hash) {
            return;
        }
    }
    if (sample->count < CLIENTS_NEEDED) {
        sample->hashes[sample->count++] = hash;
    }
}

void recent_clients_add(struct recent_clients *recent, const struct client_sample *sample,
                        uint64_t time)
{
    for (size_t i = 0; i < sample->count; i++) {
        size_t place = 0; /* the client's own, or else the oldest */
        for (size_t at = 0; at < CLIENTS_NEEDED; at++) {
            if (recent->hashes[at] == sample->hashes[i]) {
                place = at;
                break;
            }
            if (recent->times[at] < recent->times[place]) {
                place = at;
            }
        }
        recent->hashes[place] = sample->hashes[i];
        recent->times[place] = time;
    }
}

struct client_sample recent_clients_within(const struct recent_clients *recent, uint64_t now,
                                           uint64_t age)
{
    struct client_sample sample = {0};
    for (size_t i = 0; i < CLIENTS_NEEDED; i++) {
        if (recent->times[i] != 0 && recent->times[i] + age > now) {
            client_sample_add(&sample, recent->hashes[i]);
        }
    }
    return sample;
}
