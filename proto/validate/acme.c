/*
 * ACME in the object model; see the header.
 */
#include "proto/validate/acme.h"

#include "node/base/host_address.h"
#include "node/base/mem.h"
#include "proto/compat/unknown.h"
#include "proto/validate/acme_dns.h"
#include "proto/validate/ca_names.h"
#include "proto/validate/certificate_request.h"
#include "proto/validate/checks.h"
#include "proto/validate/cluster_ca.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

enum {
    EMAIL_MAX = 254,
    PROFILE_MAX = 64,
    KEY_ID_MAX = 256,
    HMAC_KEY_MIN = 22,
    HMAC_KEY_MAX = 1024
};

const struct acme_ca *acme_ca_find(const char *text)
{
    static const struct acme_ca known[] = {
        {"letsencrypt", "https://acme-v02.api.letsencrypt.org/directory", false, false},
        {"letsencrypt-staging", "https://acme-staging-v02.api.letsencrypt.org/directory", false,
         true},
        {"zerossl", "https://acme.zerossl.com/v2/DV90", true, false},
        {"google", "https://dv.acme-v02.api.pki.goog/directory", true, false},
        {"google-staging", "https://dv.acme-v02.test-api.pki.goog/directory", true, true},
        {"sslcom", "https://acme.ssl.com/sslcom-dv-ecc", true, false},
        {"actalis", "https://acme-api.actalis.com/acme/directory", true, false},
    };
    for (size_t i = 0; i < ARRAY_LEN(known); i++) {
        if (strcasecmp(text, known[i].name) == 0 || strcmp(text, known[i].directory) == 0) {
            return &known[i];
        }
    }
    return NULL;
}

const char *acme_issuer(const struct object *object)
{
    if (object == NULL || object->kind->descriptor != &skein__certificate__descriptor ||
        certificate_request_of(object) != NULL) {
        return NULL;
    }
    const Skein__Metadata *metadata = object->message->metadata;
    for (size_t i = 0; i < metadata->n_annotations; i++) {
        const Skein__Pair *pair = metadata->annotations[i];
        if (pair->key != NULL && strcmp(pair->key, ACME_ANNOTATION) == 0) {
            return pair->value;
        }
    }
    return NULL;
}

bool acme_is_requested(const Skein__RouteSpec *spec)
{
    return spec != NULL && spec->tls != NULL && (spec->tls->acme || spec->tls->cluster_ca);
}

const char *acme_host_error(const char *host)
{
    if (host_is_catch_all(host)) {
        return "a wildcard certificate covers one label only; request it with a route for a host "
               "such as *.example.com, or upload a Certificate";
    }
    if (!host_address_parse(host, NULL) &&
        (host[strspn(host, "0123456789.")] == '\0' || strpbrk(host, "_:") != NULL)) {
        return "the host must be an IP address, or a DNS name without underscores";
    }
    return NULL;
}

bool acme_wildcard_covers(const char *wildcard, const char *host)
{
    const char *suffix = strchr(host, '.');
    return wildcard[0] == '*' && host[0] != '*' && suffix != NULL &&
           strcmp(suffix, wildcard + 1) == 0;
}

static size_t base64url_span(const char *text)
{
    size_t len = 0;
    while (isalnum((unsigned char)text[len]) || text[len] == '-' || text[len] == '_') {
        len++;
    }
    return len;
}

bool acme_is_base64url(const char *text)
{
    return text[0] != '\0' && text[base64url_span(text)] == '\0';
}

void acme_check_route(struct faults *faults, const Skein__RouteSpec *spec)
{
    if (!acme_is_requested(spec)) {
        return;
    }
    const char *field = spec->tls->acme ? "tls.acme" : "tls.clusterCa";
    check_absent(faults, field, spec->tls->acme && spec->tls->cluster_ca, "beside tls.clusterCa");
    check_absent(faults, field,
                 spec->tls->termination != SKEIN__ROUTE_TLS__TERMINATION__Edge &&
                     spec->tls->termination != SKEIN__ROUTE_TLS__TERMINATION__Reencrypt,
                 "unless tls.termination is Edge or Reencrypt");
    check_absent(faults, field, spec->tls->certificate != NULL, "beside tls.certificate");
    const char *error = spec->host != NULL ? acme_host_error(spec->host) : NULL;
    if (error != NULL) {
        fault_field(faults, field, "%s", error);
    }
    for (size_t i = 0; error == NULL && i < spec->n_aliases; i++) {
        error = acme_host_error(spec->aliases[i]);
        if (error != NULL) {
            fault_field(faults, field, "for aliases[%zu], %s", i, error);
        }
    }
}

/* Whether the text has 1 to `max` printable ASCII characters and no space. */
static bool is_word(const char *text, size_t max)
{
    size_t len = 0;
    while (text != NULL && isgraph((unsigned char)text[len])) {
        len++;
    }
    return len > 0 && len <= max && text[len] == '\0';
}

static bool is_directory(const char *url)
{
    if (!is_word(url, ACME_URL_MAX) || strncmp(url, "https://", 8) != 0) {
        return false;
    }
    size_t authority_len = strcspn(url + 8, "/?#");
    return authority_len > 0 && memchr(url + 8, '@', authority_len) == NULL;
}

static bool is_email(const char *text)
{
    const char *at = strchr(text, '@');
    return is_word(text, EMAIL_MAX) && at != NULL && at != text && at[1] != '\0' &&
           strpbrk(text, ",:?<>") == NULL;
}

static bool is_hmac_key(const char *text)
{
    size_t len = base64url_span(text);
    size_t padding = strspn(text + len, "=");
    return len >= HMAC_KEY_MIN && len <= HMAC_KEY_MAX && len % 4 != 1 && padding <= 2 &&
           text[len + padding] == '\0';
}

static void check_ca(struct faults *faults, const Skein__Acme *acme)
{
    if (!is_directory(acme->directory)) {
        fault_field(faults, "directory",
                    "expected the https:// URL of an ACME directory, without credentials and of "
                    "at most %d bytes, or one of " ACME_CA_NAMES "; there is no default",
                    ACME_URL_MAX);
    }
    if (acme->profile != NULL && !is_word(acme->profile, PROFILE_MAX)) {
        fault_field(faults, "profile", "expected 1 to %d ASCII characters without spaces",
                    PROFILE_MAX);
    }
    check_pem(faults, "ca", acme->ca, "CERTIFICATE");
    if (acme->eab != NULL && !is_word(acme->eab->key_id, KEY_ID_MAX)) {
        fault_field(faults, "eab.keyId", "expected 1 to %d ASCII characters without spaces",
                    KEY_ID_MAX);
    }
    if (acme->eab != NULL && acme->eab->hmac_key != NULL && !is_hmac_key(acme->eab->hmac_key)) {
        fault_field(faults, "eab.hmacKey", "expected %d to %d characters of base64url",
                    HMAC_KEY_MIN, HMAC_KEY_MAX);
    }
}

size_t acme_default_ca_count(const Skein__Acme *acme)
{
    return acme->fallback != NULL ? 2 : 1;
}

size_t acme_ca_count(const Skein__Acme *acme)
{
    return acme != NULL ? acme_default_ca_count(acme) + acme->n_issuers : 0;
}

Skein__Acme acme_for_ca(const Skein__Acme *acme, size_t number)
{
    Skein__Acme view = *acme;
    view.fallback = NULL;
    view.issuers = NULL;
    view.n_issuers = 0;
    if (number >= acme_default_ca_count(acme)) {
        const Skein__AcmeIssuer *issuer = acme->issuers[number - acme_default_ca_count(acme)];
        view.directory = issuer->directory;
        view.ca = issuer->ca;
        view.eab = issuer->eab;
        view.profile = issuer->profile;
    } else if (number == 1) {
        view.directory = acme->fallback->directory;
        view.ca = acme->fallback->ca;
        view.eab = acme->fallback->eab;
        view.profile = acme->fallback->profile;
    }
    return view;
}

static void check_issuer(struct faults *faults, const Skein__Acme *acme, size_t number)
{
    const Skein__AcmeIssuer *issuer = acme->issuers[number];
    const char *name = issuer->name;
    size_t mark = faults_enter_item(faults, "issuers", number);
    if (name == NULL) {
        fault_field(faults, "name", "is missing");
    } else if (strcmp(name, DEFAULT_ISSUER) == 0 || strcmp(name, CLUSTER_CA_ISSUER) == 0) {
        fault_field(faults, "name", "is the name of a built-in issuer");
    } else {
        issuer_name_check(faults, "name", name);
    }
    for (size_t i = 0; name != NULL && i < number; i++) {
        if (acme->issuers[i]->name != NULL && strcmp(acme->issuers[i]->name, name) == 0) {
            fault_field(faults, "name", "is also the name of issuers[%zu]", i);
        }
    }
    ca_names_check(faults, issuer->names, issuer->n_names);
    ca_namespaces_check(faults, issuer->namespaces, issuer->n_namespaces);
    const Skein__Acme view = acme_for_ca(acme, acme_default_ca_count(acme) + number);
    check_ca(faults, &view);
    faults_leave(faults, mark);
}

static void check_fallback(struct faults *faults, const Skein__Acme *acme)
{
    size_t mark = faults_enter(faults, "fallback");
    const Skein__Acme view = acme_for_ca(acme, 1);
    check_ca(faults, &view);
    if (view.directory != NULL && acme->directory != NULL) {
        const struct acme_ca *first = acme_ca_find(acme->directory);
        const struct acme_ca *second = acme_ca_find(view.directory);
        if (strcmp(view.directory, acme->directory) == 0) {
            fault_field(faults, "directory", "must be another CA than acme.directory");
        } else if (second != NULL && second->is_staging && (first == NULL || !first->is_staging)) {
            fault_field(faults, "directory", "is a staging CA, which clients do not trust");
        }
    }
    faults_leave(faults, mark);
}

void acme_check_settings(struct faults *faults, const Skein__Acme *acme)
{
    if (acme == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "acme");
    check_ca(faults, acme);
    if (acme->email != NULL && !is_email(acme->email)) {
        fault_field(faults, "email", "expected one address, such as ops@example.com");
    }
    if (acme->fallback != NULL) {
        check_fallback(faults, acme);
    }
    for (size_t i = 0; i < acme->n_issuers && i < ACME_NAMED_ISSUERS_MAX; i++) {
        check_issuer(faults, acme, i);
    }
    check_absent(faults, "accountWindow", acme->account_window != NULL && !acme->has_account_orders,
                 "without accountOrders");
    acme_dns_check(faults, acme);
    faults_leave(faults, mark);
}

static Skein__Acme *acme_of(const void *message)
{
    const Skein__SettingsSpec *spec = ((const Skein__Settings *)message)->spec;
    return spec != NULL ? spec->acme : NULL;
}

static Skein__AcmeEab *eab_of(const void *message, size_t number)
{
    const Skein__Acme *acme = acme_of(message);
    return number < acme_ca_count(acme) ? acme_for_ca(acme, number).eab : NULL;
}

static bool has_key(const Skein__AcmeEab *eab)
{
    return eab != NULL && eab->hmac_key != NULL;
}

static void keep_key(Skein__AcmeEab *eab, const Skein__AcmeEab *stored)
{
    if (eab != NULL && eab->hmac_key == NULL && eab->key_id != NULL && has_key(stored) &&
        stored->key_id != NULL && strcmp(eab->key_id, stored->key_id) == 0) {
        eab->hmac_key = mem_strdup(stored->hmac_key);
    }
}

void settings_keep_secrets(ProtobufCMessage *now, const ProtobufCMessage *before)
{
    for (size_t i = 0; i < ACME_CAS_MAX; i++) {
        keep_key(eab_of(now, i), eab_of(before, i));
        for (size_t j = 0; j < ACME_CAS_MAX; j++) { /* the CAs may have changed places */
            keep_key(eab_of(now, i), eab_of(before, j));
        }
    }
    acme_dns_keep_secrets(acme_of(now), acme_of(before));
}

ProtobufCMessage *settings_without_secrets(const ProtobufCMessage *message)
{
    bool has_secrets = acme_dns_has_secrets(acme_of(message)) || message_may_hide_secrets(message);
    for (size_t i = 0; i < acme_ca_count(acme_of(message)); i++) {
        has_secrets |= has_key(eab_of(message, i));
    }
    if (!has_secrets) {
        return NULL;
    }
    ProtobufCMessage *copy = message_copy(message);
    message_blank_unknown(copy);
    acme_dns_wipe_secrets(acme_of(copy));
    for (size_t i = 0; i < acme_ca_count(acme_of(copy)); i++) {
        Skein__AcmeEab *eab = eab_of(copy, i);
        if (has_key(eab)) {
            mem_wipe(eab->hmac_key, strlen(eab->hmac_key));
            MEM_FREE(eab->hmac_key);
        }
    }
    return copy;
}
