/*
 * Tracks the members for cluster-wide rate limits: their groups, relays and due snapshots.
 */
#include "node/control/limits/rate_peers.h"

#include "gossip/net/rpc.h"
#include "node/base/capability.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/control/cluster/membership.h"

#include <stdlib.h>

enum {
    SNAPSHOT_RETRY_MS = 500,
    SNAPSHOT_SENDERS = 16, /* for a member that joins or returns */
    SETTLED_MS = 30000,    /* a member that has been up for this long has had its snapshots */
    AVOID_MS = 10000,      /* how long a member is the last choice as a relay after a failure */
};

struct rate_peer {
    uint64_t id; /* first, for member_ids_compare */
    uint64_t incarnation;
    uint64_t since_ms;        /* when it joined, restarted or returned */
    uint64_t snapshot_due_ms; /* 0: it has missed nothing */
    uint64_t avoid_until_ms;
    bool is_new;   /* in the latest update */
    bool is_alive; /* not suspect */
    bool is_ready;
    bool is_current; /* its version relays reports and has snapshots */
    bool has_relayed;
    bool is_silent; /* as a relay; its responses may only be late */
};

static size_t group_of(uint64_t id, unsigned bits)
{
    return bits == 0 ? 0 : (size_t)(id >> (64 - bits));
}

/* There are about as many groups as a group has members. */
static unsigned group_bits_for(size_t nodes)
{
    unsigned bits = 0;
    while (nodes > RATE_DIRECT_MAX && bits < RATE_GROUP_BITS_MAX && (2U << (2 * bits)) <= nodes) {
        bits++;
    }
    return bits;
}

/* The rendezvous weight with which `chooser` prefers `candidate`. */
static uint64_t weight(uint64_t chooser, uint64_t candidate)
{
    return hash_mix64(hash_mix64(chooser) ^ candidate);
}

static struct rate_peer *find_peer(const struct rate_peers *peers, uint64_t id)
{
    return peers->count == 0
               ? NULL
               : bsearch(&id, peers->list, peers->count, sizeof(*peers->list), member_ids_compare);
}

/* ---- snapshots ---- */

static void schedule_snapshot(struct rate_peer *peer, uint64_t due_ms)
{
    if (peer->snapshot_due_ms == 0) {
        peer->snapshot_due_ms = due_ms;
    }
}

/* A relay may also lose reports that it has acknowledged. */
static void schedule_group(struct rate_peers *peers, uint64_t relay, uint64_t now_ms)
{
    for (size_t i = 0; i < peers->count; i++) {
        if (group_of(peers->list[i].id ^ relay, peers->group_bits) == 0) {
            schedule_snapshot(&peers->list[i], now_ms + SNAPSHOT_RETRY_MS);
        }
    }
}

void rate_peers_missed(struct rate_peers *peers, uint64_t member, uint64_t now_ms)
{
    struct rate_peer *peer = find_peer(peers, member);
    if (peer == NULL) {
        return;
    }
    schedule_snapshot(peer, now_ms + SNAPSHOT_RETRY_MS);
    peer->avoid_until_ms = now_ms + AVOID_MS;
    if (peer->has_relayed) {
        peer->has_relayed = false;
        schedule_group(peers, member, now_ms);
    }
}

/* Members that have been up together have the same levels, so a few of them send for all. After a
 * partition, each side therefore selects its own senders. */
static bool is_sender_for(const struct rate_peers *peers, uint64_t receiver, uint64_t now_ms)
{
    uint64_t own = weight(receiver, peers->self);
    size_t preferred = 0;
    for (size_t i = 0; i < peers->count && preferred < SNAPSHOT_SENDERS; i++) {
        const struct rate_peer *peer = &peers->list[i];
        preferred += peer->is_current && peer->is_alive && now_ms - peer->since_ms >= SETTLED_MS &&
                     weight(receiver, peer->id) > own;
    }
    return preferred < SNAPSHOT_SENDERS;
}

uint64_t rate_peers_take_snapshot(struct rate_peers *peers, uint64_t now_ms)
{
    struct rate_peer *next = NULL;
    for (size_t i = 0; i < peers->count; i++) {
        struct rate_peer *peer = &peers->list[i];
        if (peer->snapshot_due_ms != 0 && peer->snapshot_due_ms <= now_ms && peer->is_alive &&
            peer->is_current && (next == NULL || peer->snapshot_due_ms < next->snapshot_due_ms)) {
            next = peer;
        }
    }
    if (next == NULL) {
        return 0;
    }
    next->snapshot_due_ms = 0;
    return next->id;
}

/* ---- membership ---- */

/* A restart shows as a new incarnation. Peers that are carried over lose their id in `old`. */
static void read_members(struct rate_peers *peers, const struct rate_peers *old,
                         const struct gossip *core, uint64_t now_ms)
{
    size_t members = gossip_member_count(core);
    *peers = (struct rate_peers){.list = mem_array(members, sizeof(*peers->list)),
                                 .self = gossip_member_at(core, 0)->id};
    for (size_t i = 1, at = 0; i < members; i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (member->state > MEMBER_SUSPECT) {
            continue;
        }
        while (at < old->count && old->list[at].id < member->id) {
            at++;
        }
        struct rate_peer *peer = &peers->list[peers->count++];
        if (at < old->count && old->list[at].id == member->id &&
            old->list[at].incarnation == member->incarnation) {
            *peer = old->list[at];
            peer->is_new = false;
            old->list[at].id = 0;
        } else {
            *peer = (struct rate_peer){.id = member->id,
                                       .incarnation = member->incarnation,
                                       .since_ms = now_ms,
                                       .is_new = true};
        }
        peer->is_alive = member->state == MEMBER_ALIVE;
        peer->is_ready = member->ready;
        peer->is_current =
            peer->is_current || (version_supports(member->version, CAPABILITY_RATE_RELAYS));
    }
    peers->group_bits = group_bits_for(peers->count + 1);
}

void rate_peers_update(struct rate_peers *peers, struct gossip_net *net, bool has_buckets,
                       uint64_t now_ms)
{
    struct rate_peers old = *peers;
    read_members(peers, &old, gossip_net_core(net), now_ms);
    for (size_t i = 0; i < old.count; i++) {
        if (old.list[i].id != 0 && old.list[i].has_relayed) {
            schedule_group(peers, old.list[i].id, now_ms);
        }
    }
    rate_peers_deinit(&old);
    for (size_t i = 0; has_buckets && i < peers->count; i++) {
        struct rate_peer *peer = &peers->list[i];
        if (peer->is_new && is_sender_for(peers, peer->id, now_ms)) {
            peer->snapshot_due_ms = now_ms;
        }
        peer->is_silent = peer->has_relayed && rpc_is_silent(net, peer->id);
    }
}

void rate_peers_deinit(struct rate_peers *peers)
{
    MEM_FREE(peers->list);
    peers->count = 0;
}

/* ---- targets of reports ---- */

void rate_peers_own_group(const struct rate_peers *peers, unsigned bits, struct rate_targets *ret)
{
    ret->count = 0;
    for (size_t i = 0; i < peers->count; i++) {
        if (group_of(peers->list[i].id ^ peers->self, bits) == 0) {
            ret->ids[ret->count++] = peers->list[i].id;
        }
    }
}

/* A node that is not ready may be busy loading the configuration. */
static uint64_t relay_rank(uint64_t self, const struct rate_peer *peer, uint64_t now_ms)
{
    uint64_t responds = !peer->is_silent && now_ms >= peer->avoid_until_ms;
    uint64_t serves = peer->is_alive && peer->is_ready;
    return responds << 63 | serves << 62 | weight(self, peer->id) >> 2;
}

void rate_peers_other_groups(struct rate_peers *peers, uint64_t now_ms,
                             struct rate_targets *ret_relays, struct rate_targets *ret_direct)
{
    const struct rate_peer *relays[1 << RATE_GROUP_BITS_MAX] = {0};
    uint64_t ranks[1 << RATE_GROUP_BITS_MAX] = {0};
    for (size_t i = 0; i < peers->count; i++) {
        const struct rate_peer *peer = &peers->list[i];
        size_t group = group_of(peer->id, peers->group_bits);
        uint64_t rank = relay_rank(peers->self, peer, now_ms);
        if (peer->is_current && rank >= ranks[group]) {
            relays[group] = peer;
            ranks[group] = rank;
        }
    }
    ret_relays->count = ret_direct->count = 0;
    for (size_t i = 0; i < peers->count; i++) {
        struct rate_peer *peer = &peers->list[i];
        size_t group = group_of(peer->id, peers->group_bits);
        if (group == group_of(peers->self, peers->group_bits)) {
            continue;
        }
        if (relays[group] == NULL) {
            ret_direct->ids[ret_direct->count++] = peer->id;
        } else if (relays[group] == peer) {
            ret_relays->ids[ret_relays->count++] = peer->id;
            peer->has_relayed = true;
        }
    }
}
