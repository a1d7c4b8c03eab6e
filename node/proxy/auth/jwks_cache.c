/*
 * Fetches and caches key sets; see jwks_cache.h.
 */
#include "node/proxy/auth/jwks_cache.h"

#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/subrequest.h"
#include "node/proxy/exchange/suspension.h"

#include <utlist.h>

enum {
    JWKS_BYTES_MAX = 256 * 1024,
    ENTRIES_MAX = 1024,
    REFETCH_MS = 10000,  /* the pause between fetches */
    RETRY_MS = 1000,     /* the same while there are no usable keys */
    OUTAGE_MS = 3600000, /* how much longer keys are used while fetches fail */
};

struct jwks_entry {
    char *id;
    struct jwt_keys *keys; /* NULL: no fetch has succeeded */
    uint64_t fetched_ms;
    uint64_t attempted_ms; /* when the last fetch ended; 0: never */
    uint64_t used_ms;
    bool fetching;
    bool failing;
    struct jwks_waiter *waiters;
    UT_hash_handle hh;
};

struct jwks_cache {
    struct jwks_entry *entries; /* uthash */
};

static void entry_free(struct jwks_entry *entry)
{
    jwt_keys_free(entry->keys);
    mem_free(entry->id);
    mem_free(entry);
}

static void evict_one(struct jwks_cache *cache)
{
    struct jwks_entry *oldest = NULL;
    for (struct jwks_entry *entry = cache->entries; entry != NULL; entry = entry->hh.next) {
        if (!entry->fetching && (oldest == NULL || entry->used_ms < oldest->used_ms)) {
            oldest = entry;
        }
    }
    if (oldest != NULL) {
        HASH_DEL(cache->entries, oldest);
        entry_free(oldest);
    }
}

static struct jwks_entry *entry_for(struct worker *worker, const char *id)
{
    struct jwks_cache *cache = filter_worker_state(worker, FILTER_ROW_auth_jwt);
    struct jwks_entry *entry = NULL;
    HASH_FIND_STR(cache->entries, id, entry);
    if (entry == NULL) {
        if (HASH_COUNT(cache->entries) >= ENTRIES_MAX) {
            evict_one(cache);
        }
        entry = mem_new(sizeof(*entry));
        entry->id = mem_strdup(id);
        HASH_ADD_KEYPTR(hh, cache->entries, entry->id, strlen(id), entry);
    }
    entry->used_ms = worker_now(worker);
    return entry;
}

static int read_keys(const struct subrequest *response, struct jwt_keys **ret_keys,
                     struct err_info *err)
{
    if (response->failure != REASON_NONE) {
        return err_set(err, RC_IO, "%s", reason_row(response->failure)->text);
    }
    if (response->status != 200) {
        return err_set(err, RC_IO, "the response has status %u", response->status);
    }
    if (response->body.full || response->body.len == 0) {
        return err_set(err, RC_INVALID, "the response is empty or above %d bytes", JWKS_BYTES_MAX);
    }
    return jwt_keys_read(response->body.data, response->body.len, ret_keys, err);
}

static void on_fetched(struct subrequest *subrequest)
{
    struct jwks_entry *entry = subrequest->owner;
    struct worker *worker = subrequest->worker;
    struct jwt_keys *keys = NULL;
    struct err_info err = {0};
    bool failed = read_keys(subrequest, &keys, &err) != RC_OK;
    entry->attempted_ms = worker_now(worker);
    if (!failed) {
        /* A set without usable keys is no outage: the provider has withdrawn the previous ones. */
        if (err.text[0] != '\0' &&
            (entry->keys == NULL || jwt_keys_count(entry->keys) != jwt_keys_count(keys))) {
            log_warn("a JWKS cannot verify all tokens", "source=\"%s\" reason=\"%s\"", entry->id,
                     err.text);
        }
        jwt_keys_free(entry->keys);
        entry->keys = keys;
        entry->fetched_ms = entry->attempted_ms;
    } else if (!entry->failing && !worker->stopping) {
        log_warn("cannot fetch a JWKS", "source=\"%s\" reason=\"%s\"", entry->id, err.text);
    }
    entry->failing = failed;
    entry->fetching = false;
    worker->extra_files--;
    stat_add(&worker->stats, failed ? STAT_JWKS_FAILED : STAT_JWKS_FETCHED, 1);
    for (struct jwks_waiter *waiter = entry->waiters; waiter != NULL; waiter = waiter->next) {
        waiter->entry = NULL;
        filter_resume(waiter->exchange);
    }
    entry->waiters = NULL;
    subrequest_free(subrequest);
}

static bool is_usable(const struct jwks_entry *entry, const struct jwks_source *source)
{
    uint64_t life_ms = 2 * (uint64_t)source->refresh_ms + (entry->failing ? OUTAGE_MS : 0);
    return entry->keys != NULL && entry->used_ms - entry->fetched_ms < life_ms;
}

static void fetch(struct jwks_entry *entry, const struct exchange *parent,
                  const struct jwks_source *source)
{
    bool has_keys = is_usable(entry, source) && jwt_keys_count(entry->keys) != 0;
    uint32_t pause_ms = has_keys ? REFETCH_MS : RETRY_MS;
    if (entry->fetching || (entry->attempted_ms != 0 && entry->used_ms - entry->attempted_ms <
                                                            MIN(pause_ms, source->refresh_ms))) {
        return;
    }
    char *fields = mem_printf(HTTP_FIELD("Host", "%s") HTTP_FIELD("User-Agent", "skein")
                                  HTTP_FIELD("Accept", "application/json, */*"),
                              source->service.host);
    struct subrequest *subrequest =
        subrequest_new_get(parent, &source->service, (struct http_fields){fields, strlen(fields)});
    mem_free(fields);
    if (subrequest != NULL) {
        entry->fetching = true;
        parent->worker->extra_files++;
        subrequest->on_done = on_fetched;
        subrequest->owner = entry;
        subrequest->body.cap_bytes = JWKS_BYTES_MAX;
        subrequest_send(subrequest, HTTP_NO_FIELDS);
    }
}

const struct jwt_keys *jwks_get(const struct exchange *exchange, const struct jwks_source *source)
{
    struct jwks_entry *entry = entry_for(exchange->worker, source->id);
    if (entry->used_ms - entry->fetched_ms >= source->refresh_ms) {
        fetch(entry, exchange, source);
    }
    return is_usable(entry, source) ? entry->keys : NULL;
}

bool jwks_wait(struct jwks_waiter *waiter, const struct jwks_source *source)
{
    struct jwks_entry *entry = entry_for(waiter->exchange->worker, source->id);
    fetch(entry, waiter->exchange, source);
    if (entry->fetching) {
        waiter->entry = entry;
        DL_APPEND(entry->waiters, waiter);
    }
    return entry->fetching;
}

void jwks_cancel(struct jwks_waiter *waiter)
{
    if (waiter->entry != NULL) {
        DL_DELETE(waiter->entry->waiters, waiter);
    }
}

void *jwks_cache_start(struct worker *worker)
{
    (void)worker;
    return mem_new(sizeof(struct jwks_cache));
}

void jwks_cache_stop(void *arg)
{
    struct jwks_cache *cache = arg;
    struct jwks_entry *entry = cache->entries;
    HASH_CLEAR(hh, cache->entries);
    while (entry != NULL) {
        struct jwks_entry *next = entry->hh.next;
        entry_free(entry);
        entry = next;
    }
    mem_free(cache);
}
