/*
 * Saved contexts: named sets of a server, its credentials and a default namespace.
 *
 * The file is {"current": NAME, "contexts": {NAME: {"server": ..., ...}}}, written as YAML.
 * Thread: one.
 */
#ifndef SKEIN_ADMIN_CLI_CONTEXT_H
#define SKEIN_ADMIN_CLI_CONTEXT_H

#include "admin/cli/cli.h"

enum { CONTEXT_FILE_BYTES_MAX = 1 << 20, CONTEXT_NAME_BYTES_MAX = 128 };

/* ---- context_file.c ---- */

/* Returns NULL if the environment names neither a file nor a home folder. Free with mem_free. */
char *context_file_path(void);

/* A missing file, or a NULL path, has no contexts. RC_INVALID: err names the file and the line. */
MUST_CHECK int context_file_read(const char *path, json_t **ret_file, struct err_info *err);

/* Replaces the file atomically, with mode 0600. */
MUST_CHECK int context_file_write(const char *path, const json_t *file, struct err_info *err);

/* Returns the context, borrowed, or NULL after setting err. */
json_t *context_find(const json_t *file, const char *name, struct err_info *err);

/* The name from --context, SKEIN_CONTEXT or the file, in that order; "" for none. */
const char *context_selected_name(const struct args *args, const json_t *file);

/* ---- connection.c ---- */

/* Sets cli->context, or cli->context_error, which only commands that need a server report. */
void context_select(struct cli *cli);

/* The default namespace of the context in use, or NULL. */
const char *context_namespace(const struct cli *cli);

/* After a failed connection, says where the address of the server came from. */
void context_print_server_hint(struct cli *cli);

#endif
