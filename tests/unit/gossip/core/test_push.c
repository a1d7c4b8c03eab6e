/* A new write goes to every member without waiting for a gossip round. */
#include "tests/unit/gossip/core/remote.h"

enum { PEERS = 29 };

static void write_value(struct rig *rig, const char *id, size_t len)
{
    char value[4000];
    memset(value, 'x', len);
    value[len] = '\0';
    struct err_info err;
    assert_int_equal(rig_write(rig, id, value, &err), RC_OK);
    rig_disk(rig, RC_OK);
}

static size_t count_pulls(const struct rig *rig)
{
    size_t count = 0;
    for (size_t i = 0; i < rig->out_count; i++) {
        count += rig->out[i].summary.pull ? 1 : 0;
    }
    return count;
}

static void a_small_write_is_sent_to_all_members_immediately(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(PEERS);
    write_value(rig, "a", 10);
    for (uint64_t id = 1; id <= PEERS; id++) {
        assert_non_null(rig_sent(rig, PART_CHANGE_SET, id));
    }
    rig_free(rig);
}

static void writes_in_a_burst_share_datagrams_and_keep_their_order(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(PEERS);
    write_value(rig, "a", 10);
    rig->out_count = 0;
    write_value(rig, "b", 10);
    write_value(rig, "c", 10);
    assert_int_equal(rig->out_count, 0);
    uint64_t datagrams = rig_counter(rig, COUNT_datagrams_sent);
    rig->now.mono_ms += 5;
    gossip_set_ready(rig->core, false, rig->now); /* an event that sends nothing itself */
    assert_int_equal(rig_counter(rig, COUNT_datagrams_sent) - datagrams, PEERS);
    assert_string_equal(rig->out[0].id, "b");
    assert_string_equal(rig->out[1].id, "c");
    rig_free(rig);
}

static void members_fetch_a_large_write_a_few_at_a_time(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(PEERS);
    write_value(rig, "a", 3000);
    assert_int_equal(count_pulls(rig), 6);
    for (size_t i = 0; i < rig->out_count; i++) {
        if (rig->out[i].summary.pull) {
            rig_hello(rig, rig->out[i].to_id); /* acknowledges the write */
        }
    }
    assert_int_equal(count_pulls(rig), PEERS);
    assert_int_equal(rig->core->push.stream_seq, 0);
    rig_free(rig);
}

static void a_late_summary_does_not_undo_an_acknowledgement(void **state)
{
    (void)state;
    struct rig *rig = rig_with_peers(1);
    write_value(rig, "a", 10);
    struct gossip_belief peer = rig_belief(1, 1, MEMBER_ALIVE);
    struct gossip_summary summary = rig_summary(rig);
    summary.fact_epoch = 7;
    rig_say(rig, &peer, &summary, NULL, 0);
    summary.unstored = 1;
    rig_say(rig, &peer, &summary, NULL, 0);
    assert_int_equal(rig_member(rig, 1)->stored_seq, 1);
    summary.acked_seq = 0;
    rig_say(rig, &peer, &summary, NULL, 0);
    assert_int_equal(rig_member(rig, 1)->stored_seq, 1);
    summary.fact_epoch = 8; /* it has restarted without the write */
    rig_say(rig, &peer, &summary, NULL, 0);
    assert_int_equal(rig_member(rig, 1)->stored_seq, 0);
    rig_free(rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_small_write_is_sent_to_all_members_immediately),
        cmocka_unit_test(writes_in_a_burst_share_datagrams_and_keep_their_order),
        cmocka_unit_test(members_fetch_a_large_write_a_few_at_a_time),
        cmocka_unit_test(a_late_summary_does_not_undo_an_acknowledgement),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
