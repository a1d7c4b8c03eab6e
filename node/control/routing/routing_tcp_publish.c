/*
 * Compiles the admitted TcpRoutes and UdpRoutes, and opens and closes their ports.
 *
 * Ranges on different addresses may overlap. The data plane therefore gets segments, in each of
 * which all ports have the same routes.
 */
#include "node/base/buf.h"
#include "node/base/mem.h"
#include "node/control/cluster/objects.h"
#include "node/control/cluster/shard_exposure.h"
#include "node/control/compile/compile.h"
#include "node/control/compile/compile_route.h"
#include "node/control/routing/routing_int.h"

#include <string.h>

static struct proxy_policy compile_tcp_policy(const Skein__TcpRouteSpec *spec)
{
    struct proxy_policy policy = {
        .allow_from = compile_texts(spec->allow_from, spec->n_allow_from),
        .deny_from = compile_texts(spec->deny_from, spec->n_deny_from),
        .rates = {spec->rate_limit, spec->rate_limits, spec->n_rate_limits},
        .access_log_off = spec->has_access_log && !spec->access_log,
    };
    if (spec->limits != NULL && spec->limits->has_connections) {
        policy.connections_max = spec->limits->connections;
    }
    const Skein__Retries *retries = spec->retries;
    if (retries != NULL &&
        (retries->has_attempts || retries->has_budget_percent || retries->within != NULL)) {
        policy.retries = compile_retries(retries);
    }
    return policy;
}

static struct proxy_udp compile_flows(const Skein__UdpRouteSpec *spec)
{
    return (struct proxy_udp){
        .idle_ms = (uint32_t)duration_ms(spec->idle_timeout, 0),
        .flows = spec->limits != NULL ? spec->limits->flows : 0,
        .flows_per_client = spec->limits != NULL ? spec->limits->flows_per_client : 0,
        .has_responses = spec->has_responses,
        .responses = spec->responses,
    };
}

/* An admitted route on its way to the data plane. */
struct compiled_tcp {
    struct tcp_route *route;
    struct proxy_tcp tcp;
    struct proxy_target targets[PROXY_TARGETS_MAX];
    struct proxy_policy policy;
    struct proxy_tcp_tls tls;
    struct proxy_tcp_result result;
    bool is_closed; /* on all its ports */
    bool is_open;   /* on some port */
};

/* A non-owner needs only the name, the addresses and the timeouts. */
static void compile_tcp_route(const struct routing *routing, struct compile_store *store,
                              struct compiled_tcp *out)
{
    CRASH_SCOPE(object_crash_subject(out->route->object));
    const struct tcp_route *route = out->route;
    const Skein__TcpRouteSpec *spec = tcp_spec(route->object);
    struct proxy_tcp_result *result = &out->result;
    const struct shards *shards = &routing->sharding.shards;
    out->tcp = (struct proxy_tcp){
        .route = route->object->id,
        .timeouts = compile_timeouts(spec->timeouts),
        .peers = compile_tcp_peers(route->object),
        .greeting = proxy_greeting_of(spec->has_proxy_protocol, spec->proxy_protocol),
        .ports = route->claims->ports,
        .addrs = route->addresses.items,
        .addr_count = route->addresses.count,
        .closed = tcp_route_refusal(routing, route) != NULL ||
                  !shards_expose(shards, route->mask, shards->exposing_here),
        .result = result,
    };
    if (out->tcp.closed) {
        return;
    }
    if (port_is_elsewhere(route->claims)) {
        out->tcp.timeouts.queue_ms += pools_longest_wait_ms(route->pools, route->pool_count);
    }
    if (route->claims->is_udp) {
        out->tcp.udp = compile_flows((const void *)route->object->message->spec);
    }
    result->rc = tcp_route_check_addresses(routing, route, &result->err);
    if (result->rc == RC_OK && !port_is_elsewhere(route->claims)) {
        for (size_t i = 0; i < route->target_count; i++) {
            out->targets[i] = (struct proxy_target){
                .backend = pool_backend(route->pools[i]),
                .keeps_share = spec->to[i]->keep_share,
                .weight = compile_weight(spec->to[i]->has_weight, spec->to[i]->weight),
            };
        }
        out->policy = compile_tcp_policy(spec);
        out->tcp.targets = out->targets;
        out->tcp.target_count = route->target_count;
        out->tcp.policy = &out->policy;
        if (spec->tls != NULL) {
            out->tcp.tls = &out->tls;
            result->rc = tcp_route_compile_tls(routing, route, store, &out->tls, &result->err);
        }
    }
    out->tcp.closed = result->rc != RC_OK;
}

/* ---- segments ---- */

struct publication {
    struct routing *routing;
    struct tcp_claims *const *group;
    size_t group_count;
    struct compiled_tcp *routes; /* in the order of `group` */
    size_t route_count;
    struct compile_store store;
};

/* Adds the admitted routes. Returns a use of the owners that they forward to, or NULL. */
static struct forward_set *compile_claims(struct publication *all, const struct tcp_claims *claims)
{
    struct routing *routing = all->routing;
    struct forward_set *owners = NULL;
    for (struct tcp_route *route = claims->routes; route != NULL; route = route->next) {
        if (!route->admitted) {
            continue;
        }
        struct compiled_tcp *item = &all->routes[all->route_count++];
        routing->tables.ports_changed |= route->addresses.count != 0; /* for egress_turn */
        item->route = route;
        compile_tcp_route(routing, &all->store, item);
        item->is_closed = item->tcp.closed;
        if (!item->is_closed && port_is_elsewhere(claims)) {
            if (owners == NULL) {
                owners = port_take_owners(routing, claims);
            }
            item->is_closed = owners == NULL;
        }
        if (owners != NULL) {
            forward_tcp(owners, &item->tcp, item->targets);
        }
        if (!item->is_closed && port_span_is_range(claims->ports)) {
            item->result.failed = mem_new(sizeof(*item->result.failed));
        }
    }
    return owners;
}

/* Shortens the segment until it lies either inside or outside of `other`. */
static void cut_segment(struct port_span *segment, struct port_span other)
{
    if (port_span_has(other, segment->first)) {
        segment->last = MIN(segment->last, other.last);
    } else if (port_span_has(*segment, other.first)) {
        segment->last = (uint16_t)(other.first - 1);
    }
}

static struct port_span first_segment(const struct publication *all, struct port_span ports)
{
    for (size_t i = 0; i < all->group_count; i++) {
        cut_segment(&ports, all->group[i]->ports);
    }
    for (size_t i = 0; i < all->routing->tcp.own_count; i++) {
        uint32_t key = all->routing->tcp.own[i].port;
        if (routing_own_setting(&all->routing->tcp, key) != NULL) {
            cut_segment(&ports, port_span_of((uint16_t)key));
        }
    }
    return ports;
}

/* Links the routes of a port. Returns NULL if all of them are closed. */
static const struct compiled_tcp *link_routes(const struct publication *all, uint16_t port)
{
    const char *own = port_own_use(all->routing, port, all->group[0]->is_udp);
    struct compiled_tcp *first = NULL;
    bool opens = false;
    for (size_t i = all->route_count; i-- > 0;) {
        struct compiled_tcp *item = &all->routes[i];
        item->tcp.closed = true;
        if (!port_span_has(item->tcp.ports, port)) {
            continue;
        }
        if (!item->is_closed && own != NULL && port_span_is_range(item->tcp.ports)) {
            struct err_info err = {0};
            int rc = err_set(&err, RC_INVALID, "this node uses port %u for %s", port, own);
            proxy_tcp_note_error(&item->result, port, rc, &err);
        } else {
            item->tcp.closed = item->is_closed;
        }
        opens |= !item->tcp.closed;
        item->tcp.next = first != NULL ? &first->tcp : NULL;
        first = item;
    }
    return opens ? first : NULL;
}

/* After a failure the ports close, because their previous rules may lack an acknowledged policy. */
static void publish_segment(const struct publication *all, struct port_span ports)
{
    struct proxy *proxy = all->routing->proxy;
    bool is_udp = all->group[0]->is_udp;
    const struct compiled_tcp *first = link_routes(all, ports.first);
    CRASH_SCOPE(object_crash_subject(first != NULL && first->tcp.next == NULL ? first->route->object
                                                                              : NULL));
    struct err_info err = {0};
    int rc = RC_CLOSED;
    if (first != NULL) {
        rc = (is_udp ? proxy_udp_set : proxy_tcp_set)(proxy, ports, &first->tcp, &err);
    }
    for (size_t i = 0; i < all->route_count; i++) {
        struct compiled_tcp *item = &all->routes[i];
        if (!item->tcp.closed) {
            item->is_open |= rc == RC_OK;
            proxy_tcp_note_error(&item->result, ports.first, rc, &err);
        }
    }
    bool was_open = false;
    for (size_t i = 0; i < all->group_count; i++) {
        was_open |= all->group[i]->open && port_spans_overlap(all->group[i]->ports, ports);
    }
    if (rc != RC_OK && was_open) {
        (is_udp ? proxy_udp_remove : proxy_tcp_remove)(proxy, ports);
    }
}

/* ---- results ---- */

/* Free the text with mem_free. */
static char *describe_range_error(struct port_span ports, const struct proxy_tcp_result *result)
{
    enum { RUNS_LISTED = 8, LIST_BYTES_MAX = 256 };
    struct buf list;
    buf_init(&list, LIST_BYTES_MAX);
    unsigned count = 0;
    unsigned runs = 0;
    for (uint32_t port = 0; (port = port_set_next(result->failed, port)) <= UINT16_MAX; runs++) {
        struct port_span run = port_span_of((uint16_t)port);
        while (++port <= UINT16_MAX && port_set_has(result->failed, (uint16_t)port)) {
            run.last++;
        }
        count += port_span_size(run);
        if (runs < RUNS_LISTED) {
            char text[PORT_SPAN_TEXT_MAX];
            (void)buf_printf(&list, "%s%s", runs > 0 ? ", " : "", port_span_format(run, text));
        }
    }
    char *text = mem_printf("%u of %u ports %s not open (%s%s): %s", count, port_span_size(ports),
                            count == 1 ? "is" : "are", list.data,
                            runs > RUNS_LISTED ? " and more" : "", result->err.text);
    buf_deinit(&list);
    return text;
}

/* Keeps the reason, and logs a new one. Takes result->failed. */
static void note_trouble(struct routing *routing, struct tcp_route *route,
                         const struct proxy_tcp_result *result)
{
    struct tcp_claims *claims = route->claims;
    mem_free(route->unavailable);
    route->unavailable = result->failed;
    if (result->rc == RC_OK) {
        MEM_FREE(route->unavailable);
        MEM_FREE(route->trouble);
        return;
    }
    const char *own = claims_own_use(routing, claims);
    char *text = NULL;
    if (result->failed != NULL) {
        text = describe_range_error(claims->ports, result);
    } else if (own != NULL) {
        text = mem_printf("%s (a port of this node itself: %s)", result->err.text, own);
    } else {
        text = mem_strdup(result->err.text);
    }
    if (route->trouble == NULL || strcmp(route->trouble, text) != 0) {
        char ports[PORT_SPAN_TEXT_MAX];
        log_warn(claims->is_udp ? "a UDP port is not open" : "a TCP port is not open",
                 "port=%s route=%s reason=\"%s\"", port_span_format(claims->ports, ports),
                 route->object->id, text);
    }
    mem_free(route->trouble);
    route->trouble = text;
    claims->troubled = routing->tcp.may_have_trouble = true;
    claims->retry |= result->may_pass;
}

/* `route`: the first one that is open, or NULL. */
static void note_open(struct tcp_claims *claims, const char *route, bool is_replaced)
{
    char ports[PORT_SPAN_TEXT_MAX];
    (void)port_span_format(claims->ports, ports);
    if (route != NULL && !claims->open) {
        log_info("listening", "protocol=%s port=%s route=%s", claims->is_udp ? "udp" : "tcp", ports,
                 route);
    } else if (route == NULL && claims->open && !is_replaced) {
        log_info(claims->is_udp ? "a UDP port is closed" : "a TCP port is closed", "port=%s",
                 ports);
    }
    claims->open = route != NULL;
}

static void finish_claims(const struct publication *all, struct tcp_claims *claims,
                          struct forward_set *owners)
{
    const char *open_route = NULL;
    bool is_replaced = false;
    for (size_t i = 0; i < all->route_count; i++) {
        const struct compiled_tcp *item = &all->routes[i];
        is_replaced |= item->is_open && port_spans_overlap(item->tcp.ports, claims->ports);
        if (item->route->claims == claims && item->is_open && open_route == NULL) {
            open_route = item->tcp.route;
        }
    }
    note_open(claims, open_route, is_replaced);
    if (owners != NULL) {
        port_use_owners(all->routing, claims, owners);
    }
    if (owners == NULL || !claims->open) {
        port_unforward(all->routing, claims);
    }
}

void tcp_claims_publish(struct routing *routing, struct tcp_claims *const *group, size_t count,
                        struct port_span ports)
{
    struct publication all = {.routing = routing, .group = group, .group_count = count};
    size_t admitted = 0;
    for (size_t i = 0; i < count; i++) {
        for (const struct tcp_route *at = group[i]->routes; at != NULL; at = at->next) {
            admitted += at->admitted;
        }
    }
    all.routes = mem_array(admitted, sizeof(*all.routes));
    struct forward_set **owners = mem_array(count, sizeof(struct forward_set *));
    for (size_t i = 0; i < count; i++) {
        owners[i] = compile_claims(&all, group[i]);
    }
    for (uint32_t next = ports.first; next <= ports.last;) {
        struct port_span segment =
            first_segment(&all, (struct port_span){(uint16_t)next, ports.last});
        publish_segment(&all, segment);
        next = segment.last + 1U;
    }
    for (size_t i = 0; i < all.route_count; i++) {
        note_trouble(routing, all.routes[i].route, &all.routes[i].result);
        tls_policy_unref(all.routes[i].tls.policy);
        tls_target_unref(all.routes[i].tls.target);
    }
    for (size_t i = 0; i < count; i++) {
        finish_claims(&all, group[i], owners[i]);
    }
    mem_free(owners);
    mem_free(all.routes);
    compile_store_free(&all.store);
}
