/*
 * The world that the claims decide in, taken over whole: members, addresses, what members tell.
 *
 * What is known of a peer stays while its start does, what is known of an address while its key
 * does.
 */
#include "node/vip/claims/claim_int.h"

#include "node/base/check.h"
#include "node/base/mem.h"

#include <stdlib.h>

static int compare_peers(const void *left, const void *right)
{
    uint64_t a = ((const struct peer *)left)->is.id;
    uint64_t b = ((const struct peer *)right)->is.id;
    return a < b ? -1 : a > b;
}

static int compare_vips(const void *left, const void *right)
{
    uint64_t a = ((const struct vip *)left)->key;
    uint64_t b = ((const struct vip *)right)->key;
    return a < b ? -1 : a > b;
}

static void set_members(struct claim_core *core, const struct claim_world *world)
{
    struct peer *peers = mem_array(world->member_count + 1, sizeof(*peers));
    bool healed = false;
    for (size_t i = 0; i < world->member_count; i++) {
        const struct peer *before = peer_find(core, world->members[i].id);
        peers[i].is = world->members[i];
        /* Also a member that has restarted or was forgotten may return from a partition. */
        healed |= peers[i].is.is_up && (before == NULL || !before->is.is_up);
        if (before != NULL && before->is.start == peers[i].is.start) {
            peers[i] = *before;
            peers[i].is = world->members[i];
        } else {
            peers[i].lacks_votes = before != NULL || core->held > 0; /* until it replies */
            core->witness_at_ms = 0;
        }
    }
    qsort(peers, world->member_count, sizeof(*peers), compare_peers);
    mem_free(core->peers);
    core->peers = peers;
    core->peer_count = world->member_count;
    if (healed) {
        claim_announce(core, 0);
    }
}

/* What members say by facts of one address. */
static void hear_told(struct claim_core *core, struct vip *vip, const struct claim_vip *from,
                      uint64_t now_ms)
{
    for (size_t i = 0; i < from->told_count; i++) {
        const struct claim_told *told = &from->told[i];
        if (told->term > CLAIM_TERM_MAX) {
            continue;
        }
        vip->term_max = MAX(vip->term_max, told->term);
        if (told->owner == told->member && told->owner != core->self) {
            /* What loses may be old: facts are slow. Beats of a real rival are not. */
            if (rank_wins(vip, told->owner, told->term)) {
                (void)know_claim(core, vip, told->owner, told->term, now_ms);
            }
        } else if (told->member == vip->owner && told->term >= vip->term && !vip->holds) {
            know_release(core, vip, told->member, vip->term, false, now_ms);
        }
    }
}

/* It is elsewhere on this machine now. */
static void set_link(struct claim_core *core, struct vip *vip, int link, uint64_t now_ms)
{
    bool moves = vip->holds && link != 0 && link != vip->link;
    if (moves) {
        core->ops->drop(core->ctx, vip->key, false);
    }
    vip->link = link != 0 || !vip->holds ? link : vip->link;
    if (moves && core->ops->hold(core->ctx, vip->key, 0) != RC_OK) {
        know_let_go(core, vip, CLAIM_TAKEN_AWAY, CLAIM_RANK_NONE, now_ms);
        vip->problem = CLAIM_NOT_ADDED;
    }
}

static void set_vips(struct claim_core *core, const struct claim_world *world, uint64_t now_ms)
{
    struct vip *vips = mem_array(world->vip_count + 1, sizeof(*vips));
    for (size_t i = 0; i < world->vip_count; i++) {
        struct vip *before = vip_find(core, world->vips[i].key);
        vips[i].key = world->vips[i].key;
        vips[i].link = world->vips[i].link;
        vips[i].timing = claim_timing_of(world->vips[i].detection_ms);
        if (before != NULL) {
            vips[i] = *before;
            before->ranks = NULL; /* moved */
            before->check = (struct check){0};
            before->holds = false;
        }
    }
    for (size_t i = 0; i < core->vip_count; i++) {
        if (core->vips[i].holds) {
            know_let_go(core, &core->vips[i], CLAIM_FINE, CLAIM_RANK_GONE, now_ms);
        }
        vip_deinit(&core->vips[i]);
    }
    mem_free(core->vips);
    qsort(vips, world->vip_count, sizeof(*vips), compare_vips);
    core->vips = vips;
    core->vip_count = world->vip_count;
    for (size_t i = 0; i < world->vip_count; i++) {
        struct vip *vip = vip_find(core, world->vips[i].key);
        ASSERT(vip != NULL);
        vip->quorum = world->vips[i].quorum;
        vip->is_routed = world->vips[i].is_routed;
        beat_set_detection(vip, world->vips[i].detection_ms, now_ms);
        rank_build(core, vip, &world->vips[i]);
        set_link(core, vip, world->vips[i].link, now_ms);
        hear_told(core, vip, &world->vips[i], now_ms);
    }
}

void claim_set_world(struct claim_core *core, const struct claim_world *world, uint64_t now_ms)
{
    ASSERT(world->member_count <= CLAIM_MEMBERS_MAX && world->vip_count <= CLAIM_VIPS_MAX);
    if (world->ready && !core->ready) {
        core->ready_ms = now_ms;
        core->heard_ms = MAX(core->heard_ms, now_ms);
    }
    core->ready = world->ready;
    set_members(core, world);
    set_vips(core, world, now_ms);
    claim_flush(core);
}
