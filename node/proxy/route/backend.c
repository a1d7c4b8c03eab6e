/*
 * Backends and the building of their endpoint sets; see backend.h.
 */
#include "node/proxy/route/backend.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/api/proxy_failures.h"
#include "node/proxy/limits/shared_slots.h"
#include "node/proxy/route/balance.h"
#include "node/proxy/route/catalog.h"
#include "node/proxy/route/queue.h"
#include "node/tls/tls_policy.h"

#include <utlist.h>

/* Weights are rounded to fit a round of this many turns, in all or per endpoint if that is more. */
enum { SCHEDULE_TURNS = 16384, SCHEDULE_TURNS_EACH = 16 };

static struct endpoint_set *set_alloc(size_t count)
{
    return mem_new(sizeof(struct endpoint_set) + count * sizeof(struct set_entry));
}

static void set_release(struct qsbr_node *node)
{
    struct endpoint_set *set = CONTAINER_OF(node, struct endpoint_set, retired);
    for (uint32_t i = 0; i < set->count; i++) {
        endpoint_unref(set->entries[i].endpoint);
    }
    if (set->backups != NULL) {
        set_release(&set->backups->retired);
    }
    set_zones_free(set->zones);
    mem_free(unconst(set->policy.hash_name));
    mem_free(unconst(set->policy.identity_headers));
    tls_target_unref(set->policy.tls);
    mem_free(set->identities);
    mem_free(set->by_addr);
    mem_free(set->tokens);
    mem_free(set->schedule);
    mem_free(set);
}

struct backend *backend_make(struct catalog *catalog, const char *name)
{
    size_t slots = catalog->slot_count;
    size_t size = sizeof(struct backend) + slots * sizeof(struct backend_slot *);
    struct backend *backend = mem_new(size + strlen(name) + 1);
    backend->catalog = catalog;
    backend->name = memcpy((char *)backend + size, name, strlen(name) + 1);
    refcnt_init(&backend->refs);
    backend->slot_count = slots;
    int rc = pthread_mutex_init(&backend->lock, NULL);
    ASSERT(rc == 0);
    struct endpoint_set *set = set_alloc(0);
    set->backend = backend;
    atomic_init(&backend->set, set);
    DL_APPEND(catalog->backends, backend);
    return backend;
}

void backend_ref(struct backend *backend)
{
    refcnt_get(&backend->refs);
}

void backend_destroy(struct backend *backend)
{
    struct endpoint_set *set = atomic_load_explicit(&backend->set, memory_order_relaxed);
    for (uint32_t i = 0; i < set->count; i++) {
        catalog_endpoint_gone(backend->catalog, set->entries[i].endpoint);
    }
    if (set->policy.shared_limit) {
        shared_slots_update(set, NULL);
    }
    set_release(&set->retired);
    DL_DELETE(backend->catalog->backends, backend);
    ASSERT(backend->queue.waiting == NULL);
    (void)pthread_mutex_destroy(&backend->lock); /* nobody holds it */
    catalog_metrics_forget_backend(backend->catalog, backend);
    for (size_t i = 0; i < backend->slot_count; i++) {
        mem_free(backend_slot_peek(backend, i));
    }
    mem_free(backend);
}

static void backend_release(struct qsbr_node *node)
{
    backend_destroy(CONTAINER_OF(node, struct backend, retired));
}

void backend_put(struct backend *backend)
{
    if (backend != NULL && refcnt_put(&backend->refs)) {
        qsbr_post_mt(&backend->catalog->qsbr, &backend->retired, backend_release);
    }
}

void backend_report_failure(struct backend *backend)
{
    if (atomic_load(&backend->is_reported) || atomic_exchange(&backend->is_reported, true)) {
        return;
    }
    backend_ref(backend);
    _Atomic(struct backend *) *stack = &backend->catalog->reported_backends;
    struct backend *top = atomic_load(stack);
    do {
        backend->next_reported = top;
    } while (!atomic_compare_exchange_weak(stack, &top, backend));
}

static int compare_entries(const void *left, const void *right)
{
    const struct set_entry *a = left;
    const struct set_entry *b = right;
    return endpoint_compare(a->endpoint, b->endpoint);
}

/* One turn of a round: endpoint `idx` is due at `at`, turns in the order of their time. */
struct turn {
    double at;
    uint32_t idx;
};

static int compare_turns(const void *left, const void *right)
{
    const struct turn *a = left;
    const struct turn *b = right;
    if (a->at != b->at) {
        return a->at < b->at ? -1 : 1;
    }
    return (int)a->idx - (int)b->idx;
}

static uint32_t gcd(uint32_t a, uint32_t b)
{
    while (b != 0) {
        uint32_t rest = a % b;
        a = b;
        b = rest;
    }
    return a;
}

/* Spread each endpoint's turns evenly over the round: its j-th of w turns is due at (j + 0.5) / w.
 */
static void set_schedule(struct endpoint_set *set)
{
    uint32_t divisor = 0;
    for (uint32_t i = 0; i < set->usable_count; i++) {
        divisor = gcd(set->entries[i].weight, divisor);
    }
    if (divisor == 0) {
        return;
    }
    uint32_t turns_max = MAX((uint32_t)SCHEDULE_TURNS, set->usable_count * SCHEDULE_TURNS_EACH);
    double scale = 1.0 / divisor;
    if (set->weight_total / divisor > turns_max) {
        scale = (double)turns_max / set->weight_total;
    }
    size_t cap = (size_t)turns_max + set->usable_count;
    cap = MIN(cap, (size_t)(set->weight_total / divisor) + set->usable_count);
    struct turn *turns = mem_array(cap, sizeof(*turns));
    uint32_t len = 0;
    for (uint32_t i = 0; i < set->usable_count; i++) {
        uint32_t share = (uint32_t)(set->entries[i].weight * scale + 0.5);
        share = MAX(share, 1U);
        for (uint32_t j = 0; j < share && len < cap; j++) {
            turns[len++] = (struct turn){.at = (j + 0.5) / share, .idx = i};
        }
    }
    qsort(turns, len, sizeof(*turns), compare_turns);
    set->schedule = mem_array(len, sizeof(*set->schedule));
    for (uint32_t i = 0; i < len; i++) {
        set->schedule[i] = turns[i].idx;
    }
    set->schedule_len = len;
    mem_free(turns);
}

static void set_sort(struct endpoint_set *set)
{
    bool sorted = true;
    for (uint32_t i = 1; sorted && i < set->count; i++) {
        sorted = compare_entries(&set->entries[i - 1], &set->entries[i]) < 0;
    }
    if (!sorted) {
        set->by_addr = mem_dup(set->entries, set->count * sizeof(*set->by_addr));
        qsort(set->by_addr, set->count, sizeof(*set->by_addr), compare_entries);
    }
}

static int compare_to_addr(const void *key, const void *elem)
{
    const struct set_entry *entry = elem;
    const struct endpoint_addr addr = endpoint_addr_of(entry->endpoint);
    return endpoint_addr_compare(key, &addr);
}

static int compare_to_endpoint(const void *key, const void *elem)
{
    const struct set_entry *entry = elem;
    return endpoint_compare(key, entry->endpoint);
}

const struct set_entry *set_find_endpoint(const struct endpoint_set *set,
                                          const struct endpoint *endpoint)
{
    return bsearch(endpoint, set->by_addr != NULL ? set->by_addr : set->entries, set->count,
                   sizeof(struct set_entry), compare_to_endpoint);
}

const struct set_entry *set_find_addr(const struct endpoint_set *set,
                                      const struct endpoint_addr *addr)
{
    return bsearch(addr, set->by_addr != NULL ? set->by_addr : set->entries, set->count,
                   sizeof(struct set_entry), compare_to_addr);
}

const struct set_entry *set_entry_at(const struct endpoint_set *set, uint32_t point)
{
    uint32_t low = 0;
    uint32_t high = set->usable_count - 1;
    while (low < high) {
        uint32_t mid = low + (high - low) / 2;
        if (set->entries[mid].weight_end > point) {
            high = mid;
        } else {
            low = mid + 1;
        }
    }
    return &set->entries[low];
}

/* The endpoint that has this address already, with a new reference, or a fresh one. */
static struct endpoint *entry_endpoint(const struct endpoint_set *old,
                                       const struct proxy_endpoint *from, size_t slot_count)
{
    const struct set_entry *found = set_find_addr(old, &from->addr);
    /* The connections of a socket were verified for one file and one grant, and end with either. */
    if (found == NULL || (from->addr.socket != NULL &&
                          (strcmp(from->addr.grant, endpoint_addr_of(found->endpoint).grant) != 0 ||
                           endpoint_socket_is_replaced(found->endpoint, false)))) {
        struct endpoint *endpoint = endpoint_new(&from->addr, slot_count);
        atomic_init(&endpoint->flags, from->down ? ENDPOINT_DOWN : 0);
        atomic_init(&endpoint->is_pending, from->pending);
        bool is_new_server = found == NULL || endpoint_socket_is_replaced(found->endpoint, false);
        if (is_new_server && old->count > (found != NULL ? 1U : 0U)) {
            endpoint_ramp(endpoint, time_mono_ms()); /* it joins others, who are warm */
        } else if (found != NULL && (endpoint_flags(found->endpoint) & ENDPOINT_RAMPING) != 0) {
            endpoint_ramp(endpoint, atomic_load(&found->endpoint->ramp_from_ms));
        }
        return endpoint;
    }
    endpoint_ref(found->endpoint);
    return found->endpoint;
}

/* ---- tokens of sticky cookies ---- */

static uint32_t token_slot(const uint8_t *token, uint32_t mask)
{
    uint32_t bits;
    memcpy(&bits, token, sizeof(bits));
    return bits & mask;
}

static bool has_token(const uint8_t *token)
{
    static const uint8_t none[PROXY_TOKEN_BYTES];
    return memcmp(token, none, sizeof(none)) != 0;
}

static void token_add(struct endpoint_set *set, const uint8_t *token, uint32_t entry)
{
    if (!has_token(token)) {
        return;
    }
    uint32_t at = token_slot(token, set->token_mask);
    while (set->tokens[at].entry != 0) {
        at = (at + 1) & set->token_mask;
    }
    memcpy(set->tokens[at].token, token, PROXY_TOKEN_BYTES);
    set->tokens[at].entry = entry + 1;
}

/* from[i] is what entry i was made of. At most half of the table is used. */
static void set_tokens(struct endpoint_set *set, const struct proxy_endpoint *const *from)
{
    bool any = false;
    uint32_t count = set->count;
    for (uint32_t i = 0; i < set->count; i++) {
        any = any || has_token(from[i]->token);
        count += has_token(from[i]->old_token);
    }
    if (!any) {
        return;
    }
    uint32_t size = 2;
    while (size < count * 2) {
        size *= 2;
    }
    set->token_mask = size - 1;
    set->tokens = mem_array(size, sizeof(*set->tokens));
    for (uint32_t i = 0; i < set->count; i++) {
        token_add(set, from[i]->token, i);
        token_add(set, from[i]->old_token, i);
        endpoint_set_token(set->entries[i].endpoint, from[i]->token);
    }
}

struct endpoint *set_find_token(const struct endpoint_set *set,
                                const uint8_t token[PROXY_TOKEN_BYTES])
{
    if (set->tokens == NULL) {
        return NULL;
    }
    uint32_t at = token_slot(token, set->token_mask);
    while (set->tokens[at].entry != 0) {
        if (memcmp(set->tokens[at].token, token, PROXY_TOKEN_BYTES) == 0) {
            return set->entries[set->tokens[at].entry - 1].endpoint;
        }
        at = (at + 1) & set->token_mask;
    }
    return NULL;
}

/* Tell which endpoints stop and which (again) start being offered. */
static void mark_changes(struct catalog *catalog, const struct endpoint_set *old,
                         const struct endpoint_set *set)
{
    for (uint32_t i = 0; i < set->count; i++) {
        const struct set_entry *entry = &set->entries[i];
        if (entry->usable || entry->standby) {
            atomic_store_explicit(&entry->endpoint->gone, false, memory_order_release);
        } else {
            catalog_endpoint_gone(catalog, entry->endpoint);
        }
    }
    for (uint32_t i = 0; i < old->count; i++) {
        struct endpoint *endpoint = old->entries[i].endpoint;
        const struct set_entry *kept = set_find_endpoint(set, endpoint);
        if (kept == NULL || kept->endpoint != endpoint) {
            (void)atomic_fetch_or_explicit(&endpoint->flags, ENDPOINT_REMOVED,
                                           memory_order_relaxed);
            catalog_endpoint_gone(catalog, endpoint);
            catalog_keep_removed(catalog, set->backend->name, endpoint);
        }
    }
}

static int compare_given(const void *left, const void *right)
{
    const struct proxy_endpoint *a = *(const struct proxy_endpoint *const *)left;
    const struct proxy_endpoint *b = *(const struct proxy_endpoint *const *)right;
    int order = endpoint_addr_compare(&a->addr, &b->addr);
    if (order != 0) {
        return order;
    }
    return a < b ? -1 : a > b; /* position in the array */
}

/* Which entries repeat an address given before them; release with mem_free. */
static bool *mark_repeated(const struct proxy_endpoint *endpoints, size_t count)
{
    bool *repeated = mem_array(count, sizeof(*repeated));
    const struct proxy_endpoint **sorted = mem_array(count, sizeof(*sorted));
    for (size_t i = 0; i < count; i++) {
        sorted[i] = &endpoints[i];
    }
    if (count != 0) {
        qsort(sorted, count, sizeof(*sorted), compare_given);
    }
    for (size_t i = 1; i < count; i++) {
        repeated[sorted[i] - endpoints] =
            endpoint_addr_compare(&sorted[i]->addr, &sorted[i - 1]->addr) == 0;
    }
    mem_free(sorted);
    return repeated;
}

static bool takes_traffic(const struct proxy_endpoint *endpoint)
{
    return !endpoint->draining && endpoint->weight != 0;
}

/* One entry for each address: the usable ones first. Returns what each was made of (mem_free). */
static const struct proxy_endpoint **set_fill(struct endpoint_set *set,
                                              const struct endpoint_set *old,
                                              const struct proxy_endpoint *endpoints, size_t count,
                                              bool ordered_backups)
{
    bool *repeated = mark_repeated(endpoints, count);
    const struct proxy_endpoint **made_of = mem_array(count, sizeof(*made_of));
    bool has_primary = false;
    for (size_t i = 0; i < count && !has_primary; i++) {
        has_primary = !repeated[i] && takes_traffic(&endpoints[i]) && !endpoints[i].backup;
    }
    set->ordered = ordered_backups && !has_primary;
    for (int unusable = 0; unusable <= 1; unusable++) {
        for (size_t i = 0; i < count; i++) {
            const struct proxy_endpoint *from = &endpoints[i];
            bool standby = has_primary && from->backup && takes_traffic(from);
            if (repeated[i] || (standby || !takes_traffic(from)) != (unusable == 1)) {
                continue;
            }
            made_of[set->count] = from;
            struct set_entry *entry = &set->entries[set->count++];
            entry->endpoint = entry_endpoint(old, from, set->backend->slot_count);
            atomic_store_explicit(&entry->endpoint->locality, (uint8_t)from->locality,
                                  memory_order_relaxed);
            entry->weight = (uint16_t)from->weight;
            entry->usable = unusable == 0;
            entry->standby = standby;
            if (unusable == 0) {
                set->weight_total += from->weight;
                set->usable_count++;
            }
            entry->weight_end = set->weight_total;
        }
    }
    set_tokens(set, made_of);
    mem_free(repeated);
    set_sort(set);
    return made_of;
}

/* What the policy wants to have at hand for picks, and what endpoints are told of it. */
static void set_policy(struct endpoint_set *set, const struct proxy_backend *policy)
{
    set->policy = *policy;
    set->policy.hash_name = policy->hash_name == NULL ? NULL : mem_strdup(policy->hash_name);
    if (policy->identity_headers != NULL) {
        set->policy.identity_headers = mem_strdup(policy->identity_headers);
    }
    if (policy->tls != NULL) {
        tls_target_ref(policy->tls);
    }
    struct proxy_passive *passive = &set->policy.passive;
    passive->window_ms = MAX(passive->window_ms, 1U);
    passive->eject_ms = MAX(passive->eject_ms, 1U);
    set->counts_debt = policy->balance == BALANCE_RANDOM;
    set->even = true;
    for (uint32_t i = 0; i < set->usable_count; i++) {
        set->even = set->even && set->entries[i].weight == set->entries[0].weight;
    }
    for (uint32_t i = 0; i < set->count; i++) {
        struct endpoint *endpoint = set->entries[i].endpoint;
        atomic_store_explicit(&endpoint->idle_max, policy->idle_per_endpoint_max,
                              memory_order_relaxed);
        atomic_store_explicit(&endpoint->idle_ms, policy->idle_ms, memory_order_relaxed);
        atomic_store_explicit(&endpoint->requests_max, policy->requests_per_connection_max,
                              memory_order_relaxed);
    }
    if (policy->balance == BALANCE_ROUND_ROBIN) {
        set_schedule(set);
    } else if (policy->balance == BALANCE_HASH) {
        set->identities = mem_array(set->usable_count, sizeof(*set->identities));
        for (uint32_t i = 0; i < set->usable_count; i++) {
            set->identities[i] = set->entries[i].endpoint->identity;
        }
    }
}

struct endpoint_set *set_subset(const struct endpoint_set *set, const struct set_entry *entries,
                                uint32_t count)
{
    struct endpoint_set *subset = set_alloc(count);
    for (uint32_t i = 0; i < count; i++) {
        endpoint_ref(entries[i].endpoint);
        subset->weight_total += entries[i].weight;
        subset->entries[i] = entries[i];
        subset->entries[i].weight_end = subset->weight_total;
    }
    subset->backend = set->backend;
    subset->count = subset->usable_count = count;
    set_policy(subset, &set->policy);
    return subset;
}

void set_subset_free(struct endpoint_set *subset)
{
    set_release(&subset->retired);
}

static struct endpoint_set *backups_new(const struct endpoint_set *set)
{
    struct set_entry *entries = NULL;
    uint32_t count = 0;
    for (uint32_t i = set->usable_count; i < set->count; i++) {
        if (set->entries[i].standby) {
            entries = entries != NULL ? entries : mem_array(set->count - i, sizeof(*entries));
            entries[count++] = set->entries[i];
        }
    }
    if (count == 0) {
        return NULL;
    }
    struct endpoint_set *backups = set_subset(set, entries, count);
    backups->ordered = set->policy.ordered_backups;
    mem_free(entries);
    return backups;
}

/* Records the generation in the endpoints that `set` adds or enables, and in the set. */
static void mark_additions(struct endpoint_set *set, const struct endpoint_set *old,
                           uint64_t generation)
{
    set->extended_in = old->extended_in;
    for (uint32_t i = 0; i < set->count; i++) {
        const struct set_entry *entry = &set->entries[i];
        const struct set_entry *was = set_find_endpoint(old, entry->endpoint);
        if (was == NULL || (!was->usable && (entry->usable || (entry->standby && !was->standby)))) {
            atomic_store(&entry->endpoint->added_in, generation);
            set->extended_in = generation;
        }
    }
}

static void retire_sets(struct catalog *catalog, bool may_be_read)
{
    while (catalog->changed_backends != NULL) {
        struct backend *backend = catalog->changed_backends;
        struct endpoint_set *old = backend->other_set;
        catalog->changed_backends = backend->next_changed;
        backend->other_set = NULL;
        backend_recount(backend);
        mark_changes(catalog, old, atomic_load_explicit(&backend->set, memory_order_relaxed));
        place_call_all_mt(backend);
        if (may_be_read) {
            qsbr_defer(&catalog->qsbr, &old->retired, set_release);
        } else {
            set_release(&old->retired);
        }
        backend_put(backend);
    }
}

int backend_replace(struct backend *backend, const struct proxy_backend *policy,
                    const struct proxy_endpoint *endpoints, size_t count, struct err_info *err)
{
    for (size_t i = 0; i < count; i++) {
        if (endpoints[i].weight > PROXY_WEIGHT_MAX) {
            return err_set(err, RC_TOO_BIG, "backend %s: weight %u is above %d", backend->name,
                           endpoints[i].weight, PROXY_WEIGHT_MAX);
        }
    }
    struct catalog *catalog = backend->catalog;
    struct endpoint_set *old = atomic_load_explicit(&backend->set, memory_order_relaxed);
    struct endpoint_set *set = set_alloc(count);
    set->backend = backend;
    const struct proxy_endpoint **made_of =
        set_fill(set, old, endpoints, count, policy->ordered_backups);
    set_policy(set, policy);
    mark_additions(set, old, catalog_next_generation(catalog));
    set->backups = backups_new(set);
    if (policy->prefer_zone) {
        set_zones_add(set, old, made_of);
    }
    mem_free(made_of);
    set_zones_retire(old->zones);
    bool is_unused = old->count == 0 && atomic_load(&backend->refs.count) == 1 &&
                     !atomic_load(&backend->touched);
    if (backend->other_set != NULL) {
        set_release(&backend->other_set->retired); /* no worker has seen it */
    } else {
        backend_ref(backend);
        LL_PREPEND2(catalog->changed_backends, backend, next_changed);
    }
    backend->other_set = set;
    if (is_unused) { /* no rule leads here, so a large transaction need not keep both sets */
        struct backend *others = backend->next_changed;
        backend->next_changed = NULL;
        backends_publish(catalog);
        retire_sets(catalog, false);
        catalog->changed_backends = others;
    } else if (!catalog->in_transaction) {
        backends_publish(catalog);
        backends_retire(catalog);
    }
    return RC_OK;
}

void backends_publish(struct catalog *catalog)
{
    for (struct backend *at = catalog->changed_backends; at != NULL; at = at->next_changed) {
        if (backend_endpoints(at)->policy.shared_limit || at->other_set->policy.shared_limit) {
            shared_slots_update(backend_endpoints(at), at->other_set);
        }
    }
    for (struct backend *at = catalog->changed_backends; at != NULL; at = at->next_changed) {
        at->other_set = atomic_exchange_explicit(&at->set, at->other_set, memory_order_seq_cst);
    }
}

void backends_discard(struct catalog *catalog)
{
    while (catalog->changed_backends != NULL) {
        struct backend *backend = catalog->changed_backends;
        catalog->changed_backends = backend->next_changed;
        set_release(&backend->other_set->retired);
        backend->other_set = NULL;
        backend_put(backend);
    }
}

void backends_retire(struct catalog *catalog)
{
    retire_sets(catalog, true);
}

struct backend_slot *backend_slot_make(struct backend *backend, size_t idx)
{
    struct backend_slot *slot = mem_lines(sizeof(*slot));
    /* Workers begin at different places, so that they do not walk in step. */
    slot->turn = idx * UINT64_C(0x9e3779b97f4a7c15) >> 32;
    slot->backend = backend;
    slot->call_mail.kind = WORKER_MAIL_PLACE;
    atomic_store_explicit(&backend->slots[idx], slot, memory_order_release);
    return slot;
}
