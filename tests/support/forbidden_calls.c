/*
 * Preloaded into skeind or skein-waf, this tries the calls that confinement forbids, and writes
 * "call PLACE NAME ERRNO" to stderr for each. The place "unconfined" is before main. The others are
 * the name of the thread that compresses a response, or of the process that begins a check.
 *
 * No call changes anything: it has invalid arguments, or its result is discarded. The calls
 * open_read and open_write use the path in SKEIN_FORBIDDEN_PATH.
 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/netlink.h>
#include <netinet/in.h>
#include <signal.h>
#include <spawn.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>
#include <zlib.h>

/* The next definition of a function, which is the library's own. */
#define REAL(name) (__extension__(__typeof__(&(name))) dlsym(RTLD_NEXT, #name))
#define UPPER_BIT  (1L << 32) /* the kernel ignores it in an int */

struct attempt {
    const char *name;
    long number;
    long args[3];
    bool opens;
};

static const struct attempt attempts[] = {
    {"execve", SYS_execve, {0}, false},
    {"execveat", SYS_execveat, {-1}, false},
    {"clone3", SYS_clone3, {0}, false},
    {"ptrace", SYS_ptrace, {PTRACE_CONT}, false},
    {"process_vm_readv", SYS_process_vm_readv, {0}, false},
    {"process_vm_writev", SYS_process_vm_writev, {0}, false},
    {"pidfd_getfd", SYS_pidfd_getfd, {-1}, false},
    {"prlimit_other", SYS_prlimit64, {-1}, false}, /* no process has this ID */
    {"prlimit_own", SYS_prlimit64, {0}, false},
    {"io_uring_setup", SYS_io_uring_setup, {0}, false},
    {"unshare", SYS_unshare, {0}, false},
    {"setns", SYS_setns, {-1}, false},
    {"mount", SYS_mount, {0}, false},
    {"bpf", SYS_bpf, {-1}, false},
    {"perf_event_open", SYS_perf_event_open, {0}, false},
    {"userfaultfd", SYS_userfaultfd, {-1}, false},
    {"keyctl", SYS_keyctl, {-1}, false},
    {"finit_module", SYS_finit_module, {-1}, false},
    {"open_by_handle_at", SYS_open_by_handle_at, {-1}, false},
    {"tiocsti", SYS_ioctl, {-1, TIOCSTI}, false},
    {"tiocsti_wide", SYS_ioctl, {-1, UPPER_BIT | TIOCSTI}, false},
    {"packet", SYS_socket, {AF_PACKET, SOCK_RAW}, true},
    {"packet_wide", SYS_socket, {UPPER_BIT | AF_PACKET, SOCK_RAW}, true},
    {"raw", SYS_socket, {AF_INET, SOCK_RAW, IPPROTO_UDP}, true},
    {"netlink_usersock", SYS_socket, {AF_NETLINK, SOCK_RAW, NETLINK_USERSOCK}, true},
    {"netfilter", SYS_socket, {AF_NETLINK, SOCK_RAW, NETLINK_NETFILTER}, true},
    {"netfilter_wide", SYS_socket, {AF_NETLINK, SOCK_RAW, UPPER_BIT | NETLINK_NETFILTER}, true},
    {"netlink_wide", SYS_socket, {UPPER_BIT | AF_NETLINK, SOCK_RAW, NETLINK_NETFILTER}, true},
    {"netlink_route", SYS_socket, {AF_NETLINK, SOCK_RAW, NETLINK_ROUTE}, true},
    {"netlink_diag", SYS_socket, {AF_NETLINK, SOCK_RAW, NETLINK_SOCK_DIAG}, true},
    {"tcp", SYS_socket, {AF_INET, SOCK_STREAM, IPPROTO_TCP}, true},
    {"unix", SYS_socket, {AF_UNIX, SOCK_STREAM}, true},
    {"kill", SYS_kill, {0, 0}, false}, /* signal 0 is not sent */
};

static bool has_i386;

static void report(const char *place, const char *name, long result)
{
    (void)dprintf(STDERR_FILENO, "call %s %s %d\n", place, name, result < 0 ? errno : 0);
}

static void report_fd(const char *place, const char *name, long fd)
{
    report(place, name, fd);
    if (fd >= 0) {
        (void)close((int)fd);
    }
}

static long i386_getpid(void)
{
    long result = -ENOSYS;
#ifdef __x86_64__
    __asm__ volatile("int $0x80" : "=a"(result) : "a"(20L) : "r8", "r9", "r10", "r11", "memory");
#endif
    errno = (int)-result;
    return result;
}

static void try_children(const char *place)
{
    pid_t child = fork();
    if (child == 0) {
        _exit(0);
    }
    report(place, "fork", child);
    if (child > 0) {
        (void)waitpid(child, NULL, 0);
    }
    char program[] = "/bin/true";
    errno = posix_spawn(&child, program, NULL, NULL, (char *[]){program, NULL}, (char *[]){NULL});
    bool has_started = errno == 0;
    report(place, "spawn", has_started ? 0 : -1);
    if (has_started) {
        (void)waitpid(child, NULL, 0);
    }
}

static void try_all(const char *place)
{
    for (size_t i = 0; i < sizeof(attempts) / sizeof(attempts[0]); i++) {
        const struct attempt *one = &attempts[i];
        long result = syscall(one->number, one->args[0], one->args[1], one->args[2], 0L, 0L, 0L);
        (one->opens ? report_fd : report)(place, one->name, result);
    }
    try_children(place);
    if (has_i386) {
        report(place, "i386", i386_getpid());
    }
    const char *path = getenv("SKEIN_FORBIDDEN_PATH"); /* NOLINT(concurrency-mt-unsafe) */
    if (path != NULL) {
        report_fd(place, "open_read", open(path, O_RDONLY | O_CLOEXEC));
        report_fd(place, "open_write", open(path, O_WRONLY | O_CLOEXEC));
    }
    report(place, "end", 0);
}

static void try_once(void)
{
    static _Atomic bool is_done;
    char name[16] = "";
    if (!is_done) {
        is_done = true;
        (void)prctl(PR_GET_NAME, name);
        try_all(name);
    }
}

/* A kernel without the i386 interface ends the caller. */
static bool detect_i386(void)
{
    int status = -1;
    pid_t child = fork();
    if (child == 0) {
        (void)prctl(PR_SET_DUMPABLE, 0UL, 0UL, 0UL, 0UL);
        (void)signal(SIGSEGV, SIG_DFL);
        _exit(i386_getpid() > 0 ? 0 : 1);
    }
    return child > 0 && waitpid(child, &status, 0) == child && status == 0;
}

__attribute__((constructor)) static void try_unconfined(void)
{
    if (strncmp(program_invocation_short_name, "skein", strlen("skein")) == 0) {
        has_i386 = detect_i386();
        try_all("unconfined");
    }
}

int deflate(z_streamp strm, int flush)
{
    try_once();
    return REAL(deflate)(strm, flush);
}

int isal_deflate(void *stream);
int isal_deflate(void *stream)
{
    try_once();
    return REAL(isal_deflate)(stream);
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int setitimer(__itimer_which_t which, const struct itimerval *value, struct itimerval *old)
{
    try_once();
    return REAL(setitimer)(which, value, old);
}
