/*
 * See the header. Steps are told in the order in which the data plane takes them.
 */
#include "node/control/explain/explain.h"

#include "admin/server/problem.h"
#include "node/base/crash_subject.h"
#include "node/base/mem.h"
#include "node/control/compile/admission.h"
#include "node/control/compile/compile.h"
#include "node/control/explain/explain_int.h"
#include "node/control/ownership/routing_place.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_rules.h"
#include "node/control/routing/routing_shards.h"
#include "node/control/routing/routing_tls.h"
#include "node/control/status/status.h"
#include "node/http/uri.h"
#include "node/proxy/quic/proxy_http3.h"
#include "node/proxy/worker/proxy_challenges.h"
#include "proto/codec/json_path.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

void explain_step(struct explanation *explanation, const char *fmt, ...)
{
    char text[EXPLAIN_TEXT_MAX];
    va_list args;
    va_start(args, fmt);
    (void)vsnprintf(text, sizeof(text), fmt, args);
    va_end(args);
    (void)json_array_append_new(explanation->steps, problem_string(text));
}

void explain_result(struct explanation *explanation, int status, const char *fmt, ...)
{
    char text[EXPLAIN_TEXT_MAX];
    va_list args;
    va_start(args, fmt);
    (void)vsnprintf(text, sizeof(text), fmt, args);
    va_end(args);
    if (status != 0) {
        (void)json_object_set_new(explanation->json, "status", json_integer(status));
    }
    (void)json_object_set_new(explanation->json, "result", problem_string(text));
}

static void put_text(json_t *json, const char *name, const char *text)
{
    (void)json_object_set_new(json, name, problem_string(text));
}

/* ---- who owns it ---- */

/* Where a request goes that comes to the node that is asked about. */
static enum way put_owners(struct explanation *explanation, const struct routing_place_view *view)
{
    const struct owner_member *asked = explanation->asked;
    json_t *owners = json_array();
    json_t *shards = json_array();
    for (size_t i = 0; i < view->node_count; i++) {
        (void)json_array_append_new(owners, problem_string(view->nodes[i]));
    }
    for (size_t i = 0; i < view->shard_count; i++) {
        (void)json_array_append_new(shards, problem_string(view->shards[i]));
    }
    (void)json_object_set_new(explanation->json, "shards", shards);
    (void)json_object_set_new(explanation->json, "owners", owners);
    if (!view->sharded) {
        explain_step(explanation, "there are no Shards: every node serves every route");
        return WAY_SERVE;
    }
    if (view->shard_count == 0) {
        return WAY_NONE;
    }
    enum place_outcome outcome = routing_place_outcome(view, asked);
    bool owns = outcome == OUTCOME_OWNS;
    explain_step(explanation, "Shard %s selects the route; owners: %zu%s", view->shards[0],
                 view->owner_count, owns ? ", including this node" : "");
    if (outcome == OUTCOME_NOT_EXPOSED) {
        explain_step(explanation,
                     "the route is not exposed on %s: the mode is Refuse, and "
                     "spec.nodeSelector does not select this node",
                     explanation->node);
        return WAY_REFUSE;
    }
    if (outcome == OUTCOME_SERVES) {
        explain_step(explanation,
                     "%s is not an owner, but serves the traffic itself because a "
                     "Shard in mode Refuse selects it",
                     explanation->node);
        return WAY_SERVE;
    }
    if (owns || (asked != NULL && asked->is_self && view->active)) {
        if (!owns && view->adopted) {
            explain_step(explanation, "this node has adopted the host because it is busy here");
        } else if (!owns) {
            explain_step(explanation, "this node serves it on demand: no owner was reachable, or "
                                      "the route has just moved");
        }
        return WAY_SERVE;
    }
    if (outcome == OUTCOME_OWNERS_ONLY) {
        explain_step(explanation, "the shard's mode is Refuse: non-owners refuse the traffic");
        return WAY_REFUSE;
    }
    if (view->owner_count == 0) {
        explain_step(explanation, "no node can own the host now, so the receiving node serves it");
        return WAY_SERVE;
    }
    explain_step(explanation, "%s does not own it and forwards the traffic to an owner, in one hop",
                 explanation->node);
    if (view->host != NULL && shards_adapting(view->table, view->mask, asked) != 0) {
        explain_step(explanation,
                     "the mode is Adaptive: %s serves the host itself while it is busy there",
                     explanation->node);
    }
    explain_nearest_owner(explanation, view->nodes, view->node_count);
    return WAY_FORWARD;
}

static void put_way(struct explanation *explanation, enum way way)
{
    static const char *const names[] = {"None", "Serve", "Forward", "Refuse"};
    put_text(explanation->json, "action", names[way]);
}

/* ---- the route ---- */

static void collect_step(void *ctx, const char *text)
{
    (void)json_array_append_new(ctx, problem_string(text));
}

/* Runs the data plane's matcher and filters on the rules in explanation->trace. */
static int dry_run(struct explanation *explanation, struct question *question, struct err_info *err)
{
    const struct proxy *proxy = explanation->routing->proxy;
    struct proxy_trace *trace = &explanation->trace;
    trace->defaults = question->defaults;
    trace->live = proxy;
    trace->node_name = explanation->node;
    trace->https_port = proxy != NULL ? proxy_https_port(proxy) : 0;
    trace->head = question->port == 0 ? &question->head : NULL;
    trace->bytes = question->bytes.data;
    trace->response = question->response.len != 0 ? question->response.data : NULL;
    trace->tls = strcmp(question->scheme, "https") == 0;
    trace->peer = question->has_client ? &question->client : NULL;
    trace->on_step = collect_step;
    trace->ctx = explanation->trace_steps;
    int rc = proxy_explain(trace, err);
    question->client = trace->client;
    return rc;
}

static void tell_losers(struct explanation *explanation, const struct host *host)
{
    const struct route *route;
    for (route = host->routes; route != NULL; route = route->next) {
        const struct route_extra *extra = route_extra(route);
        if (!route->admitted && extra->kind_text != NULL) {
            explain_step(explanation, "Route %s is not admitted: %s", route->id, extra->kind_text);
        } else if (!route->admitted && extra->claimed_by != NULL) {
            explain_step(explanation,
                         "Route %s is not admitted: the older %s has the same host and path",
                         route->id, extra->claimed_by);
        } else if (route_protocols(route) == 0) {
            explain_step(explanation,
                         "Route %s is not admitted: the Listener does not allow its namespace",
                         route->id);
        } else if (route->admitted && host->table == NULL && route->excluded != 0) {
            explain_step(explanation, "Route %s is not on the listener %s", route->id,
                         route->excluded == BUILTIN_HTTP ? "http" : "https");
        } else if (!route->admitted) {
            explain_step(explanation, "Route %s is not admitted: no Shard selects it", route->id);
        }
    }
}

static const struct route *find_route(struct explanation *explanation,
                                      const struct question *question, const struct host *host)
{
    const struct proxy_trace *trace = &explanation->trace;
    if (trace->matched == NULL && trace->status != 404) {
        explain_step(explanation, "the request is refused before any route is matched");
        explain_result(explanation, trace->status, "%d: %s", trace->status, trace->cause);
        return NULL;
    }
    if (host == NULL) {
        explain_step(explanation, "no route has the host %s, or a wildcard that covers it",
                     question->host);
        explain_result(explanation, 404, "404: no route has this host");
        return NULL;
    }
    explain_step(explanation, "host %s has %u route%s%s", host->name, host->route_count,
                 host->route_count == 1 ? "" : "s",
                 host->name[0] == '*' ? " (by wildcard; there is no exact match)" : "");
    tell_losers(explanation, host);
    if (trace->matched == NULL) {
        (void)json_array_extend(explanation->steps, explanation->trace_steps);
        explain_step(explanation, "no admitted route of the host covers the path %s",
                     question->path);
        explain_result(explanation, 404, "404: no route of this host covers the path");
        return NULL;
    }
    static const char *const path_types[] = {[PATH_PREFIX] = "prefix",
                                             [PATH_EXACT] = "exact",
                                             [PATH_STRING_PREFIX] = "string prefix",
                                             [PATH_REGEX] = "regular expression"};
    const struct route *route = host->routes;
    while (route->id != trace->matched->route) {
        route = route->next;
    }
    explain_step(explanation, "path %s %s Route %s (%s %s)", question->path,
                 trace->undecided ? "cannot be compared with" : "matches", route->id,
                 path_types[trace->matched->path_type], trace->matched->path);
    put_text(explanation->json, "route", route->id);
    put_text(explanation->json, "matchedHost", host->name);
    return route;
}

/* ---- requests and ports ---- */

static const struct host *find_host(const struct routing *routing, const struct question *question,
                                    unsigned protocol)
{
    const struct host *host = routing_find_host(routing, question->table, protocol, question->host);
    for (const struct route *route = host != NULL ? host->routes : NULL; route != NULL;
         route = route->next) {
        if (route_takes_requests(route, BUILTIN_BOTH) &&
            strcmp(route_object(route)->message->metadata->namespace_, question->scope) == 0) {
            return host;
        }
    }
    return question->scope[0] == '\0' ? host : NULL;
}

static void explain_http3(struct explanation *explanation, const struct question *question,
                          const struct host *host)
{
    const Skein__ListenerSpec *listener = table_spec(question->table);
    const char *obstacle = listener != NULL && listener->proxy_protocol
                               ? "the Listener expects PROXY headers"
                               : host_http3_obstacle(explanation->routing, host);
    if (proxy_http3_library() == NULL) {
        obstacle = "this build has no HTTP/3";
    } else if (crash_is_blocked(QUIC_CRASH_SUBJECT)) {
        obstacle = "it is blocked because it crashed nodes; see the status of Settings";
    }
    if (obstacle != NULL) {
        explain_step(explanation, "HTTP/3 is not offered: %s", obstacle);
    } else {
        explain_step(explanation,
                     "HTTP/3 is offered with Alt-Svc on UDP port %d; the status of Settings shows "
                     "if a node cannot serve it",
                     question->url_port >= 0 ? (int)question->url_port : 443);
    }
}

/* A host name does not tell to which address the client connects. */
static void explain_shadows(struct explanation *explanation, const struct question *question,
                            unsigned protocol)
{
    enum { SHOWN_MAX = 16 };
    const struct routing *routing = explanation->routing;
    size_t shown = 0;
    for (const struct route_table *at = routing->tables.by_name; at != NULL; at = at->hh.next) {
        for (size_t i = 0; i < at->address_count && shown < SHOWN_MAX; i++) {
            const struct addr *addr = &at->addresses[i].config.addr;
            struct address_listener other = listener_shadowed(routing, at, addr);
            if (other.protocol != protocol || other.table != question->table) {
                continue;
            }
            char text[ADDR_TEXT_MAX];
            bool is_tenant = question->scope[0] != '\0';
            bool lacks_host =
                !is_tenant && routing_find_host(routing, at, protocol, question->host) == NULL;
            shown++;
            explain_step(explanation,
                         "this result does not apply to connections to %s: %s%s takes them%s",
                         addr_format(addr, text), is_tenant ? "another Listener" : "Listener ",
                         is_tenant ? "" : at->name,
                         lacks_host ? " and has no route for this host, so they get 404" : "");
        }
    }
}

/* A route of the trace that is exposed, if there is one, and otherwise the first. */
static const struct route *exposed_route(const struct host *host, const struct proxy_trace *trace)
{
    size_t at = 0;
    while (at < trace->rule_count && trace->rules[at].exposure == PROXY_NOT_EXPOSED) {
        at++;
    }
    const struct route *route = host->routes;
    while (route->id != trace->rules[at < trace->rule_count ? at : 0].route) {
        route = route->next;
    }
    return route;
}

static enum way put_route_owners(struct explanation *explanation, const struct route *route)
{
    struct routing_place_view view;
    (void)routing_place_of(explanation->routing, route, &view); /* it is there */
    enum way way = put_owners(explanation, &view);
    if (route->is_withheld) {
        explain_step(
            explanation,
            "every node refuses the requests of Route %s, so that no other route gets them",
            route->id);
        return WAY_REFUSE;
    }
    return way;
}

static bool has_strict_sni(const struct explanation *explanation, const struct question *question)
{
    const Skein__ListenerSpec *listener = table_spec(question->table);
    const Skein__SettingsSpec *settings = settings_spec_of(explanation->routing);
    return listener != NULL && listener->has_strict_sni
               ? listener->strict_sni
               : settings != NULL && settings->tls != NULL && settings->tls->strict_sni;
}

/* Call it after the outcome. Only a client that skips verification gets as far as that. */
static void explain_certificate(struct explanation *explanation, const struct question *question,
                                const struct route *route)
{
    if (!route->terminates_tls || host_tls_decider(route->host) == NULL) {
        return;
    }
    const struct shown_certificate shown =
        host_shown_certificate(explanation->routing, route->host, question->host);
    if (shown.is_of_namespace && admission_same_namespace(shown.cert->id, route->id)) {
        put_text(explanation->json, "certificate", shown.cert->id);
    }
    if (shown.fault == CERTIFICATE_FITS) {
        return;
    }
    const struct route *on_demand = host_on_demand_route(route->host);
    if (on_demand != NULL) {
        const char *denial =
            on_demand_denial(settings_spec_of(explanation->routing), on_demand, question->host);
        if (denial == NULL) {
            explain_step(explanation, "the name has no valid certificate; a handshake causes an "
                                      "order if the `ask` Backend approves the name");
            return;
        }
        explain_step(explanation, "the name gets no certificate on demand: %s", denial);
        if (shown.fault == CERTIFICATE_OTHER_NAME && has_strict_sni(explanation, question)) {
            explain_result(explanation, 0,
                           "the node refuses the TLS handshake, because the name has no "
                           "certificate and strictSni is set");
            return;
        }
    }
    struct shown_certificate visible = shown;
    visible.is_of_namespace = json_object_get(explanation->json, "certificate") != NULL;
    char *fault = shown_certificate_fault(&visible, question->host);
    explain_step(explanation, "clients that verify certificates refuse the handshake: %s", fault);
    if (json_object_get(explanation->json, "status") == NULL) {
        explain_result(explanation, 0,
                       "clients refuse the TLS handshake, because %s; without verification, %s",
                       fault, text_at(explanation->json, "result"));
    }
    mem_free(fault);
}

static int explain_request(struct explanation *explanation, struct question *question,
                           struct err_info *err)
{
    enum h1_fault fault = question->head.fault;
    put_text(explanation->json, "host", question->host);
    put_text(explanation->json, "path", question->path);
    const Skein__ListenerSpec *listener = table_spec(question->table);
    if (listener != NULL && !explain_peers(explanation, question, compile_listener_peers(listener),
                                           listener->proxy_protocol)) {
        put_way(explanation, WAY_NONE);
        return RC_OK;
    }
    if (fault != H1_FAULT_NONE) {
        put_way(explanation, WAY_NONE);
        explain_step(explanation, "the request is refused before any route is matched");
        explain_result(explanation, h1_fault_status(fault), "%d: %s", h1_fault_status(fault),
                       h1_fault_text(fault));
        return RC_OK;
    }
    if (!question->had_dots &&
        proxy_has_challenge(explanation->routing->proxy, question->host, question->path)) {
        put_way(explanation, WAY_SERVE);
        explain_result(explanation, 200, "200: every node responds to this pending ACME challenge");
        return RC_OK;
    }
    if (question->had_dots) {
        explain_step(explanation, "the path has dot segments, so Settings.dotSegments applies");
    }
    struct proxy_trace *trace = &explanation->trace;
    const struct route_table *table = question->table;
    if (table != NULL) {
        put_text(explanation->json, "listener", table->name);
        explain_step(explanation, "the request arrives on Listener %s%s", table->name,
                     table->error != NULL ? ", which is not open; see its status" : "");
    }
    unsigned protocol = strcmp(question->scheme, "https") == 0 ? BUILTIN_HTTPS : BUILTIN_HTTP;
    const struct host *host = find_host(explanation->routing, question, protocol);
    if (host != NULL) {
        explain_shadows(explanation, question, protocol);
        trace->host = host->name;
        trace->host_has_mtls = host_has_mtls(explanation->routing, host);
        trace->rules = routing_host_rules(explanation->routing, host, protocol, explanation->asked,
                                          explanation->store, &trace->rule_count);
    }
    int rc = dry_run(explanation, question, err);
    if (rc != RC_OK) {
        return rc;
    }
    if (trace->is_handshake_refused) {
        explain_step(explanation, "the TLS handshake is refused, so the client gets no response");
    }
    const struct route *route = find_route(explanation, question, host);
    enum way way = WAY_NONE;
    /* A non-owner decides by the host alone, so it also refuses paths that match no route. */
    if (route != NULL || (trace->status == 404 && trace->rule_count != 0)) {
        way = put_route_owners(explanation, route != NULL ? route : exposed_route(host, trace));
    }
    put_way(explanation, route != NULL || way == WAY_REFUSE ? way : WAY_NONE);
    if (route != NULL) {
        explain_backends(explanation, route_object(route), route_spec(route_object(route))->to,
                         route->pools, route->target_count);
    }
    if (way == WAY_REFUSE) {
        explain_result(explanation, 421, "refused: this node does not serve the %s",
                       route != NULL && host->route_count > 1 ? "route" : "host");
    } else if (route != NULL) {
        if (protocol == BUILTIN_HTTPS && question->defaults->http3) {
            explain_http3(explanation, question, host);
        }
        (void)json_array_extend(explanation->steps, explanation->trace_steps);
        explain_outcome(explanation, question, route, way);
        if (protocol == BUILTIN_HTTPS) {
            explain_certificate(explanation, question, route);
        }
        explain_cache(explanation, question, route, way);
    }
    return RC_OK;
}

/* Evaluates the access lists of a TcpRoute or UdpRoute. */
static int dry_run_port(struct explanation *explanation, struct question *question,
                        const struct object *route, struct err_info *err)
{
    const Skein__TcpRouteSpec *spec = tcp_spec(route);
    struct proxy_policy *policy = compile_make(explanation->store, 1, sizeof(*policy));
    struct proxy_rule *rule = compile_make(explanation->store, 1, sizeof(*rule));
    policy->allow_from = compile_texts(spec->allow_from, spec->n_allow_from);
    policy->deny_from = compile_texts(spec->deny_from, spec->n_deny_from);
    *rule = (struct proxy_rule){.route = route->id, .path = "", .policy = policy};
    explanation->trace = (struct proxy_trace){.host = "tcp", .rules = rule, .rule_count = 1};
    int rc = dry_run(explanation, question, err);
    (void)json_array_extend(explanation->steps, explanation->trace_steps);
    return rc;
}

static int explain_port(struct explanation *explanation, struct question *question,
                        struct err_info *err)
{
    uint32_t port = (uint32_t)question->port;
    const char *kind = route_kind_of_scheme(question->scheme);
    bool is_udp = strcmp(question->scheme, "udp") == 0;
    const struct tcp_route *route = explain_find_tcp_route(explanation, question);
    (void)json_object_set_new(explanation->json, "port", json_integer(port));
    if (route == NULL && !is_udp && explain_non_tls(explanation, question)) {
        put_way(explanation, WAY_SERVE);
        return RC_OK;
    }
    if (route == NULL) {
        put_way(explanation, WAY_NONE);
        explain_step(explanation, "no admitted %s has the port %u%s", kind, port,
                     question->address.sa.sa_family != AF_UNSPEC ? " on this address" : "");
        explain_result(explanation, 0, "the port is not open for a route");
        return RC_OK;
    }
    explain_step(explanation, "%s %s has the port %u", kind, route->object->id, port);
    put_text(explanation->json, "route", route->object->id);
    struct routing_place_view view;
    (void)routing_tcp_place(explanation->routing, route->object->kind, route->object->id,
                            &view); /* it is there */
    enum way way = put_owners(explanation, &view);
    put_way(explanation, way);
    const Skein__TcpRouteSpec *spec = tcp_spec(route->object);
    const char *refusal = tcp_route_refusal(explanation->routing, route);
    if (refusal != NULL) {
        explain_step(explanation, "this version cannot activate the route: %s", refusal);
        explain_result(explanation, 0, "the port is not open: this node cannot activate the route");
        return RC_OK;
    }
    if (!explain_peers(explanation, question, compile_tcp_peers(route->object),
                       spec->proxy_protocol)) {
        return RC_OK;
    }
    int rc = dry_run_port(explanation, question, route->object, err);
    explain_tcp_route(explanation, route);
    bool is_permitted = explain_client_ports(explanation, route, port);
    bool has_trouble = route->trouble != NULL && (route->unavailable == NULL ||
                                                  port_set_has(route->unavailable, (uint16_t)port));
    size_t ready =
        explain_backends(explanation, route->object, spec->to, route->pools, route->target_count);
    if (way == WAY_REFUSE) {
        explain_result(explanation, 0, "the port is not open on this node");
    } else if (has_trouble && way == WAY_SERVE && explanation->asked->is_self) {
        explain_result(explanation, 0, "the port is not open: %s", route->trouble);
    } else if (explanation->trace.status != 0) {
        explain_result(explanation, 0, "%s: %s",
                       is_udp ? "the datagrams are dropped" : "the connection is closed",
                       explanation->trace.cause);
    } else if (tcp_route_certificate_error(route) != NULL) {
        explain_result(explanation, 0, "TLS clients are refused: Certificate %s %s",
                       route->tls->cert->id, tcp_route_certificate_error(route));
    } else if (ready == 0 || !is_permitted) {
        explain_result(explanation, 0, "%s: %s",
                       is_udp ? "datagrams are dropped" : "connections are closed",
                       is_permitted ? "no endpoint is ready" : "no Backend permits the port");
    } else {
        explain_served(explanation, is_udp ? "flows go" : "connections go", way);
    }
    return rc;
}

static int answer(const struct routing *routing, uint64_t id, struct question *question,
                  struct compile_store *store, json_t **ret_json, struct err_info *err)
{
    const struct owner_member *asked = owner_view_find(routing_owners(routing), id);
    if (asked == NULL) {
        return err_set(err, RC_NOT_FOUND, "this member has not reported its state yet");
    }
    struct explanation explanation = {
        .routing = routing,
        .node = asked->name,
        .asked = asked,
        .json = json_object(),
        .steps = json_array(),
        .store = store,
        .trace_steps = json_array(),
    };
    put_text(explanation.json, "node", asked->name);
    put_text(explanation.json, "scheme", question->scheme);
    int rc = question->port != 0 ? explain_port(&explanation, question, err)
                                 : explain_request(&explanation, question, err);
    if (question->has_client) {
        char client[ADDR_TEXT_MAX];
        put_text(explanation.json, "client", addr_format_ip(&question->client, client));
    }
    (void)json_object_set_new(explanation.json, "steps", explanation.steps);
    json_decref(explanation.trace_steps);
    if (rc != RC_OK) {
        json_decref(explanation.json);
        return err_prefix(err, rc, "the stored configuration cannot be activated");
    }
    *ret_json = explanation.json;
    return RC_OK;
}

int explain(const struct routing *routing, uint64_t asked, const json_t *json, const char *scope,
            json_t **ret_json, struct err_info *err)
{
    const Skein__SettingsSpec *settings =
        routing->settings != NULL ? (const Skein__SettingsSpec *)routing->settings->message->spec
                                  : NULL;
    struct proxy_defaults defaults = compile_defaults(settings);
    struct compile_store store = {0};
    compile_settings(settings, &defaults);
    struct question question;
    int rc = question_read(json, &defaults, &question, err);
    question.scope = scope;
    rc = rc != RC_OK ? rc : question_find_listener(routing, &question, err);
    rc = rc != RC_OK ? rc : answer(routing, asked, &question, &store, ret_json, err);
    question_deinit(&question);
    compile_store_free(&store);
    return rc;
}
