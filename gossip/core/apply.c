/*
 * Others' writes into the table.
 *
 * Rows are merged in whatever order they come, but for those that come too late (absence.c); the
 * frontier moves only where nothing can be missing below it: a change-set that follows on what we
 * have, or the mark at the end of a sync.
 */
#include "gossip/core/collect.h"
#include "gossip/core/core.h"
#include "gossip/core/mutant.h"
#include "node/base/mem.h"

/* A write in our own name that we do not remember: the disk was lost or put back. */
static void check_own(struct gossip *core, const struct row *row)
{
    struct origin own = core_origin(core);
    if (!core->started || row->dot.origin.node != own.node) {
        return;
    }
    if (row->dot.origin.generation > own.generation ||
        (row->dot.origin.generation == own.generation && row->dot.seq > core->last_seq)) {
        generation_lost(core, row->dot.origin.generation,
                        "a peer holds a write of this node that this node does not know");
    }
}

static void tell_concurrent(struct gossip *core, const struct kv_change *change,
                            const struct row *row)
{
    const struct row *lost = change->effect == KV_ROW ? change->old : row;
    if (lost->kind == core->kv.churn_kind && (lost->flags & ROW_TOMBSTONE) != 0 &&
        change->row->created_hlc > lost->hlc) {
        return; /* the key was created again, by a node that may have collected this tombstone */
    }
    core_count(core, COUNT_concurrent_writes);
    if (core->ops->concurrent != NULL) {
        core->ops->concurrent(core->ctx, lost, change->row);
    }
}

bool apply_to_table(struct gossip *core, const struct row *row, bool persist, bool *ret_changed)
{
    struct kv_change change;
    int rc = kv_apply(&core->kv, row, persist, &change);
    if (rc != RC_OK) {
        core_count(core, COUNT_rows_refused);
        return false;
    }
    if (change.concurrent && core->started) {
        tell_concurrent(core, &change, row);
    }
    if (change.effect == KV_ROW) {
        core_count(core, COUNT_rows_applied);
        core->ops->applied(core->ctx, change.row, change.old);
        if (!MUTANT(MUTANT_OLD_ROWS_KEPT)) {
            mem_free(change.old);
        }
    } else if (change.effect == KV_VECTOR && row->kind == core->settings.vector_kind) {
        core->ops->applied(core->ctx, change.row, change.row);
    }
    *ret_changed = *ret_changed || change.effect != KV_SAME;
    return true;
}

bool apply_row(struct gossip *core, const struct row *row, bool persist, bool *ret_changed)
{
    check_own(core, row);
    if (core->started && collect_drops(core, row)) {
        return true;
    }
    struct row held_back;
    enum absence absence = core->started ? absence_judge(core, row) : ABSENCE_NONE;
    if (absence == ABSENCE_FORGOTTEN) {
        return true;
    }
    if (absence == ABSENCE_FULL) {
        core_count(core, COUNT_rows_refused);
        return false;
    }
    if (absence == ABSENCE_STALE) {
        held_back = *row;
        held_back.flags |= ROW_QUARANTINED;
        row = &held_back;
    }
    if (!apply_to_table(core, row, persist, ret_changed)) {
        return false;
    }
    hlc_observe(core, row->hlc, &row->dot.origin);
    return true;
}

void apply_advance(struct gossip *core, struct origin origin, uint64_t seq)
{
    if (!retire_is_deaf_to(core, origin) && kv_advance(&core->kv, origin, seq, true)) {
        rumour_ack(core, origin);
    }
}

static bool is_well_formed(const struct gossip_part *part)
{
    if (part->first_seq == 0 || part->last_seq < part->first_seq || part->row_count == 0) {
        return false;
    }
    for (size_t i = 0; i < part->row_count; i++) {
        const struct dot *dot = &part->rows[i]->dot;
        if (origin_compare(dot->origin, part->origin) != 0 || dot->seq < part->first_seq ||
            dot->seq > part->last_seq) {
            return false;
        }
    }
    return true;
}

void apply_change_set(struct gossip *core, const struct gossip_part *part, struct member *from)
{
    core_count(core, COUNT_rumours_received);
    if (!is_well_formed(part)) {
        core_count(core, COUNT_datagrams_refused);
        return;
    }
    uint64_t have = kv_frontier(&core->kv, part->origin);
    if (have >= part->last_seq) {
        if (from->pub.id == part->origin.node) {
            rumour_ack(core, part->origin); /* our first acknowledgement got lost */
        }
        return;
    }
    /* A small write must not overtake a large one that comes by stream, because it may refer to it.
     */
    struct member *origin = member_find(core, part->origin.node);
    if (have < part->first_seq - 1 && origin != NULL && member_is_up(origin) &&
        core->now.mono_ms < origin->ordered_until_ms) {
        origin->pull = true; /* a running session may end before this write */
        return;
    }
    bool changed = false;
    bool complete = true;
    for (size_t i = 0; i < part->row_count; i++) {
        core->counters[COUNT_rows_received].value++;
        complete = apply_row(core, part->rows[i], true, &changed) && complete;
    }
    if (complete && have >= part->first_seq - 1) {
        apply_advance(core, part->origin, part->last_seq);
        changed = true;
    } else if (changed) {
        sync_gap(core);
    }
    if (changed) {
        (void)rumour_change_set(core, part, false); /* it came in a datagram */
    }
}
