/*
 * Windows, history, merged percentiles and bounded tables, in simulated time.
 */
#include "node/base/mem.h"
#include "node/control/cluster/rpc_json.h"
#include "node/control/traffic/meter.h"
#include "node/control/traffic/traffic_int.h"
#include "tests/support/unit.h"

static struct meter_time now = {.wall_ms = UINT64_C(1800000000000)};

static void tick(struct meter *meter)
{
    now.mono_ms += 1000;
    now.wall_ms += 1000;
    meter_tick(meter, now);
}

static void add(struct meter *meter, int route, uint64_t requests, size_t bucket)
{
    char key[64];
    (void)snprintf(key, sizeof(key), "shop/r%d\tRoute\tshop/web\t10.0.0.1:80", route);
    struct proxy_flow flow = {.key = key};
    flow.counts.values[FLOW_REQUESTS] = flow.counts.values[FLOW_BUCKET + bucket] = requests;
    meter_add(meter, &flow);
}

/* Takes the reference to params. */
static json_t *query_with(struct meter **meters, size_t count, json_t *params)
{
    uint64_t window = rpc_json_number(params, "window");
    struct rpc_result results[2] = {0};
    for (size_t i = 0; i < count; i++) {
        json_t *response = (window != 0 ? meter_traffic : meter_history)(meters[i], params);
        results[i].body = mem_new(RPC_BODY_MAX);
        results[i].len = json_dumpb(response, results[i].body, RPC_BODY_MAX, JSON_COMPACT);
        json_decref(response);
    }
    const struct tier_responses responses = {params, results, count, now.wall_ms};
    json_t *merged = (window != 0 ? merge_traffic : merge_history)(&responses);
    mem_free(results[0].body);
    mem_free(results[1].body);
    json_decref(params);
    return merged;
}

static json_t *query(struct meter **meters, size_t count, const char *route, int window)
{
    return query_with(meters, count,
                      json_pack("{s:s,s:i,s:i}", "route", route, "window", window, "limit", 10));
}

static uint64_t last_hour(struct meter *meter, const char *route)
{
    json_t *history = query(&meter, 1, route, 0);
    const json_t *points = json_object_get(history, "points");
    uint64_t sum = 0;
    for (size_t i = 0; i < json_array_size(points); i++) {
        sum += rpc_json_number(json_array_get(points, i), "requests");
    }
    json_decref(history);
    return sum;
}

static long hundredths(const json_t *object, const char *name)
{
    return (long)(json_number_value(json_object_get(object, name)) * 100 + 0.01);
}

static void test_percentiles_come_from_merged_histograms(void **state)
{
    (void)state;
    struct meter *meters[] = {meter_new(now), meter_new(now)};
    add(meters[0], 1, 980, 1); /* 0.5 to 1 ms */
    add(meters[1], 1, 20, 10); /* 500 to 1000 ms */
    tick(meters[0]);
    meter_tick(meters[1], now);
    json_t *report = query(meters, 2, "", 1);
    const json_t *route = json_array_get(json_object_get(report, "routes"), 0);
    assert_int_equal(hundredths(route, "requestsPerSecond"), 100000);
    assert_int_equal(hundredths(json_object_get(route, "latencyMs"), "p50"), 75);
    assert_int_equal(hundredths(json_object_get(route, "latencyMs"), "p99"), 75000);
    json_decref(report);
    meter_free(meters[0]);
    meter_free(meters[1]);
}

static void test_rates_hold_in_every_window_and_history_expires(void **state)
{
    (void)state;
    struct meter *meter = meter_new(now);
    add(meter, 1, 7, 0);
    for (int second = 0; second < 99; second++) {
        tick(meter);
        add(meter, 1, 7, 0);
        static const int windows[] = {1, 10, 11, 60};
        for (size_t i = 0; i < ARRAY_LEN(windows); i++) {
            json_t *report = query(&meter, 1, "shop/r1", windows[i]);
            assert_int_equal(hundredths(json_object_get(report, "total"), "requestsPerSecond"),
                             700);
            json_decref(report);
        }
    }
    for (int second = 0; second < 3700; second++) {
        if (second == 3400) {
            assert_int_equal(last_hour(meter, ""), 700);
            assert_int_equal(last_hour(meter, "shop/r1"), 700);
        }
        tick(meter);
    }
    assert_int_equal(last_hour(meter, ""), 0);
    assert_null(meter->flows.items);
    assert_null(meter->routes.items);
    meter_free(meter);
}

static void test_the_busiest_of_100000_routes_is_kept(void **state)
{
    (void)state;
    struct meter *meter = meter_new(now);
    for (int route = 0; route < 100000; route++) {
        if (route % 1000 == 0 && route >= 20000) {
            add(meter, -1, 500, 0); /* begins when the tables are full */
        }
        add(meter, route, 1, 0);
        if (route % 1000 == 999) {
            tick(meter);
        }
        assert_true(HASH_COUNT(meter->flows.items) <= 8192);
        assert_true(HASH_COUNT(meter->routes.items) <= 1024);
    }
    json_t *report = query(&meter, 1, "", 10);
    const json_t *first = json_array_get(json_object_get(report, "routes"), 0);
    assert_int_equal(rpc_json_number(first, "requests"), 5000);
    assert_int_equal(rpc_json_number(json_object_get(report, "total"), "requests"), 15000);
    assert_true(json_is_true(json_object_get(report, "truncated")));
    assert_int_equal(last_hour(meter, ""), 140000);
    assert_true(last_hour(meter, "shop/r-1") >= 10000);
    json_decref(report);
    meter_free(meter);
}

static void expect_first(struct meter *meter, const char *name, const char *value,
                         const char *route)
{
    json_t *report =
        query_with(&meter, 1, json_pack("{s:s,s:i,s:i}", name, value, "window", 1, "limit", 1));
    assert_string_equal(text_at(json_array_get(json_object_get(report, "routes"), 0), "name"),
                        route);
    json_decref(report);
}

static void test_a_quiet_route_is_found_by_errors_latency_or_backend(void **state)
{
    (void)state;
    struct meter *meter = meter_new(now);
    for (int route = 0; route < 500; route++) {
        add(meter, route, 10, 1);
    }
    add(meter, 500, 1, 9);
    meter_add(meter, &(struct proxy_flow){.key = "shop/bad\tRoute\tshop/we\t",
                                          .counts = {.values = {2, 1}}});
    tick(meter);
    expect_first(meter, "sort", "requests", "shop/r0");
    expect_first(meter, "sort", "latency", "shop/r500");
    expect_first(meter, "sort", "errors", "shop/bad");
    expect_first(meter, "backend", "shop/we", "shop/bad");
    meter_free(meter);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_percentiles_come_from_merged_histograms),
        cmocka_unit_test(test_rates_hold_in_every_window_and_history_expires),
        cmocka_unit_test(test_the_busiest_of_100000_routes_is_kept),
        cmocka_unit_test(test_a_quiet_route_is_found_by_errors_latency_or_backend),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
