/*
 * Failure detection: one member per period is asked whether it lives.
 *
 *   asked     -> answered                            good: local health improves
 *             -> no answer in probe_timeout          three others ask for us, and we try a stream
 *   helped    -> answered by any way                 good
 *             -> none until the end of the period    suspect; local health worsens
 *             -> and it seems gone                   asked again at once; then dead
 *
 * Whom to ask follows from the time: in each period every member asks the one that stands so many
 * places after itself, so that each is asked by one other, and a crash is noticed within two
 * periods in a cluster of any size. The distance takes all values before one comes again. Where
 * clocks or tables differ it is as good as chance.
 *
 * A node that stalls has a kernel that accepts streams. One whose machine refuses them seems gone;
 * but it may be a firewall that does, so whoever was heard since the refusals began is judged like
 * any other, and every suspect is asked once more, with time to refute, before it is dead.
 *
 * A node whose own health is bad asks less often and waits longer: it may be the slow one.
 * Source: SWIM 4.3, Lifeguard IV-A.
 */
#include "gossip/core/core.h"
#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/uninitialized.h"

/* ---- sending ---- */

void probe_send(struct gossip *core, struct member *to, uint64_t nonce)
{
    struct bundle bundle UNINITIALIZED;
    bundle_init(core, &bundle);
    (void)bundle_add(&bundle, &(struct gossip_part){.kind = PART_PROBE,
                                                    .nonce = nonce,
                                                    .id = to->pub.id}); /* an empty one has room */
    if (to->pub.state != MEMBER_ALIVE) {
        /* The buddy rule: it must learn of the accusation to refute it. */
        struct gossip_belief belief;
        belief_from_member(to, &belief);
        (void)bundle_add_belief(&bundle, &belief); /* there is room for two parts */
    }
    core->round_no++;
    rumour_fill(core, &bundle, to->pub.id);
    to->probe_nonce = nonce;
    to->probe_sent = core->now;
    core_count(core, COUNT_probes_sent);
    bundle_send(core, &bundle, &to->pub.addr, to);
}

/* ---- whom ---- */

/* All others that are up, in order of ids from our own place on. */
static void order_targets(struct gossip *core)
{
    core->probe_order =
        mem_grow(core->probe_order, MAX(core->member_count, (size_t)1), sizeof(uint64_t));
    size_t count = 0;
    for (int smaller = 0; smaller < 2; smaller++) {
        for (size_t i = 1; i < core->member_count; i++) {
            uint64_t id = core->members[i]->pub.id;
            if (member_is_up(core->members[i]) && (id < core->self->pub.id) == (smaller != 0)) {
                core->probe_order[count++] = id;
            }
        }
    }
    core->probe_order_count = count;
    core->probe_order_ms = core->now.mono_ms;
}

static struct member *next_target(struct gossip *core)
{
    if (core->member_news_ms >= core->probe_order_ms) {
        order_targets(core);
    }
    struct member *again = member_find(core, core->probe_again);
    core->probe_again = 0;
    if (again != NULL && member_is_up(again)) {
        return again;
    }
    if (core->probe_order_count == 0) {
        return NULL;
    }
    uint64_t period = core->now.wall_ms / core->settings.probe_interval_ms;
    uint64_t start = hash_mix64(period / core->probe_order_count);
    return member_find(core, core->probe_order[(start + period) % core->probe_order_count]);
}

/* ---- one probe ---- */

static uint64_t scaled(const struct gossip *core, uint32_t ms)
{
    return (uint64_t)ms * (core->health + 1);
}

static void probe_begin(struct gossip *core)
{
    struct member *target = next_target(core);
    if (target == NULL) {
        core->probe.target = 0;
        return;
    }
    core->probe = (struct probe){
        .target = target->pub.id,
        .nonce = rng_next(&core->rng),
        .started_ms = core->now.mono_ms,
        .relay_ms = core->now.mono_ms + scaled(core, core->settings.probe_timeout_ms),
    };
    if (target->pub.state == MEMBER_SUSPECT) {
        /* It hears of the accusation by this probe: a round trip more to refute it. */
        core->probe_next_ms += scaled(core, core->settings.probe_timeout_ms);
    }
    core_wake(core, core->probe.relay_ms);
    probe_send(core, target, core->probe.nonce);
}

static void probe_get_help(struct gossip *core)
{
    struct probe *probe = &core->probe;
    probe->relay_ms = NEVER;
    struct member *target = member_find(core, probe->target);
    struct member *helpers[RELAY_COUNT];
    size_t count = member_pick(core, probe->target, helpers, RELAY_COUNT);
    for (size_t i = 0; i < count; i++) {
        struct gossip_part part = {
            .kind = PART_RELAY,
            .nonce = probe->nonce,
            .id = probe->target,
            .addr = target->pub.addr,
        };
        send_part(core, helpers[i], NULL, &part);
        probe->misses_due++;
    }
    struct stream *stream = stream_start(core, target, STREAM_PROBE, core->probe_next_ms);
    if (stream != NULL) {
        core_count(core, COUNT_probes_by_stream);
        probe->stream = stream->no;
    }
}

static void probe_close_stream(struct gossip *core)
{
    struct stream *stream = stream_find(core, core->probe.stream);
    core->probe.stream = 0;
    if (stream != NULL) {
        stream_end(core, stream, true);
    }
}

/* Its machine refuses streams, nobody there has spoken since, and most helpers miss it, too. */
static bool is_gone(const struct member *target, const struct probe *probe)
{
    return target->refused_ms > target->pub.heard_ms && 2 * probe->misses > probe->misses_due;
}

static void probe_end(struct gossip *core)
{
    struct probe probe = core->probe;
    probe_close_stream(core);
    core->probe = (struct probe){0};
    struct member *target = member_find(core, probe.target);
    if (probe.acked || target == NULL || !member_is_up(target)) {
        return;
    }
    core_count(core, COUNT_probes_failed);
    /* Helpers that said "I cannot reach it either" prove that our own network works; each one that
     * said nothing is a sign that it does not. */
    uint32_t worse = probe.misses_due == 0             ? 1
                     : probe.misses < probe.misses_due ? probe.misses_due - probe.misses
                                                       : 0;
    core->health = MIN(core->health + worse, (uint32_t)HEALTH_MAX);
    if (!is_gone(target, &probe)) {
        member_suspect(core, target);
    } else if (target->pub.state == MEMBER_SUSPECT &&
               target->suspect_since_ms <= probe.started_ms) {
        member_kill(core, target, "its host refuses connections and no peer can reach it");
    } else {
        member_suspect(core, target);
        core->probe_again = target->pub.id;
    }
}

static void probe_good(struct gossip *core)
{
    if (!core->probe.acked) {
        core->probe.acked = true;
        core->probe.relay_ms = NEVER;
        core->health -= core->health > 0 ? 1 : 0;
        probe_close_stream(core);
    }
}

void probe_start(struct gossip *core)
{
    /* A random phase: nodes started by one script must not beat together. */
    core->probe_next_ms =
        core->now.mono_ms + rng_below(&core->rng, core->settings.probe_interval_ms) + 1;
    core_wake(core, core->probe_next_ms);
}

void probe_tick(struct gossip *core)
{
    uint64_t now = core->now.mono_ms;
    if (core->probe.target != 0 && !core->probe.acked && now >= core->probe.relay_ms) {
        if (now < core->probe_next_ms) {
            probe_get_help(core);
        }
    }
    if (now >= core->probe_next_ms) {
        if (core->probe.target != 0) {
            probe_end(core);
        }
        core->probe_next_ms = now + scaled(core, core->settings.probe_interval_ms);
        if (!core->leaving) {
            probe_begin(core);
        }
    }
    core_wake(core, core->probe_next_ms);
    if (core->probe.target != 0 && !core->probe.acked) {
        core_wake(core, core->probe.relay_ms);
    }
}

/* ---- answers ---- */

void probe_on_reply(struct gossip *core, struct member *from, uint64_t nonce, uint64_t wall_ms)
{
    if (nonce == from->probe_nonce && nonce != 0) {
        from->probe_nonce = 0;
        clock_sample(core, from, wall_ms, &from->probe_sent);
    }
    if (core->probe.target != 0 && nonce == core->probe.nonce) {
        probe_good(core); /* from the target, or passed on by a helper */
    } else {
        (void)relay_on_reply(core, nonce); /* or late, or of a retry: the contact itself counted */
    }
}

void probe_on_miss(struct gossip *core, uint64_t nonce)
{
    if (core->probe.target != 0 && nonce == core->probe.nonce) {
        core->probe.misses++;
    }
}

void probe_stream_opened(struct gossip *core, struct stream *stream)
{
    core->probe.stream_sent_ms = core->now.mono_ms;
    struct gossip_part part = {.kind = PART_PROBE, .nonce = core->probe.nonce, .id = stream->peer};
    stream_parts(core, stream, &part, 1);
}

void probe_stream_replied(struct gossip *core, struct stream *stream, uint64_t nonce)
{
    if (core->probe.stream == stream->no && core->probe.nonce == nonce) {
        probe_good(core); /* ends the stream */
    }
}

void probe_member_gone(struct gossip *core, uint64_t id)
{
    if (core->probe.target == id) {
        probe_close_stream(core);
        core->probe = (struct probe){0};
    }
}
