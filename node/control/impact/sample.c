/*
 * Evaluates the data plane's compiled matchers for sample requests, in the order of
 * exchange_match.c, and derives sample paths from regular expressions.
 */
#include "node/control/impact/sample.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>
#include <time.h>

enum { BUDGET_MS = 500, WORK_PER_CHECK = 4096, REGEX_WORK = 256, DEPTH_MAX = 32, REPEAT_MAX = 64 };

/* ---- the budget ---- */

static bool spend(struct sample_budget *budget, unsigned work)
{
    budget->work += work;
    if (budget->work >= WORK_PER_CHECK) {
        struct timespec used = {0};
        (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
        int64_t used_ms = (int64_t)used.tv_sec * 1000 + used.tv_nsec / 1000000;
        budget->deadline_ms = budget->deadline_ms != 0 ? budget->deadline_ms : used_ms + BUDGET_MS;
        budget->is_spent = used_ms > budget->deadline_ms;
        budget->work = 0;
    }
    return !budget->is_spent;
}

bool sample_budget_step(struct sample_budget *budget)
{
    return spend(budget, 1);
}

void sample_budget_deinit(struct sample_budget *budget)
{
    regex_scratch_free(budget->scratch);
}

static bool regex_holds(const struct regex *regex, const char *text, struct sample_budget *budget)
{
    return spend(budget, REGEX_WORK) &&
           regex_match(regex, text, strlen(text), &budget->scratch) == MATCH_YES;
}

/* ---- matching ---- */

static bool steps_hold(const struct matcher *matcher, const char *path,
                       struct sample_budget *budget)
{
    struct buf subjects[2];
    buf_init(&subjects[0], SAMPLE_PATH_MAX);
    buf_init(&subjects[1], SAMPLE_PATH_MAX);
    bool holds = true;
    for (size_t i = 0, replaced = 0; holds && i < matcher->step_count; i++) {
        holds = regex_holds(matcher->steps[i].regex, path, budget);
        if (holds && matcher->steps[i].replace != NULL) {
            struct buf *next = &subjects[replaced++ % 2];
            buf_reset(next);
            regex_expand(budget->scratch, path, matcher->steps[i].replace, next);
            path = next->len > 0 ? next->data : "";
        }
    }
    buf_deinit(&subjects[0]);
    buf_deinit(&subjects[1]);
    return holds;
}

bool sample_path_matches(const struct matcher *matcher, const char *path,
                         struct sample_budget *budget)
{
    const struct rule *rule = matcher->rule;
    size_t len = rule->path_len;
    bool matches = rule->path_type == PATH_PREFIX && len <= 1;
    if (rule->path_type == PATH_REGEX) {
        matches = regex_holds(matcher->path, path, budget);
    } else if (!matches && strncmp(path, rule->path, len) == 0) {
        matches = path[len] == '\0' || rule->path_type == PATH_STRING_PREFIX ||
                  (rule->path_type == PATH_PREFIX && path[len] == '/');
    }
    return matches && (matcher->step_count == 0 || steps_hold(matcher, path, budget));
}

/* The condition that gives the request its value for this name, or NULL if it has none. */
static const struct proxy_condition *find_value(const struct sample *sample,
                                                const struct proxy_condition *wanted)
{
    for (size_t i = 0; i < ARRAY_LEN(sample->sources); i++) {
        for (size_t j = 0; j < sample->sources[i]->condition_count; j++) {
            const struct proxy_condition *own = &sample->sources[i]->conditions[j].spec;
            if ((!own->invert || (i == 1 && sample->violates)) && own->source == wanted->source &&
                (own->source == PROXY_IN_HEADER ? strcasecmp : strcmp)(own->name, wanted->name) ==
                    0) {
                return own;
            }
        }
    }
    return NULL;
}

/* Whether every value that satisfies `own` satisfies the condition too. */
static bool implies(const struct proxy_condition *own, const struct match_condition *condition,
                    struct sample_budget *budget)
{
    const struct proxy_condition *wanted = &condition->spec;
    int (*compare)(const char *, const char *, size_t) =
        wanted->ignore_case ? strncasecmp : strncmp;
    size_t len = strlen(own->value);
    bool is_exact = own->comparison == PROXY_EQUALS;
    if (wanted->comparison == PROXY_IS_PRESENT) {
        return true;
    }
    if (own->ignore_case && !wanted->ignore_case) {
        return false;
    }
    if (wanted->comparison == PROXY_MATCHES_REGEX && is_exact) {
        return regex_holds(condition->regex, own->value, budget);
    }
    if (wanted->comparison == PROXY_CONTAINS && own->comparison != PROXY_MATCHES_REGEX) {
        return (wanted->ignore_case ? strcasestr(own->value, wanted->value)
                                    : strstr(own->value, wanted->value)) != NULL;
    }
    if ((!is_exact && own->comparison != wanted->comparison) || len < condition->value_len) {
        return false;
    }
    size_t start = wanted->comparison == PROXY_ENDS_WITH ? len - condition->value_len : 0;
    size_t end = wanted->comparison == PROXY_STARTS_WITH ? condition->value_len : len + 1;
    return compare(own->value + start, wanted->value, end - start) == 0;
}

static bool matches(const struct matcher *matcher, const struct sample *sample,
                    struct sample_budget *budget)
{
    const struct matcher *assumed = sample->assumed;
    bool holds = (assumed != NULL && strcmp(assumed->rule->path, matcher->rule->path) == 0 &&
                  assumed->step_count == matcher->step_count &&
                  (matcher->step_count == 0 || strcmp(assumed->route, matcher->route) == 0)) ||
                 sample_path_matches(matcher, sample->path, budget);
    bool has_method = matcher->method_count == 0;
    for (size_t i = 0; holds && sample->method != NULL && i < matcher->method_count; i++) {
        has_method |= strcasecmp(matcher->methods[i], sample->method) == 0;
    }
    holds = holds && has_method;
    for (size_t i = 0; holds && i < matcher->condition_count; i++) {
        const struct match_condition *condition = &matcher->conditions[i];
        const struct proxy_condition *own = find_value(sample, &condition->spec);
        holds = (own != NULL && implies(own, condition, budget)) != condition->spec.invert;
    }
    return holds;
}

const struct matcher *sample_route(const struct matchers *matchers, const struct sample *sample,
                                   struct sample_budget *budget)
{
    const struct matcher *best = NULL;
    uint64_t rank_needed = 0;
    for (size_t i = 0; i < matchers->count && matchers->items[i].rank >= rank_needed; i++) {
        const struct matcher *matcher = &matchers->items[i];
        uint64_t rank = matcher_rank_for(matcher, &sample->client);
        if (spend(budget, 1) && rank != 0 && rank >= rank_needed &&
            matches(matcher, sample, budget)) {
            best = matcher;
            rank_needed = rank + 1;
        }
    }
    return best;
}

/* ---- paths for regular expressions ---- */

/* Returns the end of the character, escape, class or group at `at`, which is not the NUL. */
static const char *skip_atom(const char *at)
{
    size_t depth = 0;
    do {
        if (*at == '[') {
            at += at[1] == '^' ? 2 : 1;
            for (bool is_first = true; *at != '\0' && (is_first || *at != ']'); is_first = false) {
                at += at[0] == '\\' && at[1] != '\0' ? 2 : 1;
            }
        } else if (*at == '\\') {
            at++;
        } else if (*at == '(') {
            depth++;
        } else if (*at == ')' && depth > 0) {
            depth--;
        }
        at += *at != '\0';
    } while (depth > 0 && *at != '\0');
    return at;
}

static void put_escape(char letter, struct buf *out)
{
    if (letter != '\0' && strchr("AbBzZ", letter) == NULL) {
        (void)buf_putc(out, (char)(letter == 'd'                    ? '0'
                                   : isalpha((unsigned char)letter) ? 'x'
                                                                    : letter));
    }
}

static void put_choice(const char *at, const char *end, unsigned variant, unsigned depth,
                       struct buf *out);

static void put_atom(const char *at, const char *end, unsigned variant, unsigned depth,
                     struct buf *out)
{
    if (*at == '(') {
        const char *body = at + 1;
        if (*body == '?') { /* flags, a name or an assertion */
            bool is_assertion = body[1] == '=' || body[1] == '!' ||
                                (body[1] == '<' && (body[2] == '=' || body[2] == '!'));
            body += strcspn(body, ":>)");
            body = is_assertion || body >= end || *body == ')' ? end : body + 1;
        }
        if (body < end && depth < DEPTH_MAX) {
            put_choice(body, end - 1, variant, depth + 1, out);
        }
    } else if (*at == '[' && at[1] == '\\') {
        put_escape(at[2], out);
    } else if (*at == '[' && at[1] != '\0') {
        (void)buf_putc(out, (char)(at[1] == '^' || at[1] == '[' ? 'x' : at[1]));
    } else if (*at == '\\') {
        put_escape(at[1], out);
    } else if (*at != '^' && *at != '$') {
        (void)buf_putc(out, (char)(*at != '.' ? *at : out->len == 0 ? '/' : 'x'));
    }
}

/* Reads the quantifier at *at, if there is one, and returns how often its atom appears. */
static size_t take_quantifier(const char **at, const char *end)
{
    size_t count = 1;
    if (*at < end && **at == '{' && isdigit((unsigned char)(*at)[1])) {
        for (count = 0, (*at)++; isdigit((unsigned char)**at); (*at)++) {
            count = MIN(count * 10 + (size_t)(**at - '0'), (size_t)REPEAT_MAX);
        }
        *at += strcspn(*at, "}");
        *at += **at != '\0';
    }
    *at += strspn(*at, "*+?");
    return count;
}

static void put_choice(const char *at, const char *end, unsigned variant, unsigned depth,
                       struct buf *out)
{
    unsigned count = 1;
    for (const char *scan = at; scan < end; scan = skip_atom(scan)) {
        count += *scan == '|';
    }
    for (unsigned skipped = 0; skipped < variant % count; at = skip_atom(at)) {
        skipped += *at == '|';
    }
    while (at < end && *at != '|') {
        const char *atom = at;
        size_t start = out->len;
        at = skip_atom(atom);
        put_atom(atom, at, variant, depth, out);
        size_t len = out->len - start;
        for (size_t left = take_quantifier(&at, end); left > 1 && !out->full; left--) {
            for (size_t i = 0; i < len; i++) {
                (void)buf_putc(out, out->data[start + i]);
            }
        }
    }
}

void sample_from_regex(const char *pattern, unsigned variant, struct buf *out)
{
    put_choice(pattern, pattern + strlen(pattern), variant, 0, out);
}
