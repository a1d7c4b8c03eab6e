/*
 * The keeper: the process that holds the node's capabilities and starts programs for it.
 * docs/design/keeper.md has the design.
 */
#ifndef SKEIN_NODE_KEEPER_KEEPER_H
#define SKEIN_NODE_KEEPER_KEEPER_H

#include "node/vip/address_policy.h"

#include <sys/types.h>

struct keeper_command {
    char *const *words; /* the program's absolute path and its first arguments */
    size_t word_count;  /* 0: the settings name no command */
    uint32_t timeout_ms;
};

/* What the keeper trusts. It comes from the settings, before the node has read any other input. */
struct keeper_config {
    pid_t node;
    const char *node_name;
    const char *program; /* the path and the arguments of a successor */
    char **argv;
    struct keeper_command address_command;
    struct keeper_command dns_command;
    struct address_policy policy;
    void (*abandoned)(void); /* see struct beat_config */
};

/* Serves the requests on `fd` until the node closes it. */
void keeper_serve(const struct keeper_config *config, int fd);

/*
 * The process that forks a keeper for each socket that arrives on `fd`, after it has killed the
 * previous one. Call it in a new child of the node that has all signals blocked.
 */
_Noreturn void keeper_spawner_run(const struct keeper_config *config, int fd);

#endif
