/*
 * A seeded simulation of nodes that lease slots: a faulty network, a membership that each node
 * learns late, and clients. It checks the limit whenever a lease grows or a request begins.
 */
#ifndef SKEIN_TESTS_UNIT_NODE_CONTROL_LIMITS_LEASE_WORLD_H
#define SKEIN_TESTS_UNIT_NODE_CONTROL_LIMITS_LEASE_WORLD_H

#include "node/base/mem.h"
#include "node/control/limits/lease.h"
#include "tests/support/unit.h"

enum {
    NODES_MAX = 200,
    CLIENTS_MAX = 256, /* per node and loaded key */
    LOADED_KEYS = 2,
    DELAY_SLOTS = 512,
    LONG_MS = 500,
    DETECTION_MS = 3000,
    SPREAD_MS = 300, /* the longest time for news of a member to reach a node */
};

enum sim_state { SIM_DEAD = 0, SIM_ALIVE, SIM_LEFT };

struct sim_status {
    enum sim_state state;
    uint64_t incarnation;
};

/* Each client sends its next request as soon as the last one has ended. */
struct sim_load {
    uint32_t clients;
    uint32_t duration_ms; /* at most; at least half of it */
    uint32_t used;
    uint64_t end_ms[CLIENTS_MAX];
    struct lease_demand reported;
    uint64_t served;
    uint64_t waiting_since_ms; /* 0: no client waits */
    uint64_t longest_wait_ms;  /* without any request beginning */
};

struct sim_node {
    struct world *world;
    struct lease_core *core; /* NULL: not running */
    uint64_t id;
    uint64_t boot;
    uint64_t due_ms;
    uint64_t run_ms;
    uint64_t paused_until_ms;
    uint64_t down_ms;
    int side;
    bool is_leaving;
    uint32_t limit;
    uint32_t *allowed; /* by key */
    struct sim_load loads[LOADED_KEYS];
    struct sim_status status; /* as gossip spreads it */
    uint64_t status_ms;
    struct sim_status known[NODES_MAX];
    uint64_t boots[NODES_MAX]; /* the latest process that it has heard of each node */
};

struct sim_packet {
    struct sim_packet *next;
    size_t from, to, len;
    uint64_t boot;
    uint8_t bytes[];
};

struct world {
    struct rng rng;
    uint64_t seed;
    uint64_t now_ms;
    size_t count;
    size_t keys;
    uint32_t bound; /* of the slots in use on one side */
    double loss, duplication;
    uint32_t delay_ms;
    uint64_t split_ms;      /* 0: there is no partition */
    bool is_cut[NODES_MAX]; /* its lease messages are lost, although gossip finds it alive */
    uint64_t messages;
    uint64_t slot_ms; /* the slots in use of key 0, summed over time */
    struct sim_packet *packets[DELAY_SLOTS];
    struct sim_node *nodes;
};

static inline bool is_paused(const struct sim_node *node)
{
    return node->world->now_ms < node->paused_until_ms;
}

/* The data plane gives out no slot once the control thread has stood still for too long. */
static inline uint32_t cap_of(const struct sim_node *node, size_t key)
{
    return node->world->now_ms - node->run_ms < LEASE_PAUSE_MS ? node->allowed[key] : 0;
}

static inline uint32_t used_of(const struct sim_node *node, size_t key)
{
    return key < LOADED_KEYS ? node->loads[key].used : 0;
}

static inline void check_bound(const struct sim_node *at, size_t key, bool with_leases)
{
    const struct world *world = at->world;
    uint64_t sum = 0;
    for (size_t i = 0; i < world->count; i++) {
        const struct sim_node *node = &world->nodes[i];
        if (node->core != NULL && node->side == at->side) {
            sum += MAX(used_of(node, key), with_leases ? cap_of(node, key) : 0);
        }
    }
    if (sum > world->bound) {
        fail_msg("seed %llu at %llu ms: %llu slots of key %zu, at most %u",
                 (unsigned long long)world->seed, (unsigned long long)world->now_ms,
                 (unsigned long long)sum, key, world->bound);
    }
}

static inline uint32_t sim_allow(void *ctx, uint64_t key, uint32_t slots)
{
    struct sim_node *node = ctx;
    bool grows = slots > MAX(node->allowed[key], used_of(node, key));
    node->allowed[key] = slots;
    if (grows) {
        check_bound(node, key, true);
    }
    return used_of(node, key);
}

static inline void sim_send(void *ctx, uint64_t to_id, const uint8_t *bytes, size_t len)
{
    struct sim_node *node = ctx;
    struct world *world = node->world;
    size_t from = node->id - 1, to = to_id - 1;
    world->messages++;
    assert_in_range(len, 1, LEASE_MESSAGE_MAX);
    if (world->nodes[to].side != node->side || world->is_cut[from] || world->is_cut[to]) {
        return;
    }
    for (int copies = 1 + rng_chance(&world->rng, world->duplication); copies > 0; copies--) {
        if (!rng_chance(&world->rng, world->loss)) {
            struct sim_packet *packet = mem_new(sizeof(*packet) + len);
            uint64_t at_ms = world->now_ms + 1 + rng_below(&world->rng, world->delay_ms + 1);
            *packet =
                (struct sim_packet){world->packets[at_ms % DELAY_SLOTS], from, to, len, node->boot};
            memcpy(packet->bytes, bytes, len);
            world->packets[at_ms % DELAY_SLOTS] = packet;
        }
    }
}

static inline void publish(struct sim_node *node, enum sim_state state)
{
    node->status.state = state;
    node->status.incarnation += state == SIM_ALIVE;
    node->status_ms = node->world->now_ms;
}

static inline void learn_members(struct sim_node *node, bool at_once)
{
    const struct world *world = node->world;
    struct lease_member members[NODES_MAX];
    size_t count = 0;
    bool changed = at_once;
    for (size_t i = 0; i < world->count; i++) {
        const struct sim_node *other = &world->nodes[i];
        uint64_t lag_ms = (node->id * 7919 + other->status_ms * 31 + i) % SPREAD_MS;
        struct sim_status status = node->known[i];
        if (other->side != node->side) {
            status.state =
                world->now_ms >= world->split_ms + DETECTION_MS + lag_ms ? SIM_DEAD : status.state;
        } else if (at_once || other == node || world->now_ms >= other->status_ms + lag_ms) {
            status = other->status;
        }
        changed = changed || status.state != node->known[i].state ||
                  status.incarnation != node->known[i].incarnation;
        node->known[i] = status;
        if (status.state != SIM_DEAD) {
            members[count++] = (struct lease_member){other->id, status.incarnation, world->delay_ms,
                                                     status.state == SIM_LEFT};
        }
    }
    if (changed) {
        lease_set_members(node->core, members, count, world->now_ms);
        node->due_ms = 0;
    }
}

static inline void set_limit(struct sim_node *node, uint32_t limit)
{
    node->limit = limit;
    for (size_t key = LOADED_KEYS; key < node->world->keys; key++) {
        lease_set_demand(node->core, key, &(struct lease_demand){.limit = limit},
                         node->world->now_ms);
    }
    node->due_ms = 0;
}

/* Requests that are in progress stay so, as in an in-place upgrade. */
static inline void start_node(struct sim_node *node)
{
    static const struct lease_ops ops = {sim_send, sim_allow};
    lease_free(node->core);
    node->core = lease_new(node->id, &ops, node, rng_next(&node->world->rng));
    node->boot++;
    node->is_leaving = false;
    node->down_ms = node->paused_until_ms = 0;
    memset(node->allowed, 0, node->world->keys * sizeof(*node->allowed));
    publish(node, SIM_ALIVE);
    learn_members(node, true);
    set_limit(node, node->limit);
    for (size_t key = 0; key < LOADED_KEYS; key++) {
        struct sim_load *load = &node->loads[key];
        load->reported = (struct lease_demand){node->limit, load->used, load->used, 0, 0};
        lease_set_demand(node->core, key, &load->reported, node->world->now_ms);
    }
}

static inline void end_requests(struct sim_node *node)
{
    for (size_t key = 0; key < LOADED_KEYS; key++) {
        node->loads[key].used = 0;
        node->loads[key].waiting_since_ms = 0;
    }
}

static inline void kill_node(struct sim_node *node)
{
    lease_free(node->core);
    node->core = NULL;
    node->down_ms = node->world->now_ms;
    end_requests(node);
}

static inline void pause_node(struct sim_node *node, uint32_t duration_ms)
{
    node->paused_until_ms = node->world->now_ms + duration_ms;
    node->down_ms = node->world->now_ms;
}

static inline void drain_node(struct sim_node *node)
{
    node->is_leaving = true;
    publish(node, SIM_LEFT);
}

static inline void serve(struct sim_node *node, size_t key)
{
    struct world *world = node->world;
    struct sim_load *load = &node->loads[key];
    for (uint32_t i = load->used; i-- > 0;) {
        if (load->end_ms[i] <= world->now_ms) {
            load->end_ms[i] = load->end_ms[--load->used];
        }
    }
    while (load->used < load->clients && load->used < cap_of(node, key)) {
        load->end_ms[load->used++] =
            world->now_ms + load->duration_ms - rng_below(&world->rng, load->duration_ms / 2 + 1);
        load->served++;
        load->waiting_since_ms = 0;
        check_bound(node, key, false);
    }
    if (load->used >= load->clients || load->waiting_since_ms == 0) {
        load->waiting_since_ms = load->used < load->clients ? world->now_ms : 0;
    } else {
        load->longest_wait_ms = MAX(load->longest_wait_ms, world->now_ms - load->waiting_since_ms);
    }
    struct lease_demand now = {node->limit, load->used, MAX(load->used, load->clients), 0, 0};
    for (uint32_t i = 0; i < load->used && load->used < load->clients; i++) {
        now.pinned += load->end_ms[i] > world->now_ms + LONG_MS;
    }
    if (memcmp(&now, &load->reported, sizeof(now)) != 0) {
        load->reported = now;
        lease_set_demand(node->core, key, &now, world->now_ms);
        node->due_ms = 0;
    }
}

/* A paused node's messages wait in its socket. */
static inline void deliver(struct world *world)
{
    struct sim_packet *next = world->packets[world->now_ms % DELAY_SLOTS];
    world->packets[world->now_ms % DELAY_SLOTS] = NULL;
    for (struct sim_packet *packet = next; packet != NULL; packet = next) {
        next = packet->next;
        struct sim_node *node = &world->nodes[packet->to];
        if (is_paused(node)) {
            uint64_t at_ms = MIN(node->paused_until_ms, world->now_ms + DELAY_SLOTS - 1);
            packet->next = world->packets[at_ms % DELAY_SLOTS];
            world->packets[at_ms % DELAY_SLOTS] = packet;
            continue;
        }
        if (node->core != NULL && packet->boot >= node->boots[packet->from]) {
            node->boots[packet->from] = packet->boot;
            lease_receive(node->core, packet->from + 1, packet->bytes, packet->len, world->now_ms);
            node->due_ms = 0;
        }
        mem_free(packet);
    }
}

static inline void step_node(struct sim_node *node)
{
    struct world *world = node->world;
    if (node->core == NULL || is_paused(node)) {
        if (node->status.state == SIM_ALIVE && world->now_ms >= node->down_ms + DETECTION_MS) {
            publish(node, SIM_DEAD);
            end_requests(node); /* the limit does not cover those of a node that cannot talk */
        }
        return;
    }
    if (node->status.state == SIM_DEAD) {
        publish(node, SIM_ALIVE);
    }
    if ((world->now_ms + node->id) % 20 == 0) {
        learn_members(node, false);
    }
    for (size_t key = 0; key < LOADED_KEYS; key++) {
        serve(node, key);
    }
    if (node->due_ms <= world->now_ms) {
        node->due_ms = lease_run(node->core, world->now_ms);
        node->run_ms = world->now_ms;
    }
    world->slot_ms += node->loads[0].used;
}

static inline void run_world(struct world *world, uint64_t duration_ms)
{
    for (; duration_ms > 0; duration_ms--) {
        world->now_ms++;
        deliver(world);
        for (size_t i = 0; i < world->count; i++) {
            step_node(&world->nodes[i]);
        }
    }
}

/* The percentage of `limit` that key 0 uses on average. */
static inline uint64_t utilization(struct world *world, uint32_t limit, uint64_t duration_ms)
{
    world->slot_ms = 0;
    run_world(world, duration_ms);
    return world->slot_ms * 100 / duration_ms / limit;
}

static inline void set_load(struct sim_node *node, uint32_t clients, uint32_t duration_ms)
{
    node->loads[0].clients = clients;
    node->loads[0].duration_ms = duration_ms;
    node->loads[0].longest_wait_ms = 0;
    node->loads[0].served = 0;
}

static inline struct world *world_new(uint64_t seed, size_t count, size_t keys, uint32_t limit)
{
    struct world *world = mem_new(sizeof(*world));
    *world = (struct world){.seed = seed, .now_ms = 1000000, .count = count, .keys = keys};
    world->bound = limit;
    world->nodes = mem_array(count, sizeof(*world->nodes));
    rng_init(&world->rng, seed);
    for (size_t i = 0; i < count; i++) {
        struct sim_node *node = &world->nodes[i];
        node->world = world;
        node->id = i + 1;
        node->limit = limit;
        node->allowed = mem_array(keys, sizeof(*node->allowed));
        node->status.state = SIM_ALIVE;
    }
    for (size_t i = 0; i < count; i++) {
        start_node(&world->nodes[i]);
    }
    return world;
}

static inline void world_free(struct world *world)
{
    for (size_t i = 0; i < world->count; i++) {
        kill_node(&world->nodes[i]);
        world->nodes[i].paused_until_ms = 0;
        mem_free(world->nodes[i].allowed);
    }
    for (size_t i = 0; i < DELAY_SLOTS; i++, world->now_ms++) {
        deliver(world);
    }
    mem_free(world->nodes);
    mem_free(world);
}

#endif
