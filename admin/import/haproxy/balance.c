/*
 * Translates how a backend chooses a server: balance, stick rules and persistence cookies.
 */
#include "admin/import/haproxy/backend.h"

#include "admin/import/haproxy/rules.h"
#include "proto/validate/checks.h"

#include <strings.h>

#define TARGET "%{request.target}"

static bool refuse(struct config *config, const struct line *line, const char *cause)
{
    LOST(config, line, "%s %s: %s, so the servers are disabled", word(line, 0), word(line, 1),
         cause);
    return false;
}

/* Returns the `hash` field for a sample expression, or NULL. If the routes have to supply the key,
 * it also has their `text`, and may get a `pattern` whose group selects a part of that. */
static json_t *hash_of(struct config *config, const char *sample)
{
    static const char *const fetches[][2] = {
        {"hdr req.hdr req.fhdr", "Header"},
        {"cook cookie req.cook", "Cookie"},
        {"url_param urlp", "Query"},
    };
    if (among(sample, "src path url pathq")) {
        return hap_keep(config,
                        json_pack("{ss ss*}", "on", same(sample, "src") ? "ClientAddress" : "Path",
                                  "text", among(sample, "url pathq") ? TARGET : NULL));
    }
    char *rest = hap_printf(config, "%s", sample);
    const char *fetch = strsep(&rest, "(");
    const char *name = rest != NULL ? hap_between(config, rest, "", ")") : NULL;
    for (size_t i = 0; name != NULL && i < ARRAY_LEN(fetches); i++) {
        if (among(fetch, fetches[i][0]) && is_token(name) && strchr(name, '$') == NULL) {
            return hap_keep(config, json_pack("{ss ss}", "on", fetches[i][1], "name", name));
        }
    }
    return NULL;
}

static void put_hash(json_t *spec, json_t *hash)
{
    bool by_address = same(text_at(hash, "on"), "ClientAddress");
    (void)json_object_del(spec, "hash");
    put(spec, "balance", json_string(by_address ? "Source" : "Hash"));
    put(spec, "hash", by_address ? NULL : json_incref(hash));
}

static bool is_set_to_address(struct config *config, const char *header)
{
    for (size_t i = 0; i < config->sections.count; i++) {
        const struct section *section = config->sections.items[i];
        for (size_t j = 0; j < section->lines.count && hap_spend(config, 8); j++) {
            const struct line *line = section->lines.items[j];
            if (same(word(line, 0), "http-request") && same(word(line, 1), "set-header") &&
                strcasecmp(word(line, 2), header) == 0 && among(word(line, 3), "%[src] %ci")) {
                return true;
            }
        }
    }
    return false;
}

/* Keeps the key for hap_check_hash, which confirms for each route what a header holds. */
static void record_hash(struct config *config, json_t *spec, const struct section *backend)
{
    json_t *hash = json_copy(json_object_get(spec, "hash"));
    put(hap_route_fields(backend), "hash", hash);
    put(spec, "hash",
        hash != NULL ? json_incref(draft_pick(&config->draft, hash, "on name")) : NULL);
    bool by_header = same(text_at(hash, "on"), "Header");
    if (by_header && is_set_to_address(config, text_at(hash, "name"))) {
        put(hash, "isAddress", json_true());
        put_hash(spec, hash_of(config, "src"));
    } else if (has_member(hash, "name")) {
        const struct line *stick = hap_find(backend->settings, "stick");
        const struct line *line = stick != NULL ? stick : hap_setting(backend, "balance");
        REPORT(config, line != NULL ? line : backend->head, IMPORT_APPROXIMATION,
               "Skein hashes %s%s, and the client's address if a request has none",
               by_header ? "the whole text of " : "", text_at(hash, "name"));
    }
}

/* Reads the options of `balance uri`, and advances *at past them. */
static json_t *uri_hash(struct config *config, const struct line *line, size_t *at)
{
    while (among(word(line, *at), "whole path-only") ||
           (among(word(line, *at), "len depth") && hap_number(word(line, *at + 1)) > 0)) {
        *at += among(word(line, *at), "len depth") ? 2 : 1;
    }
    bool whole = hap_position(line, 2, "whole") < *at;
    long len = MIN(hap_number(hap_option(line, 2, "len")), 65534L);
    long depth = hap_number(hap_option(line, 2, "depth"));
    json_t *hash = hash_of(config, whole || len > 0 || depth > 0 ? "url" : "path");
    const char *segments = hap_printf(config, "((?:/[^/%s]*+){0,%ld}+)", whole ? "" : "?", depth);
    const char *bytes = hap_printf(config, "(%s{0,%ld})", whole ? "." : "[^?]", len);
    if (len > 0 && depth > 0) { /* the shorter part counts */
        put(hash, "pattern", json_sprintf("(?|%s(?<!.{%ld})|%s).*", segments, len + 1, bytes));
    } else if (len > 0 || depth > 0) {
        put(hash, "pattern", json_sprintf("%s.*", len > 0 ? bytes : segments));
    }
    return hap_group_count(config, text_at_or(hash, "pattern", "()")) == 1 ? hash : NULL;
}

static bool read_algorithm(struct config *config, json_t *spec, const struct section *backend)
{
    static const char *const names[] = {"RoundRobin", "RoundRobin", "LeastConn",
                                        "Source",     "Random",     "First"};
    const struct line *line = hap_setting(backend, "balance");
    const char *name = line != NULL && line->words.count > 1 ? word(line, 1) : "roundrobin";
    const char *draws = hap_between(config, name, "random(", ")");
    int idx = hap_index(draws != NULL && hap_number(draws) > 0 ? "random" : name,
                        "roundrobin static-rr leastconn source random first");
    size_t end = 2 + (among(name, "url_param hash") ? 1U : 0U);
    json_t *hash = NULL;
    if (same(name, "uri")) {
        hash = uri_hash(config, line, &end);
    } else if (same(name, "url_param")) {
        hash = hash_of(config, hap_printf(config, "urlp(%s)", word(line, 2)));
    } else if (same(name, "hash") || after(name, "hdr(") != NULL) {
        hash = hash_of(config, word(line, end - 1));
    }
    put(spec, "balance", json_string(names[MAX(idx, 0)]));
    if (idx >= 0 && draws != NULL && hap_number(draws) != 2) {
        REPORT(config, line, IMPORT_APPROXIMATION,
               "Skein compares two servers for each request, not %s", draws);
    }
    if (line != NULL && idx < 0 && hash == NULL) {
        return refuse(config, line, "Skein has no such algorithm");
    }
    if (line != NULL && line->words.count > end) {
        return refuse(config, line, hap_printf(config, "%s is not supported", word(line, end)));
    }
    (void)hap_take_all(line);
    if (hash != NULL && (hap_applies_http(backend) || same(word(line, 2), "src"))) {
        put_hash(spec, hash);
    }
    return true;
}

/* HAProxy fills the server with the lowest id first. */
static bool keeps_order(struct config *config, const struct section *backend,
                        const struct list *servers)
{
    long previous = 0;
    size_t numbered = 0;
    bool ascends = true;
    for (size_t i = 0; i < servers->count; i++) {
        long id = hap_number(server_option(servers->items[i], "id"));
        numbered += id > 0;
        ascends &= id > previous;
        previous = id;
    }
    return numbered == 0 || ascends ||
           refuse(config, hap_setting(backend, "balance"), "the ids of the servers do not ascend");
}

/* ---- stick tables ---- */

static const char *table_of(const struct section *section, const struct line *line)
{
    const char *name = hap_take_option(line, 3, "table");
    return *name != '\0' ? name : word(section->head, 1);
}

static bool is_shared_table(struct config *config, const struct section *backend, const char *table)
{
    for (size_t i = 0; i < config->sections.count && hap_spend(config, 8); i++) {
        const struct section *other = config->sections.items[i];
        const struct line *line = hap_find(other->settings, "stick");
        if (other != backend && line != NULL && same(table_of(other, line), table)) {
            return true;
        }
    }
    return false;
}

static bool is_tls_session(const char *sample)
{
    return among(sample, "payload_lv(43,1) req.payload_lv(43,1) res.payload_lv(43,1)");
}

/* Whether the backend learns a cookie that its servers set. */
static bool learns_cookie(struct config *config, const struct section *backend)
{
    const char *stored = word(hap_find(backend->settings, "stick store-response"), 2);
    return among(hap_printf(config, "%.*s", (int)strcspn(stored, "("), stored),
                 "res.cook scook set-cookie");
}

/* Returns why the rule does not fit the key of the backend's rules, or NULL. */
static const char *check_stick_rule(struct config *config, const struct section *backend,
                                    const struct line *line, const char *key)
{
    const char *sample = word(line, 2);
    size_t end = same(word(line, 3), "table") ? 5 : 3;
    if (!among(word(line, 1), "on match store-request store-response") ||
        (line->words.count != end && !among(word(line, end), "if unless"))) {
        return "this form is not supported";
    }
    if (is_shared_table(config, backend, table_of(backend, line))) {
        return "several backends cannot share their choice of a server";
    }
    if (is_tls_session(key)) {
        return is_tls_session(sample) ? NULL : "the rules have different keys";
    }
    if (same(word(line, 1), "store-response")) {
        return learns_cookie(config, backend) && text_at_is(hash_of(config, key), "on", "Cookie") &&
                       same(sample + strcspn(sample, "("), key + strcspn(key, "("))
                   ? NULL
                   : "only the cookie that the backend matches can be learned from a response";
    }
    json_t *hash = hash_of(config, sample);
    return hash == NULL ? "only src, a header, a cookie or a parameter can be the key"
           : json_equal(hash, hash_of(config, key)) ? NULL
                                                    : "the rules have different keys";
}

static bool read_stick_rules(struct config *config, json_t *spec, const struct section *backend)
{
    const struct line *match = hap_find(backend->settings, "stick on");
    match = match != NULL ? match : hap_find(backend->settings, "stick match");
    const char *key = word(match, 2);
    bool is_complete = true;
    for (size_t i = 0; i < backend->lines.count && hap_spend(config, 8); i++) {
        struct line *line = backend->lines.items[i];
        if (same(word(line, 0), "stick")) {
            line->used = true;
            const char *error = check_stick_rule(config, backend, line, key);
            (void)hap_take_all(learns_cookie(config, backend) ? NULL : line);
            if (error == NULL && hap_has_word(line, "if unless") && !is_tls_session(key) &&
                !learns_cookie(config, backend)) {
                REPORT(config, line, IMPORT_BALANCING,
                       "the condition is left out, so the rule applies to all requests");
            }
            is_complete &= error == NULL || refuse(config, line, error);
        }
    }
    bool stores = hap_find(backend->settings, "stick on") != NULL ||
                  hap_find(backend->settings, "stick store-request") != NULL ||
                  hap_find(backend->settings, "stick store-response") != NULL;
    if (match == NULL || !is_complete || !stores || learns_cookie(config, backend)) {
        return is_complete;
    }
    if (same(text_at(spec, "balance"), "First")) {
        return refuse(config, match, "a hash cannot be combined with balance first");
    }
    put_hash(spec, hash_of(config, is_tls_session(key) ? "src" : key));
    REPORT(config, match, IMPORT_BALANCING,
           "this becomes balance: %s for all clients; some of them move when a server returns",
           text_at(spec, "balance"));
    return true;
}

/* ---- cookies ---- */

#define KEPT_ATTRIBUTES                                                                            \
    "(?i)(?: *(?:SameSite=(?:Lax|Strict|None)|Secure|HttpOnly|Path=/) *(?:;|$))+"

/* Returns the cookie line if it binds clients, which needs a value for a server. */
static const struct line *cookie_line(struct config *config, const struct section *backend)
{
    const struct line *cookie = hap_applies_http(backend) ? hap_setting(backend, "cookie") : NULL;
    for (const struct section *up = backend; cookie != NULL && up != NULL; up = up->defaults) {
        for (size_t i = 0; i < up->lines.count && hap_spend(config, 8); i++) {
            const struct line *line = up->lines.items[i];
            if (hap_has_word(cookie, "dynamic") ||
                (among(word(line, 0), "server server-template default-server") &&
                 *hap_option(line, same(word(line, 0), "server") ? 3 : 1, "cookie") != '\0')) {
                return cookie;
            }
        }
    }
    (void)hap_take_all(cookie);
    return NULL;
}

static bool check_cookie(struct config *config, const struct section *backend)
{
    const struct line *line = cookie_line(config, backend);
    const struct line *idle =
        hap_applies_http(backend) ? hap_find(backend->settings, "cookie") : NULL;
    if (line == NULL && idle != NULL) {
        REPORT(config, idle, IMPORT_APPROXIMATION,
               "cookie is left out, since no server has a value; a client's %s cookie reaches the "
               "servers",
               word(idle, 1));
    }
    for (size_t at = 2; line != NULL && at < line->words.count; at++) {
        const char *name = hap_take(line, at);
        if (same(name, "prefix")) {
            LOST(config, line,
                 "Skein does not remove the prefix from the %s cookies that HAProxy has issued, so "
                 "their sessions end at the switch; to accept that, insert a cookie with another "
                 "name",
                 word(line, 1));
        } else if (among(name, "postonly maxidle maxlife")) {
            REPORT(config, line, IMPORT_BALANCING,
                   "%s is left out: the cookie binds a client for its whole browser session", name);
        }
        if (among(name, "maxidle maxlife attr")) {
            at++;
            if (*name == 'm' || hap_matches(config, KEPT_ATTRIBUTES, word(line, at)) > 0) {
                (void)hap_take(line, at);
            }
        } else if (!among(name, "insert prefix indirect nocache postonly preserve httponly secure "
                                "dynamic")) {
            return refuse(config, line, hap_printf(config, "%s is not supported", name));
        }
    }
    return line == NULL || hap_has_word(line, "insert prefix") ||
           refuse(config, line, "only the modes insert and prefix are supported");
}

static bool shares_cookie_name(struct config *config, const struct section *backend,
                               const char *name)
{
    for (size_t i = 0; i < config->sections.count && hap_spend(config, 8); i++) {
        const struct section *other = config->sections.items[i];
        if (other == backend || hap_find(other->settings, "server") == NULL) {
            continue;
        }
        for (const struct section *up = other; up != NULL; up = up->defaults) {
            if (same(word(hap_find(up->settings, "cookie"), 1), name)) {
                return true;
            }
        }
    }
    return false;
}

json_t *hap_sticky(struct config *config, const struct section *backend)
{
    const struct line *line = cookie_line(config, backend);
    if (line == NULL && hap_applies_http(backend)) {
        line = learns_cookie(config, backend) ? hap_find(backend->settings, "stick store-response")
                                              : hap_take_all(hap_setting(backend, "appsession"));
    }
    if (line == NULL) {
        return NULL;
    }
    /* A token is valid for one Backend, so two of them must not overwrite each other's cookie. */
    const char *name = hap_has_word(line, "insert") ? word(line, 1) : "skein";
    /* With preserve, the servers set and read a cookie of that name too. */
    if (!hap_has_word(line, "insert") || hap_has_word(line, "preserve") || !is_token(name) ||
        shares_cookie_name(config, backend, name)) {
        char *unique = hap_printf(config, "%s-%s", name, word(backend->head, 1));
        for (char *at = unique; *at != '\0'; at++) {
            if (!is_token((char[]){*at, '\0'})) {
                *at = '_';
            }
        }
        name = unique;
    }
    const char *attributes = "";
    for (size_t at = hap_position(line, 2, "attr");
         at < line->words.count && config->draft.budget > 0;
         at = hap_position(line, at + 2, "attr")) {
        attributes = hap_printf(config, "%s;%s;", attributes, word(line, at + 1));
    }
    bool is_secure =
        hap_has_word(line, "secure") || hap_matches(config, "(?i).*; *secure *;.*", attributes) > 0;
    json_t *sticky = hap_keep(config, json_pack("{ss sb}", "cookie", name, "secure", is_secure));
    const char *site = strcasestr(attributes, "SameSite=");
    if (site != NULL && strncasecmp(site, "SameSite=Lax", 12) != 0) {
        bool is_none = strncasecmp(site, "SameSite=None", 13) == 0;
        put(sticky, "sameSite", json_string(is_none ? "None" : "Strict"));
        put(sticky, "secure", is_none ? json_true() : NULL);
    }
    REPORT(
        config, line, IMPORT_APPROXIMATION,
        "Skein binds clients by its own cookie %s (HttpOnly, SameSite=%s), which endpoints do not "
        "receive; existing sessions are balanced again",
        name, text_at_or(sticky, "sameSite", "Lax"));
    return sticky;
}

bool hap_put_balance(struct config *config, json_t *spec, const struct section *backend,
                     const struct list *servers)
{
    static const char *const tuning[] = {"hash-type", "hash-balance-factor",
                                         "hash-preserve-affinity"};
    bool is_complete = read_algorithm(config, spec, backend);
    is_complete &= read_stick_rules(config, spec, backend);
    is_complete &= check_cookie(config, backend);
    record_hash(config, spec, backend);
    if (same(text_at(spec, "balance"), "First")) {
        is_complete &= keeps_order(config, backend, servers);
    }
    if (same(text_at(spec, "balance"), "First") && servers->count > ORDERED_MAX) {
        is_complete = refuse(config, hap_setting(backend, "balance"),
                             hap_printf(config, "it can order %d servers", ORDERED_MAX));
        (void)json_object_del(spec, "balance");
    }
    for (size_t i = 0; i < ARRAY_LEN(tuning); i++) {
        const struct line *line = hap_take_all(hap_setting(backend, tuning[i]));
        if (line != NULL) {
            REPORT(config, line, IMPORT_APPROXIMATION,
                   "%s is left out: Skein's hashes are consistent", tuning[i]);
        }
    }
    put(spec, "panicPercent", json_integer(0));
    return is_complete;
}
