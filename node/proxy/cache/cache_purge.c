/*
 * Purges. A purge first stamps its label, which keeps the fetches under way out of the store. A job
 * then walks the label's entries in slices, so that neither the workers nor the control thread wait
 * for long.
 */
#include "node/base/timesrc.h"
#include "node/proxy/cache/cache_int.h"
#include "node/proxy/cache/cache_key.h"

#include <sched.h>
#include <utlist.h>

enum {
    SLICE_ENTRIES = 128,
    STAMPED_PREFIX_MAX = 256, /* bytes, which a worker hashes under the lock */
    WORK_NS = 1000 * 1000,
    /* Above these, the jobs of a namespace become one purge of all its entries. */
    PENDING_MAX = 4096,
    PENDING_VISITS_MAX = 8 << 20,
};

struct cache_purge_job {
    struct cache_purge_job *prev, *next;
    struct cache_space *space;
    uint64_t label_id;
    uint64_t epoch;       /* it purges the entries of earlier epochs */
    uint64_t first_epoch; /* of the oldest purge that it stands for */
    bool is_soft;
    bool is_counted;
    bool has_started;
    bool is_walk;
    uint64_t query_rule; /* it purges only the entries that have this one; 0: any */
    size_t path_len;     /* of the prefix, if that has a query; else 0 */
    size_t prefix_len;
    char prefix[]; /* of the URLs */
};

static void stamp(struct cache_stamp *table, uint64_t label_id, uint64_t epoch)
{
    struct cache_stamp *slot = &table[label_id % CACHE_STAMPS];
    /* NOLINTNEXTLINE(clang-analyzer-core.NullDereference): a space with query rules has stamps */
    *slot = (struct cache_stamp){label_id, MAX(epoch, slot->epoch),
                                 slot->label_id == label_id ? slot->floor : slot->epoch};
}

static uint64_t stamp_of(const struct cache_stamp *table, uint64_t label_id)
{
    const struct cache_stamp *slot = &table[label_id % CACHE_STAMPS];
    return slot->label_id == label_id ? slot->epoch : slot->floor;
}

static uint64_t host_id(const struct cache_space *space, struct cache_text url)
{
    const char *slash = memchr(url.at, '/', url.len);
    url.len = slash != NULL ? (size_t)(slash - url.at) : url.len;
    return cache_label_id(space, CACHE_LABEL_HOST, url);
}

static uint64_t all_id(const struct cache_space *space)
{
    return cache_label_id(space, CACHE_LABEL_ALL, (struct cache_text){"", 0});
}

static void stamp_prefix(struct cache_space *space, struct cache_text prefix)
{
    prefix.len = MIN(prefix.len, (size_t)STAMPED_PREFIX_MAX);
    uint64_t id = cache_url_id(space, prefix);
    struct cache_prefix_stamp *table = space->stamps->prefixes, *slot = table;
    for (size_t i = 1; i < CACHE_PREFIX_STAMPS && slot->id != id; i++) {
        slot = table[i].id == id || table[i].epoch < slot->epoch ? &table[i] : slot;
    }
    if (slot->id != id && slot->epoch != 0) {
        stamp(space->stamps->purges, slot->host_id, slot->epoch);
    }
    *slot = (struct cache_prefix_stamp){id, host_id(space, prefix), space->purge_epoch, prefix.len};
}

static bool has_purged_prefix(const struct cache_entry *entry)
{
    for (size_t i = 0; i < CACHE_PREFIX_STAMPS; i++) {
        const struct cache_prefix_stamp *slot = &entry->space->stamps->prefixes[i];
        if (slot->epoch > entry->epoch && slot->len <= entry->url.len &&
            slot->id == cache_url_id(entry->space, (struct cache_text){entry->url.at, slot->len})) {
            return true;
        }
    }
    return false;
}

bool cache_was_purged(const struct cache_entry *entry, const uint64_t *label_ids, size_t count)
{
    const struct cache_space *space = entry->space;
    if (entry->epoch == atomic_load(&space->cache->epoch)) {
        return false;
    }
    const struct cache_stamp *purges = space->stamps->purges;
    const size_t url = CACHE_FIXED_LABELS - 1; /* the tags follow */
    uint64_t latest = MAX(space->purged_all_epoch, stamp_of(purges, host_id(space, entry->url)));
    latest = MAX(latest, stamp_of(space->stamps->invalidations, label_ids[url]));
    latest = MAX(latest, stamp_of(space->stamps->invalidations, entry->hash));
    for (size_t i = url; i < count; i++) {
        latest = MAX(latest, stamp_of(purges, label_ids[i]));
    }
    return latest > entry->epoch || has_purged_prefix(entry);
}

/* Whether the job purges this entry, provided that the entry has the job's label. */
static bool selects(const struct cache_purge_job *job, const struct cache_entry *entry)
{
    /* An entry that ignores parameters may stand for any query that starts like the prefix. */
    bool is_by_path = entry->query_rule != 0 && job->path_len != 0;
    size_t len = is_by_path ? job->path_len : job->prefix_len;
    return entry->epoch < job->epoch &&
           (job->query_rule == 0 || job->query_rule == entry->query_rule) &&
           entry->url.len >= len && memcmp(entry->url.at, job->prefix, len) == 0 &&
           (!is_by_path || entry->url.len == len || entry->url.at[len] == '?');
}

/* An entry that has left the store no longer knows its labels. */
static bool may_have_label(const struct cache_entry *entry, uint64_t id)
{
    bool found = entry->queue == CACHE_QUEUE_NONE;
    for (uint32_t i = 0; i < entry->member_count && !found; i++) {
        found = entry->members[i].label->id == id;
    }
    return found;
}

bool cache_awaits_purge(const struct cache_entry *entry)
{
    const struct cache_space *space = entry->space;
    const struct cache_purge_job *job = space->pending_purges != 0 ? space->cache->jobs : NULL;
    for (size_t i = 0; job != NULL && i < SLICE_ENTRIES; job = job->next, i++) {
        if (job->space == space && selects(job, entry) && may_have_label(entry, job->label_id)) {
            return true;
        }
    }
    return job != NULL;
}

/* No purge finds an entry that has left the store. */
bool cache_is_suspect(const struct cache_entry *entry)
{
    return entry->is_purged ||
           (entry->queue == CACHE_QUEUE_NONE && entry->space->purge_epoch > entry->left_epoch);
}

bool cache_may_be_purged(const struct cache_entry *entry)
{
    cache_enter(entry->space->cache);
    bool is_suspect = cache_is_suspect(entry);
    cache_leave(entry->space->cache);
    return is_suspect || atomic_load(&entry->space->cache->is_disabled);
}

static void remove_entry(struct cache_entry *entry, struct cache_entry **removed)
{
    entry->is_purged = true;
    cache_unlink(entry, removed);
}

/* ---- on a worker ---- */

static void invalidate_label(struct cache_space *space, uint64_t id)
{
    struct cache *cache = space->cache;
    uint64_t epoch = 0;
    for (size_t count = SLICE_ENTRIES; count == SLICE_ENTRIES;) {
        struct cache_entry *removed = NULL;
        cache_enter(cache);
        if (epoch == 0) {
            epoch = atomic_fetch_add(&cache->epoch, 1) + 1;
            stamp(space->stamps->invalidations, id, epoch);
        }
        for (count = 0; count < SLICE_ENTRIES; count++) {
            const struct cache_label *label = cache_label_find(cache, id);
            struct cache_entry *oldest = label != NULL ? label->members->prev->entry : NULL;
            if (oldest == NULL || oldest->epoch >= epoch) {
                break;
            }
            remove_entry(oldest, &removed);
        }
        cache_leave(cache);
        cache_release_all(removed);
    }
}

void cache_invalidate(struct cache_space *space, struct cache_text url, struct cache_text trimmed)
{
    invalidate_label(space, cache_url_id(space, url));
    invalidate_label(space, cache_label_id(space, CACHE_LABEL_TRIMMED_URL, trimmed));
}

void cache_withdraw(struct cache_space *space, struct cache_text key, struct cache_entry *held)
{
    const struct cache_entry like = {
        .space = space, .key = key, .hash = cache_hash(space->cache, key)};
    struct cache_entry *removed = NULL;
    cache_enter(space->cache);
    stamp(space->stamps->invalidations, like.hash, atomic_fetch_add(&space->cache->epoch, 1) + 1);
    if (held != NULL) {
        held->is_purged = true;
    }
    struct cache_entry *stored = cache_stored_for(&like);
    if (stored != NULL && stored->body != NULL) {
        remove_entry(stored, &removed);
    }
    cache_leave(space->cache);
    cache_release_all(removed);
}

/* ---- on the control thread ---- */

static void drop_job(struct cache *cache, struct cache_purge_job *job)
{
    if (job == cache->jobs) {
        cache->cursor = NULL;
    }
    job->space->pending_purges--;
    job->space->pending_walks -= job->is_walk;
    DL_DELETE(cache->jobs, job);
    mem_free(job);
}

/* Turns the namespace's first job into a purge of everything, and drops its others. */
static void merge_jobs(struct cache_space *space, uint64_t epoch)
{
    struct cache_purge_job *job, *next;
    bool is_first = true;
    space->purged_all_epoch = epoch;
    DL_FOREACH_SAFE (space->cache->jobs, job, next) {
        if (job->space == space && is_first) {
            is_first = job->has_started = job->is_soft = false;
            job->label_id = all_id(space);
            job->epoch = epoch;
            job->prefix_len = job->path_len = 0;
            job->query_rule = 0;
        } else if (job->space == space) {
            drop_job(space->cache, job);
        }
    }
}

/* Under the lock. The caller has raised the epoch. */
static struct cache_purge_job *add_job(struct cache_space *space, uint64_t label_id,
                                       struct cache_text prefix, bool is_soft)
{
    struct cache *cache = space->cache;
    uint64_t epoch = atomic_load(&cache->epoch);
    if (cache_label_find(cache, label_id) == NULL) {
        return NULL;
    }
    bool is_walk = label_id == all_id(space);
    if (space->pending_purges == PENDING_MAX ||
        (is_walk && space->pending_walks * space->responses > PENDING_VISITS_MAX)) {
        merge_jobs(space, epoch);
        return NULL;
    }
    struct cache_purge_job *job = mem_new(sizeof(*job) + prefix.len);
    *job = (struct cache_purge_job){.space = space,
                                    .label_id = label_id,
                                    .epoch = epoch,
                                    .first_epoch = epoch,
                                    .is_soft = is_soft,
                                    .is_counted = true,
                                    .is_walk = is_walk,
                                    .prefix_len = prefix.len};
    memcpy(job->prefix, prefix.at, prefix.len);
    space->pending_purges++;
    space->pending_walks += is_walk;
    DL_APPEND(cache->jobs, job);
    return job;
}

static struct cache_purge_job *purge_label(struct cache_space *space, enum cache_label_kind kind,
                                           struct cache_text name, struct cache_text prefix,
                                           bool is_soft)
{
    uint64_t id = cache_label_id(space, kind, name);
    stamp(space->stamps->purges, id, space->purge_epoch);
    return add_job(space, id, prefix, is_soft);
}

static bool has_many_query_rules(const struct cache_space *space)
{
    return HASH_COUNT(space->query_rules) > CACHE_QUERY_RULES_MAX;
}

/* url: of the URL or prefix, else the host and a slash, or empty. */
static void purge_space(struct cache_space *space, const struct proxy_purge *purge,
                        struct cache_text url, size_t path_len)
{
    const struct cache_text any = {"", 0};
    if (space->stamps == NULL) {
        return; /* it has only a quota */
    }
    space->purge_epoch = atomic_fetch_add(&space->cache->epoch, 1) + 1;
    bool has_query = path_len != url.len;
    if (purge->kind == PROXY_PURGE_URL && (!has_query || !has_many_query_rules(space))) {
        (void)purge_label(space, CACHE_LABEL_URL, url, any, purge->soft);
        if (!has_query) {
            (void)purge_label(space, CACHE_LABEL_TRIMMED_URL, url, any, purge->soft);
        }
    } else if (purge->kind == PROXY_PURGE_TAG) {
        (void)purge_label(space, CACHE_LABEL_TAG,
                          (struct cache_text){purge->value, strlen(purge->value)}, url,
                          purge->soft);
    } else {
        if (url.len != 0) {
            stamp_prefix(space, (struct cache_text){url.at, path_len});
        } else {
            space->purged_all_epoch = space->purge_epoch;
        }
        struct cache_purge_job *job = add_job(space, all_id(space), url, purge->soft);
        if (job != NULL && has_query) {
            job->path_len = path_len;
        }
    }
}

/* Without the lock. Purges a URL with a query as each route that ignores parameters stores it. */
static void purge_trimmed(struct cache_space *space, const struct proxy_purge *purge)
{
    struct buf url;
    buf_init(&url, SIZE_MAX / 2);
    for (const struct cache_query_rule *rule = space->query_rules; rule != NULL;
         rule = rule->hh.next) {
        buf_reset(&url);
        cache_put_trimmed_url(&url, rule->key, purge->host,
                              (struct cache_text){purge->value, strlen(purge->value)});
        cache_enter(space->cache);
        space->purge_epoch = atomic_fetch_add(&space->cache->epoch, 1) + 1;
        struct cache_purge_job *job =
            purge_label(space, CACHE_LABEL_TRIMMED_URL, (struct cache_text){url.data, url.len},
                        (struct cache_text){"", 0}, purge->soft);
        if (job != NULL) {
            job->query_rule = rule->id;
        }
        cache_leave(space->cache);
    }
    buf_deinit(&url);
}

uint64_t cache_purge(struct cache *cache, const struct proxy_purge *purge)
{
    struct buf url;
    size_t path_len = 0;
    buf_init(&url, SIZE_MAX / 2);
    if (purge->host != NULL) {
        bool has_target = purge->kind == PROXY_PURGE_URL || purge->kind == PROXY_PURGE_PREFIX;
        const char *target = has_target ? purge->value : "";
        path_len = cache_put_url(&url, purge->host, (struct cache_text){target, strlen(target)});
    }
    const struct cache_text text = {url.len != 0 ? url.data : "", url.len};
    struct cache_space *space = cache->spaces;
    if (purge->namespace_ != NULL) {
        HASH_FIND_STR(cache->spaces, purge->namespace_, space);
    }
    for (; space != NULL; space = purge->namespace_ == NULL ? space->hh.next : NULL) {
        cache_enter(cache);
        purge_space(space, purge, text, path_len);
        cache_leave(cache);
        if (purge->kind == PROXY_PURGE_URL && path_len != url.len && !has_many_query_rules(space)) {
            purge_trimmed(space, purge);
        }
    }
    buf_deinit(&url);
    return atomic_fetch_add(&cache->epoch, 1) + 1;
}

void cache_purge_scope(struct cache_space *space, uint64_t scope_id)
{
    const struct cache_text name = {(const char *)&scope_id, sizeof(scope_id)};
    cache_enter(space->cache);
    atomic_fetch_add(&space->cache->epoch, 1);
    struct cache_purge_job *job = add_job(space, cache_label_id(space, CACHE_LABEL_SCOPE, name),
                                          (struct cache_text){"", 0}, false);
    if (job != NULL) {
        job->is_counted = false;
    }
    cache_leave(space->cache);
}

static void purge_entry(const struct cache_purge_job *job, struct cache_entry *entry,
                        int64_t now_ms, struct cache_entry **removed)
{
    if (!selects(job, entry)) {
        return;
    }
    entry->space->cache->purged += job->is_counted && entry->body != NULL;
    if (!job->is_soft) {
        remove_entry(entry, removed);
    } else if (atomic_load(&entry->expires_ms) > now_ms) {
        atomic_store(&entry->expires_ms, now_ms);
    }
}

/* Entries that arrive during the walk are in front of the cursor, and have passed the stamps. */
static void work_slice(struct cache *cache)
{
    enum { CLOCK_LAG_MS = 1000 }; /* a worker's clock is that of the start of its turn */
    struct cache_purge_job *job = cache->jobs;
    struct cache_entry *removed = NULL;
    int64_t now_ms = (int64_t)time_mono_ms() - CLOCK_LAG_MS;
    cache_enter(cache);
    if (!job->has_started) {
        const struct cache_label *label = cache_label_find(cache, job->label_id);
        cache->cursor = label != NULL ? label->members : NULL;
        job->has_started = true;
    }
    for (size_t i = 0; i < SLICE_ENTRIES && cache->cursor != NULL; i++) {
        struct cache_entry *entry = cache->cursor->entry;
        cache->cursor = cache->cursor->next;
        purge_entry(job, entry, now_ms, &removed);
    }
    bool is_done = cache->cursor == NULL;
    if (is_done) {
        drop_job(cache, job);
    }
    cache_leave(cache);
    cache_release_all(removed);
    if (!is_done && removed == NULL) {
        (void)sched_yield(); /* the mutex is not fair to a worker that waits */
    }
}

uint64_t cache_work(struct cache *cache)
{
    uint64_t until_ns = cache->jobs != NULL ? time_mono_ns() + WORK_NS : 0;
    while (cache->jobs != NULL && time_mono_ns() < until_ns) {
        work_slice(cache);
    }
    return cache->jobs != NULL ? cache->jobs->first_epoch - 1 : atomic_load(&cache->epoch);
}
