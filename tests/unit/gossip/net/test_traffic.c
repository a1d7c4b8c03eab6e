#include "tests/support/unit.h"

#include "gossip/core/gossip.h"
#include "gossip/net/net_impl.h"

static void test_peers(void **state)
{
    (void)state;
    struct traffic *table = NULL;
    assert_true(traffic_of(table, 1, TRAFFIC_IN) == 0);
    traffic_count(&table, 1, TRAFFIC_IN, 10);
    traffic_count(&table, 1, TRAFFIC_OUT, 3);
    traffic_count(&table, 2, TRAFFIC_IN, 7);
    traffic_count(&table, 1, TRAFFIC_IN, 10);
    assert_true(traffic_of(table, 1, TRAFFIC_IN) == 20);
    assert_true(traffic_of(table, 1, TRAFFIC_OUT) == 3);
    assert_true(traffic_of(table, 2, TRAFFIC_IN) == 7);
    for (uint64_t id = 10; id < 10 + 4 * (uint64_t)GOSSIP_MEMBERS_MAX; id++) {
        traffic_count(&table, id, TRAFFIC_OUT, 1);
    }
    assert_int_equal(HASH_COUNT(table), 2 * GOSSIP_MEMBERS_MAX);
    assert_true(traffic_of(table, 1, TRAFFIC_IN) == 20);
    traffic_clear(&table);
    assert_null(table);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_peers)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
