/*
 * Queries for the whole tier, and status from real traffic; see the header.
 */
#include "node/control/traffic/tier.h"

#include "admin/server/job.h"
#include "admin/server/show.h"
#include "gossip/core/clock.h"
#include "gossip/net/gossip_net.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/control/cluster/facts.h"
#include "node/control/cluster/membership.h"
#include "node/control/cluster/objects.h"
#include "node/control/cluster/rpc_json.h"
#include "node/control/config/settings.h"
#include "node/control/module/control.h"
#include "node/control/module/module.h"
#include "node/control/purge/purge_ops.h"
#include "node/control/routing/cert_expiry.h"
#include "node/control/routing/tls_watch.h"
#include "node/control/status/status.h"
#include "node/control/traffic/recent_failures.h"
#include "node/control/traffic/refusals.h"
#include "node/control/traffic/refused_handshakes.h"
#include "node/control/traffic/series.h"
#include "node/control/traffic/sick_endpoints.h"
#include "node/control/traffic/socket_reports.h"
#include "node/control/traffic/tops.h"
#include "node/control/traffic/traffic_int.h"
#include "node/control/traffic/verdicts.h"
#include "node/proxy/api/proxy_load.h"
#include "proto/validate/port_route.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

/*
 * The connections, queue and retries of one Backend and its endpoints, in a traffic response.
 * Reports the load of a Backend. merge.c adds up the reports of all nodes.
 */

enum { ENDPOINTS_MAX = 1000 };

static json_t *encode(const struct proxy_load *load)
{
    return json_pack("{s:I,s:I,s:I}", "active", (json_int_t)load->active, "queued",
                     (json_int_t)load->queued, "retries", (json_int_t)load->retries);
}

static void add_endpoint(void *ctx, const char *address, const struct proxy_load *load)
{
    json_t *endpoints = json_object_get(ctx, "endpointLoads");
    if (load->active == 0 && load->queued == 0 && load->retries == 0) {
        return;
    }
    if (json_object_size(endpoints) == ENDPOINTS_MAX) {
        (void)json_object_set_new(ctx, "truncated", json_true());
    } else {
        const json_t *earlier = json_object_get(endpoints, address);
        const struct proxy_load sum = {load->active + rpc_json_number(earlier, "active"),
                                       load->queued + rpc_json_number(earlier, "queued"),
                                       load->retries + rpc_json_number(earlier, "retries")};
        (void)json_object_set_new(endpoints, address, encode(&sum));
    }
}

/* Adds this node's figures to its response, if `params` name a Backend of their namespace.
 * Thread: the control thread. */
static void endpoint_load_report(struct control *control, const json_t *params, json_t *response)
{
    const char *backend = text_at(params, "backend");
    if (backend[0] == '\0') {
        return;
    }
    struct proxy_load load = {0};
    (void)json_object_set_new(response, "endpointLoads", json_object());
    bool is_visible = flow_in_namespace(backend, text_at(params, "namespace"));
    if (is_visible && control->proxy != NULL) {
        load = proxy_backend_load(control->proxy, backend, add_endpoint, response);
    }
    if (is_visible && control->read_old_load != NULL) { /* NULL adds nothing */
        (void)json_object_set_new(response, "oldProcesses",
                                  control->read_old_load(control, backend));
    }
    (void)json_object_set_new(response, "backendLoad", encode(&load));
}

/* ---- state ---- */

enum { CHANGES_MAX = 1024, MERGES_MAX = 32, NAMED_NODES_MAX = 8 };

struct tier {
    struct control *control;
    struct meter *meter;
    struct tails tails;
    struct tops tops;
    struct reports reports;
    struct failing_route *failing;
    struct recent_failures *recent;
    json_t *changes; /* of this tick, for failures_outdate */
    struct owner_health *health;
    struct verdicts *verdicts;
    struct socket_reports *sockets;
    struct sick_endpoints *sick; /* NULL once the node stops */
    struct outage_check outage;
    struct refusing_route *refusing;
    struct refused_handshakes *handshakes;
    struct jobs merges;
    size_t merge_count;
    json_t *backend_problems; /* the cache of status_backend_problems, for at most one tick */
};

/* ---- collecting from the workers ---- */

static struct meter_time read_clocks(void)
{
    return (struct meter_time){time_mono_ms(), time_wall_ms(),
                               (uint64_t)clock() / (CLOCKS_PER_SEC / 1000)};
}

static void on_flow(void *tier, const struct proxy_flow *flow)
{
    meter_add(((struct tier *)tier)->meter, flow);
    recent_failures_add_flow(((struct tier *)tier)->recent, flow, ((struct tier *)tier)->verdicts);
    verdicts_note_flow(((struct tier *)tier)->verdicts, flow);
    refusals_add(&((struct tier *)tier)->refusing, flow);
}

static void on_handshakes(void *tier, const struct proxy_handshakes *handshakes)
{
    refused_handshakes_add(((struct tier *)tier)->handshakes, handshakes);
}

static void on_failed(void *tier, const char *key, const struct failed_request *request)
{
    recent_failures_add(((struct tier *)tier)->recent, key, request);
}

static bool on_request(void *tier, size_t tail, const char *line, size_t len)
{
    return tails_add(&((struct tier *)tier)->tails, tail, line, len);
}

static void on_dropped(void *tier, size_t tail, uint64_t count)
{
    ((struct tier *)tier)->tails.sessions[tail].dropped += count;
}

static void on_top(void *tier, size_t top, const struct top_tables *tables)
{
    tops_add(&((struct tier *)tier)->tops, top, tables);
}

static void collect(struct tier *tier)
{
    const struct proxy_flow_visitor visitor = {on_flow,   on_request,    on_dropped, tier,
                                               on_failed, on_handshakes, on_top};
    proxy_collect_flows(tier->control->proxy, &visitor);
}

const struct meter *tier_meter(const struct tier *tier)
{
    return tier->meter;
}

struct reports *tier_reports(struct tier *tier)
{
    return &tier->reports;
}

const struct verdicts *tier_verdicts(const struct tier *tier)
{
    return tier->verdicts;
}

static void tier_tick(void *self, struct control *control)
{
    struct tier *tier = self;
    if (tier->control->proxy != NULL) {
        collect(tier);
        tails_tick(&tier->tails, tier->control->proxy);
        tops_tick(&tier->tops, tier->control->proxy, time_mono_ms());
        if (!control->ops->is_compiling(control)) {
            owner_health_tick(tier->health);
            verdicts_tick(tier->verdicts);
            socket_reports_tick(tier->sockets);
        }
    }
    reports_expire(&tier->reports, gossip_net_now().mono_ms);
    meter_tick(tier->meter, read_clocks());
    failures_tick(&tier->failing, tier->meter, tier->verdicts, &tier->reports);
    recent_failures_tick(tier->recent, tier->meter);
    failures_outdate(tier->failing, tier->changes);
    (void)json_object_clear(tier->changes);
    (void)json_object_clear(tier->backend_problems);
}

static void tier_problems(void *self, struct findings *findings)
{
    struct tier *tier = self;
    struct routing *routing = tier->control->routing;
    if (tier->control->proxy == NULL) {
        return;
    }
    sick_endpoints_find(tier->sick, findings);
    failures_each(tier->failing, failure_add_problem,
                  &(struct failure_context){routing, tier->sick, findings, tier->outage});
    refusals_find(&tier->refusing, findings);
    refused_handshakes_find(tier->handshakes, findings);
    if (!gossip_clock_is_unfit(tier->control->core)) {
        int64_t now_s = (int64_t)(time_wall_ms() / 1000);
        certs_find_problems(routing, now_s, findings);
        tls_watch_find_problems(routing, now_s, findings);
    }
}

void tier_set_outage_check(struct tier *tier, struct outage_check check)
{
    tier->outage = check;
}

static void tier_object_changed(void *self, const struct objects_change *change)
{
    struct tier *tier = self;
    bool is_new = change->before == NULL;
    if (json_object_size(tier->backend_problems) > 0) {
        (void)json_object_clear(tier->backend_problems);
    }
    const struct object *object = is_new ? change->now : change->before;
    bool is_shard = object->kind->descriptor == &skein__shard__descriptor;
    char key[OBJECT_ID_MAX + 32];
    if (kind_is_endpoint(object->kind)) {
        (void)endpoint_backend_id(object->id, key);
        if (change->now == NULL) {
            verdicts_note_deletion(tier->verdicts, key);
        }
    } else if (kind_is_backend(object->kind)) {
        (void)snprintf(key, sizeof(key), "%s", object->id);
    } else if (is_shard) {
        (void)snprintf(key, sizeof(key), "\tShard"); /* it may move any route */
    } else {
        (void)snprintf(key, sizeof(key), "%s\t%s", object->id, object->kind->name);
    }
    recent_failures_outdate(tier->recent, key, time_wall_ms());
    if (change->now == NULL) {
        recent_failures_forget(tier->recent, key);
    }
    if ((is_new && tier->failing == NULL) || json_object_size(tier->changes) >= CHANGES_MAX) {
        return;
    }
    /* Failures in the second of a creation most likely come after it, except for a Shard. */
    uint64_t tick =
        MAX(tier->meter->tick - (is_new && !is_shard), rpc_json_number(tier->changes, key));
    (void)json_object_set_new(tier->changes, key, json_integer((json_int_t)tick));
}

/* ---- responding to nodes ---- */

static json_t *load_json(const struct proxy *proxy, const json_t *traffic)
{
    size_t memory = 0;
    (void)uv_resident_set_memory(&memory); /* stays 0 without /proc */
    uint64_t span_ms = MAX(rpc_json_number(traffic, "spanMs"), UINT64_C(1));
    return json_pack("{s:I,s:f,s:f}", "connections",
                     (json_int_t)(proxy != NULL ? proxy_connections(proxy) : 0), "cpuPercent",
                     (double)rpc_json_number(traffic, "cpuMs") * 100 / (double)span_ms,
                     "memoryMegabytes", (double)memory / 1e6);
}

static void serve_traffic(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    const struct tier *tier = ctx;
    json_t *params = json_loadb(body, len, 0, NULL);
    json_t *response = meter_traffic(tier->meter, params);
    if (text_at(params, "namespace")[0] == '\0') {
        (void)json_object_set_new(response, "load", load_json(tier->control->proxy, response));
    }
    const char *route = text_at(params, "route");
    if (json_is_true(json_object_get(params, "failures")) &&
        flow_in_namespace(route, text_at(params, "namespace"))) {
        (void)json_object_set_new(response, "failures", recent_failures_json(tier->recent, route));
    }
    endpoint_load_report(tier->control, params, response);
    cache_usage_report(tier->control->proxy, params, response);
    rpc_json_respond(reply, response);
    json_decref(params);
}

static void serve_history(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    const struct tier *tier = ctx;
    json_t *params = json_loadb(body, len, 0, NULL);
    rpc_json_respond(reply, meter_history(tier->meter, params));
    json_decref(params);
}

static void serve_cache(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    const struct tier *tier = ctx;
    json_t *params = json_loadb(body, len, 0, NULL);
    rpc_json_respond(reply, cache_url_report(tier->control->proxy, params));
    json_decref(params);
}

/* Responds to the poll of a tail or a top. */
static void serve_poll(struct tier *tier, enum admin_tier_query query, struct rpc_reply reply,
                       const void *body, size_t len)
{
    json_t *params = tier->control->proxy != NULL ? json_loadb(body, len, 0, NULL) : NULL;
    if (params == NULL) {
        rpc_fail(reply, tier->control->proxy != NULL ? "invalid request" : "not serving yet");
        return;
    }
    struct err_info err = {0};
    json_t *response = NULL;
    collect(tier);
    struct proxy *proxy = tier->control->proxy;
    int rc = query == ADMIN_TIER_TOP
                 ? tops_poll(&tier->tops, proxy, params, time_mono_ms(), &response, &err)
                 : tails_poll(&tier->tails, proxy, params, &response, &err);
    if (rc == RC_OK) {
        rpc_json_respond(reply, response);
    } else {
        rpc_fail(reply, err.text);
    }
    json_decref(params);
}

static void serve_tail(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    serve_poll(ctx, ADMIN_TIER_TAIL, reply, body, len);
}

static void serve_top(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    serve_poll(ctx, ADMIN_TIER_TOP, reply, body, len);
}

/* Responds with the latest records that fit. */
static void on_audit_read(void *arg, json_t *records)
{
    struct rpc_reply *reply = arg;
    size_t first = json_array_size(records);
    for (size_t bytes = 64; first > 0; first--) {
        bytes += json_dumpb(json_array_get(records, first - 1), NULL, 0, JSON_COMPACT) + 1;
        if (bytes > RPC_BODY_MAX) {
            break;
        }
    }
    json_t *items = json_array();
    for (size_t i = first; i < json_array_size(records); i++) {
        (void)json_array_append(items, json_array_get(records, i));
    }
    rpc_json_respond(*reply, json_pack("{s:o,s:b}", "items", items, "truncated", first > 0));
    json_decref(records);
    mem_free(reply);
}

static void serve_audit(void *ctx, struct rpc_reply reply, const void *body, size_t len)
{
    struct admin *admin = ((struct tier *)ctx)->control->admin;
    json_t *params = json_loadb(body, len, 0, NULL);
    struct rpc_reply *kept = mem_dup(&reply, sizeof(reply));
    if (admin == NULL || !admin_read_audit(admin, params, on_audit_read, kept)) {
        rpc_fail(reply, "its audit log is not open");
        mem_free(kept);
    }
    json_decref(params);
}

/* ---- asking nodes ---- */

static const struct {
    const char *method;
    rpc_handler serve;
    json_t *(*merge)(const struct tier_responses *from);
} queries[] = {
    [ADMIN_TIER_TRAFFIC] = {"traffic", serve_traffic, merge_traffic},
    [ADMIN_TIER_HISTORY] = {"traffic-history", serve_history, merge_history},
    [ADMIN_TIER_TAIL] = {"tail", serve_tail, merge_records},
    [ADMIN_TIER_AUDIT] = {"audit", serve_audit, merge_records},
    [ADMIN_TIER_CACHE] = {"cache-url", serve_cache, merge_cache_steps},
    [ADMIN_TIER_TOP] = {"top", serve_top, merge_top},
};

struct tier_call {
    struct tier *tier;
    enum admin_tier_query query;
    json_t *params;
    admin_json_done done;
    void *arg;
    struct job job;
    struct rpc_result *results;
    size_t count;
    json_t *merged;
};

/* Runs in the thread pool, because parsing the responses of many nodes would delay gossip. */
static void merge_responses(void *arg)
{
    struct tier_call *call = arg;
    const struct tier_responses responses = {call->params, call->results, call->count,
                                             time_wall_ms()};
    call->merged = queries[call->query].merge(&responses);
}

/* A member that has left responds to nothing, but may still be finishing its requests. */
static void mark_stopping_members(const struct tier_call *call)
{
    const struct control *control = call->tier->control;
    uint64_t now_ms = gossip_net_now().mono_ms;
    for (size_t i = 0; i < gossip_member_count(control->core); i++) {
        const struct gossip_member *member = gossip_member_at(control->core, i);
        bool is_stopping = member->state == MEMBER_LEFT &&
                           now_ms < member->state_since_ms + control->settings->drain_timeout_ms;
        for (size_t at = 0; is_stopping && at < call->count; at++) {
            if (call->results[at].member == member->id && call->results[at].rc != RC_OK) {
                json_t *node = json_array_get(json_object_get(call->merged, "nodes"), at);
                (void)json_object_set_new(node, "stopping", json_true());
            }
        }
    }
}

static void on_merged(void *arg)
{
    struct tier_call *call = arg;
    if (call->query == ADMIN_TIER_TRAFFIC && text_at(call->params, "backend")[0] != '\0') {
        mark_stopping_members(call);
    }
    call->tier->merge_count--;
    call->done(call->arg, call->merged);
    for (size_t i = 0; i < call->count; i++) {
        mem_free(call->results[i].body);
    }
    mem_free(call->results);
    json_decref(call->params);
    mem_free(call);
}

static void on_responses(void *arg, const struct rpc_result *results, size_t count)
{
    struct tier_call *call = arg;
    call->results = mem_dup(results, count * sizeof(*results));
    call->count = count;
    for (size_t i = 0; i < count; i++) {
        call->results[i].body = mem_dup(results[i].body, results[i].len + 1);
    }
    call->job = (struct job){.run = merge_responses, .done = on_merged, .arg = call};
    call->tier->merge_count++;
    job_pool(&call->tier->merges, &call->job);
}

/* Limits a request to the members that `names` lists. */
static int select_members(const struct control *control, const json_t *names,
                          uint64_t ids[NAMED_NODES_MAX], struct rpc_request *request,
                          struct err_info *err)
{
    size_t count = MIN(json_array_size(names), (size_t)NAMED_NODES_MAX);
    for (size_t i = 0; i < count; i++) {
        const struct gossip_member *member = NULL;
        int rc = status_pick_member(control->core, json_string_value(json_array_get(names, i)),
                                    &member, err);
        if (rc != RC_OK) {
            return rc;
        }
        ids[i] = member->id;
    }
    if (count != 0) {
        qsort(ids, count, sizeof(*ids), member_ids_compare);
        request->members = ids;
        request->member_count = count;
    }
    return RC_OK;
}

int tier_query(void *ctx, enum admin_tier_query query, json_t *params, admin_json_done done,
               void *arg, struct err_info *err)
{
    const struct control *control = ctx;
    if (control->tier->merge_count >= MERGES_MAX) {
        return err_set(err, RC_BUSY, "%d queries to all nodes are waiting to be merged",
                       MERGES_MAX);
    }
    uint64_t ids[NAMED_NODES_MAX];
    struct rpc_request request = {.member = RPC_ALL_MEMBERS,
                                  .method = queries[query].method,
                                  .timeout_ms = (uint32_t)rpc_json_number(params, "timeoutMs")};
    int rc = select_members(control, json_object_get(params, "nodes"), ids, &request, err);
    if (rc != RC_OK) {
        return rc;
    }
    (void)json_object_del(params, "timeoutMs");
    struct tier_call *call = mem_new(sizeof(*call));
    *call = (struct tier_call){.tier = control->tier,
                               .query = query,
                               .params = json_incref(params),
                               .done = done,
                               .arg = arg};
    rc = rpc_json_call(control->net, request, params, on_responses, call, err);
    if (rc != RC_OK) {
        json_decref(params);
        mem_free(call);
    }
    return rc;
}

/* ---- status ---- */

static json_t *traffic_problems(const struct tier *tier, const char *kind, const char *id)
{
    json_t *problems = failures_of(&tier->reports, kind, id);
    if (problems == NULL && strcmp(kind, "Route") == 0) {
        problems = last_error_of(&tier->reports, id);
    }
    return problems;
}

static void add_problems(const struct tier *tier, const struct object *route, char ***texts,
                         size_t *count)
{
    json_t *problems = json_array();
    json_t *failures = traffic_problems(tier, route->kind->name, route->id);
    status_backend_problems(tier->control->routing, route, tier->backend_problems, problems);
    (void)json_array_extend(problems, failures); /* NULL adds nothing */
    json_decref(failures);
    for (size_t i = 0; i < json_array_size(problems); i++) {
        status_append(texts, count, mem_strdup(json_string_value(json_array_get(problems, i))));
    }
    json_decref(problems);
}

static void tier_status(const void *self, const struct object *object)
{
    const struct tier *tier = self;
    socket_reports_status(tier->sockets, object);
    if (object->kind->descriptor == &skein__route__descriptor) {
        Skein__RouteStatus *status = (Skein__RouteStatus *)object->message->status;
        add_problems(tier, object, &status->problems, &status->n_problems);
    } else if (kind_is_port_route(object->kind)) {
        Skein__TcpRouteStatus *status = (Skein__TcpRouteStatus *)object->message->status;
        add_problems(tier, object, &status->problems, &status->n_problems);
    } else if (kind_is_endpoint(object->kind)) {
        verdicts_fill_status(tier->verdicts, object);
    } else if (kind_is_backend(object->kind) &&
               json_object_get(tier->changes, object->id) == NULL) {
        /* The response to a write shows the warnings, and that write may have been the repair. */
        json_t *failures = failures_of(&tier->reports, object->kind->name, object->id);
        for (size_t i = 0; i < json_array_size(failures); i++) {
            status_warn(object, mem_strdup(json_string_value(json_array_get(failures, i))));
        }
        json_decref(failures);
    }
}

static void tier_explain(const void *self, json_t *explanation)
{
    const struct tier *tier = self;
    const char *kind = route_kind_of_scheme(text_at(explanation, "scheme"));
    const char *id = text_at(explanation, "route");
    verdicts_explain(tier->verdicts, explanation);
    socket_reports_explain(tier->sockets, explanation);
    json_t *problems = traffic_problems(tier, kind, id);
    if (problems != NULL) {
        failures_mark_endpoints(&tier->reports, kind, id, json_object_get(explanation, "backends"));
        (void)json_object_set_new(explanation, "problems", problems);
    }
}

/* ---- life cycle ---- */

static int tier_new(struct control *control, struct err_info *err UNUSED)
{
    struct tier *tier = mem_new(sizeof(*tier));
    tier->control = control;
    tier->merges.loop = &control->loop;
    tier->changes = json_object();
    tier->backend_problems = json_object();
    tier->meter = meter_new(read_clocks());
    reports_init(&tier->reports, control->core);
    tier->recent = recent_failures_new(&tier->reports);
    tier->health = owner_health_new(control->routing, &tier->reports);
    tier->verdicts = verdicts_new(control->routing, &tier->reports);
    tier->sockets = socket_reports_new(control, &tier->reports);
    tier->sick = sick_endpoints_new(control, tier->verdicts);
    tier->handshakes = refused_handshakes_new(control);
    for (size_t i = 0; i < ARRAY_LEN(queries); i++) {
        rpc_register(control->net, queries[i].method, queries[i].serve, tier);
    }
    control->tier = tier;
    return RC_OK;
}

static void tier_stop(void *self)
{
    struct tier *tier = self;
    sick_endpoints_free(tier->sick);
    tier->sick = NULL;
}

static void tier_free(void *self)
{
    struct tier *tier = self;
    refusals_free(&tier->refusing);
    refused_handshakes_free(tier->handshakes);
    owner_health_free(tier->health);
    verdicts_free(tier->verdicts);
    socket_reports_free(tier->sockets);
    recent_failures_free(tier->recent);
    failures_free(&tier->failing);
    json_decref(tier->changes);
    json_decref(tier->backend_problems);
    reports_deinit(&tier->reports);
    tails_deinit(&tier->tails);
    tops_deinit(&tier->tops);
    meter_free(tier->meter);
    mem_free(tier);
}

static void tier_on_fact(void *self, uint64_t member, uint16_t topic, const void *key,
                         size_t key_len, const void *value, size_t value_len)
{
    reports_heard(tier_reports(self), member, topic, key, key_len, value, value_len);
}

MODULE(tier) = {
    .start = tier_new,
    .object_changed = tier_object_changed,
    .fact_changed = tier_on_fact,
    .fact_topic = FACT_REPORTS,
    .tick = tier_tick,
    .problems = tier_problems,
    .status = tier_status,
    .explain = tier_explain,
    .stop = tier_stop,
    .free = tier_free,
};
