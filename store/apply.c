/*
 * Transactions and what goes into them.
 *
 * begin -> apply* -> commit | rollback. A batch that breaks a limit is undone by its savepoint and
 * the others go on; any other failure (disk full, I/O) ends the transaction, because SQLite itself
 * may have rolled it back. pending follows the open transaction, identity the last commit.
 */
#include "store/internal.h"

#include "node/base/byte_order.h"
#include "node/base/check.h"
#include "node/base/pem.h"

#include <string.h>

/* Inside a savepoint, each statement walks the list of all pages that were saved so far, which
 * takes seconds for 30,000 rows. A larger batch has only the check of its rows beforehand. */
enum { SAVEPOINT_ROWS_MAX = 256 };

bool store_is_open_transaction(const struct store *store)
{
    return sqlite3_get_autocommit(store->db) == 0;
}

void store_on_progress(struct store *store, void (*progress)(void *arg), void *arg)
{
    store->progress = progress;
    store->progress_arg = arg;
}

int store_begin(struct store *store, struct err_info *err)
{
    ASSERT(!store_is_open_transaction(store));
    unwritable_finish_migration(store);
    store->pending = store->identity;
    if (store->reserve.is_in_use) {
        reserve_lend(store);
    }
    return store->refusal == RC_OK ? checksum_begin(store, err)
                                   : err_set(err, store->refusal, "%s", store->why.text);
}

void store_rollback(struct store *store)
{
    store->pending = store->identity;
    if (store_is_open_transaction(store)) {
        sql_attempt(store, STMT_ROLLBACK);
    }
}

int store_commit(struct store *store, struct err_info *err)
{
    ASSERT(store_is_open_transaction(store));
    int rc = reserve_allocate(store, err);
    rc = rc != RC_OK ? rc : checksum_commit(store, err);
    if (rc != RC_OK) {
        store_rollback(store);
        return rc;
    }
    store->identity = store->pending;
    held_committed(store);
    if (store->key_removed) {
        /* secure_delete zeroed the old value. The checkpoint overwrites it in the database file and
         * drops older WAL frames; the next commit retries after a failure. */
        store->key_removed = sqlite3_wal_checkpoint_v2(store->db, NULL, SQLITE_CHECKPOINT_TRUNCATE,
                                                       NULL, NULL) != SQLITE_OK;
    }
    return RC_OK;
}

/* As much as an ordinary write needs, or a disk with room for a few bytes would pass for a good
 * one.
 */
int store_try(struct store *store, struct err_info *err)
{
    int rc = store->refusal != RC_OK ? unwritable_reopen(store, err) : RC_OK;
    if (rc != RC_OK) {
        return rc;
    }
    rc = store_begin(store, err);
    if (rc == RC_OK) {
        rc = sql_exec(store->db,
                      "CREATE TABLE trial (x);"
                      "INSERT INTO trial VALUES (zeroblob(65536));"
                      "DROP TABLE trial",
                      err);
    }
    if (rc == RC_OK) {
        return store_commit(store, err);
    }
    store_rollback(store);
    return rc;
}

/* Bind results are not looked at one by one: a failed bind leaves NULL, which NOT NULL refuses. */
static void bind_u64(sqlite3_stmt *stmt, int idx, uint64_t value)
{
    (void)sqlite3_bind_int64(stmt, idx, (int64_t)value);
}

/* Borrowed until the statement is reset; never NULL, so that an empty value is not "no value". */
static void bind_bytes(sqlite3_stmt *stmt, int idx, const void *bytes, size_t len)
{
    (void)sqlite3_bind_blob64(stmt, idx, len > 0 ? bytes : "", len, SQLITE_STATIC);
}

bool row_removes_key(const struct row *row)
{
    return row->value_len > 0 &&
           memmem(row->value, row->value_len, PEM_KEY_EXPOSED, strlen(PEM_KEY_EXPOSED)) != NULL;
}

static int put_entry(struct store *store, const struct row *row, struct err_info *err)
{
    uint8_t stamp[ROW_STAMP_LEN];
    uint8_t vector[ROW_VECTOR_MAX * STORE_DOT_LEN];
    size_t vector_len = (size_t)row->vector_len * STORE_DOT_LEN;
    row_stamp(row, stamp);
    vector_encode(row->vector, row->vector_len, vector);
    store->key_removed |= row_removes_key(row);

    sqlite3_stmt *stmt = store->stmts[STMT_PUT_ENTRY];
    (void)sqlite3_bind_int(stmt, 1, row->kind);
    bind_bytes(stmt, 2, row->id, row->id_len);
    bind_bytes(stmt, 3, stamp, sizeof(stamp));
    bind_u64(stmt, 4, row->dot.seq);
    bind_u64(stmt, 5, row->created_hlc);
    bind_u64(stmt, 6, row->flags);
    bind_bytes(stmt, 7, row->value, row->value_len);
    bind_bytes(stmt, 8, vector, vector_len);
    bind_u64(stmt, 9, entry_sum(row, stamp, vector, vector_len));
    return sql_run(store, STMT_PUT_ENTRY, err);
}

static int drop_entry(struct store *store, const struct row *row, struct err_info *err)
{
    uint8_t stamp[ROW_STAMP_LEN];
    row_stamp(row, stamp);
    sqlite3_stmt *stmt = store->stmts[STMT_DROP_ENTRY];
    (void)sqlite3_bind_int(stmt, 1, row->kind);
    bind_bytes(stmt, 2, row->id, row->id_len);
    bind_bytes(stmt, 3, stamp, sizeof(stamp));
    return sql_run(store, STMT_DROP_ENTRY, err);
}

static int put_floor(struct store *store, uint64_t floor, struct err_info *err)
{
    sqlite3_stmt *stmt = store->stmts[STMT_PUT_FLOOR];
    bind_u64(stmt, 1, floor);
    bind_u64(stmt, 2, floor_sum(floor));
    return sql_run(store, STMT_PUT_FLOOR, err);
}

static int put_page(struct store *store, const struct gossip_page *page, struct err_info *err)
{
    uint8_t bytes[8 * GOSSIP_PAGE_WORDS_MAX];
    ASSERT(page->count != 0 && page->count <= GOSSIP_PAGE_WORDS_MAX);
    for (size_t i = 0; i < page->count; i++) {
        put_be64(bytes + 8 * i, page->words[i]);
    }
    sqlite3_stmt *stmt = store->stmts[STMT_PUT_PAGE];
    bind_u64(stmt, 1, page->words[0]);
    bind_bytes(stmt, 2, bytes, 8 * page->count);
    bind_u64(stmt, 3, page_sum(bytes, 8 * page->count));
    return sql_run(store, STMT_PUT_PAGE, err);
}

static int put_frontier(struct store *store, const struct dot *dot, struct err_info *err)
{
    if (dot->seq == 0) { /* less of a frontier claims less: that is always right */
        bind_u64(store->stmts[STMT_DROP_FRONTIER], 1, dot->origin.node);
        bind_u64(store->stmts[STMT_DROP_FRONTIER], 2, dot->origin.generation);
        return sql_run(store, STMT_DROP_FRONTIER, err);
    }
    if (!identity_is_own(&store->pending, &dot->origin) && held_now(store)) {
        return RC_OK;
    }
    sqlite3_stmt *stmt = store->stmts[STMT_PUT_FRONTIER];
    bind_u64(stmt, 1, dot->origin.node);
    bind_u64(stmt, 2, dot->origin.generation);
    bind_u64(stmt, 3, dot->seq);
    bind_u64(stmt, 4, frontier_sum(dot));
    return sql_run(store, STMT_PUT_FRONTIER, err);
}

static int put_member(struct store *store, const struct gossip_member *member, struct err_info *err)
{
    uint8_t addr[STORE_ADDR_LEN];
    addr_encode(&member->addr, addr);
    sqlite3_stmt *stmt = store->stmts[STMT_PUT_MEMBER];
    bind_u64(stmt, 1, member->id);
    bind_u64(stmt, 2, member->generation);
    bind_u64(stmt, 3, member->incarnation);
    bind_u64(stmt, 4, (uint64_t)member->state);
    bind_bytes(stmt, 5, addr, sizeof(addr));
    (void)sqlite3_bind_text(stmt, 6, member->name, (int)strnlen(member->name, sizeof(member->name)),
                            SQLITE_STATIC);
    (void)sqlite3_bind_text(stmt, 7, member->version,
                            (int)strnlen(member->version, sizeof(member->version)), SQLITE_STATIC);
    bind_u64(stmt, 8, member_sum(member));
    return sql_run(store, STMT_PUT_MEMBER, err);
}

int identity_put(struct store *store, const struct store_identity *identity, struct err_info *err)
{
    sqlite3_stmt *stmt = store->stmts[STMT_PUT_IDENTITY];
    bind_u64(stmt, 1, identity->node);
    bind_u64(stmt, 2, identity->generation);
    bind_u64(stmt, 3, identity->incarnation_limit);
    bind_u64(stmt, 4, identity_sum(identity));
    return sql_run(store, STMT_PUT_IDENTITY, err);
}

static int put_identity(struct store *store, const struct gossip_batch *batch, struct err_info *err)
{
    struct store_identity *pending = &store->pending;
    bool reborn = batch->generation > pending->generation;
    if (!reborn && batch->incarnation_limit <= pending->incarnation_limit) {
        return RC_OK; /* both only grow */
    }
    pending->incarnation_limit = MAX(pending->incarnation_limit, batch->incarnation_limit);
    if (reborn) {
        /* The marker first: one that is ahead costs a generation, one behind would reuse one. */
        pending->generation = batch->generation;
        int rc = marker_write(store->dir, pending, err);
        if (rc != RC_OK) {
            return rc;
        }
    }
    return identity_put(store, pending, err);
}

static int check_batch(const struct gossip_batch *batch, struct err_info *err)
{
    int rc = RC_OK;
    for (size_t i = 0; rc == RC_OK && i < batch->row_count; i++) {
        rc = row_check(batch->rows[i], err);
    }
    return rc;
}

static int apply_parts(struct store *store, const struct gossip_batch *batch, struct err_info *err)
{
    int rc = store->reserve.is_in_use ? reserve_classify(store, batch, err) : RC_OK;
    rc = rc != RC_OK ? rc : put_identity(store, batch, err);
    for (size_t i = 0; rc == RC_OK && i < batch->row_count; i++) {
        bool gone = (batch->rows[i]->flags & ROW_GONE) != 0;
        rc = gone ? drop_entry(store, batch->rows[i], err) : put_entry(store, batch->rows[i], err);
        if (rc == RC_OK) {
            rc = held_row_written(store, batch->rows[i], err);
        }
        if (store->progress != NULL) {
            store->progress(store->progress_arg);
        }
    }
    for (size_t i = 0; rc == RC_OK && i < batch->page_count; i++) {
        rc = put_page(store, &batch->pages[i], err);
    }
    if (rc == RC_OK && batch->is_verified) {
        rc = sql_run(store, STMT_SET_VERIFIED, err);
    }
    if (rc == RC_OK && batch->floor != 0) {
        rc = put_floor(store, batch->floor, err);
    }
    for (size_t i = 0; rc == RC_OK && i < batch->frontier_count; i++) {
        rc = put_frontier(store, &batch->frontier[i], err);
    }
    for (size_t i = 0; rc == RC_OK && i < batch->forgotten_count; i++) {
        bind_u64(store->stmts[STMT_DROP_MEMBER], 1, batch->forgotten[i]);
        rc = sql_run(store, STMT_DROP_MEMBER, err);
    }
    for (size_t i = 0; rc == RC_OK && i < batch->member_count; i++) {
        rc = put_member(store, &batch->members[i], err);
    }
    return rc;
}

int store_apply(struct store *store, const struct gossip_batch *batch, struct err_info *err)
{
    ASSERT(store_is_open_transaction(store));
    int rc = check_batch(batch, err);
    if (rc != RC_OK) {
        return rc;
    }
    if (batch->row_count > SAVEPOINT_ROWS_MAX) {
        rc = apply_parts(store, batch, err);
        if (rc != RC_OK) {
            store_rollback(store);
        }
        return rc;
    }
    struct store_identity before = store->pending;
    uint64_t change = *store->change;
    rc = sql_run(store, STMT_SAVE, err);
    if (rc == RC_OK) {
        rc = apply_parts(store, batch, err);
    }
    if (rc == RC_OK) {
        rc = sql_run(store, STMT_RELEASE, err);
    }
    if (rc == RC_OK) {
        return RC_OK;
    }
    if (rc == RC_INVALID && store_is_open_transaction(store) &&
        sql_run(store, STMT_UNDO, NULL) == RC_OK && sql_run(store, STMT_RELEASE, NULL) == RC_OK) {
        store->pending = before;
        *store->change = change;
        return rc;
    }
    store_rollback(store);
    return rc;
}
