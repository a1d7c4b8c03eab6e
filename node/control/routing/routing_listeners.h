/*
 * Listener objects: their ports, certificates and routes.
 *
 * A Route has one `struct route` for each host and route table, and each table has its own
 * `struct host` for a name. listen.http and listen.https count as one table, so that a host has one
 * owner on both; route.excluded tells them apart. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_LISTENERS_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_LISTENERS_H

#include "node/base/hashtable.h"
#include "node/proxy/api/proxy_listener.h"
#include "node/proxy/api/proxy_tls.h"
#include "proto/object.h"
#include "proto/validate/listener.h"

struct cert;
struct host;
struct pool;
struct route;
struct routing;

struct listener_address {
    struct proxy_listener config;
    struct listener_port *port; /* NULL: not open */
};

/* Exists while there is a Listener of this name, or a Route that names it. */
struct route_table {
    char *name;
    uint64_t id;
    bool lacks_ipv6;             /* spec.ipv6 finds no counterpart of the node's addresses */
    const struct object *object; /* NULL: the Listener is missing */
    char *refusal;               /* why this version cannot serve the object, or NULL */
    struct route *routes;
    size_t host_count;
    bool changed;       /* the object, since the last flush */
    bool certs_changed; /* a change that does not concern routes with their own certificate */

    struct cert **certs; /* spec.certificates, followed by the default one if there is one */
    size_t cert_count;
    struct listener_port *hop;

    /* The state on this node: */
    uint16_t port;
    struct listener_address *addresses;
    size_t address_count;
    char *claimed_by;
    char *error; /* why an address is not open, or NULL */
    UT_hash_handle hh;
};

/* The nonTls Backends of Listeners and Settings, in two parallel arrays. */
struct non_tls_uses {
    struct proxy_non_tls *items;
    struct pool **pools;
    size_t count;
};

struct route_tables {
    struct non_tls_uses non_tls;
    struct route_table *by_name; /* after a flush: oldest Listener first, missing ones last */
    bool marked;                 /* ports must be decided again */
    bool ports_changed;          /* since the last egress_turn */
};

/* Returns NULL if the Listener is missing or refused. */
static inline const Skein__ListenerSpec *table_spec(const struct route_table *table)
{
    bool usable = table != NULL && table->object != NULL && table->refusal == NULL;
    return usable ? (const Skein__ListenerSpec *)table->object->message->spec : NULL;
}

/* Whether `now` has all certificates of `before`, and is otherwise equal. Both may be NULL. */
bool listener_only_gains_certs(const Skein__ListenerSpec *before, const Skein__ListenerSpec *now);

static inline bool table_is_https(const struct route_table *table)
{
    const Skein__ListenerSpec *spec = table_spec(table);
    return spec != NULL && spec->protocol == SKEIN__LISTENER_SPEC__PROTOCOL__Https;
}

/* ---- routing_listeners.c: objects and routes ---- */

void tables_change(struct routing *routing, const struct object *now, const struct object *before);
void tables_cert_changed(struct routing *routing, const struct cert *cert);
/* The first step of a flush: sets the certificates of changed Listeners and marks their hosts. */
void tables_flush(struct routing *routing);
/* Frees the tables that have no object and no host. The data plane closes what is still open. */
void tables_sweep(struct routing *routing, bool all);

struct route_table *table_find(const struct routing *routing, const char *name);
/* Returns NULL for the default table, and for an unknown id. */
const struct route_table *table_with_id(const struct routing *routing, uint64_t id);
/* Finds or adds a table. Returns NULL, the default table, for the name NULL. */
struct route_table *table_use(struct routing *routing, const char *name);

/* The names of a route's tables, with NULL for the default one. Returns their number. */
size_t route_table_names(const Skein__RouteSpec *spec, const char *ret_names[ROUTE_LISTENERS_MAX]);
/* The set of BUILTIN_HTTP and BUILTIN_HTTPS that a route names. */
unsigned route_builtins(const Skein__RouteSpec *spec);
/* The protocols, as such a set, that it asks for in its table. 0: it may not attach. */
unsigned route_protocols(const struct route *route);

/* The port of the first HTTPS Listener that a route names. 0 stands for that of listen.https. */
uint16_t route_https_port(const struct routing *routing, const struct route *route);

/* Whether the Listener has a usable certificate for this host in spec.certificates. */
bool table_covers(const struct route_table *table, const char *host);
/* Whether clients of this host can expect a matching certificate from the Listener. */
bool table_supplies_certificate(const struct route_table *table, const char *host);

struct host *host_find(const struct routing *routing, const struct route_table *table,
                       const char *name);
struct host *host_use(struct routing *routing, struct route_table *table, const char *name);

/* Sets the host's rules in one table of the data plane, from the routes on these protocols. */
typedef int (*host_setter)(void *arg, uint64_t id, unsigned protocols, struct err_info *err);

/* Calls `set` for the tables that the host needs, then removes it from the others. With `set` NULL
 * the host is removed from all. */
MUST_CHECK int host_publish(struct routing *routing, struct host *host, host_setter set, void *arg,
                            struct err_info *err);

/* ---- routing_listener_ports.c ---- */

/* Decides who gets each port, before the commit. tables_close_ports takes the result after the
 * commit, and before routing_tcp_flush. */
struct retired_port *tables_retire_ports(struct routing *routing);
void tables_close_ports(struct routing *routing, struct retired_port *retired);
/* Call it after routing_tcp_flush, which may free a port. */
void tables_open_ports(struct routing *routing);
/* Schedules another attempt for the addresses that are not open. */
void tables_retry(struct routing *routing);

/* ---- routing_tcp_claims.c; the table NULL stands for listen.https ---- */

/* Rebuilds tables.non_tls from Settings and the Listeners. */
void non_tls_flush(struct routing *routing);
/* Does not release the pools. */
void non_tls_free(struct non_tls_uses *uses);

/* Returns NULL if the listener has no nonTls. */
struct pool *non_tls_pool(const struct routing *routing, const struct route_table *table);
bool pool_is_non_tls(const struct pool *pool);
/* For the status of the Listener or of Settings (mem_free), or NULL. */
char *non_tls_warning(const struct routing *routing, const struct route_table *table);

#endif
