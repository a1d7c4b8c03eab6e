/*
 * The cluster CA in the object model; see the header.
 */
#include "proto/validate/cluster_ca.h"

#include "proto/validate/ca_names.h"
#include "proto/validate/checks.h"

const char *cluster_ca_denial(const Skein__ClusterCa *ca, const char *namespace_, const char *host)
{
    if (ca == NULL) {
        return "Settings.clusterCa is not set; an admin must give it the names that it may certify";
    }
    if (!ca_namespaces_admit(ca->namespaces, ca->n_namespaces, namespace_)) {
        return "Settings.clusterCa.namespaces does not have this namespace";
    }
    if (host != NULL && ca_names_rank(ca->names, ca->n_names, host) == 0) {
        return "Settings.clusterCa.names does not cover this host";
    }
    return NULL;
}

void cluster_ca_normalise(Skein__ClusterCa *ca)
{
    if (ca != NULL) {
        ca_names_normalise(ca->names, ca->n_names);
    }
}

void cluster_ca_check(struct faults *faults, const Skein__ClusterCa *ca)
{
    if (ca == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "clusterCa");
    ca_names_check(faults, ca->names, ca->n_names);
    ca_namespaces_check(faults, ca->namespaces, ca->n_namespaces);
    for (size_t i = 0; i < ca->n_intermediates; i++) {
        size_t item = faults_enter_item(faults, "intermediates", i);
        check_pem(faults, NULL, ca->intermediates[i], "CERTIFICATE");
        faults_leave(faults, item);
    }
    faults_leave(faults, mark);
}
