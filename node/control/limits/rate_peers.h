/*
 * Decides to which members a node sends the reports and snapshots of cluster-wide rate limits.
 *
 * The highest bits of a member's id are its group. A cluster of up to RATE_DIRECT_MAX nodes is one
 * group. A node sends its report to the members of its own group, and to one relay in each other
 * group, which passes it on within that group. The report names the number of bits, so it reaches
 * no member twice even if the nodes disagree about the membership. Each sender selects its own
 * relays, and replaces one that is silent or fails without waiting for it to be declared dead.
 *
 * Thread: control.
 */
#ifndef SKEIN_NODE_CONTROL_LIMITS_RATE_PEERS_H
#define SKEIN_NODE_CONTROL_LIMITS_RATE_PEERS_H

#include "gossip/net/gossip_net.h"

enum { RATE_DIRECT_MAX = 32, RATE_GROUP_BITS_MAX = 5 };

/* Starts zeroed. */
struct rate_peers {
    struct rate_peer *list; /* the other members that are alive or suspect, ordered by id */
    size_t count;
    uint64_t self;
    unsigned group_bits;
};

struct rate_targets {
    size_t count;
    uint64_t ids[GOSSIP_MEMBERS_MAX]; /* ascending */
};

/* Follows the membership; call once per period. Without buckets, no snapshot becomes due. */
void rate_peers_update(struct rate_peers *peers, struct gossip_net *net, bool has_buckets,
                       uint64_t now_ms);
void rate_peers_deinit(struct rate_peers *peers);

void rate_peers_own_group(const struct rate_peers *peers, unsigned bits, struct rate_targets *ret);

/* `ret_direct` gets the members of the groups in which no version can relay. */
void rate_peers_other_groups(struct rate_peers *peers, uint64_t now_ms,
                             struct rate_targets *ret_relays, struct rate_targets *ret_direct);

/* A message to the member has failed. It is due a snapshot, as is its group if it was a relay. */
void rate_peers_missed(struct rate_peers *peers, uint64_t member, uint64_t now_ms);

/* Returns the member that has waited longest for a snapshot, which is then no longer due, or 0. */
uint64_t rate_peers_take_snapshot(struct rate_peers *peers, uint64_t now_ms);

#endif
