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

/* Whether each of its chains is complete and leads to one of them. Names are not compared. */
bool tls_trust_verifies(const struct tls_trust *trust, const struct tls_cert *cert);

#endif
