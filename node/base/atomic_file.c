/*
 * Writes a temporary file next to the destination, syncs it, renames it, and syncs the folder.
 */
#include "node/base/atomic_file.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/path_refusal.h"
#include "node/base/timesrc.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { TEMPORARY_STEM_MAX = 200 }; /* leaves room for the suffix within NAME_MAX */

static int report_errno(const char *path, struct err_info *err)
{
    int rc = RC_IO;
    if (errno == EEXIST) {
        rc = RC_EXISTS;
    } else if (errno == ENOSPC || errno == EDQUOT || errno == EFBIG) {
        rc = RC_NO_SPACE;
    } else if (errno == EACCES || errno == EPERM || errno == EROFS || errno == EBUSY) {
        rc = RC_UNSUPPORTED;
    }
    return err_set(err, rc, "%.400s: %s", path, strerror(errno));
}

static bool copy_owner_and_mode(int fd, const struct stat *old)
{
    struct stat own;
    return fstat(fd, &own) == 0 &&
           ((own.st_uid == old->st_uid && own.st_gid == old->st_gid) ||
            fchown(fd, old->st_uid, old->st_gid) == 0) &&
           fchmod(fd, old->st_mode & 07777) == 0;
}

int atomic_file_open(const char *path, unsigned mode, enum atomic_file_policy policy,
                     struct atomic_file *ret_file, struct err_info *err)
{
    struct stat old;
    bool exists = stat(path, &old) == 0;
    if (exists && policy == ATOMIC_FILE_CREATE) {
        return err_set(err, RC_EXISTS, "%.400s: %s", path, strerror(EEXIST));
    }
    if (exists && !S_ISREG(old.st_mode)) {
        return err_set(err, RC_UNSUPPORTED, "%.400s: not a regular file", path);
    }
    bool updates = exists && policy == ATOMIC_FILE_UPDATE;
    char *real = updates ? realpath(path, NULL) : NULL;
    struct atomic_file file = {.policy = policy, .path = mem_strdup(real != NULL ? real : path)};
    free(real);
    const char *slash = strrchr(file.path, '/');
    int folder_len = slash != NULL ? (int)(slash + 1 - file.path) : 0;
    file.temporary = mem_printf("%.*s.part-XXXXXX", folder_len + TEMPORARY_STEM_MAX, file.path);
    file.fd = mkostemp(file.temporary, O_CLOEXEC);
    if (file.fd < 0) {
        path_refusal_check(file.temporary, W_OK);
    }
    /* File systems without modes, such as FAT, refuse fchmod. The file then stays private. */
    if (file.fd < 0 || (updates ? !copy_owner_and_mode(file.fd, &old)
                                : fchmod(file.fd, mode) != 0 && errno != EPERM)) {
        int rc = report_errno(path, err);
        atomic_file_discard(&file);
        return rc;
    }
    *ret_file = file;
    return RC_OK;
}

int atomic_file_append(struct atomic_file *file, const void *bytes, size_t len,
                       struct err_info *err)
{
    for (size_t done = 0; done < len;) {
        ssize_t count = write(file->fd, (const char *)bytes + done, len - done);
        if (count < 0 && errno != EINTR) {
            return report_errno(file->path, err);
        }
        done += count > 0 ? (size_t)count : 0;
    }
    return RC_OK;
}

static bool rename_without_replacing(const char *from, const char *to)
{
    if (renameat2(AT_FDCWD, from, AT_FDCWD, to, RENAME_NOREPLACE) == 0) {
        return true;
    }
    /* NFS does not support the flag. */
    return (errno == EINVAL || errno == ENOSYS) && link(from, to) == 0 && unlink(from) == 0;
}

/* A folder that this user cannot read, or whose file system has no such sync, is left as it is. */
static int sync_parent(const char *path, struct err_info *err)
{
    char *copy = mem_strdup(path);
    int fd = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool is_done = fd >= 0 ? fsync(fd) == 0 || errno == EINVAL : errno == EACCES;
    int rc = is_done ? RC_OK : report_errno(path, err);
    if (fd >= 0) {
        (void)close(fd);
    }
    mem_free(copy);
    return rc;
}

int atomic_file_commit(struct atomic_file *file, struct err_info *err)
{
    bool is_renamed =
        fsync(file->fd) == 0 &&
        (file->policy == ATOMIC_FILE_CREATE ? rename_without_replacing(file->temporary, file->path)
                                            : rename(file->temporary, file->path) == 0);
    int rc = is_renamed ? sync_parent(file->path, err) : report_errno(file->path, err);
    if (is_renamed) {
        MEM_FREE(file->temporary);
    }
    atomic_file_discard(file);
    return rc;
}

void atomic_file_discard(struct atomic_file *file)
{
    if (file->fd >= 0) {
        (void)close(file->fd);
    }
    if (file->fd >= 0 && file->temporary != NULL) {
        (void)unlink(file->temporary);
    }
    mem_free(file->temporary);
    mem_free(file->path);
    *file = (struct atomic_file){.fd = -1};
}

int atomic_file_write(const char *path, const void *bytes, size_t len, unsigned mode,
                      enum atomic_file_policy policy, struct err_info *err)
{
    struct atomic_file file = {.fd = -1};
    int rc = atomic_file_open(path, mode, policy, &file, err);
    rc = rc != RC_OK ? rc : atomic_file_append(&file, bytes, len, err);
    rc = rc != RC_OK ? rc : atomic_file_commit(&file, err);
    atomic_file_discard(&file);
    return rc;
}

int atomic_file_set_aside(const char *path, struct err_info *err)
{
    struct stat info;
    if (lstat(path, &info) != 0) {
        return errno == ENOENT ? RC_OK : report_errno(path, err);
    }
    if (S_ISREG(info.st_mode) && info.st_size == 0) {
        return unlink(path) == 0 ? RC_OK : report_errno(path, err);
    }
    int rc = RC_EXISTS;
    for (uint64_t stamp = time_wall_ms(); rc == RC_EXISTS; stamp++) {
        char *kept = mem_printf("%s.old-%" PRIu64, path, stamp);
        rc = rename_without_replacing(path, kept) ? RC_OK : report_errno(path, err);
        if (rc == RC_OK) {
            log_info("a file was set aside", "file=%s kept_as=%s", path, kept);
        }
        mem_free(kept);
    }
    return rc;
}
