/*
 * See the header.
 */
#include "node/control/routing/cert_expiry.h"

#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/series_limit.h"
#include "node/base/timesrc.h"
#include "node/control/module/findings.h"
#include "node/control/routing/routing_int.h"
#include "proto/validate/certificate_request.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

enum { CANDIDATES_MAX = 2 * FINDINGS_MAX };
enum { LOG_BURST = 50 /* lines a second: all of them may come from one issuer */ };

enum cert_stage cert_stage_of(int64_t not_after_s, int64_t now_s)
{
    static const int64_t days[] = {
        [CERT_STAGE_MONTH] = 30, [CERT_STAGE_WEEK] = 7, [CERT_STAGE_DAY] = 1};
    if (not_after_s <= now_s) {
        return CERT_STAGE_EXPIRED;
    }
    enum cert_stage stage = CERT_STAGE_DAY;
    while (stage != CERT_STAGE_FAR && not_after_s - now_s > days[stage] * CERT_DAY_S) {
        stage--;
    }
    return stage;
}

enum cert_stage cert_stage_of_object(const struct object *object, const struct tls_cert_info *info,
                                     int64_t now_s)
{
    bool on_schedule = certificate_is_managed(object) &&
                       now_s < info->not_after - (info->not_after - info->not_before) / 4;
    return on_schedule ? CERT_STAGE_FAR : cert_stage_of(info->not_after, now_s);
}

/* A week of warning would cover the whole life of a six-day certificate. */
static bool needs_renewal(const struct tls_cert_info *info, int64_t now_s)
{
    return info->not_after - now_s <
           MIN((info->not_after - info->not_before) / 5, (int64_t)7 * CERT_DAY_S);
}

/* ---- problems ---- */

/* With Shards, only the owners of a host choose its certificate by name. */
static bool is_in_use(const struct routing *routing, const struct cert *cert)
{
    return cert->shown != NULL || cert->routes != NULL || cert->tcp_routes != NULL ||
           cert->pools != NULL || cert->listener_count != 0 || cert == routing->certs.standard;
}

static bool is_overdue(const struct routing *routing, const struct cert *cert, int64_t now_s)
{
    if (cert->tls == NULL) {
        return cert->fault != NULL && is_in_use(routing, cert);
    }
    return is_in_use(routing, cert) &&
           (!cert_is_valid(cert, now_s) || needs_renewal(tls_cert_info(cert->tls), now_s));
}

static void add_finding(const struct cert *cert, int64_t now_s, struct findings *findings)
{
    struct problem_finding finding = {
        .code = PROBLEM_CertificateInvalid, .kind = "Certificate", .subject = cert->id};
    if (cert->tls == NULL) {
        findings_add(findings, &finding, "it cannot be used: %s", cert->fault);
        return;
    }
    const struct tls_cert_info *info = tls_cert_info(cert->tls);
    const char *event = "expired at";
    int64_t when_s = info->not_after;
    if (now_s < info->not_before) {
        event = "is not valid before";
        when_s = info->not_before;
    } else if (now_s < info->not_after) {
        event = "expires at";
        finding.code = PROBLEM_CertificateExpiring;
    }
    char when[TIME_TEXT_MAX];
    findings_add(findings, &finding, "it %s %s, and is for %s%s", event,
                 time_format_wall((uint64_t)MAX(when_s, (int64_t)0) * 1000, when),
                 info->name_count > 0 ? info->names[0] : "no host",
                 info->name_count > 1 ? " and others" : "");
}

void certs_find_problems(const struct routing *routing, int64_t now_s, struct findings *findings)
{
    for (size_t i = 0; i < json_array_size(routing->certs.overdue); i++) {
        const char *id = json_string_value(json_array_get(routing->certs.overdue, i));
        const struct cert *cert = NULL;
        HASH_FIND_STR(routing->certs.by_id, id, cert);
        if (cert != NULL && is_overdue(routing, cert, now_s)) {
            add_finding(cert, now_s, findings);
        }
    }
}

/* ---- the log ---- */

static void tell(struct routing *routing, const struct cert *cert, int64_t now_s)
{
    char end[TIME_TEXT_MAX];
    uint32_t left_out = 0;
    int64_t not_after_s = tls_cert_info(cert->tls)->not_after;
    if (!log_limit_pass(&routing->certs.expiry_log, LOG_BURST, &left_out)) {
        return;
    }
    (void)time_format_wall((uint64_t)MAX(not_after_s, (int64_t)0) * 1000, end);
    if (cert->told == CERT_STAGE_EXPIRED) {
        log_warn("a certificate has expired", "certificate=%s notAfter=%s more=%u", cert->id, end,
                 left_out);
    } else {
        log_warn("a certificate is about to expire",
                 "certificate=%s notAfter=%s days=%" PRId64 " more=%u", cert->id, end,
                 (not_after_s - now_s) / CERT_DAY_S, left_out);
    }
}

void certs_watch(struct routing *routing, int64_t now_s)
{
    struct cert *cert;
    struct series_limit limit = {.max = CANDIDATES_MAX};
    json_decref(routing->certs.overdue);
    routing->certs.overdue = json_array();
    for (cert = routing->certs.by_id; cert != NULL; cert = cert->hh.next) {
        if (is_overdue(routing, cert, now_s) && series_limit_take(&limit, cert->id, 1)) {
            (void)json_array_append_new(routing->certs.overdue, json_string_nocheck(cert->id));
        }
        if (cert->tls == NULL) {
            continue;
        }
        int64_t not_after_s = tls_cert_info(cert->tls)->not_after;
        enum cert_stage stage = cert_stage_of_object(cert->object, tls_cert_info(cert->tls), now_s);
        if (not_after_s != cert->told_end_s) { /* another one by now */
            cert->told_end_s = not_after_s;
            cert->told = CERT_STAGE_FAR;
        }
        if (stage > cert->told) {
            cert->told = stage;
            tell(routing, cert, now_s);
        }
    }
    tenant_tally_clear(&limit.held);
}

/* ---- metrics ---- */

struct cert_end {
    int64_t not_after_s;
    const char *id;
    bool needs_renewal;
};

static int compare_ends(const void *a, const void *b)
{
    const struct cert_end *left = a, *right = b;
    if (left->not_after_s != right->not_after_s) {
        return left->not_after_s < right->not_after_s ? -1 : 1;
    }
    return strcmp(left->id, right->id);
}

enum { STATE_VALID = 0, STATE_EXPIRING, STATE_EXPIRED, STATE_EARLY, STATE_UNUSABLE, STATES };

static size_t state_of(const struct object *object, const struct tls_cert_info *info, int64_t now_s)
{
    enum cert_stage stage = cert_stage_of_object(object, info, now_s);
    return stage == CERT_STAGE_EXPIRED ? STATE_EXPIRED
           : info->not_before > now_s  ? STATE_EARLY
           : stage != CERT_STAGE_FAR   ? STATE_EXPIRING
                                       : STATE_VALID;
}

/* These have a limit of their own, so that healthy short-lived certificates cannot hide them. */
static void put_overdue(const struct cert_end *ends, size_t count, struct buf *out)
{
    struct series_limit limit = {.max = CERT_SERIES_MAX};
    text_family(
        out, "skein_certificate_renewal_overdue", "gauge",
        "1 for a Certificate with less than 7 days and less than a fifth of its lifetime left.");
    for (size_t i = 0; i < count; i++) {
        if (ends[i].needs_renewal && series_limit_take(&limit, ends[i].id, 1)) {
            text_sample(out, "skein_certificate_renewal_overdue",
                        TEXT_LABELS("certificate", ends[i].id), 1);
        }
    }
    tenant_tally_clear(&limit.held);
}

static void put_ends(const struct cert_end *ends, size_t count, struct buf *out)
{
    struct series_limit limit = {.max = CERT_SERIES_MAX};
    text_family(out, "skein_certificate_not_after_seconds", "gauge",
                "Expiry as Unix time, for the 1000 Certificates that expire first.");
    for (size_t i = 0; i < count; i++) {
        if (series_limit_take(&limit, ends[i].id, 1)) {
            text_sample_real(out, "skein_certificate_not_after_seconds",
                             TEXT_LABELS("certificate", ends[i].id), (double)ends[i].not_after_s);
        }
    }
    tenant_tally_clear(&limit.held);
    text_gauge(out, "skein_certificates_folded",
               "Certificates omitted from skein_certificate_not_after_seconds.",
               count - limit.used - limit.reserved);
}

void routing_certs_metrics(const struct routing *routing, struct buf *out)
{
    static const char *const names[STATES] = {"valid", "expiring", "expired", "not_yet_valid",
                                              "unusable"};
    int64_t now_s = (int64_t)(time_wall_ms() / 1000);
    size_t counts[STATES] = {0};
    size_t count = 0;
    struct cert_end *ends = mem_array(HASH_COUNT(routing->certs.by_id), sizeof(*ends));
    const struct cert *cert;
    for (cert = routing->certs.by_id; cert != NULL; cert = cert->hh.next) {
        counts[STATE_UNUSABLE] += cert->fault != NULL;
        if (cert->tls != NULL) {
            const struct tls_cert_info *info = tls_cert_info(cert->tls);
            counts[state_of(cert->object, info, now_s)]++;
            ends[count++] = (struct cert_end){.not_after_s = info->not_after,
                                              .id = cert->id,
                                              .needs_renewal = needs_renewal(info, now_s)};
        }
    }
    qsort(ends, count, sizeof(*ends), compare_ends);
    put_ends(ends, count, out);
    put_overdue(ends, count, out);
    mem_free(ends);
    tls_watch_metrics(routing, out);
    text_family(out, "skein_certificates", "gauge",
                "Certificates by state; expiring: within 30 days.");
    for (size_t i = 0; i < STATES; i++) {
        text_sample(out, "skein_certificates", TEXT_LABELS("state", names[i]), counts[i]);
    }
    text_gauge(out, "skein_certificates_unusable", "Certificates that cannot be used.",
               counts[STATE_UNUSABLE]);
}
