/*
 * crash_report: the rule for blocks, the bounds of the history, and authenticated datagrams.
 */
#include "tests/support/unit.h"

#include "node/control/crash/crash_report.h"

#define MINUTE UINT64_C(60000)
#define START  (1000 * MINUTE)

enum { ROUTE = 0x100, OTHER = 0x200 };

static struct crash_history history;

static bool add(uint64_t subject, uint64_t at_ms)
{
    static uint64_t id;
    return crash_history_add(&history, &(const struct crash){++id, at_ms, subject}, at_ms);
}

static int reset(void **state)
{
    (void)state;
    history.count = 0;
    return 0;
}

static void three_crashes_in_five_minutes_block_for_five(void **state)
{
    (void)state;
    const uint64_t last = START + 5 * MINUTE;
    assert_true(add(ROUTE, last) && add(OTHER, last) && add(ROUTE | CRASH_HANDSHAKE, START));
    assert_int_equal(crash_blocked_until(&history, ROUTE, 0, last), 0);
    assert_true(add(ROUTE, START + MINUTE));
    assert_int_equal(crash_blocked_until(&history, ROUTE, 0, last), last + 5 * MINUTE);
    assert_int_equal(crash_blocked_until(&history, OTHER, 0, last), 0);
    assert_int_equal(crash_blocked_until(&history, ROUTE, last + 1, last + 2), 0);
    assert_false(crash_history_expire(&history, last + 5 * MINUTE - 1));
    assert_int_not_equal(crash_blocked_until(&history, ROUTE, 0, last + 5 * MINUTE - 1), 0);
    assert_int_equal(crash_blocked_until(&history, ROUTE, 0, last + 5 * MINUTE), 0);
    assert_true(crash_history_expire(&history, last + 10 * MINUTE));
    assert_int_equal(history.count, 0);
}

static void slower_crashes_never_block(void **state)
{
    (void)state;
    for (uint64_t now = START; now < START + 60 * MINUTE; now += 5 * MINUTE / 2 + 1) {
        assert_true(add(ROUTE, now));
        assert_int_equal(crash_blocked_until(&history, ROUTE, 0, now), 0);
    }
}

static void a_late_crash_does_not_end_a_block(void **state)
{
    (void)state;
    const uint64_t last = START + 4 * MINUTE;
    assert_true(add(ROUTE, START) && add(ROUTE, START) && add(ROUTE, last));
    assert_true(add(ROUTE, last + 2 * MINUTE));
    assert_int_equal(crash_blocked_until(&history, ROUTE, 0, last + 2 * MINUTE), last + 5 * MINUTE);
}

static void the_history_takes_only_new_and_recent_crashes_of_routes(void **state)
{
    (void)state;
    const struct crash crash = {1000000, START, ROUTE};
    assert_false(crash_history_add(&history, &crash, START + 10 * MINUTE));
    assert_false(crash_history_add(&history, &crash, START - 2 * MINUTE));
    assert_true(crash_history_add(&history, &crash, START));
    assert_false(crash_history_add(&history, &crash, START));
    assert_false(add(0, START));
    for (uint64_t i = 1; i <= CRASH_HISTORY_MAX; i++) {
        assert_true(add(OTHER, START + i));
    }
    assert_false(add(ROUTE, START));
    assert_int_equal(history.count, CRASH_HISTORY_MAX);
    assert_int_equal(history.items[CRASH_HISTORY_MAX - 1].wall_ms, START + 1);
}

static void a_datagram_needs_one_of_the_keys(void **state)
{
    (void)state;
    const struct crash_key keys[] = {{{1, 2}}, {{3, 4}}};
    const struct crash_report sent = {7, 6, true, {{1, START, ROUTE}, {2, START - 1, ROUTE}}};
    struct crash_report got;
    uint8_t bytes[CRASH_DATAGRAM_BYTES];
    crash_report_encode(&sent, bytes);
    crash_datagram_sign(&keys[1], bytes);
    assert_false(crash_datagram_open(keys, 1, bytes, sizeof(bytes), &got));
    assert_false(crash_datagram_open(keys, 2, bytes, sizeof(bytes) - 1, &got));
    for (size_t i = 0; i < sizeof(bytes); i++) {
        bytes[i] ^= 1;
        assert_false(crash_datagram_open(keys, 2, bytes, sizeof(bytes), &got));
        bytes[i] ^= 1;
    }
    assert_true(crash_datagram_open(keys, 2, bytes, sizeof(bytes), &got));
    assert_true(got.member == 7 && got.was_serving);
    assert_string_equal(crash_signal_name(got.signal), "SIGABRT");
    assert_memory_equal(got.crashes, sent.crashes, sizeof(sent.crashes));
}

static bool blocks(uint64_t subject, uint64_t now_ms)
{
    uint64_t subjects[2 * CRASH_HISTORY_MAX];
    (void)crash_history_expire(&history, now_ms);
    crash_config_set_blocked(subjects, crash_blocked_config(&history, now_ms, subjects));
    return crash_config_is_blocked(subject);
}

static void the_block_of_an_object_outlasts_time_and_other_crashes(void **state)
{
    (void)state;
    uint64_t object = crash_object_subject(1, "a/b", 3, 7);
    assert_true(add(object, START));
    assert_false(blocks(object, START));
    assert_true(add(object, 2 * START));
    assert_false(blocks(crash_tenant("a", 1), 2 * START));
    for (uint64_t i = 0; i <= CRASH_HISTORY_MAX; i++) {
        assert_true(add(ROUTE, 3 * START + i));
    }
    assert_true(blocks(object, 1000 * START));
    assert_false(blocks(crash_object_subject(1, "a/b", 3, 8), 1000 * START));
}

static void the_blocks_of_documents_and_tenants_expire(void **state)
{
    (void)state;
    uint64_t tenant = crash_tenant("a", 1);
    uint64_t document = crash_document_subject(tenant, 1);
    assert_true(add(document, START));
    assert_false(blocks(tenant, START));
    assert_true(add(crash_object_subject(1, "a/b", 3, 7), START + MINUTE));
    assert_true(blocks(tenant, START + 9 * MINUTE));
    assert_false(blocks(tenant, START + 10 * MINUTE));
    assert_true(blocks(document, START + 59 * MINUTE));
    assert_false(blocks(document, START + 60 * MINUTE));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(the_block_of_an_object_outlasts_time_and_other_crashes, reset),
        cmocka_unit_test_setup(the_blocks_of_documents_and_tenants_expire, reset),
        cmocka_unit_test_setup(three_crashes_in_five_minutes_block_for_five, reset),
        cmocka_unit_test_setup(slower_crashes_never_block, reset),
        cmocka_unit_test_setup(a_late_crash_does_not_end_a_block, reset),
        cmocka_unit_test_setup(the_history_takes_only_new_and_recent_crashes_of_routes, reset),
        cmocka_unit_test(a_datagram_needs_one_of_the_keys),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
