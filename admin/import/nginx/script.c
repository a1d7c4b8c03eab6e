/*
 * Runs the directives of nginx's rewrite module: if, set, rewrite, return and break.
 */
#include "admin/import/nginx/walk.h"

/* Returns the words of a condition without its parentheses. */
static struct list read_condition(struct walk *walk, const struct nginx_directive *directive)
{
    struct list words = {0};
    size_t count = directive->words.count;
    const char *last = LAST_WORD(directive);
    if (*WORD(directive, 1) != '(' || *last == '\0' || last[strlen(last) - 1] != ')') {
        return words;
    }
    for (size_t i = 1; i < count; i++) {
        const char *text = WORD(directive, i) + (i == 1);
        size_t len = strlen(text) - (i + 1 == count);
        if (len > 0 || (i > 1 && i + 1 < count)) {
            PUSH(walk->config, &words, TEXT(walk->config, "%.*s", (int)len, text));
        }
    }
    return words;
}

static bool compare(struct walk *walk, const struct nginx_directive *at, struct list words)
{
    const char *subject = words.items[0];
    const char *operation = words.count > 1 ? words.items[1] : "~";
    bool asks_presence = words.count == 1 || (among(operation, "= !=") && same(words.items[2], ""));
    struct test test =
        asks_presence ? ngx_presence_test_of(walk, at, subject) : ngx_test_of(walk, at, subject);
    test.comparison = strchr(operation, '~') != NULL ? REGEX : EQUALS;
    test.ignore_case = strchr(operation, '*') != NULL;
    test.selects = true;
    test.exact_method = test.negated = *operation == '!';
    test.text = words.count > 1 ? words.items[2] : "^(?!0$).";
    if (test.comparison == EQUALS) {
        test.text = ngx_text(walk, at, test.text, AS_CONSTANT);
    }
    if (test.comparison == EQUALS && *test.text == '\0' && test.subject == ON_VALUE) {
        test.comparison = NOT_EMPTY;
        test.negated = !test.negated;
    }
    const struct part *groups[GROUPS_MAX];
    memcpy((void *)groups, (const void *)walk->groups, sizeof(groups));
    bool holds = ngx_holds(walk, &test);
    if (words.count == 1 || strchr(operation, '~') == NULL) {
        memcpy((void *)walk->groups, (const void *)groups, sizeof(groups));
    } else if (!holds) {
        memset((void *)walk->groups, 0, sizeof(walk->groups));
    }
    return holds != test.negated;
}

/* The `ctx` is an if directive with a valid condition. */
static const char *evaluate_condition(struct walk *walk, const void *ctx)
{
    struct list words = read_condition(walk, ctx);
    return words.count > 0 && compare(walk, ctx, words) ? "1" : "";
}

static bool condition_holds(struct walk *walk, const struct statement *statement)
{
    const struct nginx_directive *at = statement->directive;
    struct list words = read_condition(walk, at);
    const char *first = words.count > 0 ? words.items[0] : "";
    if (words.count == 2 && among(first + (*first == '!'), "-f -d -e -x")) {
        /* The remaining nginx decides. The walk skips the block to find the access rules. */
        walk->needs_nginx = walk->needs_nginx != NULL ? walk->needs_nginx : at;
        PUSH(walk->config, &walk->detours, walk->scope);
        for (size_t i = 0; i < statement->block->script.count; i++) {
            const struct nginx_directive *inner =
                ((const struct statement *)statement->block->script.items[i])->directive;
            if (same(WORD(inner, 0), "rewrite") && among(WORD(inner, 3), " last")) {
                ngx_add_detour(walk, WORD(inner, 2));
            }
        }
        return false;
    }
    if (*first != '$' ||
        (words.count != 1 && (words.count != 3 || !among(words.items[1], "= != ~ ~* !~ !~*")))) {
        PROBLEM(walk, at, "the condition is invalid");
        return false;
    }
    bool is_literal =
        words.count == 1 || (among(words.items[1], "= !=") && strchr(words.items[2], '$') == NULL);
    if (is_literal && !walk->is_resolving && ngx_is_deferred(walk, first + 1)) {
        return ngx_has_result(walk, evaluate_condition, at);
    }
    return compare(walk, at, words) && walk->problem == NULL;
}

static void set_path(struct walk *walk, const struct nginx_directive *at, struct list value)
{
    struct list path = {0};
    const char *known = "";
    bool whole = true;
    for (size_t i = 0; i < value.count; i++) {
        const struct part *part = value.items[i];
        bool is_original = part->kind == PATH && walk->uri.rewrites == 0;
        ngx_append(walk, &path,
                   is_original ? ngx_path_after(walk, "") : (struct list){&value.items[i], 1});
    }
    for (size_t i = 0; i < path.count; i++) {
        const struct part *part = path.items[i];
        whole &= part->known != NULL;
        known = whole ? TEXT(walk->config, "%s%s", known, part->known) : known;
        if (part->known == NULL && part->kind != GROUP) {
            (void)ngx_render(walk, at, (struct list){&path.items[i], 1}, AS_CONSTANT);
        }
    }
    walk->uri.known = known;
    walk->uri.whole = whole;
    walk->uri.pending = whole ? (struct list){0} : path;
    walk->uri.rewrites++;
}

/* Takes the query from a replacement, and leaves its path. */
static void set_query(struct walk *walk, struct list *value, bool drops)
{
    struct list query = {0};
    struct uri *uri = &walk->uri;
    (void)ngx_split(walk, value, "?", &query);
    if (!drops && query.count > 0 && uri->query.count > 0) {
        PUSH(walk->config, &query, ngx_part(walk, LITERAL, "&"));
    }
    ngx_append(walk, &query, drops ? (struct list){0} : uri->query);
    uri->query = query;
    uri->query_dropped |= drops;
}

static bool rewrite_matches(struct walk *walk, const struct nginx_directive *at)
{
    struct test test = {at, ON_PATH, .comparison = REGEX, .text = WORD(at, 1), .selects = true};
    bool holds = ngx_holds(walk, &test);
    if (!holds) {
        memset((void *)walk->groups, 0, sizeof(walk->groups));
    }
    return holds;
}

/* Applies a rewrite that has matched. Returns whether the script goes on. */
static bool rewrite(struct walk *walk, const struct nginx_directive *at)
{
    const char *target = WORD(at, 2);
    const char *flag = WORD(at, 3);
    size_t len = strlen(target);
    bool drops = len > 0 && target[len - 1] == '?';
    walk->at = at;
    struct list value =
        ngx_expand(walk, at, TEXT(walk->config, "%.*s", (int)(len - drops), target));
    if (among(flag, "redirect permanent") || after(target, "http://") != NULL ||
        after(target, "https://") != NULL || after(target, "$scheme") != NULL) {
        ngx_redirect(walk, at, same(flag, "permanent") ? 301 : 302, value, !drops);
        return false;
    }
    if (walk->snippet != NULL) { /* its owner writes the proxy_pass, and so the new target */
        put(walk->spec, "target", json_string(target));
        put(walk->spec, "flag", json_string(flag));
        return false;
    }
    bool had_problem = walk->problem != NULL;
    set_query(walk, &value, drops);
    set_path(walk, at, value);
    if (!had_problem && walk->problem != NULL) {
        (void)ngx_delegate_rewrite(walk, at, walk->problem);
        return false;
    }
    walk->changed = !same(flag, "break");
    walk->left_prefix |= same(flag, "break");
    struct test absolute = {at, ON_PATH, .comparison = BEGINS, .text = "/"};
    if (*flag != '\0' && !ngx_holds(walk, &absolute)) {
        ngx_respond(walk, at, 500, NULL);
    }
    return *flag == '\0';
}

/*
 * Whether a location has the idiom that rewrites the path with its escapes: `rewrite ^
 * $request_uri`, a rewrite with break whose last group takes the rest, and proxy_pass with $uri.
 */
static bool rewrites_raw_path(struct walk *walk, const struct scope *scope, size_t idx)
{
    if (scope != walk->scope || scope->context != IN_LOCATION || walk->uri.rewrites > 0 ||
        idx + 1 == scope->script.count) {
        return false;
    }
    const struct nginx_directive *at = ((struct statement *)scope->script.items[idx])->directive;
    const struct nginx_directive *next =
        ((struct statement *)scope->script.items[idx + 1])->directive;
    if (at->words.count != 3 || !same(WORD(at, 1), "^") || !same(WORD(at, 2), "$request_uri") ||
        !same(WORD(next, 3), "break") || !draft_is_listed(WORD(next, 1), "^*.[*+]) ^*.[*+])$") ||
        !draft_is_listed(WORD(ngx_find_pass(scope), 1), "*$uri")) {
        return false;
    }
    /* No expression of the route may match an escape but not the byte that it stands for. */
    for (size_t i = 0; i < walk->steps.count; i++) {
        if (draft_is_listed(((const struct step *)walk->steps.items[i])->match,
                            "*[[%{!]* *\\\\[A-Yw]*")) {
            return false;
        }
    }
    const struct pattern *pattern = ngx_pattern(walk->config, WORD(next, 1), false, true);
    return pattern != NULL && strchr(WORD(next, 2), '?') == NULL &&
           draft_is_listed(WORD(next, 2), TEXT(walk->config, "*$%zu", pattern->groups));
}

/* A path that reaches the location only after decoding is ambiguous, and gets 400. */
static void rewrite_raw_path(struct walk *walk, const struct nginx_directive *at)
{
    struct test test = {at, ON_RAW_PATH, .text = ""};
    if (!ngx_holds(walk, &test) || !rewrite_matches(walk, at) || rewrite(walk, at)) {
        ngx_respond(walk, at, 400, NULL);
    }
}

static void run_return(struct walk *walk, const struct nginx_directive *at)
{
    long status = draft_number(WORD(at, 1));
    bool has_text = at->words.count == 3;
    if (status < 0 && !has_text &&
        (after(WORD(at, 1), "http://") != NULL || after(WORD(at, 1), "https://") != NULL ||
         after(WORD(at, 1), "$scheme") != NULL)) {
        ngx_redirect(walk, at, 302, ngx_expand(walk, at, WORD(at, 1)), false);
    } else if (status < 200 || status > 599) {
        PROBLEM(walk, at, "return needs a status from 200 to 599, or a URL");
    } else if (has_text && among(WORD(at, 1), "301 302 303 307 308")) {
        ngx_redirect(walk, at, status, ngx_expand(walk, at, WORD(at, 2)), false);
    } else {
        ngx_respond(walk, at, status, has_text ? WORD(at, 2) : NULL);
    }
}

static void run_set(struct walk *walk, const struct nginx_directive *at)
{
    const char *name = WORD(at, 1);
    struct list value = ngx_expand(walk, at, LAST_WORD(at));
    if (same(WORD(at, 0), "set_escape_uri")) {
        struct part *part = unconst(
            ngx_part(walk, UNKNOWN, "the result of set_escape_uri, except for a sign-in redirect"));
        part->escaped = value;
        value = (struct list){0};
        PUSH(walk->config, &value, part);
    }
    if (same(name, "$args") && walk->sign_in == NULL) {
        walk->uri.query = value;
        walk->uri.query_dropped = true;
        if (walk->uri.rewrites == 0) {
            set_path(walk, at, ngx_path_after(walk, ""));
        }
    } else if (*name != '$' || after(name, "$arg_") != NULL || same(name, "$args")) {
        PROBLEM(walk, at, "set cannot change %s", name);
    } else {
        ngx_assign(walk, name + 1, value);
    }
}

/* Whether the statement is a rewrite that has no effect unless its expression matches. */
static bool is_plain_rewrite(const struct walk *walk, const struct statement *statement)
{
    return same(WORD(statement->directive, 0), "rewrite") && walk->sign_in == NULL &&
           !same(WORD(statement->directive, 1), "^");
}

static bool must_run(struct walk *walk, const void *item, UNUSED const void *ctx)
{
    const struct statement *statement = item;
    return !is_plain_rewrite(walk, statement) || rewrite_matches(walk, statement->directive) ||
           walk->problem != NULL;
}

/* Returns whether the script goes on after these statements. */
static bool run_statements(struct walk *walk, const struct scope *scope)
{
    bool goes_on = true;
    for (size_t i = 0; i < scope->script.count && goes_on; i++) {
        struct list rest = {scope->script.items + i, scope->script.count - i};
        size_t skipped = ngx_find_holding(walk, rest, must_run, NULL);
        if (skipped == rest.count) {
            break;
        }
        i += skipped;
        const struct statement *statement = scope->script.items[i];
        const struct nginx_directive *at = statement->directive;
        if (is_plain_rewrite(walk, statement)) {
            goes_on = walk->problem == NULL && rewrite(walk, at);
        } else if (same(WORD(at, 0), "rewrite") && walk->sign_in != NULL) {
            PROBLEM(walk, at, "the location of a sign-in redirect cannot rewrite");
        } else if (same(WORD(at, 0), "rewrite") && rewrites_raw_path(walk, scope, i)) {
            rewrite_raw_path(walk, ((struct statement *)scope->script.items[i + 1])->directive);
            goes_on = false;
        } else if (same(WORD(at, 0), "rewrite")) {
            goes_on = !rewrite_matches(walk, at) || rewrite(walk, at);
        } else if (among(WORD(at, 0), "set if") && ngx_defer(walk, statement)) {
            continue;
        } else if (among(WORD(at, 0), "set set_escape_uri")) {
            run_set(walk, at);
        } else if (same(WORD(at, 0), "return")) {
            run_return(walk, at);
            goes_on = false;
        } else if (same(WORD(at, 0), "break")) {
            walk->left_prefix |= walk->changed;
            walk->changed = goes_on = false;
        } else if (condition_holds(walk, statement)) {
            walk->scope =
                statement->block->context == IN_LOCATION_IF ? statement->block : walk->scope;
            ngx_set_problem(walk, at, statement->block->closed ? "" : NULL);
            goes_on = run_statements(walk, statement->block);
        }
        goes_on &= walk->problem == NULL && walk->config->draft.budget > 0;
    }
    return goes_on;
}

bool ngx_run_statement(struct walk *walk, const struct statement *statement)
{
    if (statement->block == NULL) {
        run_set(walk, statement->directive);
        return true;
    }
    return condition_holds(walk, statement) && run_statements(walk, statement->block);
}

void ngx_run_script(struct walk *walk, const struct scope *scope)
{
    (void)run_statements(walk, scope);
}
