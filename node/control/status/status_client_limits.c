/*
 * Warns when a VirtualAddress spreads one client over nodes that each count a limit by themselves.
 * A tenant reads the warning of a route, so that one does not name the address.
 */
#include "node/control/status/status_int.h"

#include "node/base/mem.h"
#include "node/control/ownership/routing_place.h"
#include "node/control/routing/routing_hosts.h"
#include "node/control/routing/routing_int.h"
#include "proto/client_limits.h"
#include "proto/selector.h"

enum { EXAMINED_ROUTES_MAX = 128 }; /* for the status of one address */

/* What spreads a client. Of several causes, the last in this order is reported. */
enum client_spread { SPREAD_NONE, SPREAD_SHARED, SPREAD_ANYCAST, SPREAD_OWNERS };

struct spreading_address {
    enum client_spread spread;
    struct addr addr;
    size_t node_count;
    const struct owner_member *nodes[GOSSIP_MEMBERS_MAX]; /* where its clients arrive */
};

static const struct routing *live_index(const struct routing *routing)
{
    return routing->live != NULL ? routing->live : routing;
}

/* Returns false if all connections of a client arrive at one node. */
static bool read_address(const struct routing *routing, const struct object *object,
                         struct spreading_address *ret)
{
    const Skein__VirtualAddressSpec *spec = (const void *)object->message->spec;
    const struct owner_view *view = routing_owners(routing);
    if (spec == NULL || spec->address == NULL || view == NULL) {
        return false;
    }
    if (spec->mode == SKEIN__VIRTUAL_ADDRESS_SPEC__MODE__Anycast) {
        ret->spread = SPREAD_ANYCAST;
    } else if (spec->mode == SKEIN__VIRTUAL_ADDRESS_SPEC__MODE__Shared &&
               spec->spread_by == SKEIN__VIRTUAL_ADDRESS_SPEC__SPREAD_BY__Connection) {
        ret->spread = SPREAD_SHARED;
    } else {
        return false;
    }
    const struct shard *shard =
        spec->shard != NULL ? shards_find(&routing->sharding.shards, spec->shard) : NULL;
    struct selector *selector = NULL;
    if ((spec->shard != NULL && shard == NULL) ||
        addr_parse_ip(spec->address, strcspn(spec->address, "/"), &ret->addr) != RC_OK ||
        selector_parse(spec->node_selector != NULL ? spec->node_selector : "", &selector, NULL) !=
            RC_OK) {
        return false;
    }
    ret->node_count = 0;
    for (size_t i = 0; i < MIN(view->count, ARRAY_LEN(ret->nodes)); i++) {
        const struct owner_member *member = &view->members[i];
        if (member->is_running && member->has_labels &&
            selector_matches(selector, member->labels, member->label_count) &&
            (shard == NULL || shard_selects_member(shard, member))) {
            ret->nodes[ret->node_count++] = member;
        }
    }
    selector_free(selector);
    return ret->node_count > 1;
}

/* ---- whether an address spreads the clients of an object ---- */

static enum client_spread spread_at_place(const struct routing_place_view *place,
                                          const struct spreading_address *address)
{
    if (!place->sharded) {
        return address->spread;
    }
    size_t owners = 0, others = 0; /* that count the clients which arrive at them */
    bool forwards = false;
    for (size_t i = 0; i < address->node_count; i++) {
        enum place_outcome outcome = routing_place_outcome(place, address->nodes[i]);
        owners += outcome == OUTCOME_OWNS;
        others += outcome == OUTCOME_SERVES;
        if (outcome == OUTCOME_FORWARDS) {
            forwards = true;
            others += place->host != NULL &&
                      shards_adapting(place->table, place->mask, address->nodes[i]) != 0;
        }
    }
    if (forwards && place->owner_count > 1) {
        return SPREAD_OWNERS;
    }
    return others + (forwards ? place->owner_count : owners) > 1 ? address->spread : SPREAD_NONE;
}

static bool route_is_served_at(const struct routing *routing, const struct route *route,
                               struct addr addr)
{
    const struct routing *live = live_index(routing);
    if (route->host->table != NULL) {
        const struct route_table *table = table_find(live, route->host->table->name);
        addr_set_port(&addr, table != NULL ? table->port : 0);
        return table != NULL && listener_of_address(live, &addr, NULL).table == table;
    }
    for (int tls = 0; tls < 2; tls++) {
        size_t count = 0;
        const struct addr *own = proxy_http_addrs(live->proxy, tls, &count);
        for (size_t i = 0; i < count; i++) {
            addr_set_port(&addr, addr_port(&own[i]));
            struct address_listener found = listener_of_address(live, &addr, NULL);
            if (found.name != NULL && found.table == NULL &&
                (route->excluded & found.protocol) == 0) {
                return true;
            }
        }
    }
    return false;
}

static bool port_is_served_at(const struct routing *routing, const struct tcp_route *route,
                              struct addr addr)
{
    addr_set_port(&addr, route->claims->ports.first);
    return tcp_route_at(routing, &addr, route->claims->is_udp) == route &&
           (route->addresses.count > 0 || tcp_address_is_default(live_index(routing), &addr));
}

static enum client_spread spread_of(const struct routing *routing, const struct kind *kind,
                                    const char *id, const struct spreading_address *address)
{
    struct routing_place_view place;
    if (kind->descriptor == &skein__settings__descriptor) {
        return address->spread;
    }
    if (kind_is_port_route(kind)) {
        bool is_served =
            routing_tcp_place(routing, kind, id, &place) &&
            port_is_served_at(routing, tcp_route_find(routing, kind, id), address->addr);
        return is_served ? spread_at_place(&place, address) : SPREAD_NONE;
    }
    for (const struct route *at = route_entry(routing, id, NULL); at != NULL;
         at = route_next_table(at)) {
        if (at->admitted && route_is_served_at(routing, at, address->addr) &&
            routing_place_of(routing, at, &place)) {
            return spread_at_place(&place, address);
        }
    }
    return SPREAD_NONE;
}

/* ---- warnings ---- */

static const struct {
    const char *name;
    bool has_scope;
    bool is_by_address;
} limit_kinds[CLIENT_LIMIT_KINDS] = {
    [CLIENT_LIMIT_ADDRESS_RATE] = {"the rate limit by address", true, true},
    [CLIENT_LIMIT_ADDRESS_CONNECTIONS] = {"the connections limit by address", false, true},
    [CLIENT_LIMIT_KEY_RATE] = {"the rate limit by header, user or claim", true, false},
    [CLIENT_LIMIT_KEY_CONNECTIONS] = {"the connections limit by header, user or claim", false,
                                      false},
    [CLIENT_LIMIT_FLOWS] = {"limits.flowsPerClient", false, true},
    [CLIENT_LIMIT_SETTINGS] = {"limits.connectionsPerClient", false, true},
};

/* Returns how to bring all that a limit counts to one node, or NULL if only its scope should
 * change. */
static const char *placement_cure(enum client_limit limit, enum client_spread spread)
{
    if (limit_kinds[limit].is_by_address && spread == SPREAD_SHARED) {
        return "set spreadBy: ClientAddress on the VirtualAddress";
    }
    if (limit_kinds[limit].is_by_address && spread == SPREAD_ANYCAST) {
        return "make sure that the routers hash only IP addresses";
    }
    return limit_kinds[limit].has_scope ? NULL
                                        : "serve the route in a Forward Shard with owners: 1";
}

/* `subject` gets the warnings. It is either `limited` or the address. */
static void warn_of_limits(const struct object *subject, const struct object *limited,
                           enum client_spread spread)
{
    char *where = subject == limited
                      ? mem_strdup(", and a virtual address")
                      : mem_printf(" in %s %s, and this address", limited->kind->name, limited->id);
    for (unsigned rest = client_limits_of(limited); rest != 0; rest &= rest - 1) {
        enum client_limit limit = (enum client_limit)__builtin_ctz(rest);
        const char *cure = placement_cure(limit, spread);
        bool has_scope = limit_kinds[limit].has_scope;
        status_warn(subject,
                    mem_printf("%s counts per node%s can spread one client over several nodes, "
                               "which multiplies the limit; %s%s%s",
                               limit_kinds[limit].name, where,
                               has_scope ? "set scope: Cluster on the limit" : "",
                               has_scope && cure != NULL ? ", or " : "", cure != NULL ? cure : ""));
    }
    mem_free(where);
}

static const struct object *indexed_route(const struct routing *routing, const struct kind *kind,
                                          const char *id)
{
    if (kind_is_port_route(kind)) {
        const struct tcp_route *route = tcp_route_find(routing, kind, id);
        return route != NULL ? route->object : NULL;
    }
    const struct route *route = route_entry(routing, id, NULL);
    return route != NULL ? route_object(route) : NULL;
}

/* Names one affected route of `index`, which is `routing` or the real index behind that preview. */
static bool warn_of_route(const struct routing *routing, const struct routing *index,
                          const struct object *subject, const struct spreading_address *address)
{
    void *at = json_object_iter(index->limited_routes);
    for (size_t i = 0; at != NULL && i < EXAMINED_ROUTES_MAX;
         i++, at = json_object_iter_next(index->limited_routes, at)) {
        const char *key = json_object_iter_key(at), *id = key + 1;
        const struct kind *kind = &kinds[key[0] - 'A'];
        enum client_spread spread = spread_of(index, kind, id, address);
        if (spread != SPREAD_NONE &&
            (index == routing || indexed_route(routing, kind, id) == NULL)) {
            warn_of_limits(subject, indexed_route(index, kind, id), spread);
            return true;
        }
    }
    return false;
}

static void warn_address(const struct routing *routing, const struct object *object)
{
    struct spreading_address address;
    if (!read_address(routing, object, &address)) {
        return;
    }
    if (routing->settings != NULL) {
        warn_of_limits(object, routing->settings, address.spread);
    }
    if (!warn_of_route(routing, routing, object, &address) && routing->live != NULL) {
        (void)warn_of_route(routing, routing->live, object, &address);
    }
}

static bool has_address(const struct shards *shards, const char *id)
{
    for (size_t i = 0; i < shards->address_count; i++) {
        if (strcmp(shards->addresses[i]->id, id) == 0) {
            return true;
        }
    }
    return false;
}

static void warn_limited(const struct routing *routing, const struct object *object)
{
    enum client_spread worst = SPREAD_NONE;
    struct spreading_address address;
    for (const struct routing *index = routing; index != NULL; index = index->live) {
        const struct shards *shards = &index->sharding.shards;
        for (size_t i = 0; i < shards->address_count; i++) {
            if ((index == routing ||
                 !has_address(&routing->sharding.shards, shards->addresses[i]->id)) &&
                read_address(routing, shards->addresses[i], &address)) {
                enum client_spread spread = spread_of(routing, object->kind, object->id, &address);
                worst = MAX(worst, spread);
            }
        }
    }
    if (worst != SPREAD_NONE) {
        warn_of_limits(object, object, worst);
    }
}

void status_client_limits(const struct routing *routing, const struct object *object)
{
    if (live_index(routing)->proxy == NULL) {
        return;
    }
    if (object->kind->descriptor == &skein__virtual_address__descriptor) {
        warn_address(routing, object);
    } else if (client_limits_of(object) != 0) {
        warn_limited(routing, object);
    }
}
