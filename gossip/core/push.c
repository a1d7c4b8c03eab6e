/*
 * Sends this node's new writes to every member directly, so that they need not wait for a gossip
 * round. Gossip (rumour.c) and resending (resend.c) make up for what is lost.
 *
 * A change-set that fits a datagram is sent at once. For any other, members are told to fetch it by
 * stream, a few at a time, because a node accepts only so many sessions.
 */
#include "gossip/core/core.h"
#include "node/base/uninitialized.h"

#include <stdlib.h>
#include <utlist.h>

enum {
    PUSH_MAX = 16,         /* change-sets in one round; a stream is cheaper for more */
    DATAGRAMS_PER_MS = 8,  /* on average */
    FETCHING_MAX = 6,      /* members that fetch concurrently; below SYNCS_IN_MAX */
    NOTIFY_AGAIN_MS = 300, /* without an acknowledgement */
    NOTIFY_LIFE_MS = 5000, /* then the periodic sync takes over */
};

static int compare_by_seq(const void *a, const void *b)
{
    uint64_t left = (*(const struct gossip_part *const *)a)->last_seq;
    uint64_t right = (*(const struct gossip_part *const *)b)->last_seq;
    return (left > right) - (left < right);
}

static void require_stream(struct gossip *core, uint64_t seq)
{
    core->push.stream_seq = seq;
    core->push.stream_until_ms = core->now.mono_ms + NOTIFY_LIFE_MS;
    core->push.sent_seq = seq;
    core->pull_rounds = PULL_ROUNDS;
    core_wake(core, core->gossip_next_ms);
}

void push_change_set(struct gossip *core, const struct gossip_part *part)
{
    if (core->gossip_next_ms <= core->now.mono_ms) {
        core->gossip_next_ms = core->now.mono_ms + core->settings.gossip_interval_ms;
    }
    core->push.last_seq = part->last_seq;
    if (!rumour_change_set(core, part, true)) {
        require_stream(core, part->last_seq);
    }
}

/* Returns the number of datagrams. */
static size_t send_parts(struct gossip *core, const struct member *member,
                         const struct gossip_part *const *parts, size_t count)
{
    size_t datagrams = 0;
    size_t at = 0;
    while (at < count) {
        struct bundle bundle UNINITIALIZED;
        bundle_init(core, &bundle);
        while (at < count && bundle_add(&bundle, parts[at])) {
            core_count(core, COUNT_rumours_sent);
            at++;
        }
        if (bundle.part_count == 0) {
            break; /* the header has grown since the write; a sync delivers it */
        }
        bundle_send(core, &bundle, &member->pub.addr, member);
        datagrams++;
    }
    return datagrams;
}

static void send_rumours(struct gossip *core)
{
    struct push *push = &core->push;
    const struct gossip_part *parts[PUSH_MAX];
    size_t count = 0;
    const struct rumour *rumour = NULL;
    DL_FOREACH (core->local_rumours, rumour) {
        if (rumour->part.last_seq <= push->sent_seq) {
            continue;
        }
        if (count == PUSH_MAX) {
            require_stream(core, push->last_seq);
            return;
        }
        parts[count++] = &rumour->part;
    }
    qsort(parts, count, sizeof(const struct gossip_part *), compare_by_seq);
    size_t datagrams = 0;
    for (size_t i = 1; i < core->member_count; i++) {
        if (member_is_up(core->members[i])) {
            datagrams += send_parts(core, core->members[i], parts, count);
        }
    }
    push->sent_seq = push->last_seq;
    push->next_ms = core->now.mono_ms + datagrams / DATAGRAMS_PER_MS;
}

static bool lacks_stream_write(const struct gossip *core, const struct member *member)
{
    return member_is_up(member) && member->pub.acked_seq < core->push.stream_seq;
}

static bool is_notified(const struct gossip *core, const struct member *member)
{
    return member->notified_seq > member->pub.acked_seq &&
           core->now.mono_ms < member->notified_ms + NOTIFY_AGAIN_MS;
}

/* Members take turns, so that those that cannot open a stream do not hold up the others. */
static void notify_members(struct gossip *core)
{
    struct push *push = &core->push;
    size_t lacking = 0;
    size_t fetching = 0;
    for (size_t i = 1; i < core->member_count; i++) {
        const struct member *member = core->members[i];
        if (lacks_stream_write(core, member)) {
            lacking++;
            fetching += is_notified(core, member) || member->sync_stream != 0 ? 1 : 0;
        }
    }
    if (lacking == 0 || core->now.mono_ms >= push->stream_until_ms) {
        push->stream_seq = 0;
        return;
    }
    for (size_t i = 1; i < core->member_count && fetching < FETCHING_MAX; i++) {
        struct member *member = core->members[1 + push->turn++ % (core->member_count - 1)];
        if (lacks_stream_write(core, member) && !is_notified(core, member) &&
            member->sync_stream == 0) {
            member->notified_seq = push->stream_seq;
            member->notified_ms = core->now.mono_ms;
            send_summary(core, member, true);
            fetching++;
        }
    }
    core_wake(core, core->now.mono_ms + NOTIFY_AGAIN_MS);
}

void push_turn(struct gossip *core)
{
    struct push *push = &core->push;
    if (push->sent_seq < push->last_seq) {
        if (core->now.mono_ms >= push->next_ms) {
            send_rumours(core);
        } else {
            core_wake(core, push->next_ms);
        }
    }
    if (push->stream_seq != 0) {
        notify_members(core);
    }
}
