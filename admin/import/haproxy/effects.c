/*
 * Expresses samples and tests in terms of the request as it was received.
 *
 * HAProxy's rules see what earlier rules have changed, whereas a route's conditions and variables
 * see the original request.
 */
#include "admin/import/haproxy/rules.h"

#include "admin/import/haproxy/haproxy.h"
#include "node/base/regex.h"
#include "node/base/template.h"
#include "proto/header_names.h"

#include <ctype.h>
#include <strings.h>

#define HOST_HEADER "%{request.header.host}"
#define SERVER_NAME "%{tls.serverName}"

const char hap_absent[] = "";

bool hap_edits(const struct rule *rule, const char *header)
{
    if (rule->action != EDIT_REQUEST) {
        return false;
    }
    if (rule->has_pattern_name) {
        return header_pattern_matches(rule->name, header, strlen(header));
    }
    if (!same(rule->name, UNUSUAL_HEADERS)) {
        return strcasecmp(rule->name, header) == 0;
    }
    while (isalnum((unsigned char)*header) || *header == '-') {
        header++;
    }
    return *header != '\0';
}

const char *hap_constant(struct config *config, const char *template)
{
    char *text = hap_new(config, strlen(template) + 1);
    for (char *out = text; *template != '\0'; *out++ = *template ++) {
        if (*template == '%' && *++template != '%') {
            return NULL;
        }
    }
    return text;
}

/* These return the position after the last such effect among the first `count`, or 0. */

static size_t last_edit(const struct view *view, size_t count, const char *header)
{
    while (count > 0 && !hap_edits(view->effects[count - 1], header)) {
        count--;
    }
    if (count > 0) {
        hap_depend_on(view->config, view->effects[count - 1]);
    }
    return count;
}

const struct rule *hap_last_edit(const struct view *view, const char *header)
{
    size_t at = last_edit(view, view->count, header);
    return at > 0 ? view->effects[at - 1] : NULL;
}

static size_t last_assignment(const struct view *view, size_t count, const char *name)
{
    while (count > 0 && (view->effects[count - 1]->action != SET_VARIABLE ||
                         !same(view->effects[count - 1]->name, name))) {
        count--;
    }
    return count;
}

static bool edits_query(const struct view *view)
{
    for (size_t i = 0; i < view->count; i++) {
        if (view->effects[i]->action == REWRITE && view->effects[i]->value != NULL) {
            return true;
        }
    }
    return false;
}

/* Returns the number of changes of the path. *fixed is the path if it is known, else NULL. */
static size_t count_rewrites(const struct view *view, const char **fixed)
{
    size_t count = 0;
    *fixed = NULL;
    for (size_t i = 0; i < view->count; i++) {
        const struct rule *effect = view->effects[i];
        if (effect->action == REWRITE && effect->pattern != NULL) {
            count++;
            *fixed = strchr(effect->replacement, '$') == NULL ? effect->replacement : NULL;
        }
    }
    return count;
}

/* A variable's template, hap_absent, or NULL if it is unknown. *at is behind its assignment. */
static const char *variable_value(const struct view *view, const char *name, size_t *at)
{
    *at = last_assignment(view, view->count, name);
    const struct rule *rule = *at > 0 ? view->effects[*at - 1] : NULL;
    /* These outlive a request, so that another one may have set them. */
    if (after(name, "proc.") != NULL ||
        (after(name, "sess.") != NULL && (rule == NULL || rule->text == hap_absent))) {
        return NULL;
    }
    if (rule == NULL || (view->response && after(name, "req.") != NULL)) {
        *at = 0;
        return hap_absent;
    }
    /* An assignment whose sample is missing keeps the earlier value. */
    bool may_be_missing = rule->format != NULL && rule->text != NULL &&
                          (rule->text == hap_absent || strstr(rule->text, "%{request.") != NULL ||
                           strstr(rule->text, "%{query") != NULL || same(rule->text, SERVER_NAME));
    size_t earlier = may_be_missing ? last_assignment(view, *at - 1, name) : 0;
    const char *before = earlier > 0 ? view->effects[earlier - 1]->text : rule->text;
    return before != NULL && rule->text != NULL && same(before, rule->text) ? rule->text : NULL;
}

static const char *header_value(const struct view *view, const struct line *line,
                                const struct call *fetch)
{
    struct config *config = view->config;
    const char *name = call_arg(fetch, 0);
    bool whole = same(fetch->name, "req.fhdr");
    if (*name == '\0' || (*call_arg(fetch, 1) != '\0' && !same(call_arg(fetch, 1), "-1"))) {
        return NULL;
    }
    size_t at = last_edit(view, view->count, name);
    if (at > 0) {
        const struct rule *edit = view->effects[at - 1];
        const char *text = edit->format != NULL ? edit->text : hap_absent;
        bool is_list = strchr(text, ',') != NULL || strstr(text, "%{cert.") != NULL ||
                       (strstr(text, "%{request.header.") != NULL && !same(text, HOST_HEADER));
        return (whole || !is_list) && !text_at_is(edit->value, "action", "Replace") ? text : NULL;
    }
    if (strcasecmp(name, "host") == 0) {
        return HOST_HEADER;
    }
    if (!whole) {
        return hap_printf(config, "%%{request.lastValue.%s}", name);
    }
    /* A replacement applies to every line, so none may get lost. */
    bool replaces = among(word(line, 0), "reqrep reqirep") ||
                    (same(word(line, 1), "replace-header") && strcasecmp(word(line, 2), name) == 0);
    return hap_printf(config, "%%{request.header.%s%s}", name, replaces ? "" : ":last");
}

/* The samples of the request's head, which is gone when the response arrives. */
static const char *request_value(const struct view *view, const struct line *line,
                                 const struct call *fetch)
{
    struct config *config = view->config;
    const char *name = fetch->name;
    const char *fixed = NULL;
    bool rewritten = count_rewrites(view, &fixed) > 0;
    const char *path = fixed != NULL ? hap_escape(config, fixed, '%')
                       : rewritten   ? REWRITTEN_PATH
                                     : "%{path}";
    if (among(name, "req.hdr req.fhdr")) {
        return header_value(view, line, fetch);
    }
    if (same(name, "req.cook") && fetch->args.count == 1 &&
        last_edit(view, view->count, "cookie") == 0) {
        return hap_printf(config, "%%{request.cookie.%s:haproxy}", call_arg(fetch, 0));
    }
    if (fetch->args.count > 0 || (edits_query(view) && !among(name, "path base"))) {
        return NULL;
    }
    if (among(name, "url pathq")) {
        return rewritten ? hap_printf(config, "%s%s", path, KEPT_QUERY) : "%{request.target}";
    }
    if (same(name, "base")) {
        void *header = unconst("host");
        const char *host = header_value(view, line, &(struct call){"req.hdr", {&header, 1}});
        return host != NULL ? hap_printf(config, "%s%s", host, path) : NULL;
    }
    return same(name, "path") ? path : same(name, "query") ? "%{query}" : NULL;
}

/* The name of a backend's server if it has exactly one, else NULL. */
static const char *only_server(struct config *config, const struct section *backend)
{
    const struct line *last = hap_find(backend->settings, "server");
    for (size_t i = 0; i < backend->lines.count && hap_spend(config, 8); i++) {
        const struct line *line = backend->lines.items[i];
        if (line != last && among(word(line, 0), "server server-template")) {
            return NULL;
        }
    }
    return last != NULL ? word(last, 1) : NULL;
}

/* The samples that the port, the frontend or the backend determine. */
static const char *fixed_value(const struct view *view, const struct call *fetch)
{
    const struct entry *entry = view->entry;
    const char *name = fetch->name;
    const json_t *verification = json_object_get(entry->tls, "clientAuth");
    if (same(name, "ssl_fc")) {
        return entry->tls != NULL ? "1" : "0";
    }
    if (among(name, "ssl_c_verify ssl_c_used ssl_fc_has_crt")) {
        /* A certificate that fails verification ends the handshake. */
        return entry->tls == NULL                                               ? hap_absent
               : same(name, "ssl_c_verify") || verification == NULL             ? "0"
               : !among(text_at(verification, "policy"), "Optional Unverified") ? "1"
                                                                                : NULL;
    }
    const char *text = NULL;
    if (among(name, "str int") && fetch->args.count == 1) {
        text = call_arg(fetch, 0);
    } else if (same(name, "bool") && among(call_arg(fetch, 0), "true 1 false 0")) {
        text = among(call_arg(fetch, 0), "true 1") ? "1" : "0";
    } else if (among(name, "always_true always_false")) {
        text = same(name, "always_true") ? "1" : "0";
    } else if (same(name, "fe_name")) {
        text = word(entry->frontend->head, 1);
    } else if (same(name, "be_name") && view->backend != NULL) {
        text = word(view->backend->head, 1);
    } else if (same(name, "srv_name") && view->backend != NULL && view->response) {
        text = only_server(view->config, view->backend);
    }
    return text != NULL ? hap_escape(view->config, text, '%') : NULL;
}

/* HAProxy stores the request line only for a frontend with a format that reads the request. */
static bool keeps_request_line(struct config *config, const struct section *frontend)
{
    static const char reads[] =
        ".*%(?:\\{[^}]*\\})?(?:H[MPQUV]|rt?\\b|\\[(?:capture\\.req\\.(?:uri|method)|path|url|query|"
        "base|method|hdr|req\\.f?hdr)).*";
    bool overridden = false;
    for (const struct section *up = frontend; up != NULL; up = up->defaults) {
        for (size_t i = up->lines.count; i-- > 0 && hap_spend(config, 8);) {
            const struct line *line = up->lines.items[i];
            bool logs =
                same(word(line, 0), "log-format") ||
                (same(word(line, 0), "option") && among(word(line, 1), "httplog httpslog tcplog"));
            bool counts = logs ? !overridden
                               : among(word(line, 0), "http-request http-response use_backend "
                                                      "http-after-response unique-id-format");
            overridden |= logs;
            if (counts && logs && among(word(line, 1), "httplog httpslog")) {
                return true;
            }
            for (size_t at = 1; counts && at < line->words.count; at++) {
                if (strchr(word(line, at), '%') != NULL &&
                    hap_matches(config, reads, word(line, at)) > 0) {
                    return true;
                }
            }
        }
    }
    return false;
}

static const char *fetch_value(const struct view *view, const struct line *line,
                               const struct call *fetch)
{
    static const char *const similar[][3] = {
        {"uuid unique-id", "%{request.id}",
         "Skein's request ID, in the format of Settings.uniqueId"},
        {"hostname", "%{node}", "the name of the node"},
    };
    struct config *config = view->config;
    const char *variable = hap_variable_of(config, fetch);
    if (variable != NULL) {
        size_t at = 0;
        const char *value = variable_value(view, variable, &at);
        bool has_default = fetch->args.count > 1;
        return !has_default || value == NULL         ? value
               : value == hap_absent                 ? hap_escape(config, call_arg(fetch, 1), '%')
               : hap_constant(config, value) != NULL ? value
                                                     : NULL;
    }
    if (same(fetch->name, "env") && fetch->args.count == 1) {
        const char *text = hap_getenv(config, line, call_arg(fetch, 0));
        return text != NULL ? hap_escape(config, text, '%') : hap_absent;
    }
    if (same(fetch->name, "ssl_fc_sni")) {
        return view->entry->tls != NULL ? SERVER_NAME : hap_absent;
    }
    struct section *frontend = view->entry->frontend;
    if (among(fetch->name, "capture.req.uri capture.req.method") && !frontend->keeps_request_line) {
        frontend->keeps_request_line = keeps_request_line(config, frontend);
        if (!frontend->keeps_request_line) {
            NOTE(config, line, "%s may be empty in HAProxy; add option httplog to the frontend %s",
                 fetch->name, word(frontend->head, 1));
            return NULL;
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(similar); i++) {
        if (among(fetch->name, similar[i][0])) {
            REPORT(config, line, IMPORT_APPROXIMATION, "%s becomes %s", fetch->name, similar[i][2]);
            return similar[i][1];
        }
    }
    const char *value = same(fetch->name, "capture.req.uri")      ? "%{request.target}"
                        : same(fetch->name, "capture.req.method") ? "%{method}"
                        : same(fetch->name, "%Ts%ms")             ? "%{time}"
                                                                  : fixed_value(view, fetch);
    return value != NULL || view->response ? value : request_value(view, line, fetch);
}

static const char *field_of(struct config *config, const char *text, const struct call *call)
{
    long number = hap_number(call_arg(call, 0));
    char *rest = hap_printf(config, "%s", text);
    while (call->args.count == 2 && number > 0 && rest != NULL) {
        const char *field = strsep(&rest, call_arg(call, 1));
        if ((*field != '\0' || same(call->name, "field")) && --number == 0) {
            return field;
        }
    }
    return NULL;
}

static const char *substitute(struct config *config, const char *text, const struct call *call)
{
    const char *flags = call_arg(call, 2);
    int groups = hap_group_count(config, call_arg(call, 0));
    if (groups != 0 || strchr(call_arg(call, 1), '\\') != NULL ||
        flags[strspn(flags, "i")] != '\0') {
        return NULL;
    }
    struct regex *regex =
        regex_new(hap_printf(config, "(.*?)(?:%s)(.*)", call_arg(call, 0)), *flags != '\0', NULL);
    struct regex_scratch *scratch = NULL;
    enum match_result result =
        regex_match(regex, draft_padded(&config->draft, text), strlen(text), &scratch);
    if (result == MATCH_YES) {
        struct buf out;
        buf_init(&out, TEMPLATE_TEXT_MAX);
        regex_expand(scratch, text,
                     hap_printf(config, "$1%s$2", hap_escape(config, call_arg(call, 1), '$')),
                     &out);
        text =
            out.full ? NULL : hap_printf(config, "%.*s", (int)out.len, out.len > 0 ? out.data : "");
        buf_deinit(&out);
    }
    regex_scratch_free(scratch);
    regex_free(regex);
    return result != MATCH_UNDECIDED ? text : NULL;
}

static bool removes_www(const struct call *call)
{
    return same(call->name, "regsub") && among(call_arg(call, 0), "^www\\. ^www[.]") &&
           *call_arg(call, 1) == '\0' &&
           (*call_arg(call, 2) == '\0' || same(call_arg(call, 2), "i"));
}

static const char *convert(const struct view *view, const struct line *line, const char *template,
                           const struct call *call)
{
    struct config *config = view->config;
    bool is_host = same(template, HOST_HEADER) || same(template, "%{host}");
    if (template == hap_absent ||
        ((is_host || same(template, SERVER_NAME)) && same(call->name, "lower"))) {
        return template;
    }
    if (is_host && hap_removes_port(call)) {
        return "%{host}";
    }
    const char *text = is_host ? view->host : hap_constant(config, template);
    if (text == NULL && same(template, HOST_HEADER) && removes_www(call)) {
        if (*call_arg(call, 2) == '\0') {
            REPORT(config, line, IMPORT_ROUTING,
                   "the prefix www. is also removed if it has capitals");
        }
        return "%{request.header.host:withoutWww}";
    }
    if (text == NULL) {
        return NULL;
    }
    if (among(call->name, "lower upper")) {
        char *changed = hap_printf(config, "%s", text);
        for (char *at = changed; *at != '\0'; at++) {
            *at = (char)(*call->name == 'l' ? tolower((unsigned char)*at)
                                            : toupper((unsigned char)*at));
        }
        text = changed;
    } else if (same(call->name, "iif") && hap_number(text) >= 0) {
        text = call_arg(call, hap_number(text) == 0);
    } else if (among(call->name, "field word")) {
        text = field_of(config, text, call);
    } else {
        text = same(call->name, "regsub") ? substitute(config, text, call) : NULL;
    }
    return text != NULL ? hap_escape(config, text, '%') : NULL;
}

static const char *sample_value(const struct view *view, const struct line *line,
                                const struct piece *piece)
{
    const struct call *fetch = piece->calls.items[0];
    const char *variable = same(fetch->name, "req.hdr") ? NULL : log_format_variable(piece->text);
    if (variable != NULL) {
        return hap_printf(view->config, "%%{%s}", variable);
    }
    const char *value = fetch_value(view, line, fetch);
    for (size_t i = 1; i < piece->calls.count && value != NULL; i++) {
        value = convert(view, line, value, piece->calls.items[i]);
    }
    return value;
}

const char *hap_render(const struct view *view, const struct line *line, const char *format,
                       const char **cause)
{
    struct config *config = view->config;
    if (strchr(format, '%') == NULL) {
        return format;
    }
    const struct list *pieces = hap_pieces(config, format);
    const char *template = "";
    *cause = "a % that starts no valid sample";
    for (size_t i = 0; pieces != NULL && i < pieces->count && hap_spend(config, view->count); i++) {
        const struct piece *piece = pieces->items[i];
        const char *value = piece->calls.count == 0 ? hap_escape(config, piece->text, '%')
                                                    : sample_value(view, line, piece);
        if (value == NULL) {
            *cause = piece->text;
            return NULL;
        }
        template = pieces->count == 1 ? value : hap_printf(config, "%s%s", template, value);
    }
    return pieces != NULL ? template : NULL;
}

int hap_evaluate(struct config *config, const struct test *test, const char *text)
{
    if (test->comparison == INTEGER) {
        if (isalpha((unsigned char)*text)) { /* HAProxy reads a word, even "true", as 0 */
            return hap_in_ranges(test->ranges, 0);
        }
        return hap_number(text) < 0 ? -1 : hap_in_ranges(test->ranges, hap_number(text));
    }
    if (test->comparison == REGEX || test->subject == HEADER) {
        return hap_matches(config, hap_pattern(config, test), text);
    }
    int (*compare)(const char *, const char *, size_t) = test->ignore_case ? strncasecmp : strncmp;
    size_t len = strlen(text);
    size_t want = strlen(test->value);
    if (test->comparison == CONTAINS || test->comparison == FOUND) {
        return (test->ignore_case ? strcasestr(text, test->value) : strstr(text, test->value)) !=
               NULL;
    }
    return len >= want && (test->comparison != EQUALS || len == want) &&
           compare(text + (test->comparison == ENDS ? len - want : 0), test->value, want) == 0;
}

static struct test unknown(const char *what)
{
    return (struct test){.name = what};
}

/* `holds` is -1 if the result is open. */
static struct test constant(const struct test *test, int holds)
{
    return holds < 0 ? unknown("a value that an earlier rule changed")
                     : (struct test){.subject = ALWAYS, .negated = (holds != 0) == test->negated};
}

/* The test on the result of a template. */
static struct test on_template(struct config *config, struct test test, const char *template)
{
    const uint64_t matchable =
        TEMPLATE_BIT(TEMPLATE_REQUEST_TARGET) | TEMPLATE_BIT(TEMPLATE_PATH) |
        TEMPLATE_BIT(TEMPLATE_QUERY) | TEMPLATE_BIT(TEMPLATE_HOST) | TEMPLATE_BIT(TEMPLATE_METHOD) |
        TEMPLATE_BIT(TEMPLATE_SCHEME) | TEMPLATE_BIT(TEMPLATE_CLIENT_ADDRESS) |
        TEMPLATE_BIT(TEMPLATE_LISTENER_PORT) | TEMPLATE_BIT(TEMPLATE_REQUEST_HEADER) |
        TEMPLATE_BIT(TEMPLATE_REQUEST_COOKIE) | TEMPLATE_BIT(TEMPLATE_SERVER_NAME);
    const char *text = hap_constant(config, template);
    if (text != NULL) {
        return constant(&test, template == hap_absent ? 0 : hap_evaluate(config, &test, text));
    }
    if (test.comparison == INTEGER || (template_variables(template) & ~matchable) != 0 ||
        strstr(template, REWRITTEN_PATH) != NULL || strstr(template, KEPT_QUERY) != NULL ||
        strstr(template, ":withoutWww}") != NULL) {
        return constant(&test, -1);
    }
    /* HAProxy has no sample where these variables are empty. */
    if (test.subject == VALUE && same(template, SERVER_NAME) && test.comparison == FOUND) {
        test.name = template;
        return test;
    }
    if ((strstr(template, SERVER_NAME) != NULL || strstr(template, "%{request.cookie.") != NULL) &&
        (test.comparison == FOUND || hap_evaluate(config, &test, "") != 0) &&
        test.subject == VALUE) {
        return unknown("a pattern that also matches a missing cookie or server name");
    }
    if (test.comparison == FOUND && same(template, "%{query}")) {
        template = "%{request.target}";
        test.comparison = CONTAINS;
        test.value = "?";
    } else if (test.comparison == FOUND) {
        bool optional =
            strstr(template, "%{request.header.") != NULL && !same(template, HOST_HEADER);
        return constant(&test, optional ? -1 : 1);
    }
    /* Without a question mark, HAProxy has no sample instead of an empty one. */
    if (test.subject == VALUE && same(template, "%{query}") &&
        hap_evaluate(config, &test, "") != 0) {
        const char *pattern = hap_pattern(config, &test);
        if (strchr(pattern, '^') != NULL) {
            return unknown("an expression with inner anchors that matches an empty query");
        }
        test.comparison = REGEX;
        test.value = hap_printf(config, "^[^?]*\\?(?:%s)$", pattern);
        template = "%{request.target}";
    }
    if (test.subject == HEADER) {
        const char *pattern = hap_pattern(config, &test);
        if (pattern == NULL) {
            return constant(&test, -1);
        }
        test = (struct test){.comparison = REGEX,
                             .value = hap_printf(config, "^(?:%s)$", pattern),
                             .negated = test.negated};
    }
    test.subject = VALUE;
    test.name = template;
    return test;
}

/* Follows the edits of a header back to the received request, if they leave the test open. */
static struct test on_header(const struct view *view, struct test test, const char *header)
{
    for (size_t at = last_edit(view, view->count, header); at > 0;
         at = last_edit(view, at - 1, header)) {
        const struct rule *edit = view->effects[at - 1];
        bool adds = same(text_at(edit->value, "action"), "Add") && test.subject != HOST;
        if (text_at_is(edit->value, "action", "Replace")) {
            return constant(&test, -1);
        }
        if (edit->format == NULL ||
            (test.comparison == FOUND && test.occurrence <= 1 && test.subject != COOKIE)) {
            return constant(&test, edit->format != NULL);
        }
        const char *text = hap_constant(view->config, edit->text);
        if (test.subject == HOST) {
            test.value = test.spelling != NULL ? test.spelling : test.value;
            text = text != NULL && test.spelling == NULL
                       ? hap_printf(view->config, "%.*s", (int)strcspn(text, ":"), text)
                       : text;
            test.ignore_case |= test.spelling == NULL;
            test.spelling = NULL;
            return on_template(view->config, test,
                               text != NULL ? hap_escape(view->config, text, '%') : edit->text);
        }
        if (test.subject == COOKIE) {
            return constant(&test, -1);
        }
        if (!adds || test.occurrence < 0) {
            return on_template(view->config, test, *edit->text != '\0' ? edit->text : "");
        }
        int holds =
            text != NULL && test.occurrence == 0 ? hap_evaluate(view->config, &test, text) : -1;
        if (holds != 0) {
            return constant(&test, holds);
        }
    }
    return test;
}

/* The PROXY header decides the port, so the test cannot be decided for the whole bind. */
static struct test on_reported_port(const struct view *view, struct test test)
{
    struct config *config = view->config;
    if (!hap_is_http(view->entry->frontend)) {
        return unknown("dst_port with accept-proxy in mode tcp");
    }
    const char *any = "";
    for (size_t i = 0; i < json_array_size(test.ranges) && config->draft.budget > 0; i += 2) {
        long low = (long)json_integer_value(json_array_get(test.ranges, i));
        long high = MIN((long)json_integer_value(json_array_get(test.ranges, i + 1)), 65535L);
        if (low == high) {
            any = hap_printf(config, "%s|%ld", any, low);
        } else if (low < high) {
            any = hap_printf(config, "%s|(?=%s)(?!%s).*", any, hap_numbers_from(config, low),
                             hap_numbers_from(config, high + 1));
        }
    }
    if (*any == '\0') {
        return constant(&test, 0);
    }
    bool single = hap_number(any + 1) >= 0;
    return (struct test){.subject = VALUE,
                         .comparison = single ? EQUALS : REGEX,
                         .name = "%{listener.port}",
                         .value = single ? any + 1 : hap_printf(config, "^(?:%s)$", any + 1),
                         .negated = test.negated};
}

static struct test resolve(struct view view, const struct line *line, struct test test)
{
    struct config *config = view.config;
    if (test.variable != NULL) {
        size_t at = 0;
        const char *value = variable_value(&view, test.variable, &at);
        const struct rule *rule = at > 0 ? view.effects[at - 1] : NULL;
        if (value == hap_absent && (rule == NULL || rule->format == NULL)) {
            return constant(&test, 0);
        }
        /* With one assignment, the test can read the fetch even if no template equals it. */
        if (rule == NULL || rule->format == NULL || !same(rule->format, test.definition) ||
            (value == NULL && last_assignment(&view, at - 1, test.variable) > 0) ||
            after(test.variable, "proc.") != NULL) {
            return unknown(hap_printf(config, "the value of %s", test.variable));
        }
        view.count = at - 1;
        view.response = false;
        test.variable = NULL;
    }
    const char *text = NULL;
    if (test.subject == PATH) {
        test.stage = count_rewrites(&view, &text);
        return text != NULL ? constant(&test, hap_evaluate(config, &test, text)) : test;
    }
    if (test.subject == VALUE) {
        const char *template = hap_render(&view, line, test.name, &text);
        return template != NULL ? on_template(config, test, template) : unknown(text);
    }
    if (test.subject == HOST || test.subject == HEADER || test.subject == COOKIE) {
        test = on_header(&view, test, test.subject == COOKIE ? "cookie" : test.name);
    }
    if (test.subject == HEADER && hap_pattern(config, &test) == NULL) {
        return unknown("this comparison of a header, which can have several values");
    }
    return test;
}

json_t *hap_client_address(const struct view *view)
{
    for (size_t i = 0; i < view->count; i++) {
        if (view->effects[i]->action == SET_SOURCE) {
            return view->effects[i]->value;
        }
    }
    return NULL;
}

struct test *hap_resolve(const struct view *view, const struct line *line, struct test *test)
{
    const char *fixed = NULL;
    struct view seen = *view;
    while (seen.count > 0 && !hap_sees(test, seen.effects[seen.count - 1]->line)) {
        (void)hap_spend(view->config, test->unseen->count);
        seen.count--;
    }
    view = &seen;
    (void)hap_spend(view->config, view->count);
    if (test->subject == POLICY) {
        return hap_test(view->config, hap_resolve_policy(view, *test));
    }
    if (test->guards_key && hap_last_edit(view, test->name) != NULL) {
        return hap_test(view->config, constant(test, 0));
    }
    if (test->subject == PORT && view->entry->accept_proxy) {
        return hap_test(view->config, on_reported_port(view, *test));
    }
    if (test->subject == SOURCE && test->stage == 0 && hap_client_address(view) != NULL) {
        struct test later = *test;
        later.stage = 1;
        test = hap_test(view->config, later);
    }
    bool unchanged = test->subject == PATH   ? count_rewrites(view, &fixed) == 0
                     : test->subject == HOST ? last_edit(view, view->count, test->name) == 0
                                             : test->subject < HEADER;
    if (unchanged && test->variable == NULL) {
        return test;
    }
    return hap_test(view->config, resolve(*view, line, *test));
}
