/*
 * Tells a refusal of Landlock from one of the file's modes, logs it, and keeps the latest.
 */
#include "node/base/path_refusal.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"

#include <errno.h>
#include <libgen.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { REPEAT_MS = 60000, LINES_PER_SECOND = 2 };

static bool is_enabled;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct path_refusal latest;
static uint64_t logged_ms;
static struct log_limit limit;

void path_refusal_enable(void)
{
    is_enabled = true;
}

static bool modes_allow(const char *path, int mode)
{
    if (access(path, mode) == 0) {
        return true;
    }
    if (errno != ENOENT || mode != W_OK) {
        return false;
    }
    char *copy = mem_strdup(path);
    bool may_create = access(dirname(copy), W_OK) == 0;
    mem_free(copy);
    return may_create;
}

static void record(const char *path, int mode)
{
    struct path_refusal now = {.at_ms = time_mono_ms(), .setting = "confinement.readPaths"};
    if (mode == W_OK) {
        now.setting = "confinement.writePaths";
    }
    (void)snprintf(now.path, sizeof(now.path), "%s", path);
    uint32_t suppressed = 0;
    (void)pthread_mutex_lock(&lock);
    bool is_news = strcmp(now.path, latest.path) != 0 || now.at_ms >= logged_ms + REPEAT_MS;
    bool logs = is_news && log_limit_pass(&limit, LINES_PER_SECOND, &suppressed);
    if (logs) {
        logged_ms = now.at_ms;
    }
    latest = now;
    (void)pthread_mutex_unlock(&lock);
    if (logs) {
        log_warn("Landlock refused a path",
                 "path=\"%s\" next=\"add its folder, or a parent that is never replaced, to %s; "
                 "then upgrade in place or restart\"",
                 path, now.setting);
    }
}

void path_refusal_check(const char *path, int mode)
{
    if (!is_enabled || errno != EACCES) {
        return;
    }
    if (modes_allow(path, mode)) {
        char *target = realpath(path, NULL); /* a rule for a link's folder would not help */
        record(target != NULL ? target : path, mode);
        free(target);
    }
    errno = EACCES;
}

struct path_refusal path_refusal_latest(void)
{
    (void)pthread_mutex_lock(&lock);
    struct path_refusal copy = latest;
    (void)pthread_mutex_unlock(&lock);
    return copy;
}
