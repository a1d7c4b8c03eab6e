/*
 * A copy of the database in memory, made by SQLite's online backup.
 *
 * Between two steps the source may be written through its own connection: SQLite brings what was
 * copied up to date, so the copy is the database as of its last step. The bytes belong to a second
 * connection, which lives as long as they are needed.
 */
#include "store/internal.h"

#include "node/base/mem.h"

#include <errno.h>

enum { STEP_PAGES = 256 /* 1 MiB: a write waits for that long at most */ };

struct store_copy {
    sqlite3 *db;
    sqlite3_backup *backup; /* NULL: whole */
    const uint8_t *bytes;
    size_t len;
};

int store_copy_begin(struct store *store, struct store_copy **ret_copy, struct err_info *err)
{
    unwritable_finish_migration(store); /* it replaces the connection that the copy reads */
    struct store_copy *copy = mem_new(sizeof(*copy));
    int code =
        sqlite3_open_v2(":memory:", &copy->db,
                        SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX, NULL);
    if (code == SQLITE_OK) {
        /* In one piece of memory, which can be handed out as it is. */
        code = sqlite3_deserialize(copy->db, "main", NULL, 0, 0,
                                   SQLITE_DESERIALIZE_RESIZEABLE | SQLITE_DESERIALIZE_FREEONCLOSE);
    }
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

void store_copy_free(struct store_copy *copy)
{
    if (copy == NULL) {
        return;
    }
    (void)sqlite3_backup_finish(copy->backup); /* accepts NULL; a copy that is given up */
    (void)sqlite3_close(copy->db);             /* nothing else refers to it */
    mem_free(copy);
}
