/*
 * The router's end of its guard. A SEQPACKET pair keeps records whole and tells both sides of the
 * other's end.
 */
#include "node/vip/guard_link.h"

#include "node/base/fd_message.h"
#include "node/base/kernel_file.h"
#include "node/vip/guard.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    GUARD_FD = 3,          /* its end in the guard process */
    SEND_BUFFER = 8 << 20, /* every address of VIP_HELD_MAX, twice, with the kernel's overhead */
    STOP_WAIT_MS = 200,
};

static int spawn(const char *program, int fd, uint32_t fence_ms, pid_t node, pid_t *ret_pid,
                 struct err_info *err)
{
    char fence[16], number[16], pid[16], name[] = "skein-guard", flag[] = VIP_GUARD_FLAG;
    char *const argv[] = {name, flag, number, fence, pid, NULL};
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attr;
    sigset_t all, blocked;
    (void)snprintf(fence, sizeof(fence), "%u", fence_ms);
    (void)snprintf(number, sizeof(number), "%d", GUARD_FD);
    (void)snprintf(pid, sizeof(pid), "%d", node);
    (void)sigfillset(&all);
    /* Not even a signal that comes before it runs may end it; it keeps them blocked. */
    (void)sigemptyset(&blocked);
    (void)sigaddset(&blocked, SIGTERM);
    (void)sigaddset(&blocked, SIGINT);
    (void)sigaddset(&blocked, SIGHUP);
    (void)sigaddset(&blocked, SIGQUIT);
    int code = posix_spawn_file_actions_init(&actions);
    if (code == 0) {
        code = posix_spawnattr_init(&attr);
        if (code != 0) {
            (void)posix_spawn_file_actions_destroy(&actions);
        }
    }
    if (code != 0) {
        return err_set(err, RC_IO, "guard: %s", strerror(code));
    }
    /* dup2 onto itself clears close-on-exec, too (posix_spawn, since glibc 2.29). */
    code = posix_spawn_file_actions_adddup2(&actions, fd, GUARD_FD);
    (void)posix_spawnattr_setsigdefault(&attr, &all);
    (void)posix_spawnattr_setsigmask(&attr, &blocked);
    (void)posix_spawnattr_setflags(&attr, POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK);
    if (code == 0) {
        code = posix_spawn(ret_pid, program, &actions, &attr, argv, environ);
    }
    (void)posix_spawnattr_destroy(&attr);
    (void)posix_spawn_file_actions_destroy(&actions);
    return code == 0 ? RC_OK : err_set(err, RC_IO, "guard: %s: %s", program, strerror(code));
}

int guard_link_start(struct guard_link *link, const char *program, uint32_t fence_ms, pid_t node,
                     struct err_info *err)
{
    const int size = SEND_BUFFER;
    int pair[2];
    *link = (struct guard_link){.fd = -1};
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair) != 0) {
        return err_set(err, RC_IO, "guard: socket pair: %s", strerror(errno));
    }
    if (setsockopt(pair[0], SOL_SOCKET, SO_SNDBUFFORCE, &size, sizeof(size)) != 0) {
        (void)setsockopt(pair[0], SOL_SOCKET, SO_SNDBUF, &size,
                         sizeof(size)); /* as far as it goes */
    }
    int rc = spawn(program != NULL ? program : kernel_file_path(KERNEL_FILE_PROGRAM), pair[1],
                   fence_ms, node, &link->pid, err);
    (void)close(pair[1]);
    if (rc != RC_OK) {
        (void)close(pair[0]);
        return rc;
    }
    link->fd = pair[0];
    return RC_OK;
}

void guard_link_stop(struct guard_link *link)
{
    if (link->fd < 0) {
        return;
    }
    (void)close(link->fd);
    link->fd = -1;
    for (int waited = 0; waited < STOP_WAIT_MS; waited++) {
        pid_t pid = waitpid(link->pid, NULL, WNOHANG);
        if (pid == link->pid || (pid < 0 && errno != EINTR)) {
            return;
        }
        (void)poll(NULL, 0, 1);
    }
}

bool guard_link_lives(const struct guard_link *link)
{
    char byte;
    if (link->fd < 0) {
        return false;
    }
    ssize_t len = recv(link->fd, &byte, sizeof(byte), MSG_DONTWAIT | MSG_PEEK);
    return len > 0 || (len < 0 && (errno == EAGAIN || errno == EINTR));
}

int guard_link_tell(const struct guard_link *link, const struct guard_record *record)
{
    ssize_t sent;
    if (link->fd < 0) {
        return RC_CLOSED;
    }
    do {
        sent = send(link->fd, record, guard_record_size(record), MSG_DONTWAIT | MSG_NOSIGNAL);
    } while (sent < 0 && errno == EINTR);
    return sent < 0 ? RC_CLOSED : RC_OK;
}

int guard_link_lend(const struct guard_link *link, int fd)
{
    return fd_message_send(link->fd, "", 1, &fd, 1, MSG_DONTWAIT) < 0 ? RC_CLOSED : RC_OK;
}
