/* Large transfers: one at a time, each row once, applied in slices and stored in parts. */
#include "tests/unit/gossip/core/remote.h"

enum { WRITER = 5, ROWS = 90, SLICE = 4, PART = 4 * SLICE };

static void peer_opens_with(struct rig *rig, uint64_t stream, uint64_t peer, uint64_t writes)
{
    const struct dot frontier = {{WRITER, 1}, writes};
    gossip_stream_opened(rig->core, stream, peer, true, rig->now);
    rig_peer_sends(rig, stream,
                   (struct gossip_part){.kind = PART_SYNC_OPEN,
                                        .credit = 64,
                                        .frontier = &frontier,
                                        .frontier_count = writes != 0 ? 1 : 0});
}

static void peer_sends_all(struct rig *rig)
{
    rig->core->slice_rows = SLICE;
    rig_peer_opens(rig, 2, 1, 7);
    for (unsigned seq = 1; seq <= ROWS; seq++) {
        char id[16];
        (void)snprintf(id, sizeof(id), "key-%u", seq);
        rig_peer_sends_row(rig, 2, id, WRITER, seq);
    }
    rig_peer_ends(rig, 2, WRITER, ROWS);
}

static void a_second_large_transfer_waits_until_the_first_one_stalls(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(3);
    peer_opens_with(rig, 2, 1, 100000);
    rig_peer_sends_row(rig, 2, "a", WRITER, 1);
    peer_opens_with(rig, 4, 2, 100000);
    assert_int_equal(rig->closed_last, 4);
    assert_int_equal(rig_count(rig, PART_SYNC_OPEN), 1);
    assert_false(sync_start(rig->core, member_find(rig->core, 2), STREAM_SYNC));
    peer_opens_with(rig, 6, 3, 10);
    assert_int_equal(rig_count(rig, PART_SYNC_OPEN), 2);

    rig->now.mono_ms += 3000;
    peer_opens_with(rig, 8, 2, 100000);
    assert_int_equal(rig_count(rig, PART_SYNC_OPEN), 3);
    rig_peer_sends_row(rig, 2, "b", WRITER, 2);
    rig_peer_sends_row(rig, 8, "a", WRITER, 1);
    assert_int_equal(rig->closed_last, 8);
    assert_non_null(stream_find(rig->core, 2));
    rig_free(rig);
}

static void a_row_with_six_writers_is_sent_once(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(1);
    for (uint64_t writer = 11; writer <= 16; writer++) {
        for (unsigned seq = 1; seq <= 1000; seq++) {
            char id[16];
            struct rig_row memory;
            (void)snprintf(id, sizeof(id), "key-%u", seq);
            const struct row *row = rig_row(&memory, id, writer, seq, 1699999000000U, false);
            assert_true(apply_row(rig->core, row, true, &(bool){false}));
        }
        apply_advance(rig->core, (struct origin){writer, 1}, 1000);
    }
    peer_opens_with(rig, 2, 1, 0);
    size_t rows = 0;
    for (size_t i = 0; i < rig->out_count; i++) {
        rows += rig->out[i].part.kind == PART_ROWS ? rig->out[i].part.row_count : 0;
    }
    assert_in_range(rows, 1000, 1050);
    assert_int_equal(rig_count(rig, PART_MARK), 6);
    rig_free(rig);
}

static void a_row_is_sent_although_its_vector_grows_behind_a_cursor(void **state)
{
    (void)state;
    enum { FIRST_ROWS = 6 * MSG_CHUNK_ROWS };
    struct rig *rig = rig_with_peers(1);
    struct rig_row memory;
    for (unsigned seq = 2; seq <= FIRST_ROWS + 1; seq++) {
        char id[16];
        (void)snprintf(id, sizeof(id), "key-%u", seq);
        const struct row *row = rig_row(&memory, id, 11, seq, 1699999000000U, false);
        assert_true(apply_row(rig->core, row, true, &(bool){false}));
    }
    apply_advance(rig->core, (struct origin){11, 1}, FIRST_ROWS + 1);
    const struct row *row = rig_row(&memory, "late", 12, 1, 1699999500000U, false);
    assert_true(apply_row(rig->core, row, true, &(bool){false}));
    apply_advance(rig->core, (struct origin){12, 1}, 1);
    rig_peer_opens(rig, 2, 1, 0);
    assert_int_equal(rig_count(rig, PART_MARK), 0);

    /* A peer knows that the row once had the first write of the origin that is being sent. */
    struct row longer = *row;
    longer.vector = (const struct dot[]){{{11, 1}, 1}, {{12, 1}, 1}};
    longer.vector_len = 2;
    assert_true(apply_row(rig->core, &longer, true, &(bool){false}));
    rig_peer_sends(rig, 2, (struct gossip_part){.kind = PART_CREDIT, .credit = 16});
    size_t rows = 0;
    for (size_t i = 0; i < rig->out_count; i++) {
        rows += rig->out[i].part.kind == PART_ROWS ? rig->out[i].part.row_count : 0;
    }
    assert_int_equal(rig_count(rig, PART_MARK), 2);
    assert_int_equal(rows, FIRST_ROWS + 1);
    rig_free(rig);
}

static void a_quarantined_row_is_sent_to_a_peer_that_holds_an_older_version(void **state)
{
    (void)state;
    for (int has_older = 0; has_older <= 1; has_older++) {
        struct rig *rig = rig_with_peers(1);
        struct rig_row memory;
        const struct row *row = rig_row(&memory, "key", WRITER, 1, 1699999500000U, false);
        assert_true(apply_row(rig->core, row, true, &(bool){false}));
        apply_advance(rig->core, (struct origin){WRITER, 1}, 1);
        absence_quarantine(rig->core, kv_find(&rig->core->kv, 1, "key", 3));
        if (has_older) {
            row = rig_row(&memory, "key", WRITER + 1, 3, 1699999000000U, false);
            memory.row.flags = ROW_QUARANTINED;
            assert_true(apply_row(rig->core, row, true, &(bool){false}));
        }
        peer_opens_with(rig, 2, 1, 1);
        assert_int_equal(rig_count(rig, PART_END), 1);
        assert_int_equal(rig_count(rig, PART_ROWS), has_older);
        rig_free(rig);
    }
}

static void a_stage_keeps_only_the_latest_copy_of_a_row(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(1);
    rig_peer_opens(rig, 2, 1, 7);
    for (unsigned copy = 0; copy < 20; copy++) {
        rig_peer_sends_row(rig, 2, "key", WRITER, 1 + copy / 10);
    }
    assert_int_equal(member_find(rig->core, 1)->stage.rows->count, 1);
    rig_peer_sends(rig, 2, (struct gossip_part){.kind = PART_END});
    assert_int_equal(rig_find(rig, "key")->dot.seq, 2);
    rig_free(rig);
}

static void a_sliced_commit_shows_nothing_before_its_end(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(2);
    rig->core->gate = GATE_OPEN;
    gossip_allow_slices(rig->core, true);
    peer_sends_all(rig);
    rig_rumor(rig, 2, 1, "rumor", NULL);
    while (gossip_is_applying(rig->core)) {
        assert_false(gossip_writable(rig->core));
        assert_null(rig_find(rig, "rumor"));
        assert_int_equal(rig_count(rig, PART_DONE), 0);
        assert_int_equal(rig->last_frontier, 0);
        assert_in_range(rig->core->kv.dirty_count, 0, PART + SLICE);
        size_t applied = rig->applied;
        rig_pass(rig, 1);
        assert_in_range(rig->applied - applied, 0, SLICE + 1);
    }
    assert_int_equal(rig->applied, ROWS + 1);
    assert_int_equal(rig_count(rig, PART_DONE), 1);
    assert_int_equal(kv_find_origin(&rig->core->kv, (struct origin){WRITER, 1})->stored, ROWS);
    assert_true(gossip_writable(rig->core));
    rig_free(rig);
}

static void a_failed_part_repeats_the_whole_transaction(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(1);
    peer_sends_all(rig);
    assert_int_equal(rig->applied, ROWS);
    rig_answer(rig, RC_OK);
    rig_answer(rig, RC_OK);
    rig_answer(rig, RC_NO_SPACE);
    assert_int_equal(rig->core->kv.dirty_count, ROWS);

    rig->now.mono_ms += 1000;
    gossip_tick(rig->core, rig->now);
    const struct kv_origin *origin = kv_find_origin(&rig->core->kv, (struct origin){WRITER, 1});
    size_t rows = 0;
    while (rig->token_count != 0) {
        assert_int_equal(origin->stored, 0);
        assert_in_range(rig->last_rows, 1, PART);
        rows += rig->last_rows;
        assert_int_equal(rig->last_frontier, rows == ROWS ? 1 : 0);
        rig_answer(rig, RC_OK);
    }
    assert_int_equal(rows, ROWS);
    assert_int_equal(origin->stored, ROWS);
    rig_free(rig);
}

static bool always(void *ctx, uint64_t began_ms)
{
    (void)ctx;
    (void)began_ms;
    return true;
}

static struct rig *rig_that_pauses(void)
{
    static struct gossip_ops ops;
    struct rig *rig = rig_with_peers(2);
    ops = rig_ops;
    ops.must_pause = always;
    rig->core->ops = &ops;
    rig->core->gate = GATE_OPEN;
    rig->core->slice_rows = SLICE;
    return rig;
}

static void a_paused_commit_stores_and_confirms_nothing_before_its_end(void **state)
{
    (void)state;
    struct rig *rig = rig_that_pauses();
    peer_sends_all(rig);
    rig_rumor(rig, 2, 1, "rumor", NULL);
    assert_true(gossip_is_paused(rig->core));
    while (gossip_is_paused(rig->core)) {
        assert_false(gossip_writable(rig->core));
        assert_null(rig_find(rig, "rumor"));
        assert_int_equal(rig_count(rig, PART_DONE), 0);
        assert_int_equal(rig->core->kv.dirty_count, rig->applied);
        rig_pass(rig, 1);
    }
    assert_int_equal(rig->applied, ROWS + 1);
    assert_int_equal(rig_count(rig, PART_DONE), 1);
    assert_int_equal(kv_find_origin(&rig->core->kv, (struct origin){WRITER, 1})->stored, ROWS);
    rig_free(rig);
}

static const struct gossip_change three[] = {{.kind = 1, .id = "a", .id_len = 1, .value = ""},
                                             {.kind = 1, .id = "b", .id_len = 1, .value = ""},
                                             {.kind = 1, .id = "c", .id_len = 1, .value = ""}};

static void another_session_completes_a_paused_write_first(void **state)
{
    (void)state;
    struct rig *rig = rig_that_pauses();
    uint64_t token = 0;
    rig_peer_opens(rig, 2, 1, 7);
    assert_int_equal(gossip_write(rig->core, three, 3, rig->now, &token, NULL), RC_OK);
    rig_disk(rig, RC_OK);
    assert_true(gossip_is_paused(rig->core));
    assert_null(rig_find(rig, "c"));
    assert_int_equal(rig_count(rig, PART_CHANGE_SET), 0);

    rig_peer_sends_row(rig, 2, "remote", WRITER, 1);
    assert_false(gossip_is_paused(rig->core));
    assert_non_null(rig_find(rig, "c"));
    assert_int_equal(rig->core->write_count, 0);
    assert_non_null(stream_find(rig->core, 2));
    rig_free(rig);
}

static void a_draft_takes_new_numbers_after_another_write(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(0);
    uint64_t token = 0;
    struct gossip_draft *draft = gossip_draft_new(rig->core, three, 3);
    assert_true(gossip_draft_stage(draft, rig->now));
    assert_int_equal(rig_write(rig, "a", "claimed", NULL), RC_BUSY);
    assert_int_equal(rig_write(rig, "other", "first", NULL), RC_OK);
    assert_int_equal(gossip_draft_write(draft, rig->now, &token, NULL), RC_OK);
    gossip_draft_free(draft);
    rig_disk(rig, RC_OK);
    const struct row *row = rig_find(rig, "a");
    assert_int_equal(row->dot.seq, rig_find(rig, "other")->dot.seq + 1);
    assert_int_equal(row->vector[0].seq, row->dot.seq);
    assert_int_equal(rig_find(rig, "c")->dot.seq, row->dot.seq + 2);
    assert_true(row->hlc < rig_find(rig, "other")->hlc); /* it was not staged again */

    draft = gossip_draft_new(rig->core, three, 3);
    assert_true(gossip_draft_stage(draft, rig->now));
    gossip_draft_free(draft);
    assert_int_equal(rig_write(rig, "a", "free again", NULL), RC_OK);
    rig_free(rig);
}

static void a_deferred_rumor_is_applied_afterwards(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(1);
    gossip_defer(rig->core, true, rig->now);
    rig_rumor(rig, 1, 1, "rumor", NULL);
    assert_null(rig_find(rig, "rumor"));
    assert_false(sync_start(rig->core, member_find(rig->core, 1), STREAM_AUDIT));
    gossip_defer(rig->core, false, rig->now);
    assert_non_null(rig_find(rig, "rumor"));
    rig_free(rig);
}

static bool admits_urgent_rows(void *ctx UNUSED, const struct row *const *rows, size_t count)
{
    while (count > 0 && rows[count - 1]->id[0] == '!') {
        count--;
    }
    return count == 0;
}

static struct rig *rig_that_defers(struct gossip_ops *ops)
{
    struct rig *rig = rig_with_peers(2);
    *ops = *rig->core->ops;
    ops->admits = admits_urgent_rows;
    rig->core->ops = ops;
    gossip_defer(rig->core, true, rig->now);
    return rig;
}

static void an_admitted_rumor_never_passes_a_deferred_one(void **state)
{
    (void)state;
    struct gossip_ops ops;
    struct rig *rig = rig_that_defers(&ops);
    rig_rumor(rig, 1, 1, "!first", NULL);
    rig_rumor(rig, 1, 2, "second", NULL);
    rig_rumor(rig, 1, 3, "!third", NULL);
    assert_non_null(rig_find(rig, "!first"));
    assert_null(rig_find(rig, "second"));
    assert_null(rig_find(rig, "!third"));
    gossip_defer(rig->core, false, rig->now);
    assert_non_null(rig_find(rig, "!third"));
    rig_free(rig);
}

static void a_small_sync_is_admitted_whole_or_waits(void **state)
{
    (void)state;
    struct gossip_ops ops;
    struct rig *rig = rig_that_defers(&ops);
    rig_peer_opens(rig, 2, 1, 7);
    rig_peer_sends_row(rig, 2, "!first", WRITER, 1);
    rig_peer_ends(rig, 2, WRITER, 1);
    assert_non_null(rig_find(rig, "!first"));

    rig_peer_opens(rig, 4, 2, 7);
    rig_peer_sends_row(rig, 4, "second", WRITER, 2);
    rig_peer_sends_row(rig, 4, "!third", WRITER, 3);
    rig_peer_ends(rig, 4, WRITER, 3);
    assert_null(rig_find(rig, "second"));
    assert_null(rig_find(rig, "!third"));
    assert_int_equal(kv_frontier(&rig->core->kv, (struct origin){WRITER, 1}), 1);
    struct member *member = member_find(rig->core, 2);
    member->sync_after_ms = 0;
    assert_false(sync_start(rig->core, member, STREAM_SYNC));
    gossip_defer(rig->core, false, rig->now);
    assert_true(member->sync_stream != 0 || sync_start(rig->core, member, STREAM_SYNC));
    rig_free(rig);
}

static void a_large_transfer_does_not_begin_while_the_core_defers(void **state)
{
    (void)state;
    struct gossip_ops ops;
    struct rig *rig = rig_that_defers(&ops);
    peer_opens_with(rig, 2, 1, 100000);
    assert_int_equal(rig->closed_last, 2);
    assert_int_equal(rig_count(rig, PART_SYNC_OPEN), 0);
    rig_free(rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_second_large_transfer_waits_until_the_first_one_stalls),
        cmocka_unit_test(a_row_with_six_writers_is_sent_once),
        cmocka_unit_test(a_row_is_sent_although_its_vector_grows_behind_a_cursor),
        cmocka_unit_test(a_quarantined_row_is_sent_to_a_peer_that_holds_an_older_version),
        cmocka_unit_test(a_stage_keeps_only_the_latest_copy_of_a_row),
        cmocka_unit_test(a_sliced_commit_shows_nothing_before_its_end),
        cmocka_unit_test(a_failed_part_repeats_the_whole_transaction),
        cmocka_unit_test(a_paused_commit_stores_and_confirms_nothing_before_its_end),
        cmocka_unit_test(another_session_completes_a_paused_write_first),
        cmocka_unit_test(a_draft_takes_new_numbers_after_another_write),
        cmocka_unit_test(a_deferred_rumor_is_applied_afterwards),
        cmocka_unit_test(an_admitted_rumor_never_passes_a_deferred_one),
        cmocka_unit_test(a_small_sync_is_admitted_whole_or_waits),
        cmocka_unit_test(a_large_transfer_does_not_begin_while_the_core_defers),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
