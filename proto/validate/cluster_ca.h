/*
 * The cluster CA in the object model: validation, and the hosts for which it may issue.
 * Thread: pure. Every function accepts NULL for the CA.
 */
#ifndef SKEIN_PROTO_VALIDATE_CLUSTER_CA_H
#define SKEIN_PROTO_VALIDATE_CLUSTER_CA_H

#include "proto/object.h"

/* An issued Certificate has this text, a slash and the id of the root in ACME_ANNOTATION. */
#define CLUSTER_CA_ISSUER "cluster-ca"

/* Returns why a namespace gets no certificate for a canonical host (static), or NULL. A NULL host
 * stands for any that the CA covers. */
const char *cluster_ca_denial(const Skein__ClusterCa *ca, const char *namespace_, const char *host);

void cluster_ca_normalise(Skein__ClusterCa *ca);
/* Expects `faults` to stand at the spec of Settings. */
void cluster_ca_check(struct faults *faults, const Skein__ClusterCa *ca);

#endif
