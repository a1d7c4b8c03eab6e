/*
 * Addresses that change hands while their owner lives: drain, command, balance, an owner that may
 * not have it any more.
 *
 * The owner offers (HAND) with the next term; the taker puts the address on its link, announces and
 * says so (TAKE), and only then the owner takes it off: there is no moment without an owner. An
 * offer that is not taken is repeated, then made to another, each time with a higher term.
 */
#include "node/vip/claims/claim_int.h"

enum {
    REHAND_MS = 1000,
    MOVE_MS = 2000,
    MOVE_AGAIN_MS = 100,
};

static bool has_refused(const struct vip *vip, uint64_t id)
{
    for (size_t i = 0; i < vip->refused_count; i++) {
        if (vip->refused[i] == id) {
            return true;
        }
    }
    return false;
}

static void offer(struct claim_core *core, struct vip *vip, uint64_t now_ms)
{
    struct claim_msg msg = {
        .type = CLAIM_HAND, .key = vip->key, .term = vip->hand_term, .subject = vip->hand_reason};
    vip->hand_ms = now_ms;
    vip->hand_tries++;
    core->ops->send(core->ctx, vip->hand_to, &msg);
}

void hand_begin(struct claim_core *core, struct vip *vip, uint64_t to, enum claim_reason reason,
                uint64_t now_ms)
{
    vip->hand_to = to;
    vip->hand_term = ++vip->term_max;
    vip->hand_tries = 0;
    vip->hand_reason = reason;
    offer(core, vip, now_ms);
}

/* The first candidate that is fit and did not refuse; in step with us, if there is one. */
static uint64_t next_taker(const struct claim_core *core, const struct vip *vip)
{
    uint64_t second = 0;
    for (size_t i = 0; i < vip->rank_count; i++) {
        uint64_t id = vip->ranks[i];
        const struct peer *peer = peer_find(core, id);
        if (peer == NULL || peer->is.start == 0 || !core_is_fit(core, id) || has_refused(vip, id)) {
            continue;
        }
        if (peer->is.in_step) {
            return id;
        }
        second = second != 0 ? second : id;
    }
    return second;
}

static void give_up(struct vip *vip)
{
    /* A node that cannot forward is still good for a drain. */
    if (vip->refused_count < REFUSED_MAX && vip->hand_reason != CLAIM_REASON_IF_FORWARDED) {
        vip->refused[vip->refused_count++] = vip->hand_to;
    }
    vip->hand_to = 0;
}

void hand_refused(struct claim_core *core, struct vip *vip, uint64_t from, uint64_t now_ms)
{
    if (vip->holds && vip->hand_to == from) {
        give_up(vip);
        hand_tick(core, vip, now_ms);
    }
}

void hand_offered(struct claim_core *core, struct vip *vip, uint64_t from,
                  const struct claim_msg *msg, uint64_t now_ms)
{
    struct claim_msg answer = {.type = CLAIM_REFUSE, .key = vip->key, .term = msg->term};
    if (vip->holds && vip->term == msg->term) {
        answer = (struct claim_msg){
            .type = CLAIM_TAKE, .count = 1, .entries = {{.key = vip->key, .term = vip->term}}};
    } else if (core_may_claim(core, now_ms) && vip->able && msg->term > vip->term_max &&
               (msg->subject != CLAIM_REASON_IF_FORWARDED ||
                core->ops->forward(core->ctx, vip->key, from))) {
        vip->owner = from; /* whoever offers it holds it */
        if (know_take(core, vip, from, msg->term, now_ms)) {
            /* An older node that stays in service has most likely obeyed an operator. */
            if (msg->subject == CLAIM_REASON_OPERATOR ||
                (msg->subject == CLAIM_REASON_UNKNOWN && core_is_fit(core, from))) {
                vip->pinned_ms = now_ms;
            }
            return;
        }
    }
    core->ops->send(core->ctx, from, &answer);
}

void hand_ordered(struct claim_core *core, struct vip *vip, uint64_t to, uint64_t now_ms)
{
    if (vip->holds && to != core->self && vip->hand_to != to) {
        hand_begin(core, vip, to, CLAIM_REASON_OPERATOR, now_ms);
    } else if (!vip->holds && to == core->self && know_is_vacant(core, vip) &&
               vip->check.why == CHECK_NONE && now_ms >= vip->blocked_ms && vip->able &&
               core_may_claim(core, now_ms)) {
        check_begin(core, vip, CHECK_COMMAND, now_ms);
    }
}

/* A person's wish, repeated to whoever can fulfil it. */
static void move_tick(struct claim_core *core, struct vip *vip, uint64_t now_ms)
{
    if (now_ms >= vip->move_until_ms) {
        vip->move_to = 0;
        return;
    }
    if (now_ms - vip->move_ms < MOVE_AGAIN_MS) {
        return;
    }
    vip->move_ms = now_ms;
    if (vip->holds || (know_is_vacant(core, vip) && vip->move_to == core->self)) {
        hand_ordered(core, vip, vip->move_to, now_ms);
        return;
    }
    struct claim_msg msg = {.type = CLAIM_MOVE, .key = vip->key, .subject = vip->move_to};
    core->ops->send(core->ctx, know_is_vacant(core, vip) ? vip->move_to : vip->owner, &msg);
}

void hand_tick(struct claim_core *core, struct vip *vip, uint64_t now_ms)
{
    if (vip->move_to != 0) {
        move_tick(core, vip, now_ms);
    }
    if (!vip->holds) {
        return;
    }
    bool wants = core->draining || !vip->able;
    if (vip->hand_to == 0 && wants && now_ms >= vip->rehand_ms) {
        uint64_t to = next_taker(core, vip);
        if (to != 0) {
            hand_begin(core, vip, to, CLAIM_REASON_AUTOMATIC, now_ms);
        } else {
            vip->refused_count = 0;
            vip->rehand_ms = now_ms + REHAND_MS;
            vip_problem(core, vip, CLAIM_NO_CANDIDATE, 0);
        }
    } else if (vip->hand_to != 0 && now_ms - vip->hand_ms >= HAND_MS) {
        if (vip->hand_tries < HAND_TRIES) {
            offer(core, vip, now_ms);
        } else {
            give_up(vip);
        }
    } else if (!wants && vip->problem == CLAIM_NO_CANDIDATE) {
        vip_problem(core, vip, CLAIM_FINE, 0);
    }
}

int claim_move(struct claim_core *core, uint64_t key, uint64_t to, uint64_t now_ms)
{
    struct vip *vip = vip_find(core, key);
    bool known = false;
    for (size_t i = 0; vip != NULL && i < vip->rank_count; i++) {
        known = known || vip->ranks[i] == to;
    }
    if (!known) {
        return RC_NOT_FOUND;
    }
    if (vip->owner == to && (vip->holds || !know_is_vacant(core, vip))) {
        return RC_OK;
    }
    vip->move_to = to;
    vip->move_until_ms = now_ms + MOVE_MS;
    vip->move_ms = 0;
    vip->blocked_ms = 0;
    hand_tick(core, vip, now_ms);
    return RC_OK;
}

void claim_drain(struct claim_core *core, bool draining, uint64_t now_ms)
{
    core->draining = draining;
    for (size_t i = 0; i < core->vip_count; i++) {
        core->vips[i].rehand_ms = 0;
        hand_tick(core, &core->vips[i], now_ms);
    }
}

bool claim_is_stuck(const struct claim_core *core)
{
    for (size_t i = 0; i < core->vip_count; i++) {
        const struct vip *vip = &core->vips[i];
        if (vip->holds && (vip->hand_to != 0 || vip->problem != CLAIM_NO_CANDIDATE)) {
            return false;
        }
    }
    return core->held > 0;
}

void claim_pin(struct claim_core *core, uint64_t key, uint64_t now_ms)
{
    struct vip *vip = vip_find(core, key);
    if (vip != NULL && vip->holds) {
        vip->pinned_ms = now_ms;
    }
}
