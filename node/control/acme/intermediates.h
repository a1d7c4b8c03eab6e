/*
 * Decides under which certificate each key of the cluster CA signs: its own root, or an entry of
 * Settings.clusterCa.intermediates. The result depends only on the Settings, the records and the
 * clock. Every function needs acme->cluster_ca. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_INTERMEDIATES_H
#define SKEIN_NODE_CONTROL_ACME_INTERMEDIATES_H

#include "node/control/acme/acme.h"
#include "node/tls/tls_intermediate.h"

enum ca_key { CA_KEY_SIGNING, CA_KEY_NEXT, CA_KEYS };

/* The record of the key, or NULL. Without a nextRoot, the next key is the signing one. */
const json_t *cluster_ca_record(const struct acme *acme, enum ca_key key);

/* When to replace a certificate that the current key has signed. 0: it has another chain. */
uint64_t cluster_ca_renewal_time(const struct acme *acme, const char *chain,
                                 const struct tls_cert_info *info);

/* Pointers are valid until the Settings or the records change. */
struct ca_issuer {
    const struct tls_intermediate *intermediate; /* NULL: the key's own root, or none */
    const char *denial;                          /* static: why the key cannot sign now, or NULL */
};

struct ca_issuer intermediates_select(const struct acme *acme, enum ca_key key);

/* The signing request for the next key, or NULL. Borrowed. */
const char *intermediates_request(const struct acme *acme);

/* Calls `warn` for each entry that is useless or about to expire, and if nothing can be signed. */
void intermediates_warn(const struct acme *acme, void (*warn)(void *arg, const char *text),
                        void *arg);

void intermediates_free(struct intermediate_cache *cache); /* NULL is accepted */

#endif
