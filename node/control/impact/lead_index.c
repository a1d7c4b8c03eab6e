/*
 * The index is a sorted array of keys: the plain start of each path, in lower case. A search
 * narrows a range of that array byte by byte.
 */
#include "node/control/impact/lead_index.h"

#include "node/base/mem.h"
#include "node/control/compile/compile_match.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

enum { INDEXED_MIN = 32, KEY_SIZE = 124, WORD_BITS = 64 };

struct lead_key {
    char text[KEY_SIZE];
    uint32_t position;
};

struct lead_index {
    size_t count;
    size_t added;
    struct lead_key keys[];
};

struct lead_set {
    size_t count; /* of the index */
    size_t found;
    uint64_t words[];
};

static struct lead_key key_of(const struct selector *selector)
{
    struct lead_key key = {0};
    size_t len = MIN(selector->lead.len, selector_plain_length(selector));
    for (size_t i = 0; i < len && i < KEY_SIZE - 1; i++) {
        key.text[i] = (char)tolower((unsigned char)selector->lead.text[i]);
    }
    return key;
}

static int compare_keys(const void *left, const void *right)
{
    return strcmp(((const struct lead_key *)left)->text, ((const struct lead_key *)right)->text);
}

struct lead_index *lead_index_new(size_t count)
{
    if (count < INDEXED_MIN) {
        return NULL;
    }
    struct lead_index *index = mem_new(sizeof(*index) + (count * sizeof(*index->keys)));
    index->count = count;
    return index;
}

void lead_index_add(struct lead_index *index, const struct selector *selector)
{
    if (index == NULL) {
        return;
    }
    struct lead_key *key = &index->keys[index->added];
    *key = key_of(selector);
    key->position = (uint32_t)index->added++;
    if (index->added == index->count) {
        qsort(index->keys, index->count, sizeof(*key), compare_keys);
    }
}

/* ---- searches ---- */

/* The keys of the range agree before `depth`. Returns the first with a higher byte there. */
static size_t first_above(const struct lead_index *index, size_t low, size_t high, size_t depth,
                          int byte)
{
    while (low < high) {
        size_t middle = low + ((high - low) / 2);
        if (index->keys[middle].text[depth] <= byte) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Collecting that many would cost more than a loop over all routes, which often ends early. */
static bool is_too_large(const struct lead_set *set)
{
    return set->found > set->count / 4;
}

static void add_range(struct lead_set *set, const struct lead_index *index, size_t low, size_t high)
{
    set->found += high - low;
    for (size_t i = low; i < high && !is_too_large(set); i++) {
        uint32_t position = index->keys[i].position;
        set->words[position / WORD_BITS] |= UINT64_C(1) << (position % WORD_BITS);
    }
}

/* Adds the keys with which that of the selector starts, and optionally those that continue it. */
static void add_matches(struct lead_set *set, const struct lead_index *index,
                        const struct selector *selector, bool with_longer)
{
    const struct lead_key key = key_of(selector);
    size_t low = 0;
    size_t high = index->count;
    size_t depth = 0;
    for (; key.text[depth] != '\0'; depth++) {
        add_range(set, index, low, first_above(index, low, high, depth, '\0'));
        low = first_above(index, low, high, depth, key.text[depth] - 1);
        high = first_above(index, low, high, depth, key.text[depth]);
    }
    bool lacks_key = depth == 0 && selector->lead.len != 0; /* as /a//b, which /a covers */
    if (!with_longer && !lacks_key) {
        high = first_above(index, low, high, depth, '\0');
    }
    add_range(set, index, low, high);
}

static struct lead_set *search(const struct lead_index *index, const struct selector *a,
                               const struct selector *b, bool with_longer)
{
    if (index == NULL) {
        return NULL;
    }
    struct lead_set *set =
        mem_new(sizeof(*set) + (((index->count / WORD_BITS) + 1) * sizeof(uint64_t)));
    set->count = index->count;
    add_matches(set, index, a, with_longer);
    if (b != a) {
        add_matches(set, index, b, with_longer);
    }
    if (is_too_large(set)) {
        MEM_FREE(set);
    }
    return set;
}

struct lead_set *lead_index_overlapping(const struct lead_index *index,
                                        const struct selector *selector)
{
    return search(index, selector, selector, true);
}

struct lead_set *lead_index_covering(const struct lead_index *index, const struct selector *a,
                                     const struct selector *b)
{
    return search(index, a, b, false);
}

size_t lead_set_next(const struct lead_set *set, size_t from)
{
    while (set != NULL && from < set->count) {
        uint64_t rest = set->words[from / WORD_BITS] >> (from % WORD_BITS);
        if (rest != 0) {
            return from + (size_t)__builtin_ctzll(rest);
        }
        from += WORD_BITS - (from % WORD_BITS);
    }
    return from;
}

/* ---- hosts of the live index ---- */

struct indexed_host {
    const struct host *host;
    struct lead_index *index;
    UT_hash_handle hh;
    const struct route *routes[];
};

static struct selector selector_of(const Skein__RouteSpec *spec,
                                   const Skein__SettingsSpec *settings)
{
    const char *path = spec->path != NULL ? spec->path : "/";
    return (struct selector){spec, NULL, path_lead_of(path, compile_path_type(spec)), settings};
}

bool spec_lacks_lead_key(const Skein__RouteSpec *spec, const Skein__SettingsSpec *settings)
{
    const struct selector selector = selector_of(spec, settings);
    return selector.lead.len != 0 && selector_plain_length(&selector) == 0;
}

static struct indexed_host *index_host(const struct host *host, const Skein__SettingsSpec *settings)
{
    struct indexed_host *indexed = mem_new(sizeof(*indexed) + (host->route_count * sizeof(void *)));
    indexed->host = host;
    indexed->index = lead_index_new(host->route_count);
    size_t count = 0;
    for (const struct route *at = host->routes; at != NULL; at = at->next) {
        struct selector selector = selector_of(route_spec(route_object(at)), settings);
        if (at->extent == EXTENT_HOST) {
            selector.lead.len = 0;
        }
        lead_index_add(indexed->index, &selector);
        indexed->routes[count++] = at;
    }
    return indexed;
}

const struct route **host_overlapping_routes(struct indexed_host **cache, const struct host *host,
                                             const Skein__RouteSpec *spec,
                                             const Skein__SettingsSpec *settings)
{
    struct indexed_host *indexed = NULL;
    HASH_FIND_PTR(*cache, &host, indexed);
    if (indexed == NULL) {
        indexed = index_host(host, settings);
        HASH_ADD_PTR(*cache, host, indexed);
    }
    const struct selector selector = selector_of(spec, settings);
    struct lead_set *set = lead_index_overlapping(indexed->index, &selector);
    const struct route **routes =
        mem_array((set != NULL ? set->found : host->route_count) + 1, sizeof(void *));
    size_t count = 0;
    for (size_t i = lead_set_next(set, 0); i < host->route_count; i = lead_set_next(set, i + 1)) {
        routes[count++] = indexed->routes[i];
    }
    mem_free(set);
    return routes;
}

static void free_host(struct indexed_host *indexed)
{
    mem_free(indexed->index);
    mem_free(indexed);
}

void indexed_hosts_free(struct indexed_host *cache)
{
    HASH_FREE_ALL(cache, free_host);
}
