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
 * Each side sends the difference between its table and the peer's frontier (sync_send.c). The peer
 * stages it and applies it as a whole when the END arrives (commit.h). Deletions that the sender
 * has forgotten are not sent, so its floor comes with the END (absence.c).
 *
 * Source: clustering notes 2.4, rules 3 and 4.
 */
#include "gossip/core/core.h"
#include "node/base/mem.h"

enum { BELIEFS_PER_MSG = 128, SENDING_IDLE_MS = 1000 };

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
    const struct stage *stage = &member_find(core, stream->peer)->stage;
    size_t count = 0;
    for (const struct kv_origin *origin = core->kv.origins; origin != NULL;
         origin = origin->hh.next) {
        if (origin->frontier != 0) {
            frontier[count++] = (struct dot){origin->origin, origin->frontier};
        }
    }
    struct gossip_part open = {
        .kind = PART_SYNC_OPEN,
        .frontier = frontier,
        .frontier_count = count,
        .reached = stage->reached,
        .reached_count = stage->reached_count,
        .credit = SYNC_CREDIT,
        .audit = stream->use == STREAM_AUDIT,
        .has_evidence = true,
    };
    stream_parts(core, stream, &open, 1);
    mem_free(frontier);
    send_beliefs(core, stream);
}

static bool is_deferred(const struct gossip *core, const struct member *member, bool is_audit)
{
    return core->defers && (is_audit || member->is_deferred);
}

bool sync_start(struct gossip *core, struct member *member, enum stream_use use)
{
    if (core->syncs_out >= SYNCS_OUT_MAX || member->sync_stream != 0 || !member_is_up(member) ||
        core->now.mono_ms < member->sync_after_ms || core->leaving ||
        stage_is_taken(core, member) || gossip_is_applying(core) ||
        is_deferred(core, member, use == STREAM_AUDIT) ||
        (use == STREAM_AUDIT && absence_is_guarded(core))) {
        return false;
    }
    struct stream *stream = stream_start(core, member, use, core->now.mono_ms + STREAM_WAIT_MS);
    if (stream == NULL) {
        return false;
    }
    core_count(core, use == STREAM_AUDIT ? COUNT_audits_started : COUNT_syncs_started);
    core->syncs_out++;
    core->sync_last_ms = core->now.mono_ms;
    member->sync_stream = stream->no;
    stream->pulled = member->pull;
    member->pull = false;
    return true;
}

/* False if the member was forgotten during the session, even if it is known again. */
static bool is_current(const struct gossip *core, const struct stream *stream)
{
    const struct member *member = member_find(core, stream->peer);
    return member != NULL && member->sync_stream == stream->no;
}

void sync_opened(struct gossip *core, struct stream *stream)
{
    if (!is_current(core, stream)) {
        stream_end(core, stream, true);
        return;
    }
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
    struct member *from = member_find(core, stream->peer);
    if (gossip_is_applying(core) || is_deferred(core, from, open->audit) ||
        !stage_admit(core, stream, open)) {
        bool pulled = stream->pulled;
        core_count(core, COUNT_syncs_refused);
        stream_end(core, stream, true);
        from->pull = from->pull || pulled;
        from->sync_after_ms = 0; /* sync_start waits for the other transfer */
        return;
    }
    if (stream->use == STREAM_UNKNOWN) {
        if (!accept_session(core, stream, open->audit)) {
            core_count(core, COUNT_syncs_refused);
            stream_end(core, stream, true);
            return;
        }
        (void)stage_open(core, from); /* our open says what is left */
        send_open(core, stream);
    } else if (stream->inbound || open->audit != (stream->use == STREAM_AUDIT) ||
               !is_current(core, stream) || !stage_open(core, from)) {
        stream_end(core, stream, true);
        return;
    }
    stream->opened = true;
    stream->has_evidence = open->has_evidence;
    stream->credit = MIN(open->credit, (uint32_t)64);
    struct origin own = core_origin(core);
    for (size_t i = 0; i < open->frontier_count; i++) {
        struct origin origin = open->frontier[i].origin;
        if (origin.node == own.node && origin.generation >= own.generation) {
            generation_told(core, from, origin.generation, open->frontier[i].seq, 0);
        }
    }
    if (stream->use == STREAM_SYNC) {
        catchup_sync_opened(from);
        sync_plan(core, stream, open);
        sync_pump(core, stream);
    } else {
        audit_on_open(core, stream, open);
    }
}

/* ---- receiving ---- */

static void on_rows(struct gossip *core, struct stream *stream, const struct gossip_part *part)
{
    core->counters[COUNT_rows_received].value += part->row_count;
    stream->owed++;
    if (stream->use == STREAM_AUDIT) {
        audit_on_rows(core, stream, part);
    } else if (!stage_rows(core, stream, part)) {
        stream_end(core, stream, true);
    }
}

static void on_mark(struct gossip *core, struct stream *stream, const struct gossip_part *part)
{
    if (!stage_mark(member_find(core, stream->peer), (struct dot){part->origin, part->last_seq})) {
        stream_end(core, stream, true);
    } else if (MUTANT(MUTANT_EARLY_FRONTIER)) {
        apply_advance(core, part->origin, part->last_seq);
    }
}

/* A sliced commit ends all other sessions. If it could end one that has only its own half left to
 * send, the sessions of a starting node could keep ending each other. */
static bool would_cut_a_sender(const struct gossip *core, const struct stream *stream)
{
    for (const struct stream *at = core->streams; core->commit.may_slice && at != NULL;
         at = at->hh.next) {
        bool is_moving = at->deadline_ms + SENDING_IDLE_MS > core->now.mono_ms + STREAM_WAIT_MS;
        if (at != stream && at->committed && !at->end_sent && is_moving) {
            return true;
        }
    }
    return false;
}

void sync_commit(struct gossip *core, struct stream *stream, uint64_t floor)
{
    if (stream->use != STREAM_SYNC || !stream->opened || stream->committed) {
        return;
    }
    stream->committed = true;
    if (!is_current(core, stream) || !stage_close(core, stream) ||
        would_cut_a_sender(core, stream) || stage_is_deferred(core, stream) ||
        !commit_begin(core, stream, floor)) {
        stream_end(core, stream, true);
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
        member->synced_wall_ms = core->now.wall_ms;
        catchup_sync_completed(member);
    }
    if (!core->in_step && stream->use == STREAM_SYNC) {
        core->in_step = true;
        core_event(core, GOSSIP_EVENT_IN_STEP, member, "in sync with %s", member->pub.name);
        generation_consider(core);
    }
    if (!stream->inbound) {
        stream_end(core, stream, true);
        if (member->pull && sync_difference(core, member) != 0) {
            (void)sync_start(core, member, STREAM_SYNC); /* it wrote again after its END */
        }
    }
}

static void on_end(struct gossip *core, struct stream *stream)
{
    if (stream->use == STREAM_SYNC && !stream->committed) {
        stream_end(core, stream, true); /* an END is a message of its own */
    } else if (!gossip_is_applying(core)) {
        stream->end_got = true;
        stream_parts(core, stream, &(struct gossip_part){.kind = PART_DONE}, 1);
    }
}

static void complete_if_done(struct gossip *core, struct stream *stream)
{
    if (stream != NULL && stream->end_sent && stream->end_got && stream->done_got) {
        session_complete(core, stream);
    }
}

void sync_committed(struct gossip *core, struct stream *stream, bool applied)
{
    if (!applied || !is_current(core, stream)) {
        stream_end(core, stream, true);
        return;
    }
    on_end(core, stream);
    sync_pump(core, stream);
    complete_if_done(core, stream);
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
    bool delivers = part->kind == PART_ROWS || part->kind == PART_MARK;
    if (!stream->opened || stream->complete || !is_current(core, stream) ||
        (delivers && stream->committed)) {
        stream_end(core, stream, true); /* out of turn */
        return;
    }
    if (part->kind == PART_ROWS) {
        on_rows(core, stream, part);
    } else if (part->kind == PART_MARK && stream->use == STREAM_SYNC) {
        on_mark(core, stream, part);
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
        if (!inventory_receive(core, stream, part)) {
            stream_end(core, stream, true);
        }
    } else if (part->kind == PART_EVIDENCE) {
        if (!pages_receive(core, stream, part)) {
            stream_end(core, stream, true);
        }
    } else if (part->kind == PART_END) {
        on_end(core, stream);
    } else if (part->kind == PART_DONE) {
        stream->done_got = true;
    }
    complete_if_done(core, stream_find(core, no)); /* the part may have ended it */
}

void sync_grant(struct gossip *core)
{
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
