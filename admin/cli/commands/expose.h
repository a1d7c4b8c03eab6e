/*
 * The parts of `skeinctl expose` that deal with ACME. All return an exit code.
 */
#ifndef SKEIN_ADMIN_CLI_COMMANDS_EXPOSE_H
#define SKEIN_ADMIN_CLI_COMMANDS_EXPOSE_H

#include "admin/cli/cli.h"

#define OPTIONS_ACME (OPTION_ACME | OPTION_ACME_CA | OPTION_ACME_EMAIL)

/* Gets an object to edit and write back, with unchanged texts. *ret_document is NULL if absent. */
int create_fetch(struct cli *cli, const char *kind, const char *name, json_t **ret_document);

/* Checks that the host can get a certificate, and appends Settings if they have to change. */
int expose_acme_prepare(struct cli *cli, const char *host, json_t *documents);

/* Fails if the response of a dry run shows that no certificate could be ordered or served. */
int expose_acme_check(struct cli *cli, const json_t *response);

/* Follows the Route until it has its certificate, the order fails, or --timeout passes. */
int expose_acme_wait(struct cli *cli, const char *host, const char *name);

#endif
