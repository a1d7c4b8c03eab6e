/*
 * Confines a failed assertion of ngtcp2 to its connection.
 *
 * Distributions build the library with its assertions, and a peer can reach some of them in older
 * versions. The library has no state besides the connection, and conn_memory.c frees that without
 * its help. So conn_abort.c reports every failed assertion here, and one of the library
 * returns to quic_call.
 */
#include "node/base/log.h"
#include "node/proxy/quic/conn.h"

#include <dlfcn.h>
#include <setjmp.h>

struct guard {
    jmp_buf escape;
};

static _Thread_local struct guard *current;

static const void *object_of(const void *address)
{
    Dl_info info;
    return dladdr(address, &info) != 0 ? info.dli_fbase : NULL;
}

void quic_guard_escape(const void *caller, const char *test, const char *function)
{
    if (current == NULL) {
        return;
    }
    static const char own_data =
        1; /* a statically linked library cannot be told from this program */
    const void *object = object_of(caller);
    if (object != object_of(ngtcp2_version(0)->version_str) || object == object_of(&own_data)) {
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
