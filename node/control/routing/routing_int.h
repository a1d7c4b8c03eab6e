/*
 * The index between objects and the data plane, shared by the files of routing.
 *
 *   Route object -- route -- host: all routes of one host are admitted together, then handed over.
 *   Backend, Endpoint objects -- pool: one per backend name that an object or a route mentions. A
 * pool without a Backend object is a missing backend: it exists in the data plane without
 * endpoints.
 *
 * A pool lives while it has an object, an endpoint or a route that mentions it (users > 0).
 */
#ifndef SKEIN_NODE_CONTROL_ROUTING_ROUTING_INT_H
#define SKEIN_NODE_CONTROL_ROUTING_ROUTING_INT_H

#include "node/base/hashtable.h"
#include "node/base/log.h"
#include "node/control/compile/host_policy.h"
#include "node/control/compile/token.h"
#include "node/control/compile/unsupported.h"
#include "node/control/routing/routing.h"
#include "node/control/routing/routing_applications.h"
#include "node/control/routing/routing_certs.h"
#include "node/control/routing/routing_domains.h"
#include "node/control/routing/routing_listeners.h"
#include "node/control/routing/routing_lists.h"
#include "node/control/routing/routing_pool.h"
#include "node/control/routing/routing_shards.h"
#include "node/control/routing/routing_share.h"
#include "node/control/routing/routing_tcp.h"
#include "node/control/routing/routing_tenants.h"
#include "node/health/prober.h"

#include <utlist.h>

/* Nodes hold a route and a host for every site of the cluster, also for those that others own: what
 * few of them need has memory of its own. */
struct route {
    const char *id; /* the text of route_tls_lead follows */
    union {
        const struct object *held;     /* see route_object */
        const struct routing *routing; /* with is_packed, unless is_pinned */
    };
    struct host *host;
    struct route_extra *extra; /* NULL: nothing of it; see route_extra */
    uint64_t mask;             /* the shards that select it; 0 while there are none */
    uint64_t tls_hlc;          /* age of its claim on the TLS mode; set by admission */
    struct route *prev, *next; /* in host->routes */
    UT_hash_handle hh;         /* by object id */
    bool is_packed : 1;
    bool is_pinned : 1; /* see route_set_pinned */
    bool admitted : 1;
    bool terminates_tls : 1;
    bool is_stream : 1;
    bool requires_tls : 1; /* with terminates_tls: it refuses plaintext requests */
    bool has_client_auth : 1;
    bool has_on_demand : 1;
    bool passes_tokens : 1; /* see route_passes_tokens */
    bool refused : 1; /* this version cannot carry out the route or an object that it depends on */
    bool is_foreign : 1;         /* the host belongs to another namespace, and the log says so */
    bool active : 1;             /* its pools count it as compiled here; while there are Shards */
    bool tls_lost : 1;           /* its policy is not the host's */
    bool is_new_restriction : 1; /* it has set has_new_restriction of its host */
    bool is_withheld : 1; /* no Shard selects it, but it takes its requests and refuses them */
    enum proxy_exposure exposure : 2; /* on this node */
    uint8_t extent;                   /* enum match_extent; EXTENT_EXACT unless it is refused */
    uint8_t excluded;                 /* BUILTIN_HTTP or BUILTIN_HTTPS if it is not served there */
    uint8_t target_count;
    uint16_t pool_count;
    struct pool *pools[]; /* target_count of spec.to, then those of route_services */
};

/* Of a route that is not served as it is written, or that has TLS of its own. */
struct route_extra {
    char *refusal;     /* why the route itself is refused, or NULL; see route_refusal */
    char *claimed_by;  /* id of the route that has the claim, or NULL */
    char *kind_text;   /* how it lost the host, when not by its path; NULL: it did not */
    char *heir;        /* id of another namespace's route that gets the host after this one */
    char *tls_warning; /* for people, or NULL */
    struct cert *cert; /* that it names; NULL: none */
    uint64_t cert_hlc; /* age of its claim on the certificate; set by admission */
    struct route *cert_prev, *cert_next;
    struct route *table_prev, *table_next;
    struct route *sibling;         /* the next entry of the same Route; see routing_hosts.h */
    uint32_t host_number;          /* 0, or the position in spec.aliases counted from 1 */
    bool is_repeat;                /* another route has this one as its sibling */
    struct tls_target *target;     /* Reencrypt */
    struct route_demands *demands; /* routing_applications.c */
};

struct host {
    struct route *routes;
    struct host *marked_next;
    struct route_table *table; /* NULL: listen.http and listen.https */
    uint64_t wait_deadline_ms; /* 0: it waits for no names */
    struct host_tls *tls;      /* NULL: it terminates none */
    struct host_place *place;  /* NULL: there are no Shards */
    UT_hash_handle hh;         /* by name */
    uint32_t route_count;
    uint32_t tls_route_count; /* with terminates_tls */
    bool marked;
    bool served;                  /* the data plane has rules of it */
    bool is_split;                /* it is in PROXY_TABLE_HTTP and PROXY_TABLE_HTTPS */
    bool has_local_copy;          /* see proxy_on_demand.h */
    bool has_new_restriction : 1; /* a restricting route may take the requests of other routes */
    bool is_urgent : 1;       /* a restriction has changed, so the host does not wait for names */
    bool may_be_shared : 1;   /* it has had routes of several namespaces at one time */
    bool is_followed : 1;     /* domains_flush has seen its last mark */
    bool proves_too_much : 1; /* see routing_domains.h; its Stream routes are refused */
    char name[];
};

/* With terminates_tls: the start of the route's paths (path_lead.h), without decoding the Route. */
static inline const char *route_tls_lead(const struct route *route)
{
    return route->id + strlen(route->id) + 1;
}

/* Of a host that terminates TLS: Settings and certificates matter to it. */
struct host_tls {
    struct cert_shown *shown; /* what it shows, the first choice first; NULL: the default one */
    size_t shown_count;
    struct host_family *family; /* NULL: it has no domain above it */
    struct host *family_prev, *family_next;
};

/* Pools that gain endpoints come before the hosts that will use them, and those that lose come
 * after the hosts that used them, so that a change of both leaves no moment without endpoints. */
enum flush_stage {
    FLUSH_IDLE = 0,
    FLUSH_PLACEMENT,
    FLUSH_APPLICATIONS,
    FLUSH_GAINING_POOLS,
    FLUSH_HOSTS,
    FLUSH_COMMIT,
    FLUSH_DENIED_POOLS,
    FLUSH_FINISHED_POOLS,
    FLUSH_LOSING_POOLS,
    FLUSH_END,
};

/* A flush that may pause between two hosts or pools. */
/* The routes of a large host, decoded and pinned in the slices before it is compiled. */
struct host_preparation {
    const struct host *host; /* NULL: none */
    struct route *next;
    struct prepared_route *routes;
    size_t count;
    size_t size;
};

struct flush_progress {
    enum flush_stage stage;
    bool has_paused;
    bool has_news; /* something was marked during the pause, so the stages begin again */
    struct host *skipped_hosts; /* these stay marked, and return to the marks after the stage */
    struct pool *skipped_pools;
    size_t compiled;    /* routes, hosts and pools, in all slices */
    size_t pause_count; /* the slice ends once `compiled` and the clock have reached these */
    uint64_t pause_ms;
    struct host_preparation preparation;
};

struct routing {
    const struct routing *live; /* in a preview (impact/preview.c): the real index */
    struct routing_source source;
    struct proxy *proxy;
    struct route *routes;
    struct host *hosts;
    struct pool *pools;
    struct json_t *unadmitted;   /* routing_unadmitted.c; NULL: not collected */
    struct json_t *failed_pools; /* see routing_note_failure; NULL: none */
    /* The set of routes with client_limits_of, or NULL. A key is a letter for the position in
     * `kinds`, counted from 'A', and then the id. */
    struct json_t *limited_routes;
    struct node_extra *node_extras;
    size_t node_count;       /* of the loaded pools */
    struct objects *objects; /* NULL: the index holds pointers to all objects */
    const struct kind *route_kind, *backend_kind, *endpoint_kind; /* with `objects` */
    struct pool **loaded_pools; /* a stack of idle pools that routing_release unloads */
    size_t loaded_pool_count, loaded_pool_size;
    struct endpoint_drain *drains; /* routing_drains.c */
    struct json_t *demoted;        /* routing_drains.c: a set of ids, or NULL */
    struct routing_tcp tcp;
    struct route_tables tables;
    struct routing_shards sharding;
    struct host *marked_hosts;
    struct pool *marked_pools;
    struct flush_progress flush;
    const struct object *settings;
    struct unsupported unsupported;
    struct routing_lists lists;
    struct routing_tenants tenants;
    struct routing_domains domains;
    struct routing_applications applications;
    struct changed_grant *changed_grants;   /* routing_grants.c */
    struct outdated_route *outdated_routes; /* see grants_update_next */
    uint64_t withdrawals;                   /* see routing_withdrawals */
    struct dropped_pool *dropped_pools;     /* routing_revoke.c */
    bool blockers_changed;    /* an unsupported object may have opened or closed any route */
    bool objects_changed;     /* since the last flush */
    bool is_deferring;        /* in routing_flush_early */
    bool has_deferred;        /* hosts and pools have lost their marks to it */
    bool is_read;             /* routing_flush has been called */
    struct pool *recent_pool; /* see pool_use */
    bool settings_marked;
    bool hosts_shared;  /* routes of several namespaces may have paths of one host */
    bool wildcards_own; /* Settings.admission.wildcardOwnsSubdomains */
    struct wildcard_owner *wildcard_owners;
    char *settings_error; /* why the data plane rejected Settings, or NULL */
    struct certs certs;
    struct host_family *families;
    struct tls_policy *tls_policy; /* of Settings; NULL before a proxy is attached */
    bool tickets_off;
    bool tls_marked; /* the standard certificate has changed */
    struct token_keys tokens;
    bool hosts_restricted; /* Settings.admission denies some hosts */
    uint8_t *defaults_key; /* the packed part of Settings that pools depend on */
    size_t defaults_key_len;

    struct prober *prober;     /* NULL: routing_observe was not called */
    struct resolver *resolver; /* the same */
    struct egress *egress;     /* routing_egress.c; NULL until it is first needed */
    struct pool *checked_pools;
    struct share *share; /* checks are shared with other nodes; NULL: they never are */
    bool hosts_wait;     /* some marked hosts wait for names */
    /* What the owners report of an endpoint that this node does not probe. May be NULL. */
    bool (*owner_health)(void *ctx, const char *id, struct routing_health *ret_health);
    void *owner_health_ctx;
    /* Whether the address of a new endpoint has just passed the probes of a deployment, or NULL. */
    bool (*has_passed)(void *ctx, const char *id, const struct endpoint_addr *addr);
    void *has_passed_ctx;
    /* Learns that the routes of a host, or their admission, may change in the next flush. */
    void (*on_host_marked)(void *ctx, const char *name);
    void *on_host_marked_ctx;
    struct log_limit health_log;
    struct log_limit name_log;
    size_t foreign_count;  /* routes that lost their host to another namespace since last told */
    char *foreign_example; /* the first of them */
    struct log_limit foreign_log;
};

static inline const Skein__RouteSpec *route_spec(const struct object *object)
{
    return (const Skein__RouteSpec *)object->message->spec;
}

/* Whether the route has a rule for any of these protocols. */
static inline bool route_takes_requests(const struct route *route, unsigned protocols)
{
    return (route->admitted || route->is_withheld) && (route->excluded & protocols) != protocols;
}

/* ---- routing.c: the index ---- */

const struct object *route_object(const struct route *route);

/* Keeps the Route decoded while it is in the index, or ends that. Only with routing->objects. */
void route_set_pinned(struct routing *routing, struct route *route, bool is_pinned);

/* Drops a host that has no route and is off the list of marks. */
void host_free(struct routing *routing, struct host *host);
void mark_pool(struct routing *routing, struct pool *pool);

/* The pools of a route's spec.to, in order, and what they are given back with. */
void pools_use(struct routing *routing, const struct object *object, Skein__Target *const *to,
               struct pool **ret_pools, size_t count);
void pools_release(struct routing *routing, struct pool *const *pools, size_t count);

/* The id of a serving Route that `auth` would close because it passes tokens on, or NULL. */
const char *routing_find_exposing_route(const struct routing *routing,
                                        const Skein__AdminAuth *auth);

/* Why a route is refused, for itself or for an object that it depends on. NULL: it is not. */
const char *route_refusal(const struct routing *routing, const struct route *route);
const char *tcp_route_refusal(const struct routing *routing, const struct tcp_route *route);
/* A route that no Shard selects keeps its claims while an unsupported Shard may select it. */
bool route_may_be_selected(const struct routing *routing, uint64_t mask);
/* Frees one route or host in advance of routing_free, which alone may follow. Returns
 * false if none is left. */
bool routing_free_next(struct routing *routing);

/* Must run before a route leaves the prepared host. */
void host_preparation_end(struct routing *routing);

void mark_host(struct routing *routing, struct host *host);

/* To read; all zero when there is nothing. */
const struct route_extra *route_extra(const struct route *route);
/* To write; it stays until the route goes. */
struct route_extra *route_extend(struct route *route);
/* Why the route is not served; the text is the route's from now on. */
void route_refuse(struct route *route, char *refusal);

/* ---- routing_prompts.c ---- */

/* Appends a Backend to failed_pools, the ordered set that traffic/sick_endpoints.c examines. */
void routing_note_failure(struct routing *routing, const char *backend);

/* ---- routing_compile.c ---- */

/* Counts one item of the current flush, or returns false if the slice is over. */
bool flush_takes_item(struct routing *routing);

/* ---- routing_revoke.c: changes that may refuse requests in progress ---- */

/* Where a route is served, and which pools it uses. Valid until the next flush. */
struct route_reach {
    struct host **hosts;
    size_t host_count;
    struct pool **pools;
    size_t pool_count;
};

/* Call these before and after a change of the index. The second frees the result of the first. */
struct route_reach revoke_prepare(const struct routing *routing, const struct object *before);
void revoke_change(struct routing *routing, const struct object *now, const struct object *before,
                   struct route_reach *had);
/* Call this before the marked hosts and ports are compiled. */
void revoke_flush(struct routing *routing);
void revoke_clear(struct routing *routing);

/* ---- routing_wildcards.c: exact hosts that a wildcard reserves ---- */

/* Marks the hosts below each marked wildcard whose oldest claim changed. Returns whether there was
 * such a wildcard, in which case the call costs O(hosts). */
bool wildcards_flush(struct routing *routing);
void wildcards_clear(struct routing *routing);

/* The id of the wildcard route whose namespace alone may use this host, or NULL. */
const char *wildcard_reserving(const struct routing *routing, const struct host *host);

/* ---- routing_names.c: endpoints and their addresses ---- */

/* Take the address or the name from the object; the node is new. */
void node_address(struct endpoint_node *node);
/* The opposite, before the node goes. */
void node_forget(struct endpoint_node *node);

/* Weight and state; false: it takes no requests (disabled, or malformed). addr is left unset. */
bool node_offers(const struct endpoint_node *node, struct proxy_endpoint *ret_endpoint);

/* Open, change and close the watches of the pool's names. */
void names_sync(struct routing *routing, struct pool *pool);

/* Are names that are looked up for the first time all that it has? */
bool pool_is_resolving(const struct pool *pool);

/* The endpoint_count endpoints, in the order of balance First if the pool has that (mem_free). */
struct endpoint_node **pool_ordered_nodes(const struct pool *pool);
/* mem_free both arrays. */
void pool_expand(const struct pool *pool, struct pool_expansion *ret_expansion);

/* The addresses of a name as it stands, with its port; at most cap. */
size_t node_name_addresses(const struct endpoint_node *node, struct addr *ret_addrs, size_t cap);

/* The endpoint's address, or those of its name; none if it takes no requests. */
size_t node_offered_addresses(const struct endpoint_node *node,
                              struct endpoint_addr addrs[RESOLVER_ADDRS_MAX]);
/* The same, also if the endpoint is disabled. */
size_t node_addresses(const struct endpoint_node *node,
                      struct endpoint_addr addrs[RESOLVER_ADDRS_MAX]);
/* The address of an endpoint that is not a name. Its texts last until the next change. */
struct endpoint_addr node_addr(const struct endpoint_node *node);

/* ---- routing_checks.c: active checks ---- */

/* Begins, changes and ends the checks of the pool's addresses, and marks those in the expansion
 * that are down. Call it before backend_set. O(addresses). */
void checks_sync(struct routing *routing, struct pool *pool,
                 const struct pool_expansion *expansion);
/* End them all. The data plane is not told. */
void checks_drop(struct routing *routing, struct pool *pool);

/* Begin to look at it, believing this; it is not looked at yet. See prober_seed. */
void watched_look(struct watched *watched, enum check_vote vote, uint64_t delay_ms,
                  uint32_t floor_ms);
void watched_unlook(struct watched *watched);
/* Make the verdict anew and tell the data plane. True: time alone may change it. */
bool watched_settle(struct watched *watched);

/* Whether an address with this verdict counts as down. */
static inline bool pool_counts_down(const struct pool *pool, enum proxy_health health)
{
    return health == PROXY_HEALTH_DOWN || (health == PROXY_HEALTH_UNKNOWN && pool->starts_down);
}

/* NULL: it is not checked. */
struct watched *pool_find_watched(const struct pool *pool, const struct endpoint_addr *addr);

/* NULL without a Settings object. */
static inline const Skein__SettingsSpec *settings_spec_of(const struct routing *routing)
{
    return routing->settings != NULL ? (const Skein__SettingsSpec *)routing->settings->message->spec
                                     : NULL;
}

static inline const Skein__SettingsTls *settings_tls_of(const struct routing *routing)
{
    const Skein__SettingsSpec *spec = settings_spec_of(routing);
    return spec != NULL ? spec->tls : NULL;
}

static inline Skein__RouteTls__Termination route_termination(const struct route *route)
{
    const Skein__RouteTls *tls = route_spec(route_object(route))->tls;
    return tls != NULL && tls->has_termination ? tls->termination
                                               : SKEIN__ROUTE_TLS__TERMINATION__None;
}

#endif
