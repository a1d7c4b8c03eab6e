/*
 * CPU affinity and cgroup quotas; see cpu_count.h.
 */
#include "node/proxy/base/cpu_count.h"

#include "node/base/defs.h"
#include "node/base/file_read.h"
#include "node/base/kernel_file.h"
#include "node/base/mem.h"

#include <limits.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Returns the number in the given column of a one-line file; 0 for "max" or a missing file. */
static long long read_number(const char *folder, const char *name, int column)
{
    char *path = mem_printf("%s/%s", folder, name);
    char line[64] = "";
    (void)file_read_start(path, 0, line, sizeof(line) - 1);
    mem_free(path);
    char *at = line;
    long long number = 0;
    for (int i = 0; i <= column; i++) {
        number = strtoll(at, &at, 10);
    }
    return number;
}

static size_t quota_of(const char *folder, bool v2)
{
    long long quota = read_number(folder, v2 ? "cpu.max" : "cpu.cfs_quota_us", 0);
    long long period =
        v2 ? read_number(folder, "cpu.max", 1) : read_number(folder, "cpu.cfs_period_us", 0);
    return quota > 0 && period > 0 ? (size_t)((quota - 1) / period + 1) : SIZE_MAX;
}

/* Walking up also covers a container that has its own cgroup mounted as the root. */
static size_t lowest_quota(const char *mount, const char *group, bool v2)
{
    char *folder = mem_printf("%s%s%s/", mount, v2 ? "" : "/cpu", group);
    size_t lowest = SIZE_MAX;
    char *slash = NULL;
    while ((slash = strrchr(folder + strlen(mount), '/')) != NULL) {
        *slash = '\0';
        size_t quota = quota_of(folder, v2);
        lowest = MIN(lowest, quota);
    }
    mem_free(folder);
    return lowest;
}

static bool has_cpu_controller(char *list)
{
    while (list != NULL) {
        if (strcmp(strsep(&list, ","), "cpu") == 0) {
            return true;
        }
    }
    return false;
}

size_t cpu_count_quota(const char *membership, const char *mount)
{
    FILE *file = fopen(membership, "re");
    if (file == NULL) {
        return SIZE_MAX;
    }
    size_t lowest = SIZE_MAX;
    char line[PATH_MAX];
    while (fgets(line, sizeof(line), file) != NULL) { /* id:controllers:group */
        char *rest = line;
        (void)strsep(&rest, ":");
        char *controllers = strsep(&rest, ":");
        const char *group = strsep(&rest, "\n");
        if (group != NULL && (*controllers == '\0' || has_cpu_controller(controllers))) {
            size_t quota = lowest_quota(mount, group, *controllers == '\0');
            lowest = MIN(lowest, quota);
        }
    }
    (void)fclose(file);
    return lowest;
}

static size_t allowed_cpus(void)
{
    cpu_set_t set;
    long allowed = sched_getaffinity(0, sizeof(set), &set) == 0 ? CPU_COUNT(&set)
                                                                : sysconf(_SC_NPROCESSORS_ONLN);
    return allowed > 0 ? (size_t)allowed : 1;
}

static size_t own_quota(void)
{
    return cpu_count_quota(kernel_file_path(KERNEL_FILE_OWN_CGROUP),
                           kernel_file_path(KERNEL_FILE_CGROUPS));
}

size_t cpu_count(void)
{
    size_t allowed = allowed_cpus(), quota = own_quota();
    return MIN(allowed, quota);
}

bool cpu_count_is_throttled(size_t threads)
{
    size_t allowed = allowed_cpus();
    return own_quota() < MIN(allowed, threads);
}
