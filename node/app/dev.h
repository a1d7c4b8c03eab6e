/*
 * `skeind --dev`: creates the files that an operator provides for a production node.
 */
#ifndef SKEIN_NODE_APP_DEV_H
#define SKEIN_NODE_APP_DEV_H

#include "node/control/config/settings.h"

/* Creates the development folder. Generates its key if that is missing or damaged, unless a
 * database depends on the old one. --check replaces no file. Returns an exit code. */
int dev_prepare(const struct settings *settings, struct err_info *err);

/* Whether a start would replace a damaged key, so that --check need not refuse it. */
bool dev_would_replace_key(const struct settings *settings);

/* Logs the command to run next. */
void dev_announce(const struct settings *settings);

#endif
