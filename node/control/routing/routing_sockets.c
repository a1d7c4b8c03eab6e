/*
 * Finds the Unix sockets in the routing index, and inspects them.
 */
#include "node/control/routing/routing_sockets.h"

#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_int.h"
#include "node/net/socket_endpoint.h"
#include "node/proxy/api/proxy_verdicts.h"

static bool is_allowed_socket(const struct endpoint_node *node)
{
    return node != NULL && node->is_socket && egress_allows_any(node);
}

bool routing_is_socket(const struct routing *routing, const char *id)
{
    return strstr(id, "/" SOCKET_SCHEME "/") != NULL &&
           is_allowed_socket(endpoint_find(routing, id));
}

void routing_each_socket(const struct routing *routing, const char *backend,
                         bool (*visit)(void *arg, const char *id), void *arg)
{
    const struct pool *pool = pool_named(routing, backend);
    if (pool == NULL || !pool->had_sockets) {
        return;
    }
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        if (is_allowed_socket(node) && !visit(arg, node->id)) {
            return;
        }
    }
}

/* The connect timeout also covers a handshake. */
static bool has_handshake(const struct pool *pool)
{
    const Skein__BackendSpec *spec = pool_spec(pool);
    return pool->has_tls ||
           (spec != NULL && spec->protocol == SKEIN__BACKEND_SPEC__PROTOCOL__Http2);
}

/* Only a connect shows whether a process listens, so that comes from requests. */
const char *routing_socket_problem(const struct routing *routing, const char *id)
{
    const struct endpoint_node *node = endpoint_find(routing, id);
    if (!is_allowed_socket(node)) {
        return NULL;
    }
    const struct endpoint_addr addr = node_addr(node);
    int error = socket_endpoint_inspect(&addr);
    if (error == 0 && node->pool->backend != NULL) {
        enum connect_fault fault = backend_connect_fault(node->pool->backend, &addr);
        if (fault == CONNECT_FAULT_REFUSED) {
            error = ECONNREFUSED;
        } else if (fault == CONNECT_FAULT_TIMEOUT && !has_handshake(node->pool)) {
            error = EAGAIN;
        }
    }
    return error != 0 ? socket_endpoint_error_text(error) : NULL;
}

bool routing_serves_socket(const struct routing *routing, const char *id)
{
    const struct endpoint_node *node = endpoint_find(routing, id);
    return is_allowed_socket(node) && !pool_is_idle(node->pool) && pool_serves(node->pool) &&
           pool_is_active(routing, node->pool);
}

void routing_follow_socket(struct routing *routing, const char *id)
{
    const struct endpoint_node *node = endpoint_find(routing, id);
    if (is_allowed_socket(node) && node->pool->backend != NULL) {
        const struct endpoint_addr addr = node_addr(node);
        if (backend_socket_is_replaced(node->pool->backend, &addr)) {
            mark_pool(routing, node->pool);
        }
    }
}
