/*
 * Writes a file atomically and durably: after a crash or a power loss, the path has either its old
 * content or all of the new content. Thread: any. Blocks on the disk.
 */
#ifndef SKEIN_NODE_BASE_ATOMIC_FILE_H
#define SKEIN_NODE_BASE_ATOMIC_FILE_H

#include "node/base/errors.h"

enum atomic_file_policy {
    ATOMIC_FILE_REPLACE, /* replaces the file or symbolic link at the path */
    ATOMIC_FILE_UPDATE,  /* follows symbolic links; an existing file keeps its owner and mode */
    ATOMIC_FILE_CREATE,  /* never replaces anything */
};

/* A file that is being written under a temporary name. */
struct atomic_file {
    int fd;
    enum atomic_file_policy policy;
    char *path;
    char *temporary;
};

/*
 * Writes a whole file. The umask does not apply to mode. On failure, err is "PATH: cause".
 *
 * RC_EXISTS       the policy is ATOMIC_FILE_CREATE and the path exists
 * RC_NO_SPACE     the disk or the quota is full
 * RC_UNSUPPORTED  the path is not a regular file, or this user cannot replace it
 * RC_IO           any other error
 */
MUST_CHECK int atomic_file_write(const char *path, const void *bytes, size_t len, unsigned mode,
                                 enum atomic_file_policy policy, struct err_info *err);

/* The same in steps. After a successful open, call either commit or discard. */
MUST_CHECK int atomic_file_open(const char *path, unsigned mode, enum atomic_file_policy policy,
                                struct atomic_file *ret_file, struct err_info *err);
MUST_CHECK int atomic_file_append(struct atomic_file *file, const void *bytes, size_t len,
                                  struct err_info *err);
MUST_CHECK int atomic_file_commit(struct atomic_file *file, struct err_info *err);
void atomic_file_discard(struct atomic_file *file);

/* Frees the path for a new file without losing data: a file that is not empty is renamed to
 * PATH.old-TIME, which is logged. A missing file is no error. */
MUST_CHECK int atomic_file_set_aside(const char *path, struct err_info *err);

#endif
