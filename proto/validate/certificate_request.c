/*
 * Requested Certificates in the object model; see the header.
 */
#include "proto/validate/certificate_request.h"

#include "node/base/mem.h"
#include "proto/selector.h"
#include "proto/validate/acme.h"
#include "proto/validate/acme_dns.h"
#include "proto/validate/ca_names.h"
#include "proto/validate/checks.h"
#include "proto/validate/cluster_ca.h"

#include <string.h>

const Skein__CertificateRequest *certificate_request_of(const struct object *object)
{
    if (object == NULL || object->kind->descriptor != &skein__certificate__descriptor) {
        return NULL;
    }
    const Skein__CertificateSpec *spec = (const void *)object->message->spec;
    return spec != NULL ? spec->request : NULL;
}

bool certificate_is_managed(const struct object *object)
{
    return acme_issuer(object) != NULL || certificate_request_of(object) != NULL;
}

bool certificate_is_selected_by_name(const Skein__Metadata *metadata)
{
    const char *value =
        labels_find(metadata->annotations, metadata->n_annotations, CERTIFICATE_SELECT_BY_NAME);
    return value == NULL || strcmp(value, "false") != 0;
}

/* ---- the choice of a CA ---- */

static size_t rank_of(const Skein__AcmeIssuer *issuer, const char *host)
{
    return ca_names_rank(issuer->names, issuer->n_names, host);
}

static bool admits(const Skein__AcmeIssuer *issuer, const char *namespace_)
{
    return ca_namespaces_admit(issuer->namespaces, issuer->n_namespaces, namespace_);
}

static const char *select_by_name(const Skein__Acme *acme, const char *namespace_, const char *host,
                                  const char *name, size_t *ret_number)
{
    for (size_t i = 0; i < acme->n_issuers; i++) {
        const Skein__AcmeIssuer *issuer = acme->issuers[i];
        if (issuer->name == NULL || strcmp(issuer->name, name) != 0) {
            continue;
        }
        *ret_number = acme_default_ca_count(acme) + i;
        if (!admits(issuer, namespace_)) {
            return "the issuer's entry in Settings.acme.issuers does not list this namespace";
        }
        return host != NULL && rank_of(issuer, host) == 0
                   ? "the issuer's entry in Settings.acme.issuers does not cover this host"
                   : NULL;
    }
    return "the issuer is not " DEFAULT_ISSUER ", " CLUSTER_CA_ISSUER
           " or the name of an entry in Settings.acme.issuers";
}

const char *acme_issuer_select(const Skein__Acme *acme, const char *namespace_, const char *host,
                               const char *wanted, size_t *ret_number)
{
    *ret_number = 0;
    if (acme == NULL || acme->directory == NULL) {
        return ACME_NO_CA_TEXT;
    }
    if (wanted != NULL && strcmp(wanted, DEFAULT_ISSUER) != 0) {
        return select_by_name(acme, namespace_, host, wanted, ret_number);
    }
    size_t best = 0;
    for (size_t i = 0; host != NULL && i < acme->n_issuers; i++) {
        size_t rank = rank_of(acme->issuers[i], host);
        best = MAX(best, rank);
    }
    if (best == 0) {
        return NULL;
    }
    if (wanted != NULL) {
        return "Settings.acme.issuers reserves this host for another CA";
    }
    for (size_t i = 0; i < acme->n_issuers; i++) {
        if (rank_of(acme->issuers[i], host) == best && admits(acme->issuers[i], namespace_)) {
            *ret_number = acme_default_ca_count(acme) + i;
            return NULL;
        }
    }
    return "the entry of Settings.acme.issuers that covers this host does not list this namespace";
}

const char *issuer_denial(const Skein__SettingsSpec *settings, const char *namespace_,
                          const char *host, const char *issuer)
{
    if (issuer != NULL && strcmp(issuer, CLUSTER_CA_ISSUER) == 0) {
        return cluster_ca_denial(settings != NULL ? settings->cluster_ca : NULL, namespace_, host);
    }
    const Skein__Acme *acme = settings != NULL ? settings->acme : NULL;
    size_t number = 0;
    const char *denial = acme_issuer_select(acme, namespace_, host, issuer, &number);
    if (acme != NULL && denial == NULL && host != NULL && acme_dns_is_required(acme, host)) {
        (void)acme_dns_select(acme, namespace_, host, &denial);
    }
    return denial;
}

/* ---- validation ---- */

void issuer_name_check(struct faults *faults, const char *field, const char *name)
{
    if (!name_is_label(name, strlen(name))) {
        fault_field(faults, field,
                    "expected the name of an issuer: up to %d lower-case letters, digits and '-'",
                    NAME_MAX_BYTES);
    }
}

void certificate_request_normalise(Skein__CertificateRequest *request)
{
    char host[NAME_LONG_MAX_BYTES + 1];
    for (size_t i = 0; request != NULL && i < request->n_hosts; i++) {
        if (route_host_canonical(request->hosts[i], host, NULL) == RC_OK) {
            mem_free(request->hosts[i]);
            request->hosts[i] = mem_strdup(host);
        }
    }
}

static void check_requested_host(struct faults *faults, char *const *hosts, size_t number)
{
    char host[NAME_LONG_MAX_BYTES + 1];
    struct err_info err = {0};
    if (route_host_canonical(hosts[number], host, &err) != RC_OK) {
        fault_add(faults, "%s", err.text);
    } else if (host_is_catch_all(host)) {
        fault_add(faults, "a wildcard certificate covers one label only, as *.example.com does");
    } else if (acme_host_error(host) != NULL) {
        fault_add(faults, "%s", acme_host_error(host));
    }
    for (size_t i = 0; i < number; i++) {
        if (strcmp(hosts[i], hosts[number]) == 0) {
            fault_add(faults, "repeats hosts[%zu]", i);
        } else if (acme_wildcard_covers(hosts[i], hosts[number]) ||
                   acme_wildcard_covers(hosts[number], hosts[i])) {
            /* Let's Encrypt refuses such an order. */
            fault_add(faults, "overlaps with hosts[%zu]; keep only the wildcard", i);
        }
    }
}

void certificate_request_check(struct faults *faults, const Skein__CertificateRequest *request)
{
    if (request == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "request");
    if (request->n_hosts == 0) {
        fault_field(faults, "hosts", "is missing; list the names that the certificate must cover");
    }
    for (size_t i = 0; i < request->n_hosts && i < REQUEST_HOSTS_MAX; i++) {
        size_t item = faults_enter_item(faults, "hosts", i);
        check_requested_host(faults, request->hosts, i);
        faults_leave(faults, item);
    }
    if (request->issuer != NULL) {
        issuer_name_check(faults, "issuer", request->issuer);
    }
    faults_leave(faults, mark);
}
