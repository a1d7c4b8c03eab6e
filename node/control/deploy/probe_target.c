/*
 * The host and the path of a probe's GET; see the header. docs/reference/monitoring.md has the
 * rules for outages.
 */
#include "node/control/deploy/probe_target.h"

#include "node/control/cluster/shard_exposure.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_rules.h"
#include "node/control/routing/routing_tls.h"
#include "proto/route_access.h"

#include <string.h>
#include <strings.h>

/* ---- following a Route ---- */

struct route_search {
    const struct pool *pool;
    const char *only; /* the id of the one acceptable Route, or NULL */
    const struct route *found;
};

static const Skein__RouteSpec *spec_of(const struct route *route)
{
    return route_spec(route_object(route));
}

static bool forwards_to(const struct route *route, const struct pool *pool)
{
    for (size_t i = 0; i < route->target_count && route->admitted && !route->refused; i++) {
        if (route->pools[i] == pool) {
            return true;
        }
    }
    return false;
}

/* The first id wins, so that all nodes send the same request. */
static bool prefer_route(void *arg, const struct route *route)
{
    struct route_search *search = arg;
    if ((search->only == NULL || strcmp(route->id, search->only) == 0) &&
        forwards_to(route, search->pool) &&
        (search->found == NULL || strcmp(route->id, search->found->id) < 0)) {
        search->found = route;
    }
    return true;
}

static bool is_literal(const char *text)
{
    return text != NULL && text[0] != '\0' && strpbrk(text, "${}* ") == NULL;
}

static bool is_regex(const Skein__RouteSpec *spec)
{
    return spec->path_type == SKEIN__ROUTE_SPEC__PATH_TYPE__Regex;
}

/* Returns the Route's target for the Backend, or NULL. One with a weight is preferred. */
static const Skein__Target *target_for(const struct pool *pool, const struct route *route)
{
    const Skein__RouteSpec *spec = spec_of(route);
    const Skein__Target *found = NULL;
    for (size_t i = 0; i < MIN(spec->n_to, (size_t)route->target_count); i++) {
        if (route->pools[i] == pool && (found == NULL || !target_has_weight(found))) {
            found = spec->to[i];
        }
    }
    return found;
}

/* Returns what the endpoint would get for the Route's own host and path. */
static struct probe_target follow_route(const struct pool *pool, const struct route *route)
{
    const Skein__RouteSpec *spec = spec_of(route);
    char *host = unconst(route->host->name);
    char *path = is_regex(spec) ? NULL : spec->path;
    Skein__Rewrite rewrites[2] = {SKEIN__REWRITE__INIT, SKEIN__REWRITE__INIT};
    if (spec->rewrite != NULL) {
        rewrites[0] = *spec->rewrite;
    }
    const Skein__Target *target = target_for(pool, route);
    if (target != NULL && target->rewrite != NULL) {
        rewrites[1].host = target->rewrite->host;
        rewrites[1].replace_prefix = target->rewrite->replace_prefix;
        rewrites[1].replace_path = target->rewrite->replace_path;
    }
    for (size_t i = 0; i < ARRAY_LEN(rewrites); i++) {
        if (rewrites[i].host != NULL) {
            host = rewrites[i].host;
        }
        if (rewrites[i].replace_prefix != NULL) {
            path = rewrites[i].replace_prefix;
        }
        if (rewrites[i].replace_path != NULL) {
            path = rewrites[i].replace_path;
        }
    }
    return (struct probe_target){.route = route,
                                 .host = is_literal(host) ? host : NULL,
                                 .path = is_literal(path) && path[0] == '/' ? path : unconst("/")};
}

static struct probe_target find_target(const struct pool *pool, const char *id)
{
    struct route_search search = {.pool = pool, .only = id};
    pool_routes_each(pool, prefer_route, &search);
    return search.found != NULL ? follow_route(pool, search.found)
                                : (struct probe_target){.path = unconst("/")};
}

struct probe_target probe_target_first(const struct pool *pool)
{
    return find_target(pool, NULL);
}

/* ---- the path for an outage ---- */

static const char *path_of(const Skein__RouteSpec *spec)
{
    return spec->path != NULL ? spec->path : "/";
}

static bool lists(char *const *names, size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++) {
        if (strcasecmp(names[i], name) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns the Route's host on listen.http and listen.https. Returns NULL if there is none, if its
 * handshake requires a client certificate, or if it is too large to examine for each probe. */
static const struct host *public_host(const struct routing *routing, const struct route *route)
{
    const struct route *entry = route_entry(routing, route->id, route->host->name);
    while (entry != NULL && entry->host->table != NULL) {
        entry = route_next_table(entry);
    }
    if (entry == NULL || entry->host->route_count > TAKER_ROUTES_MAX) {
        return NULL;
    }
    const struct route *decider = host_tls_decider(entry->host);
    const unsigned others = ~(unsigned)RESTRICTS_CERTIFICATE;
    return decider != NULL &&
                   route_restrictions(&spec_of(decider)->base, settings_spec_of(routing), others)
               ? NULL
               : entry->host;
}

/* Whether Settings.mergeSlashes or the endpoint could read the path as that of another Route. */
static bool is_ambiguous(const char *path)
{
    return strpbrk(path, "%;\\") != NULL || strstr(path, "//") != NULL;
}

/* Only the host's owners keep tls_lost, and this node may own no more than an alias. */
static bool is_misdirected(const struct routing *routing, const struct route *route)
{
    const struct route *decider = host_tls_decider(route->host);
    return decider != NULL && route_loses_tls(routing, route, decider);
}

/* Whether an ordinary client's GET passes, at whichever node it arrives. */
static bool is_open(const struct routing *routing, const struct route *route)
{
    const unsigned ignored = RESTRICTS_OPTIONAL_CERTIFICATE | RESTRICTS_DENY | RESTRICTS_METHODS |
                             RESTRICTS_RATE | RESTRICTS_WAF | RESTRICTS_DETECTING_WAF;
    const Skein__RouteSpec *spec = spec_of(route);
    return !shards_isolate(&routing->sharding.shards, route->mask) &&
           route_restrictions(&spec->base, settings_spec_of(routing), ignored) == 0 &&
           !lists(spec->deny_methods, spec->n_deny_methods, "GET") &&
           (route->excluded & (spec->tls != NULL ? BUILTIN_HTTPS : BUILTIN_HTTP)) == 0;
}

/* Whether the Route's path leads any client to the failing Backend, with the same Host header. */
static bool can_stand_in(const struct pool *pool, const struct route *route,
                         const struct probe_target *failing)
{
    if (!forwards_to(route, pool)) {
        return false;
    }
    const Skein__RouteSpec *spec = spec_of(route);
    const Skein__Target *target = target_for(pool, route);
    bool is_used =
        strcmp(route->id, failing->route->id) == 0 || (target != NULL && target_has_weight(target));
    const char *host = follow_route(pool, route).host;
    return is_used && !is_regex(spec) && spec->match == NULL && is_open(pool->routing, route) &&
           strcasecmp(host != NULL ? host : "", failing->host != NULL ? failing->host : "") == 0;
}

struct probe_target probe_target_for_outage(const struct pool *pool, const char *id)
{
    struct probe_target target = find_target(pool, id);
    if (target.route == NULL) {
        return target;
    }
    const struct host *host = public_host(pool->routing, target.route);
    const struct route *best = NULL;
    size_t shortest = SIZE_MAX;
    for (const struct route *at = host != NULL ? host->routes : NULL; at != NULL; at = at->next) {
        if (!can_stand_in(pool, at, &target)) {
            continue;
        }
        size_t length = strlen(path_of(spec_of(at)));
        if (best == NULL ||
            (length != shortest ? length < shortest : strcmp(at->id, best->id) < 0)) {
            best = at;
            shortest = length;
        }
    }
    const struct route *taker = NULL;
    bool is_public = best != NULL && !is_ambiguous(path_of(spec_of(best))) &&
                     route_find_taker(pool->routing, best, path_of(spec_of(best)), &taker) &&
                     taker != NULL && can_stand_in(pool, taker, &target) &&
                     !is_misdirected(pool->routing, taker);
    target.path = is_public ? follow_route(pool, taker).path : unconst("/");
    return target;
}
