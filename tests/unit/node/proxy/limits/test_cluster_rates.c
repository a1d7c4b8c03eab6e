/*
 * Cluster-wide rate limits on simulated nodes in virtual time. The reference is a single token
 * bucket that sees all requests. All randomness is seeded.
 */
#include "tests/support/unit.h"

#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/proxy/limits/cluster_rates.h"

#include <string.h>

#define MS UINT64_C(1000000)

enum { NODES_MAX = 50, KEY = 7, WHEEL_MS = 512, RETRANSMIT_MS = 200 };
enum shape { EVEN, ONE_NODE, MOVING, SKEWED, SHAPE_COUNT };

struct message {
    struct message *next;
    size_t to;
    char bytes[CLUSTER_RATE_ENTRY_BYTES];
};

static struct simulation {
    size_t count;
    size_t groups;              /* nodes reach each other if they are equal modulo this */
    double retransmitted, lost; /* fractions of the reports */
    struct limit limit;
    struct rng rng;
    uint64_t ms;
    uint64_t jitter_ms; /* a report takes from 1 ms to this long */
    struct proxy_rates_alarm alarms[NODES_MAX];
    bool rang;
    uint64_t reference_full_ns;
    struct cluster_rates *nodes[NODES_MAX];
    struct message *wheel[WHEEL_MS];
} sim;

struct outcome {
    uint64_t offered, admitted, admitted_on_first, reference, reports;
};

static int stop(void **state)
{
    (void)state;
    for (size_t i = 0; i < sim.count; i++) {
        cluster_rates_free(sim.nodes[i]);
    }
    for (size_t i = 0; i < WHEEL_MS; i++) {
        while (sim.wheel[i] != NULL) {
            struct message *message = sim.wheel[i];
            sim.wheel[i] = message->next;
            mem_free(message);
        }
    }
    return 0;
}

static void ring(void *rang)
{
    *(bool *)rang = true;
}

static void start(size_t count, uint32_t requests, uint32_t window_ms, uint32_t burst)
{
    (void)stop(NULL);
    sim = (struct simulation){.count = count, .groups = 1, .jitter_ms = 20};
    rng_init(&sim.rng, 1);
    limit_init(&sim.limit, 1, requests, window_ms, burst, 0);
    for (size_t i = 0; i < count; i++) {
        sim.nodes[i] = cluster_rates_new(64, rng_next(&sim.rng));
        sim.alarms[i] = (struct proxy_rates_alarm){(uint32_t)count - 1, 0, ring, &sim.rang};
        cluster_rates_watch(sim.nodes[i], &sim.alarms[i]);
    }
}

static uint64_t clock_of(size_t node)
{
    return (sim.ms + (node + 1) * 1234567) * MS;
}

static bool take(size_t node, uint64_t key)
{
    uint64_t wait_ns = 0;
    return cluster_rates_take(sim.nodes[node], &sim.limit, key,
                              clock_of(node) + rng_below(&sim.rng, MS), &wait_ns);
}

static void broadcast(size_t from, bool early, struct outcome *outcome)
{
    struct buf report;
    buf_init(&report, CLUSTER_RATE_ENTRY_BYTES);
    if (early) {
        sim.alarms[from].sent++;
        cluster_rates_report_urgent(sim.nodes[from], clock_of(from), &report);
    } else {
        sim.alarms[from].sent -= sim.alarms[from].sent != 0;
        (void)cluster_rates_report(sim.nodes[from], clock_of(from), &report);
    }
    outcome->reports += report.len != 0;
    for (size_t to = from % sim.groups; to < sim.count && report.len != 0; to += sim.groups) {
        if (to != from && !rng_chance(&sim.rng, sim.lost)) {
            uint64_t due = sim.ms + 1 + rng_below(&sim.rng, sim.jitter_ms);
            due += rng_chance(&sim.rng, sim.retransmitted) ? RETRANSMIT_MS : 0;
            struct message *message = mem_new(sizeof(*message));
            *message = (struct message){.next = sim.wheel[due % WHEEL_MS], .to = to};
            memcpy(message->bytes, report.data, report.len);
            sim.wheel[due % WHEEL_MS] = message;
        }
    }
    buf_deinit(&report);
}

static void request(enum shape shape, struct outcome *outcome)
{
    size_t node = shape == MOVING ? sim.ms / 700 % sim.count : rng_below(&sim.rng, sim.count);
    if (shape == ONE_NODE || (shape == SKEWED && rng_chance(&sim.rng, 0.5))) {
        node = 0;
    }
    bool admitted = take(node, KEY);
    if (sim.rang) {
        broadcast(node, true, outcome);
    }
    sim.rang = false;
    outcome->offered++;
    outcome->admitted += admitted;
    outcome->admitted_on_first += admitted && node == 0;
    if (sim.reference_full_ns <= sim.ms * MS + sim.limit.slack_ns) {
        sim.reference_full_ns = MAX(sim.reference_full_ns, sim.ms * MS) + sim.limit.interval_ns;
        outcome->reference++;
    }
}

static struct outcome run(enum shape shape, uint64_t per_second, uint64_t seconds)
{
    struct outcome outcome = {0};
    for (uint64_t elapsed = 1; elapsed <= seconds * 1000; elapsed++, sim.ms++) {
        for (struct message **due = &sim.wheel[sim.ms % WHEEL_MS]; *due != NULL;) {
            struct message *message = *due;
            *due = message->next;
            assert_true(cluster_rates_merge(sim.nodes[message->to], clock_of(message->to),
                                            message->bytes, sizeof(message->bytes)));
            mem_free(message);
        }
        while (outcome.offered < elapsed * per_second / 1000) {
            request(shape, &outcome);
        }
        size_t reporter = sim.ms * 37 % PROXY_RATES_PERIOD_MS;
        if (reporter < sim.count) {
            broadcast(reporter, false, &outcome);
        }
    }
    return outcome;
}

static void assert_near(uint64_t value, uint64_t expected)
{
    assert_in_range(value, expected - expected / 10, expected + expected / 10);
}

static void assert_accurate(enum shape shape, uint64_t per_second)
{
    struct outcome outcome = run(shape, per_second, 10);
    assert_near(outcome.admitted, outcome.reference);
}

static void overload_is_cut_to_the_limit(void **state)
{
    (void)state;
    static const struct {
        uint32_t requests, window_ms, burst, offered;
    } rows[] = {
        {1000, 1000, 0, 1200}, {1000, 1000, 0, 10000}, {100, 1000, 1, 1000},  {10, 1000, 0, 20},
        {10, 1000, 0, 500},    {600, 60000, 0, 300},   {100, 3600000, 0, 50},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows) * 2; i += small_or_full(3, 1)) {
        for (enum shape shape = EVEN; shape < SHAPE_COUNT; shape++) {
            start(i % 2 == 0 ? 3 : NODES_MAX, rows[i / 2].requests, rows[i / 2].window_ms,
                  rows[i / 2].burst);
            assert_accurate(shape, rows[i / 2].offered); /* from a full bucket */
            assert_accurate(shape, rows[i / 2].offered);
        }
    }
}

static void load_under_the_limit_passes(void **state)
{
    (void)state;
    for (uint32_t limit = 10; limit <= 1000; limit *= 10) {
        for (enum shape shape = EVEN; shape < SHAPE_COUNT; shape++) {
            start(NODES_MAX, limit, 1000, limit / 10);
            assert_int_equal(run(shape, limit * 9 / 10, 10).admitted, limit * 9);
            (void)run(shape, (uint64_t)limit * 5, 3);
            (void)run(shape, limit / 2, 2);
            assert_int_equal(run(shape, limit * 9 / 10, 10).admitted, limit * 9);
            start(NODES_MAX, limit, 86400000, 0);
            assert_int_equal(run(shape, limit, 1).admitted, limit);
        }
    }
}

static void nodes_admit_in_proportion_to_their_load(void **state)
{
    (void)state;
    start(NODES_MAX, 1000, 1000, 0);
    struct outcome outcome = run(SKEWED, 5000, 10);
    assert_near(outcome.admitted_on_first, outcome.admitted / 2);
}

static void late_and_lost_reports_are_tolerated(void **state)
{
    (void)state;
    for (enum shape shape = EVEN; shape < SHAPE_COUNT; shape++) {
        start(NODES_MAX, 200, 1000, 0);
        sim.retransmitted = 0.2;
        sim.lost = 0.05;
        assert_int_equal(run(shape, 180, 5).admitted, 900);
        assert_accurate(shape, 1000);
        assert_accurate(shape, 1000);
    }
}

static void each_side_of_a_partition_admits_the_limit(void **state)
{
    (void)state;
    static const size_t groups[] = {2, 5, NODES_MAX};
    for (size_t i = 0; i < ARRAY_LEN(groups); i++) {
        start(NODES_MAX, 100, 1000, 0);
        sim.groups = groups[i];
        struct outcome outcome = run(EVEN, 400 * groups[i], 10);
        assert_near(outcome.admitted, outcome.reference * groups[i]);
        sim.groups = 1;
        (void)run(EVEN, 1000, 5);
        assert_accurate(EVEN, 1000);
    }
}

static void a_sudden_flood_gets_one_burst(void **state)
{
    (void)state;
    static const struct {
        uint32_t requests, window_ms, offered;
    } rows[] = {{100, 1000, 50000},
                {10, 1000, 20000},
                {600, 60000, 50000},
                {100, 60000, 10000},
                {1000, 3600000, 20000}};
    for (size_t i = 0; i < ARRAY_LEN(rows) * 2; i += small_or_full(3, 1)) {
        for (enum shape shape = EVEN; shape < SHAPE_COUNT; shape++) {
            start(i % 2 == 0 ? 3 : NODES_MAX, rows[i / 2].requests, rows[i / 2].window_ms, 0);
            sim.jitter_ms = 1;
            struct outcome flood = run(shape, rows[i / 2].offered, 1);
            struct outcome rest = run(shape, 2000, 9);
            assert_near(flood.admitted + rest.admitted, flood.reference + rest.reference);
        }
    }
}

static void a_flood_overshoots_once_and_its_debt_is_limited(void **state)
{
    (void)state;
    start(NODES_MAX, 10, 1000, 0);
    assert_in_range(run(EVEN, 50000, 1).admitted, 10, NODES_MAX * (10 + 4));
    (void)run(EVEN, 5000, 10);
    assert_accurate(EVEN, 5000);
}

static void a_restarted_node_learns_of_an_empty_bucket(void **state)
{
    (void)state;
    start(3, 100, 86400000, 0);
    assert_int_equal(run(ONE_NODE, 100, 2).admitted, 100);
    cluster_rates_free(sim.nodes[1]);
    sim.nodes[1] = cluster_rates_new(64, 1);
    (void)run(ONE_NODE, 10, 1);
    (void)run(EVEN, 0, 1);
    assert_int_equal(run(EVEN, 0, 5).reports, 0);
    assert_false(take(1, KEY));
}

static void a_million_keys_do_not_hide_a_busy_one(void **state)
{
    (void)state;
    start(2, 100, 1000, 0);
    for (size_t i = 0; i < 2; i++) {
        cluster_rates_free(sim.nodes[i]);
        sim.nodes[i] = cluster_rates_new(CLUSTER_RATE_SLOTS, i);
    }
    struct outcome busy = {0};
    struct buf report;
    buf_init(&report, 8000); /* the size of a report among 50 nodes */
    for (; sim.ms < 10000; sim.ms++) {
        for (size_t i = 0; i < 100; i++) {
            assert_true(take(i % 2, rng_next(&sim.rng)));
        }
        request(EVEN, &busy);
        for (size_t i = 0; i < 2 && sim.ms % PROXY_RATES_PERIOD_MS == 50; i++) {
            buf_reset(&report);
            assert_false(cluster_rates_report(sim.nodes[i], clock_of(i), &report));
            assert_int_equal(report.len, 8000);
            assert_true(
                cluster_rates_merge(sim.nodes[1 - i], clock_of(1 - i), report.data, report.len));
        }
    }
    buf_deinit(&report);
    assert_near(busy.admitted, busy.reference);
}

static void malformed_reports_affect_no_other_key(void **state)
{
    (void)state;
    start(1, 1, 1000, 0);
    uint8_t report[CLUSTER_RATE_ENTRY_BYTES * 20];
    memset(report, 0xff, sizeof(report));
    assert_false(cluster_rates_merge(sim.nodes[0], clock_of(0), report, sizeof(report) - 1));
    assert_true(cluster_rates_merge(sim.nodes[0], clock_of(0), report, sizeof(report)));
    assert_true(take(0, KEY));
    assert_false(take(0, UINT64_MAX));
    sim.ms += 12000;
    assert_true(take(0, UINT64_MAX));
}

static uint64_t take_up_to(size_t node, uint64_t key, uint64_t count)
{
    uint64_t admitted = 0;
    for (uint64_t i = 0; i < count; i++) {
        admitted += take(node, key);
    }
    return admitted;
}

/* However often a snapshot arrives, a copy ends at the lower level of the two, without debt. */
static void snapshots_level_the_copies_and_charge_nothing(void **state)
{
    (void)state;
    enum { TOKENS = 20, KEYS = 16, INTERVAL_MS = 60000 };
    start(2, TOKENS, TOKENS * INTERVAL_MS, TOKENS);
    uint64_t used[KEYS];
    for (uint64_t key = 1; key < KEYS; key++) {
        uint64_t there = take_up_to(0, key, rng_below(&sim.rng, (uint64_t)2 * TOKENS));
        uint64_t here = take_up_to(1, key, rng_below(&sim.rng, (uint64_t)2 * TOKENS));
        used[key] = MAX(there, here);
    }
    struct buf snapshot;
    buf_init(&snapshot, (size_t)KEYS * CLUSTER_RATE_ENTRY_BYTES);
    cluster_rates_snapshot(sim.nodes[0], clock_of(0), &snapshot);
    assert_false(cluster_rates_catch_up(sim.nodes[1], clock_of(1), 0, snapshot.data, 1));
    for (int i = 0; i < 5; i++) {
        assert_true(
            cluster_rates_catch_up(sim.nodes[1], clock_of(1), 0, snapshot.data, snapshot.len));
    }
    sim.ms += 5; /* each request is up to 1 ms late */
    for (uint64_t key = 1; key < KEYS; key++) {
        assert_int_equal(take_up_to(1, key, (uint64_t)2 * TOKENS), TOKENS - used[key]);
    }
    sim.ms += INTERVAL_MS;
    assert_true(cluster_rates_catch_up(sim.nodes[1], clock_of(1), INTERVAL_MS * MS, snapshot.data,
                                       snapshot.len));
    for (uint64_t key = 1; key < KEYS; key++) {
        assert_int_equal(take_up_to(1, key, (uint64_t)2 * TOKENS), 1);
    }
    buf_deinit(&snapshot);
}

static void report_to_the_second_node(void)
{
    struct buf report;
    buf_init(&report, CLUSTER_RATE_ENTRY_BYTES);
    (void)cluster_rates_report(sim.nodes[0], clock_of(0), &report);
    assert_true(cluster_rates_merge(sim.nodes[1], clock_of(1), report.data, report.len));
    buf_deinit(&report);
}

static void refunds_after_a_report_do_not_add_up_on_other_nodes(void **state)
{
    (void)state;
    enum { TOKENS = 10 };
    start(2, TOKENS, 86400000, TOKENS);
    for (int i = 0; i < 2 * TOKENS; i++) {
        assert_true(take(0, KEY));
        report_to_the_second_node();
        cluster_rates_refund(sim.nodes[0], &sim.limit, KEY);
    }
    assert_int_equal(take_up_to(0, KEY, 3), 3);
    report_to_the_second_node();
    assert_int_equal(take_up_to(1, KEY, TOKENS), TOKENS - 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(overload_is_cut_to_the_limit),
        cmocka_unit_test(load_under_the_limit_passes),
        cmocka_unit_test(nodes_admit_in_proportion_to_their_load),
        cmocka_unit_test(late_and_lost_reports_are_tolerated),
        cmocka_unit_test(each_side_of_a_partition_admits_the_limit),
        cmocka_unit_test(a_sudden_flood_gets_one_burst),
        cmocka_unit_test(a_flood_overshoots_once_and_its_debt_is_limited),
        cmocka_unit_test(a_restarted_node_learns_of_an_empty_bucket),
        cmocka_unit_test(snapshots_level_the_copies_and_charge_nothing),
        cmocka_unit_test(refunds_after_a_report_do_not_add_up_on_other_nodes),
        cmocka_unit_test(a_million_keys_do_not_hide_a_busy_one),
        cmocka_unit_test(malformed_reports_affect_no_other_key),
    };
    return cmocka_run_group_tests(tests, NULL, stop);
}
