/*
 * Takes a cluster of random size through a bootstrap, a scale-out, a return of stale nodes and
 * losses of TCP, under writes. The invariants:
 *
 * - A node that begins to serve has all writes that the cluster had agreed on before it started.
 * - Some running node is in traffic, except while a death is being detected.
 * - No node is behind in a healthy network, and a single node that cannot sync is.
 * - All nodes serve once the faults have ended.
 */
#include "tests/sim/ready.h"

#include "gossip/core/core.h"
#include "node/base/mem.h"
#include "tests/sim/world.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    NODES_MAX = 12,
    STEP_MS = 50,
    JOIN_WAIT_MS = 10000,
    SETTLE_MS = 120000,
    DETECTION_MS = 15000,
};

struct ready_run {
    struct world *world;
    size_t listed; /* the join list has the nodes below this slot */
    uint64_t started_ms[NODES_MAX];
    bool has_caught_up[NODES_MAX]; /* ever; skeind keeps this in the data folder */
    bool is_serving[NODES_MAX];
    struct dot required[4 * NODES_MAX];
    size_t required_count;
    bool may_lag;
    uint64_t outage_until_ms; /* before this time, no node needs to be in traffic */
};

void ready_start(struct node *node)
{
    struct ready_run *run = node->world->ready;
    struct addr join[NODES_MAX];
    for (size_t i = 0; i < run->listed; i++) {
        join[i] = node->world->nodes[i].addr;
    }
    run->started_ms[node->slot] = node->world->now;
    run->is_serving[node->slot] = false;
    gossip_catchup_begin(node->core, run->has_caught_up[node->slot] ? CATCHUP_STORED : CATCHUP_NEW);
    gossip_start(node->core, join, run->listed, node_now(node));
}

static bool has_failed(const struct ready_run *run)
{
    return run->world->oracle.fault[0] != '\0';
}

static enum catchup_state state_of(const struct node *node)
{
    return node->core != NULL ? node->core->self->catchup.state : CATCHUP_UNKNOWN;
}

static void decide(struct ready_run *run, struct node *node)
{
    struct world *world = run->world;
    struct catchup_terms terms = {
        .join_answered = true,
        .may_bootstrap = true,
        .timed_out = world->now >= run->started_ms[node->slot] + JOIN_WAIT_MS,
    };
    for (size_t i = 0; i < node->core->join_count; i++) {
        const struct gossip_member *member = gossip_join_member(node->core, &node->core->join[i]);
        terms.join_answered &= member != NULL && member->state <= MEMBER_SUSPECT;
    }
    if (gossip_catchup_decide(node->core, &terms, node_now(node)).verdict < CATCHUP_DONE_SYNCED) {
        return;
    }
    run->is_serving[node->slot] = true;
    for (size_t i = 0; i < run->required_count; i++) {
        if (kv_highest(&node->core->kv, run->required[i].origin) < run->required[i].seq) {
            oracle_fail(&world->oracle, "%s serves without the cluster's writes", node->name);
        }
    }
}

/* Plays the part of skeind for one step. Returns the number of nodes in traffic. */
static size_t step(struct ready_run *run, bool writes)
{
    struct world *world = run->world;
    world_run(world, world->now + STEP_MS);
    if (writes && rng_chance(&world->rng, 0.15)) {
        fault_client(world);
    }
    size_t in_traffic = 0;
    for (size_t i = 0; i < world->options.nodes; i++) {
        struct node *node = &world->nodes[i];
        if (node->core == NULL) {
            continue;
        }
        (void)memory_for(&node->memory);
        if (!run->is_serving[i]) {
            decide(run, node);
        }
        gossip_set_ready(node->core, state_of(node) == CATCHUP_CURRENT, node_now(node));
        (void)memory_for(NULL);
        run->has_caught_up[i] |= gossip_catchup_is_durable(node->core);
        in_traffic += state_of(node) == CATCHUP_CURRENT;
        if (state_of(node) == CATCHUP_BEHIND && !run->may_lag) {
            oracle_fail(&world->oracle, "%s is behind in a healthy network", node->name);
        }
    }
    if (in_traffic == 0 && world->now >= run->outage_until_ms) {
        oracle_fail(&world->oracle, "no node is in traffic");
    }
    return in_traffic;
}

static void pass(struct ready_run *run, uint64_t ms, bool writes)
{
    for (uint64_t end = run->world->now + ms; run->world->now < end && !has_failed(run);) {
        (void)step(run, writes);
    }
}

static bool is_settled(struct ready_run *run)
{
    const struct node *nodes = run->world->nodes;
    bool settled = step(run, false) == run->listed;
    for (size_t i = 0; i < run->listed && settled; i++) {
        settled = nodes[i].core->kv.frontier_hash == nodes[0].core->kv.frontier_hash &&
                  nodes[i].core->up_count == run->listed && nodes[i].ops == NULL &&
                  run->has_caught_up[i];
    }
    return settled;
}

/* From now on, a node needs the writes of this one before it may serve. */
static void require_writes_of(struct ready_run *run, const struct node *node)
{
    run->required_count = 0;
    const struct kv_origin *at = node->core->kv.origins;
    for (; at != NULL && run->required_count < ARRAY_LEN(run->required); at = at->hh.next) {
        run->required[run->required_count++] = (struct dot){at->origin, at->frontier};
    }
}

static void heal(struct ready_run *run, const char *phase)
{
    struct world *world = run->world;
    for (size_t i = 0; i < run->listed; i++) {
        world->nodes[i].drops_streams = false;
        for (size_t k = 0; k < run->listed; k++) {
            world->cut[i][k] = false;
        }
        if (world->nodes[i].core == NULL) {
            node_start(&world->nodes[i]);
        }
    }
    uint64_t end = world->now + SETTLE_MS;
    while (!is_settled(run) && !has_failed(run)) {
        if (world->now >= end) {
            oracle_fail(&world->oracle, "not all nodes serve after the %s", phase);
        }
    }
    require_writes_of(run, &world->nodes[0]);
    run->outage_until_ms = 0;
}

static void scale_out(struct ready_run *run)
{
    struct world *world = run->world;
    size_t old = run->listed;
    bool loses_udp = rng_chance(&world->rng, 0.5);
    run->listed = world->options.nodes;
    run->may_lag = true;
    for (size_t i = old; i < run->listed; i++) {
        for (size_t k = 0; k < old; k++) {
            world->cut[i][k] = world->cut[k][i] = loses_udp;
            world->nodes[k].drops_streams = true;
        }
        node_start(&world->nodes[i]);
    }
    for (int round = 0; round < 3; round++) {
        pass(run, rng_below(&world->rng, 15000), true);
        struct node *node = &world->nodes[old + rng_below(&world->rng, run->listed - old)];
        node_crash(node);
        node_start(node);
    }
    heal(run, "scale-out");
}

static void return_stale(struct ready_run *run)
{
    struct world *world = run->world;
    struct node *survivor = &world->nodes[rng_below(&world->rng, run->listed)];
    for (size_t i = 0; i < run->listed; i++) {
        if (&world->nodes[i] != survivor) {
            node_crash(&world->nodes[i]);
        }
    }
    pass(run, 20000, true);
    pass(run, 2000, false);
    require_writes_of(run, survivor);
    survivor->drops_streams = true;
    for (size_t i = 0; i < run->listed; i++) {
        if (&world->nodes[i] != survivor) {
            node_start(&world->nodes[i]);
        }
    }
    pass(run, rng_below(&world->rng, 30000), false);
    heal(run, "return of stale nodes");
}

static void lose_tcp(struct ready_run *run)
{
    struct world *world = run->world;
    struct node *first = &world->nodes[rng_below(&world->rng, run->listed)];
    first->drops_streams = true;
    pass(run, 40000, true);
    pass(run, 40000, false);
    const struct gossip *peer = world->nodes[(first->slot + 1) % run->listed].core;
    struct origin origin = core_origin(peer);
    if (run->listed > 2 && kv_highest(&first->core->kv, origin) < kv_highest(&peer->kv, origin) &&
        state_of(first) != CATCHUP_BEHIND) {
        oracle_fail(&world->oracle, "%s cannot sync and stays in traffic", first->name);
    }
    for (int round = 0; round < 4; round++) {
        for (size_t i = 0; i < run->listed; i++) {
            world->nodes[i].drops_streams = rng_chance(&world->rng, 0.5);
        }
        pass(run, rng_below(&world->rng, 30000), true);
        pass(run, rng_below(&world->rng, 15000), false);
    }
    run->required_count = 0; /* the last writes of this node may be on no other disk */
    run->outage_until_ms = world->now + DETECTION_MS;
    node_crash(&world->nodes[rng_below(&world->rng, run->listed)]);
    pass(run, 2 * (uint64_t)DETECTION_MS, false);
    heal(run, "loss of TCP");
}

static bool run_seed(uint64_t seed)
{
    struct sim_result result;
    const struct sim_options options = {
        .seed = seed, .nodes = 2 + seed % (NODES_MAX - 1), .loss = 0.03, .keys = 50, .calm = true};
    struct world *world = world_new(&options, &result);
    struct ready_run run = {.world = world, .outage_until_ms = UINT64_MAX};
    for (size_t i = 0; i < options.nodes; i++) {
        mem_free(world_pop(world)); /* its start, which the scenario decides on */
    }
    world->ready = &run;
    run.listed = 1 + rng_below(&world->rng, options.nodes - 1);
    heal(&run, "bootstrap");
    pass(&run, 30000, true);
    heal(&run, "first writes");
    static void (*const phases[])(struct ready_run *) = {scale_out, return_stale, lose_tcp};
    for (size_t i = 0; i < ARRAY_LEN(phases) && !has_failed(&run); i++) {
        phases[i](&run);
    }
    bool passed = !has_failed(&run);
    if (!passed) {
        (void)printf("seed %" PRIu64 ", %zu nodes, at %" PRIu64 " ms: %s\n", seed, options.nodes,
                     world->now, world->oracle.fault);
    }
    world_free(world);
    return passed;
}

int ready_main(int argc, char **argv)
{
    uint64_t count = argc > 1 ? strtoull(argv[1], NULL, 10) : 100;
    uint64_t first = argc > 2 ? strtoull(argv[2], NULL, 10) : 1;
    uint64_t failed = 0;
    for (uint64_t seed = first; seed < first + count; seed++) {
        failed += !run_seed(seed);
    }
    (void)printf("%" PRIu64 " of %" PRIu64 " seeds failed\n", failed, count);
    return failed == 0 && count > 0 ? 0 : 1;
}
