/*
 * Every check is a HealthCheck message that the routing index compiles, so it gets the Backend's
 * TLS, protocol and PROXY header as a configured one does.
 */
#include "node/control/deploy/probe_checks.h"

#include "node/base/mem.h"
#include "node/base/tenant.h"
#include "node/control/routing/routing_check_specs.h"
#include "proto/route_access.h"
#include "proto/validate/route_tls.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { CONNECT_TIMEOUT_MS = 3000 };

/* ---- the host and the path of the GET ---- */

/* The strings are those that the endpoint gets, and belong to the Route. */
struct probe_target {
    const struct route *route; /* NULL: no such Route forwards to the Backend */
    char *host;                /* may be NULL */
    char *path;
};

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

/* Follows the Route with this id, or with NULL the first Route of the Backend. */
static struct probe_target find_target(const struct pool *pool, const char *id)
{
    struct route_search search = {.pool = pool, .only = id};
    pool_routes_each(pool, prefer_route, &search);
    return search.found != NULL ? follow_route(pool, search.found)
                                : (struct probe_target){.path = unconst("/")};
}

/* ---- the checks ---- */

static void add_spec(struct probe_checks *checks, struct check_spec *spec, const char *text)
{
    size_t used = strlen(checks->text);
    (void)snprintf(checks->text + used, sizeof(checks->text) - used, "%s%s",
                   used != 0 ? " and " : "", text);
    spec->pace.timeout_ms = MIN(spec->pace.timeout_ms, (uint32_t)PROBE_TIMEOUT_MAX_MS);
    checks->timeout_ms = MAX(checks->timeout_ms, spec->pace.timeout_ms);
    checks->specs[checks->count++] = spec;
}

static int add_check(struct probe_checks *checks, const struct pool *pool,
                     const Skein__HealthCheck *check, bool uses_traffic_port, const char *text,
                     struct err_info *err)
{
    struct pool_checks inputs = {
        .pool = pool, .merged = *check, .uses_traffic_port = uses_traffic_port};
    struct check_spec *spec = pool_checks_common(&inputs, NULL);
    pool_checks_deinit(&inputs);
    if (spec == NULL) {
        return err_set(err, RC_INVALID, "%s cannot be sent", text);
    }
    add_spec(checks, spec, text);
    return RC_OK;
}

/* Without TLS and a PROXY header, so that only a failed connect fails it. */
static int add_bare_connect(struct probe_checks *checks, const struct pool *pool)
{
    const struct check_config config = {
        .type = CHECK_TCP,
        .pace = {PROBE_TIMEOUT_MAX_MS, PROBE_TIMEOUT_MAX_MS, CONNECT_TIMEOUT_MS, 1, 1}};
    struct check_spec *spec = NULL;
    int rc = check_spec_new(&config, &spec);
    if (rc == RC_OK) {
        spec->tenant = tenant_of(pool->name);
        add_spec(checks, spec, "a connect");
    }
    return rc;
}

static bool carries_http(const struct pool *pool, const struct route *route)
{
    if (route != NULL) {
        return !route_tls_relays(spec_of(route)->tls);
    }
    return pool_spec(pool)->protocol != SKEIN__BACKEND_SPEC__PROTOCOL__Tcp && !pool->is_udp &&
           !pool->waf_only && pool->tcp_count == 0;
}

/* Without a path of its own, the request may well get 401 or 404 from a working application. */
static int add_request(struct probe_checks *checks, const struct pool *pool,
                       const struct probe_target *target, char *path, struct err_info *err)
{
    char *statuses[] = {unconst(path != NULL ? "200-399" : "200-499")};
    Skein__HealthCheck check = SKEIN__HEALTH_CHECK__INIT;
    check.has_type = true;
    check.type = SKEIN__HEALTH_CHECK__TYPE__Http;
    check.host = target->host;
    check.path = path != NULL ? path : target->path;
    check.statuses = statuses;
    check.n_statuses = ARRAY_LEN(statuses);
    char *text = mem_printf("GET %s%.100s (status %s)", check.host != NULL ? check.host : "",
                            check.path, statuses[0]);
    int rc = add_check(checks, pool, &check, true, text, err);
    checks->has_request = rc == RC_OK;
    mem_free(text);
    return rc;
}

static bool uses_traffic_port(const Skein__HealthCheck *check,
                              const Skein__Deploy__ProbeRequest *request)
{
    for (size_t i = 0; check->has_port && i < request->n_addresses; i++) {
        const char *colon = strrchr(request->addresses[i], ':');
        if (colon == NULL || strtoul(colon + 1, NULL, 10) != check->port) {
            return false;
        }
    }
    return true;
}

int probe_checks_init(struct probe_checks *checks, const struct pool *pool, const char *route,
                      const Skein__Deploy__ProbeRequest *request, struct err_info *err)
{
    *checks = (struct probe_checks){0};
    Skein__HealthCheck check;
    bool is_configured = pool_merged_check(pool, &check);
    if (pool->is_udp && (!is_configured || request->connect_only || request->path != NULL)) {
        return err_set(err, RC_INVALID, "a UDP Backend can only be probed by its healthCheck");
    }
    if (request->connect_only) {
        return add_bare_connect(checks, pool);
    }
    if (is_configured && add_check(checks, pool, &check, uses_traffic_port(&check, request),
                                   "the health check", err) != RC_OK) {
        return RC_INVALID;
    }
    struct probe_target target = find_target(pool, route);
    if (route != NULL) {
        if (target.route == NULL) {
            return err_set(err, RC_INVALID, "the Backend is no target of Route %s", route);
        }
        /* Any client can cause this GET, and no access rule applies to it. */
        target.path = unconst("/");
    }
    bool only_connects =
        !is_configured || (check.type == SKEIN__HEALTH_CHECK__TYPE__Tcp && check.n_steps == 0);
    if (request->path != NULL || (only_connects && carries_http(pool, target.route))) {
        return add_request(checks, pool, &target, request->path, err);
    }
    if (is_configured) {
        return RC_OK;
    }
    skein__health_check__init(&check);
    check.has_type = true;
    check.type = SKEIN__HEALTH_CHECK__TYPE__Tcp;
    return add_check(checks, pool, &check, true, "a connect", err);
}

void probe_checks_deinit(struct probe_checks *checks)
{
    while (checks->count > 0) {
        check_spec_unref(checks->specs[--checks->count]);
    }
}
