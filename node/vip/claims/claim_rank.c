/*
 * The order in which nodes come for an address, which of two claims wins, and damping.
 *
 * Order: rendezvous hashing, so that a node that goes moves nobody else's addresses; preferred
 * candidates come before the others. All nodes that know the same candidates have the same order.
 */
#include "node/vip/claims/claim_int.h"

#include "node/base/hash.h"
#include "node/base/mem.h"

#include <stdlib.h>

enum { DAMP_HALF_MS = 300000, DAMP_ONE = 1000 };

uint64_t claim_score(uint64_t key, uint64_t node)
{
    return hash_mix64(hash_mix64(key) ^ hash_mix64(node + UINT64_C(0x9e3779b97f4a7c15)));
}

struct ranked {
    uint64_t id;
    uint64_t score;
    bool preferred;
};

static int compare_ranked(const void *left, const void *right)
{
    const struct ranked *a = left;
    const struct ranked *b = right;
    if (a->preferred != b->preferred) {
        return a->preferred ? -1 : 1;
    }
    if (a->score != b->score) {
        return a->score > b->score ? -1 : 1;
    }
    return a->id < b->id ? -1 : a->id > b->id;
}

void rank_build(struct claim_core *core, struct vip *vip, const struct claim_vip *from)
{
    struct ranked *order = mem_array(from->candidate_count + 1, sizeof(*order));
    vip->able = false;
    vip->preferred_count = 0;
    for (size_t i = 0; i < from->candidate_count; i++) {
        const struct claim_candidate *candidate = &from->candidates[i];
        order[i] = (struct ranked){candidate->id, claim_score(vip->key, candidate->id),
                                   candidate->preferred};
        vip->preferred_count += candidate->preferred;
        vip->able = vip->able || candidate->id == core->self;
    }
    qsort(order, from->candidate_count, sizeof(*order), compare_ranked);
    vip->ranks = mem_grow(vip->ranks, from->candidate_count + 1, sizeof(*vip->ranks));
    vip->rank_count = from->candidate_count;
    for (size_t i = 0; i < from->candidate_count; i++) {
        vip->ranks[i] = order[i].id;
    }
    mem_free(order);
}

size_t rank_of_self(const struct claim_core *core, const struct vip *vip, uint64_t except)
{
    size_t place = 0;
    for (size_t i = 0; i < vip->rank_count; i++) {
        if (vip->ranks[i] == core->self) {
            return place;
        }
        if (vip->ranks[i] != except && core_is_fit(core, vip->ranks[i])) {
            place++;
        }
    }
    return SIZE_MAX;
}

static int weakness(const struct peer *peer)
{
    return peer_hears(peer) ? peer->lacks_votes : 2;
}

void rank_standbys(const struct claim_core *core, const struct vip *vip, uint64_t ret_ids[2])
{
    size_t found = 0;
    ret_ids[0] = ret_ids[1] = 0;
    /* Silent peers fill the remaining places, because only their echoes may be lost. */
    for (int pass = 0; pass < 3; pass++) {
        for (size_t i = 0; i < vip->rank_count && found < 2; i++) {
            const struct peer *peer = peer_find(core, vip->ranks[i]);
            if (peer != NULL && peer->is.start != 0 && core_is_fit(core, peer->is.id) &&
                weakness(peer) == pass) {
                ret_ids[found++] = peer->is.id;
            }
        }
    }
}

bool rank_wins(const struct vip *vip, uint64_t owner, uint64_t term)
{
    if (term != vip->term) {
        return term > vip->term;
    }
    if (vip->owner == 0) {
        return true;
    }
    uint64_t mine = claim_score(vip->key, vip->owner);
    uint64_t other = claim_score(vip->key, owner);
    return other != mine ? other > mine : owner < vip->owner;
}

/* Halved every five minutes, by a straight line between the halvings. */
static uint32_t damp_value(const struct vip *vip, uint64_t now_ms)
{
    uint64_t passed = now_ms - vip->damp_ms;
    if (passed / DAMP_HALF_MS >= 31) {
        return 0;
    }
    uint64_t value = vip->damp_milli >> (passed / DAMP_HALF_MS);
    return (uint32_t)(value - value * (passed % DAMP_HALF_MS) / (2 * (uint64_t)DAMP_HALF_MS));
}

void damp_add(struct vip *vip, uint64_t now_ms)
{
    vip->damp_milli = MIN(damp_value(vip, now_ms) + DAMP_ONE, (uint32_t)(64 * DAMP_ONE));
    vip->damp_ms = now_ms;
}

bool damp_is_high(const struct vip *vip, uint64_t now_ms)
{
    return damp_value(vip, now_ms) > CLAIM_DAMP_LIMIT * DAMP_ONE;
}
