/*
 * The state and the steps of `init` and `join`. Each step returns an exit code.
 */
#ifndef SKEIN_ADMIN_CLI_COMMANDS_SETUP_H
#define SKEIN_ADMIN_CLI_COMMANDS_SETUP_H

#include "admin/cli/commands/commands.h"
#include "node/base/addr.h"
#include "proto/validate/validate.h"

struct node_setup {
    struct cli *cli;
    bool joins;
    bool starts;  /* --start */
    bool resumes; /* an earlier run of the same command has written the files */
    char name[256];
    char advertise[ENDPOINT_ADDRESS_MAX]; /* "": the node detects it */
    struct addr address;                  /* advertised or detected; unset without a route */
    struct addr bind;
    struct addr admin; /* unset: the port stays closed */
    struct addr monitoring;
    char virtual_address[VIRTUAL_ADDRESS_MAX]; /* "": none */
    uint64_t timeout_ms;
    json_t *peers;
    json_t *networks;       /* for virtualAddresses.networks; NULL leaves the setting out */
    json_t *named_networks; /* those that the next node cannot find by itself */
    struct key_ring ring;
    const struct group *group; /* of the service; NULL if only this user can read the key */
    char *key_path;
    char *settings_path;
    struct buf settings;
};

/* setup_check.c. No step writes anything. */
int setup_check_machine(struct node_setup *setup);
int setup_check_peers(struct node_setup *setup);
/* Checks the members that the started node knows, and that were not given as peers. */
int setup_check_members(struct node_setup *setup);
/* The first peer's address, or an unset one. Only --start resolves a name. */
struct addr setup_first_peer(const struct node_setup *setup);

/* setup_networks.c */
int setup_choose_networks(struct node_setup *setup);

/* setup_start.c */
int setup_start(struct node_setup *setup);

#endif
