/*
 * Turns the plan's paths into Landlock's rules. A rule binds to an inode and covers all below it.
 */
#include "node/confine/confine_int.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/path_refusal.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <linux/landlock.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

enum {
    LINKS_MAX = 16,

    /* Older headers lack these two. They came with versions 2 and 3 of the interface. */
    RIGHT_REFER = 1 << 13,
    RIGHT_TRUNCATE = 1 << 14,

    RIGHTS_READ = LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_READ_DIR,
    RIGHTS_APPEND = LANDLOCK_ACCESS_FS_WRITE_FILE | LANDLOCK_ACCESS_FS_MAKE_REG,
    RIGHTS_REPLACE = RIGHTS_READ | RIGHTS_APPEND | RIGHT_TRUNCATE | LANDLOCK_ACCESS_FS_REMOVE_FILE,
    RIGHTS_LISTEN = LANDLOCK_ACCESS_FS_MAKE_SOCK | LANDLOCK_ACCESS_FS_REMOVE_FILE,
    RIGHTS_WRITE = RIGHTS_REPLACE | RIGHTS_LISTEN | RIGHT_REFER | LANDLOCK_ACCESS_FS_MAKE_DIR |
                   LANDLOCK_ACCESS_FS_REMOVE_DIR,
    /* The kernel refuses the other rights in a rule on a file. */
    RIGHTS_OF_FILES = LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_WRITE_FILE | RIGHT_TRUNCATE,
};

static const struct {
    unsigned itself;
    unsigned folders; /* unless the path is a folder: on its folder, and those of links' targets */
} rights_of[] = {
    [CONFINE_READ] = {RIGHTS_READ, RIGHTS_READ},
    [CONFINE_READ_EXACTLY] = {RIGHTS_READ, 0},
    [CONFINE_READ_FILES] = {RIGHTS_READ, 0},
    [CONFINE_WRITE] = {RIGHTS_WRITE, 0},
    [CONFINE_STORE] = {RIGHTS_WRITE, 0},
    [CONFINE_APPEND] = {RIGHTS_OF_FILES, RIGHTS_APPEND}, /* a FIFO is also opened for reading */
    [CONFINE_REPLACE] = {RIGHTS_OF_FILES, RIGHTS_REPLACE},
    [CONFINE_UPDATE] = {RIGHTS_OF_FILES, RIGHTS_REPLACE},
    [CONFINE_LISTEN] = {0, RIGHTS_LISTEN},
    [CONFINE_CONNECT] = {0, 0},
};

struct landlock_rules {
    int fd;
    uint64_t handled; /* the rights that are denied without a rule */
};

/* A path that gets no rule is reported when it is refused. Pipes need none, and accept none. */
static void allow(const struct landlock_rules *rules, const char *path, unsigned rights)
{
    struct stat info;
    struct landlock_path_beneath_attr rule = {.allowed_access = rights & rules->handled,
                                              .parent_fd = open(path, O_PATH | O_CLOEXEC)};
    if (rule.parent_fd < 0) {
        return;
    }
    if (fstat(rule.parent_fd, &info) != 0 || !S_ISDIR(info.st_mode)) {
        rule.allowed_access &= RIGHTS_OF_FILES;
    }
    if (rule.allowed_access != 0) {
        (void)syscall(SYS_landlock_add_rule, (long)rules->fd, (long)LANDLOCK_RULE_PATH_BENEATH,
                      &rule, 0L);
    }
    (void)close(rule.parent_fd);
}

static bool is_same_file(const char *one, const char *other)
{
    struct stat a;
    struct stat b;
    return stat(one, &a) == 0 && stat(other, &b) == 0 && a.st_dev == b.st_dev &&
           a.st_ino == b.st_ino;
}

/* A file in the top folder, or a name such as /dev/stdout, must not open all that is beside it. */
static bool is_too_wide(const char *folder)
{
    struct statfs disk;
    return is_same_file(folder, "/") || is_same_file(folder, "/dev") ||
           (statfs(folder, &disk) == 0 && disk.f_type == PROC_SUPER_MAGIC);
}

/* Follows links one at a time, so that a target need not exist yet. */
static void allow_folders(const struct landlock_rules *rules, const char *start, unsigned rights)
{
    char *path = mem_strdup(start);
    for (int links = 0; path != NULL && links < LINKS_MAX; links++) {
        char target[PATH_MAX] = "";
        bool is_link = readlink(path, target, sizeof(target) - 1) > 0;
        const char *folder = dirname(path);
        if (!is_too_wide(folder)) {
            allow(rules, folder, rights);
        }
        char *next = NULL;
        if (is_link) {
            next = target[0] == '/' ? mem_strdup(target) : mem_printf("%s/%s", folder, target);
        }
        mem_free(path);
        path = next;
    }
    mem_free(path);
}

static void allow_entry(const struct landlock_rules *rules, const struct confine_path *entry)
{
    struct stat info;
    allow(rules, entry->path, rights_of[entry->use].itself);
    bool is_folder = stat(entry->path, &info) == 0 && S_ISDIR(info.st_mode);
    if (!is_folder && rights_of[entry->use].folders != 0) {
        allow_folders(rules, entry->path, rights_of[entry->use].folders);
    }
}

/* Returns an errno value, or 0. */
static int restrict_to(const struct confine_plan *plan)
{
    long version =
        syscall(SYS_landlock_create_ruleset, NULL, 0L, (long)LANDLOCK_CREATE_RULESET_VERSION);
    if (version < 0) {
        return errno;
    }
    struct landlock_rules rules = {.handled = RIGHT_REFER - 1};
    rules.handled |= version >= 2 ? RIGHT_REFER : 0;
    rules.handled |= version >= 3 ? RIGHT_TRUNCATE : 0;
    const struct landlock_ruleset_attr attributes = {.handled_access_fs = rules.handled};
    rules.fd = (int)syscall(SYS_landlock_create_ruleset, &attributes, sizeof(attributes), 0L);
    if (rules.fd < 0) {
        return errno;
    }
    for (size_t i = 0; i < plan->count; i++) { /* first, because other paths may lie in them */
        if (plan->paths[i].use == CONFINE_STORE) {
            (void)mkdir(plan->paths[i].path, 0700); /* the folder's user reports a failure */
        }
    }
    for (size_t i = 0; i < plan->count; i++) {
        allow_entry(&rules, &plan->paths[i]);
    }
    int error = syscall(SYS_landlock_restrict_self, (long)rules.fd, 0L) == 0 ? 0 : errno;
    (void)close(rules.fd);
    return error;
}

void confine_limit_files(const struct confine_plan *plan)
{
    int error = confine_call_is_safe(CONFINE_CALL_LANDLOCK) ? restrict_to(plan) : EPERM;
    if (error == 0) {
        confine_outcome.landlock = (struct confine_mechanism){.state = CONFINE_ON};
        path_refusal_enable();
    } else if (error == EMFILE || error == ENFILE || error == ENOMEM) {
        /* A compromised predecessor can cause a shortage, so it must not turn Landlock off. */
        log_error("cannot apply Landlock", "reason=\"%s\"", strerror(error));
        _exit(EXIT_FAILURE);
    } else {
        confine_set_unavailable(&confine_outcome.landlock, "landlock", error);
    }
}
