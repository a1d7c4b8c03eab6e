/*
 * The steps that DNS-01 adds to an order, and the job that removes a TXT value.
 *
 *   order:   locate the record, prepare, save the order with a txt record, present, save, check
 *   cleanup: remove the value, delete the txt record
 *
 * The cluster has the txt record before the provider is contacted, so any leader can remove the
 * value. A check that has to wait ends the job, which frees its slot; a later job resumes it.
 */
#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/acme/dns01.h"
#include "node/control/acme/job.h"
#include "node/control/dns/dns_zones.h"
#include "node/control/routing/routing_egress.h"

enum {
    CLEANUP_ATTEMPTS = 16,
    CLEANUP_RETRY_MAX_MS = 3600 * 1000,
    /* How long a provider may still act on a request whose response nobody has seen. */
    LATE_UPDATE_MS = 20 * 1000,
    LATE_WEBHOOK_MS = 5 * 60 * 1000,
};

static json_t *dns_of(const struct acme_job *job)
{
    return json_object_get(job->record, "dns");
}

/* Returns true if the last step has failed, and with it the order. */
static bool has_failed(struct acme_job *job, enum acme_dns_step step)
{
    if (job->session->failure == ACME_OK) {
        return false;
    }
    job->acme->dns_errors[step]++;
    job->has_dns_error = true;
    job->has_provider_error = step == ACME_DNS_UPDATE;
    job_fail_order(job);
    return true;
}

/* A tenant may control the NS records of its zone, so their addresses must pass the endpoint
 * address policy. Removes those that do not, and fails if a server loses all. */
static void filter_addresses(const struct acme_job *job, const json_t *server)
{
    json_t *addresses = json_object_get(server, "addresses");
    for (size_t i = json_array_size(addresses); i-- > 0;) {
        struct addr address;
        const char *denial =
            addr_parse(text_of(json_array_get(addresses, i)), &address, NULL) == RC_OK
                ? egress_tenant_denial(job->acme->control->routing, job->namespace_, &address)
                : "it is not valid";
        if (denial == NULL) {
            continue;
        }
        if (json_array_size(addresses) == 1) {
            (void)DNS01_FAIL(job->session,
                             "the node may not query the name server %s at %s: %s; set the "
                             "provider's checkServers",
                             text_at(server, "name"), text_of(json_array_get(addresses, i)),
                             denial);
        }
        (void)json_array_remove(addresses, i);
    }
}

static void filter_servers(const struct acme_job *job)
{
    const json_t *servers = json_object_get(dns_of(job), "servers");
    for (size_t i = 0; job->session->failure == ACME_OK && i < json_array_size(servers); i++) {
        const json_t *server = json_array_get(servers, i);
        if (!json_is_true(json_object_get(server, "configured"))) {
            filter_addresses(job, server);
        }
    }
}

/* ---- an order ---- */

static void check_own_zone(const struct acme_job *job)
{
    const Skein__AcmeDns *provider = acme_dns_find(job->session->config, job->provider);
    if (job->session->failure == ACME_OK && dns_of(job) != NULL && provider->dns_zone != NULL &&
        !dns_zones_have(job->acme->control->dns_zones, provider->dns_zone)) {
        (void)DNS01_FAIL(job->session,
                         "no DnsZone has the spec.zone %s, which the provider %s names",
                         provider->dns_zone, provider->name);
    }
}

static void finish_locating(struct acme_job *job)
{
    check_own_zone(job);
    filter_servers(job);
    if (!has_failed(job, ACME_DNS_LOOKUP)) {
        job->uses_dns = dns_of(job) != NULL;
        job_prepare_order(job);
    }
}

void job_dns_locate(struct acme_job *job)
{
    (void)json_object_set_new(job->record, "dns",
                              json_pack("{s:s,s:s,s:b}", "config", job->config_digest, "provider",
                                        job->provider, "optional", job->may_skip_dns));
    job_start_work(job, dns01_locate, finish_locating);
}

static void begin_validation(struct acme_job *job)
{
    dns01_note_validation(job->record, true);
    job_save(job, json_object(), job_complete_order);
}

static void finish_check(struct acme_job *job)
{
    if (!has_failed(job, ACME_DNS_PROPAGATION)) {
        bool waits = field_exists(dns_of(job), "checkAt") || dns01_postpone(job->acme, job->record);
        job->next = waits ? job_save_and_end : begin_validation;
    }
}

void job_dns_check(struct acme_job *job)
{
    filter_servers(job); /* the policy may have changed */
    if (!has_failed(job, ACME_DNS_LOOKUP)) {
        job_start_work(job, dns01_check, finish_check);
    }
}

/* The txt record of an order, without the time until which the value may still appear. */
static json_t *new_txt(const struct acme_job *job)
{
    const json_t *dns = dns_of(job);
    const Skein__AcmeDns *provider = acme_dns_find(job->session->config, job->provider);
    json_t *txt = json_pack("{s:s,s:s,s:s,s:s,s:s}", "owner", job->record_id, "provider",
                            job->provider, "zone", text_at(dns, "zone"), "name",
                            text_at(dns, "name"), "value", text_at(dns, "value"));
    (void)json_object_set_new(txt, "destination", dns01_destination(provider));
    return txt;
}

static void fail_presenting(struct acme_job *job)
{
    (void)has_failed(job, ACME_DNS_UPDATE);
}

static void finish_presenting(struct acme_job *job)
{
    if (job->session->failure == ACME_OK) {
        json_t *changes = json_object();
        if (job->is_first_write) {
            (void)json_object_set_new(changes, text_at(dns_of(job), "txt"), new_txt(job));
        }
        job_save(job, changes, job_dns_check);
    } else if (job->is_first_write && field_exists(dns_of(job), "refused")) {
        job_save(job, json_pack("{s:n}", text_at(dns_of(job), "txt")), fail_presenting);
    } else {
        fail_presenting(job);
    }
}

static void present_record(struct acme_job *job)
{
    job_start_work(job, dns01_present, finish_presenting);
}

void job_dns_present(struct acme_job *job)
{
    json_t *dns = dns_of(job);
    json_t *txt = new_txt(job);
    char *identity = json_dumps(txt, JSON_COMPACT);
    ASSERT(identity != NULL);
    char digest[ACME_DIGEST_SIZE];
    acme_digest(identity, strlen(identity), digest);
    mem_free(identity);
    (void)json_object_set_new(dns, "txt", json_sprintf(ACME_TXT_PREFIX "%s", digest));
    const Skein__AcmeDns *provider = acme_dns_find(job->session->config, job->provider);
    if (provider->dns_zone == NULL) {
        uint64_t late_ms = provider->rfc2136 != NULL ? LATE_UPDATE_MS : LATE_WEBHOOK_MS;
        field_set_number(txt, "lateUntil", time_wall_ms() + late_ms);
    }
    job->is_first_write = !field_exists(job->acme->records.by_id, text_at(dns, "txt"));
    job_save(job, json_pack("{s:o}", text_at(dns, "txt"), txt), present_record);
}

/* ---- cleanup ---- */

/* A removal can overtake a request to add the value that was abandoned or timed out. It is
 * therefore repeated until that request can no longer take effect. */
static bool repeats_cleanup(const struct acme_job *job)
{
    uint64_t late_ms = field_number(job->record, "lateUntil");
    uint64_t started_ms = field_number(job->record, "started");
    if (job->session->failure != ACME_OK || started_ms >= late_ms) {
        return false;
    }
    uint64_t repeats = field_number(job->record, "repeats");
    field_set_number(job->record, "repeats", repeats + 1);
    (void)job_set_retry(job, job_backoff(job_outage_interval(job), repeats, late_ms - started_ms));
    return true;
}

static void finish_cleanup(struct acme_job *job)
{
    job->next = job_save_and_end;
    if (repeats_cleanup(job)) {
        return;
    }
    uint64_t failures = job_failures(job, job->record);
    bool is_over = job->session->failure == ACME_OK || failures + 1 >= CLEANUP_ATTEMPTS;
    if (job->session->failure != ACME_OK) {
        job->acme->dns_errors[ACME_DNS_CLEANUP]++;
        log_warn(is_over ? "giving up on removing an ACME TXT record"
                         : "cannot remove an ACME TXT record",
                 "name=%s value=%s reason=\"%s\"", text_at(job->record, "name"),
                 text_at(job->record, "value"), job->session->error);
        (void)job_set_retry(job,
                            job_backoff(job_outage_interval(job), failures, CLEANUP_RETRY_MAX_MS));
    }
    if (is_over) {
        json_decref(job->record);
        job->record = json_null();
    }
}

static void begin_cleanup(struct acme_job *job)
{
    job_start_work(job, dns01_clean_up, finish_cleanup);
}

void acme_job_start_cleanup(struct acme *acme, const char *txt_id)
{
    struct acme_job *job = job_allocate(acme, acme->issuers, &acme->cleanup_job);
    job->record_id = mem_strdup(txt_id);
    job->record = json_deep_copy(json_object_get(acme->records.by_id, txt_id));
    job->owner_id = mem_strdup(text_at(job->record, "owner"));
    field_set_text(job->record, "provider", dns01_provider_of_txt(acme->config, job->record)->name);
    field_set_number(job->record, "started", time_wall_ms());
    job->next = begin_cleanup;
}
