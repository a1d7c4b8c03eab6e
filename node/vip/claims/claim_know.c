/*
 * What is known of claims, and our own: learning, taking, letting go.
 *
 * Invariants: vip->term never falls; whoever holds an address is its owner in his own eyes; a claim
 * that its owner gave up is not learned again from late messages; ops.hold and ops.drop alternate.
 */
#include "node/vip/claims/claim_int.h"

enum { BLOCK_REFUSED_MS = 5000, BLOCK_GONE_MS = 10000, BLOCK_LET_GO_MS = 1000 };

static void forget_standing(struct vip *vip)
{
    vip->rank = CLAIM_RANK_NONE;
    vip->beat_ms = 0;
    vip->vacant_ms = 0;
    vip->willing = false;
    vip->was_in_use = false;
    vip->reclaim_until_ms = 0;
    check_end(vip);
}

/* We no longer have it: what an owner keeps about it goes. */
static void forget_ownership(struct claim_core *core, struct vip *vip)
{
    vip->holds = false;
    core->held--;
    vip->pinned_ms = vip->rebalance_ms = 0;
    vip->hand_to = 0;
    vip->refused_count = 0;
    vip->standbys[0] = vip->standbys[1] = 0;
    vip->dismissals = 0;
    core->wills_changed = true;
}

/* Another one's claim wins: it is the owner from here on. */
static void adopt(struct claim_core *core, struct vip *vip, uint64_t owner, uint64_t term,
                  uint64_t now_ms)
{
    uint64_t before = vip->owner != 0 ? vip->owner : vip->released_owner;
    const struct peer *peer = peer_find(core, owner);
    if (vip->holds) {
        bool handed = vip->hand_to == owner;
        forget_ownership(core, vip);
        core->ops->drop(core->ctx, vip->key, handed || vip->is_routed);
        claim_report(core, handed ? CLAIM_EVENT_HANDED : CLAIM_EVENT_LOST, vip, owner, CLAIM_FINE);
        core->counters.handed += handed;
        core->counters.released += !handed;
    }
    forget_standing(vip);
    vip->owner = owner;
    vip->owner_start = peer != NULL ? peer->is.start : 0;
    vip->term = term;
    if (vip->problem != CLAIM_NOT_ADDED) {
        vip->blocked_ms = 0; /* an earlier refusal must not delay the next takeover */
    }
    vip->problem = CLAIM_FINE;
    vip->other = 0;
    if (before != 0 && before != owner) {
        damp_add(vip, now_ms);
    }
    if (vip->move_to == owner) {
        vip->move_to = 0;
    }
    vip_changed(core, vip);
}

/* Somebody says that we have it. A term above ours is from an earlier life of this node. */
static void claim_of_ours(struct claim_core *core, struct vip *vip, uint64_t term)
{
    if (vip->holds && term > vip->term) {
        vip->term = term;
        core->wills_changed = true;
        vip_changed(core, vip);
        struct claim_msg msg = {
            .type = CLAIM_TAKE, .count = 1, .entries = {{.key = vip->key, .term = term}}};
        core_tell_all(core, &msg);
    } else if (!vip->holds && term > vip->released_term) {
        vip->released_owner = core->self;
        vip->released_term = term;
    }
}

bool know_claim(struct claim_core *core, struct vip *vip, uint64_t owner, uint64_t term,
                uint64_t now_ms)
{
    if (owner == 0) {
        vip->term_max = MAX(vip->term_max, term);
        return false;
    }
    vip->term_max = MAX(vip->term_max, term);
    if (owner == core->self) {
        claim_of_ours(core, vip, term);
        return vip->holds;
    }
    if (owner == vip->released_owner && term <= vip->released_term) {
        return false;
    }
    if (owner == vip->owner && term == vip->term) {
        return true;
    }
    if (!rank_wins(vip, owner, term)) {
        if (vip->holds && now_ms - vip->rival_ms >= CLAIM_BEAT_MS) {
            vip->rival_ms = now_ms;
            core->counters.rivals++;
            core->ops->announce(core->ctx, vip->key);
            if (now_ms - vip->taken_ms >= FRESH_MS) {
                claim_report(core, CLAIM_EVENT_RIVAL, vip, owner, CLAIM_FINE);
            }
        }
        return false;
    }
    adopt(core, vip, owner, term, now_ms);
    return true;
}

void know_correct(struct claim_core *core, struct vip *vip, uint64_t from, uint64_t now_ms)
{
    if (vip->owner == 0 || vip->owner == from || now_ms - vip->told_ms < TELL_MS) {
        return;
    }
    vip->told_ms = now_ms;
    struct claim_msg msg = {
        .type = CLAIM_REPLY,
        .key = vip->key,
        .owner = vip->owner,
        .term = vip->term,
        .heard_ms = UINT32_MAX,
        .holds = vip->holds,
    };
    core->ops->send(core->ctx, from, &msg);
}

void know_release(struct claim_core *core, struct vip *vip, uint64_t owner, uint64_t term,
                  bool gone, uint64_t now_ms)
{
    vip->term_max = MAX(vip->term_max, term);
    if (owner == core->self || (vip->owner != 0 && vip->owner != owner) || term < vip->term) {
        return; /* it is about a claim that has lost anyway */
    }
    if (owner == vip->released_owner && term <= vip->released_term) {
        return;
    }
    uint8_t rank = vip->rank;
    forget_standing(vip);
    vip->rank = rank; /* the first standby takes what its owner lets go */
    vip->owner = 0;
    vip->term = term;
    vip->released_owner = owner;
    vip->released_term = term;
    vip->willing = term == vip->term_max; /* otherwise it may have a holder that we missed */
    vip->free_until_ms = now_ms + FRESH_MS;
    if (gone) {
        vip->blocked_ms = now_ms + BLOCK_GONE_MS;
    }
    vip_changed(core, vip);
    beat_watch(core, vip, now_ms); /* its first standby takes it now, not at the next tick */
}

void claim_set_stale(struct claim_core *core, bool is_stale)
{
    core->is_stale = is_stale;
}

uint64_t know_silence_ms(const struct claim_core *core)
{
    return CLAIM_RANK2_MS + core->peer_count / ROUND_PEERS * CLAIM_BEAT_MS;
}

bool know_is_vacant(const struct claim_core *core, const struct vip *vip)
{
    if (vip->holds) {
        return false;
    }
    if (vip->owner == 0 || vip->owner == core->self) {
        return true;
    }
    const struct peer *peer = peer_find(core, vip->owner);
    return peer == NULL || !peer->is.is_up ||
           (core->is_stale && vip->beat_ms == 0 &&
            core->tick_ms >= peer->heard_ms + know_silence_ms(core)) ||
           (vip->owner_start != 0 && peer->is.start != 0 && peer->is.start != vip->owner_start);
}

bool know_take(struct claim_core *core, struct vip *vip, uint64_t from, uint64_t term,
               uint64_t now_ms)
{
    uint64_t before = vip->owner != 0 ? vip->owner : vip->released_owner;
    bool had = vip->holds; /* a member that is mistaken offers it once more: only the term rises */
    /* A peer that has replied to the check may be cut off before it hears of the claim. */
    bool has_replies = vip->check.why != CHECK_NONE && vip->check.replied_count > 0;
    uint64_t last_contact_ms = has_replies && !vip->check.fast ? vip->check.since_ms - 1 : now_ms;
    if (!had && core->ops->hold(core->ctx, vip->key, from) != RC_OK) {
        check_end(vip);
        vip->vacant_ms = 0;
        vip->blocked_ms = now_ms + BLOCK_REFUSED_MS;
        vip_problem(core, vip, CLAIM_NOT_ADDED, 0);
        return false;
    }
    forget_standing(vip);
    core->held += !had;
    core->counters.taken += !had;
    core->wills_changed = true;
    vip->holds = true;
    vip->taken_ms = had ? vip->taken_ms : now_ms;
    vip->contact_ms = had ? vip->contact_ms : last_contact_ms;
    vip->owner = core->self;
    vip->owner_start = 0;
    vip->term = term;
    vip->term_max = MAX(vip->term_max, term);
    vip->problem = CLAIM_FINE;
    vip->other = 0;
    vip->hand_to = 0;
    vip->refused_count = 0;
    vip->rehand_ms = 0;
    if (vip->move_to == core->self) {
        vip->move_to = 0;
    }
    if (before != 0 && before != core->self) {
        damp_add(vip, now_ms);
    }
    struct claim_msg msg = {
        .type = CLAIM_TAKE, .count = 1, .entries = {{.key = vip->key, .term = term}}};
    core_tell_all(core, &msg);
    core->beat_at_ms = now_ms; /* its standbys know at once that they are */
    if (!had) {
        claim_report(core, CLAIM_EVENT_TAKEN, vip, before, CLAIM_FINE);
    }
    vip_changed(core, vip);
    return true;
}

void know_let_go(struct claim_core *core, struct vip *vip, enum claim_problem problem, uint8_t rank,
                 uint64_t now_ms)
{
    forget_ownership(core, vip);
    core->counters.released++;
    if (problem != CLAIM_TAKEN_AWAY) {
        core->ops->drop(core->ctx, vip->key, false);
    }
    forget_standing(vip);
    vip->owner = 0;
    vip->released_owner = core->self;
    vip->released_term = vip->term;
    vip->blocked_ms = now_ms + BLOCK_LET_GO_MS;
    vip->was_in_use = problem == CLAIM_IN_USE;
    struct claim_msg msg = {.type = CLAIM_RELEASE,
                            .count = 1,
                            .entries = {{.key = vip->key, .term = vip->term, .rank = rank}}};
    core_tell_all(core, &msg);
    claim_report(core, CLAIM_EVENT_RELEASED, vip, 0, problem);
    vip->problem = problem;
    vip->other = 0;
    vip_changed(core, vip);
}

void claim_resume(struct claim_core *core, uint64_t key, uint64_t term, uint64_t now_ms)
{
    struct vip *vip = vip_find(core, key);
    if (vip != NULL && rank_wins(vip, core->self, term)) {
        (void)know_take(core, vip, 0, term, now_ms); /* a failure shows in its view */
        claim_flush(core);
    }
}
