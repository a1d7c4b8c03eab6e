/*
 * Records bytes as they move, and a connection or flow when it ends.
 */
#include "node/proxy/tcp/tcp_account.h"
#include "node/proxy/log/top_counts.h"
#include "node/proxy/tcp/client_port.h"
#include "node/tls/tls_hint.h"

#include <errno.h>

/* Whether an endpoint has ever responded on a port, for TCP and for UDP. */
static _Atomic bool has_responded[2][UINT16_MAX + 1];

/* With clientPorts, any client can choose a port without a service. That is no error of the route,
 * or a port scan would make a guard undo a change. */
static bool is_for_unused_port(struct worker *worker, const struct stream_traffic *traffic)
{
    _Atomic bool *is_used = &has_responded[traffic->udp_route][traffic->endpoint_port];
    if (LIKELY(*is_used)) {
        return false;
    }
    if (traffic->bytes_out != 0) {
        *is_used = true;
        return false;
    }
    if (traffic->failure != REASON_CONNECT_FAILED || traffic->attempt->error != ECONNREFUSED ||
        traffic->backend == NULL) {
        return false;
    }
    worker_online(worker);
    return backend_keeps_port(traffic->backend);
}

static void record_flow(struct worker *worker, const struct tcp_rule *rule,
                        const struct stream_traffic *traffic)
{
    struct flow_source source = {.route = rule->route,
                                 .backend = traffic->backend,
                                 .tcp_route = traffic->tcp_route,
                                 .udp_route = traffic->udp_route,
                                 .failed = traffic->is_ended &&
                                           reason_row(traffic->failure)->status >= 500};
    flow_source_endpoint(worker, &source, traffic->endpoint, traffic->attempt);
    struct recorder_table *table = recorder_open(&worker->recorder);
    struct proxy_flow *flow = recorder_flow(table, &source);
    flow->counts.values[FLOW_REQUESTS] += traffic->is_ended;
    flow->counts.values[FLOW_BYTES_IN] += traffic->bytes_in;
    flow->counts.values[FLOW_BYTES_OUT] += traffic->bytes_out;
    if (source.failed) {
        flow->counts.values[FLOW_ERRORS]++;
        if (traffic->client != NULL) {
            client_sample_add(&flow->clients, client_hash(traffic->client));
        }
        bool is_of_tls = traffic->failure == REASON_ENDPOINT_TLS ||
                         traffic->failure == REASON_ENDPOINT_CERTIFICATE;
        flow->failure =
            (struct flow_failure){(uint16_t)traffic->failure, 0, traffic->attempt->error,
                                  is_of_tls ? traffic->attempt->tls_hint : (uint8_t)TLS_HINT_NONE};
    }
    recorder_close(&worker->recorder, table);
}

static __attribute__((noinline)) void count_for_tops(struct worker *worker,
                                                     const struct tcp_rule *rule,
                                                     const struct stream_traffic *traffic)
{
    const struct top_request request = {
        .route = traffic->udp_route ? udp_route_name(rule->route) : rule->route->name,
        .client = traffic->client,
        .reason = traffic->failure,
        .protocol = traffic->udp_route ? "udp" : "tcp",
    };
    top_count(&worker->recorder, &request);
}

void stream_account(struct worker *worker, const struct tcp_rule *rule,
                    const struct stream_traffic *traffic)
{
    size_t idx = worker->io.idx;
    if (tcp_rule_of(rule)->forward == NULL && !is_for_unused_port(worker, traffic)) {
        record_flow(worker, rule, traffic);
        if (UNLIKELY(recorder_has_tops(&worker->recorder)) && traffic->is_ended) {
            count_for_tops(worker, rule, traffic);
        }
    }
    if (traffic->backend != NULL) {
        backend_touch(traffic->backend);
    }
    struct traffic *const places[] = {
        &route_slot(rule->route, idx)->traffic,
        traffic->backend != NULL ? &backend_slot(traffic->backend, idx)->traffic : NULL,
        traffic->endpoint != NULL ? &endpoint_slot(traffic->endpoint, idx)->traffic : NULL,
    };
    for (size_t i = 0; i < ARRAY_LEN(places); i++) {
        if (places[i] != NULL) {
            counter_add(&places[i]->bytes_in, traffic->bytes_in);
            counter_add(&places[i]->bytes_out, traffic->bytes_out);
        }
    }
}
