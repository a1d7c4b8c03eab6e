/*
 * Counters and their exposition; see the header.
 */
#include "admin/server/count.h"

#include <stdio.h>
#include <string.h>

static const uint32_t bounds_ms[DURATION_BOUNDS_MAX] = {1, 5, 25, 100, 250, 1000, 5000, 30000};

static const char *known_method(const char *method)
{
    static const char *const known[] = {"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"};
    for (size_t i = 0; i < ARRAY_LEN(known); i++) {
        if (strcmp(known[i], method) == 0) {
            return known[i];
        }
    }
    return "other";
}

void count_answer(struct count *count, const char *method, int status, uint64_t duration_ns)
{
    method = known_method(method);
    size_t idx = 0;
    while (idx < count->row_count &&
           (count->rows[idx].status != status || strcmp(count->rows[idx].method, method) != 0)) {
        idx++;
    }
    if (idx == count->row_count && count->row_count < COUNT_ROWS_MAX) {
        count->rows[count->row_count++] = (struct count_row){.method = method, .status = status};
    }
    if (idx < count->row_count) {
        count->rows[idx].requests++;
    }
    duration_counts_add(&count->durations, bounds_ms, duration_ns);
}

void count_format(const struct count *count, struct buf *out)
{
    text_family(out, "skein_admin_requests_total", "counter", "Requests to the admin API.");
    for (size_t i = 0; i < count->row_count; i++) {
        const struct count_row *row = &count->rows[i];
        char code[16];
        (void)snprintf(code, sizeof(code), "%d", row->status);
        text_sample(out, "skein_admin_requests_total",
                    TEXT_LABELS("method", row->method, "code", code), row->requests);
    }
    text_durations(out, "skein_admin_request_duration_seconds",
                   "Time from the complete request headers to the response.", bounds_ms,
                   &count->durations);
    text_counter(out, "skein_admin_connections_total", "Connections accepted by the admin API.",
                 count->connections);
    text_counter(out, "skein_admin_watchers_dropped_total",
                 "Watches ended because the watcher was too slow.", count->watchers_dropped);
    text_family(out, "skein_admin_auth_failures_total", "counter",
                "Admin API requests without a valid credential.");
    static const char *const reasons[COUNT_AUTH_MAX] = {NULL, "missing", "unknown", "expired"};
    for (size_t i = 1; i < COUNT_AUTH_MAX; i++) {
        text_sample(out, "skein_admin_auth_failures_total", TEXT_LABELS("reason", reasons[i]),
                    count->auth_failures[i]);
    }
    text_sample(out, "skein_admin_auth_failures_total", TEXT_LABELS("reason", "throttled"),
                count->auth_throttled);
    text_counter(out, "skein_admin_forbidden_total",
                 "Admin API requests denied for their role or as cross-site requests.",
                 count->forbidden);
    text_counter(out, "skein_admin_handshakes_failed_total",
                 "TLS handshakes that failed or took too long.", count->handshakes_failed);
    text_counter(out, "skein_admin_displaced_total",
                 "Unauthenticated or tenant connections closed to make room for new ones.",
                 count->displaced);
}
