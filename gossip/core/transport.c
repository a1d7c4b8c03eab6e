/*
 * Runs the transport checks: probe datagrams and one stream per check, both to the member's
 * advertised address. Every released version responds to them.
 */
#include "gossip/core/core.h"

enum {
    PERIOD_PROBES = 6,  /* probe intervals between two periodic checks */
    TIMEOUT_PROBES = 3, /* probe intervals that one check may take */
    STEP_MS = 250,      /* between two datagrams of a check */
    FAILURES_MAX = 3,
    RUNNING_MAX = 8,
    RECENT_MS = 10000,
    BOTH = TRANSPORT_UDP | TRANSPORT_TCP,
};

/* A member with a wrong advertised address is often considered dead, although it keeps sending. */
static bool shows_life(const struct gossip *core, const struct member *member)
{
    return member_is_up(member) ||
           (member->pub.state == MEMBER_DEAD && member->pub.heard_ms > member->pub.state_since_ms &&
            core->now.mono_ms < member->pub.heard_ms + RECENT_MS);
}

static uint64_t timeout_ms(const struct gossip *core)
{
    return (uint64_t)TIMEOUT_PROBES * core->settings.probe_interval_ms;
}

static void schedule(struct gossip *core, struct member *member, uint64_t at_ms)
{
    if (member != NULL && member->transports.due_ms == 0 && member->transports.deadline_ms == 0) {
        member->transports.due_ms = MAX(at_ms, (uint64_t)1);
        core->catchup.is_checking = true;
    }
}

static void start_check(struct gossip *core, struct member *member)
{
    struct transport_check *check = &member->transports;
    check->due_ms = 0;
    check->deadline_ms = core->now.mono_ms + timeout_ms(core);
    const struct stream *stream = stream_start(core, member, STREAM_PROBE, check->deadline_ms);
    check->stream = stream != NULL ? stream->no : 0;
    check->passed = stream != NULL ? 0 : TRANSPORT_TCP; /* the limit on streams is no evidence */
    probe_send(core, member, rng_next(&core->rng) | 1);
}

static void finish_check(struct gossip *core, struct member *member)
{
    struct transport_check *check = &member->transports;
    /* A member that has just died fails its checks, too. */
    bool is_alive = member->pub.state == MEMBER_ALIVE ||
                    member->pub.heard_ms + timeout_ms(core) >= check->deadline_ms;
    unsigned lost = 0;
    for (unsigned i = 0; i < ARRAY_LEN(check->failures); i++) {
        unsigned transport = 1U << i;
        unsigned failures = MIN(check->failures[i] + is_alive, (unsigned)FAILURES_MAX);
        check->failures[i] = (check->passed & transport) != 0 ? 0 : failures;
        lost |= check->failures[i] == FAILURES_MAX ? transport : 0;
    }
    check->deadline_ms = 0;
    if (check->passed != BOTH) {
        schedule(core, member, core->now.mono_ms + (lost != 0 ? timeout_ms(core) : 0));
    }
    if (lost == check->lost) {
        return;
    }
    bool is_worse = (lost & ~check->lost) != 0;
    check->lost = lost;
    send_summary(core, member, false);
    /* The cause may be on this node, and then other members are affected as well. */
    struct member *others[RUNNING_MAX];
    size_t count = is_worse ? member_pick(core, member->pub.id, others, RUNNING_MAX) : 0;
    for (size_t i = 0; i < count; i++) {
        schedule(core, others[i], core->now.mono_ms);
    }
}

static void continue_check(struct gossip *core, struct member *member)
{
    struct transport_check *check = &member->transports;
    struct stream *stream = stream_find(core, check->stream);
    if (stream != NULL && stream->open_sent) {
        check->passed |= TRANSPORT_TCP;
        stream_end(core, stream, true);
    }
    if (member->probe_nonce == 0) { /* the member itself has answered the last probe */
        check->passed |= TRANSPORT_UDP;
    }
    if (check->passed == BOTH || core->now.mono_ms >= check->deadline_ms) {
        finish_check(core, member);
    } else if ((check->passed & TRANSPORT_UDP) == 0) {
        probe_send(core, member, member->probe_nonce);
    }
}

static void step(struct gossip *core)
{
    size_t running = 0;
    for (size_t i = 1; i < core->member_count; i++) {
        if (core->members[i]->transports.deadline_ms != 0) {
            continue_check(core, core->members[i]);
            running += core->members[i]->transports.deadline_ms != 0;
        }
    }
    core->catchup.is_checking = running != 0;
    size_t others = core->member_count - 1;
    size_t first = others != 0 ? (size_t)rng_below(&core->rng, others) : 0;
    for (size_t i = 0; i < others; i++) {
        struct member *member = core->members[1 + (first + i) % others];
        struct transport_check *check = &member->transports;
        if (check->due_ms == 0) {
            continue;
        }
        if (!shows_life(core, member) && core->now.mono_ms >= member->pub.heard_ms + RECENT_MS) {
            *check = (struct transport_check){0};
            continue;
        }
        core->catchup.is_checking = true;
        if (core->now.mono_ms >= check->due_ms && running < RUNNING_MAX &&
            shows_life(core, member)) {
            start_check(core, member);
            running++;
        }
    }
}

void transport_tick(struct gossip *core)
{
    struct catchup *catchup = &core->catchup;
    uint64_t now = core->now.mono_ms;
    if (core->self->catchup.state == CATCHUP_UNKNOWN || core->leaving) {
        return;
    }
    if (now >= catchup->transports_ms) {
        uint64_t period_ms = (uint64_t)PERIOD_PROBES * core->settings.probe_interval_ms;
        uint64_t period = core->now.wall_ms / period_ms;
        if (period != catchup->transports_period && core->probe_order_count != 0) {
            catchup->transports_period = period;
            uint64_t id = core->probe_order[period % core->probe_order_count];
            schedule(core, member_find(core, id), now);
        }
        if (catchup->is_checking) {
            step(core);
        }
        catchup->transports_ms =
            now + (catchup->is_checking ? STEP_MS : core->settings.probe_interval_ms);
    }
    core_wake(core, catchup->transports_ms);
}

struct transport_loss gossip_transport_loss(const struct gossip *core,
                                            const struct gossip_member *member)
{
    const struct member *found = member_find(core, member->id);
    return shows_life(core, found)
               ? (struct transport_loss){found->transports.lost, found->transports.reported}
               : (struct transport_loss){0};
}
