/* unit: store gossip_core */
/*
 * Rows of a database that passed SQLite's own check, whatever they hold, on the way into a core
 * that starts with them, and back.
 *
 * The input is a list of rows: table (1), then its columns as the disk has them. Most get the
 * checksum that belongs to them, or none would come further than that.
 */
#include "node/base/check.h"
#include "node/base/mem.h"
#include "store/internal.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { TOKENS_MAX = 64, ROUNDS = 8, SELF = 1 };

struct input {
    const uint8_t *data;
    size_t len;
};

struct world {
    struct store *store;
    struct gossip *core;
    uint64_t tokens[TOKENS_MAX];
    int rcs[TOKENS_MAX];
    size_t token_count;
};

static struct store *store_in_memory(void)
{
    static struct store store = {.lock_fd = -1, .dir = NULL};
    struct err_info err;
    if (store.db == NULL) {
        store.dir = mem_strdup("/dev/null"); /* a new generation is refused */
        ASSERT(sqlite3_open(":memory:", &store.db) == SQLITE_OK);
        ASSERT(migrate(store.db, store_migrations, store_migration_count, &err) == RC_OK);
        ASSERT(held_create_table(store.db, &err) == RC_OK);
        ASSERT(checksum_attach(&store, &err) == RC_OK);
        ASSERT(sql_prepare_all(&store, &err) == RC_OK);
    }
    ASSERT(
        sql_exec(
            store.db,
            "DELETE FROM entry; DELETE FROM frontier; DELETE FROM member; DELETE FROM deletion;"
            "DELETE FROM floor; DELETE FROM meta; DELETE FROM checksum; DELETE FROM temp.missing",
            &err) == RC_OK);
    *store.change = 0;
    store.identity = store.pending = (struct store_identity){.node = SELF, .generation = 1};
    store.frontier_held = store.held_for_good = store.is_incomplete = false;
    return &store;
}

/* ---- rows as the input has them ---- */

static uint64_t take(struct input *in, size_t bytes)
{
    uint64_t value = 0;
    for (; bytes > 0 && in->len > 0; bytes--, in->len--) {
        value = value << 8 | *in->data++;
    }
    return value;
}

static struct input take_bytes(struct input *in, size_t len)
{
    struct input piece = {in->data, MIN(len, in->len)};
    in->data += piece.len;
    in->len -= piece.len;
    return piece;
}

static void bind_piece(sqlite3_stmt *stmt, int idx, struct input piece)
{
    (void)sqlite3_bind_blob64(stmt, idx, piece.len > 0 ? piece.data : (const uint8_t *)"",
                              piece.len, SQLITE_STATIC);
}

static void put(struct store *store, enum store_stmt which)
{
    (void)sqlite3_step(store->stmts[which]); /* the schema may refuse it */
    (void)sqlite3_reset(store->stmts[which]);
    (void)sqlite3_clear_bindings(store->stmts[which]);
}

static void put_entry(struct store *store, struct input *in, uint64_t spoil)
{
    sqlite3_stmt *stmt = store->stmts[STMT_PUT_ENTRY];
    uint64_t kind = take(in, 2), flags = take(in, 1), seq = take(in, 8), created = take(in, 8);
    struct input id = take_bytes(in, take(in, 1));
    struct input value = take_bytes(in, take(in, 1));
    struct input stamp = take_bytes(in, take(in, 1));
    struct input vector = take_bytes(in, take(in, 2));
    struct row row = {.kind = (uint16_t)kind,
                      .id_len = (uint16_t)id.len,
                      .value_len = (uint32_t)value.len,
                      .flags = (uint32_t)flags,
                      .created_hlc = created,
                      .dot.seq = seq,
                      .id = (const char *)id.data,
                      .value = value.data};
    uint64_t sum =
        stamp.len == ROW_STAMP_LEN ? entry_sum(&row, stamp.data, vector.data, vector.len) : 0;
    (void)sqlite3_bind_int64(stmt, 1, (int64_t)kind);
    bind_piece(stmt, 2, id);
    bind_piece(stmt, 3, stamp);
    (void)sqlite3_bind_int64(stmt, 4, (int64_t)seq);
    (void)sqlite3_bind_int64(stmt, 5, (int64_t)created);
    (void)sqlite3_bind_int64(stmt, 6, (int64_t)flags);
    bind_piece(stmt, 7, value);
    bind_piece(stmt, 8, vector);
    (void)sqlite3_bind_int64(stmt, 9, (int64_t)(sum ^ spoil));
    put(store, STMT_PUT_ENTRY);
}

static void put_frontier(struct store *store, struct input *in, uint64_t spoil)
{
    sqlite3_stmt *stmt = store->stmts[STMT_PUT_FRONTIER];
    struct dot dot = {.origin = {.node = take(in, 8), .generation = (uint32_t)take(in, 4)}};
    dot.seq = take(in, 8);
    (void)sqlite3_bind_int64(stmt, 1, (int64_t)dot.origin.node);
    (void)sqlite3_bind_int64(stmt, 2, dot.origin.generation);
    (void)sqlite3_bind_int64(stmt, 3, (int64_t)dot.seq);
    (void)sqlite3_bind_int64(stmt, 4, (int64_t)(frontier_sum(&dot) ^ spoil));
    put(store, STMT_PUT_FRONTIER);
}

static void put_floor(struct store *store, struct input *in, uint64_t spoil)
{
    uint64_t floor = take(in, 8);
    (void)sqlite3_bind_int64(store->stmts[STMT_PUT_FLOOR], 1, (int64_t)floor);
    (void)sqlite3_bind_int64(store->stmts[STMT_PUT_FLOOR], 2, (int64_t)(floor_sum(floor) ^ spoil));
    put(store, STMT_PUT_FLOOR);
}

static void put_page(struct store *store, struct input *in, uint64_t spoil)
{
    sqlite3_stmt *stmt = store->stmts[STMT_PUT_PAGE];
    (void)sqlite3_bind_int64(stmt, 1, (int64_t)take(in, 2));
    struct input words = take_bytes(in, take(in, 2));
    bind_piece(stmt, 2, words);
    (void)sqlite3_bind_int64(stmt, 3, (int64_t)(page_sum(words.data, words.len) ^ spoil));
    put(store, STMT_PUT_PAGE);
}

static void put_member(struct store *store, struct input *in, uint64_t spoil)
{
    sqlite3_stmt *stmt = store->stmts[STMT_PUT_MEMBER];
    struct gossip_member member = {.id = take(in, 8), .generation = (uint32_t)take(in, 4)};
    member.incarnation = take(in, 8);
    member.state = (enum member_state)take(in, 1);
    struct input addr = take_bytes(in, take(in, 1));
    struct input name = take_bytes(in, take(in, 1));
    struct input version = take_bytes(in, take(in, 1));
    if (addr_decode(addr.data, addr.len, &member.addr) == RC_OK && name.len < sizeof(member.name) &&
        version.len < sizeof(member.version)) {
        memcpy(member.name, name.data, name.len);
        memcpy(member.version, version.data, version.len);
        spoil ^= member_sum(&member);
    }
    (void)sqlite3_bind_int64(stmt, 1, (int64_t)member.id);
    (void)sqlite3_bind_int64(stmt, 2, member.generation);
    (void)sqlite3_bind_int64(stmt, 3, (int64_t)member.incarnation);
    (void)sqlite3_bind_int64(stmt, 4, (int64_t)member.state);
    bind_piece(stmt, 5, addr);
    bind_piece(stmt, 6, name);
    bind_piece(stmt, 7, version);
    (void)sqlite3_bind_int64(stmt, 8, (int64_t)spoil);
    put(store, STMT_PUT_MEMBER);
}

/* The checksum and the frontier's total are relative to the rows that precede them in the input. */
static void put_checksum(struct store *store, struct input *in, uint64_t spoil)
{
    static const char sql[] =
        "REPLACE INTO checksum VALUES"
        " (1, ?1, (SELECT total(seq) FROM frontier) + ?2, nullif(?3, 0), ?4, ?5)";
    sqlite3_stmt *stmt = NULL;
    ASSERT(sqlite3_prepare_v2(store->db, sql, -1, &stmt, NULL) == SQLITE_OK);
    (void)sqlite3_bind_int64(stmt, 1, (int64_t)(*store->change ^ spoil));
    for (int idx = 2; idx <= 5; idx++) {
        (void)sqlite3_bind_int64(stmt, idx, (int64_t)take(in, 8));
    }
    ASSERT(sqlite3_step(stmt) == SQLITE_DONE);
    (void)sqlite3_finalize(stmt);
}

/* ---- a core that starts with them ---- */

static int on_row(void *ctx, const struct row *row, struct err_info *err)
{
    struct world *world = ctx;
    return gossip_load_row(world->core, row, err);
}

static int on_frontier(void *ctx, const struct dot *dot, struct err_info *err)
{
    struct world *world = ctx;
    return gossip_load_frontier(world->core, dot, err);
}

static int on_member(void *ctx, const struct gossip_member *member, struct err_info *err)
{
    struct world *world = ctx;
    return gossip_load_member(world->core, member, err);
}

static int on_page(void *ctx, const struct gossip_page *page, struct err_info *err)
{
    return gossip_load_page(((struct world *)ctx)->core, page, err);
}

static int on_floor(void *ctx, uint64_t floor, struct err_info *err)
{
    struct world *world = ctx;
    return gossip_load_floor(world->core, floor, err);
}

static void on_state(void *ctx, bool is_unverified, bool is_incomplete)
{
    gossip_load_state(((struct world *)ctx)->core, is_unverified, is_incomplete);
}

/* What the core took it can write again. */
static void on_persist(void *ctx, const struct gossip_batch *batch, uint64_t token)
{
    struct world *world = ctx;
    struct err_info err;
    ASSERT(world->token_count < TOKENS_MAX);
    int rc = store_begin(world->store, &err);
    rc = rc == RC_OK ? store_apply(world->store, batch, &err) : rc;
    ASSERT(rc != RC_INVALID);
    if (store_is_open_transaction(world->store)) {
        ASSERT(store_commit(world->store, &err) == RC_OK);
    }
    world->tokens[world->token_count] = token;
    world->rcs[world->token_count++] = rc;
}

static void on_written(void *ctx, uint64_t write, int rc, uint64_t seq)
{
    (void)ctx, (void)write, (void)rc, (void)seq;
}

static void on_applied(void *ctx, const struct row *row, const struct row *old)
{
    (void)ctx, (void)row, (void)old;
}

static void on_event(void *ctx, enum gossip_event event, const struct gossip_member *member,
                     const char *text)
{
    (void)ctx, (void)event, (void)member, (void)text;
}

static void on_send(void *ctx, const struct addr *to, uint64_t to_id, const struct gossip_msg *msg)
{
    (void)ctx, (void)to, (void)to_id, (void)msg;
}

static void on_stream_open(void *ctx, uint64_t stream, const struct addr *to, uint64_t to_id)
{
    (void)ctx, (void)stream, (void)to, (void)to_id;
}

static void on_stream_send(void *ctx, uint64_t stream, const struct gossip_msg *msg)
{
    (void)ctx, (void)stream, (void)msg;
}

static void on_stream_close(void *ctx, uint64_t stream)
{
    (void)ctx, (void)stream;
}

static void on_schedule(void *ctx, uint64_t deadline_ms)
{
    (void)ctx, (void)deadline_ms;
}

static const struct gossip_ops ops = {.send = on_send,
                                      .stream_open = on_stream_open,
                                      .stream_send = on_stream_send,
                                      .stream_close = on_stream_close,
                                      .persist = on_persist,
                                      .written = on_written,
                                      .applied = on_applied,
                                      .event = on_event,
                                      .schedule = on_schedule};

static void run(struct world *world)
{
    struct gossip_now now = {.mono_ms = 1000, .wall_ms = 1800000000000};
    struct gossip_change change = {.kind = 2, .id = "a", .id_len = 1};
    change.value = (const uint8_t *)"v";
    change.value_len = 1;
    gossip_start(world->core, NULL, 0, now);
    for (int round = 0; round < ROUNDS; round++) {
        uint64_t write;
        struct err_info err;
        int rc = gossip_write(world->core, &change, 1, now, &write, &err);
        ASSERT(rc == RC_OK || err.text[0] != 0); /* not before its peers spoke */
        now.mono_ms += 1000;
        now.wall_ms += 1000;
        size_t count = world->token_count;
        for (size_t i = 0; i < count; i++) {
            gossip_persisted(world->core, world->tokens[i], world->rcs[i], now);
        }
        world->token_count -= count;
        memmove(world->tokens, world->tokens + count, world->token_count * sizeof(uint64_t));
        memmove(world->rcs, world->rcs + count, world->token_count * sizeof(int));
        gossip_tick(world->core, now);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static void (*const tables[])(struct store *, struct input *, uint64_t) = {
        put_entry, put_frontier, put_floor, put_member, put_page, put_checksum};
    static const struct store_visitor visitor = {on_row,   on_frontier, on_member,
                                                 on_floor, on_page,     on_state};
    struct input in = {data, size};
    struct world world = {.store = store_in_memory()};
    struct gossip_self self = {.id = SELF, .generation = 1, .incarnation = 5, .name = "self"};
    struct err_info err = {0};
    while (in.len > 0) {
        uint64_t table = take(&in, 1);
        tables[table % ARRAY_LEN(tables)](world.store, &in, table >= 0xf0);
    }
    ASSERT(addr_parse("192.0.2.1:7946", &self.addr, &err) == RC_OK);
    world.core = gossip_new(&self, &(struct gossip_settings){0}, &ops, &world, 1);
    int sound = store_verify(world.store, &err);
    ASSERT(sound != RC_OK || checksum_verify(world.store, &err) == RC_OK);
    int rc = store_load(world.store, &visitor, &world, &err);
    ASSERT(rc == RC_OK || err.text[0] != '\0');
    ASSERT(sound == RC_OK || rc != RC_OK);
    if (rc == RC_OK) {
        run(&world);
        ASSERT(store_verify(world.store, &err) == RC_OK);
        world.store->is_incomplete = false; /* the core's writes have kept the checksum right */
        ASSERT(checksum_verify(world.store, &err) == RC_OK && !world.store->is_incomplete);
    }
    gossip_free(world.core);
    return 0;
}
