/*
 * What may be read of the claims: views of addresses, what the guard is to send.
 */
#include "node/vip/claims/claim_int.h"

size_t claim_count(const struct claim_core *core)
{
    return core->vip_count;
}

void claim_at(const struct claim_core *core, size_t idx, struct claim_view *ret_view)
{
    const struct vip *vip = &core->vips[idx];
    *ret_view = (struct claim_view){
        .key = vip->key,
        .owner = vip->owner,
        .term = MAX(vip->term, vip->owner != 0 ? 0 : vip->term_max),
        .holds = vip->holds,
        .is_pinned = vip->pinned_ms != 0,
        .checking = vip->check.why != CHECK_NONE,
        .problem = vip->problem,
        .deaf = vip->holds ? core->deaf : (struct claim_deaf){0},
        .other = vip->other,
    };
    for (size_t i = 0, count = 0; i < ARRAY_LEN(vip->standbys); i++) {
        if (peer_hears(peer_find(core, vip->standbys[i]))) {
            ret_view->standbys[count++] = vip->standbys[i];
        }
    }
}

bool claim_find(const struct claim_core *core, uint64_t key, struct claim_view *ret_view)
{
    const struct vip *vip = vip_find(core, key);
    if (vip != NULL) {
        claim_at(core, (size_t)(vip - core->vips), ret_view);
    }
    return vip != NULL;
}

size_t claim_held(const struct claim_core *core)
{
    return core->held;
}

struct claim_timing claim_object_timing(const struct claim_core *core, uint64_t key)
{
    const struct vip *vip = vip_find(core, key);
    return vip != NULL ? vip->timing : claim_timing_of(0);
}

struct claim_timing claim_probe_timing(const struct claim_core *core, uint64_t key)
{
    const struct vip *vip = vip_find(core, key);
    return vip != NULL && vip->check.why != CHECK_NONE ? vip->check.timing : claim_timing_of(0);
}

void claim_will(const struct claim_core *core, uint64_t to, size_t first, size_t max,
                struct claim_msg *ret_msg)
{
    *ret_msg = (struct claim_msg){.type = CLAIM_WILL};
    max = MIN(max, (size_t)CLAIM_ENTRIES_MAX);
    for (size_t i = 0; i < core->vip_count && ret_msg->count < max; i++) {
        const struct vip *vip = &core->vips[i];
        bool stands = vip->standbys[0] == to || vip->standbys[1] == to;
        if (!vip->holds || !stands) {
            continue;
        }
        if (first > 0) {
            first--;
            continue;
        }
        ret_msg->entries[ret_msg->count++] =
            (struct claim_entry){.key = vip->key, .term = vip->term};
    }
}

size_t claim_standbys(const struct claim_core *core, uint64_t *ret_ids, size_t cap)
{
    size_t count = 0;
    for (size_t i = 0; i < core->peer_count; i++) {
        struct claim_msg msg;
        claim_will(core, core->peers[i].is.id, 0, 1, &msg);
        if (msg.count > 0) {
            if (count < cap) {
                ret_ids[count] = core->peers[i].is.id;
            }
            count++;
        }
    }
    return count;
}

const struct claim_counters *claim_counters(const struct claim_core *core)
{
    return &core->counters;
}
