/*
 * Tries system calls in a child process, because the filter of a service manager may kill for them.
 */
#include "node/confine/confine_int.h"

#include <errno.h>
#include <linux/seccomp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/* The result is in shared memory, because a process that ignores SIGCHLD gets no exit status. */
bool confine_run_in_child(void (*work)(void *data), void *data, size_t size)
{
    char *shared = mmap(NULL, size + 1, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED) {
        return false;
    }
    pid_t child = fork();
    if (child == 0) {
        (void)prctl(PR_SET_DUMPABLE, 0UL, 0UL, 0UL, 0UL); /* SIGSYS would write a core dump */
        work(data);
        memcpy(shared, data, size);
        shared[size] = 1;
        _exit(EXIT_SUCCESS);
    }
    while (child > 0 && waitpid(child, NULL, 0) < 0 && errno == EINTR) {
    }
    bool is_done = shared[size] == 1;
    if (is_done) {
        memcpy(data, shared, size);
    }
    (void)munmap(shared, size + 1);
    return is_done;
}

/* The arguments are invalid, so the calls change nothing. */
static void try_call(void *data)
{
    switch (*(const enum confine_call *)data) {
    case CONFINE_CALL_CAPSET:
        (void)syscall(SYS_capset, (uint32_t[2]){0}, (uint32_t[6]){0});
        break;
    case CONFINE_CALL_SECCOMP:
        (void)syscall(SYS_seccomp, (long)SECCOMP_SET_MODE_FILTER, 0L, NULL);
        break;
    case CONFINE_CALL_LANDLOCK:
        (void)syscall(SYS_landlock_create_ruleset, NULL, 0L, 0L);
        (void)syscall(SYS_landlock_add_rule, -1L, 0L, NULL, 0L);
        (void)syscall(SYS_landlock_restrict_self, -1L, 0L);
        break;
    }
}

/* Children inherit the results, so a forked worker starts no probe. */
bool confine_call_is_safe(enum confine_call call)
{
    static struct {
        bool is_known;
        bool is_safe;
    } results[CONFINE_CALL_LANDLOCK + 1];
    if (!results[call].is_known) {
        bool has_filter = prctl(PR_GET_SECCOMP, 0UL, 0UL, 0UL, 0UL) > 0;
        results[call].is_safe = !has_filter || confine_run_in_child(try_call, &call, sizeof(call));
        results[call].is_known = true;
    }
    return results[call].is_safe;
}
