/*
 * Admits flows, times them out, follows changes of their rules, and accounts for them.
 */
#include "node/proxy/udp/udp_flow.h"

#include "node/base/crash_subject.h"
#include "node/base/mem.h"
#include "node/proxy/io/socket.h"
#include "node/proxy/limits/rate_limits.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/tcp/client_port.h"
#include "node/proxy/tcp/tcp_account.h"
#include "node/proxy/udp/udp.h"
#include "node/proxy/worker/blocked_clients.h"
#include "node/proxy/worker/datagram_group.h"
#include "node/proxy/worker/proxy_int.h"

#include <unistd.h>

enum {
    RESPONSE_WAIT_MS = 5000, /* the timeout of the C library's DNS resolver */
    SURPLUS_WAIT_MS = 500,   /* for further responses, if the rule does not state their number */
    /* Another worker may still be passing on a relayed datagram when this one begins to drain. */
    DRAIN_MARGIN_MS = 100,
};

/* ---- the end ---- */

static void count_traffic(struct udp_flow *flow, enum reason reason)
{
    const struct stream_traffic traffic = {
        .udp_route = true,
        .backend = flow->backend,
        .endpoint = flow->endpoint,
        .endpoint_port = flow->endpoint_port,
        .attempt = &flow->attempt,
        .bytes_in = flow->bytes_in - flow->counted_in,
        .bytes_out = flow->bytes_out - flow->counted_out,
        .is_ended = flow->is_ended,
        .failure = reason,
    };
    flow->counted_in = flow->bytes_in;
    flow->counted_out = flow->bytes_out;
    if (traffic.is_ended || traffic.bytes_in != 0 || traffic.bytes_out != 0) {
        stream_account(flow->worker, flow->rule->base, &traffic);
    }
}

static void log_end(const struct udp_flow *flow, enum exchange_end why, enum reason reason)
{
    char listener[ADDR_TEXT_MAX];
    char endpoint[ADDR_TEXT_MAX];
    uint64_t connected_ns = flow->fd >= 0 ? flow->start_ns : 0;
    const struct tcp_record record = {
        .is_udp = true,
        .client = &flow->key.peer,
        .listener = addr_format(&flow->key.local, listener),
        .route = udp_route_name(flow->rule->base->route),
        .backend = flow->backend != NULL ? flow->backend->name : NULL,
        .endpoint = endpoint_text_with_port(flow->endpoint, flow->endpoint_port, endpoint),
        .forwarded = flow->is_on_demand                    ? "on_demand"
                     : flow->via.sa.sa_family != AF_UNSPEC ? "received"
                                                           : NULL,
        .start_ns = flow->start_ns,
        .sent_ns = connected_ns,
        .connected_ns = connected_ns,
        .first_ns = flow->first_ns,
        .bytes_in = flow->bytes_in,
        .bytes_out = flow->bytes_out,
        .retries = flow->attempt.tried_count,
        .reason = reason,
        .end = why,
    };
    access_log_tcp(flow->worker, &record);
}

static void on_release(struct task *task)
{
    struct udp_flow *flow = CONTAINER_OF(task, struct udp_flow, release);
    udp_rule_unref(flow->rule);
    mem_free(flow);
}

void udp_flow_end(struct udp_flow *flow, enum exchange_end why, enum reason reason)
{
    struct worker *worker = flow->worker;
    flow->is_ended = true;
    count_traffic(flow, reason);
    struct route_slot *route = route_slot(flow->rule->base->route, worker->io.idx);
    counter_add(reason != REASON_NONE ? &route->failures : &route->connections, 1);
    if (flow->start_ns != 0) {
        log_end(flow, why, reason);
    }
    udp_table_remove(flow);
    udp_upstream_close(flow);
    MEM_FREE(flow->held);
    attempt_release(&flow->attempt);
    limiter_leave(flow->client_slot);
    wheel_clear(&worker->io.wheel, &flow->timer.entry);
    worker_defer(worker, &flow->release, on_release);
}

/* ---- time ---- */

/* Until when a response to the client's datagrams may be on its way. */
static uint64_t response_deadline(const struct udp_flow *flow)
{
    uint32_t surplus_ms = flow->rule->config.has_responses ? 0 : SURPLUS_WAIT_MS;
    return flow->request_ms + (flow->pending != 0 ? RESPONSE_WAIT_MS : surplus_ms);
}

/* Ends the flow if its time is over, and otherwise sets its timer. */
static void schedule(struct udp_flow *flow)
{
    const struct proxy_udp *config = &flow->rule->config;
    uint64_t now_ms = worker_now(flow->worker);
    uint64_t deadline_ms = flow->active_ms + config->idle_ms;
    if (flow->is_retired) {
        deadline_ms = MIN(deadline_ms, response_deadline(flow));
    }
    if (now_ms < deadline_ms) {
        worker_deadline_set(flow->worker, &flow->timer.entry,
                            MIN(deadline_ms, now_ms + UDP_CHECK_MS));
    } else if (config->has_responses && flow->pending != 0) {
        udp_flow_end(flow, EXCHANGE_END_TIME, REASON_SERVER_TIMEOUT);
    } else {
        udp_flow_end(flow, flow->is_retired ? EXCHANGE_END_PROXY : EXCHANGE_END_NONE, REASON_NONE);
    }
}

static void on_timer(struct wheel_timer *timer)
{
    struct udp_flow *flow = CONTAINER_OF(timer, struct udp_flow, timer);
    worker_online(flow->worker);
    if (!flow->is_retired && udp_upstream_has_wrong_port(flow)) {
        udp_flow_retire(flow);
        return;
    }
    udp_upstream_check(flow);
    count_traffic(flow, REASON_NONE);
    schedule(flow);
}

void udp_flow_retire(struct udp_flow *flow)
{
    if (!flow->is_retired) {
        limiter_leave(flow->client_slot);
        flow->client_slot = NULL;
        udp_table_retire(flow);
        schedule(flow);
    }
}

/* ---- the beginning ---- */

/* Returns the counter of the refusal, or STAT_COUNT. The limit of Settings on the connections of a
 * client does not apply, because forged datagrams could use it to lock that client out of HTTP. */
static enum stat_id admit(struct udp_worker *udp, const struct udp_rule *rule,
                          const struct addr *peer, bool is_new, struct limiter_place **ret_slot)
{
    const struct policy *policy = tcp_rule_of(rule->base)->policy;
    if (crash_is_blocked(rule->crash_subject) || stall_refuses_traffic()) {
        return STAT_UDP_UNAVAILABLE;
    }
    if (!policy_allows(policy, peer)) {
        return STAT_UDP_DENIED;
    }
    if (rule->limiter != NULL) {
        uint64_t key = limiter_key_addr(rule->limiter, &rule->per_client, peer);
        *ret_slot = limiter_enter(rule->limiter, &rule->per_client, key);
        if (*ret_slot == NULL) {
            return STAT_UDP_LIMITED;
        }
    }
    if (is_new && policy != NULL && policy->limits != NULL) {
        struct rate_usage usage = {0};
        if (!rate_limits_admit_connection(policy->limits, peer, &usage, uv_hrtime())) {
            return STAT_UDP_LIMITED;
        }
        rate_usage_release(&usage); /* a UdpRoute has only rates */
    }
    return udp_table_reserve(udp, rule) ? STAT_COUNT : STAT_UDP_FULL;
}

static void record_drop(struct worker *worker, const struct udp_rule *rule)
{
    const struct flow_source source = {.route = rule->base->route, .udp_route = true};
    struct recorder_table *table = recorder_open(&worker->recorder);
    recorder_flow(table, &source)->counts.values[FLOW_DROPPED]++;
    recorder_close(&worker->recorder, table);
}

static struct udp_flow *flow_new(struct worker *worker, struct udp_rule *rule,
                                 const struct datagram_path *path)
{
    struct udp_flow *flow = mem_new(sizeof(*flow));
    refcnt_get(&rule->refs);
    flow->worker = worker;
    flow->rule = rule;
    flow->generation = worker->reader->generation;
    flow->fd = -1;
    flow->via = path->via;
    flow->socket_id = datagram_worker_socket_id(worker);
    flow->opened_ms = flow->active_ms = flow->request_ms = worker_now(worker);
    flow->timer = (struct wheel_timer){{.kind = WHEEL_CALLBACK}, on_timer};
    flow->can_retry = true;
    flow->attempt.retry_on = PROXY_RETRY_CONNECT;
    flow->attempt.retries_left = worker_defaults(worker)->retries_max;
    flow->start_ns = access_log_wants(worker) && !rule->base->log_off ? uv_hrtime() : 0;
    udp_table_add(flow, path);
    stat_add(&worker->stats, STAT_UDP_FLOWS, 1);
    schedule(flow);
    return flow;
}

void udp_flow_open(struct udp_worker *udp, struct udp_rule *rule, const struct datagram *datagram,
                   struct endpoint *avoid, bool is_on_demand)
{
    struct worker *worker = udp->worker;
    struct limiter_place *slot = NULL;
    crash_attribute(rule->crash_subject);
    enum stat_id refusal = admit(udp, rule, &datagram->path.peer, true, &slot);
    if (refusal != STAT_COUNT) {
        limiter_leave(slot);
        stat_add(&worker->stats, refusal, 1);
        record_drop(worker, rule);
        return;
    }
    struct udp_flow *flow = flow_new(worker, rule, &datagram->path);
    flow->client_slot = slot;
    flow->is_on_demand = is_on_demand;
    if (avoid != NULL) {
        attempt_exclude(&flow->attempt, avoid);
    }
    flow->backend = rule_draw_usable(tcp_rule_of(rule->base), &worker->io.rng);
    if (flow->backend == NULL) {
        udp_flow_end(flow, EXCHANGE_END_RESOURCE, REASON_NO_ENDPOINT);
    } else {
        retry_count_request(&backend_slot(flow->backend, worker->io.idx)->budget,
                            worker_now(worker));
    }
    if (flow->is_ended || !udp_upstream_open(flow) || !udp_upstream_send(flow, datagram)) {
        stat_add(&worker->stats, STAT_UDP_UNAVAILABLE, 1);
    }
}

void udp_flow_adopt(struct udp_worker *udp, struct udp_rule *rule, struct backend *backend,
                    struct endpoint *endpoint, const struct proxy_udp_flow *from)
{
    const struct datagram_path path = {.peer = from->peer, .local = from->local, .via = from->via};
    struct limiter_place *slot = NULL;
    if (udp_table_find(udp, &path) != NULL ||
        admit(udp, rule, &from->peer, false, &slot) != STAT_COUNT) {
        limiter_leave(slot);
        (void)close(from->fd);
        return;
    }
    struct udp_flow *flow = flow_new(udp->worker, rule, &path);
    flow->client_slot = slot;
    flow->socket_id = from->socket_id;
    flow->can_retry = false;
    flow->response_ms = from->has_response ? flow->opened_ms : 0;
    flow->backend = backend;
    flow->endpoint = endpoint;
    endpoint_begin(endpoint);
    endpoint_ref(endpoint);
    struct addr connected;
    flow->endpoint_port = io_peer_addr(from->fd, &connected) ? addr_port(&connected) : 0;
    if (udp_upstream_attach(flow, from->fd) != 0) {
        udp_flow_end(flow, EXCHANGE_END_RESOURCE, REASON_NONE);
    } else if (from->is_established) {
        flow->opened_ms -= MIN(flow->opened_ms, (uint64_t)UDP_CHECK_MS); /* it is proven */
        udp_table_touch(flow);
    }
}

/* ---- changes of rules ---- */

/* A flow can live forever, so unlike a TCP connection it follows the route's current rule. */
static void review_flow(struct udp_flow *flow)
{
    const struct proxy *proxy = flow->worker->proxy;
    struct udp_rule *rule = flow->via.sa.sa_family != AF_UNSPEC
                                ? udp_rule_by_key(proxy, flow->rule->key)
                                : udp_rule_at(proxy, &flow->key.local);
    if (rule == flow->rule) {
        return;
    }
    if (rule == NULL || rule->route != flow->rule->route) {
        udp_flow_end(flow, EXCHANGE_END_PROXY, REASON_NONE);
    } else if (!policy_allows(tcp_rule_of(rule->base)->policy, &flow->key.peer)) {
        udp_flow_end(flow, EXCHANGE_END_PROXY, REASON_DENIED);
    } else if (!rule_has_target(tcp_rule_of(rule->base), flow->backend) ||
               rule->config.has_responses != flow->rule->config.has_responses ||
               rule->config.responses != flow->rule->config.responses) {
        udp_flow_retire(flow); /* also if other nodes own the route now */
    } else {
        refcnt_get(&rule->refs);
        udp_rule_unref(flow->rule);
        flow->rule = rule;
        schedule(flow);
    }
}

void udp_flows_review(struct worker *worker, struct port_span ports)
{
    if (worker->udp != NULL) {
        worker_online(worker);
        udp_table_update_limit(worker->udp);
        udp_table_each(worker->udp, ports, review_flow);
    }
}

static void end_if_blocked(struct udp_flow *flow)
{
    enum reason reason = client_block_reason(flow->worker, &flow->key.peer);
    if (reason != REASON_NONE) {
        udp_flow_end(flow, EXCHANGE_END_PROXY, count_block(flow->worker, reason));
    }
}

void udp_end_blocked(struct worker *worker)
{
    if (worker->udp != NULL) {
        udp_table_each(worker->udp, ALL_PORTS, end_if_blocked);
    }
}

/* ---- draining and stopping ---- */

static bool list_delays_exit(const struct udp_worker *udp, const struct udp_flow *list)
{
    uint64_t now_ms = worker_now(udp->worker);
    uint64_t latest_ms = udp->drain_ms + DRAIN_MARGIN_MS;
    while (list != NULL && (list->opened_ms > latest_ms || now_ms >= response_deadline(list))) {
        list = list->next;
    }
    return list != NULL;
}

static bool delays_exit(const struct udp_worker *udp)
{
    const struct udp_share *share = udp->shares;
    while (share != NULL && !list_delays_exit(udp, share->tentative) &&
           !list_delays_exit(udp, share->established)) {
        share = share->next;
    }
    return (share != NULL || udp->parked != NULL) &&
           worker_now(udp->worker) < udp->drain_ms + RESPONSE_WAIT_MS;
}

static void on_drain_timer(struct wheel_timer *timer)
{
    struct udp_worker *udp = CONTAINER_OF(timer, struct udp_worker, drain_timer);
    if (delays_exit(udp)) {
        worker_deadline(udp->worker, &timer->entry, WHEEL_TICK_MS);
    } else {
        udp->node->draining--;
    }
}

void udp_drain(struct worker *worker)
{
    if (udp_node_of(worker->proxy) == NULL) {
        return;
    }
    struct udp_worker *udp = udp_worker_of(worker);
    if (worker->proxy->is_handed_over) { /* their clients reach the next process now */
        worker_online(worker);
        udp_table_each(udp, ALL_PORTS, udp_flow_retire);
    }
    udp->drain_ms = worker_now(worker);
    udp->node->draining++;
    udp->drain_timer = (struct wheel_timer){{.kind = WHEEL_CALLBACK}, on_drain_timer};
    worker_deadline(worker, &udp->drain_timer.entry, DRAIN_MARGIN_MS);
}

bool udp_is_drained(const struct proxy *proxy)
{
    const struct udp_node *node = udp_node_of(proxy);
    return node == NULL || node->draining == 0;
}

static void abort_flow(struct udp_flow *flow)
{
    udp_flow_end(flow, EXCHANGE_END_PROXY, REASON_NONE);
}

void udp_stop(struct worker *worker)
{
    if (worker->udp != NULL) {
        worker_online(worker);
        udp_table_each(worker->udp, ALL_PORTS, abort_flow);
        udp_drop_parked(worker->udp);
        wheel_clear(&worker->io.wheel, &worker->udp->drain_timer.entry);
    }
}

void udp_deinit(struct worker *worker)
{
    MEM_FREE(worker->udp);
}
