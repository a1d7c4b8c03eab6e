/* unit: node_proxy */
/*
 * The trace headers of a request head: what is passed on is valid and means the same. The input is
 * also a span's texts, which must encode as UTF-8, and a collector's response.
 */
#include "tests/fuzz/support/target.h"

#include "node/base/endpoint_addr.h"
#include "node/base/mem.h"
#include "node/proxy/trace/span_encode.h"
#include "proto/codec/utf8.h"
#include "proto/otlp.pb-c.h"

#include <string.h>

enum { FIELDS = 64, HEAD_BYTES = 32768 };

static bool parse(const char *bytes, size_t len, struct h1_head *head, struct h1_field *fields)
{
    static const struct h1_limits limits = {HEAD_BYTES, FIELDS, 1024};
    struct h1_scan scan = {0};
    h1_head_init(head, fields, FIELDS);
    return h1_parse_request(&scan, bytes, len, &limits, head) == RC_OK;
}

static void check_headers(const char *bytes, size_t len)
{
    struct h1_field fields[FIELDS];
    struct h1_head head;
    struct http_message request = {.head = &head, .bytes = bytes};
    struct trace_headers first, second;
    if (len > HEAD_BYTES / 2 || !parse(bytes, len, &head, fields)) {
        return;
    }
    trace_headers_read(&request, &first);
    if (!first.has_parent) {
        ASSERT(!first.has_state);
        return;
    }
    char parent[TRACEPARENT_LEN];
    traceparent_format(&first.parent, parent);
    ASSERT(memmem(bytes, len, parent + 2, TRACEPARENT_LEN - 4) != NULL);
    struct buf out;
    buf_init(&out, HEAD_BYTES);
    (void)buf_printf(&out, "GET / HTTP/1.1\r\nHost: a\r\ntraceparent: %.*s\r\n", TRACEPARENT_LEN,
                     parent);
    for (uint32_t i = 0; i < head.field_count; i++) {
        fields[i].hop = false;
    }
    tracestate_put(&request, &out);
    size_t before = out.len;
    trace_headers_drop(&request);
    tracestate_put(&request, &out);
    ASSERT(out.len == before);
    (void)buf_puts(&out, "\r\n");
    ASSERT(parse(out.data, out.len, &head, fields));
    request.bytes = out.data;
    trace_headers_read(&request, &second);
    ASSERT(second.has_parent && second.has_state == first.has_state);
    ASSERT(memcmp(&first.parent, &second.parent, sizeof(first.parent)) == 0);
    buf_deinit(&out);
}

static void check_text(ProtobufCBinaryData text)
{
    ASSERT(text.len == 0 || utf8_is_valid((const char *)text.data, text.len));
}

/* Our Span does not declare its attributes. The field's data starts with its length. */
static void check_attribute(const ProtobufCMessageUnknownField *field)
{
    size_t skip = (field->data[0] & 0x80) != 0 ? 2 : 1;
    Otlp__KeyValue *pair = otlp__key_value__unpack(NULL, field->len - skip, field->data + skip);
    ASSERT(pair != NULL);
    check_text(pair->value->string_value);
    otlp__key_value__free_unpacked(pair, NULL);
}

static void check_span(const uint8_t *data, size_t size, enum span_type type)
{
    struct span_record *record = mem_new(sizeof(*record) + SPAN_TEXTS_BYTES_MAX);
    record->type = (uint8_t)type;
    record->status = (uint16_t)(size % 1000);
    /* Only the record of a Unix socket has no port. */
    size_t scheme_len = strlen(SOCKET_SCHEME);
    record->port = size >= scheme_len && memcmp(data, SOCKET_SCHEME, scheme_len) == 0 ? 0 : 80;
    for (size_t i = 0, at = 0; i < SPAN_TEXTS; at += record->lens[i++]) {
        size_t max = i == SPAN_TEXT_TARGET ? SPAN_TARGET_MAX : SPAN_TEXT_MAX;
        record->lens[i] = (uint16_t)MIN(size, max);
        memcpy(record->texts + at, data, record->lens[i]);
    }
    static struct span_cache cache; /* it outlives the input, so that a wrong hit shows */
    static struct span_cache empty;
    struct buf out, fresh;
    buf_init(&out, SPAN_ENCODED_MAX);
    buf_init(&fresh, SPAN_ENCODED_MAX);
    memset(&empty, 0, sizeof(empty));
    span_encode(&cache, record, 0, &out);
    span_encode(&empty, record, 0, &fresh);
    ASSERT(out.len == fresh.len && memcmp(out.data, fresh.data, out.len) == 0);
    Otlp__ScopeSpans *spans = otlp__scope_spans__unpack(NULL, out.len, (uint8_t *)out.data);
    ASSERT(spans != NULL);
    Otlp__Span *span = otlp__span__unpack(NULL, spans->span.len, spans->span.data);
    ASSERT(span != NULL && span->base.n_unknown_fields != 0);
    check_text(span->name);
    check_text(span->trace_state);
    for (size_t i = 0; i < span->base.n_unknown_fields; i++) {
        check_attribute(&span->base.unknown_fields[i]);
    }
    otlp__span__free_unpacked(span, NULL);
    otlp__scope_spans__free_unpacked(spans, NULL);
    buf_deinit(&out);
    buf_deinit(&fresh);
    mem_free(record);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    check_headers((const char *)data, size);
    check_span(data, size, SPAN_SERVER);
    check_span(data, size, SPAN_ATTEMPT);
    struct span_rejection rejection;
    span_decode_response((const char *)data, size, 10, &rejection);
    ASSERT(rejection.count <= 10 &&
           h1_is_field_value(rejection.message, strlen(rejection.message)));
    return 0;
}
