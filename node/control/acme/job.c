/*
 * One registration, order or batch of renewal checks. A job alternates between talking to the CA on
 * a thread of its own and replicating the result, so that the cluster has every key before the CA
 * relies on it:
 *
 *   account: save the key, register, save the result
 *   order:   charge the quota, prepare, save the order, complete, save the Certificate and result
 *   renewal: fetch the windows, save them
 *
 * The further steps of DNS-01 are in job_dns.c.
 * While the thread runs, it owns `session` and `record`.
 */
#include "node/control/acme/job.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "node/control/acme/acme.h"
#include "node/control/acme/dns01.h"
#include "node/control/acme/protocol.h"
#include "node/control/acme/schedule.h"
#include "node/control/cluster/row_seal.h"

#include <pthread.h>
#include <stdatomic.h>
#include <utlist.h>

enum {
    ORDER_RETRY_MAX_MS = 6 * 3600 * 1000,
    ORDER_WAIT_MAX_MS = 24 * 3600 * 1000, /* limits a Retry-After that is not a rate limit */
    OUTAGE_RETRY_MS = 10 * 1000,
    UNKNOWN_ACCOUNT_RETRIES = 3,
    ACCOUNT_RETRY_MAX_MS = 15 * 60 * 1000,
    LONG_PAUSE_MS = 20 * 1000,
    HOLD_MIN_MS = 10 * 1000,
    RESUMES_MAX = 8,
    MISSES_MAX = 3, /* attempts that end in 404, after which an order counts as gone */
    WRITE_RETRY_MS = 10 * 1000,
};

/* ---- the two kinds of steps ---- */

static void *thread_main(void *arg)
{
    struct acme_job *job = arg;
    if (!job->work(job->session, job->record) && acme_is_order(job->kind)) {
        if (job->session->failure == ACME_UNVALIDATED && !job->uses_dns &&
            !protocol_read_addresses(job->session, job->record)) {
            (void)host_look_up(job->session, job->record);
        }
        protocol_diagnose(job->session);
    }
    if (job->session != NULL) {
        session_disconnect(job->session);
    }
    job->work_done = true;
    return NULL;
}

/* Runs `work` on the job's thread, and then `next`. */
void job_start_work(struct acme_job *job, job_work work, job_step next)
{
    job->work = work;
    job->work_done = false;
    job->work_start_ms = time_mono_ms();
    job->next = next;
    if (pthread_create(&job->thread, NULL, thread_main, job) != 0) {
        job->work = NULL;
        if (job->session != NULL) {
            (void)session_fail(job->session, ACME_DEFERRED, "cannot start a thread");
        }
    }
}

static void abandon(struct acme_job *job, int rc)
{
    log_warn("cannot save ACME state", "record=%s reason=\"%s\"", job->record_id, rc_text(rc));
    job->acme->pause_end_ms = time_mono_ms() + WRITE_RETRY_MS;
    job->next = NULL;
}

static void on_written(void *arg, int rc, uint64_t revision, const char *text)
{
    struct acme_job *job = arg;
    (void)revision;
    (void)text;
    job->writing = false;
    job->acme->uncharged = job->acme->uncharged == job ? NULL : job->acme->uncharged;
    if (rc != RC_OK && rc != RC_TIMEOUT && rc != RC_CLOSED) { /* RC_TIMEOUT: a peer is slow */
        abandon(job, rc);
    }
}

/* After RC_BUSY the current step runs again. */
static void await_write(struct acme_job *job, int rc, job_step next)
{
    if (rc == RC_OK) {
        job->writing = true;
        job->next = next;
    } else if (rc != RC_BUSY) {
        abandon(job, rc);
    }
}

/* Writes the job's record together with `changes`, whose reference it takes, and then runs `next`.
 * If the cluster is busy, the current step runs again. */
void job_save(struct acme_job *job, json_t *changes, job_step next)
{
    (void)json_object_set(changes, job->record_id, job->record);
    await_write(job, records_write(&job->acme->records, changes, on_written, job), next);
}

void job_save_and_end(struct acme_job *job)
{
    job_save(job, json_object(), NULL);
}

/* ---- backoff ---- */

static uint64_t retry_interval(const struct acme_job *job)
{
    return acme_retry_interval(job->session->config);
}

uint64_t job_backoff(uint64_t first_ms, uint64_t doublings, uint64_t max_ms)
{
    uint64_t ms = first_ms << MIN(doublings, UINT64_C(20));
    ms = MIN(ms, max_ms);
    return ms + rng_secret_u64() % (ms / 10 + 1);
}

/* The consecutive failures of a record under the current Settings. */
uint64_t job_failures(const struct acme_job *job, const json_t *record)
{
    const json_t *retry = json_object_get(record, "retry");
    return text_at_is(retry, "config", job->config_digest) ? field_number(retry, "failures") : 0;
}

uint64_t job_outage_interval(const struct acme_job *job)
{
    return MIN(retry_interval(job), (uint64_t)OUTAGE_RETRY_MS);
}

static json_t *new_retry(const struct acme_job *job, uint64_t delay_ms)
{
    json_t *retry = json_pack("{s:s,s:s}", "config", job->config_digest, "directory",
                              job->session->config->directory);
    field_set_number(retry, "at", time_wall_ms() + delay_ms);
    return retry;
}

/* Records the result of the attempt and the delay before the next one. Returns the new member. */
json_t *job_set_retry(const struct acme_job *job, uint64_t delay_ms)
{
    json_t *retry = new_retry(job, delay_ms);
    if (job->session->failure != ACME_OK) {
        field_set_number(retry, "failures", job_failures(job, job->record) + 1);
        field_set_text(retry, "error", job->session->error);
    }
    (void)json_object_set_new(job->record, "retry", retry);
    return retry;
}

/* Stops all orders until a registration succeeds again. */
static void suspend_account(const struct acme_job *job)
{
    uint64_t delay_ms =
        job_backoff(job_outage_interval(job), job_failures(job, job->record), ACCOUNT_RETRY_MAX_MS);
    uint64_t asked_ms = MIN(job->session->retry_after_ms, (uint64_t)ACME_PAUSE_MAX_MS);
    (void)json_object_del(job->record, "registered");
    field_set_number(job_set_retry(job, MAX(delay_ms, asked_ms)), "isLong",
                     asked_ms + time_mono_ms() - job->work_start_ms > LONG_PAUSE_MS);
}

static bool suggests_outage(enum acme_failure failure)
{
    return failure == ACME_UNAVAILABLE || failure == ACME_UNREACHABLE;
}

/* A CA that is down needs time, but a lost account can be registered again at once. */
static uint64_t recovery_delay(const struct acme_job *job)
{
    long status = job->session->status;
    return status == 0 || status == 429 || status >= 500 ? job_outage_interval(job) : 0;
}

static void save_result(struct acme_job *job)
{
    json_t *changes = json_copy(job->changes);
    const json_t *current = acme_account(job->acme, job->issuer);
    /* The error of an order may concern only its host. A request for the account, which names no
     * host, decides whether all orders pause. New orders use up quotas, so a refused one delays
     * that request. */
    if (job->route_id != NULL && suggests_outage(job->session->failure) &&
        field_exists(current, "registered")) {
        json_t *account = json_deep_copy(current);
        uint64_t delay_ms = field_exists(job->record, "order") ? 0 : recovery_delay(job);
        (void)json_object_del(account, "registered");
        (void)json_object_set_new(account, "retry", new_retry(job, delay_ms));
        (void)json_object_set_new(changes, job->issuer->account_id, account);
    }
    job_save(job, changes, NULL);
}

/* ---- the account ---- */

static void register_account(struct acme_job *job);

static void save_next_key(struct acme_job *job)
{
    job_save(job, json_object(), register_account);
}

static void finish_account(struct acme_job *job)
{
    if (job->session->failure == ACME_ACCOUNT_REFUSED && field_exists(job->record, "url") &&
        !field_exists(job->record, "nextKey") &&
        json_object_set_new(job->record, "nextKey", jose_generate_key()) == 0) {
        log_warn("the CA refuses the ACME account; registering a new one",
                 "account=%s reason=\"%s\"", text_at(job->record, "url"), job->session->error);
        job->next = save_next_key;
        return;
    }
    if (job->session->failure == ACME_OK) {
        field_set_text(job->record, "registered", job->config_digest);
        (void)json_object_del(job->record, "retry");
    } else {
        log_warn("ACME registration failed", "reason=\"%s\"", job->session->error);
        suspend_account(job);
    }
    if (job->session->failure == ACME_UNREACHABLE) {
        field_set_number(job->record, "handovers", field_number(job->record, "handovers") + 1);
    }
    job->next = save_result;
}

static void register_account(struct acme_job *job)
{
    job_start_work(job, protocol_register, finish_account);
}

static void begin_account(struct acme_job *job)
{
    if (field_exists(acme_account(job->acme, job->issuer), "key")) {
        register_account(job);
        return;
    }
    (void)json_object_set_new(job->record, "key", jose_generate_key());
    job_save(job, json_object(), register_account);
}

/* ---- an order ---- */

/* Shortens a delay so that further attempts fit in before a certificate expires. */
static uint64_t fit_before(uint64_t delay_ms, uint64_t not_after_ms, uint64_t min_ms)
{
    uint64_t now_ms = time_wall_ms();
    uint64_t max_ms = not_after_ms > now_ms ? (not_after_ms - now_ms) / 4 : UINT64_MAX;
    max_ms = MAX(max_ms, min_ms);
    return MIN(delay_ms, max_ms);
}

static bool can_resume(const struct acme_job *job, uint64_t failures)
{
    enum acme_failure failure = job->session->failure;
    json_t *order = json_object_get(job->record, "order");
    uint64_t misses = failure == ACME_MISSING ? field_number(order, "misses") + 1 : 0;
    field_set_number(order, "misses", misses);
    return failure != ACME_REJECTED && failure != ACME_UNVALIDATED && misses < MISSES_MAX &&
           (failures + 1) % RESUMES_MAX != 0;
}

/* Adds earlier validation errors to the message. They are often the cause of the later error. */
static void add_validation_errors(json_t *retry, json_t *validation)
{
    const char *type;
    json_t *error;
    json_object_foreach(validation, type, error)
    {
        const char *text = text_of(json_object_get(validation, type));
        if (strstr(text_at(retry, "error"), text) == NULL) {
            (void)json_object_set_new(
                retry, "error", json_sprintf("%s; earlier, %s", text_at(retry, "error"), text));
        }
    }
    (void)json_object_set_new(retry, "validation", validation);
}

/* Whether the host is probably not the cause, so that the next attempt need not wait long. */
static bool retries_soon(const struct acme_session *session, uint64_t failures)
{
    if (session_problem_is(session, "accountDoesNotExist")) {
        return failures < UNKNOWN_ACCOUNT_RETRIES;
    }
    return failures == 0 && (suggests_outage(session->failure) || session_is_throttled(session));
}

/* A rate limit binds in full. Any other Retry-After must leave time to renew the certificate. */
static json_t *set_order_retry(const struct acme_job *job, uint64_t delay_ms)
{
    const struct acme_session *session = job->session;
    uint64_t asked_ms = fit_before(MIN(session->retry_after_ms, (uint64_t)ORDER_WAIT_MAX_MS),
                                   job->not_after_ms, retry_interval(job));
    json_t *retry = job_set_retry(job, MAX(delay_ms, asked_ms));
    uint64_t now_ms = time_wall_ms(), end_ms = now_ms + session->retry_after_ms;
    bool is_limited = session->status < 500 && session_problem_is(session, "rateLimited");
    if (is_limited) {
        field_set_number(retry, "retryAfter", end_ms);
        field_set_number(value_child(job->record, "limited"), session->config->directory, end_ms);
        const char *scope = acme_limit_scope(session->error, job->host);
        if (scope != NULL) {
            acme_limit_record(job->issuer, scope,
                              end_ms > now_ms ? end_ms : now_ms + retry_interval(job),
                              job->changes);
        }
    }
    /* Another CA helps against outages and rate limits, but not against a host that fails. */
    bool is_temporary = session->failure != ACME_REJECTED && session->failure != ACME_UNVALIDATED;
    if ((is_limited || is_temporary) && !job->has_dns_error && job->issuer == job->issuer->first) {
        field_set_number(retry, "firstCaFailed", 1);
    }
    if (job->has_provider_error) {
        field_set_number(retry, "providerFailed", 1);
    }
    bool is_outage =
        is_temporary && (field_number(retry, "failures") > 1 || asked_ms > LONG_PAUSE_MS);
    if (is_limited || is_outage) {
        field_set_number(retry, "otherAt",
                         job->issuer == job->issuer->first ? 0 : now_ms + delay_ms);
    }
    return retry;
}

/* Returns the type to try after a failed validation, or NULL if there is no choice. With a DNS
 * provider, every second attempt uses DNS-01. */
static const char *next_challenge(const struct acme_job *job, uint64_t failures)
{
    if (job->session->config->challenge != SKEIN__ACME__CHALLENGE__Auto || job->host[0] == '*') {
        return NULL;
    }
    if (job->uses_dns) {
        return failures / 2 % 2 == 0 ? ACME_HTTP_01 : ACME_TLS_ALPN_01;
    }
    return job->provider != NULL ? ACME_DNS_01
                                 : protocol_other_challenge(text_at(job->record, "type"));
}

static void count_validation(const struct acme_job *job, bool is_valid)
{
    for (size_t i = 0; i < ACME_CHALLENGE_TYPES && !job->has_dns_error; i++) {
        job->acme->validations[i][is_valid] +=
            text_at_is(job->record, "type", acme_challenge_types[i]);
    }
}

void job_fail_order(struct acme_job *job)
{
    const struct acme_session *session = job->session;
    uint64_t failures = job_failures(job, job->record), first_ms = retry_interval(job);
    uint64_t delay_ms = job_backoff(first_ms, failures > 0 ? failures - 1 : 0, ORDER_RETRY_MAX_MS);
    delay_ms = fit_before(delay_ms, job->not_after_ms, first_ms);
    log_warn("ACME order failed", "route=%s host=%s reason=\"%s\"", job->route_id,
             text_at(job->record, "host"), session->error);
    job->acme->failed++;
    const json_t *earlier = json_object_get(json_object_get(job->record, "retry"), "validation");
    json_t *validation =
        failures > 0 && json_is_object(earlier) ? json_deep_copy(earlier) : json_object();
    if (session->failure == ACME_UNVALIDATED) {
        const char *type = text_at(job->record, "type");
        bool is_first = json_object_size(validation) == 0;
        field_set_text(validation, type, session->error);
        count_validation(job, false);
        const char *next = next_challenge(job, failures);
        job_forget_addresses(job, next == NULL || !is_first);
        if (next != NULL) {
            field_set_text(job->record, "type", next);
            delay_ms = is_first ? 0 : delay_ms;
        }
    } else if (retries_soon(session, failures)) {
        delay_ms = recovery_delay(job);
    }
    if (!can_resume(job, failures)) {
        record_drop_order(job->record);
    }
    add_validation_errors(set_order_retry(job, delay_ms), validation);
    job->next = save_result;
}

/* Renewals are exempt from the quota, so a CA that declares each new certificate due must not cause
 * a loop. The hold after an order doubles for as long as that goes on. */
static void finish_order(struct acme_job *job)
{
    log_info("ACME certificate issued", "route=%s host=%s", job->route_id,
             text_at(job->record, "host"));
    job->acme->issued++;
    if (record_needs_validation(job->record)) {
        count_validation(job, true);
    }
    const json_t *order = json_object_get(job->record, "order");
    const json_t *previous = json_object_get(job->record, "issued");
    bool is_rapid = job->renew_ms != 0 && job->renew_ms <= field_number(previous, "holdUntil");
    uint64_t rapid = is_rapid ? field_number(previous, "rapid") + 1 : 0;
    uint64_t hold_ms = fit_before(job_backoff(retry_interval(job), rapid, UINT64_MAX),
                                  field_number(order, "notAfter"),
                                  MIN(retry_interval(job), (uint64_t)HOLD_MIN_MS));
    json_t *issued = json_pack("{s:s}", "fingerprint", text_at(order, "fingerprint"));
    field_set_number(issued, "holdUntil", time_wall_ms() + hold_ms);
    field_set_number(issued, "rapid", rapid);
    (void)json_object_set_new(job->record, "issued", issued);
    job_learn_addresses(job);
    record_drop_order(job->record);
    (void)job_set_retry(job, hold_ms);
    job->next = save_result;
}

int job_store_certificate(struct acme_job *job, const char *issuer,
                          const struct tls_cert_source *pair, job_step next, struct err_info *err)
{
    struct control *control = job->acme->control;
    char id[ACME_ID_SIZE], annotation_key[] = ACME_ANNOTATION;
    if (field_exists(job->record, "leaf")) {
        (void)snprintf(id, sizeof(id), ACME_ISSUED_PREFIX "%s/%s", job->namespace_,
                       job->entry->name);
        job_save(job,
                 json_pack("{s:{s:s,s:s,s:s,s:O}}", id, "chain", pair->chain, "key", pair->key,
                           "issuer", issuer, "leaf", json_object_get(job->record, "leaf")),
                 next);
        return RC_OK;
    }
    acme_certificate_id(job->namespace_, text_at(job->record, "host"), id);
    Skein__Pair annotation = SKEIN__PAIR__INIT, *annotations = &annotation;
    annotation.key = annotation_key;
    annotation.value = unconst(issuer);
    Skein__Metadata metadata = SKEIN__METADATA__INIT;
    metadata.namespace_ = job->namespace_;
    metadata.name = id + strlen(job->namespace_) + 1;
    metadata.annotations = &annotations;
    metadata.n_annotations = 1;
    Skein__CertificateSpec spec = SKEIN__CERTIFICATE_SPEC__INIT;
    spec.chain = unconst(pair->chain);
    spec.key = unconst(pair->key);
    Skein__Certificate certificate = SKEIN__CERTIFICATE__INIT;
    certificate.metadata = &metadata;
    certificate.spec = &spec;
    const struct admin_change change = {.kind = kind_by_name("Certificate"),
                                        .id = id,
                                        .message = &certificate.base,
                                        .is_generated = true};
    int rc = control->ops->commit(control, &change, 1,
                                  (struct admin_wait){ADMIN_ACK_ALL, ADMIN_ACK_DEFAULT_MS},
                                  on_written, job, err);
    if (rc != RC_OK && rc != RC_BUSY) {
        return rc;
    }
    await_write(job, rc, next);
    return RC_OK;
}

/* The hosts of a request are validated in turn. Another job continues with the next one. */
static void pass_to_next_host(struct acme_job *job)
{
    if (record_needs_validation(job->record)) {
        count_validation(job, true);
    }
    json_t *order = json_object_get(job->record, "order");
    field_set_text(job->record, "host",
                   json_object_iter_key(json_object_iter(json_object_get(order, "pending"))));
    field_set_number(order, "next", 1);
    (void)json_object_del(order, "stalled");
    (void)json_object_del(job->record, "challenge");
    (void)json_object_del(job->record, "dns");
    (void)json_object_del(job->record, "pointsTo");
    (void)json_object_del(job->record, "retry");
    job->next = job_save_and_end;
}

static void save_certificate(struct acme_job *job)
{
    dns01_note_validation(job->record, false);
    if (job->session->failure != ACME_OK) {
        job_fail_order(job);
        return;
    }
    if (record_has_hosts_left(job->record)) {
        pass_to_next_host(job);
        return;
    }
    const struct tls_cert_source pair = {.chain = job->session->body.data,
                                         .key = text_at(job->record, "order.key")};
    struct err_info err = {0};
    if (job_store_certificate(job, job->session->config->directory, &pair, finish_order, &err) !=
        RC_OK) {
        (void)session_fail(job->session, ACME_DEFERRED, "cannot store the certificate: %s",
                           err.text);
        job_fail_order(job);
    }
}

void job_complete_order(struct acme_job *job)
{
    job_start_work(job, protocol_complete, save_certificate);
}

static void save_order(struct acme_job *job)
{
    if (job->session->failure != ACME_OK) {
        job_fail_order(job);
        return;
    }
    (void)json_object_del(json_object_get(job->record, "order"), "next");
    if (job->uses_dns && record_needs_validation(job->record)) {
        job_dns_present(job);
    } else {
        job_save(job, json_object(), job_complete_order);
    }
}

/* Steps of an order. */
void job_prepare_order(struct acme_job *job)
{
    job_start_work(job, protocol_prepare, save_order);
}

static void begin_order(struct acme_job *job)
{
    field_set_text(job->record, "type", job->challenge);
    record_drop_order(job->record);
    json_t *changes = json_object();
    if (job->is_prepaid) {
        /* This step can run twice, so it counts from the stored record. */
        const json_t *stored = json_object_get(job->acme->records.by_id, job->record_id);
        field_set_number(job->record, "prepaid", field_number(stored, "prepaid") + 1);
    } else if (!job->is_exempt) {
        (void)json_object_del(job->record, "prepaid");
        acme_quota_charge(job->acme, job->quota, changes);
    }
    if (!job->is_exempt || !job->has_window) {
        acme_account_charge(job->acme, job->issuer, changes);
    }
    job_save(job, changes, job->uses_dns ? job_dns_locate : job_prepare_order);
}

/* ---- renewal information ---- */

static void save_windows(struct acme_job *job)
{
    await_write(job, records_write(&job->acme->records, json_incref(job->record), on_written, job),
                NULL);
}

static void finish_renewal_check(struct acme_job *job)
{
    if (!job->work_done) { /* the thread did not start */
        (void)json_object_clear(job->record);
    }
    renewal_queue_finish(job->acme, job->issuer, job->session, job->record);
    job->next = json_object_size(job->record) > 0 ? save_windows : NULL;
}

static void begin_renewal_check(struct acme_job *job)
{
    job_start_work(job, renewal_fetch, finish_renewal_check);
}

/* ---- life cycle ---- */

struct acme_job *job_allocate(struct acme *acme, struct acme_issuer *issuer, struct acme_job **slot)
{
    struct acme_job *job = *slot = mem_new(sizeof(*job));
    job->acme = acme;
    job->slot = slot;
    job->issuer = issuer;
    job->kind = ACME_WORK_NONE;
    job->changes = json_object();
    if (issuer != NULL) {
        job->session = session_new(&issuer->config, acme_account(acme, issuer));
        job->session->node_settings = acme->control->settings;
    }
    memcpy(job->config_digest, acme->config_digest, ACME_DIGEST_SIZE);
    DL_APPEND2(acme->jobs, job, earlier, later);
    return job;
}

void acme_job_start_registration(struct acme *acme, struct acme_issuer *issuer)
{
    struct acme_job *job = job_allocate(acme, issuer, &issuer->account_job);
    job->record_id = mem_strdup(issuer->account_id);
    job->record = json_incref(job->session->account);
    job->next = begin_account;
}

void acme_job_start_renewal_check(struct acme *acme, struct acme_issuer *issuer, json_t *batch)
{
    struct acme_job *job = job_allocate(acme, issuer, &issuer->renewal_job);
    job->record_id = mem_strdup("renewal");
    job->record = batch;
    job->next = begin_renewal_check;
}

static void describe_predecessor(struct acme_job *job, const struct acme_target *target)
{
    job->is_exempt = target->is_exempt;
    job->is_prepaid = target->is_prepaid;
    job->renew_ms = target->is_early ? time_wall_ms() : target->renew_ms;
    job->not_after_ms = target->not_after_ms;
    job->has_window = target->issued_by == target->issuer && field_exists(target->renewal, "start");
    char *identifier =
        target->issued_by == target->issuer ? acme_chain_identifier(target->chain) : NULL;
    field_set_text(job->record, "replaces", identifier != NULL ? identifier : "");
    mem_free(identifier);
    /* A certificate from version 0.2 stays exempt when the first attempt fails. */
    if (!field_exists(job->record, "issued") && !target->resumes && target->is_exempt) {
        (void)json_object_set_new(job->record, "issued",
                                  json_pack("{s:s}", "fingerprint", target->fingerprint));
    }
}

static void describe_challenge(struct acme_job *job, const struct acme_target *target)
{
    job->challenge = target->challenge;
    job->provider = target->provider != NULL ? mem_strdup(target->provider->name) : NULL;
    job->uses_dns = target->uses_dns;
    bool has_worked =
        field_exists(job->record, "issued") && text_at_is(job->record, "type", ACME_DNS_01);
    job->may_skip_dns = !acme_dns_is_required(job->session->config, job->host) && !has_worked &&
                        job_failures(job, job->record) == 0;
}

static void describe_request(json_t *record, const struct acme_target *target)
{
    static const char *const outdated[] = {"retry", "limited", "check", "pointsTo"};
    for (size_t i = 0; target->is_edited && i < ARRAY_LEN(outdated); i++) {
        (void)json_object_del(record, outdated[i]);
    }
    if (target->is_edited) {
        record_drop_order(record);
    }
    field_set_text(record, "name", target->name);
    field_set_text(record, "host", target->host);
    (void)json_object_set_new(record, "leaf", acme_request_leaf(target->request));
}

void acme_job_start(struct acme *acme, struct acme_host *host, enum acme_work work,
                    const struct acme_target *target)
{
    struct acme_job *job = job_allocate(acme, unconst(target->issuer), &host->job);
    job->kind = work;
    job->entry = host;
    job->record_id = mem_strdup(target->record_id);
    job->namespace_ = mem_strdup(target->namespace_);
    job->route_id = mem_strdup(target->route_id);
    job->host = mem_strdup(target->host);
    job->record = target->record != NULL ? json_deep_copy(target->record)
                                         : json_pack("{s:s,s:s}", "namespace", target->namespace_,
                                                     "host", target->host);
    job->quota = mem_strdup(target->quota);
    if (target->request != NULL) {
        job->leaf = acme_request_leaf(target->request);
        describe_request(job->record, target);
    }
    if (!acme_is_order(work)) {
        job->next = work == ACME_WORK_SIGN ? job_begin_signing : job_begin_check;
        return;
    }
    acme->uncharged = target->resumes ? NULL : job;
    describe_predecessor(job, target);
    describe_challenge(job, target);
    job->owner_id = mem_strdup(job->record_id);
    job->next = target->resumes ? job_prepare_order : begin_order;
    if (target->resumes && value_at(job->record, "order.next") != NULL) {
        field_set_text(job->record, "type", job->challenge);
        (void)json_object_del(job->record, "dns");
        job->next = job->uses_dns ? job_dns_locate : job_prepare_order;
    } else if (target->resumes && job->uses_dns && value_at(job->record, "dns.presented") != NULL) {
        job->next = job_dns_check;
    }
}

static bool is_still_wanted(const struct acme_job *job)
{
    const struct acme *acme = job->acme;
    if (!(job->issuer != NULL ? acme->is_leader : acme->is_signer) ||
        strcmp(job->config_digest, acme->config_digest) != 0) {
        return false;
    }
    if (job->host == NULL || ((job->work != NULL || job->writing) && !job->may_be_unwanted)) {
        return true;
    }
    struct acme_target target;
    if (!acme_host_target(acme, job->entry->name, job->namespace_, &target)) {
        return false;
    }
    json_t *leaf = target.request != NULL ? acme_request_leaf(target.request) : NULL;
    bool is_same = leaf == NULL || json_equal(leaf, job->leaf);
    json_decref(leaf);
    return is_same && acme_same_issuers(target.issuer, job->issuer) &&
           (!job->uses_dns || target.provider != NULL);
}

bool acme_job_advance(struct acme_job *job)
{
    if (job->work != NULL && job->work_done) {
        (void)pthread_join(job->thread, NULL);
        job->work = NULL;
    }
    if (job->next != NULL && !is_still_wanted(job)) {
        if (job->session != NULL) {
            session_cancel(job->session);
        }
        job->next = NULL;
    }
    job->may_be_unwanted = false;
    if (job->work != NULL || job->writing) {
        return true;
    }
    if (job->next == NULL) {
        return false;
    }
    job->next(job);
    return true;
}

void acme_job_free(struct acme_job *job)
{
    struct acme *acme = job->acme;
    *job->slot = NULL;
    acme->uncharged = acme->uncharged == job ? NULL : acme->uncharged;
    DL_DELETE2(acme->jobs, job, earlier, later);
    if (job->host != NULL) {
        acme_host_touch(acme, job->entry->name, NULL);
    }
    if (job->work != NULL) {
        if (job->session != NULL) {
            session_cancel(job->session);
        }
        (void)pthread_join(job->thread, NULL);
    }
    json_decref(job->record);
    json_decref(job->changes);
    if (job->session != NULL) {
        session_free(job->session);
    }
    mem_free(job->record_id);
    mem_free(job->route_id);
    mem_free(job->host);
    mem_free(job->quota);
    secret_text_free(job->key);
    json_decref(job->leaf);
    mem_free(job->provider);
    mem_free(job->owner_id);
    mem_free(job->namespace_);
    mem_free(job);
}

bool acme_works_on(const struct acme *acme, const char *record_id)
{
    for (const struct acme_job *job = acme->jobs; job != NULL; job = job->later) {
        if (job->owner_id != NULL && strcmp(job->owner_id, record_id) == 0) {
            return true;
        }
    }
    return false;
}
