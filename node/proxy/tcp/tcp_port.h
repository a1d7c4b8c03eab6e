/*
 * The ports of TcpRoutes, which open and close while the node serves.
 *
 * A port has one listener_port for each address, and an immutable table of routes behind an atomic
 * pointer. A change replaces the table and touches only the connections of routes that left it.
 * A struct tcp_port lives as long as the data plane, so acceptors need no reference to it.
 * Thread: the control thread, unless a function says otherwise.
 */
#ifndef SKEIN_NODE_PROXY_TCP_TCP_PORT_H
#define SKEIN_NODE_PROXY_TCP_TCP_PORT_H

#include "node/proxy/io/worker_mail.h"
#include "node/proxy/tcp/tcp_rule.h"
#include "node/proxy/worker/acceptor.h"

struct proxy;

struct tcp_port {
    _Atomic(struct tcp_table *) table; /* NULL: the port is closed */
    struct listener_port *sockets;
    bool had_overlap; /* a socket has closed with accepts_queued */
};

static inline bool tcp_ports_have(struct port_span ports, const struct acceptor *acceptor)
{
    return acceptor->tcp != NULL && port_span_has(ports, acceptor->port);
}

/* Returns the route's own addresses with this port (mem_free), or NULL if it has none. */
struct addr *port_route_addrs(const struct proxy_tcp *route, uint16_t port);

/* As proxy_tcp_note_error. RC_FULL means that a limit of port ranges refused the port. Its text is
 * added to an earlier error, because it usually explains most of the closed ports. */
void port_note_error(struct proxy_tcp_result *result, uint16_t port, int rc,
                     const struct err_info *err);

/* As proxy_tcp_set and proxy_tcp_remove. */
MUST_CHECK int tcp_port_set(struct proxy *proxy, struct port_span ports,
                            const struct proxy_tcp *tcp, struct err_info *err);
void tcp_port_remove(struct proxy *proxy, struct port_span ports);

/* Call this after the workers have stopped, and before listener_ports_deinit. */
void tcp_ports_deinit(struct proxy *proxy);

/* Appends the addresses that terminate TLS to an array of listener_acceptors, and returns it. */
const struct acceptor **tcp_ports_add_tls(const struct proxy *proxy, const struct acceptor **all,
                                          size_t *addresses);

/* ---- on a worker that is online; results are borrowed for the turn ---- */

/* The rule for the local address of an accepted connection. NULL: no route serves it. */
struct tcp_rule *tcp_port_rule(const struct tcp_port *port, int fd);

/* Identifies a route and its port on all nodes. Never 0. */
uint64_t tcp_port_key(uint16_t number, const struct tcp_rule *rule);
uint16_t tcp_port_of_key(uint64_t key);

/* The rule with this key, and an acceptor of it that need not be listening. The key 0 stands for
 * the route without addresses on the port `number`. Returns NULL if there is none. */
struct tcp_rule *tcp_port_find(struct worker *worker, uint64_t key, uint16_t number,
                               struct acceptor **ret_acceptor);

#endif
