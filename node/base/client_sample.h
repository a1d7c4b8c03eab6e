/*
 * Tells whether several distinct clients have met a fault, or only one or two. A client is an IPv4
 * address or an IPv6 /48, and its hash is the same on every node. Pure.
 */
#ifndef SKEIN_NODE_BASE_CLIENT_SAMPLE_H
#define SKEIN_NODE_BASE_CLIENT_SAMPLE_H

#include "node/base/addr.h"

enum { CLIENTS_NEEDED = 5 };

/* The first few clients. It starts zeroed. */
struct client_sample {
    uint32_t hashes[CLIENTS_NEEDED];
    uint32_t count;
};

uint32_t client_hash(const struct addr *client);
void client_sample_add(struct client_sample *sample, uint32_t hash);

/* The latest few clients, with their times. It starts zeroed. */
struct recent_clients {
    uint32_t hashes[CLIENTS_NEEDED];
    uint64_t times[CLIENTS_NEEDED]; /* 0: unused */
};

/* `time` is above 0, in any unit. */
void recent_clients_add(struct recent_clients *recent, const struct client_sample *sample,
                        uint64_t time);
/* Those that were added later than `age` before `now`. */
struct client_sample recent_clients_within(const struct recent_clients *recent, uint64_t now,
                                           uint64_t age);

#endif
