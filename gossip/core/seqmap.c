/*
 * A sorted array of short sorted arrays.
 */
#include "gossip/core/seqmap.h"

#include "node/base/mem.h"

#include <string.h>

enum { LEAF_NODES = 256, SPARE_NODES = 32 };

struct seqmap_leaf {
    struct seqmap_node last; /* a copy, so that a search reads only one leaf */
    uint16_t count;
    uint16_t size;
    struct seqmap_node *nodes;
};

static bool is_above(const struct seqmap_node *node, uint64_t seq, uint64_t tie)
{
    return node->seq > seq || (node->seq == seq && node->tie > tie);
}

/* The first leaf with a node above the pair, else the last one. The map has a leaf. */
static size_t find_leaf(const struct seqmap *map, uint64_t seq, uint64_t tie)
{
    size_t low = 0;
    for (size_t high = map->leaf_count - 1; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (is_above(&map->leaves[middle].last, seq, tie)) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low;
}

/* The position of the first node above the pair, else the count. */
static size_t find_node(const struct seqmap_leaf *leaf, uint64_t seq, uint64_t tie)
{
    size_t low = 0;
    for (size_t high = leaf->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (is_above(&leaf->nodes[middle], seq, tie)) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low;
}

static void leaf_add(struct seqmap *map, size_t index)
{
    if ((map->leaf_count & (map->leaf_count - 1)) == 0) {
        map->leaves = mem_grow(map->leaves, 2 * map->leaf_count + 1, sizeof(*map->leaves));
    }
    memmove(&map->leaves[index + 1], &map->leaves[index],
            (map->leaf_count++ - index) * sizeof(*map->leaves));
    map->leaves[index] = (struct seqmap_leaf){0};
}

static void leaf_remove(struct seqmap *map, size_t index)
{
    mem_free(map->leaves[index].nodes);
    memmove(&map->leaves[index], &map->leaves[index + 1],
            (--map->leaf_count - index) * sizeof(*map->leaves));
}

static void leaf_resize(struct seqmap_leaf *leaf, size_t count)
{
    leaf->size = (uint16_t)MIN(2 * count, (count + SPARE_NODES - 1) / SPARE_NODES * SPARE_NODES);
    leaf->nodes = mem_grow(leaf->nodes, leaf->size, sizeof(*leaf->nodes));
}

static void leaf_insert(struct seqmap_leaf *leaf, size_t at, const struct seqmap_node *nodes,
                        size_t count)
{
    if (leaf->count + count > leaf->size) {
        leaf_resize(leaf, leaf->count + count);
    }
    memmove(&leaf->nodes[at + count], &leaf->nodes[at], (leaf->count - at) * sizeof(*nodes));
    memcpy(&leaf->nodes[at], nodes, count * sizeof(*nodes));
    leaf->count = (uint16_t)(leaf->count + count);
    leaf->last = leaf->nodes[leaf->count - 1];
}

/* Joins a leaf and the next one if they are small. */
static bool leaf_join(struct seqmap *map, size_t index)
{
    struct seqmap_leaf *leaf = &map->leaves[index];
    if (index + 1 == map->leaf_count || leaf[0].count + leaf[1].count > LEAF_NODES * 3 / 4) {
        return false;
    }
    leaf_insert(leaf, leaf->count, leaf[1].nodes, leaf[1].count);
    leaf_remove(map, index + 1);
    return true;
}

void seqmap_deinit(struct seqmap *map)
{
    while (map->leaf_count != 0) {
        leaf_remove(map, map->leaf_count - 1);
    }
    mem_free(map->leaves);
    *map = (struct seqmap){0};
}

void seqmap_put(struct seqmap *map, uint64_t seq, uint32_t tie)
{
    if (map->leaf_count == 0) {
        leaf_add(map, 0);
    }
    size_t index = find_leaf(map, seq, tie);
    struct seqmap_leaf *leaf = &map->leaves[index];
    size_t at = find_node(leaf, seq, tie);
    leaf_insert(leaf, at, &(struct seqmap_node){seq, tie}, 1);
    map->count++;
    if (leaf->count == LEAF_NODES) { /* ascending pairs leave full leaves behind */
        uint16_t kept = at + 1 == LEAF_NODES ? LEAF_NODES - 1 : LEAF_NODES / 2;
        leaf_add(map, index + 1);
        leaf = &map->leaves[index];
        leaf_insert(&leaf[1], 0, &leaf->nodes[kept], (size_t)(LEAF_NODES - kept));
        leaf->count = kept;
        leaf_resize(leaf, kept);
        leaf->last = leaf->nodes[kept - 1];
    }
}

void seqmap_remove(struct seqmap *map, uint64_t seq, uint32_t tie)
{
    if (map->leaf_count == 0) {
        return;
    }
    size_t index = find_leaf(map, seq, tie);
    size_t end = find_node(&map->leaves[index], seq, tie);
    if (end == 0 && index != 0) {
        end = map->leaves[--index].count;
    }
    struct seqmap_leaf *leaf = &map->leaves[index];
    if (end == 0 || leaf->nodes[end - 1].seq != seq || leaf->nodes[end - 1].tie != tie) {
        return;
    }
    memmove(&leaf->nodes[end - 1], &leaf->nodes[end], (leaf->count - end) * sizeof(*leaf->nodes));
    map->count--;
    if (--leaf->count == 0) {
        leaf_remove(map, index);
        return;
    }
    leaf->last = leaf->nodes[leaf->count - 1];
    if (!leaf_join(map, index) && index != 0) {
        (void)leaf_join(map, index - 1);
    }
}

const struct seqmap_node *seqmap_above(const struct seqmap *map, uint64_t seq, uint64_t tie)
{
    if (map->leaf_count == 0) {
        return NULL;
    }
    const struct seqmap_leaf *leaf = &map->leaves[find_leaf(map, seq, tie)];
    size_t at = find_node(leaf, seq, tie);
    return at < leaf->count ? &leaf->nodes[at] : NULL;
}

uint64_t seqmap_max(const struct seqmap *map)
{
    return map->leaf_count != 0 ? map->leaves[map->leaf_count - 1].last.seq : 0;
}
