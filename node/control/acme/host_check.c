/*
 * Finds out where a host points, and with Settings.acme.checkHosts whether it reaches the cluster.
 *
 * An address passes if a node listens on it, if it has passed a CA's validation, or if a request to
 * it returns the response that every node gives to the check's path.
 */
#include "node/base/host_address.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/acme/job.h"
#include "node/control/acme/protocol.h"
#include "node/control/acme/schedule.h"
#include "node/control/routing/routing_egress.h"

enum {
    ADDRESSES_MAX = 8,
    REACHABLE_MAX = 64,
    REQUEST_TIMEOUT_MS = 5000,
    RESPONSE_MAX = 256,
    INTERVAL_MIN_MS = 15 * 1000,
    INTERVAL_MAX_MS = 3600 * 1000,
};

/* ---- on a job's thread ---- */

void record_add_address(json_t *record, const struct addr *address)
{
    char text[ADDR_TEXT_MAX];
    json_t *addresses = value_child(record, "pointsTo");
    if (json_object_size(addresses) < ADDRESSES_MAX) {
        (void)json_object_set_new(addresses, addr_format_ip(address, text), json_true());
    }
}

static bool collect_address(const struct fetch *fetch, const struct addr *address)
{
    record_add_address(fetch->owner, address);
    return false;
}

bool host_look_up(struct acme_session *session, json_t *record)
{
    char *url = mem_printf("http://%s/", text_at(record, "host"));
    struct fetch fetch = {.url = url,
                          .timeout_ms = REQUEST_TIMEOUT_MS,
                          .may_connect = collect_address,
                          .owner = record};
    buf_init(&fetch.response, RESPONSE_MAX);
    (void)json_object_del(record, "pointsTo");
    session_fetch(session, &fetch);
    buf_deinit(&fetch.response);
    mem_free(url);
    return true;
}

static bool is_listed(const struct fetch *fetch, const struct addr *address)
{
    char text[ADDR_TEXT_MAX];
    return field_exists(fetch->owner, addr_format_ip(address, text));
}

/* Sends one request for each address family. A CA falls back to the other family if it cannot
 * connect, but not after a wrong response. */
static bool probe(struct acme_session *session, json_t *record)
{
    json_t *state = json_object_get(record, "probe");
    const char *expected = text_at(state, "expected");
    char *url = mem_printf("http://%s/.well-known/acme-challenge/" ACME_CHECK_TOKEN,
                           text_at(record, "host"));
    const char *family = NULL;
    json_t *addresses = NULL;
    json_object_foreach(json_object_get(state, "families"), family, addresses)
    {
        struct fetch fetch = {.url = url,
                              .timeout_ms = REQUEST_TIMEOUT_MS,
                              .may_connect = is_listed,
                              .owner = addresses};
        buf_init(&fetch.response, RESPONSE_MAX);
        session_fetch(session, &fetch);
        if (fetch.rc == RC_OK && fetch.response.len == strlen(expected) &&
            memcmp(fetch.response.data, expected, fetch.response.len) == 0) {
            field_set_number(state, "reached", 1);
        } else if (fetch.rc == RC_OK || fetch.rc == RC_TOO_BIG) {
            field_set_text(state, "foreign", family);
        }
        buf_deinit(&fetch.response);
    }
    mem_free(url);
    return true;
}

/* ---- on the control thread ---- */

bool acme_needs_check(const struct acme *acme, const struct acme_target *target)
{
    return acme->config->check_hosts && !target->is_exempt && !target->is_early &&
           !target->uses_dns;
}

void acme_publish_check(struct acme *acme)
{
    char response[sizeof(acme->records.check_response)] = "";
    if (acme->config != NULL && acme->config->check_hosts) {
        const char *identity = text_at(acme_account(acme, acme->issuers), "key.x");
        char digest[ACME_DIGEST_SIZE];
        acme_digest(identity, strlen(identity), digest);
        (void)snprintf(response, sizeof(response), ACME_CHECK_TOKEN ".%s", digest);
    }
    if (strcmp(response, acme->records.check_response) != 0) {
        memcpy(acme->records.check_response, response, sizeof(response));
        records_publish(&acme->records);
    }
}

/* Returns why the check has failed, or NULL. */
static json_t *check_error(const json_t *record)
{
    const json_t *state = json_object_get(record, "probe");
    if (field_exists(state, "foreign")) {
        return json_sprintf("another server responds on port 80 over %s",
                            text_at(state, "foreign"));
    }
    if (field_exists(state, "reached")) {
        return NULL;
    }
    if (!field_exists(record, "pointsTo")) {
        return json_string("DNS returns no address for the host");
    }
    return json_string(field_exists(state, "families")
                           ? "no server responds on port 80"
                           : "no node has the host's address, and the node may not connect to it");
}

static void finish_check(struct acme_job *job)
{
    json_t *record = job->record;
    json_t *error = check_error(record);
    uint64_t now_ms = time_wall_ms();
    (void)json_object_del(record, "probe");
    job->entry->passed_check = error == NULL;
    job->next = NULL;
    if (error == NULL && field_exists(record, "check")) {
        /* The cause of the earlier failures is gone, so their delay ends. */
        (void)json_object_del(json_object_get(record, "retry"), "at");
        (void)json_object_del(record, "check");
        (void)json_object_del(record, "pointsTo");
        job->next = job_save_and_end;
    } else if (error != NULL) {
        json_t *check = value_child(record, "check");
        uint64_t since_ms = field_exists(check, "since") ? field_number(check, "since") : now_ms;
        field_set_number(check, "since", since_ms);
        (void)json_object_set_new(check, "error", error);
        uint64_t min_ms = MIN(acme_retry_interval(job->session->config), (uint64_t)INTERVAL_MIN_MS);
        uint64_t interval_ms = (now_ms - MIN(now_ms, since_ms)) / 10 + min_ms;
        job->entry->check_ms = now_ms + MIN(interval_ms, (uint64_t)INTERVAL_MAX_MS);
        if (!json_equal(record, json_object_get(job->acme->records.by_id, job->record_id))) {
            job->next = job_save_and_end;
        }
    }
}

static bool is_own(struct routing *routing, struct addr address, uint16_t port)
{
    addr_set_port(&address, port);
    return egress_is_web_listener(routing, &address);
}

/* A tenant controls the addresses, so they must pass the endpoint address policy. */
static void sort_addresses(struct acme_job *job)
{
    struct routing *routing = job->acme->control->routing;
    const json_t *reachable = json_object_get(job->acme->records.by_id, ACME_REACHABLE_ID);
    json_t *state = value_child(job->record, "probe");
    const char *text = NULL;
    json_t *value = NULL;
    field_set_text(state, "expected", job->acme->records.check_response);
    json_object_foreach(json_object_get(job->record, "pointsTo"), text, value)
    {
        struct addr address;
        if (addr_parse_ip(text, strlen(text), &address) != RC_OK) {
            continue;
        }
        addr_set_port(&address, 80);
        if (field_exists(reachable, text) || is_own(routing, address, 80) ||
            is_own(routing, address, 443)) {
            field_set_number(state, "reached", 1);
        } else if (egress_tenant_denial(routing, job->namespace_, &address) == NULL) {
            const char *family = address.sa.sa_family == AF_INET ? "IPv4" : "IPv6";
            (void)json_object_set(value_child(value_child(state, "families"), family), text, value);
        }
    }
    job_start_work(job, probe, finish_check);
}

void job_begin_check(struct acme_job *job)
{
    job_start_work(job, host_look_up, sort_addresses);
}

void job_forget_addresses(struct acme_job *job, bool any_type)
{
    json_t *stored = json_object_get(job->acme->records.by_id, ACME_REACHABLE_ID);
    if (stored == NULL || job->uses_dns) {
        return;
    }
    json_t *reachable = json_copy(stored);
    const char *address = NULL;
    json_t *value = NULL;
    json_object_foreach(json_object_get(job->record, "pointsTo"), address, value)
    {
        if (any_type ||
            json_equal(json_object_get(stored, address), json_object_get(job->record, "type"))) {
            (void)json_object_del(reachable, address);
        }
    }
    if (json_object_size(reachable) < json_object_size(stored)) {
        (void)json_object_set(job->changes, ACME_REACHABLE_ID, reachable);
    }
    json_decref(reachable);
}

void job_learn_addresses(struct acme_job *job)
{
    json_t *addresses = json_object_get(job->record, "pointsTo");
    if (job->kind == ACME_WORK_SLOW && field_exists(job->record, "challenge") &&
        addresses != NULL) {
        json_t *reachable = value_child(job->changes, ACME_REACHABLE_ID);
        (void)json_object_update(reachable,
                                 json_object_get(job->acme->records.by_id, ACME_REACHABLE_ID));
        const char *address = NULL;
        json_t *value = NULL;
        json_object_foreach(addresses, address, value)
        {
            field_set_text(reachable, address, text_at(job->record, "type"));
        }
        while (json_object_size(reachable) > REACHABLE_MAX) {
            (void)json_object_del(reachable, json_object_iter_key(json_object_iter(reachable)));
        }
    }
    (void)json_object_del(job->record, "check");
    (void)json_object_del(job->record, "pointsTo");
}
