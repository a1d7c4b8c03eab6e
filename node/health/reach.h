/*
 * Detects the fault (fitness.h) that a node cannot connect to endpoints that its peers can reach.
 *
 * The node and some peers connect to the same sample of addresses. A peer is a witness in a Shard
 * if it reaches every address of that Shard that the node reaches. The node is worse off if each of
 * its Shards has a witness, and if it has lost at least three quarters of the namespaces. It has
 * lost a namespace if witnesses reach more addresses that it misses than it reaches itself.
 * Addresses that no node reaches do not count.
 *
 *   state      event                                                     next state
 *   IDLE       reach_begin                                               SURVEY
 *   SURVEY     the node is worse off                                     CANDIDATE
 *   SURVEY     it reaches enough addresses, or REACH_SURVEY_MS passes    IDLE
 *   CANDIDATE  worse off than peers that vouch, for REACH_CONFIRM_MS     DRAINED
 *   CANDIDATE  no longer worse off                                       SURVEY
 *   DRAINED    a Shard has no witness left that serves and vouches       IDLE
 *   DRAINED    no longer worse off, for the return delay                 IDLE
 *
 * A candidate or drained node does not vouch, and uses only responses to requests that it sent as a
 * candidate. A witness can therefore become a candidate only after the node that relies on it did.
 * So nodes never rely on each other in a cycle, however messages are delayed.
 *
 * Pure: time is passed in. Sets of addresses and of Shards are bit masks. Thread: the owner's.
 */
#ifndef SKEIN_NODE_HEALTH_REACH_H
#define SKEIN_NODE_HEALTH_REACH_H

#include "node/base/defs.h"

enum {
    REACH_ADDRESSES_MAX = 64,
    REACH_NAMESPACES_MAX = 16,
    REACH_PEERS_PER_SHARD = 8,
    REACH_PEERS_MAX = 64,
    REACH_SURVEY_MS = 6000,
    REACH_CONFIRM_MS = 2000,  /* longer than two nodes' results can differ after endpoints die */
    REACH_RESPONSE_MS = 3000, /* how long a peer's results count */
    REACH_RETURN_MS = 5000,   /* doubles for each drain within REACH_STABLE_MS of a return */
    REACH_RETURN_MS_MAX = 60000,
    REACH_STABLE_MS = 300000,
};

/* Without Shards, everything is in Shard 0. */
struct reach_sample {
    size_t count;
    uint8_t namespaces[REACH_ADDRESSES_MAX]; /* of each address; below REACH_NAMESPACES_MAX */
    uint64_t shards[REACH_ADDRESSES_MAX];    /* of each address */
    uint64_t own_shards;                     /* those that have routes and select this node */
    bool is_partial;                         /* some namespace has no address in the sample */
};

/* A peer that is in service. */
struct reach_member {
    uint64_t id;
    uint64_t shards; /* those in which it can own hosts */
};

struct reach_peer {
    struct reach_member member;
    uint64_t reached;
    uint64_t responded_ms;
    bool vouches;
    bool is_witness; /* when this node was last found to be worse off */
};

enum reach_state { REACH_IDLE = 0, REACH_SURVEY, REACH_CANDIDATE, REACH_DRAINED };

/* All zero is idle. */
struct reach {
    enum reach_state state;
    struct reach_sample sample;
    struct reach_peer peers[REACH_PEERS_MAX];
    size_t peer_count;
    uint64_t round;   /* a response counts only in the round of its request */
    bool needs_peers; /* this node's own results are bad enough to ask them */
    size_t missing;   /* addresses that witnesses reach and this node does not */
    uint64_t began_ms;
    uint64_t confirming_ms; /* since when a candidate's witnesses vouch; 0: they do not */
    uint64_t worse_ms;      /* when a drained node was last worse off */
    uint64_t returned_ms;   /* the last return that was not forced by the loss of witnesses */
    uint64_t return_delay_ms;
};

/* Starts a survey if idle. Otherwise replaces the sample and discards the peers' results. */
void reach_begin(struct reach *reach, const struct reach_sample *sample, uint64_t now_ms);

/* Drops peers that are not listed, and fills free places from the start of the list. */
void reach_set_members(struct reach *reach, const struct reach_member *members, size_t count);

struct reach_response {
    uint64_t member;
    uint64_t round; /* reach.round when the request was sent */
    uint64_t reached;
    bool vouches;
};
void reach_hear(struct reach *reach, const struct reach_response *response, uint64_t now_ms);

/* Advances the state. An address without a result yet is in neither set. */
void reach_step(struct reach *reach, uint64_t reached, uint64_t failed, uint64_t now_ms);

static inline bool reach_vouches(const struct reach *reach)
{
    return reach->state == REACH_IDLE || reach->state == REACH_SURVEY;
}

#endif
