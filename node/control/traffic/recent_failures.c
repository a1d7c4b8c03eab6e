/*
 * Keeps failed requests and reports the last one; see the header.
 *
 * A node publishes "TIME CAUSE" about a Route once its failures have paused, so steady failures
 * cause no gossip. A node that has served the Route since then publishes that TIME under a second
 * subject. The first node then withdraws its report, and the second follows.
 */
#include "node/control/traffic/recent_failures.h"

#include "admin/server/problem.h"
#include "node/base/endpoint_addr.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/rpc_json.h"
#include "node/control/status/status_inputs.h"
#include "node/control/traffic/verdicts.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    QUIET_TICKS = 7,  /* after the window of failures.c, and before its report ends */
    ANSWER_TICKS = 2, /* between two searches for the errors of other nodes */
    CHANGES_MAX = 4096,
    EVICTIONS_MAX = 64, /* in one tick */
    CAUSE_MAX = 512,
};

#define LAST_SUCCESS "success"

struct kept_request {
    struct failed_request request;
    char endpoint[ENDPOINT_TEXT_MAX];
};

struct route_failures {
    UT_hash_handle hh; /* by "ID\tRoute", in the order of the last failures */
    struct kept_request *requests[RECENT_FAILURES_PER_ROUTE];
    size_t next;
    char *flow_key; /* this and the next two describe the last failure */
    struct flow_failure failure;
    uint64_t failure_ms;
    uint64_t resolved_ms; /* of the last success or change */
    uint64_t reported_ms; /* the failure_ms in this node's report; 0: there is none */
    uint64_t quiet_ticks;
    char subject[];
};

struct recent_failures {
    struct reports *reports;
    struct route_failures *routes;
    json_t *changes; /* of this tick: the time by subject */
    json_t *answers; /* the successes that this node reports: the error's time by subject */
    unsigned evictions;
};

struct recent_failures *recent_failures_new(struct reports *reports)
{
    struct recent_failures *recent = mem_new(sizeof(*recent));
    *recent = (struct recent_failures){
        .reports = reports, .changes = json_object(), .answers = json_object()};
    return recent;
}

static void route_free(struct route_failures *route)
{
    for (size_t i = 0; i < RECENT_FAILURES_PER_ROUTE; i++) {
        mem_free(route->requests[i]);
    }
    mem_free(route->flow_key);
    mem_free(route);
}

void recent_failures_free(struct recent_failures *recent)
{
    HASH_FREE_ALL(recent->routes, route_free);
    json_decref(recent->changes);
    json_decref(recent->answers);
    mem_free(recent);
}

/* `key` is the id of a Route, or begins with one. */
static const char *subject_of(const char *key, const char *topic, char out[FLOW_KEY_MAX])
{
    (void)snprintf(out, FLOW_KEY_MAX, "%.*s\t%s", (int)flow_key_prefix(key, 1), key, topic);
    return out;
}

static const char *endpoint_of(const char *key)
{
    return key + flow_key_prefix(key, 3) + 1;
}

static struct route_failures *find(const struct recent_failures *recent, const char *key)
{
    struct route_failures *route = NULL;
    size_t len = flow_key_prefix(key, 2);
    HASH_FIND(hh, recent->routes, key, (unsigned)len, route);
    return route;
}

static void withdraw(struct recent_failures *recent, struct route_failures *route)
{
    char subject[FLOW_KEY_MAX];
    if (route->reported_ms != 0) {
        (void)reports_publish(recent->reports, subject_of(route->subject, LAST_ERROR, subject), "");
        route->reported_ms = 0;
    }
}

void recent_failures_forget(struct recent_failures *recent, const char *subject)
{
    struct route_failures *route = find(recent, subject);
    if (route != NULL) {
        withdraw(recent, route);
        HASH_DEL(recent->routes, route);
        route_free(route);
    }
}

/* Removes the oldest entry. A namespace with a quarter of the table loses one of its own. */
static void evict_for(struct recent_failures *recent, const char *key)
{
    const struct route_failures *own = NULL;
    size_t len = strcspn(key, "/") + 1;
    size_t count = 0;
    for (const struct route_failures *at = recent->routes; at != NULL; at = at->hh.next) {
        if (strncmp(at->subject, key, len) == 0 && count++ == 0) {
            own = at;
        }
    }
    bool is_large = count >= RECENT_FAILURES_ROUTES_MAX / 4;
    recent_failures_forget(recent, is_large ? own->subject : recent->routes->subject);
}

void recent_failures_add_flow(struct recent_failures *recent, const struct proxy_flow *flow,
                              const struct verdicts *verdicts)
{
    if (flow->failure_wall_ms == 0 || flow->key == NULL || flow->key[0] == '\t') {
        return;
    }
    size_t len = flow_key_prefix(flow->key, 2);
    struct route_failures *route = find(recent, flow->key);
    if (route != NULL) {
        HASH_DEL(recent->routes, route);
    } else {
        if (HASH_COUNT(recent->routes) == RECENT_FAILURES_ROUTES_MAX) {
            if (recent->evictions++ >= EVICTIONS_MAX) {
                return;
            }
            evict_for(recent, flow->key);
        }
        route = mem_new(sizeof(*route) + len + 1);
        memcpy(route->subject, flow->key, len);
    }
    HASH_ADD_KEYPTR(hh, recent->routes, route->subject, (unsigned)len, route);
    if (route->quiet_ticks > 0 || flow->failure_wall_ms >= route->failure_ms) {
        mem_free(route->flow_key);
        route->flow_key = mem_strdup(flow->key);
        route->failure = flow->failure;
        route->failure_ms = flow->failure_wall_ms;
        route->quiet_ticks = 0;
        if (verdicts_endpoint_is_gone(verdicts, flow->key)) { /* the request began before that */
            route->resolved_ms = MAX(route->resolved_ms, route->failure_ms + 1);
        }
    }
}

void recent_failures_add(struct recent_failures *recent, const char *key,
                         const struct failed_request *request)
{
    struct route_failures *route = find(recent, key);
    if (route == NULL) {
        return;
    }
    struct kept_request **slot = &route->requests[route->next];
    route->next = (route->next + 1) % RECENT_FAILURES_PER_ROUTE;
    if (*slot == NULL) {
        *slot = mem_new(sizeof(**slot));
    }
    (*slot)->request = *request;
    (void)snprintf((*slot)->endpoint, sizeof((*slot)->endpoint), "%s", endpoint_of(key));
}

void recent_failures_outdate(struct recent_failures *recent, const char *subject, uint64_t wall_ms)
{
    if (json_object_size(recent->changes) < CHANGES_MAX) {
        (void)json_object_set_new(recent->changes, subject, json_integer((json_int_t)wall_ms));
    }
}

/* ---- reports ---- */

/* The latest time before `end_ms` with which a report on the subject begins, or 0. */
static uint64_t latest_time(const struct reports *reports, const char *subject, uint64_t end_ms)
{
    json_t *found = reports_about(reports, subject);
    uint64_t latest = 0;
    for (void *at = json_object_iter(found); at != NULL; at = json_object_iter_next(found, at)) {
        uint64_t wall_ms = strtoull(json_object_iter_key(at), NULL, 10);
        if (wall_ms < end_ms) {
            latest = MAX(latest, wall_ms);
        }
    }
    json_decref(found);
    return latest;
}

static void publish_answers(struct recent_failures *recent, json_t *answers)
{
    const char *subject;
    json_t *time;
    json_object_foreach(recent->answers, subject, time)
    {
        if (json_object_get(answers, subject) == NULL) {
            (void)reports_publish(recent->reports, subject, "");
        }
    }
    json_object_foreach(answers, subject, time)
    {
        char text[32];
        (void)snprintf(text, sizeof(text), "%" PRIu64, (uint64_t)json_integer_value(time));
        (void)reports_publish(recent->reports, subject, text); /* repeated by the next search */
    }
    json_decref(recent->answers);
    recent->answers = answers;
}

static void note_successes(struct recent_failures *recent, const struct meter *meter)
{
    json_t *answers = json_object();
    char subject[FLOW_KEY_MAX];
    for (const struct series *flow = meter->flows.items; flow != NULL; flow = flow->hh.next) {
        if (flow->success_wall_ms == 0) {
            continue;
        }
        struct route_failures *route = find(recent, flow->key);
        if (route != NULL) {
            route->resolved_ms = MAX(route->resolved_ms, flow->success_wall_ms);
        }
        if (json_object_size(recent->reports->index) == 0) {
            continue;
        }
        uint64_t error_ms = latest_time(recent->reports, subject_of(flow->key, LAST_ERROR, subject),
                                        flow->success_wall_ms);
        if (error_ms != 0 &&
            error_ms > rpc_json_number(answers, subject_of(flow->key, LAST_SUCCESS, subject))) {
            (void)json_object_set_new(answers, subject, json_integer((json_int_t)error_ms));
        }
    }
    publish_answers(recent, answers);
}

static void update_report(struct recent_failures *recent, struct route_failures *route)
{
    char subject[FLOW_KEY_MAX];
    const char *backend = route->flow_key + flow_key_prefix(route->flow_key, 2) + 1;
    const json_t *changes[] = {
        json_object_get(recent->changes, route->subject),
        json_object_get(recent->changes, "\tShard"),
        json_object_getn(recent->changes, backend, flow_key_prefix(backend, 1))};
    for (size_t i = 0; i < ARRAY_LEN(changes); i++) {
        route->resolved_ms = MAX(route->resolved_ms, (uint64_t)json_integer_value(changes[i]));
    }
    if (route->reported_ms != 0) {
        uint64_t answered_ms = latest_time(
            recent->reports, subject_of(route->subject, LAST_SUCCESS, subject), UINT64_MAX);
        route->resolved_ms = MAX(route->resolved_ms, answered_ms + 1);
    }
    if (route->reported_ms < route->resolved_ms) {
        withdraw(recent, route);
    }
    if (++route->quiet_ticks < QUIET_TICKS || route->failure_ms < route->resolved_ms ||
        route->failure_ms == route->reported_ms) {
        return;
    }
    char text[CAUSE_MAX];
    size_t len = (size_t)snprintf(text, sizeof(text), "%" PRIu64 " ", route->failure_ms);
    flow_failure_text(&route->failure, endpoint_of(route->flow_key), text + len,
                      sizeof(text) - len);
    if (reports_publish(recent->reports, subject_of(route->subject, LAST_ERROR, subject), text)) {
        route->reported_ms = route->failure_ms;
    }
}

void recent_failures_tick(struct recent_failures *recent, const struct meter *meter)
{
    if (meter->tick % ANSWER_TICKS == 0) {
        note_successes(recent, meter);
    }
    for (struct route_failures *route = recent->routes; route != NULL; route = route->hh.next) {
        update_report(recent, route);
    }
    (void)json_object_clear(recent->changes);
    recent->evictions = 0;
}

/* ---- for the API ---- */

json_t *last_error_of(const struct reports *reports, const char *id)
{
    char subject[FLOW_KEY_MAX];
    json_t *found = reports_about(reports, subject_of(id, LAST_ERROR, subject));
    json_t *problems = NULL;
    uint64_t latest = 0;
    const char *text;
    json_t *nodes;
    json_object_foreach(found, text, nodes)
    {
        char *cause = NULL;
        char time[TIME_TEXT_MAX];
        uint64_t wall_ms = strtoull(text, &cause, 10);
        if (wall_ms > latest) {
            latest = wall_ms;
            json_decref(problems);
            problems =
                json_pack("[o]", json_sprintf("on %s, traffic is failing:%s (last error at %s)",
                                              json_string_value(json_array_get(nodes, 0)), cause,
                                              time_format_wall(wall_ms, time)));
        }
    }
    json_decref(found);
    return problems;
}

static const char *unless_empty(const char *text)
{
    return text[0] != '\0' ? text : NULL;
}

static json_t *request_json(const struct kept_request *kept)
{
    const struct failed_request *request = &kept->request;
    char time[TIME_TEXT_MAX], client[ADDR_TEXT_MAX], cause[CAUSE_MAX];
    flow_failure_text(&request->failure, kept->endpoint, cause, sizeof(cause));
    return json_pack("{s:s, s:s, s:s*, s:s*, s:i, s:o, s:s*, s:I, s:s*}", "time",
                     time_format_wall(request->wall_ms, time), "client",
                     addr_format_ip(&request->client, client), "method",
                     unless_empty(request->method), "path", unless_empty(request->path), "status",
                     (int)request->failure.status, "cause", problem_string(cause), "endpoint",
                     unless_empty(kept->endpoint), "totalUs", (json_int_t)request->total_us,
                     "requestId", unless_empty(request->request_id));
}

json_t *recent_failures_json(const struct recent_failures *recent, const char *id)
{
    char subject[FLOW_KEY_MAX];
    const struct route_failures *route = find(recent, subject_of(id, "Route", subject));
    json_t *items = json_array();
    for (size_t i = 0; route != NULL && i < RECENT_FAILURES_PER_ROUTE; i++) {
        const struct kept_request *kept =
            route->requests[(route->next + i) % RECENT_FAILURES_PER_ROUTE];
        if (kept != NULL) {
            (void)json_array_append_new(items, request_json(kept));
        }
    }
    return items;
}
