/*
 * What edit, patch and endpoint share: reading an object, and writing documents as apply does.
 * All functions that return int return an exit code, after printing any error. Thread: one.
 */
#ifndef SKEIN_ADMIN_CLI_COMMANDS_CHANGE_H
#define SKEIN_ADMIN_CLI_COMMANDS_CHANGE_H

#include "admin/cli/cli.h"

enum { CHANGE_PATH_BYTES_MAX = 16 * 1024, CHANGE_TEXT_BYTES_MAX = 8 << 20 };

/* The kind in the first word, or NULL after printing why it cannot be changed. Adds the name of
 * the Settings if the command line leaves it out. */
const struct kind *change_kind(struct cli *cli);

/* Reads an object with its text unescaped. The Settings, a member or a namespace in use that has
 * no stored object is returned empty and without a resourceVersion. */
int change_fetch(struct cli *cli, const struct kind *kind, const char *name, json_t **ret_object);

enum change_mode {
    CHANGE_UPDATE, /* fails with 412 if a document's resourceVersion is out of date */
    CHANGE_CREATE, /* fails with 412 if one of the objects exists */
    CHANGE_DELETE,
};

/* Writes a list of documents atomically, with impact warnings, and prints the results. */
int change_write(struct cli *cli, const json_t *documents, enum change_mode mode);

#endif
