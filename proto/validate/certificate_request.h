/*
 * Requested Certificates in the object model: validation, and the choice of the ACME CA for a host.
 * Thread: pure.
 */
#ifndef SKEIN_PROTO_VALIDATE_CERTIFICATE_REQUEST_H
#define SKEIN_PROTO_VALIDATE_CERTIFICATE_REQUEST_H

#include "proto/object.h"

/* As an issuer, the CA of Settings.acme.directory and its fallback. */
#define DEFAULT_ISSUER "acme"

/* A managed Certificate is replaced early while this annotation has its fingerprint. */
#define RENEW_ANNOTATION "skein.dev/renew"

enum { REQUEST_HOSTS_MAX = 20 };

/* Returns spec.request of a Certificate. Returns NULL for any other object, and for NULL. */
const Skein__CertificateRequest *certificate_request_of(const struct object *object);

/* Whether the cluster renews the Certificate. */
bool certificate_is_managed(const struct object *object);

/* Whether hosts that name no Certificate may get this one. */
bool certificate_is_selected_by_name(const Skein__Metadata *metadata);

/* Selects the ACME CA for a canonical host. `wanted` is the name of an issuer, or NULL. Sets the
 * number for acme_for_ca, or returns why no CA may sign the host (static). */
const char *acme_issuer_select(const Skein__Acme *acme, const char *namespace_, const char *host,
                               const char *wanted, size_t *ret_number);

/* Returns why Settings, which may be NULL, allow no certificate for the host (static), or NULL.
 * `issuer` may also name the cluster CA. A NULL host stands for any that the issuer covers. */
const char *issuer_denial(const Skein__SettingsSpec *settings, const char *namespace_,
                          const char *host, const char *issuer);

void issuer_name_check(struct faults *faults, const char *field, const char *name);

/* Both accept NULL. The second expects `faults` to stand at the spec. */
void certificate_request_normalise(Skein__CertificateRequest *request);
void certificate_request_check(struct faults *faults, const Skein__CertificateRequest *request);

#endif
