/*
 * Reads the lists of peers from a Listener or a TcpRoute.
 */
#include "node/control/compile/compile.h"

struct proxy_peers compile_listener_peers(const Skein__ListenerSpec *spec)
{
    return (struct proxy_peers){spec->allow_peers, spec->n_allow_peers, spec->deny_peers,
                                spec->n_deny_peers};
}

struct proxy_peers compile_tcp_peers(const Skein__TcpRouteSpec *spec)
{
    return (struct proxy_peers){spec->allow_peers, spec->n_allow_peers, spec->deny_peers,
                                spec->n_deny_peers};
}
