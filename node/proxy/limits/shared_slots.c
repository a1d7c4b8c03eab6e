/*
 * Applies leases to endpoints and measures the demand for them.
 *
 * A worker counts its request and then reads the cap. The control thread lowers the cap and then
 * reads the count. All four steps are sequentially consistent, so one of the two sees the other.
 */
#include "node/proxy/limits/shared_slots.h"

#include "node/base/timesrc.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/route/queue.h"

#include <utlist.h>

enum { SAMPLE_MS = 20, PEAK_PERIOD_MS = 100, STALL_MS = 400, PINNED_MS = 2000 };

/* ---- workers ---- */

static struct endpoint_lease *lease_of(const struct endpoint *endpoint)
{
    return atomic_load_explicit(&endpoint->lease, memory_order_acquire);
}

static void notify(struct endpoint_lease *lease)
{
    struct shared_slots *slots = lease->slots;
    if (atomic_load(&lease->is_notified) || atomic_exchange(&lease->is_notified, true)) {
        return;
    }
    (void)pthread_mutex_lock(&slots->lock);
    bool is_first = slots->notified.len == 0;
    (void)buf_put(&slots->notified, &lease->key, sizeof(lease->key)); /* it has no size limit */
    (void)pthread_mutex_unlock(&slots->lock);
    if (is_first && slots->ring != NULL) {
        slots->ring(slots->arg);
    }
}

bool shared_slots_confirm(struct endpoint *endpoint)
{
    struct endpoint_lease *lease = lease_of(endpoint);
    uint32_t cap = atomic_load(&lease->cap);
    if (cap == ENDPOINT_UNCAPPED) {
        return true;
    }
    if (time_mono_ms() >= atomic_load(&lease->slots->valid_until_ms)) {
        (void)atomic_compare_exchange_strong(&lease->cap, &cap, 0);
        cap = 0;
    }
    uint32_t used = atomic_load(&endpoint->in_flight);
    if (used > cap) {
        endpoint_end(endpoint);
        notify(lease);
        return false;
    }
    (void)atomic_fetch_add_explicit(&lease->begun, 1, memory_order_relaxed);
    if (used > cap / 2 && used > atomic_load_explicit(&lease->peak, memory_order_relaxed)) {
        atomic_store_explicit(&lease->peak, used, memory_order_relaxed);
        notify(lease);
    }
    return true;
}

void shared_slots_on_wait(const struct endpoint_set *set)
{
    for (uint32_t i = 0; i < set->count; i++) {
        struct endpoint_lease *lease = lease_of(set->entries[i].endpoint);
        if (lease != NULL && !atomic_load(&lease->is_short)) {
            notify(lease);
        }
    }
}

void shared_slots_on_release(struct endpoint *endpoint)
{
    struct endpoint_lease *lease = lease_of(endpoint);
    if (lease != NULL && endpoint_load(endpoint) >= atomic_load(&lease->cap)) {
        notify(lease); /* another node waits for this slot */
    }
}

bool shared_slots_exceed(const struct endpoint_set *set, uint32_t count)
{
    uint32_t limit = set->policy.connections_per_endpoint_max;
    uint64_t unused = 0;
    for (uint32_t i = 0; i < set->usable_count && unused <= count; i++) {
        unused += limit - MIN(endpoint_load(set->entries[i].endpoint), limit);
    }
    return unused > count;
}

/* ---- the table ---- */

struct shared_slots *shared_slots_of(struct catalog *catalog)
{
    if (catalog->shared_slots == NULL) {
        catalog->shared_slots = mem_new(sizeof(*catalog->shared_slots));
        int rc = pthread_mutex_init(&catalog->shared_slots->lock, NULL);
        ASSERT(rc == 0);
        buf_init(&catalog->shared_slots->notified, SIZE_MAX / 2);
    }
    return catalog->shared_slots;
}

static struct shared_entry *find_entry(const struct shared_slots *slots, uint64_t key)
{
    struct shared_entry *entry = NULL;
    HASH_FIND(hh, slots->entries, &key, sizeof(key), entry);
    return entry;
}

static void set_active(struct shared_slots *slots, struct shared_entry *entry, bool is_active)
{
    if (is_active && !entry->is_active) {
        DL_APPEND(slots->active, entry);
    } else if (!is_active && entry->is_active) {
        DL_DELETE(slots->active, entry);
    }
    entry->is_active = is_active;
}

static void remove_entry(struct shared_slots *slots, struct shared_entry *entry)
{
    set_active(slots, entry, false);
    HASH_DEL(slots->entries, entry);
    endpoint_unref(entry->endpoint);
    for (size_t i = 0; i < entry->removed_count; i++) {
        endpoint_unref(entry->removed[i]);
    }
    mem_free(entry->removed);
    mem_free(entry);
}

void shared_slots_free(struct shared_slots *slots)
{
    if (slots == NULL) {
        return;
    }
    struct shared_entry *entry, *next;
    HASH_ITER (hh, slots->entries, entry, next) {
        remove_entry(slots, entry);
    }
    (void)pthread_mutex_destroy(&slots->lock);
    buf_deinit(&slots->notified);
    mem_free(slots);
}

/* Requests at removed endpoints of the same address count against the lease too. */
static uint32_t apply_cap(struct shared_entry *entry)
{
    uint32_t used = 0;
    for (size_t i = entry->removed_count; i-- > 0;) {
        uint32_t load = atomic_load(&entry->removed[i]->in_flight);
        used += load;
        if (load == 0) {
            endpoint_unref(entry->removed[i]);
            entry->removed[i] = entry->removed[--entry->removed_count];
        }
    }
    if (entry->endpoint == NULL) {
        return used;
    }
    uint32_t cap = entry->allowed - MIN(used, entry->allowed);
    atomic_store(&lease_of(entry->endpoint)->cap, cap);
    uint32_t load = atomic_load(&entry->endpoint->in_flight);
    if (load < cap) {
        place_call_all_mt(entry->backend);
    }
    return used + load;
}

/* ---- configuration ---- */

static void touch(struct shared_slots *slots, struct shared_entry *entry)
{
    set_active(slots, entry, true);
    if (slots->sample_due_ms != 0 && slots->ring != NULL) {
        slots->ring(slots->arg);
    }
    slots->sample_due_ms = 0;
}

static void detach(struct shared_slots *slots, struct shared_entry *entry, bool stays_configured)
{
    atomic_store(&lease_of(entry->endpoint)->cap, stays_configured ? ENDPOINT_UNCAPPED : 0);
    if (stays_configured) {
        endpoint_unref(entry->endpoint);
    } else {
        entry->removed =
            mem_grow(entry->removed, entry->removed_count + 1, sizeof(struct endpoint *));
        entry->removed[entry->removed_count++] = entry->endpoint;
    }
    entry->endpoint = NULL;
    entry->backend = NULL;
    entry->limit = 0;
    touch(slots, entry);
}

static void attach(struct shared_slots *slots, const struct endpoint_set *set,
                   struct endpoint *endpoint)
{
    struct endpoint_lease *lease = lease_of(endpoint);
    if (lease == NULL) {
        const char *name = set->backend->name;
        lease = mem_new(sizeof(*lease));
        lease->key = hash_sip64(UINT64_C(0x6c65617365), endpoint->identity, name, strlen(name));
        lease->slots = slots;
        atomic_store_explicit(&endpoint->lease, lease, memory_order_release);
    }
    struct shared_entry *entry = find_entry(slots, lease->key);
    if (entry == NULL) {
        entry = mem_new(sizeof(*entry));
        entry->key = lease->key;
        HASH_ADD(hh, slots->entries, key, sizeof(entry->key), entry);
    }
    if (entry->endpoint != endpoint) {
        if (entry->endpoint != NULL) { /* of a deleted backend with the same name */
            detach(slots, entry, false);
        }
        endpoint_ref(endpoint);
        entry->endpoint = endpoint;
        entry->backend = set->backend;
        atomic_store(&lease->cap, 0);
    }
    entry->limit = set->policy.connections_per_endpoint_max;
    touch(slots, entry);
}

void shared_slots_update(const struct endpoint_set *old, const struct endpoint_set *set)
{
    struct shared_slots *slots = shared_slots_of(old->backend->catalog);
    bool is_shared = set != NULL && set->policy.shared_limit;
    for (uint32_t i = 0; old->policy.shared_limit && i < old->count; i++) {
        struct endpoint *endpoint = old->entries[i].endpoint;
        if (endpoint_is_socket(endpoint)) {
            continue;
        }
        struct shared_entry *entry = find_entry(slots, lease_of(endpoint)->key);
        bool stays = set != NULL && set_find_endpoint(set, endpoint) != NULL;
        if (entry != NULL && entry->endpoint == endpoint && !(stays && is_shared)) {
            detach(slots, entry, stays);
        }
    }
    for (uint32_t i = 0; is_shared && i < set->count; i++) {
        /* The same path on two machines is two servers, so each node has the whole limit. */
        if (!endpoint_is_socket(set->entries[i].endpoint)) {
            attach(slots, set, set->entries[i].endpoint);
        }
    }
}

/* ---- demand ---- */

/* Requests that accept any endpoint are spread over those that are available. */
static uint32_t count_waiting(const struct shared_entry *entry)
{
    uint32_t any = atomic_load(&entry->backend->queue.ahead);
    uint32_t usable = 1;
    if (any != 0) {
        (void)pthread_mutex_lock(&entry->backend->lock);
        usable = MAX(entry->backend->available, 1U);
        (void)pthread_mutex_unlock(&entry->backend->lock);
    }
    return atomic_load(&entry->endpoint->waiting) + (any + usable - 1) / usable;
}

/* A request's age is not recorded. If none ends for a while although others wait, all are taken to
 * be long. That verdict is dropped after a time, or as soon as it is disproved. */
static void estimate_pinned(struct shared_entry *entry, uint32_t used, uint32_t waiting,
                            uint64_t now_ms)
{
    const struct endpoint *endpoint = entry->endpoint;
    uint32_t ended = endpoint != NULL ? lease_of(endpoint)->begun - used : entry->ended;
    bool has_progress = ended != entry->ended;
    entry->ended = ended;
    if (has_progress &&
        (entry->allowed <= entry->pinned || now_ms - entry->pinned_ms >= PINNED_MS)) {
        entry->pinned = 0;
    }
    if (has_progress || waiting == 0 || entry->reported.wanted == 0) {
        entry->progress_ms = now_ms;
    } else if (now_ms - entry->progress_ms >= STALL_MS) {
        entry->pinned = used;
        entry->pinned_ms = now_ms;
    }
    entry->pinned = MIN(entry->pinned, used);
}

static struct proxy_slots measure(struct shared_entry *entry, uint64_t now_ms)
{
    struct endpoint_lease *lease = entry->endpoint != NULL ? lease_of(entry->endpoint) : NULL;
    uint64_t period = now_ms / PEAK_PERIOD_MS;
    bool is_new_period = period != entry->period;
    if (is_new_period) {
        entry->peaks[1] = period == entry->period + 1 ? entry->peaks[0] : 0;
        entry->peaks[0] = 0;
        entry->period = period;
    }
    uint32_t waiting = 0;
    if (lease != NULL) {
        atomic_store(&lease->is_notified, false);
        uint32_t peak =
            is_new_period ? atomic_exchange(&lease->peak, 0) : atomic_load(&lease->peak);
        entry->peaks[0] = MAX(entry->peaks[0], peak);
        waiting = count_waiting(entry);
    }
    uint32_t used = apply_cap(entry);
    entry->peaks[0] = MAX(entry->peaks[0], used);
    if (lease != NULL) { /* then further requests need not notify: the next sample counts them */
        atomic_store(&lease->is_short, waiting != 0 && used + waiting > entry->allowed);
    }
    estimate_pinned(entry, used, waiting, now_ms);
    return (struct proxy_slots){entry->limit, used, used + waiting,
                                MAX(entry->peaks[0], entry->peaks[1]), entry->pinned};
}

static void sample(struct shared_slots *slots, struct shared_entry *entry, uint64_t now_ms,
                   proxy_slots_visit visit, void *ctx)
{
    struct proxy_slots now = measure(entry, now_ms);
    bool is_gone = now.limit == 0 && now.used == 0;
    set_active(slots, entry, now.wanted != 0 || now.peak != 0);
    if (memcmp(&now, &entry->reported, sizeof(now)) != 0) {
        entry->reported = now;
        visit(ctx, entry->key, &now);
    }
    if (is_gone) {
        remove_entry(slots, entry);
    }
}

uint64_t shared_slots_poll(struct shared_slots *slots, uint64_t now_ms, proxy_slots_visit visit,
                           void *ctx)
{
    (void)pthread_mutex_lock(&slots->lock);
    struct buf notified = slots->notified;
    buf_init(&slots->notified, notified.cap_bytes);
    (void)pthread_mutex_unlock(&slots->lock);
    for (size_t at = 0; at < notified.len; at += sizeof(uint64_t)) {
        uint64_t key;
        memcpy(&key, notified.data + at, sizeof(key));
        struct shared_entry *entry = find_entry(slots, key);
        if (entry != NULL) {
            sample(slots, entry, now_ms, visit, ctx);
        }
    }
    buf_deinit(&notified);
    if (now_ms >= slots->sample_due_ms) {
        slots->sample_due_ms = now_ms + SAMPLE_MS;
        struct shared_entry *entry, *next;
        DL_FOREACH_SAFE (slots->active, entry, next) {
            sample(slots, entry, now_ms, visit, ctx);
        }
    }
    return slots->active != NULL ? slots->sample_due_ms : UINT64_MAX;
}

uint32_t shared_slots_allow(struct shared_slots *slots, uint64_t key, uint32_t allowed)
{
    struct shared_entry *entry = find_entry(slots, key);
    if (entry == NULL) {
        return 0;
    }
    entry->allowed = allowed;
    uint32_t used = apply_cap(entry);
    if (used != entry->reported.used) { /* the caller must hear when this number changes again */
        entry->reported.used = UINT32_MAX;
        if (slots->active == NULL && slots->ring != NULL) {
            slots->ring(slots->arg);
        }
        set_active(slots, entry, true);
    }
    return used;
}
