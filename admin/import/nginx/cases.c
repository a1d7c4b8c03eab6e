/*
 * Decides the tests of a walk, repeats the walk for every case, and turns each into a route.
 */
#include "admin/import/nginx/walk.h"

#include "node/base/template.h"

#include <ctype.h>
#include <strings.h>

enum { STEPS_MAX = 16, CASE_WORK = 4096 };
enum verdict { NO, YES, ASSUMED };

struct choice {
    enum verdict verdict;
    const char *key; /* equal for equal tests */
    const struct pattern *pattern;
    const char *problem;
};

/* The results of a walk's tests, in order. The next walk begins with the same ones. */
struct trail {
    struct list choices;
    json_t *positions; /* key to the position that a choice with that key had last */
};

struct leaf {
    struct result result;
    json_t *match; /* path, pathType and match */
    size_t assumed;
    size_t shared; /* the assumptions that the previous leaf has too */
    bool reads_match;
    const char *cache_key; /* routes have separate caches, so different keys need two routes */
};

void ngx_set_problem(struct walk *walk, const struct nginx_directive *at, const char *text)
{
    if (walk->problem == NULL) {
        walk->problem = text;
        walk->problem_at = at;
    }
}

static struct step *push_step(struct walk *walk, struct step step)
{
    struct step *copy = memcpy(NEW(walk->config, struct step), &step, sizeof(step));
    copy->origin = step.origin != NULL ? step.origin : copy;
    PUSH(walk->config, &walk->steps, copy);
    return copy;
}

/* Makes the step whose groups are used the last one, and returns it. */
static struct step *end_with_used_step(struct walk *walk)
{
    const struct step *used = walk->used_step;
    struct step *last = walk->steps.count > 0 ? walk->steps.items[walk->steps.count - 1] : NULL;
    walk->used_step = NULL;
    if (used != NULL && used->generation != walk->generation) {
        PROBLEM(walk, walk->at, "the groups come from an expression before the last rewrite");
    } else if (used != NULL && last != NULL && last->origin != used) {
        last = push_step(walk, *used);
    }
    return last;
}

const struct step *ngx_add_step(struct walk *walk, const char *match, const char *prefix)
{
    struct list pending = walk->uri.pending;
    if (pending.count > 0) {
        walk->uri.pending = (struct list){0};
        const char *replace = ngx_render(walk, walk->at, pending, AS_PATH);
        struct step *last = end_with_used_step(walk);
        if (last != NULL) {
            last->replace = replace;
        }
        walk->generation++;
    }
    return push_step(
        walk, (struct step){.match = match, .prefix = prefix, .generation = walk->generation});
}

static enum verdict compare(struct config *config, const struct test *test,
                            const struct pattern *pattern, const char *text)
{
    if ((test->not_empty || test->comparison == NOT_EMPTY) && *text == '\0') {
        return NO;
    }
    bool holds = pattern != NULL                 ? ngx_matches(config, pattern, text)
                 : test->comparison == NOT_EMPTY ? true
                 : test->comparison == BEGINS    ? after(text, test->text) != NULL
                 : test->ignore_case             ? strcasecmp(text, test->text) == 0
                                                 : same(text, test->text);
    return holds ? YES : NO;
}

static enum verdict deduce_path(const struct walk *walk, const struct test *test,
                                const struct pattern *pattern)
{
    const char *known = walk->uri.known;
    const char *prefix = pattern != NULL ? pattern->prefix : test->text;
    if (walk->uri.whole) {
        return compare(walk->config, test, pattern, known);
    }
    if (walk->uri.rewrites == 0 && (strstr(prefix, "//") != NULL || strstr(prefix, "/./") != NULL ||
                                    strstr(prefix, "/../") != NULL)) {
        return NO;
    }
    if (after(prefix, known) == NULL && (pattern == NULL && test->comparison == EQUALS)) {
        return NO;
    }
    if (after(known, prefix) == NULL) {
        return after(prefix, known) != NULL ? ASSUMED : NO;
    }
    return (pattern != NULL ? pattern->only_prefix : test->comparison == BEGINS) ? YES : ASSUMED;
}

static enum verdict deduce_value(const struct walk *walk, const struct test *test,
                                 const struct pattern *pattern)
{
    if (test->is_constant) {
        return compare(walk->config, test, pattern, test->value);
    }
    const json_t *methods = json_object_get(walk->match, "methods");
    if (same(test->value, "%{method}") && json_array_size(methods) == 1 &&
        (!test->exact_method || json_object_get(walk->match, "exactMethods") != NULL)) {
        return compare(walk->config, test, pattern, text_of(json_array_get(methods, 0)));
    }
    if (same(test->value, "%{host}") && test->comparison == EQUALS &&
        draft_find(walk->socket->hosts, test->text) != NULL) {
        return NO; /* that host has its own routes */
    }
    const json_t *values = json_object_get(walk->match, "values");
    for (size_t i = 0; i < json_array_size(values); i++) {
        const json_t *known = json_array_get(values, i);
        if (text_at_is(known, "name", test->value) && text_at_is(known, "type", "Exact") &&
            (json_object_get(known, "ignoreCase") == NULL || test->ignore_case)) {
            return compare(walk->config, test, pattern, text_at(known, "value"));
        }
    }
    return ASSUMED;
}

static enum verdict deduce_client(const struct walk *walk, const struct test *test)
{
    struct cidr network;
    if (!ngx_network(test->text, &network)) {
        return NO;
    }
    if (walk->clients.len == 0) {
        return ASSUMED;
    }
    return network_covers(&network, &walk->clients)   ? YES
           : network_covers(&walk->clients, &network) ? ASSUMED
                                                      : NO;
}

/* The variable is empty for the two values that only concern the client's own connection. */
static bool needs_usual_connection(struct config *config, const struct test *test,
                                   const struct pattern *pattern)
{
    static const char *const usual[] = {"close", "Close", "keep-alive", "Keep-Alive"};
    const char *variable = "%{request.header.connection:nginx}";
    if (!same(test->value, variable)) {
        return strstr(test->value, variable) != NULL;
    }
    bool differs = false;
    for (size_t i = 0; i < ARRAY_LEN(usual); i++) {
        differs |= compare(config, test, pattern, usual[i]) != compare(config, test, pattern, "");
    }
    return differs;
}

static struct choice *choose(struct walk *walk, const struct test *test)
{
    struct config *config = walk->config;
    struct choice *choice = NEW(config, struct choice);
    bool on_path = test->subject == ON_PATH;
    if (test->comparison == REGEX || (on_path && test->ignore_case)) {
        const char *regex = test->comparison == REGEX
                                ? test->text
                                : TEXT(config, "^%s\\z", ngx_quote(config, test->text));
        choice->pattern = ngx_pattern(config, regex, test->ignore_case, on_path);
        if (choice->pattern == NULL) {
            choice->problem = "the regular expression is invalid or longer than 1,000 bytes";
            return choice;
        }
    }
    choice->verdict = on_path                      ? deduce_path(walk, test, choice->pattern)
                      : test->subject == ON_VALUE  ? deduce_value(walk, test, choice->pattern)
                      : test->subject == ON_CLIENT ? deduce_client(walk, test)
                                                   : ASSUMED;
    if (choice->verdict != ASSUMED) {
        return choice;
    }
    if (test->subject == ON_VALUE && needs_usual_connection(config, test, choice->pattern)) {
        choice->problem = "a condition cannot tell a Connection of close or keep-alive from none";
    }
    choice->key =
        TEXT(config, "%d %zu %d%d%d%d %s\n%s", test->subject, on_path ? walk->uri.rewrites : 0,
             test->comparison, test->ignore_case, test->exact_method, test->not_empty,
             test->value != NULL ? test->value : "", test->text);
    struct trail *trail = walk->trail;
    size_t position = (size_t)json_integer_value(json_object_get(trail->positions, choice->key));
    const struct choice *earlier =
        position < trail->choices.count ? trail->choices.items[position] : NULL;
    if (earlier != NULL && earlier->key != NULL && same(earlier->key, choice->key)) {
        choice->verdict = earlier->verdict == NO ? NO : YES;
    } else {
        put(trail->positions, choice->key, json_integer((json_int_t)trail->choices.count));
    }
    return choice;
}

/* Whether a group at the start of a target cannot be empty. `body` follows its parenthesis. */
static bool starts_with_slash(const char *body)
{
    const char *end = strchr(body, ')');
    const char *slash = after(body, ".*") != NULL ? body + strlen(".*") : body;
    return end != NULL && memchr(body, '(', (size_t)(end - body)) == NULL &&
           (end[1] == '\0' || strchr("?*{", end[1]) == NULL) &&
           (after(body, ".+") != NULL || (*slash == '/' && strchr("?*{", slash[1]) == NULL));
}

/* Returns a group of the condition in match.values that stands for this test. */
static const struct part *value_group(struct walk *walk, const struct test *test,
                                      const struct pattern *pattern, size_t number)
{
    const json_t *values = json_object_get(walk->match, "values");
    bool is_usable = test->value != NULL && strstr(test->value, "%{path}") == NULL;
    for (size_t i = 0; is_usable && i < json_array_size(values); i++) {
        const json_t *condition = json_array_get(values, i);
        const char *regex = text_at(condition, "value");
        if (text_at_is(condition, "name", test->value) && text_at_is(condition, "type", "Regex") &&
            (same(regex, pattern->whole) ||
             same(regex, TEXT(walk->config, "(?=.)%s", pattern->whole)))) {
            struct part *part = unconst(
                ngx_part(walk, VARIABLE, TEXT(walk->config, "%%{match.%zu.%zu}", i, number)));
            const char *body = after(test->text, "^(");
            part->is_rooted = number == 1 && same(test->value, "%{request.target}") &&
                              body != NULL && strchr(test->text, '|') == NULL &&
                              starts_with_slash(body);
            return part;
        }
    }
    return ngx_part(walk, UNKNOWN, "a group of an expression on this value");
}

/* Sets the groups of an expression that has matched: from a text, a step or a condition. */
static void set_groups(struct walk *walk, const struct test *test, const struct pattern *pattern,
                       const char *text, const struct step *step)
{
    struct config *config = walk->config;
    if (text != NULL && !ngx_matches(config, pattern, text)) {
        return;
    }
    memset((void *)walk->groups, 0, sizeof(walk->groups));
    for (size_t i = 1; i <= pattern->groups && i < GROUPS_MAX; i++) {
        struct part *part =
            unconst(text != NULL   ? ngx_part(walk, LITERAL, ngx_group(config, text, i))
                    : step != NULL ? ngx_part(walk, GROUP, TEXT(config, "$%zu", i))
                                   : value_group(walk, test, pattern, i));
        part->step = step;
        walk->groups[i] = part;
    }
    json_t *names = pattern->names;
    for (void *at = json_object_iter(names); at != NULL; at = json_object_iter_next(names, at)) {
        json_int_t number = json_integer_value(json_object_iter_value(at));
        struct list value = {0};
        PUSH(config, &value,
             number < GROUPS_MAX ? walk->groups[number]
                                 : ngx_part(walk, UNKNOWN, "a group after the ninth"));
        ngx_assign(walk, json_object_iter_key(at), value);
    }
}

static void accept_path(struct walk *walk, const struct test *test, const struct choice *choice)
{
    const struct pattern *pattern = choice->pattern;
    const char *prefix = pattern != NULL ? pattern->prefix : test->text;
    bool exact = pattern == NULL && test->comparison == EQUALS;
    const struct step *step = NULL;
    if (pattern != NULL && !walk->uri.whole &&
        (choice->verdict == ASSUMED || pattern->groups > 0)) {
        step = ngx_add_step(walk, pattern->whole, prefix);
    } else if (choice->verdict == ASSUMED && walk->uri.rewrites == 0 &&
               !isspace((unsigned char)prefix[strlen(prefix) - 1])) { /* apply trims a path */
        walk->path = prefix;
        walk->exact_path = exact;
    } else if (choice->verdict == ASSUMED) {
        (void)ngx_add_step(
            walk, TEXT(walk->config, "%s%s", ngx_quote(walk->config, prefix), exact ? "" : ".*"),
            prefix);
    }
    if (test->comparison == REGEX && pattern != NULL) {
        set_groups(walk, test, pattern, walk->uri.whole ? walk->uri.known : NULL, step);
    }
    walk->uri.known = strlen(prefix) > strlen(walk->uri.known) ? prefix : walk->uri.known;
    walk->uri.whole |= exact;
}

/* The argument is a list of methods that `|` separates. */
static void assume_methods(struct walk *walk, const char *methods, bool exact)
{
    if (json_object_get(walk->match, "methods") != NULL) {
        (void)match_add_value(walk->match, "values", "%{method}", "Regex", methods, !exact);
        return;
    }
    for (char *rest = TEXT(walk->config, "%s", methods); rest != NULL;) {
        (void)json_array_append_new(draft_array(walk->match, "methods"),
                                    json_string(strsep(&rest, "|")));
    }
    put(walk->match, "exactMethods", exact ? json_true() : NULL);
}

static void assume(struct walk *walk, const struct test *test, const struct pattern *pattern)
{
    const char *text = test->text;
    if (test->subject == ON_CLIENT && ngx_network(text, &walk->clients)) {
        put(walk->match, "clients", json_pack("[o]", network_json(&walk->clients, false)));
    } else if (test->subject == ON_METHODS) {
        assume_methods(walk, text, true);
    } else if (same(test->value, "%{method}") && test->comparison == EQUALS && *text != '\0' &&
               text[strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZ")] == '\0') {
        assume_methods(walk, text, test->exact_method);
    } else if (pattern != NULL) {
        bool guarded = test->not_empty && ngx_matches(walk->config, pattern, "");
        (void)match_add_value(walk->match, "values", test->value, "Regex",
                              TEXT(walk->config, "%s%s", guarded ? "(?=.)" : "", pattern->whole),
                              false);
    } else if (test->comparison == NOT_EMPTY) {
        (void)match_add_value(walk->match, "values", test->value, "Present", NULL, false);
    } else {
        (void)match_add_value(walk->match, "values", test->value, "Exact", text, test->ignore_case);
    }
}

/* A test for the cache must not make the route invalid, or disturb the groups of a rewrite. */
static void check_cache_test(struct walk *walk, const struct test *test)
{
    const uint64_t late = TEMPLATE_BIT(TEMPLATE_RESPONSE_HEADER) | TEMPLATE_BIT(TEMPLATE_ENDPOINT) |
                          TEMPLATE_BIT(TEMPLATE_AUTH_HEADER) | TEMPLATE_BIT(TEMPLATE_REQUEST_ID) |
                          TEMPLATE_BIT(TEMPLATE_CLIENT_PORT) | TEMPLATE_BIT(TEMPLATE_CERT_SERIAL) |
                          TEMPLATE_BIT(TEMPLATE_FORWARDED_FOR) |
                          TEMPLATE_BIT(TEMPLATE_CERT_PRESENTED_PEM);
    if (test->subject == ON_PATH && walk->uri.rewrites > 0 && !walk->uri.whole) {
        PROBLEM(walk, test->at, "it depends on a test of $uri after a rewrite");
    } else if (test->subject == ON_VALUE && !test->is_constant &&
               (template_variables(test->value) & late) != 0) {
        PROBLEM(walk, test->at, "a route's match cannot test %s", test->value);
    }
}

bool ngx_holds(struct walk *walk, const struct test *test)
{
    if (walk->reading_cache && walk->problem == NULL) {
        check_cache_test(walk, test);
    }
    if (walk->problem != NULL || !draft_spend(&walk->config->draft, 1)) {
        return false;
    }
    if (walk->snippet != NULL) {
        return ngx_assume_in_snippet(walk, test);
    }
    if (walk->trail == NULL && test->is_constant && test->comparison == NOT_EMPTY) {
        return *test->value != '\0';
    }
    if (walk->trail == NULL) {
        PROBLEM(walk, test->at,
                "in a stream block, only proxy_pass can use a map, and only one of "
                "$ssl_preread_server_name with ssl_preread on");
        return false;
    }
    struct list *choices = &walk->trail->choices;
    if (walk->position == choices->count) {
        PUSH(walk->config, choices, choose(walk, test));
    }
    const struct choice *choice = choices->items[walk->position++];
    if (choice->problem != NULL) {
        ngx_set_problem(walk, test->at, choice->problem);
    }
    if (choice->verdict == NO) {
        return false;
    }
    if (test->subject == ON_PATH) {
        accept_path(walk, test, choice);
        return true;
    }
    if (choice->verdict == ASSUMED) {
        assume(walk, test, choice->pattern);
    }
    if (choice->pattern != NULL) {
        set_groups(walk, test, choice->pattern, test->is_constant ? test->value : NULL, NULL);
    }
    return true;
}

static json_t *build_match(struct walk *walk)
{
    json_t *fields = KEEP(walk->config, json_object());
    const struct step *last = end_with_used_step(walk);
    if (last != NULL && walk->steps.count == 1 && !walk->exact_path &&
        (same(walk->path, "/") || after(last->prefix, walk->path) != NULL)) {
        put(fields, "path", json_string(last->match));
        put(fields, "pathType", json_string("Regex"));
        walk->steps.count = 0;
    } else if (walk->exact_path || !same(walk->path, "/")) {
        put(fields, "path", json_string(walk->path));
        put(fields, "pathType", json_string(walk->exact_path ? "Exact" : "StringPrefix"));
    }
    if (walk->steps.count > STEPS_MAX) {
        PROBLEM(walk, walk->at, "a request can pass more than %d expressions", STEPS_MAX);
    }
    /* A route that matches more than its case must refuse, which the problem above ensures. */
    for (size_t i = 0; i < walk->steps.count && i < STEPS_MAX; i++) {
        const struct step *step = walk->steps.items[i];
        bool is_last = i + 1 == MIN(walk->steps.count, (size_t)STEPS_MAX);
        match_add_step(draft_array(walk->match, "paths"), step->match,
                       is_last ? NULL : step->replace);
    }
    put(fields, "pathForm", json_string("Decoded"));
    put(fields, "match", json_object_size(walk->match) > 0 ? json_incref(walk->match) : NULL);
    return fields;
}

struct walk ngx_new_walk(struct config *config, const struct socket *socket, const char *host)
{
    return (struct walk){.config = config,
                         .socket = socket,
                         .host = host,
                         .path = "/",
                         .uri.known = "/",
                         .match = KEEP(config, json_object()),
                         .spec = KEEP(config, json_object()),
                         .at = socket->directive};
}

static struct leaf *run_case(struct config *config, const struct socket *socket, const char *host,
                             struct trail *trail)
{
    struct walk walk = ngx_new_walk(config, socket, host);
    walk.trail = trail;
    ngx_walk(&walk);
    struct leaf *leaf = NEW(config, struct leaf);
    leaf->reads_match = walk.used_step != NULL || walk.uses_value_groups ||
                        value_at(walk.spec, "rewrite.replacePrefix") != NULL;
    leaf->cache_key = value_at(walk.spec, "cache") != NULL ? walk.cache_key : "";
    leaf->match = build_match(&walk);
    if (walk.problem != NULL && *walk.problem != '\0') {
        LOST(config, walk.problem_at, "%s; its requests are refused", walk.problem);
    }
    leaf->result.at = walk.at;
    leaf->result.spec = walk.problem != NULL
                            ? KEEP(config, json_pack("{s{si}}", "respond", "status", 503))
                            : walk.spec;
    put(leaf->result.spec, "clientAddress", json_incref(walk.client_source));
    (void)draft_spend(&config->draft, CASE_WORK + (4 * json_dumpb(walk.spec, NULL, 0, 0)));
    return leaf;
}

static size_t count_assumed(const struct list *choices)
{
    size_t count = 0;
    for (size_t i = 0; i < choices->count; i++) {
        count += ((const struct choice *)choices->items[i])->verdict == ASSUMED;
    }
    return count;
}

struct list ngx_cases(struct config *config, const struct socket *socket, const char *host)
{
    struct trail trail = {.positions = KEEP(config, json_object())};
    struct list *choices = &trail.choices;
    struct list leaves = {0};
    for (bool more = true; more && config->draft.budget > 0;) {
        size_t shared = count_assumed(choices);
        struct leaf *leaf = run_case(config, socket, host, &trail);
        leaf->assumed = count_assumed(choices);
        leaf->shared = shared;
        /* A route is redundant if the next one takes all its requests and treats them alike. */
        while (leaves.count > 0 && leaf->assumed <= leaf->shared) {
            const struct leaf *previous = leaves.items[leaves.count - 1];
            if (previous->reads_match || leaf->reads_match ||
                !same(previous->cache_key, leaf->cache_key) ||
                !json_equal(previous->result.spec, leaf->result.spec)) {
                break;
            }
            leaf->shared = MIN(leaf->shared, previous->shared);
            leaves.count--;
        }
        PUSH(config, &leaves, leaf);
        more = false;
        while (choices->count > 0 && !more) {
            struct choice *last = choices->items[choices->count - 1];
            more = last->verdict == ASSUMED;
            last->verdict = NO;
            choices->count -= !more;
        }
    }
    for (size_t i = 0; i < leaves.count; i++) {
        struct leaf *leaf = leaves.items[i];
        (void)json_object_update(leaf->match, leaf->result.spec);
        leaf->result.spec = leaf->match;
        leaves.items[i] = &leaf->result;
    }
    return leaves;
}
