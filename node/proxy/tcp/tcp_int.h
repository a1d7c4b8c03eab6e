/*
 * What only the files of this folder use. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_TCP_TCP_INT_H
#define SKEIN_NODE_PROXY_TCP_TCP_INT_H

#include "node/proxy/tcp/tcp.h"
#include "node/proxy/worker/hop_keys.h"

/*
 * Between nodes: how connections to another node's cluster port begin, and what becomes of those
 * that come in by our own (hop_header.h). What came in is served here and never goes on to a third
 * node.
 */

struct acceptor;
struct tls_engine;
struct worker;

/* Its header is taken out of the socket: go on with what follows. The descriptor is taken, and
 * so is tls, the established session of an encrypted connection. */
void hop_arrived(struct worker *worker, struct acceptor *acceptor, int fd, const struct addr *peer,
                 const struct hop_header *header, struct tls_engine *tls);

/* It had none that is right: count it, and close it. */
void hop_refuse(struct worker *worker, int fd, int rc);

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
 */

/* Each of these three may end the connection. A Stream route passes `accept`, and has its whole
 * ClientHello in up.held. A TcpRoute passes NULL. */
void tcp_handshake_begin(struct tcp *tcp, const struct tls_accept *accept);
void tcp_handshake_run(struct tcp *tcp, uint32_t events);
void tcp_handshake_timeout(struct tcp *tcp);

/* Counts and logs a handshake that ends before it is done. Nothing happens for other states. */
void tcp_handshake_abort(struct tcp *tcp);

/*
 * TLS from TCP connections to their endpoints, where the backend of a TcpRoute asks for it: the
 * client speaks in clear, or whatever it likes; what it sends is encrypted, what the endpoint sends
 * is decrypted.
 *
 *   tcp_open: header in clear, tcp_tls_begin      CONNECTING, within the limit of the connect
 *   events of the endpoint: tcp_tls_shake          until the handshake is done: OPEN, or another
 * one OPEN: tcp_flow copies through the engine       never by a pipe
 *
 * Either side may also be an encrypted connection with another node (hop_tls.h), and the client's
 * side may have TLS that the route terminates, by itself or inside the former.
 *
 * close_notify stands for the end of a direction. An endpoint that ends without it has cut the
 * connection, and the client sees a reset. Many clients end without it; their endpoint gets all
 * data and a FIN, but no close_notify either. What is passed through speaks TLS by itself and has
 * none of this.
 */

enum {
    TCP_TLS_READ_BYTES = 49152, /* read in one go: what it decrypts to fits the worker's buffer */
    TCP_TLS_NESTED_READ_BYTES = 32768, /* leaves room for a second layer and a session ticket */
};

/* By what its endpoints are asked; NULL: in clear. The worker is online. */
struct tls_target *tcp_tls_target(const struct tcp *tcp);

/* The connect is done: begin the handshake. False: it cannot be; upstream is of no use. */
MUST_CHECK bool tcp_tls_begin(struct tcp *tcp, struct tls_target *target);

enum tcp_shaken {
    TCP_SHAKING = 0,
    TCP_SHAKEN,
    TCP_SHAKE_FAILED, /* told and counted; *ret_lost is set */
};
/* Something has come of the endpoint. */
enum tcp_shaken tcp_tls_shake(struct tcp *tcp, enum lost *ret_lost);

/* The connect limit is over, and not only for the connect: told and counted. */
void tcp_tls_late(struct tcp *tcp);

static inline bool tcp_has_tls(const struct tcp *tcp)
{
    return tcp->tls != NULL || tcp->hop_tls != NULL || tcp->client_tls != NULL;
}

/* For the handshake with the client: reads into the worker's scratch and removes the encryption
 * between nodes. *ret_len may be 0 with RC_OK, and nonzero with RC_CLOSED; RC_IO is a failure. */
MUST_CHECK int tcp_tls_read(struct tcp *tcp, struct tcp_side *side, size_t *ret_len);
/* Encrypts as the sink requires, and sends. False: the sink failed. */
bool tcp_tls_send(struct tcp *tcp, struct tcp_flow *flow, const char *bytes, size_t len);
/* Sends what the sink's engine has put into the worker's cipher buffer. False: the sink failed. */
bool tcp_tls_flush(struct tcp *tcp, struct tcp_flow *flow);

/* Reads once, decrypts and encrypts as the two sides require, and sends. True: continue. */
bool tcp_tls_copy(struct tcp *tcp, struct tcp_flow *flow, enum tcp_moved *ret_moved);

/* Sends close_notify to the flow's sink, once, if that uses TLS. The flow may have to hold it. */
void tcp_tls_end(struct tcp *tcp, struct tcp_flow *flow);

/* Both flows are done. Returns true while the forwarding node has yet to send its own close_notify.
 * Closing before that would reset the connection and lose the end of the response. */
bool tcp_tls_awaits_hop(struct tcp *tcp);
/* Frees the sessions of both sides when the connection ends. */
void tcp_tls_close(struct tcp *tcp);
/* With the connection to the endpoint. Nothing when there is none. */
void tcp_tls_drop(struct tcp *tcp);

#endif
