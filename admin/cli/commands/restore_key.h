/*
 * Checks that the cluster key of a node decrypts the backup that is being restored for it.
 */
#ifndef SKEIN_ADMIN_CLI_COMMANDS_RESTORE_KEY_H
#define SKEIN_ADMIN_CLI_COMMANDS_RESTORE_KEY_H

#include "admin/cli/cli.h"
#include "store/store.h"

/* Finds the key for the data folder, which is borrowed. Returns an exit code. The check prints its
 * own warnings, and always needs restore_key_end. */
int restore_key_begin(struct cli *cli, const char *dir, struct store_restore_check *ret_check);
void restore_key_end(struct store_restore_check *check);

#endif
