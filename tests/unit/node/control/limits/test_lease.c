/*
 * The lease protocol in a simulation. SKEIN_LEASE_SEEDS sets the number of random histories.
 */
#include "tests/unit/node/control/limits/lease_world.h"

static void load_all(struct world *world, uint32_t clients, uint32_t duration_ms)
{
    for (size_t i = 0; i < world->count; i++) {
        set_load(&world->nodes[i], clients, duration_ms);
    }
}

static uint64_t messages_during(struct world *world, uint64_t duration_ms)
{
    world->messages = 0;
    run_world(world, duration_ms);
    return world->messages;
}

static void test_follows_the_load(void **state UNUSED)
{
    static const size_t sizes[] = {1, 3, 8, 200};
    for (size_t i = 0; i < ARRAY_LEN(sizes); i++) {
        struct world *world = world_new(1, sizes[i], LOADED_KEYS, 200);
        run_world(world, 400);
        load_all(world, 256 / (uint32_t)sizes[i] + 1, 50);
        run_world(world, 200);
        assert_in_range(utilization(world, 200, 200), 97, 100);
        for (size_t turn = 0; turn < 2; turn++) {
            load_all(world, 0, 0);
            set_load(&world->nodes[turn % sizes[i]], 256, 50);
            run_world(world, 200);
            assert_in_range(utilization(world, 200, 100), 97, 100);
        }
        world_free(world);
    }
}

static void test_idle_cluster_is_silent_and_ready(void **state UNUSED)
{
    struct world *world = world_new(2, 5, 10000, 100);
    assert_in_range(messages_during(world, 1500), 1, 10000);
    assert_int_equal(messages_during(world, 30000), 0);
    for (size_t key = 0; key < world->keys; key++) {
        assert_int_equal(world->nodes[key % 5].allowed[key], 10);
    }
    load_all(world, 5, 10); /* light load needs no message either */
    assert_int_equal(messages_during(world, 1000), 0);
    assert_int_equal(world->nodes[0].loads[0].longest_wait_ms, 0);
    world_free(world);
}

static void test_steady_load_is_silent(void **state UNUSED)
{
    static const uint32_t clients[] = {1, 7, 9, 10, 50};
    struct world *world = world_new(3, 8, LOADED_KEYS, 10);
    for (size_t i = 0; i < ARRAY_LEN(clients); i++) {
        set_load(&world->nodes[0], clients[i], 20);
        run_world(world, 500);
        assert_int_equal(messages_during(world, 1000), 0);
    }
    world_free(world);
}

static void test_small_limit_serves_every_node_in_turn(void **state UNUSED)
{
    static const uint32_t durations_ms[] = {2, 40, 400};
    for (uint32_t limit = 1; limit <= 3; limit += 2) {
        for (size_t i = 0; i < ARRAY_LEN(durations_ms); i++) {
            struct world *world = world_new(4, 8, LOADED_KEYS, limit);
            uint64_t round_ms = 8 * ((uint64_t)durations_ms[i] + 40);
            load_all(world, 4, durations_ms[i]);
            assert_in_range(utilization(world, limit, 5 * round_ms + 1000), 75, 100);
            for (size_t node = 0; node < world->count; node++) {
                assert_true(world->nodes[node].loads[0].served >= 4);
                assert_in_range(world->nodes[node].loads[0].longest_wait_ms, 0, round_ms);
            }
            world_free(world);
        }
    }
}

static void test_long_requests_starve_no_other_node(void **state UNUSED)
{
    static const uint32_t cases[][2] = {{100, 90}, {2, 1}};
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct world *world = world_new(5, 4, LOADED_KEYS, cases[i][0]);
        set_load(&world->nodes[0], cases[i][1], 1000000);
        run_world(world, 500);
        for (size_t node = 1; node < world->count; node++) {
            set_load(&world->nodes[node], 50, 10);
        }
        assert_in_range(utilization(world, cases[i][0], 3000), 85, 100);
        for (size_t node = 1; node < world->count; node++) {
            assert_in_range(world->nodes[node].loads[0].longest_wait_ms, 0, 300);
        }
        set_load(&world->nodes[0], cases[i][1] + 50, 10); /* nor their own */
        run_world(world, 2000);
        assert_in_range(world->nodes[0].loads[0].longest_wait_ms, 0, 300);
        set_load(&world->nodes[0], 0, 0);
        /* The draining node's requests count until it exits. */
        drain_node(&world->nodes[0]);
        start_node(&world->nodes[1]);
        run_world(world, 6000);
        assert_int_equal(world->nodes[0].loads[0].used, cases[i][1]);
        kill_node(&world->nodes[0]);
        run_world(world, 2500);
        assert_in_range(utilization(world, cases[i][0], 1000), 80, 100);
        world_free(world);
    }
}

static void change_limit(struct world *world, uint32_t limit, uint32_t grace_ms)
{
    world->bound = MAX(world->bound, limit);
    for (size_t i = 0; i < world->count; i++) {
        struct sim_node *node = &world->nodes[i];
        node->limit = limit;
        run_world(world, rng_below(&world->rng, 10));
    }
    run_world(world, grace_ms);
    world->bound = limit;
}

static void test_limit_changes_under_load(void **state UNUSED)
{
    static const uint32_t limits[] = {10, 150, 1, 60};
    struct world *world = world_new(6, 6, LOADED_KEYS, 100);
    load_all(world, 40, 100);
    run_world(world, 500);
    for (size_t i = 0; i < ARRAY_LEN(limits); i++) {
        change_limit(world, limits[i], 10);
        run_world(world, 200);
        assert_in_range(utilization(world, limits[i], 1000), 90, 100);
    }
    change_limit(world, 0, 200);
    for (size_t i = 0; i < world->count; i++) {
        struct lease_stats stats = lease_get_stats(world->nodes[i].core);
        assert_int_equal(stats.keys + stats.coordinated, 0);
    }
    world_free(world);
}

static void test_each_side_of_a_partition_gets_the_limit(void **state UNUSED)
{
    struct world *world = world_new(7, 6, LOADED_KEYS, 60);
    load_all(world, 80, 50);
    run_world(world, 500);
    world->split_ms = world->now_ms;
    for (size_t i = 0; i < world->count; i++) {
        world->nodes[i].side = i == 0 ? 0 : i < 3 ? 1 : 2;
    }
    assert_in_range(utilization(world, 60, DETECTION_MS), 97, 100);
    run_world(world, 1000);
    assert_in_range(utilization(world, 60, 1000), 290, 300);

    world->bound = 3 * 60;
    for (size_t i = 0; i < world->count; i++) {
        world->nodes[i].side = 0;
        publish(&world->nodes[i], SIM_ALIVE);
    }
    run_world(world, SPREAD_MS + 200);
    world->bound = 60;
    assert_in_range(utilization(world, 60, 1000), 97, 100);

    for (size_t i = 1; i < world->count; i++) {
        kill_node(&world->nodes[i]);
    }
    run_world(world, DETECTION_MS + SPREAD_MS + 100);
    assert_in_range(utilization(world, 60, 500), 97, 100);
    world_free(world);
}

/* Gossip reaches the node through other members, so nobody declares it dead. */
static void test_unreachable_node_takes_an_equal_share(void **state UNUSED)
{
    for (size_t cut = 0; cut < 4; cut++) {
        struct world *world = world_new(8, 4, LOADED_KEYS, 40);
        struct sim_node *busy = &world->nodes[(cut + 1) % 4];
        set_load(busy, 50, 20);
        run_world(world, 500);
        world->is_cut[cut] = true;
        set_load(&world->nodes[cut], 50, 20);
        run_world(world, LEASE_SILENT_MS - 100);
        world->bound = 2 * 40;
        run_world(world, 2000);
        assert_true(world->nodes[cut].loads[0].used >= 10 && busy->loads[0].used >= 10);
        world->is_cut[cut] = false;
        run_world(world, 1500);
        world->bound = 40;
        assert_in_range(utilization(world, 40, 500), 97, 100);
        world_free(world);
    }
}

static void do_something(struct world *world, uint32_t limit)
{
    struct sim_node *node = &world->nodes[rng_below(&world->rng, world->count)];
    if (is_paused(node)) {
        return;
    }
    switch (node->core == NULL ? 0 : rng_below(&world->rng, node->is_leaving ? 2 : 12)) {
    case 0:
        start_node(node);
        break;
    case 1:
        kill_node(node);
        break;
    case 2:
        drain_node(node);
        break;
    case 3:
        pause_node(node, (uint32_t)rng_below(&world->rng, 2 * (uint64_t)DETECTION_MS));
        break;
    case 4:
        publish(node, SIM_ALIVE); /* refutes a suspicion */
        break;
    case 5:
        node->limit = (uint32_t)rng_below(&world->rng, limit + 1);
        break;
    default: {
        struct sim_load *load = &node->loads[rng_below(&world->rng, LOADED_KEYS)];
        load->clients = (uint32_t)rng_below(&world->rng, 2 * (uint64_t)limit + 1);
        load->duration_ms = 2U << rng_below(&world->rng, 10);
    }
    }
}

static void run_history(uint64_t seed, size_t count, int events)
{
    static const uint32_t limits[] = {1, 2, 5, 17, 100};
    uint32_t limit = limits[seed % ARRAY_LEN(limits)];
    struct world *world = world_new(seed, count, LOADED_KEYS, limit);
    world->loss = (double)(seed % 3) * 0.04;
    world->duplication = 0.1;
    world->delay_ms = 1U << rng_below(&world->rng, 7);
    for (int i = 0; i < events; i++) {
        do_something(world, limit);
        run_world(world, rng_below(&world->rng, 1U << rng_below(&world->rng, 11)));
    }
    /* Whatever has happened, no slot is lost and the nodes fall silent. */
    world->loss = 0;
    for (size_t i = 0; i < count; i++) {
        struct sim_node *node = &world->nodes[i];
        node->limit = limit;
        node->loads[0].clients = node->loads[1].clients = 0;
        node->paused_until_ms = MIN(node->paused_until_ms, world->now_ms + 1);
        if (node->core == NULL || node->is_leaving) {
            start_node(node);
        }
    }
    set_load(&world->nodes[seed % count], limit, 100);
    run_world(world, 3500);
    if (world->nodes[seed % count].loads[0].used != limit || messages_during(world, 300) != 0) {
        fail_msg("seed %llu does not settle", (unsigned long long)seed);
    }
    world_free(world);
}

static void test_random_histories(void **state UNUSED)
{
    const char *text = getenv("SKEIN_LEASE_SEEDS");
    uint64_t seeds = text != NULL ? strtoull(text, NULL, 10) : small_or_full(9, 15);
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        run_history(seed, 2 + seed % 9, 120);
    }
    for (uint64_t seed = 0; seed <= seeds / 200; seed++) {
        run_history(seed + 4, NODES_MAX, seed == 0 ? 8 : 100);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_follows_the_load),
        cmocka_unit_test(test_idle_cluster_is_silent_and_ready),
        cmocka_unit_test(test_steady_load_is_silent),
        cmocka_unit_test(test_small_limit_serves_every_node_in_turn),
        cmocka_unit_test(test_long_requests_starve_no_other_node),
        cmocka_unit_test(test_limit_changes_under_load),
        cmocka_unit_test(test_each_side_of_a_partition_gets_the_limit),
        cmocka_unit_test(test_unreachable_node_takes_an_equal_share),
        cmocka_unit_test(test_random_histories),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
