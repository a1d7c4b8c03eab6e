/*
 * Evaluates an open connection of a client under a policy other than that of its handshake.
 * Thread: that of the connection's tls_lib.
 */
#ifndef SKEIN_NODE_TLS_TLS_RECHECK_H
#define SKEIN_NODE_TLS_TLS_RECHECK_H

#include "node/tls/tls_engine.h"
#include "node/tls/tls_policy.h"

/* The values are ordered by severity. */
enum tls_fit {
    TLS_FITS = 0,
    /* The policy accepts this client, but a new handshake would have another result. */
    TLS_FITS_AFTER_RECONNECT,
    /* The policy refuses this client, or the connection cannot show that it accepts it. */
    TLS_UNFIT,
};

/* Verifies the client's chain again, so the caller should remember the result. Unless that is
 * TLS_UNFIT, the connection then reports the identity that the client has under this policy. */
enum tls_fit tls_engine_recheck(struct tls_engine *eng, const struct tls_policy *policy,
                                bool is_quic);

bool tls_policy_requires_certificate(const struct tls_policy *policy);
/* Whether the policy requires a certificate, and the client has presented none. This is cheap. */
bool tls_engine_lacks_certificate(const struct tls_engine *eng, const struct tls_policy *policy);

#endif
