/*
 * Translates what HAProxy does when a server fails: retries, redispatch, retry-on and observe.
 *
 * HAProxy retries a connect at the same server, with a pause, which becomes waitForRestart. If any
 * server may take a request, Skein also tries the others, because HAProxy could have chosen them.
 */
#include "admin/import/haproxy/backend.h"

enum { RETRIES_DEFAULT = 3, ATTEMPTS_MAX = 10, PAUSE_MS_MAX = 1000, WAIT_MS_MAX = 600000 };
enum { UNLIMITED_BUDGET = 800, ERROR_LIMIT_DEFAULT = 10, FAILURES_MAX = 10000 };
enum { EJECT_MS_MIN = 100, EJECT_MS_MAX = 86400000 };

#define ALL_CAUSES "conn-failure empty-response response-timeout junk-response 500 502 503 504"

/* ---- observe ---- */

static long option_or(const struct server *server, const char *name, long otherwise)
{
    long number = hap_number(server_option(server, name));
    return number > 0 ? number : otherwise;
}

/* Returns the consecutive errors in traffic that mark the server down, or 0. */
static long error_limit(const struct section *backend, const struct server *server)
{
    const char *action = server_option(server, "on-error");
    if (!server_is(server, "check") || same(action, "fastinter") ||
        !among(server_option(server, "observe"),
               hap_is_http(backend) ? "layer4 layer7" : "layer4")) {
        return 0;
    }
    long rounds = MIN(option_or(server, "fall", 3), (long)FAILURES_MAX);
    if (same(action, "mark-down")) {
        rounds = 1;
    } else if (same(action, "sudden-death")) {
        rounds = MIN(rounds, 2L);
    }
    return MIN(rounds * option_or(server, "error-limit", ERROR_LIMIT_DEFAULT), (long)FAILURES_MAX);
}

void hap_put_passive_check(struct config *config, json_t *spec, const struct section *backend,
                           const struct list *servers, const struct server *leader)
{
    long limit = error_limit(backend, leader);
    for (size_t i = 0; i < servers->count; i++) {
        const struct server *server = servers->items[i];
        if (error_limit(backend, server) != limit && !server_is(server, "backup")) {
            REPORT(config, server->line, IMPORT_HEALTH,
                   "its observe options differ from the first server's, which apply");
        }
    }
    if (has_member(leader->options, "observe") &&
        same(server_option(leader, "on-error"), "fastinter")) {
        REPORT(config, leader->line, IMPORT_APPROXIMATION,
               "errors in traffic do not make the probes faster");
    }
    const json_t *check = json_object_get(spec, "healthCheck");
    if (limit == 0 || check == NULL) {
        return;
    }
    /* The server returns after `rise` probes, unless they fail too. */
    long ms =
        import_milliseconds(json_object_get(check, "intervalDown")) * integer_at(check, "rise");
    json_t *eject =
        hap_keep(config, import_duration(MIN(MAX(ms, (long)EJECT_MS_MIN), (long)EJECT_MS_MAX)));
    json_t *passive =
        json_pack("{si sb ss sO sO si}", "failures", (int)limit, "consecutive", true, "window",
                  "1h", "eject", eject, "maxEject", eject, "maxEjectedPercent", 100);
    if (same(server_option(leader, "observe"), "layer4")) {
        put(passive, "on", json_pack("[s]", "ConnectFailure"));
    } else {
        put(passive, "on",
            json_pack("[sssss]", "ConnectFailure", "Reset", "Timeout", "BadResponse", "Status"));
        /* A client can cause 501 and 505. */
        put(passive, "statuses", json_pack("[iiiiiiii]", 500, 502, 503, 504, 506, 507, 510, 511));
    }
    put(spec, "passiveCheck", passive);
}

/* ---- retry-on ---- */

static bool retries_on(const struct line *line, const char *cause)
{
    if (line == NULL) {
        return same(cause, "conn-failure");
    }
    return hap_position(line, 1, cause) < line->words.count ||
           (among(cause, ALL_CAUSES) &&
            hap_position(line, 1, "all-retryable-errors") < line->words.count);
}

static bool tests_only_methods(struct config *config, struct section *section, struct line *line)
{
    struct list any = hap_condition(config, section, line, 2);
    for (size_t i = 0; i < any.count; i++) {
        const struct list *all = any.items[i];
        bool has_method = false;
        for (size_t j = 0; j < all->count; j++) {
            has_method |= ((const struct test *)all->items[j])->subject == METHOD;
        }
        if (!has_method) {
            return false;
        }
    }
    return true;
}

/* Whether the section has a disable-l7-retry rule. */
static bool protects_methods(struct config *config, struct section *section)
{
    bool found = false;
    for (const struct section *up = section; up != NULL; up = up->defaults) {
        bool has_rule = hap_find(up->settings, "http-request disable-l7-retry") != NULL;
        for (size_t i = 0; has_rule && i < up->lines.count && hap_spend(config, 8); i++) {
            struct line *line = up->lines.items[i];
            if (same(word(line, 1), "disable-l7-retry") &&
                !tests_only_methods(config, section, line)) {
                REPORT(config, line, IMPORT_RETRIES,
                       "disable-l7-retry is supported only for methods such as POST");
            }
        }
        found |= has_rule;
    }
    return found;
}

/* Adds the causes for which a request that was sent is repeated. */
static void put_causes(struct config *config, json_t *retries, const struct line *line)
{
    static const char *const causes[][2] = {{"empty-response", "Reset"},
                                            {"response-timeout", "Timeout"},
                                            {"junk-response", "BadResponse"}};
    static const char *const statuses[] = {"401", "403", "404", "408", "421", "425",
                                           "429", "500", "501", "502", "503", "504"};
    for (size_t i = 0; i < ARRAY_LEN(causes); i++) {
        if (retries_on(line, causes[i][0])) {
            (void)json_array_append_new(hap_array(retries, "on"), json_string(causes[i][1]));
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(statuses); i++) {
        if (retries_on(line, statuses[i])) {
            (void)json_array_append_new(hap_array(retries, "statuses"),
                                        json_integer(hap_number(statuses[i])));
        }
    }
    if (has_member(retries, "statuses")) {
        (void)json_array_append_new(hap_array(retries, "on"), json_string("Status"));
    }
    for (size_t at = 1; at < line->words.count && hap_spend(config, 64); at++) {
        if (!among(hap_take(line, at),
                   ALL_CAUSES " 401 403 404 408 421 425 429 501 0rtt-rejected none "
                              "all-retryable-errors")) {
            LOST(config, line, "retry-on %s is not supported", word(line, at));
        }
    }
}

/* ---- retries ---- */

static long retries_of(const struct section *backend)
{
    const struct line *line = hap_setting(backend, "retries");
    return line != NULL ? hap_number(word(line, 1)) : RETRIES_DEFAULT;
}

/* The number of the first retry for which a request leaves its server; above `retries` if none. */
static long first_move(const struct section *backend, const json_t *spec, long retries)
{
    const struct line *line = hap_setting(backend, "option redispatch");
    bool has_interval = hap_number(word(line, 2) + (*word(line, 2) == '-')) >= 0;
    const char *interval = has_interval ? hap_take(line, 2) : "-1";
    bool is_persistent = has_member(hap_route_fields(backend), "sticky") ||
                         hap_find(backend->settings, "stick") != NULL || backend->chosen != NULL;
    /* A map-based hash chooses the same server again. */
    bool returns = !is_persistent && among(text_at(spec, "balance"), "Hash Source") &&
                   !same(word(hap_setting(backend, "hash-type"), 1), "consistent");
    if (line == NULL || same(interval, "0") || returns) {
        return retries + 1;
    }
    if (!is_persistent && same(text_at(spec, "balance"), "First")) {
        return 1;
    }
    return MAX(*interval == '-' ? retries + 1 - hap_number(interval + 1) : hap_number(interval),
               1L);
}

void hap_put_failover(struct config *config, json_t *spec, const struct section *backend,
                      const struct list *servers)
{
    size_t active = 0;
    size_t backups = 0;
    bool has_unchecked_name = false; /* it may have an address at which nothing ever listens */
    for (size_t i = 0; i < servers->count; i++) {
        const struct server *server = servers->items[i];
        if (!server_is(server, "disabled")) {
            backups += server_is(server, "backup");
            active += !server_is(server, "backup") || backend->chosen != NULL;
            active += same(word(server->line, 0), "server-template");
            has_unchecked_name |= hap_has_name(server) && !server_is(server, "probed");
        }
    }
    long retries =
        retries_on(hap_setting(backend, "retry-on"), "conn-failure") ? retries_of(backend) : 0;
    long move = first_move(backend, spec, retries);
    bool is_pinned = among(text_at(spec, "balance"), "Hash Source First");
    bool is_bound =
        is_pinned || has_member(hap_route_fields(backend), "sticky") || backend->chosen != NULL;
    bool moves = move <= retries &&
                 (active > 1 || (backups > 1 && hap_setting(backend, "option allbackups") != NULL));
    /* Backups must also serve after an ejection, and after a redispatch from a chosen server. */
    bool is_observed = backups > 0 && has_member(spec, "passiveCheck");
    bool follows_dns = backups > 0 && has_unchecked_name && backend->chosen == NULL;
    if (follows_dns && !has_member(spec, "healthCheck") && !has_member(spec, "resolveHold")) {
        put(spec, "resolveHold", json_string("30s")); /* HAProxy's default */
    }
    if (backups > 0 && (has_member(spec, "healthCheck") || follows_dns) && !is_observed &&
        (backend->chosen == NULL || !moves)) {
        put(spec, "backupOnlyWhenDown", json_true());
    }
    long pause =
        import_milliseconds(hap_keep(config, hap_timeout(config, backend, "timeout connect")));
    pause = pause > 0 ? MIN(pause, (long)PAUSE_MS_MAX) : PAUSE_MS_MAX;
    bool leaves = !is_observed && ((is_bound && moves && active > 1 && move == 1) ||
                                   (is_pinned && has_unchecked_name));
    long pauses = is_bound && moves && active > 1 && !leaves ? move - 1 : retries;
    if (retries > 0 || is_bound || is_observed) {
        put(spec, leaves ? "waitForEndpoint" : "waitForRestart",
            import_duration(MIN(MAX(pauses * pause, 1L), (long)WAIT_MS_MAX)));
    }
    if (retries <= 0 || (active > 0 && (is_observed || (is_bound && !moves && !leaves)))) {
        put(hap_route_fields(backend), "keepsServer", json_true());
    } else if (is_bound) {
        put(hap_route_fields(backend), "redispatches", json_true());
    }
    put(spec, "connectFailureStatus", hap_is_http(backend) ? json_integer(503) : NULL);
}

void hap_put_retries(struct config *config, json_t *spec, const struct section *frontend,
                     struct section *backend)
{
    const json_t *fields = hap_route_fields(backend);
    const struct line *line = hap_setting(backend, "retry-on");
    json_t *retries = hap_object(spec, "retries");
    put(retries, "attempts", json_integer(MIN(MAX(retries_of(backend), 0L), (long)ATTEMPTS_MAX)));
    if (retries_of(backend) < 0) {
        LOST(config, hap_setting(backend, "retries"), "retries needs a number from 0");
    }
    if (line != NULL && hap_is_http(backend) && !backend->was_tcp) {
        put_causes(config, retries, line);
    } else {
        (void)hap_take_all(line); /* in mode tcp, HAProxy also reads only conn-failure */
    }
    if (has_member(retries, "on") || has_member(fields, "redispatches")) {
        put(retries, "budgetPercent", json_integer(UNLIMITED_BUDGET));
    }
    if (has_member(retries, "on")) {
        put(retries, "backoff", json_string("1ms")); /* lets a retry return to the only server */
        if (!protects_methods(config, backend) && !protects_methods(config, unconst(frontend))) {
            put(retries, "nonIdempotent", json_true());
        }
    }
    if (!has_member(fields, "keepsServer") && hap_is_http(backend)) {
        (void)json_array_insert_new(hap_array(retries, "on"), 0, json_string("ConnectFailure"));
    } else if (has_member(fields, "keepsServer") && !has_member(retries, "on")) {
        put(retries, "attempts", json_integer(0));
    }
}
