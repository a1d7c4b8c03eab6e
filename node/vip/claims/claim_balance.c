/*
 * Spreads addresses over the nodes. Each holder gives away at most one address per round.
 *
 * No address leaves a preferred node for one that is not preferred. Every move either brings an
 * address to a preferred node or evens out the counts, so the moves come to an end.
 */
#include "node/vip/claims/claim_int.h"

#include "node/base/mem.h"

enum { ROUND_MS = 8000, JITTER_MS = 4000 /* keeps two holders from choosing one node together */ };

struct load {
    size_t held;
    size_t preferred; /* of those, the ones that prefer their holder */
    size_t displaced; /* and the ones that prefer other nodes */
    size_t offered;   /* the addresses of this node that count in a comparison with that peer */
};

struct move {
    struct vip *vip;
    uint64_t to;
    bool is_to_preferred;
    size_t held; /* by the receiver */
    size_t place;
    enum claim_cost cost;
};

static bool prefers(const struct vip *vip, uint64_t id)
{
    for (size_t i = 0; i < vip->preferred_count; i++) {
        if (vip->ranks[i] == id) {
            return true;
        }
    }
    return false;
}

/* Returns one element per peer. Use mem_free. */
static struct load *count_loads(const struct claim_core *core)
{
    struct load *loads = mem_array(core->peer_count + 1, sizeof(*loads));
    for (size_t i = 0; i < core->vip_count; i++) {
        const struct vip *vip = &core->vips[i];
        const struct peer *owner = peer_find(core, vip->owner);
        if (owner != NULL) {
            struct load *load = &loads[owner - core->peers];
            bool is_preferred = prefers(vip, vip->owner);
            load->held++;
            load->preferred += is_preferred;
            load->displaced += !is_preferred && vip->preferred_count > 0;
        }
        /* An imbalance that an operator made stays, except toward nodes that arrived later. */
        for (size_t k = 0; vip->holds && k < core->peer_count; k++) {
            loads[k].offered +=
                vip->pinned_ms == 0 || vip->pinned_ms < core->peers[k].is.up_since_ms;
        }
    }
    return loads;
}

static bool is_stable(const struct claim_core *core, const struct peer *peer, uint64_t now_ms)
{
    return peer != NULL && peer_hears(peer) && core_is_fit(core, peer->is.id) &&
           now_ms >= peer->is.up_since_ms + CLAIM_STABLE_MS;
}

static bool is_worthwhile(const struct move *move, const struct load *load)
{
    /* A node's only address moves back only in exchange for another one. */
    bool returns = move->is_to_preferred && load->preferred < load->offered &&
                   (load->offered > 1 || load->displaced > 0);
    return returns || load->offered >= load->held + 2;
}

static bool is_better(const struct move *move, const struct move *best)
{
    if (best->vip == NULL) {
        return true;
    }
    if (move->is_to_preferred != best->is_to_preferred) {
        return move->is_to_preferred;
    }
    return move->held != best->held ? move->held < best->held : move->place < best->place;
}

static void find_move(const struct claim_core *core, struct vip *vip, const struct load *loads,
                      uint64_t now_ms, struct move *best)
{
    bool is_preferred = prefers(vip, core->self);
    size_t count = is_preferred ? vip->preferred_count : vip->rank_count;
    for (size_t place = 0; place < count; place++) {
        const struct peer *peer = peer_find(core, vip->ranks[place]);
        if (!is_stable(core, peer, now_ms)) {
            continue;
        }
        const struct load *load = &loads[peer - core->peers];
        struct move move = {.vip = vip,
                            .to = peer->is.id,
                            .is_to_preferred = !is_preferred && place < vip->preferred_count,
                            .held = load->held,
                            .place = place};
        if (is_worthwhile(&move, load) && is_better(&move, best)) {
            move.cost = core->ops->cost(core->ctx, vip->key, move.to);
            if (move.cost != CLAIM_COST_RESETS) {
                *best = move;
            }
        }
    }
}

void balance_tick(struct claim_core *core, uint64_t now_ms)
{
    if (now_ms < core->balance_at_ms || core->held == 0 || core->draining) {
        return;
    }
    core->balance_at_ms = now_ms + ROUND_MS + claim_score(now_ms, core->self) % JITTER_MS;
    struct load *loads = count_loads(core);
    struct move best = {0};
    for (size_t i = 0; i < core->vip_count; i++) {
        struct vip *vip = &core->vips[i];
        if (vip->holds && vip->hand_to == 0 && vip->pinned_ms == 0 && now_ms >= vip->rebalance_ms &&
            now_ms >= vip->taken_ms + ROUND_MS && !damp_is_high(vip, now_ms)) {
            find_move(core, vip, loads, now_ms, &best);
        }
    }
    mem_free(loads);
    if (best.vip != NULL) {
        best.vip->rebalance_ms = now_ms + CLAIM_STABLE_MS;
        hand_begin(core, best.vip, best.to,
                   best.cost == CLAIM_COST_NONE ? CLAIM_REASON_AUTOMATIC
                                                : CLAIM_REASON_IF_FORWARDED,
                   now_ms);
    }
}
