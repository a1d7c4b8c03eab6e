/*
 * Finds the listener that serves a connection whose own Listener has given up its address. Thread:
 * the acceptor's worker, which must be online. tcp/successor.c has the code.
 */
#ifndef SKEIN_NODE_PROXY_WORKER_SUCCESSOR_H
#define SKEIN_NODE_PROXY_WORKER_SUCCESSOR_H

#include "node/proxy/worker/acceptor.h"

/* Whether the acceptor has closed or is about to, so that its table may have lost its routes. Only
 * the acceptors of Listeners with a table of their own count. */
bool successor_is_needed(const struct acceptor *acceptor);

/* Whether a Listener has a specific address on this acceptor's port. This is cheap. */
bool successor_may_narrow(const struct acceptor *acceptor);

/* Whether such a Listener has taken the address of this connection since it was accepted. */
bool successor_has_narrowed(const struct acceptor *acceptor, const struct addr *peer,
                            const struct addr *local);

/* The acceptor that a new TCP connection between these addresses would reach. Returns NULL if there
 * is none, or if it would refuse the peer or expect other first bytes. */
struct acceptor *successor_of_socket(const struct acceptor *acceptor, int fd);

/* The same for an HTTP connection of any protocol, which the successor must also accept under its
 * server name. `local` may come from a PROXY header, and `server_name` is NULL for plaintext. */
struct acceptor *successor_of_client(const struct acceptor *acceptor, const struct addr *peer,
                                     const struct addr *local, const char *server_name);

#endif
