/*
 * Turns conditions into alternative lists of tests.
 */
#include "admin/import/haproxy/rules.h"

#include <strings.h>

static const char *const predefined[][2] = {
    {"TRUE", "always_true"},
    {"FALSE", "always_false"},
    {"WAIT_END", "wait_end"},
    {"HTTP", "req.proto_http"},
    {"HTTP_CONTENT", "req.hdr_val(content-length) gt 0"},
    {"HTTP_URL_SLASH", "url_beg /"},
    {"LOCALHOST", "src 127.0.0.0/8 ::1"},
    {"REQ_CONTENT", "req.len gt 0"},
    {"METH_CONNECT", "method CONNECT"},
    {"METH_DELETE", "method DELETE"},
    {"METH_GET", "method GET HEAD"},
    {"METH_HEAD", "method HEAD"},
    {"METH_OPTIONS", "method OPTIONS"},
    {"METH_POST", "method POST"},
    {"METH_PUT", "method PUT"},
    {"METH_TRACE", "method TRACE"},
};

struct test *hap_test(struct config *config, struct test test)
{
    test.name = test.name != NULL ? test.name : "";
    test.value = test.value != NULL ? test.value : "";
    const char *value = test.spelling != NULL ? test.spelling : test.value;
    int flags = test.ignore_case + 2 * test.whole + 4 * (test.spelling != NULL) + 8 * test.by_line;
    test.key = hap_printf(config, "%d %d %d %d %zu %d %s %zu %s", (int)test.subject,
                          (int)test.comparison, (int)test.bound, flags, test.stage, test.occurrence,
                          test.name, strlen(value), value);
    return memcpy(hap_new(config, sizeof(test)), &test, sizeof(test));
}

void hap_add_alternative(struct config *config, struct list *any, struct test test)
{
    struct list *all = hap_new(config, sizeof(*all));
    hap_push(config, all, hap_test(config, test));
    hap_push(config, any, all);
}

struct list hap_both(struct config *config, struct list left, struct list right)
{
    struct list any = {0};
    for (size_t i = 0; i < left.count * right.count && config->draft.budget > 0; i++) {
        struct list *all = hap_new(config, sizeof(*all));
        hap_append(config, all, left.items[i / right.count]);
        hap_append(config, all, right.items[i % right.count]);
        hap_push(config, &any, all);
    }
    return any;
}

static struct list always(struct config *config)
{
    struct list any = {0};
    hap_push(config, &any, hap_new(config, sizeof(struct list)));
    return any;
}

static struct list negate(struct config *config, struct list any)
{
    struct list result = always(config);
    for (size_t i = 0; i < any.count && config->draft.budget > 0; i++) {
        const struct list *all = any.items[i];
        struct list one_fails = {0};
        for (size_t j = 0; j < all->count; j++) {
            struct test test = *(struct test *)all->items[j];
            test.negated = !test.negated;
            hap_add_alternative(config, &one_fails, test);
        }
        result = hap_both(config, result, one_fails);
    }
    return result;
}

static void add_acl(struct acl acl, struct line *line, size_t at, size_t end)
{
    struct config *config = acl.config;
    line->used = true;
    acl.line = line;
    /* Each word is a flag or a pattern, or else the ACL is unknown. */
    for (size_t i = at; i <= end; i++) {
        (void)hap_take(line, i);
    }
    (void)hap_spend(config, 64 * line->words.count);
    struct test policy;
    if (hap_read_policy(config, line, at, end, &policy)) {
        hap_add_alternative(config, acl.any, policy);
        return;
    }
    const char *unsupported =
        line->variable ? "an unset environment variable" : hap_read_acl(&acl, at, end);
    if (unsupported != NULL) {
        static const char http_fetch[] =
            "(?:req[._]|res\\.|capture\\.req\\.)?(?:[fs]?hdr|s?cook|path|url|base|query|method|"
            "status|body|proto_http|http_).*";
        if (acl.section != NULL && !hap_is_http(acl.section) && acl.section->sees_no_request &&
            !line->variable && hap_matches(config, http_fetch, word(line, at)) > 0) {
            REPORT(config, line, IMPORT_ROUTING,
                   "%s never matches, because in mode tcp HAProxy usually chooses before the "
                   "request arrives; for HTTP, use mode http",
                   word(line, at));
            return;
        }
        const char *mode = hap_is_http(acl.section) ? ""
                           : hap_matches(config, http_fetch, word(line, at)) > 0
                               ? " in mode tcp (for HTTP, use mode http)"
                               : " in mode tcp";
        hap_add_alternative(config, acl.any,
                            (struct test){.name = hap_printf(config, "%s%s", unsupported, mode)});
    }
}

static const struct test *only_source(const struct list *all)
{
    const struct test *test = all->count == 1 ? all->items[0] : NULL;
    return test != NULL && test->subject == SOURCE && test->variable == NULL ? test : NULL;
}

/* The address lists of an ACL with several lines become one, which needs no further routes. */
static struct list join_sources(struct config *config, const struct line *line, struct list any)
{
    struct list joined = {0};
    struct test all = {.subject = SOURCE};
    for (size_t i = 0; i < any.count && config->draft.budget > 0; i++) {
        const struct test *test = only_source(any.items[i]);
        if (test == NULL) {
            hap_push(config, &joined, any.items[i]);
            continue;
        }
        all.networks = all.networks != NULL ? all.networks : hap_keep(config, json_array());
        (void)json_array_extend(all.networks, test->networks);
    }
    if (all.networks != NULL) {
        hap_add_alternative(config, &joined, hap_source_test(config, line, all));
    }
    return joined;
}

/* All lines of a name count, also those after the rule. */
static void add_named(struct acl acl, const struct section *scope, const char *name)
{
    struct config *config = acl.config;
    for (const struct section *up = scope; up != NULL; up = up->defaults) {
        const struct list *lines = hap_find(up->acls, name);
        for (size_t i = 0; lines != NULL && i < lines->count && config->draft.budget > 0; i++) {
            struct line *line = lines->items[i];
            add_acl(acl, line, 2, line->words.count);
        }
        if (lines != NULL) {
            *acl.any = join_sources(config, lines->items[0], *acl.any);
            return;
        }
    }
    for (size_t i = 0; i < ARRAY_LEN(predefined); i++) {
        if (same(name, predefined[i][0])) {
            struct line *line = hap_line(config, acl.line, (const char *[]){NULL});
            for (char *rest = hap_printf(config, "%s", predefined[i][1]); rest != NULL;) {
                hap_push(config, &line->words, strsep(&rest, " "));
            }
            add_acl(acl, line, 0, line->words.count);
            return;
        }
    }
    hap_add_alternative(config, acl.any,
                        (struct test){.name = hap_printf(config, "the ACL \"%s\"", name)});
}

struct list hap_rule_condition(struct config *config, const struct section *section,
                               const struct rule *rule, struct line *line, size_t at)
{
    if (at >= line->words.count) {
        return always(config);
    }
    bool unless = same(hap_take(line, at), "unless");
    struct list any = {0};
    struct list current = {0}; /* "or" without a term before it adds no alternative */
    bool started = false;
    bool negated = false;
    while (*hap_take(line, ++at) != '\0' && config->draft.budget > 0) {
        const char *name = word(line, at);
        for (; *name == '!'; name++) {
            negated = !negated;
        }
        if (strcasecmp(name, "or") == 0 || same(name, "||")) {
            hap_append(config, &any, &current);
            current = (struct list){0};
            started = negated = false;
        } else if (*name != '\0') {
            struct list term = {0};
            struct acl acl = {config,
                              section,
                              line,
                              rule->phase >= RESPONSE && rule->phase < SWITCH,
                              rule->phase >= RESPONSE && rule->phase < AFTER_RESPONSE,
                              &term};
            size_t end = same(name, "{") ? hap_position(line, at, "}") : at;
            if (end >= line->words.count) {
                hap_add_alternative(config, &term, (struct test){.name = "an unclosed brace"});
            } else if (end > at) {
                add_acl(acl, line, at + 1, end);
            } else {
                add_named(acl, rule->origin, name);
            }
            at = end;
            term = negated ? negate(config, term) : term;
            current = hap_both(config, started ? current : always(config), term);
            started = true;
            negated = false;
        }
    }
    hap_append(config, &any, &current);
    return unless ? negate(config, any) : any;
}

struct list hap_condition(struct config *config, struct section *section, struct line *line,
                          size_t at)
{
    return hap_rule_condition(config, section, &(struct rule){.origin = section}, line, at);
}
