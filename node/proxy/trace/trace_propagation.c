/*
 * Writes traceparent for endpoints, and its counterpart between nodes.
 */
#include "node/proxy/trace/trace_propagation.h"

#define PARENT_PREFIX "traceparent: "
#define HOP_PARAMETER "trace="

_Static_assert(sizeof(PARENT_PREFIX) <= sizeof(TRACE_HOP_PREFIX), "one buffer holds either line");

static size_t write_line(const char *prefix, const struct trace_context *context, char *out)
{
    size_t len = strlen(prefix);
    memcpy(out, prefix, len + 1);
    traceparent_format(context, out + len);
    len += TRACEPARENT_LEN;
    out[len++] = '\r';
    out[len++] = '\n';
    return len;
}

bool trace_read_hop(const struct exchange_request *request, struct trace_context *ret_context)
{
    const struct h1_head *head = request->message.head;
    const size_t skip = strlen(HOP_PARAMETER);
    if (request->arrival != ARRIVED_NOTED) {
        return false;
    }
    for (const struct h1_field *field = h1_find(head, H1_KEEP_ALIVE); field != NULL;
         field = h1_find_next(head, field)) {
        const char *value = request->message.bytes + field->value.off;
        if (field->value.len > skip && memcmp(value, HOP_PARAMETER, skip) == 0) {
            return traceparent_parse(value + skip, field->value.len - skip, ret_context);
        }
    }
    return false;
}

size_t trace_write_hop(const struct exchange *exchange, char out[TRACE_HOP_LINE_MAX])
{
    return write_line(TRACE_HOP_PREFIX, &exchange->traced.context, out);
}

bool trace_is_declined(const struct http_message *response)
{
    for (const struct h1_field *field = h1_find(response->head, H1_KEEP_ALIVE); field != NULL;
         field = h1_find_next(response->head, field)) {
        if (h1_list_has(response->bytes + field->value.off, field->value.len, TRACE_DECLINED)) {
            return true;
        }
    }
    return false;
}

void trace_put_headers(const struct exchange *exchange, const struct http_message *request,
                       struct buf *added)
{
    char line[TRACE_HOP_LINE_MAX];
    if (added->len != 0) {
        http_fields_remove(added, "traceparent", strlen("traceparent"), false);
    }
    (void)buf_put(added, line, write_line(PARENT_PREFIX, &exchange->traced.context, line));
    if (exchange->traced.keeps_state) {
        tracestate_put(request, added);
    }
    if (exchange->traced.has_headers) {
        trace_headers_drop(request);
    }
}

void trace_renew_span_id(struct exchange *exchange)
{
    /* The search includes the line break before the name, which no client can put into a value. */
    const char *prefix = exchange->forwarded ? TRACE_HOP_PREFIX : PARENT_PREFIX;
    char line[1 + TRACE_HOP_LINE_MAX] = "\n";
    size_t len = write_line(prefix, &exchange->traced.context, line + 1);
    char *found = exchange->head != NULL
                      ? memmem(exchange->head->bytes, exchange->head_len, line, 1 + len)
                      : NULL;
    trace_id_randomize(exchange->worker, exchange->traced.context.span_id, SPAN_ID_BYTES);
    if (found != NULL) { /* only a connection that is being abandoned can share the chunk */
        traceparent_format(&exchange->traced.context, found + 1 + strlen(prefix));
    }
}
