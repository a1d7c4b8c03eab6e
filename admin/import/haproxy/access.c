/*
 * Keeps approximated conditions from widening access.
 *
 * A rule that refuses requests must apply at least when it does in HAProxy, and a rule that admits
 * them at most then. Skein joins the lines of a header, so a quote can make the two routers split
 * it differently. The path needs no bound: a node also matches the normalized spelling of a Raw
 * path.
 */
#include "admin/import/haproxy/rules.h"

static bool is_list(const struct test *test)
{
    return test->subject == HEADER && !test->whole &&
           (test->comparison != FOUND || test->occurrence > 1);
}

static struct rule *copy_of(struct config *config, const struct rule *rule)
{
    struct rule *copy = hap_copy_rule(config, rule);
    copy->tests = (struct list){0};
    return copy;
}

/* Refuses the requests in which quotes and commas leave the result of a test open. */
static struct rule *ambiguity_rule(struct config *config, const struct rule *rule, struct test test)
{
    const char *header = test.name;
    struct rule *refusal = hap_new(config, sizeof(*refusal));
    *refusal = (struct rule){.line = rule->line,
                             .origin = rule->origin,
                             .phase = rule->phase,
                             .action = DENY,
                             .value = hap_keep(config, hap_respond(403))};
    test.negated = false;
    test.bound = AT_LEAST;
    hap_push(config, &refusal->tests, hap_test(config, test));
    hap_push(config, &refusal->tests,
             hap_test(config, (struct test){.subject = HEADER,
                                            .comparison = REGEX,
                                            .name = header,
                                            .value = "^(?:[^\"]*+\"[^\",]*+\")*+[^\"]*+\"[^\",]*+,",
                                            .variable = test.variable,
                                            .definition = test.definition,
                                            .whole = true}));
    REPORT(config, rule->line, IMPORT_ACCESS,
           "a %s header that may match and has a comma inside quotes gets 403", header);
    return refusal;
}

/* Appends the rule to the list, with the rules that its bounds need. */
static void bound_rule(struct config *config, struct list *rules, struct rule *rule, bool refuses,
                       bool admits)
{
    struct rule *any_spelling = copy_of(config, rule);
    bool needs_copy = false;
    for (size_t i = 0; i < rule->tests.count; i++) {
        struct test test = *(struct test *)rule->tests.items[i];
        enum bound bound = refuses != test.negated ? AT_LEAST : AT_MOST;
        if (is_list(&test) && refuses && admits) {
            hap_push(config, rules, ambiguity_rule(config, rule, test));
        } else if (is_list(&test) || (test.subject == HEADER && test.comparison != FOUND &&
                                      !test.by_line && bound == AT_LEAST && !admits)) {
            test.bound = bound;
        } else if (rule->action == DENY || rule->action == ALLOW) {
            test.bound = test.subject == METHOD || test.subject == HOST ? bound : UNBOUND;
        }
        if (test.subject == HEADER && test.bound == AT_MOST) {
            REPORT(config, rule->line, IMPORT_ACCESS,
                   "a %s header with a double quote does not satisfy this ACL", test.name);
        }
        bool widens = test.subject == HOST && test.bound == AT_LEAST && test.spelling != NULL;
        if (widens && test.comparison != REGEX && strchr(test.spelling, ':') == NULL) {
            test.spelling = NULL;
        }
        test.bound = test.subject == HOST && test.spelling == NULL ? UNBOUND : test.bound;
        rule->tests.items[i] = hap_test(config, test);
        /* An expression may match either the Host as received or the bare name. */
        if (widens && test.comparison == REGEX && !test.negated) {
            needs_copy = true;
            test.spelling = NULL;
            test.ignore_case = true;
        }
        hap_push(config, &any_spelling->tests, hap_test(config, test));
    }
    hap_push(config, rules, rule);
    if (needs_copy) {
        hap_push(config, rules, any_spelling);
    }
}

/* HAProxy cuts a capture to its length, so a longer value could get another result. */
static void reject_captures(struct config *config, struct rule *rule)
{
    for (size_t i = 0; i < rule->tests.count; i++) {
        const struct test *test = rule->tests.items[i];
        bool reads = test->variable != NULL ? after(test->variable, "capture.") != NULL
                                            : strstr(test->name, "%[capture.req.hdr(") != NULL;
        if (reads && test->comparison != FOUND) {
            rule->tests.items[i] = hap_test(
                config, (struct test){.name = "a captured value to control access (use set-var)"});
        }
    }
}

/* A quote can keep an allow rule from matching, though HAProxy then skips the cache rule. */
static void exclude_quotes(struct config *config, const struct list *earlier, struct rule *rule)
{
    for (size_t i = 0; i < earlier->count && hap_spend(config, 8); i++) {
        const struct rule *allow = earlier->items[i];
        size_t count =
            allow->action == ALLOW && allow->phase == rule->phase ? allow->tests.count : 0;
        for (size_t j = 0; j < count; j++) {
            const struct test *test = allow->tests.items[j];
            if (is_list(test)) {
                hap_push(config, &rule->tests,
                         hap_test(config, (struct test){.subject = HEADER,
                                                        .comparison = CONTAINS,
                                                        .name = test->name,
                                                        .value = "\"",
                                                        .variable = test->variable,
                                                        .definition = test->definition,
                                                        .whole = true,
                                                        .negated = true}));
            }
        }
    }
}

static bool has_access_rule(const struct section *backend)
{
    static const char *const keys[] = {"http-request deny",   "http-request reject",
                                       "http-request tarpit", "http-request silent-drop",
                                       "http-request return", "http-request auth",
                                       "tcp-request content", "block"};
    for (const struct section *up = backend; up != NULL; up = up->defaults) {
        for (size_t i = 0; i < ARRAY_LEN(keys); i++) {
            if (hap_find(up->settings, keys[i]) != NULL) {
                return true;
            }
        }
    }
    return false;
}

static bool can_refuse(const struct section *backend)
{
    for (const struct section *up = backend; up != NULL; up = up->defaults) {
        if (hap_find(up->settings, "http-request redirect") != NULL ||
            hap_find(up->settings, "redirect") != NULL) {
            return true;
        }
    }
    return has_access_rule(backend) ||
           (backend != NULL && hap_find(backend->settings, "server") == NULL &&
            hap_find(backend->settings, "server-template") == NULL);
}

bool hap_may_refuse(const struct rule *rule)
{
    return rule->action == DENY || rule->action == ANSWER ||
           (rule->action == USE_BACKEND && can_refuse(rule->backend));
}

/* Makes a test of the Host exact where another spelling would take a request from an access rule.
 */
static void bound_hosts(struct config *config, const struct section *section)
{
    bool is_guarded = false; /* a later rule leads other spellings to a backend with such a rule */
    for (size_t i = section->rules.count; i-- > 0;) {
        const struct rule *rule = section->rules.items[i];
        bool selects = rule->action == USE_BACKEND;
        bool refuses =
            selects ? rule->backend != section && has_access_rule(rule->backend)
                    : rule->action == ANSWER && integer_at(rule->value, "respond.status") >= 400;
        bool names_host = false;
        for (size_t j = 0; j < rule->tests.count; j++) {
            struct test test = *(struct test *)rule->tests.items[j];
            if (test.subject != HOST || test.spelling == NULL) {
                continue;
            }
            names_host |= test.comparison == EQUALS && !test.negated;
            if (test.negated ? refuses : selects && is_guarded) {
                test.bound = AT_MOST;
                rule->tests.items[j] = hap_test(config, test);
            }
        }
        is_guarded |= selects && refuses && !names_host;
    }
}

void hap_bound_access(struct config *config, struct section *section)
{
    /* Whether a rule can take requests from a later one whose backend may refuse them. */
    bool *bypasses = hap_new(config, section->rules.count + 1);
    const struct section *later = NULL;
    bool several = false;
    for (size_t i = section->rules.count; i-- > 0;) {
        const struct rule *rule = section->rules.items[i];
        bypasses[i] = several || (later != NULL && later != rule->backend);
        if (rule->action == USE_BACKEND && rule->backend != section && can_refuse(rule->backend)) {
            several = bypasses[i];
            later = rule->backend;
        }
    }
    struct list rules = {0};
    for (size_t i = 0; i < section->rules.count; i++) {
        struct rule *rule = section->rules.items[i];
        bool selects = rule->action == USE_BACKEND;
        bool refuses = selects ? rule->backend != section && can_refuse(rule->backend)
                               : rule->action == DENY || rule->action == ANSWER;
        bool admits = selects ? bypasses[i] : rule->action == ALLOW || hap_is_cache_rule(rule);
        if (rule->action == DENY || rule->action == ALLOW || hap_is_cache_rule(rule)) {
            reject_captures(config, rule);
        }
        if (hap_is_cache_rule(rule)) {
            exclude_quotes(config, &rules, rule);
        }
        if ((refuses || admits) && config->draft.budget > 0) {
            bound_rule(config, &rules, rule, refuses, admits);
        } else {
            hap_push(config, &rules, rule);
        }
    }
    for (size_t i = 0; i < rules.count; i++) {
        ((struct rule *)rules.items[i])->order = i;
    }
    section->rules = rules;
    bound_hosts(config, section);
}
