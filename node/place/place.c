/*
 * Weighted rendezvous; see the header.
 *
 * Members of one weight form a class: among them the greatest draw wins, and one multiplication per
 * member is all it costs. Only the winners of each class are compared by weighted score, which
 * needs a logarithm: -log2 of the draw in 32 fractional bits, from a table, in whole numbers.
 */
#include "node/place/place.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/uninitialized.h"

#include <stdlib.h>
#include <string.h>

__extension__ typedef unsigned __int128 wide;

enum {
    LOG_BITS = 12, /* entries of the table: 2^12 */
    LOG_SIZE = 1 << LOG_BITS,
    FRACTION_BITS = 32,
};

/* What a member draws with. */
struct drawer {
    uint64_t salt[2];
    uint64_t id;
};

/* Members of one zone and weight: drawers[first .. first + count). */
struct class
{
    uint32_t weight;
    size_t first;
    size_t count;
};

/* Members of one zone: classes[first .. first + count). */
struct zone {
    size_t first;
    size_t count;
    size_t member_count;
};

struct place {
    struct drawer *drawers; /* by zone, weight and id */
    struct class *classes;
    uint64_t *ids; /* of all members, ascending */
    size_t count;
    size_t class_count;
    struct zone *zones;
    size_t zone_count;      /* 0: fewer than two zones, which is placement without zones */
    size_t unzoned_classes; /* the first classes have no zone */
    size_t rounds;          /* the most owners that one zone supplies */
    size_t owners;          /* of each host; == count: all */
    uint64_t all_print;
    uint64_t log_table[LOG_SIZE + 1]; /* log2(1 + i / LOG_SIZE); filled with several classes */
};

/* A drawn candidate. */
struct drawn {
    uint64_t draw;
    uint64_t id;
    uint64_t cost; /* -log2(draw / 2^64), 32 fractional bits */
    uint32_t weight;
    uint32_t round; /* how many members of its zone are better */
};

static const uint64_t KEY_SALT[2] = {0x706c616365686f73U, 0x742d6b65792d7631U};

/* ---- making ---- */

/* log2(1 + i / LOG_SIZE) by squaring, bit by bit: exact in whole numbers, the same everywhere. */
static uint64_t log2_of(size_t i)
{
    uint64_t x = ((uint64_t)1 << 63) + ((uint64_t)i << (63 - LOG_BITS)); /* 1.63 fixed point */
    uint64_t result = 0;
    for (unsigned bit = 0; bit < FRACTION_BITS; bit++) {
        wide square = (wide)x * x;           /* 2.126 fixed point */
        bool carries = (square >> 127) != 0; /* at least 2 */
        x = (uint64_t)(square >> (carries ? 64 : 63));
        result = result << 1 | carries;
    }
    return result;
}

static int compare_members(const void *left, const void *right)
{
    const struct place_member *a = left;
    const struct place_member *b = right;
    if (a->zone != b->zone) {
        return a->zone < b->zone ? -1 : 1;
    }
    if (a->weight != b->weight) {
        return a->weight < b->weight ? -1 : 1;
    }
    return a->id < b->id ? -1 : a->id > b->id;
}

static int compare_ids(const void *left, const void *right)
{
    uint64_t a = *(const uint64_t *)left;
    uint64_t b = *(const uint64_t *)right;
    return a < b ? -1 : a > b;
}

static void add_drawer(struct place *place, const struct place_member *member, bool opens_zone)
{
    struct class *class = place->class_count > 0 ? &place->classes[place->class_count - 1] : NULL;
    if (opens_zone) {
        place->zones[place->zone_count++].first = place->class_count;
    }
    if (class == NULL || class->weight != member->weight || opens_zone) {
        class = &place->classes[place->class_count++];
        *class = (struct class){.weight = member->weight, .first = place->count};
        place->unzoned_classes += member->zone == 0;
    }
    if (member->zone != 0) {
        struct zone *zone = &place->zones[place->zone_count - 1];
        zone->count = place->class_count - zone->first;
        zone->member_count++;
    }
    class->count++;
    place->ids[place->count] = member->id;
    place->drawers[place->count++] = (struct drawer){
        .salt = {hash_sip64(KEY_SALT[0], 1, &member->id, sizeof(member->id)),
                 hash_sip64(KEY_SALT[0], 2, &member->id, sizeof(member->id))},
        .id = member->id,
    };
}

static bool has_several_zones(const struct place_member *members, size_t count)
{
    uint64_t seen = 0;
    for (size_t i = 0; i < count; i++) {
        if (members[i].zone != 0 && seen != 0 && members[i].zone != seen) {
            return true;
        }
        seen = seen != 0 ? seen : members[i].zone;
    }
    return false;
}

static size_t count_rounds(const struct place *place)
{
    size_t rounds = 0;
    for (size_t taken = 0; taken < place->owners && rounds < place->owners; rounds++) {
        for (size_t i = 0; i < place->zone_count; i++) {
            taken += place->zones[i].member_count > rounds;
        }
    }
    return rounds;
}

struct place *place_new(const struct place_member *members, size_t count, uint32_t owners)
{
    struct place *place = mem_new(sizeof(*place));
    struct place_member *sorted = mem_array(count + 1, sizeof(*sorted));
    place->drawers = mem_array(count + 1, sizeof(*place->drawers));
    place->classes = mem_array(count + 1, sizeof(*place->classes));
    place->ids = mem_array(count + 1, sizeof(*place->ids));
    bool spreads = has_several_zones(members, count);
    place->zones = spreads ? mem_array(count, sizeof(*place->zones)) : NULL;
    for (size_t i = 0; i < count; i++) {
        sorted[i] = members[i];
        sorted[i].zone = spreads ? members[i].zone : 0;
        sorted[i].weight = MIN(MAX(members[i].weight, 1U), (uint32_t)PLACE_WEIGHT_MAX);
    }
    qsort(sorted, count, sizeof(*sorted), compare_members);
    for (size_t i = 0; i < count; i++) {
        add_drawer(place, &sorted[i], sorted[i].zone != (i > 0 ? sorted[i - 1].zone : 0));
    }
    mem_free(sorted);
    qsort(place->ids, place->count, sizeof(*place->ids), compare_ids);
    size_t wanted = owners == PLACE_ALL ? count : MIN((size_t)owners, (size_t)PLACE_OWNERS_MAX);
    place->owners = MIN(wanted, count);
    place->rounds = count_rounds(place);
    place->all_print = 1;
    for (size_t i = 0; i < count; i++) {
        place->all_print += hash_mix64(place->ids[i]);
    }
    for (size_t i = 0; place->class_count > 1 && i <= LOG_SIZE; i++) {
        place->log_table[i] = i < LOG_SIZE ? log2_of(i) : (uint64_t)1 << FRACTION_BITS;
    }
    return place;
}

void place_free(struct place *place)
{
    if (place == NULL) {
        return;
    }
    mem_free(place->drawers);
    mem_free(place->classes);
    mem_free(place->zones);
    mem_free(place->ids);
    mem_free(place);
}

size_t place_member_count(const struct place *place)
{
    return place->count;
}

size_t place_owner_count(const struct place *place)
{
    return place->owners;
}

uint64_t place_key(const char *host, size_t len)
{
    return hash_sip64(KEY_SALT[0], KEY_SALT[1], host, len);
}

uint64_t place_zone(const char *name)
{
    return name != NULL ? place_key(name, strlen(name)) | 1 : 0;
}

/* ---- drawing ---- */

/* 64 x 64 -> 128 bits, folded; both factors depend on host and member. */
static inline uint64_t draw(const struct drawer *drawer, uint64_t key, uint64_t turned)
{
    wide product = (wide)(key ^ drawer->salt[0]) * (turned ^ drawer->salt[1]);
    return (uint64_t)product ^ (uint64_t)(product >> 64);
}

/* Greater draws first; equal ones by id, so that order never matters. */
static inline bool beats(uint64_t draw_a, uint64_t id_a, const struct drawn *b)
{
    return draw_a > b->draw || (draw_a == b->draw && id_a < b->id);
}

/* Of one class the `wanted` greatest, in order. Returns how many. */
static size_t draw_class(const struct place *place, const struct class *class, uint64_t key,
                         size_t wanted, struct drawn *best)
{
    const struct drawer *drawers = place->drawers + class->first;
    uint64_t turned = hash_mix64(key);
    size_t count = 0;
    for (size_t i = 0; i < class->count; i++) {
        uint64_t value = draw(&drawers[i], key, turned);
        if (count == wanted && LIKELY(!beats(value, drawers[i].id, &best[count - 1]))) {
            continue;
        }
        size_t at = count < wanted ? count++ : count - 1;
        while (at > 0 && beats(value, drawers[i].id, &best[at - 1])) {
            best[at] = best[at - 1];
            at--;
        }
        best[at] = (struct drawn){.draw = value, .id = drawers[i].id, .weight = class->weight};
    }
    return count;
}

/* -log2(draw / 2^64) in 32 fractional bits: the table, and a straight line between its entries. */
static uint64_t cost_of(const struct place *place, uint64_t value)
{
    if (value == 0) {
        return (uint64_t)64 << FRACTION_BITS;
    }
    unsigned zeros = (unsigned)__builtin_clzll(value);
    uint64_t mantissa = value << zeros << 1; /* without the leading one */
    size_t idx = (size_t)(mantissa >> (64 - LOG_BITS));
    uint64_t rest = mantissa << LOG_BITS >> 32; /* 32 bits behind the index */
    uint64_t low = place->log_table[idx];
    uint64_t step = place->log_table[idx + 1] - low;
    uint64_t fraction = low + (step * rest >> 32);
    return ((uint64_t)(zeros + 1) << FRACTION_BITS) - fraction;
}

/* By round, then by cost for its weight. A cost has 39 bits, a weight 10. */
static int compare_drawn(const void *left, const void *right)
{
    const struct drawn *a = left;
    const struct drawn *b = right;
    if (a->round != b->round) {
        return a->round < b->round ? -1 : 1;
    }
    uint64_t cost_a = a->cost * b->weight;
    uint64_t cost_b = b->cost * a->weight;
    if (cost_a != cost_b) {
        return cost_a < cost_b ? -1 : 1;
    }
    return a->id < b->id ? -1 : a->id > b->id;
}

/* Merges further candidates into the best so far, both in order, and keeps `wanted` of them. */
static size_t merge(struct drawn *best, size_t count, const struct drawn *more, size_t more_count,
                    size_t wanted)
{
    for (size_t i = 0; i < more_count; i++) {
        if (count == wanted && compare_drawn(&best[count - 1], &more[i]) <= 0) {
            break;
        }
        size_t at = count < wanted ? count++ : count - 1;
        for (; at > 0 && compare_drawn(&best[at - 1], &more[i]) > 0; at--) {
            best[at] = best[at - 1];
        }
        best[at] = more[i];
    }
    return count;
}

/* The `wanted` best members of some classes, in order and with their costs. Returns how many. */
static size_t draw_classes(const struct place *place, size_t first, size_t class_count,
                           uint64_t key, size_t wanted, struct drawn *best)
{
    size_t count = 0;
    for (size_t i = first; i < first + class_count; i++) {
        struct drawn more[PLACE_OWNERS_MAX] UNINITIALIZED;
        size_t more_count = draw_class(place, &place->classes[i], key, wanted, more);
        for (size_t j = 0; j < more_count; j++) {
            more[j].cost = cost_of(place, more[j].draw);
        }
        count = merge(best, count, more, more_count, wanted);
    }
    return count;
}

/* The members without a zone that are owners by their score alone. Returns how many. */
static size_t draw_unzoned(const struct place *place, uint64_t key, struct drawn *best)
{
    struct drawn all[PLACE_OWNERS_MAX] UNINITIALIZED;
    size_t count = draw_classes(place, 0, place->unzoned_classes, key, place->owners, best);
    size_t all_count = draw_classes(place, 0, place->class_count, key, place->owners, all);
    while (count > 0 && all_count > 0 && compare_drawn(&best[count - 1], &all[all_count - 1]) > 0) {
        count--;
    }
    return count;
}

static size_t draw_spread(const struct place *place, uint64_t key, struct drawn *best)
{
    size_t unzoned = place->unzoned_classes != 0 ? draw_unzoned(place, key, best) : 0;
    size_t wanted = place->owners - unzoned;
    size_t count = 0;
    for (size_t i = 0; wanted != 0 && i < place->zone_count; i++) {
        const struct zone *zone = &place->zones[i];
        struct drawn more[PLACE_OWNERS_MAX] UNINITIALIZED;
        size_t more_count = draw_classes(place, zone->first, zone->count, key, place->rounds, more);
        for (size_t j = 0; j < more_count; j++) {
            more[j].round = (uint32_t)j;
        }
        count = merge(best + unzoned, count, more, more_count, wanted);
    }
    return unzoned + count;
}

/* The owners when they are fewer than the members; best has room for PLACE_OWNERS_MAX. */
static size_t draw_owners(const struct place *place, uint64_t key, struct drawn *best)
{
    if (place->class_count == 1) {
        return draw_class(place, &place->classes[0], key, place->owners, best);
    }
    return place->zone_count != 0
               ? draw_spread(place, key, best)
               : draw_classes(place, 0, place->class_count, key, place->owners, best);
}

bool place_all_own(const struct place *place)
{
    return place->owners >= place->count;
}

size_t place_owners(const struct place *place, uint64_t key, uint64_t *ret_ids, size_t cap)
{
    size_t count = MIN(place->owners, cap);
    if (place_all_own(place)) {
        memcpy(ret_ids, place->ids, count * sizeof(*ret_ids));
        return count;
    }
    struct drawn best[PLACE_OWNERS_MAX] UNINITIALIZED;
    (void)draw_owners(place, key, best); /* as many as there are owners */
    for (size_t i = 0; i < count; i++) {
        ret_ids[i] = best[i].id;
    }
    return count;
}

bool place_owns(const struct place *place, uint64_t key, uint64_t id)
{
    if (place_all_own(place)) {
        return place->count > 0 &&
               bsearch(&id, place->ids, place->count, sizeof(id), compare_ids) != NULL;
    }
    struct drawn best[PLACE_OWNERS_MAX] UNINITIALIZED;
    size_t count = draw_owners(place, key, best);
    for (size_t i = 0; i < count; i++) {
        if (best[i].id == id) {
            return true;
        }
    }
    return false;
}

uint64_t place_print(const struct place *place, uint64_t key)
{
    if (place_all_own(place)) {
        return place->all_print;
    }
    struct drawn best[PLACE_OWNERS_MAX] UNINITIALIZED;
    size_t count = draw_owners(place, key, best);
    uint64_t print = 1;
    for (size_t i = 0; i < count; i++) {
        print += hash_mix64(best[i].id);
    }
    return print;
}

bool place_look(const struct place *place, uint64_t key, uint64_t id, uint64_t *ret_print)
{
    if (place_all_own(place)) {
        *ret_print = place->all_print;
        return place_owns(place, key, id);
    }
    struct drawn best[PLACE_OWNERS_MAX] UNINITIALIZED;
    size_t count = draw_owners(place, key, best);
    bool owns = false;
    *ret_print = 1;
    for (size_t i = 0; i < count; i++) {
        *ret_print += hash_mix64(best[i].id);
        owns = owns || best[i].id == id;
    }
    return owns;
}

/* ---- moves ---- */

static size_t count_missing(const struct place *from, const struct place *in, uint64_t key)
{
    size_t missing = 0;
    if (place_all_own(from)) {
        for (size_t i = 0; i < from->count; i++) {
            missing += !place_owns(in, key, from->ids[i]);
        }
        return missing;
    }
    struct drawn best[PLACE_OWNERS_MAX] UNINITIALIZED;
    size_t count = draw_owners(from, key, best);
    for (size_t i = 0; i < count; i++) {
        missing += !place_owns(in, key, best[i].id);
    }
    return missing;
}

void place_moves(const struct place *before, const struct place *after, const uint64_t *keys,
                 size_t count, struct place_moves *ret_moves)
{
    *ret_moves = (struct place_moves){0};
    for (size_t i = 0; i < count; i++) {
        if (place_print(before, keys[i]) == place_print(after, keys[i])) {
            continue;
        }
        size_t gained = count_missing(after, before, keys[i]);
        ret_moves->gained += gained;
        ret_moves->lost += count_missing(before, after, keys[i]);
        ret_moves->moved += gained > 0;
        ret_moves->orphans += after->owners == 0;
    }
}
