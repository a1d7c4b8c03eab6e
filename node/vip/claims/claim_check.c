/*
 * What is asked before a claim, and the verdict.
 *
 *   evidence                                           verdict
 *   a witness heard the owner within 300 ms            none taken; the count goes on from there
 *   a member holds it                                  none taken; learned
 *   too few answers for a majority, where wanted       none taken: NO_MAJORITY
 *   nobody answers, the gateway neither                none taken: CUT_OFF
 *   the address answers and serves                     none taken: STILL_SERVES (alarm)
 *   it answers ARP, but not TCP                        none taken: FILTERED (alarm)
 *   it answers, and nobody of us ever had it           none taken: IN_USE
 *   it answers without service, moved too often        none taken: DAMPED
 *   it answers without service                         asked again for 250 ms, then taken
 *   it does not answer                                 taken
 *   its owner itself let go (RELEASE, WILL)            taken, as soon as a majority answers if
 * wanted
 *
 * Questions are repeated within the 50 ms, so that a lost datagram decides nothing. An address that
 * answers without service belongs to a process that stands still or was killed without its guard:
 * the former goes on soon, or the guard takes the address away (VIP_FENCE_MS) before we would
 * double it.
 *
 * These times are the defaults; see claim_timing.h. One response of the owner's kernel counts for
 * the whole check. With a detection time, a round in which this thread was late is repeated.
 */
#include "node/vip/claims/claim_int.h"

#include "node/base/mem.h"

#include <string.h>

enum {
    ASK_ALL_MAX = 8, /* members up to which all are asked, majority or not */
    WITNESSES = 3,
    REFUSED_MS = 500, /* until the next check */
    SERVES_MS = 1000,
    IN_USE_MS = 5000,
    RESTARTS_MAX = 3,
};

static size_t members_counted(const struct claim_core *core)
{
    size_t count = 1;
    for (size_t i = 0; i < core->peer_count; i++) {
        count += core->peers[i].is.counts;
    }
    return count;
}

static bool wants_majority(const struct claim_core *core, const struct vip *vip)
{
    return claim_needs_majority(vip->quorum, members_counted(core));
}

static bool has_replied(const struct check *check, uint64_t id)
{
    for (size_t i = 0; i < check->replied_count; i++) {
        if (check->replied[i] == id) {
            return true;
        }
    }
    return false;
}

static bool has_votes(const struct claim_core *core, const struct vip *vip)
{
    return !wants_majority(core, vip) || (1 + vip->check.replied_count) * 2 > members_counted(core);
}

static void ask_one(struct claim_core *core, struct vip *vip, const struct peer *peer)
{
    if (peer == NULL || peer->is.start == 0 || has_replied(&vip->check, peer->is.id)) {
        return;
    }
    struct claim_msg msg = {.type = CLAIM_ASK,
                            .nonce = vip->check.id,
                            .key = vip->key,
                            .subject = vip->check.subject,
                            .heard_ms = UINT32_MAX};
    core->ops->send(core->ctx, peer->is.id, &msg);
}

/* All members, or the owner, the first candidates and somebody else. */
static void ask(struct claim_core *core, struct vip *vip, uint64_t now_ms)
{
    vip->check.asked_ms = now_ms;
    if (wants_majority(core, vip) || core->peer_count <= ASK_ALL_MAX) {
        for (size_t i = 0; i < core->peer_count; i++) {
            ask_one(core, vip, &core->peers[i]);
        }
        return;
    }
    ask_one(core, vip, peer_find(core, vip->check.subject));
    size_t asked = 0;
    for (size_t i = 0; i < vip->rank_count && asked + 1 < WITNESSES; i++) {
        uint64_t id = vip->ranks[i];
        if (id != core->self && id != vip->check.subject && core_is_fit(core, id)) {
            ask_one(core, vip, peer_find(core, id));
            asked++;
        }
    }
    ask_one(core, vip, &core->peers[rng_below(&core->rng, core->peer_count)]);
}

void check_end(struct vip *vip)
{
    mem_free(vip->check.replied);
    memset(&vip->check, 0, sizeof(vip->check));
}

/* Only standbys get heartbeats faster than the default, and any node may check a vacancy. */
static struct claim_timing vacancy_timing(const struct vip *vip)
{
    struct claim_timing timing = vip->timing;
    timing.heard_ms = MAX(timing.heard_ms, claim_timing_of(0).heard_ms);
    return timing;
}

static void begin_round(struct claim_core *core, struct vip *vip, uint64_t now_ms)
{
    vip->check.until_ms = now_ms + vip->check.timing.check_ms;
    ask(core, vip, now_ms);
    if (!vip->check.fast) {
        core->ops->probe(core->ctx, vip->key, vip->check.id);
        core->ops->reach(core->ctx, vip->key, vip->check.id);
    }
}

/* The holder may have been isolated too, and needs the time to object. */
static bool was_isolated(const struct vip *vip)
{
    return vip->problem == CLAIM_CUT_OFF || vip->problem == CLAIM_NO_MAJORITY;
}

void check_begin(struct claim_core *core, struct vip *vip, enum check_why why, uint64_t now_ms)
{
    check_end(vip);
    core->counters.checks++;
    bool is_free = vip->owner == 0 && vip->willing && now_ms < vip->free_until_ms;
    vip->check = (struct check){
        .why = why,
        .timing = why == CHECK_MISSED ? vip->watch : vacancy_timing(vip),
        .id = rng_next(&core->rng) | 1,
        .since_ms = now_ms,
        .subject = vip->owner == core->self ? 0 : vip->owner,
        .fast = is_free && !was_isolated(vip),
        .replied = mem_array(core->peer_count + 1, sizeof(uint64_t)),
        .replied_max = core->peer_count,
    };
    vip_changed(core, vip);
    begin_round(core, vip, now_ms);
    check_tick(core, vip, now_ms);
}

static void refuse(struct claim_core *core, struct vip *vip, enum claim_problem problem,
                   uint64_t wait_ms, uint64_t now_ms)
{
    uint64_t other = vip->check.subject;
    bool is_news = vip->problem != problem;
    check_end(vip);
    core->counters.refused++;
    vip->blocked_ms = now_ms + wait_ms;
    vip_problem(core, vip, problem, other);
    if (is_news) {
        claim_report(core, problem == CLAIM_STILL_SERVES ? CLAIM_EVENT_KEPT : CLAIM_EVENT_REFUSED,
                     vip, other, problem);
    }
}

/* The kernel of a dead or frozen process would accept or refuse a connection. */
static bool is_filtered(const struct claim_core *core, const struct check *check)
{
    const struct peer *owner = peer_find(core, check->subject);
    return owner != NULL && owner->connect_ms[false] >= check->since_ms &&
           owner->connect_ms[true] < check->since_ms;
}

static void decide(struct claim_core *core, struct vip *vip, uint64_t now_ms)
{
    const struct check *check = &vip->check;
    bool alone = check->replied_count == 0 && members_counted(core) > 1;
    /* A witness that was late once must not multiply a short detection time. */
    bool is_urgent = check->timing.detection_ms != 0 && vip->problem == CLAIM_FINE;
    uint64_t retry_ms = is_urgent ? 0 : REFUSED_MS;
    if (!has_votes(core, vip)) {
        refuse(core, vip, CLAIM_NO_MAJORITY, retry_ms, now_ms);
    } else if (!check->fast && alone && check->reach == CLAIM_REACH_NO) {
        refuse(core, vip, CLAIM_CUT_OFF, retry_ms, now_ms);
    } else if (!check->fast && check->answered && check->serves && check->subject != 0) {
        refuse(core, vip, CLAIM_STILL_SERVES, SERVES_MS, now_ms);
    } else if (!check->fast && check->answered && is_filtered(core, check)) {
        refuse(core, vip, CLAIM_FILTERED, REFUSED_MS, now_ms);
    } else if ((!check->fast && check->answered && check->subject == 0) ||
               (vip->was_in_use && was_isolated(vip))) {
        vip->was_in_use = check->answered;
        refuse(core, vip, CLAIM_IN_USE, IN_USE_MS, now_ms);
    } else if (!check->fast && check->answered && check->why == CHECK_MISSED &&
               damp_is_high(vip, now_ms)) {
        refuse(core, vip, CLAIM_DAMPED, SERVES_MS, now_ms);
    } else {
        (void)know_take(core, vip, 0, vip->term_max + 1,
                        now_ms); /* what failed is told in its view */
    }
}

/* Somebody objects: the owner lives, or was heard so many ms ago. */
static void objected(struct claim_core *core, struct vip *vip, uint64_t heard_ms, uint64_t now_ms)
{
    claim_report(core, CLAIM_EVENT_KEPT, vip, vip->check.subject, CLAIM_FINE);
    check_end(vip);
    core->counters.refused++;
    if (vip->beat_ms != 0) {
        vip->beat_ms = MAX(vip->beat_ms, now_ms - MIN(heard_ms, now_ms));
    }
    if (vip->vacant_ms != 0) {
        vip->vacant_ms = now_ms;
    }
    vip_changed(core, vip);
}

void check_reply(struct claim_core *core, struct vip *vip, uint64_t from,
                 const struct claim_msg *msg, uint64_t now_ms)
{
    struct check *check = &vip->check;
    if (check->why == CHECK_NONE || msg->nonce != check->id) {
        return;
    }
    const struct peer *peer = peer_find(core, from);
    if (peer != NULL && peer->is.counts && !has_replied(check, from) &&
        check->replied_count < check->replied_max) {
        check->replied[check->replied_count++] = from;
    }
    if (msg->holds) {
        objected(core, vip, 0, now_ms);
    } else if (from == check->subject) {
        know_release(core, vip, from, vip->term, false, now_ms); /* it lives, without the address */
    } else if (check->subject != 0 && msg->heard_ms <= check->timing.heard_ms) {
        objected(core, vip, msg->heard_ms, now_ms);
    } else {
        check_tick(core, vip, now_ms);
    }
}

/* Somebody has it who does not serve: maybe in a moment. */
static bool has_patience(const struct check *check, uint64_t now_ms)
{
    return !check->fast && check->answered && !check->serves && check->subject != 0 &&
           now_ms - check->since_ms < check->timing.grace_ms;
}

/* A round that this thread spent paused has sent too few requests and probes to prove anything. */
static bool must_restart(const struct check *check, uint64_t now_ms)
{
    return check->timing.detection_ms != 0 && !check->fast && check->restarts < RESTARTS_MAX &&
           now_ms - check->asked_ms > check->timing.ask_ms + check->timing.check_ms / 2;
}

/* Any probe counts, because an owner may have more addresses than can be probed concurrently. */
static bool owner_kernel_responded(const struct claim_core *core, const struct check *check)
{
    const struct peer *owner = peer_find(core, check->subject);
    return owner != NULL && owner->kernel_ms >= check->since_ms;
}

void check_tick(struct claim_core *core, struct vip *vip, uint64_t now_ms)
{
    struct check *check = &vip->check;
    if (check->why == CHECK_NONE) {
        return;
    }
    if (!core_may_claim(core, now_ms) || !vip->able) {
        check_end(vip);
        vip_changed(core, vip);
        return;
    }
    check->answered = check->answered || owner_kernel_responded(core, check);
    if (must_restart(check, now_ms)) {
        check->restarts++;
        begin_round(core, vip, now_ms);
    } else if (now_ms >= check->until_ms && has_patience(check, now_ms)) {
        check->answered = false;
        check->until_ms = now_ms + check->timing.check_ms;
        core->ops->probe(core->ctx, vip->key, check->id);
    } else if (now_ms >= check->until_ms || (check->fast && has_votes(core, vip))) {
        decide(core, vip, now_ms);
    } else if (now_ms - check->asked_ms >= check->timing.ask_ms) {
        ask(core, vip, now_ms);
    }
}
