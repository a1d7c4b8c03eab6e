/*
 * Kinds of TLS connections to an endpoint, and their sessions; see utls.h.
 */
#include "node/proxy/worker/utls.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/proxy/worker/worker.h"

#include <stdio.h>
#include <string.h>
#include <utlist.h>

static struct endpoint_slot *slot_of(const struct worker *worker, struct endpoint *endpoint)
{
    return endpoint_slot(endpoint, worker->io.idx);
}

static void utls_free(struct worker *worker, struct utls *utls)
{
    ASSERT(utls->users == 0);
    struct endpoint_slot *slot = slot_of(worker, utls->endpoint);
    DL_DELETE(slot->tls, utls);
    tls_resume_clear(&utls->resume);
    tls_target_unref(utls->target);
    endpoint_unref(utls->endpoint);
    mem_free(utls);
}

static void leave_kept(struct worker *worker, struct utls *utls)
{
    DL_DELETE2(worker->utls_kept, utls, kept_prev, kept_next);
    worker->utls_kept_count--;
}

static void drop_kept(struct worker *worker, struct utls *utls)
{
    leave_kept(worker, utls);
    utls_free(worker, utls);
}

/* The configuration was made anew and asks for the same: the next look goes by the pointer. */
static void use_pointer(struct utls *utls, struct tls_target *target)
{
    tls_target_ref(target);
    tls_target_unref(utls->target);
    utls->target = target;
}

struct utls *utls_find(struct worker *worker, struct endpoint *endpoint, struct tls_target *target)
{
    struct utls *first = slot_of(worker, endpoint)->tls;
    struct utls *utls;
    DL_FOREACH (first, utls) {
        if (utls->target == target) {
            return utls;
        }
    }
    DL_FOREACH (first, utls) {
        if (memcmp(tls_target_digest(utls->target), tls_target_digest(target), TLS_DIGEST_BYTES) ==
            0) {
            use_pointer(utls, target);
            return utls;
        }
    }
    return NULL;
}

bool utls_is_stale(const struct utls *utls, uint64_t now_ms)
{
    return now_ms - utls->verified_ms > UTLS_VERIFY_MS;
}

struct utls *utls_take(struct worker *worker, struct endpoint *endpoint, struct tls_target *target)
{
    struct utls *utls = utls_find(worker, endpoint, target);
    if (utls == NULL) {
        utls = mem_new(sizeof(*utls));
        tls_target_ref(target);
        utls->target = target;
        endpoint_ref(endpoint);
        utls->endpoint = endpoint;
        utls->verified_ms = worker_now(worker); /* it has no session yet */
        struct endpoint_slot *slot = slot_of(worker, endpoint);
        DL_PREPEND(slot->tls, utls);
    } else if (utls->users == 0) {
        leave_kept(worker, utls);
    }
    if (utls_is_stale(utls, worker_now(worker))) {
        tls_resume_clear(&utls->resume);
    }
    utls->users++;
    return utls;
}

void utls_put(struct worker *worker, struct utls *utls)
{
    ASSERT(utls->users != 0);
    if (--utls->users != 0) {
        return;
    }
    if (worker->stopping || endpoint_is_gone(utls->endpoint)) {
        utls_free(worker, utls);
        return;
    }
    if (worker->utls_kept_count >= UTLS_KEPT_MAX) {
        drop_kept(worker, worker->utls_kept);
    }
    DL_APPEND2(worker->utls_kept, utls, kept_prev, kept_next);
    worker->utls_kept_count++;
}

void utls_flush(struct worker *worker, struct endpoint *endpoint)
{
    struct utls *utls, *next;
    DL_FOREACH_SAFE (slot_of(worker, endpoint)->tls, utls, next) {
        if (utls->users == 0) {
            drop_kept(worker, utls);
        }
    }
}

void utls_stop(struct worker *worker)
{
    while (worker->utls_kept != NULL) {
        drop_kept(worker, worker->utls_kept);
    }
}

void utls_count_handshake(struct worker *worker, struct utls *utls, const struct tls_engine *eng,
                          struct backend_slot *slot)
{
    struct tls_facts facts;
    tls_engine_facts(eng, &facts);
    if (!facts.resumed) {
        utls->verified_ms = worker_now(worker);
    }
    stat_add(&worker->stats, facts.resumed ? STAT_UPSTREAM_TLS_RESUMED : STAT_UPSTREAM_TLS_FULL, 1);
    if (slot != NULL) {
        counter_add(facts.resumed ? &slot->tls_resumed : &slot->tls_full, 1);
    }
}

enum lost utls_describe_failure(const struct tls_engine *eng, char why[UTLS_CAUSE_MAX])
{
    const char *verify = tls_engine_verify_text(eng);
    if (verify[0] != '\0') {
        (void)snprintf(why, UTLS_CAUSE_MAX, "endpoint certificate: %s", verify);
        return LOST_CERTIFICATE;
    }
    bool failed = tls_engine_state(eng) == TLS_FAILED;
    (void)snprintf(why, UTLS_CAUSE_MAX, "endpoint TLS: %s",
                   failed ? tls_engine_error(eng) : "closed in the middle of the handshake");
    return LOST_TLS;
}

enum stat_id utls_reason(const struct tls_engine *eng)
{
    static const enum stat_id map[TLS_FAILURE_COUNT] = {
        [TLS_FAILURE_NONE] = STAT_UTLS_CLOSED,
        [TLS_FAILURE_VERSION] = STAT_UTLS_VERSION,
        [TLS_FAILURE_CIPHER] = STAT_UTLS_CIPHER,
        [TLS_FAILURE_ALPN] = STAT_UTLS_PROTOCOL,
        [TLS_FAILURE_ALERT] = STAT_UTLS_ALERT,
        [TLS_FAILURE_CERT_MISSING] = STAT_UTLS_UNTRUSTED,
        [TLS_FAILURE_CERT_INVALID] = STAT_UTLS_UNTRUSTED,
        [TLS_FAILURE_CERT_NAME] = STAT_UTLS_NAME,
        [TLS_FAILURE_CERT_EXPIRED] = STAT_UTLS_EXPIRED,
        [TLS_FAILURE_CERT_REVOKED] = STAT_UTLS_UNTRUSTED,
        [TLS_FAILURE_PROTOCOL] = STAT_UTLS_PROTOCOL,
        [TLS_FAILURE_INTERNAL] = STAT_UTLS_INTERNAL,
    };
    bool closed = tls_engine_peer_alert(eng) == 0; /* close_notify */
    return closed ? STAT_UTLS_CLOSED : map[tls_engine_failure(eng)];
}

void utls_log_allowance(const char *backend, const struct endpoint *endpoint, enum tls_hint hint)
{
    static _Thread_local struct log_limit limit;
    uint32_t suppressed = 0;
    if (hint != TLS_HINT_NONE && log_limit_pass(&limit, 1, &suppressed)) {
        log_warn("an endpoint needs a TLS option",
                 "backend=%s endpoint=%s reason=\"it %s; %s\" more=%u", backend,
                 endpoint_text(endpoint), tls_hint_symptom(hint), tls_hint_remedy(hint),
                 suppressed);
    }
}
