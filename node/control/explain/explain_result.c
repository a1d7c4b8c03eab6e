/*
 * The second half of an explanation: endpoints and their health, and what the client gets.
 */
#include "node/control/explain/explain_int.h"

#include "admin/server/problem.h"
#include "node/base/mem.h"
#include "node/control/compile/compile.h"
#include "node/control/routing/routing_egress.h"
#include "node/control/routing/routing_grants.h"
#include "node/control/routing/routing_int.h"
#include "node/proxy/limits/proxy_slots.h"

#include <stdio.h>
#include <string.h>

enum { ENDPOINTS_SHOWN = 100 };

static void put_text(json_t *json, const char *name, const char *text)
{
    (void)json_object_set_new(json, name, problem_string(text));
}

/* ---- backends ---- */

static const char *state_of(const struct endpoint_node *node, bool ready)
{
    const Skein__EndpointSpec *spec = endpoint_spec(endpoint_object(node));
    if (node->is_unsupported ||
        (spec->has_state && spec->state == SKEIN__ENDPOINT_SPEC__STATE__Disabled)) {
        return "Disabled";
    }
    if (endpoint_node_drains(node, spec)) {
        return "Draining";
    }
    if (ready && (spec->backup || node->is_demoted)) {
        return "Backup";
    }
    return ready ? "Ready" : "NotReady";
}

static json_t *resolved_addresses(const struct routing *routing, const char *id, size_t count)
{
    json_t *addresses = json_array();
    for (size_t i = 0; i < count; i++) {
        struct addr addr;
        struct routing_health health;
        char text[ADDR_TEXT_MAX];
        routing_endpoint_address(routing, id, i, &addr, &health);
        (void)json_array_append_new(addresses, json_string(addr_format(&addr, text)));
    }
    return addresses;
}

/* Whether it takes new requests, as far as this node knows. ret_usable counts those that would if
 * they were up. */
static bool put_endpoint(json_t *list, const struct routing *routing,
                         const struct endpoint_node *node, size_t *ret_usable)
{
    static const char *const healths[] = {"Unknown", "Up", "Down"};
    struct routing_endpoint_view view = {0};
    struct proxy_endpoint offer = {0};
    bool offers = node_offers(node, &offer);
    (void)routing_endpoint_view(routing, node->id, &view); /* it is there */
    bool resolved_elsewhere = node->host != NULL && !pool_is_active(routing, node->pool);
    bool absent = !resolved_elsewhere && !egress_allows_any(node);
    bool usable = offers && !offer.draining && offer.weight > 0 && !absent;
    bool ready = usable && !pool_counts_down(node->pool, view.health.health);
    *ret_usable += usable && !offer.backup;
    if (json_array_size(list) < ENDPOINTS_SHOWN) {
        json_t *json = json_object();
        const Skein__EndpointSpec *spec = endpoint_spec(endpoint_object(node));
        put_text(json, "address", spec->address != NULL ? spec->address : "");
        (void)json_object_set_new(json, "weight", json_integer(offer.weight));
        if (spec->zone != NULL) {
            put_text(json, "zone", spec->zone);
        }
        put_text(json, "state", state_of(node, ready));
        put_text(json, "health", healths[view.health.health]);
        if (view.is_name) {
            (void)json_object_set_new(json, "addresses",
                                      resolved_addresses(routing, node->id, view.address_count));
        }
        if (node->is_unsupported) {
            put_text(json, "message",
                     unsupported_note(&routing->unsupported, endpoint_object(node)));
        } else if (view.health.message[0] != '\0') {
            put_text(json, "message", view.health.message);
        }
        (void)json_array_append_new(list, json);
    }
    return ready || (usable && view.health.owner_panics);
}

static bool has_healthy_endpoint(const struct routing *routing, const struct pool *pool)
{
    bool found = false;
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL && !found;
         node = node->next) {
        struct routing_endpoint_view view = {0};
        struct proxy_endpoint offer = {0};
        (void)routing_endpoint_view(routing, node->id, &view); /* it is there */
        found = node_offers(node, &offer) && !offer.draining && offer.weight > 0 &&
                view.health.health != PROXY_HEALTH_DOWN;
    }
    return found;
}

static void explain_leases(struct explanation *explanation, const struct pool *pool)
{
    const Skein__BackendSpec *spec = pool_spec(pool);
    struct proxy_slots_total total = {0};
    if (pool->backend != NULL) {
        total = backend_slots_total(pool->backend);
    }
    if (total.limit != 0) {
        explain_step(explanation,
                     "all nodes share the %llu slots of Backend %s (limits.scope): this node "
                     "leases %llu, uses %llu and has %llu waiting",
                     (unsigned long long)total.limit, pool->name, (unsigned long long)total.leased,
                     (unsigned long long)total.used, (unsigned long long)total.waiting);
    } else if (spec != NULL && spec->limits != NULL &&
               spec->limits->scope == SKEIN__BACKEND_LIMITS__SCOPE__Cluster &&
               !pool_is_active(pool->routing, pool)) {
        explain_step(explanation,
                     "all nodes share the slots of Backend %s (limits.scope); an owner's own API "
                     "shows their use",
                     pool->name);
    }
}

/* Needs no traffic, unlike the problems in the route's status. */
static void explain_plaintext(struct explanation *explanation, const struct object *route,
                              const struct pool *pool)
{
    if (route == NULL || route->kind->descriptor != &skein__route__descriptor ||
        pool->extra->target != NULL) {
        return;
    }
    const Skein__RouteTls *tls = route_spec(route)->tls;
    if (tls != NULL && tls->termination != SKEIN__ROUTE_TLS__TERMINATION__None &&
        tls->termination != SKEIN__ROUTE_TLS__TERMINATION__Edge) {
        return;
    }
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        unsigned port = node->host != NULL ? node->port : addr_port(&node->addr);
        if (port == 443 || port == 8443) {
            explain_step(explanation,
                         "Backend %s gets plaintext on port %u, which usually expects TLS; "
                         "spec.tls on the Backend turns TLS on",
                         pool->name, port);
            return;
        }
    }
}

static size_t put_backend(struct explanation *explanation, const struct object *route, json_t *json,
                          const struct pool *pool)
{
    json_t *endpoints = json_array();
    size_t ready = 0, usable = 0, backups = 0;
    struct endpoint_node **nodes = pool_ordered_nodes(pool);
    put_text(json, "backend", pool_backend_id(pool));
    for (size_t i = 0; i < pool->endpoint_count; i++) {
        const struct endpoint_node *node = nodes[i];
        bool is_backup = endpoint_spec(endpoint_object(node))->backup || node->is_demoted;
        size_t *count = is_backup ? &backups : &ready;
        *count += put_endpoint(endpoints, explanation->routing, node, &usable);
    }
    mem_free(nodes);
    if (ready == 0 && backups != 0) {
        explain_step(explanation, "only backup endpoints of Backend %s are ready", pool->name);
        ready = backups;
    }
    if (pool->endpoint_count != 0 && !pool_is_active(explanation->routing, pool)) {
        explain_step(explanation,
                     "only the owners resolve and probe the endpoints of Backend %s: the health "
                     "shown is what they report",
                     pool->name);
    }
    explain_zone_preference(explanation, pool);
    explain_plaintext(explanation, route, pool);
    uint32_t addresses = 0, available = 0;
    if (explanation->fallback_is_up && !has_healthy_endpoint(explanation->routing, pool)) {
        ready = 0;
    } else if (pool->backend != NULL &&
               backend_availability(pool->backend, &addresses, &available)) {
        explain_step(explanation,
                     "%u of %u addresses of Backend %s are up: too few, so those that are down "
                     "also get traffic (panicPercent)",
                     available, addresses, pool->name);
        ready = usable != 0 ? usable : addresses;
    }
    const Skein__BackendSpec *spec = pool_spec(pool);
    if (spec != NULL && spec->wait_for_endpoint != NULL) {
        explain_step(explanation,
                     "while no endpoint of Backend %s accepts connections, requests wait for up to "
                     "%u ms (waitForEndpoint)",
                     pool->name, compile_ms(spec->wait_for_endpoint, 0));
    }
    if (spec != NULL && spec->wait_for_restart != NULL) {
        explain_step(explanation,
                     "requests wait for up to %u ms for an endpoint of Backend %s that refuses "
                     "connections (waitForRestart)",
                     compile_ms(spec->wait_for_restart, 0), pool->name);
    }
    explain_leases(explanation, pool);
    if (!pool_serves(pool)) {
        ready = 0;
    }
    (void)json_object_set_new(json, "endpoints", endpoints);
    (void)json_object_set_new(json, "endpointCount",
                              json_integer((json_int_t)pool->endpoint_count));
    (void)json_object_set_new(json, "ready", json_integer((json_int_t)ready));
    const char *error = route != NULL ? pool_protocol_error(pool, route) : NULL;
    if (error != NULL) {
        (void)json_object_set_new(json, "problem", json_sprintf("it %s", error));
    } else if (pool_backend_id(pool) != pool->name) {
        put_text(json, "problem",
                 "there is no such Backend, or its allowNamespaces lacks the route's namespace");
    } else if (!pool->exists) {
        put_text(json, "problem", "there is no such Backend");
    } else if (pool->extra->refusal != NULL || pool->extra->target_fault != NULL) {
        put_text(json, "problem",
                 pool->extra->refusal != NULL ? pool->extra->refusal : pool->extra->target_fault);
    } else if (pool->endpoint_count == 0) {
        put_text(json, "problem", "it has no endpoints");
    }
    return ready;
}

static int status_if_empty(const struct pool *pool)
{
    const Skein__BackendSpec *spec = pool != NULL ? pool_spec(pool) : NULL;
    return spec != NULL ? (int)spec->connect_failure_status : 0;
}

/* Returns the entry for the route's fallback, or NULL. `pools` are those of its services. */
static json_t *put_fallback(struct explanation *explanation, const struct object *route,
                            struct pool *const *pools)
{
    if (route == NULL || route->kind->descriptor != &skein__route__descriptor) {
        return NULL;
    }
    const Skein__RouteSpec *spec = route_spec(route);
    struct route_services services;
    route_services(spec, &services);
    for (size_t i = 0; spec->fallback != NULL && i < services.count; i++) {
        if (services.targets[i]->backend == spec->fallback->backend) {
            json_t *json = json_pack("{s:b, s:i, s:i}", "fallback", 1, "weight", 0, "percent", 0);
            explanation->fallback_ready = put_backend(explanation, route, json, pools[i]);
            explanation->status_if_empty = status_if_empty(pools[i]);
            explanation->fallback_is_up = explanation->fallback_ready != 0 &&
                                          has_healthy_endpoint(explanation->routing, pools[i]);
            return json;
        }
    }
    return NULL;
}

size_t explain_backends(struct explanation *explanation, const struct object *route,
                        Skein__Target *const *to, struct pool *const *pools, size_t count)
{
    json_t *list = json_array();
    json_t *fallback = put_fallback(explanation, route, pools + count);
    uint64_t total = 0;
    uint32_t heaviest = 0;
    for (size_t i = 0; i < count; i++) {
        total += compile_weight(to[i]->has_weight, to[i]->weight);
    }
    for (size_t i = 0; i < count; i++) {
        uint32_t weight = compile_weight(to[i]->has_weight, to[i]->weight);
        if (to[i]->respond != NULL && to[i]->respond->close) {
            explain_step(explanation, "%u of %u requests are closed without a response", weight,
                         (unsigned)total);
            continue;
        }
        if (to[i]->respond != NULL) {
            explain_step(explanation, "%u of %u requests get a fixed response with status %u",
                         weight, (unsigned)total,
                         to[i]->respond->has_status ? to[i]->respond->status : 200);
            continue;
        }
        json_t *json = json_object();
        size_t ready = put_backend(explanation, route, json, pools[i]);
        explanation->ready += weight > 0 ? ready : 0;
        if (fallback == NULL && weight > heaviest) {
            heaviest = weight;
            explanation->status_if_empty = status_if_empty(pools[i]);
        }
        (void)json_object_set_new(json, "weight", json_integer(weight));
        (void)json_object_set_new(json, "percent",
                                  json_integer(total > 0 ? (json_int_t)(weight * 100 / total) : 0));
        (void)json_array_append_new(list, json);
    }
    if (fallback != NULL) {
        (void)json_array_append_new(list, fallback);
    }
    if (count > 0 && total == 0) {
        explain_step(explanation, "the weight of every backend is 0");
    }
    (void)json_object_set_new(explanation->json, "backends", list);
    return explanation->ready;
}

/* ---- what the client gets ---- */

void explain_served(struct explanation *explanation, const char *subject, enum way way)
{
    const char *hop = way == WAY_FORWARD ? ", through an owner" : "";
    if (explanation->ready == 1) {
        explain_result(explanation, 0, "%s to the only ready endpoint%s", subject, hop);
    } else {
        explain_result(explanation, 0, "%s to one of %zu endpoints%s", subject, explanation->ready,
                       hop);
    }
}

void explain_outcome(struct explanation *explanation, const struct question *question,
                     const struct route *route, enum way way)
{
    static const char *const terminations[] = {
        [PROXY_EDGE] = "Edge",
        [PROXY_REENCRYPT] = "Reencrypt",
        [PROXY_PASSTHROUGH] = "Passthrough: an error closes the connection without a response",
    };
    const struct proxy_trace *trace = &explanation->trace;
    if (trace->tls && trace->matched->tls.termination != PROXY_PLAIN) {
        explain_step(
            explanation, "tls.termination is %s",
            trace->matched->tls.is_stream
                ? "Stream: the node relays the decrypted bytes, and an error closes the connection"
                : terminations[trace->matched->tls.termination]);
    }
    if (trace->tls && trace->matched->tls.connection_group != NULL) {
        explain_step(explanation,
                     "tls.connectionGroup is %s: on a connection to another group of that set, the "
                     "request gets 421",
                     trace->matched->tls.connection_group);
    }
    if (trace->status != 0) {
        explain_result(explanation, trace->status, "%d: %s", trace->status, trace->cause);
        return;
    }
    if (route->refused) {
        explain_step(explanation, "this version cannot activate the route: %s",
                     route_refusal(explanation->routing, route));
        explain_result(explanation, 503, "503: this node cannot activate the route");
        return;
    }
    if (explanation->ready == 0 && explanation->fallback_ready != 0) {
        explanation->ready = explanation->fallback_ready;
        explain_served(explanation, "the request falls back", way);
    } else if (explanation->ready == 0) {
        int status = explanation->status_if_empty != 0 ? explanation->status_if_empty : 503;
        explain_result(explanation, status, "%d: no endpoint of the route's backends is ready",
                       status);
    } else {
        explain_binding(explanation, question, route);
        explain_served(explanation, "the request goes", way);
    }
}

/* ---- cookies and hash keys ---- */

void explain_binding(struct explanation *explanation, const struct question *question,
                     const struct route *route)
{
    const struct proxy_rule *rule = explanation->trace.matched;
    char cookie[PROXY_COOKIE_NAME_BYTES];
    const Skein__Sticky *sticky = route_spec(route_object(route))->sticky;
    const struct proxy_binding binding = {
        .is_header = sticky != NULL && sticky->header != NULL,
        .cookie = proxy_sticky_cookie(rule->route, rule->policy, cookie),
        .head = &question->head,
        .bytes = question->bytes.data,
        .path = question->path,
        .client = question->has_client ? &question->client : NULL,
    };
    for (size_t i = 0; i < route->target_count; i++) {
        const struct pool *pool = route->pools[i];
        struct endpoint_addr addr;
        char text[ENDPOINT_TEXT_MAX];
        enum proxy_bound bound =
            pool->backend != NULL ? backend_bound(pool->backend, &binding, &addr) : PROXY_UNBOUND;
        const Skein__BackendSpec *spec = pool_spec(pool);
        if (bound == PROXY_BOUND_FIRST) {
            explain_step(explanation, "balance First sends it to %s of Backend %s",
                         endpoint_addr_format(&addr, text), pool->name);
        } else if (bound == PROXY_UNBOUND && spec != NULL && spec->n_endpoint_order > 0) {
            explain_step(explanation, "balance First tries %s of Backend %s, then the next ones",
                         spec->endpoint_order[0], pool->name);
        } else if (bound != PROXY_UNBOUND) {
            explain_step(explanation, "%s binds it to %s of Backend %s",
                         bound == PROXY_BOUND_HASH ? "the hash key"
                         : binding.is_header       ? "the sticky header"
                                                   : "the sticky cookie",
                         endpoint_addr_format(&addr, text), pool->name);
        }
    }
}
