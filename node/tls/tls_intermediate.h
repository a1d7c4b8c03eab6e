/*
 * The certificate that another CA has issued for a key of the cluster CA, with its chain.
 * Thread: any.
 */
#ifndef SKEIN_NODE_TLS_TLS_INTERMEDIATE_H
#define SKEIN_NODE_TLS_TLS_INTERMEDIATE_H

#include "node/base/errors.h"
#include "node/tls/crypto.h"
#include "node/tls/tls_notice.h"

/* Texts are PEM. All zero is empty. */
struct tls_intermediate {
    char *chain; /* what follows a leaf: the intermediate and its issuers, except the root */
    char *root;
    struct tls_period valid; /* of all these certificates */
    uint8_t key_digest[SHA256_BYTES];
};

/* Takes the certificates in any order. Refuses them unless they lead to a root and allow the first
 * to sign server certificates. Their periods may have ended. RC_INVALID. */
MUST_CHECK int tls_intermediate_read(const char *pem, struct tls_intermediate *ret_intermediate,
                                     struct err_info *err);
void tls_intermediate_deinit(struct tls_intermediate *intermediate);

/* Verifies a server certificate as a client that trusts the root does. RC_INVALID. */
MUST_CHECK int tls_intermediate_verify(const struct tls_intermediate *intermediate,
                                       const char *leaf, struct err_info *err);

/* For a root of tls_root_generate, returns a signing request (mem_free) with its subject, key and
 * extensions, and the digest that an intermediate for that key has. NULL after a failure. */
char *tls_intermediate_request(const char *root, const char *key, uint8_t ret_digest[SHA256_BYTES]);

#endif
