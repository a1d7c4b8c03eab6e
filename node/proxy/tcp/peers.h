/*
 * Decides which peers may connect to a Listener or a TcpRoute, and which send a PROXY header.
 *
 * The check runs on the node that accepted the connection, before it reads anything. Connections
 * that another node forwards do not come here.
 */
#ifndef SKEIN_NODE_PROXY_TCP_PEERS_H
#define SKEIN_NODE_PROXY_TCP_PEERS_H

#include "node/proxy/worker/acceptor.h"

struct tcp_origin;

bool peer_sends_header(const struct worker *worker, enum proxy_greeting greeting,
                       const struct addr *peer);

/* Each takes the descriptor. Thread: the worker's. */
void peers_accept_listener(struct acceptor *acceptor, int fd, const struct addr *peer);
void peers_accept_tcp(struct acceptor *acceptor, int fd, const struct addr *peer);

/* Continues after the PROXY header of `peer`. The port may have another route by now, so that route
 * must admit the peer and expect its header too. */
void peers_resume_tcp(const struct tcp_origin *origin, const struct addr *peer);

#endif
