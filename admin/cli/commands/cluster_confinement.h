/*
 * The table of `skeinctl cluster confinement`.
 */
#ifndef SKEIN_ADMIN_CLI_COMMANDS_CLUSTER_CONFINEMENT_H
#define SKEIN_ADMIN_CLI_COMMANDS_CLUSTER_CONFINEMENT_H

#include "admin/cli/cli.h"

/* `members` is the list of GET /v1/cluster. */
void cluster_print_confinement(struct cli *cli, const json_t *members);

#endif
