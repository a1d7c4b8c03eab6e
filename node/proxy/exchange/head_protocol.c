/*
 * Encodes a kept request head for the other protocol; see head_protocol.h.
 */
#include "node/proxy/exchange/head_protocol.h"

#include "node/base/mem.h"
#include "node/http/h2_head.h"
#include "node/proxy/route/backend.h"

#include <string.h>

/* The fields start with :method, :path and :authority. */
static void put_as_http1(struct buf *out, struct http_fields fields, enum h1_framing framing)
{
    static const char *const after[] = {" ", " HTTP/1.1\r\nHost: ", "\r\n"};
    struct http_field field;
    for (size_t i = 0; i < ARRAY_LEN(after) && http_fields_next(&fields, &field); i++) {
        buf_printf(out, "%.*s%s", (int)field.value_len, field.value, after[i]);
    }
    while (http_fields_next(&fields, &field)) {
        http_fields_put(out, &field);
    }
    buf_printf(out, "%s\r\n", framing == H1_BODY_CHUNKED ? "Transfer-Encoding: chunked\r\n" : "");
}

/* The worker's own parsed head may still be in use, so this has another. */
static int encode(struct buf *out, const struct buf *text, bool http2)
{
    const struct h1_limits limits = {
        .head_bytes = UINT32_MAX, .field_count = WORKER_FIELDS_MAX, .target_bytes = UINT32_MAX};
    struct h1_head head = {.fields = mem_array(WORKER_FIELDS_MAX, sizeof(struct h1_field)),
                           .fields_cap = WORKER_FIELDS_MAX};
    struct h1_scan scan = {0};
    int rc = h1_parse_request(&scan, text->data, text->len, &limits, &head);
    if (rc == RC_OK) {
        const struct h1_out how = {.framing = head.framing,
                                   .content_length = head.content_length,
                                   .connection = H1_CONNECTION_SILENT,
                                   .te_trailers = head.te_trailers};
        rc = (http2 ? h2_write_request : h1_write_request)(out, &head, text->data, &how);
    }
    mem_free(head.fields);
    return rc;
}

void head_follow_protocol(struct exchange *exchange)
{
    struct worker *worker = exchange->worker;
    if (exchange->backend == NULL || exchange->head == NULL || exchange->upgrade ||
        exchange->bindings != NULL) {
        return;
    }
    worker_online(worker);
    bool http2 = backend_endpoints(exchange->backend)->policy.http2;
    if (http2 == exchange->http2) {
        return;
    }
    struct buf text;
    struct buf out;
    buf_init(&text, EXCHANGE_HEAD_MAX);
    buf_init(&out, EXCHANGE_HEAD_MAX);
    if (exchange->http2) {
        put_as_http1(&text, (struct http_fields){exchange->head->bytes, exchange->head_len},
                     exchange->framing);
    } else {
        (void)buf_put(&text, exchange->head->bytes, exchange->head_len); /* it has the same cap */
    }
    if (!text.full && encode(&out, &text, http2) == RC_OK) {
        exchange_protocol(exchange)->cancel(exchange);
        chunk_put(&worker->io.chunks, exchange->head);
        exchange->head = chunk_take(&worker->io.chunks, out.len);
        memcpy(exchange->head->bytes, out.data, out.len);
        exchange->head->end = exchange->head_len = (uint32_t)out.len;
        exchange->http2 = http2;
    }
    buf_deinit(&text);
    buf_deinit(&out);
}
