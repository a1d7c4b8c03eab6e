/*
 * Validates tls.onDemand, and the names that clients send to it.
 */
#include "proto/validate/route_on_demand.h"

#include "proto/managed.h"
#include "proto/selector.h"
#include "proto/validate/checks.h"
#include "proto/validate/route_auth.h"

#include <string.h>

bool on_demand_name_is_valid(const char *name)
{
    const char *top = strrchr(name, '.');
    return top != NULL && top[1] >= 'a' && top[1] <= 'z' && name_is_dns(name, strlen(name));
}

static void check_hosts(struct faults *faults, const Skein__RouteSpec *spec)
{
    bool are_wildcards = spec->host != NULL && spec->host[0] == '*';
    for (size_t i = 0; i < spec->n_aliases; i++) {
        are_wildcards = are_wildcards && spec->aliases[i][0] == '*';
    }
    if (!are_wildcards) {
        fault_add(faults, "needs a host and aliases such as *, *.example.com or **.example.com; "
                          "for a single name, use tls.acme");
    }
}

/* The Kubernetes controller has an admin's token, but writes for tenants. */
static void check_writer(struct faults *faults, const Skein__Metadata *metadata)
{
    if (metadata == NULL) {
        return;
    }
    if (metadata->written_by > SKEIN__METADATA__WRITTEN_BY__Editor) {
        fault_add(faults, "is not allowed with metadata.writtenBy: Tenant");
    } else if (labels_find(metadata->labels, metadata->n_labels, OWNER_LABEL) != NULL) {
        fault_add(faults, "is not allowed in a Route of the Kubernetes controller (label %s)",
                  OWNER_LABEL);
    }
}

static void check_ask(struct faults *faults, const Skein__RouteSpec *spec)
{
    const Skein__OnDemandAsk *ask = route_ask(spec);
    if (ask == NULL) {
        fault_field(faults, "ask", "is missing; expected the Backend that approves names");
        return;
    }
    size_t mark = faults_enter(faults, "ask");
    check_backend_reference(faults, ask->namespace_, ask->backend);
    check_auth_url(faults, "path", ask->path, false);
    check_auth_host(faults, ask->host);
    struct route_services services;
    route_services(spec, &services);
    if (ask->backend != NULL && services.targets[services.count - 1]->backend != ask->backend) {
        fault_add(faults, "a Route can name at most %d Backends outside `to`", ROUTE_SERVICES_MAX);
    }
    faults_leave(faults, mark);
}

void on_demand_check_route(struct faults *faults, const Skein__Route *route)
{
    const Skein__RouteSpec *spec = route->spec;
    if (spec == NULL || spec->tls == NULL || spec->tls->on_demand == NULL) {
        return;
    }
    check_absent(faults, "tls.onDemand",
                 spec->tls->termination != SKEIN__ROUTE_TLS__TERMINATION__Edge &&
                     spec->tls->termination != SKEIN__ROUTE_TLS__TERMINATION__Reencrypt,
                 "unless tls.termination is Edge or Reencrypt");
    size_t mark = faults_enter(faults, "tls.onDemand");
    check_hosts(faults, spec);
    check_writer(faults, route->metadata);
    check_name(faults, "issuer", spec->tls->on_demand->issuer, NAME_LONG_MAX_BYTES);
    check_ask(faults, spec);
    faults_leave(faults, mark);
}
