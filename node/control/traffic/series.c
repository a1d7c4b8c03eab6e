/*
 * Time series of flow counts; see the header.
 */
#include "node/control/traffic/series.h"

#include "node/base/mem.h"

enum { ERROR_WEIGHT = 100 };

void ring_add(struct series_slot *ring, size_t size, uint64_t period,
              const struct flow_counts *counts)
{
    struct series_slot *slot = &ring[period % size];
    if (slot->period != period) {
        *slot = (struct series_slot){.period = period};
    }
    counts_add(&slot->counts, counts);
}

struct flow_counts ring_sum(const struct series_slot *ring, size_t size, uint64_t first,
                            uint64_t last)
{
    struct flow_counts sum = {0};
    for (uint64_t period = first; period <= last; period++) {
        if (ring[period % size].period == period) {
            counts_add(&sum, &ring[period % size].counts);
        }
    }
    return sum;
}

/* A redirect to HTTPS, a refusal or a cached response does not show that a route works. */
static uint64_t success_time(const struct proxy_flow *flow)
{
    const uint64_t *values = flow->counts.values;
    uint64_t count = values[FLOW_CLASS + 2];
    if (strlen(flow->key) > flow_key_prefix(flow->key, 3) + 1) {
        count += values[FLOW_CLASS + 1] + values[FLOW_CLASS + 3] + values[FLOW_CLASS + 4];
    }
    if (count <= values[FLOW_CACHE_HITS]) {
        return 0;
    }
    if (flow->failure_wall_ms == 0) {
        return flow->first_wall_ms;
    }
    return values[FLOW_REQUESTS] > flow->requests_at_failure ? flow->failure_wall_ms + 1 : 0;
}

struct series *series_use(struct series_table *table, const struct proxy_flow *flow, size_t key_len,
                          uint64_t tick)
{
    bool failed = flow->failure.reason != 0 || flow->failure.status != 0;
    struct series *series = NULL;
    HASH_FIND(hh, table->items, flow->key, (unsigned)key_len, series);
    if (series == NULL && HASH_COUNT(table->items) >= table->max + (failed ? table->max / 4 : 0)) {
        table->full = true;
        table->loss_tick = tick;
        return NULL;
    }
    if (series == NULL) {
        series = mem_new(sizeof(*series) + table->slot_count * sizeof(series->slots[0]));
        series->key = mem_strndup(flow->key, key_len);
        HASH_ADD_KEYPTR(hh, table->items, series->key, (unsigned)key_len, series);
    }
    series->used_tick = tick;
    uint64_t success_ms = success_time(flow);
    series->success_wall_ms = MAX(series->success_wall_ms, success_ms);
    series->weight += flow->counts.values[FLOW_REQUESTS];
    if (failed) {
        series->weight += flow->counts.values[FLOW_ERRORS] * ERROR_WEIGHT;
        series->failure = flow->failure;
        if (series->failure_tick != tick) {
            series->clients.count = 0;
        }
        for (size_t i = 0; i < flow->clients.count; i++) {
            client_sample_add(&series->clients, flow->clients.hashes[i]);
        }
        series->failure_tick = tick;
    }
    return series;
}

static int compare_weights(const struct series *left, const struct series *right)
{
    return (left->weight < right->weight) - (left->weight > right->weight);
}

/* Keeps the first `room` series that are not idle. */
static void keep_first(struct series_table *table, size_t room, uint64_t tick)
{
    struct series *series = table->items;
    HASH_CLEAR(hh, table->items);
    while (series != NULL) {
        struct series *next = series->hh.next;
        if (HASH_COUNT(table->items) < room && tick - series->used_tick <= table->idle_ticks) {
            series->weight /= 2;
            HASH_ADD_KEYPTR(hh, table->items, series->key, (unsigned)strlen(series->key), series);
        } else {
            mem_free(series->key);
            mem_free(series);
        }
        series = next;
    }
}

void series_trim(struct series_table *table, uint64_t tick)
{
    if (table->full) {
        HASH_SORT(table->items, compare_weights);
        table->loss_tick = tick;
    }
    keep_first(table, table->full ? table->max / 4 * 3 : SIZE_MAX, tick);
    table->full = false;
}

void series_clear(struct series_table *table)
{
    keep_first(table, 0, 0);
}

size_t flow_key_prefix(const char *key, size_t parts)
{
    size_t len = strcspn(key, "\t");
    for (; parts > 1 && key[len] != '\0'; parts--) {
        len += 1 + strcspn(key + len + 1, "\t");
    }
    return len;
}

bool flow_in_namespace(const char *key, const char *namespace_)
{
    size_t len = strlen(namespace_);
    return len == 0 || (strncmp(key, namespace_, len) == 0 && key[len] == '/');
}
