/*
 * Every check is a HealthCheck message that the routing index compiles, so it gets the Backend's
 * TLS, protocol and PROXY header as a configured one does.
 */
#include "node/control/deploy/probe_checks.h"

#include "node/base/mem.h"
#include "node/base/tenant.h"
#include "node/control/deploy/probe_target.h"
#include "node/control/routing/routing_check_specs.h"
#include "proto/validate/route_tls.h"

#include <stdio.h>
#include <stdlib.h>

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

static bool carries_http(const struct pool *pool, const struct route *route)
{
    if (route != NULL) {
        return !route_tls_relays(route_spec(route_object(route))->tls);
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
    const struct probe_target target =
        route != NULL ? probe_target_for_outage(pool, route) : probe_target_first(pool);
    if (route != NULL && target.route == NULL) {
        return err_set(err, RC_INVALID, "the Backend is no target of Route %s", route);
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
