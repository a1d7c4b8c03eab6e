/*
 * The node's side of a command: starts the supervisor, reads its result and reaps it.
 */
#include "node/vip/command.h"

#include "node/base/timesrc.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    SUPERVISOR_GRACE_MS = 5000, /* after the timeout, for a supervisor that is stopped */
    NUMBER_TEXT_MAX = 24,
};

static void end_with(struct vip_command *command, enum vip_command_outcome outcome,
                     const char *text)
{
    if (!command->has_result) {
        command->has_result = true;
        command->result.outcome = outcome;
        (void)snprintf(command->result.text, sizeof(command->result.text), "%s", text);
    }
}

/* Returns an errno value. The supervisor keeps all signals blocked. */
static int spawn(char *const *argv, int fd, pid_t *ret_pid)
{
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attr;
    sigset_t all;
    (void)sigfillset(&all);
    (void)posix_spawn_file_actions_init(&actions); /* these two cannot fail on Linux */
    (void)posix_spawnattr_init(&attr);
    (void)posix_spawnattr_setsigdefault(&attr, &all);
    (void)posix_spawnattr_setsigmask(&attr, &all);
    (void)posix_spawnattr_setflags(&attr, POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK |
                                              POSIX_SPAWN_SETSID);
    int code = posix_spawn_file_actions_adddup2(&actions, fd, VIP_COMMAND_FD);
    if (code == 0) {
        code = posix_spawn(ret_pid, "/proc/self/exe", &actions, &attr, argv, environ);
    }
    (void)posix_spawnattr_destroy(&attr);
    (void)posix_spawn_file_actions_destroy(&actions);
    return code;
}

void vip_command_start(struct vip_command *command, const struct vip_command_call *call)
{
    char timeout[NUMBER_TEXT_MAX], ifindex[NUMBER_TEXT_MAX], term[NUMBER_TEXT_MAX];
    (void)snprintf(timeout, sizeof(timeout), "%u", call->timeout_ms);
    (void)snprintf(ifindex, sizeof(ifindex), "%d", call->ifindex);
    (void)snprintf(term, sizeof(term), "%" PRIu64, call->term);
    char *argv[VIP_ARGUMENT_WORDS + VIP_COMMAND_WORDS_MAX + 1] = {
        unconst("skein-command"),
        unconst(VIP_COMMAND_FLAG),
        [VIP_ARGUMENT_TIMEOUT] = timeout,
        [VIP_ARGUMENT_IFINDEX] = ifindex,
        [VIP_ARGUMENT_EVENT] = unconst(call->is_gain ? "gain" : "loss"),
        [VIP_ARGUMENT_NAME] = unconst(call->name),
        [VIP_ARGUMENT_ADDRESS] = unconst(call->address),
        [VIP_ARGUMENT_TERM] = term,
        [VIP_ARGUMENT_MODE] = unconst(call->mode),
        [VIP_ARGUMENT_NODE] = unconst(call->node),
        [VIP_ARGUMENT_INTERFACE] = unconst(call->interface),
    };
    memcpy(&argv[VIP_ARGUMENT_WORDS], call->words, call->word_count * sizeof(char *));
    *command = (struct vip_command){
        .fd = -1, .deadline_ms = time_mono_ms() + call->timeout_ms + SUPERVISOR_GRACE_MS};
    int pair[2];
    int code = socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) == 0 ? 0 : errno;
    if (code == 0) {
        code = spawn(argv, pair[1], &command->pid);
        (void)close(pair[1]);
        command->fd = pair[0];
    }
    if (code != 0) {
        char text[VIP_COMMAND_TEXT_MAX];
        (void)snprintf(text, sizeof(text), "cannot start a process: %s", strerror(code));
        end_with(command, VIP_COMMAND_FAILED, text);
        command->pid = 0;
    }
}

/* The supervisor is not reaped before this, so its ID cannot belong to another group. */
static void kill_group(const struct vip_command *command)
{
    if (command->pid > 0) {
        (void)kill(-command->pid, SIGKILL);
    }
}

static void release(struct vip_command *command)
{
    if (command->fd >= 0) {
        (void)close(command->fd);
    }
    command->fd = -1;
    command->pid = 0;
}

bool vip_command_poll(struct vip_command *command)
{
    if (!command->has_result) {
        struct vip_command_result result;
        ssize_t len = recv(command->fd, &result, sizeof(result), MSG_DONTWAIT);
        if (len == sizeof(result)) {
            result.text[sizeof(result.text) - 1] = '\0';
            end_with(command, result.outcome, result.text);
        } else if (len >= 0 || (errno != EAGAIN && errno != EINTR)) {
            end_with(command, VIP_COMMAND_FAILED, "its supervisor was killed");
        } else if (time_mono_ms() >= command->deadline_ms) {
            end_with(command, VIP_COMMAND_FAILED, "timed out");
        } else {
            return false;
        }
    }
    kill_group(command);
    if (command->pid > 0 && waitpid(command->pid, NULL, WNOHANG) == 0) {
        return false;
    }
    release(command);
    return true;
}

void vip_command_cancel(struct vip_command *command)
{
    end_with(command, VIP_COMMAND_CANCELLED, "");
    kill_group(command);
}

void vip_command_close(struct vip_command *command)
{
    kill_group(command);
    if (command->pid > 0) {
        (void)waitpid(command->pid, NULL, 0);
    }
    release(command);
}
