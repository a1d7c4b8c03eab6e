/*
 * The cluster CA in the object model; see the header.
 */
#include "proto/validate/cluster_ca.h"

#include "node/base/host_address.h"
#include "proto/validate/acme_dns.h"
#include "proto/validate/checks.h"

#include <string.h>

static bool name_covers(const char *name, const char *host)
{
    struct cidr network;
    struct addr address;
    bool is_network = cidr_parse(name, &network, NULL) == RC_OK;
    if (!host_address_parse(host, &address)) {
        return !is_network && acme_dns_is_within(host, name);
    }
    const struct cidr single = cidr_of_addr(&address);
    return is_network && cidr_has(&network, single.addr, single.len);
}

const char *cluster_ca_denial(const Skein__ClusterCa *ca, const char *namespace_, const char *host)
{
    if (ca == NULL) {
        return "Settings.clusterCa is not set; an admin must give it the names that it may certify";
    }
    bool is_allowed = ca->n_namespaces == 0;
    for (size_t i = 0; i < ca->n_namespaces; i++) {
        is_allowed |= strcmp(ca->namespaces[i], namespace_) == 0;
    }
    if (!is_allowed) {
        return "Settings.clusterCa.namespaces does not have this namespace";
    }
    for (size_t i = 0; i < ca->n_names; i++) {
        if (name_covers(ca->names[i], host)) {
            return NULL;
        }
    }
    return "Settings.clusterCa.names does not cover this host";
}

void cluster_ca_normalise(Skein__ClusterCa *ca)
{
    char host[NAME_LONG_MAX_BYTES + 1];
    for (size_t i = 0; ca != NULL && i < ca->n_names; i++) {
        if (host_canonical(ca->names[i], host, NULL) == RC_OK) {
            memcpy(ca->names[i], host, strlen(host) + 1); /* it is not longer */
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

void cluster_ca_check(struct faults *faults, const Skein__ClusterCa *ca)
{
    if (ca == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "clusterCa");
    if (ca->n_names == 0) {
        fault_field(faults, "names", "is missing; list the domains and CIDRs to certify");
    }
    for (size_t i = 0; i < ca->n_names; i++) {
        size_t item = faults_enter_item(faults, "names", i);
        check_ca_name(faults, ca->names[i]);
        faults_leave(faults, item);
    }
    for (size_t i = 0; i < ca->n_namespaces; i++) {
        size_t item = faults_enter_item(faults, "namespaces", i);
        check_namespace_name(faults, NULL, ca->namespaces[i]);
        faults_leave(faults, item);
    }
    for (size_t i = 0; i < ca->n_intermediates; i++) {
        size_t item = faults_enter_item(faults, "intermediates", i);
        check_pem(faults, NULL, ca->intermediates[i], "CERTIFICATE");
        faults_leave(faults, item);
    }
    faults_leave(faults, mark);
}
