/*
 * Translates `option httpchk` and the http-check rules.
 */
#include "admin/import/haproxy/backend.h"

#include "node/base/regex.h"

#include <stdio.h>
#include <strings.h>

enum { STATUS_FIRST = 200, STATUS_END = 600, STATUS_RANGES_MAX = 16, STATUS_SEARCH_WORK = 64 };

struct http_probe {
    struct config *config;
    json_t *check;
    const char *version;
    const char *request_body; /* or NULL */
    bool has_send;
    bool has_expect;
    bool fails[STATUS_END];
    struct list body; /* of struct expectation */
};

/* The functions below return why a line is not supported, or NULL. */

static const char *add_header(struct http_probe *probe, const char *name, const char *value)
{
    if (strcasecmp(name, "host") == 0) {
        put(probe->check, "host", *value != '\0' ? json_string(value) : NULL);
    } else if (has_member(json_object_get(probe->check, "headers"), name)) {
        return "a header is repeated";
    } else if (strcasecmp(name, "connection") != 0 && strcasecmp(name, "content-length") != 0) {
        put(hap_object(probe->check, "headers"), name, json_string(value));
    }
    return NULL;
}

static const char *read_option(struct http_probe *probe, const struct line *line)
{
    size_t count = line->words.count;
    if (count > 6) {
        return "it has too many arguments";
    }
    put(probe->check, "method", count > 3 ? json_string(word(line, 2)) : NULL);
    put(probe->check, "path", count > 2 ? json_string(word(line, count > 3 ? 3 : 2)) : NULL);
    const char *error = NULL;
    /* Old files append headers to the version. */
    char *rest = hap_printf(probe->config, "%s", word(line, 4));
    const char *version = strsep(&rest, "\r\n");
    if (count > 4 && !among(version, "HTTP/1.0 HTTP/1.1")) {
        return "the version is not HTTP/1.0 or HTTP/1.1";
    }
    probe->version = count > 4 ? version : probe->version;
    while (rest != NULL && error == NULL) {
        char *value = strsep(&rest, "\n");
        value[strcspn(value, "\r")] = '\0';
        const char *name = strsep(&value, ":");
        if (value != NULL) {
            error = add_header(probe, name, value + strspn(value, " \t"));
        } else if (*name != '\0') {
            error = "the request has a body";
        }
    }
    return error != NULL ? error : add_header(probe, "host", word(line, 5));
}

static const char *read_send(struct http_probe *probe, const struct line *line)
{
    const char *error =
        probe->has_send || probe->has_expect ? "a check can send one request" : NULL;
    probe->has_send = true;
    for (size_t at = 2; at < line->words.count && error == NULL; at += 2) {
        const char *name = hap_take(line, at);
        const char *value = hap_take(line, at + 1);
        if (at + 1 + same(name, "hdr") >= line->words.count) {
            error = hap_printf(probe->config, "%s has no value", name);
        } else if (same(name, "meth")) {
            put(probe->check, "method", json_string(value));
        } else if (same(name, "uri") || (same(name, "uri-lf") && strchr(value, '%') == NULL)) {
            put(probe->check, "path", json_string(value));
        } else if (same(name, "body")) {
            probe->request_body = value;
        } else if (same(name, "ver") && among(value, "HTTP/1.0 HTTP/1.1")) {
            probe->version = value;
        } else if (same(name, "hdr") && strchr(word(line, at + 2), '%') == NULL) {
            error = add_header(probe, value, hap_take(line, at + 2));
            at++;
        } else if (!same(name, "comment")) {
            error = hap_printf(probe->config, "this form of %s is not supported", name);
        }
    }
    return error;
}

static const char *expect_statuses(struct http_probe *probe, const struct expectation *expect)
{
    bool matches[STATUS_END] = {0};
    for (char *rest = hap_printf(probe->config, "%s", expect->pattern); rest != NULL;) {
        char *last = strsep(&rest, ",");
        long low = hap_number(strsep(&last, "-"));
        long high = last != NULL ? hap_number(last) : low;
        if (low < 0 || high < low || !hap_spend(probe->config, STATUS_END)) {
            return "the statuses are not numbers or ranges";
        }
        for (long status = low; status <= high && status < STATUS_END; status++) {
            matches[status] = true;
        }
    }
    for (size_t status = 0; status < STATUS_END; status++) {
        probe->fails[status] |= matches[status] == expect->negated;
    }
    return NULL;
}

static const char *expect_status_pattern(struct http_probe *probe, const struct expectation *expect)
{
    struct regex *regex = regex_new_unanchored(expect->pattern, NULL);
    struct regex_scratch *scratch = NULL;
    enum match_result match = MATCH_NO;
    (void)hap_spend(probe->config, (size_t)STATUS_END * STATUS_SEARCH_WORK);
    for (int status = STATUS_FIRST; status < STATUS_END && match != MATCH_UNDECIDED; status++) {
        char text[12];
        (void)snprintf(text, sizeof(text), "%d", status);
        match =
            regex_match(regex, draft_padded(&probe->config->draft, text), strlen(text), &scratch);
        probe->fails[status] |= (match == MATCH_YES) == expect->negated;
    }
    regex_scratch_free(scratch);
    regex_free(regex);
    return match == MATCH_UNDECIDED ? "the regular expression is not valid" : NULL;
}

static const char *read_expect(struct http_probe *probe, const struct line *line)
{
    struct expectation *expect = hap_new(probe->config, sizeof(*expect));
    probe->has_expect = true;
    if (!hap_read_expectation(line, expect) ||
        !among(expect->kind, "status rstatus string rstring")) {
        return "only status, rstatus, string and rstring are supported";
    }
    if (strstr(expect->kind, "string") != NULL) {
        hap_push(probe->config, &probe->body, expect);
        return same(text_at(probe->check, "method"), "HEAD") ? "a response to HEAD has no body"
                                                             : NULL;
    }
    return same(expect->kind, "status") ? expect_statuses(probe, expect)
                                        : expect_status_pattern(probe, expect);
}

static void put_body(struct http_probe *probe)
{
    struct config *config = probe->config;
    if (probe->body.count == 0) {
        return;
    }
    const struct expectation *first = probe->body.items[0];
    if (probe->body.count == 1 && !first->negated) {
        bool is_text = same(first->kind, "string");
        bool is_padded =
            *first->pattern == ' ' || hap_between(config, first->pattern, "", " ") != NULL;
        put(probe->check, is_text ? "body" : "bodyPattern",
            json_sprintf(is_padded && !is_text ? "(?:%s)" : "%s", first->pattern));
        return;
    }
    const char *pattern = "^(?=[\\s\\S])"; /* HAProxy never accepts an empty body here */
    for (size_t i = 0; i < probe->body.count && config->draft.budget > 0; i++) {
        const struct expectation *one = probe->body.items[i];
        pattern = hap_printf(config, "%s(?%c[\\s\\S]*?(?:%s))", pattern, one->negated ? '!' : '=',
                             same(one->kind, "string") ? hap_literal_pattern(config, one->pattern)
                                                       : one->pattern);
    }
    put(probe->check, "bodyPattern", json_string(pattern));
}

/* An expect rule replaces the default test of the status, even if it tests only the body. */
static const char *put_statuses(struct http_probe *probe)
{
    json_t *ranges = hap_array(probe->check, "statuses");
    for (int low = STATUS_FIRST; low < STATUS_END; low++) {
        int end = low;
        while (end < STATUS_END && !probe->fails[end]) {
            end++;
        }
        if (end > low) {
            (void)json_array_append_new(ranges, import_status_range(low, end - 1));
        }
        low = end;
    }
    return json_array_size(ranges) == 0 || json_array_size(ranges) > STATUS_RANGES_MAX
               ? "the expected statuses are not 1 to 16 ranges between 200 and 599"
               : NULL;
}

static const char *status_pattern(struct http_probe *probe)
{
    const char *any = "";
    for (int tens = STATUS_FIRST; tens < STATUS_END; tens += 10) {
        char digits[11] = "";
        size_t count = 0;
        for (int status = tens; status < tens + 10; status++) {
            if (!probe->fails[status] && (probe->has_expect || status < 400)) {
                digits[count++] = (char)('0' + status % 10);
            }
        }
        if (count > 0) {
            any = hap_printf(probe->config, "%s|%d[%s]", any, tens / 10,
                             count == 10 ? "0-9" : digits);
        }
    }
    return hap_printf(probe->config, "^HTTP/1\\.[01] (?:%s)", *any != '\0' ? any + 1 : "(?!)");
}

/* A request that an Http check cannot send, such as one with a body, becomes a Tcp step. */
static const char *put_as_step(struct http_probe *probe)
{
    struct config *config = probe->config;
    json_t *check = probe->check;
    json_t *headers = hap_object(check, "headers");
    const char *body = probe->request_body;
    put(headers, "Host", json_incref(json_object_get(check, "host")));
    put(headers, "Connection", json_string("close")); /* which ends a step that does not match */
    put(headers, "Content-Length", body != NULL ? json_sprintf("%zu", strlen(body)) : NULL);
    const char *request = hap_printf(config, "%s %s %s\r\n", text_at(check, "method"),
                                     text_at(check, "path"), probe->version);
    for (void *at = json_object_iter(headers); at != NULL && config->draft.budget > 0;
         at = json_object_iter_next(headers, at)) {
        request = hap_printf(config, "%s%s: %s\r\n", request, json_object_iter_key(at),
                             text_of(json_object_iter_value(at)));
    }
    (void)json_object_clear(check);
    put(check, "type", json_string("Tcp"));
    put(check, "steps",
        json_pack("[{ss++ ss}]", "send", request, "\r\n", body != NULL ? body : "", "expect",
                  status_pattern(probe)));
    return probe->body.count == 0 ? NULL
                                  : "a request with a body, a reserved header or no usual path can "
                                    "expect only a status";
}

static bool is_rule(const struct line *line)
{
    return same(word(line, 0), "http-check") && !among(word(line, 1), "disable-on-404 send-state");
}

/* HAProxy takes all rules from the nearest section that has one, or has the option. */
static const struct section *
section_with_rules(struct config *config, const struct section *backend, const struct line *option)
{
    const struct section *found = NULL;
    for (const struct section *up = backend; up != NULL; up = up->defaults) {
        for (size_t i = 0; i < up->lines.count && hap_spend(config, 8); i++) {
            struct line *line = up->lines.items[i];
            found = found == NULL && (line == option || is_rule(line)) ? up : found;
            if (is_rule(line) && found != up) {
                NOTE(config, hap_take_all(line),
                     "backends with a check of their own ignore this rule");
            }
            line->used |= is_rule(line);
        }
    }
    return found;
}

static bool read_flags(struct http_probe *probe, const struct section *backend)
{
    struct config *config = probe->config;
    const struct line *line = hap_setting(backend, "http-check send-state");
    if (line != NULL) {
        REPORT(config, line, IMPORT_APPROXIMATION, "probes have no X-Haproxy-Server-State header");
    }
    line = hap_setting(backend, "http-check disable-on-404");
    if (line == NULL) {
        return true;
    }
    probe->fails[404] = true;
    REPORT(config, line, IMPORT_APPROXIMATION, "a server that responds with 404 counts as down");
    bool keeps_clients = hap_find(backend->settings, "stick") != NULL;
    for (const struct section *up = backend; up != NULL; up = up->defaults) {
        keeps_clients |= hap_find(up->settings, "cookie") != NULL;
        for (size_t i = 0; i < up->lines.count && hap_spend(config, 8); i++) {
            keeps_clients |= *hap_option(up->lines.items[i], 1, "on-marked-down") != '\0';
        }
    }
    return !keeps_clients ||
           hap_refuse_probe(config, line, "a check cannot drain a server that keeps its clients");
}

static const char *read_rule(struct http_probe *probe, const struct line *line,
                             struct probe *result)
{
    const char *verb = word(line, 1);
    if (line->variable) {
        return "it uses an unset environment variable";
    }
    if (same(verb, "httpchk")) {
        return read_option(probe, line);
    }
    if (same(verb, "connect")) {
        bool is_first = result->connect == NULL && !probe->has_send && !probe->has_expect;
        result->connect = line;
        return is_first ? NULL : "a check can open one connection";
    }
    if (same(verb, "comment")) {
        (void)hap_take(line, 2);
        return NULL;
    }
    if (same(verb, "send")) {
        return read_send(probe, line);
    }
    return same(verb, "expect") ? read_expect(probe, line) : "this rule is not supported";
}

bool hap_read_http_probe(struct config *config, const struct section *backend,
                         const struct line *option, struct probe *result)
{
    struct http_probe probe = {.config = config, .check = result->check, .version = "HTTP/1.0"};
    (void)json_object_update(probe.check,
                             hap_keep(config, json_pack("{ss ss ss}", "type", "Http", "method",
                                                        "OPTIONS", "path", "/")));
    const struct section *section = section_with_rules(config, backend, option);
    bool has_option = false;
    for (size_t i = 0; section != NULL && i < section->lines.count && hap_spend(config, 8); i++) {
        const struct line *line = section->lines.items[i];
        has_option |= line == option;
        const char *error =
            line == option || is_rule(line) ? read_rule(&probe, line, result) : NULL;
        if (error != NULL) {
            return hap_refuse_probe(config, line, error);
        }
    }
    if (!has_option && !probe.has_send) {
        return hap_refuse_probe(config, option,
                                "HAProxy 2.2 and later send no request for a backend that has its "
                                "own http-check rules but does not repeat this option");
    }
    if (!read_flags(&probe, backend)) {
        return false;
    }
    const char *error = NULL;
    if (text_at_is(probe.check, "method", "CONNECT") || probe.request_body != NULL ||
        *text_at(probe.check, "path") != '/' ||
        import_fault(config->import, "Backend", json_pack("{sO}", "healthCheck", probe.check)) !=
            NULL) {
        error = put_as_step(&probe);
    } else {
        put_body(&probe);
        error = probe.has_expect ? put_statuses(&probe) : NULL;
    }
    return error == NULL || hap_refuse_probe(config, option, error);
}
