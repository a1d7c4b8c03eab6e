/*
 * Whose machine answers for a held address, by the neighbor table of a private network namespace.
 */
#include "node/base/mem.h"
#include "node/vip/beat_int.h"
#include "tests/support/unit.h"
#include "tests/unit/node/vip/run.h"

#include <sched.h>

enum { KEY = 7, UNKNOWN_KEY = 8 };

/* Returns the member that is blamed when the MAC address with that last byte answers. */
static uint64_t blame(struct beat_thread *thread, uint64_t key, uint8_t last)
{
    beat_rival_heard(thread, key, (const uint8_t[VIP_MAC_LEN]){2, 0, 0, 0, 0, last});
    return beat_rival_member(thread, key);
}

static void only_the_machine_of_a_member_that_is_down_is_named(UNUSED void **state)
{
    if (unshare(CLONE_NEWNET) != 0) {
        print_message("network namespaces are not permitted here\n");
        skip();
    }
    assert_true(run("ip link add h0 type veth peer name t0"));
    assert_true(run("ip link set h0 up"));
    assert_true(run("ip neighbor add 10.9.0.1 lladdr 02:00:00:00:00:01 dev h0"));
    assert_true(run("ip neighbor add 2001:db8::2 lladdr 02:00:00:00:00:02 dev h0"));
    assert_true(run("ip neighbor add 10.9.0.3 lladdr 02:00:00:00:00:03 dev h0"));
    const char *addresses[] = {"10.9.0.1:7946", "[2001:db8::2]:7946", "10.9.0.3:7946",
                               "10.9.0.4:7946"};
    struct beat_route routes[] = {{.id = 1}, {.id = 2}, {.id = 3, .is_up = true}, {.id = 4}};
    for (size_t i = 0; i < ARRAY_LEN(routes); i++) {
        assert_int_equal(addr_parse(addresses[i], &routes[i].addr, NULL), RC_OK);
    }
    struct beat_place place = {.key = KEY};
    struct beat_thread *thread = mem_new(sizeof(*thread));
    thread->routes = routes;
    thread->route_count = ARRAY_LEN(routes);
    thread->places = &place;
    thread->place_count = 1;

    assert_int_equal(blame(thread, KEY, 1), 1);
    assert_true(thread->dirty);
    assert_int_equal(blame(thread, KEY, 2), 2);
    assert_int_equal(blame(thread, KEY, 3), 0); /* that member is up */
    assert_int_equal(blame(thread, UNKNOWN_KEY, 1), 0);

    assert_true(run("ip neighbor add 10.9.0.4 lladdr 02:00:00:00:00:04 dev h0"));
    thread->now_ms = 999; /* a flood of replies must not read the table for each */
    assert_int_equal(blame(thread, KEY, 4), 0);
    thread->now_ms = 1000;
    assert_int_equal(blame(thread, KEY, 4), 4);
    mem_free(thread);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_the_machine_of_a_member_that_is_down_is_named)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
