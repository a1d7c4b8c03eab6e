/*
 * What the probes find out about suspected members. The probes count ticks, so the test turns the
 * loop until a closed port has its result, and then examines the other ports.
 */
#include "node/control/cluster/data_probe.h"
#include "tests/support/unit.h"

#include <sys/socket.h>
#include <unistd.h>

enum { FROZEN, CLOSED, MEMBERS, TURNS_MAX = 100 };

static void ignore_change(void *arg UNUSED)
{
}

static bool always(void *arg UNUSED, uint64_t member UNUSED)
{
    return true;
}

static int bind_port(struct addr *addr)
{
    *addr = (struct addr){.in4 = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}}};
    socklen_t len = addr_len(addr);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, &addr->sa, len), 0);
    assert_int_equal(getsockname(fd, &addr->sa, &len), 0);
    return fd;
}

static void turn_until(uv_loop_t *loop, const struct data_probes *probes, bool cannot_connect)
{
    for (int turns = 0; data_probes_cannot_connect(probes, CLOSED) != cannot_connect; turns++) {
        assert_true(turns < TURNS_MAX);
        (void)uv_run(loop, UV_RUN_ONCE);
    }
}

static void a_suspect_is_avoided_only_while_it_accepts_no_connection(void **state UNUSED)
{
    static const struct data_probe_ops ops = {.on_change = ignore_change, .is_needed = always};
    struct node_fact facts[MEMBERS] = {0};
    struct owner_candidate members[MEMBERS];
    int fds[MEMBERS];
    for (size_t i = 0; i < MEMBERS; i++) {
        fds[i] = bind_port(&facts[i].data_addr);
        members[i] = (struct owner_candidate){.id = i, .state = MEMBER_SUSPECT, .fact = &facts[i]};
    }
    assert_int_equal(listen(fds[FROZEN], TURNS_MAX), 0); /* only its kernel responds */
    uv_loop_t loop;
    assert_int_equal(uv_loop_init(&loop), 0);
    struct data_probes *probes = data_probes_new(&loop, &ops, NULL);
    data_probes_update(probes, members, MEMBERS);
    assert_false(data_probes_cannot_connect(probes, CLOSED));

    turn_until(&loop, probes, true);
    assert_false(data_probes_cannot_connect(probes, FROZEN));
    assert_false(data_probes_is_unreachable(probes, CLOSED)); /* that would abort connections */

    assert_int_equal(listen(fds[CLOSED], TURNS_MAX), 0);
    turn_until(&loop, probes, false);

    data_probes_free(probes);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&loop), 0);
    (void)close(fds[FROZEN]);
    (void)close(fds[CLOSED]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_suspect_is_avoided_only_while_it_accepts_no_connection),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
