/*
 * Keeps the summaries of a kind with many objects between sorted lists, and computes again only
 * those whose inputs have changed. docs/design/api-scale.md has the rules.
 * Thread: the control thread.
 */
#ifndef SKEIN_ADMIN_SERVER_LIST_SUMMARY_CACHE_H
#define SKEIN_ADMIN_SERVER_LIST_SUMMARY_CACHE_H

#include "admin/server/list/summary.h"
#include "admin/server/show.h"

struct summary_cache;

/* One pass over the summaries of a kind. */
struct summary_scan {
    const struct kind *kind;
    const char *prefix;            /* of the ids */
    char after[OBJECT_ID_MAX + 1]; /* the last id that was visited; "" at first */
    uint64_t number;               /* 0 at first */
    bool is_direct;                /* every summary is computed, and none is kept */
    bool is_done;
    void (*visit)(void *arg, const struct summary *summary);
    void *arg;
};

/* The view is borrowed. */
struct summary_cache *summary_cache_new(const struct view *view);
void summary_cache_free(struct summary_cache *cache);

/* Whether a list of this namespace ("": of all) should use the cache. */
bool summary_cache_serves(const struct summary_cache *cache, const struct kind *kind,
                          const char *namespace_);

/* Visits one slice in the order of ids, and computes at most one summary after the monotonic time
 * end_ns. Returns scan->is_done. */
bool summary_cache_scan(struct summary_cache *cache, struct summary_scan *scan, uint64_t end_ns);

void summary_cache_change(struct summary_cache *cache, const struct object *object, bool deleted);
void summary_cache_invalidate(struct summary_cache *cache);

/* Call it once a second. It frees summaries that no list has used for a while. */
void summary_cache_tick(struct summary_cache *cache);

/* How many summaries have been computed so far. */
uint64_t summary_cache_computed(const struct summary_cache *cache);

#endif
