/*
 * Reads the lists of peers from a Listener or a TcpRoute.
 */
#include "node/control/compile/compile.h"

#include "proto/validate/port_route.h"

struct proxy_peers compile_listener_peers(const Skein__ListenerSpec *spec)
{
    return (struct proxy_peers){spec->allow_peers, spec->n_allow_peers, spec->deny_peers,
                                spec->n_deny_peers, NULL};
}

struct proxy_peers compile_tcp_peers(const struct object *route)
{
    const Skein__TcpRouteSpec *spec = PORT_SPEC(route->message->spec);
    return (struct proxy_peers){spec->allow_peers, spec->n_allow_peers, spec->deny_peers,
                                spec->n_deny_peers, route->id};
}
