/*
 * The table of members: in order of ids, and an index by id.
 *
 * Every belief that comes in a datagram is looked up, hundreds a second in a large cluster that
 * starts. So the index is flat: open addressing in one array that is at most half full. It is made
 * anew when it grows and when a member is forgotten, which is rare.
 */
#include "gossip/core/core.h"
#include "node/base/check.h"
#include "node/base/hash.h"
#include "node/base/mem.h"

#include <string.h>
#include <utlist.h>

/* ---- by id ---- */

/* Where `id` stands, or would. */
static struct member_slot *slot_of(const struct gossip *core, uint64_t id)
{
    size_t at = (size_t)hash_mix64(id);
    for (;; at++) {
        struct member_slot *slot = &core->slots[at & (core->slot_count - 1)];
        if (slot->member == NULL || slot->id == id) {
            return slot;
        }
    }
}

struct member *member_find(const struct gossip *core, uint64_t id)
{
    return core->slot_count != 0 ? slot_of(core, id)->member : NULL;
}

static void fill_slots(struct gossip *core)
{
    memset(core->slots, 0, core->slot_count * sizeof(*core->slots));
    for (size_t i = 0; i < core->member_count; i++) {
        struct member *member = core->members[i];
        *slot_of(core, member->pub.id) = (struct member_slot){member->pub.id, member};
    }
}

/* ---- coming and going ---- */

static void make_room(struct gossip *core)
{
    if (core->member_count == core->member_size) {
        core->member_size = MAX(core->member_size * 2, (size_t)16);
        core->members = mem_grow(core->members, core->member_size, sizeof(struct member *));
        core->slot_count = 2 * core->member_size;
        core->slots = mem_grow(core->slots, core->slot_count, sizeof(*core->slots));
        fill_slots(core);
    }
}

/* The place in the list, which is ordered behind ourselves. */
static size_t place_of(const struct gossip *core, uint64_t id)
{
    size_t low = MIN(core->member_count, (size_t)1);
    size_t high = core->member_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (core->members[middle]->pub.id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct member *member_add(struct gossip *core, const struct gossip_member *pub)
{
    ASSERT(pub->id != 0 && member_find(core, pub->id) == NULL);
    if (core->member_count >= GOSSIP_MEMBERS_MAX) {
        return NULL;
    }
    make_room(core);
    struct member *member = mem_new(sizeof(*member));
    member->pub = *pub;
    member->pub.state_since_ms = core->now.mono_ms;
    fact_map_init(&member->facts, core->settings.fact_graves);
    size_t at = place_of(core, pub->id);
    memmove(&core->members[at + 1], &core->members[at],
            (core->member_count - at) * sizeof(struct member *));
    core->members[at] = member;
    core->member_count++;
    *slot_of(core, pub->id) = (struct member_slot){pub->id, member};
    core->up_count += member_is_up(member) ? 1 : 0;
    member_rehash(core, member);
    return member;
}

static void member_free(struct member *member)
{
    fact_map_deinit(&member->facts);
    mem_free(member);
}

void member_drop(struct gossip *core, struct member *member)
{
    ASSERT(member != core->self);
    fact_drop(core, member);
    size_t at = place_of(core, member->pub.id);
    core->member_count--;
    core->up_count -= member_is_up(member) ? 1 : 0;
    memmove(&core->members[at], &core->members[at + 1],
            (core->member_count - at) * sizeof(struct member *));
    fill_slots(core);
    rumour_forget(core, member);
    if (member->dirty) {
        DL_DELETE2(core->dirty_members, member, dirty_prev, dirty_next);
    }
    core->member_hash ^= member->hash_part;
    core->member_news_ms = core->now.mono_ms;
    probe_member_gone(core, member->pub.id);
    stage_clear(core, &member->stage);
    member_free(member);
}

void member_table_deinit(struct gossip *core)
{
    for (size_t i = 0; i < core->member_count; i++) {
        stage_clear(core, &core->members[i]->stage);
        member_free(core->members[i]);
    }
    MEM_FREE(core->members);
    MEM_FREE(core->slots);
}

void member_mark_dirty(struct gossip *core, struct member *member)
{
    if (!member->dirty) {
        member->dirty = true;
        DL_APPEND2(core->dirty_members, member, dirty_prev, dirty_next);
    }
}

/* ---- choosing ---- */

size_t member_up_count(const struct gossip *core)
{
    return core->up_count;
}

size_t member_pick(struct gossip *core, uint64_t except, struct member **ret_members, size_t max)
{
    struct member *left[GOSSIP_MEMBERS_MAX];
    size_t count = core->member_count - 1; /* without us */
    memcpy(left, core->members + 1, count * sizeof(left[0]));
    size_t picked = 0;
    while (picked < max && count != 0) {
        size_t at = (size_t)rng_below(&core->rng, count);
        struct member *member = left[at];
        left[at] = left[--count];
        if (member_is_up(member) && member->pub.id != except) {
            ret_members[picked++] = member;
        }
    }
    return picked;
}

/* ---- reading ---- */

size_t gossip_member_count(const struct gossip *core)
{
    return core->member_count;
}

const struct gossip_member *gossip_member_at(const struct gossip *core, size_t idx)
{
    return idx < core->member_count ? &core->members[idx]->pub : NULL;
}
