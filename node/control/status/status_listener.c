/*
 * The status of Listeners and their routes, and the listener that gets an address.
 */
#include "node/control/status/status_int.h"

#include "node/base/mem.h"
#include "node/control/compile/compile_tls.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_int.h"
#include "node/control/status/status.h"
#include "node/proxy/api/proxy_datagrams.h"
#include "node/proxy/api/proxy_explain.h"
#include "node/proxy/quic/proxy_http3.h"

/* ---- HTTP/3 on this node ---- */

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

static void status_http3_listener(const struct routing *routing, const struct route_table *table,
                                  const struct object *listener)
{
    status_warn(listener, port_warning(routing, table));
}

/* ---- Listeners ---- */

struct address_listener listener_of_address(const struct routing *routing, const struct addr *addr,
                                            const struct route_table *without)
{
    bool yields = true;
    const char *own =
        proxy_own_listener((routing->live != NULL ? routing->live : routing)->proxy, addr, &yields);
    struct address_listener found = {own, NULL, own != NULL ? listener_builtin(own) : 0};
    for (const struct route_table *at = routing->tables.by_name; yields && at != NULL;
         at = at->hh.next) {
        for (size_t i = 0; at != without && at->port == addr_port(addr) && i < at->address_count;
             i++) {
            const struct proxy_listener *config = &at->addresses[i].config;
            if (addr_compare(&config->addr, addr) == 0 ||
                (found.name == NULL && addr_is_any(&config->addr) &&
                 addrs_overlap(&config->addr, addr))) {
                found = (struct address_listener){at->name, at,
                                                  config->tls ? BUILTIN_HTTPS : BUILTIN_HTTP};
            }
        }
    }
    if (listener_extends_builtin(table_spec(found.table))) {
        found.name = found.protocol == BUILTIN_HTTPS ? "https" : "http";
        found.table = NULL;
    }
    return found;
}

struct address_listener listener_shadowed(const struct routing *routing,
                                          const struct route_table *table, const struct addr *addr)
{
    return listener_of_address(routing, addr, NULL).table == table
               ? listener_of_address(routing, addr, table)
               : (struct address_listener){0};
}

/* Whether `other` serves a host for which `table` has no route. */
static bool hides_host(const struct routing *routing, const struct route_table *table,
                       struct address_listener other)
{
    for (const struct host *host = routing->hosts; host != NULL; host = host->hh.next) {
        for (const struct route *at = host->table == other.table ? host->routes : NULL; at != NULL;
             at = at->next) {
            if (at->admitted && (at->excluded & other.protocol) == 0 &&
                routing_find_host(routing, table, other.protocol, host->name) == NULL) {
                return true;
            }
        }
    }
    return false;
}

static char *shadow_warning(const struct routing *routing, const struct route_table *table)
{
    for (size_t i = 0; i < table->address_count; i++) {
        const struct addr *addr = &table->addresses[i].config.addr;
        struct address_listener other = listener_shadowed(routing, table, addr);
        char text[ADDR_TEXT_MAX];
        if (other.name != NULL && hides_host(routing, table, other)) {
            return mem_printf("this Listener takes %s from listener %s, whose hosts get 404 there "
                              "unless their routes name this Listener in spec.listeners",
                              addr_format(addr, text), other.name);
        }
    }
    return NULL;
}

static void set_reason(const struct route_table *table, Skein__ListenerStatus *status)
{
    if (table->refusal != NULL) {
        status->reason = SKEIN__LISTENER_STATUS__REASON__Invalid;
        status->message = mem_strdup(table->refusal);
    } else if (table->claimed_by != NULL) {
        status->reason = SKEIN__LISTENER_STATUS__REASON__PortAlreadyClaimed;
        status->claimed_by = mem_strdup(table->claimed_by);
        status->message = mem_strdup(table->error);
    } else if (table->error != NULL ||
               (table->address_count == 0 && !listener_extends_builtin(table_spec(table)))) {
        status->reason = SKEIN__LISTENER_STATUS__REASON__PortNotAvailable;
        status->message =
            mem_strdup(table->error != NULL ? table->error : "this node does not serve yet");
    } else {
        status->admitted = true;
    }
}

void status_listener(const struct routing *routing, const struct object *object)
{
    const struct route_table *table = table_find(routing, object->id);
    if (table == NULL) {
        return;
    }
    Skein__ListenerStatus *status = mem_new(sizeof(*status));
    skein__listener_status__init(status);
    object->message->status = &status->base;
    status->has_admitted = status->has_reason = status->has_routes = true;
    set_reason(table, status);
    status->addresses = mem_array(table->address_count, sizeof(char *));
    for (size_t i = 0; i < table->address_count; i++) {
        char text[ADDR_TEXT_MAX];
        if (table->addresses[i].port != NULL) {
            status->addresses[status->n_addresses++] =
                mem_strdup(addr_format(&table->addresses[i].config.addr, text));
        }
    }
    const char *counted = ""; /* the entries of a Route's hosts are adjacent */
    for (const struct route *route = table->routes; route != NULL;
         route = route->extra->table_next) {
        if (route->admitted && !route->refused && strcmp(route->id, counted) != 0) {
            counted = route->id;
            status->routes++;
        }
    }
    status_warn(object, non_tls_warning(routing, table));
    status_warn(object, shadow_warning(routing, table));
    if (table->lacks_ipv6) {
        status_warn(object,
                    mem_strdup("ipv6 has no effect on this node, because its kernel lacks IPv6 or "
                               "its listen settings have only specific IPv4 addresses"));
    }
    status_http3_listener(routing, table, object);
    for (size_t i = 0; i < table->cert_count; i++) {
        const struct cert *cert = table->certs[i];
        if (cert->tls == NULL) {
            status_warn(object,
                        mem_printf("Certificate %s %s", cert->id,
                                   cert->object == NULL ? "does not exist" : "cannot be used"));
        }
    }
}

/* Why a route is not admitted on a listener (mem_free), or NULL if it is. */
static char *rejection(const struct route *route, const char *name)
{
    const struct route_table *table = route->host->table;
    if (table != NULL && table_spec(table) == NULL) {
        return mem_printf("Listener %s %s", name,
                          table->object == NULL ? "does not exist" : "is invalid");
    }
    if (listener_extends_builtin(table_spec(table))) {
        return mem_printf("Listener %s only adds IPv6; name http or https instead", name);
    }
    if (route_protocols(route) == 0) {
        return mem_printf("Listener %s does not allow routes of this namespace", name);
    }
    if (route->admitted && (route->excluded & listener_builtin(name)) == 0) {
        return NULL;
    }
    const char *winner = route_extra(route)->claimed_by;
    return winner != NULL
               ? mem_printf("on listener %s, the older route %s has the claim", name, winner)
               : mem_printf("on listener %s, an older route has this host and path", name);
}

/* Why the clients of a listener cannot reach an admitted route (mem_free), or NULL. */
static char *unreachable_reason(const struct route *route, const char *name)
{
    const struct route_table *table = route->host->table;
    const Skein__RouteTls *tls = route_spec(route_object(route))->tls;
    bool has_tls = tls != NULL && tls->termination != SKEIN__ROUTE_TLS__TERMINATION__None;
    if (route_protocols(route) == BUILTIN_HTTPS && !has_tls) {
        return mem_printf("listener %s uses HTTPS, so the route needs tls.termination", name);
    }
    if (route_protocols(route) == BUILTIN_HTTP && has_tls &&
        tls->insecure == SKEIN__ROUTE_TLS__INSECURE__Deny) {
        return mem_printf("listener %s uses plain HTTP, but tls.insecure is Deny", name);
    }
    return table != NULL && table->error != NULL
               ? mem_printf("Listener %s is not open on this node; see its status", name)
               : NULL;
}

static void report_listener(const struct route *route, const char *name, Skein__RouteStatus *status)
{
    char *problem = rejection(route, name);
    if (problem == NULL && status->admitted && route_spec(route_object(route))->n_listeners != 0) {
        status->listeners = mem_grow(status->listeners, status->n_listeners + 1, sizeof(char *));
        status->listeners[status->n_listeners++] = mem_strdup(name);
        problem = unreachable_reason(route, name);
    }
    if (status->admitted && problem != NULL) {
        status_append(&status->warnings, &status->n_warnings, problem);
    } else if (status->message == NULL && route_protocols(route) == 0) {
        status->reason = SKEIN__ROUTE_STATUS__REASON__NoListener;
        status->message = problem;
    } else {
        mem_free(problem); /* the status already has the reason */
    }
}

void status_route_listeners(const struct route *route, Skein__RouteStatus *status)
{
    for (; route != NULL; route = route_next_table(route)) {
        if (route->host->table != NULL) {
            report_listener(route, route->host->table->name, status);
            continue;
        }
        if ((route_protocols(route) & BUILTIN_HTTP) != 0) {
            report_listener(route, "http", status);
        }
        if ((route_protocols(route) & BUILTIN_HTTPS) != 0) {
            report_listener(route, "https", status);
        }
    }
}
