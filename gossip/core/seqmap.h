/*
 * An ordered set of pairs (sequence number, entry number): which key each write of one origin went
 * to. There is a pair for every write that a table remembers, so pairs lie in sorted arrays.
 * Thread: the owner's.
 */
#ifndef SKEIN_GOSSIP_CORE_SEQMAP_H
#define SKEIN_GOSSIP_CORE_SEQMAP_H

#include "node/base/defs.h"

struct seqmap_node {
    uint64_t seq;
    uint32_t tie; /* kv_entry.no; two keys may claim one seq when a node reused its numbers */
} __attribute__((packed, aligned(4)));

/* Starts zeroed. */
struct seqmap {
    struct seqmap_leaf *leaves; /* ascending; none is empty */
    size_t leaf_count;
    size_t count;
};

void seqmap_deinit(struct seqmap *map);

/* The pair must not be in the map yet. */
void seqmap_put(struct seqmap *map, uint64_t seq, uint32_t tie);

/* Nothing happens when the pair is not there. */
void seqmap_remove(struct seqmap *map, uint64_t seq, uint32_t tie);

/* The smallest entry above (seq, tie), or NULL. Valid until the map changes. */
const struct seqmap_node *seqmap_above(const struct seqmap *map, uint64_t seq, uint64_t tie);

/* The largest sequence number, 0 when empty. */
uint64_t seqmap_max(const struct seqmap *map);

#endif
