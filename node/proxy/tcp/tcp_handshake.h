/*
 * The TLS handshake of a TcpRoute with its client, in the state TCP_HANDSHAKE. Access lists and
 * limits have admitted the connection, and no endpoint is contacted before the handshake is done.
 *
 *   the first bytes are                  result
 *   a ClientHello                        the handshake, then tcp_dispatch to the route's backends
 *   not TLS, or none before the timeout  tcp_dispatch to the nonTls backend, or closed without one
 *   TLS, but malformed or incomplete     closed
 *
 * Complete ClientHellos wait in a queue, so that a burst of them does not delay other connections.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_TCP_TCP_HANDSHAKE_H
#define SKEIN_NODE_PROXY_TCP_TCP_HANDSHAKE_H

#include "node/proxy/tcp/tcp.h"

/* Each of these three may end the connection. A Stream route passes `accept`, and has its whole
 * ClientHello in up.held. A TcpRoute passes NULL. */
void tcp_handshake_begin(struct tcp *tcp, const struct tls_accept *accept);
void tcp_handshake_run(struct tcp *tcp, uint32_t events);
void tcp_handshake_timeout(struct tcp *tcp);

/* Counts and logs a handshake that ends before it is done. Nothing happens for other states. */
void tcp_handshake_abort(struct tcp *tcp);

#endif
