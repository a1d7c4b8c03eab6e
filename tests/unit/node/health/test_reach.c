/*
 * reach: which losses drain a node, when it returns, and that some node always stays in service.
 */
#include "tests/support/unit.h"

#include "node/base/rng.h"
#include "node/health/reach.h"

#include <string.h>

enum { STEP_MS = 100 };

/* Each character is the namespace of one address, 'a' and up. */
static struct reach_sample sample_of(const char *namespaces)
{
    struct reach_sample sample = {.count = strlen(namespaces), .own_shards = 1};
    for (size_t i = 0; i < sample.count; i++) {
        sample.namespaces[i] = (uint8_t)(namespaces[i] - 'a');
        sample.shards[i] = 1;
    }
    return sample;
}

/* ---- one node and one peer ---- */

struct pair {
    struct reach reach;
    struct reach_member peer;
    uint64_t now_ms;
};

static void pair_begin(struct pair *pair, const struct reach_sample *sample)
{
    pair->peer = (struct reach_member){.id = 2, .shards = 1};
    reach_begin(&pair->reach, sample, ++pair->now_ms);
}

static bool is_drained_after(struct pair *pair, uint64_t span_ms, uint64_t own, uint64_t peer)
{
    for (uint64_t end_ms = pair->now_ms + span_ms; pair->now_ms < end_ms;) {
        pair->now_ms += STEP_MS;
        reach_set_members(&pair->reach, &pair->peer, 1);
        const struct reach_response response = {
            .member = 2, .round = pair->reach.round, .reached = peer, .vouches = true};
        reach_hear(&pair->reach, &response, pair->now_ms);
        reach_step(&pair->reach, own, ~own, pair->now_ms);
    }
    return pair->reach.state == REACH_DRAINED;
}

static void which_losses_drain(void **state)
{
    (void)state;
    static const struct {
        const char *namespaces;
        uint64_t own, peer;
        bool is_partial, drains;
    } cases[] = {
        {"a", 0x0, 0x1, false, true},
        {"a", 0x0, 0x0, false, false},         /* the endpoint is dead */
        {"aaaa", 0x0, 0x1, false, true},       /* dead ones do not count */
        {"abc", 0x0, 0x1, false, true},        /* nor do dead namespaces */
        {"aa", 0x1, 0x3, false, false},        /* half */
        {"aaa", 0x1, 0x7, false, true},        /* most */
        {"aaaa", 0x1, 0xe, false, false},      /* the peer lacks one that this node has */
        {"abbbbbbb", 0x1, 0xff, false, false}, /* a tenant with many endpoints */
        {"abc", 0x1, 0x7, false, false},       /* two of three namespaces */
        {"abcd", 0x1, 0xf, false, true},       /* three of four */
        {"aaaa", 0x0, 0xf, true, false},       /* the only namespace that could be sampled */
        {"aabb", 0x0, 0xf, true, true},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct pair pair = {0};
        struct reach_sample sample = sample_of(cases[i].namespaces);
        sample.is_partial = cases[i].is_partial;
        pair_begin(&pair, &sample);
        assert_false(is_drained_after(&pair, REACH_CONFIRM_MS, cases[i].own, cases[i].peer));
        assert_int_equal(is_drained_after(&pair, REACH_SURVEY_MS, cases[i].own, cases[i].peer),
                         cases[i].drains);
        assert_true(cases[i].drains || pair.reach.state == REACH_IDLE);
    }
}

static void every_shard_needs_a_witness(void **state)
{
    (void)state;
    struct pair pair = {0};
    struct reach_sample sample = sample_of("aa");
    sample.own_shards = 3;
    pair_begin(&pair, &sample);
    assert_false(is_drained_after(&pair, REACH_SURVEY_MS, 0, 3));
    pair_begin(&pair, &sample);
    pair.peer.shards = 3;
    assert_true(is_drained_after(&pair, REACH_SURVEY_MS, 0, 3));
    pair.peer.shards = 1;
    assert_false(is_drained_after(&pair, STEP_MS, 0, 3));

    /* That return was not this node's flapping, so the next one has the shortest delay. */
    pair_begin(&pair, &sample);
    pair.peer.shards = 3;
    assert_true(is_drained_after(&pair, REACH_SURVEY_MS, 0, 3));
    assert_false(is_drained_after(&pair, REACH_RETURN_MS, 0, 0));
}

static void the_return_is_delayed_longer_each_time(void **state)
{
    (void)state;
    static const uint64_t delays_ms[] = {5000, 10000, 20000, 40000, 60000, 60000};
    struct pair pair = {0};
    struct reach_sample sample = sample_of("a");
    for (size_t i = 0; i < ARRAY_LEN(delays_ms); i++) {
        pair_begin(&pair, &sample);
        assert_true(is_drained_after(&pair, REACH_SURVEY_MS, 0, 1));
        assert_true(is_drained_after(&pair, delays_ms[i] - STEP_MS, 1, 1));
        assert_true(is_drained_after(&pair, STEP_MS, 0, 1));
        assert_true(is_drained_after(&pair, delays_ms[i] - STEP_MS, 1, 1));
        assert_false(is_drained_after(&pair, STEP_MS, 1, 1));
    }
    pair.now_ms += REACH_STABLE_MS;
    pair_begin(&pair, &sample);
    assert_true(is_drained_after(&pair, REACH_SURVEY_MS, 0, 1));
    assert_false(is_drained_after(&pair, REACH_RETURN_MS, 1, 1));
}

/* ---- eight nodes ---- */

enum { NODES = 8, DELAY_STEPS = 25, STEPS = 1500, SEEDS = 40, FULL = 0xf };

struct world {
    struct rng rng;
    struct reach nodes[NODES];
    uint64_t own[NODES];
    uint64_t claimed[NODES][NODES]; /* what [to] tells [from]; may contradict `own` */
    struct reach_response mail[DELAY_STEPS][NODES][NODES];
};

/* Each node is told that all peers serve, so only the responses prevent a joint drain. */
static void step_node(struct world *world, size_t from, uint64_t step)
{
    struct reach *reach = &world->nodes[from];
    struct reach_member members[NODES];
    uint64_t now_ms = step * STEP_MS;
    size_t count = 0;
    if (reach->state == REACH_IDLE) {
        struct reach_sample sample = sample_of("aaaa");
        reach_begin(reach, &sample, now_ms);
    }
    for (size_t to = 0; to < NODES; to++) {
        if (to != from) {
            members[count++] = (struct reach_member){.id = to + 1, .shards = 1};
        }
    }
    reach_set_members(reach, members, count);
    for (size_t to = 0; to < NODES; to++) {
        struct reach_response *due = &world->mail[step % DELAY_STEPS][from][to];
        reach_hear(reach, due, now_ms);
        due->member = 0;
        if (reach->needs_peers && rng_chance(&world->rng, 0.25)) {
            uint64_t arrival = step + 1 + rng_below(&world->rng, DELAY_STEPS - 1);
            world->mail[arrival % DELAY_STEPS][from][to] = (struct reach_response){
                .member = to + 1,
                .round = reach->round,
                .reached = world->claimed[from][to],
                .vouches = reach_vouches(&world->nodes[to]),
            };
        }
    }
    reach_step(reach, world->own[from], ~world->own[from], now_ms);
}

static void change_network(struct world *world)
{
    /* In the worst case, every node finds that all others are better off. */
    bool is_worst = rng_chance(&world->rng, 0.5);
    for (size_t from = 0; from < NODES; from++) {
        world->own[from] =
            is_worst || rng_chance(&world->rng, 0.7) ? 0 : rng_next(&world->rng) & FULL;
        for (size_t to = 0; to < NODES; to++) {
            world->claimed[from][to] = is_worst ? FULL : rng_next(&world->rng) & FULL;
        }
    }
}

static void some_node_always_stays(void **state)
{
    (void)state;
    static struct world world;
    size_t most_drained = 0;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        memset(&world, 0, sizeof(world));
        rng_init(&world.rng, seed);
        for (uint64_t step = 1; step <= STEPS; step++) {
            if (rng_chance(&world.rng, 0.01)) {
                change_network(&world);
            }
            size_t drained = 0;
            for (size_t i = 0; i < NODES; i++) {
                step_node(&world, i, step);
                drained += world.nodes[i].state == REACH_DRAINED;
            }
            assert_true(drained < NODES);
            most_drained = MAX(most_drained, drained);
        }
    }
    assert_int_equal(most_drained, NODES - 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(which_losses_drain),
        cmocka_unit_test(every_shard_needs_a_witness),
        cmocka_unit_test(the_return_is_delayed_longer_each_time),
        cmocka_unit_test(some_node_always_stays),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
