/*
 * Pools and their endpoint nodes: how they follow Backend and Endpoint objects, and how an idle
 * pool is loaded and unloaded.
 */
#include "node/control/routing/routing_pool.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/base/socket_path.h"
#include "node/control/cluster/objects.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_int.h"
#include "proto/compat/unknown.h"
#include "proto/validate/validate.h"

#include <stdio.h>
#include <string.h>

/* A change of one endpoint reads all of its pool, so the nodes of a larger pool have extras. */
enum { PLAIN_NODES_MAX = 32 };

static const struct pool_extra no_extra;

/* ---- pools ---- */

struct pool *pool_use(struct routing *routing, const char *name)
{
    /* Objects tend to come in the order of their pools, and a large table misses the cache. */
    struct pool *pool = routing->recent_pool;
    size_t len = strlen(name);
    if (pool != NULL && strcmp(pool->name, name) != 0) {
        pool = pool->hh.next;
    }
    if (pool == NULL || strcmp(pool->name, name) != 0) {
        HASH_FIND(hh, routing->pools, name, len, pool);
    }
    if (pool == NULL) {
        pool = mem_new(MAX(sizeof(*pool), offsetof(struct pool, name) + len + 1));
        pool->routing = routing;
        pool->extra = unconst(&no_extra);
        pool->is_loaded = routing->objects == NULL;
        memcpy(pool->name, name, len);
        HASH_ADD_KEYPTR(hh, routing->pools, pool->name, len, pool);
    }
    routing->recent_pool = pool;
    pool->users++;
    mark_pool(routing, pool);
    return pool;
}

/* What has no user any more goes at the next flush, when it is off the list of marks. */
void pool_release(struct routing *routing, struct pool *pool)
{
    ASSERT(pool->users > 0);
    pool->users--;
    mark_pool(routing, pool);
}

bool pool_is_extended(const struct pool *pool)
{
    return pool->extra != &no_extra;
}

struct pool_extra *pool_extend(struct pool *pool)
{
    if (!pool_is_extended(pool)) {
        pool->extra = mem_new(sizeof(*pool->extra));
    }
    return pool->extra;
}

void pool_show(struct routing *routing, struct pool *pool, const char *id)
{
    struct cert *before = pool->extra->own;
    struct cert *now = id != NULL ? certs_use(routing, id) : NULL;
    if (before != NULL) {
        DL_DELETE2(before->pools, pool, extra->own_prev, extra->own_next);
        pool->extra->own = NULL;
        pool->extra->own_prev = pool->extra->own_next = NULL;
    }
    if (now != NULL) {
        pool_extend(pool)->own = now;
        DL_APPEND2(now->pools, pool, extra->own_prev, extra->own_next);
    }
    certs_release(routing, before);
}

const struct object *pool_object(const struct pool *pool)
{
    const struct routing *routing = pool->routing;
    return pool->exists && pool->held == NULL
               ? objects_find(routing->objects, routing->backend_kind, pool->name)
               : pool->held;
}

static uint32_t wait_ms_of(const Skein__BackendSpec *spec)
{
    uint64_t queue_ms = spec->limits != NULL ? duration_ms(spec->limits->queue_timeout, 0) : 0;
    uint64_t hold_ms = duration_ms(spec->wait_for_endpoint, duration_ms(spec->wait_for_restart, 0));
    return (uint32_t)MIN(queue_ms + hold_ms, (uint64_t)INT32_MAX);
}

uint32_t pools_longest_wait_ms(struct pool *const *pools, size_t count)
{
    uint32_t longest_ms = 0;
    for (size_t i = 0; i < count; i++) {
        if (pools[i]->sets_wait) {
            longest_ms = MAX(longest_ms, wait_ms_of(pool_spec(pools[i])));
        }
    }
    return longest_ms;
}

static bool mark_if_forwarded(void *routing, const struct route *route)
{
    if (route->host->place != NULL && !route->host->place->owned) {
        mark_host(routing, route->host);
    }
    return true;
}

static void describe_backend(struct pool *pool, const struct object *backend)
{
    const Skein__BackendSpec *spec = backend != NULL ? (const void *)backend->message->spec : NULL;
    const Skein__Metadata *metadata = backend != NULL ? backend->message->metadata : NULL;
    char *refusal = backend != NULL ? unsupported_refusal(backend) : NULL;
    pool->held = pool->routing->objects == NULL ? backend : NULL;
    pool->exists = backend != NULL;
    pool->created_hlc = backend != NULL ? backend->created_hlc : 0;
    pool->written_by = metadata != NULL ? (uint8_t)MIN((unsigned)metadata->written_by, 255U) : 0;
    pool->has_tls = spec != NULL && spec->tls != NULL;
    pool->has_check = spec != NULL && spec->health_check != NULL;
    pool->has_nameservers = spec != NULL && spec->n_nameservers != 0;
    pool->waf_only = spec != NULL && spec->waf_only;
    pool->is_udp = spec != NULL && spec->protocol == SKEIN__BACKEND_SPEC__PROTOCOL__Udp;
    pool->keeps_port = backend_client_ports(spec).first != 0;
    pool->sets_wait = spec != NULL && wait_ms_of(spec) != 0;
    pool->denies_local = spec != NULL && spec->deny_local_addresses;
    pool->target_stale = true;
    if (refusal != NULL || pool->extra->refusal != NULL) {
        mem_free(pool->extra->refusal);
        pool_extend(pool)->refusal = refusal;
    }
}

void pools_backend_change(struct routing *routing, const struct object *now,
                          const struct object *before)
{
    struct pool *pool = pool_use(routing, now != NULL ? now->id : before->id);
    describe_backend(pool, now);
    if (pool->sets_wait && routing->sharding.sharded) {
        pool_routes_each(pool, mark_if_forwarded, routing);
        if (pool->tcp_count != 0) {
            routing_tcp_mark_all(routing);
        }
    }
    for (int released = (now == NULL) + (before != NULL); released > 0; released--) {
        pool_release(routing, pool);
    }
}

/* ---- endpoint nodes ---- */

const struct object *endpoint_object(const struct endpoint_node *node)
{
    const struct routing *routing = node->pool->routing;
    return node->extra != NULL ? node->extra->object
                               : objects_find(routing->objects, routing->endpoint_kind, node->id);
}

static void node_hold(struct endpoint_node *node, const struct object *object)
{
    struct objects *objects = node->pool->routing->objects;
    if (node->extra == NULL) {
        return;
    }
    if (objects != NULL && node->extra->object != NULL) {
        objects_unpin(objects, node->extra->object);
    }
    node->extra->object = object;
    if (objects != NULL && object != NULL) {
        objects_pin(object);
    }
}

static void node_describe(struct endpoint_node *node, const struct object *object)
{
    const Skein__EndpointSpec *spec = endpoint_spec(object);
    node_hold(node, object);
    node->written_by = (uint8_t)MIN((unsigned)object->message->metadata->written_by, 255U);
    node->is_unsupported = object_is_unsupported(&object->message->base);
    node->is_disabled = spec->has_state && spec->state == SKEIN__ENDPOINT_SPEC__STATE__Disabled;
    node->has_check = spec->health_check != NULL;
}

static void node_add(struct pool *pool, const struct object *object)
{
    size_t len = strlen(object->id);
    struct endpoint_node *node = mem_new(sizeof(*node) + len + 1);
    memcpy(node->id, object->id, len);
    node->pool = pool;
    if (pool->routing->objects == NULL || pool->endpoint_count > PLAIN_NODES_MAX) {
        node->extra = mem_new(sizeof(*node->extra));
        node->extra->node = node;
        HASH_ADD_KEYPTR(hh, pool->routing->node_extras, node->id, len, node->extra);
    }
    node->is_drained = drains_find(pool->routing, node->id) != NULL;
    node->is_demoted = drains_is_demoted(pool->routing, node->id);
    node_describe(node, object);
    node_address(node);
    DL_APPEND(pool->nodes, node);
    pool->routing->node_count++;
}

static void node_remove(struct endpoint_node *node)
{
    node->pool->routing->node_count--;
    node_forget(node);
    node_hold(node, NULL);
    if (node->extra != NULL) {
        HASH_DEL(node->pool->routing->node_extras, node->extra);
        mem_free(node->extra);
    }
    DL_DELETE(node->pool->nodes, node);
    mem_free(node);
}

/* The name of the pool that an Endpoint belongs to. Returns false if there is none. */
static bool pool_name_of(const struct routing *routing, const struct object *endpoint,
                         char name[OBJECT_ID_MAX + 1])
{
    const Skein__EndpointSpec *spec = endpoint != NULL ? endpoint_spec(endpoint) : NULL;
    if (spec == NULL || spec->backend == NULL) {
        return false;
    }
    (void)snprintf(name, OBJECT_ID_MAX + 1, "%s/%s", endpoint->message->metadata->namespace_,
                   spec->backend);
    /* A pool finds its endpoints by their ids. Validation refuses an id that does not match. */
    size_t len = strlen(name);
    return routing->objects == NULL || (strncmp(endpoint->id, name, len) == 0 &&
                                        endpoint_address_slash(endpoint->id) == endpoint->id + len);
}

/* The same place with another weight or state: what a name has resolved to stays. */
static bool is_same_place(const struct object *now, const struct object *before)
{
    const Skein__EndpointSpec *new = now != NULL ? endpoint_spec(now) : NULL;
    const Skein__EndpointSpec *old = endpoint_spec(before);
    return new != NULL &&strcmp(now->id, before->id) == 0 &&
           new->backend != NULL &&strcmp(new->backend, old->backend) == 0 && new->address != NULL &&
           old->address != NULL &&strcmp(new->address, old->address) == 0;
}

/* A pool that is being loaded has all its endpoints up to the id of its last node, which stays the
 * last one. */
static void add_to_loaded_part(struct pool *pool, const struct object *object)
{
    struct endpoint_node *last = pool->nodes->prev;
    if (strcmp(object->id, last->id) < 0) {
        node_add(pool, object);
        DL_DELETE(pool->nodes, last);
        DL_APPEND(pool->nodes, last);
    }
}

void pools_endpoint_change(struct routing *routing, const struct object *now,
                           const struct object *before)
{
    char name[OBJECT_ID_MAX + 1];
    if (pool_name_of(routing, before, name)) {
        struct pool *pool = NULL;
        struct endpoint_node *node = endpoint_find_loaded(routing, before->id);
        pool = pool_named(routing, name);
        ASSERT(pool != NULL);
        if (node != NULL && is_same_place(now, before)) {
            node_describe(node, now);
            mark_pool(routing, pool);
            return;
        }
        bool restarts_load = node != NULL && !pool->is_loaded && node->next == NULL;
        if (node != NULL) {
            node_remove(node);
        }
        while (restarts_load && pool->nodes != NULL) {
            node_remove(pool->nodes);
        }
        pool->endpoint_count--;
        pool_release(routing, pool);
    }
    if (pool_name_of(routing, now, name)) {
        struct pool *pool = pool_use(routing, name);
        const char *address = endpoint_spec(now)->address;
        pool->had_names |= address != NULL && endpoint_address_is_name(address);
        pool->had_sockets |= socket_path_of(address) != NULL;
        pool->endpoint_count++;
        if (pool->is_loaded) {
            node_add(pool, now);
        } else if (pool->nodes != NULL) {
            add_to_loaded_part(pool, now);
        }
    }
}

/* ---- loading and unloading ---- */

bool pool_is_idle(const struct pool *pool)
{
    return pool->routing->objects != NULL && pool->tcp_count == 0 && !pool->resolves_always &&
           !pool_is_active(pool->routing, pool);
}

bool pool_load_part(struct pool *pool, uint32_t limit)
{
    const struct routing *routing = pool->routing;
    char id[OBJECT_ID_MAX + 2];
    char name[OBJECT_ID_MAX + 1];
    uint32_t count = 0;
    const struct endpoint_node *node = NULL;
    DL_COUNT(pool->nodes, node, count);
    const uint32_t first = count;
    bool is_after = count != 0;
    (void)snprintf(id, sizeof(id), is_after ? "%s" : "%s/",
                   is_after ? pool->nodes->prev->id : pool->name);
    for (; count < pool->endpoint_count && count - first < limit; is_after = true) {
        bool found = objects_next_id(routing->objects, routing->endpoint_kind, is_after, id);
        ASSERT(found); /* pools_endpoint_change has counted it */
        const struct object *object = objects_find(routing->objects, routing->endpoint_kind, id);
        if (pool_name_of(routing, object, name) && strcmp(name, pool->name) == 0) {
            node_add(pool, object);
            count++;
        }
    }
    return count == pool->endpoint_count;
}

void pool_load(struct pool *pool)
{
    struct routing *routing = pool->routing;
    if (!pool->is_listed && pool_is_idle(pool)) {
        size_t count = routing->loaded_pool_count++;
        if (count == routing->loaded_pool_size) {
            routing->loaded_pool_size = 2 * count + 1;
            routing->loaded_pools =
                mem_grow(routing->loaded_pools, routing->loaded_pool_size, sizeof(struct pool *));
        }
        routing->loaded_pools[count] = pool;
        pool->is_listed = true;
        pool->users++;
    }
    if (!pool->is_loaded) {
        pool->is_loaded = true;
        (void)pool_load_part(pool, UINT32_MAX);
        egress_pool_sync(pool);
    }
}

static void pool_unload(struct pool *pool)
{
    while (pool->nodes != NULL) {
        node_remove(pool->nodes);
    }
    pool->is_loaded = false;
    egress_pool_drop(pool);
    if (pool->backend != NULL) {
        backend_unref(pool->routing->proxy, pool->backend);
        pool->backend = NULL;
    }
    if (pool_is_extended(pool) && pool_serves(pool) && pool->extra->target == NULL &&
        pool->extra->own == NULL && pool->extra->probe_routes == NULL &&
        pool->extra->check == NULL) {
        mem_free(pool->extra->activation_error);
        mem_free(pool->extra);
        pool->extra = unconst(&no_extra);
    }
}

struct endpoint_node *pool_endpoints(const struct pool *pool)
{
    if (!pool->is_loaded) {
        pool_load(unconst(pool));
    }
    return pool->nodes;
}

static struct endpoint_node *find_node(const struct routing *routing, const char *id, bool loads)
{
    const struct node_extra *extra = NULL;
    struct pool *pool = NULL;
    const char *slash = endpoint_address_slash(id);
    if (slash != NULL) {
        HASH_FIND(hh, routing->pools, id, (size_t)(slash - id), pool);
    }
    struct endpoint_node *node = pool == NULL ? NULL : loads ? pool_endpoints(pool) : pool->nodes;
    HASH_FIND_STR(routing->node_extras, id, extra);
    for (size_t i = 0; extra == NULL && node != NULL && i < PLAIN_NODES_MAX; i++) {
        if (strcmp(node->id, id) == 0) {
            return node;
        }
        node = node->next;
    }
    return extra != NULL ? extra->node : NULL;
}

struct endpoint_node *endpoint_find(const struct routing *routing, const char *id)
{
    return find_node(routing, id, true);
}

struct endpoint_node *endpoint_find_loaded(const struct routing *routing, const char *id)
{
    return find_node(routing, id, false);
}

struct backend *pool_backend(const struct pool *pool)
{
    if (pool->backend == NULL && pool->routing->proxy != NULL) {
        struct pool *own = unconst(pool);
        if (pool_is_idle(pool)) {
            pool_load(own);
        }
        own->backend = backend_new(pool->routing->proxy, pool->name);
    }
    return pool->backend;
}

struct routing_mark routing_mark(const struct routing *routing)
{
    return (struct routing_mark){
        .objects = routing->objects != NULL ? objects_mark(routing->objects) : 0,
        .pools = routing->loaded_pool_count,
    };
}

void routing_release(const struct routing *routing, struct routing_mark mark)
{
    struct routing *own = unconst(routing);
    while (own->loaded_pool_count > mark.pools) {
        struct pool *pool = own->loaded_pools[--own->loaded_pool_count];
        pool->is_listed = false;
        if (--pool->users == 0) {
            mark_pool(own, pool);
        } else if (!pool->marked && pool_is_idle(pool)) { /* else its flush decides */
            pool_unload(pool);
        }
    }
    if (own->objects != NULL) {
        objects_release(own->objects, mark.objects);
    }
}

/* ---- the end ---- */

void pool_free(struct routing *routing, struct pool *pool)
{
    routing->recent_pool = NULL;
    HASH_DEL(routing->pools, pool);
    checks_drop(routing, pool);
    applications_drop_pool(pool);
    pool_unload(pool);
    pool_show(routing, pool, NULL);
    if (pool_is_extended(pool)) {
        tls_target_unref(pool->extra->target);
        mem_free(pool->extra->target_fault);
        mem_free(pool->extra->activation_error);
        mem_free(pool->extra->refusal);
        mem_free(pool->extra);
    }
    mem_free(pool);
}

void pools_deinit(struct routing *routing)
{
    while (routing->pools != NULL) {
        pool_free(routing, routing->pools);
    }
    mem_free(routing->loaded_pools);
}

/*
 * Keeps the routes of each pool. pool->routes points to the only route, or to a hash table of
 * members if pool->is_shared is set.
 */

struct pool_member {
    const struct route *route;
    UT_hash_handle hh;
};

static void insert(struct pool_member **table, const struct route *route)
{
    struct pool_member *member = NULL;
    HASH_FIND_PTR(*table, &route, member);
    if (member == NULL) {
        member = mem_new(sizeof(*member));
        member->route = route;
        HASH_ADD_PTR(*table, route, member);
    }
}

void pool_routes_add(struct route *route)
{
    for (size_t i = 0; i < route->pool_count; i++) {
        struct pool *pool = route->pools[i];
        if (pool->routes == NULL || pool->routes == route) {
            pool->routes = route;
            continue;
        }
        struct pool_member *table = pool->is_shared ? pool->routes : NULL;
        if (table == NULL) {
            insert(&table, pool->routes);
        }
        insert(&table, route);
        pool->routes = table;
        pool->is_shared = true;
    }
}

void pool_routes_remove(const struct route *route)
{
    for (size_t i = 0; i < route->pool_count; i++) {
        struct pool *pool = route->pools[i];
        if (!pool->is_shared) {
            pool->routes = NULL;
            continue;
        }
        struct pool_member *table = pool->routes;
        struct pool_member *member = NULL;
        HASH_FIND_PTR(table, &route, member);
        if (member != NULL) {
            HASH_DEL(table, member);
            mem_free(member);
        }
        pool->routes = table;
        pool->is_shared = table != NULL;
    }
}

void pool_routes_each(const struct pool *pool, bool (*visit)(void *arg, const struct route *route),
                      void *arg)
{
    if (!pool->is_shared && pool->routes != NULL) {
        (void)visit(arg, pool->routes);
    }
    const struct pool_member *member = pool->is_shared ? pool->routes : NULL;
    while (member != NULL && visit(arg, member->route)) {
        member = member->hh.next;
    }
}

struct pool *pool_named(const struct routing *routing, const char *name)
{
    struct pool *pool = NULL;
    HASH_FIND_STR(routing->pools, name, pool);
    return pool;
}
