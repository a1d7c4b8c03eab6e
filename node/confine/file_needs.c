/*
 * Finds out whether a privileged process needs its capabilities for the files of another user.
 * A child process drops them and asks the kernel, so that groups and ACLs count.
 */
#include "node/confine/confine_int.h"

#include "node/base/mem.h"

#include <dirent.h>
#include <errno.h>
#include <libgen.h>
#include <linux/capability.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define TO_READ     CAPABILITY_BIT(CAP_DAC_READ_SEARCH)
#define TO_OVERRIDE CAPABILITY_BIT(CAP_DAC_OVERRIDE)
#define TO_CHOWN    CAPABILITY_BIT(CAP_CHOWN)
#define TO_WRITE    (TO_OVERRIDE | TO_CHOWN | CAPABILITY_BIT(CAP_FOWNER))

struct file_search {
    const struct confine_plan *plan;
    uint64_t held;
    bool has_dropped;
    uint64_t needed;
    size_t culprit; /* the last path that added to `needed` */
};

static bool is_refused(const char *path, int mode)
{
    return access(path, mode) != 0 && errno == EACCES;
}

/* No capability helps on a file system that is mounted read-only. */
static bool is_read_only(const char *path)
{
    struct statvfs disk;
    return statvfs(path, &disk) == 0 && (disk.f_flag & ST_RDONLY) != 0;
}

static uint64_t needs_to_read(const char *path)
{
    struct stat info;
    bool is_folder = stat(path, &info) == 0 && S_ISDIR(info.st_mode);
    return is_refused(path, is_folder ? R_OK | X_OK : R_OK) ? TO_READ : 0;
}

static uint64_t needs_to_write(const char *path)
{
    uint64_t needs = is_refused(path, F_OK) ? TO_READ : 0;
    return is_refused(path, W_OK) && !is_read_only(path) ? needs | TO_WRITE : needs;
}

static uint64_t needs_to_create(const char *path)
{
    char *copy = mem_strdup(path);
    uint64_t needs = needs_to_write(dirname(copy));
    mem_free(copy);
    return needs;
}

/* Only its owner may set a file's mode, and SQLite gives its logs the database's owner. */
static uint64_t needs_to_own(const char *path)
{
    struct stat info;
    if (stat(path, &info) == 0 && info.st_uid != geteuid() && !is_read_only(path)) {
        return TO_WRITE | needs_to_read(path);
    }
    return needs_to_read(path);
}

static uint64_t needs_of_entries(const char *path, uint64_t (*needs_of)(const char *path))
{
    uint64_t needs = needs_to_read(path);
    DIR *folder = opendir(path);
    if (folder == NULL) {
        return needs;
    }
    for (const struct dirent *entry; (entry = readdir(folder)) != NULL;) {
        if (entry->d_name[0] != '.' && strcmp(entry->d_name, "lost+found") != 0) {
            char *inner = mem_printf("%s/%s", path, entry->d_name);
            needs |= needs_of(inner);
            mem_free(inner);
        }
    }
    (void)closedir(folder); /* it was only read */
    return needs;
}

/* See copy_owner_and_mode in atomic_file.c. */
static uint64_t needs_to_update(const char *path)
{
    struct stat info;
    char *target = realpath(path, NULL);
    uint64_t needs = 0;
    if (target != NULL && stat(target, &info) == 0 && !is_read_only(target)) {
        needs = needs_to_create(target);
        if (info.st_uid != geteuid()) {
            needs |= TO_WRITE;
        } else if (info.st_gid != getegid() && group_member(info.st_gid) == 0) {
            needs |= TO_CHOWN;
        }
    }
    free(target);
    return needs;
}

static uint64_t needs_of_path(const struct confine_path *entry)
{
    const char *path = entry->path;
    struct stat info;
    bool exists = stat(path, &info) == 0;
    switch (entry->use) {
    case CONFINE_READ:
    case CONFINE_READ_EXACTLY:
        return needs_to_read(path);
    case CONFINE_READ_FILES:
        return needs_of_entries(path, needs_to_read);
    case CONFINE_WRITE:
    case CONFINE_CONNECT:
        return needs_to_write(path);
    case CONFINE_STORE:
        return exists ? needs_to_write(path) | needs_of_entries(path, needs_to_own)
                      : needs_to_create(path);
    case CONFINE_APPEND: /* pipes and devices are not rotated */
        return needs_to_write(path) |
               (exists && !S_ISREG(info.st_mode) ? 0 : needs_to_create(path));
    case CONFINE_REPLACE:
    case CONFINE_LISTEN:
        return needs_to_create(path) | needs_to_write(path);
    case CONFINE_UPDATE:
        return needs_to_update(path);
    }
    return 0;
}

/* CAP_DAC_OVERRIDE includes CAP_DAC_READ_SEARCH, which containers usually lack. */
static uint64_t choose(uint64_t needs, uint64_t held)
{
    if ((needs & TO_READ) != 0 && ((held & TO_READ) == 0 || (needs & held & TO_OVERRIDE) != 0)) {
        needs = (needs & ~TO_READ) | TO_OVERRIDE;
    }
    return needs & held;
}

static void search_unprivileged(void *data)
{
    struct file_search *search = data;
    /* access() ignores the capabilities of all users but root. */
    search->has_dropped = getuid() != 0 || confine_keep_only(0);
    for (size_t i = 0; i < search->plan->count; i++) {
        uint64_t needs = search->needed | needs_of_path(&search->plan->paths[i]);
        needs = choose(needs, search->held);
        if (needs != search->needed) {
            search->needed = needs;
            search->culprit = i;
        }
    }
}

uint64_t confine_file_needs(const struct confine_plan *plan, uint64_t held,
                            char ret_reason[CONFINE_REASON_MAX])
{
    struct file_search search = {.plan = plan, .held = held & (TO_READ | TO_WRITE)};
    if (search.held == 0 || plan->count == 0) {
        return 0;
    }
    if (!confine_run_in_child(search_unprivileged, &search, sizeof(search)) ||
        !search.has_dropped) {
        (void)snprintf(ret_reason, CONFINE_REASON_MAX,
                       "it cannot test whether its files need them; allow fork and capset");
        return choose(TO_READ | TO_WRITE, held);
    }
    if (search.needed != 0) {
        const struct confine_path *culprit = &plan->paths[search.culprit];
        (void)snprintf(ret_reason, CONFINE_REASON_MAX,
                       "%s needs them; run as the owner of the path, or change its owner and "
                       "group: %s",
                       culprit->source, culprit->path);
    }
    return search.needed;
}
