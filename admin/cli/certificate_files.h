/*
 * How skeinctl reads the files of certificates, keys and CRLs. Thread: one.
 */
#ifndef SKEIN_ADMIN_CLI_CERTIFICATE_FILES_H
#define SKEIN_ADMIN_CLI_CERTIFICATE_FILES_H

#include "admin/cli/cli.h"
#include "node/tls/cert_files.h"

/* As cert_files_read, but gets a missing password from the environment or the terminal. */
MUST_CHECK int cli_read_certificates(struct cert_files *files, const char *name,
                                     const struct buf *content, struct err_info *err);

/* cert_files_pem as a new JSON string. */
json_t *cli_pem_value(const struct cert_files *files, unsigned wanted);

/* Sets `ca` from a file. Returns an exit code. */
int cli_set_ca(struct cli *cli, json_t *spec, const char *path);

/* Sets `chain` and `key` from --cert, --key and --password-file. Returns an exit code. */
int cli_set_pair(struct cli *cli, json_t *spec);

#endif
