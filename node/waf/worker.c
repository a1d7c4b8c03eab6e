/*
 * Loads the rules once, and runs checks in forked processes that share them.
 */
#include "node/waf/server.h"

#include "node/base/fd_message.h"
#include "node/base/kernel_file.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/waf/confinement.h"
#include "node/waf/request.h"
#include "node/waf/rules.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    WATCH_US = 50000,
    GROWTH_KIB_MAX = 64 << 10,
    DATA_BYTES_MAX = 512 << 20,
};

int waf_loader_fork(int loader_fd)
{
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) {
        return -1;
    }
    bool sent = fd_message_send(loader_fd, "", 1, &pair[1], 1, MSG_DONTWAIT) == 1;
    close(pair[1]);
    if (!sent) {
        close(pair[0]);
    }
    return sent ? pair[0] : -1;
}

static int receive_socket(void)
{
    char byte;
    int fd = -1;
    (void)fd_message_receive(WAF_LOADER_FD, &byte, 1, &fd, 1, 0);
    return fd;
}

/* A call into the library cannot be interrupted, so an abandoned check ends its process. */
static void exit_if_abandoned(UNUSED int number)
{
    int saved = errno;
    struct pollfd link = {.fd = WAF_LOADER_FD, .events = POLLRDHUP};
    if (poll(&link, 1, 0) > 0) {
        _exit(0);
    }
    errno = saved;
}

static void watch(suseconds_t interval_us)
{
    struct itimerval timer = {{0, interval_us}, {0, interval_us}};
    setitimer(ITIMER_REAL, &timer, NULL);
}

static long peak_kib(void)
{
    struct rusage usage = {0};
    getrusage(RUSAGE_SELF, &usage);
    return usage.ru_maxrss;
}

static void limit_memory(void)
{
#ifndef SKEIN_SANITIZED /* a sanitizer maps terabytes */
    struct rlimit limit = {DATA_BYTES_MAX, DATA_BYTES_MAX};
    setrlimit(RLIMIT_DATA, &limit);
#endif
    /* When memory runs out, the kernel ends a worker and not the server. */
    int fd = open(kernel_file_path(KERNEL_FILE_OOM_SCORE), O_WRONLY | O_CLOEXEC);
    if (fd >= 0) {
        UNUSED ssize_t written = write(fd, "1000", 4);
        close(fd);
    }
}

static bool receive_all(void *bytes, size_t len)
{
    for (size_t got = 0; got < len;) {
        ssize_t count = recv(WAF_LOADER_FD, (char *)bytes + got, len - got, MSG_WAITALL);
        if (count <= 0) {
            return false;
        }
        got += (size_t)count;
    }
    return true;
}

static int run_worker(struct waf_engine *engine)
{
    struct sigaction action = {.sa_handler = exit_if_abandoned, .sa_flags = SA_RESTART};
    sigaction(SIGALRM, &action, NULL);
    prctl(PR_SET_NAME, "skein-waf-check");
    limit_memory();
    waf_confine_worker();
    struct waf_reply reply = {0};
    long first_peak_kib = 0;
    uint32_t len;
    while (!reply.is_last && receive_all(&len, sizeof(len))) {
        void *bytes = mem_new(len);
        Skein__Waf__WafRequest *request =
            receive_all(bytes, len) ? waf_request_unpack(bytes, len, NULL) : NULL;
        mem_free(bytes);
        first_peak_kib = first_peak_kib != 0 ? first_peak_kib : peak_kib();
        watch(WATCH_US);
        bool checked = request != NULL && waf_engine_check(engine, request, &reply.result);
        watch(0);
        waf_request_free(request);
        reply.is_last = peak_kib() - first_peak_kib > GROWTH_KIB_MAX;
        size_t size = waf_reply_size(reply.result.count);
        if (!checked || send(WAF_LOADER_FD, &reply, size, MSG_NOSIGNAL) != (ssize_t)size) {
            return 1;
        }
    }
    return 0;
}

int waf_loader_run(const char *folder)
{
    /* Signals to the whole group are for the server, which still needs these processes. Ignoring
     * SIGCHLD reaps the workers. */
    static const int ignored[] = {SIGTERM, SIGINT, SIGHUP, SIGPIPE, SIGCHLD};
    for (size_t i = 0; i < ARRAY_LEN(ignored); i++) {
        (void)signal(ignored[i], SIG_IGN);
    }
    prctl(PR_SET_NAME, "skein-waf-rules");
    static struct waf_engine *engine;
    struct err_info err = {0};
    if (waf_rules_load(folder, &engine, &err) != RC_OK) {
        log_error("cannot load the rules", "error=\"%s\"", err.text);
        _exit(2); /* without a leak check: the parser leaks after an error */
    }
    waf_confine_loader();
    size_t count = waf_engine_rule_count(engine);
    if (send(WAF_LOADER_FD, &count, sizeof(count), MSG_NOSIGNAL) < 0) {
        return 1;
    }
    for (int fd; (fd = receive_socket()) >= 0; close(fd)) {
        if (fork() == 0) {
            dup2(fd, WAF_LOADER_FD);
            close(fd);
            return run_worker(engine);
        }
    }
    /* With SIGCHLD ignored, this returns when the last worker has exited. */
    (void)wait(NULL);
    return 0;
}
