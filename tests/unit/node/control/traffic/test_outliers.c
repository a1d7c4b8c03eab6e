/*
 * Which endpoints are outliers, in simulated time.
 */
#include "node/base/hash.h"
#include "node/control/traffic/outliers.h"
#include "tests/support/unit.h"

enum { FAST = 2, MEDIUM = 8, SLOW = 11 }; /* the buckets up to 2.5 ms, 250 ms and 2.5 s */

static struct compared_backend *table;
static size_t slow_ticks;

static void respond(size_t endpoint, size_t bucket)
{
    char key[64];
    (void)snprintf(key, sizeof(key), "shop/web\tRoute\tshop/app\t10.0.0.%zu:80", endpoint);
    struct proxy_flow flow = {.key = key};
    flow.counts.values[FLOW_BUCKET + bucket] = 1;
    outliers_add(&table, &flow);
}

static void on_slow(void *arg UNUSED, const char *backend)
{
    assert_string_equal(backend, "shop/app");
    slow_ticks++;
}

/* Returns whether the first of three endpoints is slow after one request a second to each. */
static bool after(int seconds, size_t first, size_t others)
{
    for (int i = 0; i < seconds; i++) {
        for (size_t endpoint = 0; first != 0 && endpoint < 3; endpoint++) {
            respond(endpoint, endpoint == 0 ? first : others);
        }
        outliers_tick(&table, on_slow, NULL);
    }
    struct addr addr;
    struct err_info err;
    assert_int_equal(addr_parse("10.0.0.0:80", &addr, &err), RC_OK);
    return outliers_find(table, "shop/app", ENDPOINT_IP(addr)).symptom == SYMPTOM_SLOW;
}

static void an_endpoint_is_slow_only_beside_faster_ones(void **state UNUSED)
{
    assert_false(after(60, SLOW, SLOW));
    assert_false(after(60, MEDIUM, FAST));
    assert_false(after(5, SLOW, FAST));
    assert_true(after(1, SLOW, FAST));
    assert_true(after(10, SLOW, MEDIUM));
    assert_false(after(1, FAST, FAST));
    assert_true(after(6, SLOW, FAST));
    assert_false(after(20, 0, 0));
    assert_false(after(120, 0, 0));
    assert_null(table);
}

static void slow_pages_single_out_no_endpoint_for_long(void **state UNUSED)
{
    enum { SECONDS = 20000 };
    for (size_t endpoints = 2; endpoints <= 8; endpoints *= 2) {
        for (uint64_t percent = 10; percent < 100; percent += 20) {
            size_t run = 0, longest = 0;
            slow_ticks = 0;
            for (uint64_t second = 0; second < SECONDS; second++) {
                size_t before = slow_ticks;
                respond(second % endpoints, hash_mix64(second) % 100 < percent ? SLOW : FAST);
                outliers_tick(&table, on_slow, NULL);
                run = slow_ticks != before ? run + 1 : 0;
                longest = MAX(longest, run);
            }
            assert_in_range(slow_ticks, 0, SECONDS / 500);
            assert_in_range(longest, 0, 15);
            outliers_free(&table);
        }
    }
}

static struct outlier first_outlier(bool is_avoided)
{
    struct addr addr;
    struct err_info err;
    assert_int_equal(addr_parse("10.0.0.0:80", &addr, &err), RC_OK);
    if (is_avoided) {
        outliers_note_avoided(&table, "shop/app", ENDPOINT_IP(addr));
    }
    return outliers_find(table, "shop/app", ENDPOINT_IP(addr));
}

static void only_diverted_requests_that_succeed_prove_the_fault(void **state UNUSED)
{
    assert_true(after(10, SLOW, FAST));
    assert_false(first_outlier(false).is_proven);
    assert_true(first_outlier(true).is_proven);
    respond(1, SLOW); /* the slow page has followed the turn to a peer */
    (void)after(1, SLOW, FAST);
    assert_true(after(6, SLOW, FAST));
    assert_false(first_outlier(true).is_proven);
    outliers_free(&table);
}

/* In each of some seconds, a client leaves the first endpoint, and a peer responds. */
static enum verdict_symptom after_leaving(int seconds, bool has_waited, bool is_avoided)
{
    struct proxy_flow flow = {.key = "shop/web\tRoute\tshop/app\t10.0.0.0:80",
                              .abandoned = has_waited};
    flow.counts.values[FLOW_CLASS] = 1;
    flow.counts.values[FLOW_BUCKET + (has_waited ? SLOW + 1 : FAST)] = 1;
    for (int i = 0; i < seconds; i++) {
        (void)first_outlier(is_avoided);
        outliers_add(&table, &flow);
        respond(1, FAST);
        outliers_tick(&table, on_slow, NULL);
    }
    return first_outlier(false).symptom;
}

static void clients_that_wait_in_vain_show_a_hang(void **state UNUSED)
{
    assert_int_equal(after_leaving(5, true, false), SYMPTOM_NONE);
    assert_int_equal(after_leaving(1, true, false), SYMPTOM_HANGS);
    assert_int_equal(after_leaving(3, false, false), SYMPTOM_HANGS);
    (void)after(1, FAST, FAST);
    assert_int_equal(after_leaving(20, false, true), SYMPTOM_NONE);
    assert_int_equal(after_leaving(1, true, true), SYMPTOM_NONE);
    assert_int_equal(after_leaving(1, true, true), SYMPTOM_HANGS);
    outliers_free(&table);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_endpoint_is_slow_only_beside_faster_ones),
        cmocka_unit_test(only_diverted_requests_that_succeed_prove_the_fault),
        cmocka_unit_test(clients_that_wait_in_vain_show_a_hang),
        cmocka_unit_test(slow_pages_single_out_no_endpoint_for_long),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
