/*
 * Follows the routes with tls.onDemand, and decides which of them gets a name.
 */
#include "node/base/mem.h"
#include "node/control/compile/admission.h"
#include "node/control/ondemand/on_demand_int.h"
#include "node/control/routing/routing_claims.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_tls.h"
#include "node/proxy/worker/proxy_name_certs.h"
#include "proto/validate/route_on_demand.h"

#include <stdio.h>
#include <string.h>

/* ---- routes ---- */

struct demand_route *demand_route_find(const struct on_demand *self, const char *id)
{
    struct demand_route *route = NULL;
    HASH_FIND_STR(self->routes, id, route);
    return route;
}

static void free_route(struct on_demand *self, struct demand_route *route)
{
    asks_cancel(self, route);
    HASH_DEL(self->routes, route);
    mem_free(route->namespace_);
    mem_free(route->host);
    mem_free(route->error);
    mem_free(route);
}

static const struct route *first_entry(const struct on_demand *self, const char *id)
{
    const struct route *entry = NULL;
    HASH_FIND_STR(self->control->routing->routes, id, entry);
    return entry;
}

/* A changed route starts afresh, because its `ask` may be another one. */
static void reload_route(struct on_demand *self, const char *id)
{
    struct demand_route *route = demand_route_find(self, id);
    if (route != NULL) {
        free_route(self, route);
    }
    struct routing_mark mark = routing_mark(self->control->routing);
    const struct route *entry = first_entry(self, id);
    if (entry != NULL && route_ask(route_spec(route_object(entry))) != NULL) {
        route = mem_new(sizeof(*route) + strlen(id) + 1);
        memcpy(route->id, id, strlen(id) + 1);
        route->namespace_ = mem_strndup(id, strcspn(id, "/"));
        HASH_ADD_STR(self->routes, id, route);
        proxy_forget_refusals(self->control->proxy);
    }
    routing_release(self->control->routing, mark);
}

void demand_hosts_load(struct on_demand *self)
{
    for (const struct route *at = self->control->routing->routes; at != NULL; at = at->hh.next) {
        if (at->terminates_tls && at->host->name[0] == '*') {
            demand_set_add(self->changed_routes, at->id);
        }
    }
    self->is_stale = true;
}

/* ---- hosts ---- */

static uint64_t id_of(const struct route_table *table)
{
    return table != NULL ? table->id : PROXY_TABLE_DEFAULT;
}

static uint64_t claim_age(const struct routing *routing, const struct route *route)
{
    struct routing_mark mark = routing_mark(routing);
    uint64_t hlc = route_claim_ages(routing, route).hlc[CLAIM_ON_TARGET];
    routing_release(routing, mark);
    return hlc;
}

static void add_hosts(struct on_demand *self, struct demand_route *route)
{
    const struct routing *routing = self->control->routing;
    MEM_FREE(route->host);
    route->is_overruled = false;
    for (const struct route *entry = first_entry(self, route->id); entry != NULL;
         entry = route_extra(entry)->sibling) {
        struct routing_mark mark = routing_mark(routing);
        bool applies = host_on_demand_route(entry->host) == entry;
        routing_release(routing, mark);
        if (!applies) {
            route->is_overruled |= route_takes_requests(entry, BUILTIN_HTTPS) && !entry->refused;
            continue;
        }
        size_t size = strlen(entry->host->name) + 1;
        struct demand_host *host = mem_new(sizeof(*host) + size);
        host->route = route;
        host->claim_hlc = claim_age(routing, entry);
        host->table = id_of(entry->host->table);
        memcpy(host->name, entry->host->name, size);
        HASH_ADD(hh, self->hosts, table, (unsigned)(sizeof(host->table) + size), host);
        if (route->host == NULL) {
            route->host = mem_strdup(host->name);
        }
    }
    if (route->host == NULL) {
        asks_cancel(self, route);
        MEM_FREE(route->error);
        route->is_unrestricted = false;
        route->probe_ms = 0;
    }
}

static uint64_t digest_hosts(const struct on_demand *self)
{
    uint64_t digest = 0;
    for (const struct demand_host *host = self->hosts; host != NULL; host = host->hh.next) {
        digest += hash_sip64(host->hh.hashv, 0, host->route->id, strlen(host->route->id));
    }
    return digest;
}

void demand_hosts_update(struct on_demand *self)
{
    uint64_t before = digest_hosts(self);
    HASH_FREE_ALL(self->hosts, mem_free);
    for (void *at = json_object_iter(self->changed_routes); at != NULL;
         at = json_object_iter_next(self->changed_routes, at)) {
        reload_route(self, json_object_iter_key(at));
    }
    (void)json_object_clear(self->changed_routes);
    for (struct demand_route *route = self->routes; route != NULL; route = route->hh.next) {
        add_hosts(self, route);
    }
    struct proxy_name_host *hosts = mem_array(HASH_COUNT(self->hosts) + 1, sizeof(*hosts));
    json_t *namespaces = json_object();
    size_t count = 0;
    for (const struct demand_host *host = self->hosts; host != NULL; host = host->hh.next) {
        hosts[count++] = (struct proxy_name_host){host->table, host->name, host->route->namespace_};
        demand_set_add(namespaces, host->route->namespace_);
    }
    demand_certs_use(self, namespaces);
    proxy_set_name_hosts(self->control->proxy, hosts, count);
    mem_free(hosts);
    self->is_stale = false;
    self->must_examine_all |= before != digest_hosts(self);
}

void demand_hosts_free(struct on_demand *self)
{
    HASH_FREE_ALL(self->hosts, mem_free);
    while (self->routes != NULL) {
        free_route(self, self->routes);
    }
}

/* ---- names ---- */

/* Iterates over route tables. The built-in table, NULL, is the start and the end. */
static const struct route_table *next_table(const struct routing *routing,
                                            const struct route_table *table)
{
    return table == NULL ? routing->tables.by_name : table->hh.next;
}

/* Whether the routes of a host, which is at least as close to a name, keep `own` from having it.
 * Listeners admit hosts separately, but a certificate is valid on every port. */
static bool outranks(const struct routing *routing, const struct host *host,
                     const struct demand_host *own)
{
    bool is_closer = strcmp(host->name, own->name) != 0;
    bool is_same_table = id_of(host->table) == own->table;
    if (!is_closer && (is_same_table || strcmp(host->name, "*") == 0)) {
        return false;
    }
    for (const struct route *route = host->routes; route != NULL; route = route->next) {
        if (is_same_table && route_takes_requests(route, BUILTIN_HTTPS) &&
            !route_relies_on_demand(routing, route, own->route->id)) {
            return true;
        }
        if (route_takes_requests(route, BUILTIN_BOTH) &&
            !admission_same_namespace(route->id, own->route->id) &&
            (is_closer || claim_age(routing, route) < own->claim_hlc)) {
            return true;
        }
    }
    return false;
}

static bool is_outranked(const struct routing *routing, const struct demand_host *own,
                         const char *name)
{
    char pattern[WIDER_HOST_SIZE];
    (void)snprintf(pattern, sizeof(pattern), "%s", name);
    do {
        const struct route_table *table = NULL;
        do {
            const struct host *host = host_find(routing, table, pattern);
            if (host != NULL && outranks(routing, host, own)) {
                return true;
            }
        } while ((table = next_table(routing, table)) != NULL);
    } while (strcmp(pattern, own->name) != 0 && host_widen(pattern));
    return false;
}

struct demand_route *demand_route_for(const struct on_demand *self, const char *name)
{
    const struct routing *routing = self->control->routing;
    if (self->hosts == NULL || !on_demand_name_is_valid(name) ||
        host_policy_denial(settings_spec_of(routing), name) != NULL) {
        return NULL;
    }
    struct {
        uint64_t table;
        char name[WIDER_HOST_SIZE];
    } key;
    (void)snprintf(key.name, sizeof(key.name), "%s", name);
    while (host_widen(key.name)) {
        const struct route_table *table = NULL;
        do {
            const struct demand_host *host = NULL;
            key.table = id_of(table);
            HASH_FIND(hh, self->hosts, &key, (unsigned)(sizeof(key.table) + strlen(key.name) + 1),
                      host);
            if (host != NULL && !is_outranked(routing, host, name)) {
                return host->route;
            }
        } while ((table = next_table(routing, table)) != NULL);
    }
    return NULL;
}

bool demand_has_exact_route(const struct on_demand *self, const char *route_id, const char *name)
{
    const struct routing *routing = self->control->routing;
    const struct route *exact = NULL;
    struct routing_mark mark = routing_mark(routing);
    bool is_served = name_on_demand_route(routing, route_id, name, &exact) != NULL;
    routing_release(routing, mark);
    return is_served && exact != NULL;
}
