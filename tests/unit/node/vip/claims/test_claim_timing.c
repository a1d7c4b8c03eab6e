/*
 * Claims with a detection time, in the simulation of rig.h.
 */
#include "node/vip/claims/claim_timing.h"
#include "tests/support/unit.h"
#include "tests/unit/node/vip/rig.h"

static struct rig rig;

static void cut_power(struct rig_node *node)
{
    rig.segment[rig_index(node)] = 9;
}

static const uint64_t detection_times_ms[] = {100, 150, 250, 400, 1000, 5000, 30000};

/* One address with a detection time. Returns its owner. */
static size_t settle_timed(uint64_t seed, size_t nodes, uint64_t detection_ms)
{
    rig_init(&rig, seed, nodes, 1);
    rig_run(&rig, 6000);
    rig.detection_ms[0] = detection_ms;
    rig_run(&rig, 500 + rng_below(&rig.rng, 100));
    rig_reset_measures(&rig);
    return rig_owner(&rig, 0, 0);
}

static size_t standby_of(size_t owner, size_t place)
{
    struct claim_view view;
    assert_true(claim_find(rig.nodes[owner].core, rig_key(0), &view));
    return (size_t)view.standbys[place] - 1;
}

/* Runs until another node than `owner` has the address, and returns the time that took. */
static uint64_t takeover_ms(size_t vip, size_t owner)
{
    uint64_t from = rig.now;
    while (rig_owners(&rig, vip, 0) == (rig.nodes[owner].kernel[vip] && rig.segment[owner] == 0)) {
        rig_run(&rig, 1);
        assert_true(rig.now - from < 100000);
    }
    return rig.now - from;
}

static void assert_on_time(uint64_t gap_ms, uint64_t detection_ms)
{
    assert_in_range(gap_ms, detection_ms - 2 * (uint64_t)claim_timing_of(detection_ms).interval_ms,
                    detection_ms);
}

/* The longer times outlast the 5 s after which gossip declares the owner dead. */
static void takeover_takes_the_detection_time(void **state)
{
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(detection_times_ms); i++) {
        for (size_t nodes = 2; nodes <= 5; nodes++) {
            size_t owner = settle_timed(i * 10 + nodes, nodes, detection_times_ms[i]);
            cut_power(&rig.nodes[owner]);
            assert_on_time(takeover_ms(0, owner), detection_times_ms[i]);
            rig_run(&rig, 5000);
            assert_int_equal(rig.moves, 1);
            rig_deinit(&rig);
        }
    }
}

static void loss_does_not_delay_the_takeover(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        size_t owner = settle_timed(seed, 2 + seed % 3, 150);
        rig.loss = 0.05;
        rig_run(&rig, 300);
        cut_power(&rig.nodes[owner]);
        assert_in_range(takeover_ms(0, owner), 50, 150);
        rig_deinit(&rig);
    }
}

static void second_standby_follows(void **state)
{
    (void)state;
    size_t owner = settle_timed(1, 5, 150);
    size_t second = standby_of(owner, 1);
    cut_power(&rig.nodes[standby_of(owner, 0)]);
    cut_power(&rig.nodes[owner]);
    assert_in_range(takeover_ms(0, owner), 250, 300);
    assert_int_equal(rig_owner(&rig, 0, 0), second);
    rig_deinit(&rig);
}

/* Addresses with different times, all on one node. Their heartbeat needs two datagrams. */
static void each_address_has_its_own_time(void **state)
{
    (void)state;
    static const uint64_t times_ms[] = {150, 0, 1000, 100, 5000};
    rig_init(&rig, 1, 2, RIG_VIPS_MAX);
    rig_run(&rig, 6000);
    for (size_t vip = 0; vip < RIG_VIPS_MAX; vip++) {
        rig.detection_ms[vip] = times_ms[vip % ARRAY_LEN(times_ms)];
        assert_int_equal(claim_move(rig.nodes[0].core, rig_key(vip), 1, rig.now), RC_OK);
    }
    rig_run(&rig, 3000);
    assert_int_equal(claim_held(rig.nodes[0].core), RIG_VIPS_MAX);
    cut_power(&rig.nodes[0]);
    uint64_t cut_ms = rig.now;
    rig_run(&rig, 6000);
    for (size_t vip = 0; vip < RIG_VIPS_MAX; vip++) {
        uint64_t gap_ms = rig.nodes[1].announced[vip] - cut_ms;
        if (rig.detection_ms[vip] == 0) {
            assert_in_range(gap_ms, 300, 405);
        } else {
            assert_on_time(gap_ms, rig.detection_ms[vip]);
        }
    }
    rig_deinit(&rig);
}

/* Twice the loss that we promise, with stalls of each process that outlast the short times. */
static void loss_and_stalls_move_nothing(void **state)
{
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(detection_times_ms); i++) {
        size_t nodes = 2 + i % 2;
        (void)settle_timed(i, nodes, detection_times_ms[i]);
        rig.loss = 0.1;
        rig.jitter_ms = 5;
        for (size_t round = 0; round < 600; round++) {
            uint64_t stall_ms = rng_below(&rig.rng, 450);
            rig_stall(&rig.nodes[round % nodes], stall_ms);
            rig_run(&rig, stall_ms + 300);
        }
        assert_true(rig.moves == 0 && rig.none_max == 0 && rig.double_max == 0);
        rig_deinit(&rig);
    }
}

/* Neither the standbys, nor gossip, nor the owner's own isolation rule act before the time. */
static void shorter_outages_move_nothing(void **state)
{
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(detection_times_ms); i++) {
        uint64_t detection_ms = detection_times_ms[i];
        size_t owner = settle_timed(i, 2 + i % 3, detection_ms);
        for (int round = 0; round < 4; round++) {
            rig.segment[owner] = 9;
            rig_run(&rig, detection_ms * 3 / 4);
            rig.segment[owner] = 0;
            rig_run(&rig, 1000 + rng_below(&rig.rng, 100));
        }
        assert_true(rig.moves == 0 && rig.none_max == 0);
        rig_deinit(&rig);
    }
}

/* The guard removes the address first, so there are never two holders. */
static void frozen_owner_waits_for_the_guard(void **state)
{
    (void)state;
    for (size_t i = 0; i < ARRAY_LEN(detection_times_ms); i++) {
        size_t owner = settle_timed(i, 3, detection_times_ms[i]);
        uint64_t fence_ms = MAX(detection_times_ms[i], (uint64_t)500);
        rig_stall(&rig.nodes[owner], 2 * fence_ms);
        assert_in_range(takeover_ms(0, owner), fence_ms, fence_ms + 10);
        assert_int_equal(rig.double_max, 0);
        rig_deinit(&rig);
    }
}

/* A virtual machine is paused just after it began a check, and its packets are lost. Neither a
 * majority nor a gateway can stop it here. */
static void paused_standby_checks_again(void **state)
{
    (void)state;
    for (uint64_t pause_ms = 40; pause_ms <= 400; pause_ms += 20) {
        size_t owner = settle_timed(pause_ms, 2, 150);
        rig.gateway_segment = -1;
        rig.segment[1 - owner] = 9;
        while (rig.events[CLAIM_EVENT_MISSED] == 0) {
            rig_run(&rig, 1);
        }
        rig_stall(&rig.nodes[1 - owner], pause_ms);
        rig_run(&rig, pause_ms);
        rig.segment[1 - owner] = 0;
        rig_run(&rig, 1000);
        assert_true(rig.moves == 0);
        rig_deinit(&rig);
    }
}

static void stalling_standby_still_takes_over(void **state)
{
    (void)state;
    size_t owner = settle_timed(1, 2, 5000);
    cut_power(&rig.nodes[owner]);
    for (int i = 0; i < 5; i++) {
        rig_stall(&rig.nodes[1 - owner], 300);
        rig_run(&rig, 2000);
    }
    assert_true(rig.nodes[1 - owner].kernel[0]);
    rig_deinit(&rig);
}

/* The field changes, and at any moment some nodes do not know it. No standby even begins a check.
 */
static void disagreement_starts_no_check(void **state)
{
    (void)state;
    (void)settle_timed(1, 3, 100);
    for (int i = 0; i < 300; i++) {
        rig.detection_ms[0] =
            detection_times_ms[rng_below(&rig.rng, ARRAY_LEN(detection_times_ms))];
        rig.nodes[i % 3].ignores_detection = rng_chance(&rig.rng, 0.4);
        rig_run(&rig, rng_below(&rig.rng, 1500));
    }
    assert_int_equal(rig.events[CLAIM_EVENT_MISSED], 0);
    rig_deinit(&rig);
}

/* The standby misses the first heartbeat that states the longer time. */
static void owner_slows_down_late(void **state)
{
    (void)state;
    size_t owner = settle_timed(1, 2, 150);
    rig.detection_ms[0] = 5000;
    rig.segment[owner] = 9;
    rig.nodes[owner].world_at = rig.now;
    rig_run(&rig, 50);
    rig.segment[owner] = 0;
    uint64_t before = claim_counters(rig.nodes[owner].core)->beats_sent;
    rig_run(&rig, 500);
    assert_in_range(claim_counters(rig.nodes[owner].core)->beats_sent - before, 30, 40);
    rig_run(&rig, 1000);
    before = claim_counters(rig.nodes[owner].core)->beats_sent;
    rig_run(&rig, 1000);
    assert_int_equal(claim_counters(rig.nodes[owner].core)->beats_sent - before, 10);
    assert_int_equal(rig.events[CLAIM_EVENT_MISSED], 0);
    rig_deinit(&rig);
}

static void upgrade_in_place_starts_no_check(void **state)
{
    (void)state;
    size_t owner = settle_timed(1, 3, 100);
    claim_suspend(rig.nodes[owner].core, rig.now);
    rig_stall(&rig.nodes[owner], 300);
    rig_run(&rig, 1000);
    assert_int_equal(rig.events[CLAIM_EVENT_MISSED], 0);
    cut_power(&rig.nodes[owner]);
    assert_on_time(takeover_ms(0, owner), 100);
    rig_deinit(&rig);
}

/* The round trip is longer than the default check, so no majority would ever respond in that. */
static void long_time_suits_a_slow_network(void **state)
{
    (void)state;
    size_t owner = settle_timed(1, 3, 5000);
    rig.delay_ms = 100;
    rig.jitter_ms = 100;
    rig.loss = 0.3;
    rig_run(&rig, 600000);
    assert_int_equal(rig.moves, 0);
    cut_power(&rig.nodes[owner]);
    assert_in_range(takeover_ms(0, owner), 4000, 7000);
    rig_deinit(&rig);
}

static void timing_is_consistent(void **state)
{
    (void)state;
    struct claim_timing unset = claim_timing_of(0);
    const struct claim_timing released = {0, 100, 350, 300, 50, 15, 0, 300, 250, 500, 1000};
    assert_memory_equal(&unset, &released, sizeof(unset));
    assert_int_equal(claim_timing_of(1).detection_ms, CLAIM_DETECTION_MIN_MS);
    assert_int_equal(claim_timing_of(UINT64_MAX).detection_ms, CLAIM_DETECTION_MAX_MS);
    for (uint32_t ms = CLAIM_DETECTION_MIN_MS; ms <= CLAIM_DETECTION_MAX_MS; ms++) {
        struct claim_timing timing = claim_timing_of(ms);
        assert_in_range(timing.silence_ms + timing.check_ms, 9 * timing.interval_ms, ms - 1);
        assert_in_range(timing.heard_ms, 4 * timing.interval_ms, timing.silence_ms - 1);
        assert_true(timing.step_ms > timing.check_ms && timing.isolated_ms > ms);
        assert_true(timing.silence_ms + timing.grace_ms > timing.fence_ms);
    }
}

static void killed_owner_is_replaced_immediately(void **state)
{
    (void)state;
    size_t owner = settle_timed(1, 3, 30000);
    rig_kill(&rig.nodes[owner]);
    assert_in_range(takeover_ms(0, owner), 0, 20);
    rig_deinit(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(takeover_takes_the_detection_time),
        cmocka_unit_test(loss_does_not_delay_the_takeover),
        cmocka_unit_test(second_standby_follows),
        cmocka_unit_test(each_address_has_its_own_time),
        cmocka_unit_test(loss_and_stalls_move_nothing),
        cmocka_unit_test(shorter_outages_move_nothing),
        cmocka_unit_test(frozen_owner_waits_for_the_guard),
        cmocka_unit_test(paused_standby_checks_again),
        cmocka_unit_test(stalling_standby_still_takes_over),
        cmocka_unit_test(disagreement_starts_no_check),
        cmocka_unit_test(owner_slows_down_late),
        cmocka_unit_test(upgrade_in_place_starts_no_check),
        cmocka_unit_test(long_time_suits_a_slow_network),
        cmocka_unit_test(timing_is_consistent),
        cmocka_unit_test(killed_owner_is_replaced_immediately),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
