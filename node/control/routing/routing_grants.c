/*
 * References to Backends of other namespaces; see routing_grants.h.
 */
#include "node/control/routing/routing_grants.h"

#include "node/base/mem.h"
#include "node/control/compile/admission.h"
#include "node/control/routing/routing_pool.h"

#include <string.h>

/* A Backend whose allowNamespaces, wafOnly, use of UDP or use of clientPorts has changed since the
 * last flush. */
struct changed_grant {
    UT_hash_handle hh;
    bool by_use; /* before or after, access depends on what refers to it */
    char id[];
};

static const Skein__BackendSpec *spec_of(const struct object *backend)
{
    static const Skein__BackendSpec empty = SKEIN__BACKEND_SPEC__INIT;
    return backend != NULL && backend->message->spec != NULL
               ? (const Skein__BackendSpec *)backend->message->spec
               : &empty;
}

enum backend_use { USE_HOST, USE_TCP, USE_WAF, USE_UDP };

static enum backend_use use_by(const struct object *route)
{
    if (!kind_is_port_route(route->kind)) {
        return USE_HOST;
    }
    return kind_is_udp_route(route->kind) ? USE_UDP : USE_TCP;
}

static bool may_use(const struct routing *routing, const char *route, const char *id,
                    enum backend_use use)
{
    const struct pool *pool = pool_named(routing, id);
    if ((pool != NULL && pool->waf_only && use != USE_WAF) ||
        (pool != NULL && pool->keeps_port && use != USE_TCP && use != USE_UDP) ||
        (pool != NULL && pool->is_udp) != (use == USE_UDP)) {
        return false;
    }
    return admission_same_namespace(route, id) || pool_allows_namespace(pool, route);
}

bool pool_names_namespace(const struct pool *pool, const char *id)
{
    const Skein__BackendSpec *spec = spec_of(pool != NULL ? pool_object(pool) : NULL);
    size_t len = strcspn(id, "/");
    for (size_t i = 0; i < spec->n_allow_namespaces; i++) {
        const char *allowed = spec->allow_namespaces[i];
        if (strncmp(allowed, id, len) == 0 && allowed[len] == '\0') {
            return true;
        }
    }
    return false;
}

bool pool_allows_namespace(const struct pool *pool, const char *id)
{
    return pool != NULL && (admission_same_namespace(pool->name, id) ||
                            pool_names_namespace(pool, id) || pool_names_namespace(pool, "*"));
}

struct pool *pool_refer(struct routing *routing, const struct object *route, const char *namespace_,
                        const char *backend)
{
    const char *own = route->message->metadata->namespace_;
    char *placeholder = mem_printf("%s/%s/%s", own, namespace_ != NULL ? namespace_ : own,
                                   backend != NULL ? backend : "");
    const char *id = placeholder + strlen(own) + 1;
    const Skein__Waf *waf =
        route->kind->descriptor == &skein__route__descriptor ? route_spec(route)->waf : NULL;
    enum backend_use use = waf != NULL && waf->backend == backend ? USE_WAF : use_by(route);
    struct pool *pool = pool_use(routing, may_use(routing, route->id, id, use) ? id : placeholder);
    pool->route_count++;
    mem_free(placeholder);
    return pool;
}

const char *pool_backend_id(const struct pool *pool)
{
    const char *slash = strchr(pool->name, '/');
    return slash != NULL && strchr(slash + 1, '/') != NULL ? slash + 1 : pool->name;
}

bool pool_is_only_for_waf(const struct pool *pool, const char *route)
{
    const char *id = pool_backend_id(pool);
    const struct pool *real = pool_named(pool->routing, id);
    return id != pool->name && real != NULL && real->waf_only &&
           may_use(pool->routing, route, id, USE_WAF);
}

const char *pool_protocol_error(const struct pool *pool, const struct object *route)
{
    const char *id = pool_backend_id(pool);
    const struct pool *real = NULL;
    if (id != pool->name) {
        real = pool_named(pool->routing, id);
    }
    if (real != NULL && real->keeps_port && use_by(route) == USE_HOST &&
        may_use(pool->routing, route->id, id, USE_TCP)) {
        return "has clientPorts, so only a TcpRoute can use it";
    }
    if (real == NULL || !real->exists || real->is_udp == kind_is_udp_route(route->kind) ||
        !may_use(pool->routing, route->id, id, real->is_udp ? USE_UDP : USE_TCP)) {
        return NULL;
    }
    return real->is_udp ? "has protocol Udp, so only a UdpRoute can use it"
                        : "does not have protocol Udp, so a UdpRoute cannot use it";
}

static struct changed_grant *find_change(const struct routing *routing, const char *id)
{
    struct changed_grant *grant = NULL;
    HASH_FIND_STR(routing->changed_grants, id, grant);
    return grant;
}

void grants_change(struct routing *routing, const struct object *now, const struct object *before)
{
    const Skein__BackendSpec *left = spec_of(now);
    const Skein__BackendSpec *right = spec_of(before);
    bool udp_changes = (left->protocol == SKEIN__BACKEND_SPEC__PROTOCOL__Udp) !=
                       (right->protocol == SKEIN__BACKEND_SPEC__PROTOCOL__Udp);
    bool port_changes = (left->client_ports != NULL) != (right->client_ports != NULL);
    bool same = left->n_allow_namespaces == right->n_allow_namespaces &&
                left->waf_only == right->waf_only && !udp_changes && !port_changes;
    for (size_t i = 0; same && i < left->n_allow_namespaces; i++) {
        same = strcmp(left->allow_namespaces[i], right->allow_namespaces[i]) == 0;
    }
    const struct object *backend = now != NULL ? now : before;
    if (same || backend == NULL) {
        return;
    }
    struct changed_grant *grant = find_change(routing, backend->id);
    if (grant == NULL) {
        size_t len = strlen(backend->id);
        grant = mem_new(sizeof(*grant) + len + 1);
        memcpy(grant->id, backend->id, len + 1);
        HASH_ADD_KEYPTR(hh, routing->changed_grants, grant->id, (unsigned)len, grant);
    }
    grant->by_use =
        grant->by_use || left->waf_only || right->waf_only || udp_changes || port_changes;
    routing->tls_marked |= udp_changes && routing->tables.non_tls.count != 0;
}

static bool is_outdated(const struct routing *routing, const char *route, const struct pool *pool,
                        enum backend_use use)
{
    const char *id = pool_backend_id(pool);
    const struct changed_grant *change = find_change(routing, id);
    return (change != NULL && change->by_use) ||
           may_use(routing, route, id, use) != (id == pool->name);
}

/* The queue holds ids, because a Route may be replaced or deleted while a flush pauses. */
struct outdated_route {
    UT_hash_handle hh;
    char id[];
};

static bool add_if_outdated(void *arg, const struct route *route)
{
    const struct pool *pool = arg;
    struct routing *routing = pool->routing;
    if (route_extra(route)->is_repeat || !is_outdated(routing, route->id, pool, USE_HOST)) {
        return true;
    }
    struct outdated_route *outdated = NULL;
    HASH_FIND_STR(routing->outdated_routes, route->id, outdated);
    if (outdated == NULL) {
        size_t len = strlen(route->id);
        outdated = mem_new(sizeof(*outdated) + len + 1);
        memcpy(outdated->id, route->id, len + 1);
        HASH_ADD_KEYPTR(hh, routing->outdated_routes, outdated->id, (unsigned)len, outdated);
    }
    return true;
}

/* Queues the Routes of a pool that have gained or lost access to its Backend. */
static void update_routes(struct routing *routing, const char *pool_name)
{
    const struct pool *pool = pool_named(routing, pool_name);
    if (pool != NULL) {
        pool_routes_each(pool, add_if_outdated, unconst(pool));
    }
}

void grants_update_next(struct routing *routing)
{
    struct outdated_route *outdated = routing->outdated_routes;
    const struct route *route = NULL;
    HASH_FIND_STR(routing->routes, outdated->id, route);
    HASH_DEL(routing->outdated_routes, outdated);
    mem_free(outdated);
    if (route != NULL) {
        struct routing_mark mark = routing_mark(routing);
        const struct object *object = route_object(route);
        routing_change(routing, object, object);
        routing_release(routing, mark);
    }
}

/* Returns true if the Backend allows every namespace, so that any placeholder may stand for it. */
static bool update_backend(struct routing *routing, const char *id)
{
    struct routing_mark mark = routing_mark(routing);
    const struct pool *pool = pool_named(routing, id);
    bool allows_all = false;
    update_routes(routing, id);
    const Skein__BackendSpec *spec = spec_of(pool != NULL ? pool_object(pool) : NULL);
    for (size_t i = 0; i < spec->n_allow_namespaces; i++) {
        const char *allowed = spec->allow_namespaces[i];
        char *placeholder = mem_printf("%s/%s", allowed, id);
        allows_all |= strcmp(allowed, "*") == 0;
        update_routes(routing, placeholder);
        mem_free(placeholder);
    }
    routing_release(routing, mark);
    return allows_all;
}

static void update_tcp_routes(struct routing *routing)
{
    const struct object **outdated =
        mem_array((size_t)HASH_COUNT(routing->tcp.routes) + 1, sizeof(const struct object *));
    size_t count = 0;
    for (const struct tcp_route *tcp = routing->tcp.routes; tcp != NULL; tcp = tcp->hh.next) {
        for (size_t i = 0; i < tcp->pool_count; i++) {
            if (is_outdated(routing, tcp->object->id, tcp->pools[i], use_by(tcp->object))) {
                outdated[count++] = tcp->object;
                break;
            }
        }
    }
    for (size_t i = 0; i < count; i++) {
        routing_change(routing, outdated[i], outdated[i]);
    }
    mem_free(outdated);
}

void grants_flush(struct routing *routing)
{
    if (routing->changed_grants == NULL) {
        return;
    }
    bool allows_all = false;
    for (const struct changed_grant *at = routing->changed_grants; at != NULL; at = at->hh.next) {
        allows_all |= update_backend(routing, at->id) || at->by_use;
    }
    for (const struct pool *pool = allows_all ? routing->pools : NULL; pool != NULL;
         pool = pool->hh.next) {
        const char *id = pool_backend_id(pool);
        if (id != pool->name && find_change(routing, id) != NULL) {
            update_routes(routing, pool->name);
        }
    }
    update_tcp_routes(routing);
    HASH_FREE_ALL(routing->changed_grants, mem_free);
}

void grants_clear(struct routing *routing)
{
    HASH_FREE_ALL(routing->changed_grants, mem_free);
    HASH_FREE_ALL(routing->outdated_routes, mem_free);
}
