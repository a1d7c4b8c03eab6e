/*
 * Resolves references to Backends, which need a grant if they cross namespaces.
 *
 * A reference without a grant resolves to a placeholder pool, ROUTE-NAMESPACE/NAMESPACE/BACKEND. No
 * object can have that id, so the route sees a missing Backend and has no effect on the real one.
 * The same holds if a UdpRoute names a Backend of another protocol, or another route a UDP Backend.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_GRANTS_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_GRANTS_H

#include "node/control/routing/routing_int.h"

/* A NULL namespace is the route's own. `backend` points into the route, which tells wafOnly whether
 * it is waf.backend. Release the pool with pools_release. */
struct pool *pool_refer(struct routing *routing, const struct object *route, const char *namespace_,
                        const char *backend);

/* Whether allowNamespaces has the namespace of `id` by name, and whether that namespace may use the
 * Backend at all. `pool` may be NULL. */
bool pool_names_namespace(const struct pool *pool, const char *id);
bool pool_allows_namespace(const struct pool *pool, const char *id);

/* The id of the Backend that a pool or a placeholder stands for. */
const char *pool_backend_id(const struct pool *pool);

/* Whether this is a placeholder only because the Backend has wafOnly. */
bool pool_is_only_for_waf(const struct pool *pool, const char *route);

/* If this is a placeholder only because of the Backend's protocol, returns the reason, which
 * continues "Backend NAME ". Otherwise returns NULL. */
const char *pool_protocol_error(const struct pool *pool, const struct object *route);

/* Reports a change of a Backend. Either object may be NULL. */
void grants_change(struct routing *routing, const struct object *now, const struct object *before);

/* Queues the Routes that gained or lost a grant, and indexes such port routes again. Costs
 * O(routes) if any grant changed. */
void grants_flush(struct routing *routing);
/* Indexes one queued Route again. The queue must be empty before a flush compiles anything. */
void grants_update_next(struct routing *routing);

void grants_clear(struct routing *routing);

#endif
