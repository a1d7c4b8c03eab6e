/*
 * A backlog of slow probes must not keep the loop from its other work.
 */
#include "node/health/prober.h"
#include "node/net/loop.h"
#include "tests/support/unit.h"

enum { TARGETS = 10, HOUR_MS = 3600000 };

static unsigned connects;

/* Replaces the function of libuv with one that outlasts a slice. */
int uv_tcp_connect(uv_connect_t *req UNUSED, uv_tcp_t *handle UNUSED,
                   const struct sockaddr *addr UNUSED, uv_connect_cb cb UNUSED)
{
    uv_sleep(3 * PROBER_SLICE_MS);
    connects++;
    return UV_ECONNREFUSED;
}

static void on_vote(void *owner UNUSED, enum check_vote vote UNUSED, const char *why UNUSED)
{
}

static void the_loop_turns_between_slow_probes(void **state UNUSED)
{
    const struct prober_ops ops = {.on_vote = on_vote};
    const struct check_config config = {.type = CHECK_TCP,
                                        .pace = {.interval_ms = HOUR_MS,
                                                 .interval_down_ms = HOUR_MS,
                                                 .timeout_ms = HOUR_MS,
                                                 .rise = 1,
                                                 .fall = 1}};
    struct check_spec *spec = NULL;
    struct addr addr;
    assert_int_equal(check_spec_new(&config, &spec), RC_OK);
    assert_int_equal(addr_parse("127.0.0.1:1", &addr, NULL), RC_OK);
    uv_loop_t loop;
    loop_init(&loop);
    struct prober *prober = prober_new(&loop, &ops);
    struct prober_target *targets[TARGETS];
    for (size_t i = 0; i < TARGETS; i++) {
        targets[i] = prober_add(prober, ENDPOINT_IP(addr), NULL, spec, NULL);
    }
    while (connects < TARGETS) {
        unsigned before = connects;
        (void)uv_run(&loop, UV_RUN_NOWAIT);
        assert_in_range(connects - before, 0, 2); /* timers can run before and after the poll */
    }
    for (size_t i = 0; i < TARGETS; i++) {
        prober_remove(prober, targets[i]);
    }
    check_spec_unref(spec);
    prober_free(prober);
    loop_close_clean(&loop);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(the_loop_turns_between_slow_probes)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
