/*
 * For each host of two previews, takes the routes whose path or conditions differ between them,
 * builds sample requests where such a route meets another one, and routes them in both previews.
 */
#include "node/control/impact/takeover.h"

#include "node/base/mem.h"
#include "node/control/compile/compile_match.h"
#include "node/control/impact/protection_rules.h"
#include "node/control/impact/sample.h"
#include "node/control/routing/routing_claims.h"
#include "node/control/routing/routing_hosts.h"

#include <stdio.h>
#include <string.h>

#define UNLISTED_SEGMENT "~sample"
#define UNLISTED_CLIENT  "192.0.2.255"

struct candidate {
    const struct route *route;
    char *paths[SAMPLE_VARIANTS]; /* samples; filled at first use */
    size_t path_count;
    bool is_assumed; /* the only sample does not match */
    bool stays;      /* the other preview has it on this host, with the same path and conditions */
};

/* The admitted routes of one host for one protocol. */
struct host_view {
    struct view_key {
        const struct host *host;
        uintptr_t protocol;
    } key;
    struct candidate *candidates;
    size_t count;
    const struct route **guards; /* those that refuse or skip some clients */
    size_t guard_count;
    bool has_tls;
    bool has_movers;
    struct rule *rules; /* parallel to the candidates; NULL until the matchers are compiled */
    struct matchers matchers;
    UT_hash_handle hh;
};

struct finder {
    const struct takeover_search *search;
    struct host_view *views;
    struct sample_budget budget;
    json_t *seen; /* the takeovers that were visited, by their bytes */
    /* The host that is being examined: */
    struct host_view *before;
    struct host_view *after;
    bool is_new_host;
    const struct route *exposed; /* if set, `after` is its host, and `before` is another one */
};

bool host_widen(char name[WIDER_HOST_SIZE])
{
    char wider[WIDER_HOST_SIZE];
    const char *domain = strchr(name, '.');
    if (strcmp(name, "*") == 0) {
        return false;
    }
    if (strncmp(name, "**.", strlen("**.")) == 0) {
        domain = strchr(domain + 1, '.');
    }
    (void)snprintf(wider, sizeof(wider), "%s%s", domain != NULL && name[0] == '*' ? "**" : "*",
                   domain != NULL ? domain : "");
    memcpy(name, wider, sizeof(wider));
    return true;
}

bool paths_may_meet(const Skein__RouteSpec *a, const Skein__RouteSpec *b)
{
    return a->path == NULL || b->path == NULL ||
           a->path_type == SKEIN__ROUTE_SPEC__PATH_TYPE__Regex ||
           b->path_type == SKEIN__ROUTE_SPEC__PATH_TYPE__Regex ||
           strncmp(a->path, b->path, MIN(strlen(a->path), strlen(b->path))) == 0;
}

/* ---- the hosts of a preview ---- */

/* `table` may belong to another index. */
static const struct host *find_host(const struct routing *routing, const struct route_table *table,
                                    const char *name)
{
    const struct route_table *own = table != NULL ? table_find(routing, table->name) : NULL;
    return table == NULL || own != NULL ? host_find(routing, own, name) : NULL;
}

static bool takes_requests(const struct route *route, unsigned protocol)
{
    return route->admitted && (route_protocols(route) & protocol) != 0;
}

static bool host_takes_requests(const struct host *host, unsigned protocol)
{
    const struct route *route = host != NULL ? host->routes : NULL;
    while (route != NULL && !takes_requests(route, protocol)) {
        route = route->next;
    }
    return route != NULL;
}

static const char *path_of(const Skein__RouteSpec *spec)
{
    return spec->path != NULL ? spec->path : "/";
}

/* The entry of the same Route for the same host in another preview, or NULL. */
static const struct route *counterpart(const struct routing *other, const struct route *route,
                                       unsigned protocol)
{
    const struct host *host = find_host(other, route->host->table, route->host->name);
    const struct route *at = route_entry(other, route->id, route->host->name);
    while (at != NULL && at->host != host) {
        at = route_next_table(at);
    }
    return at != NULL && takes_requests(at, protocol) ? at : NULL;
}

static bool selects_the_same(const struct route *route, const struct route *other)
{
    const Skein__RouteSpec *a = route_spec(route_object(route));
    const Skein__RouteSpec *b = other != NULL ? route_spec(route_object(other)) : NULL;
    return a == b || (b != NULL && a->path_type == b->path_type &&
                      strcmp(path_of(a), path_of(b)) == 0 && route_compare_match(a, b) == 0);
}

static struct host_view *view_of(struct finder *finder, const struct routing *routing,
                                 struct view_key key)
{
    const struct takeover_search *search = finder->search;
    const struct routing *other =
        routing == search->before->routing ? search->after->routing : search->before->routing;
    struct host_view *view = NULL;
    HASH_FIND(hh, finder->views, &key, sizeof(key), view);
    if (view != NULL) {
        return view;
    }
    view = mem_new(sizeof(*view));
    view->key = key;
    view->candidates = mem_array(key.host->route_count, sizeof(*view->candidates));
    view->guards = mem_array(key.host->route_count, sizeof(void *));
    for (const struct route *route = key.host->routes; route != NULL; route = route->next) {
        const Skein__RouteSpec *spec = route_spec(route_object(route));
        if (takes_requests(route, (unsigned)key.protocol)) {
            bool stays = selects_the_same(route, counterpart(other, route, (unsigned)key.protocol));
            view->candidates[view->count++] = (struct candidate){.route = route, .stays = stays};
            view->has_movers |= !stays;
            view->has_tls |= spec->tls != NULL;
            view->guards[view->guard_count] = route;
            view->guard_count += route_restricts_access(spec, settings_spec_of(routing)) ||
                                 (spec->match != NULL && spec->match->n_clients > 0);
        }
    }
    HASH_ADD(hh, finder->views, key, sizeof(key), view);
    return view;
}

/* The routes that get the requests for a host, which may be those of a wildcard. NULL: none do. */
static struct host_view *serving_view(struct finder *finder, const struct routing *routing,
                                      const struct host *host, unsigned protocol)
{
    char name[WIDER_HOST_SIZE];
    (void)snprintf(name, sizeof(name), "%s", host->name);
    do {
        const struct host *found = find_host(routing, host->table, name);
        struct host_view *view =
            found != NULL ? view_of(finder, routing, (struct view_key){found, protocol}) : NULL;
        if (view != NULL && view->count > 0) {
            return view;
        }
    } while (host_widen(name));
    return NULL;
}

static void compile_view(struct host_view *view, const struct routing *routing)
{
    if (view->rules != NULL) {
        return;
    }
    struct compile_store store = {0};
    struct proxy_rule *from = mem_array(view->count, sizeof(*from));
    view->rules = mem_array(view->count, sizeof(*view->rules));
    for (size_t i = 0; i < view->count; i++) {
        const struct route *route = view->candidates[i].route;
        const Skein__RouteSpec *spec = route_spec(route_object(route));
        struct proxy_match *match = compile_match(spec, &store);
        match = match != NULL ? match : compile_make(&store, 1, sizeof(*match));
        match->claim_hlc = route_claim_ages(routing, route).hlc[CLAIM_ON_PATH];
        from[i] = (struct proxy_rule){.route = route->id, .match = match};
        view->rules[i] = (struct rule){.path = path_of(spec),
                                       .path_len = (uint16_t)strlen(path_of(spec)),
                                       .path_type = compile_path_type(spec)};
    }
    const uint32_t count = (uint32_t)view->count;
    const struct rules rules = {.rules = view->rules, .count = count, .matcher_count = count};
    matchers_init(&view->matchers, &rules, from);
    mem_free(from);
    compile_store_free(&store);
}

static void free_views(struct finder *finder)
{
    struct host_view *view = finder->views;
    HASH_CLEAR(hh, finder->views);
    while (view != NULL) {
        struct host_view *next = view->hh.next;
        for (size_t i = 0; i < view->count; i++) {
            for (size_t j = 0; j < view->candidates[i].path_count; j++) {
                mem_free(view->candidates[i].paths[j]);
            }
        }
        matchers_deinit(&view->matchers);
        mem_free(view->rules);
        mem_free(view->guards);
        mem_free(view->candidates);
        mem_free(view);
        view = next;
    }
}

/* ---- samples ---- */

struct side {
    const struct matcher *matcher;
    struct candidate *candidate;
};

static struct side side_of(const struct host_view *view, const struct matcher *matcher)
{
    return (struct side){matcher, &view->candidates[matcher->rule - view->rules]};
}

static bool has_expression(const struct matcher *matcher)
{
    return matcher->rule->path_type == PATH_REGEX || matcher->step_count > 0;
}

static void add_expression_paths(struct finder *finder, struct side side)
{
    struct candidate *candidate = side.candidate;
    const Skein__RouteSpec *spec = route_spec(route_object(candidate->route));
    const char *pattern =
        side.matcher->step_count > 0 ? spec->match->paths[0]->match : side.matcher->rule->path;
    struct buf path;
    buf_init(&path, SAMPLE_PATH_MAX);
    for (unsigned variant = 0; pattern != NULL && variant < SAMPLE_VARIANTS; variant++) {
        buf_reset(&path);
        sample_from_regex(pattern, variant, &path);
        if (path.len > 0 && path.data[0] == '/' &&
            !text_list_has((struct text_list){candidate->paths, candidate->path_count},
                           path.data) &&
            sample_path_matches(side.matcher, path.data, &finder->budget)) {
            candidate->paths[candidate->path_count++] = mem_strdup(path.data);
        }
    }
    buf_deinit(&path);
    if (candidate->path_count == 0) {
        candidate->is_assumed = true;
        candidate->paths[candidate->path_count++] = mem_strdup(
            side.matcher->rule->path_type == PATH_REGEX ? "/" UNLISTED_SEGMENT : path_of(spec));
    }
}

static void fill_paths(struct finder *finder, struct side side)
{
    struct candidate *candidate = side.candidate;
    const struct rule *rule = side.matcher->rule;
    if (candidate->path_count > 0) {
        return;
    }
    if (has_expression(side.matcher)) {
        add_expression_paths(finder, side);
        return;
    }
    candidate->paths[candidate->path_count++] = mem_strdup(rule->path);
    if (rule->path_type != PATH_EXACT) {
        bool needs_slash = rule->path_type == PATH_PREFIX && rule->path_len > 1;
        candidate->paths[candidate->path_count++] =
            mem_printf("%s%s" UNLISTED_SEGMENT, rule->path, needs_slash ? "/" : "");
    }
}

static bool excluded_client(const struct finder *finder, const struct matcher *matcher,
                            const struct addr *client)
{
    const struct matchers *old = &finder->before->matchers;
    for (size_t i = 0; i < old->count; i++) {
        if (old->items[i].clients != NULL && strcmp(old->items[i].route, matcher->route) == 0) {
            return matcher_rank_for(&old->items[i], client) == 0;
        }
    }
    return false;
}

static void route_sample(struct finder *finder, const struct sample *sample)
{
    const struct matcher *from = sample_route(&finder->before->matchers, sample, &finder->budget);
    const struct matcher *to = sample_route(&finder->after->matchers, sample, &finder->budget);
    if (finder->budget.is_spent || (from == NULL && to == NULL) ||
        (from != NULL && to != NULL && strcmp(from->route, to->route) == 0)) {
        return;
    }
    if (finder->exposed != NULL &&
        (from == NULL || to == NULL || strcmp(to->route, finder->exposed->id) != 0)) {
        return;
    }
    struct takeover takeover;
    memset(&takeover, 0, sizeof(takeover)); /* its padding is part of the key */
    takeover.is_new_host = finder->is_new_host;
    takeover.is_exposure = finder->exposed != NULL;
    if (from != NULL) {
        takeover.from = side_of(finder->before, from).candidate->route;
        takeover.from_stays = side_of(finder->before, from).candidate->stays;
    }
    if (to != NULL) {
        takeover.to = side_of(finder->after, to).candidate->route;
        takeover.is_new_client = excluded_client(finder, to, &sample->client);
    }
    if (json_object_getn(finder->seen, (const char *)&takeover, sizeof(takeover)) == NULL) {
        (void)json_object_setn_new_nocheck(finder->seen, (const char *)&takeover, sizeof(takeover),
                                           json_true());
        finder->search->visit(finder->search->context, &takeover);
    }
}

/* Tries a client on each side of the edge of every network that the two routes name. */
static void vary_client(struct finder *finder, const struct side pair[2], struct sample *sample)
{
    if (addr_parse_ip(UNLISTED_CLIENT, strlen(UNLISTED_CLIENT), &sample->client) == RC_OK) {
        route_sample(finder, sample);
    }
    for (size_t i = 0; i < (pair[0].matcher == pair[1].matcher ? 1U : 2U); i++) {
        const Skein__RequestMatch *match =
            route_spec(route_object(pair[i].candidate->route))->match;
        for (size_t j = 0; match != NULL && j < match->n_clients && !finder->budget.is_spent; j++) {
            struct cidr network;
            bool is_valid = cidr_parse(match->clients[j], &network, NULL) == RC_OK;
            for (int edge = 0; is_valid && edge < 2; edge++) {
                sample->client = network_address(&network);
                route_sample(finder, sample);
                network_advance(&network);
            }
        }
    }
}

/* `assumed` is the one of the pair whose path counts as matching, or NULL. */
static void try_path(struct finder *finder, const struct side pair[2], const char *path,
                     const struct matcher *assumed)
{
    const struct matcher *first = pair[0].matcher;
    const struct matcher *second = pair[1].matcher;
    if ((first != assumed && !sample_path_matches(first, path, &finder->budget)) ||
        (second != assumed && !sample_path_matches(second, path, &finder->budget))) {
        return;
    }
    const struct matcher *methods = first->method_count > 0 ? first : second;
    struct sample sample = {.path = path, .sources = {first, second}, .assumed = assumed};
    bool has_exclusion = false;
    for (size_t i = 0; i < second->condition_count; i++) {
        has_exclusion |= second->conditions[i].spec.invert;
    }
    for (size_t i = 0; i < MAX((size_t)methods->method_count, (size_t)1); i++) {
        sample.method = i < methods->method_count ? methods->methods[i] : NULL;
        for (int violates = 0; violates <= (int)has_exclusion; violates++) {
            sample.violates = violates != 0;
            vary_client(finder, pair, &sample);
        }
    }
}

static void try_pair(struct finder *finder, const struct side pair[2])
{
    const struct rule *a = pair[0].matcher->rule;
    const struct rule *b = pair[1].matcher->rule;
    if (a->path_type != PATH_REGEX && b->path_type != PATH_REGEX &&
        memcmp(a->path, b->path, MIN(a->path_len, b->path_len)) != 0) {
        return;
    }
    for (size_t i = 0; i < (a == b ? 1U : 2U); i++) {
        const struct candidate *own = pair[i].candidate;
        const struct rule *other = pair[1 - i].matcher->rule;
        fill_paths(finder, pair[i]);
        for (size_t j = 0; j < own->path_count; j++) {
            try_path(finder, pair, own->paths[j], own->is_assumed ? pair[i].matcher : NULL);
            if (has_expression(pair[i].matcher) && other->path_type != PATH_REGEX &&
                other->path_len > 1) { /* as in /admin/x.php */
                char *joined = mem_printf("%s%s", other->path, own->paths[j]);
                try_path(finder, pair, joined, NULL);
                mem_free(joined);
            }
        }
    }
}

/* ---- one host ---- */

/* Whether the route may get other requests than before, or than afterwards. */
static bool is_mover(const struct finder *finder, const struct candidate *candidate)
{
    return !candidate->stays ||
           strcmp(finder->before->key.host->name, finder->after->key.host->name) != 0;
}

static bool may_hurt(struct finder *finder, const struct host_view *view, const struct route *route)
{
    for (size_t i = 0; i < finder->before->guard_count && sample_budget_step(&finder->budget);
         i++) {
        if (paths_may_meet(route_spec(route_object(route)),
                           route_spec(route_object(finder->before->guards[i])))) {
            return true;
        }
    }
    if (view == finder->before) {
        return finder->is_new_host && strcmp(view->key.host->name, "*") != 0;
    }
    return (finder->before->has_tls && route_spec(route_object(route))->tls == NULL) ||
           finder->search->is_troubled(finder->search->context, route);
}

static void try_mover(struct finder *finder, const struct host_view *view, struct side mover)
{
    const struct host_view *other = view == finder->before ? finder->after : finder->before;
    for (size_t i = 0; i < view->count && sample_budget_step(&finder->budget); i++) {
        const struct matcher *rival = &view->matchers.items[i];
        bool always_wins = rival->rank > mover.matcher->rank && rival->clients == NULL &&
                           rival->condition_count + rival->method_count == 0;
        if (!always_wins) {
            try_pair(finder, (const struct side[]){mover, side_of(view, rival)});
        }
    }
    for (size_t i = 0; i < other->count && sample_budget_step(&finder->budget); i++) {
        struct side rival = side_of(other, &other->matchers.items[i]);
        if (is_mover(finder, rival.candidate)) {
            try_pair(finder, (const struct side[]){mover, rival});
        }
    }
}

static void examine(struct finder *finder, const struct host *host, unsigned protocol)
{
    const struct routing *before = finder->search->before->routing;
    const struct routing *after = finder->search->after->routing;
    finder->before = serving_view(finder, before, host, protocol);
    finder->after = finder->before != NULL ? serving_view(finder, after, host, protocol) : NULL;
    if (finder->after == NULL) {
        return;
    }
    bool was_own = strcmp(finder->before->key.host->name, host->name) == 0;
    bool is_own = strcmp(finder->after->key.host->name, host->name) == 0;
    if ((!was_own && !is_own) ||
        (was_own && is_own && !finder->before->has_movers && !finder->after->has_movers)) {
        return;
    }
    finder->is_new_host = !was_own;
    struct host_view *views[] = {finder->before, finder->after};
    compile_view(finder->before, before);
    compile_view(finder->after, after);
    for (size_t i = 0; i < ARRAY_LEN(views); i++) {
        for (size_t j = 0; j < views[i]->count && !finder->budget.is_spent; j++) {
            struct side side = side_of(views[i], &views[i]->matchers.items[j]);
            if (is_mover(finder, side.candidate) &&
                may_hurt(finder, views[i], side.candidate->route)) {
                try_mover(finder, views[i], side);
            }
        }
    }
}

/* Sends the requests that `source` protects to the host of `route`, which is one of its entries. */
static void examine_exposure(struct finder *finder, const struct host *source,
                             const struct route *route, unsigned protocol)
{
    const struct routing *before = finder->search->before->routing;
    const struct routing *after = finder->search->after->routing;
    const struct route *old = counterpart(before, route, protocol);
    if (!takes_requests(route, protocol) || (old != NULL && routes_share_backend(old, route)) ||
        find_host(after, source->table, source->name) == route->host) {
        return;
    }
    unsigned served = host_takes_requests(source, protocol) ? protocol : BUILTIN_BOTH ^ protocol;
    struct host_view *from = finder->before =
        view_of(finder, before, (struct view_key){source, served});
    struct host_view *to = finder->after =
        view_of(finder, after, (struct view_key){route->host, protocol});
    if (from->count == 0) {
        return;
    }
    compile_view(from, before);
    compile_view(to, after);
    finder->exposed = route;
    for (size_t i = 0; i < to->count && sample_budget_step(&finder->budget); i++) {
        struct side own = side_of(to, &to->matchers.items[i]);
        for (size_t j = 0; own.candidate->route == route && j < from->count; j++) {
            struct side guard = side_of(from, &from->matchers.items[j]);
            if (sample_budget_step(&finder->budget) &&
                route_restricts_access(route_spec(route_object(guard.candidate->route)),
                                       settings_spec_of(before))) {
                try_pair(finder, (const struct side[]){own, guard});
            }
        }
    }
}

static void examine_exposures(struct finder *finder)
{
    const struct takeover_search *search = finder->search;
    for (size_t i = 0; i < search->exposures.count; i++) {
        const struct exposure *exposure = &search->exposures.items[i];
        const struct host *source =
            find_host(search->before->routing, exposure->source->table, exposure->source->name);
        const struct route *route = NULL;
        HASH_FIND_STR(search->after->routing->routes, exposure->route->id, route);
        for (; source != NULL && route != NULL; route = route_extra(route)->sibling) {
            examine_exposure(finder, source, route, BUILTIN_HTTP);
            examine_exposure(finder, source, route, BUILTIN_HTTPS);
        }
    }
}

/* ---- all hosts ---- */

/* Whether a host gets its first route for a protocol, or loses its last one. */
static bool opens_or_closes(const struct host *host, const struct routing *other)
{
    const struct host *twin = find_host(other, host->table, host->name);
    return host_takes_requests(host, BUILTIN_HTTP) != host_takes_requests(twin, BUILTIN_HTTP) ||
           host_takes_requests(host, BUILTIN_HTTPS) != host_takes_requests(twin, BUILTIN_HTTPS);
}

static void add_wider_hosts(const struct takeover_search *search, const struct host *host,
                            json_t *seen)
{
    char name[WIDER_HOST_SIZE];
    (void)snprintf(name, sizeof(name), "%s", host->name);
    while (host_widen(name)) {
        const struct host *wider = find_host(search->after->live, host->table, name);
        if (wider == NULL || json_object_getn(seen, wider->name, wider->hh.keylen) != NULL) {
            continue;
        }
        (void)json_object_setn_new_nocheck(seen, wider->name, wider->hh.keylen, json_true());
        for (const struct route *route = wider->routes; route != NULL; route = route->next) {
            (void)preview_add(search->before, route_object(route)->kind, route->id);
            (void)preview_add(search->after, route_object(route)->kind, route->id);
        }
    }
}

/* Whether every route of the host serves both protocols. */
static bool is_unsplit(const struct host_view *view)
{
    for (const struct route *at = view != NULL ? view->key.host->routes : NULL; at != NULL;
         at = at->next) {
        if (route_protocols(at) != BUILTIN_BOTH) {
            return false;
        }
    }
    return true;
}

bool takeovers_find(const struct takeover_search *search)
{
    const struct routing *sides[] = {search->before->routing, search->after->routing};
    struct finder finder = {.search = search, .seen = json_object()};
    for (size_t i = 0; i < ARRAY_LEN(sides); i++) {
        for (const struct host *host = sides[i]->hosts; host != NULL; host = host->hh.next) {
            if (opens_or_closes(host, sides[1 - i])) {
                add_wider_hosts(search, host, finder.seen);
            }
        }
    }
    (void)json_object_clear(finder.seen);
    preview_settle(search->before);
    preview_settle(search->after);
    for (size_t i = 0; i < ARRAY_LEN(sides); i++) {
        for (const struct host *host = sides[i]->hosts; host != NULL; host = host->hh.next) {
            if (i == 1 && find_host(sides[0], host->table, host->name) != NULL) {
                continue;
            }
            examine(&finder, host, BUILTIN_HTTP);
            if (finder.after == NULL || !is_unsplit(finder.before) || !is_unsplit(finder.after) ||
                opens_or_closes(host, sides[1 - i])) {
                examine(&finder, host, BUILTIN_HTTPS);
            }
        }
    }
    examine_exposures(&finder);
    free_views(&finder);
    json_decref(finder.seen);
    sample_budget_deinit(&finder.budget);
    return !finder.budget.is_spent;
}
