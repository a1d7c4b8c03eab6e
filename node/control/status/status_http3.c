/*
 * Reports a missing or old QUIC library, and UDP ports that this node could not open.
 */
#include "node/control/status/status_http3.h"

#include "node/base/mem.h"
#include "node/control/compile/compile_tls.h"
#include "node/control/routing/routing_int.h"
#include "node/control/status/status.h"
#include "node/proxy/api/proxy_datagrams.h"
#include "node/proxy/quic/proxy_http3.h"

/* `table` is NULL for listen.https. Returns NULL if its ports are open or not needed. */
static char *port_warning(const struct routing *routing, const struct route_table *table)
{
    uint64_t id = table != NULL ? table->id : PROXY_TABLE_DEFAULT;
    const char *problem = routing->proxy != NULL ? proxy_quic_problem(routing->proxy, id) : NULL;
    if (problem == NULL) {
        return NULL;
    }
    return mem_printf("%s%s does not serve HTTP/3 on this node: %s",
                      table != NULL ? "Listener " : "listen.https",
                      table != NULL ? table->name : "", problem);
}

void status_http3_settings(const struct routing *routing, const struct object *settings)
{
    const Skein__SettingsSpec *spec = (const Skein__SettingsSpec *)settings->message->spec;
    if (spec == NULL || spec->tls == NULL || !spec->tls->http3) {
        return;
    }
    status_warn(settings, compile_http3_warning(spec->tls, proxy_http3_library()));
    status_warn(settings, port_warning(routing, NULL));
    for (const struct route_table *table = routing->tables.by_name; table != NULL;
         table = table->hh.next) {
        status_warn(settings, port_warning(routing, table));
    }
    const char *hop = routing->proxy != NULL ? proxy_hop_udp_problem(routing->proxy) : NULL;
    if (hop != NULL) {
        status_warn(settings,
                    mem_printf("this node cannot exchange HTTP/3 datagrams with other nodes; see "
                               "listen.clusterUdpPort: %s",
                               hop));
    }
}

void status_http3_listener(const struct routing *routing, const struct route_table *table,
                           const struct object *listener)
{
    status_warn(listener, port_warning(routing, table));
}
