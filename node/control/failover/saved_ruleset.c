/*
 * Reports a saved firewall that contains one of our nftables tables. While the node owns that
 * table, `nft -f` refuses the whole file.
 */
#include "node/base/file_read.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/failover/vips_int.h"
#include "node/control/module/findings.h"
#include "node/control/module/module.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

enum { CHECK_MS = 5000, READ_BYTES_MAX = 4 << 20 };

static const char *const paths[] = {"/etc/nftables.conf", "/etc/sysconfig/nftables.conf"};

struct saved_ruleset {
    const struct control *control;
    uint64_t due_ms;
    struct ruleset_file {
        struct timespec changed; /* the file is read again only when this or its size differs */
        off_t size;
        bool has_table;
    } files[ARRAY_LEN(paths)];
};

/* Looks for a line as `nft list ruleset` writes it. */
static bool contains_table(const char *path, size_t size)
{
    char *text = mem_new(size + 2);
    text[0] = '\n';
    bool found =
        file_read_start(path, O_NONBLOCK, text + 1, size) > 0 &&
        (strstr(text, "\ntable ip skein_") != NULL || strstr(text, "\ntable ip6 skein_") != NULL);
    mem_free(text);
    return found;
}

static void check_file(const char *path, struct ruleset_file *file)
{
    struct stat info;
    if (stat(path, &info) != 0 || !S_ISREG(info.st_mode)) {
        *file = (struct ruleset_file){0};
    } else if (info.st_ctim.tv_sec != file->changed.tv_sec ||
               info.st_ctim.tv_nsec != file->changed.tv_nsec || info.st_size != file->size) {
        size_t size = (size_t)MIN(info.st_size, (off_t)READ_BYTES_MAX);
        *file = (struct ruleset_file){info.st_ctim, info.st_size, contains_table(path, size)};
    }
}

static bool may_own_table(const struct vips *vips)
{
    for (size_t i = 0; vips != NULL && i < vips->set.count; i++) {
        if (!vips->set.entries[i].anycast) {
            return true;
        }
    }
    return false;
}

static void saved_ruleset_problems(void *state, struct findings *findings)
{
    struct saved_ruleset *self = state;
    if (!may_own_table(self->control->vips)) {
        return;
    }
    bool is_due = time_mono_ms() >= self->due_ms;
    if (is_due) {
        self->due_ms = time_mono_ms() + CHECK_MS;
    }
    const struct problem_finding finding = {.code = PROBLEM_FirewallUnloadable,
                                            .kind = "Node",
                                            .subject = self->control->settings->node_name};
    for (size_t i = 0; i < ARRAY_LEN(paths); i++) {
        if (is_due) {
            check_file(paths[i], &self->files[i]);
        }
        if (self->files[i].has_table) {
            findings_add(findings, &finding,
                         "%s contains a skein_ table, so a restart of nftables can leave the "
                         "machine without a firewall; "
                         "run: sudo sed -i '/^table [a-z0-9]* skein_/,/^}/d' %s",
                         paths[i], paths[i]);
        }
    }
}

static int saved_ruleset_start(struct control *control, struct err_info *err UNUSED)
{
    control->saved_ruleset = mem_new(sizeof(struct saved_ruleset));
    control->saved_ruleset->control = control;
    return RC_OK;
}

MODULE(saved_ruleset) = {
    .start = saved_ruleset_start,
    .problems = saved_ruleset_problems,
    .free = mem_free,
};
