/*
 * Writes the tests that one case assumes as a Route's conditions, and its effects as the edits.
 */
#include "admin/import/haproxy/rules.h"

#include <strings.h>

#define PLAIN_PATH "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._~/@+,="

/* Returns the new entry of `headers` or `values`, if there is one. */
static json_t *put_value_match(struct config *config, json_t *match, struct test test)
{
    static const char *const types[] = {"Exact",    "Prefix", "Suffix",
                                        "Contains", "Regex",  "Present"};
    if (test.subject == METHOD) {
        put(match, "methods", json_pack("[s]", test.value));
        put(match, "exactMethods", test.bound != AT_LEAST ? json_true() : NULL);
        return NULL;
    }
    if (test.subject == SOURCE) {
        json_t *both = hap_intersection(config, json_object_get(match, "clients"), test.networks);
        put(match, "clients", json_incref(hap_listed(config, both)));
        return NULL;
    }
    const char *name = test.subject == COOKIE
                           ? hap_printf(config, "%%{request.cookie.%s:any}", test.name)
                           : test.name;
    if (test.subject == HOST) {
        name = test.spelling != NULL ? "%{request.header.host}" : "host";
        test.value = test.spelling != NULL ? test.spelling : test.value;
    }
    bool by_line = test.subject == HEADER && test.by_line && test.comparison != FOUND;
    if (by_line && test.occurrence < 0) { /* a missing header would count as an empty line */
        put_value_match(config, match,
                        (struct test){.subject = HEADER, .comparison = FOUND, .name = name});
    }
    if (by_line) {
        name = hap_printf(config, "%%{request.header.%s:%s}", name,
                          test.occurrence < 0 ? "last" : "any");
    }
    bool is_list = test.subject == HEADER && !by_line && (!test.whole || test.bound == AT_LEAST);
    bool anywhere = test.comparison == CONTAINS && test.occurrence == 0 && test.bound != AT_MOST &&
                    strchr(test.value, ',') == NULL;
    bool present = test.comparison == FOUND && test.occurrence <= 1;
    bool regex = test.comparison == REGEX || (is_list && !anywhere && !present);
    const char *value = regex ? hap_pattern(config, &test) : test.value;
    bool is_template = test.subject >= COOKIE || test.spelling != NULL || by_line;
    return match_add_value(match, is_template ? "values" : "headers", name,
                           types[regex ? REGEX : test.comparison], present ? NULL : value,
                           test.ignore_case && !regex && !present);
}

static bool is_literal(struct config *config, const struct test *test)
{
    const char *ended = hap_printf(config, "%s/", test->value);
    return test->comparison <= BEGINS && !test->ignore_case && *test->value == '/' &&
           strspn(ended, PLAIN_PATH) == strlen(ended) && strstr(ended, "/./") == NULL &&
           strstr(ended, "/../") == NULL;
}

/* Whether a rewrite's expression or another test of the same path makes this one needless. */
static bool is_implied(struct test *const *tests, size_t count, size_t idx, const struct rule *step)
{
    const struct test *test = tests[idx];
    const struct test *guard = step != NULL ? step->guard : NULL;
    for (size_t i = 0; i <= count; i++) {
        const struct test *other = i < count ? tests[i] : guard;
        if (other == NULL || i == idx || other->subject != PATH ||
            (i < count && other->stage != test->stage) || other->ignore_case || test->ignore_case) {
            continue;
        }
        bool equal = other->comparison == test->comparison && same(other->value, test->value);
        if (equal ? i > idx
                  : test->comparison == BEGINS && other->comparison <= BEGINS &&
                        after(other->value, test->value) != NULL) {
            return true;
        }
    }
    return false;
}

/* The rewrite after `stage` others, or NULL. */
static const struct rule *rewrite_at(const struct view *view, size_t stage)
{
    for (size_t i = 0; i < view->count; i++) {
        const struct rule *effect = view->effects[i];
        if (effect->action == REWRITE && effect->pattern != NULL && stage-- == 0) {
            return effect;
        }
    }
    return NULL;
}

/* Lists the tests and rewrites of the path in their order, as far as the route needs them. */
static const char *put_paths(const struct view *view, json_t *spec, json_t *steps,
                             struct test *const *tests, size_t count, bool rewrites)
{
    struct config *config = view->config;
    size_t last = 0;
    for (size_t i = 0; i < count; i++) {
        last = tests[i]->subject == PATH ? MAX(last, tests[i]->stage) : last;
    }
    for (size_t stage = 0; config->draft.budget > 0; stage++) {
        const struct rule *step = rewrites || stage < last ? rewrite_at(view, stage) : NULL;
        for (size_t i = 0; i < count; i++) {
            const struct test *test = tests[i];
            if (test->subject != PATH || test->stage != stage ||
                is_implied(tests, count, i, step)) {
                continue;
            }
            if (stage == 0 && json_object_get(spec, "path") == NULL && is_literal(config, test)) {
                put(spec, "path", json_string(test->value));
                put(spec, "pathType",
                    json_string(test->comparison == EQUALS ? "Exact" : "StringPrefix"));
            } else {
                match_add_step(steps, hap_pattern(config, test), NULL);
            }
        }
        if (step == NULL) {
            if (!rewrites || stage == 0) {
                return NULL;
            }
            match_add_step(steps, "(.*)", NULL);
            return "$1";
        }
        bool ends = stage >= last && rewrite_at(view, stage + 1) == NULL;
        /* A route's last step cannot have a replacement. */
        const json_t *previous = json_array_get(steps, json_array_size(steps) - 1);
        if (!ends || json_object_get(previous, "replace") != NULL || step->guard != NULL ||
            strchr(step->replacement, '$') != NULL) {
            match_add_step(steps, step->pattern, ends ? NULL : step->replacement);
        }
        if (ends) {
            return step->replacement;
        }
    }
    return NULL;
}

const char *hap_put_match(const struct view *view, json_t *spec, struct test *const *tests,
                          size_t count, bool rewrites)
{
    struct config *config = view->config;
    json_t *steps = hap_keep(config, json_array());
    const char *replacement = put_paths(view, spec, steps, tests, count, rewrites);
    const json_t *first = json_array_get(steps, 0);
    if (first != NULL && json_object_get(spec, "path") == NULL &&
        json_object_get(first, "replace") == NULL) {
        put(spec, "path", json_incref(json_object_get(first, "match")));
        put(spec, "pathType", json_string("Regex"));
        (void)json_array_remove(steps, 0);
    }
    if (json_object_get(spec, "path") != NULL || json_array_size(steps) > 0) {
        put(spec, "pathForm", json_string("Raw"));
    }
    for (size_t i = count; i-- > 0;) {
        if (tests[i]->subject != PATH) {
            put_value_match(config, hap_object(spec, "match"), *tests[i]);
        }
    }
    if (json_array_size(steps) > 0) {
        put(hap_object(spec, "match"), "paths", json_incref(steps));
    }
    return replacement;
}

/* Whether the result of one Location rule could match the expression of a later one. */
static bool can_chain(struct config *config, const json_t *earlier, const char *regex)
{
    const char *rest = after(regex, "^(?i)");
    const char *prefix =
        hap_regex_prefix(config, rest != NULL ? hap_printf(config, "^%s", rest) : regex, &rest);
    const char *result = text_at(earlier, "replace");
    return strncasecmp(result, prefix, MIN(strcspn(result, "$%"), strlen(prefix))) == 0;
}

static const char *put_location(struct config *config, json_t *spec, const struct rule *rule)
{
    const json_t *edits = value_at(spec, "headers.response");
    for (size_t i = 0; i < json_array_size(edits); i++) {
        const json_t *edit = json_array_get(edits, i);
        if (strcasecmp(text_at(edit, "name"), "location") == 0 &&
            !same(text_at(edit, "action"), "Delete")) {
            return "Skein rewrites the server's Location, not one that an earlier rule has set";
        }
    }
    json_t *list = hap_array(hap_object(spec, "rewrite"), "location");
    for (size_t i = 0; i < json_array_size(list); i++) {
        if (can_chain(config, json_array_get(list, i), rule->pattern)) {
            return "Skein applies only the first Location rule that matches";
        }
    }
    const char *replacement = hap_replacement(config, hap_escape(config, rule->text, '%'));
    if (replacement == NULL || strstr(replacement, "%%{") != NULL) {
        return "the new Location has an escape that is not supported";
    }
    /* In this field, only %{ is special. */
    char *text = hap_new(config, strlen(replacement) + 1);
    for (char *out = text; *replacement != '\0'; *out++ = *replacement++) {
        replacement += after(replacement, "%%") != NULL;
    }
    const char *match = hap_printf(config, "%s%s", text_at(rule->value, "lookahead"),
                                   hap_anywhere(config, rule->pattern));
    (void)json_array_append_new(list, json_pack("{ss ss}", "match", match, "replace", text));
    if (json_is_true(json_object_get(rule->value, "keepsLastElement"))) {
        match = hap_printf(config, "%s" ELEMENT "++(.*)", text_at(rule->value, "lookahead"));
        (void)json_array_append_new(list, json_pack("{ss ss}", "match", match, "replace", "$1"));
    }
    return NULL;
}

static void put_when(struct config *config, json_t *when, struct test test)
{
    /* Unlike `paths`, the variable does not depend on the route's pathForm. */
    if (test.subject == PATH ||
        (test.subject == METHOD && (test.negated || json_object_get(when, "methods") != NULL))) {
        test.name = test.subject == PATH ? "%{path}" : "%{method}";
        test.subject = VALUE;
        test.ignore_case &= same(test.name, "%{path}");
    }
    put(put_value_match(config, when, test), "invert", test.negated ? json_true() : NULL);
}

static void put_header(struct config *config, json_t *spec, const struct rule *rule)
{
    json_t *edit = json_copy(rule->value);
    if (rule->format != NULL) {
        put(edit, "value", json_string(draft_trim(hap_printf(config, "%s", rule->text), " \t")));
        /* HAProxy also sends a header whose samples are all missing. */
        if (hap_matches(config,
                        "(?:%\\{(?:query|cert\\.|tls\\.|request\\.(?!target|id|header\\.host\\}))[^"
                        "}]*\\})+",
                        strchr(rule->text, '%') != NULL ? text_at(edit, "value") : "-") > 0) {
            put(edit, "omitEmpty", json_false());
        }
    }
    for (size_t i = 0; i < rule->when.count; i++) {
        put_when(config, hap_object(edit, "when"), *(struct test *)rule->when.items[i]);
    }
    const char *side = rule->action == EDIT_REQUEST ? "request" : "response";
    (void)json_array_append_new(hap_array(hap_object(spec, "headers"), side), edit);
}

/* A request has exactly one Host, so an Add must follow a Delete, and the reverse. */
static const char *put_host(const struct view *view, json_t *spec, size_t at)
{
    const struct rule *rule = view->effects[at];
    const struct rule *before = NULL;
    bool is_last = true;
    for (size_t i = 0; i < view->count; i++) {
        before = i < at && hap_edits(view->effects[i], "host") ? view->effects[i] : before;
        is_last &= i <= at || !hap_edits(view->effects[i], "host");
    }
    if (!is_last) {
        return NULL;
    }
    if (rule->format == NULL || (same(text_at(rule->value, "action"), "Add") &&
                                 (before == NULL || before->format != NULL))) {
        return "the request must keep exactly one Host header";
    }
    if (!same(rule->text, "%{request.header.host}")) {
        put(hap_object(spec, "rewrite"), "host", json_string(rule->text));
    }
    return NULL;
}

/* dropUnusualHeaders keeps what an edit sets, so such an edit must be left out. */
static bool is_dropped_later(const struct view *view, size_t at)
{
    const struct rule *rule = view->effects[at];
    while (rule->action == EDIT_REQUEST && !rule->has_pattern_name && ++at < view->count) {
        const struct rule *later = view->effects[at];
        if (hap_edits(later, rule->name) && same(later->name, UNUSUAL_HEADERS)) {
            return true;
        }
    }
    return false;
}

/* Returns why the effect at this position cannot be added, or NULL. */
static const char *put_effect(const struct view *view, json_t *spec, size_t at, bool local)
{
    struct config *config = view->config;
    const struct rule *rule = view->effects[at];
    const char *cause = NULL;
    if (rule->action == SET_TIMEOUT && !local) {
        (void)json_object_update(hap_object(spec, "timeouts"), rule->value);
    }
    if (rule->action >= SET_VARIABLE || (local && rule->phase != AFTER_RESPONSE) ||
        rule->is_unsent || is_dropped_later(view, at)) {
        return NULL;
    }
    if (rule->action == REWRITE) {
        if (rule->value != NULL) {
            (void)json_array_extend(hap_array(hap_object(spec, "rewrite"), "query"), rule->value);
        }
    } else if (rule->pattern != NULL) {
        cause = put_location(config, spec, rule);
    } else if (json_object_get(rule->value, "maxAge") != NULL) {
        put(spec, "hsts", view->entry->tls != NULL ? json_incref(rule->value) : NULL);
        /* Without a certificate, a proxy in front ends TLS, and its clients get the header. */
        if (view->entry->tls == NULL && json_object_size(config->certificates) == 0) {
            REPORT(config, rule->line, IMPORT_HEADERS,
                   "no port has a certificate, so Strict-Transport-Security is not sent; move "
                   "it to hsts in Settings");
        }
    } else if (same(rule->name, UNUSUAL_HEADERS)) {
        put(spec, "dropUnusualHeaders", json_true());
    } else if (hap_edits(rule, "host")) {
        cause = put_host(view, spec, at);
        if (rule->has_pattern_name) {
            put_header(config, spec, rule);
        }
    } else if (hap_edits(rule, "upgrade")) {
        put(spec, "upgrades", json_false());
        if (rule->has_pattern_name) {
            put_header(config, spec, rule);
        }
    } else {
        put_header(config, spec, rule);
    }
    return cause;
}

static const char *fault_of_edits(struct config *config, const json_t *spec)
{
    return import_fault(config->import, "Route",
                        json_pack("{sO* sO*}", "headers", value_at(spec, "headers"), "rewrite",
                                  value_at(spec, "rewrite")));
}

bool hap_put_effects(const struct view *view, json_t *spec, bool local)
{
    struct config *config = view->config;
    json_t *earlier = json_deep_copy(spec);
    const char *cause = NULL;
    size_t at = 0;
    while (cause == NULL && at < view->count) {
        cause = put_effect(view, spec, at++, local);
    }
    /* The edits are added again one by one, to find the line of an error. */
    if (cause == NULL && view->count > 0 && fault_of_edits(config, spec) != NULL) {
        for (at = 0; cause == NULL && at < view->count && hap_spend(config, 256 * at);) {
            (void)put_effect(view, earlier, at++, local);
            cause = fault_of_edits(config, earlier);
        }
    }
    json_decref(earlier);
    if (cause != NULL) {
        LOST(config, view->effects[at - 1]->line,
             "%s; the traffic that this rule covers is refused", cause);
    }
    return cause == NULL;
}
