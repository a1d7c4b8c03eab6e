/*
 * Reads the files that an imported configuration refers to.
 */
#ifndef SKEIN_ADMIN_CLI_COMMANDS_IMPORT_FILES_H
#define SKEIN_ADMIN_CLI_COMMANDS_IMPORT_FILES_H

#include "admin/cli/args.h"
#include "admin/import/import.h"

/* What all sources of one run share. */
struct import_access {
    char *allowed[ARGS_DIRS_MAX]; /* real paths of --allow-dir */
    size_t allowed_count;
    size_t bytes_left;
};

/* Gives a source the environment, and the files in and below its folder and the allowed folders.
 * `file` is NULL for standard input. Release the result with import_files_close. */
struct import_inputs import_files_open(struct import_access *access, const char *file,
                                       enum import_format format);
void import_files_close(struct import_inputs inputs);

/* Returns the first path for which nothing could be read, or NULL. */
const char *import_files_missing(struct import_inputs inputs);

#endif
