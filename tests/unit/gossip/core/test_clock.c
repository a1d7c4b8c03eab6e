/* Offsets of clocks and the order of writes. */
#include "gossip/core/clock.h"
#include "tests/unit/gossip/core/rig.h"

/* An answer of this member that took so long, with its clock so far ahead when it came. */
static void sample_after(struct rig *rig, uint64_t id, int64_t off_ms, uint64_t rtt_us)
{
    uint64_t sent_us = rig->now.mono_ms * 1000 - rtt_us;
    const struct gossip_now sent = {.mono_ms = sent_us / 1000,
                                    .mono_us = (uint32_t)(sent_us % 1000)};
    clock_sample(rig->core, member_find(rig->core, id),
                 (uint64_t)((int64_t)rig->now.wall_ms + off_ms), &sent);
}

static void sample(struct rig *rig, uint64_t id, int64_t off_ms)
{
    sample_after(rig, id, off_ms, 0);
}

static void of_three_nodes_only_the_wrong_one_finds_itself_wrong(void **state)
{
    (void)state;
    struct rig *rig = rig_new(0);
    rig_start(rig);
    assert_int_equal(gossip_clock_offset_ms(rig->core), 0);
    rig_hello(rig, 1);
    rig_hello(rig, 2);
    sample(rig, 1, 3600000);
    sample(rig, 2, 10);
    assert_int_equal(gossip_clock_offset_ms(rig->core), -10);
    assert_true(member_find(rig->core, 1)->clock_flagged);
    assert_false(rig->core->self->clock_flagged);
    sample(rig, 2, 3600010); /* both others agree: it is us */
    assert_int_equal(gossip_clock_offset_ms(rig->core), -3600000);
    assert_true(rig->core->self->clock_flagged);
    rig_free(rig);
}

static void only_a_majority_makes_a_clock_wrong(void **state)
{
    (void)state;
    static const struct {
        size_t peers;
        int64_t offsets[3];
        bool is_wrong;
    } cases[] = {
        {1, {300000}, false},
        {2, {9000, 9000}, false},
        {2, {-11000, -11000}, true},
        {2, {-300000, 300000}, false},
        {3, {300000, 300000, 0}, false},
        {3, {300000, 300000, 300000}, true},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct rig *rig = rig_new(0);
        rig_start(rig);
        for (uint64_t id = 1; id <= cases[i].peers; id++) {
            rig_hello(rig, id);
            member_find(rig->core, id)->pub.ready = false;
        }
        for (uint64_t id = 1; id <= cases[i].peers; id++) {
            assert_false(gossip_clock_is_wrong(rig->core));
            sample(rig, id, cases[i].offsets[id - 1]);
        }
        assert_int_equal(gossip_check_writes(rig->core, NULL),
                         cases[i].is_wrong ? RC_CLOCK : RC_OK);
        assert_int_equal(gossip_clock_is_unfit(rig->core), cases[i].is_wrong);
        rig_free(rig);
    }
}

static void clocks_that_step_together_keep_the_node_in_traffic(void **state)
{
    (void)state;
    struct rig *rig = rig_new(0);
    rig_start(rig);
    gossip_set_ready(rig->core, true, rig->now);
    for (uint64_t id = 1; id <= 2; id++) {
        rig_hello(rig, id);
        member_find(rig->core, id)->pub.ready = true;
        sample(rig, id, 0);
    }
    rig->now.wall_ms += 300000;
    gossip_tick(rig->core, rig->now);
    assert_true(gossip_clock_is_wrong(rig->core));
    assert_false(gossip_clock_is_unfit(rig->core));
    sample_after(rig, 1, 0, 5000); /* it counts although it is slower than the last one */
    assert_false(gossip_clock_is_wrong(rig->core));
    rig_free(rig);
}

static void a_slow_answer_says_too_little(void **state)
{
    (void)state;
    struct rig *rig = rig_new(0);
    rig_start(rig);
    rig_hello(rig, 1);
    sample_after(rig, 1, 9000, 2100000);
    assert_int_equal(gossip_clock_offset_ms(rig->core), 0);
    sample(rig, 1, 100);
    sample_after(rig, 1, 400, 300000);
    assert_int_equal(gossip_clock_offset_ms(rig->core), -100); /* the quicker one is kept */
    rig->now.mono_ms += 11000;
    rig->now.wall_ms += 11000;
    gossip_tick(rig->core, rig->now);
    sample_after(rig, 1, 50, 300000);
    assert_int_equal(gossip_clock_offset_ms(rig->core), -200); /* but not for ever */
    rig_free(rig);
}

static void a_round_trip_is_known_below_a_millisecond(void **state)
{
    (void)state;
    struct rig *rig = rig_new(0);
    rig_start(rig);
    rig_hello(rig, 1);
    const struct gossip_member *member = rig_member(rig, 1);
    sample_after(rig, 1, 0, 80);
    assert_int_equal(member->rtt_us, 80);
    sample_after(rig, 1, 0, 160);
    assert_int_equal(member->rtt_us, 90);
    for (int i = 0; i < 100; i++) {
        sample_after(rig, 1, 0, 0);
    }
    assert_int_equal(member->rtt_us, 1); /* 0 is unknown */
    rig_free(rig);
}

static void later_writes_have_later_times_even_when_the_wall_stands(void **state)
{
    (void)state;
    struct rig *rig = rig_new(0);
    rig_start(rig);
    uint64_t last = 0;
    for (int i = 0; i < 100; i++) {
        uint64_t hlc = hlc_next(rig->core, NULL);
        assert_true(hlc > last);
        last = hlc;
    }
    assert_int_equal(hlc_wall_ms(last), rig->now.wall_ms);
    struct origin origin = {1, 1};
    hlc_observe(rig->core, (rig->now.wall_ms + 5000) << 16, &origin);
    assert_true(hlc_next(rig->core, NULL) > (rig->now.wall_ms + 5000) << 16);
    hlc_observe(rig->core, (rig->now.wall_ms + 50000) << 16, &origin);
    assert_true(hlc_next(rig->core, NULL) < (rig->now.wall_ms + 50000) << 16);
    rig_free(rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(of_three_nodes_only_the_wrong_one_finds_itself_wrong),
        cmocka_unit_test(only_a_majority_makes_a_clock_wrong),
        cmocka_unit_test(clocks_that_step_together_keep_the_node_in_traffic),
        cmocka_unit_test(a_slow_answer_says_too_little),
        cmocka_unit_test(a_round_trip_is_known_below_a_millisecond),
        cmocka_unit_test(later_writes_have_later_times_even_when_the_wall_stands),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
