/*
 * The table of entries, with their labels, eviction and pins, and the recent refusals.
 */
#include "node/proxy/cache/cache_store.h"
#include "node/base/uninitialized.h"
#include "node/proxy/cache/cache_body.h"
#include "node/proxy/cache/cache_int.h"
#include "node/proxy/cache/cache_rules.h"

#include <utlist.h>

enum { USES_MAX = 3, REFUSAL_S = 120 };

uint64_t cache_hash(const struct cache *cache, struct cache_text key)
{
    return hash_fold64(cache->secret, key.at, key.len);
}

uint64_t cache_epoch(const struct cache *cache)
{
    return atomic_load(&cache->epoch);
}

static struct cache_stripe *stripe_of(struct cache *cache, uint64_t hash)
{
    return &cache->stripes[(hash >> 32) % CACHE_STRIPES];
}

static struct cache_entry *find_in(const struct cache_stripe *stripe, struct cache_text key,
                                   uint64_t hash)
{
    struct cache_entry *entry = NULL;
    HASH_FIND_BYHASHVALUE(hh, stripe->entries, key.at, key.len, (unsigned)hash, entry);
    return entry;
}

struct cache_entry *cache_stored_for(const struct cache_entry *entry)
{
    return find_in(stripe_of(entry->space->cache, entry->hash), entry->key, entry->hash);
}

struct cache_entry *cache_find(struct cache *cache, struct cache_text key, uint64_t hash)
{
    struct cache_stripe *stripe = stripe_of(cache, hash);
    (void)pthread_mutex_lock(&stripe->lock);
    struct cache_entry *entry =
        atomic_load(&cache->is_disabled) ? NULL : find_in(stripe, key, hash);
    if (entry != NULL) {
        uint8_t uses = atomic_load_explicit(&entry->uses, memory_order_relaxed);
        if (uses < USES_MAX) {
            atomic_store_explicit(&entry->uses, (uint8_t)(uses + 1), memory_order_relaxed);
        }
        refcnt_get(&entry->refs);
    }
    (void)pthread_mutex_unlock(&stripe->lock);
    return entry;
}

void cache_forget_use(struct cache_entry *entry)
{
    uint8_t uses = atomic_load_explicit(&entry->uses, memory_order_relaxed);
    atomic_store_explicit(&entry->uses, (uint8_t)(uses - (uses > 1)), memory_order_relaxed);
}

/* ---- entries ---- */

static struct cache_text copy_text(char **at, struct cache_text text)
{
    const struct cache_text copy = {memcpy(*at, text.at, text.len), text.len};
    *at += text.len;
    return copy;
}

struct cache_entry *cache_entry_new(struct cache_space *space, struct cache_text key,
                                    struct cache_text url, struct cache_text head, size_t spare,
                                    size_t field_count, size_t tag_count)
{
    size_t members = CACHE_FIXED_LABELS + tag_count;
    size_t bytes = sizeof(struct cache_entry) + members * sizeof(struct cache_member) +
                   field_count * sizeof(struct h1_field) + key.len + url.len + head.len + spare;
    struct cache_entry *entry = mem_new(bytes);
    refcnt_init(&entry->refs);
    entry->space = space;
    /* The URL and each tag may need a label of their own. */
    entry->bytes =
        (uint32_t)(bytes + CACHE_ALLOCATION_OVERHEAD +
                   (1 + tag_count) * (sizeof(struct cache_label) + CACHE_ALLOCATION_OVERHEAD));
    entry->fields = (struct h1_field *)(void *)(entry->members + members);
    entry->field_count = (uint16_t)field_count;
    char *at = (char *)(entry->fields + field_count);
    entry->key = copy_text(&at, key);
    entry->url = copy_text(&at, url);
    entry->head = copy_text(&at, head);
    entry->hash = cache_hash(space->cache, key);
    return entry;
}

void cache_entry_ref(struct cache_entry *entry)
{
    refcnt_get(&entry->refs);
}

void cache_entry_unref(struct cache_entry *entry)
{
    if (entry == NULL || !refcnt_put(&entry->refs)) {
        return;
    }
    cache_body_unref(entry->body);
    if (entry->is_charged) {
        cache_discharge(entry->space, entry->bytes);
    }
    mem_free(entry);
}

void cache_release_all(struct cache_entry *removed)
{
    while (removed != NULL) {
        struct cache_entry *next = removed->next;
        cache_entry_unref(removed);
        removed = next;
    }
}

/* ---- labels ---- */

uint64_t cache_label_id(const struct cache_space *space, enum cache_label_kind kind,
                        struct cache_text text)
{
    const uint64_t *secret = space->cache->secret;
    return hash_sip64(secret[0] + space->id, secret[1] + kind, text.at, text.len);
}

uint64_t cache_url_id(const struct cache_space *space, struct cache_text url)
{
    return cache_label_id(space, CACHE_LABEL_URL, url);
}

struct cache_label *cache_label_find(struct cache *cache, uint64_t id)
{
    struct cache_label *label = NULL;
    HASH_FIND_BYHASHVALUE(hh, cache->labels, &id, sizeof(id), (unsigned)id, label);
    return label;
}

static void join(struct cache *cache, struct cache_entry *entry, uint64_t id)
{
    struct cache_label *label = cache_label_find(cache, id);
    if (label == NULL) {
        label = mem_new(sizeof(*label));
        label->id = id;
        HASH_ADD_BYHASHVALUE(hh, cache->labels, id, sizeof(id), (unsigned)id, label);
    } else if (label->members->entry == entry) {
        return; /* the response repeats a tag */
    }
    struct cache_member *member = &entry->members[entry->member_count++];
    *member = (struct cache_member){.label = label, .entry = entry};
    DL_PREPEND(label->members, member);
}

static void leave(struct cache *cache, struct cache_member *member)
{
    struct cache_label *label = member->label;
    if (cache->cursor == member) {
        cache->cursor = member->next;
    }
    DL_DELETE(label->members, member);
    if (label->members == NULL) {
        /* NOLINTNEXTLINE(clang-analyzer-core.NullDereference): the table contains this label */
        HASH_DELETE(hh, cache->labels, label);
        mem_free(label);
    }
}

/* ---- changes ---- */

/* Everything but the table. */
static void retire(struct cache_entry *entry, struct cache_entry **removed)
{
    struct cache *cache = entry->space->cache;
    for (uint32_t i = 0; i < entry->member_count; i++) {
        leave(cache, &entry->members[i]);
    }
    cache_dequeue(entry);
    entry->left_epoch = entry->space->pending_purges == 0 ? atomic_load(&cache->epoch) : 0;
    entry->space->responses -= entry->body != NULL;
    cache->responses -= entry->body != NULL;
    entry->next = *removed;
    *removed = entry;
}

void cache_unlink(struct cache_entry *entry, struct cache_entry **removed)
{
    struct cache_stripe *stripe = stripe_of(entry->space->cache, entry->hash);
    (void)pthread_mutex_lock(&stripe->lock);
    HASH_DELETE(hh, stripe->entries, entry);
    (void)pthread_mutex_unlock(&stripe->lock);
    retire(entry, removed);
}

void cache_remove(struct cache_entry *entry)
{
    struct cache_entry *removed = NULL;
    cache_enter(entry->space->cache);
    if (entry->queue != CACHE_QUEUE_NONE) {
        cache_unlink(entry, &removed);
    }
    cache_leave(entry->space->cache);
    cache_release_all(removed);
}

/* A lookup sees the old entry or the new one. The new one inherits the old one's popularity. */
static void link_entry(struct cache_entry *entry, struct cache_entry **removed)
{
    struct cache *cache = entry->space->cache;
    struct cache_stripe *stripe = stripe_of(cache, entry->hash);
    (void)pthread_mutex_lock(&stripe->lock);
    struct cache_entry *old = find_in(stripe, entry->key, entry->hash);
    if (old != NULL) {
        HASH_DELETE(hh, stripe->entries, old);
        entry->queue = old->queue;
        atomic_store(&entry->uses, atomic_load(&old->uses));
    }
    refcnt_get(&entry->refs);
    HASH_ADD_KEYPTR_BYHASHVALUE(hh, stripe->entries, entry->key.at, entry->key.len,
                                (unsigned)entry->hash, entry);
    (void)pthread_mutex_unlock(&stripe->lock);
    if (old != NULL) {
        retire(old, removed);
    }
    cache_enqueue(entry);
    entry->space->responses += entry->body != NULL;
    cache->responses += entry->body != NULL;
}

enum cache_refusal cache_insert(struct cache_entry *entry, const struct cache_labels *labels)
{
    struct cache_space *space = entry->space;
    struct cache *cache = space->cache;
    const struct cache_text scope = {(const char *)&labels->scope_id, sizeof(labels->scope_id)};
    uint64_t ids[CACHE_FIXED_LABELS + CACHE_TAGS_MAX] UNINITIALIZED;
    size_t count = 0;
    ids[count++] = cache_label_id(space, CACHE_LABEL_ALL, (struct cache_text){"", 0});
    ids[count++] = cache_label_id(space, CACHE_LABEL_SCOPE, scope);
    ids[count++] = cache_label_id(
        space, labels->query_rule != 0 ? CACHE_LABEL_TRIMMED_URL : CACHE_LABEL_URL, entry->url);
    entry->query_rule = labels->query_rule;
    for (size_t i = 0; i < labels->tag_count; i++) {
        ids[count++] = cache_label_id(space, CACHE_LABEL_TAG, labels->tags[i]);
    }
    entry->is_charged = cache_charge(space, entry->bytes);
    if (!entry->is_charged) {
        return CACHE_REFUSED_ROOM;
    }
    entry->weight = entry->bytes + (entry->body != NULL ? (uint32_t)entry->body->capacity : 0);
    struct cache_entry *removed = NULL;
    cache_enter(cache);
    /* A pending purge may be for the old body, and a validator may not change with the content. */
    bool was_purged = cache_was_purged(entry, ids, count) ||
                      (labels->validated != NULL && (cache_is_suspect(labels->validated) ||
                                                     cache_awaits_purge(labels->validated)));
    const struct cache_entry *old = cache_stored_for(entry);
    enum cache_refusal refusal = was_purged ? CACHE_REFUSED_PURGED
                                 : old != NULL && old->fetched_ns > entry->fetched_ns
                                     ? CACHE_REFUSED_OUTDATED
                                     : CACHE_ACCEPTED;
    if (refusal == CACHE_ACCEPTED) {
        for (size_t i = 0; i < count; i++) {
            join(cache, entry, ids[i]);
        }
        link_entry(entry, &removed);
    }
    cache_leave(cache);
    cache_release_all(removed);
    return refusal;
}

/* ---- recent refusals: 32 bits of the ID, 24 of the time in seconds and 8 of the reason ---- */

void cache_note_refusal(struct cache *cache, uint64_t id, enum cache_refusal refusal,
                        uint64_t now_ms)
{
    _Atomic uint64_t *slot = &cache->recent_refusals[id % CACHE_RECENT_REFUSALS];
    uint64_t old = atomic_load_explicit(slot, memory_order_relaxed);
    uint64_t note = id >> 32 << 32 | (now_ms / 1000 & 0xffffff) << 8 | refusal;
    if (refusal != CACHE_ACCEPTED ? old != note : old >> 32 == id >> 32) {
        atomic_store_explicit(slot, note, memory_order_relaxed);
    }
}

enum cache_refusal cache_recent_refusal(const struct cache *cache, uint64_t id, uint64_t now_ms)
{
    uint64_t note = atomic_load_explicit(&cache->recent_refusals[id % CACHE_RECENT_REFUSALS],
                                         memory_order_relaxed);
    /* Another thread's clock may be a little ahead. */
    uint64_t age_s = (now_ms / 1000 + 1 - (note >> 8)) & 0xffffff;
    return note >> 32 == id >> 32 && age_s <= REFUSAL_S ? (enum cache_refusal)(note & 0xff)
                                                        : CACHE_ACCEPTED;
}

/*
 * Counts memory and evicts with S3-FIFO (Yang et al., SOSP 2023), within each namespace.
 *
 * A new entry waits in the small queue, and moves to the main one only if it is used there or was
 * evicted recently. A scan therefore displaces about a tenth of a namespace's entries. When the
 * whole cache is full, the namespace that uses the most gives way.
 */

enum {
    SMALL_SHARE = 10,
    SECOND_CHANCES_MAX = 4096, /* for one eviction, which holds the lock */
    LARGEST_EVICTIONS = 32,    /* between two searches for the largest namespace */
    SEARCH_ALWAYS_SPACES = 32,
    UNEVICTABLE_SHARE = 4,
    SMALL_CHARGE_BYTES = 16384,
};

/* A ghost has 32 bits of the hash, and the number of the eviction within the namespace. */
static uint64_t *ghost_of(const struct cache *cache, const struct cache_entry *entry)
{
    return &cache->ghosts[(entry->hash >> 32) % cache->ghost_count];
}

static bool is_recent(const struct cache_space *space, uint64_t ghost)
{
    return ghost != 0 && space->small_evictions - (uint32_t)ghost <= space->responses;
}

/* A recent ghost keeps its slot. Two keys that displaced each other would never be promoted. */
static void leave_ghost(const struct cache_entry *entry)
{
    uint64_t *ghost = ghost_of(entry->space->cache, entry);
    entry->space->small_evictions++;
    if (!is_recent(entry->space, *ghost)) {
        *ghost = entry->hash << 32 | entry->space->small_evictions;
    }
}

void cache_enqueue(struct cache_entry *entry)
{
    struct cache_space *space = entry->space;
    if (entry->queue == CACHE_QUEUE_NONE) {
        uint64_t *ghost = ghost_of(space->cache, entry);
        bool is_back = *ghost >> 32 == (uint32_t)entry->hash && is_recent(space, *ghost);
        *ghost = is_back ? 0 : *ghost;
        entry->queue = is_back ? CACHE_QUEUE_MAIN : CACHE_QUEUE_SMALL;
    }
    DL_APPEND(space->queues[entry->queue], entry);
    space->weights[entry->queue] += entry->weight;
}

void cache_dequeue(struct cache_entry *entry)
{
    struct cache_space *space = entry->space;
    DL_DELETE(space->queues[entry->queue], entry);
    space->weights[entry->queue] -= entry->weight;
    entry->queue = CACHE_QUEUE_NONE;
}

void cache_update_weight(struct cache_entry *entry)
{
    cache_enter(entry->space->cache);
    if (entry->queue != CACHE_QUEUE_NONE) {
        entry->space->weights[entry->queue] -= entry->weight;
        entry->weight = entry->bytes + (uint32_t)entry->body->capacity;
        entry->space->weights[entry->queue] += entry->weight;
    }
    cache_leave(entry->space->cache);
}

static uint64_t weight_of(const struct cache_space *space)
{
    return space->weights[CACHE_QUEUE_SMALL] + space->weights[CACHE_QUEUE_MAIN];
}

/* The space has entries. */
static struct cache_entry *choose_victim(struct cache_space *space)
{
    for (unsigned chances = 0;; chances++) {
        bool from_small = space->weights[CACHE_QUEUE_SMALL] > weight_of(space) / SMALL_SHARE;
        struct cache_entry *entry =
            space->queues[from_small ? CACHE_QUEUE_SMALL : CACHE_QUEUE_MAIN];
        uint8_t uses = atomic_load_explicit(&entry->uses, memory_order_relaxed);
        if (uses == 0 || chances == SECOND_CHANCES_MAX) {
            if (from_small) {
                leave_ghost(entry);
            }
            return entry;
        }
        atomic_store_explicit(&entry->uses, (uint8_t)(uses - 1), memory_order_relaxed);
        cache_dequeue(entry);
        entry->queue = CACHE_QUEUE_MAIN;
        cache_enqueue(entry);
    }
}

/* Bytes that slow clients keep alive count against their namespace, while it has any to give. */
static uint64_t burden_of(const struct cache_space *space)
{
    return weight_of(space) != 0 ? atomic_load(&space->bytes) : 0;
}

/* Returns the space that must give way for `asking`, or NULL. */
static struct cache_space *choose_space(struct cache_space *asking)
{
    struct cache *cache = asking->cache;
    struct cache_space *chosen = asking;
    if (atomic_load(&asking->bytes) <= atomic_load(&asking->quota)) {
        if (cache->largest == NULL || weight_of(cache->largest) == 0 ||
            HASH_COUNT(cache->spaces) <= SEARCH_ALWAYS_SPACES ||
            cache->evictions % LARGEST_EVICTIONS == 0) {
            cache->largest = asking;
            for (struct cache_space *space = cache->spaces; space != NULL; space = space->hh.next) {
                cache->largest =
                    burden_of(space) > burden_of(cache->largest) ? space : cache->largest;
            }
        }
        chosen = burden_of(cache->largest) > atomic_load(&asking->bytes) ? cache->largest : asking;
    }
    return weight_of(chosen) != 0 ? chosen : NULL;
}

static bool is_over(const struct cache_space *space)
{
    return atomic_load(&space->bytes) > atomic_load(&space->quota) ||
           atomic_load(&space->cache->bytes) > atomic_load(&space->cache->size);
}

/* Bodies that are under way, or that slow clients keep after their eviction, must not take the
 * place of everything else. Small responses may still replace others then. */
static bool may_displace(const struct cache_space *space, uint64_t bytes)
{
    uint64_t evictable = weight_of(space) + atomic_load(&space->encoded_bytes);
    uint64_t share = atomic_load(&space->quota) / UNEVICTABLE_SHARE;
    return atomic_load(&space->bytes) <=
           evictable + bytes + (bytes > SMALL_CHARGE_BYTES ? share : 2 * share);
}

/* Evicts one entry to make room for that many bytes. Returns false if there is no victim. */
static bool evict(struct cache_space *asking, uint64_t bytes)
{
    struct cache *cache = asking->cache;
    struct cache_entry *removed = NULL;
    cache_enter(cache);
    struct cache_space *space =
        bytes == 0 || may_displace(asking, bytes) ? choose_space(asking) : NULL;
    if (space != NULL) {
        cache_unlink(choose_victim(space), &removed);
        space->evictions += removed->body != NULL;
        cache->evictions += removed->body != NULL;
    }
    cache_leave(cache);
    cache_release_all(removed);
    return space != NULL;
}

bool cache_shrink(struct cache_space *space)
{
    return is_over(space) && evict(space, 0);
}

bool cache_charge(struct cache_space *space, uint64_t bytes)
{
    struct cache *cache = space->cache;
    if (bytes > atomic_load(&space->quota) / 2) {
        return false;
    }
    atomic_fetch_add(&space->bytes, bytes);
    atomic_fetch_add(&cache->bytes, bytes);
    /* The excess after a lowered limit is left to the control thread. */
    for (uint64_t attempts = 64 + bytes / sizeof(struct cache_entry); is_over(space); attempts--) {
        if (attempts == 0 || !evict(space, bytes)) {
            cache_discharge(space, bytes);
            return false;
        }
    }
    return true;
}

void cache_discharge(struct cache_space *space, uint64_t bytes)
{
    atomic_fetch_sub(&space->cache->bytes, bytes);
    atomic_fetch_sub(&space->bytes, bytes); /* last, because an empty space may be freed */
}

/*
 * Counts pins. One word of a body has both its size and its number of pins, so that each change
 * sees a consistent pair without a lock.
 */

enum { ONE_BYTE = 1 << 28 }; /* the pins are in the bits below */

bool cache_pin_has_room(const struct cache_space *space, uint64_t more, uint64_t total)
{
    const struct cache *cache = space->cache;
    int64_t unpinned =
        (int64_t)atomic_load(&cache->size) - atomic_load(&cache->pinned_bytes) - (int64_t)more;
    /* A namespace whose downloads have reached the limit can still store its pages. */
    int64_t reserve = total < CACHE_PIN_MIN_BYTES ? unpinned / 16 : 0;
    return atomic_load(&space->pinned_bytes) + (int64_t)more <= unpinned + reserve;
}

bool cache_may_pin(const struct cache_body *body)
{
    uint64_t word = (uint64_t)atomic_load(&body->pins);
    return word % ONE_BYTE != 0 ||
           cache_pin_has_room(body->space, word / ONE_BYTE, word / ONE_BYTE);
}

static int64_t pinned_bytes(int64_t word)
{
    return word % ONE_BYTE != 0 ? word / ONE_BYTE : 0;
}

static void update(struct cache_body *body, int64_t change)
{
    int64_t before = atomic_fetch_add(&body->pins, change);
    int64_t bytes = pinned_bytes(before + change) - pinned_bytes(before);
    if (bytes != 0) {
        atomic_fetch_add(&body->space->pinned_bytes, bytes);
        atomic_fetch_add(&body->space->cache->pinned_bytes, bytes);
    }
}

void cache_pin(struct cache_body *body)
{
    update(body, 1);
}

void cache_unpin(struct cache_body *body)
{
    update(body, -1);
}

uint32_t cache_pin_count(const struct cache_body *body)
{
    return (uint32_t)(atomic_load(&body->pins) % ONE_BYTE);
}

void cache_pin_resize(struct cache_body *body, int64_t change)
{
    update(body, change * ONE_BYTE);
}
