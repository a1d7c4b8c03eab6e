/*
 * When a route counts as failing, in simulated time.
 */
#include "node/control/traffic/traffic_int.h"
#include "node/control/traffic/verdicts.h"
#include "tests/support/unit.h"

static struct meter *meter;
static struct failing_route *table;
static char reported[256];
static bool is_gone;

bool verdicts_endpoint_is_gone(const struct verdicts *verdicts UNUSED, const char *key UNUSED)
{
    return is_gone;
}

bool reports_publish(struct reports *reports, const char *subject, const char *text)
{
    (void)reports;
    if (strcmp(subject, "shop/web\tRoute") == 0) {
        (void)snprintf(reported, sizeof(reported), "%s", text);
    }
    return true;
}

json_t *reports_about(const struct reports *reports, const char *subject)
{
    (void)reports;
    (void)subject;
    return NULL;
}

static int start(void **state)
{
    (void)state;
    meter = meter_new((struct meter_time){0});
    reported[0] = '\0';
    is_gone = false;
    return 0;
}

static int stop(void **state)
{
    (void)state;
    failures_free(&table);
    meter_free(meter);
    return 0;
}

/* Returns the report after that many seconds with these counts in each. */
static const char *after(int seconds, uint64_t requests, uint64_t errors)
{
    struct reports reports = {0};
    struct proxy_flow flow = {.key = "shop/web\tRoute\tshop/web\t10.0.0.1:80"};
    flow.counts.values[FLOW_REQUESTS] = requests;
    flow.counts.values[FLOW_ERRORS] = errors;
    flow.failure.status = errors != 0 ? 500 : 0;
    for (int i = 0; i < seconds; i++) {
        meter_add(meter, &flow);
        meter_tick(meter, (struct meter_time){0});
        failures_tick(&table, meter, NULL, &reports);
    }
    return reported;
}

static void sparse_failures_are_reported_without_gaps(void **state)
{
    (void)state;
    assert_string_equal(after(5, 1, 0), "");
    for (int i = 0; i <= 24; i++) {
        assert_string_equal(after(1, 1, i % 8 == 0),
                            "some traffic is failing: status 500 from 10.0.0.1:80");
    }
    assert_string_equal(after(9, 1, 0), "");
}

static void a_single_failed_request_is_reported_for_a_minute(void **state)
{
    (void)state;
    assert_string_equal(after(1, 1, 1), "all traffic is failing: status 500 from 10.0.0.1:80");
    assert_string_not_equal(after(58, 0, 0), "");
    assert_string_equal(after(1, 0, 0), "");
}

static void a_change_shortens_the_report(void **state)
{
    (void)state;
    static const char *const keys[] = {"shop/web\tRoute", "shop/web", "shop/unrelated"};
    for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
        json_t *changes = json_pack("{s:I}", keys[i], (json_int_t)meter->tick);
        assert_string_not_equal(after(1, 1, 1), "");
        failures_outdate(table, changes);
        json_decref(changes);
        assert_int_equal(after(9, 0, 0)[0] == '\0', i < 2);
    }
}

static void the_last_error_of_a_deleted_endpoint_does_not_linger(void **state UNUSED)
{
    assert_string_equal(after(1, 100, 0), "");
    assert_string_equal(after(1, 1, 1), "");
    is_gone = true;
    assert_string_equal(after(4, 0, 0), ""); /* only the error is left in the window */
}

/* Otherwise the endpoint that has replaced it would get the blame. */
static void a_report_ends_with_its_endpoint_also_with_few_requests(void **state UNUSED)
{
    assert_string_not_equal(after(5, 1, 1), "");
    is_gone = true;
    assert_string_equal(after(1, 1, 0), "");
}

static void a_busy_route_is_judged_by_its_share(void **state)
{
    (void)state;
    assert_string_equal(after(10, 100, 4), "");
    assert_string_not_equal(after(5, 100, 5), "");
    assert_string_equal(after(1, 100, 0), "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(sparse_failures_are_reported_without_gaps, start, stop),
        cmocka_unit_test_setup_teardown(a_single_failed_request_is_reported_for_a_minute, start,
                                        stop),
        cmocka_unit_test_setup_teardown(a_change_shortens_the_report, start, stop),
        cmocka_unit_test_setup_teardown(the_last_error_of_a_deleted_endpoint_does_not_linger, start,
                                        stop),
        cmocka_unit_test_setup_teardown(a_report_ends_with_its_endpoint_also_with_few_requests,
                                        start, stop),
        cmocka_unit_test_setup_teardown(a_busy_route_is_judged_by_its_share, start, stop),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
