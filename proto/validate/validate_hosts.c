/*
 * Validates the hosts of a Route.
 */
#include "proto/validate/checks.h"

#include <stdio.h>
#include <string.h>

enum {
    /* What the largest Route without aliases costs on the most Listeners. */
    COPIES_BYTES_MAX = 4 * 1024 * 1024,
};

/* The hosts are in canonical form if they have one, so equal hosts have equal texts. */
static void check_alias(struct faults *faults, const Skein__RouteSpec *spec, size_t index)
{
    const char *alias = spec->aliases[index];
    char field[32];
    char host[NAME_LONG_MAX_BYTES + 1];
    struct err_info err;
    (void)snprintf(field, sizeof(field), "aliases[%zu]", index);
    if (route_host_canonical(alias, host, &err) != RC_OK) {
        fault_field(faults, field, "%s", err.text);
        return;
    }
    if (spec->host != NULL && strcmp(spec->host, host) == 0) {
        fault_field(faults, field, "\"%s\" is already the route's host", host);
        return;
    }
    for (size_t i = 0; i < index; i++) {
        if (strcmp(spec->aliases[i], host) == 0) {
            fault_field(faults, field, "\"%s\" is listed twice", host);
            return;
        }
    }
    const Skein__RouteTls *tls = spec->tls;
    if (host[0] == '*' && tls != NULL && tls->server_name == NULL &&
        tls->termination == SKEIN__ROUTE_TLS__TERMINATION__Reencrypt &&
        (!tls->has_verify || tls->verify == SKEIN__ROUTE_TLS__VERIFY__Full)) {
        fault_field(faults, field, "a wildcard needs tls.serverName to verify endpoints");
    }
}

/* A node compiles the route once for each host and Listener. */
static void check_copies(struct faults *faults, const Skein__RouteSpec *spec)
{
    Skein__RouteSpec rest = *spec;
    rest.n_aliases = 0;
    size_t size = skein__route_spec__get_packed_size(&rest);
    size_t copies = (spec->n_aliases + 1) * MAX(spec->n_listeners, (size_t)1);
    if (size * copies > COPIES_BYTES_MAX) {
        fault_field(faults, "aliases",
                    "the route has %zu bytes and %zu combinations of host and listener, and their "
                    "product may be at most %d; use fewer aliases or a wildcard",
                    size, copies, COPIES_BYTES_MAX);
    }
}

void check_route_hosts(struct faults *faults, const Skein__RouteSpec *spec)
{
    char host[NAME_LONG_MAX_BYTES + 1];
    struct err_info err;
    /* A route without a host may get one from a Shard's domain, which the planner checks. */
    if (spec->host != NULL && route_host_canonical(spec->host, host, &err) != RC_OK) {
        fault_field(faults, "host", "%s", err.text);
    }
    if (spec->n_aliases == 0) {
        return;
    }
    for (size_t i = 0; i < spec->n_aliases; i++) {
        check_alias(faults, spec, i);
    }
    check_copies(faults, spec);
}
