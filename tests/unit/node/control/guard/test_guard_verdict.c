/*
 * Random traffic in simulated time, through the meter, the exchange format and the verdict.
 */
#include "node/control/guard/guards_int.h"
#include "tests/support/chance.h"
#include "tests/support/unit.h"

struct target {
    unsigned rate; /* requests per second */
    double errors;
    double not_found;
};

struct change {
    struct target before[3]; /* two Backends and the cache */
    struct target after[3];
    bool only_backend;     /* the route itself is unchanged */
    unsigned from_s, to_s; /* when `after` applies; to_s 0: until the end */
    unsigned role;         /* of the second target; the first is untouched */
    enum guard_mode mode;
    unsigned moves; /* enum guard_move */
};

static struct rng rng;

static void serve(struct meter *meter, const struct target *targets)
{
    static const char *const keys[] = {"shop/web\tRoute\tshop/v1\t10.0.0.1:80",
                                       "shop/web\tRoute\tshop/v2\t10.0.0.2:80",
                                       "shop/web\tRoute\t\t"};
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        struct proxy_flow flow = {.key = keys[i]};
        uint64_t *values = flow.counts.values;
        for (unsigned n = 0; n < targets[i].rate; n++) {
            bool failed = rng_chance(&rng, targets[i].errors);
            values[FLOW_REQUESTS]++;
            values[FLOW_ERRORS] += failed;
            values[FLOW_CLASS + (failed ? 5 : rng_chance(&rng, targets[i].not_found) ? 4 : 2)]++;
        }
        if (targets[i].rate > 0) {
            meter_add(meter, &flow);
        }
    }
    meter_tick(meter, (struct meter_time){0});
}

/* The second in which a guard of two minutes rolls back, or 0 if it does not. */
static unsigned rollback_second(const struct change *change)
{
    struct meter *meter = meter_new((struct meter_time){0});
    json_t *scope = json_pack("{s:{s:b},s:{s:i,s:i}}", "routes", "shop/web\tRoute",
                              !change->only_backend, "targets", "shop/web\tRoute\tshop/v1", 1,
                              "shop/web\tRoute\tshop/v2", (int)change->role);
    guard_scope_set_mode(scope, change->mode);
    (void)json_object_set_new(scope, "moved",
                              json_pack("{s:i}", "shop/web\tRoute", (int)change->moves));
    for (unsigned i = 0; i < 65; i++) {
        serve(meter, change->before);
    }
    const struct guard_unrouted unrouted = {0};
    struct guard_meter counts = {.change_tick = meter->tick};
    struct guard_suspicion suspicion = {0};
    unsigned result = 0;
    for (unsigned second = 1; result == 0 && second <= 120; second++) {
        bool applies = second >= change->from_s && (change->to_s == 0 || second <= change->to_s);
        serve(meter, applies ? change->after : change->before);
        guard_meter_tick(&counts, meter, &unrouted, scope);
        json_t *rows = guard_counts_encode(&counts.table, 4096);
        struct guard_counts *table = NULL;
        struct guard_verdict verdict;
        guard_counts_merge(&table, rows, GUARD_BEFORE, GUARD_WINDOWS - 1);
        guard_evaluate(&table, scope, second, &verdict);
        if (guard_confirm(&verdict, &suspicion) || (second == 120 && verdict.is_worse)) {
            result = second;
        }
        guard_counts_free(&table);
        json_decref(rows);
    }
    guard_counts_free(&counts.table);
    json_decref(scope);
    meter_free(meter);
    return result;
}

static void test_harmless_changes_stay(void **state)
{
    (void)state;
    static const struct change changes[] = {
        {.before = {{50, 0.02, 0}}, .after = {{50, 0.02, 0}}},
        {.before = {{1, 0.02, 0}}, .after = {{1, 0.02, 0}}},
        {.before = {{50, 0.3, 0}}, .after = {{50, 0.3, 0}}},
        {.after = {{50, 0.02, 0}}},                        /* a new route */
        {.before = {{50, 1, 0}}, .after = {{50, 0.5, 0}}}, /* a partial repair */
        {.before = {{50, 0.02, 0}}},                       /* the traffic ends */
        {.before = {{50, 0.02, 0}},
         .after = {{50, 1, 0}},
         .from_s = 30,
         .to_s = 30},                                                       /* one burst */
        {.before = {{50, 0.02, 0}}, .after = {{50, 0.02, 0}, {100, 0, 1}}}, /* a scanner joins */
        {.before = {{50, 0.02, 0}}, .after = {{45, 0.02, 0}, {5, 0.02, 0}}, .role = 3},
        {.before = {{45, 0, 0}, {5, 0.5, 0}},
         .after = {{45, 0, 0}, {5, 0.2, 0}},
         .role = 2}, /* a better canary */
    };
    for (size_t i = 0; i < ARRAY_LEN(changes); i++) {
        for (unsigned run = 0; run < small_or_full(5, i == 0 ? 300 : 20); run++) {
            if (rollback_second(&changes[i]) != 0) {
                fail_msg("change %zu was rolled back in run %u", i, run);
            }
        }
    }
}

/* A 4xx response of the third target, which has no Backend, is a denial. */
static void test_denials_count_only_in_place_of_successes(void **state)
{
    (void)state;
    static const struct change lockouts[] = {
        {.before = {{50, 0, 0}}, .after = {{0}, {0}, {50, 0, 1}}},
        {.before = {{1, 0, 0}}, .after = {{0}, {0}, {1, 0, 1}}},
        {.before = {{50, 0, 0}}, .after = {{2, 0, 0}, {0}, {48, 0, 1}}},
        {.before = {{10, 0, 0}, {0}, {500, 0, 1}}, .after = {{0}, {0}, {510, 0, 1}}},
    };
    static const struct change harmless[] = {
        {.before = {{1, 0, 0}}, .after = {{1, 0, 0}, {0}, {500, 0, 1}}},  /* a stranger joins */
        {.before = {{50, 0, 0}}, .after = {{25, 0, 0}, {0}, {25, 0, 1}}}, /* a limit */
        {.before = {{50, 0, 0}, {0}, {50, 0, 1}},
         .after = {{0}, {0}, {50, 0, 1}}}, /* clients leave */
        {.after = {{0}, {0}, {50, 0, 1}}}, /* a new route */
    };
    for (size_t i = 0; i < ARRAY_LEN(lockouts); i++) {
        struct change change = lockouts[i];
        assert_int_equal(rollback_second(&change), 0);
        change.mode = GUARD_MODE_UNDO_PROTECTION;
        assert_in_range(rollback_second(&change), 1, 10);
    }
    for (size_t i = 0; i < ARRAY_LEN(harmless); i++) {
        struct change change = harmless[i];
        change.mode = GUARD_MODE_UNDO_PROTECTION;
        assert_int_equal(rollback_second(&change), 0);
    }
}

static void test_silence_counts_only_after_an_edit_of_the_port(void **state)
{
    (void)state;
    static const struct change stopped = {.before = {{5, 0, 0}}, .moves = GUARD_MOVE_PORT};
    static const struct change harmless[] = {
        {.before = {{5, 0, 0}}, .moves = GUARD_MOVE_MATCH | GUARD_MOVE_ENDPOINT},
        {.before = {{5, 0, 0}}, .moves = GUARD_MOVE_PORT, .mode = GUARD_MODE_ALLOW_REFUSALS},
        {.before = {{5, 0, 0}},
         .after = {{2, 0, 0}},
         .moves = GUARD_MOVE_PORT | GUARD_MOVE_ENDPOINT},
        {.before = {{5, 0, 0}}, .after = {{0}, {0}, {5, 0, 1}}, .moves = GUARD_MOVE_PORT},
        {.before = {{5, 0, 0}}, .from_s = 6, .moves = GUARD_MOVE_PORT}, /* clients leave later */
        {.moves = GUARD_MOVE_PORT},
    };
    assert_in_range(rollback_second(&stopped), 5, 8);
    for (size_t i = 0; i < ARRAY_LEN(harmless); i++) {
        assert_int_equal(rollback_second(&harmless[i]), 0);
    }
}

static void test_cache_hits_neither_hide_nor_feign_a_failure(void **state)
{
    (void)state;
    static const struct change broken = {.before = {{5, 0, 0}, {0}, {495, 0, 0}},
                                         .after = {{5, 1, 0}, {0}, {495, 0, 0}},
                                         .only_backend = true};
    static const struct change harmless[] = {
        /* Nothing changes; a cache is turned on; responses get a longer lifetime. */
        {{{5, 0.1, 0}, {0}, {95, 0, 0}}, {{5, 0.1, 0}, {0}, {95, 0, 0}}, .only_backend = true},
        {{{100, 0.01, 0}}, {{2, 0.5, 0}, {0}, {98, 0, 0}}, .only_backend = true},
        {{{40, 0.05, 0}, {0}, {60, 0, 0}}, {{4, 0.5, 0}, {0}, {96, 0, 0}}, .only_backend = true},
        /* Hits are no reference for a canary. */
        {{{10, 0.2, 0}, {0}, {90, 0, 0}}, {{5, 0.2, 0}, {5, 0.2, 0}, {90, 0, 0}}, .role = 3},
    };
    for (unsigned run = 0; run < small_or_full(5, 20); run++) {
        assert_in_range(rollback_second(&broken), 1, 10);
        for (size_t i = 0; i < ARRAY_LEN(harmless); i++) {
            if (rollback_second(&harmless[i]) != 0) {
                fail_msg("change %zu was rolled back in run %u", i, run);
            }
        }
    }
}

static void test_harmful_changes_are_rolled_back_in_time(void **state)
{
    (void)state;
    static const struct {
        unsigned within_s;
        struct change change;
    } cases[] = {
        {5, {.before = {{50, 0.02, 0}}, .after = {{50, 1, 0}}}},
        {12, {.before = {{50, 0.02, 0}}, .after = {{50, 0.2, 0}}}},
        {12, {.before = {{50, 0.5, 0}}, .after = {{50, 1, 0}}}},
        {5, {.before = {{50, 0, 0}}, .after = {{50, 0, 1}}}},
        {12, {.before = {{1, 0, 0}}, .after = {{1, 1, 0}}}},
        {5, {.after = {{50, 1, 0}}}},
        {108, {.before = {{50, 0.02, 0}}, .after = {{50, 1, 0}}, .from_s = 100}},
        /* The route as a whole stays below twice its 2% of errors. */
        {15, {.before = {{100, 0.02, 0}}, .after = {{99, 0.02, 0}, {1, 1, 0}}, .role = 3}},
        {15, {.before = {{45, 0, 0}, {5, 0.5, 0}}, .after = {{44, 0, 0}, {6, 0.5, 0}}, .role = 3}},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (unsigned run = 0; run < small_or_full(5, 20); run++) {
            unsigned second = rollback_second(&cases[i].change);
            if (second == 0 || second < cases[i].change.from_s || second > cases[i].within_s) {
                fail_msg("case %zu was rolled back in second %u of run %u", i, second, run);
            }
        }
    }
}

static void test_malformed_counts_are_no_evidence(void **state)
{
    (void)state;
    json_t *rows = json_loads("{\"\": 1, \"x\": [], \"a\\tRoute\": [-1, \"\", 7, null, [-5, 9, 9]],"
                              "\"b\\t\\t\": [0, 0, null, [], [0, 1000, 1000]]}",
                              0, NULL);
    json_t *scope = json_pack("{s:b}", "all", 1);
    struct guard_counts *table = NULL;
    struct guard_verdict verdict;
    guard_counts_merge(&table, rows, GUARD_BEFORE, GUARD_WINDOWS - 1);
    assert_int_equal(HASH_COUNT(table), 4);
    guard_evaluate(&table, scope, 10, &verdict);
    assert_false(verdict.is_worse);
    guard_counts_free(&table);
    json_decref(scope);
    json_decref(rows);
}

int main(void)
{
    rng_init(&rng, 1);
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_denials_count_only_in_place_of_successes),
        cmocka_unit_test(test_silence_counts_only_after_an_edit_of_the_port),
        cmocka_unit_test(test_harmless_changes_stay),
        cmocka_unit_test(test_harmful_changes_are_rolled_back_in_time),
        cmocka_unit_test(test_cache_hits_neither_hide_nor_feign_a_failure),
        cmocka_unit_test(test_malformed_counts_are_no_evidence),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
