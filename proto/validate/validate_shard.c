/*
 * What makes a Shard acceptable.
 *
 * Whether its selectors find anything is not for here: routes and nodes come and go, and the status
 * tells.
 */
#include "proto/validate/checks.h"

#include "proto/selector.h"

#include <string.h>

/* The longest host is NAME-NAMESPACE.DOMAIN, so that a domain has to leave room. */
static void check_domain(struct faults *faults, const char *domain)
{
    char host[NAME_LONG_MAX_BYTES + 1];
    struct err_info err = {0};
    if (domain == NULL) {
        return;
    }
    if (host_canonical(domain, host, &err) != RC_OK) {
        fault_field(faults, "domain", "%s", err.text);
    } else if (domain[0] == '*') {
        fault_field(faults, "domain",
                    "\"%.80s\" is a wildcard; expected a domain such as apps.example.com", domain);
    } else if (strcmp(domain, host) != 0) {
        fault_field(faults, "domain", "\"%.80s\" is not in canonical form; expected \"%.80s\"",
                    domain, host);
    } else if (strlen(host) > SHARD_DOMAIN_MAX) {
        fault_field(faults, "domain",
                    "has %zu bytes; at most %d leave room for the names of routes", strlen(host),
                    SHARD_DOMAIN_MAX);
    }
}

void validate_shard(const ProtobufCMessage *message, struct faults *faults)
{
    const Skein__ShardSpec *spec = ((const Skein__Shard *)(const void *)message)->spec;
    if (spec == NULL) {
        return; /* everything, on every node */
    }
    size_t mark = faults_enter(faults, "spec");
    selector_check(faults, "routeSelector", spec->route_selector);
    selector_check(faults, "namespaceSelector", spec->namespace_selector);
    selector_check(faults, "nodeSelector", spec->node_selector);
    check_domain(faults, spec->domain);
    faults_leave(faults, mark);
}
