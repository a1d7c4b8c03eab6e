/*
 * The parts from which status_fill builds a status. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_STATUS_STATUS_INT_H
#define SKEIN_NODE_CONTROL_STATUS_STATUS_INT_H

#include "node/control/status/status.h"

/* ---- status_route.c ---- */

/* Adds to the filled status of a Route. */
void status_oidc(const struct routing *routing, const struct object *object);

/* Adds status.aliases and their warnings to a Route that has its status. `core` may be NULL. */
void status_aliases(const struct routing *routing, const struct gossip *core,
                    const struct object *object);

/* ---- status_backend.c ---- */

/* Adds to the status of a Backend, an Endpoint or an EndpointDrain. Other kinds are ignored. */
void status_endpoints(const struct routing *routing, const struct object *object);

/* Adds a warning to a route of any kind for each Backend whose protocol it cannot use, and to a
 * UdpRoute if this node needs its port. */
void status_udp_warnings(const struct routing *routing, const struct object *route);

/* ---- status_certificate_uses.c ---- */

/* Warns a Certificate, and an object that names one, if it is unfit for that use. The host of a
 * Route has its own warnings. */
void status_certificate_uses(const struct routing *routing, const struct object *object);

/* ---- status_listener.c ---- */

/* Sets the object's status. */
void status_listener(const struct routing *routing, const struct object *object);

/* Completes the status of one host of a Route. `route` is a result of route_entry. */
void status_route_listeners(const struct route *route, Skein__RouteStatus *status);

/* Adds the warnings about HTTP/3 on this node. */
void status_http3_settings(const struct routing *routing, const struct object *settings);

/* ---- status_place.c ---- */

/* Shards and nodes of a route; a route that no shard selects is not admitted. */
void status_route_place(const struct routing *routing, const struct route *route,
                        Skein__RouteStatus *status);
void status_tcp_place(const struct routing *routing, const struct object *object,
                      Skein__TcpRouteStatus *status);

/* Labels in force, capacity, and whether it owns hosts. */
void status_node_place(const struct routing *routing, uint64_t member, Skein__NodeStatus *status);

Skein__ShardStatus *status_shard(const struct routing *routing, const struct object *object);

/* Adds a problem if the Route protects less than another one of its host. */
void status_siblings(const struct routing *routing, const struct object *object);

/* Fills the status of an AddressList, or warns an object that lacks one. */
void status_address_lists(const struct routing *routing, const struct object *object);

#endif
