/*
 * Streams: who is at the other end, what for, and for how long silence is borne.
 *
 * A stream is a fallback probe or a session (sync.c, audit.c, fact_spread.c). The opener's first
 * part says which. Every stream has a deadline that each message moves; the number of inbound ones
 * is capped.
 */
#include "gossip/core/core.h"
#include "node/base/check.h"
#include "node/base/mem.h"

struct stream *stream_find(const struct gossip *core, uint64_t no)
{
    struct stream *stream = NULL;
    HASH_FIND(hh, core->streams, &no, sizeof(no), stream);
    return stream;
}

static struct stream *stream_add(struct gossip *core, uint64_t no, uint64_t peer, bool inbound)
{
    struct stream *stream = mem_new(sizeof(*stream));
    stream->no = no;
    stream->peer = peer;
    stream->inbound = inbound;
    stream->deadline_ms = core->now.mono_ms + STREAM_WAIT_MS;
    HASH_ADD(hh, core->streams, no, sizeof(stream->no), stream);
    core->streams_in += inbound ? 1 : 0;
    core_wake(core, stream->deadline_ms);
    return stream;
}

struct stream *stream_start(struct gossip *core, struct member *peer, enum stream_use use,
                            uint64_t deadline_ms)
{
    if (HASH_COUNT(core->streams) >= 2 * STREAMS_MAX) {
        return NULL;
    }
    core->last_stream += 2;
    struct stream *stream = stream_add(core, core->last_stream - 1, peer->pub.id, false);
    stream->use = use;
    stream->deadline_ms = deadline_ms;
    core_wake(core, deadline_ms);
    core->ops->stream_open(core->ctx, stream->no, &peer->pub.addr, peer->pub.id);
    return stream;
}

static void stream_free(struct gossip *core, struct stream *stream)
{
    HASH_DEL(core->streams, stream);
    for (size_t i = 0; i < stream->absent_count; i++) {
        kv_release(stream->absent[i].entry);
    }
    MEM_FREE(stream->ranges);
    MEM_FREE(stream->entries);
    MEM_FREE(stream->absent);
    MEM_FREE(stream->wanted_pages);
    inventory_out_deinit(&stream->inventory_out);
    inventory_in_deinit(&stream->inventory_in);
    mem_free(stream);
}

void stream_end(struct gossip *core, struct stream *stream, bool tell)
{
    if (stream->use == STREAM_SYNC || stream->use == STREAM_AUDIT) {
        sync_cut(core, stream);
    }
    if (stream->use == STREAM_FACTS) {
        fact_session_end(core, stream);
    }
    if (core->probe.stream == stream->no) {
        core->probe.stream = 0;
    }
    core->streams_in -= stream->inbound ? 1 : 0;
    if (tell) {
        core->ops->stream_close(core->ctx, stream->no);
    }
    stream_free(core, stream);
}

void stream_deinit(struct gossip *core)
{
    struct stream *stream = NULL;
    struct stream *next = NULL;
    HASH_ITER (hh, core->streams, stream, next) {
        stream_free(core, stream);
    }
}

/* The first message of either side, and the last one of a session, say who we are and what we hold.
 */
void stream_parts(struct gossip *core, struct stream *stream, const struct gossip_part *parts,
                  size_t count)
{
    struct gossip_belief sender;
    struct gossip_summary summary;
    struct gossip_msg msg = {.parts = parts, .part_count = count};
    if (!stream->open_sent || parts[count - 1].kind == PART_END) {
        belief_from_member(core->self, &sender);
        summary_make(core, member_find(core, stream->peer), &summary);
        msg.sender = &sender;
        msg.summary = &summary;
        stream->open_sent = true;
    }
    core->ops->stream_send(core->ctx, stream->no, &msg);
}

void stream_tick(struct gossip *core)
{
    struct stream *stream = NULL;
    struct stream *next = NULL;
    HASH_ITER (hh, core->streams, stream, next) {
        if (core->now.mono_ms >= stream->deadline_ms) {
            stream_end(core, stream, true);
        } else {
            core_wake(core, stream->deadline_ms);
        }
    }
}

/* ---- events ---- */

/* One member, whatever is wrong with it, does not take all streams. */
static bool has_room_for(const struct gossip *core, uint64_t peer)
{
    size_t count = 0;
    for (const struct stream *at = core->streams; at != NULL; at = at->hh.next) {
        count += at->inbound && at->peer == peer;
    }
    return core->streams_in < STREAMS_MAX && count < STREAMS_PEER_MAX;
}

static void note_refusal(struct gossip *core, uint64_t peer, bool refused)
{
    struct member *member = member_find(core, peer);
    if (member != NULL) {
        core_set_since(core, &member->refused_ms, refused);
    }
}

void gossip_stream_opened(struct gossip *core, uint64_t no, uint64_t peer_id, bool inbound,
                          struct gossip_now now)
{
    core->now = now;
    clock_event(core);
    struct stream *stream = stream_find(core, no);
    if (inbound) {
        ASSERT(stream == NULL && no % 2 == 0);
        if (!has_room_for(core, peer_id) || peer_id == core->self->pub.id) {
            core->ops->stream_close(core->ctx, no);
        } else {
            (void)stream_add(core, no, peer_id, true); /* known by its number from now on */
        }
    } else if (stream != NULL) {
        note_refusal(core, peer_id, false);
        if (stream->peer != peer_id) {
            stream_end(core, stream, true); /* another identity answers at that address */
        } else if (stream->use == STREAM_PROBE) {
            probe_stream_opened(core, stream);
        } else if (stream->use == STREAM_FACTS) {
            fact_session_opened(core, stream);
        } else {
            sync_opened(core, stream);
        }
    }
    core_finish(core);
}

static void on_part(struct gossip *core, struct stream *stream, struct member *from,
                    const struct gossip_part *part)
{
    switch (part->kind) {
    case PART_PROBE:
        if (stream->inbound && part->id == core->self->pub.id) {
            stream->use = stream->use == STREAM_UNKNOWN ? STREAM_PROBE : stream->use;
            struct gossip_part reply = {.kind = PART_REPLY, .nonce = part->nonce};
            stream_parts(core, stream, &reply, 1);
        }
        break;
    case PART_REPLY:
        probe_stream_replied(core, stream, part->nonce);
        break;
    case PART_BELIEF:
        member_hear(core, part->belief, HEARD_STREAM, from, NULL);
        break;
    case PART_FACTS:
        fact_on_turn(core, stream, part);
        break;
    case PART_SYNC_OPEN:
    case PART_INVENTORY:
    case PART_ROWS:
    case PART_MARK:
    case PART_CREDIT:
    case PART_END:
    case PART_DONE:
    case PART_AUDIT:
    case PART_BUCKETS:
    case PART_KEYS:
    case PART_EVIDENCE:
    case PART_GONE:
        sync_part(core, stream, part);
        break;
    case PART_UNSET:
    case PART_RELAY:
    case PART_MISS:
    case PART_JOIN:
    case PART_GRANT:
    case PART_CHANGE_SET:
    case PART_KIND_COUNT:
        break; /* not on streams */
    }
}

/* Whether a message of another session than the paused one may read or change the table. */
static bool needs_whole_table(const struct gossip *core, const struct stream *stream,
                              const struct gossip_msg *msg)
{
    bool is_other = stream->opened && (stream->use == STREAM_SYNC || stream->use == STREAM_AUDIT) &&
                    (core->applying_write != NULL || stream->no != core->commit.stream);
    for (size_t i = 0; is_other && i < msg->part_count; i++) {
        if (msg->parts[i].kind != PART_CREDIT) {
            return true;
        }
    }
    return false;
}

void gossip_stream_msg(struct gossip *core, uint64_t no, const struct gossip_msg *msg,
                       struct gossip_now now)
{
    core->now = now;
    clock_event(core);
    struct stream *stream = stream_find(core, no);
    if (stream != NULL && gossip_is_paused(core) && needs_whole_table(core, stream, msg)) {
        commit_complete(core);
        core_finish(core);
        stream = stream_find(core, no);
    }
    if (stream == NULL) {
        return; /* closed by us, and this was on its way */
    }
    uint64_t peer = stream->peer;
    stream->deadline_ms = core->now.mono_ms + STREAM_WAIT_MS;
    bool honest = msg->sender == NULL || msg->sender->id == peer;
    if (honest && msg->sender != NULL) {
        member_hear(core, msg->sender, HEARD_DIRECT, NULL, NULL);
    }
    if (!honest || member_find(core, peer) == NULL) {
        stream_end(core, stream, true);
    } else {
        /* Before the summary, which is compared with the table. */
        if (msg->part_count == 1 && msg->parts[0].kind == PART_END) {
            sync_commit(core, stream, msg->parts[0].floor);
        }
        if (msg->summary != NULL) {
            core_summary(core, member_find(core, peer), msg->summary);
        }
        /* A part may end the stream or (forget) the member: both are found anew each time. */
        for (size_t i = 0; i < msg->part_count; i++) {
            stream = stream_find(core, no);
            struct member *from = member_find(core, peer);
            if (stream == NULL || from == NULL) {
                break;
            }
            on_part(core, stream, from, &msg->parts[i]);
        }
    }
    core_finish(core);
}

void gossip_stream_closed(struct gossip *core, uint64_t no, struct gossip_now now)
{
    core->now = now;
    clock_event(core);
    struct stream *stream = stream_find(core, no);
    if (stream != NULL) {
        stream_end(core, stream, false);
        core_finish(core);
    }
}

void gossip_stream_refused(struct gossip *core, uint64_t no, struct gossip_now now)
{
    core->now = now;
    const struct stream *stream = stream_find(core, no);
    if (stream != NULL) {
        note_refusal(core, stream->peer, true);
        if (MUTANT(MUTANT_REFUSED_IS_DEAD) && member_find(core, stream->peer) != NULL) {
            member_kill(core, member_find(core, stream->peer), "its host refuses connections");
        }
    }
    gossip_stream_closed(core, no, now);
}
