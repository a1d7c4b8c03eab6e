/*
 * Splits an endpoint set by zone, and calculates which part of the requests each zone gets.
 *
 * Workers recalculate the split while they pick, because ejections and slow starts end without an
 * event. Its fields are separate atomics: a reader that sees two versions only skews one draw.
 */
#include "node/proxy/route/balance.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/route/catalog.h"

#include <stdlib.h>
#include <utlist.h>

enum {
    WHOLE = 1 << 24,    /* fractions are parts of this */
    KEPT_PERCENT = 120, /* of its part of the capacity, what a zone keeps at most */
    RECALCULATE_MS = 100,
};

#define LOAD(field)         atomic_load_explicit(&(field), memory_order_relaxed)
#define STORE(field, value) atomic_store_explicit(&(field), value, memory_order_relaxed)

struct zone_group {
    uint64_t zone;
    struct endpoint_set *set;
    _Atomic uint64_t capacity;  /* healthy weight, times ENDPOINT_SHARE_FULL */
    _Atomic uint32_t load;      /* the fraction that arrives in this zone */
    _Atomic uint32_t spare_end; /* the spare fractions of the groups up to this one */
};

struct set_zones {
    _Alignas(CACHE_LINE) _Atomic uint64_t picks;

    /* Control thread. */
    _Alignas(CACHE_LINE) struct set_zones *prev; /* utlist: the catalog's */
    struct set_zones *next;
    struct catalog *catalog;
    const struct endpoint_set *set;
    struct proxy_zone_load *measured;
    size_t measured_count;
    bool is_watched;
    bool is_replaced; /* its backend may be gone */

    enum balance balance;
    _Atomic bool node_has_zone;
    _Atomic(struct zone_group *) local; /* NULL: this node's zone has no endpoints */
    _Atomic uint32_t local_fraction;    /* of this node's requests */
    _Atomic uint64_t due_ms;
    uint32_t count;
    struct zone_group groups[]; /* by zone */
};

/* ---- loads ---- */

static int compare_to_group(const void *key, const void *element)
{
    uint64_t zone = *(const uint64_t *)key;
    const struct zone_group *group = element;
    return zone < group->zone ? -1 : zone > group->zone;
}

static struct zone_group *find_group(struct set_zones *zones, uint64_t zone)
{
    return zone == 0 ? NULL
                     : bsearch(&zone, zones->groups, zones->count, sizeof(zones->groups[0]),
                               compare_to_group);
}

/* Nodes without a zone load all endpoints evenly, so their load does not count. */
static void apply_loads(struct set_zones *zones)
{
    const struct catalog *catalog = zones->catalog;
    bool is_measured = zones->measured_count != 0;
    const struct proxy_zone_load *loads = is_measured ? zones->measured : catalog->zone_loads;
    size_t count = is_measured ? zones->measured_count : catalog->zone_load_count;
    double *sums = mem_array(zones->count, sizeof(*sums));
    double total = 0;
    for (size_t i = 0; i < count; i++) {
        const struct zone_group *group = find_group(zones, loads[i].zone);
        total += loads[i].zone != 0 ? loads[i].load : 0;
        if (group != NULL) {
            sums[group - zones->groups] += loads[i].load;
        }
    }
    for (uint32_t i = 0; i < zones->count; i++) {
        STORE(zones->groups[i].load, total > 0 ? (uint32_t)(sums[i] / total * WHOLE) : 0);
    }
    mem_free(sums);
    STORE(zones->node_has_zone, catalog->zone != 0);
    STORE(zones->local, find_group(zones, catalog->zone));
    STORE(zones->due_ms, 0);
}

static void set_measured(struct set_zones *zones, const struct proxy_zone_load *loads, size_t count)
{
    mem_free(zones->measured);
    zones->measured = count != 0 ? mem_dup(loads, count * sizeof(*loads)) : NULL;
    zones->measured_count = count;
    apply_loads(zones);
}

void backend_set_zone_loads(struct backend *backend, const struct proxy_zone_load *loads,
                            size_t count)
{
    struct set_zones *zones = backend_endpoints(backend)->zones;
    if (zones != NULL) {
        set_measured(zones, loads, count);
    }
}

void catalog_set_zones(struct catalog *catalog, uint64_t own, const struct proxy_zone_load *loads,
                       size_t count)
{
    mem_free(catalog->zone_loads);
    catalog->zone_loads = count != 0 ? mem_dup(loads, count * sizeof(*loads)) : NULL;
    catalog->zone_load_count = count;
    catalog->zone = own;
    for (struct set_zones *zones = catalog->zoned_sets; zones != NULL; zones = zones->next) {
        apply_loads(zones);
    }
}

void catalog_take_zone_picks(struct catalog *catalog, proxy_zone_visit visit, void *ctx)
{
    for (struct set_zones *zones = catalog->zoned_sets; zones != NULL; zones = zones->next) {
        if (zones->is_replaced || (!zones->is_watched && LOAD(zones->picks) == 0)) {
            continue;
        }
        struct backend *backend = zones->set->backend;
        uint64_t picks = atomic_exchange_explicit(&zones->picks, 0, memory_order_relaxed);
        zones->is_watched = visit(ctx, backend, backend->name, picks);
        if (!zones->is_watched && zones->measured_count != 0) {
            set_measured(zones, NULL, 0);
        }
    }
}

/* ---- building ---- */

struct zoned_entry {
    uint64_t zone;
    uint32_t idx;
};

static int compare_zoned_entries(const void *left, const void *right)
{
    const struct zoned_entry *a = left;
    const struct zoned_entry *b = right;
    if (a->zone != b->zone) {
        return a->zone < b->zone ? -1 : 1;
    }
    return a->idx < b->idx ? -1 : a->idx > b->idx;
}

static struct set_zones *zones_new(const struct endpoint_set *set, const struct zoned_entry *sorted,
                                   uint32_t group_count)
{
    struct set_zones *zones = mem_lines(sizeof(*zones) + group_count * sizeof(zones->groups[0]));
    struct set_entry *entries = mem_array(set->usable_count, sizeof(*entries));
    uint32_t used = 0;
    for (uint32_t i = 0; i < set->usable_count; i++) {
        entries[used++] = set->entries[sorted[i].idx];
        if (i + 1 == set->usable_count || sorted[i + 1].zone != sorted[i].zone) {
            struct zone_group *group = &zones->groups[zones->count++];
            group->zone = sorted[i].zone;
            group->set = set_subset(set, entries, used);
            used = 0;
        }
    }
    mem_free(entries);
    zones->set = set;
    zones->balance = set->policy.balance;
    zones->catalog = set->backend->catalog;
    DL_APPEND(zones->catalog->zoned_sets, zones);
    return zones;
}

void set_zones_add(struct endpoint_set *set, const struct endpoint_set *previous,
                   const struct proxy_endpoint *const *from)
{
    if (set->usable_count == 0 || from[0]->backup) {
        return;
    }
    struct zoned_entry *sorted = mem_array(set->usable_count, sizeof(*sorted));
    for (uint32_t i = 0; i < set->usable_count; i++) {
        sorted[i] = (struct zoned_entry){.zone = from[i]->zone, .idx = i};
    }
    qsort(sorted, set->usable_count, sizeof(*sorted), compare_zoned_entries);
    uint32_t group_count = 1;
    for (uint32_t i = 1; i < set->usable_count; i++) {
        group_count += sorted[i].zone != sorted[i - 1].zone;
    }
    set->zones = group_count > 1 ? zones_new(set, sorted, group_count) : NULL;
    mem_free(sorted);
    if (set->zones == NULL) {
        return;
    }
    set->policy.balance = BALANCE_ZONE;
    const struct set_zones *old = previous->zones;
    if (old != NULL) {
        STORE(set->zones->picks, LOAD(old->picks));
        set->zones->is_watched = old->is_watched;
    }
    set_measured(set->zones, old != NULL ? old->measured : NULL,
                 old != NULL ? old->measured_count : 0);
}

void set_zones_retire(struct set_zones *zones)
{
    if (zones != NULL) {
        zones->is_replaced = true;
    }
}

void set_zones_free(struct set_zones *zones)
{
    if (zones == NULL) {
        return;
    }
    DL_DELETE(zones->catalog->zoned_sets, zones);
    for (uint32_t i = 0; i < zones->count; i++) {
        set_subset_free(zones->groups[i].set);
    }
    mem_free(zones->measured);
    mem_free(zones);
}

/* ---- the split ---- */

/* Returns the capacity of all groups. */
static uint64_t measure_capacity(struct set_zones *zones, uint64_t now_ms)
{
    uint64_t total = 0;
    for (uint32_t i = 0; i < zones->count; i++) {
        const struct endpoint_set *set = zones->groups[i].set;
        uint64_t capacity = 0;
        for (uint32_t j = 0; j < set->usable_count; j++) {
            capacity += (uint64_t)set->entries[j].weight *
                        balance_healthy_share(set, set->entries[j].endpoint, now_ms);
        }
        STORE(zones->groups[i].capacity, capacity);
        total += capacity;
    }
    return total;
}

static uint64_t fraction_of(uint64_t part, uint64_t total)
{
    return part < total ? (uint64_t)((double)part / (double)total * WHOLE) : part != 0 ? WHOLE : 0;
}

/* Returns the fraction of the healthy capacity that is in this node's zone. */
static uint64_t calculate_split(struct set_zones *zones, uint64_t now_ms)
{
    STORE(zones->due_ms, now_ms + RECALCULATE_MS);
    uint64_t total = measure_capacity(zones, now_ms);
    const struct zone_group *local = LOAD(zones->local);
    uint64_t local_capacity = 0;
    uint64_t local_fraction = 0;
    uint64_t spare = 0;
    for (uint32_t i = 0; i < zones->count; i++) {
        struct zone_group *group = &zones->groups[i];
        uint64_t capacity = fraction_of(LOAD(group->capacity), total);
        uint64_t load = LOAD(group->load);
        if (group == local) {
            local_capacity = capacity;
            local_fraction = fraction_of(capacity * KEPT_PERCENT / 100, load);
        } else if (capacity > load) {
            spare += capacity - load;
        }
        STORE(group->spare_end, (uint32_t)spare);
    }
    STORE(zones->local_fraction, (uint32_t)local_fraction);
    return local_capacity;
}

/* In panic mode health is not trusted, and a zone that is down must not keep its traffic. */
static bool prefers_zone(const struct endpoint_set *set)
{
    return LOAD(set->zones->node_has_zone) && !backend_panics(set->backend);
}

static uint32_t percent_of(uint64_t fraction)
{
    return (uint32_t)((fraction * 100 + WHOLE / 2) / WHOLE);
}

bool backend_zone_split(const struct backend *backend, struct proxy_zone_split *ret_split)
{
    const struct endpoint_set *set = backend_endpoints(backend);
    if (set->zones == NULL || !prefers_zone(set)) {
        return false;
    }
    uint64_t capacity = calculate_split(set->zones, time_mono_ms());
    const struct zone_group *local = LOAD(set->zones->local);
    *ret_split = (struct proxy_zone_split){
        .local_percent = percent_of(LOAD(set->zones->local_fraction)),
        .capacity_percent = percent_of(capacity),
        .load_percent = local != NULL ? percent_of(LOAD(local->load)) : 0,
        .is_measured = set->zones->measured_count != 0,
    };
    return true;
}

/* ---- picking ---- */

/* Draws another zone by its spare capacity, and picks an endpoint there. */
static const struct set_entry *pick_remote(const struct set_zones *zones,
                                           const struct balance_ask *ask)
{
    uint32_t low = 0;
    uint32_t high = zones->count - 1;
    uint32_t spare = LOAD(zones->groups[high].spare_end);
    if (spare == 0) {
        return NULL;
    }
    uint32_t point = (uint32_t)rng_below(ask->rng, spare);
    while (low < high) {
        uint32_t mid = low + (high - low) / 2;
        if (LOAD(zones->groups[mid].spare_end) > point) {
            high = mid;
        } else {
            low = mid + 1;
        }
    }
    /* The worker's round robin position belongs to the local zone. */
    uint64_t turn = rng_below(ask->rng, UINT32_MAX);
    struct balance_ask remote = *ask;
    remote.turn = &turn;
    return balance_within(zones->groups[low].set, zones->balance, &remote);
}

static bool was_group_tried(const struct zone_group *group, const struct balance_ask *ask)
{
    for (uint32_t i = 0; i < group->set->usable_count; i++) {
        for (size_t j = 0; j < ask->tried_count; j++) {
            if (group->set->entries[i].endpoint == ask->tried[j]) {
                return true;
            }
        }
    }
    return false;
}

/* A zone tends to fail as a whole, so a retry draws one that has not failed, by its capacity. */
static const struct set_entry *pick_for_retry(const struct set_zones *zones,
                                              const struct balance_ask *ask)
{
    const struct endpoint_set *set = zones->set;
    uint64_t total = 0;
    for (uint32_t i = 0; i < zones->count; i++) {
        const struct zone_group *group = &zones->groups[i];
        uint64_t capacity = was_group_tried(group, ask) ? 0 : LOAD(group->capacity);
        total += capacity;
        if (capacity != 0 && rng_below(ask->rng, total) < capacity) {
            set = group->set;
        }
    }
    uint64_t turn = rng_below(ask->rng, UINT32_MAX);
    struct balance_ask retry = *ask;
    retry.turn = &turn;
    return balance_within(set, zones->balance, &retry);
}

const struct set_entry *balance_by_zone(const struct endpoint_set *set,
                                        const struct balance_ask *ask)
{
    struct set_zones *zones = set->zones;
    if (!prefers_zone(set)) {
        return balance_within(set, zones->balance, ask);
    }
    if (ask->now_ms >= LOAD(zones->due_ms)) {
        (void)calculate_split(zones, ask->now_ms);
    }
    if (ask->tried_count != 0) {
        return pick_for_retry(zones, ask);
    }
    (void)atomic_fetch_add_explicit(&zones->picks, !ask->is_probe, memory_order_relaxed);
    const struct zone_group *local = LOAD(zones->local);
    bool stays = local != NULL && rng_below(ask->rng, WHOLE) < LOAD(zones->local_fraction);
    const struct set_entry *entry = stays ? balance_within(local->set, zones->balance, ask) : NULL;
    return balance_across_zones(set, ask, entry != NULL ? entry : pick_remote(zones, ask));
}
