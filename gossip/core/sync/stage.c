/*
 * Stages the rows and marks of sync sessions and applies them together; see stage.h.
 */
#include "gossip/core/stage.h"

#include "gossip/core/core.h"
#include "node/base/check.h"
#include "node/base/hash.h"
#include "node/base/mem.h"

#include <string.h>

enum {
    RESUME_MS = 30000,
    PARTIAL_WAIT_MS = 15000, /* for the rest of a change-set that an old version has in part */
    SMALL_CHUNK_ROWS = 16,
};

/* ---- shared copies of rows ---- */

static bool is_same_row(const struct row *a, const struct row *b)
{
    if (a->kind != b->kind || a->id_len != b->id_len || a->flags != b->flags ||
        a->vector_len != b->vector_len || a->value_len != b->value_len || a->hlc != b->hlc ||
        a->dot.seq != b->dot.seq || origin_compare(a->dot.origin, b->dot.origin) != 0 ||
        memcmp(a->id, b->id, a->id_len) != 0 ||
        (a->value_len != 0 && memcmp(a->value, b->value, a->value_len) != 0)) {
        return false;
    }
    for (uint32_t i = 0; i < a->vector_len; i++) {
        if (!kv_has_seen(b, &a->vector[i]) || !kv_has_seen(a, &b->vector[i])) {
            return false;
        }
    }
    return true;
}

static struct staged_row *row_share(struct gossip *core, const struct row *row)
{
    uint64_t words[3] = {row->dot.origin.node, row->dot.origin.generation, row->dot.seq};
    uint64_t hash = hash_sip64(core->kv.rows.seed, row->hlc, words, sizeof(words));
    struct staged_row *found = NULL;
    HASH_FIND(hh, core->staging.rows, &hash, sizeof(hash), found);
    if (found != NULL && is_same_row(found->row, row)) {
        found->users++;
        return found;
    }
    struct staged_row *staged = mem_new(sizeof(*staged));
    staged->hash = hash;
    staged->row = row_copy(row, NULL, 0);
    staged->users = 1;
    staged->indexed = found == NULL;
    if (staged->indexed) {
        HASH_ADD(hh, core->staging.rows, hash, sizeof(hash), staged);
    }
    return staged;
}

static void row_release(struct gossip *core, struct staged_row *staged)
{
    if (--staged->users != 0) {
        return;
    }
    if (staged->indexed) {
        ASSERT(core->staging.rows != NULL);
        HASH_DEL(core->staging.rows, staged);
    }
    mem_free(staged->row);
    mem_free(staged);
}

void stage_clear(struct gossip *core, struct stage *stage)
{
    for (size_t i = 0; i < stage->row_count; i++) {
        if (stage->rows[i] != NULL) {
            row_release(core, stage->rows[i]);
        }
    }
    mem_free(stage->rows);
    mem_free(stage->reached);
    mem_free(stage->marks);
    *stage = (struct stage){.epoch = stage->epoch};
}

/* ---- receiving ---- */

bool stage_open(struct gossip *core, struct member *member)
{
    struct stage *stage = &member->stage;
    bool restarted = stage->row_count != 0 && (stage->epoch != member->epoch || member->epoch == 0);
    stage->epoch = member->epoch;
    if (restarted && !MUTANT(MUTANT_BLIND_RESUME)) {
        stage_clear(core, stage);
        return false;
    }
    return true;
}

/* The last write is left out, because another key may claim its number. */
static void note_reached(struct stage *stage, const struct gossip_part *chunk)
{
    const struct row *last = chunk->rows[chunk->row_count - 1];
    uint64_t seq = 0;
    for (uint32_t i = 0; i < last->vector_len; i++) {
        if (origin_compare(last->vector[i].origin, chunk->origin) == 0) {
            seq = last->vector[i].seq;
        }
    }
    size_t at = 0;
    while (at < stage->reached_count &&
           origin_compare(stage->reached[at].dot.origin, chunk->origin) != 0) {
        at++;
    }
    if (seq <= 1 || at == MSG_FRONTIER_MAX) {
        return;
    }
    if (at == stage->reached_count) {
        stage->reached = mem_grow(stage->reached, ++stage->reached_count, sizeof(*stage->reached));
    }
    stage->reached[at] =
        (struct msg_reached){.dot = {chunk->origin, seq - 1}, .known = chunk->last_seq};
}

/* True if other members cannot get this row in a rumor either. */
static bool needs_stream(const struct gossip_part *chunk, const struct row *row)
{
    return chunk->row_count > SMALL_CHUNK_ROWS || (row->flags & ROW_SECRET) != 0 ||
           msg_row_size(row) > DATAGRAM_ROOM / 2;
}

bool stage_rows(struct gossip *core, struct member *member, const struct gossip_part *chunk)
{
    struct stage *stage = &member->stage;
    size_t count = stage->row_count + chunk->row_count;
    if (count > KV_ROWS_MAX) {
        core_count(core, COUNT_rows_refused);
        stage_clear(core, stage);
        return false;
    }
    if (count > stage->row_size) {
        stage->row_size = 2 * count;
        stage->rows = mem_grow(stage->rows, stage->row_size, sizeof(struct staged_row *));
    }
    for (size_t i = 0; i < chunk->row_count; i++) {
        const struct row *row = chunk->rows[i];
        apply_note_waiting(core, row);
        stage->rows[stage->row_count++] = row_share(core, row);
        stage->needs_stream = stage->needs_stream || needs_stream(chunk, row);
        if (MUTANT(MUTANT_SYNC_NOT_STAGED)) {
            (void)apply_row(core, row, true, &(bool){false}); /* the commit reports an error */
        }
    }
    if (chunk->last_seq != 0 && chunk->row_count != 0) {
        note_reached(stage, chunk);
    }
    if (count > MSG_CHUNK_ROWS) {
        core->staging.transfer_ms = core->now.mono_ms;
    }
    return true;
}

bool stage_mark(struct member *member, struct dot mark)
{
    struct stage *stage = &member->stage;
    if (stage->mark_count == MSG_FRONTIER_MAX) {
        return false;
    }
    stage->marks = mem_grow(stage->marks, stage->mark_count + 1, sizeof(*stage->marks));
    stage->marks[stage->mark_count++] = mark;
    return true;
}

void stage_suspend(struct gossip *core, struct member *member)
{
    MEM_FREE(member->stage.marks);
    member->stage.mark_count = 0;
    member->stage.expires_ms = core->now.mono_ms + RESUME_MS;
}

void stage_expire(struct gossip *core)
{
    for (size_t i = 1; core->staging.rows != NULL && i < core->member_count; i++) {
        struct member *member = core->members[i];
        if (member->sync_stream == 0 && core->now.mono_ms >= member->stage.expires_ms) {
            stage_clear(core, &member->stage);
        }
    }
}

/* ---- peers of versions 0.1 and 0.2, which apply rows as they arrive ---- */

static void raise_scratch(struct gossip *core, struct dot mark)
{
    struct kv_origin *origin = kv_find_origin(&core->kv, mark.origin);
    if (origin != NULL) {
        origin->peer_seq = MAX(origin->peer_seq, mark.seq);
    }
}

/* True if a new row of a third node lies above the marks: the peer may lack writes before it. */
static bool has_uncovered_rows(struct gossip *core, const struct stream *stream,
                               const struct stage *stage)
{
    for (struct kv_origin *origin = core->kv.origins; origin != NULL; origin = origin->hh.next) {
        origin->peer_seq = origin->frontier;
    }
    for (size_t i = 0; i < stage->mark_count; i++) {
        raise_scratch(core, stage->marks[i]);
    }
    for (size_t i = 0; i < stream->inventory.peer_mark_count; i++) {
        raise_scratch(core, stream->inventory.peer_marks[i].dot);
    }
    for (size_t i = 0; i < stage->row_count; i++) {
        const struct row *row = stage->rows[i]->row;
        const struct kv_origin *origin = kv_find_origin(&core->kv, row->dot.origin);
        if (origin == NULL || row->dot.origin.node == stream->peer ||
            row->dot.seq <= origin->peer_seq) {
            continue;
        }
        const struct kv_entry *entry = kv_find(&core->kv, row->kind, row->id, row->id_len);
        if (entry == NULL || row_compare(row, entry->row) > 0) {
            return true;
        }
    }
    return false;
}

/* The wait has a limit, or a lost writer would end all synchronization with such peers. */
static bool waits_for_old_peer(struct gossip *core, const struct stream *stream,
                               const struct member *member)
{
    struct staging *staging = &core->staging;
    uint64_t now = core->now.mono_ms;
    bool is_old = strncmp(member->pub.version, "0.1.", 4) == 0 ||
                  strncmp(member->pub.version, "0.2.", 4) == 0;
    if (!is_old || !has_uncovered_rows(core, stream, &member->stage)) {
        return false;
    }
    if (staging->partial_since_ms == 0 || now > staging->partial_last_ms + STREAM_WAIT_MS) {
        staging->partial_since_ms = MAX(now, (uint64_t)1);
    }
    staging->partial_last_ms = now;
    if (now < staging->partial_since_ms + PARTIAL_WAIT_MS) {
        return true;
    }
    staging->partial_since_ms = 0;
    core_event(core, GOSSIP_EVENT_WARNING, member,
               "accepting writes that %s (version %s) may hold only in part; apply the latest "
               "change again, and upgrade that node",
               member->pub.name, member->pub.version);
    return false;
}

/* ---- applying ---- */

static bool may_need_quarantine(const struct row *row, uint64_t floor)
{
    return (row->flags & ROW_QUARANTINED) != 0 || row->hlc <= floor;
}

/* Applies the old rows or the others, and frees them meanwhile. False: there was no room. */
static bool apply_rows(struct gossip *core, struct stage *stage, bool old, bool *ret_changed)
{
    uint64_t floor = absence_floor(core);
    for (size_t i = 0; i < stage->row_count; i++) {
        struct staged_row *staged = stage->rows[i];
        if (staged == NULL || (old && !may_need_quarantine(staged->row, floor))) {
            continue;
        }
        if (!apply_row(core, staged->row, true, ret_changed)) {
            return false;
        }
        row_release(core, staged);
        stage->rows[i] = NULL;
    }
    return true;
}

static bool has_room(const struct gossip *core, const struct stage *stage)
{
    size_t count = core->kv.rows.count;
    if (count + stage->row_count <= KV_ROWS_MAX) {
        return true;
    }
    for (size_t i = 0; i < stage->row_count; i++) {
        const struct row *row = stage->rows[i]->row;
        count += kv_find(&core->kv, row->kind, row->id, row->id_len) == NULL ? 1 : 0;
    }
    return count <= KV_ROWS_MAX;
}

bool stage_commit(struct gossip *core, struct stream *stream)
{
    struct member *member = member_find(core, stream->peer);
    struct stage *stage = &member->stage;
    if (waits_for_old_peer(core, stream, member)) {
        return false; /* the next session adds to these rows */
    }
    bool changed = false;
    /* Old rows come first, so that a full quarantine stops the commit before any recent write. */
    bool applied = has_room(core, stage) && apply_rows(core, stage, true, &changed) &&
                   apply_rows(core, stage, false, &changed);
    if (applied) {
        inventory_apply(core, &stream->inventory);
        for (size_t i = 0; i < stage->mark_count; i++) {
            apply_advance(core, stage->marks[i].origin, stage->marks[i].seq);
        }
        stream->bulk = changed && (stream->pulled || stage->needs_stream);
    }
    stage_clear(core, stage);
    order_release(core);
    return applied;
}
