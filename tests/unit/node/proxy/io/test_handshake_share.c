/*
 * The handshake thread gets frequent handshakes for as long as it also gets CPU time.
 */
#include "tests/support/unit.h"

#include "node/proxy/io/handshake_share.h"

static const uint64_t ms = 1000000;

/* Runs jobs back to back. Returns how many finished before the thread was starved, up to `count`.
 */
static int run_jobs(struct handshake_share *share, uint64_t *now, int count, uint64_t wall_ns,
                    uint64_t cpu_ns)
{
    for (int i = 0; i < count; i++) {
        handshake_share_wake(share, *now);
        *now += wall_ns;
        if (handshake_share_is_starved(share, *now, false)) {
            return i;
        }
        handshake_share_done(share, *now, cpu_ns);
    }
    return count;
}

static void test_rare_handshakes_stay_on_the_worker(void **state)
{
    (void)state;
    struct handshake_share share = {0};
    assert_false(handshake_share_is_frequent(&share, 1000 * ms));
    assert_true(handshake_share_is_frequent(&share, 1049 * ms));
    assert_false(handshake_share_is_frequent(&share, 1099 * ms));
    assert_false(handshake_share_is_starved(&share, 9000 * ms, true));
}

static void test_a_third_of_a_cpu_is_enough(void **state)
{
    (void)state;
    struct handshake_share share = {0};
    uint64_t now = 1000 * ms;
    assert_int_equal(run_jobs(&share, &now, 1000, 3 * ms, ms), 1000);
    assert_int_equal(run_jobs(&share, &now, 1000, 4 * ms, ms), 25);
}

static void test_slow_keys_are_not_starvation(void **state)
{
    (void)state;
    struct handshake_share share = {0};
    uint64_t now = 1000 * ms;
    handshake_share_wake(&share, now);
    now += 40 * ms;
    handshake_share_done(&share, now, 40 * ms);
    assert_int_equal(run_jobs(&share, &now, 100, 50 * ms, 40 * ms), 100);
}

static void test_new_jobs_do_not_hide_a_stuck_one(void **state)
{
    (void)state;
    struct handshake_share share = {0};
    handshake_share_wake(&share, 1000 * ms);
    assert_false(handshake_share_is_frequent(&share, 1020 * ms));
    assert_false(handshake_share_is_starved(&share, 1025 * ms, false));
    assert_true(handshake_share_is_starved(&share, 1026 * ms, false));
    handshake_share_take_over(&share, 1026 * ms);
    assert_true(handshake_share_is_taken_over(&share, 1030 * ms));
    assert_false(handshake_share_is_starved(&share, 1200 * ms, false));
    handshake_share_done(&share, 1200 * ms, ms);
    assert_false(handshake_share_is_starved(&share, 1300 * ms, true));
}

static void test_takeovers_double_until_the_thread_recovers(void **state)
{
    (void)state;
    static const uint64_t lengths[] = {250, 500, 1000, 2000, 4000, 8000, 16000, 16000};
    struct handshake_share share = {0};
    uint64_t now = 1000 * ms;
    for (size_t i = 0; i < ARRAY_LEN(lengths); i++) {
        handshake_share_take_over(&share, now);
        now += lengths[i] * ms;
        assert_true(handshake_share_is_taken_over(&share, now - 1));
        assert_false(handshake_share_is_taken_over(&share, now));
    }
    assert_int_equal(run_jobs(&share, &now, 50, ms, ms), 50);
    handshake_share_take_over(&share, now);
    assert_false(handshake_share_is_taken_over(&share, now + 250 * ms));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_rare_handshakes_stay_on_the_worker),
        cmocka_unit_test(test_a_third_of_a_cpu_is_enough),
        cmocka_unit_test(test_slow_keys_are_not_starvation),
        cmocka_unit_test(test_new_jobs_do_not_hide_a_stuck_one),
        cmocka_unit_test(test_takeovers_double_until_the_thread_recovers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
