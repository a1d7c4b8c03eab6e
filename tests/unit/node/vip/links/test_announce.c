/*
 * When announcements go, with virtual time.
 */
#include "node/vip/links/announce.h"
#include "tests/support/unit.h"

static void test_schedule(void **state)
{
    (void)state;
    static const uint64_t wanted[] = {0, 100, 300, 1400, 2500, 5000, 65000, 125000};
    struct announce announce = {0};
    assert_int_equal(announce_due(&announce), UINT64_MAX);
    assert_true(announce_start(&announce, 1000));
    for (size_t i = 0; i < ARRAY_LEN(wanted); i++) {
        assert_int_equal(announce_due(&announce), 1000 + wanted[i]);
        announce_sent(&announce, announce_due(&announce));
    }
    announce_stop(&announce);
    assert_int_equal(announce_due(&announce), UINT64_MAX);
}

static void test_late_frames_are_not_made_up_for(void **state)
{
    (void)state;
    struct announce announce = {0};
    assert_true(announce_start(&announce, 0));
    announce_sent(&announce, 0);
    announce_sent(&announce, 2000); /* 0.1, 0.3 and 1.4 s have passed */
    assert_int_equal(announce_due(&announce), 2500);
    announce_sent(&announce, 700000);
    assert_int_equal(announce_due(&announce), 760000);
}

static void test_starts_are_limited(void **state)
{
    (void)state;
    struct announce announce = {0};
    assert_true(announce_start(&announce, 0));
    announce_sent(&announce, 0);
    assert_false(announce_start(&announce, 99));
    assert_int_equal(announce_due(&announce), 100);
    assert_true(announce_start(&announce, 100));
    assert_int_equal(announce_due(&announce), 100);
    announce_stop(&announce);
    assert_true(announce_start(&announce, 101)); /* held anew */
}

static void test_repeats_keep_the_schedule(void **state)
{
    (void)state;
    static const uint64_t expected[] = {1003, 1006, 1100, 1300};
    struct announce announce = {0};
    assert_true(announce_start(&announce, 1000));
    announce_sent(&announce, 1000);
    announce_repeat(&announce, 1000);
    for (size_t i = 0; i < ARRAY_LEN(expected); i++) {
        assert_int_equal(announce_due(&announce), expected[i]);
        announce_sent(&announce, expected[i]);
    }
}

static void test_budget(void **state)
{
    (void)state;
    struct announce_budget budget = {0};
    unsigned sent = 0;
    for (uint64_t now = 5000; now < 6000; now++) {
        while (announce_take(&budget, 2, now)) {
            sent += 2;
        }
        uint64_t ready = announce_ready(&budget, 2, now);
        assert_true(ready > now && ready <= now + 2);
    }
    assert_in_range(sent, ANNOUNCE_FRAMES_PER_S, ANNOUNCE_FRAMES_PER_S + ANNOUNCE_BURST);
    assert_int_equal(announce_ready(&budget, 2, 100000), 100000);
    assert_true(announce_take(&budget, ANNOUNCE_BURST, 100000)); /* no more than a burst is saved */
    assert_false(announce_take(&budget, 1, 100000));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_schedule),
        cmocka_unit_test(test_late_frames_are_not_made_up_for),
        cmocka_unit_test(test_starts_are_limited),
        cmocka_unit_test(test_repeats_keep_the_schedule),
        cmocka_unit_test(test_budget),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
