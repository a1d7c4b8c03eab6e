/*
 * Asks the kernel about the connections of an address, in any process of this machine.
 *
 * The kernel may walk all of its sockets for that. Thread: any but the heartbeat thread.
 */
#ifndef SKEIN_NODE_VIP_STEERING_ADDRESS_USE_H
#define SKEIN_NODE_VIP_STEERING_ADDRESS_USE_H

#include "node/vip/steering/symptom.h"

enum { ADDRESS_USE_SOCKETS_MAX = 1 << 16 };

/*
 * Finds the buckets that have TCP connections here, except those of local clients.
 * All are marked after RC_IO, and with ADDRESS_USE_SOCKETS_MAX connections or more.
 */
int address_use_buckets(const struct addr *address, const struct steer_spread *spread,
                        bool ret_used[STEER_BUCKETS + 1]);

/* Marks the buckets that have UDP flows. This and the next function need CAP_NET_ADMIN. */
int address_use_flows(const struct addr *address, bool used[STEER_BUCKETS + 1]);

/*
 * Adds the sampled handshakes whose result has become known within the last elapsed_ms. One has
 * failed if it took so long that a packet had to be sent again.
 */
int address_use_handshakes(const struct addr *address, const struct steer_spread *spread,
                           uint64_t elapsed_ms, struct symptom_sample *sample);

/* Adds those of up to sockets_max connections that are sending. One fails if it is retransmitting.
 */
int address_use_transfers(const struct addr *address, const struct steer_spread *spread,
                          size_t sockets_max, struct symptom_sample *sample);

#endif
