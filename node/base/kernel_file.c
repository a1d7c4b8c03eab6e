/*
 * Tells a hidden file of the kernel from one that the kernel lacks; see kernel_file.h.
 */
#include "node/base/kernel_file.h"

#include "node/base/file_read.h"
#include "node/base/log.h"

#include <dirent.h>
#include <errno.h>
#include <string.h>
#include <sys/stat.h>

static const struct {
    const char *witness;
    enum kernel_file_report report;
    const char *effect;
} rows[] = {
#define X(name, path, witness, report, effect) {witness, KERNEL_REPORT_##report, effect},
    KERNEL_FILE_TABLE(X)
#undef X
};

/* A lack of descriptors or memory says nothing about the sandbox. */
static bool is_passing_error(void)
{
    return errno == EMFILE || errno == ENFILE || errno == ENOMEM;
}

static bool has_entries(const char *path)
{
    DIR *folder = opendir(path);
    if (folder == NULL) {
        return is_passing_error();
    }
    size_t count = 0;
    while (count <= 2 && readdir(folder) != NULL) { /* "." and ".." */
        count++;
    }
    (void)closedir(folder); /* it was only read */
    return count > 2;
}

static bool is_visible(const char *path)
{
    struct stat status;
    char byte = 0;
    if (stat(path, &status) != 0) {
        return false;
    }
    if (S_ISDIR(status.st_mode)) {
        return has_entries(path);
    }
    if ((status.st_mode & S_IXUSR) != 0) {
        return true; /* a program need not be readable */
    }
    ssize_t len = file_read_start(path, 0, &byte, 1);
    return len == 1 || (len < 0 && is_passing_error());
}

static bool is_unsupported(enum kernel_file file)
{
    struct stat status;
    return rows[file].witness != NULL && stat(kernel_file_path(file), &status) != 0 &&
           errno == ENOENT && is_visible(rows[file].witness);
}

enum kernel_file_state kernel_file_read(enum kernel_file file, char *text, size_t size)
{
    ssize_t len = file_read_start(kernel_file_path(file), 0, text, size - 1);
    text[MAX(len, (ssize_t)0)] = '\0';
    if (len > 0) {
        return KERNEL_FILE_IS_VISIBLE;
    }
    return is_unsupported(file) ? KERNEL_FILE_IS_UNSUPPORTED : KERNEL_FILE_IS_HIDDEN;
}

bool kernel_file_is_hidden(enum kernel_file file)
{
    return !is_visible(kernel_file_path(file)) && !is_unsupported(file);
}

enum kernel_file_report kernel_file_report(enum kernel_file file)
{
    return rows[file].report;
}

const char *kernel_file_effect(enum kernel_file file)
{
    return rows[file].effect;
}

void kernel_file_log_if_hidden(enum kernel_file file)
{
    if (kernel_file_is_hidden(file)) {
        log_warn("a file of the kernel is hidden", "path=%s effect=\"%s\"", kernel_file_path(file),
                 rows[file].effect);
    }
}
