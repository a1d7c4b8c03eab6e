/*
 * Carries a request's trace context to endpoints, subrequests and the owner, whether or not it is
 * sampled (docs/design/tracing.md). Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_TRACE_TRACE_PROPAGATION_H
#define SKEIN_NODE_PROXY_TRACE_TRACE_PROPAGATION_H

#include "node/proxy/exchange/exchange.h"

/* Nodes talk to each other in Keep-Alive, which no node passes on and older ones ignore. */
#define TRACE_HOP_PREFIX "Keep-Alive: trace="
#define TRACE_DECLINED   "untraced"

enum { TRACE_HOP_LINE_MAX = sizeof(TRACE_HOP_PREFIX "\r\n") + TRACEPARENT_LEN };

static inline bool exchange_is_traced(const struct exchange *exchange)
{
    return exchange->tracing >= TRACING_UNSAMPLED;
}

/* Fills a trace ID or span ID with random bytes that are not all zero. */
static inline void trace_id_randomize(struct worker *worker, uint8_t *id, size_t len)
{
    for (size_t at = 0; at < len; at += sizeof(uint64_t)) {
        uint64_t number = rng_next(&worker->io.rng);
        number += number == 0;
        memcpy(id + at, &number, sizeof(number));
    }
}

/* Returns false unless a non-owner has forwarded the request with its context. */
bool trace_read_hop(const struct exchange_request *request, struct trace_context *ret_context);
/* Writes that field line for the owner, and returns its length. */
size_t trace_write_hop(const struct exchange *exchange, char out[TRACE_HOP_LINE_MAX]);
/* Returns whether the owner's response says that the route is not traced. */
bool trace_is_declined(const struct http_message *response);

/* Replaces the trace headers of a request, and those in `added`, by the exchange's context. */
void trace_put_headers(const struct exchange *exchange, const struct http_message *request,
                       struct buf *added);

/* Gives the next attempt a span ID of its own, also in the head that is already encoded. */
void trace_renew_span_id(struct exchange *exchange);

#endif
