/*
 * Counters, records and lines of handshakes; see shake.h.
 */
#include "node/proxy/log/shake.h"

#include "node/proxy/base/stats.h"
#include "node/proxy/log/access_log.h"

#include <stdio.h>

static const struct {
    const char *label;
    enum exchange_end end;
} rows[SHAKE_COUNT] = {
#define X(name, label, end) [name] = {label, EXCHANGE_END_##end},
    SHAKE_TABLE(X)
#undef X
};

static const char *const versions[SHAKE_VERSIONS] = {"TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"};

const char *shake_label(enum shake_failure failure)
{
    ASSERT(failure < SHAKE_COUNT);
    return rows[failure].label;
}

enum shake_failure shake_of(enum tls_failure failure, int alert)
{
    static const enum shake_failure map[TLS_FAILURE_COUNT] = {
        [TLS_FAILURE_NONE] = SHAKE_CLOSED,
        [TLS_FAILURE_VERSION] = SHAKE_VERSION,
        [TLS_FAILURE_CIPHER] = SHAKE_CIPHER,
        [TLS_FAILURE_ALPN] = SHAKE_ALPN,
        [TLS_FAILURE_ALERT] = SHAKE_ALERT,
        [TLS_FAILURE_CERT_MISSING] = SHAKE_CERT_MISSING,
        [TLS_FAILURE_CERT_INVALID] = SHAKE_CERT_INVALID,
        [TLS_FAILURE_CERT_NAME] = SHAKE_CERT_INVALID,
        [TLS_FAILURE_CERT_EXPIRED] = SHAKE_CERT_EXPIRED,
        [TLS_FAILURE_CERT_REVOKED] = SHAKE_CERT_REVOKED,
        [TLS_FAILURE_PROTOCOL] = SHAKE_PROTOCOL,
        [TLS_FAILURE_INTERNAL] = SHAKE_INTERNAL,
    };
    bool closed = failure == TLS_FAILURE_ALERT && alert == 0; /* close_notify */
    return closed || failure >= TLS_FAILURE_COUNT ? SHAKE_CLOSED : map[failure];
}

size_t shake_version(const char *version)
{
    size_t i = SHAKE_VERSIONS;
    while (i > 1 && strcmp(versions[i - 1], version) != 0) {
        i--;
    }
    return i - 1;
}

void shake_begin(struct acceptor *acceptor)
{
    if (acceptor->shakes != NULL) {
        counter_add(&acceptor->shakes->under_way, 1);
    }
}

void shake_done(struct acceptor *acceptor, const char *version, bool resumed, uint64_t took_ns)
{
    struct shake_counts *counts = acceptor->shakes;
    if (counts != NULL) {
        size_t idx = shake_version(version);
        counter_add(&counts->under_way, UINT64_MAX); /* one less */
        counter_add(resumed ? &counts->resumed[idx] : &counts->full[idx], 1);
        histogram_add(&counts->took, histogram_bucket(took_ns), took_ns);
    }
}

static void put_line(struct worker *worker, const struct shake_end *end)
{
    uint32_t left_out = 0;
    char text[ADDR_TEXT_MAX];
    if (!log_limit_pass(&worker->client_tls_log, 1, &left_out)) {
        return;
    }
    log_info("a TLS handshake with a client failed",
             "client=%s listener=%s name=%s reason=%s cause=\"%s\" more=%u",
             addr_format(end->client, text), end->acceptor->text,
             end->server_name != NULL ? end->server_name : "", shake_label(end->failure),
             end->why != NULL ? end->why : "", left_out);
}

void shake_failed(struct worker *worker, const struct shake_end *end)
{
    struct shake_counts *counts = end->acceptor->shakes;
    if (counts != NULL) {
        counter_add(&counts->failed[end->failure], 1);
        if (end->began) {
            counter_add(&counts->under_way, UINT64_MAX); /* one less */
        }
    }
    if (end->failure >= SHAKE_CERT_MISSING && end->failure <= SHAKE_CERT_REVOKED) {
        counter_add(&worker->stats.refused_certificates, 1);
    }
    if (access_log_wants(worker)) {
        access_tls_failed(worker, end, rows[end->failure].end);
    } else if (end->failure != SHAKE_STOPPING) {
        put_line(worker, end);
    }
}

/* ---- metrics ---- */

static void merge(struct counter *sum, const struct counter *part, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        counter_add(&sum[i], counter_read(&part[i]));
    }
}

void shake_merge(struct shake_counts *sum, const struct shake_counts *part)
{
    merge(&sum->under_way, &part->under_way, 1);
    merge(sum->failed, part->failed, SHAKE_COUNT);
    merge(sum->full, part->full, SHAKE_VERSIONS);
    merge(sum->resumed, part->resumed, SHAKE_VERSIONS);
    histogram_merge(&sum->took, &part->took);
}

static void format_versions(const struct shake_counts *sum, const struct buf *label,
                            struct buf *out)
{
    for (size_t i = 0; i < SHAKE_VERSIONS; i++) {
        char more[64];
        (void)snprintf(more, sizeof(more), "version=\"%s\",result=\"full\"", versions[i]);
        text_series(out, "skein_listener_tls_handshakes_total", label, more,
                    counter_read(&sum->full[i]));
        (void)snprintf(more, sizeof(more), "version=\"%s\",result=\"resumed\"", versions[i]);
        text_series(out, "skein_listener_tls_handshakes_total", label, more,
                    counter_read(&sum->resumed[i]));
    }
}

static void format_failures(const struct shake_counts *sum, const struct buf *label,
                            struct buf *out)
{
    for (size_t i = SHAKE_NONE + 1; i < SHAKE_COUNT; i++) {
        char more[64];
        (void)snprintf(more, sizeof(more), "reason=\"%s\"", rows[i].label);
        text_series(out, "skein_listener_tls_failures_total", label, more,
                    counter_read(&sum->failed[i]));
    }
}

static void format_under_way(const struct shake_counts *sum, const struct buf *label,
                             struct buf *out)
{
    text_series(out, "skein_listener_tls_handshakes", label, "", counter_read(&sum->under_way));
}

static void format_took(const struct shake_counts *sum, const struct buf *label, struct buf *out)
{
    text_histogram(out, "skein_listener_tls_handshake_seconds", label, &sum->took);
}

void shake_format(const struct shake_counts *sums, const char *const *listeners, size_t count,
                  struct buf *out)
{
    static const struct {
        const char *metric;
        const char *type;
        const char *help;
        void (*format)(const struct shake_counts *sum, const struct buf *label, struct buf *out);
    } families[] = {
        {"skein_listener_tls_handshakes_total", "counter",
         "TLS handshakes with clients that were completed", format_versions},
        {"skein_listener_tls_failures_total", "counter",
         "Failed TLS handshakes with clients, by reason", format_failures},
        {"skein_listener_tls_handshakes", "gauge", "TLS handshakes with clients in progress",
         format_under_way},
        {"skein_listener_tls_handshake_seconds", "histogram",
         "Time from a complete ClientHello to the end of the handshake", format_took},
    };
    struct buf label;
    buf_init(&label, 256);
    for (size_t row = 0; row < ARRAY_LEN(families) && count != 0; row++) {
        text_family(out, families[row].metric, families[row].type, families[row].help);
        for (size_t i = 0; i < count; i++) {
            buf_reset(&label);
            text_label(&label, "listener", listeners[i]);
            families[row].format(&sums[i], &label, out);
        }
    }
    buf_deinit(&label);
}
