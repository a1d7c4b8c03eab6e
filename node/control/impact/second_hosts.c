/*
 * Finds the routes that give a protected Backend a further host or port.
 *
 * An edited route is compared with the hosts that it has now. A route that is new to a Backend is
 * compared with that Backend's hosts, unless one of them already serves all of it without limits.
 * takeover.c compares two hosts. A port has no paths, so this file reports its losses itself.
 */
#include "node/control/impact/impact_int.h"

#include "node/base/mem.h"
#include "node/base/work_count.h"
#include "node/control/compile/admission.h"
#include "node/control/impact/lead_index.h"
#include "node/control/impact/protection_rules.h"
#include "node/control/impact/wider_exposure.h"
#include "node/control/routing/routing_grants.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_pool.h"

#include <stdio.h>
#include <string.h>

struct host_scan {
    struct preview *before;
    struct preview *after;
    struct loss_list *losses;
    size_t step;
    size_t adding_step;
    bool has_grants;  /* a Backend with routes allows a further namespace */
    bool has_ports;   /* a port route uses one of `backends` */
    bool has_sources; /* the first pass, which only names the Backends, is over */
    const struct routing *live;
    const struct change_set *changes;
    struct gained_backend *backends;
    struct gained_backend *current; /* of collect_sources */
    const struct pool *granting;    /* of collect_grants */
    json_t *guarded;                /* host_is_guarded, by the address of the host */
    json_t *succeeded;              /* likewise, whether a route of the host may_succeed */
    json_t *uncovered;              /* the names of hosts on which a route gives up paths */
    struct exposure_list found;
    size_t pairs[2]; /* that each pass of add_successors has compared */
};

enum { SOURCES_MAX = 16, PAIRS_MAX = 1000000, PAIRS_PER_CHANGE = 100 };

/* Live routes that send requests to a Backend. Either member of an item is NULL. */
struct route_samples {
    struct route_sample {
        const struct route *route;
        const struct tcp_route *port;
    } items[SOURCES_MAX];
    size_t count;
};

/* A Backend that gets a further route. */
struct gained_backend {
    const struct pool *pool;
    const struct host *sources[SOURCES_MAX]; /* with several routes, of which some restrict */
    size_t source_count;
    struct route_samples restricted; /* that have their host or port to themselves */
    struct route_samples open;       /* on a host or port that restricts nothing */
    bool is_public;
    UT_hash_handle hh; /* by pool->name */
};

static const Skein__Route *message_of(const struct route *route)
{
    return route != NULL ? (const void *)route_object(route)->message : NULL;
}

/* The index n_to stands for the fallback. Returns false if no Backend gets requests there. */
static bool backend_at(const Skein__Route *route, size_t index, char ret_id[OBJECT_ID_MAX + 1])
{
    const Skein__RouteSpec *spec = route->spec;
    const char *name = NULL;
    const char *namespace_ = NULL;
    if (index < spec->n_to && target_has_weight(spec->to[index])) {
        name = spec->to[index]->backend;
        namespace_ = spec->to[index]->namespace_;
    } else if (index == spec->n_to && spec->fallback != NULL) {
        name = spec->fallback->backend;
        namespace_ = spec->fallback->namespace_;
    }
    return name != NULL &&
           snprintf(ret_id, OBJECT_ID_MAX + 1, "%s/%s",
                    namespace_ != NULL ? namespace_ : route->metadata->namespace_, name) > 0;
}

static bool sends_to(const Skein__Route *route, const char *backend)
{
    char id[OBJECT_ID_MAX + 1];
    for (size_t i = 0; i <= route->spec->n_to; i++) {
        work_count(60);
        if (backend_at(route, i, id) && strcmp(id, backend) == 0) {
            return true;
        }
    }
    return false;
}

bool routes_share_backend(const struct route *a, const struct route *b)
{
    char id[OBJECT_ID_MAX + 1];
    for (size_t i = 0; i <= message_of(a)->spec->n_to; i++) {
        if (backend_at(message_of(a), i, id) && sends_to(message_of(b), id)) {
            return true;
        }
    }
    return false;
}

/* Whether `now` may send further requests to the Backend at `index`. `old` may be NULL. */
static bool gains_requests(const Skein__Route *old, const Skein__Route *now, size_t index,
                           char ret_id[OBJECT_ID_MAX + 1])
{
    if (!backend_at(now, index, ret_id)) {
        return false;
    }
    if (old == NULL || !sends_to(old, ret_id)) {
        return true;
    }
    Skein__RouteSpec spec = *now->spec;
    spec.priority = old->spec->priority;
    return !route_matches_all(old->spec) && !specs_select_the_same(old->spec, &spec);
}

bool route_reaches_more(const struct route *earlier, const struct route *later)
{
    char id[OBJECT_ID_MAX + 1];
    bool gains = false;
    for (size_t i = 0; !gains && i <= message_of(later)->spec->n_to; i++) {
        gains = gains_requests(message_of(earlier), message_of(later), i, id);
    }
    return gains;
}

/* Whether an admitted route of the host passes the test. `results` remembers that. */
static bool host_has(const struct host_scan *scan, const struct host *host, json_t *results,
                     bool (*test)(const struct host_scan *scan, const struct route *route))
{
    uintptr_t key = (uintptr_t)host;
    const json_t *known = json_object_getn(results, (const char *)&key, sizeof(key));
    if (known != NULL) {
        return json_is_true(known);
    }
    const struct route *at = host->routes;
    while (at != NULL && !(at->admitted && test(scan, at))) {
        at = at->next;
    }
    if (host->route_count > 1) {
        (void)json_object_setn_new_nocheck(results, (const char *)&key, sizeof(key),
                                           json_boolean(at != NULL));
    }
    return at != NULL;
}

static bool is_guard(const struct host_scan *scan, const struct route *route)
{
    return route_restricts_access(route_spec(route_object(route)), settings_spec_of(scan->live)) ||
           (route_is_isolated(scan->live, route) && route->host->place != NULL &&
            route->mask != route->host->place->mask);
}

static bool host_is_guarded(struct host_scan *scan, const struct host *host)
{
    return host_has(scan, host, scan->guarded, is_guard);
}

/* ---- routes of all kinds ---- */

struct port_view {
    Skein__Route route;
    Skein__RouteSpec spec;
    Skein__Fallback non_tls;
};

/* Reads a TcpRoute or UdpRoute as a Route for all paths. NULL for no object or another kind. */
static const Skein__Route *as_route(const void *message, struct port_view *view)
{
    const struct object_message *object = message;
    if (object == NULL || object->base.descriptor == &skein__route__descriptor) {
        return message;
    }
    if (!message_is_port_route(object)) {
        return NULL;
    }
    const Skein__TcpRouteSpec *port = PORT_SPEC(object->spec);
    *view = (struct port_view){SKEIN__ROUTE__INIT, SKEIN__ROUTE_SPEC__INIT, SKEIN__FALLBACK__INIT};
    Skein__RouteSpec *spec = view->route.spec = &view->spec;
    view->route.metadata = object->metadata;
    spec->to = port->to;
    spec->n_to = port->n_to;
    spec->tls = port->tls;
    spec->allow_from = port->n_allow_from > 0 ? port->allow_from : port->allow_peers;
    spec->n_allow_from = port->n_allow_from > 0 ? port->n_allow_from : port->n_allow_peers;
    spec->deny_from = port->n_deny_from > 0 ? port->deny_from : port->deny_peers;
    spec->n_deny_from = port->n_deny_from > 0 ? port->n_deny_from : port->n_deny_peers;
    if (port->non_tls != NULL) {
        view->non_tls.backend = port->non_tls->backend;
        view->non_tls.namespace_ = port->non_tls->namespace_;
        spec->fallback = &view->non_tls;
    }
    return &view->route;
}

void gained_backends_each(const void *old, const void *now,
                          void (*visit)(void *arg, const char *id), void *arg)
{
    struct port_view views[2];
    const Skein__Route *earlier = as_route(old, &views[0]);
    const Skein__Route *route = as_route(now, &views[1]);
    char id[OBJECT_ID_MAX + 1];
    for (size_t i = 0; route != NULL && i <= route->spec->n_to; i++) {
        if (gains_requests(earlier, route, i, id)) {
            visit(arg, id);
        }
    }
}

/* A route that sends further requests to a Backend, as it is after the write. */
struct newcomer {
    const struct kind *kind;
    const Skein__Route *route; /* of as_route */
    struct exposure exposure;  /* without a source */
};

static const struct object *sample_object(const struct route_sample *sample)
{
    return sample->route != NULL ? route_object(sample->route) : sample->port->object;
}

static void add_sample(struct route_samples *samples, struct route_sample sample)
{
    if (samples->count < SOURCES_MAX) {
        samples->items[samples->count++] = sample;
    }
}

static void count_loss(void *count, const struct field_loss *lost UNUSED)
{
    ++*(size_t *)count;
}

static bool protects_less(const struct host_scan *scan, const struct newcomer *newcomer,
                          const struct object *stored)
{
    struct port_view view;
    const ProtobufCMessage *from = &as_route(stored->message, &view)->spec->base;
    const ProtobufCMessage *to = &newcomer->route->spec->base;
    const char *scope = scan->losses->namespace_;
    size_t count = 0;
    const struct protection_query query = {.settings = settings_spec_of(scan->live),
                                           .ids = {stored->id, newcomer->exposure.route},
                                           .access_only = true,
                                           .report = count_loss,
                                           .context = &count};
    scan->after->cursor->work++;
    if (scope != NULL && !(admission_same_namespace(query.ids[0], scope) &&
                           admission_same_namespace(query.ids[1], scope))) {
        return route_lacks_restriction(from, to, query.settings);
    }
    protection_compare(&query, from, to);
    return count > 0;
}

/* Whether one of the routes already passes on every request that the newcomer would. */
static bool has_precedent(const struct host_scan *scan, const struct route_samples *samples,
                          const struct newcomer *newcomer)
{
    for (size_t i = 0; i < samples->count; i++) {
        struct port_view view;
        const struct object *stored = sample_object(&samples->items[i]);
        if (spec_covers(as_route(stored->message, &view)->spec, newcomer->route->spec) &&
            !protects_less(scan, newcomer, stored)) {
            return true;
        }
    }
    return false;
}

/* A further host with its own users is like a further user. */
static bool requires_credentials(const struct host_scan *scan, const Skein__RouteSpec *spec)
{
    unsigned mask = route_restrictions(&spec->base, settings_spec_of(scan->live), 0);
    return (mask & RESTRICTS_CERTIFICATE) != 0 || (spec->auth != NULL && spec->auth->n_exempt == 0);
}

/* Reports a pair of routes of which at least one has a port. */
static void compare_with_port(const struct host_scan *scan, const struct newcomer *newcomer,
                              const struct object *stored)
{
    const struct object next = {.kind = newcomer->kind, .id = newcomer->exposure.route};
    if ((stored->kind == next.kind && strcmp(stored->id, next.id) == 0) ||
        !protects_less(scan, newcomer, stored)) {
        return;
    }
    if (!losses_can_show(scan->losses, stored) || !losses_can_show(scan->losses, &next)) {
        losses_add_across_namespaces(scan->losses, stored, &next, WARNING_SECOND_HOST);
        return;
    }
    char *cause =
        mem_printf("protection: %s %s would reach its Backend without the same restrictions",
                   next.kind->name, next.id);
    losses_add(scan->losses, stored->kind, stored->id, WARNING_SECOND_HOST, cause);
    mem_free(cause);
}

/* ---- grants ---- */

static struct text_list grants_of(const Skein__BackendSpec *spec)
{
    return spec != NULL ? (struct text_list){spec->allow_namespaces, spec->n_allow_namespaces}
                        : (struct text_list){0};
}

static struct text_list grants_after(const struct host_scan *scan, const struct pool *pool)
{
    const struct admin_change *change =
        change_set_find(scan->changes, kind_by_name("Backend"), pool->name);
    if (change == NULL) {
        return grants_of(pool_spec(pool));
    }
    const Skein__Backend *backend = (const void *)change->message;
    return grants_of(backend != NULL ? backend->spec : NULL);
}

static bool gains_grants(const struct host_scan *scan, const struct pool *pool)
{
    return pool != NULL && pool->route_count > 0 &&
           !text_list_is_within(grants_after(scan, pool), grants_of(pool_spec(pool)));
}

static bool may_use(const struct host_scan *scan, const struct newcomer *newcomer,
                    const struct pool *pool)
{
    return admission_same_namespace(newcomer->exposure.route, pool->name) ||
           text_list_has(grants_after(scan, pool), "*") ||
           text_list_has(grants_after(scan, pool), newcomer->route->metadata->namespace_);
}

/* ---- the routes that a Backend has ---- */

static struct gained_backend *find_backend(const struct host_scan *scan, const char *id)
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

static void collect_backend(struct host_scan *scan, const struct pool *pool)
{
    if (pool != NULL && find_backend(scan, pool->name) == NULL) {
        struct gained_backend *backend = mem_new(sizeof(*backend));
        backend->pool = pool;
        scan->has_ports |= pool->tcp_count > 0;
        HASH_ADD_KEYPTR(hh, scan->backends, pool->name, (unsigned)strlen(pool->name), backend);
    }
}

static void note_route(struct host_scan *scan, struct gained_backend *backend,
                       const struct route *route)
{
    const Skein__RouteSpec *spec = route_spec(route_object(route));
    bool is_guarded = host_is_guarded(scan, route->host);
    if (!is_guarded && backend->open.count == SOURCES_MAX && !route_matches_all(spec)) {
        return;
    }
    bool sends = sends_to(message_of(route), backend->pool->name);
    if (!is_guarded) {
        if (sends && json_object_get(scan->uncovered, route->host->name) == NULL) {
            backend->is_public = route_matches_all(spec);
            add_sample(&backend->open, (struct route_sample){.route = route});
        }
        return;
    }
    if (sends && route->host->route_count == 1) {
        add_sample(&backend->restricted, (struct route_sample){.route = route});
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
    struct host_scan *scan = arg;
    const struct pool *pool = scan->current->pool;
    bool is_target = false;
    for (size_t i = 0; i < route->target_count; i++) {
        is_target |= route->pools[i] == pool;
    }
    struct routing_mark mark = routing_mark(scan->live);
    if (route->admitted &&
        (is_target || (sends_to(message_of(route), pool->name) && is_guard(scan, route)))) {
        note_route(scan, scan->current, route);
    }
    routing_release(scan->live, mark);
    return !scan->current->is_public;
}

static void collect_sources(void *state)
{
    struct host_scan *scan = state;
    scan->current = scan->current != NULL ? scan->current : scan->backends;
    for (; scan->current != NULL && cursor_continues(scan->after->cursor);
         scan->current = scan->current->hh.next) {
        pool_routes_each(scan->current->pool, visit_route, scan);
    }
}

static void collect_ports(void *state)
{
    struct host_scan *scan = state;
    scan->has_sources = true;
    for (const struct tcp_route *at = scan->live->tcp.routes; scan->has_ports && at != NULL;
         at = at->hh.next) {
        for (size_t i = 0; at->admitted && i < at->pool_count; i++) {
            struct port_view view;
            struct gained_backend *backend = find_backend(scan, at->pools[i]->name);
            if (backend != NULL &&
                sends_to(as_route(at->object->message, &view), backend->pool->name)) {
                bool is_open =
                    route_restrictions(at->object->message->spec, settings_spec_of(scan->live),
                                       IGNORED_BY_MOVES) == 0;
                add_sample(is_open ? &backend->open : &backend->restricted,
                           (struct route_sample){.port = at});
            }
        }
    }
}

/* ---- the routes that it gains ---- */

static void add(struct exposure_list *list, struct exposure exposure)
{
    if (list->count == EXPOSURES_MAX) {
        return; /* takeovers_find reports the limit */
    }
    if ((list->count & (list->count - 1)) == 0) { /* 0 and powers of two: grow */
        list->items = mem_grow(list->items, list->count * 2 + 1, sizeof(*list->items));
    }
    list->items[list->count++] = exposure;
}

static void add_own_hosts(struct host_scan *scan, const struct route *old)
{
    for (size_t count = 0; old != NULL && count < SOURCES_MAX; old = route_extra(old)->sibling) {
        if (old->admitted && old->host->route_count > 1 && host_is_guarded(scan, old->host)) {
            add(&scan->found, (struct exposure){.route = old->id, .source = old->host});
            count++;
        }
    }
}

/* The routes that name a Listener gain a host when it is created. */
static void add_waiting_routes(struct host_scan *scan, const struct admin_change *listener)
{
    const struct route_table *table = table_find(scan->live, listener->id);
    if (table == NULL || table->object != NULL) {
        return;
    }
    for (const struct host *host = scan->live->hosts; host != NULL; host = host->hh.next) {
        for (const struct route *at = host->table == table ? host->routes : NULL; at != NULL;
             at = at->next) {
            add_own_hosts(scan, route_entry(scan->live, at->id, NULL));
        }
    }
}

static void compare_with_host(struct host_scan *scan, const struct newcomer *newcomer,
                              const struct pool *pool, const struct host *source)
{
    if (kind_is_port_route(newcomer->kind)) {
        for (const struct route *at = source->routes; at != NULL; at = at->next) {
            const Skein__RouteSpec *spec = message_of(at)->spec;
            if (at->admitted && is_guard(scan, at) &&
                (sends_to(message_of(at), pool->name) || route_action_of(spec) == ROUTE_REFUSES)) {
                compare_with_port(scan, newcomer, route_object(at));
            }
        }
        return;
    }
    const Skein__RouteSpec *spec = newcomer->route->spec;
    struct exposure exposure = newcomer->exposure;
    exposure.source = source;
    bool has_only_source = spec->host != NULL && spec->n_aliases + spec->n_listeners == 0 &&
                           source->table == NULL && strcmp(spec->host, source->name) == 0;
    /* The routes of one host are compared with each other anyway. */
    if (!has_only_source && (exposure.cover == NULL || exposure.cover->host != source)) {
        add(&scan->found, exposure);
    }
}

/* Whether the write gives the route another Backend, as when a preview and a public host swap. */
static bool leaves_backend(const struct host_scan *scan, const struct object *stored,
                           const struct pool *pool)
{
    struct port_view view;
    const struct admin_change *change = change_set_find(scan->changes, stored->kind, stored->id);
    const Skein__Route *route = change != NULL ? as_route(change->message, &view) : NULL;
    return route != NULL && route_action_of(route->spec) == ROUTE_FORWARDS &&
           !sends_to(route, pool->name);
}

/* Runs before collect_sources to name the Backend, and afterwards to compare with its routes. */
static void add_newcomer(struct host_scan *scan, const struct newcomer *newcomer,
                         const struct pool *pool)
{
    if (pool == NULL || pool->route_count == 0 || !may_use(scan, newcomer, pool)) {
        return;
    }
    collect_backend(scan, pool);
    const struct gained_backend *backend = find_backend(scan, pool->name);
    if (!scan->has_sources || backend->is_public) {
        return;
    }
    /* A guard must be able to return a route to a Backend that a protected host also uses. */
    bool opens = !scan->after->is_undo && !requires_credentials(scan, newcomer->route->spec) &&
                 !has_precedent(scan, &backend->open, newcomer) &&
                 !has_precedent(scan, &backend->restricted, newcomer);
    for (size_t i = 0; i < backend->source_count && (opens || !kind_is_port_route(newcomer->kind));
         i++) {
        compare_with_host(scan, newcomer, pool, backend->sources[i]);
    }
    for (size_t i = 0; opens && i < backend->restricted.count; i++) {
        const struct route_sample *sample = &backend->restricted.items[i];
        if (leaves_backend(scan, sample_object(sample), pool)) {
            continue;
        }
        if (sample->route != NULL) {
            compare_with_host(scan, newcomer, pool, sample->route->host);
        } else {
            compare_with_port(scan, newcomer, sample->port->object);
        }
    }
}

static void add_written_route(struct host_scan *scan, const struct admin_change *change)
{
    struct port_view views[2];
    const struct newcomer newcomer = {
        change->kind, as_route(change->message, &views[0]), {.route = change->id}};
    if (newcomer.route == NULL) {
        return;
    }
    const Skein__Route *old = message_of(route_entry(scan->live, change->id, NULL));
    if (kind_is_port_route(change->kind)) {
        const struct tcp_route *port = tcp_route_find(scan->live, change->kind, change->id);
        old = port != NULL ? as_route(port->object->message, &views[1]) : NULL;
    }
    char id[OBJECT_ID_MAX + 1];
    for (size_t i = 0; i <= newcomer.route->spec->n_to; i++) {
        if (gains_requests(old, newcomer.route, i, id)) {
            add_newcomer(scan, &newcomer, pool_named(scan->live, id));
        }
    }
}

/* The Backend for whose grant the routes of a placeholder wait, if it gains any. Otherwise NULL. */
static const struct pool *granting_pool(const struct host_scan *scan,
                                        const struct pool *placeholder)
{
    const char *id = pool_backend_id(placeholder);
    const struct pool *pool = id != placeholder->name ? pool_named(scan->live, id) : NULL;
    return gains_grants(scan, pool) ? pool : NULL;
}

static void add_granted(struct host_scan *scan, const struct object *stored,
                        const struct pool *pool)
{
    struct port_view view;
    const struct admin_change *change = change_set_find(scan->changes, stored->kind, stored->id);
    const void *message = change != NULL ? (const void *)change->message : stored->message;
    const struct newcomer newcomer = {
        stored->kind, as_route(message, &view), {.route = stored->id, .is_granted = true}};
    if (pool != NULL && newcomer.route != NULL && sends_to(newcomer.route, pool->name)) {
        add_newcomer(scan, &newcomer, pool);
    }
}

static bool visit_granted(void *arg, const struct route *route)
{
    struct host_scan *scan = arg;
    if (!route_extra(route)->is_repeat) {
        add_granted(scan, route_object(route), scan->granting);
    }
    return true;
}

static void collect_grants(void *state)
{
    struct host_scan *scan = state;
    struct impact_cursor *cursor = scan->after->cursor;
    if (!scan->has_grants) {
        return;
    }
    struct pool *pool = cursor->at != NULL ? cursor->at : scan->live->pools;
    for (; pool != NULL && cursor_continues(cursor); pool = pool->hh.next) {
        scan->granting = granting_pool(scan, pool);
        if (scan->granting != NULL) {
            pool_routes_each(pool, visit_granted, scan);
        }
    }
    cursor->at = pool;
    for (const struct tcp_route *at = scan->live->tcp.routes; pool == NULL && at != NULL;
         at = at->hh.next) {
        for (size_t i = 0; i < at->pool_count; i++) {
            add_granted(scan, at->object, granting_pool(scan, at->pools[i]));
        }
    }
}

static void add_exposures(struct host_scan *scan, const struct admin_change *change)
{
    const Skein__RouteSpec *spec = written_route(change);
    const struct route *old = spec != NULL ? route_entry(scan->live, change->id, NULL) : NULL;
    const Skein__RouteSpec *stored = old != NULL ? route_spec(route_object(old)) : NULL;
    bool may_gain_host =
        stored != NULL && (spec->n_aliases + spec->n_listeners + stored->n_listeners > 0 ||
                           spec->host == NULL || strcmp(spec->host, old->host->name) != 0);
    if (may_gain_host) {
        add_own_hosts(scan, old);
    }
    add_written_route(scan, change);
}

static void add_successor(struct host_scan *scan, const struct route *successor,
                          const struct route *cover)
{
    for (size_t i = 0; i < successor->target_count; i++) {
        const struct pool *pool = successor->pools[i];
        if (pool == NULL || pool->route_count < 2 || sends_to(message_of(cover), pool->name)) {
            continue;
        }
        (void)json_object_set_new(scan->uncovered, cover->host->name, json_true());
        const struct newcomer newcomer = {route_object(successor)->kind,
                                          message_of(successor),
                                          {.route = successor->id, .cover = cover}};
        add_newcomer(scan, &newcomer, pool);
    }
}

/* Whether both have the same single Backend, which therefore gains no requests. */
static bool keeps_backend(const struct route *successor, const struct route *cover)
{
    return successor->target_count == 1 && cover->target_count == 1 &&
           successor->pools[0] == cover->pools[0];
}

static void add_successors_on_host(struct host_scan *scan, const struct route *cover)
{
    const Skein__SettingsSpec *settings = settings_spec_of(scan->live);
    const Skein__Route *old = message_of(cover);
    bool sends =
        cover->target_count == 1 && cover->pools[0] != NULL && sends_to(old, cover->pools[0]->name);
    const struct route **near =
        host_overlapping_routes(&scan->after->indexed, cover->host, old->spec, settings);
    for (const struct route **at = near; *at != NULL; at++) {
        if (*at != cover && (*at)->admitted && !(sends && keeps_backend(*at, cover)) &&
            !spec_paths_are_disjoint(old->spec, message_of(*at)->spec, settings)) {
            add_successor(scan, *at, cover);
        }
    }
    mem_free((void *)near);
}

/* Whether the route stays, and shares a Backend with another. */
static bool may_succeed(const struct host_scan *scan, const struct route *route)
{
    bool shares = false;
    for (size_t i = 0; i < route->target_count; i++) {
        shares |= route->pools[i] != NULL && route->pools[i]->route_count > 1;
    }
    const struct admin_change *change =
        shares ? change_set_find(scan->changes, route_object(route)->kind, route->id) : NULL;
    return shares && (change == NULL || change->message != NULL);
}

/* An open route may have kept its paths from a sibling's Backend. */
static void add_successors(struct host_scan *scan, const struct admin_change *change, size_t *pairs)
{
    const Skein__SettingsSpec *settings = settings_spec_of(scan->live);
    const Skein__RouteSpec *spec = written_route(change);
    const struct route *cover = change->kind->descriptor == &skein__route__descriptor
                                    ? route_entry(scan->live, change->id, NULL)
                                    : NULL;
    const Skein__RouteSpec *old = cover != NULL ? message_of(cover)->spec : NULL;
    if (old == NULL || route_restricts_access(old, settings) ||
        (spec != NULL && specs_select_the_same(old, spec) && spec->n_aliases >= old->n_aliases &&
         (spec->host == NULL || strcmp(spec->host, cover->host->name) == 0))) {
        return;
    }
    for (; cover != NULL; cover = route_extra(cover)->sibling) {
        if (!cover->admitted || !host_has(scan, cover->host, scan->succeeded, may_succeed)) {
            continue;
        }
        *pairs += cover->host->route_count;
        if (*pairs > PAIRS_MAX + PAIRS_PER_CHANGE * scan->changes->count) {
            scan->found.is_truncated = true;
            return;
        }
        add_successors_on_host(scan, cover);
    }
}

static void collect_backends(void *state)
{
    struct host_scan *scan = state;
    for (const struct admin_change *change; (change = preview_next_change(scan->after)) != NULL;) {
        if (change->kind->descriptor == &skein__backend__descriptor) {
            scan->has_grants |= gains_grants(scan, pool_named(scan->live, change->id));
        }
        add_written_route(scan, change);
        add_successors(scan, change, &scan->pairs[0]);
    }
}

static void collect_exposures(void *state)
{
    struct host_scan *scan = state;
    for (const struct admin_change *change; (change = preview_next_change(scan->after)) != NULL;) {
        add_exposures(scan, change);
        add_successors(scan, change, &scan->pairs[1]);
        if (change->kind->descriptor == &skein__listener__descriptor) {
            add_waiting_routes(scan, change);
        }
    }
}

static void add_exposed_routes(void *state)
{
    struct host_scan *scan = state;
    struct impact_cursor *cursor = scan->after->cursor;
    while (cursor->position < scan->found.count && cursor_continues(cursor)) {
        const struct exposure *exposure = &scan->found.items[cursor->position++];
        const struct object *first = route_object(exposure->source->routes);
        (void)preview_add(scan->before, first->kind, first->id); /* its neighbors follow */
        (void)preview_add(scan->after, first->kind, exposure->route);
    }
}

/* Any route of the write may be the one that protects the new host. */
static void add_written_routes(void *state)
{
    struct host_scan *scan = state;
    const struct admin_change *change = NULL;
    while (scan->found.count > 0 && (change = preview_next_change(scan->after)) != NULL) {
        if (written_route(change) != NULL) {
            (void)preview_add(scan->after, change->kind, change->id);
        }
    }
}

static void add_source_routes(void *state)
{
    struct host_scan *scan = state;
    if (scan->found.count > 0 && preview_settle_slice(scan->before)) {
        (void)preview_add_routes(scan->after, scan->before);
    }
}

struct exposure_list exposures_find(struct host_scan *scan)
{
    static const impact_step steps[] = {collect_backends,
                                        collect_grants,
                                        collect_sources,
                                        collect_ports,
                                        collect_exposures,
                                        collect_grants,
                                        NULL};
    (void)cursor_run(scan->after->cursor, steps, &scan->step, scan);
    return scan->found;
}

void exposures_add_routes(struct host_scan *scan)
{
    static const impact_step steps[] = {add_exposed_routes, add_written_routes, add_source_routes,
                                        NULL};
    (void)cursor_run(scan->after->cursor, steps, &scan->adding_step, scan);
}

struct host_scan *exposures_new(struct preview *before, struct preview *after,
                                struct loss_list *losses)
{
    struct host_scan *scan = mem_new(sizeof(*scan));
    *scan = (struct host_scan){.before = before,
                               .after = after,
                               .losses = losses,
                               .live = after->live,
                               .changes = &after->changes,
                               .guarded = json_object(),
                               .succeeded = json_object(),
                               .uncovered = json_object()};
    return scan;
}

void exposures_free(struct host_scan *scan)
{
    HASH_FREE_ALL(scan->backends, mem_free);
    json_decref(scan->guarded);
    json_decref(scan->succeeded);
    json_decref(scan->uncovered);
    mem_free(scan->found.items);
    mem_free(scan);
}
