/*
 * Reads and writes the headers of W3C Trace Context, level 2. Pure; thread: any.
 */
#ifndef SKEIN_NODE_HTTP_TRACE_CONTEXT_H
#define SKEIN_NODE_HTTP_TRACE_CONTEXT_H

#include "node/http/message.h"

enum {
    TRACE_ID_BYTES = 16,
    SPAN_ID_BYTES = 8,
    TRACEPARENT_LEN = 55,
    TRACE_FLAG_SAMPLED = 1,
    TRACE_FLAG_RANDOM = 2,
};

struct trace_context {
    uint8_t trace_id[TRACE_ID_BYTES];
    uint8_t span_id[SPAN_ID_BYTES];
    uint8_t flags; /* only the two above */
};

/* What a request says about its trace. */
struct trace_headers {
    bool is_present; /* it has a traceparent or tracestate, valid or not */
    bool has_parent; /* it has exactly one traceparent, which is valid */
    bool has_state;  /* with has_parent: its tracestate is valid and not empty */
    struct trace_context parent;
};

/* Writes 2 * len lower-case digits, without a NUL. */
void trace_id_format(const uint8_t *id, size_t len, char *out);

/* A later version is read as far as version 00 defines it. */
bool traceparent_parse(const char *text, size_t len, struct trace_context *ret_context);
/* Writes version 00, without a NUL. */
void traceparent_format(const struct trace_context *context, char out[TRACEPARENT_LEN]);

void trace_headers_read(const struct http_message *request, struct trace_headers *ret_headers);

/* Appends the request's tracestate lines to a field list as one field. Lines that are empty,
 * dropped or hop-by-hop are left out, and so is a field without any. */
void tracestate_put(const struct http_message *request, struct buf *list);

/* Marks every traceparent and tracestate of the request as dropped. */
void trace_headers_drop(const struct http_message *request);

#endif
