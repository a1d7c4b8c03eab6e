/*
 * Which endpoints of a backend are available: ejection by what traffic meets, verdicts of active
 * checks, and the panic threshold.
 *
 * Everything here happens at events. What a pick reads are the flags of an endpoint and `panic` of
 * the backend; both are found anew, under the backend's lock, whenever something changed. An
 * ejection ends by itself: the pick that meets it first clears it.
 */
#include "node/proxy/route/backend.h"

#include "node/proxy/api/proxy_flows.h"
#include "node/proxy/route/outcomes.h"
#include "node/proxy/route/queue.h"

static bool is_out(const struct endpoint *endpoint)
{
    return (endpoint_flags(endpoint) & ENDPOINT_OUT) != 0;
}

static uint32_t count_available(const struct endpoint_set *set)
{
    uint32_t available = 0;
    for (uint32_t i = 0; i < set->usable_count; i++) {
        available += !is_out(set->entries[i].endpoint);
    }
    return available;
}

static void set_available_locked(struct backend *backend, uint32_t available)
{
    const struct endpoint_set *set = backend_endpoints(backend);
    backend->available = available;
    bool panic =
        (uint64_t)available * 100 < (uint64_t)set->usable_count * set->policy.panic_percent;
    /* A healthy backup is a better choice than an endpoint that is down. */
    for (uint32_t i = 0; panic && set->backups != NULL && i < set->backups->count; i++) {
        panic = (endpoint_flags(set->backups->entries[i].endpoint) & ENDPOINT_DOWN) != 0;
    }
    atomic_store_explicit(&backend->panic, panic, memory_order_relaxed);
}

static void recount_locked(struct backend *backend)
{
    set_available_locked(backend, count_available(backend_endpoints(backend)));
}

void backend_recount(struct backend *backend)
{
    (void)pthread_mutex_lock(&backend->lock);
    recount_locked(backend);
    (void)pthread_mutex_unlock(&backend->lock);
}

bool backend_availability(const struct backend *backend, uint32_t *ret_usable,
                          uint32_t *ret_available)
{
    const struct endpoint_set *set = backend_endpoints(backend);
    *ret_usable = set->usable_count;
    *ret_available = count_available(set);
    if (set->backups != NULL) {
        *ret_usable += set->backups->count;
        *ret_available += count_available(set->backups);
    }
    return backend_panics(backend);
}

uint64_t backend_in_flight(const struct backend *backend)
{
    const struct endpoint_set *set = backend_endpoints(backend);
    uint64_t sum = 0;
    for (uint32_t i = 0; i < set->count; i++) {
        sum += endpoint_load(set->entries[i].endpoint);
    }
    return sum;
}

/* ---- ejection ---- */

bool backend_counts_failure(const struct backend *backend, unsigned kind)
{
    unsigned on = backend_endpoints(backend)->policy.passive.on;
    return on == 0 || (on & kind) != 0;
}

bool backend_counts_status(const struct backend *backend, uint16_t status, bool is_retried)
{
    const struct proxy_passive *passive = &backend_endpoints(backend)->policy.passive;
    if (passive->on != 0 && is_retried && (status >= 500 || status == 429)) {
        return true;
    }
    bool is_listed = passive->status_count == 0 && status >= 500;
    for (size_t i = 0; i < passive->status_count; i++) {
        is_listed |= passive->statuses[i] == status;
    }
    return is_listed && backend_counts_failure(backend, PROXY_RETRY_STATUS);
}

/* Failures of the sliding window, estimated from two fixed ones, with one more. */
static uint64_t count_fault(struct endpoint_faults *faults, uint32_t window_ms, uint64_t now_ms)
{
    uint64_t window = now_ms / window_ms;
    if (window != faults->window) {
        faults->before = window == faults->window + 1 ? faults->now : 0;
        faults->now = 0;
        faults->window = window;
    }
    faults->now++;
    uint64_t left_ms = window_ms - now_ms % window_ms;
    return faults->now + faults->before * left_ms / window_ms;
}

/* With probation, only a success ends a count, and only after a window without failures. */
static bool has_failed_enough(const struct proxy_passive *passive, struct endpoint *endpoint,
                              uint64_t now_ms)
{
    struct endpoint_faults *faults = &endpoint->faults;
    if (passive->consecutive && !passive->probation) { /* `window` is when the count expires */
        faults->now = now_ms < faults->window ? faults->now + 1 : 1;
        faults->window = now_ms + passive->window_ms;
        return faults->now >= passive->failures;
    }
    if (!passive->probation) {
        return count_fault(faults, passive->window_ms, now_ms) >= passive->failures;
    }
    uint64_t good_ms = endpoint_good_ms(endpoint);
    if (good_ms >= faults->window) {
        faults->now = 0;
    }
    faults->window = now_ms + passive->window_ms;
    return ++faults->now >= passive->failures || good_ms < atomic_load(&endpoint->ejected_until_ms);
}

/* Twice as long each time, up to the maximum; forgotten step by step while it behaves. */
static uint64_t eject_time(struct endpoint_faults *faults, const struct proxy_passive *passive,
                           uint64_t now_ms)
{
    if (faults->last_ms != 0 && now_ms > faults->last_end_ms) {
        uint64_t steps = (now_ms - faults->last_end_ms) / faults->last_ms;
        faults->ejections -= (uint32_t)MIN((uint64_t)faults->ejections, steps);
    }
    uint64_t max_ms =
        passive->max_eject_ms != 0 ? passive->max_eject_ms : UINT64_C(10) * passive->eject_ms;
    uint64_t doubled_ms = (uint64_t)passive->eject_ms << faults->ejections;
    faults->ejections += doubled_ms < 2 * max_ms;
    faults->last_ms = (uint32_t)MIN(doubled_ms, max_ms);
    faults->last_end_ms = now_ms + faults->last_ms;
    return faults->last_end_ms;
}

/* One more out of the set: within the share that may be, and never the last one. */
static bool may_eject(const struct endpoint_set *set, const struct endpoint *endpoint)
{
    uint32_t ejected = 0;
    uint32_t usable = 0;
    uint32_t available = 0;
    bool listed = false;
    uint32_t percent_max = set->policy.passive.max_ejected_percent;
    for (const struct endpoint_set *tier = set; tier != NULL; tier = tier->backups) {
        for (uint32_t i = 0; i < tier->usable_count; i++) {
            const struct endpoint *other = tier->entries[i].endpoint;
            ejected += (endpoint_flags(other) & ENDPOINT_EJECTED) != 0;
            available += !is_out(other);
            listed = listed || other == endpoint;
        }
        usable += tier->usable_count;
    }
    return listed && available > 1 &&
           (uint64_t)(ejected + 1) * 100 <= (uint64_t)usable * percent_max;
}

/* Looks for successes only now, so that they cost nothing. The latest one is then dated back, so
 * that another one in the same millisecond is noticed too. */
static void reset_after_success(struct endpoint *endpoint)
{
    uint64_t good_ms = endpoint_good_ms(endpoint);
    if (good_ms <= endpoint->faults.good_ms) {
        return;
    }
    endpoint->faults.good_ms = good_ms - 1;
    endpoint->faults.now = 0;
    for (size_t i = 0; i < endpoint->slot_count; i++) {
        struct endpoint_slot *slot = endpoint_slot_peek(endpoint, i);
        uint64_t expected = good_ms;
        if (slot != NULL) {
            (void)atomic_compare_exchange_strong(&slot->good_ms, &expected, good_ms - 1);
        }
    }
}

void backend_failed(struct backend *backend, struct endpoint *endpoint, uint64_t now_ms)
{
    const struct proxy_passive *passive = &backend_endpoints(backend)->policy.passive;
    if (passive->failures == 0) {
        return;
    }
    (void)pthread_mutex_lock(&backend->lock);
    const struct endpoint_set *set = backend_endpoints(backend);
    passive = &set->policy.passive;
    if (passive->consecutive) {
        reset_after_success(endpoint);
    }
    if (passive->failures != 0 && !is_out(endpoint) &&
        has_failed_enough(passive, endpoint, now_ms) && may_eject(set, endpoint)) {
        endpoint->faults.now = endpoint->faults.before = 0;
        atomic_store_explicit(&endpoint->ejected_until_ms,
                              eject_time(&endpoint->faults, passive, now_ms), memory_order_relaxed);
        (void)atomic_fetch_or_explicit(&endpoint->flags, ENDPOINT_EJECTED, memory_order_release);
        counter_add(&backend->ejections, 1);
        outcomes_note_health(endpoint, true);
        recount_locked(backend);
    }
    (void)pthread_mutex_unlock(&backend->lock);
}

/* The first who finds its time over lets it in again. */
static void end_ejection(struct backend *backend, struct endpoint *endpoint, uint64_t now_ms)
{
    (void)pthread_mutex_lock(&backend->lock);
    bool over = atomic_load_explicit(&endpoint->ejected_until_ms, memory_order_relaxed) <= now_ms &&
                (endpoint_flags(endpoint) & ENDPOINT_EJECTED) != 0;
    if (over) {
        endpoint_ramp(endpoint, now_ms);
        outcomes_note_health(endpoint, false);
        if (backend_endpoints(backend)->policy.passive.probation) {
            (void)atomic_fetch_or(&endpoint->flags, ENDPOINT_ON_PROBATION);
        }
        (void)atomic_fetch_and_explicit(&endpoint->flags, ~(uint32_t)ENDPOINT_EJECTED,
                                        memory_order_relaxed);
        recount_locked(backend);
    }
    (void)pthread_mutex_unlock(&backend->lock);
    if (over) {
        place_call_all_mt(backend);
    }
}

/* An endpoint that still hangs must not collect requests until the first of them times out. */
bool backend_awaits_trial(const struct backend *backend, struct endpoint *endpoint, uint64_t now_ms)
{
    uint64_t returned_ms = atomic_load(&endpoint->ejected_until_ms);
    if (endpoint_good_ms(endpoint) >= returned_ms) {
        (void)atomic_fetch_and(&endpoint->flags, ~(uint32_t)ENDPOINT_ON_PROBATION);
        return false;
    }
    uint64_t sent_ms = outcomes_awaited_since(endpoint);
    return endpoint_load(endpoint) != 0 && sent_ms >= returned_ms &&
           now_ms < sent_ms + backend_endpoints(backend)->policy.passive.eject_ms;
}

uint32_t backend_check_flags(struct backend *backend, struct endpoint *endpoint, uint64_t now_ms)
{
    uint32_t flags = atomic_load_explicit(&endpoint->flags, memory_order_acquire);
    if ((flags & ENDPOINT_SKIPPED) != 0 && !endpoint_is_skipped(endpoint, now_ms)) {
        endpoint_end_skip(endpoint);
    }
    if ((flags & ENDPOINT_EJECTED) != 0 &&
        atomic_load_explicit(&endpoint->ejected_until_ms, memory_order_relaxed) <= now_ms) {
        end_ejection(backend, endpoint, now_ms);
    }
    return endpoint_flags(endpoint);
}

/* ---- active checks ---- */

void backend_set_health(struct backend *backend, const struct endpoint_addr *addr,
                        enum proxy_health health, uint64_t now_ms)
{
    const struct set_entry *entry = set_find_addr(backend_endpoints(backend), addr);
    bool down = health == PROXY_HEALTH_DOWN || health == PROXY_HEALTH_PENDING;
    const struct set_entry *prepared = entry == NULL && backend->other_set != NULL
                                           ? set_find_addr(backend->other_set, addr)
                                           : NULL;
    if (prepared != NULL) { /* no worker has seen it, and the commit counts it */
        atomic_store(&prepared->endpoint->flags, down ? ENDPOINT_DOWN : 0);
        atomic_store(&prepared->endpoint->is_pending, health == PROXY_HEALTH_PENDING);
    }
    if (entry != NULL && down) {
        atomic_store(&entry->endpoint->is_pending, health == PROXY_HEALTH_PENDING);
    }
    if (entry == NULL || down == ((endpoint_flags(entry->endpoint) & ENDPOINT_DOWN) != 0)) {
        return;
    }
    struct endpoint *endpoint = entry->endpoint;
    if (!down) {
        endpoint_ramp(endpoint, now_ms);
    }
    outcomes_note_health(endpoint, down);
    /* No recount: all endpoints of a large backend may change within one probe interval. */
    (void)pthread_mutex_lock(&backend->lock);
    bool was_out = is_out(endpoint);
    (void)atomic_fetch_xor_explicit(&endpoint->flags, ENDPOINT_DOWN, memory_order_relaxed);
    if (entry->usable) {
        set_available_locked(backend, backend->available + was_out - is_out(endpoint));
    } else if (entry->standby) {
        set_available_locked(backend, backend->available);
    }
    (void)pthread_mutex_unlock(&backend->lock);
    place_call_all_mt(backend);
}

uint64_t backend_good_ms(const struct proxy *proxy, const struct backend *backend,
                         const struct endpoint_addr *addr)
{
    (void)proxy;
    const struct set_entry *entry = set_find_addr(backend_endpoints(backend), addr);
    return entry != NULL ? endpoint_good_ms(entry->endpoint) : 0;
}

uint64_t backend_connect_failed_ms(const struct backend *backend, const struct endpoint_addr *addr)
{
    const struct set_entry *entry = set_find_addr(backend_endpoints(backend), addr);
    return entry != NULL ? endpoint_connect_failed_ms(entry->endpoint) : 0;
}
