/*
 * The handler of fatal signals. It uses static memory and async-signal-safe calls only, except for
 * glibc's backtrace. That comes last and under an alarm, because it can fault or wait for the
 * dynamic loader's lock. It reads no memory that holds requests.
 */
#include "node/control/crash/crash_handler.h"

#include "node/base/ascii.h"
#include "node/base/rng.h"
#include "node/base/stall.h"
#include "node/base/timesrc.h"
#include "node/control/crash/crash_report.h"

#include <execinfo.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

enum { FRAMES_MAX = 48, DEADLINE_S = 2, THREAD_NAME_BYTES = 16, FILE_NAME_BYTES = 32 };

static const int fatal_signals[] = {SIGABRT, SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGTRAP};

static struct {
    pid_t pid;
    uint64_t id;
    int spare_fd; /* the handler closes it, in case the process has no descriptor left */
    char folder[PATH_MAX];
    char path[PATH_MAX];
    uint64_t hangs;
    struct sigaction previous[NSIG];
    struct crash_context contexts[2];
    _Atomic size_t current;
    _Atomic pid_t crashed_thread;
} handler;

/* Keeps the current context current while the monitor thread reads it. */
static pthread_mutex_t hang_lock = PTHREAD_MUTEX_INITIALIZER;

static void send_report(const struct crash_context *context, uint64_t subject,
                        const uint8_t *datagram)
{
    for (size_t i = 0; i < context->peer_count; i++) {
        if (crash_is_config(subject) && !context->knows_config[i]) {
            continue;
        }
        const struct addr *peer = &context->peers[i];
        int fd = socket(peer->sa.sa_family, SOCK_DGRAM | SOCK_NONBLOCK, 0);
        if (fd >= 0) {
            (void)sendto(fd, datagram, CRASH_DATAGRAM_BYTES, 0, &peer->sa, addr_len(peer));
            (void)close(fd);
        }
    }
}

static void write_file(const char *path, const uint8_t *report, int number)
{
    char thread[THREAD_NAME_BYTES + 1] = "";
    char text[2 * CRASH_REPORT_BYTES + 256];
    char *at = stpcpy(text, CRASH_FILE_REPORT);
    at = hex_encode(report, CRASH_REPORT_BYTES, at);
    (void)prctl(PR_GET_NAME, thread);
    at = stpcpy(stpcpy(at, "\nsignal: "), crash_signal_name((unsigned)number));
    at = stpcpy(at, "\n" CRASH_FILE_VERSION SKEIN_VERSION "\n" CRASH_FILE_THREAD);
    at = stpcpy(stpcpy(at, thread), "\n" CRASH_FILE_BACKTRACE "\n");
    (void)mkdir(handler.folder, 0700); /* it exists after the first crash */
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd >= 0 && write(fd, text, (size_t)(at - text)) > 0 && number != CRASH_CAUSE_HANG) {
        void *frames[FRAMES_MAX];
        backtrace_symbols_fd(frames, backtrace(frames, FRAMES_MAX), fd);
    }
    if (fd >= 0) {
        (void)close(fd);
    }
}

static void record(uint64_t id, const char *path, int number, uint64_t subject)
{
    const struct crash_context *context = &handler.contexts[handler.current];
    struct crash_report report = {.member = context->member,
                                  .signal = (uint8_t)number,
                                  .was_serving = context->serving,
                                  .crashes = {{id, time_wall_ms(), subject}}};
    uint8_t datagram[CRASH_DATAGRAM_BYTES];
    (void)crash_history_latest(&context->history, subject, report.crashes + 1, CRASH_LIMIT - 1);
    uint64_t pending = crash_pending_write;
    if (crash_is_object(subject) && pending != 0 && crash_tenant_of(pending) == 0) {
        /* A tenant's retries end at its own block, and must not count twice for that. */
        report.crashes[CRASH_OBJECT_LIMIT] =
            (struct crash){~id, report.crashes[0].wall_ms, pending};
    }
    crash_report_encode(&report, datagram);
    crash_datagram_sign(&context->key, datagram);
    send_report(context, subject, datagram);
    write_file(path, datagram, number);
}

static void make_path(uint64_t id, char out[PATH_MAX])
{
    (void)snprintf(out, PATH_MAX, "%.*s/%016" PRIx64 CRASH_SUFFIX_NEW, PATH_MAX - FILE_NAME_BYTES,
                   handler.folder, id);
}

/* The node learns of its own hang from the datagram. If the monitor then aborts the process, that
 * crash has no subject, so the hang counts once. */
static void on_hang(uint64_t subject)
{
    char path[PATH_MAX];
    uint64_t id = handler.id + ++handler.hangs;
    make_path(id, path);
    (void)pthread_mutex_lock(&hang_lock);
    record(id, path, CRASH_CAUSE_HANG, subject);
    (void)pthread_mutex_unlock(&hang_lock);
}

static void on_fatal_signal(int number, siginfo_t *info, void *registers)
{
    (void)registers;
    bool is_fault = info->si_code > 0;
    if (getpid() == handler.pid) { /* a forked child has this handler until its exec */
        pid_t first = 0;
        (void)alarm(DEADLINE_S);
        if (atomic_compare_exchange_strong(&handler.crashed_thread, &first, gettid())) {
            (void)close(handler.spare_fd);
            /* A signal from another process, such as a watchdog, hits an arbitrary thread. */
            record(handler.id, handler.path, number,
                   is_fault || info->si_pid == handler.pid ? crash_thread_subject : 0);
        }
        while (first != 0 && first != gettid()) {
            (void)pause(); /* the thread that crashed first ends the process */
        }
    }
    (void)sigaction(number, &handler.previous[number], NULL);
    if (!is_fault || number == SIGTRAP) {
        (void)raise(number); /* it is delivered on return, where a fault repeats by itself */
    }
}

void crash_handler_install(const char *data_dir)
{
    void *frame;
    (void)backtrace(&frame, 1); /* the first call loads libgcc, which a handler cannot do */
    (void)time_wall_ms();       /* the first call reads the environment */
    handler.id = rng_secret_u64() | 1;
    if (handler.pid != 0) { /* a former clone runs the node a second time */
        make_path(handler.id, handler.path);
        return;
    }
    handler.pid = getpid();
    handler.spare_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
    (void)snprintf(handler.folder, sizeof(handler.folder), "%s/" CRASH_FOLDER, data_dir);
    make_path(handler.id, handler.path);
    stall_set_reporter(on_hang);
    struct sigaction action = {.sa_sigaction = on_fatal_signal,
                               .sa_flags = SA_SIGINFO | SA_ONSTACK};
    (void)sigemptyset(&action.sa_mask);
    for (size_t i = 0; i < ARRAY_LEN(fatal_signals); i++) {
        (void)sigaction(fatal_signals[i], &action, &handler.previous[fatal_signals[i]]);
    }
}

uint64_t crash_handler_id(void)
{
    return handler.id;
}

struct crash_context *crash_handler_prepare(void)
{
    return &handler.contexts[1 - handler.current];
}

void crash_handler_commit(void)
{
    (void)pthread_mutex_lock(&hang_lock);
    if (handler.crashed_thread == 0) { /* else the handler is reading the current one */
        handler.current = 1 - handler.current;
    }
    (void)pthread_mutex_unlock(&hang_lock);
}
