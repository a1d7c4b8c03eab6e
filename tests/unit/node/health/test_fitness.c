/*
 * The fitness verdict, on single cases and on random clusters.
 */
#include "node/base/rng.h"
#include "node/health/fitness.h"
#include "tests/support/unit.h"

enum { NODES = 8, SHARDS = 3 };

static struct fitness_peer peers[NODES];
static struct fitness_duty duty;

/* This node has the id 5. Only the first of its two peers shares the duty. */
static struct fitness_input cluster(uint32_t own, uint32_t first, uint32_t second,
                                    enum fitness_duty_kind kind)
{
    peers[0] = (struct fitness_peer){.id = 1, .faults = first, .is_ready = true};
    peers[1] = (struct fitness_peer){.id = 9, .faults = second, .is_ready = true};
    duty = (struct fitness_duty){.kind = kind, .peers = {{1}}};
    return (struct fitness_input){.self = 5,
                                  .faults = own,
                                  .peers = peers,
                                  .peer_count = 2,
                                  .duties = &duty,
                                  .duty_count = 1};
}

static void readiness(void **state UNUSED)
{
    static const struct {
        uint32_t own, first, second;
        bool is_ready;
    } cases[] = {
        {0, 0, 0, true},
        {FITNESS_WORKER, 0, 0, false},
        {FITNESS_WORKER, FITNESS_WORKER, FITNESS_WORKER, true},
        {FITNESS_BEHIND, FITNESS_BEHIND, 0, true},
        {FITNESS_CLOCK, FITNESS_NAMES, 0, true},
        {FITNESS_NAMES, FITNESS_CLOCK | FITNESS_WORKER, FITNESS_NAMES, false},
        {FITNESS_LINK | FITNESS_WORKER, FITNESS_LINK, FITNESS_LINK, false},
        {FITNESS_ALL_WORKERS, FITNESS_ALL_WORKERS, FITNESS_ALL_WORKERS, false},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct fitness_input input =
            cluster(cases[i].own, cases[i].first, cases[i].second, DUTY_REFUSE_SHARD);
        assert_int_equal(fitness_decide(&input).is_ready, cases[i].is_ready);
        assert_int_equal(fitness_decide(&input).is_needed, cases[i].own < cases[i].first);
        input.unconfirmed = input.faults;
        assert_int_equal(fitness_decide(&input).is_ready, input.faults < FITNESS_ALL_WORKERS);
        input.is_drained = true;
        assert_false(fitness_decide(&input).is_ready || fitness_decide(&input).is_reserve);
    }
}

static void addresses(void **state UNUSED)
{
    struct fitness_input input = cluster(FITNESS_LINK, FITNESS_ENDPOINTS, 0, DUTY_ADDRESS);
    assert_true(fitness_decide(&input).is_reserve);
    assert_false(fitness_has_substitute(&input, &duty)); /* another link is silent */
    duty.cut = 2;
    peers[0].is_ready = false;
    assert_false(fitness_has_substitute(&input, &duty));
    peers[0].is_reserve = true;
    assert_true(fitness_has_substitute(&input, &duty));
    fitness_set_add(&duty.cut_peers[0], 0);
    assert_true(fitness_has_substitute(&input, &duty));
    fitness_set_add(&duty.cut_peers[1], 0);
    assert_false(fitness_has_substitute(&input, &duty));
}

static void restarts_come_one_after_another(void **state UNUSED)
{
    struct fitness_input input =
        cluster(FITNESS_WORKER, FITNESS_WORKER, FITNESS_WORKER, DUTY_FORWARD_SHARD);
    assert_true(fitness_decide(&input).is_live);
    input.worker_hung_ms = FITNESS_RESTART_STEP_MS;
    assert_false(fitness_decide(&input).is_live);
    input = cluster(FITNESS_WORKER, 0, 0, DUTY_FORWARD_SHARD);
    input.is_hang_attributed = true;
    assert_false(fitness_decide(&input).is_live || fitness_decide(&input).must_abort);
    input.faults |= FITNESS_ALL_WORKERS;
    assert_true(fitness_decide(&input).must_abort);
    input.faults = FITNESS_NAMES | FITNESS_BEHIND;
    assert_true(fitness_decide(&input).is_live);
}

static void hung_control_thread(void **state UNUSED)
{
    for (enum fitness_duty_kind kind = 0; kind <= DUTY_ADDRESS; kind++) {
        struct fitness_input input = cluster(FITNESS_CONTROL, 0, 0, kind);
        assert_true(fitness_decide(&input).refuses_traffic);
        peers[0].is_ready = false;
        assert_int_equal(fitness_decide(&input).refuses_traffic, kind == DUTY_FORWARD_SHARD);
        peers[1].is_ready = false;
        assert_false(fitness_decide(&input).refuses_traffic || fitness_decide(&input).must_abort);
    }
}

/* All nodes decide simultaneously. Returns the set of ready ones. */
static uint64_t decide_all(const uint64_t shards[SHARDS])
{
    uint64_t ready = 0;
    for (size_t node = 0; node < NODES; node++) {
        struct fitness_duty duties[SHARDS];
        struct fitness_input input = {
            .faults = peers[node].faults, .peers = peers, .peer_count = NODES, .duties = duties};
        for (size_t i = 0; i < SHARDS; i++) {
            duties[input.duty_count] = (struct fitness_duty){.peers = {{shards[i]}}};
            input.duty_count += shards[i] >> node & 1;
        }
        ready |= (uint64_t)fitness_decide(&input).is_ready << node;
    }
    for (size_t node = 0; node < NODES; node++) {
        peers[node].is_ready = (ready >> node & 1) != 0;
    }
    return ready;
}

static uint32_t least_faults(uint64_t nodes)
{
    uint32_t least = UINT32_MAX;
    for (size_t node = 0; node < NODES; node++) {
        least = (nodes >> node & 1) != 0 ? MIN(least, peers[node].faults) : least;
    }
    return least;
}

static void every_shard_keeps_its_best_node_and_the_verdicts_settle(void **state UNUSED)
{
    struct rng rng;
    rng_init(&rng, 1);
    for (size_t round = 0; round < 20000; round++) {
        uint64_t shards[SHARDS];
        for (size_t i = 0; i < SHARDS; i++) {
            shards[i] = rng_below(&rng, 1 << NODES);
        }
        for (size_t i = 0; i < NODES; i++) {
            peers[i].faults =
                (uint32_t)rng_next(&rng) & (FITNESS_WORKER | FITNESS_BEHIND | FITNESS_NAMES);
        }
        uint64_t ready = decide_all(shards);
        for (size_t i = 0; i < SHARDS; i++) {
            assert_int_equal(least_faults(shards[i] & ready), least_faults(shards[i]));
        }
        ready = decide_all(shards);
        assert_int_equal(decide_all(shards), ready);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(readiness),
        cmocka_unit_test(addresses),
        cmocka_unit_test(restarts_come_one_after_another),
        cmocka_unit_test(hung_control_thread),
        cmocka_unit_test(every_shard_keeps_its_best_node_and_the_verdicts_settle),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
