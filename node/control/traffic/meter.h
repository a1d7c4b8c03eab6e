/*
 * This node's traffic: the last minute by flow, and the last hour by route. Pure.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_METER_H
#define SKEIN_NODE_CONTROL_TRAFFIC_METER_H

#include "node/control/traffic/series.h"

enum {
    METER_SECONDS = 11, /* slots of one tick each: ten complete ones and the current one */
    METER_BLOCKS = 7,   /* followed by slots of ten ticks each */
    METER_BLOCK_TICKS = 10,
    METER_TICKS = 80,
    METER_HOUR_S = 3600,
    METER_TOTAL_STEP_S = 10,
    METER_ROUTE_STEP_S = 60,
};

/* A reading of the clocks. */
struct meter_time {
    uint64_t mono_ms;
    uint64_t wall_ms;
    uint64_t cpu_ms;
};

struct meter {
    uint64_t tick; /* the second that is being counted */
    struct meter_time began[METER_TICKS];
    struct series_table flows;
    struct series_table routes;
    struct series_slot recent[METER_SECONDS + METER_BLOCKS]; /* these two count everything */
    struct series_slot hour[METER_HOUR_S / METER_TOTAL_STEP_S];
};

struct meter *meter_new(struct meter_time now);
void meter_free(struct meter *meter);

void meter_add(struct meter *meter, const struct proxy_flow *flow);
/* Ends the current second. */
void meter_tick(struct meter *meter, struct meter_time now);

/* Sums the slots of a flow from tick `first` to before `tick`. A span of more than ten ticks has to
 * begin at a multiple of METER_BLOCK_TICKS. */
struct flow_counts meter_sum_recent(const struct series_slot *slots, uint64_t first, uint64_t tick);

/* The seconds per point of the history that `params` select. */
uint64_t meter_history_step(const json_t *params);

/* This node's responses, for merge.c. params: namespace, route, backend, window,
 * sort, limit. */
json_t *meter_traffic(const struct meter *meter, const json_t *params);
json_t *meter_history(const struct meter *meter, const json_t *params);

#endif
