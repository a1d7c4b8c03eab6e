/*
 * A copy of the database, made by SQLite's online backup.
 *
 * Between two steps the source may be written through its own connection: SQLite brings what was
 * copied up to date, so the copy is the database as of its last step. A small copy is in memory and
 * belongs to a second connection. A large one is an unlinked file in the data folder, if that has
 * room to spare.
 */
#include "store/internal.h"

#include "node/base/mem.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum {
    STEP_PAGES = 256, /* 1 MiB: a write waits for that long at most */
    MEMORY_BYTES_MAX = 16 << 20,
};

struct store_copy {
    sqlite3 *db;
    sqlite3_backup *backup; /* NULL: whole */
    const uint8_t *bytes;
    size_t len;
    int fd; /* -1: the copy is in memory */
};

static bool prefers_file(const struct store *store)
{
    struct stat file;
    struct statvfs disk;
    const char *path = sqlite3_db_filename(store->db, "main");
    return store->refusal == RC_OK && path != NULL && stat(path, &file) == 0 &&
           file.st_size > MEMORY_BYTES_MAX && statvfs(store->dir, &disk) == 0 &&
           (uint64_t)disk.f_bavail * disk.f_frsize > 3 * (uint64_t)file.st_size;
}

/* Leaves copy->fd at -1 if the file cannot be used. */
static void open_file(const struct store *store, struct store_copy *copy)
{
    char path[STORE_PATH_MAX];
    struct err_info ignored = {0};
    if (path_join(store->dir, "backup.tmp", path, &ignored) != RC_OK) {
        return;
    }
    (void)unlink(path); /* a crash may have left it */
    copy->fd = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (copy->fd >= 0 &&
        (sqlite3_open_v2(path, &copy->db, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX, NULL) !=
             SQLITE_OK ||
         sqlite3_exec(copy->db, "PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF", NULL, NULL,
                      NULL) != SQLITE_OK)) {
        (void)sqlite3_close(copy->db);
        (void)close(copy->fd);
        *copy = (struct store_copy){.fd = -1};
    }
    (void)unlink(path);
}

static int open_memory(struct store_copy *copy)
{
    int code =
        sqlite3_open_v2(":memory:", &copy->db,
                        SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX, NULL);
    /* In one piece of memory, which can be handed out as it is. */
    return code != SQLITE_OK ? code
                             : sqlite3_deserialize(copy->db, "main", NULL, 0, 0,
                                                   SQLITE_DESERIALIZE_RESIZEABLE |
                                                       SQLITE_DESERIALIZE_FREEONCLOSE);
}

static int map_file(struct store_copy *copy, struct err_info *err)
{
    struct stat file;
    void *bytes = fstat(copy->fd, &file) == 0
                      ? mmap(NULL, (size_t)file.st_size, PROT_READ, MAP_SHARED, copy->fd, 0)
                      : MAP_FAILED;
    if (bytes == MAP_FAILED) {
        return err_set(err, RC_IO, "cannot map the copy of the database");
    }
    copy->bytes = bytes;
    copy->len = (size_t)file.st_size;
    return RC_OK;
}

int store_copy_begin(struct store *store, struct store_copy **ret_copy, struct err_info *err)
{
    unwritable_finish_migration(store); /* it replaces the connection that the copy reads */
    struct store_copy *copy = mem_new(sizeof(*copy));
    copy->fd = -1;
    if (prefers_file(store)) {
        open_file(store, copy);
    }
    int code = copy->fd >= 0 ? SQLITE_OK : open_memory(copy);
    if (code == SQLITE_OK) {
        copy->backup = sqlite3_backup_init(copy->db, "main", store->db, "main");
        code = copy->backup == NULL ? sqlite3_errcode(copy->db) : SQLITE_OK;
    }
    if (code != SQLITE_OK) {
        int rc = sql_fail(copy->db, code, err, "cannot begin a copy");
        store_copy_free(copy);
        return rc;
    }
    *ret_copy = copy;
    return RC_OK;
}

int store_copy_step(struct store_copy *copy, struct err_info *err)
{
    errno = 0;
    int code = sqlite3_backup_step(copy->backup, STEP_PAGES);
    if (code == SQLITE_OK) {
        return RC_AGAIN;
    }
    int finished = sqlite3_backup_finish(copy->backup);
    copy->backup = NULL;
    if (code != SQLITE_DONE || finished != SQLITE_OK) {
        code = code != SQLITE_DONE ? code : finished;
        return err_set(err, sql_rc(code, NULL), "cannot copy the database: %s",
                       sqlite3_errstr(code));
    }
    if (copy->fd >= 0) {
        return map_file(copy, err);
    }
    sqlite3_int64 len = 0;
    copy->bytes = sqlite3_serialize(copy->db, "main", &len, SQLITE_SERIALIZE_NOCOPY);
    copy->len = (size_t)len;
    return copy->bytes != NULL ? RC_OK : err_set(err, RC_NO_MEMORY, "no memory for a copy");
}

const uint8_t *store_copy_bytes(const struct store_copy *copy, size_t *ret_len)
{
    *ret_len = copy->len;
    return copy->bytes;
}

void store_copy_evict(const struct store_copy *copy)
{
    if (copy->fd >= 0) {
        (void)madvise(unconst(copy->bytes), copy->len, MADV_DONTNEED); /* only advice */
    }
}

void store_copy_free(struct store_copy *copy)
{
    if (copy == NULL) {
        return;
    }
    (void)sqlite3_backup_finish(copy->backup); /* accepts NULL; a copy that is given up */
    (void)sqlite3_close(copy->db);             /* nothing else refers to it */
    if (copy->fd >= 0) {
        if (copy->bytes != NULL) {
            (void)munmap(unconst(copy->bytes), copy->len);
        }
        (void)close(copy->fd);
    }
    mem_free(copy);
}
