/*
 * Certificates that are about to be written, checked away from the loop.
 *
 * Signatures and a trial handshake cost milliseconds a certificate. A few are checked at once; of
 * more in a short time the others go to libuv's thread pool, and the write is planned again when
 * all are done: an apply of hundreds stops nothing. What was found is remembered for a while by a
 * digest of the spec. Thread: the loop's.
 */
#ifndef SKEIN_NODE_CONTROL_COMPILE_CERT_CHECKS_H
#define SKEIN_NODE_CONTROL_COMPILE_CERT_CHECKS_H

#include "node/base/buf.h"
#include "node/tls/tls_cert.h"
#include "proto/object.h"

#include <uv.h>

enum {
    CERT_CHECKS_AT_ONCE = 4, /* one behind the other, with no pause of a second */
    CERT_CHECKS_MAX = 4096,  /* remembered; above that they are checked at once */
};

struct cert_checks;

/* Without a loop (NULL), every check runs immediately. */
struct cert_checks *cert_checks_new(uv_loop_t *loop);

/* Begin no more; what is under way ends with the loop. NULL is accepted. */
void cert_checks_stop(struct cert_checks *checks);
/* When the loop is empty. NULL is accepted. */
void cert_checks_free(struct cert_checks *checks);

struct cert_verdict {
    bool good;
    struct tls_cert_place place; /* of what is not */
    const char *text;            /* borrowed until control returns to the loop */
};

/* False: it is not known yet; ask again when cert_checks_busy says no more. */
bool cert_checks_find(struct cert_checks *checks, const Skein__CertificateSpec *spec,
                      struct cert_verdict *ret_verdict);

/* Some are under way. The loop turns when the last one ended. */
bool cert_checks_busy(const struct cert_checks *checks);

/* How many were checked here, and how many in the pool: Prometheus text, appended. */
void cert_checks_metrics(const struct cert_checks *checks, struct buf *out);

/*
 * What of TLS in an object only the TLS library can judge: certificates and keys, bundles of
 * authorities, names of suites and groups.
 */

struct faults;

/* message has passed object_validate and is complete. Adds to faults. False: a Certificate whose
 * check is under way, to be asked for again. Thread: the control thread's; up to
 * some milliseconds. */
MUST_CHECK bool check_tls(struct cert_checks *checks, const struct kind *kind,
                          const ProtobufCMessage *message, struct faults *faults);

/* Whether this is a Certificate that lacks a private key. check_tls then reports only that. */
bool certificate_lacks_key(const struct kind *kind, const ProtobufCMessage *message);

/* The part of check_tls that can fail for an effective Route whose sources have each passed it. */
void check_merged_tls(const Skein__RouteSpec *spec, struct faults *faults);

#endif
