/*
 * What an exchange leaves behind: when its phases were, counters of everything that it touched, and
 * its record in the access log.
 *
 * Clock reads are the dear part, so there is one for an ordinary exchange on kept connections, when
 * the response head has come; when its own head came is read once for all of a turn of the loop.
 * Its end is a further one only when the loop has turned in between (a long response), sending a
 * fourth only with the access log or after a queue or failed tries; a connection that is opened
 * costs two more, which a connect hides.
 */
#include "node/proxy/exchange/exchange.h"
#include "node/proxy/exchange/exchange_grpc.h"
#include "node/proxy/exchange/failed_request.h"
#include "node/proxy/exchange/response_source.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/log/top_counts.h"
#include "node/proxy/route/forwarding.h"
#include "node/proxy/trace/spans.h"
#include "node/proxy/worker/proxy_int.h"

#include <stdio.h>

static struct backend_slot *slot_of(const struct exchange *exchange)
{
    return backend_slot(exchange->backend, exchange->worker->io.idx);
}

void exchange_note_sent(struct exchange *exchange, bool reused)
{
    exchange->reused = reused;
    exchange->connected_ns = 0;
    if (reused) {
        counter_add(&slot_of(exchange)->reused, 1);
    }
    if (!reused || exchange->log != NULL || exchange->sent_ns != 0 || exchange->queued) {
        if (exchange->head_sent || exchange->attempt.has_failed) {
            access_note(exchange, ACCESS_ITEM_CAUSE, NULL, 0); /* of the previous attempt */
        }
        exchange->attempt.tls_hint = TLS_HINT_NONE;
        exchange->sent_ns = uv_hrtime();
    }
}

void exchange_note_connected(struct exchange *exchange)
{
    exchange->connected_ns = uv_hrtime();
    uint64_t took_ns = exchange->connected_ns - exchange->sent_ns;
    struct backend_times *times = backend_times(exchange->backend, exchange->worker->io.idx);
    histogram_add(&times->connect, histogram_bucket(took_ns), took_ns);
}

void exchange_note_tls_failure(struct exchange *exchange, const char *why)
{
    counter_add(&slot_of(exchange)->tls_failed, 1);
    access_note(exchange, ACCESS_ITEM_CAUSE, why, strlen(why));
}

void exchange_note_tls_hint(struct exchange *exchange, enum tls_hint hint, const char *why)
{
    if (hint == TLS_HINT_NONE || exchange->forwarded) {
        return; /* no Backend configures the connection to another node */
    }
    char cause[ACCESS_CAUSE_MAX];
    (void)snprintf(cause, sizeof(cause), "%s%s; %s", why != NULL ? why : "the endpoint ",
                   why != NULL ? "" : tls_hint_symptom(hint), tls_hint_remedy(hint));
    access_note(exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
    exchange->attempt.tls_hint = (uint8_t)hint;
}

void exchange_note_needs_tls(struct exchange *exchange)
{
    exchange_note_tls_hint(exchange, TLS_HINT_EXPECTS_TLS, NULL);
    if (exchange->is_subrequest || exchange->forwarded) {
        return;
    }
    struct flow_source source = {
        .route = exchange->rule->route, .backend = exchange->backend, .failed = true};
    flow_source_endpoint(exchange->worker, &source, exchange->endpoint, &exchange->attempt);
    struct recorder_table *table = recorder_open(&exchange->worker->recorder);
    struct proxy_flow *flow = recorder_flow(table, &source);
    flow->counts.values[FLOW_NEEDS_TLS]++;
    client_sample_add(&flow->clients, client_hash(&exchange->client_addr));
    flow->failure = (struct flow_failure){.status = 400, .tls_hint = TLS_HINT_EXPECTS_TLS};
    recorder_close(&exchange->worker->recorder, table);
}

void exchange_note_head(struct exchange *exchange, const struct h1_head *head, const char *bytes)
{
    exchange->head_ns = uv_hrtime();
    exchange->head_turn = exchange->worker->io.turn;
    if (UNLIKELY(exchange->grpc)) {
        exchange_grpc_head(exchange, head, bytes);
    }
    if (exchange->log != NULL) {
        access_response(exchange, head, bytes);
    }
}

/* Handles the first request of a flow, local responses and errors. */
static __attribute__((noinline)) struct proxy_flow *select_flow(const struct exchange *exchange,
                                                                struct recorder_table *table)
{
    bool aborted = exchange->status == 0 && reason_row(exchange->reason)->status >= 500;
    struct flow_source source = {.failed = exchange->status >= 500 || aborted};
    if (exchange->rule != NULL && exchange->rule->forward == NULL) {
        source.route = exchange->rule->route;
        source.backend = exchange->backend;
        flow_source_endpoint(exchange->worker, &source, exchange->endpoint, &exchange->attempt);
    }
    struct proxy_flow *flow = recorder_flow(table, &source);
    flow->counts.values[FLOW_ERRORS] += source.failed;
    unsigned status = exchange->status;
    flow->counts.values[FLOW_UNSERVED] += exchange->endpoint == NULL && status / 100 == 4 &&
                                          status != 401 && status != 403 && status != 429 &&
                                          exchange->reason != REASON_DENIED_METHOD &&
                                          exchange->reason != REASON_FIXED_RESPONSE;
    if (status / 100 == 4 && exchange->endpoint == NULL && exchange->reason != REASON_NONE &&
        exchange->reason != REASON_FIXED_RESPONSE && exchange->reason != REASON_INTERCEPTED) {
        flow->counts.values[FLOW_REFUSED]++;
        flow->refusal = (struct flow_failure){(uint16_t)exchange->reason, (uint16_t)status, 0, 0};
    }
    if (source.failed && exchange->reason != REASON_FIXED_RESPONSE) {
        client_sample_add(&flow->clients, client_hash(&exchange->client_addr));
        /* An intercepted response is the endpoint's error like any other. */
        enum reason reason =
            exchange->reason == REASON_INTERCEPTED ? REASON_NONE : exchange->reason;
        flow->failure = (struct flow_failure){(uint16_t)reason, exchange->status,
                                              exchange->attempt.error, exchange->attempt.tls_hint};
        failed_request_record(exchange, table, flow);
    }
    return flow;
}

/* The time of the upload, of a queue and of earlier attempts does not count. */
static bool has_waited_in_vain(const struct exchange *exchange)
{
    return exchange->end == EXCHANGE_END_CLIENT && exchange->head_ns == 0 &&
           exchange->endpoint != NULL && exchange->head_sent && exchange->request_done &&
           worker_now(exchange->worker) - exchange->watch.complete_ms >= FLOW_ABANDONED_MS &&
           (uv_hrtime() - MAX(exchange->sent_ns, exchange->start_ns)) / 1000000 >=
               FLOW_ABANDONED_MS;
}

/* A long download is not slow. */
static __attribute__((noinline)) void note_slow_client(const struct exchange *exchange,
                                                       struct proxy_flow *flow)
{
    bool is_abandoned = has_waited_in_vain(exchange);
    bool is_late = exchange->head_ns != 0 &&
                   histogram_bucket(exchange->head_ns - exchange->start_ns) >= FLOW_SLOW_BUCKET;
    flow->abandoned += is_abandoned;
    if (flow->slow_clients.count < CLIENTS_NEEDED && (is_late || is_abandoned)) {
        client_sample_add(&flow->slow_clients, client_hash(&exchange->client_addr));
    }
}

static inline void record_flow(const struct exchange *exchange, size_t klass, size_t bucket,
                               bool head_is_now)
{
    struct recorder *recorder = &exchange->worker->recorder;
    struct recorder_table *table = recorder_open(recorder);
    struct proxy_flow *flow = NULL;
    if (LIKELY(klass != 0 && klass < 5 && exchange->rule != NULL && exchange->endpoint != NULL)) {
        flow = recorder_find(table, recorder_flow_id(exchange->rule->route, exchange->backend,
                                                     exchange->endpoint->identity));
    }
    if (UNLIKELY(flow == NULL)) {
        flow = select_flow(exchange, table);
    }
    uint64_t *values = flow->counts.values;
    values[FLOW_REQUESTS]++;
    values[FLOW_BYTES_IN] += exchange->bytes_in;
    values[FLOW_BYTES_OUT] += exchange->bytes_out;
    values[FLOW_CLASS + klass]++;
    values[FLOW_BUCKET + bucket]++;
    if (UNLIKELY(bucket >= FLOW_SLOW_BUCKET)) {
        note_slow_client(exchange, flow);
    }
    /* After a 5xx response, head_ns may be that of an attempt that was retried. */
    if (UNLIKELY(!head_is_now) && exchange->head_ns != 0 && klass < 5) {
        values[FLOW_FIRST_BYTE + bucket]--;
        values[FLOW_FIRST_BYTE + histogram_bucket(exchange->head_ns - exchange->start_ns)]++;
    }
    if (UNLIKELY(exchange->cache_result != CACHE_RESULT_NONE)) {
        values[FLOW_CACHE_LOOKUPS] += exchange->cache_result != CACHE_RESULT_BYPASS;
        values[FLOW_CACHE_HITS] += exchange->cache_result <= CACHE_RESULT_STALE;
    }
    recorder_close(recorder, table);
}

/* The HTTP status of other responses has already counted them. */
static __attribute__((noinline)) void record_grpc_error(const struct exchange *exchange)
{
    enum grpc_status status = exchange_grpc_status(exchange);
    if (status == GRPC_OK || exchange->status / 100 != 2 || exchange->endpoint == NULL ||
        exchange->is_subrequest || exchange->forwarded) {
        return;
    }
    struct recorder_table *table = recorder_open(&exchange->worker->recorder);
    enum flow_field field = grpc_is_server_error(status) ? FLOW_GRPC_FAILED : FLOW_GRPC_REJECTED;
    select_flow(exchange, table)->counts.values[field]++;
    recorder_close(&exchange->worker->recorder, table);
}

void exchange_account(struct exchange *exchange)
{
    struct worker *worker = exchange->worker;
    struct stats *stats = &worker->stats;
    if (UNLIKELY(exchange->is_subrequest)) {
        if (exchange_is_sampled(exchange)) {
            spans_end(exchange); /* it has no FILTER_LOG */
        }
        if (exchange->start_ns == 0) {
            return; /* it was never sent, or its parent accounts for the request */
        }
    }
    bool head_is_now = exchange->head_ns != 0 && exchange->head_turn == worker->io.turn;
    uint64_t end_ns = head_is_now ? exchange->head_ns : uv_hrtime();
    /* How long a tunnel lasts is up to its users: it counts until it was granted. */
    uint64_t took_ns = (exchange->tunnel ? exchange->head_ns : end_ns) - exchange->start_ns;
    size_t bucket = histogram_bucket(took_ns);
    size_t klass = MIN(exchange->status / 100U, 5U); /* 600 and above: 5xx */
    if (LIKELY(!exchange->is_subrequest)) {
        counter_add(&stats->responses[klass], 1);
        counter_add(&stats->bytes_in, exchange->bytes_in);
        counter_add(&stats->bytes_out, exchange->bytes_out);
        histogram_add(&stats->duration, bucket, took_ns);
        if (exchange->tunnel) {
            counter_add(&stats->tunnels, UINT64_MAX); /* one less */
        }
        if (exchange->rule != NULL) {
            struct route_slot *slot = route_slot(exchange->rule->route, worker->io.idx);
            traffic_count(&slot->traffic, klass, exchange->bytes_in, exchange->bytes_out);
            histogram_add(&slot->duration, bucket, took_ns);
        }
    }
    if (exchange->backend != NULL) {
        backend_touch(exchange->backend);
        traffic_count(&slot_of(exchange)->traffic, klass, exchange->bytes_in, exchange->bytes_out);
        if (exchange->head_ns != 0) {
            uint64_t from_ns = exchange->connected_ns != 0 ? exchange->connected_ns
                               : exchange->sent_ns != 0    ? exchange->sent_ns
                                                           : exchange->routed_ns;
            uint64_t response_ns = exchange->head_ns - from_ns;
            histogram_add(&backend_times(exchange->backend, worker->io.idx)->response,
                          histogram_bucket(response_ns), response_ns);
        }
    }
    if (exchange->endpoint != NULL) {
        traffic_count(&endpoint_slot(exchange->endpoint, worker->io.idx)->traffic, klass,
                      exchange->bytes_in, exchange->bytes_out);
        if (klass < 5 && exchange->head_ns != 0) {
            endpoint_note_good(exchange->endpoint, worker->io.idx, exchange->head_ns / 1000000);
        }
    }
    if (LIKELY(!exchange->is_subrequest && !exchange->forwarded)) {
        /* Last, because its atomic exchange waits for all cache misses. */
        record_flow(exchange, klass, bucket, head_is_now);
    } else if (exchange->forwarded && exchange->endpoint != NULL) {
        forwarding_count_zone(exchange->rule->forward, worker->io.idx, exchange->endpoint,
                              HOP_HTTP);
    }
    if (UNLIKELY(exchange->grpc)) {
        exchange_grpc_account(exchange);
        record_grpc_error(exchange);
    }
    if (exchange->log != NULL) {
        access_end(exchange, end_ns);
    }
}

void exchange_refused(struct worker *worker, const struct exchange_refusal *refusal)
{
    if (refusal->reason != REASON_NONE) {
        counter_add(&worker->stats.answered[refusal->reason], 1);
        counter_add(&worker->stats.responses[reason_row(refusal->reason)->status / 100U], 1);
        if (recorder_has_tops(&worker->recorder)) {
            const struct top_request request = {.route = "",
                                                .client = refusal->client,
                                                .reason = refusal->reason,
                                                .status = reason_row(refusal->reason)->status};
            top_count(&worker->recorder, &request);
        }
    }
    access_refused(worker, refusal);
}
