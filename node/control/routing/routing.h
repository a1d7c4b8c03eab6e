/*
 * Keeps the data plane in step with the table of objects.
 *
 * An object that changes marks its host or its backend; routing_flush compiles what is marked, so
 * that a burst of changes costs each host once. Costs are those of the marked: the routes of a
 * host, the endpoints of a backend. Before a data plane is attached marks only gather. Thread: the
 * control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_H

#include "node/net/dns/resolver.h"
#include "node/proxy/api/proxy.h"
#include "proto/object.h"
#include "proto/validate/route_auth.h"

struct key_ring;
struct route;
struct routing;

struct routing *routing_new(void);

struct objects;

/* Call this before the first change, all of which must then come from this table. The index looks
 * up packed objects when it needs them. Without this call it keeps the pointers that it is given.
 */
void routing_use_objects(struct routing *routing, struct objects *objects);

/* routing_release frees the objects and the endpoints of idle pools that were loaded since the
 * mark. A loop over many routes, hosts or pools calls it after each. */
struct routing_mark {
    size_t objects;
    size_t pools;
};
struct routing_mark routing_mark(const struct routing *routing);
void routing_release(const struct routing *routing, struct routing_mark mark);

/* Release what the data plane lent (before proxy_free), then everything; the loop of
 * routing_observe runs on until what is under way there has ended. NULL is accepted. */
void routing_free(struct routing *routing);

/*
 * Check endpoints and keep names resolved on this loop from now on. Without this call no check runs
 * and an endpoint that is a name has no addresses. Before routing_attach; ops and ctx as in
 * resolver_new.
 */
void routing_observe(struct routing *routing, uv_loop_t *loop, const struct resolver_ops *ops,
                     void *ctx);

struct votes;

/* Share checks with other nodes from now on, on this loop; without this call each check is made
 * here. Before routing_attach; votes are borrowed until routing_share_stop, which comes before
 * routing_free and closes what is on the loop. */
void routing_share(struct routing *routing, uv_loop_t *loop, struct votes *votes);
void routing_share_stop(struct routing *routing);
/* Each turn of the loop, after routing_flush. Cheap when nothing is to be done. */
void routing_share_turn(struct routing *routing);

/* Make tokens for sticky cookies with the cluster's keys from now on; without this call there are
 * no sticky cookies. Those of the first two keys are understood. */
void routing_use_keys(struct routing *routing, const struct key_ring *ring);

/* Is there an endpoint whose name was not looked up to an end yet? O(backends). */
bool routing_is_resolving(const struct routing *routing);

/* Compile everything into this proxy and follow it from now on. Borrowed until routing_free. */
void routing_attach(struct routing *routing, struct proxy *proxy);
/* The same, but it compiles only the first slice. */
void routing_begin_attach(struct routing *routing, struct proxy *proxy);

/* `before` is what the table held (NULL: nothing), `now` what it holds; borrowed until they change.
 */
void routing_change(struct routing *routing, const struct object *now, const struct object *before);

/* Compile what is marked. Cheap when nothing is. */
void routing_flush(struct routing *routing);
/* Compiles for one slice of time. Until routing_is_flushing is false, the workers keep the previous
 * state, the status of routes is incomplete, and no write may be acknowledged. */
void routing_flush_slice(struct routing *routing);
/* The same for a caller that reads no status. Until the first call of the two above, it only begins
 * to resolve names, because routing_attach compiles everything anyway. */
void routing_flush_early(struct routing *routing);
bool routing_is_flushing(const struct routing *routing);

/* Counts the changes of objects after which the earlier routes may admit a request that is now
 * refused, or send it to an endpoint that is gone. */
uint64_t routing_withdrawals(const struct routing *routing);

/* The source of the objects, which may pause in the middle of a write. The index then counts as
 * flushing and publishes nothing, and routing_flush calls `complete` first. */
struct routing_source {
    bool (*is_paused)(void *ctx);
    void (*complete)(void *ctx);
    /* Passes the result of objects_update_next to routing_change and to the modules. */
    void (*update_next)(void *ctx);
    void *ctx;
};
void routing_use_source(struct routing *routing, struct routing_source source);

/* ---- owners, with Shards (routing_shards.h) ---- */

struct forward;
struct owner_view;

/* Who hands on what others own; without this call such hosts are not there. Before routing_attach;
 * borrowed until routing_free. */
void routing_use_forward(struct routing *routing, struct forward *forward);

/* Members have changed. Borrowed until the next call, or routing_free. */
void routing_set_owners(struct routing *routing, const struct owner_view *view);

/* How long what was owned is served on after a move; 5 s without this call. */
void routing_shards_leave(struct routing *routing, uint64_t leave_ms);

/* Let hosts begin and end to be served here at their rate; every 50 ms or so while it returns
 * true, or routing_shards_moving does. Follow with routing_flush. */
bool routing_shards_turn(struct routing *routing, uint64_t now_ms);
bool routing_shards_moving(const struct routing *routing);

/* About once a second: what was served on demand ends. */
void routing_shards_tick(struct routing *routing);

/* The node is about to go: what it serves, it serves to the end; or not any more. */
void routing_shards_keep(struct routing *routing, bool keeps);

/* Equal on nodes that place hosts alike. */
uint64_t routing_owners_hash(const struct routing *routing);

/* Prometheus text of Shards, appended. */
void routing_shards_metrics(const struct routing *routing, struct buf *out);

/* forward_ops: serve it here for a while although others own it. */
int routing_demand_host(struct routing *routing, const char *name);
int routing_demand_tcp(struct routing *routing, uint32_t port_key);

/* Adds the ports of the ranges that are open here, except the node's own. The index is is_udp. */
void routing_range_ports(const struct routing *routing, struct port_set ports[2]);

/* What the index knows of one host of a Route. */
struct routing_route_view {
    bool admitted;
    const char *claimed_by; /* the route that has its place, when not admitted; borrowed */
    const struct host_denial *denial; /* NULL unless Settings.admission denies the host */
    const char *kind_text;            /* how, when it is not by host and path; borrowed */
    const char *heir;    /* another namespace's route that gets the host after it; borrowed */
    const char *refusal; /* why this version answers 503 for it; NULL: it does not; borrowed */
    const char *warning; /* what is wrong with its TLS; NULL: nothing; borrowed */
    bool needs_default_certificate;
    size_t target_count;
    bool missing[PROXY_TARGETS_MAX + ROUTE_SERVICES_MAX]; /* per target: there is no such Backend */
};
/* `route` is a result of route_entry. Flush first. */
void routing_route_view(const struct routing *routing, const struct route *route,
                        struct routing_route_view *ret_view);

/* The same of one TcpRoute or UdpRoute. */
struct routing_tcp_view {
    bool admitted;
    bool open;               /* this node listens on its port */
    const char *claimed_by;  /* the route that has the port, when not admitted; borrowed */
    uint16_t claimed_port;   /* the first one that it has of a range; else 0 */
    const char *refusal;     /* why this version does not serve it; NULL: it does; borrowed */
    const char *trouble;     /* why the port is not open, or the route not in force; borrowed */
    const char *certificate; /* the id of its Certificate, or NULL; borrowed */
    const char *certificate_error; /* such as "does not exist"; NULL: it is valid */
    bool non_tls_missing;
    bool non_tls_bypasses; /* nonTls is off, because it would bypass required mTLS */
    size_t target_count;
    bool missing[PROXY_TARGETS_MAX];
};
/* False: it has no valid port. Flush first. */
bool routing_tcp_view(const struct routing *routing, const struct object *object,
                      struct routing_tcp_view *ret_view);

/* About once a second: ports that could not be opened are tried again. */
void routing_tcp_tick(struct routing *routing);

/* Flush first. */
bool routing_has_https_listener(const struct routing *routing);

/* About once a second: certificates that have become valid, or have expired, are chosen anew. */
void routing_certs_tick(struct routing *routing);

/* The node itself listens here; setting is static. For the text of a conflict. */
void routing_tcp_own_port(struct routing *routing, uint16_t port, const char *setting);
/* The same for a UDP port, which no UdpRoute gets. */
void routing_udp_own_port(struct routing *routing, uint16_t port, const char *setting);
/* The same for both protocols, but only while a DnsZone exists. */
void routing_dns_own_port(struct routing *routing, uint16_t port);

/* Of one backend (by "namespace/name"), O(its endpoints). */
struct routing_pool_view {
    size_t ready_backups; /* included in `ready` */
    bool exists;
    const char *refusal; /* why this version does not use it; NULL: it does; borrowed */
    size_t routes;       /* mentions in routes */
    size_t endpoints;    /* Endpoint objects */
    size_t ready;        /* of them: take new requests, as far as checks know */
    size_t draining;
    size_t down;        /* found down by checks, or names without an address */
    size_t unresolved;  /* names whose last look-up failed */
    size_t offering;    /* neither disabled nor malformed */
    size_t lacking;     /* addresses that too few trusted nodes look at: they keep their verdict */
    size_t degraded;    /* nodes that doubt their checks, of those that look at this backend */
    size_t truncated;   /* names with RESOLVER_ADDRS_MAX addresses: any further ones are unused */
    bool panic;         /* this node also uses endpoints that are down */
    uint32_t usable;    /* addresses that this node balances over */
    uint32_t available; /* of them: neither down nor ejected */
};
bool routing_pool_view(const struct routing *routing, const char *id,
                       struct routing_pool_view *ret_view);

/* Of one certificate (by object id). Flush first. */
struct routing_cert_view {
    const struct tls_cert_info *info; /* NULL: it cannot be used */
    const char *fault;                /* why; borrowed */
    size_t routes;                    /* that are served with it */
};
bool routing_cert_view(const struct routing *routing, const char *id,
                       struct routing_cert_view *ret_view);

/* The id of the default certificate that Settings name and that is not there; NULL: all is well. */
const char *routing_missing_standard(const struct routing *routing);

/* Why this node could not activate Settings, or NULL. Borrowed. */
const char *routing_settings_error(const struct routing *routing);

/* Whether there is a Backend object of this id. */
bool routing_has_backend(const struct routing *routing, const char *id);

enum { ROUTING_TEXT_MAX = 320 };

struct routing_health {
    enum proxy_health health;
    uint64_t since_wall_ms;         /* 0: not known */
    char message[ROUTING_TEXT_MAX]; /* why, or ""; for people */
    bool owner_panics;              /* down, but its owner is in panic mode and still uses it */
};

/* Of one endpoint (by object id). */
struct routing_endpoint_view {
    struct routing_health health; /* of a name: of all its addresses together */
    bool is_name;
    size_t address_count; /* of a name */
};
bool routing_endpoint_view(const struct routing *routing, const char *id,
                           struct routing_endpoint_view *ret_view);

/* One address of an endpoint that is a name; idx < address_count, and nothing has changed since. */
void routing_endpoint_address(const struct routing *routing, const char *id, size_t idx,
                              struct addr *ret_addr, struct routing_health *ret_health);

/* What one checker says of an endpoint whose checks are shared. */
struct routing_observer {
    const char *name;             /* borrowed */
    struct routing_health health; /* UNKNOWN: it has not looked yet */
    bool degraded;                /* it doubts itself: this does not count */
};
/* The idx-th over all addresses of an endpoint; ret_addr is which. False: there are no more. */
bool routing_endpoint_observer(const struct routing *routing, const char *id, size_t idx,
                               struct addr *ret_addr, struct routing_observer *ret_observer);

/* Prometheus text of Certificates, appended. */
void routing_certs_metrics(const struct routing *routing, struct buf *out);

/* Prometheus text of checks, verdicts and names, appended. */
void routing_metrics(const struct routing *routing, struct buf *out);
void routing_unsupported_metrics(const struct routing *routing, struct buf *out);

#endif
