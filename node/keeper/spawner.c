/*
 * The parent of the keeper. A confined node cannot regain its capabilities, so this process keeps
 * them in reserve and does nothing but replace the keeper. It has one thread, so it can fork.
 *
 * Both processes keep all signals blocked. A signal to the whole group or unit is for the node,
 * which still needs them while it drains, and they exit when it closes their sockets.
 */
#include "node/keeper/keeper.h"

#include "node/base/fd_message.h"
#include "node/base/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/select.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

enum { SPAWNER_FD = 3, EXIT_WAIT_MS = 50, FILES_WANTED = 1 << 20 };

/* A setting may name an inherited file as /dev/fd/N, so a successor needs it. Sockets belong to the
 * node alone: a copy of a listener would keep accepting after the node has closed it. */
static void keep_only_files(int fd)
{
    if (dup2(fd, SPAWNER_FD) < 0) {
        _exit(EXIT_FAILURE);
    }
    for (int other = SPAWNER_FD + 1; other < FD_SETSIZE; other++) {
        struct stat info;
        if (fstat(other, &info) == 0 && S_ISSOCK(info.st_mode)) {
            (void)close(other);
        }
    }
    closefrom(FD_SETSIZE);
    (void)unsetenv("LISTEN_PID");
    (void)unsetenv("LISTEN_FDS");
    (void)unsetenv("LISTEN_FDNAMES");
}

/* A successor receives all of the node's sockets before it raises its own limit. */
static void raise_file_limit(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0 && limit.rlim_cur < FILES_WANTED) {
        limit.rlim_cur = MIN(limit.rlim_max, (rlim_t)FILES_WANTED);
        (void)setrlimit(RLIMIT_NOFILE, &limit);
    }
}

static char **copy_arguments(char **argv)
{
    size_t count = 0;
    while (argv[count] != NULL) {
        count++;
    }
    char **copy = mem_array(count + 1, sizeof(*copy));
    for (size_t i = 0; i < count; i++) {
        copy[i] = mem_strdup(argv[i]);
    }
    return copy;
}

/* Overwrites the command line too, so that pidof and pgrep -f find only the node. */
static void set_name(char **argv, char *const *original, const char *name)
{
    (void)prctl(PR_SET_NAME, name);
    for (size_t i = 0; original[i] != NULL; i++) {
        memset(argv[i], 0, strlen(original[i]));
    }
    size_t size = 0;
    for (size_t i = 0; original[i] != NULL && argv[i] == argv[0] + size; i++) {
        size += strlen(original[i]) + 1;
    }
    (void)snprintf(argv[0], size, "%s", name);
}

/* The guard then removes the addresses, and sends the last will. */
static void exit_now(void)
{
    _exit(EXIT_SUCCESS);
}

static void end_keeper(pid_t keeper, int wait_ms)
{
    for (int waited = 0; keeper > 0 && waitpid(keeper, NULL, WNOHANG) == 0; waited++) {
        if (waited == wait_ms) {
            (void)kill(keeper, SIGKILL);
        }
        (void)poll(NULL, 0, 1);
    }
}

void keeper_spawner_run(const struct keeper_config *config, int fd)
{
    struct keeper_config own = *config;
    own.argv = copy_arguments(config->argv);
    own.abandoned = exit_now;
    set_name(config->argv, own.argv, "skein-spawner");
    /* The node has the same user, and must not write to this process through /proc. */
    (void)prctl(PR_SET_DUMPABLE, 0UL, 0UL, 0UL, 0UL);
    (void)prctl(PR_SET_PDEATHSIG, (unsigned long)SIGCONT, 0UL, 0UL, 0UL); /* if it is stopped */
    (void)signal(SIGCHLD, SIG_DFL);
    keep_only_files(fd);
    raise_file_limit();
    pid_t keeper = 0;
    char byte;
    int keeper_fd;
    for (ssize_t len; (len = fd_message_receive(SPAWNER_FD, &byte, 1, &keeper_fd, 1, 0)) != 0;) {
        if (len < 0 && errno != EMSGSIZE) {
            break;
        }
        end_keeper(keeper, 0);
        keeper = keeper_fd >= 0 ? fork() : -1;
        if (keeper == 0) {
            (void)close(SPAWNER_FD);
            set_name(config->argv, own.argv, "skein-keeper");
            keeper_serve(&own, keeper_fd);
            exit_now();
        }
        fds_close(&keeper_fd, 1);
    }
    end_keeper(keeper, EXIT_WAIT_MS);
    _exit(EXIT_SUCCESS);
}
