/*
 * Tables of guard counts. Between nodes, a row is [expected, waiting, cause, WINDOW...], and a
 * window is [requests, SIGNAL...].
 */
#include "node/control/guard/guard_counts.h"

#include "node/base/mem.h"
#include "proto/codec/json_path.h"

enum { ROW_EXPECTED, ROW_WAITING, ROW_CAUSE, ROW_WINDOWS };

struct guard_counts *guard_counts_get(struct guard_counts **table, const char *key, size_t len)
{
    struct guard_counts *row = NULL;
    HASH_FIND(hh, *table, key, (unsigned)len, row);
    if (row == NULL) {
        row = mem_new(sizeof(*row));
        row->key = mem_strndup(key, len);
        HASH_ADD_KEYPTR(hh, *table, row->key, (unsigned)len, row);
    }
    return row;
}

void guard_counts_free(struct guard_counts **table)
{
    struct guard_counts *row = *table;
    HASH_CLEAR(hh, *table);
    while (row != NULL) {
        struct guard_counts *next = row->hh.next;
        mem_free(row->cause);
        mem_free(row->key);
        mem_free(row);
        row = next;
    }
}

void guard_sample_add(struct guard_sample *sum, const struct guard_sample *part)
{
    sum->requests += part->requests;
    for (size_t i = 0; i < GUARD_SIGNALS; i++) {
        sum->bad[i] += part->bad[i];
    }
}

void guard_counts_add(struct guard_counts *sum, const struct guard_counts *part)
{
    for (size_t i = 0; i < GUARD_WINDOWS; i++) {
        guard_sample_add(&sum->windows[i], &part->windows[i]);
    }
    sum->expected += part->expected;
    sum->waiting += part->waiting;
    sum->cause = sum->cause != NULL ? sum->cause : part->cause;
}

static double importance(const struct guard_counts *row)
{
    struct guard_sample sum = row->windows[GUARD_BEFORE];
    guard_sample_add(&sum, &row->windows[GUARD_AFTER]);
    return sum.requests + 1000 * (sum.bad[GUARD_ERRORS] + sum.bad[GUARD_REJECTED]);
}

static int most_important_first(const struct guard_counts *a, const struct guard_counts *b)
{
    return (importance(a) < importance(b)) - (importance(a) > importance(b));
}

static json_int_t rounded(double value)
{
    return (json_int_t)(value + 0.5);
}

json_t *guard_counts_encode(struct guard_counts **table, size_t bytes)
{
    json_t *rows = json_object();
    size_t used = 0;
    HASH_SORT(*table, most_important_first);
    for (const struct guard_counts *row = *table; row != NULL; row = row->hh.next) {
        json_t *cause = row->cause != NULL ? json_string(row->cause) : NULL;
        json_t *item = json_pack("[I,I,o?]", rounded(row->expected), rounded(row->waiting), cause);
        for (size_t i = 0; i < GUARD_WINDOWS; i++) {
            const struct guard_sample *sample = &row->windows[i];
            (void)json_array_append_new(item, json_pack("[I,I,I,I]", rounded(sample->requests),
                                                        rounded(sample->bad[GUARD_ERRORS]),
                                                        rounded(sample->bad[GUARD_REJECTED]),
                                                        rounded(sample->bad[GUARD_DENIED])));
        }
        used += strlen(row->key) + 6 + json_dumpb(item, NULL, 0, JSON_COMPACT);
        if (used > bytes) {
            json_decref(item);
            break;
        }
        (void)json_object_set_new(rows, row->key, item);
    }
    return rows;
}

static double count_at(const json_t *array, size_t index)
{
    return (double)MAX(json_integer_value(json_array_get(array, index)), (json_int_t)0);
}

void guard_counts_merge(struct guard_counts **table, json_t *rows, enum guard_window first,
                        enum guard_window last)
{
    for (void *at = json_object_iter(rows); at != NULL; at = json_object_iter_next(rows, at)) {
        const char *key = json_object_iter_key(at);
        const json_t *item = json_object_iter_value(at);
        struct guard_counts *row = guard_counts_get(table, key, strlen(key));
        for (size_t i = first; i <= last; i++) {
            const json_t *window = json_array_get(item, ROW_WINDOWS + i);
            struct guard_sample sample = {.requests = count_at(window, 0)};
            for (size_t signal = 0; signal < GUARD_SIGNALS; signal++) {
                sample.bad[signal] = MIN(count_at(window, 1 + signal), sample.requests);
            }
            guard_sample_add(&row->windows[i], &sample);
        }
        if (last == GUARD_BEFORE) {
            continue;
        }
        const char *cause = text_of(json_array_get(item, ROW_CAUSE));
        row->expected += count_at(item, ROW_EXPECTED);
        row->waiting += count_at(item, ROW_WAITING);
        if (row->cause == NULL && cause[0] != '\0') {
            row->cause = mem_strdup(cause);
        }
    }
}
