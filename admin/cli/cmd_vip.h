/*
 * What other commands show of virtual addresses.
 */
#ifndef SKEIN_ADMIN_CLI_CMD_VIP_H
#define SKEIN_ADMIN_CLI_CMD_VIP_H

#include "admin/cli/cli.h"

/* Prints one line for each warning of a virtual address, or nothing if the addresses cannot be
 * read. Call it after a request has succeeded. */
void vip_print_warnings(struct cli *cli);

#endif
