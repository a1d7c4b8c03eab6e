/*
 * The names that a CA may sign; see the header.
 */
#include "proto/validate/ca_names.h"

#include "node/base/host_address.h"
#include "proto/validate/acme_dns.h"
#include "proto/validate/checks.h"

#include <string.h>

static size_t rank_of(const char *name, const char *host)
{
    struct cidr network;
    struct addr address;
    bool is_network = cidr_parse(name, &network, NULL) == RC_OK;
    if (!host_address_parse(host, &address)) {
        return !is_network && acme_dns_is_within(host, name) ? strlen(name) : 0;
    }
    const struct cidr single = cidr_of_addr(&address);
    return is_network && cidr_has(&network, single.addr, single.len) ? network.bits + 1U : 0;
}

size_t ca_names_rank(char *const *names, size_t count, const char *host)
{
    size_t best = 0;
    for (size_t i = 0; i < count; i++) {
        size_t rank = rank_of(names[i], host);
        best = MAX(best, rank);
    }
    return best;
}

bool ca_namespaces_admit(char *const *namespaces, size_t count, const char *namespace_)
{
    bool admits = count == 0;
    for (size_t i = 0; i < count && !admits; i++) {
        admits = strcmp(namespaces[i], namespace_) == 0;
    }
    return admits;
}

void ca_names_normalise(char *const *names, size_t count)
{
    char host[NAME_LONG_MAX_BYTES + 1];
    for (size_t i = 0; i < count; i++) {
        if (host_canonical(names[i], host, NULL) == RC_OK) {
            memcpy(names[i], host, strlen(host) + 1); /* it is not longer */
        }
    }
}

static void check_ca_name(struct faults *faults, const char *name)
{
    struct cidr network;
    struct err_info err = {0};
    if (strpbrk(name, ":/") != NULL || name[strspn(name, "0123456789.")] == '\0') {
        if (cidr_parse(name, &network, &err) != RC_OK) {
            fault_add(faults, "%s", err.text);
        }
    } else if (!acme_dns_is_name(name) || strchr(name, '_') != NULL) {
        fault_add(faults, "expected a domain such as corp.example, which includes its subdomains, "
                          "or a CIDR such as 10.0.0.0/8");
    }
}

void ca_names_check(struct faults *faults, char *const *names, size_t count)
{
    if (count == 0) {
        fault_field(faults, "names", "is missing; list the domains and CIDRs to certify");
    }
    for (size_t i = 0; i < count; i++) {
        size_t item = faults_enter_item(faults, "names", i);
        check_ca_name(faults, names[i]);
        faults_leave(faults, item);
    }
}

void ca_namespaces_check(struct faults *faults, char *const *namespaces, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        size_t item = faults_enter_item(faults, "namespaces", i);
        check_namespace_name(faults, NULL, namespaces[i]);
        faults_leave(faults, item);
    }
}
