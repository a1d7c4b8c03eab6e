/*
 * Removes the challenges, Certificates and records that no route asks for any more, and replaces a
 * leader that would remove those of DNS-01.
 */
#include "node/base/log.h"
#include "node/base/timesrc.h"
#include "node/control/acme/acme.h"
#include "node/control/acme/dns01.h"
#include "node/control/acme/job.h"
#include "node/control/acme/schedule.h"
#include "node/control/compile/admission.h"
#include "node/control/ondemand/on_demand.h"

enum { DEFAULT_RETAIN_MS = 7 * 24 * 3600 * 1000, BATCH_MAX = 32 };
enum { ISSUED_RETAIN_MS = 5000 /* the request may arrive after its certificate */ };

/* The next examination of the host repeats a write that failed. */
static void on_written(void *arg, int rc, uint64_t revision, const char *text)
{
    (void)rc;
    (void)revision;
    (void)text;
    ((struct acme *)arg)->cleanup_writes--;
}

/* Returns true once the Certificate is gone. One that is still in use stays. */
static bool delete_certificate(struct acme *acme, const json_t *record)
{
    struct control *control = acme->control;
    if (field_exists(record, "name")) {
        return acme_request_find(acme, text_at(record, "namespace"), record_name(record)) == NULL;
    }
    char id[ACME_ID_SIZE];
    acme_certificate_id(text_at(record, "namespace"), text_at(record, "host"), id);
    const struct admin_change change = {
        .kind = kind_by_name("Certificate"), .id = id, .is_generated = true};
    const struct object *object = objects_find(control->objects, change.kind, id);
    if (acme_issuer(object) == NULL) {
        return true;
    }
    struct err_info err = {0};
    const char *host = text_at(record, "host");
    const char *approver = on_demand_route_of(control, host);
    if ((approver == NULL || !admission_same_namespace(approver, id)) &&
        !acme_certificate_is_used(control->routing, object, host) &&
        (host[0] != '*' ||
         !wildcard_is_used(acme->wildcards, text_at(record, "namespace"), host)) &&
        control->ops->commit(control, &change, 1,
                             (struct admin_wait){ADMIN_ACK_1, ADMIN_ACK_DEFAULT_MS}, on_written,
                             acme, &err) == RC_OK) {
        log_info("deleting an unused ACME certificate", "certificate=%s", id);
        acme->cleanup_writes++;
    }
    return false;
}

static json_t *copy_without_order(const json_t *record)
{
    json_t *copy = json_deep_copy(record);
    record_drop_order(copy);
    return copy;
}

static const json_t *find_record(const struct acme *acme, const char *kind, const char *namespace_,
                                 const char *host, char ret_id[ACME_ID_SIZE])
{
    (void)snprintf(ret_id, ACME_ID_SIZE, "%s/%s/%s", kind, namespace_, host);
    return json_object_get(acme->records.by_id, ret_id);
}

static bool is_marked_unused(const json_t *record)
{
    return field_exists(record, "unusedSince") && !field_exists(record, "order");
}

/* No quota limits the hosts that have never had an order, so nothing of theirs is retained. */
static uint64_t retention_end(const struct acme *acme, const json_t *record)
{
    const Skein__Duration *retain = acme->config != NULL ? acme->config->retain_unused : NULL;
    return field_exists(record, "type")
               ? field_number(record, "unusedSince") + duration_ms(retain, DEFAULT_RETAIN_MS)
               : 0;
}

/* When the key and certificate of a deleted request go, or UINT64_MAX. */
static uint64_t issued_end(const struct acme *acme, const char *namespace_, const char *name,
                           char ret_id[ACME_ID_SIZE])
{
    const json_t *record = find_record(acme, "host", namespace_, name, ret_id);
    if (find_record(acme, "issued", namespace_, name, ret_id) == NULL ||
        acme_request_find(acme, namespace_, name) != NULL) {
        return UINT64_MAX;
    }
    if (record == NULL) {
        return 0;
    }
    return is_marked_unused(record) ? field_number(record, "unusedSince") + ISSUED_RETAIN_MS
                                    : UINT64_MAX;
}

uint64_t acme_cleanup_time(const struct acme *acme, const char *namespace_, const char *host,
                           const struct acme_target *wanted)
{
    if (wanted != NULL) {
        /* An order is left over if its leader stopped right after storing the Certificate. */
        bool is_left = field_exists(wanted->record, "order") && time_wall_ms() < wanted->renew_ms;
        return is_left || field_exists(wanted->record, "unusedSince") ? 0 : UINT64_MAX;
    }
    char id[ACME_ID_SIZE];
    if (find_record(acme, "renewal", namespace_, host, id) != NULL) {
        return 0;
    }
    const json_t *record = find_record(acme, "host", namespace_, host, id);
    uint64_t issued_ms = issued_end(acme, namespace_, host, id);
    if (record == NULL) {
        return issued_ms;
    }
    return is_marked_unused(record) ? MIN(retention_end(acme, record), issued_ms) : 0;
}

/* The clean_ functions return the new record, JSON null to delete it, or NULL to leave it. */
static json_t *clean_wanted(const json_t *record, bool is_due)
{
    json_t *copy = is_due ? json_deep_copy(record) : copy_without_order(record);
    (void)json_object_del(copy, "unusedSince");
    return copy;
}

static json_t *clean_unwanted(struct acme *acme, const json_t *record, uint64_t now_ms)
{
    if (!is_marked_unused(record)) {
        json_t *copy = copy_without_order(record);
        field_set_number(copy, "unusedSince", now_ms);
        return copy;
    }
    /* The backoff outlives the route, so that creating the route again does not reset it. */
    bool is_over = now_ms >= retention_end(acme, record) && delete_certificate(acme, record) &&
                   now_ms >= acme_retry_time(acme, record);
    return is_over ? json_null() : NULL;
}

static void clean_host(struct acme *acme, const char *namespace_, const char *host, json_t *changes)
{
    uint64_t now_ms = time_wall_ms();
    struct acme_target target;
    bool is_wanted = acme_host_target(acme, host, namespace_, &target);
    if (now_ms < acme_cleanup_time(acme, namespace_, host, is_wanted ? &target : NULL)) {
        return;
    }
    char id[ACME_ID_SIZE];
    if (!is_wanted && find_record(acme, "renewal", namespace_, host, id) != NULL) {
        (void)json_object_set_new(changes, id, json_null());
    }
    if (now_ms >= issued_end(acme, namespace_, host, id)) {
        (void)json_object_set_new(changes, id, json_null());
    }
    const json_t *record = find_record(acme, "host", namespace_, host, id);
    if (record != NULL) {
        (void)json_object_set_new(changes, id,
                                  is_wanted ? clean_wanted(record, now_ms >= target.renew_ms)
                                            : clean_unwanted(acme, record, now_ms));
    }
}

/* Without its provider, a TXT value can only be reported. */
static json_t *clean_txt(const struct acme *acme, const json_t *txt)
{
    if (dns01_provider_of_txt(acme->config, txt) != NULL) {
        return NULL;
    }
    log_warn("an ACME TXT record stays, because its provider was removed",
             "name=%s value=%s provider=%s", text_at(txt, "name"), text_at(txt, "value"),
             text_at(txt, "provider"));
    return json_null();
}

/* Returns the id of the txt record whose removal is most overdue, or NULL. */
static const char *next_txt_to_remove(const struct acme *acme)
{
    const char *next = NULL, *id;
    uint64_t next_ms = time_wall_ms();
    json_t *txt;
    json_object_foreach(acme->records.subsets[RECORDS_TXT], id, txt)
    {
        if (dns01_provider_of_txt(acme->config, txt) == NULL) {
            continue;
        }
        const json_t *owner = json_object_get(acme->records.by_id, text_at(txt, "owner"));
        bool is_needed = field_exists(owner, "order") && text_at_is(owner, "dns.txt", id);
        if (!is_needed && acme_retry_time(acme, txt) < next_ms &&
            !acme_works_on(acme, text_at(txt, "owner"))) {
            next = id;
            next_ms = acme_retry_time(acme, txt);
        }
    }
    return next;
}

/* An older version elects by the same rule, so it follows a handover. */
void acme_take_over(struct acme *acme)
{
    uint64_t handovers = acme->cleanup_writes == 0 ? acme_handovers_to_self(acme) : 0;
    if (handovers == 0) {
        return;
    }
    const json_t *stored = acme_account(acme, acme->issuers);
    json_t *account = stored != NULL ? json_deep_copy(stored) : json_object();
    field_set_number(account, "handovers", handovers);
    if (records_write(&acme->records, json_pack("{s:o}", acme->issuers[0].account_id, account),
                      on_written, acme) == RC_OK) {
        acme->cleanup_writes++;
    }
}

/* The interval grows with these records, of which there are few. */
static void clean_shared_records(struct acme *acme, json_t *changes)
{
    json_t *limits = acme->records.subsets[RECORDS_LIMITS],
           *txts = acme->records.subsets[RECORDS_TXT];
    acme->next_cleanup_ms =
        time_mono_ms() + (json_object_size(limits) + json_object_size(txts)) / 4;
    const char *id = acme->cleanup_job == NULL ? next_txt_to_remove(acme) : NULL;
    if (id != NULL) {
        acme_job_start_cleanup(acme, id);
    }
    json_t *record;
    json_object_foreach(txts, id, record)
    {
        if (json_object_size(changes) < BATCH_MAX) {
            (void)json_object_set_new(changes, id, clean_txt(acme, record));
        }
    }
    json_object_foreach(limits, id, record)
    {
        if (json_object_size(changes) < BATCH_MAX && acme->uncharged == NULL &&
            acme_limit_is_over(acme, id, record)) {
            (void)json_object_set_new(changes, id, json_null());
        }
    }
}

void acme_clean_up(struct acme *acme)
{
    json_t *changes = json_object();
    if (acme->is_signer) {
        cluster_ca_update_roots(acme, changes);
    }
    if (acme->is_leader && time_mono_ms() >= acme->next_cleanup_ms) {
        clean_shared_records(acme, changes);
    }
    for (size_t count = 0; acme->is_leader && count < BATCH_MAX; count++) {
        struct agenda_entry *entry = agenda_due(&acme->cleanups, time_wall_ms());
        if (entry == NULL) {
            break;
        }
        agenda_clear(&acme->cleanups, entry);
        const struct acme_host *host = CONTAINER_OF(entry, struct acme_host, cleanup);
        for (size_t i = 0; host->job == NULL && i < host->namespace_count; i++) {
            clean_host(acme, host->namespaces[i], host->name, changes);
        }
    }
    if (json_object_size(changes) == 0) {
        json_decref(changes);
    } else if (records_write(&acme->records, changes, on_written, acme) == RC_OK) {
        acme->cleanup_writes++;
    }
}
