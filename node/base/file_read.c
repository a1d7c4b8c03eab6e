/*
 * Reads directly into the caller's memory, and continues after short reads.
 */
#include "node/base/file_read.h"

#include "node/base/path_refusal.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

enum { STEP_BYTES = 16 * 1024 };

ssize_t file_read_fd(int fd, void *out, size_t size)
{
    size_t len = 0;
    for (ssize_t count = 1; count != 0 && len < size;) {
        count = read(fd, (char *)out + len, size - len);
        if (count < 0 && errno != EINTR) {
            return FILE_READ_FAILED;
        }
        len += count > 0 ? (size_t)count : 0;
    }
    return (ssize_t)len;
}

ssize_t file_read_start(const char *path, int flags, void *out, size_t size)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | flags);
    if (fd < 0) {
        path_refusal_check(path, R_OK);
        return FILE_OPEN_FAILED;
    }
    ssize_t len = file_read_fd(fd, out, size);
    int error = errno;
    (void)close(fd);
    errno = error;
    return len;
}

int file_read_all(FILE *file, struct buf *out)
{
    size_t step = 0;
    size_t count = 0;
    do {
        step = MIN((size_t)STEP_BYTES, out->cap_bytes - out->len);
        char *room = buf_reserve(out, step);
        if (room == NULL || (step == 0 && fgetc(file) != EOF)) {
            return EFBIG;
        }
        count = fread(room, 1, step, file);
        buf_grow(out, count);
    } while (count > 0 && count == step);
    return ferror(file) != 0 ? errno : 0;
}
