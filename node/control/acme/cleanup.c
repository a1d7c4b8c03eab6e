/*
 * Removes the challenges, Certificates and records that no route asks for any more, and replaces a
 * leader that would remove those of DNS-01.
 */
#include "node/base/log.h"
#include "node/base/timesrc.h"
#include "node/control/acme/acme.h"
#include "node/control/acme/dns01.h"

enum { DEFAULT_RETAIN_MS = 7 * 24 * 3600 * 1000, BATCH_MAX = 32 };

/* The next scan repeats a write that failed. */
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
    if (!acme_certificate_is_used(control->routing, object, host) &&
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

/* The clean_ functions return the new record, JSON null to delete it, or NULL to leave it. */
static json_t *clean_wanted(const json_t *record, bool is_due)
{
    if (!field_exists(record, "unusedSince") && (is_due || !field_exists(record, "order"))) {
        return NULL;
    }
    /* An order is left over if its leader stopped right after storing the Certificate. */
    json_t *copy = is_due ? json_deep_copy(record) : copy_without_order(record);
    (void)json_object_del(copy, "unusedSince");
    return copy;
}

static json_t *clean_unwanted(struct acme *acme, const json_t *record, uint64_t now_ms)
{
    if (!field_exists(record, "unusedSince") || field_exists(record, "order")) {
        json_t *copy = copy_without_order(record);
        field_set_number(copy, "unusedSince", now_ms);
        return copy;
    }
    const Skein__Duration *retain = acme->config != NULL ? acme->config->retain_unused : NULL;
    uint64_t end_ms =
        field_number(record, "unusedSince") + (retain != NULL ? retain->ms : DEFAULT_RETAIN_MS);
    /* The backoff outlives the route, so that creating the route again does not reset it. */
    bool is_over = now_ms >= end_ms && delete_certificate(acme, record) &&
                   now_ms >= acme_retry_time(acme, record);
    return is_over ? json_null() : NULL;
}

static bool is_txt(const char *id)
{
    return strncmp(id, ACME_TXT_PREFIX, strlen(ACME_TXT_PREFIX)) == 0;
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

const char *acme_next_txt_to_remove(const struct acme *acme)
{
    const char *next = NULL, *id;
    uint64_t next_ms = time_wall_ms();
    json_t *txt;
    json_object_foreach(acme->records.by_id, id, txt)
    {
        if (!is_txt(id) || dns01_provider_of_txt(acme->config, txt) == NULL) {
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
    json_t *account =
        acme_account(acme) != NULL ? json_deep_copy(acme_account(acme)) : json_object();
    field_set_number(account, "handovers", handovers);
    if (records_write(&acme->records, json_pack("{s:o}", acme->account_id, account), on_written,
                      acme) == RC_OK) {
        acme->cleanup_writes++;
    }
}

void acme_clean_up(struct acme *acme, const json_t *wanted)
{
    uint64_t now_ms = time_wall_ms();
    json_t *changes = json_object(), *record;
    const char *id;
    json_object_foreach(acme->records.by_id, id, record)
    {
        json_t *change = NULL;
        if (strncmp(id, "quota/", 6) == 0) {
            change = acme_quota_used(acme, id + 6, now_ms) == 0 ? json_null() : NULL;
        } else if (strncmp(id, "renewal/", 8) == 0) {
            char host_id[ACME_ID_SIZE];
            (void)snprintf(host_id, sizeof(host_id), "host/%s", id + 8);
            change = field_exists(wanted, host_id) ? NULL : json_null();
        } else if (is_txt(id)) {
            change = clean_txt(acme, record);
        } else if (field_exists(record, "host") &&
                   !acme_is_busy(acme, text_at(record, "namespace"))) {
            const json_t *is_due = json_object_get(wanted, id);
            change = is_due != NULL ? clean_wanted(record, json_is_true(is_due))
                                    : clean_unwanted(acme, record, now_ms);
        }
        if (change != NULL) {
            (void)json_object_set_new(changes, id, change);
        }
        if (json_object_size(changes) + acme->cleanup_writes >= BATCH_MAX) {
            break;
        }
    }
    if (json_object_size(changes) == 0) {
        json_decref(changes);
    } else if (records_write(&acme->records, changes, on_written, acme) == RC_OK) {
        acme->cleanup_writes++;
    }
}
