/*
 * Compares the hosts of a purge with the routes. Paths are not compared, and a search that would
 * take long ends without a warning.
 */
#include "node/control/purge/purge_check.h"

#include "node/control/cluster/objects.h"
#include "node/control/routing/routing_int.h"
#include "proto/validate/listener.h"

#include <stdio.h>
#include <string.h>

enum { ROUTES_READ_MAX = 1000, WARNINGS_MAX = 20 };

struct cache_search {
    char prefix[PURGE_NAMESPACE_MAX + 1]; /* of the routes' ids */
    size_t budget;
    bool may_match;
};

static bool is_in_scope(const struct cache_search *search, const char *id)
{
    return strncmp(id, search->prefix, strlen(search->prefix)) == 0;
}

static bool visit_route(void *arg, const struct object *route)
{
    struct cache_search *search = arg;
    if (!is_in_scope(search, route->id)) {
        return false;
    }
    search->budget -= search->budget != 0 ? 1U : 0U;
    search->may_match =
        search->budget == 0 || (route_spec(route) != NULL && route_spec(route)->cache != NULL);
    return !search->may_match;
}

static void search_table(const struct routing *routing, const struct route_table *table,
                         const char *name, struct cache_search *search)
{
    for (unsigned protocol = BUILTIN_HTTP; protocol <= BUILTIN_HTTPS; protocol++) {
        const struct host *host = routing_find_host(routing, table, protocol, name);
        for (const struct route *route = host != NULL ? host->routes : NULL;
             route != NULL && !search->may_match; route = route->next) {
            if (route->admitted && is_in_scope(search, route->id)) {
                (void)visit_route(search, route_object(route));
            }
        }
    }
}

static bool may_match(const struct routing *routing, const char *host, struct cache_search *search)
{
    search->may_match = search->budget == 0;
    if (host == NULL) {
        objects_scan(routing->objects, routing->route_kind, search->prefix, visit_route, search);
        return search->may_match;
    }
    search_table(routing, NULL, host, search);
    for (const struct route_table *table = routing->tables.by_name;
         table != NULL && !search->may_match; table = table->hh.next) {
        search_table(routing, table, host, search);
    }
    return search->may_match;
}

void purge_check_routes(const struct routing *routing, const struct purge_request *request,
                        json_t *warnings)
{
    struct cache_search search = {.budget = ROUTES_READ_MAX};
    const char *where = request->namespace_[0] != '\0' ? " in namespace " : "";
    if (request->namespace_[0] != '\0') {
        (void)snprintf(search.prefix, sizeof(search.prefix), "%s/", request->namespace_);
    }
    json_t *checked = json_object();
    for (size_t i = 0; i < request->count && json_array_size(warnings) < WARNINGS_MAX; i++) {
        const char *host = request->purges[i]->host;
        if (json_object_get(checked, host != NULL ? host : "") != NULL) {
            continue;
        }
        (void)json_object_set_new(checked, host != NULL ? host : "", json_true());
        if (!may_match(routing, host, &search)) {
            (void)json_array_append_new(warnings, json_sprintf("no route%s%s has a cache%s%s",
                                                               where, request->namespace_,
                                                               host != NULL ? " for the host " : "",
                                                               host != NULL ? host : ""));
        }
    }
    json_decref(checked);
}
