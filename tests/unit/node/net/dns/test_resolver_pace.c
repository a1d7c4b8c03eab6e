/*
 * Extra lookups in virtual time: soon after a prompt, fewer as an outage lasts, and few in total.
 */
#include "node/net/dns/resolver_pace.h"
#include "tests/support/unit.h"

enum { START_MS = 1000000, STEP_MS = 100 };

/* Returns the number of lookups of `count` names, which get a prompt each second if they fail. */
static unsigned run(struct lookup_pace *paces, size_t count, uint64_t *now_ms, uint64_t seconds,
                    bool fails)
{
    uint64_t budget_ms = 0;
    unsigned lookups = 0;
    for (uint64_t end_ms = *now_ms + seconds * 1000; *now_ms < end_ms; *now_ms += STEP_MS) {
        for (size_t i = 0; i < count; i++) {
            if (fails && *now_ms % 1000 == 0) {
                pace_prompt(&paces[i], *now_ms);
            }
            if (pace_due_ms(&paces[i]) <= *now_ms) {
                lookups += pace_take(&paces[i], &budget_ms, *now_ms);
            }
        }
    }
    return lookups;
}

static void test_one_failure_has_a_short_effect(void **state UNUSED)
{
    struct lookup_pace pace = {0};
    uint64_t now_ms = START_MS;
    assert_int_equal(run(&pace, 1, &now_ms, 100, false), 0);
    assert_int_equal(run(&pace, 1, &now_ms, 1, true), 1);
    assert_int_equal(run(&pace, 1, &now_ms, 1000, false), 10);
}

static void test_a_dead_endpoint_backs_off(void **state UNUSED)
{
    struct lookup_pace pace = {0};
    uint64_t now_ms = START_MS;
    assert_in_range(run(&pace, 1, &now_ms, 30, true), 25, 30);
    assert_in_range(pace_gap_ms(&pace), 1000, 2000);
    assert_in_range(run(&pace, 1, &now_ms, 450, true), 40, 50);
    assert_in_range(pace_gap_ms(&pace), 28000, 32000);
}

static void test_a_quiet_minute_or_a_move_ends_the_back_off(void **state UNUSED)
{
    struct lookup_pace pace = {0};
    uint64_t now_ms = START_MS;
    (void)run(&pace, 1, &now_ms, 500, true);
    (void)run(&pace, 1, &now_ms, 61, false);
    assert_int_equal(run(&pace, 1, &now_ms, 10, true), 10);
    (void)run(&pace, 1, &now_ms, 500, true);
    pace.has_moved = true;
    assert_in_range(run(&pace, 1, &now_ms, 10, true), 9, 10);
}

static void test_thousands_of_names_share_one_limit(void **state UNUSED)
{
    static struct lookup_pace paces[5000];
    uint64_t now_ms = START_MS;
    assert_in_range(run(paces, ARRAY_LEN(paces), &now_ms, 20, true), 15 * PACE_PER_SECOND,
                    21 * PACE_PER_SECOND);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_one_failure_has_a_short_effect),
        cmocka_unit_test(test_a_dead_endpoint_backs_off),
        cmocka_unit_test(test_a_quiet_minute_or_a_move_ends_the_back_off),
        cmocka_unit_test(test_thousands_of_names_share_one_limit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
