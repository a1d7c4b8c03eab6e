/*
 * Local writes: staged -> persisting -> durable, applied and spread -> reported.
 *
 * Nothing of a write is visible here or elsewhere before it is durable: a sequence number that
 * others have seen must survive a power cut. Numbers are given when staged and never again; a
 * write that failed to persist leaves no hole, because the next change-set's range starts behind
 * the last durable one. Persisting answers in order, so ranges follow one another.
 *
 * A write waits until the remote writes that were in force before it are on the disk. Otherwise the
 * node could restart with the write and without what its author had seen.
 */
#include "gossip/core/clock.h"
#include "gossip/core/core.h"
#include "node/base/byte_order.h"
#include "node/base/check.h"
#include "node/base/mem.h"

#include <string.h>
#include <utlist.h>

enum { FRONTIER_STRIDE = 256 };

static unsigned key_len(const struct gossip_change *change)
{
    return (unsigned)change->id_len + 2;
}

static struct pending_key *key_new(const struct gossip_change *change, uint64_t token)
{
    struct pending_key *key = mem_new(sizeof(*key) + key_len(change));
    key->token = token;
    put_be16(key->key, change->kind);
    memcpy(key->key + 2, change->id, change->id_len);
    return key;
}

static void write_free(struct gossip *core, struct write *write)
{
    for (size_t i = 0; i < write->row_count; i++) {
        MEM_FREE(write->rows[i]);
    }
    for (size_t i = 0; i < write->row_count; i++) {
        if (write->keys[i] != NULL) {
            HASH_DEL(core->pending_keys, write->keys[i]);
            MEM_FREE(write->keys[i]);
        }
    }
    MEM_FREE(write->rows);
    MEM_FREE(write->keys);
    MEM_FREE(write->dependencies);
    mem_free(write);
}

void write_deinit(struct gossip *core)
{
    while (core->writes != NULL) {
        struct write *write = core->writes;
        DL_DELETE(core->writes, write);
        write_free(core, write);
    }
}

/* ---- staging ---- */

static int check_change(const struct gossip_change *change, struct err_info *err)
{
    if (change->kind == 0 || change->kind > 255) {
        return err_set(err, RC_INVALID, "kind %u is not in 1..255", change->kind);
    }
    if (change->id_len == 0 || change->id_len > ROW_ID_MAX) {
        return err_set(err, RC_INVALID, "an id has %zu bytes: expected 1 to %d", change->id_len,
                       ROW_ID_MAX);
    }
    if ((change->flags & ROW_TOMBSTONE) == 0 && change->value_len > ROW_VALUE_MAX) {
        return err_set(err, RC_TOO_BIG, "a value has %zu bytes: the limit is %d", change->value_len,
                       ROW_VALUE_MAX);
    }
    return RC_OK;
}

static int check_size(const struct gossip_change *changes, size_t count, size_t *ret_bytes,
                      struct err_info *err)
{
    if (count == 0) {
        return err_set(err, RC_INVALID, "nothing to write");
    }
    if (count > CHANGE_SET_ROWS_MAX) {
        return err_set(err, RC_TOO_BIG, "%zu objects in one write: the limit is %d", count,
                       CHANGE_SET_ROWS_MAX);
    }
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        int rc = check_change(&changes[i], err);
        if (rc != RC_OK) {
            return rc;
        }
        bytes += (changes[i].flags & ROW_TOMBSTONE) != 0 ? 0 : changes[i].value_len;
    }
    if (bytes > CHANGE_SET_BYTES_MAX) {
        return err_set(err, RC_TOO_BIG, "%zu bytes in one write: the limit is %d", bytes,
                       CHANGE_SET_BYTES_MAX);
    }
    *ret_bytes = bytes;
    return RC_OK;
}

int gossip_check_writes(const struct gossip *core, struct err_info *err)
{
    if (gossip_clock_is_wrong(core)) {
        size_t peers = 0;
        int64_t off_ms = clock_offset_ms(core, &peers);
        return err_set(err, RC_CLOCK,
                       "this node's clock is %.1f s %s the median of %zu peer%s; writes are "
                       "refused above %.1f s",
                       core_seconds(off_ms), off_ms < 0 ? "behind" : "ahead of", peers,
                       peers == 1 ? "" : "s", core_seconds(core->settings.clock_limit_ms));
    }
    if (gossip_is_outdated(core)) {
        return err_set(err, RC_AGAIN,
                       "this node's configuration is old, and it has not compared it with its "
                       "peers; start them, or if they are gone, run skeinctl quarantine agree on "
                       "this machine");
    }
    if (core->has_yielded) {
        return err_set(err, RC_AGAIN,
                       "this node is a clone of another one; it accepts writes after it has "
                       "restarted with its own identity");
    }
    if (core->gate == GATE_TWIN) {
        return err_set(err, RC_AGAIN,
                       "another node uses this node's identity: one of the two data folders is a "
                       "copy and must be emptied");
    }
    size_t writers = core->kv.frontier_count;
    size_t named = kv_origin_count(&core->kv);
    bool room = writers < WRITERS_BEGIN_MAX && named < KV_ORIGINS_MAX - GOSSIP_MEMBERS_MAX;
    if (room || kv_frontier(&core->kv, core_origin(core)) != 0) {
        return RC_OK;
    }
    return err_set(err, RC_NO_SPACE,
                   "the cluster has no room for another writer: it has %zu, including former node "
                   "generations, and %zu including those in object versions; write on a node that "
                   "has written before",
                   writers, named);
}

static int check_state(const struct gossip *core, size_t bytes, struct err_info *err)
{
    int rc = gossip_check_writes(core, err);
    if (rc != RC_OK) {
        return rc;
    }
    if (core->gate == GATE_ASKING) {
        return err_set(err, RC_BUSY,
                       "this node has just started and is asking its peers which of its writes "
                       "they know; try again in a moment");
    }
    if (gossip_is_applying(core)) {
        return err_set(err, RC_BUSY, "this node is catching up with a peer; try again in a moment");
    }
    if (core->gate == GATE_BUMPING) {
        return err_set(err, RC_BUSY,
                       "this node is beginning a new generation (%s); try again in a moment",
                       core->bump_why);
    }
    if (core->write_count >= WRITES_MAX ||
        core->write_bytes + bytes > (size_t)4 * CHANGE_SET_BYTES_MAX) {
        return err_set(err, RC_BUSY, "too many writes wait for the disk; try again in a moment");
    }
    return RC_OK;
}

static int claim_key(struct gossip *core, struct write *write, size_t index,
                     const struct gossip_change *change, struct err_info *err)
{
    struct pending_key *key = key_new(change, write->token);
    struct pending_key *other = NULL;
    HASH_FIND(hh, core->pending_keys, key->key, key_len(change), other);
    if (other != NULL) {
        mem_free(key);
        bool own = other->token == write->token;
        return err_set(err, own ? RC_INVALID : RC_BUSY,
                       own ? "\"%.*s\" is written twice in one write"
                           : "a write of \"%.*s\" is not durable yet; try again",
                       (int)change->id_len, change->id);
    }
    HASH_ADD_KEYPTR(hh, core->pending_keys, key->key, key_len(change), key);
    write->keys[index] = key;
    return RC_OK;
}

static struct row *stage_row(struct gossip *core, const struct gossip_change *change, uint64_t seq)
{
    const struct kv_entry *entry = kv_find(&core->kv, change->kind, change->id, change->id_len);
    const struct row *held = entry != NULL ? entry->row : NULL;
    bool deleted = (change->flags & ROW_TOMBSTONE) != 0;
    struct row row = {
        .kind = change->kind,
        .id_len = (uint16_t)change->id_len,
        .value_len = deleted ? 0 : (uint32_t)change->value_len,
        .flags = change->flags & ~(uint32_t)(ROW_GENERATED | ROW_BACKDATED),
        .hlc = hlc_next(core, held),
        .dot = {core_origin(core), seq},
        .id = change->id,
        .value = deleted ? NULL : change->value,
    };
    row.created_hlc = held != NULL && row_is_live(held) ? held->created_hlc : row.hlc;
    if ((change->flags & ROW_GENERATED) != 0) {
        row.hlc = MIN(row.hlc, generated_hlc(core, held));
    } else if ((change->flags & ROW_BACKDATED) != 0 && held != NULL) {
        row.hlc = held->hlc + 1;
        row.created_hlc = MIN(row.created_hlc, row.hlc);
    }
    /* A deletion record must not apply to a write that follows it, whatever the clock says. */
    row.hlc =
        MAX(row.hlc, evidence_deleted_at(&core->kv.evidence, kv_group(&core->kv, &row), &row) + 1);
    struct dot vector[ROW_VECTOR_MAX];
    size_t vector_len = kv_vector(held, &row.dot, vector);
    return row_copy(&row, vector, vector_len);
}

static void persist_write(struct gossip *core, const struct write *write)
{
    struct dot frontier = {write->origin, write->last_seq};
    struct gossip_batch batch = {
        .rows = (const struct row *const *)write->rows,
        .row_count = write->row_count,
        .frontier = &frontier,
        .frontier_count = 1,
    };
    core->ops->persist(core->ctx, &batch, write->token);
}

void write_submit(struct gossip *core)
{
    while (core->waiting_write != NULL &&
           (core->waiting_write->after_batch <= core->stored_no || MUTANT(MUTANT_WRITE_FIRST))) {
        const struct write *write = core->waiting_write;
        core->waiting_write = write->next;
        persist_write(core, write);
    }
}

/* Numbers go on over generations, so that the revision loses nothing with a former one (kv.h). */
static uint64_t highest_own(const struct gossip *core)
{
    uint64_t highest = kv_highest(&core->kv, core_origin(core));
    return highest < UINT64_MAX / 2 ? highest : 0; /* no honest node counts so far */
}

struct gossip_draft {
    struct gossip *core;
    const struct gossip_change *changes;
    size_t count;
    size_t bytes;
    struct write *write; /* NULL until a row is staged; its last_seq is that of the last one */
    size_t staged;
    uint64_t wall_ms; /* all rows get this time, so that they win or lose together */
    int rc;
    struct err_info err;
};

struct gossip_draft *gossip_draft_new(struct gossip *core, const struct gossip_change *changes,
                                      size_t count)
{
    struct gossip_draft *draft = mem_new(sizeof(*draft));
    draft->core = core;
    draft->changes = changes;
    draft->count = count;
    draft->rc = check_size(changes, count, &draft->bytes, &draft->err);
    return draft;
}

static void draft_clear(struct gossip_draft *draft)
{
    if (draft->write != NULL) {
        write_free(draft->core, draft->write);
    }
    draft->write = NULL;
    draft->staged = 0;
}

void gossip_draft_free(struct gossip_draft *draft)
{
    if (draft != NULL) {
        draft_clear(draft);
        mem_free(draft);
    }
}

static uint64_t last_own_seq(const struct gossip *core)
{
    return MAX(core->last_seq, highest_own(core));
}

static bool stage_next(struct gossip_draft *draft)
{
    struct gossip *core = draft->core;
    if (draft->rc != RC_OK || draft->staged == draft->count) {
        return false;
    }
    if (draft->write == NULL) {
        draft->wall_ms = core->now.wall_ms;
        draft->write = mem_new(sizeof(*draft->write));
        *draft->write = (struct write){
            .token = ++core->last_token,
            .origin = core_origin(core),
            .last_seq = last_own_seq(core),
            .rows = mem_array(draft->count, sizeof(struct row *)),
            .row_count = draft->count,
            .bytes = draft->bytes,
            .keys = mem_array(draft->count, sizeof(struct pending_key *)),
        };
    }
    const struct gossip_change *change = &draft->changes[draft->staged];
    draft->rc = claim_key(core, draft->write, draft->staged, change, &draft->err);
    if (draft->rc == RC_OK) {
        uint64_t wall_ms = core->now.wall_ms;
        core->now.wall_ms = draft->wall_ms;
        draft->write->rows[draft->staged++] = stage_row(core, change, ++draft->write->last_seq);
        core->now.wall_ms = wall_ms;
    }
    return true;
}

bool gossip_draft_stage(struct gossip_draft *draft, struct gossip_now now)
{
    struct gossip *core = draft->core;
    if (draft->write == NULL) {
        core->now = now;
        clock_event(core);
        if (check_state(core, draft->bytes, NULL) != RC_OK) {
            return false; /* a wrong clock must not get into a row */
        }
    }
    return stage_next(draft);
}

int gossip_write(struct gossip *core, const struct gossip_change *changes, size_t count,
                 struct gossip_now now, uint64_t *ret_write, struct err_info *err)
{
    struct gossip_draft *draft = gossip_draft_new(core, changes, count);
    int rc = gossip_draft_write(draft, now, ret_write, err);
    gossip_draft_free(draft);
    return rc;
}

/* Moves the staged rows behind the local writes that were accepted since. Those had other keys. */
static void renumber(struct gossip_draft *draft)
{
    struct write *write = draft->write;
    write->last_seq = draft->core->last_seq;
    for (size_t i = 0; i < draft->staged; i++) {
        struct row *row = write->rows[i];
        struct dot *own = unconst(&row->vector[row->vector_len - 1]); /* see kv_vector */
        own->seq = row->dot.seq = ++write->last_seq;
    }
}

/* The keys of other pending writes count as new. This write has claimed its own. */
static int check_room(struct gossip *core, const struct write *write, struct err_info *err)
{
    size_t count = core->kv.rows.count + HASH_COUNT(core->pending_keys);
    for (size_t i = 0; i < write->row_count && count > KV_ROWS_MAX; i++) {
        const struct row *row = write->rows[i];
        count -= kv_find(&core->kv, row->kind, row->id, row->id_len) != NULL;
    }
    if (count > KV_ROWS_MAX) {
        return err_set(err, RC_TOO_BIG,
                       "the cluster would have more than %d objects, tombstones and history "
                       "records, which is the limit",
                       KV_ROWS_MAX);
    }
    return RC_OK;
}

/* Rows that were staged earlier are as good as those of a write that waits for a slow disk, unless
 * a peer has brought back writes of this node that have their numbers. */
static int stage_rest(struct gossip_draft *draft, struct err_info *err)
{
    const struct write *write = draft->write;
    if (write != NULL && write->last_seq - draft->staged < draft->core->last_seq) {
        renumber(draft);
    }
    if (write != NULL && (origin_compare(write->origin, core_origin(draft->core)) != 0 ||
                          write->last_seq - draft->staged != last_own_seq(draft->core))) {
        draft_clear(draft);
    }
    int rc = draft->rc == RC_OK ? check_state(draft->core, draft->bytes, err) : RC_OK;
    while (rc == RC_OK && stage_next(draft)) {
    }
    if (draft->rc != RC_OK) {
        return err_set(err, draft->rc, "%s", draft->err.text);
    }
    return rc != RC_OK ? rc : check_room(draft->core, draft->write, err);
}

int gossip_draft_write(struct gossip_draft *draft, struct gossip_now now, uint64_t *ret_write,
                       struct err_info *err)
{
    struct gossip *core = draft->core;
    core->now = now;
    clock_event(core);
    int rc = stage_rest(draft, err);
    if (rc != RC_OK) {
        core_count(core, COUNT_writes_refused);
        return rc;
    }
    struct write *write = draft->write;
    draft->write = NULL;
    core->last_seq = write->last_seq;
    write->dependencies = order_dependencies(core, &write->dependency_count);
    write->after_batch = persist_needed_batch(core);
    DL_APPEND(core->writes, write);
    if (core->waiting_write == NULL) {
        core->waiting_write = write;
    }
    core->write_count++;
    core->write_bytes += write->bytes;
    core_count(core, COUNT_writes_accepted);
    *ret_write = write->token;
    core_finish(core);
    return RC_OK;
}

/* ---- durable ---- */

/* Returns false if it has paused. */
static bool write_apply(struct gossip *core, struct write *write, bool may_pause)
{
    while (write->applied_count < write->row_count) {
        size_t i = write->applied_count++;
        bool changed = false;
        (void)apply_to_table(core, write->rows[i], false, &changed); /* if not, the disk has it */
        HASH_DEL(core->pending_keys, write->keys[i]);
        MEM_FREE(write->keys[i]);
        if (may_pause && core->ops->must_pause(core->ctx, core->now.mono_ms)) {
            return false;
        }
    }
    /* Advancing the frontier visits each row that it passes. The disk has it from the batch. */
    while (write->passed_count < write->row_count) {
        write->passed_count = MIN(write->passed_count + FRONTIER_STRIDE, write->row_count);
        (void)kv_advance(&core->kv, write->origin, write->rows[write->passed_count - 1]->dot.seq,
                         false);
        if (may_pause && core->ops->must_pause(core->ctx, core->now.mono_ms)) {
            return false;
        }
    }
    return true;
}

static void write_spread(struct gossip *core, const struct write *write)
{
    struct gossip_part part = {
        .kind = PART_CHANGE_SET,
        .origin = write->origin,
        .first_seq = write->first_seq,
        .last_seq = write->last_seq,
        .rows = (const struct row *const *)write->rows,
        .row_count = write->row_count,
        .frontier = write->dependencies,
        .frontier_count = write->dependency_count,
    };
    part.previous = receipts_add(&core->receipts, &part);
    order_note_implied(core, &part);
    push_change_set(core, &part);
}

static void write_end(struct gossip *core, struct write *write, int rc)
{
    DL_DELETE(core->writes, write);
    core->write_count--;
    core->write_bytes -= write->bytes;
    if (rc != RC_OK) {
        core_count(core, COUNT_writes_failed);
    }
    core->ops->written(core->ctx, write->token, rc, rc == RC_OK ? write->last_seq : 0);
    write_free(core, write);
}

void write_fail_waiting(struct gossip *core, int rc)
{
    while (core->waiting_write != NULL) {
        struct write *write = core->waiting_write;
        core->waiting_write = write->next;
        write_end(core, write, rc);
    }
}

static void end_applied(struct gossip *core, struct write *write)
{
    struct kv_origin *own = kv_find_origin(&core->kv, write->origin);
    if (own != NULL) {
        own->stored = write->last_seq;
    }
    write_spread(core, write);
    write_end(core, write, RC_OK);
}

void write_continue(struct gossip *core, bool may_pause)
{
    struct write *write = core->applying_write;
    if (!write_apply(core, write, may_pause)) {
        core_wake(core, core->now.mono_ms + 1);
        return;
    }
    core->applying_write = NULL;
    end_applied(core, write);
    commit_resume_others(core);
}

bool write_persisted(struct gossip *core, uint64_t token, int rc)
{
    struct write *write = NULL;
    DL_SEARCH_SCALAR(core->writes, write, token, token);
    if (write == NULL) {
        return false;
    }
    ASSERT(write == core->writes); /* answers come in order */
    write->first_seq = kv_frontier(&core->kv, write->origin) + 1;
    bool may_pause = !gossip_is_applying(core) && commit_may_pause(core, write->row_count);
    if (rc != RC_OK) {
        write_end(core, write, rc);
    } else if (write_apply(core, write, may_pause)) {
        end_applied(core, write);
    } else {
        core->applying_write = write;
        core_wake(core, core->now.mono_ms + 1);
    }
    return true;
}
