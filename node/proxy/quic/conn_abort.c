/*
 * Defines the two functions with which a failed assertion ends, so that conn_guard.c learns of
 * those of ngtcp2. For all other callers they are those of the C library.
 *
 * Programs link this file as the object library node_quic_abort. As a member of an archive, it
 * would be pulled into every program that has an assertion.
 */
#include "node/proxy/quic/conn.h"

#include <assert.h>
#include <dlfcn.h>
#include <stdlib.h>

/* Looked up before main, because dlsym is not safe in a process that is failing. */
static union {
    void *symbol;
    void (*abort)(void);
    void (*assert_fail)(const char *test, const char *file, unsigned line, const char *function);
} next_abort, next_assert_fail;

__attribute__((constructor)) static void find_next(void)
{
    next_abort.symbol = dlsym(RTLD_NEXT, "abort");
    next_assert_fail.symbol = dlsym(RTLD_NEXT, "__assert_fail");
}

/* NOLINTBEGIN: the C library declares these two */
__attribute__((noreturn)) void __assert_fail(const char *test, const char *file, unsigned line,
                                             const char *function);

__attribute__((used, noinline)) void __assert_fail(const char *test, const char *file,
                                                   unsigned line, const char *function)
{
    quic_guard_escape(__builtin_return_address(0), test, function);
    if (next_assert_fail.symbol != NULL) {
        next_assert_fail.assert_fail(test, file, line, function);
    }
    __builtin_trap();
}

__attribute__((used, noinline)) void abort(void)
{
    quic_guard_escape(__builtin_return_address(0), "unreachable", "unknown");
    if (next_abort.symbol != NULL) {
        next_abort.abort();
    }
    __builtin_trap();
}
/* NOLINTEND */
