/*
 * News on its way: beliefs about members, and change-sets.
 *
 * News is the fast path and may be lost; summaries and syncs are what makes nodes agree. Each item
 * is sent a number of times that grows with log10 of the cluster and then left to them. Own
 * change-sets go before forwarded ones, and the item sent least often goes first, so that a flood
 * of others' news cannot starve ours. What fits no datagram, or is secret, is never sent here:
 * peers are told to fetch it by stream. Source: SWIM 4.1, clustering notes 1.3, 1.5 and 2.4.
 */
#include "gossip/core/core.h"
#include "node/base/mem.h"
#include "node/base/uninitialized.h"

#include <math.h>
#include <string.h>
#include <utlist.h>

/* A datagram leaves this much to change-sets when any wait. */
enum {
    BELIEFS_ROOM = DATAGRAM_ROOM * 6 / 10,
    DATAGRAMS_PER_PEER = 4, /* and tick */
    RUMOUR_VECTOR = 8,      /* writers of a row that are named */
    ACK_GAP_MIN_MS = 2,     /* between two acknowledgements to one origin */
    ACK_GAP_MAX_MS = 100,
};

static uint32_t send_limit(const struct gossip *core)
{
    return 4 * (uint32_t)ceil(log10((double)member_up_count(core) + 1.0));
}

/* ---- the queues ---- */

static void rumour_free(struct gossip *core, struct rumour *rumour)
{
    struct rumour **queue = rumour->local ? &core->local_rumours : &core->other_rumours;
    DL_DELETE(*queue, rumour);
    core->rumour_count--;
    rumour_free_part(&rumour->part);
    mem_free(rumour);
}

void rumour_deinit(struct gossip *core)
{
    while (core->local_rumours != NULL) {
        rumour_free(core, core->local_rumours);
    }
    while (core->other_rumours != NULL) {
        rumour_free(core, core->other_rumours);
    }
}

void rumour_forget(struct gossip *core, struct member *member)
{
    if (member->rumoured) {
        DL_DELETE2(core->news[member->rumour_sends], member, news_prev, news_next);
        core->belief_rumours--;
        member->rumoured = false;
    }
}

static void put_belief(struct gossip *core, struct member *member, uint32_t sends)
{
    member->rumour_sends = MIN(sends, (uint32_t)NEWS_LEVELS - 1);
    member->rumoured = true;
    core->belief_rumours++;
    DL_APPEND2(core->news[member->rumour_sends], member, news_prev, news_next);
}

void rumour_belief(struct gossip *core, struct member *member)
{
    rumour_forget(core, member);
    member->rumour_round = 0;
    put_belief(core, member, 0);
    core_wake(core, core->gossip_next_ms);
}

/*
 * A row as a rumour carries it: with the latest writers only. A receiver needs the write's own
 * entry to keep its index true (what else the row has been through reached it, or will, as a write
 * or by sync); whole vectors would soon fit no datagram.
 */
static struct row *copy_for_rumour(const struct row *row)
{
    struct dot vector[RUMOUR_VECTOR];
    size_t count = 0;
    size_t first = row->vector_len > RUMOUR_VECTOR ? row->vector_len - RUMOUR_VECTOR : 0;
    for (size_t i = first; i < row->vector_len && count < RUMOUR_VECTOR - 1; i++) {
        if (origin_compare(row->vector[i].origin, row->dot.origin) != 0) {
            vector[count++] = row->vector[i];
        }
    }
    vector[count++] = row->dot;
    return row_copy(row, vector, count);
}

struct gossip_part rumour_copy_part(const struct gossip_part *part)
{
    const struct row **rows = mem_array(part->row_count, sizeof(*rows));
    for (size_t i = 0; i < part->row_count; i++) {
        rows[i] = copy_for_rumour(part->rows[i]);
    }
    struct gossip_part copy = *part;
    copy.rows = rows;
    copy.frontier = mem_dup(part->frontier, part->frontier_count * sizeof(*part->frontier));
    return copy;
}

void rumour_free_part(struct gossip_part *part)
{
    for (size_t i = 0; i < part->row_count; i++) {
        mem_free(unconst(part->rows[i]));
    }
    mem_free(unconst(part->rows));
    mem_free(unconst(part->frontier));
}

static struct rumour *rumour_new(struct gossip *core, const struct gossip_part *part, bool local)
{
    struct rumour *rumour = mem_new(sizeof(*rumour));
    rumour->local = local;
    rumour->born_ms = core->now.mono_ms;
    rumour->part = rumour_copy_part(part);
    if (local) {
        DL_PREPEND(core->local_rumours, rumour);
    } else {
        DL_PREPEND(core->other_rumours, rumour);
    }
    core->rumour_count++;
    return rumour;
}

static bool fits_datagram(struct gossip *core, const struct gossip_part *part)
{
    struct bundle bundle UNINITIALIZED;
    bundle_init(core, &bundle);
    bool fits = bundle.size + msg_part_size(part) <= DATAGRAM_ROOM;
    for (size_t i = 0; i < part->row_count; i++) {
        fits = fits && (part->rows[i]->flags & ROW_SECRET) == 0;
    }
    return fits;
}

bool rumour_change_set(struct gossip *core, const struct gossip_part *part, bool local)
{
    if (part->row_count > MSG_ROWS_MAX) {
        return false;
    }
    if (core->rumour_count >= RUMOURS_MAX) {
        struct rumour *head =
            core->other_rumours != NULL ? core->other_rumours : core->local_rumours;
        rumour_free(core, head->prev); /* the tail was sent most often */
        core_count(core, COUNT_rumours_dropped);
    }
    struct rumour *rumour = rumour_new(core, part, local);
    if (!fits_datagram(core, &rumour->part)) {
        rumour_free(core, rumour);
        return false;
    }
    core_wake(core, core->gossip_next_ms);
    return true;
}

/* Bundles borrow from the queues until they are sent, so what is done with goes before a fill. */
static void drop_spent(struct gossip *core, struct rumour **queue, uint32_t limit)
{
    struct rumour *rumour = NULL;
    struct rumour *next = NULL;
    uint64_t acked = *queue != NULL ? resend_acked_by_all(core) : 0;
    DL_FOREACH_SAFE (*queue, rumour, next) {
        if (rumour->sends >= limit && !resend_wants(core, rumour, acked)) {
            rumour_free(core, rumour);
        }
    }
}

/* ---- filling a datagram ---- */

static void fill_change_sets(struct gossip *core, struct rumour **queue, struct bundle *bundle,
                             uint64_t to, uint32_t limit)
{
    /* Sent items move to the tail, where the walk ends when it meets them. */
    struct rumour *rumour = NULL;
    struct rumour *next = NULL;
    int tries = 64;
    DL_FOREACH_SAFE (*queue, rumour, next) {
        if (rumour->round_no == core->round_no || tries-- == 0) {
            break;
        }
        if (rumour->sends >= limit || rumour->part.origin.node == to ||
            !bundle_add(bundle, &rumour->part)) {
            continue;
        }
        rumour->sends++;
        rumour->round_no = core->round_no;
        core_count(core, COUNT_rumours_sent);
        DL_DELETE(*queue, rumour);
        DL_APPEND(*queue, rumour);
    }
}

static void fill_beliefs(struct gossip *core, struct bundle *bundle, uint64_t to, uint32_t limit)
{
    size_t room = core->rumour_count != 0 ? BELIEFS_ROOM : DATAGRAM_ROOM;
    struct member *member = NULL;
    struct member *next = NULL;
    for (uint32_t sends = limit; sends < NEWS_LEVELS; sends++) {
        while (core->news[sends] != NULL) {
            rumour_forget(core, core->news[sends]);
        }
    }
    for (uint32_t sends = 0; sends < MIN(limit, (uint32_t)NEWS_LEVELS); sends++) {
        /* What this round sent stands at the tail of the next level. */
        DL_FOREACH_SAFE2(core->news[sends], member, next, news_next)
        {
            if (member->rumour_round == core->round_no || bundle->size >= room) {
                break;
            }
            if (member->pub.id == to && member->pub.state == MEMBER_ALIVE) {
                continue; /* it knows; of an accusation it has to learn */
            }
            struct gossip_belief belief;
            belief_from_member(member, &belief);
            if (!bundle_add_belief(bundle, &belief)) {
                return;
            }
            rumour_forget(core, member);
            member->rumour_round = core->round_no;
            put_belief(core, member, sends + 1);
        }
    }
    for (size_t i = 0; i < core->forgotten_count && bundle->size < room; i++) {
        struct gossip_belief belief;
        forgotten_belief(&core->forgotten[i], &belief);
        if (core->forgotten[i].rumour_sends < limit && bundle_add_belief(bundle, &belief)) {
            core->forgotten[i].rumour_sends++;
        }
    }
}

void rumour_fill(struct gossip *core, struct bundle *bundle, uint64_t to)
{
    uint32_t limit = send_limit(core);
    drop_spent(core, &core->local_rumours, limit);
    drop_spent(core, &core->other_rumours, limit);
    if (core->belief_rumours != 0 || core->forgotten_count != 0) {
        fill_beliefs(core, bundle, to, limit);
    }
    if (core->fact_rumour_count != 0) {
        fact_fill(core, bundle, to, limit);
    }
    fill_change_sets(core, &core->local_rumours, bundle, to, limit);
    fill_change_sets(core, &core->other_rumours, bundle, to, limit);
}

/* ---- sending ---- */

/* What is waiting, in a few datagrams at most: a burst of writes must not take a tick each. */
static void send_news(struct gossip *core, struct member *peer)
{
    core->round_no++;
    for (int i = 0; i < DATAGRAMS_PER_PEER; i++) {
        struct bundle bundle UNINITIALIZED;
        bundle_init(core, &bundle);
        bundle.pull =
            i == 0 && core->pull_rounds != 0 && peer->pub.frontier_hash != core->kv.frontier_hash;
        rumour_fill(core, &bundle, peer->pub.id);
        if (bundle.part_count == 0 && !bundle.pull) {
            break;
        }
        bool full = bundle.size > DATAGRAM_ROOM / 2;
        bundle_send(core, &bundle, &peer->pub.addr, peer);
        if (!full) {
            break;
        }
    }
}

static bool has_news(const struct gossip *core)
{
    if (core->rumour_count != 0 || core->belief_rumours != 0 || core->pull_rounds != 0 ||
        core->fact_rumour_count != 0) {
        return true;
    }
    uint32_t limit = core->forgotten_count != 0 ? send_limit(core) : 0;
    for (size_t i = 0; i < core->forgotten_count; i++) {
        if (core->forgotten[i].rumour_sends < limit) {
            return true;
        }
    }
    return false;
}

/* Who waits for everybody writes no faster than acknowledgements come; so they come as often as an
 * origin can bear from all together: four a millisecond. */
static uint64_t ack_gap_ms(const struct gossip *core)
{
    return MIN(MAX(member_up_count(core) / 4, (size_t)ACK_GAP_MIN_MS), (size_t)ACK_GAP_MAX_MS);
}

void rumour_send_acks(struct gossip *core)
{
    if (core->now.mono_ms < core->acks_ms) {
        core_wake(core, core->acks_ms);
        return;
    }
    core->acks_due = false;
    core->acks_ms = NEVER;
    for (size_t i = 1; i < core->member_count; i++) {
        struct member *member = core->members[i];
        if (!member->ack_due) {
            continue;
        }
        uint64_t at = member->ack_sent_ms == 0 ? 0 : member->ack_sent_ms + ack_gap_ms(core);
        if (core->now.mono_ms < at) {
            core->acks_due = true;
            core->acks_ms = MIN(core->acks_ms, at);
            core_wake(core, at);
            continue;
        }
        member->ack_due = false;
        member->ack_sent_ms = MAX(core->now.mono_ms, (uint64_t)1);
        if (member_is_up(member)) {
            send_summary(core, member, false);
        }
    }
}

void rumour_tick(struct gossip *core)
{
    if (!has_news(core)) {
        return;
    }
    if (core->now.mono_ms < core->gossip_next_ms) {
        core_wake(core, core->gossip_next_ms);
        return;
    }
    struct member *peers[GOSSIP_MEMBERS_MAX];
    size_t count = member_pick(core, 0, peers, core->settings.fanout);
    for (size_t i = 0; i < count; i++) {
        send_news(core, peers[i]);
    }
    resend_round(core);
    core->pull_rounds -= core->pull_rounds != 0 ? 1 : 0;
    core->gossip_next_ms = core->now.mono_ms + core->settings.gossip_interval_ms;
    if (count != 0 && has_news(core)) {
        core_wake(core, core->gossip_next_ms);
    }
}

void rumour_ack(struct gossip *core, struct origin origin)
{
    struct member *member = member_find(core, origin.node);
    if (member == NULL || member == core->self || member->pub.generation != origin.generation) {
        return;
    }
    /* Cumulative, so one small datagram per gap is enough however many writes it covers. */
    member->ack_due = true;
    /* Not in this turn: who hears of it expects that this node serves by the write already. */
    uint64_t at = core->now.mono_ms + ACK_AFTER_MS;
    core->acks_ms = core->acks_due ? MIN(core->acks_ms, at) : at;
    core->acks_due = true;
}
