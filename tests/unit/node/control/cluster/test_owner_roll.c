/* Rolling restarts and crash loops, on nodes that see each other's facts without delay. */
#include "node/base/rng.h"
#include "node/control/cluster/owner_roll.h"
#include "tests/support/unit.h"

enum { NODES_MAX = 12, JOIN_MS = 30000, STEP_MS = 500 };

struct roll_world {
    size_t size;
    uint64_t now_ms;
    struct rng rng;
    struct node_fact facts[NODES_MAX];
    struct owner_candidate members[NODES_MAX];
    struct owner_roll rolls[NODES_MAX];
    bool running[NODES_MAX];
};

static void evaluate(struct roll_world *world, size_t i)
{
    struct node_fact *fact = &world->facts[i];
    struct owner_roll *roll = &world->rolls[i];
    uint64_t ready_ms = world->now_ms - fact->ready_wall_ms;
    const struct owner_roll_self self = {i + 1, ready_ms < JOIN_MS, JOIN_MS, world->now_ms};
    owner_roll_observe(roll, &self, world->members, world->size);
    const struct settling settling = {fact->ready_wall_ms, ready_ms, JOIN_MS, i + 1,
                                      roll->relieves};
    fact->settled = fact->settled || owner_is_settled(&settling, world->members, world->size);
    fact->awaited = roll->awaited;
    fact->awaited_count = roll->awaited_count;
}

/* Each step has two passes, so that every node sees what the others have decided. */
static void pass(struct roll_world *world, uint64_t ms)
{
    for (uint64_t end_ms = world->now_ms + ms; world->now_ms <= end_ms; world->now_ms += STEP_MS) {
        for (size_t i = 0; i < 2 * world->size; i++) {
            if (world->running[i % world->size]) {
                evaluate(world, i % world->size);
            }
        }
    }
}

static void start(struct roll_world *world, size_t i)
{
    world->facts[i] = (struct node_fact){.ready = true, .ready_wall_ms = world->now_ms};
    world->members[i] = (struct owner_candidate){.id = i + 1, .fact = &world->facts[i]};
    world->running[i] = true;
}

/* The others see it leave, die, or nothing at all until it is back. */
static void restart(struct roll_world *world, size_t i, uint64_t down_ms)
{
    static const enum member_state states[] = {MEMBER_LEFT, MEMBER_DEAD, MEMBER_ALIVE};
    world->members[i].state = states[rng_below(&world->rng, ARRAY_LEN(states))];
    world->running[i] = false;
    world->facts[i].awaited_count = 0;
    owner_roll_deinit(&world->rolls[i]);
    pass(world, down_ms);
    start(world, i);
    pass(world, 0);
}

static size_t count_settled(const struct roll_world *world)
{
    size_t count = 0;
    for (size_t i = 0; i < world->size; i++) {
        count += world->facts[i].settled;
    }
    return count;
}

static void begin(struct roll_world *world, uint64_t seed, size_t size_min)
{
    *world = (struct roll_world){.now_ms = 1000000};
    rng_init(&world->rng, seed);
    world->size = size_min + rng_below(&world->rng, NODES_MAX - size_min + 1);
    for (size_t i = 0; i < world->size; i++) {
        start(world, i);
    }
    pass(world, JOIN_MS);
    assert_int_equal(count_settled(world), world->size);
}

static void end(struct roll_world *world)
{
    for (size_t i = 0; i < world->size; i++) {
        owner_roll_deinit(&world->rolls[i]);
    }
}

static void at_most_one_node_waits_in_a_roll(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct roll_world world;
        begin(&world, seed, 3);
        bool quick = seed % 2 == 0;
        for (size_t i = 0; i < world.size; i++) {
            restart(&world, i, rng_below(&world.rng, quick ? 10000 : 60000));
            assert_true(count_settled(&world) >= world.size - (quick && i > 0 ? 0 : 1));
            pass(&world, rng_below(&world.rng, quick ? 10000 : 40000));
        }
        end(&world);
    }
}

static void half_of_the_nodes_count_in_any_series_of_restarts(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        struct roll_world world;
        begin(&world, seed, 3);
        for (int i = 0; i < 40; i++) {
            restart(&world, 1 + rng_below(&world.rng, world.size - 1), 0);
            assert_true(2 * count_settled(&world) >= world.size);
        }
        end(&world);
    }
}

static void nodes_in_a_crash_loop_wait(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        struct roll_world world;
        begin(&world, seed, 4);
        size_t looping = 1 + rng_below(&world.rng, 2);
        for (size_t i = 0; i < 20; i++) {
            restart(&world, i % looping, rng_below(&world.rng, 4000));
            if (looping == 1 || i >= looping) {
                assert_false(world.facts[i % looping].settled);
            }
            pass(&world, rng_below(&world.rng, 4000));
        }
        end(&world);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(at_most_one_node_waits_in_a_roll),
        cmocka_unit_test(half_of_the_nodes_count_in_any_series_of_restarts),
        cmocka_unit_test(nodes_in_a_crash_loop_wait),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
