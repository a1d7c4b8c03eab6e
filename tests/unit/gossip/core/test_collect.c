/* Early collection of tombstones, and inventories. The simulator covers whole clusters. */
#include "tests/unit/gossip/core/rig.h"

enum { PEER = 1, WRITER = 5, OTHER = 6, KEPT = 2, STREAM = 2 };

static struct rig *start(void)
{
    struct rig *rig = rig_new(0);
    rig->core->kv.churn_kind = 1;
    rig->core->settings.churn_tombstones = KEPT;
    rig_start(rig);
    return rig;
}

static void take(struct rig *rig, unsigned key, uint64_t origin, uint64_t seq, bool deleted)
{
    char id[16];
    struct rig_row memory;
    bool changed = false;
    (void)snprintf(id, sizeof(id), "pod-%u", key);
    const struct row *row = rig_row(&memory, id, origin, seq, 1699999000000U + seq, deleted);
    assert_true(apply_row(rig->core, row, true, &changed));
}

static void cover(struct rig *rig, uint64_t origin, uint64_t seq)
{
    apply_advance(rig->core, (struct origin){origin, 1}, seq);
    core_finish(rig->core);
    rig_disk(rig, RC_OK);
}

/* Writes 11 to 20 delete the keys 1 to 10. */
static void delete_ten(struct rig *rig)
{
    for (unsigned key = 1; key <= 10; key++) {
        take(rig, key, WRITER, 10 + key, true);
    }
}

static size_t tombstones_later(struct rig *rig)
{
    rig_pass(rig, 1500);
    return rig->core->kv.graves.count;
}

static void receive(struct rig *rig, struct gossip_part part)
{
    struct gossip_belief belief = rig_belief(PEER, 1, MEMBER_ALIVE);
    struct gossip_msg msg = {.sender = &belief, .parts = &part, .part_count = 1};
    gossip_stream_msg(rig->core, STREAM, &msg, rig->now);
}

static void open_sync(struct rig *rig, uint64_t peer_seq, uint32_t credit)
{
    const struct dot frontier[] = {{{WRITER, 1}, peer_seq}, {{OTHER, 1}, 1000000}};
    gossip_stream_closed(rig->core, STREAM, rig->now);
    gossip_stream_opened(rig->core, STREAM, PEER, true, rig->now);
    rig->out_count = 0;
    receive(rig, (struct gossip_part){.kind = PART_SYNC_OPEN,
                                      .credit = credit,
                                      .frontier = frontier,
                                      .frontier_count = 2});
}

static void the_frontier_replaces_old_tombstones(void **state)
{
    (void)state;
    struct rig *rig = start();
    delete_ten(rig);
    assert_int_equal(tombstones_later(rig), 10);
    cover(rig, WRITER, 20);
    assert_int_equal(tombstones_later(rig), KEPT);
    assert_non_null(rig_find(rig, "pod-10"));
    assert_int_equal(rig->core->kv.floor, 0);
    take(rig, 1, WRITER, 1, false);
    assert_null(rig_find(rig, "pod-1"));
    take(rig, 1, WRITER, 21, false);
    assert_true(row_is_live(rig_find(rig, "pod-1")));
    rig_free(rig);
}

static void a_forgotten_writer_stays_in_the_frontier(void **state)
{
    (void)state;
    struct rig *rig = start();
    take(rig, 1, OTHER, 1, false);
    take(rig, 2, OTHER, 2, false);
    delete_ten(rig);
    cover(rig, OTHER, 2);
    cover(rig, WRITER, 20);
    rig_pass(rig, 30000);
    assert_int_equal(tombstones_later(rig), KEPT + 1);
    take(rig, 1, OTHER, 1, false);
    assert_null(rig_find(rig, "pod-1"));
    rig_free(rig);
}

static void an_old_member_pauses_collection_until_it_is_forgotten(void **state)
{
    (void)state;
    struct rig *rig = start();
    rig_hello(rig, PEER);
    struct member *member = member_find(rig->core, PEER);
    (void)snprintf(member->pub.version, sizeof(member->pub.version), "0.1.0");
    member_kill(rig->core, member, "test");
    delete_ten(rig);
    cover(rig, WRITER, 20);
    assert_int_equal(tombstones_later(rig), 10);
    assert_int_equal(rig->events[GOSSIP_EVENT_WARNING], 1);
    assert_int_equal(gossip_forget(rig->core, PEER, rig->now), RC_OK);
    assert_int_equal(tombstones_later(rig), KEPT);
    rig_free(rig);
}

static void only_a_lagging_peer_gets_an_inventory(void **state)
{
    (void)state;
    struct rig *rig = start();
    for (unsigned seq = 1; seq <= MSG_BUCKETS + 1; seq++) {
        take(rig, 100 + seq, OTHER, seq, false);
    }
    delete_ten(rig);
    cover(rig, WRITER, 20);
    assert_int_equal(tombstones_later(rig), KEPT);
    open_sync(rig, 18, 4);
    assert_int_equal(rig_count(rig, PART_MARK), 1);
    assert_int_equal(rig_count(rig, PART_INVENTORY), 0);

    open_sync(rig, 17, 2);
    assert_int_equal(rig_count(rig, PART_KEYS), 1);
    assert_int_equal(rig_count(rig, PART_END), 0);
    receive(rig, (struct gossip_part){.kind = PART_CREDIT, .credit = 1});
    assert_int_equal(rig_count(rig, PART_KEYS), 2);
    assert_int_equal(rig_count(rig, PART_MARK), 0);
    assert_int_equal(rig_sent(rig, PART_INVENTORY, 0)->reached.dot.seq, 20);
    assert_int_equal(rig_sent(rig, PART_INVENTORY, 0)->reached.known, 18);
    rig_free(rig);
}

static void an_inventory_spares_writes_that_its_sender_has_not_seen(void **state)
{
    (void)state;
    struct rig *rig = start();
    take(rig, 1, WRITER, 20, false);
    take(rig, 2, WRITER, 21, false);
    take(rig, 3, OTHER, 1, false);
    open_sync(rig, 20, 4);
    const struct msg_reached mark = {.dot = {{WRITER, 1}, 20}, .known = 20};
    receive(rig, (struct gossip_part){.kind = PART_INVENTORY,
                                      .frontier = &mark.dot,
                                      .frontier_count = 1,
                                      .reached = &mark,
                                      .reached_count = 1});
    assert_non_null(rig_find(rig, "pod-1"));
    receive(rig, (struct gossip_part){.kind = PART_END});
    assert_int_equal(rig_find(rig, "pod-1")->flags, ROW_QUARANTINED); /* the peer sent no record */
    assert_int_equal(rig->core->kv.live_rows, 2);
    assert_int_equal(gossip_frontier_of(rig->core, mark.dot.origin), 20);
    open_sync(rig, 19, 4); /* this node lacks the tombstones too */
    assert_int_equal(rig_count(rig, PART_INVENTORY), 1);
    rig_free(rig);
}

static void an_edit_that_arrives_late_and_loses_is_a_conflict(void **state)
{
    (void)state;
    struct rig *rig = start();
    take(rig, 1, WRITER, 20, true);
    kv_raise_floor(&rig->core->kv, rig_find(rig, "pod-1")->hlc);
    rig->core->settings.tombstone_ms = 1000;
    take(rig, 1, OTHER, 3, false); /* below the floor, so it is a candidate for the quarantine */
    assert_int_equal(rig_counter(rig, COUNT_concurrent_writes), 1);
    rig_free(rig);
}

static struct rig *start_with_objects(void)
{
    struct rig *rig = start();
    rig->core->kv.churn_kind = 2;
    rig->core->kv.object_kinds = 1 << 1;
    return rig;
}

static void mark(struct rig *rig)
{
    rig->core->gate = GATE_OPEN;
    assert_true(gossip_mark_collection(rig->core, rig->now));
    rig_disk(rig, RC_OK);
    assert_false(gossip_mark_collection(rig->core, rig->now));
}

static void objects_are_collected_only_with_the_marker(void **state)
{
    (void)state;
    struct rig *rig = start_with_objects();
    rig->core->gate = GATE_OPEN;
    assert_false(gossip_mark_collection(rig->core, rig->now));
    delete_ten(rig);
    cover(rig, WRITER, 20);
    take(rig, 11, WRITER, 5, false); /* an audit restores a lost row */
    assert_non_null(rig_find(rig, "pod-11"));
    assert_int_equal(tombstones_later(rig), 10);

    rig_hello(rig, PEER);
    struct member *member = member_find(rig->core, PEER);
    (void)snprintf(member->pub.version, sizeof(member->pub.version), "0.2.0");
    assert_false(gossip_mark_collection(rig->core, rig->now));
    (void)snprintf(member->pub.version, sizeof(member->pub.version), "0.3.0");
    size_t applied = rig->applied;
    mark(rig);
    assert_int_equal(rig->applied, applied);
    assert_int_equal(tombstones_later(rig), KEPT);
    take(rig, 1, WRITER, 1, false);
    assert_null(rig_find(rig, "pod-1"));
    rig_free(rig);
}

static void a_dead_member_holds_back_only_the_objects_that_it_knew(void **state)
{
    (void)state;
    struct rig *rig = start_with_objects();
    rig_hello(rig, PEER);
    struct member *member = member_find(rig->core, PEER);
    member_kill(rig->core, member, "test");
    member->synced_wall_ms = 0;
    delete_ten(rig);
    rig_pass(rig, 1000);
    for (unsigned seq = 21; seq <= 30; seq++) {
        char id[16];
        struct rig_row memory;
        (void)snprintf(id, sizeof(id), "young-%u", seq);
        const struct row *row = rig_row(&memory, id, WRITER, seq, rig->now.wall_ms + seq, true);
        memory.row.created_hlc = row->hlc;
        assert_true(apply_row(rig->core, row, true, &(bool){false}));
    }
    cover(rig, WRITER, 30);
    mark(rig);
    assert_int_equal(tombstones_later(rig), 10 + KEPT);
    take(rig, 1, PEER, 1, false); /* it edited the object before the deletion */
    assert_false(row_is_live(rig_find(rig, "pod-1")));
    cover(rig, PEER, 2);
    assert_int_equal(gossip_forget(rig->core, PEER, rig->now), RC_OK);
    assert_int_equal(tombstones_later(rig), KEPT + 1); /* and the last trace of that member */
    rig_free(rig);
}

static void an_inventory_of_version_0_2_removes_no_object(void **state)
{
    (void)state;
    struct rig *rig = start_with_objects();
    delete_ten(rig);
    take(rig, 11, WRITER, 5, false);
    mark(rig);
    open_sync(rig, 20, 4);
    const struct msg_reached end = {.dot = {{WRITER, 1}, 20}, .known = 20};
    receive(rig, (struct gossip_part){.kind = PART_INVENTORY,
                                      .frontier = &end.dot,
                                      .frontier_count = 1,
                                      .reached = &end,
                                      .reached_count = 1});
    receive(rig, (struct gossip_part){.kind = PART_END});
    assert_int_equal(gossip_frontier_of(rig->core, end.dot.origin), 20);
    assert_true(row_is_live(rig_find(rig, "pod-11")));
    rig_free(rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_frontier_replaces_old_tombstones),
        cmocka_unit_test(objects_are_collected_only_with_the_marker),
        cmocka_unit_test(a_dead_member_holds_back_only_the_objects_that_it_knew),
        cmocka_unit_test(an_inventory_of_version_0_2_removes_no_object),
        cmocka_unit_test(a_forgotten_writer_stays_in_the_frontier),
        cmocka_unit_test(an_old_member_pauses_collection_until_it_is_forgotten),
        cmocka_unit_test(only_a_lagging_peer_gets_an_inventory),
        cmocka_unit_test(an_inventory_spares_writes_that_its_sender_has_not_seen),
        cmocka_unit_test(an_edit_that_arrives_late_and_loses_is_a_conflict),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
