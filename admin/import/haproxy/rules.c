/*
 * Translates the actions of a section into rules, in the order in which HAProxy evaluates them.
 */
#include "admin/import/haproxy/rules.h"

#include "admin/import/haproxy/backend.h"
#include "node/base/check.h"

#define HEADER_VERBS  "set-header add-header del-header replace-header replace-value"
#define REWRITE_VERBS "set-path set-pathq set-uri set-query replace-path replace-pathq replace-uri"

static const char monitor_page[] = "<html><body><h1>200 OK</h1>\nService ready.\n</body></html>\n";

static enum phase phase_of(const struct line *line)
{
    static const char *const keywords[PHASES] = {
        [CAPTURE] = "capture",
        [MONITOR] = "monitor-uri",
        [BLOCK] = "block filter",
        [REQUEST] = "http-request",
        [STATISTICS] = "stats",
        [LEGACY] = "reqrep reqirep reqdel reqidel reqdeny reqideny reqtarpit reqitarpit",
        [LEGACY_ADD] = "reqadd",
        [REDIRECT] = "redirect",
        [RESPONSE] = "http-response",
        [LEGACY_RESPONSE] = "rsprep rspirep rspdel rspidel rspdeny rspideny",
        [LEGACY_RESPONSE_ADD] = "rspadd",
        [AFTER_RESPONSE] = "http-after-response",
        [SWITCH] = "use_backend use-server",
    };
    if (same(word(line, 0), "tcp-request")) {
        int layer = hap_index(word(line, 1), "connection session content inspect-delay");
        return layer > CONTENT ? PHASES : layer < 0 ? CONTENT : (enum phase)layer;
    }
    enum phase phase = CAPTURE;
    while (phase < PHASES && !among(word(line, 0), keywords[phase])) {
        phase++;
    }
    return phase;
}

size_t hap_verb_position(const struct line *line)
{
    return same(word(line, 0), "tcp-request") ? 2 : after(word(line, 0), "http-") != NULL;
}

/* The position of "if" or "unless", or the number of words. A header can have such a value. */
static size_t condition_position(const struct line *line)
{
    size_t at = hap_verb_position(line);
    size_t from = among(word(line, at), "set-header add-header") ? at + 3 : at + 1;
    return hap_position(line, MIN(from, line->words.count), "if unless");
}

static const char *read_refusal(struct config *config, const struct section *section,
                                struct rule *rule, const struct line *line, size_t end)
{
    size_t at = hap_verb_position(line);
    const char *verb = word(line, at);
    rule->action = DENY;
    if (same(verb, "tarpit")) {
        REPORT(config, line, IMPORT_ACCESS, "tarpit: the response is not delayed");
    }
    if (among(verb, "deny tarpit return") && same(word(line, 0), "http-request")) {
        return hap_read_return(config, section, rule, line, end);
    }
    if (same(verb, "auth")) {
        rule->value = hap_keep(config, hap_respond(401));
        return end == (same(word(line, 2), "realm") ? 4U : 2U) ? NULL : "its only option is realm";
    }
    if (same(verb, "silent-drop") && hap_is_http(section)) {
        REPORT(config, line, IMPORT_ACCESS,
               "silent-drop: the client sees that the connection is closed");
    }
    bool closes = hap_is_http(section) && !same(verb, "block");
    rule->value = hap_keep(config, closes ? json_pack("{s{sb}}", "respond", "close", true)
                                          : hap_respond(403));
    return end == at + 1 && among(verb, "block reject silent-drop") ? NULL : "it has arguments";
}

static const char *read_monitor(struct config *config, struct rule *rule, size_t end)
{
    const char *target = word(rule->line, 1);
    rule->action = ANSWER;
    rule->value = hap_keep(config, json_pack("{s{si ss ss}}", "respond", "status", 200,
                                             "contentType", "text/html", "body", monitor_page));
    rule->guard =
        hap_test(config, (struct test){.subject = VALUE, .name = "%[pathq]", .value = target});
    return end == 2 && rule->line->words.count == 2 && *target == '/' ? NULL : "it needs one path";
}

static const char *read_timeout(struct config *config, const struct section *section,
                                struct rule *rule, const struct line *line, size_t end)
{
    if (end != 4 || same(word(section->head, 0), "frontend") ||
        !among(word(line, 2), "server tunnel") || !hap_is_duration(word(line, 3))) {
        return "only a backend can set the server or tunnel timeout, to a fixed time";
    }
    rule->action = SET_TIMEOUT;
    rule->value = hap_keep(
        config, json_pack("{so}", word(line, 2), hap_duration(config, line, word(line, 3))));
    return NULL;
}

/* Sets the rule's action. Returns why it is not supported, or NULL. */
static const char *read_action(struct config *config, const struct section *section,
                               struct rule *rule, const struct line *line, size_t end)
{
    size_t at = hap_verb_position(line);
    const char *verb = word(line, at);
    bool request = same(word(line, 0), "http-request");
    if (among(verb, rule->phase <= CONTENT ? "accept" : "allow")) {
        rule->action = ALLOW;
        return end == at + 1 ? NULL : "it has arguments";
    }
    if (among(verb, HEADER_VERBS) && at == 1) {
        return hap_read_header(config, rule, line, end);
    }
    if (among(verb, REWRITE_VERBS) && request) {
        return hap_read_rewrite(config, rule, line, end);
    }
    if (same(verb, "redirect") && (request || at == 0)) {
        return hap_read_redirect(config, rule, line, at, end);
    }
    if (among(verb, request   ? "deny tarpit return auth reject silent-drop"
                    : at == 2 ? "reject silent-drop"
                              : "block")) {
        return read_refusal(config, section, rule, line, end);
    }
    if (same(verb, "use-service") && same(word(line, 2), "prometheus-exporter") && end == 3) {
        REPORT(config, line, IMPORT_TUNING, "these requests get 403: the admin API serves metrics");
        rule->action = ANSWER;
        rule->value = hap_keep(config, hap_respond(403));
        return NULL;
    }
    if (same(verb, "set-timeout") && request) {
        return read_timeout(config, section, rule, line, end);
    }
    if (same(verb, "monitor-uri")) {
        return read_monitor(config, rule, end);
    }
    if (same(verb, "use-server")) {
        return hap_read_use_server(config, section, rule, line);
    }
    if (same(verb, "use_backend")) {
        rule->action = USE_BACKEND;
        rule->backend = hap_find(config->backends, word(line, 1));
        if (strstr(word(line, 1), ",map") != NULL) {
            return "the map file is missing, or this form of lookup is not supported";
        }
        return (rule->backend != NULL || (*word(line, 1) == '\0' && line != rule->line)) && end == 2
                   ? NULL
                   : "it does not name one backend of this file";
    }
    if (among(verb,
              "reqdel reqidel reqrep reqirep reqdeny reqideny rspdel rspidel rsprep rspirep")) {
        return "the expression must select the path, or one header by its name and colon";
    }
    return "Skein has no equivalent";
}

/* Counters and variables matter only to the rules that read them. */
static bool is_bookkeeping(const struct line *line, const char *verb)
{
    return among(verb, "capture set-log-level set-nice set-priority-class set-priority-offset "
                       "set-mark set-tos disable-l7-retry wait-for-body") ||
           after(verb, "track-sc") != NULL || after(verb, "sc-") != NULL ||
           after(verb, "set-var") != NULL || after(verb, "unset-var") != NULL ||
           (same(verb, "filter") && among(word(line, 1), "compression trace"));
}

static void add_rules(struct config *config, struct section *section, struct rule rule,
                      const struct list *any)
{
    for (size_t i = 0; i < any->count && config->draft.budget > 0; i++) {
        const struct list *all = any->items[i];
        struct rule *added = hap_copy_rule(config, &rule);
        added->has_alternatives = any->count > 1;
        for (size_t j = 0; j < all->count; j++) {
            const struct test *test = all->items[j];
            if (rule.action == USE_BACKEND && test->subject == METHOD && !test->negated &&
                same(test->value, "CONNECT")) {
                LOST(config, rule.line, "Skein does not forward CONNECT requests");
            }
            hap_push(config, &added->tests, all->items[j]);
        }
        if (rule.guard != NULL) {
            hap_push(config, &added->tests, rule.guard);
        }
        if (rule.action == EDIT_RESPONSE) {
            hap_absorb_response_tests(config, added);
        }
        hap_push(config, &section->rules, added);
    }
}

/* `line` has the action in its current spelling, and `any` is its condition. */
static void compile_action(struct config *config, struct section *section, struct rule rule,
                           const struct line *line, size_t end, const struct list *any)
{
    struct rule refusal = rule;
    struct list own = *any;
    bool sets_source = same(word(line, 0), "http-request") && same(word(line, 1), "set-src");
    const char *cause = line->variable ? "it uses an unset environment variable"
                        : sets_source  ? hap_read_source(config, &rule, line, end, &own)
                                       : read_action(config, section, &rule, line, end);
    size_t at = hap_verb_position(rule.line);
    (void)hap_take_all(rule.line); /* each action refuses the words that it does not know */
    if (cause != NULL) {
        bool skip = among(word(rule.line, at), "allow accept");
        LOST(config, line, "\"%s %s\": %s; %s", word(rule.line, at), word(rule.line, at + 1), cause,
             skip ? "the rule is left out" : "the traffic that it covers is refused");
        refusal.action = DENY;
        refusal.value = hap_keep(config, hap_respond(503));
        add_rules(config, section, refusal, skip ? &(struct list){0} : any);
        return;
    }
    if (rule.action >= REWRITE && rule.value == NULL && rule.pattern == NULL) {
        return; /* it changes nothing */
    }
    add_rules(config, section, rule, &own);
    if (rule.otherwise != NULL) {
        add_rules(config, section, *rule.otherwise, any);
    }
}

/* Adds a rule for each pattern of `del-header NAME -m METHOD`. Returns false for another line. */
static bool compile_deletions(struct config *config, struct section *section, struct rule rule,
                              const struct line *line, size_t end, const struct list *any)
{
    bool has_method = same(word(line, 1), "del-header") && end == 5 && same(word(line, 3), "-m");
    const struct list *patterns =
        has_method && !line->variable ? hap_header_patterns(config, line) : NULL;
    for (size_t i = 0; patterns != NULL && i < patterns->count; i++) {
        const char *words[] = {word(line, 0), "del-header", patterns->items[i], NULL};
        rule.has_pattern_name = strchr(words[2], '*') != NULL;
        /* The walk applies only one rule of each line. */
        rule.line = memcpy(hap_new(config, sizeof(*line)), rule.line, sizeof(*line));
        compile_action(config, section, rule, hap_line(config, line, words), 3, any);
    }
    (void)hap_take_all(patterns != NULL ? rule.line : NULL);
    return patterns != NULL;
}

static void compile_line(struct config *config, struct section *section, struct rule rule)
{
    struct line *line = rule.line;
    config->last_case = line;
    const char *verb = word(line, hap_verb_position(line));
    if (!hap_applies_http(section) && rule.phase > CONTENT && rule.phase != BLOCK &&
        rule.phase < SWITCH) {
        NOTE(config, hap_take_all(line), "%s has no effect in mode tcp", word(line, 0));
        return;
    }
    if (same(verb, "filter") && same(word(line, 1), "cache")) {
        (void)hap_take(line, 2);
        return; /* it only orders the filters */
    }
    if (hap_read_cache_rule(config, &rule)) {
        struct list any =
            hap_rule_condition(config, section, &rule, line, MIN(line->words.count, (size_t)3));
        bool is_clear = !line->variable && among(word(line, 3), " if unless");
        if (!is_clear) {
            REPORT(config, hap_take_all(line), IMPORT_CACHE,
                   "%s is left out: it has an unset variable or an unknown argument", verb);
        }
        add_rules(config, section, rule, is_clear ? &any : &(struct list){0});
        return;
    }
    bool assigns = hap_read_assignment(config, &rule);
    if (!assigns && is_bookkeeping(line, verb)) {
        /* limits.c and retries.c read these where they matter. */
        if (after(verb, "track-sc") == NULL && !same(verb, "disable-l7-retry")) {
            REPORT(config, hap_take_all(line), IMPORT_TUNING, "%s is left out", verb);
        } else if (*verb == 't') {
            (void)hap_take(line, hap_verb_position(line) + 1);
            (void)hap_take_option(line, hap_verb_position(line) + 2, "table");
        }
        for (size_t at = condition_position(line); at < line->words.count; at++) {
            (void)hap_take(line, at);
        }
        return;
    }
    if (after(verb, "req") != NULL || after(verb, "rsp") != NULL) {
        struct line *modern = hap_verb_position(line) == 0 ? hap_modernize(config, line) : NULL;
        line = modern != NULL ? modern : line;
    }
    size_t end = condition_position(line);
    struct list any = hap_rule_condition(config, section, &rule, line, end);
    if (assigns) {
        if (same(verb, "capture")) {
            REPORT(config, hap_take_all(line), IMPORT_ROUTING,
                   "rules read the whole captured value, whatever its length");
        }
        add_rules(config, section, rule, &any);
        return;
    }
    if (compile_deletions(config, section, rule, line, end, &any)) {
        return;
    }
    const struct list *choices = hap_choices(config, section, line, end);
    (void)hap_take_all(choices != NULL ? line : NULL); /* a map can be empty */
    for (size_t i = 0; choices != NULL && i < choices->count && config->draft.budget > 0; i++) {
        const struct choice *choice = choices->items[i];
        struct list own = any;
        if (choice->condition != NULL) {
            own = hap_rule_condition(config, section, &rule, choice->condition, 0);
            own = choice->suffices ? own : hap_both(config, any, own);
        }
        compile_action(config, section, rule, choice->action, end, &own);
    }
    if (choices == NULL) {
        compile_action(config, section, rule, line, end, &any);
    }
}

static void compile_phase(struct config *config, struct section *section, struct section *from,
                          enum phase phase)
{
    from->used = true;
    if (from->defaults != NULL) {
        compile_phase(config, section, from->defaults, phase);
    }
    for (size_t i = 0; i < from->lines.count && hap_spend(config, 4); i++) {
        struct line *line = from->lines.items[i];
        if (phase_of(line) != phase) {
            continue;
        }
        line->used = true;
        if (phase != MONITOR || line == hap_setting(section, "monitor-uri")) {
            compile_line(config, section,
                         (struct rule){.line = line, .origin = from, .phase = phase});
        }
    }
}

/* HAProxy serves its statistics page itself, so that URI must not reach a server. */
static void compile_statistics(struct config *config, struct section *section)
{
    ASSERT(section != NULL);
    struct line *uri = hap_applies_http(section) ? hap_setting(section, "stats uri") : NULL;
    struct line *line = uri;
    for (const struct section *up = section; up != NULL && line == NULL; up = up->defaults) {
        line = hap_find(up->settings, "stats");
    }
    if (line == NULL || !hap_applies_http(section)) {
        return;
    }
    const char *target = uri != NULL ? hap_take(uri, 2) : "/haproxy?stats";
    struct test test = {.subject = PATH, .comparison = BEGINS, .value = target};
    struct rule *rule = hap_new(config, sizeof(*rule));
    if (uri != NULL && uri->variable) {
        test = (struct test){.name = "an environment variable"};
    } else {
        REPORT(config, line, IMPORT_TUNING, "%s gets 403: the admin API serves statistics", target);
    }
    *rule = (struct rule){.line = line,
                          .origin = section,
                          .phase = STATISTICS,
                          .action = DENY,
                          .value = hap_keep(config, hap_respond(403))};
    const char *query = test.subject == PATH ? strchr(target, '?') : NULL;
    if (query != NULL) {
        test.comparison = EQUALS;
        test.value = hap_printf(config, "%.*s", (int)(query - target), target);
        hap_push(config, &rule->tests, hap_test(config, test));
        test = (struct test){
            .subject = VALUE, .comparison = BEGINS, .name = "%[query]", .value = query + 1};
    }
    hap_push(config, &rule->tests, hap_test(config, test));
    hap_push(config, &section->rules, rule);
}

/* HAProxy deletes these headers after the section's http-request rules. */
static void compile_header_names(struct config *config, struct section *section)
{
    struct line *line = hap_applies_http(section)
                            ? hap_setting(section, "option http-restrict-req-hdr-names")
                            : NULL;
    if (line == NULL || same(hap_take(line, 2), "preserve")) {
        return;
    }
    if (!same(word(line, 2), "delete")) {
        LOST(config, line, "Skein cannot reject these requests, so it deletes the headers instead");
    }
    struct rule *rule = hap_new(config, sizeof(*rule));
    *rule = (struct rule){.line = line,
                          .origin = section,
                          .phase = STATISTICS,
                          .action = EDIT_REQUEST,
                          .name = UNUSUAL_HEADERS};
    hap_push(config, &section->rules, rule);
}

static void compile_forwarded(struct config *config, struct section *section)
{
    struct line *line = hap_applies_http(section) && !same(word(section->head, 0), "frontend")
                            ? hap_setting(section, "option forwarded")
                            : NULL;
    const struct list *lines = line != NULL ? hap_forwarded_lines(config, section, line) : NULL;
    struct rule rule = {.line = line, .origin = section, .phase = LEGACY_ADD};
    if (line != NULL && lines == NULL) {
        compile_line(config, section, rule); /* reports the line, and refuses the traffic */
    }
    for (size_t i = 0; lines != NULL && i < lines->count; i++) {
        rule.line = lines->items[i];
        compile_line(config, section, rule);
    }
}

void hap_compile(struct config *config, struct section *section)
{
    if (section->compiled) {
        return;
    }
    section->compiled = true;
    for (enum phase phase = CONNECTION; phase < PHASES; phase++) {
        if (phase == STATISTICS) {
            compile_header_names(config, section);
            compile_statistics(config, section);
        } else {
            compile_phase(config, section, section, phase);
        }
        if (phase == LEGACY_ADD) {
            compile_forwarded(config, section);
        }
        /* An accept rule that no other rule follows only waits for data. */
        struct list *rules = &section->rules;
        while (rules->count > 0 &&
               ((struct rule *)rules->items[rules->count - 1])->action == ALLOW) {
            rules->count--;
        }
    }
    hap_resolve_limits(config, section);
    if (same(word(section->head, 0), "backend")) {
        hap_bound_access(config, section);
        return;
    }
    struct line *line = hap_setting(section, "default_backend");
    struct rule *last = hap_new(config, sizeof(*last));
    *last = (struct rule){.line = line != NULL ? line : section->head,
                          .origin = section,
                          .phase = SWITCH,
                          .action = USE_BACKEND};
    if (line != NULL || same(word(section->head, 0), "listen")) {
        last->backend = hap_find(config->backends, word(last->line, 1));
        if (last->backend == NULL) {
            LOST(config, last->line, "backend %s is not in this file", word(line, 1));
        }
    }
    hap_push(config, &section->rules, last);
    hap_bound_access(config, section);
}
