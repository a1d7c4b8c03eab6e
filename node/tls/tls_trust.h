/*
 * Verifies a certificate of this node as a client with the system's CAs would. Thread: one at a
 * time.
 */
#ifndef SKEIN_NODE_TLS_TLS_TRUST_H
#define SKEIN_NODE_TLS_TLS_TRUST_H

#include "node/tls/tls_cert.h"

struct tls_trust;

/* Reads the system's CAs, which takes tens of milliseconds. */
struct tls_trust *tls_trust_new(void);
void tls_trust_free(struct tls_trust *trust); /* NULL is accepted */

enum tls_chain_state {
    TLS_CHAIN_UNKNOWN = 0,
    TLS_CHAIN_TRUSTED,
    TLS_CHAIN_UNTRUSTED,  /* it has an intermediate or is self-signed, so its root may be private */
    TLS_CHAIN_LEAF_ALONE, /* it is untrusted, and has neither */
    TLS_CHAIN_INCOMPLETE, /* it is alone, and the timestamps of public logs show a public CA */
};

/* The worst state of its chains, never TLS_CHAIN_UNKNOWN. Names are not compared. */
enum tls_chain_state tls_trust_verify(const struct tls_trust *trust, const struct tls_cert *cert);

#endif
