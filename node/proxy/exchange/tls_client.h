/*
 * What HTTPS connections and TcpRoutes share about a TLS client: the accounting of its handshake,
 * the check of its certificate, and its TLVs in a PROXY header. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_TLS_CLIENT_H
#define SKEIN_NODE_PROXY_EXCHANGE_TLS_CLIENT_H

#include "node/net/proxy_header.h"
#include "node/proxy/log/tls_info.h"

struct client_cert;

/* Counts a handshake as in progress until one of the next two functions is called. Free the result
 * with mem_free; it does not own the engine. */
struct client_tls *tls_client_new(struct worker *worker, struct acceptor *acceptor,
                                  struct tls_engine *engine, const struct tls_policy *policy,
                                  const char *server_name);
/* Returns whether ALPN selected h2. */
bool tls_client_opened(struct worker *worker, struct acceptor *acceptor, struct client_tls *tls);
/* `has_engine` is false while the handshake thread uses the engine. */
void tls_client_failed(struct worker *worker, struct acceptor *acceptor, const struct addr *client,
                       struct client_tls *tls, bool has_engine);

/* Whether the client's certificate, or its lack of one, satisfies a rule. */
bool tls_client_is_allowed(struct worker *worker, const struct client_tls *tls,
                           const struct client_cert *wanted, const char *route);

/* The TLVs that a backend asks for. The result points into the arguments. `tls` may be NULL. */
struct proxy_header_told tls_client_tlvs(const struct client_tls *tls, unsigned tlvs,
                                         struct tls_facts *facts, struct tls_peer *peer);

#endif
