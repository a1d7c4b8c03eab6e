/*
 * Stages the rows and marks of sync sessions; see stage.h.
 */
#include "gossip/core/stage.h"

#include "gossip/core/core.h"
#include "node/base/capability.h"
#include "node/base/mem.h"

enum {
    RESUME_MS = 30000,
    PARTIAL_WAIT_MS = 15000, /* for the rest of a change-set that an old version has in part */
    SMALL_CHUNK_ROWS = 16,
    SOURCE_IDLE_MS = 3000, /* without a chunk, before another member may send a large transfer */
};

void stage_clear(struct gossip *core, struct stage *stage)
{
    if (stage->rows != NULL) {
        row_table_deinit(stage->rows);
        core->staging.stages--;
    }
    mem_free(stage->rows);
    mem_free(stage->reached);
    mem_free(stage->marks);
    *stage = (struct stage){.epoch = stage->epoch};
}

/* ---- one large transfer at a time ---- */

static bool has_source(const struct gossip *core)
{
    return core->staging.source != 0 &&
           core->now.mono_ms < core->staging.source_ms + SOURCE_IDLE_MS;
}

bool stage_is_taken(const struct gossip *core, const struct member *member)
{
    return has_source(core) && core->staging.source != member->pub.id;
}

bool stage_admit(struct gossip *core, struct stream *stream, const struct gossip_part *open)
{
    const uint64_t large = (uint64_t)SYNC_CREDIT * core->chunk_rows;
    uint64_t missing = 0;
    for (size_t i = 0; i < open->frontier_count && !open->audit; i++) {
        const struct dot *dot = &open->frontier[i];
        missing += MIN(dot->seq - MIN(dot->seq, kv_frontier(&core->kv, dot->origin)), large + 1);
    }
    stream->is_large = missing > large;
    if (stream->is_large && core->defers) {
        member_find(core, stream->peer)->is_deferred = true;
        return false;
    }
    if (stream->is_large && !has_source(core)) {
        stage_note_progress(core, stream);
    }
    return !stream->is_large || core->staging.source == stream->peer;
}

void stage_note_progress(struct gossip *core, const struct stream *stream)
{
    if (stream->is_large) {
        core->staging.source = stream->peer;
        core->staging.source_ms = core->now.mono_ms;
    }
}

/* Two transfers run when a stalled one resumes. The one that has come further continues. */
static bool is_overtaken(const struct gossip *core, const struct stream *stream,
                         const struct member *member)
{
    const struct member *source = member_find(core, core->staging.source);
    return stream->is_large && stage_is_taken(core, member) && source != NULL &&
           source->stage.row_count > member->stage.row_count;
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

static void add_row(struct gossip *core, struct stage *stage, const struct row *row)
{
    if (stage->rows == NULL) {
        stage->rows = mem_new(sizeof(*stage->rows));
        stage->rows->seed = core->kv.rows.seed;
        stage->rows->packed_kinds = core->kv.rows.packed_kinds;
        stage->oldest_hlc = UINT64_MAX;
        core->staging.stages++;
    }
    /* Each resumed session repeats the loose rows, and the peer's latest copy is what it holds. */
    struct kv_entry *entry = row_table_find(stage->rows, row->kind, row->id, row->id_len);
    if (entry != NULL) {
        mem_free(entry->row);
        entry->row = row_copy(row, NULL, 0);
        row_table_update(entry);
    } else {
        (void)row_table_add(stage->rows, row_copy(row, NULL, 0));
        stage->row_count++;
    }
    row_table_unload(stage->rows);
    stage->oldest_hlc = (row->flags & ROW_QUARANTINED) != 0 ? 0 : MIN(stage->oldest_hlc, row->hlc);
}

bool stage_rows(struct gossip *core, struct stream *stream, const struct gossip_part *chunk)
{
    struct member *member = member_find(core, stream->peer);
    struct stage *stage = &member->stage;
    size_t count = stage->row_count + chunk->row_count;
    if (count > KV_ROWS_MAX) {
        core_count(core, COUNT_rows_refused);
        stage_clear(core, stage);
        return false;
    }
    if (is_overtaken(core, stream, member)) {
        return false;
    }
    stage_note_progress(core, stream);
    for (size_t i = 0; i < chunk->row_count; i++) {
        const struct row *row = chunk->rows[i];
        apply_note_waiting(core, row);
        add_row(core, stage, row);
        stage->needs_stream = stage->needs_stream || needs_stream(chunk, row);
        if (MUTANT(MUTANT_SYNC_NOT_STAGED)) {
            (void)apply_row(core, row, true, &(bool){false}); /* the commit reports an error */
        }
    }
    if (chunk->last_seq != 0 && chunk->row_count != 0) {
        note_reached(stage, chunk);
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

bool stage_is_deferred(struct gossip *core, const struct stream *stream)
{
    struct member *member = member_find(core, stream->peer);
    struct stage *stage = &member->stage;
    if (!core->defers || stream->is_large || stage->row_count == 0) {
        return false; /* a large transfer began earlier, and could otherwise be refused forever */
    }
    const struct row **rows = mem_array(stage->row_count, sizeof(const struct row *));
    for (uint32_t no = 1; no <= stage->row_count; no++) {
        rows[no - 1] = row_table_at(stage->rows, no)->row;
    }
    member->is_deferred = !order_admits(core, rows, stage->row_count);
    member->pull |= member->is_deferred;
    mem_free(rows);
    row_table_unload(stage->rows);
    return member->is_deferred;
}

void stage_suspend(struct gossip *core, struct member *member)
{
    MEM_FREE(member->stage.marks);
    member->stage.mark_count = 0;
    member->stage.expires_ms = core->now.mono_ms + RESUME_MS;
}

void stage_expire(struct gossip *core)
{
    for (size_t i = 1; core->staging.stages != 0 && i < core->member_count; i++) {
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
    for (uint32_t no = 1; no <= stage->row_count; no++) {
        row_table_unload(stage->rows);
        const struct row *row = row_table_at(stage->rows, no)->row;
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
    if (!version_lacks(member->pub.version, CAPABILITY_STAGED_ROWS) ||
        !has_uncovered_rows(core, stream, &member->stage)) {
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

bool stage_close(struct gossip *core, struct stream *stream)
{
    if (core->staging.source == stream->peer) {
        core->staging.source = 0;
    }
    /* After a refusal, the next session adds to these rows. */
    return !waits_for_old_peer(core, stream, member_find(core, stream->peer));
}
