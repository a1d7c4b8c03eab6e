/*
 * Nodes that run the real calls (rpc.c, links.c), rate sharing and buckets in virtual time.
 *
 * The network and the membership are models. A connection delivers in order, and a lost packet
 * delays it by a retransmission. Each node declares an unreachable member dead after 3 to 6 s and
 * sees it again within 2 s, so the nodes disagree for a while.
 */
#ifndef SKEIN_TESTS_SIM_TIER_MODEL_H
#define SKEIN_TESTS_SIM_TIER_MODEL_H

#include "tests/sim/tier/seams.h"

#include "gossip/net/net_impl.h"
#include "node/control/limits/rate_sync.h"
#include "node/proxy/limits/cluster_rates.h"
#include "tests/support/chance.h"

struct model_node {
    struct gossip_net net;
    struct rate_sync sync;
    struct cluster_rates *rates;
    struct gossip_member *view; /* indexed like the nodes */
    uint64_t incarnation;
    size_t side;     /* nodes on different sides cannot reach each other */
    bool is_running; /* otherwise its machine refuses connections */
    bool is_stalled;
    uint64_t sent_bytes; /* with the headers of TLS, TCP and IP */
    uint64_t sent_messages;
};

struct tier_model {
    struct model_node *nodes; /* ordered by id */
    size_t count;
    uint64_t now_ms;
    uint64_t changed_ms; /* set it after changing which nodes run or reach each other */
    uint64_t latency_ms; /* a packet takes from 1 ms to this long */
    double loss;
    struct rng rng;
};

extern struct tier_model model;

void model_start(size_t count, uint64_t seed);
void model_stop(void);
void model_start_node(struct model_node *node);
void model_stop_node(struct model_node *node);
/* Advances by one millisecond. */
void model_step(void);
/* The node's own clock. */
uint64_t model_clock_ns(const struct model_node *node);

/* network.c */
void network_step(void);
void network_free(void);

#endif
