/*
 * ACME in the object model: validation, the secret in Settings, and issued Certificates.
 */
#ifndef SKEIN_PROTO_VALIDATE_ACME_H
#define SKEIN_PROTO_VALIDATE_ACME_H

#include "proto/object.h"

/* An issued Certificate has this annotation. Its value is the directory URL of the CA. */
#define ACME_ANNOTATION "skein/acme-directory"

/* Warnings of a Route, which skeinctl recognizes in a dry run. */
#define ACME_NO_CA_TEXT    "Settings.acme is not set, and there is no default CA"
#define ACME_NO_HTTPS_TEXT "this node has no HTTPS listener, so it cannot serve the certificate"

enum { ACME_URL_MAX = 2048, ACME_NAMED_ISSUERS_MAX = 8, ACME_CAS_MAX = 2 + ACME_NAMED_ISSUERS_MAX };

/* A public CA whose name may stand for its URL. Objects store the URL, which every version reads.
 */
struct acme_ca {
    const char *name;
    const char *directory;
    bool needs_eab;
    bool is_staging; /* clients do not trust its certificates */
};

#define ACME_CA_NAMES                                                                              \
    "letsencrypt, letsencrypt-staging, zerossl, google, google-staging, sslcom, actalis"

/* Finds a CA by its name, in any case, or by its URL. Returns NULL if it is not known. */
const struct acme_ca *acme_ca_find(const char *text);

/* Returns the directory that issued a Certificate, or NULL for any other object. */
const char *acme_issuer(const struct object *object);

/* The CAs are numbered: that of `directory`, its fallback if there is one, and then `issuers`. */
size_t acme_default_ca_count(const Skein__Acme *acme);
size_t acme_ca_count(const Skein__Acme *acme);

/* Returns the settings as if only one CA were configured. It borrows their fields. */
Skein__Acme acme_for_ca(const Skein__Acme *acme, size_t number);

/* Whether the first host is a wildcard whose certificate is valid for the second, an exact one. */
bool acme_wildcard_covers(const char *wildcard, const char *host);

/* Whether a route asks for a certificate from ACME or from the cluster CA. */
bool acme_is_requested(const Skein__RouteSpec *spec);

/* Returns why no certificate can be ordered for a host, or NULL. */
const char *acme_host_error(const char *host);

bool acme_is_base64url(const char *text);

/* Both expect `faults` to stand at the spec. */
void acme_check_route(struct faults *faults, const Skein__RouteSpec *spec);
void acme_check_settings(struct faults *faults, const Skein__Acme *acme);

/* For the Settings row of the table of kinds. */
void settings_keep_secrets(ProtobufCMessage *now, const ProtobufCMessage *before);
ProtobufCMessage *settings_without_secrets(const ProtobufCMessage *message);

#endif
