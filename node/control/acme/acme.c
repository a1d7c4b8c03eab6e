/*
 * Follows Settings and routes, and starts the jobs that are due; see the header.
 */
#include "node/control/acme/acme.h"
#include "gossip/net/gossip_net.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/acme/protocol.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/cluster/facts.h"
#include "node/control/config/settings.h"
#include "node/control/module/module.h"
#include "store/writer.h"

enum { JOB_TICK_MS = 10, SCAN_INTERVAL_MS = 100 };

/* ---- following changes ---- */

static void set_config(struct acme *acme, const struct object *settings)
{
    const Skein__SettingsSpec *spec =
        settings != NULL ? (const void *)settings->message->spec : NULL;
    const Skein__Acme *config = spec != NULL ? spec->acme : NULL;
    char previous_digest[ACME_DIGEST_SIZE];
    memcpy(previous_digest, acme->config_digest, ACME_DIGEST_SIZE);
    acme->config = NULL;
    acme->config_digest[0] = acme->account_id[0] = '\0';
    if (config == NULL || config->directory == NULL) {
        return;
    }
    acme->config = config;
    uint8_t *packed = mem_new(protobuf_c_message_get_packed_size(&config->base));
    size_t len = protobuf_c_message_pack(&config->base, packed);
    acme_digest(packed, len, acme->config_digest);
    mem_wipe(packed, len);
    mem_free(packed);
    if (strcmp(previous_digest, acme->config_digest) != 0) {
        acme->renewal_pause_end_ms = acme->renewal_outages = 0;
    }

    /* A binding cannot be changed, so another key identifier needs another account. */
    char digest[ACME_DIGEST_SIZE];
    char *identity =
        mem_printf("%s %s", config->directory,
                   config->eab != NULL && config->eab->key_id != NULL ? config->eab->key_id : "");
    acme_digest(identity, strlen(identity), digest);
    mem_free(identity);
    (void)snprintf(acme->account_id, ACME_ID_SIZE, "account/%s", digest);
}

static void acme_object_changed(void *self, const struct objects_change *change)
{
    struct acme *acme = self;
    const struct object *object = change->now != NULL ? change->now : change->before;
    if (object == NULL) {
        return;
    }
    wildcard_index_change(acme->wildcards, change);
    if (object->kind->descriptor == &skein__settings__descriptor) {
        set_config(acme, change->now);
    } else if (object->kind->descriptor == &skein__route__descriptor) {
        if (change->now != NULL && acme_is_requested((const void *)object->message->spec)) {
            field_set_text(acme->routes, object->id, object->message->metadata->namespace_);
        } else {
            (void)json_object_del(acme->routes, object->id);
        }
    }
}

static void acme_row_changed(void *self, const struct row *row, const struct row *old UNUSED)
{
    struct acme *acme = self;
    records_apply(&acme->records, row);
    change_mark(CHANGE_ACME);
}

/* ---- scheduling ---- */

static void start_job(struct acme *acme, const struct acme_target *target)
{
    for (size_t i = 0; i < ACME_ORDERS_MAX; i++) {
        if (acme->jobs[i] == NULL) {
            acme->jobs[i] = acme_job_new(acme, target);
            (void)uv_timer_start(&acme->timer, control_on_wakeup, JOB_TICK_MS, JOB_TICK_MS);
            return;
        }
    }
}

static void start_renewal_check(struct acme *acme, const struct renewal_queue *queue)
{
    if (queue->count > 0 && acme->jobs[ACME_RENEWAL_JOB] == NULL &&
        time_mono_ms() >= acme->renewal_pause_end_ms) {
        acme->jobs[ACME_RENEWAL_JOB] =
            acme_job_new_renewal_check(acme, renewal_queue_batch(queue, acme));
        (void)uv_timer_start(&acme->timer, control_on_wakeup, JOB_TICK_MS, JOB_TICK_MS);
    }
}

static void start_cleanup(struct acme *acme)
{
    const char *txt_id =
        acme->jobs[ACME_CLEANUP_JOB] == NULL ? acme_next_txt_to_remove(acme) : NULL;
    if (txt_id != NULL) {
        acme->jobs[ACME_CLEANUP_JOB] = acme_job_new_cleanup(acme, txt_id);
        (void)uv_timer_start(&acme->timer, control_on_wakeup, JOB_TICK_MS, JOB_TICK_MS);
    }
}

static bool is_due(const struct acme *acme, const struct acme_target *target, uint64_t now_ms)
{
    return now_ms >= target->renew_ms && now_ms >= acme_retry_time(acme, target->record) &&
           (target->is_exempt || acme_works_on(acme, target->record_id) ||
            acme_quota_wait(acme, target->namespace_, now_ms) == 0);
}

static bool may_start(const struct acme *acme, const struct acme_target *target, uint64_t now_ms)
{
    bool is_paused =
        target->resumes && (now_ms < (uint64_t)integer_at(target->record, "dns.checkAt") ||
                            dns01_awaits_writer(acme, target->record_id, target->record));
    return !is_paused && !acme_is_busy(acme, target->namespace_) &&
           !acme_works_on(acme, target->record_id);
}

/* The lowest rank goes first: renewals, then the namespace that has ordered least, then the host
 * that has failed least. Checks of DNS servers that are slow to respond go last. */
static uint64_t rank_of(const struct acme *acme, const struct acme_target *target, uint64_t now_ms)
{
    if (target->resumes && integer_at(target->record, "dns.slow") != 0) {
        return UINT64_C(1) << 63 | (uint64_t)integer_at(target->record, "dns.checkAt");
    }
    uint64_t failures = field_number(json_object_get(target->record, "retry"), "failures");
    uint64_t is_new = target->not_after_ms == 0;
    uint64_t used = target->is_exempt ? 0 : acme_quota_used(acme, target->namespace_, now_ms);
    return used << 32 | is_new << 31 | MIN(failures, (uint64_t)INT32_MAX);
}

struct acme_scan {
    uint64_t now_ms;
    json_t *wanted; /* see acme_clean_up */
    json_t *dns_writers;
    struct renewal_queue queue;
    struct acme_target best; /* the next order, if it has a route_id */
    uint64_t best_rank;
};

static void scan_host(const struct acme *acme, const char *route_id, const char *host,
                      struct acme_scan *scan)
{
    uint64_t now_ms = scan->now_ms;
    struct acme_target target;
    acme_target_of(acme, route_id, host, &target);
    if (target.denial != NULL) {
        return;
    }
    if (!field_exists(scan->wanted, target.record_id)) {
        renewal_queue_offer(&scan->queue, acme, &target, now_ms);
    }
    (void)json_object_set_new(scan->wanted, target.record_id,
                              json_boolean(now_ms >= target.renew_ms));
    if (!is_due(acme, &target, now_ms)) {
        return;
    }
    if (strcmp(target.challenge, ACME_DNS_01) == 0) {
        dns01_note_writer(scan->dns_writers, &target, now_ms);
    }
    uint64_t rank = may_start(acme, &target, now_ms) ? rank_of(acme, &target, now_ms) : UINT64_MAX;
    if (rank < scan->best_rank) {
        scan->best_rank = rank;
        scan->best = target;
    }
}

/* Returns the number of hosts that routes ask for. */
static size_t scan_routes(struct acme *acme)
{
    uint64_t now_ms = time_wall_ms();
    json_t *wanted = json_object(), *value;
    struct acme_scan scan = {
        .now_ms = now_ms, .wanted = wanted, .dns_writers = json_object(), .best_rank = UINT64_MAX};
    size_t count = 0;
    const char *route_id;
    json_object_foreach(acme->routes, route_id, value)
    {
        const Skein__RouteSpec *spec = acme_route_spec(acme, route_id);
        for (size_t number = 0; number <= spec->n_aliases; number++, count++) {
            scan_host(acme, route_id, acme_host_at(spec, number), &scan);
        }
    }
    json_decref(acme->dns_writers);
    acme->dns_writers = scan.dns_writers;
    const json_t *account = acme_account(acme);
    if (json_object_size(wanted) > 0 && !acme_is_busy(acme, "") &&
        now_ms >= acme_retry_time(acme, account)) {
        if (!text_at_is(account, "registered", acme->config_digest)) {
            start_job(acme, NULL);
        } else if (scan.best.route_id != NULL) {
            start_job(acme, &scan.best);
        }
        start_renewal_check(acme, &scan.queue);
    }
    start_cleanup(acme);
    if (acme->cleanup_writes == 0) {
        acme_clean_up(acme, wanted);
    }
    json_decref(wanted);
    return count;
}

static void elect(struct acme *acme)
{
    struct gossip *core = acme->control->core;
    struct err_info err = {0};
    struct store_health disk;
    bool abstains = !acme->control->is_ready || acme->control->settings->isolated ||
                    !control_disk_is_writable(acme->control, &disk) || !gossip_writable(core) ||
                    gossip_check_writes(core, &err) != RC_OK;
    if (abstains != acme->abstains &&
        gossip_fact_set(core, FACT_ACME_ABSTAINS, "", 0, "1", abstains ? 1 : 0, gossip_net_now()) ==
            RC_OK) {
        acme->abstains = abstains;
    }
    const struct gossip_member *leader = acme_leader(acme);
    acme->is_leader = !abstains && leader != NULL && leader->is_self;
    if (!abstains && !acme->is_leader) {
        acme_take_over(acme);
    }
}

static void acme_turn(void *self, struct control *control)
{
    if (settings_api_only(control->settings)) {
        return; /* without the routes, every certificate would seem unused */
    }
    struct acme *acme = self;
    if (acme->records.proxy != control->proxy) {
        acme->records.proxy = control->proxy;
        records_publish(&acme->records);
    }
    if (routing_is_flushing(control->routing)) {
        return; /* orders depend on the admission of routes */
    }
    if (!acme->offers_command && control->settings->acme_dns_command.count > 0) {
        acme->offers_command = gossip_fact_set(control->core, FACT_ACME_COMMAND, "", 0, "1", 1,
                                               gossip_net_now()) == RC_OK;
    }
    wildcard_index_turn(acme->wildcards);
    size_t records = json_object_size(acme->records.by_id);
    if ((acme->config != NULL || records > 0) && time_mono_ms() >= acme->next_scan_ms) {
        elect(acme);
        size_t hosts = acme->is_leader ? scan_routes(acme) : json_object_size(acme->routes);
        /* The interval grows with the work, which keeps scans at a small share of the CPU. */
        acme->next_scan_ms = time_mono_ms() + SCAN_INTERVAL_MS + (hosts + records) / 4;
    }
    bool is_idle = true;
    for (size_t i = 0; i < ACME_JOBS_MAX; i++) {
        if (acme->jobs[i] != NULL && !acme_job_advance(acme->jobs[i])) {
            acme_job_free(acme->jobs[i]);
            acme->jobs[i] = NULL;
        }
        is_idle = is_idle && acme->jobs[i] == NULL;
    }
    if (is_idle) {
        (void)uv_timer_stop(&acme->timer);
    }
}

/* ---- life cycle ---- */

static bool add_loaded(void *acme, const struct object *object)
{
    CRASH_SCOPE(object_crash_subject(object));
    acme_object_changed(acme, &(const struct objects_change){.now = object});
    return true;
}

static int acme_new(struct control *control, struct err_info *err UNUSED)
{
    struct acme *acme = mem_new(sizeof(*acme));
    acme->control = control;
    acme->records = (struct acme_records){
        .control = control, .by_id = json_object(), .challenged = json_object()};
    acme->routes = json_object();
    acme->wildcards = wildcard_index_new(&acme->records);
    (void)uv_timer_init(&control->loop, &acme->timer);
    acme->timer.data = acme;
    if (!settings_api_only(control->settings)) {
        objects_each(control->objects, kind_by_name("Settings"), NULL, add_loaded, acme);
        objects_scan(control->objects, kind_by_name("Route"), NULL, add_loaded, acme);
    }
    control->acme = acme;
    return RC_OK;
}

static void on_closed(uv_handle_t *timer)
{
    mem_free(timer->data);
}

static void acme_stop(void *self)
{
    struct acme *acme = self;
    for (size_t i = 0; i < ACME_JOBS_MAX; i++) {
        acme_job_free(acme->jobs[i]);
    }
    wildcard_index_free(acme->wildcards);
    json_decref(acme->routes);
    json_decref(acme->dns_writers);
    json_decref(acme->records.by_id);
    json_decref(acme->records.challenged);
    acme->control->acme = NULL;
    uv_close((uv_handle_t *)&acme->timer, on_closed);
}

MODULE(acme) = {
    .start = acme_new,
    .object_changed = acme_object_changed,
    .row_changed = acme_row_changed,
    .turn = acme_turn,
    .status = acme_status,
    .explain = acme_explain,
    .metrics = acme_metrics,
    .stop = acme_stop,
};
