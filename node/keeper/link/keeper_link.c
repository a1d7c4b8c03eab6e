/*
 * Silence is counted in ticks of the node, so a pause of the whole machine does not count.
 */
#include "node/keeper/link/keeper_link.h"

#include "node/base/fd_message.h"
#include "node/base/log.h"
#include "node/base/timesrc.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/sockios.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    CALL_MS = 250,
    SILENT_TICKS = 2,
    REPLACE_TICKS = 5,
    BACKOFF_MIN_MS = 1000,
    BACKOFF_MAX_MS = 32000,
    STABLE_MS = 60000, /* after which a replacement no longer delays the next */
    EXIT_WAIT_MS = 500,
    FLOW_QUEUE_BYTES = 64 << 10, /* leaves most of the socket's queue to other requests */
};

static struct {
    int spawner_fd;
    int fd;         /* keeps its number when the keeper is replaced, because all threads use it */
    int pending_fd; /* of a ping or a call that has no response yet; -1: none */
    bool is_overdue;
    unsigned silent_ticks;
    uint64_t backoff_ms;
    struct keeper_status status;
    atomic_bool lacks_capability; /* for socket buffers */
} keeper = {.spawner_fd = -1, .fd = -1, .pending_fd = -1};

static bool has_event(int fd, short events, int timeout_ms)
{
    return poll(&(struct pollfd){.fd = fd, .events = events}, 1, timeout_ms) > 0;
}

static bool is_connected(int fd)
{
    return fd >= 0 && !has_event(fd, 0, 0);
}

static bool open_pair(int pair[2])
{
    return socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) == 0;
}

/* ---- the processes ---- */

int keeper_fork_spawner(const struct keeper_config *config)
{
    sigset_t all, before;
    int pair[2] = {-1, -1};
    (void)sigfillset(&all);
    (void)sigprocmask(SIG_SETMASK, &all, &before);
    pid_t pid = open_pair(pair) ? fork() : -1;
    if (pid == 0) {
        (void)close(pair[0]);
        keeper_spawner_run(config, pair[1]);
    }
    if (pid < 0) {
        log_error("cannot start the keeper", "reason=\"%s\"", strerror(errno));
        fds_close(&pair[0], 1);
    }
    (void)sigprocmask(SIG_SETMASK, &before, NULL);
    fds_close(&pair[1], 1);
    return pair[0];
}

static void forget_pending(void)
{
    fds_close(&keeper.pending_fd, 1);
    keeper.is_overdue = false;
    keeper.silent_ticks = 0;
}

static bool spawn(void)
{
    int pair[2] = {-1, -1};
    bool is_sent = open_pair(pair) &&
                   fd_message_send(keeper.spawner_fd, "", 1, &pair[1], 1, MSG_DONTWAIT) == 1;
    if (is_sent && keeper.fd < 0) {
        keeper.fd = pair[0];
        pair[0] = -1;
    } else if (is_sent) {
        (void)dup3(pair[0], keeper.fd, O_CLOEXEC); /* cannot fail: both are open */
    }
    fds_close(pair, 2);
    return is_sent;
}

void keeper_open(int spawner_fd)
{
    keeper.spawner_fd = spawner_fd;
    (void)spawn(); /* the next tick notices a failure */
}

/* As PID 1, the node also inherits the orphans of the keeper. It has no other children. */
static void reap_children(void)
{
    while (waitpid(-1, NULL, WNOHANG) > 0) {
    }
}

void keeper_close(void)
{
    forget_pending();
    (void)shutdown(keeper.fd, SHUT_WR);
    if (shutdown(keeper.spawner_fd, SHUT_WR) == 0 && is_connected(keeper.spawner_fd) &&
        has_event(keeper.spawner_fd, POLLIN, EXIT_WAIT_MS)) {
        (void)poll(NULL, 0, 1); /* a process closes its sockets just before it can be reaped */
    }
    reap_children();
}

struct keeper_status keeper_status(void)
{
    struct keeper_status status = keeper.status;
    status.has_spawner = is_connected(keeper.spawner_fd);
    if (is_connected(keeper.fd)) {
        status.state = keeper.silent_ticks >= SILENT_TICKS ? KEEPER_SILENT : KEEPER_RUNNING;
    }
    return status;
}

void keeper_replace(const char *reason)
{
    struct keeper_status *status = &keeper.status;
    uint64_t now_ms = time_mono_ms();
    if (now_ms < status->replaced_ms + keeper.backoff_ms || !spawn()) {
        return;
    }
    bool was_stable = status->replacements == 0 || now_ms >= status->replaced_ms + STABLE_MS;
    keeper.backoff_ms =
        was_stable ? BACKOFF_MIN_MS : MIN(2 * keeper.backoff_ms, (uint64_t)BACKOFF_MAX_MS);
    status->replacements++;
    status->replaced_ms = now_ms;
    forget_pending();
    log_error("replacing the keeper", "reason=\"%s\" next_after_ms=%llu", reason,
              (unsigned long long)keeper.backoff_ms);
}

void keeper_tick(bool has_heartbeats)
{
    reap_children();
    if (!is_connected(keeper.fd)) {
        keeper_replace("it has ended");
    } else if (keeper.pending_fd < 0 || has_event(keeper.pending_fd, POLLIN, 0)) {
        forget_pending();
    } else if (++keeper.silent_ticks >= REPLACE_TICKS && !has_heartbeats) {
        keeper_replace("it does not respond");
    }
    if (keeper.pending_fd < 0) {
        const struct keeper_request ping = {.type = KEEPER_PING};
        keeper.pending_fd = keeper_send_mt(&ping, NULL, 0, NULL);
    }
}

/* ---- requests ---- */

int keeper_send_mt(const struct keeper_request *request, const int *fds, size_t count,
                   struct err_info *err)
{
    int pair[2];
    if (!open_pair(pair)) {
        (void)err_set(err, RC_IO, "cannot create a socket pair: %s", strerror(errno));
        return -1;
    }
    int all[FD_MESSAGE_FDS_MAX] = {pair[1]};
    for (size_t i = 0; i < count; i++) {
        all[1 + i] = fds[i];
    }
    if (fd_message_send(keeper.fd, request, keeper_request_len(request->type), all, 1 + count,
                        MSG_DONTWAIT) < 0) {
        (void)err_set(err, RC_IO, "the keeper takes no requests: %s", strerror(errno));
        fds_close(&pair[0], 1);
    }
    fds_close(&pair[1], 1);
    return pair[0];
}

int keeper_receive_mt(int fd, int timeout_ms, struct keeper_response *ret_response)
{
    uint64_t end_ms = time_mono_ms() + (uint64_t)timeout_ms;
    while (!has_event(fd, POLLIN, timeout_ms)) { /* a signal ends the wait early */
        uint64_t now_ms = time_mono_ms();
        if (now_ms >= end_ms) {
            return err_set(&ret_response->err, RC_TIMEOUT, "the keeper does not respond");
        }
        timeout_ms = (int)(end_ms - now_ms);
    }
    if (recv(fd, ret_response, sizeof(*ret_response), MSG_DONTWAIT) != sizeof(*ret_response)) {
        return err_set(&ret_response->err, RC_CLOSED, "the keeper has ended");
    }
    return ret_response->rc;
}

int keeper_call(const struct keeper_request *request, int fd, struct keeper_response *ret_response)
{
    if (keeper.is_overdue && !has_event(keeper.pending_fd, POLLIN, 0)) {
        return err_set(&ret_response->err, RC_TIMEOUT, "the keeper does not respond");
    }
    int response_fd = keeper_send_mt(request, &fd, 1, &ret_response->err);
    if (response_fd < 0) {
        return RC_CLOSED;
    }
    int rc = keeper_receive_mt(response_fd, CALL_MS, ret_response);
    keeper.is_overdue = rc == RC_TIMEOUT;
    if (keeper.is_overdue) {
        fds_close(&keeper.pending_fd, 1);
        keeper.pending_fd = response_fd;
    } else {
        (void)close(response_fd);
    }
    return rc;
}

void keeper_enlarge_listener(int fd, int bytes)
{
    const struct keeper_request request = {.type = KEEPER_LISTENER_BUFFERS, .buffer_bytes = bytes};
    struct keeper_response response;
    if (!keeper.lacks_capability && keeper_call(&request, fd, &response) == RC_AUTH) {
        keeper.lacks_capability = true;
    }
}

void keeper_enlarge_flow_mt(int fd, int bytes)
{
    int queued = 0;
    if (!keeper.lacks_capability && ioctl(keeper.fd, SIOCOUTQ, &queued) == 0 &&
        queued < FLOW_QUEUE_BYTES) {
        struct keeper_request request; /* only the part that is sent is set */
        request.type = KEEPER_FLOW_BUFFER;
        request.buffer_bytes = bytes;
        (void)fd_message_send(keeper.fd, &request, keeper_request_len(request.type), &fd, 1,
                              MSG_DONTWAIT); /* otherwise the system's limit applies */
    }
}
