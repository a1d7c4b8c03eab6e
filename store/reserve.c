/*
 * Keeps room for deletions on a full disk, in a preallocated file.
 *
 * Even a deletion needs space, because SQLite first writes it to the log. After the disk was found
 * full, each transaction therefore borrows the reserve, and a checkpoint then empties the log and
 * returns the space. Only growth of the database takes space for good, so it is refused if it would
 * leave too little for the reserve.
 */
#include "store/internal.h"

#include "node/base/timesrc.h"

#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum {
    RESERVE_STEP = 1 << 20,
    RESERVE_MIN = 2 * RESERVE_STEP,
    RESERVE_MAX = 64 * RESERVE_STEP,
    RESERVE_IN_USE_MS =
        10000, /* after a failure, so that the retry of the write gets the reserve */
};

struct disk_space {
    int64_t total;
    int64_t available;
};

static struct disk_space disk_space_of(const struct store *store)
{
    struct statvfs disk;
    if (statvfs(store->dir, &disk) != 0 || disk.f_blocks == 0) {
        return (struct disk_space){INT64_MAX, INT64_MAX}; /* the write itself has to find out */
    }
    return (struct disk_space){(int64_t)(disk.f_blocks * disk.f_frsize),
                               (int64_t)(disk.f_bavail * disk.f_frsize)};
}

/* A deletion can rewrite every page, so the reserve grows with the database. */
static int64_t wanted_bytes(struct store *store)
{
    struct store_reserve *reserve = &store->reserve;
    if (reserve->bytes_max == 0) {
        reserve->bytes_max = MIN(disk_space_of(store).total / 4, (int64_t)RESERVE_MAX);
    }
    return MIN(RESERVE_MIN + reserve->database_bytes / RESERVE_STEP * RESERVE_STEP,
               reserve->bytes_max);
}

/* Grows the file as far as the disk allows, or empties it if `bytes` is 0. */
static void resize_reserve(struct store *store, int64_t bytes)
{
    char path[STORE_PATH_MAX];
    int flags = O_RDWR | O_CLOEXEC | O_NOFOLLOW | (bytes == 0 ? O_TRUNC : O_CREAT);
    int fd = path_join(store->dir, "reserve", path, NULL) == RC_OK ? open(path, flags, 0600) : -1;
    if (fd < 0) {
        return;
    }
    int64_t held = lseek(fd, 0, SEEK_END);
    int64_t more = MIN(bytes - held, disk_space_of(store).available);
    while (more > 0 && posix_fallocate(fd, 0, held + more) != 0) {
        more -= MAX(more / 8, (int64_t)RESERVE_STEP / 16);
    }
    if (bytes == 0) {
        (void)fsync(fd); /* a journaling file system reuses blocks only after its next commit */
    }
    store->reserve.bytes = lseek(fd, 0, SEEK_END);
    (void)close(fd);
}

void reserve_lend(struct store *store)
{
    resize_reserve(store, 0);
    store->reserve.room = disk_space_of(store).available;
    store->reserve.kept = wanted_bytes(store);
}

/* The rows of peers may take half of the reserve, because local deletions wait for them. */
int reserve_classify(struct store *store, const struct gossip_batch *batch, struct err_info *err)
{
    bool deletes = false;
    bool writes = false;
    bool writes_own = false;
    bool removes_key = store->key_removed;
    for (size_t i = 0; i < batch->row_count; i++) {
        const struct row *row = batch->rows[i];
        bool is_deletion = (row->flags & (ROW_TOMBSTONE | ROW_GONE)) != 0;
        deletes |= is_deletion;
        writes |= !is_deletion;
        writes_own |= !is_deletion && identity_is_own(&store->pending, &row->dot.origin);
        removes_key |= row_removes_key(row);
    }
    if (!writes_own) {
        store->reserve.kept = writes ? wanted_bytes(store) / 2 : 0;
    }
    /* Overwriting freed pages would need as much log as the deleted values are large. */
    return sql_exec(
        store->db,
        deletes && !removes_key ? "PRAGMA secure_delete = FAST" : "PRAGMA secure_delete = ON", err);
}

int reserve_allocate(struct store *store, struct err_info *err)
{
    struct store_reserve *reserve = &store->reserve;
    int64_t pages = 0;
    int64_t page_size = 0;
    sqlite3_file *file = NULL;
    sqlite3_int64 size = 0;
    int rc = sql_int(store->db, "PRAGMA page_count", &pages, err);
    rc = rc != RC_OK ? rc : sql_int(store->db, "PRAGMA page_size", &page_size, err);
    (void)sqlite3_file_control(store->db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&file);
    if (rc != RC_OK || file == NULL || file->pMethods == NULL ||
        file->pMethods->xFileSize(file, &size) != SQLITE_OK) {
        return rc;
    }
    sqlite3_int64 needed = pages * page_size;
    reserve->database_bytes = size;
    if (needed <= size) {
        return RC_OK;
    }
    if (!reserve->is_in_use || needed - size <= reserve->room - reserve->kept) {
        int chunk = (int)page_size; /* without a chunk size, SQLite ignores the hint */
        (void)sqlite3_file_control(store->db, "main", SQLITE_FCNTL_CHUNK_SIZE, &chunk);
        int code = sqlite3_file_control(store->db, "main", SQLITE_FCNTL_SIZE_HINT, &needed);
        /* The commit reports any other failure with its cause. */
        if (code == SQLITE_OK || disk_space_of(store).available >= needed - size) {
            reserve->database_bytes = needed;
            return RC_OK;
        }
        (void)file->pMethods->xTruncate(file, size);
    }
    return err_set(err, RC_NO_SPACE, "the disk is full; delete objects, or make room on it");
}

bool store_keep_reserve(struct store *store, int rc)
{
    struct store_reserve *reserve = &store->reserve;
    if (store->db == NULL || store->refusal != RC_OK || store_is_open_transaction(store)) {
        return reserve->is_in_use;
    }
    if (rc == RC_NO_SPACE) {
        reserve->is_in_use = true;
        reserve->full_ms = time_mono_ms();
    }
    if (reserve->is_in_use) {
        (void)sqlite3_exec(store->db, "PRAGMA secure_delete = ON", NULL, NULL, NULL);
        (void)sqlite3_wal_checkpoint_v2(store->db, NULL, SQLITE_CHECKPOINT_TRUNCATE, NULL, NULL);
    }
    if (reserve->bytes < wanted_bytes(store)) {
        resize_reserve(store, wanted_bytes(store));
    }
    if (reserve->is_in_use || reserve->bytes < wanted_bytes(store)) {
        reserve->is_in_use =
            disk_space_of(store).available < wanted_bytes(store) ||
            (reserve->is_in_use && time_mono_ms() - reserve->full_ms < RESERVE_IN_USE_MS);
    }
    return reserve->is_in_use;
}
