/*
 * A private temporary file, and the user's editor on it. Thread: one; only one file at a time.
 */
#ifndef SKEIN_ADMIN_CLI_COMMANDS_EDITOR_H
#define SKEIN_ADMIN_CLI_COMMANDS_EDITOR_H

#include "admin/cli/cli.h"

struct editor_file {
    char *folder; /* mode 0700, so that the editor's swap and backup files are private too */
    char *path;
};

/* These return an exit code, after printing any error. After a successful open, call close. */
int editor_open(struct cli *cli, const char *name, struct editor_file *ret_file);
int editor_write(struct cli *cli, const struct editor_file *file, const struct buf *text);
int editor_run(struct cli *cli, const struct editor_file *file);

/* Deletes the folder, or with `keep` says where the file is. */
void editor_close(struct cli *cli, struct editor_file *file, bool keep);

#endif
