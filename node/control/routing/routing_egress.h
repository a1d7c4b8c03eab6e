/*
 * Decides which addresses the node may connect to for a Backend; see docs/reference/security.md.
 *
 * Workers and the prober connect only to the addresses that pool_expand returns, and pool_expand
 * asks egress_allows for each one after name resolution. That one decision therefore covers HTTP,
 * TCP, passthrough, races and probes, and costs nothing per connection. egress_flush repeats it
 * when a policy, a listener or a TcpRoute changes. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_EGRESS_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_EGRESS_H

#include "node/control/cluster/listeners.h"
#include "node/control/routing/routing.h"

struct endpoint_node;
struct pool;

/* Registers a listener of this node. Call egress_turn after the last, before routing_attach. */
void egress_listen(struct routing *routing, enum listen_kind kind, const struct addr *addr);

/* Registers this node's admin port if it has no TLS. */
void egress_open_admin_port(struct routing *routing, uint16_t port);

/* As egress_listen, for a UDP socket between nodes, whose port it also keeps from UdpRoutes. An
 * address without a port is ignored. `setting` is static. */
void egress_own_udp(struct routing *routing, const struct addr *addr, const char *setting);

/* Whether a member listens on this address, which may be a virtual one. */
bool egress_is_cluster_address(const struct routing *routing, const struct addr *address);

/* Refreshes the cluster's listeners once a second, and when facts_version has changed. */
void egress_turn(struct routing *routing, struct gossip *core, uint64_t facts_version,
                 struct gossip_now now);

/* Calls warn with each warning about a Backend, Endpoint, Route or TcpRoute; warn owns the text. */
void egress_warnings(const struct routing *routing, const struct object *object,
                     void (*warn)(const struct object *object, char *text));

/* For an address that a tenant can choose outside a Backend, such as that of a name server. Local
 * addresses and the cluster's listeners are always denied. Returns why (static), or NULL. */
const char *egress_tenant_denial(struct routing *routing, const char *namespace_,
                                 const struct addr *addr);

/* Whether a node serves HTTP or HTTPS at the address. */
bool egress_is_web_listener(struct routing *routing, const struct addr *addr);

/* Returns why a Route of this namespace and metadata.writtenBy may not reach its OpenID provider at
 * addr, or NULL. The text is static. Because a provider names further URLs, this is stricter than
 * for an Endpoint: internal ports are closed to admins too, and local addresses to tenants. */
const char *egress_provider_denial(struct routing *routing, const char *namespace_, unsigned writer,
                                   const struct addr *addr);
/* Returns false if an administrator chose the provider and no endpointPolicy applies. */
bool egress_restricts_provider(struct routing *routing, const char *namespace_, unsigned writer);

enum { GRANT_HINT_MAX = 2 * ADDR_TEXT_MAX + 32 };
/* Returns why a tenant needs a grant to add this address to a Backend (static), or NULL. ret_grant
 * is quoted for a shell. */
const char *egress_needed_grant(struct routing *routing, const char *backend,
                                const struct addr *addr, bool is_name,
                                char ret_grant[GRANT_HINT_MAX]);
/* While the cluster keeps the trust of 0.6: by namespace, the set of the grants that its present
 * endpoints need (json_decref). */
struct json_t *egress_needed_grants(struct routing *routing);

/* ---- for the routing index ---- */

/* Has the next flush repeat all decisions. */
void egress_outdate(struct routing *routing);

/* Whether a tenant decides where the endpoint's traffic goes. */
bool egress_is_tenants(const struct endpoint_node *node);

/* Takes every change; only Settings, Namespaces and VirtualAddresses matter. */
void egress_change(struct routing *routing, const struct object *now, const struct object *before);

/* Marks the pools whose decisions have changed. Returns false if the slice ended first. */
bool egress_flush(struct routing *routing);

/* The pool is about to be compiled. */
void egress_pool_sync(struct pool *pool);
void egress_pool_drop(struct pool *pool);
void egress_free(struct routing *routing);

/* addr is the endpoint's address, or one that its name resolves to. */
bool egress_allows(const struct endpoint_node *node, const struct endpoint_addr *addr);

/* If addr is denied, sets ret_health to Down with the reason and returns true. */
bool egress_denial(const struct endpoint_node *node, const struct endpoint_addr *addr,
                   struct routing_health *ret_health);

/* The `grant` of struct endpoint_addr for a socket of this endpoint. It lasts until a policy
 * changes. Only the connect can compare it with the socket's real location. */
const char *egress_socket_grant(const struct endpoint_node *node);

/* Visits the Backends with Unix sockets that this node may send traffic to. */
void egress_each_socket_backend(const struct routing *routing,
                                void (*visit)(void *arg, const char *backend), void *arg);

/* The Backend's nameservers that are not denied, separated by commas; NULL if it names none. Free
 * the text with mem_free. */
char *egress_nameservers(const struct pool *pool);

/* Whether the endpoint, which is not a name, leads to a listener of the cluster. */
bool egress_is_listener(const struct endpoint_node *node);

/* Whether the endpoint has an address that is not denied. */
bool egress_allows_any(const struct endpoint_node *node);

#endif
