/*
 * Collects tombstones and exchanges inventories. collect.h has the numbered rules.
 */
#include "gossip/core/collect.h"

#include "gossip/core/core.h"
#include "node/base/hash.h"
#include "node/base/mem.h"

#include <stdlib.h>
#include <string.h>

enum {
    STEP_ROWS = 2000,
    STEP_GAP_MS = 5,
    PASS_GAP_MS = 250,
};

/* Part of the protocol: nodes compare these hashes. */
static const uint64_t inventory_key = 0x696e76656e746f72U;

static bool reads_inventories(const struct member *member)
{
    return strncmp(member->pub.version, "0.1.", 4) != 0;
}

/* ---- collection ---- */

/* Rule 5. */
static bool is_paused(struct gossip *core)
{
    const struct member *old = NULL;
    for (size_t i = 1; i < core->member_count && old == NULL; i++) {
        old = reads_inventories(core->members[i]) ? NULL : core->members[i];
    }
    if (old != NULL && !core->collect.paused) {
        core_event(core, GOSSIP_EVENT_WARNING, old,
                   "deleted endpoints stay in memory and on disk until %s (version %s) is upgraded "
                   "or forgotten",
                   old->pub.name, old->pub.version);
    }
    core->collect.paused = old != NULL;
    return core->collect.paused;
}

/* Rules 1 and 4. A tombstone from a fast clock stays, so that a new write is dated after it. */
static bool is_collectable(const struct gossip *core, const struct row *row)
{
    for (uint32_t i = 0; i < row->vector_len; i++) {
        const struct kv_origin *origin = kv_find_origin(&core->kv, row->vector[i].origin);
        if (row->vector[i].seq > MIN(origin->frontier, origin->stored) || origin->churn_rows == 1) {
            return false;
        }
    }
    return hlc_wall_ms(row->hlc) < core->now.wall_ms;
}

/* Continues a pass over the tombstones, oldest first. Returns true at its end. */
static bool collect_step(struct gossip *core)
{
    struct collect_pass *pass = &core->collect.pass;
    const struct seqmap *graves = &core->kv.churn_graves;
    for (int i = 0; i < STEP_ROWS; i++) {
        const struct seqmap_node *node = seqmap_above(graves, pass->hlc, pass->no);
        if (node == NULL || graves->count <= core->settings.churn_tombstones + pass->skipped) {
            return true;
        }
        pass->hlc = node->seq;
        pass->no = node->tie;
        struct kv_entry *entry = row_table_at(&core->kv.rows, node->tie);
        if (is_collectable(core, entry->row)) {
            kv_collect(&core->kv, entry);
            core_count(core, COUNT_rows_purged);
        } else {
            pass->skipped++;
        }
    }
    return false;
}

void collect_tick(struct gossip *core)
{
    struct collect *collect = &core->collect;
    if (core->kv.churn_graves.count <= core->settings.churn_tombstones) {
        return; /* the probe timer brings the next tick */
    }
    if (core->now.mono_ms >= collect->next_ms) {
        uint64_t gap = STEP_GAP_MS;
        if (is_paused(core) || collect_step(core)) {
            gap = PASS_GAP_MS + collect->pass.skipped / 32; /* limits the CPU of futile passes */
            collect->pass = (struct collect_pass){0};
        }
        collect->next_ms = core->now.mono_ms + gap;
    }
    core_wake(core, collect->next_ms);
}

void collect_remove(struct gossip *core, struct kv_entry *entry)
{
    struct row old = *entry->row;
    kv_collect(&core->kv, entry);
    core_count(core, COUNT_rows_let_go);
    core->ops->applied(core->ctx, entry->row, &old);
}

bool collect_drops(struct gossip *core, const struct row *row)
{
    struct kv *kv = &core->kv;
    if (row->kind != kv->churn_kind || !row_is_live(row) ||
        row->dot.seq > kv_frontier(kv, row->dot.origin) || MUTANT(MUTANT_COLLECTED_RETURNS)) {
        return false;
    }
    struct kv_entry *entry = kv_find(kv, row->kind, row->id, row->id_len);
    if (entry != NULL && row_compare(row, entry->row) <= 0) {
        return false;
    }
    if (entry != NULL && row_is_live(entry->row)) {
        if (core->ops->concurrent != NULL && !kv_has_seen(row, &entry->row->dot)) {
            core->ops->concurrent(core->ctx, entry->row, row);
        }
        collect_remove(core, entry);
    }
    kv_note_collected(kv, row);
    return true;
}

/* ---- sending an inventory ---- */

static uint64_t key_hash(const struct row *row)
{
    return hash_sip64(inventory_key, inventory_key, row->id, row->id_len);
}

bool inventory_takes_mark(struct gossip *core, struct stream *stream,
                          const struct sync_range *range, uint64_t seq)
{
    struct inventory *inventory = &stream->inventory;
    const struct member *peer = member_find(core, stream->peer);
    if (core->kv.churn_kind == 0 ||
        range->peer_seq >= MIN(range->origin->collected, range->origin->frontier) || peer == NULL ||
        !reads_inventories(peer)) {
        return false;
    }
    inventory->marks =
        mem_grow(inventory->marks, inventory->mark_count + 1, sizeof(*inventory->marks));
    inventory->marks[inventory->mark_count++] = (struct msg_reached){
        .dot = {range->origin->origin, seq},
        .known = range->origin->collected,
    };
    return true;
}

struct own_keys {
    uint16_t kind;
    struct inventory *inventory;
};

static bool add_own_key(void *arg, const struct row *row)
{
    const struct own_keys *keys = arg;
    if (row->kind == keys->kind && (row->flags & ROW_TOMBSTONE) == 0) {
        keys->inventory->own[keys->inventory->own_count++] = key_hash(row);
    }
    return true;
}

/* The keys and the frontier must describe the same moment. */
static void take_snapshot(const struct kv *kv, struct inventory *inventory)
{
    inventory->own = mem_array(kv->live_rows + kv->quarantined + 1, sizeof(*inventory->own));
    row_table_each(&kv->rows, add_own_key, &(struct own_keys){kv->churn_kind, inventory});
    inventory->frontier = mem_array(kv->frontier_count, sizeof(*inventory->frontier));
    for (const struct kv_origin *at = kv->origins; at != NULL; at = at->hh.next) {
        if (at->frontier != 0) {
            inventory->frontier[inventory->frontier_count++] =
                (struct dot){at->origin, at->frontier};
        }
    }
}

bool inventory_send(struct gossip *core, struct stream *stream)
{
    struct inventory *inventory = &stream->inventory;
    if (inventory->mark_count == 0) {
        return true;
    }
    if (inventory->own == NULL) {
        take_snapshot(&core->kv, inventory);
    }
    while (inventory->own_count != 0) {
        if (stream->credit == 0) {
            return false;
        }
        size_t count = MIN(inventory->own_count, (size_t)MSG_BUCKETS);
        inventory->own_count -= count;
        struct gossip_part keys = {
            .kind = PART_KEYS,
            .hashes = inventory->own + inventory->own_count,
            .hash_count = count,
        };
        stream->credit--;
        stream_parts(core, stream, &keys, 1);
    }
    struct gossip_part end = {
        .kind = PART_INVENTORY,
        .frontier = inventory->frontier,
        .frontier_count = inventory->frontier_count,
        .reached = inventory->marks,
        .reached_count = inventory->mark_count,
    };
    stream_parts(core, stream, &end, 1);
    return true;
}

/* ---- receiving an inventory ---- */

static int compare_hashes(const void *a, const void *b)
{
    uint64_t left = *(const uint64_t *)a;
    uint64_t right = *(const uint64_t *)b;
    return (left > right) - (left < right);
}

static bool is_listed(const struct inventory *inventory, const struct row *row)
{
    uint64_t hash = key_hash(row);
    return inventory->peer_count != 0 && bsearch(&hash, inventory->peer, inventory->peer_count,
                                                 sizeof(hash), compare_hashes) != NULL;
}

/* Removes the unlisted rows that one entry of the peer's frontier covers. */
static void remove_unlisted(struct gossip *core, const struct inventory *inventory,
                            const struct dot *covered)
{
    const struct kv_origin *origin = kv_find_origin(&core->kv, covered->origin);
    if (origin == NULL || origin->churn_rows == 0) {
        return;
    }
    const struct seqmap_node *node = seqmap_above(&origin->writes, 0, 0);
    while (node != NULL) {
        const struct seqmap_node at = *node;
        struct row *row = row_table_copy(&core->kv.rows, at.tie);
        if (row->kind == core->kv.churn_kind && row_is_live(row) && row->dot.seq <= covered->seq &&
            origin_compare(row->dot.origin, covered->origin) == 0 && !is_listed(inventory, row)) {
            collect_remove(core, row_table_at(&core->kv.rows, at.tie));
        }
        mem_free(row);
        node = seqmap_above(&origin->writes, at.seq, at.tie);
    }
}

void inventory_apply(struct gossip *core, struct inventory *inventory)
{
    if (inventory->peer_count != 0) {
        qsort(inventory->peer, inventory->peer_count, sizeof(*inventory->peer), compare_hashes);
    }
    for (size_t i = 0; i < inventory->peer_frontier_count; i++) {
        remove_unlisted(core, inventory, &inventory->peer_frontier[i]);
    }
    for (size_t i = 0; i < inventory->peer_mark_count; i++) {
        const struct msg_reached *mark = &inventory->peer_marks[i];
        if (mark->dot.origin.node != 0 && mark->dot.origin.generation != 0) {
            kv_raise_collected(&core->kv, mark->dot.origin, mark->known);
            apply_advance(core, mark->dot.origin, mark->dot.seq);
        }
    }
}

void inventory_receive(struct gossip *core, struct stream *stream, const struct gossip_part *part)
{
    struct inventory *inventory = &stream->inventory;
    size_t count = inventory->peer_count + part->hash_count;
    if (stream->use != STREAM_SYNC || count > KV_ROWS_MAX || inventory->peer_marks != NULL) {
        stream_end(core, stream, true);
    } else if (part->kind == PART_INVENTORY) {
        inventory->peer_frontier_count = part->frontier_count;
        inventory->peer_frontier =
            mem_dup(part->frontier, part->frontier_count * sizeof(*part->frontier));
        inventory->peer_mark_count = part->reached_count;
        inventory->peer_marks =
            mem_dup(part->reached, part->reached_count * sizeof(*part->reached));
    } else if (part->hash_count != 0) {
        inventory->peer = mem_grow(inventory->peer, count, sizeof(*inventory->peer));
        memcpy(inventory->peer + inventory->peer_count, part->hashes,
               part->hash_count * sizeof(*inventory->peer));
        inventory->peer_count = count;
        stream->owed++;
    }
}

void inventory_deinit(struct inventory *inventory)
{
    MEM_FREE(inventory->marks);
    MEM_FREE(inventory->frontier);
    MEM_FREE(inventory->own);
    MEM_FREE(inventory->peer);
    MEM_FREE(inventory->peer_frontier);
    MEM_FREE(inventory->peer_marks);
}
