/*
 * Integer series are written without printf, because a large node has 100,000 of them.
 */
#include "node/base/metrics_text.h"

#include "node/base/ascii.h"

#include <stdio.h>
#include <string.h>

enum { NUMBER_MAX = 32, LABELS_MAX = 8192 };

static const struct buf no_labels;

void text_family(struct buf *out, const char *metric, const char *type, const char *help)
{
    (void)buf_printf(out, "# HELP %s %s\n# TYPE %s %s\n", metric, help, metric, type);
}

static char *put(char *at, const char *text, size_t len)
{
    if (len != 0) {
        memcpy(at, text, len);
    }
    return at + len;
}

void text_label(struct buf *labels, const char *key, const char *value)
{
    size_t key_len = strlen(key);
    char *at = buf_reserve(labels, key_len + 2 * strlen(value) + 4);
    if (at == NULL) {
        return; /* labels->full is set */
    }
    if (labels->len != 0) {
        *at++ = ',';
    }
    at = put(at, key, key_len);
    *at++ = '=';
    *at++ = '"';
    for (const char *from = value; *from != '\0'; from++) {
        unsigned char c = (unsigned char)*from;
        if (c == '"' || c == '\\' || c == '\n') {
            *at++ = '\\';
            *at++ = (char)(c == '\n' ? 'n' : c);
        } else {
            *at++ = (char)(c < 0x20 || c >= 0x7f ? '?' : c);
        }
    }
    *at++ = '"';
    buf_grow(labels, (size_t)(at - (labels->data + labels->len)));
}

static char *put_number(char *at, uint64_t value)
{
    char digits[NUMBER_MAX];
    const char *first = decimal_prepend(digits + sizeof(digits), value);
    return put(at, first, (size_t)(digits + sizeof(digits) - first));
}

/* The name with its labels, and room behind it for a number and a line break. */
static char *begin(struct buf *out, const char *metric, const char *suffix,
                   const struct buf *labels, const char *more)
{
    size_t metric_len = strlen(metric);
    size_t suffix_len = strlen(suffix);
    size_t more_len = strlen(more);
    char *at = buf_reserve(out, metric_len + suffix_len + labels->len + more_len + NUMBER_MAX + 8);
    if (at == NULL) {
        return NULL; /* out->full is set */
    }
    at = put(at, metric, metric_len);
    at = put(at, suffix, suffix_len);
    if (labels->len != 0 || more_len != 0) {
        *at++ = '{';
        at = put(at, labels->data, labels->len);
        if (labels->len != 0 && more_len != 0) {
            *at++ = ',';
        }
        at = put(at, more, more_len);
        *at++ = '}';
    }
    *at++ = ' ';
    return at;
}

static void end(struct buf *out, char *at)
{
    *at++ = '\n';
    buf_grow(out, (size_t)(at - (out->data + out->len)));
}

static void put_series(struct buf *out, const char *metric, const char *suffix,
                       const struct buf *labels, const char *more, uint64_t value)
{
    char *at = begin(out, metric, suffix, labels, more);
    if (at != NULL) {
        end(out, put_number(at, value));
    }
}

void text_series(struct buf *out, const char *metric, const struct buf *labels, const char *more,
                 uint64_t value)
{
    put_series(out, metric, "", labels, more, value);
}

/* Nanoseconds as seconds. */
static void put_seconds(struct buf *out, const char *metric, const char *suffix,
                        const struct buf *labels, uint64_t ns)
{
    char *at = begin(out, metric, suffix, labels, "");
    if (at == NULL) {
        return;
    }
    at = put_number(at, ns / 1000000000U);
    *at++ = '.';
    uint64_t rest = ns % 1000000000U;
    for (uint64_t unit = 100000000U; unit != 0; unit /= 10) {
        *at++ = (char)('0' + rest / unit % 10);
    }
    end(out, at);
}

void text_buckets(struct buf *out, const char *metric, const struct buf *labels,
                  const struct text_buckets *buckets)
{
    labels = labels != NULL ? labels : &no_labels;
    uint64_t total = 0;
    for (size_t i = 0; i <= buckets->bound_count; i++) {
        const char *bound = i < buckets->bound_count ? buckets->bounds[i] : "+Inf";
        char more[NUMBER_MAX + 8];
        char *at = put(more, "le=\"", 4);
        at = put(at, bound, MIN(strlen(bound), (size_t)NUMBER_MAX));
        (void)put(at, "\"", 2);
        total += buckets->counts[i];
        put_series(out, metric, "_bucket", labels, more, total);
    }
    put_seconds(out, metric, "_sum", labels, buckets->sum_ns);
    put_series(out, metric, "_count", labels, "", total);
}

void duration_counts_add(struct duration_counts *counts,
                         const uint32_t bounds_ms[DURATION_BOUNDS_MAX], uint64_t ns)
{
    size_t i = 0;
    while (i < DURATION_BOUNDS_MAX && bounds_ms[i] != 0 && ns > bounds_ms[i] * UINT64_C(1000000)) {
        i++;
    }
    counts->counts[i]++;
    counts->sum_ns += ns;
}

void text_durations(struct buf *out, const char *metric, const char *help,
                    const uint32_t bounds_ms[DURATION_BOUNDS_MAX],
                    const struct duration_counts *counts)
{
    char texts[DURATION_BOUNDS_MAX][NUMBER_MAX];
    const char *bounds[DURATION_BOUNDS_MAX];
    size_t i = 0;
    for (; i < DURATION_BOUNDS_MAX && bounds_ms[i] != 0; i++) {
        (void)snprintf(texts[i], NUMBER_MAX, "%g", bounds_ms[i] / 1000.0);
        bounds[i] = texts[i];
    }
    text_family(out, metric, "histogram", help);
    text_buckets(out, metric, NULL,
                 &(struct text_buckets){bounds, i, counts->counts, counts->sum_ns});
}

static char *begin_sample(struct buf *out, const char *metric, const char *const *pairs)
{
    struct buf labels;
    buf_init(&labels, LABELS_MAX);
    for (; pairs != NULL && pairs[0] != NULL; pairs += 2) {
        text_label(&labels, pairs[0], pairs[1]);
    }
    out->full = out->full || labels.full;
    char *at = begin(out, metric, "", &labels, "");
    buf_deinit(&labels);
    return at;
}

void text_sample(struct buf *out, const char *metric, const char *const *pairs, uint64_t value)
{
    char *at = begin_sample(out, metric, pairs);
    if (at != NULL) {
        end(out, put_number(at, value));
    }
}

void text_sample_real(struct buf *out, const char *metric, const char *const *pairs, double value)
{
    char *at = begin_sample(out, metric, pairs);
    if (at != NULL) {
        end(out, at + snprintf(at, NUMBER_MAX, "%.15g", value));
    }
}

void text_counter(struct buf *out, const char *metric, const char *help, uint64_t value)
{
    text_family(out, metric, "counter", help);
    text_sample(out, metric, NULL, value);
}

void text_gauge(struct buf *out, const char *metric, const char *help, uint64_t value)
{
    text_family(out, metric, "gauge", help);
    text_sample(out, metric, NULL, value);
}

void text_gauge_real(struct buf *out, const char *metric, const char *help, double value)
{
    text_family(out, metric, "gauge", help);
    text_sample_real(out, metric, NULL, value);
}
