/*
 * Compiles and orders the matchers of a host; see matchers.h.
 */
#include "node/proxy/route/matchers.h"

#include "node/base/crash_config.h"
#include "node/base/mem.h"
#include "node/proxy/route/policy.h"

#include <stdlib.h>
#include <string.h>

enum { PRIORITY_BITS = 20, CLASS_BITS = 2, LENGTH_BITS = 14, CLIENT_BITS = 8, COUNT_BITS = 6 };
enum { COUNTS = PROXY_IN_COOKIE + 1 }; /* values and steps count together with cookies */
enum { CLIENT_SHIFT = 1 + COUNTS * COUNT_BITS, CLIENT_RANK_MAX = (1 << CLIENT_BITS) - 1 };

/* Appends a less significant criterion. */
static uint64_t then_by(uint64_t rank, uint64_t value, unsigned bits)
{
    return rank << bits | MIN(value, (UINT64_C(1) << bits) - 1);
}

uint64_t matchers_rank(const struct rule *rule, const struct proxy_match *match)
{
    static const struct proxy_match none;
    match = match != NULL ? match : &none;
    uint64_t counts[COUNTS] = {[COUNTS - 1] = match->step_count};
    for (size_t i = 0; i < match->condition_count; i++) {
        counts[MIN((size_t)match->conditions[i].source, (size_t)COUNTS - 1)]++;
    }
    uint64_t path_class = rule->path_type == PATH_EXACT ? 2 : rule->path_type == PATH_REGEX;
    bool has_clients = match->clients.count != 0 || match->outranks_conditions;
    uint64_t rank = then_by(0, match->priority, PRIORITY_BITS);
    rank = then_by(rank, path_class, CLASS_BITS);
    rank = then_by(rank, rule->path_len, LENGTH_BITS);
    rank = then_by(rank, rule->path_type == PATH_PREFIX, 1);
    /* The address comes first, so that a client cannot leave its route by sending a header. */
    rank = then_by(rank, has_clients ? CLIENT_RANK_MAX : 0, CLIENT_BITS);
    rank = then_by(rank, match->methods.count != 0 || match->outranks_conditions, 1);
    for (size_t i = 0; i < COUNTS; i++) {
        rank = then_by(rank, match->outranks_conditions ? UINT64_MAX : counts[i], COUNT_BITS);
    }
    return rank;
}

uint64_t matcher_rank_for(const struct matcher *matcher, const struct addr *client)
{
    if (matcher->clients == NULL) {
        return matcher->rank;
    }
    int bits = cidr_set_longest(matcher->clients, client);
    return bits < 0 ? 0 : matcher->rank - ((uint64_t)(CLIENT_RANK_MAX - 1 - bits) << CLIENT_SHIFT);
}

const struct rule *matchers_find_passthrough(const struct rules *rules, const struct addr *client)
{
    const struct rule *best = NULL;
    uint64_t best_rank = 0;
    for (size_t i = 0; i < rules->matcher_count; i++) {
        const struct matcher *matcher = &rules_matchers(rules)->items[i];
        if (matcher->rule->termination != PROXY_PASSTHROUGH) {
            continue;
        }
        uint64_t rank = matcher_rank_for(matcher, client);
        if (rank > best_rank) {
            best = matcher->rule;
            best_rank = rank;
        }
    }
    for (size_t i = 0; best == NULL && i < rules->count; i++) {
        const struct rule *rule = &rules->rules[i];
        best = rule->termination == PROXY_PASSTHROUGH && !rule->has_matcher ? rule : NULL;
    }
    return best;
}

static int compare_matchers(const void *left, const void *right)
{
    const struct matcher *a = left;
    const struct matcher *b = right;
    if (a->rank != b->rank) {
        return a->rank > b->rank ? -1 : 1;
    }
    if (a->claim_hlc != b->claim_hlc) {
        return a->claim_hlc < b->claim_hlc ? -1 : 1;
    }
    return strcmp(a->route, b->route);
}

static void condition_init(struct match_condition *condition, const struct proxy_condition *from)
{
    condition->spec = *from;
    condition->spec.name = mem_strdup(from->name);
    condition->spec.value = mem_strdup(from->value);
    condition->name_len = (uint32_t)strlen(from->name);
    condition->value_len = (uint32_t)strlen(from->value);
    if (from->source == PROXY_IN_TEMPLATE &&
        template_new(from->name, TEMPLATE_IN_MATCH, &condition->text, NULL) != RC_OK) {
        condition->text = NULL;
    }
    if (from->comparison == PROXY_MATCHES_REGEX) {
        condition->regex = regex_new(from->value, from->ignore_case, NULL);
    }
}

static struct cidr_set *networks_new(const char *const *texts, size_t count, const char *route)
{
    struct cidr_set *set = NULL;
    int rc = cidr_set_compile(texts, count, route, &set, NULL);
    if (rc != RC_OK) { /* validation prevents it; an empty set matches no address */
        rc = cidr_set_new(NULL, 0, &set, NULL);
    }
    ASSERT(rc == RC_OK);
    return set;
}

static _Atomic size_t client_source_count;

bool client_sources_exist(void)
{
    return atomic_load(&client_source_count) != 0;
}

const struct matchers *matchers_with_client_source(const struct rules *rules)
{
    const struct policy *policy = rules->count != 0 ? rules->rules[0].policy : NULL;
    if (policy != NULL && policy->selectors != NULL) {
        rules = policy->selectors;
    }
    bool has_source = rules->matcher_count != 0 && rules_matchers(rules)->has_client_source;
    return has_source ? rules_matchers(rules) : NULL;
}

static struct fwd_source *client_source_new(const Skein__ClientAddress *from, const char *route)
{
    if (from == NULL) {
        return NULL;
    }
    const struct fwd_source source = {
        .trusted = networks_new((const char *const *)from->trusted_proxies, from->n_trusted_proxies,
                                route),
        .header = mem_strdup(from->header != NULL ? from->header : "X-Forwarded-For"),
        .select = from->select == SKEIN__CLIENT_ADDRESS__SELECT__Last    ? FWD_LAST
                  : from->select == SKEIN__CLIENT_ADDRESS__SELECT__First ? FWD_FIRST
                                                                         : FWD_LAST_UNTRUSTED,
        .reads_scheme = from->read_scheme,
    };
    (void)atomic_fetch_add(&client_source_count, 1);
    return mem_dup(&source, sizeof(source));
}

static void client_source_free(struct fwd_source *source)
{
    if (source != NULL) {
        cidr_set_free(unconst(source->trusted));
        mem_free(unconst(source->header));
        mem_free(source);
        (void)atomic_fetch_sub(&client_source_count, 1);
    }
}

static void matcher_init(struct matcher *matcher, const struct rule *rule,
                         const struct proxy_rule *from)
{
    const struct proxy_match *match = from->match;
    *matcher = (struct matcher){
        .rule = rule,
        .rank = matchers_rank(rule, match),
        .path = rule->path_type == PATH_REGEX ? regex_new(rule->path, false, NULL) : NULL,
        .methods = mem_array(match->methods.count, sizeof(char *)),
        .method_count = (uint16_t)match->methods.count,
        .steps =
            match->step_count != 0 ? mem_array(match->step_count, sizeof(struct match_step)) : NULL,
        .step_count = (uint16_t)match->step_count,
        .exact_methods = match->exact_methods,
        .conditions = mem_array(match->condition_count, sizeof(struct match_condition)),
        .condition_count = (uint16_t)match->condition_count,
        .reads_client = match->clients.count != 0,
        .client_source = client_source_new(match->client_address, from->route),
        .claim_hlc = match->claim_hlc,
        .route = mem_strdup(from->route),
    };
    if (match->clients.count != 0) {
        matcher->clients = networks_new(match->clients.items, match->clients.count, from->route);
    }
    for (size_t i = 0; i < matcher->method_count; i++) {
        matcher->methods[i] = mem_strdup(match->methods.items[i]);
    }
    for (size_t i = 0; i < match->step_count; i++) {
        const struct proxy_path_step *step = &match->steps[i];
        matcher->steps[i].regex = regex_new(step->match, false, NULL);
        matcher->steps[i].replace = step->replace != NULL ? mem_strdup(step->replace) : NULL;
    }
    for (size_t i = 0; i < matcher->condition_count; i++) {
        condition_init(&matcher->conditions[i], &match->conditions[i]);
        const struct template *text = matcher->conditions[i].text;
        for (size_t j = 0; text != NULL && j < text->count; j++) {
            matcher->reads_client |= text->parts[j].var == TEMPLATE_CLIENT_ADDRESS;
        }
    }
}

void matcher_init_when(struct matcher *matcher, const Skein__RequestMatch *when,
                       enum path_form path_form, const char *route)
{
    static const struct rule every_path[] = {
        [PATH_FORM_NORMALIZED] = {.path_type = PATH_PREFIX, .path_form = PATH_FORM_NORMALIZED},
        [PATH_FORM_RAW] = {.path_type = PATH_PREFIX, .path_form = PATH_FORM_RAW},
        [PATH_FORM_DECODED] = {.path_type = PATH_PREFIX, .path_form = PATH_FORM_DECODED},
    };
    size_t count = proxy_condition_count(when);
    struct proxy_condition *conditions = mem_array(count, sizeof(*conditions));
    for (size_t i = 0; i < count; i++) {
        conditions[i] = proxy_condition_at(when, i);
    }
    struct proxy_path_step *steps = mem_array(when->n_paths, sizeof(*steps));
    for (size_t i = 0; i < when->n_paths; i++) {
        steps[i] = proxy_step_of(when->paths[i]);
    }
    struct proxy_match match = {
        .steps = steps,
        .step_count = when->n_paths,
        .clients = {(const char *const *)when->clients, when->n_clients},
        .methods = {(const char *const *)when->methods, when->n_methods},
        .exact_methods = when->exact_methods,
        .conditions = conditions,
        .condition_count = count,
    };
    matcher_init(matcher, &every_path[path_form],
                 &(struct proxy_rule){.route = route, .match = &match});
    matcher->is_of_edit = true;
    mem_free(conditions);
    mem_free(steps);
}

void matchers_init(struct matchers *matchers, const struct rules *rules,
                   const struct proxy_rule *from)
{
    *matchers = (struct matchers){.items = mem_array(rules->matcher_count, sizeof(struct matcher))};
    for (size_t i = 0; i < rules->count; i++) {
        if (from[i].match != NULL) {
            CRASH_SCOPE(from[i].crash_subject);
            matcher_init(&matchers->items[matchers->count++], &rules->rules[i], &from[i]);
            matchers->has_raw = matchers->has_raw || from[i].match->path_form == PATH_FORM_RAW;
            matchers->has_client_source |= from[i].match->client_address != NULL;
        }
    }
    qsort(matchers->items, matchers->count, sizeof(struct matcher), compare_matchers);
}

void matcher_deinit(struct matcher *matcher)
{
    for (size_t j = 0; j < matcher->method_count; j++) {
        mem_free(matcher->methods[j]);
    }
    for (size_t j = 0; j < matcher->condition_count; j++) {
        mem_free(unconst(matcher->conditions[j].spec.name));
        mem_free(unconst(matcher->conditions[j].spec.value));
        regex_free(matcher->conditions[j].regex);
        template_free(matcher->conditions[j].text);
    }
    for (size_t j = 0; j < matcher->step_count; j++) {
        regex_free(matcher->steps[j].regex);
        mem_free(matcher->steps[j].replace);
    }
    mem_free(matcher->steps);
    cidr_set_free(matcher->clients);
    client_source_free(matcher->client_source);
    regex_free(matcher->path);
    mem_free(matcher->methods);
    mem_free(matcher->conditions);
    mem_free(matcher->route);
}

void matchers_deinit(struct matchers *matchers)
{
    for (size_t i = 0; i < matchers->count; i++) {
        matcher_deinit(&matchers->items[i]);
    }
    mem_free(matchers->items);
}

const struct matcher *matchers_find(const struct matchers *matchers, const struct rule *rule)
{
    const struct matcher *matcher = matchers->items;
    while (matcher->rule != rule) {
        matcher++;
        ASSERT(matcher < matchers->items + matchers->count);
    }
    return matcher;
}
