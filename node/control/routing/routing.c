/*
 * The index between objects and the data plane: what changes, and what it marks. See routing_int.h
 * for its shape and routing_compile.c for what a mark leads to.
 */
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_tls.h"
#include "node/control/routing/routing_unadmitted.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/control/cluster/change_marks.h"
#include "node/control/cluster/objects.h"
#include "node/control/compile/admission.h"
#include "node/control/compile/compile_match.h"
#include "node/control/compile/path_lead.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_grants.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_pool.h"
#include "node/control/routing/routing_probe_tls.h"
#include "node/net/dns/resolver.h"
#include "proto/client_limits.h"
#include "proto/compat/unknown.h"
#include "proto/validate/admin_auth.h"
#include "proto/validate/route_auth.h"
#include "proto/validate/validate.h"

#include <jansson.h>
#include <stdio.h>
#include <string.h>

struct routing *routing_new(void)
{
    return mem_new(sizeof(struct routing));
}

void routing_use_objects(struct routing *routing, struct objects *objects)
{
    routing->objects = objects;
    routing->route_kind = kind_by_name("Route");
    routing->backend_kind = kind_by_name("Backend");
    routing->endpoint_kind = kind_by_name("Endpoint");
}

/* ---- marks ---- */

void mark_host(struct routing *routing, struct host *host)
{
    routing->flush.has_news = true;
    if (routing->on_host_marked != NULL) {
        routing->on_host_marked(routing->on_host_marked_ctx, host->name);
    }
    host->is_followed = false;
    if (!host->marked) {
        host->marked = true;
        host->marked_next = routing->marked_hosts;
        routing->marked_hosts = host;
        if (routing->live == NULL) {
            change_mark(host->name);
        }
    }
}

void mark_pool(struct routing *routing, struct pool *pool)
{
    if (routing->live == NULL) {
        change_mark(pool->name);
    }
    routing->flush.has_news = true;
    applications_mark(routing, pool);
    if (!pool->marked) {
        pool->marked = true;
        pool->marked_next = routing->marked_pools;
        routing->marked_pools = pool;
    }
}

/* ---- pools ---- */

void routing_use_keys(struct routing *routing, const struct key_ring *ring)
{
    token_keys_deinit(&routing->tokens);
    token_keys_init(&routing->tokens, ring);
    for (struct node_extra *at = routing->node_extras; at != NULL; at = at->hh.next) {
        at->has_tokens = false;
    }
    struct pool *pool, *next;
    HASH_ITER (hh, routing->pools, pool, next) {
        mark_pool(routing, pool);
    }
}

void pools_use(struct routing *routing, const struct object *object, Skein__Target *const *to,
               struct pool **ret_pools, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        ret_pools[i] = pool_refer(routing, object, to[i]->namespace_, to[i]->backend);
    }
}

void pools_release(struct routing *routing, struct pool *const *pools, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        pools[i]->route_count--;
        pool_release(routing, pools[i]);
    }
}

/* ---- hosts ---- */

void host_free(struct routing *routing, struct host *host)
{
    HASH_DEL(routing->hosts, host);
    host_place_free(routing, host);
    host_end_tls(routing, host);
    if (host->table != NULL && --host->table->host_count == 0) {
        routing->tables.marked = true;
    }
    mem_free(host);
}

bool routing_host_of(const struct routing *routing, const struct object *route, size_t number,
                     char *out)
{
    const Skein__RouteSpec *spec = route_spec(route);
    const char *host = number == 0 ? spec->host : spec->aliases[number - 1];
    return host != NULL ? route_host_canonical(host, out, NULL) == RC_OK
                        : shards_host(&routing->sharding.shards, route, out);
}

const struct route *route_entry(const struct routing *routing, const char *id, const char *name)
{
    const struct route *route = NULL;
    HASH_FIND_STR(routing->routes, id, route);
    if (name == NULL) {
        return route != NULL && route_extra(route)->host_number == 0 ? route : NULL;
    }
    while (route != NULL && strcmp(route->host->name, name) != 0) {
        route = route_extra(route)->sibling;
    }
    return route;
}

const struct route *route_next_table(const struct route *route)
{
    const struct route *next = route_extra(route)->sibling;
    return next != NULL && next->extra->host_number == route->extra->host_number ? next : NULL;
}

/* ---- routes ---- */

const struct object *route_object(const struct route *route)
{
    return route->is_packed && !route->is_pinned
               ? objects_find(route->routing->objects, route->routing->route_kind, route->id)
               : route->held;
}

void route_set_pinned(struct routing *routing, struct route *route, bool is_pinned)
{
    if (is_pinned && !route->is_pinned) {
        route->held = route_object(route);
        objects_pin(route->held);
    } else if (!is_pinned && route->is_pinned) {
        objects_unpin(routing->objects, route->held);
        route->routing = routing;
    }
    route->is_pinned = is_pinned;
}

const struct route_extra *route_extra(const struct route *route)
{
    static const struct route_extra nothing;
    return route->extra != NULL ? route->extra : &nothing;
}

struct route_extra *route_extend(struct route *route)
{
    if (route->extra == NULL) {
        route->extra = mem_new(sizeof(*route->extra));
    }
    return route->extra;
}

void route_refuse(struct route *route, char *refusal)
{
    route->refused = true;
    route_extend(route)->refusal = refusal;
}

static void route_free(struct route *route)
{
    if (route->extra != NULL) {
        mem_free(route->extra->refusal);
        mem_free(route->extra->claimed_by);
        mem_free(route->extra->kind_text);
        mem_free(route->extra->heir);
        mem_free(route->extra->tls_warning);
        mem_free(route->extra);
    }
    mem_free(route);
}

/* ---- changes ---- */

static const char *shard_blocker(const struct routing *routing, uint64_t mask)
{
    const struct shards *shards = &routing->sharding.shards;
    const char *blocker = NULL;
    for (size_t i = 0; routing->unsupported.blocker_count != 0 && i < shards->count; i++) {
        if (blocker == NULL && (mask == 0 || (mask >> i & 1) != 0)) {
            blocker =
                unsupported_blocker(&routing->unsupported, "Shard", shards->list[i]->id, false);
        }
    }
    return blocker;
}

bool route_may_be_selected(const struct routing *routing, uint64_t mask)
{
    return route_is_selected(routing, mask) || shard_blocker(routing, mask) != NULL;
}

static const char *find_blocker(const struct routing *routing, const struct object *route,
                                uint64_t mask, bool terminates_tls)
{
    const struct unsupported *set = &routing->unsupported;
    const char *blocker = unsupported_blocker(set, "Settings", "default", terminates_tls);
    if (blocker == NULL) {
        blocker =
            unsupported_blocker(set, "Namespace", route->message->metadata->namespace_, false);
    }
    return blocker != NULL ? blocker : shard_blocker(routing, mask);
}

/* A page of the dashboard's origin could use the session of an admin. Browsers send its cookie to
 * every port, so the hosts of other Listeners count too. */
static bool shares_dashboard_host(const struct routing *routing, const Skein__AdminAuth *auth,
                                  const struct route *route)
{
    for (size_t i = 0; i < auth->n_routes; i++) {
        for (const struct route *at = route_entry(routing, auth->routes[i], NULL); at != NULL;
             at = route_extra(at)->sibling) {
            if (strcmp(at->host->name, route->host->name) == 0 &&
                !admission_same_namespace(at->id, route->id)) {
                return true;
            }
        }
    }
    return false;
}

static bool is_dashboard_route(const struct routing *routing, const char *id)
{
    const Skein__AdminAuth *auth = admin_auth_of(routing->settings);
    for (size_t i = 0; auth != NULL && i < auth->n_routes; i++) {
        if (strcmp(auth->routes[i], id) == 0) {
            return true;
        }
    }
    return false;
}

static const char *admin_auth_refusal(const struct routing *routing, const struct route *route)
{
    const Skein__AdminAuth *auth = admin_auth_of(routing->settings);
    if (auth == NULL) {
        return NULL;
    }
    if (route->passes_tokens &&
        admin_auth_is_exposed_by(auth, route->id, route_spec(route_object(route)))) {
        return "spec.auth would give the endpoints tokens that the admin API accepts; use another "
               "client or audience, or list a Route to the dashboard in Settings.adminAuth.routes";
    }
    return shares_dashboard_host(routing, auth, route)
               ? "the host is that of the dashboard (Settings: adminAuth.routes)"
               : NULL;
}

const char *routing_find_exposing_route(const struct routing *routing, const Skein__AdminAuth *auth)
{
    for (const struct route *route = routing->routes; route != NULL; route = route->hh.next) {
        if (route->passes_tokens && route->admitted && !route->refused &&
            admin_auth_is_exposed_by(auth, route->id, route_spec(route_object(route)))) {
            return route->id;
        }
    }
    return NULL;
}

const char *route_refusal(const struct routing *routing, const struct route *route)
{
    const char *refusal = route_extra(route)->refusal;
    refusal = refusal != NULL ? refusal : admin_auth_refusal(routing, route);
    if (refusal == NULL && route->is_stream && route->host->proves_too_much) {
        return "its certificate " PROVES_TOO_MUCH_TEXT;
    }
    if (refusal != NULL || routing->unsupported.blocker_count == 0) {
        return refusal;
    }
    const struct route_table *table = route->host->table;
    const Skein__RouteTls *tls = route_spec(route_object(route))->tls;
    bool terminates = tls != NULL && tls->termination != SKEIN__ROUTE_TLS__TERMINATION__None &&
                      tls->termination != SKEIN__ROUTE_TLS__TERMINATION__Passthrough;
    const char *blocker = find_blocker(routing, route_object(route), route->mask, terminates);
    return blocker == NULL && table != NULL
               ? unsupported_blocker(&routing->unsupported, "Listener", table->name, false)
               : blocker;
}

const char *tcp_route_refusal(const struct routing *routing, const struct tcp_route *route)
{
    return route->refusal != NULL || routing->unsupported.blocker_count == 0
               ? route->refusal
               : find_blocker(routing, route->object, route->mask, route->tls != NULL);
}

static void route_leave_table(struct routing *routing, struct route *route)
{
    if (routing->flush.preparation.host == route->host) {
        host_preparation_end(routing);
    }
    if (route->host->table != NULL) {
        DL_DELETE2(route->host->table->routes, route, extra->table_prev, extra->table_next);
    }
    for (size_t i = 0; route_extra(route)->is_repeat && i < route->pool_count; i++) {
        route->pools[i]->repeat_count--;
    }
    HASH_DEL(routing->routes, route);
    DL_DELETE(route->host->routes, route);
    route->host->route_count--;
    mark_host(routing, route->host);
    route_shards_remove(routing, route);
    pool_routes_remove(route);
    applications_remove_route(route);
    pools_release(routing, route->pools, route->pool_count);
    probe_route_remove(route);
    route_tls_remove(routing, route);
    route_set_pinned(routing, route, false);
    route_free(route);
}

static void route_remove(struct routing *routing, const char *id)
{
    struct route *route = NULL;
    route_host_forget(routing, id);
    HASH_FIND_STR(routing->routes, id, route);
    while (route != NULL) {
        struct route *sibling = route_extra(route)->sibling;
        route_leave_table(routing, route);
        route = sibling;
    }
}

/* One host of a Route, with what its entries in all route tables have in common. */
struct route_host {
    char name[NAME_LONG_MAX_BYTES + 1];
    size_t number;
    const char *refusal;
    enum match_extent extent;
};

static struct route *route_join_table(struct routing *routing, const struct object *object,
                                      struct route_table *table, const struct route_host *host)
{
    const Skein__RouteSpec *spec = route_spec(object);
    struct route_services services;
    route_services(spec, &services);
    size_t target_count = MIN(spec->n_to, (size_t)PROXY_TARGETS_MAX);
    size_t pool_count = target_count + services.count;
    size_t id_size = strlen(object->id) + 1;
    struct path_lead lead = {.text = ""};
    if (spec->tls != NULL && spec->path != NULL) {
        lead = path_lead_of(spec->path, compile_path_type(spec));
    }
    struct route *route =
        mem_new(sizeof(*route) + pool_count * sizeof(struct pool *) + id_size + lead.len + 1);
    route->id = memcpy(&route->pools[pool_count], object->id, id_size);
    memcpy(unconst(route_tls_lead(route)), lead.text, lead.len);
    route->is_packed = routing->objects != NULL;
    if (route->is_packed) {
        route->routing = routing;
    } else {
        route->held = object;
    }
    if (host->refusal != NULL) {
        route_refuse(route, mem_strdup(host->refusal));
        route->extent = (uint8_t)host->extent;
    }
    if (host->number != 0) {
        route_extend(route)->host_number = (uint32_t)host->number;
    }
    route->passes_tokens = route_passes_tokens(spec);
    route->pool_count = (uint16_t)pool_count;
    route->target_count = (uint8_t)target_count;
    pools_use(routing, object, spec->to, route->pools, target_count);
    pools_use(routing, object, services.targets, route->pools + target_count, services.count);
    pool_routes_add(route);
    route->host = host_use(routing, table, host->name);
    DL_APPEND(route->host->routes, route);
    route->host->route_count++;
    route->host->may_be_shared |= !admission_same_namespace(route->host->routes->id, route->id);
    mark_host(routing, route->host);
    route_shards_add(routing, route);
    route_tls_add(routing, route);
    probe_route_add(route);
    applications_add_route(routing, route);
    if (table != NULL) {
        (void)route_extend(route);
        DL_APPEND2(table->routes, route, extra->table_prev, extra->table_next);
    }
    return route;
}

/* Adds an entry for each route table behind `last`, which may be NULL. Returns the last entry. */
static struct route *route_join_host(struct routing *routing, const struct object *object,
                                     const struct route_host *host, struct route *last)
{
    const char *tables[ROUTE_LISTENERS_MAX];
    size_t count = route_table_names(route_spec(object), tables);
    for (size_t i = 0; i < count; i++) {
        struct route_table *table = table_use(routing, tables[i]);
        const struct host *known = last != NULL ? host_find(routing, table, host->name) : NULL;
        if (known != NULL && known->routes != NULL &&
            strcmp(known->routes->prev->id, object->id) == 0) {
            continue; /* an alias equals the generated host */
        }
        struct route *route = route_join_table(routing, object, table, host);
        if (last == NULL) {
            HASH_ADD_KEYPTR(hh, routing->routes, route->id, strlen(route->id), route);
            shard_counts_move(routing->sharding.route_counts, 0, route->mask);
        } else {
            route_extend(last)->sibling = route;
            route_extend(route)->is_repeat = true;
            for (size_t j = 0; j < route->pool_count; j++) {
                route->pools[j]->repeat_count++;
            }
            /* A lookup by id finds the first entry only. The others need distinct keys, because
             * uthash stops growing a table in which many keys collide. */
            HASH_ADD(hh, routing->routes, extra, sizeof(struct route_extra *), route);
        }
        last = route;
    }
    return last;
}

/* Whether a preview gets the very Route that the live index has validated. */
static bool is_known_valid(const struct routing *routing, const struct object *object)
{
    const struct route *live =
        routing->live != NULL ? route_entry(routing->live, object->id, NULL) : NULL;
    return live != NULL && route_extra(live)->refusal == NULL &&
           route_spec(route_object(live)) == route_spec(object) &&
           route_object(live)->message->metadata == object->message->metadata;
}

static void route_add(struct routing *routing, const struct object *object)
{
    const Skein__RouteSpec *spec = route_spec(object);
    if (spec == NULL) {
        unadmitted_forget(routing);
        return;
    }
    char *refusal = is_known_valid(routing, object) ? NULL : unsupported_refusal(object);
    enum match_extent extent = refusal != NULL ? route_refusal_extent(spec) : EXTENT_EXACT;
    lists_add_user(routing, object);
    char *lacks_list = lists_refusal(routing, object, &extent);
    if (refusal == NULL) {
        refusal = lacks_list;
    } else {
        mem_free(lacks_list);
    }
    struct route *last = NULL;
    for (size_t number = 0; number <= spec->n_aliases; number++) {
        struct route_host host = {.number = number, .refusal = refusal, .extent = extent};
        const char *text = number == 0 ? spec->host : spec->aliases[number - 1];
        if (number == 0 ? route_host(routing, object, host.name)
                        : routing_host_of(routing, object, number, host.name)) {
            last = route_join_host(routing, object, &host, last);
        } else if (route_covering_wildcard(text, host.name)) {
            host.extent = EXTENT_HOST; /* the syntax of a newer version; the status says so */
            last = route_join_host(routing, object, &host, last);
        } else if (number == 0) {
            unadmitted_forget(routing);
        }
    }
    mem_free(refusal);
}

static void track_client_limits(struct routing *routing, const struct object *object, bool exists)
{
    if (object == NULL || !object->kind->namespaced || client_limits_of(object) == 0) {
        return;
    }
    if (routing->limited_routes == NULL) {
        routing->limited_routes = json_object();
    }
    char *key = mem_printf("%c%s", 'A' + (int)(object->kind - kinds), object->id);
    if (exists) {
        (void)json_object_set_new(routing->limited_routes, key, json_null());
    } else {
        (void)json_object_del(routing->limited_routes, key);
    }
    mem_free(key);
}

void routing_change(struct routing *routing, const struct object *now, const struct object *before)
{
    CRASH_SCOPE(object_crash_subject(now != NULL ? now : before));
    const struct kind *kind = now != NULL ? now->kind : before->kind;
    struct route_reach had = revoke_prepare(routing, before);
    routing->flush.has_news = true;
    routing->objects_changed = true;
    routing->blockers_changed |=
        unsupported_change(&routing->unsupported, now, before, routing->live == NULL);
    routing->lists.changed_roles = before != NULL ? lists_remove_user(routing, before) : 0;
    if (now != NULL && kind->descriptor != &skein__route__descriptor) {
        lists_add_user(routing, now);
    }
    egress_change(routing, now, before);
    tenants_change(routing, now, before);
    track_client_limits(routing, before, false);
    track_client_limits(routing, now, true);
    if (routing->live == NULL) {
        tls_watch_change(routing, now, before);
        change_mark_object(now != NULL ? now : before);
    }
    if (kind->descriptor == &skein__route__descriptor) {
        routing->blockers_changed |= is_dashboard_route(routing, (now != NULL ? now : before)->id);
        if (before != NULL) {
            route_remove(routing, before->id);
        }
        if (now != NULL) {
            route_add(routing, now);
        }
    } else if (kind->descriptor == &skein__endpoint__descriptor) {
        pools_endpoint_change(routing, now, before);
    } else if (kind->descriptor == &skein__endpoint_drain__descriptor) {
        drains_change(routing, now, before);
    } else if (kind->descriptor == &skein__backend__descriptor) {
        pools_backend_change(routing, now, before);
        grants_change(routing, now, before);
    } else if (kind_is_port_route(kind)) {
        routing_tcp_change(routing, now, before);
    } else if (kind->descriptor == &skein__listener__descriptor) {
        tables_change(routing, now, before);
    } else if (kind->descriptor == &skein__shard__descriptor ||
               kind->descriptor == &skein__namespace__descriptor ||
               kind->descriptor == &skein__virtual_address__descriptor) {
        routing_shards_change(routing, now, before);
    } else if (kind->descriptor == &skein__certificate__descriptor) {
        certs_change(routing, now, before);
        routing->domains.are_proofs_stale |=
            routing->certs.standard != NULL &&
            strcmp(routing->certs.standard->id, (now != NULL ? now : before)->id) == 0;
    } else if (kind->descriptor == &skein__address_list__descriptor) {
        lists_change(routing, now, before);
    } else if (kind->descriptor == &skein__dns_zone__descriptor) {
        port_routes_follow_dns_zone(routing, now != NULL, before != NULL);
    } else if (kind->descriptor == &skein__settings__descriptor) {
        udp_routes_follow_settings(routing, now);
        routing->blockers_changed |= admin_auth_of(now) != NULL || admin_auth_of(before) != NULL;
        routing->settings = now;
        routing->settings_marked = true;
    }
    revoke_change(routing, now, before, &had);
}

void routing_unsupported_metrics(const struct routing *routing, struct buf *out)
{
    unsupported_metrics(&routing->unsupported, out);
}

/* ---- end ---- */

bool routing_free_next(struct routing *routing)
{
    if (routing->routes != NULL) {
        route_remove(routing, routing->routes->id);
    } else if (routing->hosts != NULL) {
        host_free(routing, routing->hosts);
    }
    return routing->hosts != NULL;
}

void routing_free(struct routing *routing)
{
    if (routing == NULL) {
        return;
    }
    while (routing_free_next(routing)) {
    }
    routing_tcp_deinit(routing);
    pools_deinit(routing);
    routing_shards_deinit(routing);
    tables_sweep(routing, true);
    certs_deinit(routing);
    egress_free(routing);
    applications_deinit(routing);
    domains_deinit(routing);
    tenants_deinit(routing);
    drains_clear(routing);
    grants_clear(routing);
    lists_clear(routing);
    revoke_clear(routing);
    unadmitted_forget(routing);
    json_decref(routing->failed_pools);
    json_decref(routing->limited_routes);
    tls_policy_unref(routing->tls_policy);
    prober_free(routing->prober);
    resolver_free(routing->resolver);
    token_keys_deinit(&routing->tokens);
    wildcards_clear(routing);
    unsupported_deinit(&routing->unsupported);
    mem_free(routing->settings_error);
    mem_free(routing->defaults_key);
    mem_free(routing->foreign_example);
    mem_free(routing);
}
