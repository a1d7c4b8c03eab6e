/*
 * Limits the CPU time that one request, and one namespace, may spend on matching.
 *
 * The first millisecond of a request is free, because any client can cause as much work with a TLS
 * handshake. Further time is taken from the namespace's share of the thread. Once that share is
 * used up, only the namespace's slow requests fail. Thread: any; each has its own shares.
 */
#ifndef SKEIN_NODE_BASE_MATCH_BUDGET_H
#define SKEIN_NODE_BASE_MATCH_BUDGET_H

#include "node/base/defs.h"

/* Starts to measure. `route` is "namespace/name" and is borrowed until the end. `spent_us` is 0, or
 * the last result of match_budget_end for the same request. Measurements do not nest. */
void match_budget_begin(const char *route, uint16_t spent_us);
uint16_t match_budget_end(void);

/* Continues the measurement for another route. */
void match_budget_switch(const char *route);

bool match_budget_is_active(void);

/* Whether matching must stop. Outside a measurement, this is false. */
bool match_budget_is_spent(void);

/* Whether the namespace has any of its share left, for work that cannot be interrupted. */
bool match_budget_has_share(void);

/* The number of measurements, on all threads, that ran out of time. */
uint64_t match_budget_refusals(void);

int64_t thread_cpu_ns(void);

#endif
