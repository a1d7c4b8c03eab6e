/*
 * One address of a Listener or a TcpRoute, with an acceptor for each worker. A connection finds its
 * route table through its acceptor, so ports that have no socket have acceptors too.
 *
 * Workers read the list of open ports without a lock. A closed port leaves the list, and is freed
 * after every worker has handled the close message and seen the last connection of the port end.
 */
#ifndef SKEIN_NODE_PROXY_TCP_LISTENER_PORT_H
#define SKEIN_NODE_PROXY_TCP_LISTENER_PORT_H

#include "node/proxy/io/listen.h"
#include "node/proxy/io/worker_mail.h"
#include "node/proxy/worker/acceptor.h"

struct proxy_tls;

enum listener_port_kind {
    LISTENER_PORT_SOCKET,
    LISTENER_PORT_SHARED, /* one address of a wildcard socket of listen.http or listen.https */
    LISTENER_PORT_HOP,
    LISTENER_PORT_TCP, /* a socket in the list of a struct tcp_port, which workers do not read */
};

/* One worker's part of a port. */
struct listener_slot {
    struct acceptor acceptor;
    struct worker_mail open;
    struct worker_mail close;
    struct listener_port *port;
    struct listener_slot *next; /* in worker->closed_slots */
    uint64_t close_ms;          /* with accepts_queued, when the socket closes; 0: it has closed */
};

struct listener_port {
    _Atomic(struct listener_port *) next;
    struct listener_port *next_closed;
    struct proxy *proxy;
    enum listener_port_kind kind;
    bool is_of_range;        /* it has one socket for all workers */
    bool wanted;             /* scratch of tcp_port.c */
    bool accepts_queued;     /* when it closes, the workers first accept the clients that wait */
    bool has_heir;           /* another port has taken over its sockets */
    _Atomic bool is_retired; /* it is closed, or closes after the current commit */
    _Atomic bool
        is_waiting; /* it takes no clients until the retired ports that it overlaps close */
    _Atomic uint16_t public_port;          /* the current value of config.public_port */
    _Atomic(enum proxy_greeting) greeting; /* the same for config.greeting */
    struct proxy_listener config;
    _Atomic(struct listener_certs *) certs;
    _Atomic(struct peer_filter *) peers; /* of a Listener; NULL: all peers may connect */
    _Atomic size_t holders;              /* workers that may still use the port */
    int *fds;                            /* each slot's acceptor.fd, as it was opened */
    struct shared_socket socket;         /* with is_of_range */
    struct listener_slot slots[];
};

struct tcp_binding {
    struct addr addr;
    enum io_bind where;
    bool is_overlapped; /* by another socket of the same port */
    bool is_of_range;
};

/* Binds an address of a TCP port. Start or discard the result; proxy_listener_close ends one that
 * was started. */
MUST_CHECK int listener_port_bind(struct proxy *proxy, struct tcp_port *tcp,
                                  const struct tcp_binding *binding,
                                  struct listener_port **ret_port, struct err_info *err);
void listener_port_start(struct listener_port *port);
void listener_port_discard(struct listener_port *port);

/* Whether a socket in this list overlaps the address. */
bool listener_ports_overlap(const struct listener_port *list, const struct addr *addr);

static inline bool listener_port_has_socket(const struct listener_port *port)
{
    return port->kind == LISTENER_PORT_SOCKET || port->kind == LISTENER_PORT_TCP;
}

/* Frees the closed ports that no worker uses any more. */
void listener_ports_reclaim(struct proxy *proxy);

/* Call this after the workers have stopped. */
void listener_ports_deinit(struct proxy *proxy);

/* The acceptors of the node's own listeners and of Listeners: for each address, one per worker.
 * Free the array with mem_free. Thread: the control thread. */
const struct acceptor **listener_acceptors(const struct proxy *proxy, size_t *ret_addresses);

/* ---- on a worker ---- */

/* The acceptor of the Listener that has the connection's local address, or else `acceptor`. */
struct acceptor *listener_dispatch(struct acceptor *acceptor, int fd);

/* Returns NULL if this node has no Https Listener with this table. */
struct acceptor *listener_hop_acceptor(struct worker *worker, uint64_t table);

/* Puts the Listener's certificate for a server name and its strictSni into a copy of the node's
 * TLS settings. The worker must be online. */
void listener_override_tls(struct worker *worker, uint64_t table, const char *name,
                           struct proxy_tls *tls);

#endif
