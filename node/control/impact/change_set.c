/*
 * Binary search in the changes of a write.
 */
#include "node/control/impact/change_set.h"

#include "node/base/mem.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static int compare(const void *a, const void *b)
{
    const struct admin_change *left = a;
    const struct admin_change *right = b;
    return left->kind != right->kind ? left->kind->number - right->kind->number
                                     : strcmp(left->id, right->id);
}

struct change_set change_set_sort(const struct admin_change *changes, size_t count)
{
    struct change_set set = {mem_array(count + 1, sizeof(*changes)), count};
    for (size_t i = 0; i < count; i++) {
        set.items[i] = changes[i];
        set.items[i].position = i;
    }
    qsort(set.items, count, sizeof(*changes), compare);
    return set;
}

const struct admin_change *change_set_find(const struct change_set *set, const struct kind *kind,
                                           const char *id)
{
    const struct admin_change key = {.kind = kind, .id = id};
    return set->count > 0 ? bsearch(&key, set->items, set->count, sizeof(key), compare) : NULL;
}

static size_t lower_bound(const struct change_set *set, const char *backend, char suffix)
{
    char id[OBJECT_ID_MAX + 2];
    (void)snprintf(id, sizeof(id), "%s%c", backend, suffix);
    const struct admin_change key = {.kind = kind_by_name("Endpoint"), .id = id};
    size_t low = 0;
    size_t high = set->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (compare(&set->items[middle], &key) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct change_set change_set_endpoints(const struct change_set *set, const char *backend)
{
    if (set->count == 0) {
        return *set;
    }
    size_t first = lower_bound(set, backend, '/');
    return (struct change_set){set->items + first, lower_bound(set, backend, '/' + 1) - first};
}
