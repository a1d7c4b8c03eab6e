/*
 * The rules for requested Certificates and named ACME issuers.
 */
#include "node/control/impact/protection_rules.h"

#include "proto/validate/acme.h"
#include "proto/validate/ca_names.h"
#include "proto/validate/cluster_ca.h"

#include <string.h>

const char *rule_requested_hosts(const struct field_change *change)
{
    const Skein__CertificateRequest *before = change->before.message;
    const Skein__CertificateRequest *after = change->after.message;
    for (size_t i = 0; i < before->n_hosts; i++) {
        bool stays = false;
        for (size_t j = 0; j < after->n_hosts; j++) {
            stays |= strcmp(after->hosts[j], before->hosts[i]) == 0 ||
                     acme_wildcard_covers(after->hosts[j], before->hosts[i]);
        }
        if (!stays) {
            return "would lose a host, for which clients would refuse the next certificate";
        }
    }
    return NULL;
}

static bool is_cluster_ca(const char *issuer)
{
    return issuer != NULL && strcmp(issuer, CLUSTER_CA_ISSUER) == 0;
}

const char *rule_requested_issuer(const struct field_change *change)
{
    return is_cluster_ca(field_pointer(&change->before)) !=
                   is_cluster_ca(field_pointer(&change->after))
               ? "would replace the certificate by one of a CA that its clients may not trust"
               : NULL;
}

static bool reserves(const Skein__Acme *acme, char *name)
{
    bool found = false;
    for (size_t i = 0; i < acme->n_issuers && !found; i++) {
        const Skein__AcmeIssuer *issuer = acme->issuers[i];
        found = text_list_has((struct text_list){issuer->names, issuer->n_names}, name) ||
                ca_names_rank(issuer->names, issuer->n_names, name) > 0;
    }
    return found;
}

const char *rule_acme_issuers(const struct field_change *change)
{
    const Skein__Acme *before = change->before.message;
    const Skein__Acme *after = change->after.message;
    for (size_t i = 0; i < before->n_issuers && after->directory != NULL; i++) {
        for (size_t j = 0; j < before->issuers[i]->n_names; j++) {
            if (!reserves(after, before->issuers[i]->names[j])) {
                return "would leave names to the CA of acme.directory, which may publish them";
            }
        }
    }
    return NULL;
}
