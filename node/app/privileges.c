/*
 * Forks the keeper's parent, and then confines this process; see privileges.h.
 */
#include "node/app/privileges.h"

#include "node/base/kernel_file.h"
#include "node/base/mem.h"
#include "node/control/confinement/confinement.h"
#include "node/keeper/link/keeper_link.h"
#include "node/net/handoff.h"
#include "node/proxy/io/datagram_socket.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <net/if.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/auxv.h>
#include <sys/stat.h>
#include <unistd.h>

/* Has the descriptor of the spawner while the program executes itself. */
#define SPAWNER_VARIABLE "SKEIND_SPAWNER"

/* The path as given to execve: unlike /proc/self/exe, it follows a symbolic link that changed. */
static const char *program_path(void)
{
    return (const char *)getauxval(AT_EXECFN); /* NOLINT(performance-no-int-to-ptr) */
}

static int fork_spawner(const struct settings *settings, const struct settings_resolved *resolved)
{
    const struct text_list *address = &settings->vip_command, *dns = &settings->acme_dns_command;
    const struct keeper_config config = {
        .node = getpid(),
        .node_name = settings->node_name,
        .program = program_path(),
        .argv = settings->argv,
        .address_command = {address->items, address->count, settings->vip_command_timeout_ms},
        .dns_command = {dns->items, dns->count, settings->acme_dns_command_timeout_ms},
        .policy = settings_address_policy(settings, resolved),
    };
    return keeper_fork_spawner(&config);
}

/* The keeper understands only its own version, and a pipe has no settings for a second reader. */
static bool can_start_again(const struct settings *settings)
{
    struct stat running, installed, config;
    return stat(kernel_file_path(KERNEL_FILE_PROGRAM), &running) == 0 &&
           stat(program_path(), &installed) == 0 && running.st_dev == installed.st_dev &&
           running.st_ino == installed.st_ino &&
           (settings->config_path == NULL ||
            (stat(settings->config_path, &config) == 0 && S_ISREG(config.st_mode)));
}

/*
 * The systemd unit of 0.5 forbids capset, also to the successors of its process. The capabilities
 * come from the ambient set there, so they end with an execve. It returns only after a failure.
 */
static void start_again(const struct settings *settings, int spawner_fd)
{
    char number[16];
    (void)snprintf(number, sizeof(number), "%d", spawner_fd);
    if (can_start_again(settings) && fcntl(spawner_fd, F_SETFD, 0) == 0 &&
        setenv(SPAWNER_VARIABLE, number, 1) == 0 && handoff_keep_across_exec()) {
        (void)execv(program_path(), settings->argv);
    }
}

/* An owner can change the mode. In a sticky folder, only a file's owner can replace it. */
static bool can_change(const char *path)
{
    struct stat info;
    if (stat(path, &info) != 0 || (info.st_mode & S_ISVTX) != 0) {
        return false;
    }
    return access(path, W_OK) == 0 || (errno == EACCES && info.st_uid == geteuid());
}

static bool can_replace(const char *path)
{
    struct stat info;
    char *copy = mem_strdup(path);
    bool is_possible = stat(path, &info) == 0 && S_ISREG(info.st_mode) &&
                       (can_change(path) || can_change(dirname(copy)));
    mem_free(copy);
    return is_possible;
}

/* The keeper runs these, or what they name, without the node's limits. Root can write them all. */
static void warn_of_writable_files(const struct settings *settings)
{
    const char *const paths[] = {settings->config_path, program_path(),
                                 settings->vip_command.items[0],
                                 settings->acme_dns_command.items[0]};
    for (size_t i = 0; i < ARRAY_LEN(paths) && geteuid() != 0 && !settings->dev; i++) {
        if (paths[i] != NULL && can_replace(paths[i])) {
            log_warn("the node can write a file through which it could leave its confinement",
                     "file=%s next=\"%s\"", paths[i], "give the file and its folder to root");
        }
    }
}

static void warn_of_missing_interfaces(const struct text_list *names)
{
    for (size_t i = 0; i < names->count; i++) {
        if (if_nametoindex(names->items[i]) == 0) {
            log_warn("virtualAddresses.interfaces names an interface that does not exist",
                     "interface=%s", names->items[i]);
        }
    }
}

void privileges_separate(const struct settings *settings, const struct settings_resolved *resolved)
{
    const char *inherited = getenv(SPAWNER_VARIABLE);
    int spawner_fd =
        inherited != NULL ? (int)strtol(inherited, NULL, 10) : fork_spawner(settings, resolved);
    if (!confinement_drop_capabilities(settings) && inherited == NULL) {
        start_again(settings, spawner_fd);
    }
    confinement_enter(settings);
    warn_of_writable_files(settings);
    warn_of_missing_interfaces(&settings->vip_interfaces);
    keeper_open(spawner_fd);
    datagram_set_enlarger(
        (struct datagram_enlarger){keeper_enlarge_listener, keeper_enlarge_flow_mt});
}
