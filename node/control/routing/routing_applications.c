/*
 * Routes add their protection to their pools, and pools add their addresses to a table. Each
 * address then has an owner, which is the first of its holders in the order of holder_precedes.
 */
#include "node/control/routing/routing_applications.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/control/compile/admission.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_grants.h"
#include "node/control/routing/routing_int.h"
#include "node/net/dns/resolver.h"
#include "proto/header_names.h"
#include "proto/route_access.h"
#include "proto/validate/route_auth.h"

#include <jansson.h>
#include <string.h>

/* A name proves nothing about how long its endpoint has had an address. */
enum holder_rank { RANK_OPERATOR, RANK_TENANT_ADDRESS, RANK_TENANT_NAME };

/* One address of one pool. */
struct holder {
    uint64_t key;
    uint64_t since_hlc;
    enum holder_rank rank;
    bool is_machine; /* the key stands for all ports of the address */
    struct pool *pool;
    struct application *application;
    struct holder *prev, *next;
};

struct application {
    uint64_t key;
    uint64_t digest; /* of the three results below */
    struct holder *holders;
    const struct holder *owner;
    const struct holder *keeper; /* the first that is protected, of an operator or of the owner */
    json_t *identities;          /* by namespace: a set of header names; may be NULL */
    struct application *unsettled_next;
    bool is_unsettled;
    UT_hash_handle hh;
};

/* What the routes of a pool demand, and where the pool leads. */
struct pool_application {
    json_t *identities; /* by header name: the number of routes; may be NULL */
    uint32_t protecting_count;
    uint32_t holder_count;
    uint64_t demands_hash;
    uint64_t holders_hash;
    struct holder *holders;
};

/* What one entry of a Route has added to its pools. */
struct route_demands {
    json_t *identities; /* a set of header names */
    uint64_t pools;     /* a bit for each pool that gets the route's requests and takes its word */
    bool protects;
};

static uint64_t hash_text(const char *text)
{
    return hash_sip64(0, 0, text, strlen(text));
}

static struct pool_application *application_of(struct pool *pool)
{
    if (pool->application == nullptr) {
        pool->application = mem_new(sizeof(*pool->application));
    }
    return pool->application;
}

static bool is_protected(const struct pool *pool)
{
    return pool != nullptr && (pool->waf_only || (pool->application != nullptr &&
                                                  pool->application->protecting_count != 0));
}

/* ---- routes ---- */

static bool restricts_access(const ProtobufCMessage *spec)
{
    return route_restrictions(spec, nullptr, RESTRICTS_RATE | RESTRICTS_DETECTING_WAF) != 0;
}

static void add_identity(void *names, struct route_name name)
{
    if (name.kind == ROUTE_IDENTITY_HEADER && name.name[0] != '\0' && name.name[0] != '*' &&
        !header_is_verified_by_endpoint(name.name)) {
        json_object_set_new_nocheck(names, name.name, json_true());
    }
}

static void add_certificate_edits(const Skein__HeaderActions *edits, json_t *names)
{
    for (size_t i = 0; edits != nullptr && i < edits->n_request; i++) {
        if (header_edit_passes_certificate(edits->request[i])) {
            add_identity(names, (struct route_name){ROUTE_IDENTITY_HEADER,
                                                    header_edit_name(edits->request[i])});
        }
    }
}

static json_t *identities_of(const Skein__RouteSpec *spec)
{
    json_t *names = json_object();
    route_visit_names(spec, add_identity, names);
    add_certificate_edits(spec->headers, names);
    for (size_t i = 0; i < spec->n_to; i++) {
        add_certificate_edits(spec->to[i]->headers, names);
    }
    if (spec->tls != nullptr && spec->tls->client_auth != nullptr) {
        json_object_set_new(names, "X-SSL*", json_true());
    }
    return names;
}

/* With `*`, any tenant could otherwise remove headers from the requests of a Backend's owner. */
static bool takes_word_of(const struct pool *pool, const char *route)
{
    return admission_same_namespace(pool->name, route) || pool_names_namespace(pool, route);
}

static uint64_t pools_with_requests(const struct route *route, const Skein__RouteSpec *spec)
{
    struct route_services services;
    route_services(spec, &services);
    uint64_t mask = 0;
    for (size_t i = 0; i < route->pool_count; i++) {
        bool has_requests = i < route->target_count + MIN(spec->n_mirrors, services.count);
        if (!has_requests && spec->fallback != nullptr) {
            has_requests =
                services.targets[i - route->target_count]->backend == spec->fallback->backend;
        }
        if (has_requests && takes_word_of(route->pools[i], route->id)) {
            mask |= UINT64_C(1) << i;
        }
    }
    return mask;
}

static void count_identity(struct pool_application *state, const char *name, int step)
{
    if (state->identities == nullptr) {
        state->identities = json_object();
    }
    json_int_t count = json_integer_value(json_object_get(state->identities, name)) + step;
    if (count > 0) {
        json_object_set_new_nocheck(state->identities, name, json_integer(count));
    } else {
        json_object_del(state->identities, name);
    }
}

static void count_demands(const struct route *route, int step)
{
    const struct route_demands *demands = route->extra->demands;
    for (size_t i = 0; i < route->pool_count; i++) {
        if ((demands->pools >> i & 1) == 0) {
            continue;
        }
        struct pool_application *state = application_of(route->pools[i]);
        state->protecting_count += demands->protects ? (uint32_t)step : 0;
        for (void *at = json_object_iter(demands->identities); at != nullptr;
             at = json_object_iter_next(demands->identities, at)) {
            count_identity(state, json_object_iter_key(at), step);
        }
    }
}

void applications_add_route(struct routing *routing, struct route *route)
{
    static_assert(PROXY_TARGETS_MAX + ROUTE_SERVICES_MAX <= 64);
    const Skein__RouteSpec *spec = route_spec(route_object(route));
    /* A route that only Listeners serve may be meant for an internal network. */
    bool protects = restricts_access(&spec->base) || route_builtins(spec) == 0;
    if (routing->live != nullptr ||
        (!protects && spec->headers == nullptr && spec->tls == nullptr)) {
        return;
    }
    struct route_demands demands = {identities_of(spec), 0, protects};
    if (json_object_size(demands.identities) == 0) {
        json_decref(demands.identities);
        demands.identities = nullptr;
    }
    if (protects || demands.identities != nullptr) {
        routing->applications.has_identities |= demands.identities != nullptr;
        demands.pools = pools_with_requests(route, spec);
        route_extend(route)->demands = mem_dup(&demands, sizeof(demands));
        count_demands(route, 1);
    }
}

void applications_remove_route(struct route *route)
{
    if (route_extra(route)->demands != nullptr) {
        count_demands(route, -1);
        json_decref(route->extra->demands->identities);
        MEM_FREE(route->extra->demands);
    }
}

void applications_count_port_route(struct tcp_route *route, int step)
{
    if (step > 0) {
        route->protects =
            restricts_access(route->object->message->spec) || route->addresses.count != 0;
    }
    for (size_t i = 0; route->protects && i < route->pool_count; i++) {
        if (admission_same_namespace(route->pools[i]->name, route->object->id)) {
            application_of(route->pools[i])->protecting_count += (uint32_t)step;
        }
    }
}

/* ---- the table ---- */

static uint64_t key_of(const struct addr *to, bool is_udp)
{
    struct cidr ip = cidr_of_addr(to);
    return hash_sip64(addr_port(to), is_udp, ip.addr, ip.len);
}

static struct application *application_find(const struct routing *routing, uint64_t key)
{
    struct application *application = nullptr;
    HASH_FIND(hh, routing->applications.by_key, &key, sizeof(key), application);
    return application;
}

static void unsettle(struct routing *routing, struct application *application)
{
    if (!application->is_unsettled) {
        application->is_unsettled = true;
        LL_PREPEND2(routing->applications.unsettled, application, unsettled_next);
    }
}

static void attach(struct routing *routing, struct holder *holder)
{
    struct application *application = application_find(routing, holder->key);
    if (application == nullptr) {
        application = mem_new(sizeof(*application));
        application->key = holder->key;
        HASH_ADD(hh, routing->applications.by_key, key, sizeof(application->key), application);
    }
    holder->application = application;
    DL_APPEND(application->holders, holder);
    unsettle(routing, application);
}

static void detach_all(struct routing *routing, struct pool_application *state)
{
    for (size_t i = 0; i < state->holder_count; i++) {
        struct holder *holder = &state->holders[i];
        struct application *application = holder->application;
        DL_DELETE(application->holders, holder);
        application->owner = application->owner != holder ? application->owner : nullptr;
        application->keeper = application->keeper != holder ? application->keeper : nullptr;
        unsettle(routing, application);
    }
    MEM_FREE(state->holders);
    state->holder_count = 0;
}

static bool holder_precedes(const struct holder *a, const struct holder *b)
{
    if (b == nullptr || a->rank != b->rank) {
        return b == nullptr || a->rank < b->rank;
    }
    if (a->since_hlc != b->since_hlc) {
        return a->since_hlc < b->since_hlc;
    }
    return strcmp(a->pool->name, b->pool->name) < 0;
}

static void collect_identities(struct application *application, const struct pool *pool)
{
    json_t *names = pool->application->identities;
    if (json_object_size(names) == 0) {
        return;
    }
    if (application->identities == nullptr) {
        application->identities = json_object();
    }
    size_t len = strcspn(pool->name, "/");
    if (json_object_getn(application->identities, pool->name, len) == nullptr) {
        json_object_setn_new_nocheck(application->identities, pool->name, len, json_object());
    }
    json_t *all = json_object_getn(application->identities, pool->name, len);
    for (void *at = json_object_iter(names); at != nullptr; at = json_object_iter_next(names, at)) {
        const char *name = json_object_iter_key(at);
        if (json_object_get(all, name) == nullptr) {
            json_object_set_new_nocheck(all, name, json_true());
            application->digest += hash_sip64(hash_text(name), 0, pool->name, len);
        }
    }
}

static uint64_t hash_holder(const struct holder *holder, uint64_t role)
{
    const char *name = holder != nullptr ? holder->pool->name : "";
    return hash_sip64(role, holder != nullptr ? holder->rank : 0, name, strcspn(name, "/"));
}

static void settle(struct routing *routing, struct application *application)
{
    uint64_t digest = application->digest;
    json_decref(application->identities);
    application->identities = nullptr;
    application->owner = application->keeper = nullptr;
    application->digest = 0;
    if (application->holders == nullptr) {
        HASH_DEL(routing->applications.by_key, application);
        mem_free(application);
        return;
    }
    for (const struct holder *at = application->holders; at != nullptr; at = at->next) {
        application->owner = holder_precedes(at, application->owner) ? at : application->owner;
    }
    bool is_shared = application->holders->next != nullptr;
    for (const struct holder *at = application->holders; at != nullptr; at = at->next) {
        bool may_keep = at->rank == RANK_OPERATOR ||
                        admission_same_namespace(at->pool->name, application->owner->pool->name);
        if (may_keep && is_protected(at->pool) && holder_precedes(at, application->keeper)) {
            application->keeper = at;
        }
        if (is_shared && !at->is_machine) {
            collect_identities(application, at->pool);
        }
    }
    application->digest += hash_holder(application->owner, 1);
    if (application->keeper != nullptr) {
        application->digest +=
            hash_holder(application->keeper, application->keeper->pool->application->demands_hash);
    }
    for (struct holder *at = application->holders; at != nullptr && application->digest != digest;
         at = at->next) {
        if (!at->pool->marked) {
            mark_pool(routing, at->pool);
        }
    }
}

/* ---- pools ---- */

/* The names of unrelated sites lead to the same addresses of a CDN. */
static bool may_be_cdn(const struct addr *to)
{
    static const char *const internal[] = {"10.0.0.0/8",    "172.16.0.0/12", "192.168.0.0/16",
                                           "100.64.0.0/10", "127.0.0.0/8",   "169.254.0.0/16",
                                           "::1",           "fc00::/7",      "fe80::/10"};
    if (addr_port(to) != 80 && addr_port(to) != 443) {
        return false;
    }
    struct cidr ip = cidr_of_addr(to);
    for (size_t i = 0; i < ARRAY_LEN(internal); i++) {
        struct cidr network;
        if (cidr_parse(internal[i], &network, nullptr) == RC_OK &&
            cidr_has(&network, ip.addr, ip.len)) {
            return false;
        }
    }
    return true;
}

struct holder_list {
    struct holder *items;
    uint32_t count;
    uint32_t size;
    uint64_t hash;
};

static void list_add(struct holder_list *list, struct holder holder, uint64_t key)
{
    if (list->count == list->size) {
        list->size = 2 * list->size + 1;
        list->items = mem_grow(list->items, list->size, sizeof(*list->items));
    }
    holder.key = key;
    list->items[list->count++] = holder;
    list->hash += hash_mix64(key ^ hash_mix64(holder.since_hlc + holder.rank));
}

static void list_endpoint(struct holder_list *list, const struct endpoint_node *node)
{
    struct pool *pool = node->pool;
    struct holder holder = {.pool = pool, .since_hlc = endpoint_object(node)->created_hlc};
    if (egress_is_tenants(node)) {
        holder.rank = node->host != nullptr ? RANK_TENANT_NAME : RANK_TENANT_ADDRESS;
    }
    struct endpoint_addr addrs[RESOLVER_ADDRS_MAX];
    size_t count = node_addresses(node, addrs);
    for (size_t i = 0; i < count; i++) {
        if (addrs[i].socket != nullptr) {
            list_add(list, holder, hash_text(addrs[i].socket));
            continue;
        }
        struct addr to = listeners_destination(&addrs[i].ip);
        if (node->host != nullptr && may_be_cdn(&to)) {
            continue;
        }
        list_add(list, holder, key_of(&to, pool->is_udp));
        /* With clientPorts, a pool may meet any port of the machine. */
        if (pool->keeps_port || (is_protected(pool) && tenants_exist(pool->routing))) {
            addr_set_port(&to, 0);
            list_add(list, holder, key_of(&to, pool->is_udp));
            list->items[list->count - 1].is_machine = true;
        }
    }
}

static uint64_t hash_demands(struct pool *pool)
{
    uint64_t hash = is_protected(pool);
    json_t *names = application_of(pool)->identities;
    for (void *at = json_object_iter(names); at != nullptr; at = json_object_iter_next(names, at)) {
        hash += hash_text(json_object_iter_key(at));
    }
    const Skein__BackendSpec *spec = is_protected(pool) ? pool_spec(pool) : nullptr;
    for (size_t i = 0; spec != nullptr && i < spec->n_allow_namespaces; i++) {
        hash += hash_mix64(hash_text(spec->allow_namespaces[i]));
    }
    return hash;
}

static void read_pool(struct routing *routing, struct pool *pool)
{
    struct routing_mark mark = routing_mark(routing);
    struct pool_application *state = application_of(pool);
    /* A node that does not own a protected route must still know where its names lead. */
    pool->resolves_always = pool->had_names && tenants_exist(routing) &&
                            (is_protected(pool) || tenants_have(routing, pool->name));
    struct holder_list list = {};
    if (pool->exists && pool->endpoint_count != 0) {
        pool_load(pool);
        names_sync(routing, pool);
        for (const struct endpoint_node *node = pool->nodes; node != nullptr; node = node->next) {
            list_endpoint(&list, node);
        }
    }
    uint64_t demands_hash = hash_demands(pool);
    routing_release(routing, mark);
    if (list.hash == state->holders_hash && demands_hash == state->demands_hash) {
        mem_free(list.items);
        return;
    }
    detach_all(routing, state);
    state->holders = list.items;
    state->holder_count = list.count;
    state->holders_hash = list.hash;
    state->demands_hash = demands_hash;
    for (size_t i = 0; i < list.count; i++) {
        attach(routing, &list.items[i]);
    }
}

void applications_mark(struct routing *routing, const struct pool *pool)
{
    if (routing->applications.queue != nullptr) {
        json_object_set_new_nocheck(routing->applications.queue, pool->name, json_true());
    }
}

bool applications_flush(struct routing *routing)
{
    struct routing_applications *table = &routing->applications;
    bool has_tenants = tenants_exist(routing);
    if (routing->live != nullptr || routing->is_deferring ||
        (table->queue == nullptr && !has_tenants && !table->has_identities)) {
        return true;
    }
    if (table->queue == nullptr || (has_tenants && !table->had_tenants)) {
        table->queue = table->queue != nullptr ? table->queue : json_object();
        table->had_tenants = has_tenants;
        for (struct pool *pool = routing->pools; pool != nullptr; pool = pool->hh.next) {
            mark_pool(routing, pool);
        }
    }
    for (void *at; (at = json_object_iter(table->queue)) != nullptr;) {
        if (!flush_takes_item(routing)) {
            return false;
        }
        struct pool *pool = pool_named(routing, json_object_iter_key(at));
        if (pool != nullptr) {
            read_pool(routing, pool);
        }
        json_object_del(table->queue, json_object_iter_key(at));
    }
    while (table->unsettled != nullptr) {
        struct application *application = table->unsettled;
        table->unsettled = application->unsettled_next;
        application->is_unsettled = false;
        settle(routing, application);
    }
    json_object_clear(table->queue); /* those marks change no address */
    return true;
}

void applications_drop_pool(struct pool *pool)
{
    if (pool->application != nullptr) {
        detach_all(pool->routing, pool->application);
        json_decref(pool->application->identities);
        MEM_FREE(pool->application);
    }
}

static void application_free(struct application *application)
{
    json_decref(application->identities);
    mem_free(application);
}

void applications_deinit(struct routing *routing)
{
    HASH_FREE_ALL(routing->applications.by_key, application_free);
    json_decref(routing->applications.queue);
}

/* ---- decisions ---- */

static void add_identities_of(json_t *names, const struct application *application,
                              const struct holder *holder)
{
    const char *id = holder != nullptr ? holder->pool->name : "";
    json_object_update(names, json_object_getn(application->identities, id, strcspn(id, "/")));
}

char *applications_identity_headers(const struct pool *pool)
{
    const struct pool_application *state = pool->application;
    if (state == nullptr || !pool->routing->applications.has_identities) {
        return nullptr;
    }
    json_t *names = json_object();
    json_object_update(names, state->identities);
    for (size_t i = 0; i < state->holder_count; i++) {
        const struct holder *holder = &state->holders[i];
        if (!holder->is_machine) {
            add_identities_of(names, holder->application, holder);
            add_identities_of(names, holder->application, holder->application->owner);
            add_identities_of(names, holder->application, holder->application->keeper);
        }
    }
    char *list = nullptr;
    if (json_object_size(names) > APPLICATION_HEADERS_MAX) {
        list = mem_strdup("*\n");
        json_object_clear(names);
    }
    for (void *at = json_object_iter(names); at != nullptr; at = json_object_iter_next(names, at)) {
        char *longer = mem_printf("%s%s\n", list != nullptr ? list : "", json_object_iter_key(at));
        mem_free(list);
        list = longer;
    }
    json_decref(names);
    return list;
}

const char *applications_denial(const struct routing *routing, const struct application_use *use)
{
    const struct routing *live = routing->live != nullptr ? routing->live : routing;
    const struct application *application = application_find(live, key_of(&use->to, use->is_udp));
    if (application == nullptr) {
        return nullptr;
    }
    const struct holder *keeper = application->keeper;
    if (keeper != nullptr && !pool_allows_namespace(keeper->pool, use->backend)) {
        return "another namespace protects that application";
    }
    /* The route's protection would be void, or the older name would lose its address. */
    const struct holder *owner = application->owner;
    if (owner == nullptr || owner->rank == RANK_OPERATOR || addr_port(&use->to) == 0 ||
        pool_allows_namespace(owner->pool, use->backend)) {
        return nullptr;
    }
    if (is_protected(pool_named(live, use->backend)) ||
        (use->is_new && owner->rank == RANK_TENANT_NAME)) {
        return "the tenants of another namespace use that application";
    }
    return nullptr;
}
