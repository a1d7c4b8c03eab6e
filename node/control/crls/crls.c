/*
 * Decides which node fetches each revocation list and when, and reports the failures.
 */
#include "node/control/crls/crls_int.h"

#include "gossip/core/gossip.h"
#include "node/base/ascii.h"
#include "node/base/capability.h"
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/shared_value.h"
#include "node/base/timesrc.h"
#include "node/control/config/settings.h"
#include "node/control/module/findings.h"
#include "node/control/module/module.h"
#include "node/control/routing/reservation.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_int.h"
#include "node/control/status/status.h"
#include "node/control/traffic/reports.h"
#include "node/control/traffic/tier.h"
#include "store/writer.h"

#include <stdio.h>
#include <string.h>

enum {
    SCOPE_FETCHES_MAX = 4,
    FETCHES_SHARED = 64, /* beyond these, a scope gets only one */
    FETCHES_MAX = 512,
    SCOPE_REPORTS_MAX = 32,
    WAIT_MIN_MS = 1000,
    RETRY_MAX_MS = 300 * 1000,
    STANDBY_MAX_MS = 15 * 1000,
    LONG_FAILURE_MS = 24 * 3600 * 1000,
    TURN_MS = 20,
    LOG_BURST = 5,
    SUBJECT_SIZE = OBJECT_ID_MAX + 2 * SHA256_BYTES + 16,
    /* A scope pays with time for each request, and for a new list, which all nodes store. */
    CREDIT_MS = 256 * 1000,
    REQUEST_MS = 100,
    STORED_BYTES_PER_MS = 64,
    RECEIVED_BYTES_PER_MS = 1024,
};

/* ---- errors ---- */

static const char *subject_of(const struct crl_feed *feed, size_t source, char out[SUBJECT_SIZE])
{
    char key[2 * SHA256_BYTES + 1] = "";
    (void)hex_encode(feed->key, SHA256_BYTES, key);
    (void)snprintf(out, SUBJECT_SIZE, "%s\tcrl\t%s\t%zu", feed->scope->name, key, source);
    return out;
}

/* Returns {error: [node names]}, or NULL. */
static json_t *errors_of(const struct crls *crls, const struct crl_feed *feed, size_t source)
{
    char subject[SUBJECT_SIZE];
    return reports_about(tier_reports(crls->control->tier), subject_of(feed, source, subject));
}

static struct crl_feed *find_feed(const struct crls *crls, const char *name, const uint8_t *key)
{
    const struct crl_scope *scope = crl_scope_find(crls->control->routing, name);
    struct crl_feed *feed = NULL;
    if (scope != NULL) {
        HASH_FIND(hh, scope->feeds, key, SHA256_BYTES, feed);
    }
    return feed;
}

/* crls->reports maps the subject to [scope, the feed's key, source]. */
static void publish_error(struct crls *crls, struct crl_account *account, struct crl_feed *feed,
                          size_t number)
{
    struct crl_source *source = &feed->sources[number];
    char subject[SUBJECT_SIZE];
    bool is_known = json_object_get(crls->reports, subject_of(feed, number, subject)) != NULL;
    source->is_reported =
        (is_known || account->reports < SCOPE_REPORTS_MAX) &&
        reports_publish(tier_reports(crls->control->tier), subject, source->error);
    if (source->is_reported && !is_known) {
        account->reports++;
        json_t *key = json_stringn_nocheck((const char *)feed->key, SHA256_BYTES);
        (void)json_object_set_new(crls->reports, subject,
                                  json_pack("[s,o,i]", account->name, key, (int)number));
    }
}

/* Withdraws the reports of errors that have ended, also with their feed. */
static void withdraw_errors(struct crls *crls)
{
    const char *subject;
    json_t *entry;
    void *next;
    json_object_foreach_safe(crls->reports, next, subject, entry)
    {
        const char *name = json_string_value(json_array_get(entry, 0));
        const struct crl_feed *feed =
            find_feed(crls, name, (const uint8_t *)json_string_value(json_array_get(entry, 1)));
        if ((feed == NULL ||
             !feed->sources[json_integer_value(json_array_get(entry, 2))].is_reported) &&
            reports_publish(tier_reports(crls->control->tier), subject, "")) {
            crl_account_use(crls, name)->reports--;
            (void)json_object_del(crls->reports, subject);
        }
    }
}

static void clear_error(struct crl_source *source)
{
    MEM_FREE(source->error);
    source->failures = 0;
    source->is_reported = false;
}

static void end_fetch(struct crls *crls, struct crl_account *account, struct crl_feed *feed,
                      size_t number, const char *error)
{
    static struct log_limit limit;
    struct crl_source *source = &feed->sources[number];
    uint32_t suppressed = 0;
    source->is_running = false;
    source->ended_ms = time_mono_ms();
    crls->fetch_counts[error == NULL]++;
    if (error == NULL) {
        clear_error(source);
        return;
    }
    if (source->failures++ == 0) {
        source->failing_since_ms = source->ended_ms;
        if (log_limit_pass(&limit, LOG_BURST, &suppressed)) {
            log_warn("cannot fetch a CRL", "namespace=%s url=%s reason=\"%s\" more=%u",
                     account->name, source->url, error, suppressed);
        }
    }
    mem_free(source->error);
    source->error = mem_strdup(error);
    publish_error(crls, account, feed, number);
}

/* ---- who fetches ---- */

/* A rendezvous hash, so that a change of the members moves few scopes. */
static void rank_members(const struct crls *crls, struct crl_account *account)
{
    const struct gossip *core = crls->control->core;
    uint64_t scores[CRL_FETCHERS + 1];
    const struct gossip_member *best[CRL_FETCHERS + 1];
    size_t count = 0;
    for (size_t i = 0; i < gossip_member_count(core); i++) {
        const struct gossip_member *member = gossip_member_at(core, i);
        if (member->is_self ? !crls->control->is_ready
                            : member->state != MEMBER_ALIVE || !member->ready ||
                                  !version_supports(member->version, CAPABILITY_REQUESTED_CERTS)) {
            continue;
        }
        uint64_t score = hash_sip64(member->id, 0, account->name, strlen(account->name));
        size_t place = count;
        for (; place > 0 && score > scores[place - 1]; place--) {
            scores[place] = scores[place - 1];
            best[place] = best[place - 1];
        }
        scores[place] = score;
        best[place] = member;
        count += count < CRL_FETCHERS;
    }
    account->fetcher_count = count;
    account->rank = count > 0 ? CRL_FETCHERS : 0; /* nodes that are not ready may have clients */
    for (size_t i = 0; i < count; i++) {
        memcpy(account->fetchers[i], best[i]->name, GOSSIP_NAME_MAX);
        if (best[i]->is_self) {
            account->rank = i;
        }
    }
}

/* Whether each of the scope's first `count` fetchers reports an error. */
static bool fetchers_fail(const struct crls *crls, const struct crl_account *account,
                          const struct crl_feed *feed, size_t source, size_t count)
{
    json_t *errors = count > 0 ? errors_of(crls, feed, source) : NULL;
    unsigned failing = 0;
    for (void *at = json_object_iter(errors); at != NULL; at = json_object_iter_next(errors, at)) {
        const json_t *nodes = json_object_iter_value(at);
        for (size_t i = 0; i < json_array_size(nodes); i++) {
            for (size_t j = 0; j < count; j++) {
                const char *name = json_string_value(json_array_get(nodes, i));
                failing |= (unsigned)(strcmp(name, account->fetchers[j]) == 0) << j;
            }
        }
    }
    json_decref(errors);
    return failing == (1U << count) - 1;
}

/* ---- fetching ---- */

/* A node that cannot share a list reports that, so that the next one fetches it too. */
static int check_storage(const struct control *control, struct err_info *err)
{
    struct store_health disk;
    if (!control_disk_is_writable(control, &disk)) {
        return err_set(err, RC_NO_SPACE, "the node cannot store the list on its disk");
    }
    return gossip_check_writes(control->core, err);
}

static void on_job_done(void *arg, struct crl_job *job)
{
    struct crls *crls = arg;
    struct crl_account *account = crl_account_use(crls, job->scope);
    struct crl_feed *feed = find_feed(crls, job->scope, job->feed);
    crls->running--;
    account->running--;
    crls->has_news = account->is_due = true;
    account->paid_ms = MAX(account->paid_ms, time_mono_ms()) + REQUEST_MS +
                       job->received_bytes / RECEIVED_BYTES_PER_MS;
    if (feed == NULL) {
        return;
    }
    bool is_new = false;
    int rc = job->list != NULL ? crl_rows_offer(crls, account, job->list, &is_new, &job->error)
                               : RC_PEER;
    if (is_new) {
        account->paid_ms += MAX(job->list->size / STORED_BYTES_PER_MS, (size_t)WAIT_MIN_MS);
        log_info("a fetched CRL takes effect", "namespace=%s url=%s entries=%zu", account->name,
                 feed->sources[job->source].url, job->list->entry_count);
    }
    if (rc == RC_OK && job->list->period.until_s <= (int64_t)(time_wall_ms() / 1000)) {
        rc = err_set(&job->error, RC_INVALID, "the server's list has expired");
    }
    if (rc == RC_OK) {
        rc = check_storage(crls->control, &job->error);
    }
    end_fetch(crls, account, feed, job->source, rc == RC_OK ? NULL : job->error.text);
}

static void start_fetch(struct crls *crls, struct crl_account *account, struct crl_feed *feed,
                        size_t number)
{
    struct err_info err = {0};
    if (crls->fetcher == NULL) {
        crls->fetcher = crl_fetcher_start(crls->control, on_job_done, crls, &err);
    }
    if (crls->fetcher == NULL) {
        end_fetch(crls, account, feed, number, err.text);
        return;
    }
    struct crl_job *job = mem_new(sizeof(*job));
    job->scope = mem_strdup(account->name);
    memcpy(job->feed, feed->key, sizeof(job->feed));
    job->source = number;
    job->url = mem_strdup(feed->sources[number].url);
    job->ca = feed->users->ca != NULL ? mem_strdup(feed->users->ca) : NULL;
    job->trust = shared_ref(feed->trust);
    job->writer = feed->writer;
    job->is_restricted =
        egress_restricts_provider(crls->control->routing, account->name, feed->writer);
    feed->sources[number].is_running = true;
    crls->running++;
    account->running++;
    crl_fetcher_submit(crls->fetcher, job);
}

struct clocks {
    uint64_t mono_ms;
    int64_t wall_ms;
};

/* At the latest, half of the time that the first list had left after the previous fetch. */
static uint64_t due_ms(const struct crl_feed *feed, const struct crl_source *source,
                       struct clocks now)
{
    if (source->ended_ms == 0) {
        return 0;
    }
    uint64_t wait_ms = feed->interval_ms;
    if (source->failures > 0) {
        uint64_t retry_ms = (uint64_t)WAIT_MIN_MS << MIN(source->failures - 1, 16U);
        wait_ms = MIN(wait_ms, MIN(retry_ms, (uint64_t)RETRY_MAX_MS));
    }
    int64_t ended_wall_ms = now.wall_ms - (int64_t)(now.mono_ms - source->ended_ms);
    for (size_t i = 0; i < feed->lists->count; i++) {
        int64_t until_s = feed->lists->lists[i]->period.until_s;
        if (until_s != INT64_MAX && until_s * 1000 > ended_wall_ms) {
            wait_ms = MIN(wait_ms, (uint64_t)(until_s * 1000 - ended_wall_ms) / 2);
        }
    }
    return source->ended_ms + MAX(wait_ms, (uint64_t)WAIT_MIN_MS);
}

static bool is_own_task(const struct crls *crls, const struct crl_account *account,
                        struct crl_feed *feed, size_t number, uint64_t now_ms)
{
    struct crl_source *source = &feed->sources[number];
    if (account->rank == 0) {
        return true;
    }
    if (account->rank < CRL_FETCHERS && now_ms >= source->standby_until_ms) {
        if (fetchers_fail(crls, account, feed, number, account->rank)) {
            return true;
        }
        /* Without a list, clients wait for it. */
        source->standby_until_ms =
            now_ms +
            (feed->lists->count > 0 ? MIN(feed->interval_ms, (uint64_t)STANDBY_MAX_MS) : 0);
    }
    return false;
}

/* Starts the fetch that has been due longest. Returns false if there is none. */
static bool start_next(struct crls *crls, struct crl_account *account,
                       const struct crl_scope *scope, bool may_start)
{
    const struct clocks now = {time_mono_ms(), (int64_t)time_wall_ms()};
    struct crl_feed *first = NULL;
    size_t first_number = 0;
    uint64_t first_ms = now.mono_ms + 1;
    for (struct crl_feed *feed = scope->feeds; feed != NULL; feed = feed->hh.next) {
        crl_feed_summarize(feed);
        for (size_t i = 0; i < feed->source_count; i++) {
            struct crl_source *source = &feed->sources[i];
            uint64_t at_ms = source->is_running ? UINT64_MAX : due_ms(feed, source, now);
            if (source->error != NULL && !is_own_task(crls, account, feed, i, now.mono_ms)) {
                clear_error(source);
            } else if (may_start && at_ms < first_ms &&
                       is_own_task(crls, account, feed, i, now.mono_ms)) {
                first = feed;
                first_number = i;
                first_ms = at_ms;
            }
        }
    }
    if (first != NULL) {
        start_fetch(crls, account, first, first_number);
    }
    return first != NULL;
}

static bool has_room(const struct crls *crls, const struct crl_account *account)
{
    return account->running < SCOPE_FETCHES_MAX &&
           crls->running < (account->running == 0 ? FETCHES_MAX : FETCHES_SHARED) &&
           account->paid_ms < time_mono_ms() + CREDIT_MS;
}

static void advance(struct crls *crls, bool all)
{
    struct control *control = crls->control;
    /* Without the routes, every list would seem unused. */
    if (crls->is_stopped || settings_api_only(control->settings) || control->proxy == NULL) {
        return;
    }
    struct tls_watch *watch = &control->routing->certs.watch;
    all |= watch->has_new_feed;
    crls->has_news = watch->has_new_feed = false;
    crls->next_turn_ms = time_mono_ms() + TURN_MS;
    crl_scopes_sweep(watch);
    for (const struct crl_scope *scope = watch->scopes; scope != NULL; scope = scope->hh.next) {
        (void)crl_account_use(crls, scope->name);
    }
    bool may_write = control->may_generate && gossip_writable(control->core) &&
                     !gossip_is_paused(control->core) && !reservation_blocks(control);
    struct crl_account *account, *next;
    HASH_ITER (hh, crls->accounts, account, next) {
        if (!all && !account->is_due) {
            continue;
        }
        account->is_due = false;
        rank_members(crls, account);
        crl_rows_maintain(crls, account, may_write);
        const struct crl_scope *scope = crl_scope_find(control->routing, account->name);
        while (scope != NULL && start_next(crls, account, scope, has_room(crls, account))) {
        }
        if (scope == NULL && account->stored == NULL && account->running == 0 &&
            account->reports == 0 && account->paid_ms <= time_mono_ms()) {
            ASSERT(crls->accounts != NULL);
            HASH_DEL(crls->accounts, account);
            crl_account_free(account);
        }
    }
    withdraw_errors(crls);
}

/* ---- statuses and problems ---- */

static void crls_status(const void *self, const struct object *object)
{
    const struct crls *crls = self;
    const struct crl_feed *feed =
        crls->is_stopped ? NULL : crl_feed_of(crls->control->routing, object);
    for (size_t i = 0; feed != NULL && i < feed->source_count; i++) {
        const struct crl_source *source = &feed->sources[i];
        json_t *errors = errors_of(crls, feed, i);
        void *first = json_object_iter(errors);
        const json_t *nodes = first != NULL ? json_object_iter_value(first) : NULL;
        const char *error = first != NULL ? json_object_iter_key(first) : source->error;
        if (error != NULL) {
            status_warn(object,
                        mem_printf("spec.tls.clientAuth.crlUrls: cannot fetch %.200s: %s (on %s)",
                                   source->url, error,
                                   first != NULL ? json_string_value(json_array_get(nodes, 0))
                                                 : "this node"));
        }
        json_decref(errors);
    }
}

/* Whether a CA with clients lacks a list, or a list has passed the middle of its period. */
static bool needs_new_list(const struct crl_feed *feed)
{
    int64_t now_s = (int64_t)(time_wall_ms() / 1000);
    bool needs = feed->lists->count == 0;
    for (size_t i = 0; !needs && i < feed->lists->count; i++) {
        struct tls_period period = feed->lists->lists[i]->period;
        needs = now_s >= period.from_s / 2 + period.until_s / 2;
    }
    for (size_t i = 0; !needs && i < feed->trust->ca_count; i++) {
        const struct tls_client_ca *ca = &feed->trust->cas[i];
        needs = !ca->is_parent;
        for (size_t j = 0; needs && j < feed->lists->count; j++) {
            needs = !tls_crl_is_signed_by(feed->lists->lists[j], &ca->id);
        }
    }
    return needs;
}

static void find_feed_problems(const struct crls *crls, const struct crl_account *account,
                               struct crl_feed *feed, struct findings *findings)
{
    for (size_t i = 0; i < feed->source_count; i++) {
        const struct crl_source *source = &feed->sources[i];
        if (source->failures < 2 ||
            (time_mono_ms() < source->failing_since_ms + LONG_FAILURE_MS &&
             !needs_new_list(feed)) ||
            (source->is_reported &&
             !fetchers_fail(crls, account, feed, i, account->fetcher_count))) {
            continue;
        }
        crl_feed_summarize(feed);
        const struct problem_finding finding = {
            .code = PROBLEM_CrlFetchFailing,
            .severity = feed->lists->count == 0 ? SEVERITY_CRITICAL : SEVERITY_NONE,
            .kind = feed->first_user->kind->name,
            .subject = feed->first_user->id};
        findings_add(findings, &finding, "cannot fetch the CRL %.100s: %s", source->url,
                     source->error);
    }
}

static void crls_problems(void *self, struct findings *findings)
{
    const struct crls *crls = self;
    for (const struct crl_account *at = crls->accounts; at != NULL; at = at->hh.next) {
        const struct crl_scope *scope = at->reports > 0 && !crls->is_stopped
                                            ? crl_scope_find(crls->control->routing, at->name)
                                            : NULL;
        for (struct crl_feed *feed = scope != NULL ? scope->feeds : NULL; feed != NULL;
             feed = feed->hh.next) {
            find_feed_problems(crls, at, feed, findings);
        }
    }
}

static void crls_metrics(const void *self, struct buf *out)
{
    const struct crls *crls = self;
    static const char metric[] = "skein_crl_fetches_total";
    text_family(out, metric, "counter", "Requests of this node for clientAuth.crlUrls.");
    text_sample(out, metric, TEXT_LABELS("result", "failed"), crls->fetch_counts[false]);
    text_sample(out, metric, TEXT_LABELS("result", "ok"), crls->fetch_counts[true]);
    size_t count = 0;
    for (const struct crl_account *at = crls->accounts; at != NULL; at = at->hh.next) {
        count += crl_account_list_count(at);
    }
    text_gauge(out, "skein_crls_stored", "Fetched revocation lists that this node has stored.",
               count);
}

/* ---- the module ---- */

static int crls_start(struct control *control, struct err_info *err UNUSED)
{
    control->crls = mem_new(sizeof(struct crls));
    control->crls->control = control;
    control->crls->reports = json_object();
    return RC_OK;
}

static void crls_row_changed(void *self, const struct row *row, const struct row *old UNUSED)
{
    struct crls *crls = self;
    if (!crls->is_stopped) {
        crl_rows_apply(crls, row);
    }
}

static void crls_turn(void *self, struct control *control)
{
    struct crls *crls = self;
    if (crls->is_stopped || control->proxy == NULL ||
        !(crls->has_news || control->routing->certs.watch.has_new_feed)) {
        return;
    }
    if (time_mono_ms() >= crls->next_turn_ms) {
        advance(crls, false);
    }
    control_wake(control, TURN_MS);
}

static void crls_tick(void *self, struct control *control UNUSED)
{
    advance(self, true);
}

static void crls_stop(void *self)
{
    struct crls *crls = self;
    crls->is_stopped = true;
    crl_fetcher_stop(crls->fetcher);
    crls->fetcher = NULL;
}

static void crls_free(void *self)
{
    struct crls *crls = self;
    HASH_FREE_ALL(crls->accounts, crl_account_free);
    json_decref(crls->reports);
    mem_free(crls);
}

MODULE(crls) = {
    .start = crls_start,
    .row_changed = crls_row_changed,
    .turn = crls_turn,
    .tick = crls_tick,
    .problems = crls_problems,
    .status = crls_status,
    .metrics = crls_metrics,
    .stop = crls_stop,
    .free = crls_free,
};
