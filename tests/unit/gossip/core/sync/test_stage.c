/* A sync session takes effect whole or not at all. */
#include "tests/unit/gossip/core/remote.h"

static uint64_t frontier(const struct rig *rig)
{
    return gossip_frontier_of(rig->core, (struct origin){5, 1});
}

static void rows_and_marks_take_effect_at_the_end_in_one_batch(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(2);
    size_t persists = rig->persists;
    rig_peer_opens(rig, 2, 1, 7);
    rig_peer_sends_row(rig, 2, "open", 5, 1);
    rig_peer_sends_row(rig, 2, "protected", 5, 2);
    assert_non_null(rig_sent(rig, PART_CREDIT, 0));
    rig_peer_sends(rig, 2,
                   (struct gossip_part){.kind = PART_MARK, .origin = {5, 1}, .last_seq = 2});
    assert_int_equal(rig->applied, 0);
    assert_int_equal(frontier(rig), 0);
    rig_peer_sends(rig, 2, (struct gossip_part){.kind = PART_END});
    assert_int_equal(rig->applied, 2);
    assert_int_equal(frontier(rig), 2);
    assert_int_equal(rig->persists, persists + 1);
    assert_int_equal(rig->last_rows, 2);
    assert_int_equal(rig->last_frontier, 1);
    assert_int_equal(rig->core->staging.stages, 0);
    rig_free(rig);
}

static void a_cut_session_applies_nothing_and_its_rows_expire(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(2);
    rig_peer_opens(rig, 2, 1, 7);
    rig_peer_sends_row(rig, 2, "open", 5, 1);
    gossip_stream_closed(rig->core, 2, rig->now);
    rig_peer_opens(rig, 4, 2, 8);
    rig_peer_sends(rig, 4, (struct gossip_part){.kind = PART_END});
    assert_int_equal(rig->core->staging.stages, 1);
    rig->now.mono_ms += 31000;
    gossip_tick(rig->core, rig->now);
    assert_int_equal(rig->applied, 0);
    assert_int_equal(rig->core->staging.stages, 0);
    rig_free(rig);
}

static void only_the_same_process_resumes_a_cut_session(void **state)
{
    (void)state;
    for (uint64_t epoch = 7; epoch <= 8; epoch++) {
        struct rig *rig = rig_with_peers(2);
        rig_peer_opens(rig, 2, 1, 7);
        rig_peer_sends_row(rig, 2, "a", 5, 40);
        gossip_stream_closed(rig->core, 2, rig->now);
        rig_peer_opens(rig, 4, 1, epoch);
        const struct rig_out *open = rig_sent(rig, PART_SYNC_OPEN, 0);
        assert_int_equal(open->part.reached_count, epoch == 7 ? 1 : 0);
        assert_int_equal(open->reached.dot.seq, epoch == 7 ? 39 : 0);
        rig_peer_ends(rig, 4, 5, 90);
        assert_int_equal(rig->applied, epoch == 7 ? 1 : 0);
        rig_free(rig);
    }
}

static void parallel_sessions_keep_their_rows_apart(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(3);
    for (uint64_t peer = 1; peer <= 3; peer++) {
        rig_peer_opens(rig, 2 * peer, peer, 7);
        rig_peer_sends_row(rig, 2 * peer, peer < 3 ? "a" : "same number", 5, 1);
    }
    gossip_stream_closed(rig->core, 2, rig->now);
    rig_peer_ends(rig, 4, 5, 1);
    assert_non_null(rig_find(rig, "a"));
    assert_null(rig_find(rig, "same number"));
    rig_free(rig);
}

static void rows_after_the_end_close_the_stream(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(2);
    rig_peer_opens(rig, 2, 1, 7);
    rig_peer_ends(rig, 2, 5, 1);
    rig_peer_sends_row(rig, 2, "late", 5, 2);
    assert_int_equal(rig->closed_last, 2);
    assert_int_equal(rig->core->staging.stages, 0);
    rig_free(rig);
}

/* The peer has write 9 of a third node and only the writes up to `mark` before it. */
static void old_peer_syncs(struct rig *rig, uint64_t stream, uint64_t mark)
{
    rig_peer_opens(rig, stream, 1, 7);
    (void)snprintf(member_find(rig->core, 1)->pub.version, GOSSIP_VERSION_MAX, "0.2.0");
    rig_peer_sends_row(rig, stream, "open", 5, 9);
    rig_peer_ends(rig, stream, 5, mark);
}

static void version_0_2_cannot_pass_on_a_gap_until_the_wait_is_over(void **state)
{
    (void)state;
    for (unsigned fills = 0; fills < 2; fills++) {
        struct rig *rig = rig_with_peers(2);
        for (uint64_t stream = 2; stream <= 6; stream += 2) {
            old_peer_syncs(rig, stream, 3);
            assert_int_equal(rig->closed_last, stream);
            assert_int_equal(rig->applied, 0);
            rig->now.mono_ms += 6000;
            rig->now.wall_ms += 6000;
        }
        old_peer_syncs(rig, 8, fills != 0 ? 9 : 3);
        assert_non_null(rig_find(rig, "open"));
        assert_int_equal(rig->events[GOSSIP_EVENT_WARNING], fills != 0 ? 0 : 1);
        rig_free(rig);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rows_and_marks_take_effect_at_the_end_in_one_batch),
        cmocka_unit_test(a_cut_session_applies_nothing_and_its_rows_expire),
        cmocka_unit_test(only_the_same_process_resumes_a_cut_session),
        cmocka_unit_test(parallel_sessions_keep_their_rows_apart),
        cmocka_unit_test(rows_after_the_end_close_the_stream),
        cmocka_unit_test(version_0_2_cannot_pass_on_a_gap_until_the_wait_is_over),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
