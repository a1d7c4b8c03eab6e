/*
 * Checks of Certificates in the thread pool; see the header.
 *
 *   state    who has it                 next
 *   QUEUED   the list of those to do    RUNNING when the job before has ended
 *   RUNNING  the job, in a pool thread  DONE by the loop
 *   DONE     nobody; it is remembered   gone after FORGET_MS, or when room is wanted
 *
 * One job runs at a time, so that the pool is left to others, with so few checks that stopping does
 * not wait long for it.
 */
#include "node/control/compile/cert_checks.h"

#include "node/base/crash_config.h"
#include "node/base/hashtable.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/stall.h"
#include "node/control/compile/compile_tls.h"
#include "node/control/module/module.h"
#include "node/tls/crypto.h"
#include "node/tls/tls_err.h"

#include <string.h>
#include <utlist.h>

enum { JOB_MAX = 64, FORGET_MS = 30 * 1000, PAUSE_MS = 1000 };

enum state { CHECK_QUEUED = 0, CHECK_RUNNING, CHECK_DONE };

struct check {
    uint8_t digest[SHA256_BYTES];
    enum state state;
    Skein__CertificateSpec *spec; /* a copy; NULL when DONE */
    uint64_t crash_subject;       /* of the document that has the certificate */
    bool good;
    struct tls_cert_place place;
    struct err_info err;
    uint64_t done_ms;
    struct check *prev, *next; /* in exactly one of the lists */
    UT_hash_handle hh;
};

struct cert_checks {
    uv_loop_t *loop;
    uv_work_t work;
    struct check *by_digest;
    struct check *queued;
    struct check *running;
    struct check *done; /* the oldest first */
    bool stopping;
    uint64_t busy_since_ms; /* when the pool last went from idle to busy */
    uint64_t asked_ms;      /* when one was last asked for that was not known */
    unsigned left;          /* to check here before there is a pause */
    uint64_t here, pooled;  /* checks, ever */
    struct check scratch;   /* of one that is not remembered */
};

struct cert_checks *cert_checks_new(uv_loop_t *loop)
{
    struct cert_checks *checks = mem_new(sizeof(*checks));
    checks->loop = loop;
    checks->work.data = checks;
    return checks;
}

void cert_checks_stop(struct cert_checks *checks)
{
    if (checks != NULL) {
        checks->stopping = true;
    }
}

static void drop(struct cert_checks *checks, struct check *check, struct check **list)
{
    HASH_DEL(checks->by_digest, check);
    DL_DELETE(*list, check);
    message_free(check->spec != NULL ? &check->spec->base : NULL);
    mem_free(check);
}

void cert_checks_free(struct cert_checks *checks)
{
    if (checks == NULL) {
        return;
    }
    ASSERT(checks->running == NULL); /* the loop is empty */
    while (checks->queued != NULL) {
        drop(checks, checks->queued, &checks->queued);
    }
    while (checks->done != NULL) {
        drop(checks, checks->done, &checks->done);
    }
    mem_free(checks);
}

/* ---- checking ---- */

static void look(const Skein__CertificateSpec *spec, struct check *check)
{
    struct tls_cert *cert = NULL;
    check->good = compile_certificate_whole(spec, &cert, &check->place, &check->err) == RC_OK;
    tls_cert_unref(cert);
}

static void start_job(struct cert_checks *checks);

/* In a thread of the pool: the list is the job's alone. */
static void on_work(uv_work_t *work)
{
    const struct cert_checks *checks = work->data;
    struct check *check;
    for (check = checks->running; check != NULL; check = check->next) {
        CRASH_SCOPE(check->crash_subject);
        struct stall_watch watch = {0};
        stall_watch_begin(&watch, true);
        look(check->spec, check);
        stall_watch_end(&watch);
    }
    tls_err_leave_thread(); /* the pool's threads end when OpenSSL has gone */
}

static void on_worked(uv_work_t *work, int status)
{
    struct cert_checks *checks = work->data;
    (void)status; /* nobody cancels */
    while (checks->running != NULL) {
        struct check *check = checks->running;
        DL_DELETE(checks->running, check);
        message_free(&check->spec->base);
        check->spec = NULL;
        check->state = CHECK_DONE;
        check->done_ms = uv_now(checks->loop);
        DL_APPEND(checks->done, check);
        checks->pooled++;
    }
    if (checks->queued == NULL) {
        /* A long apply needs its first results when its last check ends. */
        for (struct check *check = checks->done; check != NULL; check = check->next) {
            if (check->done_ms >= checks->busy_since_ms) {
                check->done_ms = uv_now(checks->loop);
            }
        }
    }
    start_job(checks);
}

static void start_job(struct cert_checks *checks)
{
    for (int i = 0; i < JOB_MAX && checks->queued != NULL && !checks->stopping; i++) {
        struct check *check = checks->queued;
        DL_DELETE(checks->queued, check);
        check->state = CHECK_RUNNING;
        DL_APPEND(checks->running, check);
    }
    if (checks->running != NULL) {
        (void)uv_queue_work(checks->loop, &checks->work, on_work, on_worked); /* cannot fail */
    }
}

/* ---- asking ---- */

static void digest_of(const Skein__CertificateSpec *spec, uint8_t ret[SHA256_BYTES])
{
    size_t len = skein__certificate_spec__get_packed_size(spec);
    uint8_t *bytes = mem_new(len + 1);
    (void)skein__certificate_spec__pack(spec, bytes); /* fills len bytes */
    crypto_sha256(bytes, len, ret);
    crypto_wipe(bytes, len); /* it has the key */
    mem_free(bytes);
}

static uint64_t loop_now_ms(const struct cert_checks *checks)
{
    return checks->loop != NULL ? uv_now(checks->loop) : 0;
}

static void forget_old(struct cert_checks *checks)
{
    uint64_t now_ms = loop_now_ms(checks);
    while (checks->running == NULL && checks->done != NULL &&
           now_ms - checks->done->done_ms > FORGET_MS) {
        drop(checks, checks->done, &checks->done);
    }
}

static bool may_check_here(struct cert_checks *checks)
{
    uint64_t now_ms = loop_now_ms(checks);
    if (now_ms - checks->asked_ms >= PAUSE_MS) {
        checks->left = CERT_CHECKS_AT_ONCE;
    }
    checks->asked_ms = now_ms;
    bool may = checks->left > 0;
    checks->left -= may;
    return may || checks->stopping || checks->loop == NULL;
}

static void check_here(struct cert_checks *checks, const Skein__CertificateSpec *spec,
                       struct check *check)
{
    look(spec, check);
    checks->here++;
    check->state = CHECK_DONE;
    check->done_ms = loop_now_ms(checks);
}

/* A new one, done or queued. NULL: there are too many to remember it. */
static struct check *remember(struct cert_checks *checks, const Skein__CertificateSpec *spec,
                              const uint8_t digest[SHA256_BYTES])
{
    if (HASH_COUNT(checks->by_digest) >= CERT_CHECKS_MAX) {
        return NULL;
    }
    struct check *check = mem_new(sizeof(*check));
    memcpy(check->digest, digest, SHA256_BYTES);
    HASH_ADD(hh, checks->by_digest, digest, sizeof(check->digest), check);
    if (may_check_here(checks)) {
        check_here(checks, spec, check);
        DL_APPEND(checks->done, check);
        return check;
    }
    check->spec = (Skein__CertificateSpec *)message_copy(&spec->base);
    check->crash_subject = crash_thread_subject;
    DL_APPEND(checks->queued, check);
    if (checks->running == NULL) {
        checks->busy_since_ms = uv_now(checks->loop);
        start_job(checks);
    }
    return check;
}

bool cert_checks_find(struct cert_checks *checks, const Skein__CertificateSpec *spec,
                      struct cert_verdict *ret_verdict)
{
    uint8_t digest[SHA256_BYTES];
    struct check *check = NULL;
    forget_old(checks);
    digest_of(spec, digest);
    HASH_FIND(hh, checks->by_digest, digest, sizeof(digest), check);
    check = check != NULL ? check : remember(checks, spec, digest);
    if (check == NULL) {
        check = &checks->scratch;
        *check = (struct check){.state = CHECK_QUEUED};
        check_here(checks, spec, check);
    }
    if (check->state != CHECK_DONE) {
        return false;
    }
    *ret_verdict =
        (struct cert_verdict){.good = check->good, .place = check->place, .text = check->err.text};
    return true;
}

bool cert_checks_busy(const struct cert_checks *checks)
{
    return checks->running != NULL;
}

void cert_checks_metrics(const struct cert_checks *checks, struct buf *out)
{
    text_family(out, "skein_certificate_checks_total", "counter",
                "Certificates checked before they were written.");
    text_sample(out, "skein_certificate_checks_total", TEXT_LABELS("where", "loop"), checks->here);
    text_sample(out, "skein_certificate_checks_total", TEXT_LABELS("where", "pool"),
                checks->pooled);
}

static int cert_checks_on_start(struct control *control, struct err_info *err UNUSED)
{
    control->cert_checks = cert_checks_new(&control->loop);
    return RC_OK;
}

static void cert_checks_on_metrics(const void *self, struct buf *out)
{
    cert_checks_metrics(self, out);
}

static void cert_checks_on_stop(void *self)
{
    cert_checks_stop(self);
}

static void cert_checks_on_free(void *self)
{
    cert_checks_free(self);
}

MODULE(cert_checks) = {
    .start = cert_checks_on_start,
    .metrics = cert_checks_on_metrics,
    .stop = cert_checks_on_stop,
    .free = cert_checks_on_free,
};
