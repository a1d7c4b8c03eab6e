/*
 * Others' writes into the table.
 *
 * order.c and commit.c decide when rows are merged, and absence.c handles those that come too late.
 * The frontier moves only where nothing can be missing below it: a change-set that follows on what
 * we have, or the mark at the end of a sync.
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
    if (collect_covers_kind(core, lost->kind) && (lost->flags & ROW_TOMBSTONE) != 0 &&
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
    *ret_changed = *ret_changed || change.effect != KV_SAME;
    if (row->kind == COLLECT_MARKER_KIND) {
        core->collect.has_marker = core->kv.object_kinds != 0;
        mem_free(change.old);
        return true;
    }
    if (change.concurrent && core->started) {
        tell_concurrent(core, &change, row);
    }
    if (change.effect == KV_ROW) {
        core_count(core, COUNT_rows_applied);
        inventory_note_change(core, change.row, change.old);
        core->ops->applied(core->ctx, change.row, change.old);
        if (!MUTANT(MUTANT_OLD_ROWS_KEPT)) {
            mem_free(change.old);
        }
    } else if (change.effect == KV_VECTOR && row->kind == core->settings.vector_kind) {
        core->ops->applied(core->ctx, change.row, change.row);
    }
    return true;
}

bool apply_row(struct gossip *core, const struct row *row, bool persist, bool *ret_changed)
{
    check_own(core, row);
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

void apply_note_waiting(struct gossip *core, const struct row *row)
{
    check_own(core, row);
    struct kv_origin *origin = kv_get_origin(&core->kv, row->dot.origin);
    if (origin != NULL) {
        origin->waiting = MAX(origin->waiting, row->dot.seq);
    }
}
