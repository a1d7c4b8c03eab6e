/*
 * Forks the keeper's parent, and then confines this process; see privileges.h.
 */
#include "node/app/privileges.h"

#include "node/base/kernel_file.h"
#include "node/keeper/link/keeper_link.h"
#include "node/net/handoff.h"
#include "node/proxy/io/datagram_socket.h"

#include <fcntl.h>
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

void privileges_separate(const struct settings *settings, const struct settings_resolved *resolved)
{
    keeper_open(fork_spawner(settings, resolved));
    datagram_set_enlarger(
        (struct datagram_enlarger){keeper_enlarge_listener, keeper_enlarge_flow_mt});
}
