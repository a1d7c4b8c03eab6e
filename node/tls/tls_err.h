/*
 * OpenSSL's per-thread error queue as result codes and text.
 */
#ifndef SKEIN_NODE_TLS_TLS_ERR_H
#define SKEIN_NODE_TLS_TLS_ERR_H

#include "node/base/defs.h"
#include "node/base/errors.h"

/* Empty the calling thread's queue. Call before an operation whose failure is to be explained. */
void tls_err_clear(void);

/* Free what OpenSSL keeps for the calling thread: at the end of work on a thread that outlives it
 * and is not ours. */
void tls_err_leave_thread(void);

/* Put the oldest queued error's text ("tlsv13 alert ...") into err and empty the queue; returns rc.
 */
int tls_err_take(struct err_info *err, int rc, const char *what);

/*
 * What a failed handshake or connection failed of: few kinds that counters and logs can carry,
 * found from OpenSSL's reason and the result of verification. Pure.
 */

enum tls_failure {
    TLS_FAILURE_NONE = 0,
    TLS_FAILURE_VERSION,      /* no version in common */
    TLS_FAILURE_CIPHER,       /* no suite, group or kind of signature in common */
    TLS_FAILURE_ALPN,         /* no application protocol in common */
    TLS_FAILURE_ALERT,        /* the other side refused: tls_engine_peer_alert says how */
    TLS_FAILURE_CERT_MISSING, /* of the other side: it showed none, and must */
    TLS_FAILURE_CERT_INVALID, /* not of the authorities, malformed, for another use ... */
    TLS_FAILURE_CERT_NAME,    /* sound, but of another name */
    TLS_FAILURE_CERT_EXPIRED, /* or not valid yet */
    TLS_FAILURE_CERT_REVOKED,
    TLS_FAILURE_PROTOCOL, /* what came is no TLS, or breaks its rules */
    TLS_FAILURE_INTERNAL, /* this side's own fault: memory, its key */
    TLS_FAILURE_COUNT,
};

/* code: of OpenSSL's error queue, 0: it was empty. verify: SSL_get_verify_result. */
enum tls_failure tls_failure_of(unsigned long code, long verify);

#endif
