/*
 * match_budget: the limits of a request and of a namespace, with simulated clocks.
 */
#include "tests/support/unit.h"

#include "node/base/match_budget.h"
#include "node/base/work_count.h"

#include <time.h>

static long cpu_us = 1;
static long idle_us;

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t clock, struct timespec *ret_time)
{
    long us = cpu_us + (clock == CLOCK_THREAD_CPUTIME_ID ? 0 : idle_us);
    *ret_time = (struct timespec){us / 1000000, us % 1000000 * 1000};
    return 0;
}

/* Returns the milliseconds that an endless match gets. */
static long run_endlessly(const char *route, uint16_t spent_us)
{
    long start_us = cpu_us;
    match_budget_begin(route, spent_us);
    while (!match_budget_is_spent()) {
        cpu_us += 50;
    }
    (void)match_budget_end();
    return (cpu_us - start_us) / 1000;
}

static void a_namespace_spends_only_its_own_share(void **state UNUSED)
{
    long total_ms = 0;
    for (int i = 0; i < 100; i++) {
        total_ms += run_endlessly("slow/a", 0);
    }
    assert_in_range(total_ms, 200, 300);
    assert_int_equal(run_endlessly("slow/b", 0), 1);
    assert_int_equal(run_endlessly("other/a", 0), 50);
    idle_us += 1000000;
    assert_int_equal(run_endlessly("slow/a", 0), 50);
}

static void the_phases_of_a_request_add_up(void **state UNUSED)
{
    assert_int_equal(run_endlessly("phases/a", 40000), 10);
}

static void preemption_does_not_count(void **state UNUSED)
{
    match_budget_begin("preempted/a", 0);
    for (int i = 0; i < 100; i++) {
        idle_us += 1000000;
        assert_false(match_budget_is_spent());
    }
    assert_in_range(match_budget_end(), 0, 100);
}

static void counted_work_replaces_the_clock(void **state UNUSED)
{
    static int64_t left = 2;
    work_left = &left;
    match_budget_begin("counted/a", 0);
    for (int i = 0; i < 3; i++) {
        cpu_us += 1000000;
        assert_int_equal(match_budget_is_spent(), i == 2);
        work_count(1);
    }
    assert_int_equal(match_budget_end(), 0);
    work_left = NULL;
    assert_int_equal(run_endlessly("counted/a", 0), 50);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_namespace_spends_only_its_own_share),
        cmocka_unit_test(the_phases_of_a_request_add_up),
        cmocka_unit_test(preemption_does_not_count),
        cmocka_unit_test(counted_work_replaces_the_clock),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
