/*
 * Detects rows that are missing from the database, or that have returned to it.
 *
 * The `sum` of a row protects its content. The table `checksum` protects the set of rows: it has
 * the XOR of one hash per version, and every transaction updates it. Temporary triggers collect the
 * difference, so that a change through any other connection leaves a mismatch.
 *
 * Releases before 0.4 ignore the table, and may have run since it was written. They change the
 * incarnation limit at each start and advance the frontier with each write, so the table has the
 * limit and the frontier's total, too:
 *
 *   no table, another limit, or a higher total    unverified (gossip/core/damage.h)
 *   another checksum, or a lower total            incomplete: the frontier is dropped, so that the
 *                                                 node claims nothing and peers send everything
 */
#include "store/internal.h"

#include "node/base/hash.h"
#include "node/base/mem.h"

#define ENTRY(row)   "tally(" row ".id, substr(" row ".stamp, 1, 24), " row ".seq, " row ".flags)"
#define CONTENT(row) "tally(" row ".sum)"

#define TRIGGER(table, event, calls)                                                               \
    "CREATE TEMP TRIGGER " table "_" event " AFTER " event " ON " table " BEGIN SELECT " calls     \
    "; END;"
#define TRIGGERS(table, CALL)                                                                      \
    TRIGGER(table, "insert", CALL("new"))                                                          \
    TRIGGER(table, "delete", CALL("old")) TRIGGER(table, "update", CALL("old") ", " CALL("new"))
#define SCAN(table, CALL) "SELECT count(" CALL(table) ") FROM " table ";"
#define EACH_TABLE(X)     X("entry", ENTRY) X("deletion", CONTENT) X("floor", CONTENT)

static void tally(sqlite3_context *context, int count, sqlite3_value **values)
{
    uint64_t *change = sqlite3_user_data(context);
    uint64_t hash = 0;
    for (int i = 0; i < count; i++) {
        if (sqlite3_value_type(values[i]) == SQLITE_INTEGER) {
            hash = hash_sip64(hash, (uint64_t)sqlite3_value_int64(values[i]), "", 0);
        } else {
            const void *bytes = sqlite3_value_blob(values[i]);
            size_t len = bytes != NULL ? (size_t)sqlite3_value_bytes(values[i]) : 0;
            hash = hash_sip64(hash, 0, len != 0 ? bytes : "", len);
        }
    }
    *change ^= hash;
}

/* The text is ours, so an error in it means that a table or a column is missing. */
static int run(struct store *store, const char *sql, struct err_info *err)
{
    int rc = sql_exec(store->db, sql, err);
    return rc != RC_OK && sqlite3_errcode(store->db) == SQLITE_ERROR
               ? err_set(err, RC_CORRUPT, "the schema is damaged: %.300s",
                         sqlite3_errmsg(store->db))
               : rc;
}

int checksum_attach(struct store *store, struct err_info *err)
{
    static const char tables[] =
        "CREATE TABLE IF NOT EXISTS deletion ("
        " page INTEGER PRIMARY KEY, words BLOB NOT NULL, sum INTEGER NOT NULL);"
        "CREATE TABLE IF NOT EXISTS checksum ("
        " one INTEGER PRIMARY KEY CHECK (one = 1), content INTEGER NOT NULL,"
        " frontier REAL NOT NULL, incarnation_limit INTEGER,"
        " verified INTEGER NOT NULL, incomplete INTEGER NOT NULL);";
    store->change = mem_new(sizeof(*store->change));
    int code = sqlite3_create_function_v2(store->db, "tally", -1, SQLITE_UTF8 | SQLITE_DIRECTONLY,
                                          store->change, tally, NULL, NULL, mem_free);
    int rc = code == SQLITE_OK ? run(store, tables, err)
                               : sql_fail(store->db, code, err, "cannot define the checksum");
    return rc != RC_OK ? rc : run(store, EACH_TABLE(TRIGGERS), err);
}

int checksum_begin(struct store *store, struct err_info *err)
{
    *store->change = 0;
    return sql_run(store, STMT_BEGIN, err);
}

int checksum_commit(struct store *store, struct err_info *err)
{
    sqlite3_stmt *stmt = store->stmts[STMT_ADD_CHECKSUM];
    (void)sqlite3_bind_int64(stmt, 1, (int64_t)*store->change);
    int rc = sql_run(store, STMT_ADD_CHECKSUM, err);
    return rc != RC_OK ? rc : sql_run(store, STMT_COMMIT, err);
}

/* Runs `sql`, which zeroes the stored checksum, and then stores that of the present rows. */
static int restart(struct store *store, const char *sql, struct err_info *err)
{
    uint64_t present = *store->change;
    int rc = checksum_begin(store, err);
    *store->change = present;
    rc = rc != RC_OK ? rc : run(store, sql, err);
    rc = rc != RC_OK ? rc : checksum_commit(store, err);
    if (rc != RC_OK && store_is_open_transaction(store)) {
        sql_attempt(store, STMT_ROLLBACK);
    }
    return rc;
}

int checksum_verify(struct store *store, struct err_info *err)
{
    int64_t content = 0;
    int64_t progress = 0;
    *store->change = 0;
    int rc = run(store, EACH_TABLE(SCAN), err);
    rc = rc != RC_OK ? rc : sql_int(store->db, "SELECT content FROM checksum", &content, err);
    rc = rc != RC_OK
             ? rc
             : sql_int(store->db,
                       "SELECT sign((SELECT total(seq) FROM frontier) - frontier) FROM checksum"
                       " WHERE incarnation_limit IS (SELECT incarnation_limit FROM meta)",
                       &progress, err);
    if (rc == RC_NOT_FOUND || (rc == RC_OK && progress > 0)) {
        return restart(store,
                       "REPLACE INTO checksum"
                       " VALUES (1, 0, 0, NULL, NOT EXISTS (SELECT 1 FROM frontier), 0)",
                       err);
    }
    if (rc != RC_OK || (progress == 0 && (uint64_t)content == *store->change)) {
        return rc;
    }
    if (store->is_shared) {
        return err_set(err, RC_CORRUPT,
                       "the database has missing or outdated rows; restart the node, so that its "
                       "peers repair it");
    }
    store->is_incomplete = true;
    return restart(store,
                   "DELETE FROM frontier; DELETE FROM floor;"
                   "UPDATE checksum SET content = 0, incomplete = EXISTS (SELECT 1 FROM entry)",
                   err);
}
