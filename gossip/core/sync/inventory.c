/*
 * Sends, receives and applies inventories; see inventory.h.
 */
#include "gossip/core/sync/inventory.h"

#include "gossip/core/core.h"
#include "node/base/capability.h"
#include "node/base/hash.h"
#include "node/base/mem.h"

/* Part of the protocol: nodes compare these hashes. */
static const uint64_t inventory_key = 0x696e76656e746f72U;

/* An inventory that lists this value also lists the keys of settings.object_kinds. */
static const uint64_t has_objects_hash = 0x6f626a6563747331U;

/* Version 0.2 knows the hashes of the churn kind. */
static uint64_t key_hash(const struct gossip *core, const struct row *row)
{
    uint64_t kind = row->kind == core->kv.churn_kind ? 0 : row->kind;
    return hash_sip64(inventory_key, inventory_key ^ kind, row->id, row->id_len);
}

static bool has_kind(const struct gossip *core, bool has_objects, const struct row *row)
{
    return row->kind == core->kv.churn_kind ||
           (has_objects && kv_is_object_kind(&core->kv, row->kind));
}

/* ---- sets ---- */

/* The slot that has the hash, or the free one for it. The seed keeps chosen ids from clustering. */
static uint64_t *slot_of(const struct gossip *core, const struct key_set *set, uint64_t hash)
{
    size_t at = hash_mix64(hash ^ core->kv.rows.seed) & (set->slot_count - 1);
    while (set->slots[at] != 0 && set->slots[at] != hash) {
        at = (at + 1) & (set->slot_count - 1);
    }
    return &set->slots[at];
}

static bool set_has(const struct gossip *core, const struct key_set *set, uint64_t hash)
{
    return set->count != 0 && *slot_of(core, set, MAX(hash, (uint64_t)1)) != 0;
}

/* Returns false if the set has the hash already. */
static bool set_add(const struct gossip *core, struct key_set *set, uint64_t hash)
{
    if (set->count >= set->slot_count / 4 * 3) {
        struct key_set old = *set;
        set->slot_count = MAX(2 * old.slot_count, (size_t)16);
        set->slots = mem_array(set->slot_count, sizeof(*set->slots));
        for (size_t i = 0; i < old.slot_count; i++) {
            if (old.slots[i] != 0) {
                *slot_of(core, set, old.slots[i]) = old.slots[i];
            }
        }
        mem_free(old.slots);
    }
    hash = MAX(hash, (uint64_t)1);
    uint64_t *slot = slot_of(core, set, hash);
    bool is_new = *slot == 0;
    *slot = hash;
    set->count += is_new ? 1 : 0;
    return is_new;
}

/* ---- sending ---- */

bool inventory_takes_mark(struct gossip *core, struct stream *stream,
                          const struct sync_range *range, uint64_t seq)
{
    struct inventory_out *inventory = &stream->inventory_out;
    const struct member *peer = member_find(core, stream->peer);
    if ((core->kv.churn_kind == 0 && !stream->has_evidence) ||
        range->peer_seq >= MIN(range->origin->collected, range->origin->frontier) || peer == NULL ||
        version_lacks(peer->pub.version, CAPABILITY_COLLECTED_ENDPOINTS)) {
        return false;
    }
    inventory->has_objects =
        core->collect.has_marker && !version_lacks(peer->pub.version, CAPABILITY_COLLECTED_OBJECTS);
    inventory->marks =
        mem_grow(inventory->marks, inventory->mark_count + 1, sizeof(*inventory->marks));
    inventory->marks[inventory->mark_count++] = (struct msg_reached){
        .dot = {range->origin->origin, seq},
        .known = range->origin->collected,
    };
    return true;
}

static void add_pending(struct inventory_out *inventory, uint64_t hash)
{
    size_t count = inventory->pending_count++;
    if ((count & (count - 1)) == 0) {
        inventory->pending = mem_grow(inventory->pending, 2 * count + 1, sizeof(hash));
    }
    inventory->pending[count] = hash;
}

static void begin_walk(const struct kv *kv, struct inventory_out *inventory)
{
    inventory->frontier = mem_array(kv->frontier_count + 1, sizeof(*inventory->frontier));
    for (const struct kv_origin *at = kv->origins; at != NULL; at = at->hh.next) {
        if (at->frontier != 0) {
            inventory->frontier[inventory->frontier_count++] =
                (struct dot){at->origin, at->frontier};
        }
    }
    if (inventory->has_objects) {
        add_pending(inventory, has_objects_hash);
    }
}

void inventory_note_change(struct gossip *core, const struct row *row, const struct row *old)
{
    for (struct stream *stream = core->streams; stream != NULL; stream = stream->hh.next) {
        struct inventory_out *inventory = &stream->inventory_out;
        if (inventory->frontier == NULL || !has_kind(core, inventory->has_objects, row)) {
            continue;
        }
        uint64_t hash = key_hash(core, row);
        if (set_add(core, &inventory->changed, hash) && old != NULL && row_is_live(old)) {
            add_pending(inventory, hash);
        }
    }
}

/* Visits a bounded number of entries. Returns the number of hashes, at most MSG_BUCKETS. */
static size_t fill_chunk(struct gossip *core, struct stream *stream, uint64_t *hashes)
{
    struct inventory_out *inventory = &stream->inventory_out;
    size_t count = 0;
    for (size_t left = MIN(2 * core->slice_rows, (size_t)MSG_BUCKETS); left != 0; left--) {
        if (inventory->pending_count != 0) {
            hashes[count++] = inventory->pending[--inventory->pending_count];
            continue;
        }
        if (inventory->range == stream->range_count) {
            break;
        }
        const struct kv_origin *origin = stream->ranges[inventory->range].origin;
        const struct seqmap_node *node =
            seqmap_above(&origin->writes, inventory->seq, inventory->tie);
        inventory->seq = node != NULL ? node->seq : 0;
        inventory->tie = node != NULL ? node->tie : 0;
        if (node == NULL) {
            inventory->range++;
            continue;
        }
        const struct row *row = row_table_at(&core->kv.rows, node->tie)->row;
        if (has_kind(core, inventory->has_objects, row) && row_is_live(row) &&
            origin_compare(row->dot.origin, origin->origin) == 0) {
            hashes[count] = key_hash(core, row);
            count += set_has(core, &inventory->changed, hashes[count]) ? 0 : 1;
        }
    }
    return count;
}

bool inventory_send(struct gossip *core, struct stream *stream)
{
    struct inventory_out *inventory = &stream->inventory_out;
    if (inventory->mark_count == 0) {
        return true;
    }
    if (inventory->frontier == NULL) {
        begin_walk(&core->kv, inventory);
        inventory->range = core->kv.churn_kind != 0 ? 0 : stream->range_count; /* only records */
    }
    if (!pages_send(core, stream)) {
        return false;
    }
    while (inventory->range != stream->range_count || inventory->pending_count != 0) {
        if (stream->credit == 0) {
            return false;
        }
        uint64_t hashes[MSG_BUCKETS];
        size_t count = fill_chunk(core, stream, hashes);
        if (count == 0) {
            hashes[count++] = 0; /* an empty chunk earns no credit */
        }
        struct gossip_part keys = {.kind = PART_KEYS, .hashes = hashes, .hash_count = count};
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
    inventory_out_deinit(inventory);
    return true;
}

/* ---- receiving ---- */

bool inventory_receive(struct gossip *core, struct stream *stream, const struct gossip_part *part)
{
    struct inventory_in *inventory = &stream->inventory_in;
    if (stream->use != STREAM_SYNC || stream->committed || inventory->marks != NULL ||
        inventory->keys.count + part->hash_count > KV_ROWS_MAX) {
        return false;
    }
    if (part->kind == PART_KEYS) {
        for (size_t i = 0; i < part->hash_count; i++) {
            (void)set_add(core, &inventory->keys, part->hashes[i]);
        }
        stream->owed += part->hash_count != 0 ? 1 : 0;
        stage_note_progress(core, stream);
        return true;
    }
    inventory->frontier_count = part->frontier_count;
    inventory->frontier = mem_dup(part->frontier, part->frontier_count * sizeof(*part->frontier));
    inventory->has_evidence = stream->has_evidence;
    inventory->marks = mem_array(part->reached_count + 1, sizeof(*part->reached));
    for (size_t i = 0; i < part->reached_count; i++) {
        const struct msg_reached *mark = &part->reached[i];
        if (mark->dot.origin.node == 0 || mark->dot.origin.generation == 0) {
            continue;
        }
        inventory->marks[inventory->mark_count++] = *mark;
        if (!stage_mark(member_find(core, stream->peer), mark->dot)) {
            return false;
        }
    }
    return true;
}

/* Runs after the session's rows and before its marks. */
static void begin_checks(struct gossip *core, struct inventory_in *inventory)
{
    const uint64_t kept = core->settings.churn_tombstones;
    uint64_t missed = 0;
    for (size_t i = 0; i < inventory->frontier_count; i++) {
        const struct dot *dot = &inventory->frontier[i];
        missed += MIN(dot->seq - MIN(dot->seq, kv_frontier(&core->kv, dot->origin)), kept + 1);
    }
    inventory->is_far_ahead = missed > kept;
    inventory->has_begun = true;
    if (!inventory->has_evidence) {
        absence_unrecorded(core, 0, true, set_has(core, &inventory->keys, has_objects_hash));
    }
}

/* A row that stays in force is left to the next audit, which restores it on the peer or holds it.
 */
static void settle_unlisted(struct gossip *core, const struct inventory_in *inventory,
                            struct kv_entry *entry)
{
    enum evidence_verdict verdict = absence_verdict(core, entry->row);
    if (verdict == EVIDENCE_DELETED) {
        collect_remove(core, entry);
    } else if (verdict == EVIDENCE_UNKNOWN && inventory->is_far_ahead) {
        absence_quarantine(core, entry);
    }
}

bool inventory_check_next(struct gossip *core, struct inventory_in *inventory)
{
    if (inventory->marks == NULL) {
        return false;
    }
    if (!inventory->has_begun) {
        begin_checks(core, inventory);
    }
    if (inventory->checked == inventory->frontier_count) {
        for (size_t i = 0; i < inventory->mark_count; i++) {
            kv_raise_collected(&core->kv, inventory->marks[i].dot.origin,
                               inventory->marks[i].known);
        }
        return false;
    }
    const struct dot *covered = &inventory->frontier[inventory->checked];
    const struct kv_origin *origin = kv_find_origin(&core->kv, covered->origin);
    const struct seqmap_node *node =
        origin != NULL ? seqmap_above(&origin->writes, inventory->seq, inventory->tie) : NULL;
    inventory->seq = node != NULL ? node->seq : 0;
    inventory->tie = node != NULL ? node->tie : 0;
    if (node == NULL) {
        inventory->checked++;
        return true;
    }
    struct kv_entry *entry = row_table_at(&core->kv.rows, node->tie);
    const struct row *row = entry->row;
    if (!row_is_live(row) || row->dot.seq > covered->seq ||
        origin_compare(row->dot.origin, covered->origin) != 0) {
        return true;
    }
    if (has_kind(core, set_has(core, &inventory->keys, has_objects_hash), row)) {
        if (!set_has(core, &inventory->keys, key_hash(core, row))) {
            settle_unlisted(core, inventory, entry);
        }
    } else if (!collect_covers_kind(core, row->kind) && row->hlc <= core->commit.floor &&
               absence_verdict(core, row) == EVIDENCE_DELETED) {
        /* Only the rows of collected kinds outlive a later deletion, so this one needs no list. */
        collect_remove(core, entry);
    }
    return true;
}

void inventory_out_deinit(struct inventory_out *inventory)
{
    mem_free(inventory->marks);
    mem_free(inventory->frontier);
    mem_free(inventory->changed.slots);
    mem_free(inventory->pending);
    *inventory = (struct inventory_out){0};
}

void inventory_in_deinit(struct inventory_in *inventory)
{
    mem_free(inventory->keys.slots);
    mem_free(inventory->frontier);
    mem_free(inventory->marks);
    *inventory = (struct inventory_in){0};
}
