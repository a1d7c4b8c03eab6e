/*
 * An edited route is compared with the hosts that it has now. A route that is new to a Backend is
 * compared with that Backend's hosts, unless one of them already serves all of it without limits.
 */
#include "node/control/impact/exposure.h"

#include "node/base/mem.h"
#include "node/control/compile/compile_match.h"
#include "node/control/impact/protection.h"
#include "node/control/routing/routing_grants.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_pool.h"

#include <stdio.h>
#include <string.h>

enum { SOURCES_MAX = 16 };

/* A Backend that gets a further route. */
struct gained_backend {
    const struct pool *pool;
    const struct host *sources[SOURCES_MAX];
    size_t source_count;
    bool is_public;
    UT_hash_handle hh; /* by pool->name */
};

struct scan {
    const struct routing *live;
    struct gained_backend *backends;
    struct gained_backend *current; /* of collect_sources */
    json_t *guarded;                /* host_is_guarded, by the address of the host */
    struct exposure_list found;
};

static bool sends_to(const struct route *route, const char *backend)
{
    for (size_t i = 0; route != NULL && i < route->target_count; i++) {
        if (route_spec(route_object(route))->to[i]->backend != NULL &&
            strcmp(pool_backend_id(route->pools[i]), backend) == 0) {
            return true;
        }
    }
    return false;
}

bool routes_share_backend(const struct route *a, const struct route *b)
{
    for (size_t i = 0; i < a->target_count; i++) {
        if (route_spec(route_object(a))->to[i]->backend != NULL &&
            sends_to(b, pool_backend_id(a->pools[i]))) {
            return true;
        }
    }
    return false;
}

static bool host_is_guarded(struct scan *scan, const struct host *host)
{
    uintptr_t key = (uintptr_t)host;
    const json_t *known = json_object_getn(scan->guarded, (const char *)&key, sizeof(key));
    if (known != NULL) {
        return json_is_true(known);
    }
    const Skein__SettingsSpec *settings = settings_spec_of(scan->live);
    const struct route *at = host->routes;
    while (at != NULL &&
           !(at->admitted && route_restricts_access(route_spec(route_object(at)), settings))) {
        at = at->next;
    }
    if (host->route_count > 1) {
        (void)json_object_setn_new_nocheck(scan->guarded, (const char *)&key, sizeof(key),
                                           json_boolean(at != NULL));
    }
    return at != NULL;
}

/* The live pool of a target that the stored route does not have, or NULL. */
static const struct pool *gained_pool(const struct routing *live, const struct admin_change *change,
                                      const Skein__Target *target)
{
    const Skein__Route *route = (const void *)change->message;
    const struct pool *pool = NULL;
    char id[OBJECT_ID_MAX + 1];
    if (target->backend == NULL) {
        return NULL;
    }
    (void)snprintf(id, sizeof(id), "%s/%s",
                   target->namespace_ != NULL ? target->namespace_ : route->metadata->namespace_,
                   target->backend);
    HASH_FIND_STR(live->pools, id, pool);
    return pool != NULL && pool->route_count > 0 &&
                   !sends_to(route_entry(live, change->id, NULL), id)
               ? pool
               : NULL;
}

static struct gained_backend *find_backend(const struct scan *scan, const char *id)
{
    struct gained_backend *backend = NULL;
    HASH_FIND_STR(scan->backends, id, backend);
    return backend;
}

static const Skein__RouteSpec *written_route(const struct admin_change *change)
{
    return change->kind->descriptor == &skein__route__descriptor && change->message != NULL
               ? ((const Skein__Route *)(const void *)change->message)->spec
               : NULL;
}

static void collect_backends(struct scan *scan, const struct admin_change *change)
{
    const Skein__RouteSpec *spec = written_route(change);
    for (size_t i = 0; spec != NULL && i < spec->n_to; i++) {
        const struct pool *pool = gained_pool(scan->live, change, spec->to[i]);
        if (pool != NULL && find_backend(scan, pool->name) == NULL) {
            struct gained_backend *backend = mem_new(sizeof(*backend));
            backend->pool = pool;
            HASH_ADD_KEYPTR(hh, scan->backends, pool->name, (unsigned)strlen(pool->name), backend);
        }
    }
}

static void note_route(struct scan *scan, struct gained_backend *backend, const struct route *route)
{
    const Skein__RouteSpec *spec = route_spec(route_object(route));
    if (!host_is_guarded(scan, route->host)) {
        backend->is_public =
            !route_needs_matcher(spec) && (spec->path == NULL || strcmp(spec->path, "/") == 0);
        return;
    }
    size_t i = 0;
    while (i < backend->source_count && backend->sources[i] != route->host) {
        i++;
    }
    if (route->host->route_count > 1 && i == backend->source_count && i < SOURCES_MAX) {
        backend->sources[backend->source_count++] = route->host;
    }
}

static bool visit_route(void *arg, const struct route *route)
{
    struct scan *scan = arg;
    for (size_t i = 0; route->admitted && i < route->target_count; i++) {
        if (route->pools[i] == scan->current->pool) {
            struct routing_mark mark = routing_mark(scan->live);
            note_route(scan, scan->current, route);
            routing_release(scan->live, mark);
            break;
        }
    }
    return !scan->current->is_public;
}

static void collect_sources(struct scan *scan)
{
    for (scan->current = scan->backends; scan->current != NULL;
         scan->current = scan->current->hh.next) {
        pool_routes_each(scan->current->pool, visit_route, scan);
    }
}

static void add(struct exposure_list *list, const struct admin_change *route,
                const struct host *source)
{
    if ((list->count & (list->count - 1)) == 0) { /* 0 and powers of two: grow */
        list->items = mem_grow(list->items, list->count * 2 + 1, sizeof(*list->items));
    }
    list->items[list->count++] = (struct exposure){route, source};
}

static void add_exposures(struct scan *scan, const struct admin_change *change)
{
    const Skein__RouteSpec *spec = written_route(change);
    const struct route *old = spec != NULL ? route_entry(scan->live, change->id, NULL) : NULL;
    const Skein__RouteSpec *stored = old != NULL ? route_spec(route_object(old)) : NULL;
    bool may_gain_host =
        stored != NULL && (spec->n_aliases + spec->n_listeners + stored->n_listeners > 0 ||
                           spec->host == NULL || strcmp(spec->host, old->host->name) != 0);
    for (size_t count = 0; may_gain_host && old != NULL && count < SOURCES_MAX;
         old = route_extra(old)->sibling) {
        if (old->admitted && old->host->route_count > 1 && host_is_guarded(scan, old->host)) {
            add(&scan->found, change, old->host);
            count++;
        }
    }
    for (size_t i = 0; spec != NULL && i < spec->n_to; i++) {
        const struct pool *pool = gained_pool(scan->live, change, spec->to[i]);
        const struct gained_backend *backend = pool != NULL ? find_backend(scan, pool->name) : NULL;
        for (size_t j = 0; backend != NULL && !backend->is_public && j < backend->source_count;
             j++) {
            /* The routes of one host are compared with each other anyway. */
            if (spec->host == NULL || spec->n_aliases + spec->n_listeners > 0 ||
                backend->sources[j]->table != NULL ||
                strcmp(spec->host, backend->sources[j]->name) != 0) {
                add(&scan->found, change, backend->sources[j]);
            }
        }
    }
}

struct exposure_list exposures_find(struct preview *before, struct preview *after)
{
    struct scan scan = {.live = after->live, .guarded = json_object()};
    const struct change_set *changes = &after->changes;
    for (size_t i = 0; i < changes->count; i++) {
        collect_backends(&scan, &changes->items[i]);
    }
    collect_sources(&scan);
    for (size_t i = 0; i < changes->count; i++) {
        add_exposures(&scan, &changes->items[i]);
    }
    for (size_t i = 0; i < scan.found.count; i++) {
        const struct object *first = route_object(scan.found.items[i].source->routes);
        (void)preview_add(before, first->kind, first->id); /* the host's other routes follow */
    }
    /* Any route of the write may be the one that protects the new host. */
    for (size_t i = 0; scan.found.count > 0 && i < changes->count; i++) {
        if (written_route(&changes->items[i]) != NULL) {
            (void)preview_add(after, changes->items[i].kind, changes->items[i].id);
        }
    }
    if (scan.found.count > 0) {
        preview_settle(before);
        (void)preview_add_routes(after, before);
    }
    struct gained_backend *backend = scan.backends;
    HASH_CLEAR(hh, scan.backends);
    while (backend != NULL) {
        struct gained_backend *next = backend->hh.next;
        mem_free(backend);
        backend = next;
    }
    json_decref(scan.guarded);
    return scan.found;
}
