/*
 * This node's traffic figures; see the header.
 */
#include "node/control/traffic/meter.h"

#include "node/base/mem.h"
#include "node/control/cluster/rpc_json.h"

enum {
    FLOWS_MAX = 8192,
    ROUTES_MAX = 1024,
    WINDOW_MAX_S = 60,
    FLOW_TRIM_TICKS = 5,
    ROUTE_SLOTS = METER_HOUR_S / METER_ROUTE_STEP_S,
    EXTRA_ROWS = 200, /* a row that is near the top for the tier may rank lower on one node */
    LIST_BYTES_MAX = RPC_BODY_MAX / 4,
};

struct meter *meter_new(struct meter_time now)
{
    struct meter *meter = mem_new(sizeof(*meter));
    meter->tick = METER_TICKS; /* so that no window begins before tick 1 */
    for (size_t i = 0; i < METER_TICKS; i++) {
        meter->began[i] = now;
    }
    meter->flows = (struct series_table){
        .slot_count = ARRAY_LEN(meter->recent), .max = FLOWS_MAX, .idle_ticks = METER_TICKS};
    meter->routes = (struct series_table){
        .slot_count = ROUTE_SLOTS, .max = ROUTES_MAX, .idle_ticks = METER_HOUR_S};
    return meter;
}

void meter_free(struct meter *meter)
{
    series_clear(&meter->flows);
    series_clear(&meter->routes);
    mem_free(meter);
}

static uint64_t wall_seconds(const struct meter *meter)
{
    return meter->began[meter->tick % METER_TICKS].wall_ms / 1000;
}

static void add_recent(struct series_slot *slots, uint64_t tick, const struct flow_counts *counts)
{
    ring_add(slots, METER_SECONDS, tick, counts);
    ring_add(slots + METER_SECONDS, METER_BLOCKS, tick / METER_BLOCK_TICKS, counts);
}

void meter_add(struct meter *meter, const struct proxy_flow *flow)
{
    uint64_t now_s = wall_seconds(meter);
    add_recent(meter->recent, meter->tick, &flow->counts);
    ring_add(meter->hour, ARRAY_LEN(meter->hour), now_s / METER_TOTAL_STEP_S, &flow->counts);
    if (flow->key == NULL && flow->counts.values[FLOW_REQUESTS] != 0) {
        meter->flows.loss_tick = meter->routes.loss_tick = meter->tick;
    }
    if (flow->key == NULL || flow->key[0] == '\t') {
        return;
    }
    struct series *series = series_use(&meter->flows, flow, strlen(flow->key), meter->tick);
    if (series != NULL) {
        add_recent(series->slots, meter->tick, &flow->counts);
    }
    series = series_use(&meter->routes, flow, flow_key_prefix(flow->key, 2), meter->tick);
    if (series != NULL) {
        ring_add(series->slots, ROUTE_SLOTS, now_s / METER_ROUTE_STEP_S, &flow->counts);
    }
}

void meter_tick(struct meter *meter, struct meter_time now)
{
    meter->began[++meter->tick % METER_TICKS] = now;
    if (meter->tick % FLOW_TRIM_TICKS == 0) {
        series_trim(&meter->flows, meter->tick);
    }
    if (meter->tick % METER_ROUTE_STEP_S == 1) {
        series_trim(&meter->routes, meter->tick);
    }
}

/* ---- responses ---- */

struct flow_filter {
    const char *namespace_;
    const char *route;
    const char *backend;
    bool everything;
};

static struct flow_filter filter_of(const json_t *params)
{
    const char *namespace_ = text_at(params, "namespace");
    const char *route = text_at(params, "route");
    const char *backend = text_at(params, "backend");
    return (struct flow_filter){namespace_, route, backend,
                                namespace_[0] == '\0' && route[0] == '\0' && backend[0] == '\0'};
}

/* Whether a part of a flow's key, counted from 0, is `wanted`. "" matches everything. */
static bool part_is(const char *key, size_t part, const char *wanted)
{
    size_t len = strlen(wanted);
    if (len != 0 && part != 0) {
        key += flow_key_prefix(key, part);
        key += key[0] == '\t';
    }
    return len == 0 || (strncmp(key, wanted, len) == 0 && key[len] == '\t');
}

static bool selects(const struct flow_filter *filter, const char *key)
{
    return flow_in_namespace(key, filter->namespace_) && part_is(key, 0, filter->route) &&
           part_is(key, 2, filter->backend);
}

struct flow_counts meter_sum_recent(const struct series_slot *slots, uint64_t first, uint64_t tick)
{
    if (tick - first < METER_SECONDS) {
        return ring_sum(slots, METER_SECONDS, first, tick - 1);
    }
    uint64_t block = tick / METER_BLOCK_TICKS;
    struct flow_counts sum =
        ring_sum(slots + METER_SECONDS, METER_BLOCKS, first / METER_BLOCK_TICKS, block - 1);
    struct flow_counts rest = ring_sum(slots, METER_SECONDS, block * METER_BLOCK_TICKS, tick - 1);
    counts_add(&sum, &rest);
    return sum;
}

/* Moves the busiest rows of a table into the response. */
static void put_rows(json_t *response, const char *name, struct tally **table, const json_t *params)
{
    uint64_t limit = rpc_json_number(params, "limit");
    json_t *rows = json_object();
    size_t bytes = 0;
    tally_sort(table, text_at(params, "sort"));
    for (const struct tally *row = *table; row != NULL; row = row->hh.next) {
        if (json_object_size(rows) >= limit + EXTRA_ROWS || bytes > LIST_BYTES_MAX) {
            (void)json_object_set_new(response, "truncated", json_true());
            break;
        }
        json_t *counts = counts_encode(&row->counts);
        bytes += strlen(row->key) + json_string_length(counts);
        (void)json_object_set_new(rows, row->key, counts);
    }
    (void)json_object_set_new(response, name, rows);
    tally_free(table);
}

json_t *meter_traffic(const struct meter *meter, const json_t *params)
{
    static const struct flow_counts nothing;
    struct flow_filter filter = filter_of(params);
    uint64_t window = MIN(rpc_json_number(params, "window"), (uint64_t)WINDOW_MAX_S);
    uint64_t first = meter->tick - window;
    first -= window < METER_SECONDS ? 0 : first % METER_BLOCK_TICKS;
    struct tally *routes = NULL, *backends = NULL, *endpoints = NULL;
    struct flow_counts total = {0};
    for (const struct series *flow = meter->flows.items; flow != NULL; flow = flow->hh.next) {
        struct flow_counts sum = selects(&filter, flow->key)
                                     ? meter_sum_recent(flow->slots, first, meter->tick)
                                     : nothing;
        if (memcmp(&sum, &nothing, sizeof(sum)) == 0) {
            continue;
        }
        size_t route_len = flow_key_prefix(flow->key, 2);
        const char *backend = flow->key + route_len + 1;
        size_t backend_len = flow_key_prefix(backend, 1);
        counts_add(&total, &sum);
        counts_add(&tally_get(&routes, flow->key, route_len)->counts, &sum);
        if (backend_len != 0) {
            counts_add(&tally_get(&backends, backend, backend_len)->counts, &sum);
        }
        if (backend[backend_len + 1] != '\0') {
            counts_add(&tally_get(&endpoints, backend, strlen(backend))->counts, &sum);
        }
    }
    if (filter.everything) {
        total = meter_sum_recent(meter->recent, first, meter->tick);
    }
    const struct meter_time *from = &meter->began[first % METER_TICKS];
    const struct meter_time *to = &meter->began[meter->tick % METER_TICKS];
    json_t *response =
        json_pack("{s:I,s:I,s:o,s:b}", "spanMs", (json_int_t)(to->mono_ms - from->mono_ms), "cpuMs",
                  (json_int_t)(to->cpu_ms - from->cpu_ms), "total", counts_encode(&total),
                  "truncated", meter->flows.loss_tick >= first);
    put_rows(response, "routes", &routes, params);
    put_rows(response, "backends", &backends, params);
    put_rows(response, "endpoints", &endpoints, params);
    return response;
}

uint64_t meter_history_step(const json_t *params)
{
    return filter_of(params).everything ? METER_TOTAL_STEP_S : METER_ROUTE_STEP_S;
}

json_t *meter_history(const struct meter *meter, const json_t *params)
{
    struct flow_filter filter = filter_of(params);
    uint64_t step = meter_history_step(params);
    uint64_t count = METER_HOUR_S / step;
    uint64_t last = wall_seconds(meter) / step;
    struct series_slot selected[ROUTE_SLOTS] = {0};
    for (const struct series *route = meter->routes.items; route != NULL; route = route->hh.next) {
        bool wanted = !filter.everything && selects(&filter, route->key);
        for (size_t i = 0; wanted && i < ROUTE_SLOTS; i++) {
            if (last - route->slots[i].period < count) {
                ring_add(selected, ROUTE_SLOTS, route->slots[i].period, &route->slots[i].counts);
            }
        }
    }
    const struct series_slot *ring = filter.everything ? meter->hour : selected;
    json_t *points = json_array();
    for (size_t i = 0; i < count; i++) {
        if (last - ring[i].period < count) {
            (void)json_array_append_new(points, json_pack("[I,o]", (json_int_t)ring[i].period,
                                                          counts_encode(&ring[i].counts)));
        }
    }
    uint64_t loss = meter->routes.loss_tick;
    return json_pack("{s:o,s:b}", "points", points, "truncated",
                     !filter.everything && loss != 0 && meter->tick - loss < METER_HOUR_S);
}
