/*
 * The part of the routing index (routing_int.h) that stands for Backends and their Endpoints.
 *
 * A pool is idle if no route that this node serves, and no TcpRoute or UdpRoute, uses it. An idle
 * pool has no endpoint nodes and no backend in the data plane. The functions below load them on
 * demand, until routing_release. Thread: the control thread.
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_POOL_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_POOL_H

#include "node/base/defs.h"
#include "node/base/hashtable.h"
#include "node/control/routing/routing.h"
#include "node/control/routing/routing_share.h"

/* What makes the changes of a large pool cheap. */
struct node_extra {
    UT_hash_handle hh; /* by id */
    struct endpoint_node *node;
    const struct object *object;
    bool has_tokens; /* those of the node's addr are known */
    uint8_t token[PROXY_TOKEN_BYTES];
    uint8_t old_token[PROXY_TOKEN_BYTES];
};

struct endpoint_node {
    struct node_extra *extra; /* NULL only for the first nodes of a pool */
    struct pool *pool;
    char *host;                        /* of a name, else NULL */
    struct resolver_watch *watch;      /* of a name that is in use */
    struct endpoint_node *prev, *next; /* in pool->nodes */
    struct addr addr;                  /* unset: it is a name or a socket; see node_addr */
    uint16_t port;                     /* of a name */
    uint8_t written_by;                /* metadata.writtenBy */
    bool name_failing : 1;             /* its last look-up failed, and the log says so */
    bool is_unsupported : 1;           /* it has restrictions of a newer version */
    bool is_disabled : 1;
    bool is_drained : 1; /* it has an EndpointDrain */
    bool is_demoted : 1; /* it counts as a backup, because its agent is lost */
    bool has_check : 1;  /* its spec has a healthCheck */
    bool is_socket : 1;  /* its id ends with the address */
    char id[];
};

/* Reads both spellings: an EndpointDrain, and `state: Drain` in the endpoint's spec. */
static inline bool endpoint_node_drains(const struct endpoint_node *node,
                                        const Skein__EndpointSpec *spec)
{
    return node->is_drained || spec->state == SKEIN__ENDPOINT_SPEC__STATE__Drain;
}

/* One address of a pool under active checks. */
struct watched {
    struct pool *pool;
    struct endpoint_addr addr;    /* a copy; see watched_key */
    char *host;                   /* what checks call it; NULL: the address */
    struct check_spec *check;     /* a reference: the pool's, or the endpoint's own */
    struct prober_target *target; /* NULL: this node does not look at it */
    struct share_watch share;
    enum proxy_health told; /* the verdict that the data plane has */
    bool wanted;            /* scratch of checks_sync */
    UT_hash_handle hh;
};

/* What a pool offers: its endpoints with names replaced by their addresses. */
struct pool_expansion {
    struct proxy_endpoint *endpoints;
    struct endpoint_node **nodes; /* whom each address stands for */
    size_t count;
};

/* Of a pool that has a problem, TLS or active checks. */
struct pool_extra {
    char *refusal;          /* why this version cannot carry the object out */
    char *activation_error; /* why the data plane rejected the endpoints, or NULL */

    struct tls_target *target; /* what spec.tls describes, enabled or not; NULL: nothing */
    char *target_fault;        /* why there is none although it does; NULL: there is */
    struct cert *own;          /* what endpoints are shown; NULL: none */
    struct pool *own_prev, *own_next;

    struct pool_egress *egress;       /* routing_egress.c; NULL: no address is in the cluster */
    struct probe_route *probe_routes; /* routing_probe_tls.c: Reencrypt and Passthrough routes */

    struct check_spec *check; /* NULL: no active checks */
    struct share_pool share;  /* with check */
    struct watched *watched;
    size_t verdicts[PROXY_HEALTH_DOWN + 1]; /* of `watched`, by told */
    struct pool *checked_prev, *checked_next;
};

struct pool {
    struct routing *routing;
    const struct object *held;   /* NULL: pool_object looks it up */
    struct pool_extra *extra;    /* never NULL, but read-only until pool_extend */
    struct backend *backend;     /* NULL while it is idle, and before a proxy is attached */
    struct endpoint_node *nodes; /* complete if is_loaded; see pool_endpoints */
    void *routes;                /* routing_pool.c */
    struct pool_application *application; /* routing_applications.c; may be NULL */
    struct pool *marked_next;
    uint64_t created_hlc;    /* of the Backend */
    uint64_t sampled_shards; /* scratch of failover/endpoint_sample.c */
    UT_hash_handle hh;
    uint32_t users; /* the object, the endpoints and the mentions in routes */
    uint32_t endpoint_count;
    uint32_t name_count; /* of `nodes`: DNS names */
    uint32_t route_count;
    uint32_t repeat_count; /* the part of route_count that is of further entries of a Route */
    uint32_t tcp_count;    /* the part of it that is of TcpRoutes and UdpRoutes */
    uint32_t active_count; /* mentions in routes that are compiled here, while there are Shards */
    uint8_t written_by;    /* this and the next six describe the Backend */
    bool exists : 1;       /* false: a missing backend */
    bool has_tls : 1;
    bool has_check : 1;
    bool denies_local : 1;
    bool has_nameservers : 1;
    bool waf_only : 1;
    bool is_udp : 1;
    bool keeps_port : 1;      /* it has clientPorts */
    bool sets_wait : 1;       /* pools_longest_wait_ms has to read the Backend */
    bool target_stale : 1;    /* the object, or its certificate, has changed */
    bool starts_down : 1;     /* it has a check with startDown */
    bool is_shared : 1;       /* routing_pool.c */
    bool had_names : 1;       /* an endpoint is or was a DNS name */
    bool had_sockets : 1;     /* or a Unix socket */
    bool resolves_always : 1; /* routing_applications.c needs its addresses on every node */
    bool is_finishing : 1;    /* in routing_shards.finishing */
    bool is_counted : 1;      /* scratch of host_endpoint_bytes */
    bool marked : 1;
    bool is_loaded : 1;
    bool is_listed : 1; /* in routing->loaded_pools, which counts as a user */
    char name[];        /* namespace/backend */
};

/* Returns NULL if the index has no such pool. */
struct pool *pool_named(const struct routing *routing, const char *name);

/* Find or make; one user more, or less. */
struct pool *pool_use(struct routing *routing, const char *name);
void pool_release(struct routing *routing, struct pool *pool);
/* Drops a pool that has no user and is off the list of marks. */
void pool_free(struct routing *routing, struct pool *pool);

/* Makes pool->extra writable, and returns it. */
struct pool_extra *pool_extend(struct pool *pool);
bool pool_is_extended(const struct pool *pool);

/* Have the pool show this certificate (namespace/name) to endpoints; NULL: none. */
void pool_show(struct routing *routing, struct pool *pool, const char *id);

/* NULL for a missing backend. */
const struct object *pool_object(const struct pool *pool);
const struct object *endpoint_object(const struct endpoint_node *node);

/* How long the settings of these Backends let a request wait. A non-owner must allow for that. */
uint32_t pools_longest_wait_ms(struct pool *const *pools, size_t count);

bool pool_is_idle(const struct pool *pool);
struct endpoint_node *pool_endpoints(const struct pool *pool);
struct endpoint_node *endpoint_find(const struct routing *routing, const char *id);
/* The same without loading its pool. */
struct endpoint_node *endpoint_find_loaded(const struct routing *routing, const char *id);
/* NULL before a proxy is attached. */
struct backend *pool_backend(const struct pool *pool);

/* Loads the pool. If it is idle, routing_release unloads it. */
void pool_load(struct pool *pool);
/* Does the work of pool_load for at most `limit` more endpoints. True: none is left. */
bool pool_load_part(struct pool *pool, uint32_t limit);

/* As routing_change, of these kinds. */
void pools_backend_change(struct routing *routing, const struct object *now,
                          const struct object *before);
void pools_endpoint_change(struct routing *routing, const struct object *now,
                           const struct object *before);
void pools_deinit(struct routing *routing);

/* ---- routing_drains.c: EndpointDrains, which may come before their Endpoints ---- */

/* Takes a change of an EndpointDrain, as routing_change does. */
void drains_change(struct routing *routing, const struct object *now, const struct object *before);

/* The EndpointDrain of an Endpoint, or NULL. */
const struct object *drains_find(const struct routing *routing, const char *id);

/* Makes an endpoint a backup, or ends that. */
void drains_demote(struct routing *routing, const char *id, bool is_demoted);
bool drains_is_demoted(const struct routing *routing, const char *id);

void drains_clear(struct routing *routing);

static inline const Skein__EndpointSpec *endpoint_spec(const struct object *object)
{
    return (const Skein__EndpointSpec *)object->message->spec;
}

static inline const Skein__BackendSpec *pool_spec(const struct pool *pool)
{
    return pool->exists ? (const Skein__BackendSpec *)pool_object(pool)->message->spec : NULL;
}

/* Does the pool have anything to offer? Else it is a missing backend, or one that is refused. */
static inline bool pool_serves(const struct pool *pool)
{
    return pool->exists && pool->extra->refusal == NULL && pool->extra->target_fault == NULL;
}

/*
 * Finds the routes that mention a pool without a scan of all routes. A pool with one route costs
 * one pointer.
 */

struct pool;
struct route;

/* Call these while the route holds its pools. */
void pool_routes_add(struct route *route);
void pool_routes_remove(const struct route *route);

/* Visits each entry of a Route once, in the order of indexing, until `visit` returns false. */
void pool_routes_each(const struct pool *pool, bool (*visit)(void *arg, const struct route *route),
                      void *arg);

#endif
