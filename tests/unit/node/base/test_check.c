/*
 * A failed assertion reports its place, also through the queue of a pipe, and then aborts.
 */
#include "node/base/check.h"
#include "node/base/log_output.h"
#include "tests/support/unit.h"

#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

enum { EXIT_ABORTED = 42 };

static sigjmp_buf after_abort;

static void on_abort(UNUSED int number)
{
    siglongjmp(after_abort, 1);
}

/* The process exits normally after the abort, so that it writes its coverage counters. */
static NORETURN void fail_assertion(int output)
{
    const struct sigaction action = {.sa_handler = on_abort};
    if (sigsetjmp(after_abort, 1) != 0) {
        exit(EXIT_ABORTED);
    }
    if (dup2(output, STDERR_FILENO) >= 0 && sigaction(SIGABRT, &action, NULL) == 0) {
        log_output_start();
        ASSERT(output < 0);
    }
    _exit(0);
}

static void failed_assertion_is_reported(UNUSED void **state)
{
    int ends[2], status = 0;
    char text[1024] = {0};
    assert_int_equal(pipe(ends), 0);
    assert_int_equal(fflush(NULL), 0);
    pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        fail_assertion(ends[1]);
    }
    assert_int_equal(close(ends[1]), 0);
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), EXIT_ABORTED);
    assert_true(read(ends[0], text, sizeof(text) - 1) > 0);
    assert_non_null(strstr(text, "skein: invariant broken: output < 0 ("));
    assert_non_null(strstr(text, "test_check.c:"));
    assert_int_equal(close(ends[0]), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(failed_assertion_is_reported),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
