/*
 * A worker rests between batches only while events are dense and many requests are in flight.
 */
#include "node/proxy/io/poller.h"

#include "node/base/timesrc.h"
#include "tests/support/unit.h"

#include <sys/eventfd.h>
#include <unistd.h>

enum { DEADLINE_MS = 20000 };

struct source {
    struct poller_item item;
    struct poller *poller;
    size_t bytes; /* that each event moves */
};

static void on_events(struct poller_item *item, uint32_t events)
{
    (void)events;
    struct source *source = CONTAINER_OF(item, struct source, item);
    poller_moved(source->poller, source->bytes);
}

/* Handle events without a pause until that is the rest between batches; then how long one takes. */
static uint64_t rest_ns_when(struct source *source, size_t bytes, uint64_t wanted_ns)
{
    struct poller *poll = source->poller;
    uint64_t end_ms = time_mono_ms() + DEADLINE_MS;
    source->bytes = bytes;
    while (poll->rest_ns != wanted_ns) {
        assert_true(time_mono_ms() < end_ms);
        poller_rest(poll);
        assert_true(poller_dispatch(poll));
    }
    uint64_t before_ns = poll->woken_ns;
    poller_rest(poll);
    assert_true(poller_dispatch(poll));
    return poll->woken_ns - before_ns;
}

static void test_rests(void **state)
{
    (void)state;
    struct poller poller;
    struct source source = {.item.on_events = on_events, .poller = &poller};
    int fd = eventfd(1, EFD_NONBLOCK | EFD_CLOEXEC); /* always readable */
    assert_true(fd >= 0);
    poller_init(&poller);
    poller_begin();
    assert_true(poller_listen(&poller, fd, &source.item));

    assert_int_equal(poller.rest_ns, 0);
    assert_true(rest_ns_when(&source, 1000, 80000) >= 80000);
    assert_true(rest_ns_when(&source, 100000, 200000) >= 200000);

    source.bytes = 0;
    for (int i = 0; i < 2; i++) {
        poller.counted_ns -= 1000000000; /* one event a second */
        assert_true(poller_dispatch(&poller));
    }
    assert_int_equal(poller.rest_ns, 0);

    eventfd_t value;
    assert_int_equal(eventfd_read(fd, &value), 0); /* nothing comes any more */
    assert_false(poller_dispatch(&poller));

    poller_remove(&poller, fd, &source.item);
    (void)close(fd);
    poller_deinit(&poller);
}

static void one_millisecond(struct poller *poll, uint64_t events, uint32_t in_flight)
{
    poll->seen = events;
    poll->in_flight.peak = MAX(poll->in_flight.peak, in_flight);
    poller_choose_pace(poll, 1000000);
}

static void test_few_requests_end_the_rests(void **state)
{
    (void)state;
    struct poller poller = {0};
    one_millisecond(&poller, 100, 64);
    assert_true(poller.rest_ns != 0 && poller.is_busy);
    one_millisecond(&poller, 100, 4);
    assert_true(poller.rest_ns == 0 && poller.is_busy);
    one_millisecond(&poller, 10, 4);
    assert_true(poller.rest_ns == 0 && !poller.is_busy);
    one_millisecond(&poller, 10, 64);
    assert_true(poller.rest_ns == 0 && !poller.is_busy);
}

static void test_a_rest_needs_many_requests_in_flight(void **state)
{
    (void)state;
    static const struct {
        uint32_t events, in_flight, rest_us;
    } rows[] = {{100, 8, 0},     {100, 19, 0}, {100, 20, 80},
                {100, 9000, 80}, {100, 0, 80}, {20, 60, 0}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct poller poller = {0};
        one_millisecond(&poller, rows[i].events, rows[i].in_flight);
        assert_int_equal(poller.rest_ns, rows[i].rest_us * 1000);
    }
}

static void test_long_polls_do_not_delay_a_busy_client(void **state)
{
    (void)state;
    struct poller poller = {0};
    struct in_flight *all = &poller.in_flight;
    struct in_flight_mark polls[50] = {0}, busy = {0};
    for (size_t i = 0; i < ARRAY_LEN(polls); i++) {
        in_flight_begin(all, &polls[i]);
        in_flight_begin(all, &polls[i]); /* its body */
    }
    assert_int_equal(all->peak, 50);
    for (uint64_t ms = 0; ms < 40; ms++) {
        in_flight_begin(all, &busy);
        in_flight_advance(all, ms / 8);
        in_flight_end(all, &busy);
        in_flight_end(all, &busy);
        assert_int_equal(all->counts[0] + all->counts[1], ms < 16 ? 50 : 0);
        one_millisecond(&poller, 100, 0);
    }
    assert_true(poller.rest_ns == 0 && poller.is_busy);
    in_flight_end(all, &polls[0]);
    in_flight_begin(all, &busy);
    in_flight_respond(all, &busy, 1000);
    in_flight_respond(all, &polls[1], 65536); /* a download continues */
    assert_int_equal(all->counts[0] + all->counts[1], 1);
    in_flight_advance(all, 1001); /* after a long sleep */
    in_flight_end(all, &polls[1]);
    assert_true(all->counts[0] == 0 && all->counts[1] == 0 && all->peak == 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_rests),
                                       cmocka_unit_test(test_a_rest_needs_many_requests_in_flight),
                                       cmocka_unit_test(test_long_polls_do_not_delay_a_busy_client),
                                       cmocka_unit_test(test_few_requests_end_the_rests)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
