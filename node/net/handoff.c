/*
 * A SOCK_SEQPACKET pair, whose second end is descriptor 3 of the new process.
 */
#include "node/net/handoff.h"

#include "node/base/fd_message.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#define HAS_FORKED "forked" /* a value of HANDOFF_VARIABLE */

enum { SEND_TIMEOUT_S = 2 };

static struct handoff parent = {.fd = -1};

void handoff_init(void)
{
    (void)signal(SIGUSR2, SIG_IGN); /* until the node can handle it */
    const char *value = getenv(HANDOFF_VARIABLE);
    if (value == NULL || fcntl(HANDOFF_FD, F_SETFD, FD_CLOEXEC) != 0) {
        return;
    }
    bool has_forked = strcmp(value, HAS_FORKED) == 0;
    (void)unsetenv(HANDOFF_VARIABLE);
    parent.fd = HANDOFF_FD;
    if (has_forked) {
        return;
    }
    (void)unsetenv("WATCHDOG_PID"); /* it names the first process; the watchdog is ours now */
    pid_t child = fork();
    if (child != 0) {
        _exit(child < 0 ? EXIT_FAILURE : EXIT_SUCCESS);
    }
    handoff_send_value(&parent, HANDOFF_PID, (uint64_t)getpid(), -1);
}

bool handoff_keep_across_exec(void)
{
    return parent.fd < 0 ||
           (fcntl(parent.fd, F_SETFD, 0) == 0 && setenv(HANDOFF_VARIABLE, HAS_FORKED, 1) == 0);
}

struct handoff handoff_from_parent(void)
{
    return parent;
}

void handoff_set_parent(struct handoff channel)
{
    parent = channel;
}

int handoff_open(struct handoff *ret_channel, int *ret_fd, struct err_info *err)
{
    const struct timeval timeout = {.tv_sec = SEND_TIMEOUT_S};
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) != 0) {
        return err_set(err, RC_IO, "cannot create a socket pair: %s", strerror(errno));
    }
    (void)setsockopt(pair[0], SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout));
    *ret_fd = pair[1];
    *ret_channel = (struct handoff){.fd = pair[0]};
    return RC_OK;
}

void handoff_send(struct handoff *channel, const struct handoff_message *message, int fd)
{
    channel->broken =
        channel->broken || fd_message_send(channel->fd, message, sizeof(*message), &fd, 1, 0) < 0;
}

void handoff_send_value(struct handoff *channel, enum handoff_type type, uint64_t value, int fd)
{
    handoff_send(channel, &(struct handoff_message){.type = type, .values = {value}}, fd);
}

int handoff_receive(struct handoff *channel, bool wait, struct handoff_message *ret_message)
{
    ssize_t len = 0;
    int fd = -1;
    do { /* ECONNRESET is reported once, ahead of the peer's last messages */
        len = fd_message_receive(channel->fd, ret_message, sizeof(*ret_message), &fd, 1,
                                 wait ? 0 : MSG_DONTWAIT);
    } while (len < 0 && errno == ECONNRESET);
    if (len != (ssize_t)sizeof(*ret_message)) {
        fds_close(&fd, 1);
        return len < 0 && errno == EAGAIN ? RC_AGAIN : RC_CLOSED;
    }
    ret_message->fd = fd;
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
