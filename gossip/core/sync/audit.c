/*
 * Rows that differ although the frontiers are equal, or although sessions change nothing any more.
 *
 * The opener sends the sums of all buckets, the acceptor names those that differ, and both send
 * what they hold in them; the merge rule does the rest. No frontier moves. That is the rule where
 * one side was away for so long that the other has forgotten its deletions: it answers that such
 * rows are gone (absence.c). Any other repaired row is a sign of damage or of a node that reused
 * its numbers (damage.h), and is reported. Source: clustering notes 2.4, rule 5.
 */
#include "gossip/core/core.h"
#include "node/base/mem.h"

void audit_on_open(struct gossip *core, struct stream *stream, const struct gossip_part *open)
{
    size_t uncovered = 0;
    for (const struct kv_origin *at = core->kv.origins; at != NULL; at = at->hh.next) {
        uncovered += MIN(at->collected, at->frontier) != 0 ? 1 : 0;
    }
    for (size_t i = 0; i < open->frontier_count; i++) {
        const struct kv_origin *origin = kv_find_origin(&core->kv, open->frontier[i].origin);
        uint64_t needed = origin != NULL ? MIN(origin->collected, origin->frontier) : 0;
        uncovered -= needed != 0 && open->frontier[i].seq >= needed ? 1 : 0;
    }
    stream->trust = damage_trust(core, member_find(core, stream->peer), uncovered == 0);
}

void audit_ask(struct gossip *core, struct stream *stream)
{
    struct gossip_part part = {
        .kind = PART_AUDIT,
        .hashes = core->kv.buckets,
        .hash_count = MSG_BUCKETS,
    };
    stream_parts(core, stream, &part, 1);
}

static void plan(struct gossip *core, struct stream *stream, const uint32_t *buckets, size_t count)
{
    bool wanted[MSG_BUCKETS] = {false};
    for (size_t i = 0; i < count; i++) {
        wanted[buckets[i] % MSG_BUCKETS] = true;
    }
    stream->entries = row_table_numbers(&core->kv.rows, wanted, &stream->entry_count);
    pages_select(core, stream, buckets, count);
    stream->planned = true;
    sync_pump(core, stream);
}

void audit_on_hashes(struct gossip *core, struct stream *stream, const struct gossip_part *part)
{
    if (stream->use != STREAM_AUDIT || !stream->inbound || stream->planned ||
        part->hash_count != MSG_BUCKETS) {
        stream_end(core, stream, true);
        return;
    }
    uint32_t differ[MSG_BUCKETS]; /* all at once: the guard of absence.c weighs a session */
    size_t count = 0;
    for (uint32_t i = 0; i < MSG_BUCKETS; i++) {
        if (part->hashes[i] != core->kv.buckets[i]) {
            differ[count++] = i;
        }
    }
    struct gossip_part reply = {.kind = PART_BUCKETS, .buckets = differ, .bucket_count = count};
    stream_parts(core, stream, &reply, 1);
    plan(core, stream, differ, count);
}

void audit_on_buckets(struct gossip *core, struct stream *stream, const struct gossip_part *part)
{
    if (stream->use != STREAM_AUDIT || stream->inbound || stream->planned) {
        stream_end(core, stream, true);
        return;
    }
    plan(core, stream, part->buckets, part->bucket_count);
}

/*
 * A new row above the frontier is left to a rumor or a sync, which brings the rest of its
 * change-set.
 */
static bool is_repair(const struct gossip *core, const struct row *row)
{
    const struct kv_entry *entry = kv_find(&core->kv, row->kind, row->id, row->id_len);
    return row->dot.seq <= kv_frontier(&core->kv, row->dot.origin) ||
           (entry != NULL && row_compare(row, entry->row) <= 0);
}

/* False: the table is full. */
static bool merge_row(struct gossip *core, const struct stream *stream, const struct row *row)
{
    bool changed = false;
    bool is_trusted = stream->trust == TRUST_ALL ||
                      (stream->trust == TRUST_ABOVE_FLOOR && row->hlc > core->kv.floor);
    if (row_is_live(row) && is_trusted && absence_verdict(core, row) == EVIDENCE_UNKNOWN) {
        return apply_to_table(core, row, true, &changed);
    }
    return apply_row(core, row, true, &changed);
}

void audit_on_rows(struct gossip *core, struct stream *stream, const struct gossip_part *part)
{
    const struct row **rows = mem_array(part->row_count, sizeof(*rows));
    struct gossip_part repairs = {.rows = rows};
    for (size_t i = 0; i < part->row_count; i++) {
        const struct row *row = part->rows[i];
        uint64_t root = core->kv.audit_root;
        if (!is_repair(core, row)) {
            continue;
        }
        if (!merge_row(core, stream, row)) {
            mem_free(rows);
            stream_end(core, stream, true); /* the table is full */
            return;
        }
        rows[repairs.row_count++] = row;
        if (core->kv.audit_root != root) {
            stream->repairs++;
            core_count(core, COUNT_audit_repairs);
        }
    }
    absence_answer(core, stream, &repairs);
    mem_free(rows);
}

bool audit_pump(struct gossip *core, struct stream *stream)
{
    while (stream->entry_next < stream->entry_count) {
        if (stream->credit == 0) {
            return false;
        }
        struct chunk chunk;
        chunk.row_count = 0;
        chunk.bytes = 0;
        while (stream->entry_next < stream->entry_count) {
            const struct kv_entry *entry =
                row_table_at(&core->kv.rows, stream->entries[stream->entry_next]);
            if (entry != NULL && !chunk_add(core, &chunk, entry->row)) {
                break;
            }
            stream->entry_next++;
        }
        if (chunk.row_count != 0) {
            chunk_send(core, stream, &chunk, core_origin(core), 0);
        }
    }
    return pages_send(core, stream);
}
