/* Rumors take effect in causal order, and local writes reach the disk in that order. */
#include "tests/unit/gossip/core/remote.h"

static void an_early_rumor_waits_for_the_writes_before_it(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(2);
    rig_rumor(rig, 1, 3, "c", NULL);
    rig_rumor(rig, 1, 2, "open", NULL);
    rig_rumor(rig, 1, 2, "open", NULL);
    assert_int_equal(rig->applied, 0);
    assert_int_equal(rig_counter(rig, COUNT_rumours_held), 2);
    rig_rumor(rig, 1, 1, "protected", NULL);
    assert_int_equal(rig->applied, 3);
    assert_int_equal(gossip_frontier_of(rig->core, (struct origin){1, 1}), 3);
    assert_int_equal(rig->core->order.early_count, 0);
    rig_free(rig);
}

static void a_rumor_waits_for_what_its_writer_had_seen(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(2);
    rig_rumor(rig, 2, 1, "open", &(struct dot){{1, 1}, 1});
    assert_null(rig_find(rig, "open"));
    rig_rumor(rig, 1, 1, "protected", NULL);
    assert_non_null(rig_find(rig, "open"));
    rig_free(rig);
}

static void a_missing_write_is_fetched_and_time_never_releases_the_rumor(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(2);
    rig_rumor(rig, 2, 2, "open", NULL);
    rig_pass(rig, 350);
    assert_int_equal(rig_counter(rig, COUNT_syncs_started), 1);
    assert_int_not_equal(member_find(rig->core, 2)->sync_stream, 0);
    rig_pass(rig, 20000);
    assert_null(rig_find(rig, "open"));
    assert_int_equal(rig->core->order.early_count, 0);
    rig_free(rig);
}

static void a_sync_releases_the_rumor(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(2);
    rig_rumor(rig, 1, 41, "open", NULL);
    rig_peer_opens(rig, 2, 2, 7);
    rig_peer_sends_row(rig, 2, "protected", 1, 40);
    assert_int_equal(rig->applied, 0);
    rig_peer_ends(rig, 2, 1, 40);
    assert_non_null(rig_find(rig, "open"));
    rig_free(rig);
}

static void early_rumors_are_bounded_and_their_numbers_are_reported(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(2);
    for (uint64_t seq = 2; seq < EARLY_MAX + 50; seq++) {
        rig_rumor(rig, 1, seq, "a", NULL);
    }
    assert_int_equal(rig->core->order.early_count, EARLY_MAX);
    struct gossip_summary summary;
    summary_make(rig->core, member_find(rig->core, 1), &summary);
    assert_int_equal(summary.acked_seq, 0);
    assert_int_equal(summary.known_seq, EARLY_MAX + 49);
    rig_free(rig);
}

static size_t dependencies_of_next_write(struct rig *rig)
{
    struct err_info err;
    assert_int_equal(rig_write(rig, "mine", "value", &err), RC_OK);
    rig_disk(rig, RC_OK);
    return rig_sent(rig, PART_CHANGE_SET, 3)->part.frontier_count;
}

static void a_write_names_only_dependencies_that_nothing_implies(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(3);
    rig_rumor(rig, 1, 1, "a", NULL);
    rig_rumor(rig, 2, 1, "b", &(struct dot){{1, 1}, 1});
    assert_int_equal(dependencies_of_next_write(rig), 1);
    assert_int_equal(dependencies_of_next_write(rig), 0);
    rig_rumor(rig, 1, 2, "a", NULL);
    rig_rumor(rig, 2, 2, "b", NULL);
    assert_int_equal(dependencies_of_next_write(rig), 2);
    rig_free(rig);
}

static void a_write_depends_on_loose_rows_but_not_on_what_a_vector_names(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(3);
    rig_rumor(rig, 1, 1, "a", NULL);
    rig_rumor(rig, 2, 1, "b", NULL);
    assert_int_equal(dependencies_of_next_write(rig), 2);
    struct row *longer = row_copy(rig_find(rig, "b"), (struct dot[]){{{1, 1}, 5}, {{2, 1}, 1}}, 2);
    assert_true(apply_row(rig->core, longer, true, &(bool){false}));
    mem_free(longer);
    assert_int_equal(dependencies_of_next_write(rig), 0);
    struct rig_row memory;
    const struct row *loose = rig_row(&memory, "c", 1, 4, 1699999000000U, false);
    assert_true(apply_row(rig->core, loose, true, &(bool){false}));
    assert_int_equal(dependencies_of_next_write(rig), 1);
    rig_free(rig);
}

static void a_write_is_stored_only_after_the_remote_writes_before_it(void **state)
{
    (void)state;
    const int results[] = {RC_OK, RC_NO_SPACE};
    for (size_t i = 0; i < ARRAY_LEN(results); i++) {
        struct rig *rig = rig_with_peers(2);
        struct err_info err;
        rig_rumor(rig, 1, 1, "protected", NULL);
        assert_int_equal(rig_write(rig, "open", "value", &err), RC_OK);
        assert_int_equal(rig->token_count, 1);
        rig_answer(rig, results[i]);
        rig_disk(rig, RC_OK);
        assert_int_equal(rig->writes_done, 1);
        assert_int_equal(rig->written_rc, results[i]);
        assert_int_equal(rig_find(rig, "open") != NULL, results[i] == RC_OK);

        /* A write after the failure does not wait for the batch's backoff. */
        assert_int_equal(rig_write(rig, "again", "value", &err), RC_OK);
        rig_disk(rig, RC_OK);
        rig_pass(rig, 250);
        assert_non_null(rig_find(rig, "again"));
        rig_free(rig);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_early_rumor_waits_for_the_writes_before_it),
        cmocka_unit_test(a_rumor_waits_for_what_its_writer_had_seen),
        cmocka_unit_test(a_missing_write_is_fetched_and_time_never_releases_the_rumor),
        cmocka_unit_test(a_sync_releases_the_rumor),
        cmocka_unit_test(early_rumors_are_bounded_and_their_numbers_are_reported),
        cmocka_unit_test(a_write_names_only_dependencies_that_nothing_implies),
        cmocka_unit_test(a_write_depends_on_loose_rows_but_not_on_what_a_vector_names),
        cmocka_unit_test(a_write_is_stored_only_after_the_remote_writes_before_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
