/*
 * Opens the sealed rows of a backup without a node.
 */
#ifndef SKEIN_ADMIN_CLI_COMMANDS_BACKUP_KEYS_H
#define SKEIN_ADMIN_CLI_COMMANDS_BACKUP_KEYS_H

#include "admin/cli/cli.h"
#include "node/control/cluster/row_seal.h"

struct row;

/* Reads a key file, or standard input for "-". Returns an exit code. */
int backup_keys_read(struct cli *cli, const char *path, struct key_ring *ret_ring);

/* Adds every key to the seal that the rows of key rotations lead to. */
void backup_keys_learn(struct row_seal *seal, struct row *const *rows, size_t row_count);

bool backup_keys_can_unseal(struct row_seal *seal, const struct row *row);

#endif
