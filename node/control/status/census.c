/*
 * Keeps one row of counters for each namespace that has objects.
 */
#include "node/control/status/census.h"

#include "node/base/check.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"

#include <string.h>

enum { KINDS_MAX = 20 };

struct census {
    UT_hash_handle hh;
    uint32_t total;
    uint32_t counts[KINDS_MAX]; /* by position in `kinds` */
    char name[];
};

static size_t position_of(const struct kind *kind)
{
    ASSERT(kind - kinds < KINDS_MAX);
    return (size_t)(kind - kinds);
}

void census_change(struct census **census, const struct object *now, const struct object *before)
{
    const struct object *object = now != NULL ? now : before;
    if ((now == NULL) == (before == NULL) || !object->kind->namespaced) {
        return;
    }
    unsigned len = (unsigned)strcspn(object->id, "/");
    struct census *row = NULL;
    HASH_FIND(hh, *census, object->id, len, row);
    if (row == NULL) {
        row = mem_new(sizeof(*row) + len + 1);
        memcpy(row->name, object->id, len);
        HASH_ADD_KEYPTR(hh, *census, row->name, len, row);
    }
    uint32_t step = now != NULL ? 1 : UINT32_MAX;
    row->counts[position_of(object->kind)] += step;
    row->total += step;
    if (row->total == 0) {
        HASH_DEL(*census, row);
        mem_free(row);
    }
}

void census_clear(struct census **census)
{
    HASH_FREE_ALL(*census, mem_free);
}

size_t census_count(const struct census *census, const struct kind *kind, const char *namespace_)
{
    const struct census *row = NULL;
    HASH_FIND_STR(census, namespace_, row);
    return row != NULL ? row->counts[position_of(kind)] : 0;
}

void census_each(const struct census *census, bool (*visit)(void *arg, const char *namespace_),
                 void *arg)
{
    while (census != NULL && visit(arg, census->name)) {
        census = census->hh.next;
    }
}
