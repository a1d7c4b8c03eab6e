/*
 * Proves that the requests of routes are disjoint, or contained in each other, from the structure
 * of their compiled matchers. It evaluates no request. See docs/design/impact.md.
 */
#include "node/control/impact/impact_int.h"

#include "node/base/match_budget.h"
#include "node/base/work_count.h"
#include "node/control/compile/compile_match.h"
#include "node/control/impact/lead_index.h"
#include "node/control/impact/protection_rules.h"

#include <string.h>
#include <strings.h>

/* Whether `match` has a field that this file does not know, and that may exclude any request. */
static bool has_unknown_condition(const Skein__RouteSpec *spec)
{
    if (spec->match == NULL) {
        return false;
    }
    work_count(40);
    Skein__RequestMatch rest = *spec->match;
    rest.n_methods = rest.n_headers = rest.n_query = rest.n_cookies = 0;
    rest.n_values = rest.n_clients = rest.n_paths = 0;
    rest.has_exact_methods = false;
    return skein__request_match__get_packed_size(&rest) != 0;
}

static const char *spec_path(const Skein__RouteSpec *spec)
{
    return spec->path != NULL ? spec->path : "/";
}

bool specs_select_the_same(const Skein__RouteSpec *a, const Skein__RouteSpec *b)
{
    return a == b || (a->path_type == b->path_type && a->path_form == b->path_form &&
                      a->priority == b->priority && strcmp(spec_path(a), spec_path(b)) == 0 &&
                      !messages_differ(a->match, b->match) &&
                      !messages_differ(a->client_address, b->client_address));
}

/* ---- paths ---- */

static bool keeps_dot_segments(const struct selector *selector)
{
    return selector->settings != NULL &&
           selector->settings->dot_segments == SKEIN__DOT_SEGMENTS__Keep;
}

size_t selector_plain_length(const struct selector *selector)
{
    const char *text = selector->lead.text;
    if (keeps_dot_segments(selector)) {
        return 0; /* /a/../b decodes to /b */
    }
    return strstr(text, "//") == NULL ? strspn(text, PLAIN_BYTES) : 0;
}

static bool leads_differ(const struct selector *a, const struct selector *b)
{
    size_t len = MIN(a->lead.len, b->lead.len);
    if (a->spec->path_form != b->spec->path_form) {
        len = MIN(len, selector_plain_length(a));
        len = MIN(len, selector_plain_length(b));
    }
    return (a->lead.ignores_case || b->lead.ignores_case ? strncasecmp : strncmp)(
               a->lead.text, b->lead.text, len) != 0;
}

bool spec_paths_are_disjoint(const Skein__RouteSpec *a, const Skein__RouteSpec *b,
                             const Skein__SettingsSpec *settings)
{
    return leads_differ(
        &(struct selector){a, NULL, path_lead_of(spec_path(a), compile_path_type(a)), settings},
        &(struct selector){b, NULL, path_lead_of(spec_path(b), compile_path_type(b)), settings});
}

bool selector_ignores_spelling(const struct selector *open, const struct selector *guard)
{
    const struct rule *rule = open->matcher->rule;
    const Skein__RequestMatch *match = open->spec->match;
    size_t len = MIN(open->lead.len, selector_plain_length(open));
    size_t guard_len = MIN(guard->lead.len, selector_plain_length(guard));
    bool is_literal = rule->path_type != PATH_REGEX && strpbrk(rule->path, "%;\\") == NULL &&
                      (len > 0 || open->lead.len == 0);
    return (is_literal && (match == NULL || match->n_paths + match->n_values == 0)) ||
           strncasecmp(open->lead.text, guard->lead.text, MIN(len, guard_len)) != 0;
}

/* Whether the paths of `longer` continue in a way that the type of `shorter` excludes. */
static bool overshoots(const struct selector *longer, const struct selector *shorter)
{
    const struct rule *rule = shorter->matcher->rule;
    size_t len = shorter->lead.len;
    return longer->matcher->rule->path_form == rule->path_form && longer->lead.len > len &&
           (rule->path_type == PATH_EXACT ||
            (rule->path_type == PATH_PREFIX && len > 0 && longer->lead.text[len] != '/'));
}

static bool path_covers(const struct selector *outer, const struct selector *inner)
{
    const struct rule *a = outer->matcher->rule;
    const struct rule *b = inner->matcher->rule;
    size_t len = outer->lead.len;
    if (a->path_type == PATH_PREFIX && len == 0) {
        return true;
    }
    if (a->path_form != b->path_form) {
        return false;
    }
    if (a->path_type == PATH_REGEX || a->path_type == PATH_EXACT) {
        return a->path_type == b->path_type && strcmp(a->path, b->path) == 0;
    }
    if (inner->lead.ignores_case || inner->lead.len < len ||
        memcmp(a->path, inner->lead.text, len) != 0) {
        return false;
    }
    return a->path_type == PATH_STRING_PREFIX ||
           (inner->lead.len > len ? inner->lead.text[len] == '/'
                                  : b->path_type == PATH_PREFIX || b->path_type == PATH_EXACT);
}

bool spec_covers(const Skein__RouteSpec *outer, const Skein__RouteSpec *inner)
{
    const Skein__RouteSpec *specs[] = {outer, inner};
    struct rule rules[2];
    struct matcher matchers[2];
    struct selector selectors[2];
    for (size_t i = 0; i < 2; i++) {
        rules[i] = (struct rule){.path = spec_path(specs[i]),
                                 .path_type = compile_path_type(specs[i]),
                                 .path_form = (uint8_t)specs[i]->path_form};
        matchers[i] = (struct matcher){.rule = &rules[i]};
        selectors[i] = (struct selector){.matcher = &matchers[i],
                                         .lead = path_lead_of(rules[i].path, rules[i].path_type)};
    }
    return specs_select_the_same(outer, inner) ||
           (outer->match == NULL && path_covers(&selectors[0], &selectors[1]));
}

/* Each step can only exclude requests, so the first steps of a list cover the whole list. */
static bool steps_cover(const struct selector *outer, const struct selector *inner)
{
    bool covers = outer->matcher->step_count <= inner->matcher->step_count;
    for (size_t i = 0; covers && i < outer->matcher->step_count; i++) {
        covers = outer->spec->path_form == inner->spec->path_form &&
                 !messages_differ(outer->spec->match->paths[i], inner->spec->match->paths[i]);
    }
    return covers;
}

/* ---- regular expressions ---- */

enum { PREFIXES_MAX = 256 };

/* A search through the prefixes with which paths of both routes can start. */
struct prefix_search {
    const struct selector *sides[2]; /* a literal path comes first, because it is cheaper */
    struct regex *expressions[2];
    struct regex_scratch **scratch;
    bool needs_plain_bytes; /* until the paths have diverged */
    size_t visited;
    char text[PREFIXES_MAX + 1];
};

/* The first len - 1 bytes have passed this test. */
static bool may_start_with(struct prefix_search *search, size_t side, size_t len)
{
    const struct path_lead lead = search->sides[side]->lead;
    enum path_type type = search->sides[side]->matcher->rule->path_type;
    char byte = search->text[len - 1];
    work_count(4);
    if (len <= lead.len && !lead.ignores_case) {
        return byte == lead.text[len - 1];
    }
    if (type == PATH_REGEX) {
        return regex_may_start_with(search->expressions[side], search->text, len, search->scratch);
    }
    if (type == PATH_PREFIX && lead.len > 0 && len == lead.len + 1) {
        return byte == '/' || lead.text[lead.len - 1] == '/';
    }
    return type != PATH_EXACT;
}

static bool may_end_at(struct prefix_search *search, size_t side, size_t len)
{
    const struct selector *selector = search->sides[side];
    if (len < selector->lead.len || selector->matcher->rule->path_type != PATH_REGEX) {
        return len >= selector->lead.len;
    }
    match_budget_begin(selector->matcher->route, 0);
    enum match_result result =
        regex_match(selector->matcher->path, search->text, len, search->scratch);
    (void)match_budget_end();
    return result != MATCH_NO;
}

/* Whether no path that starts with the first `len` bytes of the text matches both routes. */
static bool diverge_after(struct prefix_search *search, size_t len)
{
    if (++search->visited > PREFIXES_MAX || *work_left <= 0 ||
        (len > 0 && may_end_at(search, 0, len) && may_end_at(search, 1, len))) {
        return false;
    }
    for (int byte = 0; byte <= UINT8_MAX; byte++) {
        if (len == 0 && byte != '/' && byte != '*') {
            continue;
        }
        search->text[len] = (char)byte;
        bool is_ambiguous =
            search->needs_plain_bytes && (byte == 0 || strchr(PLAIN_BYTES, byte) == NULL ||
                                          (byte == '/' && len > 0 && search->text[len - 1] == '/'));
        bool fits_first = may_start_with(search, 0, len + 1);
        if (is_ambiguous && (fits_first || may_start_with(search, 1, len + 1))) {
            return false;
        }
        if (fits_first && may_start_with(search, 1, len + 1) && !diverge_after(search, len + 1)) {
            return false;
        }
    }
    return true;
}

bool selector_paths_diverge(const struct selector *a, const struct selector *b,
                            bool in_any_spelling, struct regex_scratch **scratch)
{
    bool swaps = a->matcher->rule->path_type == PATH_REGEX;
    struct prefix_search search = {
        .sides = {swaps ? b : a, swaps ? a : b},
        .scratch = scratch,
        .needs_plain_bytes =
            in_any_spelling || a->matcher->rule->path_form != b->matcher->rule->path_form,
    };
    if (search.sides[1]->matcher->rule->path_type != PATH_REGEX ||
        (search.needs_plain_bytes && (keeps_dot_segments(a) || keeps_dot_segments(b)))) {
        return false;
    }
    for (size_t i = 0; i < 2; i++) {
        const struct matcher *matcher = search.sides[i]->matcher;
        if (matcher->path != NULL) {
            search.expressions[i] = regex_new_for_prefixes(matcher->rule->path);
        }
    }
    bool diverge = diverge_after(&search, 0);
    regex_free(search.expressions[0]);
    regex_free(search.expressions[1]);
    return diverge;
}

/* ---- methods and values ---- */

/* Counts the methods of `inner` that `outer` lists too. */
static size_t common_methods(const struct matcher *outer, const struct matcher *inner,
                             bool with_case)
{
    work_count((size_t)4 * inner->method_count * outer->method_count);
    size_t count = 0;
    for (size_t i = 0; i < inner->method_count; i++) {
        bool is_listed = false;
        for (size_t j = 0; j < outer->method_count; j++) {
            is_listed |=
                (with_case ? strcmp : strcasecmp)(inner->methods[i], outer->methods[j]) == 0;
        }
        count += is_listed;
    }
    return count;
}

static bool methods_cover(const struct matcher *outer, const struct matcher *inner)
{
    return outer->method_count == 0 ||
           (inner->method_count > 0 && (inner->exact_methods || !outer->exact_methods) &&
            common_methods(outer, inner, outer->exact_methods) == inner->method_count);
}

static bool see_same_client(const struct selector *a, const struct selector *b)
{
    return !messages_differ(a->spec->client_address, b->spec->client_address);
}

/* Whether a condition of `owner` has the result `holds` for every request of `given`. */
static bool decides(const struct selector *given, const struct selector *owner, size_t index,
                    bool holds)
{
    const struct proxy_condition *wanted = &owner->matcher->conditions[index].spec;
    bool is_template = wanted->source == PROXY_IN_TEMPLATE;
    bool compares_true = holds != wanted->invert;
    size_t work = 4 + (strlen(wanted->name) + owner->matcher->conditions[index].value_len) / 16;
    work_count(work * (1U + given->matcher->condition_count));
    for (size_t i = 0; i < given->matcher->condition_count; i++) {
        const struct proxy_condition *own = &given->matcher->conditions[i].spec;
        if (own->source != wanted->source || strcmp(own->name, wanted->name) != 0 ||
            (is_template && (given->spec->path_form != owner->spec->path_form ||
                             !see_same_client(given, owner)))) {
            continue;
        }
        if (own->comparison == wanted->comparison && own->ignore_case == wanted->ignore_case &&
            strcmp(own->value, wanted->value) == 0) {
            return compares_true != own->invert;
        }
        /* A template can have several values. */
        if (!is_template && !own->invert && own->comparison == PROXY_EQUALS &&
            wanted->comparison == PROXY_EQUALS && strcasecmp(own->value, wanted->value) != 0) {
            return !compares_true;
        }
    }
    return false;
}

/* ---- clients ---- */

bool selector_client(const struct selector *selector, size_t index, struct addr *ret_client)
{
    static const struct cidr everyone[] = {{.len = 4}, {.len = 16}};
    const struct cidr_set *clients = selector->matcher->clients;
    size_t count = clients != NULL ? 2 * cidr_set_count(clients) : 0;
    if (index >= count + ARRAY_LEN(everyone)) {
        return false;
    }
    struct cidr network = index < count ? cidr_set_at(clients, index / 2) : everyone[index - count];
    if (index % 2 == 1) {
        network_advance(&network);
    }
    work_count(network.len == 4 ? 200 : 500); /* with the lookups that follow */
    *ret_client = network_address(&network);
    return true;
}

/* Whether `outer` matches every client of both `a` and `b`, and with `must_win` precedes `a` for
 * it. A NULL `outer` matches no client. Ranks change only at the edges of networks. */
static bool clients_cover(const struct selector *outer, const struct selector *a,
                          const struct selector *b, bool must_win)
{
    const struct selector *all[] = {a, b, outer != NULL ? outer : a};
    const struct selector *reader = NULL;
    for (size_t i = 0; i < ARRAY_LEN(all); i++) {
        if (all[i]->matcher->clients == NULL) {
            continue;
        }
        if ((reader != NULL && !see_same_client(reader, all[i])) ||
            cidr_set_count(all[i]->matcher->clients) > SELECTOR_CLIENTS_MAX) {
            return false;
        }
        reader = all[i];
        struct addr client;
        for (size_t j = 0; selector_client(reader, j, &client); j++) {
            uint64_t own = matcher_rank_for(a->matcher, &client);
            if (own != 0 && matcher_rank_for(b->matcher, &client) != 0 &&
                (outer == NULL || matcher_rank_for(outer->matcher, &client) <
                                      (must_win ? own + (outer->matcher > a->matcher) : 1))) {
                return false;
            }
        }
    }
    return reader != NULL || (outer != NULL && (!must_win || outer->matcher < a->matcher));
}

/* ---- whole routes ---- */

bool selectors_are_disjoint(const struct selector *a, const struct selector *b)
{
    bool are_disjoint = leads_differ(a, b) || overshoots(a, b) || overshoots(b, a) ||
                        (a->matcher->method_count > 0 && b->matcher->method_count > 0 &&
                         common_methods(a->matcher, b->matcher, false) == 0);
    for (size_t i = 0; !are_disjoint && i < a->matcher->condition_count; i++) {
        are_disjoint = decides(b, a, i, false);
    }
    return are_disjoint || clients_cover(NULL, a, b, false);
}

/* Whether each requirement of `outer` follows from `a` or from `b`. */
static bool covers_both(const struct selector *outer, const struct selector *a,
                        const struct selector *b, bool must_win)
{
    bool covers =
        (path_covers(outer, a) || path_covers(outer, b)) &&
        (steps_cover(outer, a) || steps_cover(outer, b)) &&
        (methods_cover(outer->matcher, a->matcher) || methods_cover(outer->matcher, b->matcher));
    for (size_t i = 0; covers && i < outer->matcher->condition_count; i++) {
        covers = decides(a, outer, i, true) || decides(b, outer, i, true);
    }
    return covers && !has_unknown_condition(outer->spec) && clients_cover(outer, a, b, must_win);
}

bool selector_covers(const struct selector *outer, const struct selector *inner)
{
    return covers_both(outer, inner, inner, false);
}

bool selector_preempts(const struct selector *rival, const struct selector *loser,
                       const struct selector *other)
{
    return rival != loser && covers_both(rival, loser, other, true);
}
