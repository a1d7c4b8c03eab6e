/*
 * Publishes several changes to the workers together.
 *
 * Between the two calls, proxy_host_set, backend_set, proxy_set_defaults and proxy_set_tls (except
 * for its first call) only prepare their changes, and the workers keep serving the previous state.
 * The commit switches all hosts with one store, so a request can never match a new wildcard while
 * an exact host is still missing. Backends and defaults switch immediately before.
 * Thread: the control thread.
 */
#ifndef SKEIN_NODE_PROXY_API_PROXY_TRANSACTION_H
#define SKEIN_NODE_PROXY_API_PROXY_TRANSACTION_H

#include <stdbool.h>

struct proxy;

void proxy_begin(struct proxy *proxy);

/* Costs O(1) for one exact host. For several hosts or a wildcard it copies the table of hosts. */
void proxy_commit(struct proxy *proxy);
/* For changes that need not appear together. It copies nothing if they only replace hosts. */
void proxy_commit_independent(struct proxy *proxy);

/*
 * A request keeps its rule but uses the current endpoints. A generation numbers the changes that
 * belong together, including those of ports, which follow the commit. A request gets no endpoint if
 * its route was revoked and its backend gained an endpoint, both after the generation of its match.
 *
 * Revoke a route before the commit if the next generation may refuse requests that it has admitted.
 * A Route and a TcpRoute with the same "namespace/name" are revoked together.
 */
void proxy_revoke_route(struct proxy *proxy, const char *route, bool is_udp);
/* Revokes every Route, but no TcpRoute or UdpRoute. */
void proxy_revoke_host_routes(struct proxy *proxy);
/* The route no longer names this backend. Its earlier rules keep the backend's endpoints, but get
 * none that a later generation adds. `protocol` is "tcp" or "udp", or NULL for a Route. */
void proxy_route_leaves_backend(struct proxy *proxy, const char *protocol, const char *id,
                                const char *backend);
void proxy_end_generation(struct proxy *proxy);

#endif
