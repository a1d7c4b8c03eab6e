/*
 * The endpoints that are Unix sockets, and that the endpoint address policy does not deny. They are
 * named by the ids of their Endpoints. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_SOCKETS_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_SOCKETS_H

#include <stdbool.h>

struct routing;

bool routing_is_socket(const struct routing *routing, const char *id);

/* Visits the sockets of a Backend until `visit` returns false. */
void routing_each_socket(const struct routing *routing, const char *backend,
                         bool (*visit)(void *arg, const char *id), void *arg);

/* Why this node cannot use the socket. The text is static; NULL: it can, or `id` is no socket. */
const char *routing_socket_problem(const struct routing *routing, const char *id);

/* Whether this node sends requests to the socket itself. */
bool routing_serves_socket(const struct routing *routing, const char *id);

/* Retires the keep-alive connections of a socket whose path now leads elsewhere, or is refused. */
void routing_follow_socket(struct routing *routing, const char *id);

#endif
