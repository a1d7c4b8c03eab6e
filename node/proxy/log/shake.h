/*
 * What becomes of handshakes with clients: counted by listener and reason, and told of those that
 * fail, in the access log or, while that is off, by a line a second in the node's log.
 *
 * A connection that ends before its first byte is no handshake. One that a limit, a name or what
 * came instead of a ClientHello ends before TLS begins is a failed one.
 * Thread: the worker's; counters are read by any.
 */
#ifndef SKEIN_NODE_PROXY_LOG_SHAKE_H
#define SKEIN_NODE_PROXY_LOG_SHAKE_H

#include "node/base/addr.h"
#include "node/base/buf.h"
#include "node/proxy/base/histogram.h"
#include "node/tls/tls_err.h"

/* X(enum, label, who ended it: exchange_end without its prefix) */
#define SHAKE_TABLE(X)                                                                             \
    X(SHAKE_NONE, "none", NONE)                                                                    \
    X(SHAKE_VERSION, "no_shared_version", PROXY)                                                   \
    X(SHAKE_CIPHER, "no_shared_cipher", PROXY)                                                     \
    X(SHAKE_ALPN, "no_shared_protocol", PROXY)                                                     \
    X(SHAKE_CLOSED, "client_closed", CLIENT)                                                       \
    X(SHAKE_ALERT, "client_alert", CLIENT)                                                         \
    X(SHAKE_HELLO, "bad_hello", PROXY)                                                             \
    X(SHAKE_PLAIN, "plain_http", PROXY)                                                            \
    X(SHAKE_TIMEOUT, "timeout", TIME)                                                              \
    X(SHAKE_NAME, "unknown_name", PROXY)                                                           \
    X(SHAKE_CERT_MISSING, "client_certificate_missing", PROXY)                                     \
    X(SHAKE_CERT_INVALID, "client_certificate_invalid", PROXY)                                     \
    X(SHAKE_CERT_EXPIRED, "client_certificate_expired", PROXY)                                     \
    X(SHAKE_CERT_REVOKED, "client_certificate_revoked", PROXY)                                     \
    X(SHAKE_PROTOCOL, "protocol", PROXY)                                                           \
    X(SHAKE_LIMIT, "limit", PROXY)                                                                 \
    X(SHAKE_BANNED, "banned", PROXY)                                                               \
    X(SHAKE_DENIED, "denied", PROXY)                                                               \
    X(SHAKE_STOPPING, "stopping", PROXY)                                                           \
    X(SHAKE_INTERNAL, "internal", RESOURCE)

enum shake_failure {
#define X(name, label, end) name,
    SHAKE_TABLE(X)
#undef X
        SHAKE_COUNT
};

enum { SHAKE_VERSIONS = 4 }; /* TLS 1.0 to 1.3 */

/* Of one listener and worker. */
struct shake_counts {
    struct counter under_way;
    struct counter failed[SHAKE_COUNT];
    struct counter full[SHAKE_VERSIONS];
    struct counter resumed[SHAKE_VERSIONS];
    struct histogram took; /* from the ClientHello to the end of the handshake */
};

struct acceptor;
struct worker;

const char *shake_label(enum shake_failure failure);

/* What the engine failed of. alert: the peer's, or -1. Pure. */
enum shake_failure shake_of(enum tls_failure failure, int alert);

/* "TLSv1.2" as an index of full and resumed; what is not known counts as the oldest. Pure. */
size_t shake_version(const char *version);

/* One begins; it ends by one of the two below. */
void shake_begin(struct acceptor *acceptor);
void shake_done(struct acceptor *acceptor, const char *version, bool resumed, uint64_t took_ns);

/* One that failed. Texts are borrowed. */
struct shake_end {
    struct acceptor *acceptor;
    const struct addr *client;
    bool began;              /* shake_begin has counted it */
    const char *server_name; /* NULL or "": none is known */
    const char *why;         /* a line for people; NULL: the reason says it all */
    enum shake_failure failure;
    uint64_t start_ns; /* of the ClientHello, or of the accept; 0: not known */
};
void shake_failed(struct worker *worker, const struct shake_end *end);

/* ---- metrics; any thread ---- */

/* sum += part; the caller owns sum. */
void shake_merge(struct shake_counts *sum, const struct shake_counts *part);

/* Of `count` listeners with these names. */
void shake_format(const struct shake_counts *sums, const char *const *listeners, size_t count,
                  struct buf *out);

#endif
