/* Writes that a node generates lose to concurrent ones, and stay clear of the quarantine. */
#include "tests/unit/gossip/core/rig.h"

#define DAY_MS (UINT64_C(24) * 3600 * 1000)

static struct rig *started(void)
{
    struct rig *rig = rig_new(0);
    rig_start(rig);
    return rig;
}

static const struct row *generate(struct rig *rig, uint32_t flags)
{
    const struct gossip_change change = {.kind = 1,
                                         .flags = flags | ROW_GENERATED,
                                         .id = "key",
                                         .id_len = 3,
                                         .value = "generated",
                                         .value_len = 9};
    struct err_info err;
    uint64_t write = 0;
    assert_int_equal(gossip_write(rig->core, &change, 1, rig->now, &write, &err), RC_OK);
    rig_disk(rig, RC_OK);
    const struct row *row = rig_find(rig, "key");
    assert_int_equal(row->flags, flags);
    assert_int_equal(row->dot.origin.node, RIG_ID);
    assert_int_equal(row_check(row, &err), RC_OK);
    return row;
}

/* Merges a write of `origin` that is age_days old. Returns the writer of the winning version. */
static uint64_t merge(struct rig *rig, uint64_t origin, uint64_t age_days)
{
    struct rig_row memory;
    bool changed = false;
    uint64_t wall_ms = rig->now.wall_ms - age_days * DAY_MS;
    assert_true(
        apply_row(rig->core, rig_row(&memory, "key", origin, 1, wall_ms, false), true, &changed));
    return rig_find(rig, "key")->dot.origin.node;
}

static void test_new_node_loses_to_a_write_of_any_age(void **state)
{
    (void)state;
    struct rig *rig = started();
    (void)generate(rig, 0);
    assert_int_equal(merge(rig, 1, 3650), 1);
    rig_free(rig);
}

static void test_first_generated_row_stays(void **state)
{
    (void)state;
    struct rig *first = started();
    struct rig *second = started();
    second->now.wall_ms += DAY_MS;
    assert_true(row_compare(generate(first, 0), generate(second, 0)) > 0);
    rig_free(first);
    rig_free(second);
}

static void test_renewal_and_deletion_lose_to_a_concurrent_write(void **state)
{
    (void)state;
    for (uint32_t flags = 0; flags <= ROW_TOMBSTONE; flags++) {
        struct rig *rig = started();
        (void)merge(rig, 1, 200);
        (void)generate(rig, flags);
        rig_pass(rig, 61000); /* long enough to purge old tombstones */
        assert_non_null(rig_find(rig, "key"));
        assert_int_equal(merge(rig, 2, 30), 2);
        rig_free(rig);
    }
}

static void test_peer_with_a_higher_floor_accepts_it(void **state)
{
    (void)state;
    struct rig *rig = started();
    struct rig *peer = started();
    kv_raise_floor(&rig->core->kv, (rig->now.wall_ms - 400 * DAY_MS) << 16);
    kv_raise_floor(&peer->core->kv, (rig->now.wall_ms - 90 * DAY_MS) << 16);
    assert_int_equal(absence_judge(peer->core, generate(rig, 0)), ABSENCE_NONE);
    assert_int_equal(merge(rig, 1, 30), 1);
    rig_free(rig);
    rig_free(peer);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_new_node_loses_to_a_write_of_any_age),
        cmocka_unit_test(test_first_generated_row_stays),
        cmocka_unit_test(test_renewal_and_deletion_lose_to_a_concurrent_write),
        cmocka_unit_test(test_peer_with_a_higher_floor_accepts_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
