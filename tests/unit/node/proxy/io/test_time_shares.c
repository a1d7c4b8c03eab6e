/*
 * A busy worker gives each tenant the same time, whatever the number and cost of its events.
 */
#include "node/proxy/io/time_shares.h"

#include "node/proxy/io/poller.h"
#include "tests/support/unit.h"

enum { HOG = 1, OTHER = 2, CONNECTIONS = 500 };
static const uint64_t US = 1000, MS = 1000000;

struct connection {
    struct poller_item item;
    uint64_t tenant;
    uint64_t cost_ns;
    unsigned runs;
    uint32_t events;
    bool is_listener;
    struct connection *closes; /* removed during the event */
};

static struct time_shares shares;
static uint64_t now_ns;
static struct connection many[CONNECTIONS];

static uint64_t fake_clock_ns(void)
{
    return now_ns;
}

static void on_events(struct poller_item *item, uint32_t events)
{
    struct connection *connection = CONTAINER_OF(item, struct connection, item);
    now_ns += connection->cost_ns;
    connection->runs++;
    connection->events = events;
    shares.tenant = connection->tenant;
    shares.is_connection = !connection->is_listener;
    if (connection->closes != NULL) {
        time_shares_forget(&shares, &connection->closes->item);
    }
}

static void finish_nothing(void *ctx UNUSED)
{
}

static void run_round(void)
{
    time_shares_run(&shares, finish_nothing, NULL);
}

/* Its first event runs immediately, and shows the tenant. */
static void introduce(struct connection *connection, uint64_t tenant, uint64_t cost_ns)
{
    *connection = (struct connection){{on_events}, .tenant = tenant, .cost_ns = cost_ns};
    time_shares_submit(&shares, &connection->item, IO_READABLE);
    assert_int_equal(connection->runs, 1);
    connection->runs = 0;
}

static uint64_t time_of(uint64_t tenant)
{
    uint64_t used_ns = 0;
    for (size_t i = 0; i < CONNECTIONS; i++) {
        used_ns += many[i].tenant == tenant ? many[i].runs * many[i].cost_ns : 0;
    }
    return used_ns;
}

static void submit_all(void)
{
    for (size_t i = 0; i < CONNECTIONS; i++) {
        time_shares_submit(&shares, &many[i].item, IO_READABLE);
    }
}

static int set_up(void **state UNUSED)
{
    now_ns = MS;
    shares = (struct time_shares){.clock_ns = fake_clock_ns};
    time_shares_engage(&shares);
    return 0;
}

static int tear_down(void **state UNUSED)
{
    time_shares_deinit(&shares);
    return 0;
}

static void test_equal_time_for_unequal_events(void **state UNUSED)
{
    for (size_t i = 0; i < CONNECTIONS; i++) {
        introduce(&many[i], i < 400 ? HOG : OTHER, i < 400 ? 7 * MS : 20 * US);
    }
    for (int round = 0; round < 2800; round++) {
        submit_all();
        run_round();
    }
    assert_in_range(time_of(HOG) / MS, 2790, 2810);
    assert_in_range(time_of(OTHER) / MS, 2790, 2810);
    for (size_t i = 0; i < 400; i++) {
        assert_int_equal(many[i].runs, 1); /* the connections of one tenant take turns too */
    }
}

static void test_work_without_a_tenant_starves_nobody(void **state UNUSED)
{
    for (size_t i = 0; i < CONNECTIONS; i++) {
        introduce(&many[i], HOG, 100 * US);
    }
    struct connection listener = {
        {on_events}, .tenant = HOG, .cost_ns = 20 * MS, .is_listener = true};
    for (unsigned round = 1; round <= 100; round++) {
        submit_all();
        time_shares_submit(&shares, &listener.item, IO_READABLE);
        assert_int_equal(listener.runs, round);
        run_round();
    }
    assert_in_range(time_of(HOG) / MS, 1950, 2000);
}

static void test_events_merge_and_a_connection_changes_its_tenant(void **state UNUSED)
{
    for (size_t i = 0; i < CONNECTIONS; i++) {
        introduce(&many[i], HOG, MS);
    }
    struct connection moved;
    introduce(&moved, HOG, US);
    moved.tenant = OTHER;
    time_shares_submit(&shares, &moved.item, IO_READABLE);
    time_shares_submit(&shares, &moved.item, IO_WRITABLE);
    run_round();
    assert_int_equal(moved.runs, 1);
    assert_int_equal(moved.events, IO_READABLE | IO_WRITABLE);
    submit_all();
    time_shares_submit(&shares, &moved.item, IO_READABLE);
    run_round();
    assert_int_equal(moved.runs, 2);
}

static void test_removed_items_get_no_event(void **state UNUSED)
{
    for (size_t i = 0; i < 3; i++) {
        introduce(&many[i], i == 2 ? OTHER : HOG, US);
        time_shares_submit(&shares, &many[i].item, IO_READABLE);
    }
    many[0].closes = &many[2];
    many[1].closes = &many[1];
    run_round();
    assert_int_equal(many[2].runs, 0);
    assert_null(shares.waiting);
    time_shares_forget(&shares, &many[0].item);
    many[1].runs = 0;
    time_shares_submit(&shares, &many[1].item, IO_READABLE); /* a new one that closes at once */
    assert_int_equal(many[1].runs, 1);
    assert_null(shares.entries);
    assert_null(shares.accounts);
}

static void test_sharing_ends_only_without_a_backlog(void **state UNUSED)
{
    for (size_t i = 0; i < CONNECTIONS; i++) {
        introduce(&many[i], HOG, 30 * MS);
    }
    submit_all();
    while (shares.waiting != NULL) {
        assert_true(shares.is_on);
        run_round();
    }
    assert_int_equal(time_of(HOG) / MS, 30 * CONNECTIONS);
    now_ns += (uint64_t)(TIME_SHARES_CALM_MS + 1) * MS;
    run_round();
    assert_false(shares.is_on);
    assert_null(shares.entries);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_equal_time_for_unequal_events),
        TEST(test_work_without_a_tenant_starves_nobody),
        TEST(test_events_merge_and_a_connection_changes_its_tenant),
        TEST(test_removed_items_get_no_event),
        TEST(test_sharing_ends_only_without_a_backlog),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
