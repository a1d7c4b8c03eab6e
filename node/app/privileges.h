/*
 * Leaves the process's privileges to a keeper, and confines the node.
 */
#ifndef SKEIN_NODE_APP_PRIVILEGES_H
#define SKEIN_NODE_APP_PRIVILEGES_H

#include "node/control/config/settings.h"

/* Call it before the first thread starts. It may execute the program again, with the same ID. */
void privileges_separate(const struct settings *settings, const struct settings_resolved *resolved);

#endif
