/*
 * Follows Settings and routes, and starts the jobs that are due; see the header.
 */
#include "node/control/acme/acme.h"
#include "gossip/net/gossip_net.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/acme/intermediates.h"
#include "node/control/acme/job.h"
#include "node/control/acme/schedule.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/cluster/facts.h"
#include "node/control/config/settings.h"
#include "node/control/module/module.h"
#include "node/control/routing/routing_int.h"
#include "store/writer.h"

enum { JOB_TICK_MS = 10, BACKLOG_TICK_MS = 1, ELECTION_INTERVAL_MS = 100 };

/* ---- following changes ---- */

static void set_issuer(struct acme *acme, size_t number)
{
    struct acme_issuer *issuer = &acme->issuers[number];
    const Skein__Acme config = acme_for_ca(acme->config, number);
    size_t defaults = acme_default_ca_count(acme->config);
    bool is_named = number >= defaults;
    issuer->name = is_named ? acme->config->issuers[number - defaults]->name : NULL;
    issuer->first = is_named ? issuer : acme->issuers;
    issuer->alternatives = is_named ? 1 : defaults;
    /* A binding cannot be changed, so another key identifier needs another account. */
    char *identity =
        mem_printf("%s %s%s%s", config.directory,
                   config.eab != NULL && config.eab->key_id != NULL ? config.eab->key_id : "",
                   issuer->name != NULL ? " " : "", issuer->name != NULL ? issuer->name : "");
    char digest[ACME_DIGEST_SIZE];
    acme_digest(identity, strlen(identity), digest);
    memcpy(issuer->digest, digest, sizeof(digest));
    mem_free(identity);
    (void)snprintf(issuer->account_id, ACME_ID_SIZE, "account/%s", digest);
    issuer->config = config;
}

/* A row from a peer or a disk has not been validated. */
static bool is_complete(const Skein__Acme *config)
{
    bool complete = config != NULL && acme_ca_count(config) <= ACME_CAS_MAX;
    for (size_t i = 0; complete && i < acme_ca_count(config); i++) {
        complete = acme_for_ca(config, i).directory != NULL;
    }
    return complete;
}

static void set_config(struct acme *acme, const struct object *settings)
{
    const Skein__SettingsSpec *spec =
        settings != NULL ? (const void *)settings->message->spec : NULL;
    const Skein__Acme *config = spec != NULL ? spec->acme : NULL;
    char previous_digest[ACME_DIGEST_SIZE];
    memcpy(previous_digest, acme->config_digest, ACME_DIGEST_SIZE);
    acme->cluster_ca = spec != NULL ? spec->cluster_ca : NULL;
    acme->config = NULL;
    acme->issuer_count = 0;
    acme->config_digest[0] = acme->issuers[0].account_id[0] = '\0';
    if (!is_complete(config)) {
        return;
    }
    acme->config = config;
    uint8_t *packed = mem_new(protobuf_c_message_get_packed_size(&config->base));
    size_t len = protobuf_c_message_pack(&config->base, packed);
    acme_digest(packed, len, acme->config_digest);
    mem_wipe(packed, len);
    mem_free(packed);
    acme->issuer_count = acme_ca_count(config);
    for (size_t i = 0; i < acme->issuer_count; i++) {
        set_issuer(acme, i);
        if (strcmp(previous_digest, acme->config_digest) != 0) {
            acme->issuers[i].renewal_pause_end_ms = acme->issuers[i].renewal_outages = 0;
        }
    }
}

/* The routing index does not mark a host that another node owns. */
static void certificate_changed(struct acme *acme, const char *name)
{
    const char *base = record_key(name, "acme-wildcard.");
    const char *exact = record_key(name, "acme.");
    if (base != NULL || exact != NULL) {
        char *host = base != NULL ? mem_printf("*.%s", base) : mem_strdup(exact);
        acme_host_touch(acme, host, NULL);
        change_mark(base != NULL ? CHANGE_ACME : host); /* a wildcard may cover any route */
        mem_free(host);
    }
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
        acme_publish_check(acme);
        acme_hosts_touch(acme, false);
        acme_queues_wake(acme);
    } else if (object->kind->descriptor == &skein__route__descriptor) {
        acme_route_changed(acme, object->id, change->now != NULL ? route_spec(object) : NULL);
    } else if (object->kind->descriptor == &skein__certificate__descriptor) {
        certificate_changed(acme, object->message->metadata->name);
        acme_request_changed(acme, change);
    }
}

static void acme_row_changed(void *self, const struct row *row, const struct row *old UNUSED)
{
    struct acme *acme = self;
    char id[ACME_ID_SIZE];
    (void)snprintf(id, sizeof(id), "%.*s", (int)row->id_len, row->id);
    records_apply(&acme->records, id, row);
    if (acme->uncharged != NULL && acme->uncharged->writing &&
        strcmp(id, acme->uncharged->record_id) == 0) {
        acme->uncharged = NULL; /* before slow peers confirm the write */
    }
    const char *key = record_key(id, ACME_ISSUED_PREFIX);
    if (key != NULL) {
        acme_issued_changed(acme, id);
    } else {
        key = record_key(id, id[0] == 'h' ? "host/" : "renewal/");
    }
    char *slash = strrchr(id, '/');
    if (key != NULL && slash > key) {
        *slash = '\0';
        acme_host_touch(acme, slash + 1, key);
        change_mark(slash[1] == '*' || slash[1] == ACME_REQUEST_MARK ? CHANGE_ACME : slash + 1);
        return;
    }
    if (strcmp(id, ACME_REACHABLE_ID) == 0) {
        for (struct acme_host *host = acme->hosts; host != NULL; host = host->hh.next) {
            host->passed_check = false; /* its address may have been removed */
        }
    }
    bool is_root = record_key(id, ACME_ROOT_PREFIX) != NULL;
    if (is_root || record_key(id, "account/") != NULL || strcmp(id, ACME_REACHABLE_ID) == 0) {
        acme_publish_check(acme);
        acme_hosts_touch(acme, !is_root);
    }
    key = record_key(id, ACME_QUOTA_PREFIX);
    if (key == NULL || acme_quota_wait(acme, key, time_wall_ms()) > 0) {
        change_mark(key != NULL ? key : CHANGE_ACME);
    }
}

/* ---- scheduling ---- */

/* Registers the account, and asks for renewal information. */
static void start_account_jobs(struct acme *acme, struct acme_issuer *issuer)
{
    const json_t *account = acme_account(acme, issuer);
    if (acme->account_users == 0 || issuer->account_job != NULL ||
        time_wall_ms() < acme_retry_time(acme, account)) {
        return;
    }
    if (!text_at_is(account, "registered", acme->config_digest)) {
        acme_job_start_registration(acme, issuer);
    }
    if (issuer->renewal_job == NULL && time_mono_ms() >= issuer->renewal_pause_end_ms) {
        json_t *batch = renewal_queue_batch(acme, issuer);
        if (batch != NULL) {
            acme_job_start_renewal_check(acme, issuer, batch);
        }
    }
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
    const struct gossip_member *signer = acme->cluster_ca != NULL ? acme_signer(acme) : NULL;
    acme->is_signer = !abstains && signer != NULL && signer->is_self;
    if (!abstains && !acme->is_leader) {
        acme_take_over(acme);
    }
}

static void start_jobs(struct acme *acme)
{
    if (time_mono_ms() >= acme->next_election_ms) {
        acme->next_election_ms = time_mono_ms() + ELECTION_INTERVAL_MS;
        elect(acme);
        for (size_t i = 0; acme->is_leader && i < acme->issuer_count; i++) {
            start_account_jobs(acme, &acme->issuers[i]);
        }
        if (acme->cleanup_writes == 0) {
            acme_clean_up(acme);
        }
    }
    acme_queues_start(acme);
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
    if (control->routing->hosts_wait) {
        acme_forget_claims(acme); /* a host that waits has been admitted, but is still marked */
    }
    wildcard_index_turn(acme->wildcards);
    bool has_backlog = !acme_hosts_turn(acme);
    if ((acme->config != NULL || acme->cluster_ca != NULL ||
         json_object_size(acme->records.by_id) > 0) &&
        time_mono_ms() >= acme->pause_end_ms) {
        start_jobs(acme);
    }
    bool had_jobs = acme->jobs != NULL;
    for (struct acme_job *job = acme->jobs, *later; job != NULL; job = later) {
        later = job->later;
        if (!acme_job_advance(job)) {
            acme_job_free(job);
        }
    }
    if (has_backlog || had_jobs || time_mono_ms() < acme->next_order_ms) {
        (void)uv_timer_start(&acme->timer, control_on_wakeup,
                             has_backlog ? BACKLOG_TICK_MS : JOB_TICK_MS, JOB_TICK_MS);
    } else {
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

static bool add_request(void *acme, const struct object *object)
{
    return certificate_request_of(object) == NULL || add_loaded(acme, object);
}

static int acme_new(struct control *control, struct err_info *err UNUSED)
{
    struct acme *acme = mem_new(sizeof(*acme));
    acme->control = control;
    acme->records = (struct acme_records){.control = control, .by_id = json_object()};
    for (size_t i = 0; i < RECORD_SUBSETS; i++) {
        acme->records.subsets[i] = json_object();
    }
    acme->dns_writers = json_object();
    acme->slow_round = json_object();
    acme->requested = json_object();
    acme->demand_errors = json_object();
    acme->wildcards = wildcard_index_new(acme);
    (void)uv_timer_init(&control->loop, &acme->timer);
    acme->timer.data = acme;
    if (!settings_api_only(control->settings)) {
        control->routing->on_host_marked = acme_host_marked;
        control->routing->on_host_marked_ctx = acme;
        objects_each(control->objects, kind_by_name("Settings"), NULL, add_loaded, acme);
        objects_scan(control->objects, kind_by_name("Route"), NULL, add_loaded, acme);
        objects_scan(control->objects, kind_by_name("Certificate"), NULL, add_request, acme);
    }
    control->acme = acme;
    acme_demand_attach(control, true);
    return RC_OK;
}

static void on_closed(uv_handle_t *timer)
{
    mem_free(timer->data);
}

static void acme_stop(void *self)
{
    struct acme *acme = self;
    acme->control->routing->on_host_marked = NULL;
    acme_demand_attach(acme->control, false);
    for (const struct acme_job *job = acme->jobs; job != NULL; job = job->later) {
        if (job->session != NULL) {
            session_cancel(job->session); /* all threads end at the same time */
        }
    }
    while (acme->jobs != NULL) {
        acme_job_free(acme->jobs);
    }
    acme_hosts_free(acme);
    intermediates_free(acme->intermediates);
    wildcard_index_free(acme->wildcards);
    acme_forget_claims(acme);
    json_decref(acme->requested);
    json_decref(acme->demand_errors);
    json_decref(acme->slow_round);
    json_decref(acme->dns_writers);
    json_decref(acme->records.by_id);
    for (size_t i = 0; i < RECORD_SUBSETS; i++) {
        json_decref(acme->records.subsets[i]);
    }
    acme->control->acme = NULL;
    uv_close((uv_handle_t *)&acme->timer, on_closed);
}

MODULE(acme) = {
    .start = acme_new,
    .object_changed = acme_object_changed,
    .row_changed = acme_row_changed,
    .turn = acme_turn,
    .problems = acme_problems,
    .status = acme_status,
    .explain = acme_explain,
    .metrics = acme_metrics,
    .stop = acme_stop,
};
