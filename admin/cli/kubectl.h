/*
 * Tells a user of kubectl what replaces a command or option that skeinctl lacks. Thread: pure.
 */
#ifndef SKEIN_ADMIN_CLI_KUBECTL_H
#define SKEIN_ADMIN_CLI_KUBECTL_H

#include "node/base/errors.h"

#include <stdbool.h>

/* Returns what replaces a command, or an option with its dashes, or NULL. */
const char *kubectl_advice(const char *word);

/* Sets the error for an unknown command, or option with its dashes. False: there is no hint. */
bool kubectl_hint(const char *word, struct err_info *err);

#endif
