/*
 * Client certificates, the default certificate, and the choice among several Secrets.
 */
#ifndef SKEIN_ADMIN_IMPORT_KUBE_KUBE_CERTIFICATE_H
#define SKEIN_ADMIN_IMPORT_KUBE_KUBE_CERTIFICATE_H

#include "admin/import/kube/kube_internal.h"

/* The host names of the Secret's certificate, or NULL if it holds no certificate with a key. */
const json_t *kube_secret_names(struct kube *kube, const json_t *secret);
bool kube_names_cover(struct kube *kube, const json_t *names, const char *host);

/* Like kube_certificate, for a Certificate that only Backends present. */
const char *kube_client_certificate(struct source *source, const char *namespace_,
                                    const char *holder);
/* The Certificate of the one holder that covers the host. If several do, nodes select among them
 * by name, and the result is "". */
const char *kube_choose_certificate(struct source *source, const char *namespace_,
                                    const json_t *holders, const char *host);
/* Starts the task that follows options.default_secret. */
void kube_watch_default_certificate(struct kube *kube);

#endif
