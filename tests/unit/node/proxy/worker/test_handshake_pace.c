/*
 * New handshakes get half of a busy worker's time, and all of an otherwise idle worker's.
 */
#include "node/proxy/worker/handshake_pace.h"

#include "tests/support/unit.h"

static const uint64_t ms = 1000000;

static void test_handshakes_yield_for_as_long_as_they_took(void **state)
{
    (void)state;
    struct handshake_pace pace = {.accepted = 2};
    handshake_pace_record(&pace, 96 * ms, 100 * ms);
    assert_int_equal(pace.accepted, 0);
    assert_int_equal(handshake_pace_allowance(&pace, 100 * ms, 0), 1);
    assert_int_equal(handshake_pace_allowance(&pace, 101 * ms, 1), 0);
    assert_int_equal(handshake_pace_allowance(&pace, 103 * ms, 1), 1);
    assert_int_equal(handshake_pace_allowance(&pace, 107 * ms, 128), 3);
    assert_int_equal(handshake_pace_allowance(&pace, 107 * ms, 32), 2);
    assert_int_equal(handshake_pace_allowance(&pace, 107 * ms, 31), 1); /* it was stalled */
    assert_int_equal(handshake_pace_allowance(&pace, 107 * ms, 0), 1);  /* it was idle */
}

static void test_cheap_handshakes_run_in_groups(void **state)
{
    (void)state;
    struct handshake_pace pace = {.accepted = 10};
    handshake_pace_record(&pace, 0, ms);
    assert_int_equal(handshake_pace_allowance(&pace, ms, 0), 4);
    assert_int_equal(handshake_pace_allowance(&pace, ms * 13 / 10, 1), 0);
    assert_int_equal(handshake_pace_allowance(&pace, ms * 14 / 10, 1), 4);
}

static void test_rsa_handshakes_run_alone_on_a_fast_cpu(void **state)
{
    (void)state;
    struct handshake_pace pace = {.accepted = 1};
    handshake_pace_record(&pace, 0, ms * 4 / 10);
    assert_int_equal(handshake_pace_allowance(&pace, ms, 0), 1);
}

static void test_a_stall_does_not_block_handshakes(void **state)
{
    (void)state;
    struct handshake_pace pace = {.accepted = 1};
    handshake_pace_record(&pace, 0, 9000 * ms);
    assert_int_equal(handshake_pace_allowance(&pace, 9006 * ms, 1), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_handshakes_yield_for_as_long_as_they_took),
        cmocka_unit_test(test_cheap_handshakes_run_in_groups),
        cmocka_unit_test(test_rsa_handshakes_run_alone_on_a_fast_cpu),
        cmocka_unit_test(test_a_stall_does_not_block_handshakes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
