/*
 * The schema, as the list of steps that lead to it.
 *
 * A step is never changed once released; a new version is a new step at the end. All run in one
 * transaction together with the new user_version, so a failure leaves the version that the previous
 * release opens. A database newer than this list is refused, for an older program would write rows
 * that the newer one has moved elsewhere.
 *
 * Whole numbers of 64 bits are stored as their signed twin. `sum` is a checksum over the other
 * columns (codec.c). `stamp` is hlc, node, generation and value hash, big-endian, so that comparing
 * bytes is comparing versions.
 */
#include "store/check.h"
#include "store/internal.h"

#include <errno.h>
#include <stdio.h>

const char *const store_migrations[] = {
    /* 1 */
    "CREATE TABLE meta ("
    " one INTEGER PRIMARY KEY CHECK (one = 1),"
    " node INTEGER NOT NULL, generation INTEGER NOT NULL, incarnation_limit INTEGER NOT NULL,"
    " sum INTEGER NOT NULL);"
    "CREATE TABLE entry ("
    " kind INTEGER NOT NULL, id BLOB NOT NULL, stamp BLOB NOT NULL, seq INTEGER NOT NULL,"
    " created INTEGER NOT NULL, flags INTEGER NOT NULL, value BLOB, vector BLOB NOT NULL,"
    " sum INTEGER NOT NULL, PRIMARY KEY (kind, id)) WITHOUT ROWID;"
    "CREATE TABLE frontier ("
    " node INTEGER NOT NULL, generation INTEGER NOT NULL, seq INTEGER NOT NULL,"
    " sum INTEGER NOT NULL, PRIMARY KEY (node, generation)) WITHOUT ROWID;"
    "CREATE TABLE member ("
    " id INTEGER PRIMARY KEY, generation INTEGER NOT NULL, incarnation INTEGER NOT NULL,"
    " state INTEGER NOT NULL, addr BLOB NOT NULL, name TEXT NOT NULL, version TEXT NOT NULL,"
    " sum INTEGER NOT NULL);",
    /* 2: deletions are forgotten, and that they were is not */
    "CREATE TABLE floor ("
    " one INTEGER PRIMARY KEY CHECK (one = 1), hlc INTEGER NOT NULL, sum INTEGER NOT NULL);",
};
const size_t store_migration_count = ARRAY_LEN(store_migrations);

/* Runs the missing steps in one transaction. A rehearsal writes its pages and then rolls back. */
static int run_steps(sqlite3 *db, const char *const *migrations, size_t from, size_t count,
                     bool rehearsal, struct err_info *err)
{
    char pragmas[128];
    (void)snprintf(pragmas, sizeof(pragmas),
                   "PRAGMA user_version = %zu; PRAGMA application_id = %d;", count,
                   STORE_APPLICATION_ID);
    int rc = sql_exec(db, "BEGIN IMMEDIATE", err);
    for (size_t i = from; rc == RC_OK && i < count; i++) {
        rc = sql_exec(db, migrations[i], err);
    }
    rc = rc != RC_OK ? rc : sql_exec(db, pragmas, err);
    if (rc == RC_OK && rehearsal) {
        errno = 0;
        int code = sqlite3_db_cacheflush(db);
        if (code != SQLITE_OK) {
            rc = err_set(err, sql_rc(code, db), "%s", sqlite3_errstr(code));
        }
    } else if (rc == RC_OK) {
        rc = sql_exec(db, "COMMIT", err);
    }
    if (!sqlite3_get_autocommit(db)) {
        (void)sqlite3_exec(db, "ROLLBACK", NULL, NULL, NULL); /* the first error is reported */
    } else if (rc == RC_OK && from > 0) {
        /* store_check reads the version from the file's header, not from the WAL. */
        (void)sqlite3_wal_checkpoint_v2(db, NULL, SQLITE_CHECKPOINT_PASSIVE, NULL, NULL);
    }
    return rc == RC_OK ? rc
                       : err_prefix(err, rc, "cannot migrate the database to version %zu", count);
}

/* *ret_version is 0 for an empty database. */
static int read_version(sqlite3 *db, size_t count, size_t *ret_version, struct err_info *err)
{
    int64_t version = 0;
    int64_t application = 0;
    int64_t tables = 0;
    int rc = sql_int(db, "PRAGMA user_version", &version, err);
    if (rc == RC_OK) {
        rc = sql_int(db, "PRAGMA application_id", &application, err);
    }
    if (rc == RC_OK) {
        rc = sql_int(db, "SELECT count(*) FROM sqlite_schema", &tables, err);
    }
    if (rc != RC_OK) {
        return rc;
    }
    bool fresh = version == 0 && application == 0 && tables == 0;
    if (!fresh && (application != STORE_APPLICATION_ID || version < 1)) {
        return err_set(err, RC_CORRUPT, "it is a database of another program");
    }
    *ret_version = (size_t)version;
    return store_check_version(version, count, err);
}

int migrate(sqlite3 *db, const char *const *migrations, size_t count, struct err_info *err)
{
    size_t version = 0;
    int rc = read_version(db, count, &version, err);
    return rc != RC_OK || version == count ? rc
                                           : run_steps(db, migrations, version, count, false, err);
}

int migration_probe(sqlite3 *db, bool rehearse, bool *ret_needed, struct err_info *err)
{
    size_t version = 0;
    int rc = read_version(db, store_migration_count, &version, err);
    *ret_needed = rc == RC_OK && version > 0 && version < store_migration_count;
    return *ret_needed && rehearse
               ? run_steps(db, store_migrations, version, store_migration_count, true, err)
               : rc;
}
