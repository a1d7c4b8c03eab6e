/*
 * Reports the paths that Landlock refuses. The kernel returns EACCES for them, as for file modes,
 * but access() is subject only to the modes. Thread: any.
 */
#ifndef SKEIN_NODE_BASE_PATH_REFUSAL_H
#define SKEIN_NODE_BASE_PATH_REFUSAL_H

#include "node/base/defs.h"

enum { PATH_REFUSAL_TEXT_MAX = 256 };

struct path_refusal {
    char path[PATH_REFUSAL_TEXT_MAX]; /* "": there was none */
    const char *setting;              /* the list that would allow it */
    uint64_t at_ms;                   /* monotonic */
};

/* Call it once Landlock is in force, before any thread. Until then, nothing is reported. */
void path_refusal_enable(void);

/* Call it after opening or creating a file has failed. `mode` is R_OK or W_OK. Keeps errno. */
void path_refusal_check(const char *path, int mode);

struct path_refusal path_refusal_latest(void);

#endif
