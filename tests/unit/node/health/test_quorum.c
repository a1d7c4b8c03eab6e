/*
 * quorum: whose votes make a verdict, and when time alone does.
 */
#include "tests/support/unit.h"

#include "node/health/quorum.h"

static const struct check_pace pace = {
    .interval_ms = 5000, .interval_down_ms = 1000, .timeout_ms = 1000, .rise = 2, .fall = 3};

static enum check_vote decide(struct quorum *quorum, size_t up, size_t down,
                              enum check_vote verdict, uint64_t now_ms)
{
    const struct quorum_votes votes = {.expected = 3, .up = up, .down = down};
    return quorum_decide(quorum, &votes, &pace, verdict, now_ms);
}

static void a_quorum_decides(void **state)
{
    (void)state;
    static const struct {
        size_t up, down;
        enum check_vote before, after;
    } rows[] = {
        {3, 0, CHECK_UNKNOWN, CHECK_UP}, {2, 1, CHECK_DOWN, CHECK_UP},
        {1, 2, CHECK_UP, CHECK_DOWN},    {0, 3, CHECK_UNKNOWN, CHECK_DOWN},
        {1, 1, CHECK_UP, CHECK_UP},      {1, 1, CHECK_DOWN, CHECK_DOWN},
        {0, 0, CHECK_UP, CHECK_UP},      {2, 2, CHECK_UP, CHECK_UP},
        {0, 2, CHECK_UP, CHECK_DOWN},    {2, 0, CHECK_DOWN, CHECK_UP},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct quorum quorum = {0};
        assert_int_equal(decide(&quorum, rows[i].up, rows[i].down, rows[i].before, 1000),
                         rows[i].after);
    }
}

static void quorums_of_other_numbers(void **state)
{
    (void)state;
    static const size_t expected[] = {1, 2, 3, 5, 7};
    static const size_t needed[] = {1, 2, 2, 3, 4};
    for (size_t i = 0; i < ARRAY_LEN(expected); i++) {
        struct quorum quorum = {0};
        assert_int_equal(quorum_of(expected[i]), needed[i]);
        struct quorum_votes votes = {.expected = expected[i], .down = needed[i]};
        assert_int_equal(quorum_decide(&quorum, &votes, &pace, CHECK_UP, 1), CHECK_DOWN);
    }
}

static void a_lone_observer_needs_twice_as_long(void **state)
{
    (void)state;
    struct quorum quorum = {0};
    assert_int_equal(decide(&quorum, 0, 1, CHECK_UP, 1000), CHECK_UP);
    assert_int_equal(decide(&quorum, 0, 1, CHECK_UP, 3999), CHECK_UP);
    assert_int_equal(quorum.lone, CHECK_DOWN);
    /* It changes its mind: from the beginning. */
    assert_int_equal(decide(&quorum, 1, 0, CHECK_UP, 4000), CHECK_UP);
    assert_int_equal(quorum.lone, CHECK_UNKNOWN);
    assert_int_equal(decide(&quorum, 0, 1, CHECK_UP, 5000), CHECK_UP);
    assert_int_equal(decide(&quorum, 0, 1, CHECK_UP, 7999), CHECK_UP);
    assert_int_equal(decide(&quorum, 0, 1, CHECK_UP, 8000), CHECK_DOWN);
    assert_int_equal(decide(&quorum, 1, 0, CHECK_DOWN, 9000), CHECK_DOWN);
    assert_int_equal(decide(&quorum, 1, 0, CHECK_DOWN, 11000), CHECK_UP);
}

static void split_votes_without_a_quorum_keep_the_verdict(void **state UNUSED)
{
    static const enum check_vote verdicts[] = {CHECK_UNKNOWN, CHECK_UP, CHECK_DOWN};
    const struct quorum_votes votes = {.expected = 5, .up = 1, .down = 1};
    for (size_t i = 0; i < ARRAY_LEN(verdicts); i++) {
        struct quorum quorum = {0};
        assert_int_equal(quorum_decide(&quorum, &votes, &pace, verdicts[i], 1000), verdicts[i]);
        assert_int_equal(quorum_decide(&quorum, &votes, &pace, verdicts[i], 90000), verdicts[i]);
    }
}

static void help_is_wanted_after_an_interval(void **state)
{
    (void)state;
    struct quorum quorum = {0};
    (void)decide(&quorum, 1, 0, CHECK_UP, 1000);
    assert_false(quorum_wants_help(&quorum, &pace, 1000 + 5000 + QUORUM_LATE_MS - 1));
    assert_true(quorum_wants_help(&quorum, &pace, 1000 + 5000 + QUORUM_LATE_MS));
    (void)decide(&quorum, 1, 1, CHECK_UP, 9000);
    assert_false(quorum_wants_help(&quorum, &pace, 90000));
}

static void freshness_and_hold(void **state)
{
    (void)state;
    assert_true(quorum_is_fresh(&pace, 1000, 1000 + 3 * 5000 + 1999));
    assert_false(quorum_is_fresh(&pace, 1000, 1000 + 3 * 5000 + 2000));
    struct check_pace hasty = pace;
    assert_int_equal(quorum_hold_ms(&hasty), 5000);
    hasty.fall = 1;
    assert_int_equal(quorum_hold_ms(&hasty), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_quorum_decides),
        cmocka_unit_test(quorums_of_other_numbers),
        cmocka_unit_test(a_lone_observer_needs_twice_as_long),
        cmocka_unit_test(split_votes_without_a_quorum_keep_the_verdict),
        cmocka_unit_test(help_is_wanted_after_an_interval),
        cmocka_unit_test(freshness_and_hold),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
