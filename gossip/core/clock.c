/*
 * Clocks: the hybrid logical clock that orders writes, and how far our wall clock is from others'.
 *
 * A write that has seen a row always gets a larger hlc than the row's, whatever the wall clocks
 * say. A hlc far ahead of our wall is stored as it is but does not pull ours along: one node with a
 * wrong clock must not push all others into the future. Source: clustering notes 2.3.
 */
#include "gossip/core/clock.h"

#include "gossip/core/core.h"

#include <stdlib.h>
#include <string.h>

enum {
    SAMPLE_LIFE_MS = 10000, /* a better round trip wins only for so long */
    SAMPLE_RTT_MAX_MS = 2000,
    STEP_MIN_MS = 2000,    /* a larger change of an offset is a step, not an error of measurement */
    STEP_SETTLE_MS = 2000, /* for new samples after this node's clock has stepped */
    RESAMPLE_GAP_MS = 1000,
    VOTERS_MIN = 9, /* up to this number, a member without a sample counts as agreeing */
    WARN_GAP_MS = 60000,
    COMPARE_AT_ONCE = 16, /* members; in a larger cluster clocks are compared ... */
    COMPARE_GAP_MS = 10,  /* ... so often, times members: it costs the same in one of any size */
};

/* ---- offsets ---- */

static int compare_offsets(const void *a, const void *b)
{
    int64_t x = 0;
    int64_t y = 0;
    memcpy(&x, a, sizeof(x));
    memcpy(&y, b, sizeof(y));
    return (x > y) - (x < y);
}

static size_t collect_offsets(const struct gossip *core, int64_t offsets[GOSSIP_MEMBERS_MAX])
{
    size_t count = 0;
    for (size_t i = 1; i < core->member_count; i++) {
        const struct member *member = core->members[i];
        if (member_is_up(member) && member->offset_at_ms != 0) {
            offsets[count++] = member->pub.clock_offset_ms;
        }
    }
    return count;
}

/* The median of what peers' clocks are ahead of ours. With an even number the middle two enclose a
 * range of equally good answers: the one nearest to zero, so that of three nodes only the wrong one
 * finds itself wrong. */
static int64_t median_offset(const struct gossip *core, size_t *ret_peers)
{
    int64_t offsets[GOSSIP_MEMBERS_MAX];
    size_t count = collect_offsets(core, offsets);
    *ret_peers = count;
    if (count == 0) {
        return 0;
    }
    qsort(offsets, count, sizeof(offsets[0]), compare_offsets);
    int64_t low = offsets[(count - 1) / 2];
    int64_t high = offsets[count / 2];
    return low > 0 ? low : (high < 0 ? high : 0);
}

int64_t clock_offset_ms(const struct gossip *core, size_t *ret_peers)
{
    return -median_offset(core, ret_peers);
}

int64_t gossip_clock_offset_ms(const struct gossip *core)
{
    size_t peers = 0;
    return clock_offset_ms(core, &peers);
}

/* ---- wrong clocks ---- */

/* The two middle offsets of all live nodes, this one included. They are equal for an odd number. */
struct clock_middle {
    int64_t low;
    int64_t high;
};

static struct clock_middle find_middle(const struct gossip *core)
{
    int64_t offsets[GOSSIP_MEMBERS_MAX] = {0};
    size_t count = MAX(collect_offsets(core, offsets) + 1, MIN(core->up_count, (size_t)VOTERS_MIN));
    qsort(offsets, count, sizeof(offsets[0]), compare_offsets);
    return (struct clock_middle){offsets[(count - 1) / 2], offsets[count / 2]};
}

static int64_t error_ms(const struct member *member, struct clock_middle middle)
{
    int64_t offset_ms = member->pub.clock_offset_ms;
    return offset_ms - MAX(middle.low, MIN(offset_ms, middle.high));
}

/* A wrong clock must come a tenth below the limit, so that a node at the limit does not flap. */
static bool is_wrong(const struct gossip *core, const struct member *member,
                     struct clock_middle middle)
{
    int64_t limit_ms = core->settings.clock_limit_ms;
    return llabs(error_ms(member, middle)) > limit_ms - (member->clock_flagged ? limit_ms / 10 : 0);
}

bool gossip_clock_is_wrong(const struct gossip *core)
{
    return is_wrong(core, core->self, find_middle(core));
}

bool gossip_clock_is_unfit(const struct gossip *core)
{
    bool is_settling = core->self->pub.ready && core->now.mono_ms < core->clock_settled_ms;
    return !is_settling && gossip_clock_is_wrong(core);
}

bool gossip_clock_is_disputed(const struct gossip *core)
{
    return core->clock_disputed && core->up_count > 1;
}

bool gossip_clock_differs(const struct gossip *core, const struct gossip_member *member)
{
    return member->state <= MEMBER_SUSPECT &&
           llabs(member->clock_offset_ms) > core->settings.clock_limit_ms;
}

int64_t gossip_clock_base_ms(const struct gossip *core)
{
    return core->wall_minus_mono;
}

static void flag_clock(struct gossip *core, struct member *member, struct clock_middle middle)
{
    int64_t off_ms = error_ms(member, middle);
    bool out = is_wrong(core, member, middle);
    if (out == member->clock_flagged) {
        return;
    }
    member->clock_flagged = out;
    core_event(
        core, GOSSIP_EVENT_CLOCK, member,
        out ? "the clock of %s is %.1f s %s the median of the nodes; the limit is %.1f s"
            : "the clock of %s is %.1f s %s the median of the nodes: within the limit of %.1f s",
        member->pub.name, core_seconds(off_ms), off_ms < 0 ? "behind" : "ahead of",
        core_seconds(core->settings.clock_limit_ms));
}

static void compare_clocks(struct gossip *core)
{
    struct clock_middle middle = find_middle(core);
    size_t peers = 0;
    core->clock_disputed = llabs(median_offset(core, &peers)) > core->settings.clock_limit_ms;
    /* Missing samples favor this node, which must not blame a peer because of them. */
    bool is_complete = peers + 1 >= MIN(core->up_count, (size_t)VOTERS_MIN);
    for (size_t i = 1; is_complete && i < core->member_count; i++) {
        struct member *other = core->members[i];
        if (member_is_up(other) && other->offset_at_ms != 0) {
            flag_clock(core, other, middle);
        }
    }
    flag_clock(core, core->self, middle);
}

/* ---- samples ---- */

void clock_on_summary(struct gossip *core, struct member *member, uint64_t peer_wall_ms)
{
    /* A summary may have been delayed, so only a round trip can change the offset. */
    uint64_t expected_ms = core->now.wall_ms + (uint64_t)member->pub.clock_offset_ms;
    uint64_t apart_ms = MAX(expected_ms, peer_wall_ms) - MIN(expected_ms, peer_wall_ms);
    if (apart_ms > core->settings.clock_limit_ms && member_is_up(member) &&
        core->now.mono_ms >= member->resample_ms) {
        member->resample_ms = core->now.mono_ms + RESAMPLE_GAP_MS;
        probe_send(core, member, rng_next(&core->rng));
    }
}

void clock_sample(struct gossip *core, struct member *member, uint64_t peer_wall_ms,
                  const struct gossip_now *sent)
{
    uint64_t rtt_us =
        (core->now.mono_ms - sent->mono_ms) * 1000 + core->now.mono_us - sent->mono_us;
    uint64_t rtt_ms = rtt_us / 1000;
    uint64_t before_us = member->pub.rtt_us;
    uint64_t smooth_us = before_us == 0 ? rtt_us : (7 * before_us + rtt_us) / 8;
    member->pub.rtt_us = (uint32_t)MIN(MAX(smooth_us, 1U), UINT32_MAX); /* 0 is unknown */
    if (rtt_ms > SAMPLE_RTT_MAX_MS || peer_wall_ms > hlc_wall_ms(UINT64_MAX)) {
        return; /* says less than what it is to decide */
    }
    int64_t offset_ms = (int64_t)(peer_wall_ms + rtt_ms / 2 - core->now.wall_ms);
    bool has_stepped = llabs(offset_ms - member->pub.clock_offset_ms) > STEP_MIN_MS;
    if (!has_stepped && member->offset_at_ms != 0 && rtt_ms > member->offset_rtt_ms &&
        core->now.mono_ms < member->offset_at_ms + SAMPLE_LIFE_MS) {
        return;
    }
    member->pub.clock_offset_ms = offset_ms;
    member->offset_rtt_ms = rtt_ms;
    member->offset_at_ms = MAX(core->now.mono_ms, (uint64_t)1);

    /* In a large cluster samples come faster than it is worth comparing all of them anew. */
    if (core->member_count > COMPARE_AT_ONCE && core->median_ms != 0 &&
        core->now.mono_ms < core->median_ms + COMPARE_GAP_MS * core->member_count) {
        return;
    }
    core->median_ms = MAX(core->now.mono_ms, (uint64_t)1);
    compare_clocks(core);
}

/* When a step ahead is undone, the hlc returns too. Otherwise one write in between would date all
 * later ones in the future, where they win every conflict. A mere step back does not move it. */
static void follow_step(struct gossip *core, int64_t step)
{
    uint64_t before = core->hlc_before_jump;
    if (step > HLC_AHEAD_MAX_MS && before == 0) {
        core->hlc_before_jump = MAX(core->hlc, (uint64_t)1);
    } else if (step < -HLC_AHEAD_MAX_MS && before != 0) {
        core->hlc = MIN(core->hlc, MAX(before, core->now.wall_ms << 16));
        core->hlc_before_jump = 0;
    }
}

/* The other clocks may have stepped too, or this machine may have been suspended. */
static void resample_all(struct gossip *core)
{
    core->clock_settled_ms = core->now.mono_ms + STEP_SETTLE_MS;
    for (size_t i = 1; i < core->member_count; i++) {
        if (member_is_up(core->members[i])) {
            probe_send(core, core->members[i], rng_next(&core->rng));
        }
    }
    compare_clocks(core);
}

void clock_event(struct gossip *core)
{
    /* A step of our own wall clock moves every offset at once; no need to wait for samples. */
    int64_t difference = (int64_t)core->now.wall_ms - (int64_t)core->now.mono_ms;
    int64_t step = difference - core->wall_minus_mono;
    if (core->wall_minus_mono != 0 && llabs(step) > 50) {
        follow_step(core, step);
        for (size_t i = 1; i < core->member_count; i++) {
            core->members[i]->pub.clock_offset_ms -= step;
        }
        if (llabs(step) > STEP_MIN_MS) {
            resample_all(core);
        }
    }
    if (core->wall_minus_mono == 0 || llabs(step) > 50) {
        core->wall_minus_mono = difference;
    }
}

/* ---- order of writes ---- */

uint64_t hlc_next(struct gossip *core, const struct row *over)
{
    uint64_t hlc = MAX(core->now.wall_ms << 16, core->hlc + 1);
    if (over != NULL && over->hlc >= hlc) {
        /* Ours for this key only: the rest of the clock is not pulled along. */
        return over->hlc + 1;
    }
    core->hlc = hlc;
    return hlc;
}

void hlc_observe(struct gossip *core, uint64_t hlc, const struct origin *origin)
{
    if (hlc <= core->hlc) {
        return;
    }
    if (hlc_wall_ms(hlc) <= core->now.wall_ms + HLC_AHEAD_MAX_MS) {
        core->hlc = hlc;
        return;
    }
    if (!core->started ||
        (core->warned_hlc_ms != 0 && core->now.mono_ms < core->warned_hlc_ms + WARN_GAP_MS)) {
        return;
    }
    core->warned_hlc_ms = MAX(core->now.mono_ms, (uint64_t)1);
    struct member *writer = member_find(core, origin->node);
    core_event(core, GOSSIP_EVENT_WARNING, writer,
               "a write of %s is dated %.1f s ahead of this node's clock; it is kept as it is",
               writer != NULL ? writer->pub.name : "an unknown node",
               core_seconds((int64_t)(hlc_wall_ms(hlc) - core->now.wall_ms)));
}
