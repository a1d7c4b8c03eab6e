/*
 * prefer_zone: where the requests of nodes in different zones go, with a seeded generator.
 */
#include "node/base/timesrc.h"
#include "node/proxy/route/balance.h"
#include "node/proxy/route/catalog.h"
#include "tests/support/unit.h"

enum { ENDPOINTS_MAX = 16, PICKS = 6000, ZONES = 3 };

static struct catalog catalog;
static struct backend *backend;
static struct proxy_backend policy;
static struct proxy_endpoint given[ENDPOINTS_MAX];
static size_t given_count;
static uint32_t got[ENDPOINTS_MAX];
static struct rng rng;
static uint64_t turn;
static uint64_t now_ms;

static int setup(UNUSED void **state)
{
    catalog_init(&catalog, 1);
    backend = backend_make(&catalog, "b");
    rng_init(&rng, 7);
    policy = (struct proxy_backend){.prefer_zone = true};
    now_ms = time_mono_ms();
    return 0;
}

static int teardown(UNUSED void **state)
{
    backend_put(backend);
    catalog_deinit(&catalog);
    return 0;
}

static void publish(void)
{
    struct err_info err;
    assert_int_equal(backend_replace(backend, &policy, given, given_count, &err), RC_OK);
}

/* Each digit is the zone of one endpoint. */
static void configure(const char *zones)
{
    given_count = strlen(zones);
    for (size_t i = 0; i < given_count; i++) {
        given[i] = (struct proxy_endpoint){.weight = 1, .zone = (uint64_t)(zones[i] - '0')};
        assert_int_equal(addr_parse("10.0.0.1:80", &given[i].addr.ip, NULL), RC_OK);
        addr_set_port(&given[i].addr.ip, (uint16_t)(i + 1));
    }
    publish();
}

static struct endpoint *endpoint_at(size_t idx)
{
    return set_find_addr(backend_endpoints(backend), &given[idx].addr)->endpoint;
}

/* Returns the index of the endpoint, or -1 if all are full. */
static int pick(struct endpoint *tried)
{
    const struct balance_ask ask = {.rng = &rng,
                                    .turn = &turn,
                                    .now_ms = now_ms,
                                    .tried = &tried,
                                    .tried_count = tried != NULL};
    bool full = false;
    const struct endpoint *endpoint = balance_pick(backend_endpoints(backend), &ask, &full);
    assert_true(full == (endpoint == NULL));
    return endpoint != NULL ? addr_port(&endpoint->addr) - 1 : -1;
}

/* Lets a node in each of the zones 1 to 3 send its percentage of the requests. */
static void send_from(uint32_t first, uint32_t second, uint32_t third)
{
    const struct proxy_zone_load loads[ZONES] = {{1, first}, {2, second}, {3, third}};
    memset(got, 0, sizeof(got));
    for (size_t i = 0; i < ZONES; i++) {
        catalog_set_zones(&catalog, loads[i].zone, loads, ZONES);
        for (uint32_t j = 0; j < loads[i].load * PICKS / 100; j++) {
            got[pick(NULL)]++;
        }
    }
}

static void assert_percent(size_t idx, uint32_t percent)
{
    uint32_t margin = percent % 100 != 0 ? PICKS / 40 : 0;
    assert_in_range(got[idx], percent * PICKS / 100 - margin, percent * PICKS / 100 + margin);
}

static void test_a_zone_keeps_what_it_can_carry(UNUSED void **state)
{
    for (policy.balance = BALANCE_RANDOM; policy.balance <= BALANCE_ROUND_ROBIN; policy.balance++) {
        configure("123");
        send_from(38, 31, 31);
        assert_int_equal(got[0], 38 * PICKS / 100);
        send_from(100, 0, 0);
        assert_percent(0, 40);
        assert_percent(1, 30);
        send_from(60, 40, 0); /* only zone 3 has room */
        assert_percent(0, 40);
        assert_int_equal(got[1], 40 * PICKS / 100);
        configure("1222222222");
        send_from(50, 50, 0);
        assert_percent(0, 12);
        assert_percent(9, 10);
    }
}

static void test_weights_are_capacity(UNUSED void **state)
{
    configure("12");
    given[0].weight = 9;
    publish();
    send_from(100, 0, 0);
    assert_percent(0, 100);
}

static void test_missing_zones(UNUSED void **state)
{
    configure("1200");
    send_from(50, 50, 0);
    assert_percent(0, 30);
    assert_percent(2, 20);
    configure("12");
    send_from(50, 0, 50);
    assert_percent(0, 50);
    catalog_set_zones(&catalog, 0, NULL, 0);
    memset(got, 0, sizeof(got));
    for (size_t i = 0; i < PICKS; i++) {
        got[pick(NULL)]++;
    }
    assert_percent(0, 50);
    configure("11");
    assert_null(backend_endpoints(backend)->zones);
}

static void test_health_panic_and_slow_start(UNUSED void **state)
{
    policy.panic_percent = 50;
    policy.slow_start_ms = 10000;
    configure("1122");
    backend_set_health(backend, &given[0].addr, PROXY_HEALTH_DOWN, now_ms);
    send_from(50, 50, 0);
    assert_percent(0, 0);
    assert_percent(1, 40);
    backend_set_health(backend, &given[1].addr, PROXY_HEALTH_DOWN, now_ms);
    send_from(50, 50, 0);
    assert_percent(2, 50);
    backend_set_health(backend, &given[2].addr, PROXY_HEALTH_DOWN, now_ms);
    send_from(100, 0, 0);
    assert_in_range(got[3], PICKS - 3, PICKS); /* it is idle, so the others get only their trials */
    backend_set_health(backend, &given[2].addr, PROXY_HEALTH_UP, now_ms - 10000);
    backend_set_health(backend, &given[0].addr, PROXY_HEALTH_UP, now_ms);
    send_from(50, 50, 0);
    assert_percent(0, 6);
}

static void test_an_ejected_zone_returns(UNUSED void **state)
{
    policy.passive = (struct proxy_passive){
        .failures = 1, .window_ms = 1000, .eject_ms = 1000, .max_ejected_percent = 50};
    configure("12");
    send_from(50, 50, 0);
    catalog_set_zones(&catalog, 1, (const struct proxy_zone_load[]){{1, 1}, {2, 1}}, 2);
    backend_failed(backend, endpoint_at(0), now_ms);
    assert_int_equal(pick(NULL), 1);
    now_ms += 1000;
    assert_int_equal(pick(NULL), 0);
}

static void test_retries_limits_and_backups(UNUSED void **state)
{
    policy.connections_per_endpoint_max = 1;
    configure("11221");
    given[4].backup = true;
    publish();
    catalog_set_zones(&catalog, 1, (const struct proxy_zone_load[]){{1, 1}, {2, 1}}, 2);
    for (size_t i = 0; i < 40; i++) { /* a retry leaves the zone that failed */
        assert_int_equal(pick(endpoint_at(i % 4)) / 2, 1 - i % 4 / 2);
    }
    for (size_t i = 0; i < 4; i++) {
        int idx = pick(NULL);
        assert_int_equal(idx / 2, i / 2);
        endpoint_begin(endpoint_at((size_t)idx));
    }
    assert_int_equal(pick(NULL), -1);
    for (size_t i = 0; i < 4; i++) {
        endpoint_end(endpoint_at(i));
        backend_set_health(backend, &given[i].addr, PROXY_HEALTH_DOWN, now_ms);
    }
    assert_int_equal(pick(NULL), 4);
}

static bool add_picks(void *ctx, UNUSED struct backend *visited, UNUSED const char *name,
                      uint64_t picks)
{
    *(uint64_t *)ctx += picks;
    return picks != 0;
}

static void test_measurements_outlive_a_set_but_not_the_traffic(UNUSED void **state)
{
    struct proxy_zone_split split;
    uint64_t picks = 0;
    configure("12");
    send_from(50, 50, 0);
    backend_set_zone_loads(backend, &(const struct proxy_zone_load){1, 100}, 1);
    configure("122");
    catalog_take_zone_picks(&catalog, add_picks, &picks);
    assert_int_equal(picks, PICKS);
    catalog_set_zones(&catalog, 1, NULL, 0);
    assert_true(backend_zone_split(backend, &split) && split.is_measured);
    assert_int_equal(split.local_percent, 40);
    catalog_take_zone_picks(&catalog, add_picks, &picks);
    assert_true(backend_zone_split(backend, &split) && !split.is_measured);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(test_a_zone_keeps_what_it_can_carry),
        TEST(test_weights_are_capacity),
        TEST(test_missing_zones),
        TEST(test_health_panic_and_slow_start),
        TEST(test_an_ejected_zone_returns),
        TEST(test_retries_limits_and_backups),
        TEST(test_measurements_outlive_a_set_but_not_the_traffic),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
