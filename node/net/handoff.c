/*
 * A SOCK_SEQPACKET pair, whose second end is descriptor 3 of the new process.
 */
#include "node/net/handoff.h"

#include "node/base/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/select.h>
#include <sys/socket.h>
#include <unistd.h>

#define HANDOFF_VARIABLE "SKEIND_HANDOFF"

enum { CHILD_FD = 3, SEND_TIMEOUT_S = 2 };

union handoff_control {
    char bytes[CMSG_SPACE(sizeof(int))];
    size_t alignment;
};

static char **arguments;
static struct handoff parent = {.fd = -1};
static fd_set initial_fds; /* open at the start; a setting may name one as /dev/fd/N */
static int last_initial_fd = CHILD_FD;

void handoff_init(char **argv)
{
    arguments = argv;
    for (int fd = CHILD_FD + 1; fd < FD_SETSIZE; fd++) {
        if (fcntl(fd, F_GETFD) >= 0) {
            FD_SET(fd, &initial_fds);
            last_initial_fd = fd;
        }
    }
    (void)signal(SIGUSR2, SIG_IGN); /* until the node can handle it */
    if (getenv(HANDOFF_VARIABLE) == NULL || fcntl(CHILD_FD, F_SETFD, FD_CLOEXEC) != 0) {
        return;
    }
    (void)unsetenv(HANDOFF_VARIABLE);
    (void)unsetenv("WATCHDOG_PID"); /* it names the first process; the watchdog is ours now */
    pid_t child = fork();
    if (child != 0) {
        _exit(child < 0 ? EXIT_FAILURE : EXIT_SUCCESS);
    }
    parent.fd = CHILD_FD;
    handoff_send_value(&parent, HANDOFF_PID, (uint64_t)getpid(), -1);
}

struct handoff handoff_from_parent(void)
{
    return parent;
}

void handoff_set_parent(struct handoff channel)
{
    parent = channel;
}

/* Libraries such as libcurl open descriptors without close-on-exec, and each upgrade would add
 * them to those of its predecessors. Returns an errno value, or 0. */
static int close_later_fds(posix_spawn_file_actions_t *actions)
{
    for (int fd = CHILD_FD + 1; fd < last_initial_fd; fd++) {
        int error = FD_ISSET(fd, &initial_fds) ? 0 : posix_spawn_file_actions_addclose(actions, fd);
        if (error != 0) {
            return error;
        }
    }
    return posix_spawn_file_actions_addclosefrom_np(actions, last_initial_fd + 1);
}

/* Returns an errno value, or 0. */
static int spawn(const char *path, int fd, pid_t *ret_pid)
{
    posix_spawn_file_actions_t actions;
    int error = posix_spawn_file_actions_init(&actions);
    if (error != 0) {
        return error;
    }
    size_t count = 0;
    while (environ[count] != NULL) {
        count++;
    }
    char variable[] = HANDOFF_VARIABLE "=1";
    char **variables = mem_array(count + 2, sizeof(*variables));
    memcpy(variables, environ, count * sizeof(*variables));
    variables[count] = variable;
    error = posix_spawn_file_actions_adddup2(&actions, fd, CHILD_FD);
    if (error == 0) {
        error = close_later_fds(&actions);
    }
    if (error == 0) {
        error = posix_spawn(ret_pid, path, &actions, NULL, arguments, variables);
    }
    (void)posix_spawn_file_actions_destroy(&actions);
    mem_free(variables);
    return error;
}

int handoff_spawn(struct handoff *ret_channel, pid_t *ret_pid, struct err_info *err)
{
    /* The path as given to execve: unlike /proc/self/exe, it follows a symbolic link that changed.
     */
    const char *path = (const char *)getauxval(AT_EXECFN); /* NOLINT(performance-no-int-to-ptr) */
    const struct timeval timeout = {.tv_sec = SEND_TIMEOUT_S};
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) {
        return err_set(err, RC_IO, "cannot create a socket pair: %s", strerror(errno));
    }
    (void)setsockopt(pair[0], SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout));
    int error = spawn(path, pair[1], ret_pid);
    (void)close(pair[1]);
    if (error != 0) {
        (void)close(pair[0]);
        return err_set(err, RC_IO, "cannot run %.300s: %s", path, strerror(error));
    }
    *ret_channel = (struct handoff){.fd = pair[0]};
    return RC_OK;
}

void handoff_send(struct handoff *channel, const struct handoff_message *message, int fd)
{
    union handoff_control control = {{0}};
    struct iovec iov = {.iov_base = unconst(message), .iov_len = sizeof(*message)};
    struct msghdr header = {.msg_iov = &iov, .msg_iovlen = 1};
    if (fd >= 0) {
        header.msg_control = control.bytes;
        header.msg_controllen = sizeof(control.bytes);
        struct cmsghdr *rights = CMSG_FIRSTHDR(&header);
        rights->cmsg_level = SOL_SOCKET;
        rights->cmsg_type = SCM_RIGHTS;
        rights->cmsg_len = CMSG_LEN(sizeof(fd));
        memcpy(CMSG_DATA(rights), &fd, sizeof(fd));
    }
    while (!channel->broken && sendmsg(channel->fd, &header, MSG_NOSIGNAL) < 0) {
        channel->broken = errno != EINTR;
    }
}

void handoff_send_value(struct handoff *channel, enum handoff_type type, uint64_t value, int fd)
{
    handoff_send(channel, &(struct handoff_message){.type = type, .values = {value}}, fd);
}

int handoff_receive(struct handoff *channel, bool wait, struct handoff_message *ret_message)
{
    union handoff_control control = {{0}};
    struct iovec iov = {.iov_base = ret_message, .iov_len = sizeof(*ret_message)};
    struct msghdr header = {.msg_iov = &iov,
                            .msg_iovlen = 1,
                            .msg_control = control.bytes,
                            .msg_controllen = sizeof(control.bytes)};
    ssize_t len = 0;
    do { /* ECONNRESET is reported once, ahead of the peer's last messages */
        len = recvmsg(channel->fd, &header, MSG_CMSG_CLOEXEC | (wait ? 0 : MSG_DONTWAIT));
    } while (len < 0 && (errno == EINTR || errno == ECONNRESET));
    if (len != (ssize_t)sizeof(*ret_message) || (header.msg_flags & MSG_CTRUNC) != 0) {
        return len < 0 && errno == EAGAIN ? RC_AGAIN : RC_CLOSED;
    }
    struct cmsghdr *rights = CMSG_FIRSTHDR(&header);
    ret_message->fd = -1;
    if (rights != NULL && rights->cmsg_type == SCM_RIGHTS) {
        memcpy(&ret_message->fd, CMSG_DATA(rights), sizeof(ret_message->fd));
    }
    ret_message->address[sizeof(ret_message->address) - 1] = '\0';
    ret_message->text[sizeof(ret_message->text) - 1] = '\0';
    return RC_OK;
}

int handoff_take_fd(struct handoff_message *message)
{
    int fd = message->fd;
    message->fd = -1;
    return fd;
}

void handoff_close(struct handoff *channel)
{
    if (channel->fd >= 0) {
        (void)close(channel->fd);
        channel->fd = -1;
    }
}
