/*
 * The sending half of a sync session: what the table has beyond the peer's frontier.
 *
 * For each origin, the sender walks its latest writes in ascending order and sends the rows that
 * those keys hold now. The table keeps changing meanwhile, but a key that is overwritten moves to
 * the end of its new writer's order (kv.h), ahead of that cursor. The walk ends at a moment when
 * every cursor is at its end. The peer has then been sent the whole table of that moment, and the
 * marks say its frontier.
 *
 * A key with several writers is in the order of each, but its row is sent only once.
 *
 * A peer that kept the rows of a session that was cut says how far they go (`reached`).
 */
#include "gossip/core/core.h"
#include "node/base/mem.h"

enum {
    MARKS_PER_MSG = 128,
    SKIPPED_MAX = 128, /* then a row is repeated, so that credit also limits the time of an event */
};

/* ---- chunks ---- */

bool chunk_add(const struct gossip *core, struct chunk *chunk, const struct row *row)
{
    size_t size = msg_row_size(row);
    if (chunk->row_count == core->chunk_rows ||
        (chunk->row_count != 0 && chunk->bytes + size > MSG_CHUNK_BYTES)) {
        return false;
    }
    chunk->rows[chunk->row_count++] = row;
    chunk->bytes += size;
    return true;
}

void chunk_send(struct gossip *core, struct stream *stream, struct chunk *chunk,
                struct origin origin, uint64_t known)
{
    struct gossip_part part = {
        .kind = PART_ROWS,
        .origin = origin,
        .last_seq = known,
        .rows = chunk->rows,
        .row_count = chunk->row_count,
    };
    stream->credit -= stream->credit != 0 ? 1 : 0;
    core_count(core, COUNT_chunks_sent);
    stream_parts(core, stream, &part, 1);
    chunk->row_count = 0;
    chunk->bytes = 0;
}

/* ---- ranges ---- */

/* Adds the origins that are new to the table. It never removes or reorders them. */
static void ranges_extend(struct gossip *core, struct stream *stream)
{
    size_t count = kv_origin_count(&core->kv);
    if (count == stream->range_count) {
        return;
    }
    stream->ranges = mem_grow(stream->ranges, count, sizeof(*stream->ranges));
    struct kv_origin *origin = stream->range_count != 0
                                   ? stream->ranges[stream->range_count - 1].origin->hh.next
                                   : core->kv.origins;
    for (; origin != NULL; origin = origin->hh.next) {
        origin->range_index = (uint32_t)stream->range_count; /* the same in every session */
        stream->ranges[stream->range_count++] =
            (struct sync_range){.origin = origin, .tie = UINT64_MAX, .frontier = origin->frontier};
    }
}

void sync_plan(struct gossip *core, struct stream *stream, const struct gossip_part *open)
{
    struct kv_origin *origin = NULL;
    for (origin = core->kv.origins; origin != NULL; origin = origin->hh.next) {
        origin->peer_seq = 0;
        origin->peer_reached = 0;
    }
    for (size_t i = 0; i < open->frontier_count; i++) {
        /* A large transfer adds its origins, and their rows must not go back to the peer. */
        struct origin named = open->frontier[i].origin;
        origin =
            stream->is_large ? kv_get_origin(&core->kv, named) : kv_find_origin(&core->kv, named);
        if (origin != NULL) {
            origin->peer_seq = open->frontier[i].seq;
        }
    }
    for (size_t i = 0; i < open->reached_count; i++) {
        const struct msg_reached *reached = &open->reached[i];
        origin = kv_find_origin(&core->kv, reached->dot.origin);
        if (origin != NULL && origin->frontier >= reached->known) {
            origin->peer_reached = reached->dot.seq;
            if (reached->dot.seq > origin->peer_seq) {
                /* Version 0.2 resumes with any peer, and the first may have collected more. */
                kv_raise_collected(&core->kv, origin->origin, reached->dot.seq);
            }
        }
    }
    ranges_extend(core, stream);
    for (size_t i = 0; i < stream->range_count; i++) {
        struct sync_range *range = &stream->ranges[i];
        range->peer_seq = range->origin->peer_seq;
        range->seq = MAX(range->peer_seq, range->origin->peer_reached);
        range->first_seq = range->seq;
        range->first_frontier = range->origin->frontier;
        range->first_backfills = range->origin->backfills;
    }
    stream->marked = !damage_may_send(core, member_find(core, stream->peer)); /* only the END */
    stream->planned = true;
}

/* What the mark of this origin says. 0: the peer needs none, or must not count these writes yet. */
static uint64_t mark_of(const struct gossip *core, const struct sync_range *range)
{
    const struct kv_origin *origin = range->origin;
    bool counts = origin->frontier > range->peer_seq && !generation_is_asking(core, origin->origin);
    return counts ? origin->frontier : 0;
}

static bool has_news(const struct gossip *core, const struct sync_range *range)
{
    const struct kv_origin *origin = range->origin;
    return mark_of(core, range) != 0 || kv_is_ahead(origin, range->peer_seq) ||
           (core->now.mono_ms < origin->answer_ms && seqmap_max(&origin->writes) > range->peer_seq);
}

/* Above the frontier, writes can appear behind the cursor. They do so when the frontier moves. */
static void rewind_if_filled(struct sync_range *range)
{
    if (range->origin->frontier > range->frontier && range->seq > range->frontier) {
        range->seq = MAX(range->frontier, range->peer_seq);
        range->tie = UINT64_MAX;
    }
    range->frontier = range->origin->frontier;
}

/* True if the row is as it was when the session began, and another cursor has passed it since. A
 * peer's longer vector can add an old write behind a cursor, which then proves nothing any more. */
static bool was_sent(const struct gossip *core, const struct stream *stream, const struct row *row)
{
    bool is_passed = false;
    for (uint32_t i = 0; row->vector_len > 1 && i < row->vector_len; i++) {
        const struct dot *dot = &row->vector[i];
        const struct sync_range *range =
            &stream->ranges[kv_find_origin(&core->kv, dot->origin)->range_index];
        if (dot->seq > range->first_frontier) {
            return false;
        }
        is_passed = is_passed || (range->first_seq < dot->seq && dot->seq < range->seq &&
                                  range->first_backfills == range->origin->backfills);
    }
    return is_passed;
}

/* Moves the cursor past the rows that fit the chunk. Returns true if it is at its end. */
static bool range_fill(const struct gossip *core, const struct stream *stream,
                       struct sync_range *range, struct chunk *chunk)
{
    const struct seqmap_node *node = NULL;
    while (has_news(core, range) &&
           (node = seqmap_above(&range->origin->writes, range->seq, range->tie)) != NULL) {
        const struct kv_entry *entry = row_table_at(&core->kv.rows, node->tie);
        if (range->skipped < SKIPPED_MAX && was_sent(core, stream, entry->row)) {
            range->skipped++;
        } else if (chunk_add(core, chunk, entry->row)) {
            range->skipped = 0;
        } else {
            return false;
        }
        range->seq = node->seq;
        range->tie = node->tie;
    }
    return true;
}

/* ---- the walk ---- */

/* The last rows need no credit, or a few busy writers could keep the walk from ever ending. */
static bool does_rest_fit_one_chunk(const struct gossip *core, const struct stream *stream)
{
    struct chunk chunk;
    chunk.row_count = 0;
    chunk.bytes = 0;
    for (size_t i = 0; i < stream->range_count; i++) {
        struct sync_range copy = stream->ranges[i];
        if (!range_fill(core, stream, &copy, &chunk)) {
            return false;
        }
    }
    return true;
}

/* Returns false if the range has more than the credit allows. */
static bool send_range(struct gossip *core, struct stream *stream, struct sync_range *range)
{
    struct kv_origin *origin = range->origin;
    struct chunk chunk;
    chunk.row_count = 0;
    chunk.bytes = 0;
    bool ended = false;
    while (!ended) {
        struct sync_range moved = *range;
        ended = range_fill(core, stream, &moved, &chunk);
        if (chunk.row_count == 0) {
            *range = moved;
            break;
        }
        if (stream->credit == 0 && !does_rest_fit_one_chunk(core, stream)) {
            return false;
        }
        *range = moved;
        /* Above the mark the walk does not meet all that was written, so it cannot resume there. */
        bool resumable = range->seq <= mark_of(core, range);
        uint64_t known = resumable ? MAX(origin->frontier, seqmap_max(&origin->writes)) : 0;
        chunk_send(core, stream, &chunk, origin->origin, known);
    }
    if (MUTANT(MUTANT_SYNC_ONE_PASS) && has_news(core, range)) {
        range->peer_seq = UINT64_MAX;
    }
    return true;
}

static void send_marks(struct gossip *core, struct stream *stream)
{
    struct gossip_part marks[MARKS_PER_MSG];
    size_t count = 0;
    for (size_t i = 0; i < stream->range_count; i++) {
        const struct sync_range *range = &stream->ranges[i];
        uint64_t seq = mark_of(core, range);
        /* A node that just restarted withholds its own mark, but must pass on its deletions. */
        if (has_news(core, range) && !inventory_takes_mark(core, stream, range, seq) && seq != 0) {
            marks[count++] = (struct gossip_part){
                .kind = PART_MARK, .origin = range->origin->origin, .last_seq = seq};
        }
        if (count == MARKS_PER_MSG || (count != 0 && i + 1 == stream->range_count)) {
            stream_parts(core, stream, marks, count);
            count = 0;
        }
    }
}

/* Returns true when all rows are sent. */
static bool send_rows(struct gossip *core, struct stream *stream)
{
    ranges_extend(core, stream);
    for (size_t i = 0; i < stream->range_count; i++) {
        rewind_if_filled(&stream->ranges[i]);
    }
    if (MUTANT(MUTANT_EARLY_FRONTIER)) {
        send_marks(core, stream);
    }
    for (size_t i = 0; i < stream->range_count; i++) {
        if (!send_range(core, stream, &stream->ranges[i])) {
            return false;
        }
    }
    return true;
}

void sync_pump(struct gossip *core, struct stream *stream)
{
    if (!stream->planned || stream->end_sent || gossip_is_applying(core)) {
        return;
    }
    if (!stream->marked) {
        if (stream->use == STREAM_AUDIT ? !audit_pump(core, stream) : !send_rows(core, stream)) {
            return;
        }
        send_marks(core, stream);
        stream->marked = true;
    }
    if (inventory_send(core, stream)) { /* its first call fixes the moment that it describes */
        stream->end_sent = true;
        struct gossip_part end = {.kind = PART_END, .floor = absence_floor(core)};
        stream_parts(core, stream, &end, 1);
    }
}
