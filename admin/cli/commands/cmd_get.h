/*
 * Reads one object for display, for get and describe.
 */
#ifndef SKEIN_ADMIN_CLI_COMMANDS_CMD_GET_H
#define SKEIN_ADMIN_CLI_COMMANDS_CMD_GET_H

#include "admin/cli/cli.h"

/* As cli_get. It also finds a member or a namespace in use that has no stored object. */
int cli_get_named(struct cli *cli, const struct kind *kind, const char *name, json_t **ret_object);

#endif
