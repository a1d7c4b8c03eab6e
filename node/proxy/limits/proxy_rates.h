/*
 * The reports with which nodes share the use of cluster-wide rate limits. Thread: control.
 */
#ifndef SKEIN_NODE_PROXY_LIMITS_PROXY_RATES_H
#define SKEIN_NODE_PROXY_LIMITS_PROXY_RATES_H

#include "node/base/buf.h"

struct proxy;

enum { PROXY_RATES_PERIOD_MS = 100, PROXY_RATES_EARLY_MAX = 32 };

/* Appends what was used since the last report, if anything, until `out` reaches its cap. Call once
 * per period. Returns false if some keys did not fit. */
bool proxy_rates_report(struct proxy *proxy, struct buf *out);

/* Asks for an early report when a flood drains a bucket too fast for the periodic ones. */
struct proxy_rates_alarm {
    _Atomic uint32_t peers;
    _Atomic uint32_t sent;   /* early reports, less one per period; up to PROXY_RATES_EARLY_MAX */
    void (*ring)(void *arg); /* called on a worker, once per key and report */
    void *arg;
};

/* Has no effect until the node has a cluster-wide limit. `alarm` must outlive the workers. */
void proxy_rates_watch(struct proxy *proxy, const struct proxy_rates_alarm *alarm);

/* As proxy_rates_report, for only the keys that rang the alarm. */
void proxy_rates_report_urgent(struct proxy *proxy, struct buf *out);

/* Applies another node's report. False: it is malformed. */
bool proxy_rates_merge(struct proxy *proxy, const void *report, size_t len);

/* Turns reports that this node has applied, appended to each other, into one for passing on. */
void proxy_rates_combine(struct proxy *proxy, struct buf *reports);

/* False until the node has had a cluster-wide limit, or a report on one. */
bool proxy_rates_exist(const struct proxy *proxy);

/* Appends the level of each bucket that needs over a second to refill, until `out` is full. */
void proxy_rates_snapshot(struct proxy *proxy, struct buf *out);

/* Applies the levels of a snapshot, or of a report that is up to age_ms old, without charging for
 * its requests. False: it is malformed. */
bool proxy_rates_catch_up(struct proxy *proxy, uint64_t age_ms, const void *report, size_t len);

#endif
