/*
 * A route matters to a write in two ways: through its paths, and through what it decides for its
 * whole host. If all routes would decide the same, a few of them can stand for the rest.
 */
#include "node/control/impact/near_routes.h"

#include "admin/server/show.h"
#include "node/base/mem.h"
#include "node/control/compile/admission.h"
#include "node/control/impact/lead_index.h"
#include "node/control/routing/routing_hosts.h"
#include "proto/validate/route_tls.h"

#include <string.h>

enum { HOST_ROUTES_MIN = 64, CHANGES_MAX = 64 };

struct near_search {
    struct preview *after;
    const struct host *host;
    const Skein__RouteTls *tls; /* the only one among the host's routes, or NULL */
    /* The results of host_overlapping_routes for the old and new versions, and the next of each: */
    const struct route **lists[2 * CHANGES_MAX];
    const struct route **next[2 * CHANGES_MAX];
    size_t list_count;
};

static bool has_common_tls(struct near_search *search, const Skein__RouteSpec *spec)
{
    if (search->tls == NULL) {
        search->tls = spec->tls;
    }
    return spec->tls == NULL ||
           (!route_tls_relays(spec->tls) && !messages_differ(search->tls, spec->tls));
}

static bool is_on_host(struct near_search *search, const struct host *host)
{
    if (search->host == NULL) {
        search->host = host;
    }
    return host != NULL && host == search->host && host->route_count >= HOST_ROUTES_MIN &&
           host->name[0] != '*';
}

static void add_overlapping(struct near_search *search, const Skein__RouteSpec *spec)
{
    struct preview *after = search->after;
    const struct route **list =
        host_overlapping_routes(&after->indexed, search->host, spec, settings_spec_of(after->live));
    search->next[search->list_count] = search->lists[search->list_count] = list;
    search->list_count++;
}

/* The live host of a written Route, or NULL unless it has exactly one. */
static const struct host *only_host(const struct routing *live, const struct object *route)
{
    const char *tables[ROUTE_LISTENERS_MAX];
    char name[WIDER_HOST_SIZE];
    if (route_spec(route)->n_aliases != 0 || route_table_names(route_spec(route), tables) != 1 ||
        !routing_host_of(live, route, 0, name)) {
        return NULL;
    }
    const struct route_table *table = tables[0] != NULL ? table_find(live, tables[0]) : NULL;
    return tables[0] == NULL || table != NULL ? host_find(live, table, name) : NULL;
}

static bool add_route_change(struct near_search *search, const struct admin_change *change)
{
    const struct routing *live = search->after->live;
    const struct object *stored = objects_find(search->after->objects, change->kind, change->id);
    const struct object next = {
        .kind = change->kind, .id = change->id, .message = unconst(change->message)};
    const struct object *versions[] = {stored, change->message != NULL ? &next : NULL};
    for (size_t i = 0; i < ARRAY_LEN(versions); i++) {
        if (versions[i] == NULL) {
            continue;
        }
        if (!is_on_host(search, only_host(live, versions[i])) ||
            !admission_same_namespace(change->id, search->host->routes->id) ||
            !has_common_tls(search, route_spec(versions[i]))) {
            return false;
        }
        add_overlapping(search, route_spec(versions[i]));
    }
    return true;
}

struct backend_users {
    const struct change_set *changes;
    bool has_other;
};

static bool find_other_user(void *arg, const struct route *route)
{
    struct backend_users *users = arg;
    users->has_other = change_set_find(users->changes, kind_by_name("Route"), route->id) == NULL;
    return !users->has_other;
}

/* Whether the change is of a Backend, or its endpoints, that only the written Routes use. */
static bool is_of_own_backend(const struct preview *after, const struct admin_change *change)
{
    char id[OBJECT_ID_MAX + 1];
    if (!kind_is_backend(change->kind) && !kind_is_endpoint(change->kind)) {
        return false;
    }
    const struct pool *pool = pool_named(after->live, kind_is_backend(change->kind)
                                                          ? change->id
                                                          : endpoint_backend_id(change->id, id));
    struct backend_users users = {&after->changes, pool != NULL && pool->tcp_count != 0};
    if (pool != NULL && !users.has_other) {
        pool_routes_each(pool, find_other_user, &users);
    }
    return !users.has_other;
}

static bool take_if_near(struct near_search *search, const struct route *route)
{
    bool is_near = false;
    for (size_t i = 0; i < search->list_count; i++) {
        if (*search->next[i] == route) {
            search->next[i]++;
            is_near = true;
        }
    }
    return is_near;
}

/* Keeps the near routes, and one further route for each way to take requests. */
static bool choose_routes(struct near_search *search, const struct route **ret_routes)
{
    const Skein__SettingsSpec *settings = settings_spec_of(search->after->live);
    const struct route *first = search->host->routes;
    bool is_represented[2][BUILTIN_BOTH + 1] = {0}; /* by tls, and the excluded protocols */
    for (const struct route *route = first; route != NULL; route = route->next) {
        const Skein__RouteSpec *spec = route_spec(route_object(route));
        if (route->refused || route->mask != first->mask || route->is_withheld ||
            !admission_same_namespace(route->id, first->id) || route_extra(route)->is_repeat ||
            route_extra(route)->sibling != NULL || !has_common_tls(search, spec)) {
            return false;
        }
        if (take_if_near(search, route)) {
            if (spec_lacks_lead_key(spec, settings)) {
                return false; /* any route may cover it */
            }
            *ret_routes++ = route;
        } else if (route->admitted && !is_represented[spec->tls != NULL][route->excluded]) {
            is_represented[spec->tls != NULL][route->excluded] = true;
            *ret_routes++ = route;
        }
    }
    return is_represented[0][0] || is_represented[1][0];
}

const struct route **near_routes_find(struct preview *after)
{
    struct near_search search = {.after = after};
    bool is_narrow = after->changes.count <= CHANGES_MAX;
    for (size_t i = 0; is_narrow && i < after->changes.count; i++) {
        const struct admin_change *change = &after->changes.items[i];
        is_narrow = change->kind->descriptor == &skein__route__descriptor
                        ? add_route_change(&search, change)
                        : is_of_own_backend(after, change);
    }
    const struct route **routes = NULL;
    if (is_narrow && search.host != NULL) {
        routes = mem_array(search.host->route_count + 1, sizeof(const struct route *));
        if (!choose_routes(&search, routes)) {
            MEM_FREE(routes);
        }
    }
    for (size_t i = 0; i < search.list_count; i++) {
        mem_free(search.lists[i]);
    }
    return routes;
}
