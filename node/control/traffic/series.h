/*
 * A bounded table of time series that keeps the busiest ones. Pure.
 *
 * A series is a ring of slots. Each slot names the period that it counts, so an idle series needs
 * no work as time passes, and a jump of the clock cannot move counts to another period.
 */
#ifndef SKEIN_NODE_CONTROL_TRAFFIC_SERIES_H
#define SKEIN_NODE_CONTROL_TRAFFIC_SERIES_H

#include "node/control/traffic/counts.h"

struct series_slot {
    uint64_t period;
    struct flow_counts counts;
};

void ring_add(struct series_slot *ring, size_t size, uint64_t period,
              const struct flow_counts *counts);
/* The sum of the periods from `first` to `last`, both included. */
struct flow_counts ring_sum(const struct series_slot *ring, size_t size, uint64_t first,
                            uint64_t last);

struct series {
    UT_hash_handle hh;
    char *key;
    uint64_t weight; /* recent activity; halved by each series_trim */
    uint64_t used_tick;
    uint64_t failure_tick;    /* 0: never */
    uint64_t success_wall_ms; /* an HTTP request has succeeded at this time or later; 0: none */
    struct flow_failure failure;
    struct client_sample clients; /* that had failures in failure_tick */
    struct series_slot slots[];
};

struct series_table {
    struct series *items;
    size_t slot_count;
    size_t max;          /* failing flows may exceed this by a quarter */
    uint64_t idle_ticks; /* a series is removed after this time without traffic */
    bool full;           /* a series was refused since the last series_trim */
    uint64_t loss_tick;  /* when counts were last left out; 0: never */
};

/* Finds or adds the series for the first `key_len` bytes of the flow's key. NULL: no room. */
struct series *series_use(struct series_table *table, const struct proxy_flow *flow, size_t key_len,
                          uint64_t tick);

/* Removes idle series and, if the table was full, the least active ones. */
void series_trim(struct series_table *table, uint64_t tick);
void series_clear(struct series_table *table);

/* The length of the first `parts` parts of a flow's key. The first two identify the route. */
size_t flow_key_prefix(const char *key, size_t parts);

/* Whether an id or key belongs to the namespace. "" matches everything. */
bool flow_in_namespace(const char *key, const char *namespace_);

#endif
