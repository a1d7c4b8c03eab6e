/*
 * ACME in the object model; see the header.
 */
#include "proto/validate/acme.h"

#include "node/base/mem.h"
#include "proto/compat/unknown.h"
#include "proto/validate/acme_dns.h"
#include "proto/validate/checks.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

enum { EMAIL_MAX = 254, KEY_ID_MAX = 256, HMAC_KEY_MIN = 22, HMAC_KEY_MAX = 1024 };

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
    if (object == NULL || object->kind->descriptor != &skein__certificate__descriptor) {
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
    return spec != NULL && spec->tls != NULL && spec->tls->acme;
}

const char *acme_host_error(const char *host)
{
    if (host_is_catch_all(host)) {
        return "a wildcard certificate covers one label only; request it with a route for a host "
               "such as *.example.com, or upload a Certificate";
    }
    if (host[strspn(host, "0123456789.")] == '\0' || strpbrk(host, "_:") != NULL) {
        return "the host must be a DNS name without underscores, and not an IP address";
    }
    return NULL;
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
    check_absent(faults, "tls.acme",
                 spec->tls->termination != SKEIN__ROUTE_TLS__TERMINATION__Edge &&
                     spec->tls->termination != SKEIN__ROUTE_TLS__TERMINATION__Reencrypt,
                 "unless tls.termination is Edge or Reencrypt");
    check_absent(faults, "tls.acme", spec->tls->certificate != NULL, "beside tls.certificate");
    const char *error = spec->host != NULL ? acme_host_error(spec->host) : NULL;
    if (error != NULL) {
        fault_field(faults, "tls.acme", "%s", error);
    }
    for (size_t i = 0; error == NULL && i < spec->n_aliases; i++) {
        error = acme_host_error(spec->aliases[i]);
        if (error != NULL) {
            fault_field(faults, "tls.acme", "for aliases[%zu], %s", i, error);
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

void acme_check_settings(struct faults *faults, const Skein__Acme *acme)
{
    if (acme == NULL) {
        return;
    }
    size_t mark = faults_enter(faults, "acme");
    if (!is_directory(acme->directory)) {
        fault_field(faults, "directory",
                    "expected the https:// URL of an ACME directory, without credentials and of "
                    "at most %d bytes, or one of " ACME_CA_NAMES "; there is no default",
                    ACME_URL_MAX);
    }
    if (acme->email != NULL && !is_email(acme->email)) {
        fault_field(faults, "email", "expected one address, such as ops@example.com");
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
    acme_dns_check(faults, acme);
    faults_leave(faults, mark);
}

static Skein__Acme *acme_of(const void *message)
{
    const Skein__SettingsSpec *spec = ((const Skein__Settings *)message)->spec;
    return spec != NULL ? spec->acme : NULL;
}

static Skein__AcmeEab *eab_of(const void *message)
{
    return acme_of(message) != NULL ? acme_of(message)->eab : NULL;
}

void settings_keep_secrets(ProtobufCMessage *now, const ProtobufCMessage *before)
{
    Skein__AcmeEab *eab = eab_of(now);
    const Skein__AcmeEab *stored = eab_of(before);
    if (eab != NULL && eab->hmac_key == NULL && eab->key_id != NULL && stored != NULL &&
        stored->hmac_key != NULL && stored->key_id != NULL &&
        strcmp(eab->key_id, stored->key_id) == 0) {
        eab->hmac_key = mem_strdup(stored->hmac_key);
    }
    acme_dns_keep_secrets(acme_of(now), acme_of(before));
}

ProtobufCMessage *settings_without_secrets(const ProtobufCMessage *message)
{
    Skein__AcmeEab *eab = eab_of(message);
    bool has_key = eab != NULL && eab->hmac_key != NULL;
    if (!has_key && !acme_dns_has_secrets(acme_of(message)) && !message_may_hide_secrets(message)) {
        return NULL;
    }
    ProtobufCMessage *copy = message_copy(message);
    message_blank_unknown(copy);
    acme_dns_wipe_secrets(acme_of(copy));
    if (has_key) {
        eab = eab_of(copy);
        mem_wipe(eab->hmac_key, strlen(eab->hmac_key));
        MEM_FREE(eab->hmac_key);
    }
    return copy;
}
