/*
 * Placement: the members that own a host, by weighted rendezvous hashing.
 *
 * Every member draws a number for every host; the highest ones own it. When a member goes, only its
 * hosts move, and they spread over all others. With weights, member i scores -ln(u)/w and the least
 * wins (Thaler and Ravishankar 1998; Schindelhauer and Schomaker 2005), here in whole numbers, so
 * that all machines agree.
 *
 * With zones, the owners are the best member of each zone, then the second best of each, and so on,
 * by score within a round. Members without a zone own exactly what they would if nobody had one.
 * Thread: pure; a placement is immutable.
 */
#ifndef SKEIN_NODE_PLACE_PLACE_H
#define SKEIN_NODE_PLACE_PLACE_H

#include "node/base/defs.h"

enum {
    PLACE_WEIGHT_MAX = 1000,
    PLACE_OWNERS_MAX = 64, /* a number of owners; all members may be more */
    PLACE_ALL = 0,         /* as a number of owners: every member */
};

struct place_member {
    uint64_t id;     /* unique */
    uint32_t weight; /* 1..PLACE_WEIGHT_MAX; others are taken as the nearest */
    uint64_t zone;   /* of place_zone; 0: none */
};

struct place;

/* members in any order; copied. owners: PLACE_ALL or 1..PLACE_OWNERS_MAX (above it: that). */
struct place *place_new(const struct place_member *members, size_t count, uint32_t owners);
void place_free(struct place *place); /* NULL is accepted */

size_t place_member_count(const struct place *place);

/* How many members own each host: all there are when fewer than asked for. */
size_t place_owner_count(const struct place *place);

/* Whether every member owns every key. */
bool place_all_own(const struct place *place);

/* What stands for a host (its canonical name), the same on every node. */
uint64_t place_key(const char *host, size_t len);

/* What stands for the name of a zone; 0 for NULL. */
uint64_t place_zone(const char *name);

/* The owners, best first (all of them: by id). Returns how many were written, at most cap. */
size_t place_owners(const struct place *place, uint64_t key, uint64_t *ret_ids, size_t cap);

bool place_owns(const struct place *place, uint64_t key, uint64_t id);

/* A hash of the set of owners: equal when they are the same members. */
uint64_t place_print(const struct place *place, uint64_t key);

/* Both at the cost of one: whether the member owns it, and the print. */
bool place_look(const struct place *place, uint64_t key, uint64_t id, uint64_t *ret_print);

/* What a change of placement does to these hosts. */
struct place_moves {
    size_t moved;   /* hosts that get an owner which they did not have */
    size_t gained;  /* owners that come, over all hosts */
    size_t lost;    /* owners that go */
    size_t orphans; /* hosts that have no owner any more */
};
void place_moves(const struct place *before, const struct place *after, const uint64_t *keys,
                 size_t count, struct place_moves *ret_moves);

#endif
