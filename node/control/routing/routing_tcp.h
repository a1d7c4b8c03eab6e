/*
 * TcpRoutes and UdpRoutes: who has which port, and whether it is open here. Both kinds use the
 * tables and functions below, in which a port key (forward.h) tells their ports apart.
 * Routes with the same port, or the same range of ports, share a struct tcp_claims and its owners.
 *
 * Of several routes with one address the oldest has it, on every node alike. A port that
 * cannot be opened is told in log and status, and tried again every few seconds; nothing else is
 * disturbed. Part of the routing index (routing_int.h): pools are its own. Thread: the control
 * thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_TCP_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_TCP_H

#include "node/base/hashtable.h"
#include "node/control/routing/forward.h"
#include "node/control/routing/routing.h"
#include "proto/validate/port_route.h"

struct admin_change;
struct claim_write;
struct cert;
struct compile_store;
struct pool;
struct port_place;
struct route_table;

enum {
    TCP_RETRY_TICKS = 3, /* of routing_tcp_tick, between two tries to open a port */
    TCP_OWN_PORTS_MAX = 64,
    TCP_PORT_ROUTES_MAX = 256, /* that share one port */
};

/* spec.addresses with the route's first port. Empty: those of listen.tcp. */
struct tcp_addresses {
    struct addr *items;
    size_t count;
};

struct tcp_route_tls {
    const struct routing *routing;
    struct cert *cert;
    struct tcp_route *cert_prev, *cert_next;
};

/* One TcpRoute or UdpRoute object. */
struct tcp_route {
    const struct object *object;
    char *key; /* its kind and id */
    uint64_t claim_hlc;
    struct tcp_claims *claims;
    char *refusal; /* why this version cannot carry it out; NULL: it can */
    char *trouble; /* why it is not open here, or not on all addresses; NULL: it is */
    struct port_set *unavailable; /* the ports of a range that `trouble` is about; NULL: all */
    struct tcp_addresses addresses;
    struct tcp_route_tls *tls; /* NULL: it does not terminate TLS */
    bool admitted;
    bool protects;         /* routing_applications.c */
    char *claimed_by;      /* id of the route that has the port, or NULL */
    uint16_t claimed_port; /* the first that claimed_by has */
    uint64_t mask;         /* the shards that select it; 0 while there are none */
    bool active;           /* its pools count it as in force here; while there are Shards */
    struct tcp_route *prev, *next;
    UT_hash_handle hh; /* by key */
    uint32_t target_count;
    uint32_t pool_count;
    struct pool *pools[]; /* target_count of spec.to, then that of spec.nonTls */
};

/* One port or range, and the routes that name exactly that. */
struct tcp_claims {
    uint32_t key; /* the port key of the first port */
    struct port_span ports;
    uint64_t id; /* sorts by protocol, first port and last port */
    bool is_udp;
    struct tcp_route *routes; /* the oldest claim first */
    size_t route_count;
    bool open;                /* the data plane has it */
    bool troubled;            /* an admitted route has trouble */
    bool retry;               /* the trouble may pass */
    struct port_place *place; /* NULL: there are no Shards */
    struct tcp_claims *marked_next;
    bool marked;
    struct tcp_claims *prev, *next; /* in routing_tcp.ranges */
    UT_hash_handle hh;              /* by id */
};

/* A port that the node itself listens on, for the text of a conflict. */
struct tcp_own_port {
    uint32_t port;       /* a port key */
    const char *setting; /* static */
    bool is_for_dns;     /* the node uses it only while a DnsZone exists */
};

struct routing_tcp {
    struct tcp_route *routes;
    struct tcp_claims *claims;
    struct tcp_claims *ranges; /* those with more than one port */
    struct tcp_claims *marked;
    struct tcp_own_port own[TCP_OWN_PORTS_MAX];
    size_t own_count;
    size_t dns_zone_count;
    unsigned ticks;
    bool has_http3;        /* Settings.tls.http3 */
    bool ports_changed;    /* since the last egress_flush */
    bool may_have_trouble; /* false: no route has any, so the list need not be read */
};

/* The spec of a TcpRoute, or the same fields of a UdpRoute; see PORT_SPEC. */
#define tcp_spec(object) PORT_SPEC((object)->message->spec)

static inline struct pool *tcp_route_non_tls(const struct tcp_route *route)
{
    return route->pool_count > route->target_count ? route->pools[route->target_count] : NULL;
}

/* These step through the claims or routes that have any of the ports, from NULL to NULL. */
struct tcp_claims *tcp_claims_next(const struct routing *routing, struct port_span ports,
                                   bool is_udp, const struct tcp_claims *previous);
const struct tcp_route *tcp_route_next(const struct routing *routing, struct port_span ports,
                                       bool is_udp, const struct tcp_route *previous);

#define FOR_EACH_PORT_ROUTE(at, routing, ports, is_udp)                                            \
    for (const struct tcp_route *(at) = NULL;                                                      \
         ((at) = tcp_route_next((routing), (ports), (is_udp), at)) != NULL;)

/* Negative if `a` has the older claim. */
int tcp_route_compare_age(const struct tcp_route *a, const struct tcp_route *b);

/* Returns NULL if the index has no such route. */
struct tcp_route *tcp_route_find(const struct routing *routing, const struct kind *kind,
                                 const char *id);

/* As routing_change, of this kind. */
void routing_tcp_change(struct routing *routing, const struct object *now,
                        const struct object *before);

/* The node setting that uses this port, or NULL. */
const char *routing_own_setting(const struct routing_tcp *tcp, uint32_t port_key);
/* The same, including the use of listen.https for HTTP/3. */
const char *port_own_use(const struct routing *routing, uint16_t port, bool is_udp);
/* The same for a single port. It is NULL for a range, which only leaves such ports out. */
const char *claims_own_use(const struct routing *routing, const struct tcp_claims *claims);

/* Marks the UDP ports if the new Settings, which may be NULL, turn HTTP/3 on or off. */
void udp_routes_follow_settings(struct routing *routing, const struct object *settings);
void port_routes_follow_dns_zone(struct routing *routing, bool exists, bool existed);

/* Also marks all claims that are connected to these by overlaps. */
void tcp_claims_mark(struct routing *routing, struct tcp_claims *claims);

/* Orders the routes of marked ports by age. Call it before their claims are compared. */
void tcp_claims_sort(struct routing *routing);

/* Hand over what is marked; between the pools that gain and those that lose. */
void routing_tcp_flush(struct routing *routing);

/* Marks every port, because a proxy was attached or the owners have changed. */
void routing_tcp_mark_all(struct routing *routing);

/* Everything; nothing is handed over. */
void routing_tcp_deinit(struct routing *routing);

/* ---- routing_tcp_publish.c ---- */

/* Gives the admitted routes to the data plane. `group` has all claims on any of the ports. */
void tcp_claims_publish(struct routing *routing, struct tcp_claims *const *group, size_t count,
                        struct port_span ports);

/* ---- routing_tcp_claims.c ---- */

/* Free the items with mem_free. */
struct tcp_addresses tcp_addresses_of(const struct object *route);

/* Whether the route and a Listener want the same connections or datagrams. */
bool tcp_route_meets_listener(const struct routing *routing, const struct tcp_route *route,
                              const struct route_table *table);
/* The Listener or older route that keeps this one from its port, or NULL. Only the Listeners before
 * `end` count; NULL stands for all. */
const struct object *tcp_route_rival(const struct routing *routing, const struct tcp_route *route,
                                     const struct route_table *end);
/* Whether this new version of a stored route adds an address or port that another object has. */
bool tcp_route_joins_claim(const struct routing *routing, const struct claim_write *write,
                           const struct object *next);
/* RC_INVALID: the change makes an admitted route lose its claim by adding an address or port. */
MUST_CHECK int tcp_route_check_edit(const struct routing *routing, const struct claim_write *write,
                                    const struct admin_change *change, struct err_info *err);

/* Whether a port passes from `old` in the index `before` to `next` in the index `after`. */
bool tcp_route_succeeds(const struct routing *before, const struct tcp_route *old,
                        const struct routing *after, const struct tcp_route *next);

/* The admitted route for traffic to this address and port, or NULL. */
const struct tcp_route *tcp_route_at(const struct routing *routing, const struct addr *addr,
                                     bool is_udp);

/* Whether listen.tcp names the address, or has a wildcard for it and it is not loopback. */
bool tcp_address_is_default(const struct routing *routing, const struct addr *addr);
/* RC_INVALID: the route's writer may not listen there on this node. */
MUST_CHECK int tcp_route_check_addresses(const struct routing *routing,
                                         const struct tcp_route *route, struct err_info *err);

/* ---- routing_tcp_tls.c ---- */

void tcp_route_tls_add(struct routing *routing, struct tcp_route *route);
void tcp_route_tls_remove(struct routing *routing, struct tcp_route *route);
/* Marks the routes that inherit from Settings.tls. */
void tcp_routes_mark_tls(struct routing *routing);

/* What is wrong with the route's Certificate, such as "does not exist", or NULL. */
const char *tcp_route_certificate_error(const struct tcp_route *route);
/* Of the route or else of Settings. NULL: clients are not asked for a certificate. */
const Skein__ClientAuth *tcp_route_client_auth(const struct routing *routing,
                                               const struct tcp_route *route);
/* Whether nonTls would reach a target without the certificate that it requires. */
bool tcp_route_non_tls_bypasses(const struct routing *routing, const struct tcp_route *route);

/* The caller drops the policy and the target of the result, also after a failure. */
MUST_CHECK int tcp_route_compile_tls(const struct routing *routing, const struct tcp_route *route,
                                     struct compile_store *store, struct proxy_tcp_tls *ret_tls,
                                     struct err_info *err);

#endif
