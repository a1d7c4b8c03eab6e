/*
 * What the guard remembers of what it is told.
 */
#include "node/vip/guard_state.h"
#include "tests/support/unit.h"

static struct guard_state state_of_test;

static bool tell(const struct guard_record *record)
{
    return guard_take(&state_of_test, record, guard_record_size(record));
}

static struct guard_record address(enum guard_op op, uint32_t last, int ifindex)
{
    struct guard_record record = {.op = op, .ifindex = ifindex};
    record.address.in4.sin_family = AF_INET;
    record.address.in4.sin_addr.s_addr = htonl(0x0a000000 + last);
    return record;
}

static int setup(void **state)
{
    (void)state;
    memset(&state_of_test, 0, sizeof(state_of_test));
    return 0;
}

static void test_addresses(void **state)
{
    (void)state;
    struct guard_record one = address(GUARD_HOLD, 1, 2), two = address(GUARD_HOLD, 1, 3);
    assert_true(guard_idle(&state_of_test));
    assert_true(tell(&one));
    assert_true(tell(&one));
    assert_true(tell(&two)); /* the same address on another link */
    assert_int_equal(state_of_test.address_count, 2);
    assert_false(guard_idle(&state_of_test));
    one.op = two.op = GUARD_DROP;
    assert_true(tell(&one));
    assert_true(tell(&one));
    assert_int_equal(state_of_test.address_count, 1);
    assert_int_equal(state_of_test.addresses[0].ifindex, 3);
    assert_true(tell(&two));
    assert_true(guard_idle(&state_of_test));
}

static void test_it_is_bounded(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < GUARD_ADDRESSES_MAX; i++) {
        struct guard_record record = address(GUARD_HOLD, i, 2);
        assert_true(tell(&record));
    }
    struct guard_record more = address(GUARD_HOLD, GUARD_ADDRESSES_MAX, 2);
    assert_false(tell(&more));
    for (int i = 1; i <= GUARD_ARPS_MAX + 1; i++) {
        struct guard_record record = {.op = GUARD_ARP, .ifindex = i};
        assert_int_equal(tell(&record), i <= GUARD_ARPS_MAX);
    }
}

static void test_settings_and_wills(void **state)
{
    (void)state;
    struct guard_record arp = {.op = GUARD_ARP, .ifindex = 2, .ignore = 1, .announce = 2};
    assert_true(tell(&arp));
    arp.ignore = 0;
    assert_true(tell(&arp));
    assert_int_equal(state_of_test.arp_count, 1);
    assert_int_equal(state_of_test.arps[0].ignore, 0);
    arp.op = GUARD_ARP_KEEP;
    assert_true(tell(&arp));
    assert_true(guard_idle(&state_of_test));

    struct guard_record will = address(GUARD_WILL, 1, 0);
    will.slot = VIP_WILLS_MAX - 1;
    will.len = 3;
    memcpy(will.bytes, "abc", 3);
    assert_true(tell(&will));
    assert_false(guard_idle(&state_of_test));
    assert_memory_equal(state_of_test.wills[VIP_WILLS_MAX - 1].bytes, "abc", 3);
    will.slot = VIP_WILLS_MAX;
    assert_false(tell(&will));
    will.slot = VIP_WILLS_MAX - 1;
    will.len = 0;
    will.address.sa.sa_family = AF_UNSPEC;
    assert_true(tell(&will));
    assert_true(guard_idle(&state_of_test));
}

static void test_nonsense(void **state)
{
    (void)state;
    struct guard_record record = address(GUARD_HOLD, 1, 2);
    size_t len = guard_record_size(&record);
    for (size_t cut = 0; cut < len; cut++) {
        assert_false(guard_take(&state_of_test, &record, cut));
    }
    record.len = 9; /* says that there is more than came */
    assert_false(guard_take(&state_of_test, &record, len));
    record.len = VIP_WILL_BYTES_MAX + 1;
    assert_false(guard_take(&state_of_test, &record, sizeof(record)));
    record = address(GUARD_HOLD, 1, 0);
    assert_false(tell(&record));
    record = address(GUARD_HOLD, 1, 2);
    record.address.sa.sa_family = AF_UNIX;
    assert_false(tell(&record));
    record = address(GUARD_ROUTE_GONE + 1, 1, 2);
    assert_false(tell(&record));
    assert_true(guard_idle(&state_of_test));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(test_addresses, setup),
        cmocka_unit_test_setup(test_it_is_bounded, setup),
        cmocka_unit_test_setup(test_settings_and_wills, setup),
        cmocka_unit_test_setup(test_nonsense, setup),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
