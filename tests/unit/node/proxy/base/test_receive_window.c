/*
 * Receive windows follow the consumer's rate, within the shares of the worker's budget.
 */
#include "tests/support/unit.h"

#include "node/proxy/base/receive_window.h"

enum { INITIAL = 65535, FRAME = 16384, MIB = 1 << 20, FAR_US = 100000, NEAR_US = 50, MANY = 100 };

struct connection {
    struct receive_account account;
    uint32_t round_trip_us;
    unsigned measurements;
};

struct stream {
    struct connection *connection;
    struct receive_window window;
    size_t credit;
};

static uint64_t now_ns = 1;

static uint32_t measure(struct receive_account *account)
{
    struct connection *connection = CONTAINER_OF(account, struct connection, account);
    connection->measurements++;
    return connection->round_trip_us;
}

static struct connection connection_of(struct receive_budget *budget, uint32_t round_trip_us)
{
    return (struct connection){
        .account = {.budget = budget, .measure_round_trip_us = measure, .initial = INITIAL},
        .round_trip_us = round_trip_us};
}

static struct stream stream_of(struct connection *connection)
{
    return (struct stream){.connection = connection, .credit = INITIAL};
}

/* The peer sends up to `offered` bytes within the credit that it knows. Returns how many. */
static size_t send_burst(struct stream *stream, size_t offered)
{
    size_t sent = MIN(offered, stream->credit);
    for (size_t left = sent; left != 0;) {
        size_t len = MIN(left, (size_t)FRAME);
        left -= len;
        stream->credit -= len;
        stream->credit += receive_window_refill(&stream->window, &stream->connection->account, len,
                                                stream->credit, now_ns);
        size_t free_size = stream->window.is_wide ? RECEIVE_WIDE_BYTES : INITIAL;
        assert_in_range(stream->credit, 1, free_size + stream->window.charged);
    }
    return sent;
}

static void run(struct stream *stream, size_t per_round, unsigned rounds)
{
    for (unsigned i = 0; i < rounds; i++) {
        (void)send_burst(stream, per_round);
        now_ns += (uint64_t)FAR_US * 1000;
    }
}

static void a_window_stays_ahead_of_slow_start(void **state)
{
    (void)state;
    struct receive_budget budget = {0};
    struct connection connection = connection_of(&budget, FAR_US);
    struct stream stream = stream_of(&connection);
    for (size_t flight = 14600; flight < (size_t)8 * MIB; flight *= 2) {
        assert_int_equal(send_burst(&stream, flight), flight);
        now_ns += (uint64_t)FAR_US * 1000;
    }
    run(&stream, SIZE_MAX, 3);
    assert_in_range(budget.charged, RECEIVE_CHARGE_MAX * 7 / 8, RECEIVE_CHARGE_MAX);
    assert_in_range(connection.measurements, 1, 2);
}

static void small_slow_and_near_streams_are_not_charged(void **state)
{
    (void)state;
    struct receive_budget budget = {0};
    struct connection far = connection_of(&budget, FAR_US), near = connection_of(&budget, NEAR_US);
    struct stream small = stream_of(&far), slow = stream_of(&far), fast = stream_of(&near);
    run(&small, 1000, 10);
    assert_int_equal(far.measurements, 0);
    run(&slow, 4000, 200);
    for (int i = 0; i < 1000; i++) {
        (void)send_burst(&fast, SIZE_MAX);
        now_ns += 1000000;
    }
    assert_int_equal(budget.charged, 0);
}

static void a_stream_that_slows_down_or_ends_returns_its_charge(void **state)
{
    (void)state;
    struct receive_budget budget = {0};
    struct connection connection = connection_of(&budget, FAR_US);
    struct stream stream = stream_of(&connection);
    run(&stream, MIB, 10);
    assert_in_range(budget.charged, 3 * MIB, 5 * MIB);
    run(&stream, 8000, 1000);
    assert_int_equal(budget.charged, 0);
    run(&stream, MIB, 10);
    receive_window_release(&stream.window, &connection.account);
    receive_window_release(&stream.window, &connection.account);
    assert_int_equal(budget.charged + connection.account.charged, 0);
}

static void idle_streams_leave_room_and_a_connection_gets_less_than_half(void **state)
{
    (void)state;
    struct receive_budget budget = {0};
    struct connection greedy = connection_of(&budget, FAR_US), other = greedy;
    for (int i = 0; i < MANY; i++) {
        struct stream stream = stream_of(&greedy);
        run(&stream, SIZE_MAX, 8);
        assert_true(i > 4 || stream.credit > (size_t)4 * MIB);
    }
    assert_in_range(budget.charged, RECEIVE_BUDGET_BYTES / 3, RECEIVE_BUDGET_BYTES / 2);
    struct stream stream = stream_of(&other);
    run(&stream, SIZE_MAX, 8);
    assert_true(stream.credit > (size_t)6 * MIB);
}

static void busy_streams_converge_to_equal_shares(void **state)
{
    (void)state;
    struct receive_budget budget = {0};
    struct connection connections[MANY];
    struct stream streams[MANY];
    for (int i = 0; i < MANY; i++) {
        connections[i] = connection_of(&budget, FAR_US);
        streams[i] = stream_of(&connections[i]);
        run(&streams[i], SIZE_MAX, 8);
        assert_true(budget.charged <= RECEIVE_BUDGET_BYTES);
    }
    for (int i = 0; i < 20 * MANY; i++) {
        (void)send_burst(&streams[i % MANY], SIZE_MAX);
        now_ns += (uint64_t)FAR_US * 1000 / MANY;
    }
    for (int i = 0; i < MANY; i++) {
        assert_in_range(streams[i].credit, MIB * 3 / 4, 2 * MIB);
    }
}

static void wide_windows_need_neither_budget_nor_a_round_trip(void **state)
{
    (void)state;
    struct receive_budget budget = {.charged = RECEIVE_BUDGET_BYTES};
    struct connection connection = connection_of(&budget, 0);
    connection.account.wide_left = 1;
    struct stream first = stream_of(&connection), second = stream_of(&connection);
    run(&first, SIZE_MAX, 3);
    run(&second, SIZE_MAX, 3);
    assert_in_range(first.credit, RECEIVE_WIDE_BYTES / 2, RECEIVE_WIDE_BYTES);
    assert_in_range(second.credit, INITIAL / 2, INITIAL);
    receive_window_release(&first.window, &connection.account);
    run(&second, SIZE_MAX, 3);
    assert_in_range(second.credit, RECEIVE_WIDE_BYTES / 2, RECEIVE_WIDE_BYTES);
    assert_int_equal(budget.charged, RECEIVE_BUDGET_BYTES);
}

static void a_detached_charge_outlives_its_connection(void **state)
{
    (void)state;
    struct receive_budget budget = {0};
    struct connection connection = connection_of(&budget, FAR_US);
    connection.account.size_max = 2 * MIB;
    struct stream stream = stream_of(&connection);
    run(&stream, SIZE_MAX, 8);
    uint32_t charged = budget.charged;
    assert_in_range(charged, MIB, 2 * MIB);
    struct receive_account account;
    struct receive_window window =
        receive_window_detach(&stream.window, &connection.account, &account);
    assert_int_equal(connection.account.charged, 0);
    assert_int_equal(budget.charged, charged);
    receive_window_release(&window, &account);
    assert_int_equal(budget.charged, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_window_stays_ahead_of_slow_start),
        cmocka_unit_test(small_slow_and_near_streams_are_not_charged),
        cmocka_unit_test(a_stream_that_slows_down_or_ends_returns_its_charge),
        cmocka_unit_test(idle_streams_leave_room_and_a_connection_gets_less_than_half),
        cmocka_unit_test(busy_streams_converge_to_equal_shares),
        cmocka_unit_test(a_detached_charge_outlives_its_connection),
        cmocka_unit_test(wide_windows_need_neither_budget_nor_a_round_trip),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
