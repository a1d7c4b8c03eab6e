/*
 * The part of an exchange that belongs to tracing. trace_propagation.h and spans.h work on it.
 */
#ifndef SKEIN_NODE_PROXY_TRACE_EXCHANGE_TRACING_H
#define SKEIN_NODE_PROXY_TRACE_EXCHANGE_TRACING_H

#include "node/http/trace_context.h"

enum tracing_mode {
    TRACING_OFF = 0,
    TRACING_DECLINED, /* the route is not traced, and a non-owner must learn of that */
    TRACING_UNSAMPLED,
    TRACING_SAMPLED,
};

/* Valid from TRACING_UNSAMPLED on. */
struct exchange_tracing {
    struct trace_context context; /* what the next attempt sends, so the span ID is the attempt's */
    bool has_headers;             /* the client sent trace headers, valid or not */
    bool keeps_state;             /* its tracestate is passed on */
    struct chunk *spans;          /* with TRACING_SAMPLED: what spans.c keeps */
};

#endif
