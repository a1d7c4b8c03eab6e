/*
 * Sessions that bring two tables together.
 *
 *   opener                                   acceptor
 *   SYNC_OPEN (frontier, credit), beliefs  ->
 *                                        <-  SYNC_OPEN (frontier, credit), beliefs
 *   ROWS.. MARK.. END                    <>  ROWS.. MARK.. END        both ways at once
 *   DONE (your END was reached)          <>  DONE
 *   closes
 *
 * For every origin where the sender may have more than the peer's frontier, it walks that origin's
 * latest writes in ascending order, from the peer's frontier to the end of what it holds, and sends
 * the rows that those keys hold now. Then a mark sets the peer's frontier to what the sender's was
 * when the peer's open came.
 *
 * Why the mark is sound although the table goes on changing: take any key that the origin wrote at
 * a seq the mark covers. At the open, the sender held that write or a later version, and its entry
 * was in the walk's range or below the peer's frontier. An entry is only ever removed to come
 * back higher up in the same origin's order (kv.h), so an ascending walk that goes to the end meets
 * every key whose entry it has not passed, and sends what the key holds then, which is never older.
 * The peer has applied all of it when the mark arrives, because a stream keeps order. A session
 * that is cut before the mark has merged rows and moved no frontier. Entries above the mark are
 * sent too; they are rows the sender got out of order. What was deleted so long ago that the sender
 * has forgotten it is not sent; so the floor comes with the end (absence.c).
 *
 * A session that was cut is gone on with, by any peer that has all that its sender knew of the
 * origin then: keys that had moved up before the walk came to them lie above where it stopped at
 * that peer, too. One that has less begins at the frontier again.
 *
 * Source: clustering notes 2.4, rules 3 and 4.
 */
#include "gossip/core/collect.h"
#include "gossip/core/core.h"
#include "node/base/mem.h"

enum {
    BELIEFS_PER_MSG = 128,
    DIRTY_MAX = 4096, /* rows waiting for the disk above which no more are asked for */
};

static struct sync_range *ranges_new(struct gossip *core, const struct gossip_part *open,
                                     size_t *ret_count)
{
    struct kv_origin *origin = NULL;
    struct kv_origin *next = NULL;
    HASH_ITER (hh, core->kv.origins, origin, next) {
        origin->peer_seq = 0;
        origin->peer_reached = 0;
    }
    for (size_t i = 0; i < open->frontier_count; i++) {
        origin = kv_find_origin(&core->kv, open->frontier[i].origin);
        if (origin != NULL) {
            origin->peer_seq = open->frontier[i].seq;
        }
    }
    for (size_t i = 0; i < open->reached_count; i++) {
        const struct msg_reached *reached = &open->reached[i];
        origin = kv_find_origin(&core->kv, reached->dot.origin);
        if (origin != NULL && (origin->frontier >= reached->known || MUTANT(MUTANT_BLIND_RESUME))) {
            origin->peer_reached = reached->dot.seq;
            if (reached->dot.seq > origin->peer_seq) {
                /* The sender of the interrupted session may have collected more than this node. */
                kv_raise_collected(&core->kv, origin->origin, reached->dot.seq);
            }
        }
    }
    struct sync_range *ranges = mem_array(kv_origin_count(&core->kv), sizeof(*ranges));
    size_t count = 0;
    HASH_ITER (hh, core->kv.origins, origin, next) {
        bool counts =
            origin->frontier > origin->peer_seq && !generation_is_asking(core, origin->origin);
        if (counts || kv_is_ahead(origin, origin->peer_seq)) {
            ranges[count++] = (struct sync_range){
                .origin = origin,
                .seq = MAX(origin->peer_seq, origin->peer_reached),
                .tie = UINT64_MAX,
                .target = counts ? origin->frontier : 0,
                .peer_seq = origin->peer_seq,
            };
        }
    }
    *ret_count = count;
    return ranges;
}

/* ---- sending rows ---- */

bool chunk_add(struct chunk *chunk, const struct row *row)
{
    size_t size = msg_row_size(row);
    if (chunk->row_count == MSG_CHUNK_ROWS ||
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
    stream->credit--;
    core_count(core, COUNT_chunks_sent);
    stream_parts(core, stream, &part, 1);
    chunk->row_count = 0;
    chunk->bytes = 0;
}

static void send_mark(struct gossip *core, struct stream *stream, const struct sync_range *range)
{
    /* A node that just restarted withholds its own mark, but must still pass on its deletions. */
    if (!inventory_takes_mark(core, stream, range) && range->target != 0) {
        struct gossip_part mark = {
            .kind = PART_MARK,
            .origin = range->origin->origin,
            .last_seq = range->target,
        };
        stream_parts(core, stream, &mark, 1);
    }
}

/* One chunk of one origin. True: the walk is at its end. */
static bool pump_range(struct gossip *core, struct stream *stream, struct sync_range *range)
{
    if (MUTANT(MUTANT_EARLY_FRONTIER)) {
        send_mark(core, stream, range);
    }
    struct chunk chunk;
    chunk.row_count = 0;
    chunk.bytes = 0;
    const struct seqmap_node *node = NULL;
    while ((node = seqmap_above(&range->origin->writes, range->seq, range->tie)) != NULL) {
        const struct kv_entry *entry = node->item;
        if (!chunk_add(&chunk, entry->row)) {
            break;
        }
        range->seq = node->seq;
        range->tie = node->tie;
    }
    if (chunk.row_count != 0) {
        struct kv_origin *origin = range->origin;
        /* Above the target the walk does not meet all that was written. */
        bool whole = range->seq <= range->target || MUTANT(MUTANT_BLIND_RESUME);
        uint64_t known = whole ? MAX(origin->frontier, seqmap_max(&origin->writes)) : 0;
        chunk_send(core, stream, &chunk, origin->origin, known);
    }
    return node == NULL;
}

void sync_pump(struct gossip *core, struct stream *stream)
{
    if (!stream->planned || stream->end_sent) {
        return;
    }
    if (stream->use == STREAM_AUDIT) {
        if (!audit_pump(core, stream)) {
            return;
        }
    }
    while (stream->range_count != 0) {
        if (stream->credit == 0) {
            return;
        }
        /* Origins take turns, so that a busy one does not hold up the others' marks. */
        size_t at = stream->range_next++ % stream->range_count;
        struct sync_range *range = &stream->ranges[at];
        if (pump_range(core, stream, range)) {
            send_mark(core, stream, range);
            *range = stream->ranges[--stream->range_count];
        }
    }
    if (!inventory_send(core, stream)) {
        return;
    }
    stream->end_sent = true;
    struct gossip_part end = {.kind = PART_END, .floor = absence_floor(core)};
    stream_parts(core, stream, &end, 1);
}

/* ---- opening ---- */

static void send_beliefs(struct gossip *core, struct stream *stream)
{
    struct gossip_belief beliefs[BELIEFS_PER_MSG];
    struct gossip_part parts[BELIEFS_PER_MSG];
    size_t count = 0;
    for (size_t i = 1; i < core->member_count; i++) {
        belief_from_member(core->members[i], &beliefs[count]);
        parts[count] = (struct gossip_part){.kind = PART_BELIEF, .belief = &beliefs[count]};
        count++;
        if (count == BELIEFS_PER_MSG || i + 1 == core->member_count) {
            stream_parts(core, stream, parts, count);
            count = 0;
        }
    }
}

static void send_open(struct gossip *core, struct stream *stream)
{
    struct dot *frontier = mem_array(core->kv.frontier_count, sizeof(*frontier));
    struct msg_reached *reached = mem_array(kv_origin_count(&core->kv), sizeof(*reached));
    size_t count = 0;
    size_t reached_count = 0;
    struct kv_origin *origin = NULL;
    struct kv_origin *next = NULL;
    HASH_ITER (hh, core->kv.origins, origin, next) {
        if (origin->frontier != 0) {
            frontier[count++] = (struct dot){origin->origin, origin->frontier};
        }
        if (origin->reached > origin->frontier && reached_count < MSG_FRONTIER_MAX) {
            reached[reached_count++] = (struct msg_reached){
                .dot = {origin->origin, origin->reached}, .known = origin->reached_known};
        }
    }
    struct gossip_part open = {
        .kind = PART_SYNC_OPEN,
        .frontier = frontier,
        .frontier_count = count,
        .reached = reached,
        .reached_count = reached_count,
        .credit = SYNC_CREDIT,
        .audit = stream->use == STREAM_AUDIT,
    };
    stream_parts(core, stream, &open, 1);
    mem_free(frontier);
    mem_free(reached);
    send_beliefs(core, stream);
}

void sync_start(struct gossip *core, struct member *member, enum stream_use use)
{
    if (core->syncs_out >= SYNCS_OUT_MAX || member->sync_stream != 0 || !member_is_up(member) ||
        core->now.mono_ms < member->sync_after_ms || core->leaving ||
        (use == STREAM_AUDIT && absence_is_guarded(core))) {
        return;
    }
    struct stream *stream = stream_start(core, member, use, core->now.mono_ms + STREAM_WAIT_MS);
    if (stream == NULL) {
        return;
    }
    core_count(core, use == STREAM_AUDIT ? COUNT_audits_started : COUNT_syncs_started);
    core->syncs_out++;
    core->sync_last_ms = core->now.mono_ms;
    member->sync_stream = stream->no;
    stream->pulled = member->pull;
    member->pull = false;
}

void sync_opened(struct gossip *core, struct stream *stream)
{
    send_open(core, stream);
    if (stream->use == STREAM_AUDIT) {
        audit_ask(core, stream);
    }
}

/* Somebody opened a session with us. */
static bool accept_session(struct gossip *core, struct stream *stream, bool audit)
{
    struct member *member = member_find(core, stream->peer);
    struct stream *other = stream_find(core, member->sync_stream);
    if (other != NULL && !other->inbound) {
        /* Both opened at once: the session of the smaller identity stays. */
        if (other->planned || core->self->pub.id < stream->peer) {
            return false;
        }
    }
    if (core->syncs_in >= SYNCS_IN_MAX || (audit && absence_is_guarded(core))) {
        return false;
    }
    if (other != NULL) {
        stream_end(core, other, true);
    }
    stream->use = audit ? STREAM_AUDIT : STREAM_SYNC;
    core->syncs_in++;
    member->sync_stream = stream->no;
    core_count(core, COUNT_syncs_accepted);
    return true;
}

static void on_open(struct gossip *core, struct stream *stream, const struct gossip_part *open)
{
    if (stream->opened) {
        stream_end(core, stream, true);
        return;
    }
    if (stream->use == STREAM_UNKNOWN) {
        if (!accept_session(core, stream, open->audit)) {
            core_count(core, COUNT_syncs_refused);
            stream_end(core, stream, true);
            return;
        }
        send_open(core, stream);
    } else if (stream->inbound || open->audit != (stream->use == STREAM_AUDIT)) {
        stream_end(core, stream, true);
        return;
    }
    stream->opened = true;
    stream->credit = MIN(open->credit, (uint32_t)64);
    struct origin own = core_origin(core);
    struct member *from = member_find(core, stream->peer);
    for (size_t i = 0; i < open->frontier_count; i++) {
        struct origin origin = open->frontier[i].origin;
        if (origin.node == own.node && origin.generation >= own.generation) {
            generation_told(core, from, origin.generation, open->frontier[i].seq, 0);
        }
    }
    if (stream->use == STREAM_SYNC) {
        catchup_sync_opened(from);
        stream->ranges = ranges_new(core, open, &stream->range_count);
        stream->planned = true;
        sync_pump(core, stream);
    }
}

/* ---- receiving ---- */

/* Others will not hear of it by rumour either. */
static bool is_bulk(const struct gossip_part *chunk, const struct row *row)
{
    return chunk->row_count > 16 || (row->flags & ROW_SECRET) != 0 ||
           msg_row_size(row) > DATAGRAM_ROOM / 2;
}

/* The chunk is merged: how far the walk has come, should the session be cut. The last write is left
 * out, as another key may claim its number. */
static void note_reached(struct gossip *core, const struct gossip_part *part)
{
    struct kv_origin *origin = kv_find_origin(&core->kv, part->origin);
    const struct row *last = part->row_count != 0 ? part->rows[part->row_count - 1] : NULL;
    for (uint32_t i = 0; origin != NULL && last != NULL && i < last->vector_len; i++) {
        const struct dot *dot = &last->vector[i];
        if (origin_compare(dot->origin, part->origin) == 0 && dot->seq > origin->reached + 1) {
            origin->reached = dot->seq - 1;
            origin->reached_known = part->last_seq;
        }
    }
}

static void on_rows(struct gossip *core, struct stream *stream, const struct gossip_part *part)
{
    for (size_t i = 0; i < part->row_count; i++) {
        bool changed = false;
        const struct dot *dot = &part->rows[i]->dot;
        core_count(core, COUNT_rows_received);
        if (!apply_row(core, part->rows[i], true, &changed)) {
            stream_end(core, stream, true); /* the table is full: no mark may follow */
            return;
        }
        stream->bulk =
            stream->bulk || (changed && (stream->pulled || is_bulk(part, part->rows[i])));
        if (changed && stream->use == STREAM_AUDIT && part->rows[i]->hlc > core->kv.floor &&
            part->rows[i]->kind != core->kv.churn_kind &&
            kv_frontier(&core->kv, dot->origin) >= dot->seq) {
            stream->repairs++;
            core_count(core, COUNT_audit_repairs);
        }
    }
    stream->owed++;
    if (stream->use == STREAM_AUDIT) {
        absence_answer(core, stream, part);
    } else if (part->last_seq != 0) {
        note_reached(core, part);
    }
}

static void session_complete(struct gossip *core, struct stream *stream)
{
    core_count(core, COUNT_syncs_completed);
    stream->complete = true;
    struct member *member = member_find(core, stream->peer);
    member->pub.syncs++;
    member->differ_since_ms = 0;
    member->members_differ_since_ms = 0;
    if (stream->use == STREAM_AUDIT || sync_difference(core, member) != member->left_hash) {
        member->audit_since_ms = 0;
    }
    member->left_hash = sync_difference(core, member);
    absence_settle(core, stream);
    if (stream->repairs != 0) {
        core_event(core, GOSSIP_EVENT_WARNING, member, "repaired %u entries that differed from %s",
                   stream->repairs, member->pub.name);
    }
    if (stream->bulk) {
        core->pull_rounds = PULL_ROUNDS;
        core_wake(core, core->gossip_next_ms);
    }
    if (stream->use == STREAM_SYNC) {
        catchup_sync_completed(member);
    }
    if (!core->in_step && stream->use == STREAM_SYNC) {
        core->in_step = true;
        core_event(core, GOSSIP_EVENT_IN_STEP, member, "in sync with %s", member->pub.name);
        generation_consider(core);
    }
    if (!stream->inbound) {
        stream_end(core, stream, true);
    }
}

static void on_end(struct gossip *core, struct stream *stream, const struct gossip_part *part)
{
    stream->end_got = true;
    if (stream->use == STREAM_SYNC) {
        absence_floor_heard(core, part->floor);
    }
    struct gossip_part done = {.kind = PART_DONE};
    stream_parts(core, stream, &done, 1);
}

void sync_part(struct gossip *core, struct stream *stream, const struct gossip_part *part)
{
    uint64_t no = stream->no;
    if (stream->use == STREAM_PROBE || stream->use == STREAM_FACTS) {
        stream_end(core, stream, true); /* opened for something else */
        return;
    }
    if (part->kind == PART_SYNC_OPEN) {
        on_open(core, stream, part);
        return;
    }
    if (!stream->opened || stream->complete) {
        stream_end(core, stream, true); /* out of turn */
        return;
    }
    if (part->kind == PART_ROWS) {
        on_rows(core, stream, part);
    } else if (part->kind == PART_MARK && stream->use == STREAM_SYNC) {
        apply_advance(core, part->origin, part->last_seq);
    } else if (part->kind == PART_CREDIT) {
        stream->credit = MIN(stream->credit + MIN(part->credit, (uint32_t)64), (uint32_t)64);
        sync_pump(core, stream);
    } else if (part->kind == PART_AUDIT) {
        audit_on_hashes(core, stream, part);
    } else if (part->kind == PART_BUCKETS) {
        audit_on_buckets(core, stream, part);
    } else if (part->kind == PART_GONE && stream->use == STREAM_AUDIT) {
        absence_heard(core, stream, part);
    } else if (part->kind == PART_KEYS || part->kind == PART_INVENTORY) {
        inventory_receive(core, stream, part);
    } else if (part->kind == PART_END) {
        on_end(core, stream, part);
    } else if (part->kind == PART_DONE) {
        stream->done_got = true;
    }
    stream = stream_find(core, no); /* the part may have ended it */
    if (stream != NULL && stream->end_sent && stream->end_got && stream->done_got) {
        session_complete(core, stream);
    }
}

/* Credit comes back when a chunk is applied, but not while the disk is behind. */
void sync_grant(struct gossip *core)
{
    if (core->kv.dirty_count > DIRTY_MAX && core->batch_wait_ms == 0) {
        return; /* slow; a disk that fails does not count: memory has to do */
    }
    struct stream *stream = NULL;
    struct stream *next = NULL;
    HASH_ITER (hh, core->streams, stream, next) {
        if (stream->owed != 0) {
            struct gossip_part part = {.kind = PART_CREDIT, .credit = stream->owed};
            stream->owed = 0;
            stream_parts(core, stream, &part, 1);
        }
    }
}
