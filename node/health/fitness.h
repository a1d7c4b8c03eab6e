/*
 * The one verdict on a node's fitness. Readiness, liveness, the watchdog, ownership of hosts and
 * virtual addresses follow from it; docs/design/fitness.md has the model.
 *
 * Detectors only report faults. A node gives up a duty if a peer that shares the duty has less
 * severe faults. That order is strict, so the best nodes of each duty always keep it.
 * Pure. Thread: any.
 */
#ifndef SKEIN_NODE_HEALTH_FITNESS_H
#define SKEIN_NODE_HEALTH_FITNESS_H

#include "node/base/defs.h"

/* Nodes exchange sets of these and compare them as numbers. The gaps are for later faults. */
enum fitness_fault {
    FITNESS_CLOCK = 1 << 2,
    FITNESS_WORKER = 1 << 5, /* some workers hang, and the others accept their connections */
    FITNESS_BEHIND = 1 << 8,
    FITNESS_CONTROL = 1 << 11, /* the control thread hangs, or has not caught up since */
    FITNESS_LINK = 1 << 14,    /* the gateway on the interface of a virtual address is silent */
    FITNESS_NAMES = 1 << 17,
    FITNESS_ENDPOINTS = 1 << 20,
    /* From here on, the node cannot serve at all, so it leaves without a substitute. */
    FITNESS_ALL_WORKERS = 1 << 23,
    FITNESS_CONFIGURATION = 1 << 26, /* it is missing or unreadable, or the node is a clone */
};

enum {
    FITNESS_PEERS_MAX = 1024,
    FITNESS_CONFIRM_MS =
        1500, /* lets peers report the same fault before this node relies on them */
    FITNESS_RESTART_STEP_MS = 30000,
};

/* A set of indexes into fitness_input.peers. */
struct fitness_set {
    uint64_t words[FITNESS_PEERS_MAX / 64];
};

static inline void fitness_set_add(struct fitness_set *set, size_t idx)
{
    set->words[idx / 64] |= UINT64_C(1) << idx % 64;
}

static inline bool fitness_set_has(const struct fitness_set *set, size_t idx)
{
    return (set->words[idx / 64] >> idx % 64 & 1) != 0;
}

struct fitness_peer {
    uint64_t id;
    uint32_t faults;
    bool is_ready;   /* alive and in traffic */
    bool is_reserve; /* alive, and out of traffic only because a better node exists */
};

enum fitness_duty_kind {
    DUTY_FORWARD_SHARD,
    DUTY_REFUSE_SHARD,
    DUTY_ADDRESS,
};

/* Traffic that only certain nodes can take. The traffic of the whole cluster is implied. */
struct fitness_duty {
    enum fitness_duty_kind kind;
    struct fitness_set peers;
    /* Of an address: how badly its link fails on this node, from 0 to 2, and for each of these two
     * levels the peers that have reached it. */
    unsigned cut;
    struct fitness_set cut_peers[2];
};

struct fitness_input {
    uint64_t self;
    uint32_t faults;
    uint32_t unconfirmed; /* those that began less than FITNESS_CONFIRM_MS ago */
    uint64_t worker_hung_ms;
    bool is_hang_attributed; /* to a route or object, which crash containment then blocks */
    bool is_stranded; /* it reaches neither its endpoints nor all peers, so it may lack a witness */
    bool is_drained;  /* by an operator */
    bool is_stopping;
    const struct fitness_peer *peers;
    size_t peer_count;
    const struct fitness_duty *duties;
    size_t duty_count;
};

struct fitness_verdict {
    bool is_ready;         /* passes /readyz, and owns hosts */
    bool is_needed;        /* a Shard has no owner as good, so the node skips cluster.ownerJoin */
    bool is_reserve;       /* not ready, but holds addresses that no better node can hold */
    bool is_live;          /* passes /healthz, and feeds the watchdog */
    bool refuses_traffic;  /* its configuration may be stale, and every duty has a better node */
    bool offers_addresses; /* to any standby, because it cannot compare the candidates */
    bool must_abort;       /* waiting for a supervisor would gain nothing */
    size_t kept_for;       /* the duty that keeps a faulty node ready; SIZE_MAX: the cluster */
};

struct fitness_verdict fitness_decide(const struct fitness_input *input);

/* Whether a better peer can take the duty. NULL stands for the traffic of the whole cluster. */
bool fitness_has_substitute(const struct fitness_input *input, const struct fitness_duty *duty);

#endif
