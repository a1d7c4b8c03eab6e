/*
 * The writer of the Prometheus text format (version 0.0.4). Every metric goes through it.
 *
 * All functions append to `out`; out->full reports a lack of room. Help texts are single lines
 * without backslashes. Thread: any.
 */
#ifndef SKEIN_NODE_BASE_METRICS_TEXT_H
#define SKEIN_NODE_BASE_METRICS_TEXT_H

#include "node/base/buf.h"

/* Write a whole family that has one series without labels. */
void text_counter(struct buf *out, const char *metric, const char *help, uint64_t value);
void text_gauge(struct buf *out, const char *metric, const char *help, uint64_t value);
void text_gauge_real(struct buf *out, const char *metric, const char *help, double value);

/* Write the HELP and TYPE lines, once before the series of a family. */
void text_family(struct buf *out, const char *metric, const char *type, const char *help);

/* Write one series. pairs is NULL or TEXT_LABELS("key", value, ...). Values are escaped. */
#define TEXT_LABELS(...) ((const char *const[]){__VA_ARGS__, NULL})
void text_sample(struct buf *out, const char *metric, const char *const *pairs, uint64_t value);
void text_sample_real(struct buf *out, const char *metric, const char *const *pairs, double value);

/* Add key="value" to a label list that many series share. The value is escaped. */
void text_label(struct buf *labels, const char *key, const char *value);

/* Write one series with such a list, followed by `more`: "" or labels that need no escaping. */
void text_series(struct buf *out, const char *metric, const struct buf *labels, const char *more,
                 uint64_t value);

struct text_buckets {
    const char *const *bounds; /* upper bounds in seconds, without "+Inf" */
    size_t bound_count;
    const uint64_t *counts; /* bound_count + 1 values, not cumulative */
    uint64_t sum_ns;
};

/* Write the _bucket, _sum and _count series of a histogram. labels may be NULL. */
void text_buckets(struct buf *out, const char *metric, const struct buf *labels,
                  const struct text_buckets *buckets);

/* A histogram of durations for one thread. bounds_ms ascends, and ends early with a 0. */
enum { DURATION_BOUNDS_MAX = 8 };
struct duration_counts {
    uint64_t counts[DURATION_BOUNDS_MAX + 1];
    uint64_t sum_ns;
};
void duration_counts_add(struct duration_counts *counts,
                         const uint32_t bounds_ms[DURATION_BOUNDS_MAX], uint64_t ns);
void text_durations(struct buf *out, const char *metric, const char *help,
                    const uint32_t bounds_ms[DURATION_BOUNDS_MAX],
                    const struct duration_counts *counts);

#endif
