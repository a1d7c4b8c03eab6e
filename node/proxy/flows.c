/*
 * The control thread's side of the workers' recorders; see proxy_flows.h and recorder.h.
 */
#include "node/net/socket_endpoint.h"
#include "node/proxy/log/access_record.h"
#include "node/proxy/worker/proxy_int.h"
#include "node/tls/tls_hint.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>

enum { SWAP_ATTEMPTS = 2000, LINE_BYTES_MAX = 128 << 10 };
_Static_assert(FLOW_BUCKETS == HISTOGRAM_BOUNDS + 1, "flows use the buckets of the metrics");

/* Returns NULL if the worker was preempted while writing. The next collection gets its counts. */
static struct recorder_table *take_table(struct recorder *recorder)
{
    for (int i = 0; i < SWAP_ATTEMPTS; i++) {
        struct recorder_table *table = atomic_load(&recorder->table);
        if (table != NULL &&
            atomic_compare_exchange_strong(&recorder->table, &table, recorder->spare)) {
            recorder->spare = table;
            return table;
        }
    }
    return NULL;
}

static void visit_tail(const struct recorder_table *table, size_t tail, const char *node,
                       const struct proxy_flow_visitor *visitor)
{
    struct access_style style = {.node = node, .node_len = strlen(node)};
    uint64_t dropped = table->used.tail_drops[tail];
    bool has_room = true;
    struct buf line;
    buf_init(&line, LINE_BYTES_MAX);
    for (size_t at = 0; at < table->used.tail_bytes[tail];) {
        const struct access_record *record = (const void *)(table->tails[tail] + at);
        if (has_room) {
            buf_reset(&line);
            access_format(&line, record, (const char *)(record + 1), &style);
            has_room = visitor->request(visitor->ctx, tail, line.data, line.len);
        }
        dropped += !has_room;
        at += record->size;
    }
    buf_deinit(&line);
    if (dropped != 0) {
        visitor->dropped(visitor->ctx, tail, dropped);
    }
}

uint64_t proxy_unrouted(const struct proxy *proxy)
{
    static const enum reason reasons[] = {
        REASON_NO_ROUTE, REASON_WRONG_NODE,   REASON_MISDIRECTED,    REASON_BAD_REQUEST,
        REASON_BAD_PATH, REASON_URI_TOO_LONG, REASON_HEADERS_TOO_BIG};
    static const enum stat_id refusals[] = {
        STAT_TLS_FAILED,         STAT_TLS_NAME_UNKNOWN, STAT_TLS_HELLO_HTTP, STAT_PEER_DENIED,
        STAT_PROXY_HEADER_FAULT, STAT_CLIENT_LIMITED,   STAT_CLIENT_DENIED};
    uint64_t sum = 0;
    for (size_t i = 0; i < proxy->worker_count; i++) {
        const struct stats *stats = &proxy->workers[i]->stats;
        for (size_t j = 0; j < ARRAY_LEN(reasons); j++) {
            sum += counter_read(&stats->answered[reasons[j]]);
        }
        for (size_t j = 0; j < ARRAY_LEN(refusals); j++) {
            sum += counter_read(&stats->values[refusals[j]]);
        }
    }
    return sum;
}

uint64_t proxy_unrouted_denials(const struct proxy *proxy)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < proxy->worker_count; i++) {
        const struct stats *stats = &proxy->workers[i]->stats;
        sum += counter_read(&stats->values[STAT_PEER_DENIED]) +
               counter_read(&stats->values[STAT_CLIENT_LIMITED]) +
               counter_read(&stats->values[STAT_CLIENT_DENIED]) +
               counter_read(&stats->refused_certificates);
    }
    return sum;
}

void proxy_collect_flows(struct proxy *proxy, const struct proxy_flow_visitor *visitor)
{
    catalog_prune_removed(&proxy->catalog);
    for (size_t worker = 0; worker < proxy->worker_count; worker++) {
        struct recorder *recorder = &proxy->workers[worker]->recorder;
        struct recorder_table *table = take_table(recorder);
        if (table == NULL) {
            continue;
        }
        for (size_t i = 0; i < table->used.entries; i++) {
            visitor->flow(visitor->ctx, &table->entries[i].flow);
            table->index[table->entries[i].id >> (64 - RECORDER_INDEX_BITS)] = NULL;
        }
        if (table->used.entries != 0) {
            visitor->flow(visitor->ctx, &table->used.overflow);
        }
        for (size_t i = 0; i < table->used.failures; i++) {
            visitor->failed(visitor->ctx, table->failures[i].key, &table->failures[i].request);
        }
        for (size_t i = 0; i < table->used.handshakes; i++) {
            visitor->handshakes(visitor->ctx, &table->handshakes[i]);
        }
        for (size_t tail = 0; tail < PROXY_TAILS_MAX; tail++) {
            visit_tail(table, tail, proxy->node_name, visitor);
        }
        for (size_t top = 0; top < PROXY_TOPS_MAX; top++) {
            if ((table->used.tops >> top & 1) != 0 &&
                table->tops[top].scope == atomic_load(&recorder->top_scopes[top])) {
                visitor->top(visitor->ctx, top, &table->tops[top].tables);
            }
        }
        memset(&table->used, 0, sizeof(table->used));
    }
}

void proxy_set_tail(struct proxy *proxy, size_t tail, const char *host, const char *namespace_)
{
    for (size_t i = 0; i < proxy->worker_count; i++) {
        struct recorder *recorder = &proxy->workers[i]->recorder;
        if (host == NULL) {
            (void)atomic_fetch_and(&recorder->tails, ~(UINT64_C(1) << tail));
            continue;
        }
        atomic_store(&recorder->tail_hosts[tail], recorder_hash(host, strlen(host)));
        atomic_store(&recorder->tail_namespaces[tail],
                     recorder_hash(namespace_, strlen(namespace_)));
        (void)atomic_fetch_or(&recorder->tails, UINT64_C(1) << tail);
    }
}

void proxy_set_top(struct proxy *proxy, size_t top, const char *scope)
{
    const uint64_t bit = UINT64_C(1) << (PROXY_TAILS_MAX + top);
    for (size_t i = 0; i < proxy->worker_count; i++) {
        struct recorder *recorder = &proxy->workers[i]->recorder;
        if (scope == NULL) {
            (void)atomic_fetch_and(&recorder->tails, ~bit);
            continue;
        }
        atomic_store(&recorder->top_scopes[top], recorder_hash(scope, strlen(scope)));
        (void)atomic_fetch_or(&recorder->tails, bit);
    }
}

void proxy_watch_handshakes(struct proxy *proxy, const uint64_t *ids, size_t count)
{
    for (size_t i = 0; i < proxy->worker_count; i++) {
        struct recorder *recorder = &proxy->workers[i]->recorder;
        for (size_t j = 0; j < count; j++) {
            atomic_store(&recorder->watched_hosts[j], ids[j]);
        }
        atomic_store(&recorder->watched_count, (uint32_t)count);
    }
}

enum flow_cause flow_failure_cause(const struct flow_failure *failure)
{
    static const enum flow_cause causes[REASON_COUNT] = {
        [REASON_MATCH_LIMIT] = FLOW_CAUSE_REQUEST,
        [REASON_NOT_IMPLEMENTED] = FLOW_CAUSE_REQUEST,
        [REASON_NOT_CACHED] = FLOW_CAUSE_REQUEST,
        [REASON_BAD_VERSION] = FLOW_CAUSE_REQUEST,
        [REASON_OVERLOAD] = FLOW_CAUSE_NODE,
        [REASON_NODE_STALE] = FLOW_CAUSE_NODE,
        [REASON_ROUTE_BLOCKED] = FLOW_CAUSE_NODE,
        [REASON_AUTH_UNAVAILABLE] = FLOW_CAUSE_SERVICE,
        [REASON_WAF_UNAVAILABLE] = FLOW_CAUSE_SERVICE,
        [REASON_QUEUE_FULL] = FLOW_CAUSE_QUEUE,
        [REASON_QUEUE_TIMEOUT] = FLOW_CAUSE_QUEUE,
        [REASON_NO_ENDPOINT] = FLOW_CAUSE_NO_ENDPOINT,
        [REASON_CONNECT_FAILED] = FLOW_CAUSE_CONNECT,
        [REASON_CONNECT_TIMEOUT] = FLOW_CAUSE_CONNECT,
        [REASON_ENDPOINT_TLS] = FLOW_CAUSE_CONNECT,
        [REASON_ENDPOINT_CERTIFICATE] = FLOW_CAUSE_CONNECT,
        [REASON_SERVER_TIMEOUT] = FLOW_CAUSE_TIMEOUT,
        [REASON_REQUEST_TIMEOUT] = FLOW_CAUSE_TIMEOUT,
        [REASON_NONE] = FLOW_CAUSE_ENDPOINT,
        [REASON_UPSTREAM_CLOSED] = FLOW_CAUSE_ENDPOINT,
        [REASON_BAD_RESPONSE] = FLOW_CAUSE_ENDPOINT,
    };
    /* Limits and access rules can be set to refuse with a 5xx status. */
    bool is_refusal =
        failure->reason != REASON_NONE && reason_row((enum reason)failure->reason)->status < 500;
    return is_refusal ? FLOW_CAUSE_REQUEST : causes[failure->reason];
}

const char *flow_reason_label(uint16_t reason)
{
    return reason_row((enum reason)reason)->label;
}

double flow_bucket_ms(size_t bucket)
{
    return (double)histogram_bounds_ns[MIN(bucket, (size_t)HISTOGRAM_BOUNDS - 1)] / 1e6;
}

void flow_failure_text(const struct flow_failure *failure, const char *endpoint, char *out,
                       size_t size)
{
    const char *text = reason_row((enum reason)failure->reason)->text;
    bool connecting = failure->reason == REASON_CONNECT_FAILED;
    enum tls_hint hint = (enum tls_hint)failure->tls_hint;
    if (hint != TLS_HINT_NONE && endpoint[0] != '\0' && !(connecting && failure->error > 0)) {
        (void)snprintf(out, size, "%s %s; %s", endpoint, tls_hint_symptom(hint),
                       tls_hint_remedy(hint));
    } else if (failure->reason == REASON_NONE) {
        (void)snprintf(out, size, "status %u from %s", failure->status,
                       endpoint[0] != '\0' ? endpoint : "an upstream service");
    } else if (endpoint[0] == '\0') {
        (void)snprintf(out, size, "%s", text);
    } else if (failure->reason == REASON_UPSTREAM_CLOSED && failure->status == 0) {
        (void)snprintf(out, size, "response aborted by %s", endpoint);
    } else if (connecting && failure->error > 0 && socket_path_of(endpoint) != NULL) {
        (void)snprintf(out, size, "cannot connect to %s: %s", endpoint,
                       socket_endpoint_error_text(failure->error));
    } else if (failure->reason == REASON_CONNECT_TIMEOUT && socket_path_of(endpoint) != NULL) {
        (void)snprintf(out, size, "%s (%s); its listen queue may be full", text, endpoint);
    } else if (connecting && failure->error == ECONNREFUSED) {
        (void)snprintf(out, size, "connection refused by %s", endpoint);
    } else if (connecting && failure->error > 0) {
        (void)snprintf(out, size, "cannot connect to %s: %s", endpoint, strerror(failure->error));
    } else {
        (void)snprintf(out, size, "%s (%s)", text, endpoint);
    }
    out[0] = (char)tolower((unsigned char)out[0]);
}
