/*
 * The address that a connection or flow goes to, which depends on the Backend's clientPorts.
 * Thread: a worker, online.
 */
#ifndef SKEIN_NODE_PROXY_TCP_CLIENT_PORT_H
#define SKEIN_NODE_PROXY_TCP_CLIENT_PORT_H

#include "node/proxy/route/backend.h"

/* Any client can choose a port that is closed, filtered or slow. Traffic therefore shows nothing
 * about the health of such a Backend's endpoints. */
static inline bool backend_keeps_port(struct backend *backend)
{
    return backend_endpoints(backend)->policy.client_ports.first != 0;
}

/* The endpoint's port for a client of the route's port `local`, or 0 if that is not permitted. */
static inline uint16_t backend_port_for(struct backend *backend, const struct endpoint *endpoint,
                                        uint16_t local)
{
    const struct endpoint_set *set = backend_endpoints(backend);
    if (LIKELY(set->policy.client_ports.first == 0)) {
        return addr_port(&endpoint->addr);
    }
    /* The address policy has approved these ports only for the endpoints of the same set. */
    bool is_permitted =
        port_span_has(set->policy.client_ports, local) && set_find_endpoint(set, endpoint) != NULL;
    return is_permitted ? local : 0;
}

/* The endpoint for the access log, or NULL. `port` is a result of backend_port_for. */
static inline const char *endpoint_text_with_port(const struct endpoint *endpoint, uint16_t port,
                                                  char out[ADDR_TEXT_MAX])
{
    if (endpoint == NULL || (port == 0 && !endpoint_is_socket(endpoint))) {
        return NULL;
    }
    if (port == addr_port(&endpoint->addr) || port == 0) {
        return endpoint_text(endpoint);
    }
    struct addr addr = endpoint->addr;
    addr_set_port(&addr, port);
    return addr_format(&addr, out);
}

#endif
