/*
 * The problems of endpoints and Backends; see the header.
 */
#include "node/control/traffic/sick_endpoints.h"

#include "gossip/core/row.h"
#include "node/base/socket_path.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/condition.h"
#include "node/control/module/control.h"
#include "node/control/routing/routing_int.h"
#include "node/control/routing/routing_sockets.h"
#include "node/control/status/status.h"
#include "node/control/traffic/reconnects.h"
#include "node/control/traffic/verdicts.h"
#include "node/health/fitness.h"
#include "proto/codec/json_path.h"

#include <stdio.h>
#include <string.h>

enum {
    VISITS_PER_TICK = 16384, /* of endpoints; a Backend is never split */
    SICK_VISITS = 32,        /* what a sick endpoint counts as */
    NAMED_MAX = 3,           /* a Backend with more sick endpoints has one problem for them */
    LISTED_MAX = 16,
    ROUTES_READ_MAX = 16,
    STARTING_MS = 5 * 60 * 1000,
    RECENT_MS = 30000,
    TICK_MS = 1000,
};

struct sick_endpoints {
    const struct gossip *core;
    struct routing *routing;
    struct verdicts *verdicts;
    struct reconnects *reconnects;
    json_t *found;    /* Backend -> a set of IP addresses with ports */
    json_t *recent;   /* Backend -> its own id or an endpoint's -> when that problem is forgotten */
    uint32_t hold_ms; /* the time in which each Backend has a turn; 0: each has one in every tick */
    uint32_t own_faults; /* enum fitness_fault */
};

struct symptom {
    const struct endpoint_node *node;
    enum problem_code code;
    struct endpoint_addr addr; /* unset: the name has no address */
    const char *cause;
    unsigned status;  /* of its latest failure, or 0 */
    unsigned slow_ms; /* what its responses exceed, or 0 */
    bool is_notice;
    bool needs_clients;
    struct client_sample clients;
};

struct backend_symptoms {
    struct symptom first[LISTED_MAX];
    size_t count;
    size_t severe_count;
    bool has_server;          /* some address takes requests, and does not fail them */
    bool has_resolved_server; /* one of those is not merely held while its name fails */
    bool is_hashed;           /* with either of these two, a client can choose its endpoint */
    bool is_sticky;
    bool is_unsettled;
    size_t routes_read;
};

struct sick_endpoints *sick_endpoints_new(struct control *control, struct verdicts *verdicts)
{
    struct sick_endpoints *sick = mem_new(sizeof(*sick));
    *sick = (struct sick_endpoints){.core = control->core,
                                    .routing = control->routing,
                                    .verdicts = verdicts,
                                    .reconnects = reconnects_new(control->routing, &control->loop),
                                    .found = json_object(),
                                    .recent = json_object()};
    return sick;
}

void sick_endpoints_free(struct sick_endpoints *sick)
{
    reconnects_free(sick->reconnects);
    json_decref(sick->found);
    json_decref(sick->recent);
    mem_free(sick);
}

bool sick_endpoints_in(const struct sick_endpoints *sick, const char *backend)
{
    return json_object_get(sick->found, backend) != NULL;
}

bool sick_endpoint_at(const struct sick_endpoints *sick, const char *backend, const char *address)
{
    return json_object_get(json_object_get(sick->found, backend), address) != NULL;
}

/* ---- one endpoint ---- */

/* With startDown, a new endpoint is expected to fail its check while it starts. */
static bool is_starting(const struct endpoint_node *node)
{
    return node->pool->starts_down &&
           hlc_wall_ms(endpoint_object(node)->created_hlc) + STARTING_MS > time_wall_ms();
}

static void diagnose_connects(const struct sick_endpoints *sick, enum connect_fault fault,
                              struct symptom *symptom)
{
    static const char *const causes[] = {
        [CONNECT_FAULT_OTHER] = "connections to it fail",
        [CONNECT_FAULT_REFUSED] = "it refuses connections",
        [CONNECT_FAULT_TIMEOUT] = "connections to it time out",
        [CONNECT_FAULT_TLS] = "TLS handshakes with it fail",
        [CONNECT_FAULT_CERTIFICATE] = "its certificate is not trusted, expired or for another name",
    };
    const struct pool *pool = symptom->node->pool;
    symptom->code = PROBLEM_EndpointUnreachable;
    const char *problem = routing_socket_problem(sick->routing, symptom->node->id);
    symptom->cause = problem != NULL ? problem : causes[fault];
    if (fault < CONNECT_FAULT_TLS && !pool->is_udp && !pool->keeps_port) {
        reconnects_want(sick->reconnects, pool->name, &symptom->addr,
                        time_mono_ms() + sick->hold_ms + 2 * (uint64_t)TICK_MS);
    }
}

/* A client can provoke bad responses, and with sticky cookies or a hash also choose the endpoint.
 * The balancer ignores the failures of sticky clients, but not their load. */
static void diagnose_responses(const struct sick_endpoints *sick, struct proxy_verdict verdict,
                               const struct backend_symptoms *all, struct symptom *symptom)
{
    static const enum problem_code codes[SYMPTOMS] = {
        [SYMPTOM_NONE] = PROBLEM_EndpointFailing,
        [SYMPTOM_SLOW] = PROBLEM_EndpointSlow,
        [SYMPTOM_HANGS] = PROBLEM_EndpointHanging,
        [SYMPTOM_FAILS] = PROBLEM_EndpointFailing,
    };
    const struct pool *pool = symptom->node->pool;
    if (verdict.reason == VERDICT_AVOIDED) {
        verdicts_note_avoided(sick->verdicts, pool, &symptom->addr);
    }
    const struct outlier outlier = verdicts_outlier(sick->verdicts, pool, &symptom->addr);
    bool is_measured = outlier.symptom != SYMPTOM_NONE;
    enum verdict_symptom kind = is_measured ? outlier.symptom : verdict.symptom;
    if (kind == SYMPTOM_SLOW && verdict.symptom == SYMPTOM_HANGS) {
        kind = SYMPTOM_HANGS; /* its clients leave before FLOW_ABANDONED_MS */
    }
    symptom->code = codes[kind];
    symptom->cause = verdict_cause((struct proxy_verdict){verdict.reason, kind});
    symptom->status = kind == SYMPTOM_SLOW || kind == SYMPTOM_HANGS ? 0 : outlier.status;
    symptom->slow_ms = kind == SYMPTOM_SLOW ? outlier.slow_ms : 0;
    /* It may be merely busy, or wait for long polls. */
    symptom->is_notice = !is_measured && (kind == SYMPTOM_SLOW || kind == SYMPTOM_HANGS);
    symptom->needs_clients = !outlier.is_proven || all->is_hashed ||
                             (all->is_sticky && is_measured && kind != SYMPTOM_FAILS) ||
                             verdict.reason > VERDICT_AVOIDED;
    symptom->clients = outlier.clients;
}

static void diagnose(const struct sick_endpoints *sick, struct proxy_verdict verdict,
                     const struct backend_symptoms *all, struct symptom *symptom)
{
    const struct endpoint_node *node = symptom->node;
    const struct watched *watched = pool_find_watched(node->pool, &symptom->addr);
    if (watched != NULL && watched->told == PROXY_HEALTH_DOWN) {
        symptom->code = PROBLEM_EndpointDown;
        symptom->is_notice = is_starting(node);
        return;
    }
    if (!verdicts_is_reported(sick->verdicts, node->id)) {
        verdicts_note_backend(sick->verdicts, node->pool->name);
        return;
    }
    enum connect_fault fault = backend_connect_fault(node->pool->backend, &symptom->addr);
    bool is_ejected = verdict.reason == VERDICT_EJECTED || verdict.reason == VERDICT_PROBATION ||
                      verdict.reason == VERDICT_PANIC;
    if (fault != CONNECT_FAULT_NONE) {
        diagnose_connects(sick, fault, symptom);
    } else if (is_ejected || verdict.symptom != SYMPTOM_NONE) {
        diagnose_responses(sick, verdict, all, symptom);
    }
}

static void add_symptom(struct backend_symptoms *all, const struct symptom *symptom)
{
    if (all->count < LISTED_MAX) {
        all->first[all->count] = *symptom;
    }
    all->count++;
    all->severe_count += !symptom->is_notice &&
                         (!symptom->needs_clients || symptom->clients.count >= CLIENTS_NEEDED);
}

static bool is_in_use(const struct endpoint_node *node)
{
    struct proxy_endpoint offer = {0};
    return node_offers(node, &offer) && !offer.draining && offer.weight > 0;
}

static void examine_endpoint(const struct sick_endpoints *sick, const struct endpoint_node *node,
                             struct backend_symptoms *all)
{
    struct endpoint_addr addrs[RESOLVER_ADDRS_MAX];
    size_t count = node_addresses(node, addrs);
    struct symptom worst = {.node = node};
    for (size_t i = 0; i < count; i++) {
        struct proxy_verdict verdict;
        struct symptom symptom = {.node = node, .addr = addrs[i]};
        if (!verdicts_local(sick->verdicts, node->pool, &addrs[i], &verdict)) {
            continue;
        }
        if (verdict.reason == VERDICT_DRAINING) {
            /* No event tells of a fault that outlasts the drain. */
            const struct watched *watched = pool_find_watched(node->pool, &addrs[i]);
            all->is_unsettled |= watched != NULL && watched->told == PROXY_HEALTH_DOWN;
            continue;
        }
        if (verdict.reason >= VERDICT_AVOIDED || verdict.symptom != SYMPTOM_NONE) {
            diagnose(sick, verdict, all, &symptom);
        }
        bool serves = verdict.reason <= VERDICT_AVOIDED && verdict.symptom <= SYMPTOM_SLOW;
        all->has_server |= serves;
        all->has_resolved_server |= serves && !node->name_failing;
        if (symptom.code != PROBLEM_NONE &&
            (worst.code == PROBLEM_NONE || symptom.code < worst.code)) {
            worst = symptom;
        }
    }
    all->is_unsettled |= node->name_failing;
    if (node->name_failing && node->watch != NULL && is_in_use(node)) {
        worst = (struct symptom){.node = node, .code = PROBLEM_EndpointUnresolved};
    }
    if (worst.code != PROBLEM_NONE) {
        add_symptom(all, &worst);
    }
}

/* ---- recent problems ---- */

static void remember(const struct sick_endpoints *sick, const char *backend, const char *id)
{
    uint64_t until_ms = time_mono_ms() + sick->hold_ms + RECENT_MS;
    (void)json_object_set_new(value_child(sick->recent, backend), id,
                              json_integer((json_int_t)until_ms));
}

static void forget_old(const struct sick_endpoints *sick, uint64_t now_ms)
{
    const char *backend, *id;
    json_t *ids, *until_ms;
    void *next_backend, *next_id;
    json_object_foreach_safe(sick->recent, next_backend, backend, ids)
    {
        json_object_foreach_safe(ids, next_id, id, until_ms)
        {
            if (now_ms >= (uint64_t)json_integer_value(until_ms)) {
                (void)json_object_del(ids, id);
            }
        }
        if (json_object_size(ids) == 0) {
            (void)json_object_del(sick->recent, backend);
        }
    }
}

void sick_endpoints_keep(const struct sick_endpoints *sick, const char *backend,
                         const struct client_sample *clients, struct findings *findings)
{
    json_t *ids = json_object_get(sick->recent, backend), *until_ms;
    const char *id;
    json_object_foreach(ids, id, until_ms)
    {
        char subject[OBJECT_ID_MAX + 1];
        struct problem_finding finding = {.code = PROBLEM_BackendDegraded,
                                          .kind = "Backend",
                                          .subject = backend,
                                          .severity = SEVERITY_WARNING,
                                          .clients = clients,
                                          .is_covered = true};
        if (strcmp(id, backend) != 0) {
            const struct endpoint_node *node = endpoint_find(sick->routing, id);
            if (node == NULL || !is_in_use(node)) {
                continue;
            }
            finding.code = PROBLEM_EndpointFailing;
            finding.kind = "Endpoint";
            finding.subject = status_endpoint_subject(id, subject);
            finding.backend = strchr(backend, '/') + 1;
        }
        findings_add(findings, &finding, "all requests of a route fail at Backend %s",
                     strchr(backend, '/') + 1);
        (void)json_integer_set(until_ms, (json_int_t)time_mono_ms() + RECENT_MS);
    }
}

/* ---- one Backend ---- */

static bool read_stickiness(void *arg, const struct route *route)
{
    struct backend_symptoms *all = arg;
    all->is_sticky = route_spec(route_object(route))->sticky != NULL;
    return !all->is_sticky && ++all->routes_read < ROUTES_READ_MAX;
}

static const char *describe(const struct sick_endpoints *sick, const struct symptom *symptom,
                            char out[FINDING_MESSAGE_MAX])
{
    const struct endpoint_node *node = symptom->node;
    char address[ENDPOINT_TEXT_MAX];
    if (symptom->cause != NULL) {
        bool is_name = node->host != NULL;
        char detail[64] = "";
        if (symptom->slow_ms != 0) {
            (void)snprintf(detail, sizeof(detail), ": responses take more than %u ms",
                           symptom->slow_ms);
        } else if (symptom->status != 0) {
            (void)snprintf(detail, sizeof(detail), ", lately with status %u", symptom->status);
        }
        (void)snprintf(out, FINDING_MESSAGE_MAX, "%s%s%s%s",
                       is_name ? endpoint_addr_format(&symptom->addr, address) : "",
                       is_name ? ": " : "", symptom->cause, detail);
        return out;
    }
    struct routing_endpoint_view view = {0};
    (void)routing_endpoint_view(sick->routing, node->id, &view); /* it is there */
    bool is_down = symptom->code == PROBLEM_EndpointDown;
    (void)snprintf(out, FINDING_MESSAGE_MAX, "%s%s%s", is_down ? "its health check fails" : "",
                   is_down && view.health.message[0] != '\0' ? ": " : "", view.health.message);
    return out;
}

/* The node has a problem of its own if it alone reaches no endpoints or resolves no names. */
static bool is_fault_of_node(const struct sick_endpoints *sick, const struct symptom *symptom)
{
    if (symptom->code == PROBLEM_EndpointUnresolved) {
        return (sick->own_faults & FITNESS_NAMES) != 0;
    }
    return symptom->code == PROBLEM_EndpointUnreachable && !symptom->node->is_socket &&
           (sick->own_faults & FITNESS_ENDPOINTS) != 0;
}

static const char *describe_rest(const struct backend_symptoms *all)
{
    if (all->has_resolved_server) {
        return "other endpoints that work";
    }
    return all->has_server ? "only the last known addresses, which may no longer work"
                           : "no working endpoint";
}

static void report_backend(struct sick_endpoints *sick, const struct pool *pool,
                           const struct backend_symptoms *all, struct findings *findings)
{
    const char *name = strchr(pool->name, '/') + 1;
    enum problem_severity severity = all->has_server ? SEVERITY_WARNING : SEVERITY_CRITICAL;
    bool is_summed = all->count > NAMED_MAX;
    char text[FINDING_MESSAGE_MAX];
    json_t *addresses = value_child(sick->found, pool->name);
    for (size_t i = 0; i < MIN(all->count, (size_t)LISTED_MAX); i++) {
        const struct symptom *symptom = &all->first[i];
        char subject[OBJECT_ID_MAX + 1], address[ENDPOINT_TEXT_MAX];
        const struct problem_finding finding = {
            .code = symptom->code,
            .kind = "Endpoint",
            .subject = status_endpoint_subject(symptom->node->id, subject),
            .backend = name,
            .severity = symptom->is_notice ? SEVERITY_NOTICE : severity,
            .hold_ms = sick->hold_ms,
            .clients = symptom->needs_clients ? &symptom->clients : NULL,
            .is_covered = is_summed || is_fault_of_node(sick, symptom),
        };
        findings_add(findings, &finding, "%s; Backend %s has %s", describe(sick, symptom, text),
                     name, describe_rest(all));
        (void)json_object_set_new(addresses, endpoint_addr_format(&symptom->addr, address),
                                  json_true());
        if (!symptom->is_notice && (symptom->code == PROBLEM_EndpointHanging ||
                                    symptom->code == PROBLEM_EndpointFailing)) {
            remember(sick, pool->name, is_summed ? pool->name : symptom->node->id);
        }
    }
    if (is_summed) {
        const struct problem_finding finding = {
            .code = PROBLEM_BackendDegraded,
            .kind = "Backend",
            .subject = pool->name,
            .severity = all->severe_count > 0 ? severity : SEVERITY_NOTICE,
            .hold_ms = sick->hold_ms,
            .is_covered = is_fault_of_node(sick, all->first),
        };
        findings_add(findings, &finding, "%zu of its %u endpoints have problems%s, such as %s: %s",
                     all->count, pool->endpoint_count, all->has_server ? "" : " and none works",
                     endpoint_address_slash(all->first[0].node->id) + 1,
                     describe(sick, all->first, text));
    }
}

/* Returns whether the Backend needs another turn, and adds to `work`. */
static bool examine_backend(struct sick_endpoints *sick, const char *name,
                            struct findings *findings, size_t *work)
{
    const struct pool *pool = pool_named(sick->routing, name);
    (void)json_object_del(sick->found, name);
    (*work)++;
    if (pool == NULL || pool->backend == NULL || pool->route_count == 0 || !pool_serves(pool)) {
        return false;
    }
    struct routing_mark mark = routing_mark(sick->routing);
    struct backend_symptoms all = {0};
    pool_routes_each(pool, read_stickiness, &all);
    all.is_hashed = pool_spec(pool)->balance == SKEIN__BACKEND_SPEC__BALANCE__Hash;
    for (const struct endpoint_node *node = pool_endpoints(pool); node != NULL; node = node->next) {
        examine_endpoint(sick, node, &all);
    }
    if (all.count > 0) {
        report_backend(sick, pool, &all, findings);
    }
    *work += pool->endpoint_count + SICK_VISITS * MIN(all.count + 1, (size_t)LISTED_MAX);
    routing_release(sick->routing, mark);
    return all.count > 0 || all.is_unsettled;
}

void sick_endpoints_find(struct sick_endpoints *sick, struct findings *findings)
{
    json_t *queue = sick->routing->failed_pools;
    size_t size = json_object_size(queue), done = 0, work = 0;
    struct condition own;
    if (size > 0 && condition_of(sick->core, gossip_member_at(sick->core, 0)->id, &own)) {
        sick->own_faults = own.fitness.faults;
    }
    for (; done < size && work < VISITS_PER_TICK; done++) {
        char name[OBJECT_ID_MAX + 1];
        (void)snprintf(name, sizeof(name), "%s", json_object_iter_key(json_object_iter(queue)));
        (void)json_object_del(queue, json_object_iter_key(json_object_iter(queue)));
        if (examine_backend(sick, name, findings, &work)) {
            routing_note_failure(sick->routing, name);
        }
    }
    sick->hold_ms = done < size ? (uint32_t)(2 * size / done + 2) * TICK_MS : 0;
    forget_old(sick, time_mono_ms());
    reconnects_tick(sick->reconnects, time_mono_ms());
}
