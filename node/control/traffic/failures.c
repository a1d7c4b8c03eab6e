/*
 * Status from real traffic.
 */
#include "node/control/traffic/traffic_int.h"

#include "node/base/buf.h"
#include "node/base/mem.h"
#include "node/control/cluster/rpc_json.h"
#include "node/control/traffic/verdicts.h"

#include <stdio.h>

enum {
    WINDOW_TICKS = 5,
    SILENT_TICKS = 60,
    SPARSE_TICKS = 10,
    CLIENT_TICKS = 300,
    SERVING_MS = 600000,
    /* There is no minimum count: if the tier reaches a share, then so does one of its nodes. */
    PERCENT_MIN = 5,
    ROUTES_MAX = 2048,
    ENDPOINTS_MAX = 1024,
    CAUSES_SHOWN = 5,
    NODES_SHOWN = 5,
    TEXT_MAX = 1024,
};

/* A route, or one endpoint of a failing route. The key of the latter is the whole flow key. */
struct failing_route {
    UT_hash_handle hh;
    char *key;
    bool is_endpoint;
    uint64_t reported_tick; /* 0: not reported */
    uint64_t failure_tick;
    uint64_t outdated_tick; /* failures up to this one may come from an earlier configuration */
    char *backend;          /* of the reported failure; may be NULL */
    char *endpoint_cause;   /* the reported failure, if it names an endpoint; else NULL */
    struct route_failure latest; /* its key is NULL before the first report */
    struct recent_clients clients;
    double smooth_requests, smooth_errors; /* a window may have only one request */
    /* The rest describes the current window. */
    uint64_t requests;
    uint64_t errors;
    uint64_t worst_errors;
    uint64_t unchecked; /* forwarded without a verdict of the WAF; counted in `errors` too */
    const struct series *worst;
};

static struct failing_route *find(struct failing_route *table, const char *key, size_t len)
{
    struct failing_route *route = NULL;
    HASH_FIND(hh, table, key, (unsigned)len, route);
    return route;
}

static void insert(struct failing_route **table, struct failing_route *route)
{
    HASH_ADD_KEYPTR(hh, *table, route->key, (unsigned)strlen(route->key), route);
}

static bool is_failing(const struct failing_route *route)
{
    return route->requests != 0 &&
           route->errors * 100 / route->requests >= (route->is_endpoint ? 100 : PERCENT_MIN);
}

static bool is_endpoint_of_failing_route(struct failing_route *table, const char *key)
{
    const struct failing_route *route = find(table, key, flow_key_prefix(key, 2));
    return route != NULL && is_failing(route) && key[flow_key_prefix(key, 3) + 1] != '\0';
}

static size_t key_length(const struct series *flow, bool endpoint)
{
    return endpoint ? strlen(flow->key) : flow_key_prefix(flow->key, 2);
}

static bool has_succeeded_lately(const struct meter *meter, const char *route)
{
    const struct series *series = NULL;
    HASH_FIND_STR(meter->routes.items, route, series);
    return series != NULL && series->success_wall_ms != 0 &&
           meter->began[meter->tick % METER_TICKS].wall_ms < series->success_wall_ms + SERVING_MS;
}

/* Counts either the routes or, after them, the endpoints. */
static void count_window(struct failing_route **table, const struct meter *meter,
                         const struct verdicts *verdicts, bool endpoints)
{
    uint64_t first = meter->tick - WINDOW_TICKS;
    size_t room = endpoints ? ENDPOINTS_MAX : ROUTES_MAX;
    for (const struct failing_route *entry = *table; entry != NULL; entry = entry->hh.next) {
        room -= entry->is_endpoint == endpoints;
    }
    const struct series *flow;
    for (flow = meter->flows.items; flow != NULL && room > 0; flow = flow->hh.next) {
        if (flow->failure_tick >= first &&
            find(*table, flow->key, key_length(flow, endpoints)) == NULL &&
            (!endpoints || is_endpoint_of_failing_route(*table, flow->key))) {
            struct failing_route *route = mem_new(sizeof(*route));
            route->key = mem_strndup(flow->key, key_length(flow, endpoints));
            route->is_endpoint = endpoints;
            route->latest.was_serving = has_succeeded_lately(meter, route->key);
            insert(table, route);
            room--;
        }
    }
    for (flow = meter->flows.items; *table != NULL && flow != NULL; flow = flow->hh.next) {
        struct failing_route *route = find(*table, flow->key, key_length(flow, endpoints));
        if (route == NULL) {
            continue;
        }
        struct flow_counts sum = ring_sum(flow->slots, METER_SECONDS, first, meter->tick - 1);
        uint64_t errors =
            flow->failure_tick >= first && !verdicts_endpoint_is_gone(verdicts, flow->key)
                ? sum.values[FLOW_ERRORS] + sum.values[FLOW_UNCHECKED] + sum.values[FLOW_NEEDS_TLS]
                : 0;
        route->unchecked += sum.values[FLOW_UNCHECKED];
        route->requests += sum.values[FLOW_REQUESTS];
        route->errors += errors;
        if (errors != 0) {
            recent_clients_add(&route->clients, &flow->clients, flow->failure_tick);
        }
        if (errors > route->worst_errors) {
            route->worst_errors = errors;
            route->worst = flow;
        }
    }
}

/* Publishes a failure. Returns whether the route still counts as failing. */
static bool evaluate(struct failing_route *route, uint64_t tick, const struct verdicts *verdicts,
                     struct reports *reports)
{
    if (route->requests != 0) {
        route->latest.failed_all = route->errors >= route->requests;
        route->smooth_requests = route->smooth_requests * 7 / 8 + (double)route->requests;
        route->smooth_errors =
            route->smooth_errors * 7 / 8 + (double)MIN(route->errors, route->requests);
        route->latest.percent = (unsigned)(100 * route->smooth_errors / route->smooth_requests);
    }
    route->latest.clients = recent_clients_within(&route->clients, tick, CLIENT_TICKS);
    if (!is_failing(route)) {
        if (route->latest.key != NULL && verdicts_endpoint_is_gone(verdicts, route->latest.key)) {
            return false;
        }
        /* A few successes do not show that a route's share of failures is below the threshold. */
        bool is_sparse = !route->is_endpoint && route->requests < 100 / PERCENT_MIN;
        uint64_t age = tick - route->failure_tick;
        return route->latest.failed_all && route->failure_tick > route->outdated_tick
                   ? age < SILENT_TICKS
                   : is_sparse && age < SPARSE_TICKS;
    }
    route->failure_tick = route->worst->failure_tick;
    if (tick - route->reported_tick >= WINDOW_TICKS) {
        /* The text has no counts, so a steady failure causes no further gossip. */
        char text[TEXT_MAX];
        size_t len =
            (size_t)snprintf(text, sizeof(text),
                             "%s traffic is failing: ", route->latest.failed_all ? "all" : "some");
        const char *key = route->worst->key;
        const char *backend = key + flow_key_prefix(key, 2) + 1;
        mem_free(route->backend);
        route->backend = mem_strndup(backend, flow_key_prefix(backend, 1));
        flow_failure_text(&route->worst->failure, key + flow_key_prefix(key, 3) + 1, text + len,
                          sizeof(text) - len);
        mem_free(route->latest.key);
        route->latest.key = mem_strdup(key);
        route->latest.failure = route->worst->failure;
        route->latest.is_unchecked = route->unchecked * 2 > route->errors;
        if (route->latest.is_unchecked) {
            (void)snprintf(text, sizeof(text), FAILURE_UNCHECKED_TEXT);
        }
        bool has_endpoint = key[flow_key_prefix(key, 3) + 1] != '\0';
        mem_free(route->endpoint_cause);
        route->endpoint_cause =
            has_endpoint ? mem_printf("traffic is failing: %s", text + len) : NULL;
        (void)reports_publish(reports, route->key, text); /* repeated after the next window */
        route->reported_tick = tick;
    }
    return true;
}

/* Removes the routes that have recovered, or all routes if `reports` is NULL. */
static void sweep(struct failing_route **table, uint64_t tick, const struct verdicts *verdicts,
                  struct reports *reports)
{
    struct failing_route *route = *table;
    HASH_CLEAR(hh, *table);
    while (route != NULL) {
        struct failing_route *next = route->hh.next;
        if (reports != NULL && evaluate(route, tick, verdicts, reports)) {
            route->requests = route->errors = route->worst_errors = route->unchecked = 0;
            insert(table, route);
        } else {
            if (reports != NULL && route->reported_tick != 0) {
                (void)reports_publish(reports, route->key, ""); /* a removal always fits */
            }
            mem_free(route->endpoint_cause);
            mem_free(route->latest.key);
            mem_free(route->backend);
            mem_free(route->key);
            mem_free(route);
        }
        route = next;
    }
}

/* Returns a new object that maps the subject of each failing Backend to its oldest failure. */
static json_t *failing_backends(const struct failing_route *table)
{
    json_t *backends = json_object();
    for (const struct failing_route *route = table; route != NULL; route = route->hh.next) {
        if (route->endpoint_cause == NULL) {
            continue;
        }
        char subject[FLOW_KEY_MAX];
        (void)snprintf(subject, sizeof(subject), "%s\tBackend", route->backend);
        if (json_object_get(backends, subject) == NULL) {
            (void)json_object_set_new(backends, subject,
                                      json_string_nocheck(route->endpoint_cause));
        }
    }
    return backends;
}

void failures_tick(struct failing_route **table, const struct meter *meter,
                   const struct verdicts *verdicts, struct reports *reports)
{
    count_window(table, meter, verdicts, false);
    count_window(table, meter, verdicts, true);
    json_t *before = failing_backends(*table);
    sweep(table, meter->tick, verdicts, reports);
    json_t *now = failing_backends(*table);
    const char *subject;
    json_t *cause;
    json_object_foreach(before, subject, cause)
    {
        if (json_object_get(now, subject) == NULL) {
            (void)reports_publish(reports, subject, ""); /* a removal always fits */
        }
    }
    json_object_foreach(now, subject, cause)
    {
        (void)reports_publish(reports, subject, json_string_value(cause)); /* repeated each tick */
    }
    json_decref(before);
    json_decref(now);
}

void failures_each(const struct failing_route *table,
                   void (*visit)(void *arg, const struct route_failure *failure), void *arg)
{
    for (const struct failing_route *route = table; route != NULL; route = route->hh.next) {
        if (!route->is_endpoint && route->latest.key != NULL) {
            visit(arg, &route->latest);
        }
    }
}

void failures_outdate(struct failing_route *table, const json_t *changes)
{
    for (struct failing_route *route = table; route != NULL; route = route->hh.next) {
        const json_t *ticks[] = {
            json_object_getn(changes, route->key, flow_key_prefix(route->key, 2)),
            json_object_get(changes, route->backend), json_object_get(changes, "\tShard")};
        for (size_t i = 0; i < ARRAY_LEN(ticks); i++) {
            route->outdated_tick =
                MAX(route->outdated_tick, (uint64_t)json_integer_value(ticks[i]));
        }
    }
}

void failures_free(struct failing_route **table)
{
    sweep(table, 0, NULL, NULL);
}

static json_t *describe(const struct reports *reports, const char *subject)
{
    json_t *found = reports_about(reports, subject);
    json_t *problems = found != NULL ? json_array() : NULL;
    const char *cause;
    json_t *nodes;
    json_object_foreach(found, cause, nodes)
    {
        size_t count = json_array_size(nodes);
        struct buf text;
        buf_init(&text, TEXT_MAX);
        for (size_t i = 0; i < MIN(count, (size_t)NODES_SHOWN); i++) {
            (void)buf_printf(&text, "%s%s", i == 0 ? "on " : ", ",
                             json_string_value(json_array_get(nodes, i)));
        }
        if (count > NODES_SHOWN) {
            (void)buf_printf(&text, " and %zu more", count - NODES_SHOWN);
        }
        (void)buf_printf(&text, ", %s", cause);
        if (json_array_size(problems) < CAUSES_SHOWN) {
            (void)json_array_append_new(problems, json_string(text.data));
        }
        buf_deinit(&text);
    }
    json_decref(found);
    return problems;
}

json_t *failures_of(const struct reports *reports, const char *kind, const char *id)
{
    char subject[FLOW_KEY_MAX];
    (void)snprintf(subject, sizeof(subject), "%s\t%s", id, kind);
    return describe(reports, subject);
}

/* `prefix` is the flow key without the address. */
static void mark_endpoint(const struct reports *reports, const char *prefix, const json_t *address,
                          json_t *endpoint)
{
    const char *state = text_at(endpoint, "state");
    if (strcmp(state, "Ready") != 0 && strcmp(state, "Backup") != 0) {
        return;
    }
    char subject[2 * FLOW_KEY_MAX];
    (void)snprintf(subject, sizeof(subject), "%s\t%s", prefix, json_string_value(address));
    json_t *problems = describe(reports, subject);
    if (problems != NULL) {
        (void)json_object_set_new(endpoint, "state", json_string("Failing"));
        (void)json_object_set(endpoint, "message", json_array_get(problems, 0));
        json_decref(problems);
    }
}

void failures_mark_endpoints(const struct reports *reports, const char *kind, const char *id,
                             const json_t *backends)
{
    for (size_t i = 0; i < json_array_size(backends); i++) {
        const json_t *backend = json_array_get(backends, i);
        const json_t *endpoints = json_object_get(backend, "endpoints");
        char prefix[FLOW_KEY_MAX];
        (void)snprintf(prefix, sizeof(prefix), "%s\t%s\t%s", id, kind, text_at(backend, "backend"));
        for (size_t j = 0; j < json_array_size(endpoints); j++) {
            json_t *endpoint = json_array_get(endpoints, j);
            const json_t *resolved = json_object_get(endpoint, "addresses");
            mark_endpoint(reports, prefix, json_object_get(endpoint, "address"), endpoint);
            for (size_t k = 0; k < json_array_size(resolved); k++) {
                mark_endpoint(reports, prefix, json_array_get(resolved, k), endpoint);
            }
        }
    }
}
