/*
 * Stores bodies on the heap or in the cache's file.
 *
 * A socket may still refer to a body's pages after the body is gone. Its range is therefore punched
 * out of the file, which leaves those pages intact, and is never written again.
 */
#include "node/proxy/cache/cache_body.h"

#include "node/base/kernel_file.h"
#include "node/proxy/cache/cache_int.h"
#include "node/proxy/cache/cache_rules.h"
#include "node/proxy/cache/cache_store.h"
#include "node/proxy/cache/cache_stream.h"

#include <fcntl.h>
#include <malloc.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

enum {
    FILE_MIN_BYTES = 32768,
    ENCODE_INTERVAL_MS = 1000,
    TRIM_SHARE = 32, /* of the cache's size */
    TRIM_MIN_BYTES = 4 << 20,
    OVERHEAD_BYTES = sizeof(struct cache_body) + 2 * (size_t)CACHE_ALLOCATION_OVERHEAD,
};

void cache_open_file(struct cache *cache)
{
    char modes[96];
    struct rlimit limit;
    /* A hole in a part of a huge page is filled with zeros, even while a socket sends it. */
    enum kernel_file_state state =
        kernel_file_read(KERNEL_FILE_HUGE_SHARED_PAGES, modes, sizeof(modes));
    bool has_small_pages = state == KERNEL_FILE_IS_UNSUPPORTED ||
                           strstr(modes, "[never]") != NULL || strstr(modes, "[deny]") != NULL ||
                           strstr(modes, "[advise]") != NULL;
    cache->page_bytes = (uint64_t)sysconf(_SC_PAGESIZE);
    if (!has_small_pages || getrlimit(RLIMIT_FSIZE, &limit) != 0 ||
        limit.rlim_cur != RLIM_INFINITY) {
        return;
    }
    int file = memfd_create("skein-cache", MFD_CLOEXEC);
    if (file >= 0 && fallocate(file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, 1) != 0) {
        (void)close(file); /* memory would never be released */
        file = -1;
    }
    cache->file = file;
}

static uint64_t whole_pages(const struct cache *cache, uint64_t bytes)
{
    return (bytes + cache->page_bytes - 1) / cache->page_bytes * cache->page_bytes;
}

static bool write_file(const struct cache_body *body, uint64_t offset, const char *bytes,
                       size_t len)
{
    return len == 0 ||
           pwrite(body->file, bytes, len, (off_t)(body->file_offset + offset)) == (ssize_t)len;
}

static bool set_capacity(struct cache_body *body, uint64_t capacity)
{
    if (capacity > atomic_load(&body->space->quota) / 2 && capacity > body->capacity) {
        return false;
    }
    if (capacity > body->capacity &&
        (!cache_pin_has_room(body->space, capacity - body->capacity, capacity) ||
         !cache_charge(body->space, capacity - body->capacity))) {
        return false;
    }
    if (capacity < body->capacity) {
        cache_discharge(body->space, body->capacity - capacity);
    }
    cache_pin_resize(body, (int64_t)capacity - (int64_t)body->capacity);
    body->capacity = capacity;
    return true;
}

static bool resize_on_heap(struct cache_body *body, uint64_t capacity)
{
    uint64_t before = body->capacity, filled = atomic_load(&body->filled);
    if (!set_capacity(body, capacity)) {
        return false;
    }
    /* Not realloc: shrinking in place would leave gaps that later bodies do not fit. */
    char *bytes = malloc(MAX(capacity, 1U));
    if (bytes == NULL) {
        (void)set_capacity(body, before);
        return false;
    }
    if (filled != 0) {
        memcpy(bytes, body->bytes, filled);
    }
    free(body->bytes);
    body->bytes = bytes;
    return true;
}

static void punch(const struct cache_body *body)
{
    /* This worked when the file was opened, and needs no memory. */
    (void)fallocate(body->file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                    (off_t)body->file_offset, (off_t)body->capacity);
}

/* The allocator keeps the memory of evicted small bodies, which the file cannot reuse. The node's
 * periodic trimming comes too late when large bodies replace them quickly. */
static void count_file_growth(struct cache *cache, uint64_t bytes)
{
    uint64_t in_file = atomic_fetch_add(&cache->file_bytes, bytes) + bytes;
    uint64_t total = atomic_load(&cache->bytes), peak = atomic_load(&cache->heap_peak);
    uint64_t on_heap = total - MIN(total, in_file);
    bool has_shrunk =
        peak > on_heap + MAX(atomic_load(&cache->size) / TRIM_SHARE, (uint64_t)TRIM_MIN_BYTES);
    if ((has_shrunk || on_heap > peak) &&
        atomic_compare_exchange_strong(&cache->heap_peak, &peak, on_heap) && has_shrunk) {
        (void)malloc_trim(0);
    }
}

static bool grow_in_file(struct cache_body *body, uint64_t bytes)
{
    uint64_t before = body->capacity;
    if (!set_capacity(body, whole_pages(body->space->cache, bytes))) {
        return false;
    }
    count_file_growth(body->space->cache, body->capacity - before);
    return true;
}

static bool move_to_file(struct cache_body *body, uint64_t bytes)
{
    struct cache *cache = body->space->cache;
    uint64_t before = body->capacity;
    if (!set_capacity(body, whole_pages(cache, bytes))) {
        return false;
    }
    body->file = cache->file;
    body->file_offset = atomic_fetch_add(&cache->file_end, whole_pages(cache, body->limit));
    if (!write_file(body, 0, body->bytes, atomic_load(&body->filled))) {
        punch(body);
        body->file = -1;
        (void)set_capacity(body, before);
        return false;
    }
    free(body->bytes);
    body->bytes = NULL;
    count_file_growth(cache, body->capacity);
    return true;
}

static bool make_room(struct cache_body *body, uint64_t bytes)
{
    const struct cache *cache = body->space->cache;
    if (body->file >= 0) {
        return grow_in_file(body, bytes);
    }
    if (bytes >= MAX(FILE_MIN_BYTES, 8 * cache->page_bytes) && cache->file >= 0 &&
        atomic_load(&cache->file_end) < INT64_MAX / 2) {
        return move_to_file(body, bytes);
    }
    return resize_on_heap(body, MIN(MAX(bytes, 2 * body->capacity), body->limit));
}

struct cache_body *cache_body_new(struct cache_space *space, uint64_t length, uint64_t limit)
{
    if (!cache_charge(space, OVERHEAD_BYTES)) {
        return NULL;
    }
    struct cache_body *body = mem_new(sizeof(*body));
    refcnt_init(&body->refs);
    body->file = -1;
    body->space = space;
    body->length = length;
    body->limit = MIN(length, limit);
    if (length != CACHE_LENGTH_UNKNOWN && length != 0 && !make_room(body, length)) {
        cache_body_unref(body);
        return NULL;
    }
    return body;
}

void cache_body_ref(struct cache_body *body)
{
    refcnt_get(&body->refs);
}

static void body_free(struct cache_body *body)
{
    if (body->file >= 0) {
        punch(body);
        atomic_fetch_sub(&body->space->cache->file_bytes, body->capacity);
    }
    free(body->bytes);
    cache_stream_free(body->stream);
    cache_discharge(body->space, body->capacity + OVERHEAD_BYTES);
    mem_free(body);
}

void cache_body_unref(struct cache_body *body)
{
    if (body == NULL || !refcnt_put(&body->refs)) {
        return;
    }
    for (size_t i = 0; i < PROXY_CODINGS; i++) {
        struct cache_body *encoded = atomic_load(&body->encoded[i]);
        if (encoded != NULL) {
            atomic_fetch_sub(&body->space->encoded_bytes, encoded->capacity + OVERHEAD_BYTES);
            body_free(encoded);
        }
    }
    body_free(body);
}

void cache_body_notify(struct cache_body *body)
{
    struct cache *cache = body->space->cache;
    cache_enter(cache);
    atomic_fetch_add(&body->changes, 1);
    cache_wake_all(cache, &body->waiters, CACHE_OUTCOME_RETRY);
    cache_leave(cache);
}

bool cache_body_append(struct cache_body *body, const char *bytes, size_t len)
{
    uint64_t filled = atomic_load_explicit(&body->filled, memory_order_relaxed);
    if (len == 0) {
        return true;
    }
    if (len > body->limit - filled ||
        (filled + len > body->capacity && !make_room(body, filled + len))) {
        return false;
    }
    if (body->file < 0) {
        ASSERT(body->bytes != NULL);
        memcpy(body->bytes + filled, bytes, len);
    } else if (!write_file(body, filled, bytes, len)) {
        return false;
    }
    atomic_store_explicit(&body->filled, filled + len, memory_order_release);
    if (body->length != CACHE_LENGTH_UNKNOWN) {
        cache_body_notify(body);
    }
    return true;
}

void cache_body_finish(struct cache_body *body)
{
    if (body->length != CACHE_LENGTH_UNKNOWN) {
        return;
    }
    uint64_t length = atomic_load(&body->filled);
    if (body->file < 0 && length != body->capacity) {
        (void)resize_on_heap(body, length); /* else it keeps the larger block */
    }
    body->length = length; /* last, because readers then take no lock */
}

struct cache_body *cache_body_begin_encoded(struct cache_body *body, enum proxy_coding coding,
                                            uint64_t now_ms)
{
    uint64_t due_ms = atomic_load(&body->encode_after_ms[coding]);
    if (now_ms < due_ms || !atomic_compare_exchange_strong(&body->encode_after_ms[coding], &due_ms,
                                                           now_ms + ENCODE_INTERVAL_MS)) {
        return NULL;
    }
    /* Data that does not compress grows a little. */
    return cache_body_new(body->space, CACHE_LENGTH_UNKNOWN, body->limit + body->limit / 8 + 1024);
}

void cache_body_keep_encoded(struct cache_body *body, enum proxy_coding coding,
                             struct cache_body *encoded)
{
    struct cache_body *none = NULL;
    cache_body_finish(encoded);
    if (atomic_compare_exchange_strong(&body->encoded[coding], &none, encoded)) {
        cache_pin_resize(body, (int64_t)encoded->capacity);
        atomic_fetch_add(&body->space->encoded_bytes, encoded->capacity + OVERHEAD_BYTES);
    } else {
        cache_body_unref(encoded);
    }
}

void cache_body_fail(struct cache_body *body)
{
    atomic_store(&body->has_failed, true);
    cache_body_notify(body);
}

void cache_body_wait(struct cache_body *body, uint32_t seen, struct cache_waiter *waiter)
{
    struct cache *cache = body->space->cache;
    cache_enter(cache);
    bool is_ready = atomic_load(&body->changes) != seen;
    if (!is_ready) {
        cache_wait_in(&body->waiters, waiter);
    }
    cache_leave(cache);
    if (is_ready) {
        cache_yield(cache, waiter);
    }
}

const char *cache_body_read(const struct cache_body *body, uint64_t offset, size_t len,
                            char *scratch)
{
    if (body->file < 0) {
        return len != 0 ? body->bytes + offset : "";
    }
    ssize_t got = pread(body->file, scratch, len, (off_t)(body->file_offset + offset));
    return got == (ssize_t)len ? scratch : NULL;
}
