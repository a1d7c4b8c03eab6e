/*
 * Former generations of a node leave the frontier once nothing rests on them, and so does all of a
 * node that everybody has forgotten.
 *
 * A generation is spent when its node has gone on in a later one, and no key holds a version that
 * is its work: all of it was written anew since, or is deleted and forgotten. To drop its entry is
 * always right, since a shorter frontier claims less. But two frontiers that differ look like
 * something lost, so all drop it together: each member says as a fact which generations are spent
 * for it and up to where, for as long as all are up. When all name the same one, all drop it, and
 * for a while take no mark for it from those who have yet to do so.
 *
 * Who missed the moment, or comes back with an old disk, brings it back with an ordinary mark. That
 * is harmless, and it goes another time; but rows of its that were deleted and forgotten since go
 * to the quarantine, for nobody knows any more that they were here. With a member of an older
 * version, which says nothing, all stay. The latest generation of a member always stays, and so
 * does the one with its highest number: they tell a node that lost its memory that it did, and the
 * revision counts them. Who was forgotten and comes back finds that nobody counts its writes, and
 * begins a new generation (generation.c).
 */
#include "gossip/core/core.h"

#include <string.h>

enum {
    RETIRE_TOPIC = FACT_TOPIC_MAX,
    LOOK_MS = 1000,
    DEAF_MS = 10000, /* until all have heard what all say */
    SAID_MAX = 64,   /* the others follow when these are gone */
};

static const char retire_key[] = "spent";

/* What one member says: the smallest hashes of such entries, ascending. */
struct spent {
    uint64_t hashes[SAID_MAX];
    size_t count;
};

static void add(struct spent *spent, uint64_t hash)
{
    size_t at = spent->count;
    if (at == SAID_MAX && hash >= spent->hashes[--at]) {
        return;
    }
    for (; at != 0 && spent->hashes[at - 1] > hash; at--) {
        spent->hashes[at] = spent->hashes[at - 1];
    }
    spent->hashes[at] = hash;
    spent->count = MIN(spent->count + 1, (size_t)SAID_MAX);
}

/* Who is away, or has yet to be found, may need them. */
static bool are_all_here(const struct gossip *core)
{
    return core->member_count == 1 ? core->join_count == 0
                                   : member_up_count(core) == core->member_count;
}

static bool is_spent(const struct gossip *core, const struct kv_origin *origin)
{
    if (core->collect.has_marker && origin->writes.count != 0) {
        return false; /* rule 4 of collect.h */
    }
    return kv_is_spent(&core->kv, origin) ||
           (member_find(core, origin->origin.node) == NULL && kv_is_last(&core->kv, origin));
}

static int say(struct gossip *core)
{
    struct spent spent = {.count = 0};
    for (const struct kv_origin *at = core->kv.origins; at != NULL; at = at->hh.next) {
        if (are_all_here(core) && is_spent(core, at)) {
            add(&spent, kv_frontier_hash(at));
        }
    }
    return gossip_fact_set(core, RETIRE_TOPIC, retire_key, sizeof(retire_key), spent.hashes,
                           spent.count * sizeof(spent.hashes[0]), core->now);
}

static bool says(const struct member *member, uint64_t hash)
{
    const struct gossip_fact *fact =
        fact_map_find(&member->facts, RETIRE_TOPIC, retire_key, sizeof(retire_key));
    for (size_t i = 0; fact != NULL && i + sizeof(hash) <= fact->value_len; i += sizeof(hash)) {
        if (memcmp((const uint8_t *)fact->value + i, &hash, sizeof(hash)) == 0) {
            return true;
        }
    }
    return false;
}

static bool all_say(const struct gossip *core, uint64_t hash)
{
    bool all = true;
    for (size_t i = 0; i < core->member_count && all; i++) {
        all = says(core->members[i], hash);
    }
    return all || MUTANT(MUTANT_RETIRE_ALONE);
}

static void look(struct gossip *core)
{
    /* What was said last stays for those who have yet to hear it. */
    if (core->now.mono_ms >= core->deaf_until_ms && say(core) != RC_OK) {
        return; /* no room for another fact: later */
    }
    for (struct kv_origin *at = core->kv.origins; at != NULL; at = at->hh.next) {
        if (is_spent(core, at) && all_say(core, kv_frontier_hash(at))) {
            kv_drop_frontier(&core->kv, at);
            core_count(core, COUNT_generations_retired);
            core->deaf_until_ms = core->now.mono_ms + DEAF_MS;
        }
    }
}

void retire_tick(struct gossip *core)
{
    if (core->now.mono_ms >= core->retire_next_ms) {
        core->retire_next_ms = core->now.mono_ms + LOOK_MS;
        look(core);
    }
    core_wake(core, core->retire_next_ms);
}

bool retire_is_deaf_to(const struct gossip *core, struct origin origin)
{
    const struct kv_origin *found =
        core->now.mono_ms < core->deaf_until_ms ? kv_find_origin(&core->kv, origin) : NULL;
    /* With a version of its own it is needed again. */
    return found != NULL && found->frontier == 0 && found->versions == 0 &&
           (kv_is_former(&core->kv, found) || member_find(core, origin.node) == NULL);
}
