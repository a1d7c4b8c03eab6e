/*
 * Reads the actions that edit headers, and those that move the client's address to or from one.
 */
#include "admin/import/haproxy/rules.h"

#include "proto/validate/checks.h"

#include <fnmatch.h>
#include <strings.h>

#define ANY_VALUE   "^ ^.* .* ^.*$ ^(?i).* ^(?i).*$"
#define WHOLE_VALUE "(.*) ^(.*) ^(.*)$ (.*)$ ^(?i)(.*) ^(?i)(.*)$"

enum { STATUS_MIN = 100, STATUS_MAX = 599 };

static bool is_header(const struct rule *rule, const char *name)
{
    return strcasecmp(rule->name, name) == 0;
}

static void set_action(struct config *config, struct rule *rule, const char *action)
{
    rule->value =
        hap_keep(config, json_pack("{ss ss so*}", "action", action,
                                   rule->has_pattern_name ? "namePattern" : "name", rule->name,
                                   "always", rule->phase == AFTER_RESPONSE ? json_true() : NULL));
}

/* Puts a sample in the place of \1. NULL if the format has another escape. */
static const char *with_sample(struct config *config, const char *format, const char *sample)
{
    const char *at = sample != NULL ? strstr(format, "\\1") : NULL;
    if (at != NULL) {
        format = hap_printf(config, "%.*s%%[%s]%s", (int)(at - format), format, sample, at + 2);
    }
    return strchr(format, '\\') == NULL ? format : NULL;
}

/* Skein replaces each line that matches, as HAProxy does. */
static const char *read_expression(struct config *config, struct rule *rule,
                                   const struct line *line)
{
    const char *replacement = hap_replacement(config, word(line, 4));
    if (replacement == NULL || is_header(rule, "host") || is_header(rule, "location")) {
        return "the new value can contain the old one, or else only text and groups";
    }
    rule->format = hap_escape(config, replacement, '%');
    set_action(config, rule, "Replace");
    put(rule->value, "match", json_string(hap_anywhere(config, word(line, 3))));
    return NULL;
}

/* A replacement equals setting the header, if it needs no part of the old value but all of it. */
static const char *read_replace(struct config *config, struct rule *rule, const struct line *line)
{
    const char *regex = word(line, 3);
    bool is_host = is_header(rule, "host");
    if (hap_group_count(config, regex) < 0) {
        return "the regular expression is invalid or too long";
    }
    if (same(word(line, 1), "replace-value") && !is_host) {
        return "Skein cannot replace one element of a header";
    }
    if (rule->phase != AFTER_RESPONSE && rule->action == EDIT_RESPONSE &&
        is_header(rule, "location")) {
        rule->pattern = regex;
        rule->format = word(line, 4);
        return NULL;
    }
    const char *sample = NULL;
    if (among(regex, WHOLE_VALUE)) {
        sample = hap_printf(config, "req.fhdr(%s)", rule->name);
    } else if (is_host &&
               among(regex + (*regex == '^'), "(.*):.* (.*):.*$ (.*):[0-9]+ (.*):[0-9]+$ "
                                              "([^:]*):.* ([^:]+):.*")) {
        sample = "req.hdr(host),field(1,:)";
    }
    rule->format = with_sample(config, word(line, 4), sample);
    if (rule->format == NULL || rule->action == EDIT_RESPONSE) {
        return read_expression(config, rule, line);
    }
    bool any = among(regex, ANY_VALUE " " WHOLE_VALUE);
    if (!is_host) {
        REPORT(config, line, IMPORT_APPROXIMATION, "several %s lines in one request become one",
               rule->name);
    }
    if (!is_host || !any) {
        rule->guard =
            hap_test(config, (struct test){.subject = is_host ? VALUE : HEADER,
                                           .comparison = any ? FOUND : REGEX,
                                           .name = is_host ? "%[req.hdr(host)]" : rule->name,
                                           .value = any ? NULL : regex,
                                           .whole = !is_host});
    }
    set_action(config, rule, "Set");
    return NULL;
}

/* Reads a new Location that is one regsub of the old one as a replacement, if it has that form. */
static bool read_location_regsub(struct config *config, struct rule *rule)
{
    const struct list *pieces = hap_pieces(config, rule->format);
    const struct piece *piece = pieces != NULL && pieces->count == 1 ? pieces->items[0] : NULL;
    if (piece == NULL || piece->calls.count != 2) {
        return false;
    }
    const struct call *fetch = piece->calls.items[0];
    const struct call *regsub = piece->calls.items[1];
    const char *regex = call_arg(regsub, 0);
    const char *flags = call_arg(regsub, 2);
    /* The expression must not look at what precedes the last element. */
    if (!among(fetch->name, "res.hdr res.fhdr") || fetch->args.count != 1 ||
        !is_header(rule, call_arg(fetch, 0)) || !same(regsub->name, "regsub") ||
        (*flags != '\0' && !same(flags, "i")) || strchr(call_arg(regsub, 1), '\\') != NULL ||
        hap_group_count(config, regex) != 0 ||
        hap_matches(config, ".+\\^.*|\\^.*\\|.*|.*(?:\\\\[ABGKQ]|\\([?*]).*", regex) != 0) {
        return false;
    }
    bool splits = same(fetch->name, "res.hdr");
    bool anchored = *regex == '^';
    rule->pattern = hap_printf(config, "^%s(%s)(?%s:%s)(.*)", splits ? ELEMENT "*+" : "",
                               anchored ? "" : ".*?", flags, regex + anchored);
    rule->format = hap_printf(config, "\\1%s\\2", hap_escape(config, call_arg(regsub, 1), '%'));
    rule->value =
        hap_keep(config, json_pack("{sb sb}", "needsHeader", true, "keepsLastElement", splits));
    return true;
}

static const char *read_hsts(struct config *config, struct rule *rule, const struct line *line)
{
    const char *value = rule->format;
    if (strcasestr(value, "max-age=") == NULL || strchr(value, '%') != NULL ||
        after(word(line, 1), "replace-") != NULL) {
        return "Skein can only set this header to a fixed value with max-age";
    }
    REPORT(
        config, line, IMPORT_APPROXIMATION,
        "Strict-Transport-Security is sent only by routes with TLS; behind a proxy that ends TLS, "
        "set hsts and trustedProxies in Settings");
    rule->value =
        hap_keep(config, import_hsts(config->import, hap_place(config, line), value, json_false()));
    return NULL;
}

/* A pattern removes none of the headers that Skein controls. */
static void report_kept_headers(struct config *config, const struct rule *rule,
                                const struct line *line)
{
    bool is_request = rule->action == EDIT_REQUEST;
    char *rest =
        hap_printf(config, "%s", is_request ? "Host Expect Upgrade" : "Strict-Transport-Security");
    while (rest != NULL) {
        const char *name = strsep(&rest, " ");
        if (fnmatch(rule->name, name, FNM_CASEFOLD) == 0) {
            REPORT(config, line, IMPORT_HEADERS, "%s does not remove %s, which Skein controls",
                   rule->name, name);
        }
    }
}

const char *hap_read_header(struct config *config, struct rule *rule, const struct line *line,
                            size_t end)
{
    static const char *const actions[] = {"Set", "Add", "Delete"};
    int action = hap_index(word(line, 1), "set-header add-header del-header");
    bool deletes = action == 2;
    rule->action = same(word(line, 0), "http-request") ? EDIT_REQUEST : EDIT_RESPONSE;
    rule->name = word(line, 2);
    if (deletes && end == 5 && same(word(line, 3), "-m")) {
        if (!same(word(line, 4), "str")) {
            return "the expression can have only text, anchors, .* and up to 32 alternatives";
        }
    } else if (end != (action < 0 ? 5U : deletes ? 3U : 4U)) {
        return "it has too many or too few arguments";
    }
    bool is_request = rule->action == EDIT_REQUEST;
    bool is_hsts = !is_request && is_header(rule, "Strict-Transport-Security");
    bool stops_upgrades = deletes && is_request && is_header(rule, "Upgrade");
    rule->format = deletes ? NULL : word(line, 3);
    if (action >= 0 && !stops_upgrades &&
        (is_header(rule, "Connection") || is_header(rule, "Keep-Alive") ||
         is_header(rule, "Upgrade") ||
         (deletes && (is_header(rule, "Proxy") || is_header(rule, "Proxy-Connection"))))) {
        REPORT(config, line, IMPORT_APPROXIMATION, "%s is left out: Skein controls the %s header",
               word(line, 1), rule->name);
        return NULL;
    }
    if (is_hsts && !deletes) {
        return read_hsts(config, rule, line);
    }
    if (rule->has_pattern_name) {
        report_kept_headers(config, rule, line);
    }
    rule->is_unsent = !stops_upgrades && !rule->has_pattern_name &&
                      !(is_request && is_header(rule, "host")) &&
                      !import_can_edit(config->import, hap_place(config, line),
                                       is_request ? "request" : "response", rule->name);
    if (action < 0) {
        return read_replace(config, rule, line);
    }
    if (action != 0 || rule->phase != RESPONSE || !is_header(rule, "location") ||
        !read_location_regsub(config, rule)) {
        set_action(config, rule, actions[action]);
    }
    return NULL;
}

/* The ranges of the statuses for which all of the rule's status tests hold. */
static json_t *statuses_of(struct config *config, const struct list *tests)
{
    json_t *statuses = hap_keep(config, json_array());
    int first = 0;
    for (int status = STATUS_MIN; status <= STATUS_MAX + 1; status++) {
        bool holds = status <= STATUS_MAX && hap_spend(config, tests->count);
        for (size_t i = 0; holds && i < tests->count; i++) {
            const struct test *test = tests->items[i];
            holds = test->subject != STATUS || hap_in_ranges(test->ranges, status) != test->negated;
        }
        if (!holds && first != 0) {
            (void)json_array_append_new(statuses, import_status_range(first, status - 1));
        }
        first = !holds ? 0 : first != 0 ? first : status;
    }
    return statuses;
}

/* Makes a test of the Location's value a lookahead of the expression that replaces it. */
static bool add_lookahead(struct config *config, struct rule *rule, struct test test)
{
    test.subject = test.whole ? VALUE : HEADER;
    const char *pattern = hap_pattern(config, &test);
    if (pattern == NULL) {
        return false;
    }
    /* With (?n), its groups do not change the numbers in the replacement. */
    pattern = hap_printf(config, "%s(?%c(?n)(?:%s)$)", text_at(rule->value, "lookahead"),
                         test.negated ? '!' : '=', pattern);
    if (hap_group_count(config, pattern) != 0) {
        return false;
    }
    rule->value = rule->value != NULL ? rule->value : hap_keep(config, json_object());
    put(rule->value, "lookahead", json_string(pattern));
    return true;
}

void hap_absorb_response_tests(struct config *config, struct rule *rule)
{
    const char *action = text_at(rule->value, "action");
    bool is_hsts = json_object_get(rule->value, "maxAge") != NULL;
    /* Two alternatives of an Add or a Replace could both apply. */
    bool takes_statuses =
        *action != '\0' && (!rule->has_alternatives || !among(action, "Add Replace"));
    struct list tests = rule->tests;
    rule->tests = (struct list){0};
    rule->value = hap_keep(config, json_copy(rule->value));
    for (size_t i = 0; i < tests.count; i++) {
        const struct test *test = tests.items[i];
        bool own = test->subject == RESPONSE_HEADER && is_header(rule, test->name);
        if (own && !test->negated) {
            (void)json_object_del(rule->value, "needsHeader");
        }
        if (test->subject == STATUS && takes_statuses) {
            json_t *statuses = statuses_of(config, &tests);
            put(rule->value, "statuses", json_incref(statuses));
            if (json_array_size(statuses) == 0) {
                hap_push(config, &rule->tests,
                         hap_test(config, (struct test){.subject = ALWAYS, .negated = true}));
            }
        } else if (own && test->comparison != FOUND) {
            if (rule->pattern == NULL || rule->has_alternatives ||
                !add_lookahead(config, rule, *test)) {
                hap_push(config, &rule->tests, tests.items[i]);
            }
        } else if (own && test->negated && among(action, "Set Add")) {
            put(rule->value, "action", json_string("SetIfAbsent"));
        } else if (own && test->negated && is_hsts) {
            REPORT(config, rule->line, IMPORT_HEADERS,
                   "Strict-Transport-Security also replaces that of a server");
        } else if (!own || test->negated ||
                   !(among(action, "Delete Replace") || rule->pattern != NULL)) {
            hap_push(config, &rule->tests, tests.items[i]);
        }
    }
    if (json_object_get(rule->value, "needsHeader") != NULL) { /* HAProxy would add an empty one */
        const char *what =
            "a Location that may be missing (add: if { res.hdr(location) -m found })";
        hap_push(config, &rule->tests, hap_test(config, (struct test){.name = what}));
    }
}

/*
 * Translates set-src, which takes the client's address from a header, and option forwarded, which
 * writes it into one.
 */

/* Removes the tests that clientAddress makes itself. Returns the trusted networks, or NULL. */
static json_t *take_trusted(struct config *config, struct list *tests, const char *header)
{
    json_t *trusted = NULL;
    struct list rest = {0};
    for (size_t i = 0; i < tests->count; i++) {
        const struct test *test = tests->items[i];
        bool plain = !test->negated && test->variable == NULL;
        if (plain && test->subject == SOURCE) {
            trusted = hap_intersection(config, trusted, test->networks);
        } else if (!plain || test->subject != HEADER || test->comparison != FOUND ||
                   test->occurrence > 1 || strcasecmp(test->name, header) != 0) {
            hap_push(config, &rest, tests->items[i]);
        }
    }
    *tests = rest;
    return trusted;
}

const char *hap_read_source(struct config *config, struct rule *rule, const struct line *line,
                            size_t end, struct list *any)
{
    struct list calls = hap_sample(config, word(line, 2));
    const struct call *fetch = calls.count == 1 && end == 3 ? calls.items[0] : NULL;
    if (fetch == NULL || !among(fetch->name, "req.hdr req.hdr_ip") ||
        !is_token(call_arg(fetch, 0)) || strcasecmp(call_arg(fetch, 0), "Forwarded") == 0 ||
        (fetch->args.count > 1 && (fetch->args.count > 2 || !among(call_arg(fetch, 1), "1 -1")))) {
        return "Skein takes the address only from the first or last element of a header";
    }
    if (any->count > 1) {
        return "its condition cannot have alternatives; list all networks in one ACL";
    }
    rule->action = SET_SOURCE;
    rule->name = call_arg(fetch, 0);
    struct list *tests = hap_new(config, sizeof(*tests));
    *tests = any->count > 0 ? *(struct list *)any->items[0] : *tests;
    json_t *trusted = take_trusted(config, tests, rule->name);
    if (any->count == 0 || (trusted != NULL && json_array_size(trusted) == 0)) {
        return NULL; /* it never applies */
    }
    if (trusted == NULL) {
        NOTE(config, line, "as in HAProxy, every client can choose its address with %s",
             rule->name);
        trusted = hap_keep(config, json_pack("[ss]", "0.0.0.0/0", "::/0"));
    }
    REPORT(config, line, IMPORT_ACCESS,
           "a request gets 403 if %s is empty or has a malformed address, such as 010.0.0.1",
           rule->name);
    *any = (struct list){0};
    hap_push(config, any, tests);
    rule->value = hap_keep(
        config, json_pack("{sO ss ss}", "trustedProxies", hap_listed(config, trusted), "header",
                          rule->name, "select", same(call_arg(fetch, 1), "1") ? "First" : "Last"));
    return NULL;
}

struct list *hap_forwarded_lines(struct config *config, const struct section *section,
                                 const struct line *line)
{
    /* The rules of a listen section would also apply to the requests for its other backends. */
    bool supported = same(word(section->head, 0), "backend") ||
                     (hap_find(section->settings, "use_backend") == NULL &&
                      hap_setting(section, "default_backend") == NULL);
    size_t count = line->words.count;
    for (size_t i = 2; i < count; i++) {
        supported &= among(hap_take(line, i), "proto for");
    }
    if (!supported || (count > 2 && hap_position(line, 2, "for") == count)) {
        return NULL;
    }
    bool proto = count == 2 || hap_position(line, 2, "proto") < count;
    struct list *lines = hap_new(config, sizeof(*lines));
    for (int ipv6 = 0; ipv6 <= 1; ipv6++) { /* RFC 7239 quotes an IPv6 address */
        const char *value =
            hap_printf(config, "%sfor=%s", proto ? "proto=%[ssl_fc,iif(https,http)];" : "",
                       ipv6 ? "\"[%[src]]\"" : "%[src]");
        const char *const words[] = {
            "http-request", "add-header", "Forwarded", value, ipv6 ? "unless" : "if", "{",
            "src",          "0.0.0.0/0",  "}",         NULL};
        hap_push(config, lines, hap_line(config, line, words));
    }
    return lines;
}
