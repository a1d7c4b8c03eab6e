/*
 * What others taught us, to the disk.
 *
 * One batch is under way at a time; what changes meanwhile collects and makes the next one. So a
 * slow disk delays nobody and costs no memory beyond the table, and a failed batch can simply be
 * made again. A batch takes all waiting rows with the frontier and the floor, so the disk always
 * holds the table as it was at the end of some event, and a restart finds no change-set in part.
 */
#include "gossip/core/core.h"
#include "node/base/mem.h"

#include <string.h>
#include <utlist.h>

enum {
    RETRY_FOR_WRITE_MS = 200, /* while a local write waits for the batch */
    RETRY_FIRST_MS = 1000,
    RETRY_LAST_MS = 60000,
};

/* ---- collecting: each part moves what is dirty to the batch ---- */

static void take_rows(struct gossip *core, struct gossip_batch *batch)
{
    struct kv *kv = &core->kv;
    size_t count = MUTANT(MUTANT_PARTIAL_BATCH) ? MIN(kv->dirty_count, (size_t)2) : kv->dirty_count;
    const struct row **rows = mem_array(count, sizeof(*rows));
    core->batch_entries = mem_array(count, sizeof(struct kv_entry *));
    kv->dirty_count -= count;
    for (size_t i = 0; i < count; i++) {
        struct kv_entry *entry = kv->dirty[kv->dirty_count + i];
        entry->dirty = false; /* the batch holds it now */
        core->batch_entries[i] = entry;
        rows[i] = entry->row;
    }
    core->batch_entry_count = count;
    batch->rows = rows;
    batch->row_count = count;
}

static void take_frontier(struct gossip *core, struct gossip_batch *batch)
{
    core->batch_origin_count = 0;
    if (core->kv.dirty_origins == 0 || core->kv.dirty_count != 0) {
        return;
    }
    struct dot *dots = mem_array(core->kv.dirty_origins, sizeof(*dots));
    core->batch_origins = mem_grow(core->batch_origins, core->kv.dirty_origins, sizeof(struct dot));
    size_t count = 0;
    struct kv_origin *origin = NULL;
    struct kv_origin *next = NULL;
    HASH_ITER (hh, core->kv.origins, origin, next) {
        if (origin->dirty) {
            origin->dirty = false;
            dots[count] = (struct dot){origin->origin, origin->frontier};
            core->batch_origins[count] = dots[count];
            count++;
        }
    }
    core->kv.dirty_origins = 0;
    core->batch_origin_count = count;
    batch->frontier = dots;
    batch->frontier_count = count;
}

static void take_floor(struct gossip *core, struct gossip_batch *batch)
{
    core->batch_floor = core->kv.floor_dirty;
    if (core->batch_floor) {
        core->kv.floor_dirty = false;
        batch->floor = core->kv.floor;
    }
}

static void take_members(struct gossip *core, struct gossip_batch *batch)
{
    struct member *member = NULL;
    struct member *next = NULL;
    size_t count = 0;
    DL_COUNT2(core->dirty_members, member, count, dirty_next);
    struct gossip_member *members = mem_array(count, sizeof(*members));
    core->batch_members = mem_grow(core->batch_members, MAX(count, (size_t)1), sizeof(uint64_t));
    count = 0;
    DL_FOREACH_SAFE2(core->dirty_members, member, next, dirty_next)
    {
        member->dirty = false;
        core->batch_members[count] = member->pub.id;
        members[count++] = member->pub;
    }
    core->dirty_members = NULL;
    core->batch_member_count = count;
    batch->members = members;
    batch->member_count = count;
}

static bool is_table_dirty(const struct gossip *core)
{
    return core->kv.dirty_count != 0 || core->kv.dirty_origins != 0;
}

uint64_t persist_needed_batch(const struct gossip *core)
{
    return core->batch_no + (is_table_dirty(core) ? 1 : 0);
}

void persist_flush(struct gossip *core)
{
    bool work = is_table_dirty(core) || core->kv.floor_dirty || core->dirty_members != NULL ||
                core->limit_dirty || core->forgets_dirty_count != 0;
    if (!work || core->batch_token != 0 || !core->started) {
        return;
    }
    if (core->waiting_write != NULL) {
        core->batch_retry_ms =
            MIN(core->batch_retry_ms, core->batch_failed_ms + RETRY_FOR_WRITE_MS);
    }
    if (core->now.mono_ms < core->batch_retry_ms) {
        core_wake(core, core->batch_retry_ms);
        return;
    }
    core->batch_no = persist_needed_batch(core);
    struct gossip_batch batch = {0};
    take_rows(core, &batch);
    take_frontier(core, &batch);
    take_floor(core, &batch);
    take_members(core, &batch);
    batch.forgotten = core->forgets_dirty;
    batch.forgotten_count = core->forgets_dirty_count;
    core->batch_forgets = core->forgets_dirty_count;
    core->batch_limit = core->limit_dirty;
    if (core->limit_dirty) {
        batch.incarnation_limit = core->incarnation_limit;
        core->limit_dirty = false;
    }
    core->batch_token = ++core->last_token;
    core->ops->persist(core->ctx, &batch, core->batch_token);
    mem_free(unconst(batch.rows));
    mem_free(unconst(batch.frontier));
    mem_free(unconst(batch.members));
}

void persist_tick(struct gossip *core)
{
    if (core->batch_token == 0 && core->now.mono_ms < core->batch_retry_ms) {
        core_wake(core, core->batch_retry_ms);
    }
}

/* ---- answers ---- */

static void take_back(struct gossip *core)
{
    for (size_t i = 0; i < core->batch_entry_count; i++) {
        kv_mark_dirty(&core->kv, core->batch_entries[i]);
    }
    for (size_t i = 0; i < core->batch_origin_count; i++) {
        struct kv_origin *origin = kv_find_origin(&core->kv, core->batch_origins[i].origin);
        kv_mark_origin_dirty(&core->kv, origin);
    }
    for (size_t i = 0; i < core->batch_member_count; i++) {
        struct member *member = member_find(core, core->batch_members[i]);
        if (member != NULL) {
            member_mark_dirty(core, member);
        }
    }
    core->limit_dirty = core->limit_dirty || core->batch_limit;
    core->kv.floor_dirty = core->kv.floor_dirty || core->batch_floor;
}

/* Who waits for its writes to be safe with others hears of it. */
static void tell_stored(struct gossip *core)
{
    for (size_t i = 0; i < core->batch_origin_count; i++) {
        const struct dot *dot = &core->batch_origins[i];
        struct kv_origin *origin = kv_find_origin(&core->kv, dot->origin);
        if (origin != NULL && dot->seq > origin->stored) {
            origin->stored = dot->seq;
            rumour_ack(core, dot->origin);
        }
    }
}

static void release_entries(struct gossip *core)
{
    for (size_t i = 0; i < core->batch_entry_count; i++) {
        kv_release(core->batch_entries[i]);
    }
    MEM_FREE(core->batch_entries);
    core->batch_entry_count = 0;
}

bool persist_done(struct gossip *core, uint64_t token, int rc)
{
    if (token != core->batch_token || token == 0) {
        return false;
    }
    core->batch_token = 0;
    if (rc == RC_OK) {
        core->batch_wait_ms = 0;
        core->stored_no = core->batch_no;
        core->forgets_dirty_count -= core->batch_forgets;
        memmove(core->forgets_dirty, core->forgets_dirty + core->batch_forgets,
                core->forgets_dirty_count * sizeof(core->forgets_dirty[0]));
        release_entries(core);
        tell_stored(core);
        return true;
    }
    core_count(core, COUNT_batches_failed);
    if (core->batch_wait_ms == 0) {
        core_event(
            core, GOSSIP_EVENT_WARNING, NULL,
            "replicated writes could not be stored (%s); keeping them in memory and retrying",
            rc_text(rc));
    }
    take_back(core);
    release_entries(core);
    write_fail_waiting(core, rc);
    core->batch_failed_ms = core->now.mono_ms;
    core->batch_wait_ms = core->batch_wait_ms == 0
                              ? RETRY_FIRST_MS
                              : MIN(core->batch_wait_ms * 2, (uint32_t)RETRY_LAST_MS);
    core->batch_retry_ms = core->now.mono_ms + core->batch_wait_ms;
    return true;
}

void gossip_disk_lost(struct gossip *core, struct gossip_now now)
{
    core->now = now;
    size_t count = 0;
    uint32_t *numbers = row_table_numbers(&core->kv.rows, NULL, &count);
    for (size_t i = 0; i < count; i++) {
        kv_mark_dirty(&core->kv, row_table_at(&core->kv.rows, numbers[i]));
    }
    mem_free(numbers);
    struct kv_origin *origin = NULL;
    struct kv_origin *next = NULL;
    HASH_ITER (hh, core->kv.origins, origin, next) {
        origin->stored = 0;
        kv_mark_origin_dirty(&core->kv, origin);
    }
    for (size_t i = 1; i < core->member_count; i++) {
        member_mark_dirty(core, core->members[i]);
    }
    core->kv.floor_dirty = core->kv.floor != 0;
    core->limit_dirty = true;
    core->batch_wait_ms = 0;
    core->batch_retry_ms = MIN(core->batch_retry_ms, now.mono_ms + RETRY_FIRST_MS);
    core->challenged_ms = 0; /* it is no twin's doing */
    generation_lost(core, core->self->pub.generation, "the database of this node was rewritten");
    core_finish(core);
}

void persist_deinit(struct gossip *core)
{
    release_entries(core);
    MEM_FREE(core->batch_origins);
    MEM_FREE(core->batch_members);
}
