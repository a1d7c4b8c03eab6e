/*
 * Which routes may order certificates. The results are the same on owners and non-owners.
 * Call routing_flush first.
 */
#ifndef SKEIN_NODE_CONTROL_ACME_ELIGIBILITY_H
#define SKEIN_NODE_CONTROL_ACME_ELIGIBILITY_H

#include "node/control/routing/routing.h"

struct host;
struct route;

/* Returns why a route may not order for a host, or NULL. A NULL host stands for the route's own.
 * Sets ret_host (borrowed) in the second case. */
const char *acme_route_denial(const struct routing *routing, const char *route_id, const char *host,
                              const char **ret_host);

/* Whether the route's namespace has the oldest admitted claim on the host, on all Listeners. */
bool acme_holds_claim(const struct routing *routing, const char *route_id, const char *host_name);

/* Returns the admitted route of the host with the oldest claim, or `oldest` if none is older. */
const struct route *acme_oldest_claim(const struct host *host, const struct route *oldest);

/* Whether an object names the Certificate, or a TLS route of its namespace has this host. */
bool acme_certificate_is_used(const struct routing *routing, const struct object *certificate,
                              const char *host_name);

#endif
