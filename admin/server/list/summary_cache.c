/*
 * The summaries of one kind are sorted by id in a list of chunks, none of which is empty. A table
 * is filled from the lowest id on and freed from the highest, one slice at a time, so it always has
 * every object up to its last id.
 */
#include "admin/server/list/summary_cache.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"

#include <stdio.h>
#include <string.h>

enum {
    OBJECTS_MIN = 1000, /* shorter lists compute every status */
    CHUNK_SIZE = 256,
    SLICE_WORK = 32000, /* a visit costs 1 */
    COMPUTE_WORK = 64,
    RECHECK_RUN = 8, /* neighbors are sampled together, because they share compressed pages */
    IDLE_TICKS = 300,
    CHUNKS_FREED_PER_TICK = 128,
};

/* Each class has its own budget for rechecks. */
enum summary_class { CLASS_TROUBLED = 0, CLASS_VOLATILE, CLASS_STABLE, CLASSES };

/* How many summaries one scan samples. */
static const unsigned rechecks[CLASSES] = {
    [CLASS_TROUBLED] = 100, [CLASS_VOLATILE] = 100, [CLASS_STABLE] = 16};

static const ProtobufCMessageDescriptor *const cached_kinds[] = {
    &skein__route__descriptor,       &skein__backend__descriptor,   &skein__endpoint__descriptor,
    &skein__certificate__descriptor, &skein__namespace__descriptor,
};

struct summary_chunk {
    size_t count;
    struct summary *items[CHUNK_SIZE];
};

struct summary_table {
    struct summary_chunk **chunks;
    size_t chunk_count;
    size_t class_counts[CLASSES];
    bool is_complete;
    unsigned idle_ticks;
};

struct summary_cache {
    const struct view *view;
    struct summary_table tables[ARRAY_LEN(cached_kinds)];
    uint64_t last_time;    /* of the newest summary */
    uint64_t invalid_time; /* summaries up to this time are out of date */
    uint64_t scans;
    uint64_t computed;
};

struct summary_position {
    size_t chunk;
    size_t item;
};

/* ---- the table ---- */

static size_t table_number(const struct kind *kind)
{
    size_t number = 0;
    while (number < ARRAY_LEN(cached_kinds) && cached_kinds[number] != kind->descriptor) {
        number++;
    }
    return number;
}

static enum summary_class class_of(const struct summary *summary)
{
    if (summary_is_troubled(summary)) {
        return CLASS_TROUBLED;
    }
    return summary->is_volatile ? CLASS_VOLATILE : CLASS_STABLE;
}

static const char *last_id(const struct summary_chunk *chunk)
{
    return summary_text(chunk->items[chunk->count - 1], SUMMARY_ID);
}

/* The first summary whose id is not below `id`. Its chunk is chunk_count if there is none. */
static struct summary_position seek(const struct summary_table *table, const char *id)
{
    struct summary_position at = {0};
    for (size_t high = table->chunk_count; at.chunk < high;) {
        size_t middle = (at.chunk + high) / 2;
        if (strcmp(last_id(table->chunks[middle]), id) < 0) {
            at.chunk = middle + 1;
        } else {
            high = middle;
        }
    }
    size_t high = at.chunk < table->chunk_count ? table->chunks[at.chunk]->count : 0;
    while (at.item < high) {
        size_t middle = (at.item + high) / 2;
        if (strcmp(summary_text(table->chunks[at.chunk]->items[middle], SUMMARY_ID), id) < 0) {
            at.item = middle + 1;
        } else {
            high = middle;
        }
    }
    return at;
}

static struct summary_chunk *insert_chunk(struct summary_table *table, size_t number)
{
    table->chunks = mem_grow((void *)table->chunks, table->chunk_count + 1, sizeof(void *));
    memmove((void *)&table->chunks[number + 1], (void *)&table->chunks[number],
            (table->chunk_count++ - number) * sizeof(void *));
    return table->chunks[number] = mem_new(sizeof(struct summary_chunk));
}

static void insert(struct summary_table *table, struct summary_position at, struct summary *summary)
{
    if (at.chunk == table->chunk_count) {
        if (at.chunk > 0 && table->chunks[at.chunk - 1]->count < CHUNK_SIZE) {
            at.chunk--;
            at.item = table->chunks[at.chunk]->count;
        } else {
            (void)insert_chunk(table, at.chunk);
        }
    }
    struct summary_chunk *chunk = table->chunks[at.chunk];
    if (chunk->count == CHUNK_SIZE) {
        struct summary_chunk *upper = insert_chunk(table, at.chunk + 1);
        chunk->count = upper->count = CHUNK_SIZE / 2;
        memcpy((void *)upper->items, (void *)&chunk->items[chunk->count],
               upper->count * sizeof(void *));
        if (at.item > chunk->count) {
            at.item -= chunk->count;
            chunk = upper;
        }
    }
    memmove((void *)&chunk->items[at.item + 1], (void *)&chunk->items[at.item],
            (chunk->count++ - at.item) * sizeof(void *));
    chunk->items[at.item] = summary;
    table->class_counts[class_of(summary)]++;
}

static void erase(struct summary_table *table, struct summary_position at)
{
    struct summary_chunk *chunk = table->chunks[at.chunk];
    table->class_counts[class_of(chunk->items[at.item])]--;
    mem_free(chunk->items[at.item]);
    memmove((void *)&chunk->items[at.item], (void *)&chunk->items[at.item + 1],
            (--chunk->count - at.item) * sizeof(void *));
    if (chunk->count == 0) {
        mem_free(chunk);
        memmove((void *)&table->chunks[at.chunk], (void *)&table->chunks[at.chunk + 1],
                (--table->chunk_count - at.chunk) * sizeof(void *));
    }
}

static void shrink(struct summary_table *table, size_t chunks)
{
    size_t kept = table->chunk_count - MIN(chunks, table->chunk_count);
    table->is_complete = false;
    while (table->chunk_count > kept) {
        size_t last = table->chunk_count - 1;
        erase(table, (struct summary_position){last, table->chunks[last]->count - 1});
    }
}

/* ---- scans ---- */

struct summary_slice {
    struct summary_cache *cache;
    struct summary_table *table;
    const char *from;
    uint64_t time;
    size_t work;
    uint64_t end_ns;
};

static struct summary *compute(struct summary_slice *slice, const struct object *object)
{
    const struct view *view = slice->cache->view;
    struct admin_status_inputs inputs;
    view->ops->status_inputs(view->ctx, object, &inputs);
    struct summary *summary = summary_new(view, object, inputs.slots, inputs.count);
    summary->time = slice->time;
    summary->is_volatile = inputs.is_volatile;
    slice->cache->computed++;
    /* A status takes long if its Backend has many endpoints. */
    slice->work += time_mono_ns() < slice->end_ns ? COMPUTE_WORK : SLICE_WORK;
    return summary;
}

static bool append(void *arg, const struct object *object)
{
    struct summary_slice *slice = arg;
    if (strcmp(object->id, slice->from) != 0) {
        insert(slice->table, (struct summary_position){.chunk = slice->table->chunk_count},
               compute(slice, object));
    }
    return slice->work < SLICE_WORK;
}

static void fill(struct summary_slice *slice, const struct kind *kind)
{
    struct summary_table *table = slice->table;
    slice->from = table->chunk_count > 0 ? last_id(table->chunks[table->chunk_count - 1]) : "";
    view_each(slice->cache->view, kind, slice->from, append, slice);
    table->is_complete = slice->work < SLICE_WORK;
}

/* Some statuses change without a mark, so each scan also computes a random sample of each class. */
static bool is_due(const struct summary_slice *slice, const struct summary *summary,
                   uint64_t random)
{
    const struct view *view = slice->cache->view;
    enum summary_class class_ = class_of(summary);
    return summary->time <= slice->cache->invalid_time ||
           random * slice->table->class_counts[class_] >> 32 < rechecks[class_] ||
           view->ops->status_changed(summary->inputs, summary->input_count, summary->time);
}

static void refresh(struct summary_slice *slice, const struct kind *kind, struct summary **summary)
{
    const struct object *object =
        view_find(slice->cache->view, kind, summary_text(*summary, SUMMARY_ID));
    slice->table->class_counts[class_of(*summary)]--;
    mem_free(*summary);
    *summary = compute(slice, object); /* it exists, because summary_cache_change sees deletions */
    slice->table->class_counts[class_of(*summary)]++;
}

/* Summaries are scattered over the heap, and a scan reads the first two cache lines of each. */
static void prefetch(const struct summary_chunk *chunk, size_t item)
{
    enum { DISTANCE = 8, LINE_BYTES = 64 };
    if (item + DISTANCE < chunk->count) {
        const char *start = (const char *)chunk->items[item + DISTANCE];
        __builtin_prefetch(start);
        __builtin_prefetch(start + LINE_BYTES);
    }
}

static bool scan_table(struct summary_cache *cache, struct summary_scan *scan, uint64_t end_ns)
{
    struct summary_table *table = &cache->tables[table_number(scan->kind)];
    cache->last_time = cache->view->ops->status_time(cache->view->ctx, scan->number == 0);
    scan->number = scan->number != 0 ? scan->number : ++cache->scans;
    struct summary_slice slice = {
        .cache = cache, .table = table, .time = cache->last_time, .end_ns = end_ns};
    table->idle_ticks = 0;
    if (!table->is_complete) {
        fill(&slice, scan->kind);
        return false;
    }
    size_t prefix_len = strlen(scan->prefix);
    struct summary_position at = seek(table, scan->after[0] != '\0' ? scan->after : scan->prefix);
    for (; at.chunk < table->chunk_count; at.chunk++, at.item = 0) {
        for (struct summary_chunk *chunk = table->chunks[at.chunk]; at.item < chunk->count;
             at.item++) {
            prefetch(chunk, at.item);
            struct summary **summary = &chunk->items[at.item];
            const char *id = summary_text(*summary, SUMMARY_ID);
            if (prefix_len > 0 && strncmp(id, scan->prefix, prefix_len) != 0) {
                return true;
            }
            if (slice.work++ == 0 && strcmp(id, scan->after) == 0) {
                continue;
            }
            uint64_t run = (uintptr_t)&chunk->items[at.item - at.item % RECHECK_RUN];
            if (is_due(&slice, *summary, hash_mix64(run ^ scan->number << 48) >> 32)) {
                refresh(&slice, scan->kind, summary);
            }
            scan->visit(scan->arg, *summary);
            /* A visit can be slow too, so each chunk reads the clock. */
            if (slice.work >= SLICE_WORK || (at.item == 0 && time_mono_ns() >= end_ns)) {
                (void)snprintf(scan->after, sizeof(scan->after), "%s",
                               summary_text(*summary, SUMMARY_ID));
                return false;
            }
        }
    }
    return true;
}

struct direct_slice {
    const struct view *view;
    struct summary_scan *scan;
    uint64_t end_ns;
};

static bool visit_directly(void *arg, const struct object *object)
{
    const struct direct_slice *slice = arg;
    struct summary_scan *scan = slice->scan;
    if (strncmp(object->id, scan->prefix, strlen(scan->prefix)) != 0) {
        return false;
    }
    if (strcmp(object->id, scan->after) == 0) {
        return true;
    }
    struct summary *summary = summary_new(slice->view, object, NULL, 0);
    scan->visit(scan->arg, summary);
    mem_free(summary);
    scan->is_done = time_mono_ns() < slice->end_ns;
    if (!scan->is_done) {
        (void)snprintf(scan->after, sizeof(scan->after), "%s", object->id);
    }
    return scan->is_done;
}

bool summary_cache_scan(struct summary_cache *cache, struct summary_scan *scan, uint64_t end_ns)
{
    if (scan->is_direct) {
        scan->is_done = true; /* unless the time ends first */
        view_each(cache->view, scan->kind, scan->after[0] != '\0' ? scan->after : scan->prefix,
                  visit_directly, &(struct direct_slice){cache->view, scan, end_ns});
    } else {
        scan->is_done = scan_table(cache, scan, end_ns);
    }
    return scan->is_done;
}

bool summary_cache_serves(const struct summary_cache *cache, const struct kind *kind,
                          const char *namespace_)
{
    const struct view *view = cache->view;
    return view->ops->status_inputs != NULL && table_number(kind) < ARRAY_LEN(cached_kinds) &&
           view->ops->count(view->ctx, kind, namespace_) > OBJECTS_MIN;
}

/* ---- changes and life cycle ---- */

void summary_cache_change(struct summary_cache *cache, const struct object *object, bool deleted)
{
    size_t number = table_number(object->kind);
    if (number == ARRAY_LEN(cached_kinds)) {
        return;
    }
    struct summary_table *table = &cache->tables[number];
    struct summary_position at = seek(table, object->id);
    struct summary *summary =
        at.chunk < table->chunk_count ? table->chunks[at.chunk]->items[at.item] : NULL;
    if (summary != NULL && strcmp(summary_text(summary, SUMMARY_ID), object->id) == 0) {
        summary->time = 0;
        if (deleted) {
            erase(table, at);
        }
    } else if (!deleted && (summary != NULL || table->is_complete)) {
        insert(table, at, summary_placeholder(object->id));
    }
}

void summary_cache_invalidate(struct summary_cache *cache)
{
    cache->invalid_time = cache->last_time;
}

void summary_cache_tick(struct summary_cache *cache)
{
    for (size_t i = 0; i < ARRAY_LEN(cache->tables); i++) {
        if (cache->tables[i].idle_ticks < IDLE_TICKS) {
            cache->tables[i].idle_ticks++;
        } else {
            shrink(&cache->tables[i], CHUNKS_FREED_PER_TICK);
        }
    }
}

uint64_t summary_cache_computed(const struct summary_cache *cache)
{
    return cache->computed;
}

struct summary_cache *summary_cache_new(const struct view *view)
{
    struct summary_cache *cache = mem_new(sizeof(*cache));
    cache->view = view;
    return cache;
}

void summary_cache_free(struct summary_cache *cache)
{
    for (size_t i = 0; i < ARRAY_LEN(cache->tables); i++) {
        shrink(&cache->tables[i], SIZE_MAX);
        mem_free((void *)cache->tables[i].chunks);
    }
    mem_free(cache);
}
