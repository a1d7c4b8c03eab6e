/*
 * The keeper's limit on successors. A shell stands in for one, and lives until its channel closes.
 */
#include "node/keeper/keeper_int.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "tests/support/unit.h"

#include <sys/socket.h>
#include <unistd.h>

/* Returns when the launcher has exited. The caller closes `ret_channel`. */
static int start(struct keeper *keeper, int *ret_channel)
{
    int response[2], channel[2];
    struct pollfd jobs[2 * KEEPER_JOBS_MAX];
    assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, response), 0);
    assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, channel), 0);
    struct keeper_call call = {.fds = {response[1], channel[1]}};
    int rc = keeper_run_successor(keeper, &call);
    fds_close(call.fds, 2);
    while (keeper_jobs_fds(keeper, jobs) > 0) {
        (void)poll(NULL, 0, 1);
        keeper_jobs_turn(keeper);
    }
    fds_close(response, 1);
    *ret_channel = channel[0];
    return rc;
}

static void test_successors_count_until_they_exit(void **state UNUSED)
{
    char *argv[] = {(char[]){"sh"}, (char[]){"-c"}, (char[]){"read line <&3 &"}, NULL};
    const struct keeper_config config = {.program = "/bin/sh", .argv = argv};
    struct keeper *keeper = mem_new(sizeof(*keeper));
    int channels[8];
    keeper->config = &config;
    for (size_t i = 0; i < ARRAY_LEN(channels); i++) {
        assert_int_equal(start(keeper, &channels[i]), i < 4 ? RC_OK : RC_FULL);
    }
    fds_close(channels, 1);
    for (uint64_t until_ms = time_mono_ms() + 20000; start(keeper, channels) != RC_OK;) {
        assert_true(time_mono_ms() < until_ms);
        fds_close(channels, 1);
        (void)poll(NULL, 0, 1);
    }
    fds_close(channels, ARRAY_LEN(channels));
    keeper_jobs_close(keeper);
    mem_free(keeper);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_successors_count_until_they_exit)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
