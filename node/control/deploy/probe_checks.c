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
#include <strings.h>

enum { CONNECT_TIMEOUT_MS = 3000 };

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

struct route_choice {
    const struct pool *pool;
    const char *only; /* the id of the one acceptable Route, or NULL */
    const struct route *route;
    bool hides_path; /* the request takes only the Route's host */
};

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
    struct route_choice *choice = arg;
    if ((choice->only == NULL || strcmp(route->id, choice->only) == 0) &&
        forwards_to(route, choice->pool) &&
        (choice->route == NULL || strcmp(route->id, choice->route->id) < 0)) {
        choice->route = route;
    }
    return true;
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

/* Whether an ordinary client could send a GET for the Route's path itself. */
static bool is_public(const Skein__RouteSpec *spec, const Skein__SettingsSpec *settings)
{
    const unsigned ignored = RESTRICTS_OPTIONAL_CERTIFICATE | RESTRICTS_DENY | RESTRICTS_METHODS |
                             RESTRICTS_RATE | RESTRICTS_WAF | RESTRICTS_DETECTING_WAF;
    return spec->match == NULL && route_restrictions(&spec->base, settings, ignored) == 0 &&
           !lists(spec->deny_methods, spec->n_deny_methods, "GET") &&
           (spec->n_listeners == 0 || lists(spec->listeners, spec->n_listeners, "http") ||
            lists(spec->listeners, spec->n_listeners, "https"));
}

/* Returns SIZE_MAX if the Route is not public, or the Backend is only a standby of it. */
static size_t public_path_length(const struct route *route, const struct route_choice *choice)
{
    if (!forwards_to(route, choice->pool)) {
        return SIZE_MAX;
    }
    const Skein__RouteSpec *spec = route_spec(route_object(route));
    bool is_used = strcmp(route->id, choice->only) == 0;
    for (size_t i = 0; i < MIN(spec->n_to, (size_t)route->target_count); i++) {
        is_used |= route->pools[i] == choice->pool && target_has_weight(spec->to[i]);
    }
    if (!is_used || !is_public(spec, settings_spec_of(choice->pool->routing))) {
        return SIZE_MAX;
    }
    return spec->path != NULL ? strlen(spec->path) : 1;
}

/* Clients decide which Route fails, so they must not thereby decide which path is requested. */
static void prefer_shortest_public_path(struct route_choice *choice)
{
    size_t shortest = SIZE_MAX;
    for (const struct route *at = choice->route->host->routes; at != NULL; at = at->next) {
        size_t length = public_path_length(at, choice);
        if (length != SIZE_MAX &&
            (length != shortest ? length < shortest : strcmp(at->id, choice->route->id) < 0)) {
            shortest = length;
            choice->route = at;
        }
    }
    choice->hides_path = shortest == SIZE_MAX;
}

static bool carries_http(const struct pool *pool, const struct route *route)
{
    if (route != NULL) {
        return !route_tls_relays(route_spec(route_object(route))->tls);
    }
    return pool_spec(pool)->protocol != SKEIN__BACKEND_SPEC__PROTOCOL__Tcp && !pool->is_udp &&
           !pool->waf_only && pool->tcp_count == 0;
}

static bool is_literal(const char *text)
{
    return text != NULL && text[0] != '\0' && strpbrk(text, "${}* ") == NULL;
}

/* Sets the host and the path that the endpoint would get for the route's own host and path. */
static void follow_route(const struct pool *pool, const struct route *route,
                         Skein__HealthCheck *check)
{
    const Skein__RouteSpec *spec = route_spec(route_object(route));
    char *host = unconst(route->host->name);
    char *path = spec->path_type != SKEIN__ROUTE_SPEC__PATH_TYPE__Regex ? spec->path : NULL;
    Skein__Rewrite rewrites[2] = {SKEIN__REWRITE__INIT, SKEIN__REWRITE__INIT};
    if (spec->rewrite != NULL) {
        rewrites[0] = *spec->rewrite;
    }
    for (size_t i = 0; i < MIN(spec->n_to, (size_t)route->target_count); i++) {
        if (route->pools[i] == pool && spec->to[i]->rewrite != NULL) {
            rewrites[1].host = spec->to[i]->rewrite->host;
            rewrites[1].replace_prefix = spec->to[i]->rewrite->replace_prefix;
            rewrites[1].replace_path = spec->to[i]->rewrite->replace_path;
        }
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
    if (is_literal(host)) {
        check->host = host;
    }
    if (is_literal(path) && path[0] == '/') {
        check->path = path;
    }
}

/* Without a path of its own, the request may well get 401 or 404 from a working application. */
static int add_request(struct probe_checks *checks, const struct route_choice *choice, char *path,
                       struct err_info *err)
{
    char *statuses[] = {unconst(path != NULL ? "200-399" : "200-499")};
    Skein__HealthCheck check = SKEIN__HEALTH_CHECK__INIT;
    check.has_type = true;
    check.type = SKEIN__HEALTH_CHECK__TYPE__Http;
    check.path = unconst("/");
    check.statuses = statuses;
    check.n_statuses = ARRAY_LEN(statuses);
    if (choice->route != NULL) {
        follow_route(choice->pool, choice->route, &check);
    }
    if (path != NULL || choice->hides_path) {
        check.path = path != NULL ? path : unconst("/");
    }
    char *text = mem_printf("GET %s%.100s (status %s)", check.host != NULL ? check.host : "",
                            check.path, statuses[0]);
    int rc = add_check(checks, choice->pool, &check, true, text, err);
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
    struct route_choice choice = {.pool = pool, .only = route};
    pool_routes_each(pool, prefer_route, &choice);
    if (route != NULL && choice.route == NULL) {
        return err_set(err, RC_INVALID, "the Backend is no target of Route %s", route);
    }
    if (route != NULL) {
        prefer_shortest_public_path(&choice);
    }
    bool only_connects =
        !is_configured || (check.type == SKEIN__HEALTH_CHECK__TYPE__Tcp && check.n_steps == 0);
    if (request->path != NULL || (only_connects && carries_http(pool, choice.route))) {
        return add_request(checks, &choice, request->path, err);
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
