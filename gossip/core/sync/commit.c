/*
 * Applies a stage in one event or in slices; see commit.h.
 */
#include "gossip/core/sync/commit.h"

#include "gossip/core/clock.h"
#include "gossip/core/core.h"

enum {
    STEPS_PER_ROW = 4, /* applying a row costs about as much as looking at this many */
    PAUSE_DIVISOR = 8, /* a change of less than this part of a slice never pauses */
    MARK_STRIDE = 256,
    UNLOAD_STEPS = 1024,
    DISK_WAIT_MS = 1000,
    KEEPALIVE_MS = 2000,
};

static bool may_need_quarantine(const struct row *row, uint64_t floor)
{
    return (row->flags & ROW_QUARANTINED) != 0 || row->hlc <= floor;
}

static void next_phase(struct commit *commit)
{
    commit->phase = commit->phase == COMMIT_MARKS ? COMMIT_IDLE : commit->phase + 1;
    commit->position = 0;
}

/* The step functions return their cost. This one returns 0 if the table has no room. */
static size_t step_rows(struct gossip *core, struct commit *commit)
{
    struct stage *stage = &commit->stage;
    bool only_old = commit->phase == COMMIT_OLD_ROWS;
    if (commit->position == stage->row_count ||
        (only_old && stage->oldest_hlc > absence_floor(core))) {
        next_phase(commit);
        return 1;
    }
    size_t cost = 1;
    struct kv_entry *entry = row_table_at(stage->rows, (uint32_t)++commit->position);
    if (entry != NULL && (!only_old || may_need_quarantine(entry->row, absence_floor(core)))) {
        cost = apply_row(core, entry->row, true, &commit->changed) ? STEPS_PER_ROW : 0;
        kv_hold(entry);
        row_table_remove(entry);
        kv_release(entry);
    }
    row_table_unload(stage->rows);
    return cost;
}

static size_t step_inventory(struct gossip *core, struct commit *commit)
{
    if (!inventory_check_next(core, &commit->inventory)) {
        next_phase(commit);
    }
    return 1;
}

/* Advancing a frontier visits each row that it passes, so it moves in strides. */
static size_t step_marks(struct gossip *core, struct commit *commit)
{
    if (commit->position == commit->stage.mark_count) {
        next_phase(commit);
        return 1;
    }
    const struct dot *mark = &commit->stage.marks[commit->position];
    const struct kv_origin *origin = kv_find_origin(&core->kv, mark->origin);
    uint64_t before = origin != NULL ? origin->frontier : 0;
    const struct seqmap_node *next =
        origin != NULL ? seqmap_above(&origin->writes, before, UINT64_MAX) : NULL;
    bool is_far = next != NULL && next->seq < mark->seq && mark->seq - next->seq > MARK_STRIDE;
    apply_advance(core, mark->origin, is_far ? next->seq + MARK_STRIDE : mark->seq);
    if (!is_far || origin->frontier == before) {
        commit->position++;
    }
    return is_far ? MARK_STRIDE : 1;
}

/* Works until the commit is complete, pauses or has used the budget. False: the table has no room.
 */
static bool run(struct gossip *core, size_t budget)
{
    struct commit *commit = &core->commit;
    for (size_t used = 0, cost = 0; commit->phase != COMMIT_IDLE && used < budget; used += cost) {
        cost = commit->phase <= COMMIT_ROWS        ? step_rows(core, commit)
               : commit->phase == COMMIT_INVENTORY ? step_inventory(core, commit)
                                                   : step_marks(core, commit);
        if (cost == 0) {
            return false;
        }
        if ((used + cost) / UNLOAD_STEPS != used / UNLOAD_STEPS) {
            row_table_unload(&core->kv.rows);
        }
        if (commit->may_pause && core->ops->must_pause(core->ctx, core->now.mono_ms)) {
            break;
        }
    }
    commit->slice_ms = core->now.mono_ms;
    return true;
}

static void finish(struct gossip *core, struct stream *stream, bool applied)
{
    struct commit *commit = &core->commit;
    if (applied) {
        absence_floor_heard(core, commit->floor);
    }
    if (applied && stream != NULL) {
        stream->bulk = commit->changed && (stream->pulled || commit->stage.needs_stream);
    }
    commit_deinit(core);
    order_release(core);
}

static bool has_room(struct gossip *core, const struct stage *stage)
{
    size_t count = core->kv.rows.count;
    if (count + stage->row_count <= KV_ROWS_MAX) {
        return true;
    }
    for (uint32_t no = 1; no <= stage->row_count; no++) {
        const struct row *row = row_table_at(stage->rows, no)->row;
        count += kv_find(&core->kv, row->kind, row->id, row->id_len) == NULL ? 1 : 0;
        row_table_unload(stage->rows);
        row_table_unload(&core->kv.rows);
    }
    return count <= KV_ROWS_MAX;
}

static void end_other_sessions(struct gossip *core, const struct stream *kept)
{
    struct stream *stream = NULL;
    struct stream *next = NULL;
    HASH_ITER (hh, core->streams, stream, next) {
        if (stream != kept && (stream->use == STREAM_SYNC || stream->use == STREAM_AUDIT)) {
            stream_end(core, stream, true);
        }
    }
}

bool commit_begin(struct gossip *core, struct stream *stream, uint64_t floor)
{
    struct commit *commit = &core->commit;
    struct stage *stage = &member_find(core, stream->peer)->stage;
    *commit = (struct commit){
        .phase = COMMIT_OLD_ROWS,
        .stage = *stage,
        .inventory = stream->inventory_in,
        .stream = stream->no,
        .floor = floor,
        .keepalive_ms = core->now.mono_ms + KEEPALIVE_MS,
        .may_slice = commit->may_slice,
        .may_pause = commit_may_pause(core, stage->row_count),
    };
    if (!stream->has_evidence) {
        absence_unrecorded(core, floor, false, false);
    }
    *stage = (struct stage){.epoch = stage->epoch};
    stream->inventory_in = (struct inventory_in){0};
    bool applied = has_room(core, &commit->stage) &&
                   run(core, commit->may_slice ? core->slice_rows * STEPS_PER_ROW : SIZE_MAX);
    if (!applied || commit->phase == COMMIT_IDLE) {
        finish(core, stream, applied);
    } else {
        if (!commit->may_pause) {
            end_other_sessions(core, stream);
        }
        core_wake(core, core->now.mono_ms + 1);
    }
    return applied;
}

static void end_sliced(struct gossip *core, bool applied)
{
    struct stream *stream = stream_find(core, core->commit.stream);
    finish(core, stream, applied);
    if (stream != NULL) {
        sync_committed(core, stream, applied);
    }
    commit_resume_others(core);
}

void commit_tick(struct gossip *core)
{
    struct commit *commit = &core->commit;
    uint64_t now = core->now.mono_ms;
    if (core->applying_write != NULL) {
        write_continue(core, true);
    }
    if (commit->phase == COMMIT_IDLE) {
        return;
    }
    struct stream *stream = stream_find(core, commit->stream);
    if (stream != NULL && now >= commit->keepalive_ms) {
        commit->keepalive_ms = now + KEEPALIVE_MS;
        stream->deadline_ms = now + STREAM_WAIT_MS;
        stream->owed++;
    }
    /* Rows are not compressed while they wait for the disk. A failing disk is not waited for. */
    bool is_disk_behind = !commit->may_pause && core->kv.dirty_count >= persist_part_rows(core) &&
                          core->batch_token != 0 && now < core->batch_ms + DISK_WAIT_MS;
    bool applied = is_disk_behind || now == commit->slice_ms ||
                   run(core, commit->may_pause ? SIZE_MAX : core->slice_rows * STEPS_PER_ROW);
    if (applied && commit->phase != COMMIT_IDLE) {
        core_wake(core, now + 1);
        return;
    }
    end_sliced(core, applied);
}

bool commit_may_pause(const struct gossip *core, size_t row_count)
{
    return core->ops->must_pause != NULL && !core->commit.may_slice &&
           row_count > core->slice_rows / PAUSE_DIVISOR;
}

void commit_complete(struct gossip *core)
{
    if (core->applying_write != NULL) {
        write_continue(core, false);
    } else if (gossip_is_paused(core)) {
        core->commit.may_pause = false;
        end_sliced(core, run(core, SIZE_MAX));
    }
}

void commit_resume_others(struct gossip *core)
{
    order_release(core);
    struct stream *stream = NULL;
    struct stream *next = NULL;
    HASH_ITER (hh, core->streams, stream, next) {
        sync_pump(core, stream);
    }
}

void commit_deinit(struct gossip *core)
{
    stage_clear(core, &core->commit.stage);
    inventory_in_deinit(&core->commit.inventory);
    core->commit.phase = COMMIT_IDLE;
}

void gossip_allow_slices(struct gossip *core, bool allowed)
{
    core->commit.may_slice = allowed;
}

bool gossip_is_applying(const struct gossip *core)
{
    return core->commit.phase != COMMIT_IDLE || core->applying_write != NULL;
}

bool gossip_is_paused(const struct gossip *core)
{
    return core->applying_write != NULL ||
           (core->commit.phase != COMMIT_IDLE && core->commit.may_pause);
}

void gossip_complete(struct gossip *core, struct gossip_now now)
{
    core->now = now;
    clock_event(core);
    commit_complete(core);
    core_finish(core);
}

void gossip_defer(struct gossip *core, bool defers, struct gossip_now now)
{
    if (core->defers != defers) {
        core->now = now;
        clock_event(core);
        core->defers = defers;
        for (size_t i = 1; i < core->member_count; i++) {
            core->members[i]->is_deferred = false;
        }
        order_release(core);
        core_finish(core);
    }
}
