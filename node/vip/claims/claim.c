/*
 * The claims' events: the world, messages, time; and what may be read of them. See claim.h.
 */
#include "node/vip/claims/claim.h"

#include "node/base/mem.h"
#include "node/vip/claims/claim_int.h"

#include <stdlib.h>

enum {
    HEALED_MS = 1000, /* heard again after so long: a partition may have ended */
    FOREIGN_MS = 3000,
    RECLAIM_MS = 1500,
    DOUBT_MS = 2 * CLAIM_BEAT_MS, /* between ticks: we were late by more than an interval */
};

struct claim_core *claim_new(uint64_t self, uint64_t seed, const struct claim_ops *ops, void *ctx)
{
    struct claim_core *core = mem_new(sizeof(*core));
    core->self = self;
    core->ops = ops;
    core->ctx = ctx;
    rng_init(&core->rng, seed);
    return core;
}

void vip_deinit(struct vip *vip)
{
    check_end(vip);
    MEM_FREE(vip->ranks);
}

void claim_free(struct claim_core *core)
{
    if (core == NULL) {
        return;
    }
    for (size_t i = 0; i < core->vip_count; i++) {
        vip_deinit(&core->vips[i]);
    }
    mem_free(core->vips);
    mem_free(core->peers);
    mem_free(core);
}

/* ---- what all files use ---- */

static int compare_ids(uint64_t a, uint64_t b)
{
    return a < b ? -1 : a > b;
}

static int compare_peer(const void *key, const void *element)
{
    return compare_ids(*(const uint64_t *)key, ((const struct peer *)element)->is.id);
}

static int compare_vip(const void *key, const void *element)
{
    return compare_ids(*(const uint64_t *)key, ((const struct vip *)element)->key);
}

struct peer *peer_find(const struct claim_core *core, uint64_t id)
{
    return core->peer_count == 0
               ? NULL
               : bsearch(&id, core->peers, core->peer_count, sizeof(*core->peers), compare_peer);
}

struct vip *vip_find(const struct claim_core *core, uint64_t key)
{
    return core->vip_count == 0
               ? NULL
               : bsearch(&key, core->vips, core->vip_count, sizeof(*core->vips), compare_vip);
}

void vip_changed(struct claim_core *core, struct vip *vip)
{
    core->ops->changed(core->ctx, vip->key);
}

void vip_problem(struct claim_core *core, struct vip *vip, enum claim_problem problem,
                 uint64_t other)
{
    vip->problem = problem;
    vip->other = other;
    vip_changed(core, vip);
}

void claim_report(struct claim_core *core, enum claim_event event, const struct vip *vip,
                  uint64_t other, enum claim_problem problem)
{
    core->ops->event(core->ctx, event, vip != NULL ? vip->key : 0, other, problem);
}

bool core_may_claim(const struct claim_core *core, uint64_t now_ms)
{
    return core->ready && !core->draining && !core->stopped && !core->cut_off &&
           now_ms - core->ready_ms >= SETTLE_MS;
}

bool core_is_fit(const struct claim_core *core, uint64_t id)
{
    if (id == core->self) {
        return core->ready && !core->draining;
    }
    const struct peer *peer = peer_find(core, id);
    return peer != NULL && peer->is.is_up && peer->is.ready;
}

void core_tell_all(struct claim_core *core, const struct claim_msg *msg)
{
    for (size_t i = 0; i < core->peer_count; i++) {
        if (core->peers[i].is.start != 0) {
            core->ops->send(core->ctx, core->peers[i].is.id, msg);
        }
    }
}

void claim_flush(struct claim_core *core)
{
    if (core->wills_changed) {
        core->wills_changed = false;
        core->ops->wills(core->ctx);
    }
}

void claim_announce(struct claim_core *core, int link)
{
    for (size_t i = 0; i < core->vip_count; i++) {
        struct vip *vip = &core->vips[i];
        if (vip->holds && (link == 0 || vip->link == link)) {
            core->ops->announce(core->ctx, vip->key);
        }
    }
}

/* ---- messages ---- */

static void answer_question(struct claim_core *core, struct peer *from, const struct claim_msg *msg,
                            uint64_t now_ms)
{
    const struct vip *vip = vip_find(core, msg->key);
    const struct peer *subject = peer_find(core, msg->subject);
    struct claim_msg answer = {
        .type = CLAIM_REPLY,
        .nonce = msg->nonce,
        .key = msg->key,
        .subject = msg->subject,
        .heard_ms = UINT32_MAX,
    };
    if (vip != NULL) {
        answer.owner = vip->owner;
        answer.term = vip->owner != 0 ? vip->term : vip->term_max;
        /* If all nodes were isolated, the objection lets the address return to where it was. */
        answer.holds = vip->holds || (now_ms < vip->reclaim_until_ms && vip->able &&
                                      core_may_claim(core, now_ms));
    }
    if (subject != NULL && subject->heard_ms != 0) {
        answer.heard_ms = (uint32_t)MIN(now_ms - subject->heard_ms, (uint64_t)UINT32_MAX - 1);
    }
    core->ops->send(core->ctx, from->is.id, &answer);
}

static void heard_from(struct claim_core *core, struct peer *from, uint64_t now_ms)
{
    bool healed = from->heard_ms == 0 || now_ms - from->heard_ms >= HEALED_MS;
    for (size_t i = 0; core->was_isolated && i < core->vip_count; i++) {
        struct vip *vip = &core->vips[i];
        if (vip->reclaim_until_ms == UINT64_MAX) {
            vip->reclaim_until_ms = now_ms + RECLAIM_MS;
            vip->blocked_ms = 0;
        }
    }
    from->heard_ms = now_ms;
    core->heard_ms = now_ms;
    core->cut_off = false;
    core->was_isolated = false;
    if (healed) {
        claim_announce(core, 0);
    }
}

static void reply_heard(struct claim_core *core, struct vip *vip, struct peer *from,
                        const struct claim_msg *msg, uint64_t now_ms)
{
    if (msg->owner != 0 && (msg->owner != from->is.id || msg->holds)) {
        if (!know_claim(core, vip, msg->owner, msg->term, now_ms) && msg->owner == from->is.id) {
            know_correct(core, vip, from->is.id, now_ms);
        }
    }
    vip->term_max = MAX(vip->term_max, msg->term);
    check_reply(core, vip, from->is.id, msg, now_ms);
}

static void about_vip(struct claim_core *core, struct peer *from, const struct claim_msg *msg,
                      uint64_t now_ms)
{
    struct vip *vip = vip_find(core, msg->key);
    if (vip == NULL) {
        return;
    }
    switch (msg->type) {
    case CLAIM_REPLY:
        reply_heard(core, vip, from, msg, now_ms);
        break;
    case CLAIM_HAND:
        hand_offered(core, vip, from->is.id, msg, now_ms);
        break;
    case CLAIM_REFUSE:
        hand_refused(core, vip, from->is.id, now_ms);
        break;
    case CLAIM_MOVE:
        hand_ordered(core, vip, msg->subject, now_ms);
        break;
    case CLAIM_BEAT:
    case CLAIM_ECHO:
    case CLAIM_TAKE:
    case CLAIM_RELEASE:
    case CLAIM_ASK:
    case CLAIM_WILL:
    case CLAIM_GATEWAY_ASK:
    case CLAIM_GATEWAY_REPLY:
    case CLAIM_TYPE_END:
        break;
    }
}

void claim_message(struct claim_core *core, uint64_t from, const struct claim_msg *msg,
                   uint64_t now_ms)
{
    struct peer *peer = peer_find(core, from);
    if (peer == NULL || core->stopped) {
        return;
    }
    if ((msg->type == CLAIM_ASK || msg->type == CLAIM_REPLY) && msg->key == 0) {
        witness_heard(core, peer, msg); /* not as a sign of life, which would delay a takeover */
        return;
    }
    if (msg->type != CLAIM_WILL) {
        heard_from(core, peer, now_ms);
    }
    switch (msg->type) {
    case CLAIM_BEAT:
    case CLAIM_TAKE:
    case CLAIM_RELEASE:
    case CLAIM_WILL:
        beat_heard(core, peer, msg, now_ms);
        break;
    case CLAIM_ASK:
        answer_question(core, peer, msg, now_ms);
        break;
    case CLAIM_REPLY:
    case CLAIM_HAND:
    case CLAIM_REFUSE:
    case CLAIM_MOVE:
        about_vip(core, peer, msg, now_ms);
        break;
    case CLAIM_ECHO:
        peer->has_acknowledged = true;
        peer->unacknowledged = 0;
        break;
    case CLAIM_GATEWAY_ASK:
    case CLAIM_GATEWAY_REPLY:
    case CLAIM_TYPE_END:
        break;
    }
    claim_flush(core);
}

/* ---- what the machine's links say ---- */

static struct vip *vip_of_check(struct claim_core *core, uint64_t check)
{
    for (size_t i = 0; i < core->vip_count; i++) {
        if (core->vips[i].check.why != CHECK_NONE && core->vips[i].check.id == check) {
            return &core->vips[i];
        }
    }
    return NULL;
}

void claim_probed(struct claim_core *core, uint64_t check, bool answered, uint64_t now_ms)
{
    struct vip *vip = vip_of_check(core, check);
    if (vip == NULL) {
        return;
    }
    vip->check.answered = answered; /* the verdict comes with time */
    struct peer *owner = peer_find(core, vip->check.subject);
    if (answered && owner != NULL) {
        owner->kernel_ms = now_ms;
    }
}

void claim_served(struct claim_core *core, uint64_t check, uint64_t now_ms)
{
    struct vip *vip = vip_of_check(core, check);
    (void)now_ms;
    if (vip != NULL) {
        vip->check.serves = true;
    }
}

void claim_connected(struct claim_core *core, uint64_t check, bool responded, uint64_t now_ms)
{
    const struct vip *vip = vip_of_check(core, check);
    struct peer *owner = vip != NULL ? peer_find(core, vip->check.subject) : NULL;
    if (owner != NULL) {
        owner->connect_ms[responded] = now_ms;
    }
}

void claim_reached(struct claim_core *core, uint64_t check, enum claim_reach reach, uint64_t now_ms)
{
    struct vip *vip = vip_of_check(core, check);
    if (vip != NULL) {
        vip->check.reach = reach;
    } else {
        beat_reached(core, check, reach, now_ms);
    }
}

/* Whether this node has lost contact with half of the members since it took the address. */
static bool has_lost_majority(const struct claim_core *core, const struct vip *vip, uint64_t now_ms)
{
    uint64_t silence_ms = know_silence_ms(core);
    size_t members = 1, silent = 0;
    bool is_since_taken = false;
    for (size_t i = 0; i < core->peer_count; i++) {
        const struct peer *peer = &core->peers[i];
        bool is_silent = peer->is.counts && now_ms - peer->heard_ms >= silence_ms;
        members += peer->is.counts;
        silent += is_silent;
        is_since_taken |= is_silent && peer->heard_ms > vip->contact_ms;
    }
    return is_since_taken && 2 * silent >= members;
}

/* Such a node may have returned to a cluster in which all members that it knows were replaced. */
static bool has_never_heard_members(const struct claim_core *core)
{
    bool has_members = false;
    for (size_t i = 0; i < core->peer_count; i++) {
        if (core->peers[i].heard_ms != 0 || core->peers[i].is.is_up) {
            return false;
        }
        has_members |= core->peers[i].is.counts;
    }
    return has_members;
}

void claim_foreign(struct claim_core *core, uint64_t key, uint64_t now_ms)
{
    struct vip *vip = vip_find(core, key);
    if (vip == NULL || !vip->holds || vip->hand_to != 0) {
        return; /* whom we hand it to announces it before we are told */
    }
    /* A member has probably taken it, and a firewall keeps its claim from arriving. */
    if (!vip->is_routed && now_ms - vip->taken_ms >= FRESH_MS &&
        (has_lost_majority(core, vip, now_ms) || has_never_heard_members(core))) {
        know_let_go(core, vip, CLAIM_IN_USE, CLAIM_RANK_NONE, now_ms);
        claim_flush(core);
        return;
    }
    core->ops->announce(core->ctx, key);
    if (now_ms - vip->taken_ms < FRESH_MS) {
        return; /* the last words of the owner before */
    }
    if (now_ms - vip->foreign_ms >= FOREIGN_MS) {
        vip->foreign_since_ms = now_ms; /* the first one, or the first after a while */
    } else if (now_ms - vip->foreign_since_ms >= FOREIGN_MS && vip->problem == CLAIM_FINE) {
        claim_report(core, CLAIM_EVENT_RIVAL, vip, 0, CLAIM_IN_USE);
        vip_problem(core, vip, CLAIM_IN_USE, 0);
    }
    vip->foreign_ms = now_ms;
}

void claim_lost(struct claim_core *core, uint64_t key, uint64_t now_ms)
{
    struct vip *vip = vip_find(core, key);
    if (vip != NULL && vip->holds) {
        know_let_go(core, vip, CLAIM_TAKEN_AWAY, CLAIM_RANK_NONE, now_ms);
        claim_flush(core);
    }
}

void claim_link_up(struct claim_core *core, int link, uint64_t now_ms)
{
    (void)now_ms; /* announcements have their own clock */
    claim_announce(core, link);
}

/* ---- time ---- */

/* We stood still: what others claimed meanwhile may be on its way, or was never sent to us. */
static void after_stall(struct claim_core *core)
{
    core->counters.stalls++;
    claim_report(core, CLAIM_EVENT_STALLED, NULL, 0, CLAIM_FINE);
    for (size_t i = 0; i < core->vip_count; i++) {
        if (core->vips[i].holds) {
            struct claim_msg msg = {.type = CLAIM_ASK,
                                    .key = core->vips[i].key,
                                    .subject = core->self,
                                    .heard_ms = UINT32_MAX};
            core_tell_all(core, &msg);
        }
    }
}

static void notice_lateness(struct claim_core *core, uint64_t now_ms)
{
    uint64_t passed = core->ticked ? now_ms - core->tick_ms : 0;
    core->ticked = true;
    core->tick_ms = now_ms;
    if (passed > CLAIM_BEAT_MS) {
        core->counters.late_max_ms = MAX(core->counters.late_max_ms, passed - CLAIM_BEAT_MS);
    }
    if (passed > DOUBT_MS) {
        core->counters.doubts++;
        beat_restart(core, passed, now_ms);
    }
    if (passed > CLAIM_STALL_MS && core->held > 0) {
        after_stall(core);
    }
}

void claim_tick(struct claim_core *core, uint64_t now_ms)
{
    if (core->stopped) {
        return;
    }
    notice_lateness(core, now_ms);
    beat_isolation(core, now_ms);
    witness_tick(core, now_ms);
    beat_send(core, now_ms);
    balance_tick(core, now_ms);
    for (size_t i = 0; i < core->vip_count; i++) {
        struct vip *vip = &core->vips[i];
        hand_tick(core, vip, now_ms);
        check_tick(core, vip, now_ms);
        beat_watch(core, vip, now_ms);
        if (vip->problem == CLAIM_IN_USE && vip->holds && now_ms - vip->foreign_ms >= FOREIGN_MS) {
            vip_problem(core, vip, CLAIM_FINE, 0);
        }
    }
    beat_send(core, now_ms); /* of what was taken just now */
    claim_flush(core);
}

uint64_t claim_due(const struct claim_core *core)
{
    uint64_t due = core->tick_ms + CLAIM_BEAT_MS;
    if (core->held > 0) {
        due = MIN(due, core->beat_at_ms);
        due = core->fast_at_ms != 0 ? MIN(due, core->fast_at_ms) : due;
    }
    for (size_t i = 0; i < core->vip_count; i++) {
        const struct vip *vip = &core->vips[i];
        due = MIN(due, beat_due(core, vip));
        if (vip->check.why != CHECK_NONE) {
            due = MIN(due, vip->check.until_ms);
            due = MIN(due, vip->check.asked_ms + vip->check.timing.ask_ms);
        }
        if (vip->hand_to != 0) {
            due = MIN(due, vip->hand_ms + HAND_MS);
        }
    }
    return due;
}

void claim_stop(struct claim_core *core, uint64_t now_ms)
{
    for (size_t i = 0; i < core->vip_count; i++) {
        if (core->vips[i].holds) {
            know_let_go(core, &core->vips[i], CLAIM_FINE, CLAIM_RANK_NONE, now_ms);
        }
    }
    claim_flush(core);
    core->stopped = true;
}
