/*
 * What no node may do at any time, looked at twice a second: go back in what it believes or has,
 * or take more than its share.
 *
 * While a node runs, the generation and incarnation of each member and the frontier of each writer
 * only grow at it. A member that was forgotten begins anew, and what retired may come back with
 * less. Over a restart its own grow, too, as far as the disk had them; what it knew of others may
 * come back as old as its disk is.
 */
#include "gossip/core/core.h"
#include "node/base/mem.h"
#include "tests/sim/world.h"

#include <string.h>

enum {
    ORIGIN_KEY_LEN = sizeof(uint64_t) + sizeof(uint32_t),
    SENT_MAX = 500,          /* twice what was ever seen in a small cluster */
    SENT_PER_NODE_MAX = 10,  /* in a large one: a write goes to every member (push.c), and a sync
                                has a mark and an acknowledgement for every origin */
    MEMORY_MAX = 1280 << 10, /* twice what was ever seen, with early rumors */
    MEMORY_AT_REST = 200 << 10,
    MEMORY_OF_PAGES = PACKED_MAP_OPEN_PAGES * (16 << 10), /* open ones, with their frames */
    MEMORY_OF_STAGE = 200 << 10, /* the rows of an unfinished sync; each peer can have one */
    MEMORY_OF_MEMBER = 12 << 10,
};

/* ---- what only grows ---- */

/* What was let go of since the last look may be back, and older. */
static uint64_t let_go(const struct node *node, bool origins)
{
    return node->core->counters[origins ? COUNT_generations_retired : COUNT_members_forgotten]
        .value;
}

static void look(struct node *node, struct origin of, uint32_t generation, uint64_t count)
{
    struct seen *seen = NULL;
    HASH_FIND(hh, node->seen, &of, ORIGIN_KEY_LEN, seen);
    if (seen == NULL) {
        seen = mem_new(sizeof(*seen));
        seen->of = of;
        HASH_ADD(hh, node->seen, of, ORIGIN_KEY_LEN, seen);
    } else if (let_go(node, of.generation != 0) != node->let_go[of.generation != 0]) {
        /* nothing to compare with */
    } else if (generation < seen->generation ||
               (generation == seen->generation && count < seen->count)) {
        oracle_fail(&node->world->oracle, "at %s the %s of %llx/%u fell from %u/%llu to %u/%llu",
                    node->name, of.generation == 0 ? "incarnation" : "frontier",
                    (unsigned long long)of.node, of.generation, seen->generation,
                    (unsigned long long)seen->count, generation, (unsigned long long)count);
    }
    seen->generation = generation;
    seen->count = count;
    seen->at = node->world->now;
}

static void forget(struct node *node, struct seen *seen)
{
    HASH_DEL(node->seen, seen);
    mem_free(seen);
}

static void look_at_all(struct node *node)
{
    const struct gossip *core = node->core;
    for (size_t i = 0; i < core->member_count; i++) {
        const struct gossip_member *member = &core->members[i]->pub;
        look(node, (struct origin){.node = member->id}, member->generation, member->incarnation);
    }
    for (const struct kv_origin *at = core->kv.origins; at != NULL; at = at->hh.next) {
        if (at->frontier != 0 && !kv_is_former(&core->kv, at)) {
            look(node, at->origin, 0, at->frontier);
        }
    }
    node->let_go[0] = let_go(node, false);
    node->let_go[1] = let_go(node, true);
    struct seen *seen = NULL;
    struct seen *next = NULL;
    HASH_ITER (hh, node->seen, seen, next) {
        if (seen->at != node->world->now) {
            forget(node, seen);
        }
    }
}

void watch_stopped(struct node *node, bool lost)
{
    memset(node->let_go, 0, sizeof(node->let_go)); /* its next core counts from 0 */
    struct seen *seen = NULL;
    struct seen *next = NULL;
    HASH_ITER (hh, node->seen, seen, next) {
        if (lost || seen->of.node != node->disk.id) {
            forget(node, seen);
        } else {
            uint64_t durable = seen->of.generation == 0 ? node->disk.incarnation
                                                        : disk_frontier(&node->disk, seen->of);
            seen->count = MIN(seen->count, durable);
        }
    }
}

/* ---- what has a cap ---- */

static void look_at_cap(const struct node *node, const char *what, uint64_t count, uint64_t cap)
{
    if (count > cap) {
        oracle_fail(&node->world->oracle, "%s has %llu %s, and %llu are allowed", node->name,
                    (unsigned long long)count, what, (unsigned long long)cap);
    }
}

static void look_at_caps(struct node *node)
{
    const struct gossip *core = node->core;
    look_at_cap(node, "messages sent in half a second", node->sent,
                MAX(SENT_MAX, SENT_PER_NODE_MAX * node->world->options.nodes));
    look_at_cap(node, "change-sets on their way", core->rumour_count, RUMOURS_MAX);
    look_at_cap(node, "facts on their way", core->fact_rumour_count, FACT_RUMOURS_MAX);
    look_at_cap(node, "writes waiting for the disk", core->write_count, WRITES_MAX);
    look_at_cap(node, "streams of others", core->streams_in, STREAMS_MAX);
    look_at_cap(node, "sessions of others", core->syncs_in, SYNCS_IN_MAX);
    look_at_cap(node, "sessions of its own", core->syncs_out, SYNCS_OUT_MAX);
    for (size_t i = 1; i < core->member_count; i++) {
        const struct fact_map *facts = &core->members[i]->facts;
        look_at_cap(node, "facts of one member", facts->live_count,
                    SIM_FACTS + 1); /* and one of retire.c */
        /* What came out of order stays until it is in order. */
        look_at_cap(node, "graves of one member's facts", facts->grave_count,
                    SIM_FACT_GRAVES + facts->early_count);
    }
    look_at_cap(node, "bytes of memory", node->memory.most,
                MEMORY_MAX + MEMORY_OF_PAGES + core->member_count * MEMORY_OF_MEMBER +
                    node->most_stages * MEMORY_OF_STAGE);
    node->most_stages = core->staging.stages;
    node->sent = 0;
    node->memory.most = node->memory.bytes;
}

static bool add_row_bytes(void *sum, const struct row *row)
{
    *(size_t *)sum += (size_t)row->id_len + row->value_len;
    return true;
}

/* The rows of a sync that was cut are kept for a while, so that it can resume. */
static size_t resumable_stages(const struct gossip *core)
{
    size_t count = 0;
    for (size_t i = 1; i < core->member_count; i++) {
        const struct member *member = core->members[i];
        count += member->stage.row_count != 0 &&
                 (member->sync_stream != 0 || core->now.mono_ms < member->stage.expires_ms);
    }
    return count;
}

void watch_at_rest(struct node *node)
{
    size_t data = 0;
    gossip_each_row(node->core, add_row_bytes, &data);
    look_at_cap(node, "bytes of memory at rest", node->memory.bytes,
                MEMORY_AT_REST + MEMORY_OF_PAGES + 2 * data +
                    resumable_stages(node->core) * MEMORY_OF_STAGE +
                    node->core->member_count * MEMORY_OF_MEMBER / 3);
}

void watch_node(struct node *node)
{
    if (node->core != NULL && !node->world->options.calm) {
        look_at_all(node);
        look_at_caps(node);
    }
}
