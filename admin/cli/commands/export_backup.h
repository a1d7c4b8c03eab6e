/*
 * `skeinctl export --backup`: the export that a node with the backup as its database would give.
 */
#ifndef SKEIN_ADMIN_CLI_COMMANDS_EXPORT_BACKUP_H
#define SKEIN_ADMIN_CLI_COMMANDS_EXPORT_BACKUP_H

#include "admin/cli/cli.h"

/* Appends the manifest to `out`, which may become full. Returns an exit code. */
int export_backup(struct cli *cli, bool as_json, struct buf *out);

#endif
