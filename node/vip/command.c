/*
 * The keeper's side of a command: starts the supervisor, reads its result and reaps it.
 */
#include "node/vip/command.h"

#include "node/base/kernel_file.h"
#include "node/base/timesrc.h"

#include <errno.h>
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

static void end_with(struct program_run *command, enum program_outcome outcome, const char *text)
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
    int code = posix_spawn_file_actions_adddup2(&actions, fd, PROGRAM_FD);
    if (code == 0) {
        code = posix_spawn(ret_pid, kernel_file_path(KERNEL_FILE_PROGRAM), &actions, &attr, argv,
                           environ);
    }
    (void)posix_spawnattr_destroy(&attr);
    (void)posix_spawn_file_actions_destroy(&actions);
    return code;
}

static char **append_values(char **to, const char *const *values)
{
    for (size_t i = 0; i < PROGRAM_VALUES_MAX && values[i] != NULL; i++) {
        *to++ = unconst(values[i]);
    }
    return to;
}

void program_start(struct program_run *command, const struct program_call *call)
{
    char timeout[NUMBER_TEXT_MAX], ifindex[NUMBER_TEXT_MAX];
    (void)snprintf(timeout, sizeof(timeout), "%u", call->timeout_ms);
    (void)snprintf(ifindex, sizeof(ifindex), "%d", call->ifindex);
    char *argv[PROGRAM_ARGUMENT_VARIABLES + (2 * PROGRAM_VALUES_MAX) + PROGRAM_WORDS_MAX + 2] = {
        unconst("skein-command"),
        unconst(PROGRAM_FLAG),
        [PROGRAM_ARGUMENT_TIMEOUT] = timeout,
        [PROGRAM_ARGUMENT_IFINDEX] = ifindex,
        [PROGRAM_ARGUMENT_ADDRESS] = unconst(call->address != NULL ? call->address : ""),
    };
    char **words = append_values(&argv[PROGRAM_ARGUMENT_VARIABLES], call->variables);
    *words++ = unconst("--");
    memcpy(words, call->words, call->word_count * sizeof(char *));
    (void)append_values(words + call->word_count, call->arguments);
    *command = (struct program_run){
        .fd = -1, .deadline_ms = time_mono_ms() + call->timeout_ms + SUPERVISOR_GRACE_MS};
    int pair[2];
    int code = socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) == 0 ? 0 : errno;
    if (code == 0) {
        code = spawn(argv, pair[1], &command->pid);
        (void)close(pair[1]);
        command->fd = pair[0];
    }
    if (code != 0) {
        char text[PROGRAM_TEXT_MAX];
        (void)snprintf(text, sizeof(text), "cannot start a process: %s", strerror(code));
        end_with(command, PROGRAM_FAILED, text);
        command->pid = 0;
    }
}

/* The supervisor is not reaped before this, so its ID cannot belong to another group. */
static void kill_group(const struct program_run *command)
{
    if (command->pid > 0) {
        (void)kill(-command->pid, SIGKILL);
    }
}

static void release(struct program_run *command)
{
    if (command->fd >= 0) {
        (void)close(command->fd);
    }
    command->fd = -1;
    command->pid = 0;
}

bool program_poll(struct program_run *command)
{
    if (!command->has_result) {
        struct program_result result;
        ssize_t len = recv(command->fd, &result, sizeof(result), MSG_DONTWAIT);
        if (len == sizeof(result)) {
            result.text[sizeof(result.text) - 1] = '\0';
            end_with(command, result.outcome, result.text);
        } else if (len >= 0 || (errno != EAGAIN && errno != EINTR)) {
            end_with(command, PROGRAM_FAILED, "its supervisor was killed");
        } else if (time_mono_ms() >= command->deadline_ms) {
            end_with(command, PROGRAM_FAILED, "timed out");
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

void program_cancel(struct program_run *command)
{
    end_with(command, PROGRAM_CANCELLED, "");
    kill_group(command);
}

void program_close(struct program_run *command)
{
    kill_group(command);
    if (command->pid > 0) {
        (void)waitpid(command->pid, NULL, 0);
    }
    release(command);
}
