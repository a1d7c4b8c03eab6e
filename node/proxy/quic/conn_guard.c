/*
 * Confines a failed assertion of ngtcp2 to its connection.
 *
 * Distributions build the library with its assertions, and a peer can reach some of them in older
 * versions. The library has no state besides the connection, and conn_memory.c frees that without
 * its help. So this program defines the two functions with which an assertion ends, and returns to
 * quic_call if the library is their caller. For all other callers they are those of the C library.
 */
#include "node/base/log.h"
#include "node/proxy/quic/conn.h"

#include <assert.h>
#include <dlfcn.h>
#include <setjmp.h>
#include <stdlib.h>

struct guard {
    jmp_buf escape;
};

static _Thread_local struct guard *current;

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

static const void *object_of(const void *address)
{
    Dl_info info;
    return dladdr(address, &info) != 0 ? info.dli_fbase : NULL;
}

static void escape_if_library(const void *caller, const char *test, const char *function)
{
    if (current == NULL) {
        return;
    }
    const void *object = object_of(caller);
    if (object != object_of(ngtcp2_version(0)->version_str) || object == object_of(&next_abort)) {
        return;
    }
    static _Thread_local struct log_limit limit;
    uint32_t suppressed = 0;
    if (log_limit_pass(&limit, 1, &suppressed)) {
        log_warn("ngtcp2 failed an assertion, so one HTTP/3 connection was dropped",
                 "version=%s function=%s assertion=\"%s\" more=%u", quic_library_version(),
                 function, test, suppressed);
    }
    _longjmp(current->escape, 1);
}

/* NOLINTBEGIN: the C library declares these two */
__attribute__((noreturn)) void __assert_fail(const char *test, const char *file, unsigned line,
                                             const char *function);

__attribute__((used, noinline)) void __assert_fail(const char *test, const char *file,
                                                   unsigned line, const char *function)
{
    escape_if_library(__builtin_return_address(0), test, function);
    if (next_assert_fail.symbol != NULL) {
        next_assert_fail.assert_fail(test, file, line, function);
    }
    __builtin_trap();
}

__attribute__((used, noinline)) void abort(void)
{
    escape_if_library(__builtin_return_address(0), "unreachable", "unknown");
    if (next_abort.symbol != NULL) {
        next_abort.abort();
    }
    __builtin_trap();
}
/* NOLINTEND */

static __attribute__((noinline)) int
run_guarded(struct quic_conn *conn, int (*run)(struct quic_conn *conn, void *arg), void *arg)
{
    struct guard guard;
    if (_setjmp(guard.escape) != 0) {
        stat_add(&conn->mux.worker->stats, STAT_H3_ASSERTION, 1);
        conn->lib = NULL;
        conn->error = (struct quic_error){.kind = QUIC_ERROR_SILENT};
        return NGTCP2_ERR_CALLBACK_FAILURE;
    }
    current = &guard;
    int rv = run(conn, arg);
    current = NULL;
    return rv;
}

int quic_call(struct quic_conn *conn, int (*run)(struct quic_conn *conn, void *arg), void *arg)
{
    struct guard *outer = current; /* one connection's request can shed another connection */
    if (UNLIKELY(conn->memory.packed != NULL)) {
        quic_memory_unpack(&conn->memory);
    }
    crash_attribute(QUIC_CRASH_SUBJECT);
    conn->mux.inside = true;
    int rv = run_guarded(conn, run, arg);
    conn->mux.inside = false;
    current = outer;
    return rv;
}

void *quic_guard_suspend(void)
{
    struct guard *guard = current;
    current = NULL;
    return guard;
}

void quic_guard_resume(void *guard)
{
    current = guard;
}
