/*
 * Checks whether the DNS servers show a TXT value, and decides when the CA may validate it.
 */
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/acme/acme.h"
#include "node/control/acme/dns01.h"
#include "node/control/acme/schedule.h"

/*
 * Decides when the CA may validate a TXT value whose name other orders use too, as a wildcard and
 * its base do. The CA's resolver caches all values of a name together, and misses a later one.
 *
 * An order therefore waits until the other due orders have written their values. An order whose
 * value appears after a validation has begun waits until the TTL has passed.
 */

enum {
    WRITER_WAIT_MAX_MS = 2 * 60 * 1000,
    CACHE_WAIT_MAX_MS = 3600 * 1000,
    TTL_ROUNDING_MS = 1000, /* resolvers count whole seconds */
};

static const char *base_of(const char *host)
{
    return strncmp(host, "*.", 2) == 0 ? host + 2 : host;
}

uint64_t dns01_note_writer(struct acme *acme, struct acme_host *host,
                           const struct acme_target *target)
{
    uint64_t now_ms = time_wall_ms();
    const json_t *dns = target->resumes ? json_object_get(target->record, "dns") : NULL;
    uint64_t ready_ms = field_exists(dns, "ready") ? field_number(dns, "ready") : UINT64_MAX;
    if (!target->uses_dns || host->txt_name != NULL || now_ms >= ready_ms ||
        (host->job == NULL &&
         (now_ms < target->start_ms ||
          (!target->is_exempt && acme_quota_wait(acme, target->quota, now_ms) > 0)))) {
        return UINT64_MAX;
    }
    /* CNAMEs can lead unrelated hosts to one name. */
    host->txt_name = mem_strdup(text_at_or(dns, "name", base_of(target->host)));
    field_set_number(value_child(acme->dns_writers, base_of(host->name)), host->name, 1);
    field_set_number(value_child(acme->dns_writers, host->txt_name), host->name, 1);
    return ready_ms;
}

void dns01_forget_writer(struct acme *acme, struct acme_host *host)
{
    const char *names[] = {base_of(host->name), host->txt_name};
    for (size_t i = 0; host->txt_name != NULL && i < ARRAY_LEN(names); i++) {
        json_t *writers = json_object_get(acme->dns_writers, names[i]);
        if (json_object_del(writers, host->name) == 0 && json_object_size(writers) == 0) {
            (void)json_object_del(acme->dns_writers, names[i]);
        }
    }
    MEM_FREE(host->txt_name);
}

static bool has_other_writer(const struct acme *acme, const char *name, const char *host)
{
    const json_t *writers = json_object_get(acme->dns_writers, name);
    return json_object_size(writers) > (size_t)field_exists(writers, host);
}

bool dns01_awaits_writer(const struct acme *acme, const json_t *record)
{
    const json_t *dns = json_object_get(record, "dns");
    const char *host = record_name(record);
    return time_wall_ms() < field_number(dns, "ready") + WRITER_WAIT_MAX_MS &&
           (has_other_writer(acme, base_of(text_at(record, "host")), host) ||
            has_other_writer(acme, text_at(dns, "name"), host));
}

/* Returns when the CA has forgotten every response that lacked the value. */
static uint64_t cache_end(const struct acme *acme, const json_t *dns)
{
    uint64_t ready_ms = field_number(dns, "ready");
    uint64_t end_ms = 0;
    json_t *records = acme->records.subsets[RECORDS_CACHED], *record;
    const char *id;
    void *next;
    json_object_foreach_safe(records, next, id, record)
    {
        const json_t *cached = json_object_get(record, "cached");
        if (field_number(cached, "until") < time_wall_ms()) {
            (void)json_object_del(records, id);
        } else if (field_number(cached, "from") < ready_ms &&
                   text_at_is(cached, "name", text_at(dns, "name"))) {
            end_ms = MAX(end_ms, field_number(cached, "until"));
        }
    }
    return MIN(end_ms, ready_ms + CACHE_WAIT_MAX_MS);
}

bool dns01_postpone(const struct acme *acme, json_t *record)
{
    json_t *dns = json_object_get(record, "dns");
    uint64_t now_ms = time_wall_ms();
    uint64_t end_ms = cache_end(acme, dns);
    if (end_ms <= now_ms && !dns01_awaits_writer(acme, record)) {
        return false;
    }
    field_set_number(dns, "checkAt", MAX(now_ms, end_ms));
    field_set_text(dns, "waiting",
                   end_ms > now_ms
                       ? "waiting for the TTL of an earlier TXT value that the CA may have cached"
                       : "waiting for another order to write its TXT value at the same name");
    return true;
}

void dns01_note_validation(json_t *record, bool begins)
{
    const json_t *dns = json_object_get(record, "dns");
    uint64_t ttl_ms = MIN(field_number(dns, "ttl"), (uint64_t)CACHE_WAIT_MAX_MS);
    uint64_t now_ms = time_wall_ms();
    if (ttl_ms == 0) {
        return;
    }
    json_t *cached = json_object_get(record, "cached");
    if (begins && now_ms >= field_number(cached, "until")) {
        cached = json_object();
        field_set_number(cached, "from", now_ms);
        (void)json_object_set_new(record, "cached", cached);
    }
    field_set_text(cached, "name", text_at(dns, "name"));
    field_set_number(cached, "until", now_ms + ttl_ms + TTL_ROUNDING_MS);
}

/* ---- checks ---- */

enum {
    DEFAULT_TIMEOUT_MS = 2 * 60 * 1000,
    ROUND_MS = 5000, /* after this time, a round queries no further server */
    SERVER_TIMEOUT_MS = 12000,
    INTERVAL_MIN_MS = 200,
    INTERVAL_MAX_MS = 5000,
};

static bool has_text(const json_t *list, const char *text)
{
    for (size_t i = 0; i < json_array_size(list); i++) {
        if (strcmp(text_of(json_array_get(list, i)), text) == 0) {
            return true;
        }
    }
    return false;
}

/* The first address that responds stands for the server. Sets the server's `error` if none does. */
static bool shows_value(const struct acme_session *session, json_t *dns, json_t *server,
                        bool wants_recursion)
{
    const json_t *texts = json_object_get(server, "addresses");
    struct dns_addresses addresses = {0};
    struct err_info err = {0};
    for (size_t i = 0; i < json_array_size(texts); i++) {
        struct addr address;
        if (addr_parse(text_of(json_array_get(texts, i)), &address, &err) == RC_OK) {
            dns_addresses_add(&addresses, &address);
        }
    }
    const struct dns_budget budget = {&session->cancelled, time_mono_ms() + SERVER_TIMEOUT_MS};
    struct dns_response response = {0};
    if (dns_query(&budget, &addresses, text_at(dns, "name"), ns_t_txt, wants_recursion, &response,
                  &err) != RC_OK) {
        field_set_text(server, "error", err.text);
        return false;
    }
    (void)json_object_del(server, "error");
    bool is_shown = has_text(response.values, text_at(dns, "value"));
    field_set_number(server, "lags", !is_shown);
    field_set_number(dns, "ttl", MAX(field_number(dns, "ttl"), response.ttl_s * UINT64_C(1000)));
    json_decref(response.values);
    return is_shown;
}

/* Removes the servers that show the value. The others move to the end of the list, so that slow
 * ones cannot keep the rest from being queried. */
static void query_servers(const struct acme_session *session, const Skein__AcmeDns *provider,
                          json_t *dns)
{
    json_t *servers = json_object_get(dns, "servers");
    uint64_t end_ms = time_mono_ms() + ROUND_MS;
    for (size_t left = json_array_size(servers); left > 0 && time_mono_ms() < end_ms; left--) {
        json_t *server = json_array_get(servers, 0);
        if (shows_value(session, dns, server, provider->n_check_servers > 0)) {
            field_set_number(dns, "confirmed", field_number(dns, "confirmed") + 1);
        } else {
            field_set_number(server, "queried", time_wall_ms());
            (void)json_array_append(servers, server);
        }
        (void)json_array_remove(servers, 0);
    }
    field_set_number(dns, "slow", time_mono_ms() + ROUND_MS / 2 >= end_ms);
}

/* Prefers a server that has responded without the value to one that has never responded. */
static const json_t *find_blocker(const json_t *servers, bool *ret_is_unreachable)
{
    *ret_is_unreachable = false;
    for (size_t i = 0; i < json_array_size(servers); i++) {
        const json_t *server = json_array_get(servers, i);
        if (field_number(server, "lags") != 0 || !field_exists(server, "error")) {
            return server;
        }
    }
    *ret_is_unreachable = true;
    return json_array_get(servers, 0);
}

static void describe_wait(json_t *dns, const json_t *server)
{
    const char *error = text_at(server, "error");
    (void)json_object_set_new(dns, "waiting",
                              json_sprintf("%s does not show the TXT record at %s%s%s",
                                           text_at(server, "name"), text_at(dns, "name"),
                                           error[0] != '\0' ? ": " : "", error));
}

/* A slow server must not use up the time in which the others would have been queried. */
static bool were_queried_since(const json_t *servers, uint64_t time_ms)
{
    bool all = true;
    for (size_t i = 0; i < json_array_size(servers); i++) {
        all = all && field_number(json_array_get(servers, i), "queried") >= time_ms;
    }
    return all;
}

static bool await_servers(struct acme_session *session, const Skein__AcmeDns *provider, json_t *dns)
{
    query_servers(session, provider, dns);
    uint64_t now_ms = time_wall_ms();
    uint64_t elapsed_ms = now_ms - MIN(now_ms, field_number(dns, "presented"));
    uint64_t deadline_ms = field_number(dns, "presented") +
                           duration_ms(provider->propagation_timeout, DEFAULT_TIMEOUT_MS);
    bool has_timed_out = were_queried_since(json_object_get(dns, "servers"), deadline_ms);
    bool is_unreachable = false;
    const json_t *blocker = find_blocker(json_object_get(dns, "servers"), &is_unreachable);
    /* One dead name server must not stop all renewals: the CA's resolver will use another one. */
    if (blocker == NULL || (has_timed_out && is_unreachable && provider->n_check_servers == 0 &&
                            field_number(dns, "confirmed") > 0)) {
        field_set_number(dns, "visible", now_ms);

        (void)json_object_del(dns, "slow");
        return true;
    }
    describe_wait(dns, blocker);
    uint64_t interval_ms = MAX(elapsed_ms / 4, (uint64_t)INTERVAL_MIN_MS);
    field_set_number(dns, "checkAt", now_ms + MIN(interval_ms, (uint64_t)INTERVAL_MAX_MS));
    return !has_timed_out ||
           DNS01_FAIL(session, "after propagationTimeout, %s", text_at(dns, "waiting"));
}

bool dns01_check(struct acme_session *session, json_t *record)
{
    json_t *dns = json_object_get(record, "dns");
    const Skein__AcmeDns *provider = dns01_provider(session, dns);
    if (provider == NULL ||
        (!field_exists(dns, "visible") && !await_servers(session, provider, dns))) {
        return false;
    }
    if (field_exists(dns, "visible")) {
        uint64_t ready_ms =
            field_number(dns, "visible") + duration_ms(provider->propagation_delay, 0);
        field_set_number(dns, "ready", ready_ms);
        (void)json_object_del(dns, "checkAt");
        (void)json_object_del(dns, "waiting");
        if (time_wall_ms() < ready_ms) {
            field_set_number(dns, "checkAt", ready_ms);
            field_set_text(dns, "waiting",
                           "the TXT record is visible; waiting for propagationDelay");
        }
    }
    return true;
}
