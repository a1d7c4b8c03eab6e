/*
 * Each value follows a small header. Only a value that is published, frozen or borrowing has an
 * entry, and only these take the lock when they are freed.
 */
#include "node/base/shared_value.h"

#include "node/base/check.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/base/rng.h"

#include <pthread.h>
#include <search.h>
#include <stdatomic.h>
#include <string.h>

enum { ATTACHED_MAX = 256 };

struct shared_header {
    struct shared_type *type;
    struct shared_entry *entry; /* may be NULL */
    _Atomic uint32_t refs;
    uint32_t size;
};

struct shared_entry {
    char *value;
    size_t size;
    void **held; /* references to the attached values of a block, or to borrowed blocks */
    size_t held_count;
    bool is_frozen;
    bool is_published;
    UT_hash_handle hh;
    char key[];
};

/* The lock protects the tables of all types, the tree of blocks, and the entries in them. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static void *blocks;
static _Atomic size_t block_count;

static struct shared_header *header_of(const void *value)
{
    return (struct shared_header *)unconst(value) - 1;
}

static struct shared_entry *add_entry(void *value, size_t key_len)
{
    struct shared_header *header = header_of(value);
    ASSERT(header->entry == NULL);
    header->entry = mem_new(sizeof(*header->entry) + key_len);
    header->entry->value = value;
    header->entry->size = header->size;
    return header->entry;
}

static void hold(struct shared_entry *entry, void *value)
{
    entry->held = mem_grow((void *)entry->held, entry->held_count + 1, sizeof(void *));
    entry->held[entry->held_count++] = shared_ref(value);
}

/* Ranges that overlap are equal. */
static int compare_ranges(const void *left, const void *right)
{
    const struct shared_entry *a = left;
    const struct shared_entry *b = right;
    if ((uintptr_t)a->value + a->size <= (uintptr_t)b->value) {
        return -1;
    }
    return (uintptr_t)b->value + b->size <= (uintptr_t)a->value;
}

/* ---- references ---- */

void *shared_new(struct shared_type *type, size_t size)
{
    ASSERT(size <= UINT32_MAX);
    struct shared_header *header = mem_new(sizeof(*header) + size);
    header->type = type;
    header->size = (uint32_t)size;
    atomic_init(&header->refs, 1);
    return header + 1;
}

void *shared_ref(void *value)
{
    uint32_t before = atomic_fetch_add_explicit(&header_of(value)->refs, 1, memory_order_relaxed);
    ASSERT(before != 0 && before < UINT32_MAX / 2);
    return value;
}

static void unpublish_locked(const struct shared_header *header)
{
    struct shared_entry *entry = header->entry;
    if (entry->is_published) {
        ASSERT(header->type->published != NULL);
        HASH_DEL(header->type->published, entry);
        entry->is_published = false;
    }
}

static void free_entry(const struct shared_header *header)
{
    struct shared_entry *entry = header->entry;
    pthread_mutex_lock(&lock);
    unpublish_locked(header);
    if (entry->is_frozen) { /* another block may get the same addresses */
        (void)tdelete(entry, &blocks, compare_ranges);
        block_count--;
        for (size_t i = 0; i < entry->held_count; i++) {
            unpublish_locked(header_of(entry->held[i]));
        }
    }
    pthread_mutex_unlock(&lock);
    for (size_t i = 0; i < entry->held_count; i++) {
        shared_unref(entry->held[i]);
    }
    mem_free((void *)entry->held);
    mem_free(entry);
}

void shared_unref(void *value)
{
    if (value == NULL ||
        atomic_fetch_sub_explicit(&header_of(value)->refs, 1, memory_order_acq_rel) != 1) {
        return;
    }
    struct shared_header *header = header_of(value);
    if (header->entry != NULL) {
        free_entry(header);
    }
    if (header->type->deinit != NULL) {
        header->type->deinit(value);
    }
    mem_wipe(value, header->size);
    mem_free(header);
}

/* ---- by content ---- */

/* Keys can be long, and tenants choose them. */
static unsigned hash_locked(const void *key, size_t len)
{
    static uint64_t secret[2];
    if (secret[0] == 0) {
        rng_secret(secret, sizeof(secret));
        secret[0] |= 1;
    }
    return (unsigned)hash_fold64(secret, key, len);
}

/* Fails if another thread is about to free the value. */
static bool try_ref(struct shared_header *header)
{
    uint32_t refs = atomic_load(&header->refs);
    while (refs != 0 && !atomic_compare_exchange_weak(&header->refs, &refs, refs + 1)) {
    }
    return refs != 0;
}

void *shared_find(struct shared_type *type, const void *key, size_t len)
{
    struct shared_entry *entry = NULL;
    pthread_mutex_lock(&lock);
    unsigned hash = hash_locked(key, len);
    HASH_FIND_BYHASHVALUE(hh, type->published, key, (unsigned)len, hash, entry);
    void *value = entry != NULL && try_ref(header_of(entry->value)) ? entry->value : NULL;
    pthread_mutex_unlock(&lock);
    return value;
}

/* A duplicate from another thread is harmless. */
void shared_publish(void *value, const void *key, size_t len)
{
    struct shared_type *type = header_of(value)->type;
    struct shared_entry *entry = add_entry(value, len);
    memcpy(entry->key, key, len);
    entry->is_published = true;
    pthread_mutex_lock(&lock);
    unsigned hash = hash_locked(key, len);
    HASH_ADD_KEYPTR_BYHASHVALUE(hh, type->published, entry->key, (unsigned)len, hash, entry);
    pthread_mutex_unlock(&lock);
}

/* ---- by source ---- */

void shared_freeze(void *block)
{
    struct shared_entry *entry = add_entry(block, 0);
    entry->is_frozen = true;
    pthread_mutex_lock(&lock);
    const void *node = tsearch(entry, &blocks, compare_ranges);
    ASSERT(node != NULL);
    block_count++;
    pthread_mutex_unlock(&lock);
}

void *shared_block_of(const void *part)
{
    if (part == NULL || block_count == 0) {
        return NULL;
    }
    const struct shared_entry wanted = {.value = unconst(part), .size = 1};
    pthread_mutex_lock(&lock);
    struct shared_entry *const *found = tfind(&wanted, &blocks, compare_ranges);
    void *block = found != NULL ? (*found)->value : NULL;
    pthread_mutex_unlock(&lock);
    return block;
}

bool shared_contains(const void *block, const void *part)
{
    return (uintptr_t)part - (uintptr_t)block < header_of(block)->size;
}

void shared_borrow(void *value, void *block)
{
    struct shared_entry *entry = header_of(value)->entry;
    if (entry == NULL) {
        entry = add_entry(value, 0);
    }
    for (size_t i = 0; i < entry->held_count; i++) {
        if (entry->held[i] == block) {
            return;
        }
    }
    hold(entry, block);
}

bool shared_attach(void *value, const void *source, const void *key, size_t len)
{
    const void *block = shared_block_of(source);
    if (block == NULL) {
        return false;
    }
    struct shared_entry *owner = header_of(block)->entry;
    pthread_mutex_lock(&lock);
    bool has_room = owner->held_count < ATTACHED_MAX;
    if (has_room) {
        hold(owner, value);
    }
    pthread_mutex_unlock(&lock);
    if (has_room) {
        shared_publish(value, key, len);
    }
    return has_room;
}

void *shared_find_for(struct shared_type *type, const void *source)
{
    if (source == NULL || block_count == 0) {
        return NULL;
    }
    return shared_find(type, (const void *)&source, sizeof(source));
}

void shared_attach_to(void *value, const void *source)
{
    (void)shared_attach(value, source, (const void *)&source, sizeof(source));
}

void shared_mark(struct shared_type *check, const void *part)
{
    void *mark = shared_new(check, 1);
    shared_attach_to(mark, part);
    shared_unref(mark);
}

bool shared_is_marked(struct shared_type *check, const void *part)
{
    void *mark = shared_find_for(check, part);
    bool is_marked = mark != NULL;
    shared_unref(mark);
    return is_marked;
}
