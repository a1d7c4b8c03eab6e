/*
 * Holds early change-sets back until the writes before them have arrived; see order.h.
 */
#include "gossip/core/order.h"

#include "gossip/core/core.h"
#include "node/base/mem.h"

#include <utlist.h>

enum {
    FETCH_AFTER_MS = 300, /* the missing rumor may be on another path */
    EARLY_LIFE_MS = 10000,
};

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

/* ---- dependencies ---- */

static bool is_covered(const struct gossip *core, const struct gossip_part *part)
{
    return kv_frontier(&core->kv, part->origin) >= part->last_seq;
}

static bool follows_on(const struct gossip *core, const struct gossip_part *part)
{
    return kv_frontier(&core->kv, part->origin) >= part->first_seq - 1;
}

/* The writer was reverted, and this node has the history that it lost. */
static bool is_forked(const struct gossip *core, const struct gossip_part *part)
{
    uint64_t receipt = receipt_at_frontier(kv_find_origin(&core->kv, part->origin));
    return follows_on(core, part) && receipt != 0 && part->previous != 0 &&
           receipt != part->previous;
}

static bool is_due(const struct gossip *core, const struct gossip_part *part)
{
    for (size_t i = 0; i < part->frontier_count && !MUTANT(MUTANT_NO_DEPENDENCIES); i++) {
        if (kv_frontier(&core->kv, part->frontier[i].origin) < part->frontier[i].seq) {
            return false;
        }
    }
    return !gossip_is_applying(core) && !is_forked(core, part) &&
           (follows_on(core, part) || MUTANT(MUTANT_RUMOUR_SKIPS)) &&
           order_admits(core, part->rows, part->row_count);
}

bool order_admits(const struct gossip *core, const struct row *const *rows, size_t count)
{
    return !core->defers || count == 0 ||
           (core->ops->admits != NULL && core->ops->admits(core->ctx, rows, count));
}

void order_note_implied(struct gossip *core, const struct gossip_part *part)
{
    for (size_t i = 0; i < part->frontier_count; i++) {
        struct kv_origin *origin = kv_find_origin(&core->kv, part->frontier[i].origin);
        if (origin != NULL) {
            origin->implied = MAX(origin->implied, part->frontier[i].seq);
        }
    }
}

/* Rows above the frontier are in force too, such as those of a peer that withheld its mark. A write
 * that only a vector names does not count: receivers would take it as implied by the change-set,
 * although a sync from this node brings the change-set without it. */
static uint64_t highest_in_force(const struct kv *kv, const struct kv_origin *origin)
{
    uint64_t highest = origin->frontier;
    struct seqmap_node at = {MAX(highest, origin->implied), UINT32_MAX};
    const struct seqmap_node *next = NULL;
    while (origin->versions != 0 &&
           (next = seqmap_above(&origin->writes, at.seq, at.tie)) != NULL) {
        at = *next;
        struct row *row = row_table_copy(&kv->rows, at.tie);
        if (origin_compare(row->dot.origin, origin->origin) == 0) {
            highest = MAX(highest, row->dot.seq);
        }
        mem_free(row);
    }
    return highest;
}

struct dot *order_dependencies(const struct gossip *core, size_t *ret_count)
{
    struct origin own = core_origin(core);
    struct dot *dots = NULL;
    size_t count = 0;
    for (const struct kv_origin *origin = core->kv.origins; origin != NULL;
         origin = origin->hh.next) {
        uint64_t seq = highest_in_force(&core->kv, origin);
        if (seq > origin->implied && origin_compare(origin->origin, own) != 0) {
            dots = mem_grow(dots, count + 1, sizeof(*dots));
            dots[count++] = (struct dot){origin->origin, seq};
        }
    }
    *ret_count = count;
    return dots;
}

/* ---- applying ---- */

static void apply_change_set(struct gossip *core, const struct gossip_part *part)
{
    bool changed = false;
    bool complete = true;
    for (size_t i = 0; i < part->row_count; i++) {
        core_count(core, COUNT_rows_received);
        complete = apply_row(core, part->rows[i], true, &changed) && complete;
    }
    if (complete && follows_on(core, part)) {
        apply_advance(core, part->origin, part->last_seq);
    }
    if (is_covered(core, part)) {
        order_note_implied(core, part);
    }
    if (changed || is_covered(core, part)) {
        (void)rumour_change_set(core, part, false); /* it fits: it came in a datagram */
    }
}

static void early_free(struct gossip *core, struct early_change_set *early)
{
    DL_DELETE(core->order.early, early);
    core->order.early_count--;
    rumour_free_part(&early->part);
    mem_free(early);
}

void order_release(struct gossip *core)
{
    bool applied = true;
    while (applied) {
        applied = false;
        struct early_change_set *early = NULL;
        struct early_change_set *next = NULL;
        DL_FOREACH_SAFE (core->order.early, early, next) {
            if (is_covered(core, &early->part)) {
                order_note_implied(core, &early->part);
                early_free(core, early);
            } else if (is_due(core, &early->part)) {
                apply_change_set(core, &early->part);
                early_free(core, early);
                applied = true;
            }
        }
    }
}

static void hold(struct gossip *core, const struct gossip_part *part, const struct member *from)
{
    struct order *order = &core->order;
    for (size_t i = 0; i < part->row_count; i++) {
        apply_note_waiting(core, part->rows[i]);
    }
    struct early_change_set *early = NULL;
    DL_FOREACH (order->early, early) {
        if (early->part.last_seq == part->last_seq &&
            origin_compare(early->part.origin, part->origin) == 0) {
            early->sender = from->pub.id; /* the earlier sender may be dead */
            return;
        }
    }
    if (order->early_count == EARLY_MAX) {
        core_count(core, COUNT_rumours_dropped);
        return;
    }
    early = mem_new(sizeof(*early));
    early->sender = from->pub.id;
    early->arrived_ms = core->now.mono_ms;
    early->part = rumour_copy_part(part);
    DL_APPEND(order->early, early);
    order->early_count++;
    core_count(core, COUNT_rumours_held);
    core_wake(core, MAX(core->now.mono_ms + FETCH_AFTER_MS, order->fetch_ms));
}

void order_receive(struct gossip *core, const struct gossip_part *part, struct member *from)
{
    core_count(core, COUNT_rumours_received);
    if (!is_well_formed(part)) {
        core_count(core, COUNT_datagrams_refused);
    } else if (is_covered(core, part)) {
        order_note_implied(core, part);
        if (from->pub.id == part->origin.node) {
            rumour_ack(core, part->origin); /* the first acknowledgement may have been lost */
        }
    } else if (is_forked(core, part)) {
        rumour_ack(core, part->origin); /* the receipt tells the writer */
    } else if (is_due(core, part)) {
        apply_change_set(core, part);
        order_release(core);
    } else {
        hold(core, part, from);
    }
}

/* ---- fetching what is missing ---- */

void order_tick(struct gossip *core)
{
    struct order *order = &core->order;
    uint64_t now = core->now.mono_ms;
    while (order->early != NULL && now >= order->early->arrived_ms + EARLY_LIFE_MS) {
        early_free(core, order->early);
    }
    if (order->early == NULL) {
        return;
    }
    order->fetch_ms = MAX(order->fetch_ms, order->early->arrived_ms + FETCH_AFTER_MS);
    if (now >= order->fetch_ms) {
        order->fetch_ms = now + FETCH_AFTER_MS;
        const struct early_change_set *early = NULL;
        DL_FOREACH (order->early, early) {
            struct member *sender = member_find(core, early->sender);
            if (sender != NULL && sync_start(core, sender, STREAM_SYNC)) {
                break;
            }
        }
    }
    core_wake(core, order->fetch_ms);
}

void order_deinit(struct gossip *core)
{
    while (core->order.early != NULL) {
        early_free(core, core->order.early);
    }
}
