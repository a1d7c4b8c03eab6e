/*
 * Records the spans of a sampled request (docs/design/tracing.md). Each span goes to the exporter
 * when it ends. Unless a function says otherwise, the exchange must be sampled.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_TRACE_SPANS_H
#define SKEIN_NODE_PROXY_TRACE_SPANS_H

#include "node/proxy/exchange/filter.h"
#include "node/proxy/trace/trace_propagation.h"

static inline bool exchange_is_sampled(const struct exchange *exchange)
{
    return exchange->tracing == TRACING_SAMPLED;
}

/* Makes a traced exchange a sampled one, and starts its server span. parent_id may be NULL. */
void spans_start(struct exchange *exchange, const struct exchange_request *request,
                 const uint8_t *parent_id);

/* Samples a subrequest, whose head has the parent's context, if the parent is sampled. */
void spans_start_subrequest(struct exchange *exchange, const struct exchange *parent,
                            const struct http_message *request, const struct h1_out *how);

/* Runs a hook of FILTER_REQUEST. The filter gets a span if it authenticates, waits or sends a
 * subrequest. */
enum reason spans_run_filter(const struct filter_ops *ops, struct filter *filter);

/* The request is ready for its first attempt at a Backend or an owner. `how` may be NULL. */
void spans_forward(struct exchange *exchange, const struct h1_out *how);

/* The first attempt begins now, later than spans_forward. */
void spans_end_wait(struct exchange *exchange);

/* The final response head has arrived from an endpoint. */
void spans_note_status(struct exchange *exchange, uint16_t status);

/* The attempt at this endpoint is over, with a status, an error or neither. Accepts any exchange.
 */
void spans_end_attempt(struct exchange *exchange, const struct endpoint *endpoint, uint16_t status,
                       enum reason error);

/* Ends the spans of the attempt and the filter that are under way. Accepts any exchange. */
void spans_interrupt(struct exchange *exchange);

/* An owner has responded, or a tunnel begins. The exchange is traced, but need not be sampled. */
void spans_on_response(struct exchange *exchange, const struct http_message *response);

/* Ends all spans. The exchange is no longer sampled. */
void spans_end(struct exchange *exchange);

/* Takes a traced exchange out of its trace, without exporting anything. */
void spans_cancel(struct exchange *exchange);

#endif
