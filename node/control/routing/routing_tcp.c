/*
 * TcpRoutes and UdpRoutes: admission by port; see routing_tcp.h.
 */
#include "node/control/routing/routing_tcp.h"

#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/control/cluster/objects.h"
#include "node/control/routing/routing_grants.h"
#include "node/control/routing/routing_int.h"
#include "proto/claims.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ROUTE_KEY_SIZE = OBJECT_ID_MAX + 8 };

static void insert_mark(struct tcp_claims **link, struct tcp_claims *claims)
{
    if (!claims->marked) {
        claims->marked = true;
        claims->marked_next = *link;
        *link = claims;
    }
}

void tcp_claims_mark(struct routing *routing, struct tcp_claims *claims)
{
    const struct tcp_claims *end = routing->tcp.marked;
    insert_mark(&routing->tcp.marked, claims);
    for (struct tcp_claims *at = routing->tcp.marked; at != end; at = at->marked_next) {
        struct tcp_claims *other = NULL;
        while ((other = tcp_claims_next(routing, at->ports, at->is_udp, other)) != NULL) {
            insert_mark(&at->marked_next, other);
        }
    }
}

/* ---- the index ---- */

static uint64_t claims_id(struct port_span ports, bool is_udp)
{
    return (uint64_t)is_udp << 32 | (uint64_t)ports.first << 16 | ports.last;
}

static struct tcp_claims *claims_find(const struct routing *routing, struct port_span ports,
                                      bool is_udp)
{
    uint64_t id = claims_id(ports, is_udp);
    struct tcp_claims *claims = NULL;
    HASH_FIND(hh, routing->tcp.claims, &id, sizeof(id), claims);
    return claims;
}

static bool claims_have_any(const struct tcp_claims *claims, struct port_span ports, bool is_udp)
{
    return claims->is_udp == is_udp && port_spans_overlap(claims->ports, ports);
}

struct tcp_claims *tcp_claims_next(const struct routing *routing, struct port_span ports,
                                   bool is_udp, const struct tcp_claims *previous)
{
    if (port_span_is_range(ports)) {
        struct tcp_claims *at = previous != NULL ? previous->hh.next : routing->tcp.claims;
        while (at != NULL && !claims_have_any(at, ports, is_udp)) {
            at = at->hh.next;
        }
        return at;
    }
    /* For one port, the ranges come first, and its own claims last. */
    if (previous != NULL && !port_span_is_range(previous->ports)) {
        return NULL;
    }
    struct tcp_claims *at = previous != NULL ? previous->next : routing->tcp.ranges;
    while (at != NULL && !claims_have_any(at, ports, is_udp)) {
        at = at->next;
    }
    return at != NULL ? at : claims_find(routing, ports, is_udp);
}

const struct tcp_route *tcp_route_next(const struct routing *routing, struct port_span ports,
                                       bool is_udp, const struct tcp_route *previous)
{
    const struct tcp_claims *claims = previous != NULL ? previous->claims : NULL;
    const struct tcp_route *route = previous != NULL ? previous->next : NULL;
    while (route == NULL && (claims = tcp_claims_next(routing, ports, is_udp, claims)) != NULL) {
        route = claims->routes;
    }
    return route;
}

static const char *route_key(const struct kind *kind, const char *id, char out[ROUTE_KEY_SIZE])
{
    (void)snprintf(out, ROUTE_KEY_SIZE, "%u %s", kind->number, id);
    return out;
}

struct tcp_route *tcp_route_find(const struct routing *routing, const struct kind *kind,
                                 const char *id)
{
    char buffer[ROUTE_KEY_SIZE];
    const char *key = route_key(kind, id, buffer);
    struct tcp_route *route = NULL;
    HASH_FIND_STR(routing->tcp.routes, key, route);
    return route;
}

static struct tcp_claims *claims_use(struct routing *routing, struct port_span ports, bool is_udp)
{
    struct tcp_claims *claims = claims_find(routing, ports, is_udp);
    if (claims == NULL) {
        claims = mem_new(sizeof(*claims));
        claims->key = ports.first + (is_udp ? (uint32_t)PORT_UDP : 0);
        claims->id = claims_id(ports, is_udp);
        claims->ports = ports;
        claims->is_udp = is_udp;
        HASH_ADD(hh, routing->tcp.claims, id, sizeof(claims->id), claims);
        if (port_span_is_range(ports)) {
            DL_APPEND(routing->tcp.ranges, claims);
        }
    }
    return claims;
}

static void claims_free(struct routing *routing, struct tcp_claims *claims)
{
    HASH_DEL(routing->tcp.claims, claims);
    if (port_span_is_range(claims->ports)) {
        DL_DELETE(routing->tcp.ranges, claims);
    }
    port_unforward(routing, claims);
    mem_free(claims->place);
    mem_free(claims);
}

static void tcp_route_remove(struct routing *routing, const struct object *object)
{
    struct tcp_route *route = tcp_route_find(routing, object->kind, object->id);
    if (route == NULL) {
        return;
    }
    HASH_DEL(routing->tcp.routes, route);
    DL_DELETE(route->claims->routes, route);
    route->claims->route_count--;
    tcp_claims_mark(routing, route->claims);
    tcp_route_shards_remove(routing, route);
    for (size_t i = 0; i < route->pool_count; i++) {
        route->pools[i]->tcp_count--;
    }
    applications_count_port_route(route, -1);
    pools_release(routing, route->pools, route->pool_count);
    tcp_route_tls_remove(routing, route);
    mem_free(route->addresses.items);
    mem_free(route->unavailable);
    mem_free(route->trouble);
    mem_free(route->refusal);
    mem_free(route->claimed_by);
    mem_free(route->key);
    mem_free(route);
}

int tcp_route_compare_age(const struct tcp_route *a, const struct tcp_route *b)
{
    if (a->claim_hlc != b->claim_hlc) {
        return a->claim_hlc < b->claim_hlc ? -1 : 1;
    }
    return strcmp(a->object->id, b->object->id);
}

static void tcp_route_add(struct routing *routing, const struct object *object)
{
    const Skein__TcpRouteSpec *spec = tcp_spec(object);
    if (spec == NULL || !spec->has_port || spec->port == 0 || spec->port > UINT16_MAX) {
        return; /* written by a node with other rules; its status says so */
    }
    uint32_t target_count = (uint32_t)MIN(spec->n_to, (size_t)PROXY_TARGETS_MAX);
    uint32_t pool_count = target_count + (spec->non_tls != NULL);
    struct tcp_route *route = mem_new(sizeof(*route) + pool_count * sizeof(struct pool *));
    route->object = object;
    route->claim_hlc = claims_of(object).hlc[CLAIM_ON_TARGET];
    route->refusal = unsupported_refusal(object);
    route->refusal = route->refusal != NULL ? route->refusal : lists_refusal(routing, object, NULL);
    route->pool_count = pool_count;
    route->target_count = target_count;
    route->addresses = tcp_addresses_of(object);
    pools_use(routing, object, spec->to, route->pools, target_count);
    if (spec->non_tls != NULL) {
        route->pools[target_count] =
            pool_refer(routing, object, spec->non_tls->namespace_, spec->non_tls->backend);
    }
    for (size_t i = 0; i < pool_count; i++) {
        route->pools[i]->tcp_count++;
    }
    applications_count_port_route(route, 1);
    tcp_route_tls_add(routing, route);
    route->claims = claims_use(routing, port_route_ports(spec), kind_is_udp_route(object->kind));
    DL_PREPEND(route->claims->routes, route);
    route->claims->route_count++;
    tcp_route_shards_add(routing, route);
    tcp_claims_mark(routing, route->claims);
    char key[ROUTE_KEY_SIZE];
    route->key = mem_strdup(route_key(object->kind, object->id, key));
    HASH_ADD_KEYPTR(hh, routing->tcp.routes, route->key, strlen(route->key), route);
}

void routing_tcp_change(struct routing *routing, const struct object *now,
                        const struct object *before)
{
    if (before != NULL) {
        tcp_route_remove(routing, before);
    }
    if (now != NULL) {
        tcp_route_add(routing, now);
    }
}

void udp_routes_follow_settings(struct routing *routing, const struct object *settings)
{
    const Skein__SettingsSpec *spec =
        settings != NULL ? (const void *)settings->message->spec : NULL;
    bool has_http3 = spec != NULL && spec->tls != NULL && spec->tls->http3;
    if (has_http3 == routing->tcp.has_http3) {
        return;
    }
    routing->tcp.has_http3 = has_http3;
    for (struct tcp_claims *at = routing->tcp.claims; at != NULL; at = at->hh.next) {
        if (at->is_udp) {
            tcp_claims_mark(routing, at);
        }
    }
}

void port_routes_follow_dns_zone(struct routing *routing, bool exists, bool existed)
{
    bool had_zones = routing->tcp.dns_zone_count > 0;
    routing->tcp.dns_zone_count += (size_t)exists - (size_t)existed;
    if (had_zones != (routing->tcp.dns_zone_count > 0)) {
        routing_tcp_mark_all(routing);
    }
}

/* ---- into the data plane ---- */

void tcp_claims_sort(struct routing *routing)
{
    for (struct tcp_claims *claims = routing->tcp.marked; claims != NULL;
         claims = claims->marked_next) {
        DL_SORT(claims->routes, tcp_route_compare_age);
    }
}

static uint16_t first_port_of(const struct routing *routing, const struct object *rival)
{
    return kind_is_port_route(rival->kind) ? (uint16_t)tcp_spec(rival)->port
                                           : table_find(routing, rival->id)->port;
}

/* Returns the number of admitted routes. */
static size_t admit(const struct routing *routing, struct tcp_claims *claims)
{
    size_t count = 0;
    for (struct tcp_route *route = claims->routes; route != NULL; route = route->next) {
        bool selected = route_may_be_selected(routing, route->mask);
        const struct object *rival = selected ? tcp_route_rival(routing, route, NULL) : NULL;
        route->admitted = selected && rival == NULL;
        mem_free(route->claimed_by);
        route->claimed_by = rival != NULL ? mem_strdup(rival->id) : NULL;
        if (rival != NULL) {
            route->claimed_port = MAX(first_port_of(routing, rival), claims->ports.first);
        }
        if (!route->admitted) {
            MEM_FREE(route->trouble);
        }
        count += route->admitted;
    }
    return count;
}

const char *routing_own_setting(const struct routing_tcp *tcp, uint32_t port_key)
{
    for (size_t i = 0; i < tcp->own_count; i++) {
        if (tcp->own[i].port == port_key && (!tcp->own[i].is_for_dns || tcp->dns_zone_count > 0)) {
            return tcp->own[i].setting;
        }
    }
    return NULL;
}

const char *port_own_use(const struct routing *routing, uint16_t port, bool is_udp)
{
    const char *own = routing_own_setting(&routing->tcp, port + (is_udp ? (uint32_t)PORT_UDP : 0));
    if (own == NULL && is_udp && routing->tcp.has_http3) {
        const char *tcp = routing_own_setting(&routing->tcp, port);
        return tcp != NULL && strcmp(tcp, "listen.https") == 0 ? "HTTP/3 on listen.https" : NULL;
    }
    return own;
}

const char *claims_own_use(const struct routing *routing, const struct tcp_claims *claims)
{
    return port_span_is_range(claims->ports)
               ? NULL
               : port_own_use(routing, claims->ports.first, claims->is_udp);
}

static int compare_ports(const void *left, const void *right)
{
    const struct tcp_claims *a = *(struct tcp_claims *const *)left;
    const struct tcp_claims *b = *(struct tcp_claims *const *)right;
    return (a->id > b->id) - (a->id < b->id);
}

/* Claims that overlap go together, so a port that passes from one to another stays open. */
static void publish_in_groups(struct routing *routing, struct tcp_claims **list, size_t count)
{
    qsort(list, count, sizeof(struct tcp_claims *), compare_ports);
    for (size_t first = 0, end = 0; first < count; first = end) {
        struct port_span ports = list[first]->ports;
        for (; end < count && claims_have_any(list[end], ports, list[first]->is_udp); end++) {
            ports.last = MAX(ports.last, list[end]->ports.last);
        }
        tcp_claims_publish(routing, list + first, end - first, ports);
    }
}

void routing_tcp_flush(struct routing *routing)
{
    struct tcp_claims *marked = routing->tcp.marked;
    if (marked == NULL) {
        return;
    }
    routing->tcp.marked = NULL;
    routing->tcp.ports_changed = true;
    struct tcp_claims **list =
        mem_array(HASH_COUNT(routing->tcp.claims), sizeof(struct tcp_claims *));
    size_t count = 0;
    for (struct tcp_claims *at = marked; at != NULL; at = at->marked_next) {
        bool has_route = admit(routing, at) != 0;
        at->troubled = at->retry = false;
        if (routing->proxy == NULL) {
            at->open = routing->live != NULL && has_route; /* a preview assumes that it opens */
        } else if (has_route || at->open) {
            list[count++] = at;
        }
    }
    publish_in_groups(routing, list, count);
    mem_free(list);
    for (struct tcp_claims *at = marked, *next = NULL; at != NULL; at = next) {
        next = at->marked_next;
        at->marked = false;
        if (at->route_count == 0) {
            claims_free(routing, at);
        }
    }
}

void routing_tcp_mark_all(struct routing *routing)
{
    struct tcp_claims *claims, *next;
    HASH_ITER (hh, routing->tcp.claims, claims, next) {
        tcp_claims_mark(routing, claims);
    }
}

void routing_tcp_tick(struct routing *routing)
{
    if (++routing->tcp.ticks % TCP_RETRY_TICKS != 0) {
        return;
    }
    tables_retry(routing);
    struct tcp_claims *claims, *next;
    HASH_ITER (hh, routing->tcp.claims, claims, next) {
        if (claims->retry) {
            tcp_claims_mark(routing, claims);
        }
    }
}

static void add_own_port(struct routing_tcp *tcp, uint32_t port_key, const char *setting)
{
    if (port_key % PORT_UDP != 0 && tcp->own_count < ARRAY_LEN(tcp->own)) {
        tcp->own[tcp->own_count++] = (struct tcp_own_port){.port = port_key, .setting = setting};
    }
}

void routing_tcp_own_port(struct routing *routing, uint16_t port, const char *setting)
{
    add_own_port(&routing->tcp, port, setting);
}

void routing_udp_own_port(struct routing *routing, uint16_t port, const char *setting)
{
    add_own_port(&routing->tcp, (uint32_t)port + PORT_UDP, setting);
}

void routing_dns_own_port(struct routing *routing, uint16_t port)
{
    struct routing_tcp *tcp = &routing->tcp;
    size_t first = tcp->own_count;
    for (size_t i = 0; i < first; i++) {
        if (tcp->own[i].is_for_dns && tcp->own[i].port == port) {
            return;
        }
    }
    routing_tcp_own_port(routing, port, "listen.dns");
    routing_udp_own_port(routing, port, "listen.dns");
    for (size_t i = first; i < tcp->own_count; i++) {
        tcp->own[i].is_for_dns = true;
    }
}

/* ---- looking, end ---- */

void routing_range_ports(const struct routing *routing, struct port_set ports[2])
{
    for (const struct tcp_claims *at = routing->tcp.ranges; at != NULL; at = at->next) {
        for (uint32_t port = at->ports.first; at->open && port <= at->ports.last; port++) {
            port_set_add(&ports[at->is_udp], (uint16_t)port);
        }
    }
    for (size_t i = 0; i < routing->tcp.own_count; i++) {
        uint32_t key = routing->tcp.own[i].port;
        if (routing_own_setting(&routing->tcp, key) != NULL) {
            port_set_remove(&ports[key >= PORT_UDP], (uint16_t)key);
        }
    }
}

bool routing_tcp_view(const struct routing *routing, const struct object *object,
                      struct routing_tcp_view *ret_view)
{
    const struct tcp_route *route = tcp_route_find(routing, object->kind, object->id);
    if (route == NULL) {
        return false;
    }
    *ret_view = (struct routing_tcp_view){
        .admitted = route->admitted,
        .claimed_by = route->claimed_by,
        .claimed_port = port_span_is_range(route->claims->ports) ? route->claimed_port : 0,
        .refusal = tcp_route_refusal(routing, route),
        .trouble = route->trouble,
        .open = route->admitted && route->claims->open,
        .target_count = route->target_count,
        .certificate = route->tls != NULL ? route->tls->cert->id : NULL,
        .certificate_error = tcp_route_certificate_error(route),
        .non_tls_missing = tcp_route_non_tls(route) != NULL && !tcp_route_non_tls(route)->exists,
        .non_tls_bypasses = tcp_route_non_tls_bypasses(routing, route),
    };
    for (size_t i = 0; i < route->target_count; i++) {
        ret_view->missing[i] =
            !route->pools[i]->exists && pool_protocol_error(route->pools[i], object) == NULL;
    }
    return true;
}

void routing_tcp_deinit(struct routing *routing)
{
    struct tcp_route *route, *next_route;
    HASH_ITER (hh, routing->tcp.routes, route, next_route) {
        tcp_route_remove(routing, route->object);
    }
    struct tcp_claims *claims, *next;
    HASH_ITER (hh, routing->tcp.claims, claims, next) {
        claims_free(routing, claims);
    }
}
