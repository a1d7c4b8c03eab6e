/*
 * Finds the routes that a write touches: those that it changes, those that use a changed Backend,
 * and those that inherit the requests of a route that matches less than before.
 */
#include "node/control/guard/guards_int.h"

#include "admin/server/show.h"
#include "node/base/mem.h"
#include "node/control/cluster/objects.h"
#include "node/control/compile/admission.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_pool.h"
#include "node/control/routing/routing_shards.h"
#include "node/control/traffic/series.h"
#include "proto/codec/json.h"
#include "proto/codec/json_path.h"

#include <stdio.h>

enum { MOVED_ROUTES_MAX = 2048 }; /* of Listeners and Backends, which a scope names */

struct builder {
    const struct routing *routing;
    const struct objects *objects;
    const char *namespace_;
    json_t *scope;
    json_t *backends; /* the id of each changed one -> whether it loses an endpoint address */
    json_t *hosts;    /* that may get requests which went to a changed route */
};

static bool is_route(const struct kind *kind)
{
    return kind->descriptor == &skein__route__descriptor || kind_is_port_route(kind);
}

static json_t *spec_json(const void *message)
{
    const struct object_message *object = message;
    return object != NULL && object->spec != NULL ? message_to_json(object->spec) : NULL;
}

static bool has_same(const json_t *before, const json_t *after, const char *field)
{
    const json_t *old = json_object_get(before, field);
    const json_t *next = json_object_get(after, field);
    return old == next || json_equal(old, next);
}

/* ---- addresses ---- */

/* The kind NULL stands for all routes. */
static void add_move(struct builder *builder, const struct kind *kind, const char *id,
                     enum guard_move move)
{
    json_t *moved = value_at(builder->scope, "moved");
    char *key = kind != NULL ? mem_printf("%s\t%s", id, kind->name) : mem_strdup("");
    (void)json_object_set_new(moved, key,
                              json_integer(json_integer_value(json_object_get(moved, key)) | move));
    mem_free(key);
}

/* An empty list stands for the node's own addresses. */
static bool keeps_addresses(const json_t *before, const json_t *after)
{
    bool keeps = json_array_size(before) > 0 || json_array_size(after) == 0;
    for (size_t i = 0; keeps && i < json_array_size(before); i++) {
        keeps = false;
        for (size_t at = 0; at < json_array_size(after); at++) {
            keeps |= json_equal(json_array_get(before, i), json_array_get(after, at));
        }
    }
    return keeps;
}

/* Whether the change is an edit that takes a port or an IP address from its object. */
static bool edits_address(const struct builder *builder, const struct admin_change *change)
{
    const struct object *stored = objects_find(builder->objects, change->kind, change->id);
    if (stored == NULL || change->message == NULL) {
        return false;
    }
    json_t *before = spec_json(stored->message);
    json_t *after = spec_json(change->message);
    bool edits = !has_same(before, after, "port") || !has_same(before, after, "endPort") ||
                 !has_same(before, after, "address") || !has_same(before, after, "interface") ||
                 !has_same(before, after, "mode") ||
                 !keeps_addresses(value_at(before, "addresses"), value_at(after, "addresses"));
    json_decref(before);
    json_decref(after);
    return edits;
}

static void add_moved_listener(struct builder *builder, const char *name)
{
    const struct route_table *table = table_find(builder->routing, name);
    for (const struct host *host = builder->routing->hosts; table != NULL && host != NULL;
         host = host->hh.next) {
        for (const struct route *at = host->routes; host->table == table && at != NULL;
             at = at->next) {
            if (json_object_size(value_at(builder->scope, "moved")) >= MOVED_ROUTES_MAX) {
                add_move(builder, NULL, NULL, GUARD_MOVE_PORT);
                return;
            }
            add_move(builder, kind_by_name("Route"), at->id, GUARD_MOVE_PORT);
        }
    }
}

static void add_moved_endpoints(struct builder *builder, const struct kind *kind, const char *id,
                                struct pool *const *pools, size_t count)
{
    for (size_t i = 0; i < count && flow_in_namespace(id, builder->namespace_); i++) {
        if (pools[i] != NULL && json_is_true(json_object_get(builder->backends, pools[i]->name))) {
            add_move(builder, kind, id, GUARD_MOVE_ENDPOINT);
        }
    }
}

/* ---- targets ---- */

/* Maps the id of each Backend of a route to {share, rest}: its part of the requests, and the other
 * fields of its targets. */
static json_t *targets_by_backend(const json_t *spec, const char *route)
{
    const json_t *to = json_object_get(spec, "to");
    json_t *targets = json_object();
    double total = 0;
    for (size_t pass = 0; pass < 2; pass++) {
        for (size_t i = 0; i < json_array_size(to); i++) {
            json_t *target = json_array_get(to, i);
            const json_t *number = json_object_get(target, "weight");
            double weight = number != NULL ? json_number_value(number) : WEIGHT_DEFAULT;
            if (pass == 0) {
                total += weight;
                continue;
            }
            const char *own = text_at_or(target, "namespace", route);
            char *id =
                mem_printf("%.*s/%s", (int)strcspn(own, "/"), own, text_at(target, "backend"));
            double share = json_number_value(value_at(json_object_get(targets, id), "share"));
            json_t *rest = json_copy(target);
            (void)json_object_del(rest, "weight");
            (void)json_object_set_new(
                targets, id,
                json_pack("{s:f,s:o}", "share", share + weight / MAX(total, 1.0), "rest", rest));
            mem_free(id);
        }
    }
    return targets;
}

static bool has_grown(const json_t *was, const json_t *now)
{
    return json_number_value(value_at(now, "share")) >
           json_number_value(value_at(was, "share")) + 1e-9;
}

/* Both arguments are results of targets_by_backend. */
static void add_releases(struct builder *builder, json_t *old, json_t *next)
{
    for (void *at = json_object_iter(next); at != NULL; at = json_object_iter_next(next, at)) {
        const char *backend = json_object_iter_key(at);
        if (!has_grown(json_object_get(old, backend), json_object_iter_value(at))) {
            continue;
        }
        guard_release_add(builder->scope, backend, true, NULL);
        for (void *was = json_object_iter(old); was != NULL;
             was = json_object_iter_next(old, was)) {
            if (has_grown(json_object_get(next, json_object_iter_key(was)),
                          json_object_iter_value(was))) { /* that is, it has shrunk */
                guard_release_add(builder->scope, backend, true, json_object_iter_key(was));
            }
        }
    }
}

static void add_targets(struct builder *builder, const char *key, const json_t *before,
                        const json_t *after)
{
    json_t *old = targets_by_backend(before, key);
    json_t *next = targets_by_backend(after, key);
    add_releases(builder, old, next);
    for (void *at = json_object_size(next) > 1 ? json_object_iter(next) : NULL; at != NULL;
         at = json_object_iter_next(next, at)) {
        const char *backend = json_object_iter_key(at);
        const json_t *now = json_object_iter_value(at);
        const json_t *was = json_object_get(old, backend);
        enum guard_target role = GUARD_TARGET_UNTOUCHED;
        if (has_grown(was, now)) {
            role = GUARD_TARGET_GROWN;
        } else if (json_object_get(builder->backends, backend) != NULL ||
                   !json_equal(value_at(now, "rest"), value_at(was, "rest"))) {
            role = GUARD_TARGET_CHANGED;
        }
        char *name = mem_printf("%s\t%s", key, backend);
        (void)json_object_set_new(value_at(builder->scope, "targets"), name, json_integer(role));
        mem_free(name);
    }
    json_decref(old);
    json_decref(next);
}

/* ---- routes ---- */

static bool matches_the_same(const json_t *before, const json_t *after)
{
    static const char *const fields[] = {"host",  "aliases",  "path",     "pathType",
                                         "match", "pathForm", "priority", "listeners"};
    bool same = after != NULL;
    for (size_t i = 0; same && i < ARRAY_LEN(fields); i++) {
        same = has_same(before, after, fields[i]);
    }
    return same;
}

static void add_hosts(struct builder *builder, const char *id)
{
    const struct route *route = NULL;
    HASH_FIND_STR(builder->routing->routes, id, route);
    for (; route != NULL; route = route_extra(route)->sibling) {
        char name[WIDER_HOST_SIZE];
        (void)snprintf(name, sizeof(name), "%s", route->host->name);
        do {
            (void)json_object_set_new(builder->hosts, name, json_true());
        } while (host_widen(name));
    }
}

static void add_changed_route(struct builder *builder, const struct admin_change *change)
{
    const struct object *stored = objects_find(builder->objects, change->kind, change->id);
    json_t *before = spec_json(stored != NULL ? stored->message : NULL);
    json_t *after = spec_json(change->message);
    char *key = mem_printf("%s\t%s", change->id, change->kind->name);
    (void)json_object_set_new(value_at(builder->scope, "routes"), key, json_true());
    add_targets(builder, key, before, after);
    bool is_edit = before != NULL && after != NULL;
    if (change->kind->descriptor == &skein__route__descriptor && !matches_the_same(before, after)) {
        add_hosts(builder, change->id);
        if (is_edit) {
            add_move(builder, change->kind, change->id, GUARD_MOVE_MATCH);
        }
    }
    if (kind_is_port_route(change->kind) && edits_address(builder, change)) {
        add_move(builder, change->kind, change->id, GUARD_MOVE_PORT);
    }
    if (kind_is_port_route(change->kind) && is_edit && !has_same(before, after, "to")) {
        add_move(builder, change->kind, change->id, GUARD_MOVE_ENDPOINT);
    }
    mem_free(key);
    json_decref(before);
    json_decref(after);
}

static void add_affected_route(struct builder *builder, const struct kind *kind, const char *id,
                               size_t target_count, bool by_backend)
{
    if (!flow_in_namespace(id, builder->namespace_)) {
        return;
    }
    json_t *routes = value_at(builder->scope, "routes");
    char *key = mem_printf("%s\t%s", id, kind->name);
    bool is_new = json_object_get(routes, key) == NULL;
    if (is_new && by_backend && target_count > 1) {
        struct routing_mark mark = routing_mark(builder->routing);
        json_t *spec = spec_json(objects_find(builder->objects, kind, id)->message);
        add_targets(builder, key, spec, spec);
        json_decref(spec);
        routing_release(builder->routing, mark);
    }
    if (is_new || by_backend) {
        (void)json_object_set_new(routes, key, json_false());
    }
    mem_free(key);
}

static bool uses_changed_backend(const struct builder *builder, struct pool *const *pools,
                                 size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (pools[i] != NULL && json_object_get(builder->backends, pools[i]->name) != NULL) {
            return true;
        }
    }
    return false;
}

static void add_route_entry(struct builder *builder, const struct route *route, bool by_backend)
{
    add_affected_route(builder, kind_by_name("Route"), route->id, route->target_count, by_backend);
}

static bool add_backend_user(void *arg, const struct route *route)
{
    struct builder *builder = arg;
    add_route_entry(builder, route, true);
    if (json_object_size(value_at(builder->scope, "moved")) < MOVED_ROUTES_MAX) {
        add_moved_endpoints(builder, kind_by_name("Route"), route->id, route->pools,
                            route->target_count);
    }
    return true;
}

static void add_routes_of_host(struct builder *builder, const struct route_table *table,
                               const char *name)
{
    const struct host *host = host_find(builder->routing, table, name);
    for (const struct route *at = host != NULL ? host->routes : NULL; at != NULL; at = at->next) {
        add_route_entry(builder, at, false);
    }
}

static void add_affected_routes(struct builder *builder)
{
    for (void *at = json_object_iter(builder->backends); at != NULL;
         at = json_object_iter_next(builder->backends, at)) {
        const char *name = json_object_iter_key(at);
        const struct pool *pool = pool_named(builder->routing, name);
        if (pool != NULL) {
            pool_routes_each(pool, add_backend_user, builder);
        }
    }
    for (void *at = json_object_iter(builder->hosts); at != NULL;
         at = json_object_iter_next(builder->hosts, at)) {
        add_routes_of_host(builder, NULL, json_object_iter_key(at));
        for (const struct route_table *table = builder->routing->tables.by_name; table != NULL;
             table = table->hh.next) {
            add_routes_of_host(builder, table, json_object_iter_key(at));
        }
    }
    for (const struct tcp_route *route = builder->routing->tcp.routes; route != NULL;
         route = route->hh.next) {
        if (uses_changed_backend(builder, route->pools, route->pool_count)) {
            add_affected_route(builder, route->object->kind, route->object->id, route->target_count,
                               true);
            add_moved_endpoints(builder, route->object->kind, route->object->id, route->pools,
                                route->target_count);
        }
    }
}

/* Ends the walk at the first user that is outside the list's namespace. */
static bool find_outside_user(void *arg, const struct kind *kind, const char *id,
                              unsigned roles UNUSED)
{
    const char **list = arg;
    *list = kind->namespaced && admission_same_namespace(id, *list) ? *list : NULL;
    return *list != NULL;
}

/* A namespace token's guard watches only its namespace. */
static bool reaches_other_namespaces(const struct builder *builder,
                                     const struct admin_change *change)
{
    const char *list = change->id;
    if (change->kind->descriptor == &skein__address_list__descriptor &&
        (builder->namespace_ == NULL || builder->namespace_[0] == '\0')) {
        lists_each_user(builder->routing, change->id, find_outside_user, (void *)&list);
    }
    return list == NULL;
}

static void add_backend(struct builder *builder, const char *id, bool loses_address)
{
    loses_address |= json_is_true(json_object_get(builder->backends, id));
    (void)json_object_set_new(builder->backends, id, json_boolean(loses_address));
}

static void add_other_change(struct builder *builder, const struct admin_change *change)
{
    const ProtobufCMessageDescriptor *type = change->kind->descriptor;
    char backend[OBJECT_ID_MAX + 1];
    if (kind_is_backend(change->kind)) {
        add_backend(builder, change->id, false);
        guard_release_add(builder->scope, change->id, true, change->id);
    } else if (kind_is_endpoint(change->kind) || type == &skein__endpoint_drain__descriptor) {
        add_backend(builder, endpoint_backend_id(change->id, backend),
                    kind_is_endpoint(change->kind) && change->message == NULL);
        guard_release_add(builder->scope, backend, false, backend);
    } else if ((change->kind->namespaced && !reaches_other_namespaces(builder, change)) ||
               type == &skein__namespace__descriptor) {
        (void)json_object_setn_new(value_at(builder->scope, "namespaces"), change->id,
                                   strcspn(change->id, "/"), json_true());
    } else {
        (void)json_object_set_new(builder->scope, "all", json_true());
    }
    if (type == &skein__listener__descriptor && edits_address(builder, change)) {
        add_moved_listener(builder, change->id);
    } else if (type == &skein__virtual_address__descriptor && edits_address(builder, change)) {
        add_move(builder, NULL, NULL, GUARD_MOVE_PORT);
    }
}

json_t *guard_scope_make(const struct routing *routing, const struct objects *objects,
                         const struct admin_change *changes, size_t count, const char *namespace_)
{
    struct builder builder = {
        .routing = routing,
        .objects = objects,
        .namespace_ = namespace_,
        .scope = json_pack("{s:{},s:{},s:{},s:{},s:{}}", "routes", "targets", "namespaces", "moved",
                           "releases"),
        .backends = json_object(),
        .hosts = json_object(),
    };
    for (size_t i = 0; i < count; i++) {
        if (!is_route(changes[i].kind) && !kind_is_token(changes[i].kind)) {
            add_other_change(&builder, &changes[i]);
        }
    }
    for (size_t i = 0; i < count; i++) {
        if (is_route(changes[i].kind)) {
            add_changed_route(&builder, &changes[i]);
        }
    }
    add_affected_routes(&builder);
    json_decref(builder.backends);
    json_decref(builder.hosts);
    return builder.scope;
}

void guard_scope_set_mode(json_t *scope, enum guard_mode mode)
{
    (void)json_object_set_new(scope, "mode", json_integer(mode));
    (void)json_object_set_new(scope, "refusals", json_boolean(mode != GUARD_MODE_UNDO_PROTECTION));
}

/* ---- lookups ---- */

enum guard_mode guard_scope_mode(const json_t *scope)
{
    const json_t *mode = json_object_get(scope, "mode");
    if (mode == NULL && json_is_true(json_object_get(scope, "refusals"))) {
        return GUARD_MODE_ALLOW_REFUSALS;
    }
    return (enum guard_mode)json_integer_value(mode);
}

bool guard_scope_moves(const json_t *scope, const char *key, enum guard_move move)
{
    const json_t *moved = json_object_get(scope, "moved");
    json_int_t own = json_integer_value(json_object_getn(moved, key, flow_key_prefix(key, 2)));
    return ((own | json_integer_value(json_object_get(moved, ""))) & move) != 0;
}

bool guard_scope_covers(const json_t *scope, const char *key)
{
    return json_object_getn(json_object_get(scope, "routes"), key, flow_key_prefix(key, 2)) !=
               NULL ||
           json_object_getn(json_object_get(scope, "namespaces"), key, strcspn(key, "/")) != NULL ||
           json_is_true(json_object_get(scope, "all"));
}

enum guard_target guard_scope_target(const json_t *scope, const char *key)
{
    return (enum guard_target)json_integer_value(
        json_object_getn(json_object_get(scope, "targets"), key, flow_key_prefix(key, 3)));
}

void guard_scope_forget(json_t *scope, const struct kind *kind, const char *id)
{
    json_t *routes = json_object_get(scope, "routes");
    char *key = mem_printf("%s\t%s", id, kind->name);
    if (json_is_true(json_object_get(routes, key))) {
        (void)json_object_del(routes, key);
    }
    mem_free(key);
}

void guard_route_name(const char *key, char *out, size_t size)
{
    size_t len = flow_key_prefix(key, 1);
    const char *kind = key + len + (key[len] != '\0');
    (void)snprintf(out, size, "%.*s %.*s", (int)flow_key_prefix(kind, 1), kind, (int)len, key);
}
