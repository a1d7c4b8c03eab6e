/*
 * Maps span records to OTLP messages, following the stable semantic conventions for HTTP spans.
 */
#include "node/proxy/trace/span_encode.h"

#include "node/base/endpoint_addr.h"
#include "node/base/mem.h"
#include "node/base/uninitialized.h"
#include "node/base/url.h"
#include "node/http/grpc.h"
#include "node/http/uri.h"
#include "node/proxy/base/stats.h"
#include "proto/codec/utf8.h"
#include "proto/otlp.pb-c.h"

#include <ctype.h>
#include <stdio.h>

enum {
    KIND_INTERNAL = 1,
    KIND_SERVER = 2,
    KIND_CLIENT = 3,
    STATUS_ERROR = 2,
    FLAG_KNOWS_REMOTE = 0x100,
    FLAG_PARENT_IS_REMOTE = 0x200,
};

typedef ProtobufCBinaryData span_bytes;

#define LITERAL(text) ((span_bytes){sizeof(text) - 1, unconst(text)})

/* The packed attributes of a span, with room for the rest of it. */
struct span_attributes {
    struct span_cache *cache;
    size_t len;
    uint8_t packed[SPAN_ENCODED_MAX];
};

/* A span while it is being built, with room for the values that are not in its record. */
struct span_builder {
    const struct span_record *record;
    span_bytes texts[SPAN_TEXTS];
    Otlp__Span span;
    Otlp__Status status;
    struct span_attributes attributes;
    char name[2 * SPAN_TEXT_MAX + 1];
    char url[3 * SPAN_TARGET_MAX]; /* url.query or url.full */
    char client[ADDR_TEXT_MAX];
    char status_text[8];
};

static span_bytes bytes_of(const void *data, size_t len)
{
    return (span_bytes){len, unconst(data)};
}

static span_bytes text_of(const char *text)
{
    return bytes_of(text, strlen(text));
}

static size_t append(char *out, size_t at, span_bytes text)
{
    memcpy(out + at, text.data, text.len);
    return at + text.len;
}

/* ---- attributes ---- */

/* An empty text selects the number. */
static Otlp__AnyValue value_of(span_bytes text, int64_t number)
{
    Otlp__AnyValue value = OTLP__ANY_VALUE__INIT;
    value.has_string_value = text.len != 0;
    value.string_value = text;
    value.has_int_value = text.len == 0;
    value.int_value = number;
    return value;
}

static size_t pack_attribute(span_bytes key, span_bytes text, int64_t number, uint8_t *out)
{
    Otlp__AnyValue value = value_of(text, number);
    Otlp__KeyValue pair = {PROTOBUF_C_MESSAGE_INIT(&otlp__key_value__descriptor), key, &value};
    Otlp__SpanAttribute attribute = {PROTOBUF_C_MESSAGE_INIT(&otlp__span_attribute__descriptor),
                                     &pair};
    return otlp__span_attribute__pack(&attribute, out);
}

/* The hash reads only both ends of the text. A collision costs no more than a miss. */
static struct span_cache_entry *find_entry(struct span_cache *cache, span_bytes key,
                                           span_bytes text, int64_t number)
{
    const uint64_t odd = UINT64_C(0x9e3779b97f4a7c15);
    uint64_t first = text.len != 0 ? text.data[text.len - 1] : 0;
    uint64_t last = 0;
    if (text.len >= sizeof(first)) {
        memcpy(&first, text.data, sizeof(first));
        memcpy(&last, text.data + text.len - sizeof(last), sizeof(last));
    }
    uint64_t hash = (((uintptr_t)key.data + (uint64_t)number) * odd ^ first) * odd;
    hash = (hash ^ hash >> 32 ^ last) * odd;
    return &cache->entries[hash / (UINT64_MAX / SPAN_CACHE_ENTRIES + 1)];
}

/* A key always has the same type. For a text, `number` is its length. */
static void add_attribute(struct span_attributes *attributes, span_bytes key, span_bytes text,
                          int64_t number)
{
    struct span_cache_entry *entry = find_entry(attributes->cache, key, text, number);
    uint8_t *out = attributes->packed + attributes->len;
    if (entry->key == key.data && entry->number == number &&
        memcmp(entry->packed + entry->len - text.len, text.data, text.len) == 0) {
        memcpy(out, entry->packed, entry->len);
        attributes->len += entry->len;
        return;
    }
    size_t len = pack_attribute(key, text, number, out);
    attributes->len += len;
    if (len <= sizeof(entry->packed)) {
        entry->key = key.data;
        entry->number = number;
        entry->len = (uint8_t)len;
        memcpy(entry->packed, out, len);
    }
}

static void add_text(struct span_attributes *attributes, span_bytes key, span_bytes text)
{
    if (text.len != 0) {
        add_attribute(attributes, key, text, (int64_t)text.len);
    }
}

static void add_number(struct span_attributes *attributes, span_bytes key, int64_t number)
{
    add_attribute(attributes, key, LITERAL(""), number);
}

/* A collector refuses the whole batch for one string that is not UTF-8. */
static void clean_text(char *text, size_t len)
{
    for (size_t at = 0; at < len;) {
        size_t size = utf8_char_len(text + at, len - at);
        if (size == 0 || utf8_is_control(utf8_decode(text + at, size))) {
            size = MAX(size, (size_t)1);
            memset(text + at, '?', size);
        }
        at += size;
    }
}

static void read_texts(struct span_record *record, span_bytes texts[SPAN_TEXTS])
{
    size_t len = 0;
    for (size_t i = 0; i < SPAN_TEXTS; i++) {
        texts[i] = bytes_of(record->texts + len, record->lens[i]);
        len += record->lens[i];
    }
    uint8_t unusual = 0;
    for (size_t i = 0; i < len; i++) {
        unusual |= (uint8_t)(record->texts[i] - ' ') > '~' - ' ';
    }
    for (size_t i = 0; unusual != 0 && i < SPAN_TEXTS; i++) {
        clean_text((char *)texts[i].data, texts[i].len);
    }
}

/* The signatures that the conventions name, and the credentials of OAuth, in any spelling. */
static bool is_secret_parameter(const void *arg UNUSED, const char *text, size_t len)
{
    static const char names[] =
        " awsaccesskeyid signature sig x-amz-credential x-amz-signature x-amz-security-token"
        " x-goog-signature access_token id_token id_token_hint refresh_token client_secret code"
        " password ";
    char word[64] = " ";
    size_t name_len = 0;
    if (uri_decode(text, len, false, word + 1, sizeof(word) - 3, &name_len) != RC_OK ||
        memchr(word + 1, ' ', name_len) != NULL) {
        return false;
    }
    word[1 + name_len] = ' ';
    word[2 + name_len] = '\0';
    return strcasestr(names, word) != NULL;
}

/* The worker has already masked the credentials of routes. A parameter can also follow a semicolon
 * or be part of another one's value, as in next=/app?code=1. The query at most triples. */
static span_bytes redact_query(span_bytes query, char *out)
{
    static const struct url_mask mask = {is_secret_parameter, NULL, "REDACTED"};
    return bytes_of(out, url_mask_parameters(&mask, (const char *)query.data, query.len, out));
}

/* Adds what all HTTP spans have. Returns the method as a span's name has it. */
static span_bytes add_http(struct span_builder *builder)
{
    const struct span_record *record = builder->record;
    struct span_attributes *attributes = &builder->attributes;
    span_bytes method = builder->texts[SPAN_TEXT_METHOD];
    add_text(attributes, LITERAL("http.request.method"),
             record->is_known_method ? method : LITERAL("_OTHER"));
    if (!record->is_known_method) {
        add_text(attributes, LITERAL("http.request.method_original"), method);
    }
    if (record->status != 0) {
        add_number(attributes, LITERAL("http.response.status_code"), record->status);
    }
    if (record->is_grpc) {
        add_number(attributes, LITERAL("rpc.grpc.status_code"), record->grpc_status);
    }
    add_text(attributes, LITERAL("network.protocol.version"),
             record->version == HTTP_3     ? LITERAL("3")
             : record->version == HTTP_2   ? LITERAL("2")
             : record->version == HTTP_1_0 ? LITERAL("1.0")
                                           : LITERAL("1.1"));
    if (record->port != 0) {
        add_number(attributes, LITERAL("server.port"), record->port);
    }
    return record->is_known_method ? method : LITERAL("HTTP");
}

static span_bytes without_brackets(span_bytes host)
{
    bool has_brackets = host.len > 2 && host.data[0] == '[' && host.data[host.len - 1] == ']';
    return has_brackets ? bytes_of(host.data + 1, host.len - 2) : host;
}

static void describe_server(struct span_builder *builder)
{
    const struct span_record *record = builder->record;
    const span_bytes *texts = builder->texts;
    struct span_attributes *attributes = &builder->attributes;
    size_t name_len = append(builder->name, 0, add_http(builder));
    if (texts[SPAN_TEXT_NAME].len != 0) {
        builder->name[name_len] = ' ';
        name_len = append(builder->name, name_len + 1, texts[SPAN_TEXT_NAME]);
    }
    builder->span.name = bytes_of(builder->name, name_len);
    builder->span.kind = KIND_SERVER;
    builder->span.flags |= record->has_parent ? FLAG_PARENT_IS_REMOTE : 0;

    span_bytes target = texts[SPAN_TEXT_TARGET];
    const uint8_t *mark = memchr(target.data, '?', target.len);
    size_t path_len = mark != NULL ? (size_t)(mark - target.data) : target.len;
    add_text(attributes, LITERAL("url.scheme"),
             record->is_secure ? LITERAL("https") : LITERAL("http"));
    add_text(attributes, LITERAL("url.path"),
             path_len != 0 ? bytes_of(target.data, path_len) : LITERAL("/"));
    if (mark != NULL) {
        add_text(attributes, LITERAL("url.query"),
                 redact_query(bytes_of(mark + 1, target.len - path_len - 1), builder->url));
    }
    add_text(attributes, LITERAL("server.address"), without_brackets(texts[SPAN_TEXT_HOST]));
    add_text(attributes, LITERAL("client.address"),
             record->client.sa.sa_family != AF_UNSPEC
                 ? text_of(addr_format_ip(&record->client, builder->client))
                 : texts[SPAN_TEXT_PEER]);
    add_text(attributes, LITERAL("network.peer.address"), texts[SPAN_TEXT_PEER]);
    add_text(attributes, LITERAL("user_agent.original"), texts[SPAN_TEXT_AGENT]);
    add_text(attributes, LITERAL("http.route"), texts[SPAN_TEXT_ROUTE]);
    add_text(attributes, LITERAL("skein.forwarded_by"), texts[SPAN_TEXT_FORWARDER]);
    add_text(attributes, LITERAL("skein.route"), texts[SPAN_TEXT_NAME]);
}

static void describe_client(struct span_builder *builder)
{
    const struct span_record *record = builder->record;
    const span_bytes *texts = builder->texts;
    struct span_attributes *attributes = &builder->attributes;
    span_bytes method = add_http(builder);
    builder->span.name = record->type == SPAN_HOP ? LITERAL("forward") : method;
    builder->span.kind = KIND_CLIENT;

    span_bytes endpoint = texts[SPAN_TEXT_PEER];
    const uint8_t *colon = memrchr(endpoint.data, ':', endpoint.len);
    size_t address_len = colon != NULL ? (size_t)(colon - endpoint.data) : endpoint.len;
    span_bytes address = without_brackets(bytes_of(endpoint.data, address_len));
    size_t scheme_len = strlen(SOCKET_SCHEME);
    if (record->port == 0 && endpoint.len > scheme_len) {
        address = bytes_of(endpoint.data + scheme_len, endpoint.len - scheme_len);
        endpoint = LITERAL(SOCKET_HOST);
    }
    add_text(attributes, LITERAL("server.address"), address);
    size_t len =
        append(builder->url, 0, record->is_secure ? LITERAL("https://") : LITERAL("http://"));
    len = append(builder->url, len, endpoint);
    len = append(builder->url, len, texts[SPAN_TEXT_TARGET]);
    add_text(attributes, LITERAL("url.full"), bytes_of(builder->url, len));
    if (record->resend_count != 0) {
        add_number(attributes, LITERAL("http.request.resend_count"), record->resend_count);
    }
    add_text(attributes, LITERAL("skein.backend"), texts[SPAN_TEXT_NAME]);
}

/* ---- the outcome ---- */

/* Returns the value of error.type, or NULL if the span has not failed. */
static const char *error_type(struct span_builder *builder)
{
    const struct span_record *record = builder->record;
    /* A hop follows the server's rules, so that a trace has the same errors on every node. */
    bool is_server = record->type == SPAN_SERVER || record->type == SPAN_HOP;
    if (record->has_failed) {
        return reason_row((enum reason)record->reason)->label;
    }
    if (record->status >= (is_server ? 500 : 400)) {
        (void)snprintf(builder->status_text, sizeof(builder->status_text), "%u", record->status);
        return builder->status_text;
    }
    if (record->is_grpc && !record->is_cancelled &&
        (is_server ? grpc_is_server_error(record->grpc_status) : record->grpc_status != GRPC_OK)) {
        return grpc_status_name((enum grpc_status)record->grpc_status);
    }
    return NULL;
}

static void describe_outcome(struct span_builder *builder)
{
    const struct span_record *record = builder->record;
    const struct reason_row *reason =
        record->reason != REASON_NONE ? reason_row((enum reason)record->reason) : NULL;
    if (reason != NULL || record->is_cancelled) {
        add_text(&builder->attributes, LITERAL("skein.reason"),
                 reason != NULL ? text_of(reason->label) : LITERAL("cancelled"));
    }
    const char *type = error_type(builder);
    if (type != NULL) {
        add_text(&builder->attributes, LITERAL("error.type"), text_of(type));
        builder->status = (Otlp__Status)OTLP__STATUS__INIT;
        builder->status.code = STATUS_ERROR;
        builder->status.message = reason != NULL ? unconst(reason->text) : NULL;
        builder->span.status = &builder->status;
    }
}

/* ---- messages ---- */

static void pack(const ProtobufCMessage *message, size_t size_max, struct buf *out)
{
    char *at = buf_reserve(out, size_max);
    ASSERT(at != NULL);
    buf_grow(out, protobuf_c_message_pack(message, (uint8_t *)at));
}

static void pack_measured(const ProtobufCMessage *message, struct buf *out)
{
    pack(message, protobuf_c_message_get_packed_size(message), out);
}

void span_encode(struct span_cache *cache, struct span_record *record, uint64_t clock_offset_ns,
                 struct buf *spans)
{
    struct span_builder builder UNINITIALIZED;
    Otlp__Span *span = &builder.span;
    builder.record = record;
    builder.attributes.cache = cache;
    builder.attributes.len = 0;
    read_texts(record, builder.texts);
    *span = (Otlp__Span)OTLP__SPAN__INIT;
    span->trace_id = bytes_of(record->context.trace_id, TRACE_ID_BYTES);
    span->span_id = bytes_of(record->context.span_id, SPAN_ID_BYTES);
    span->trace_state = builder.texts[SPAN_TEXT_STATE];
    span->has_trace_state = span->trace_state.len != 0;
    span->parent_span_id = bytes_of(record->parent_id, SPAN_ID_BYTES);
    span->has_parent_span_id = record->has_parent;
    span->start_time_unix_nano = record->start_ns + clock_offset_ns;
    span->end_time_unix_nano = record->end_ns + clock_offset_ns;
    span->flags = record->context.flags | FLAG_KNOWS_REMOTE;
    if (record->type == SPAN_SERVER) {
        describe_server(&builder);
    } else if (record->type == SPAN_FILTER) {
        span->name = builder.texts[SPAN_TEXT_NAME];
        span->kind = KIND_INTERNAL;
    } else {
        describe_client(&builder);
    }
    describe_outcome(&builder);
    struct span_attributes *attributes = &builder.attributes;
    Otlp__ScopeSpans wrapper = OTLP__SCOPE_SPANS__INIT;
    wrapper.has_span = true;
    wrapper.span.data = attributes->packed;
    wrapper.span.len =
        attributes->len + otlp__span__pack(span, attributes->packed + attributes->len);
    pack(&wrapper.base, SPAN_ENCODED_MAX, spans);
}

void span_encode_scope(struct buf *spans)
{
    Otlp__InstrumentationScope scope = OTLP__INSTRUMENTATION_SCOPE__INIT;
    scope.name = unconst("skein");
    scope.version = unconst(SKEIN_VERSION);
    Otlp__ScopeSpans wrapper = OTLP__SCOPE_SPANS__INIT;
    wrapper.scope = &scope;
    pack_measured(&wrapper.base, spans);
}

static void put_resource_attribute(const char *key, const char *text, struct buf *out)
{
    if (key == NULL || text == NULL || text[0] == '\0') {
        return;
    }
    Otlp__AnyValue value = value_of(text_of(text), 0);
    Otlp__KeyValue pair = {PROTOBUF_C_MESSAGE_INIT(&otlp__key_value__descriptor), text_of(key),
                           &value};
    Otlp__ResourceAttribute attribute = {
        PROTOBUF_C_MESSAGE_INIT(&otlp__resource_attribute__descriptor), &pair};
    pack_measured(&attribute.base, out);
}

void span_encode_resource(const Skein__Tracing *spec, const char *node, struct buf *out)
{
    put_resource_attribute("service.name",
                           spec->service_name != NULL ? spec->service_name : "skein", out);
    put_resource_attribute("service.instance.id", node, out);
    put_resource_attribute("service.version", SKEIN_VERSION, out);
    for (size_t i = 0; i < spec->n_attributes; i++) {
        put_resource_attribute(spec->attributes[i]->key, spec->attributes[i]->value, out);
    }
}

void span_encode_request(const struct buf *resource, const struct buf *spans, struct buf *out)
{
    Otlp__ResourceSpans resource_spans = OTLP__RESOURCE_SPANS__INIT;
    resource_spans.resource = bytes_of(resource->data, resource->len);
    resource_spans.scope_spans = bytes_of(spans->data, spans->len);
    Otlp__ExportRequest request = OTLP__EXPORT_REQUEST__INIT;
    request.resource_spans = &resource_spans;
    pack_measured(&request.base, out);
}

void span_decode_response(const char *body, size_t len, size_t sent,
                          struct span_rejection *ret_rejection)
{
    *ret_rejection = (struct span_rejection){0};
    Otlp__ExportResponse *response =
        len != 0 ? otlp__export_response__unpack(NULL, len, (const uint8_t *)body) : NULL;
    if (response == NULL) {
        size_t at = 0;
        while (at < len && isspace((unsigned char)body[at])) {
            at++;
        }
        ret_rejection->is_web_page = at < len && body[at] == '<';
        ret_rejection->count = ret_rejection->is_web_page ? sent : 0;
        return;
    }
    const Otlp__PartialSuccess *partial = response->partial_success;
    if (partial != NULL && partial->rejected_spans > 0) {
        ret_rejection->count = (size_t)MIN((uint64_t)partial->rejected_spans, (uint64_t)sent);
        for (size_t i = 0; i < MIN(partial->error_message.len, (size_t)SPAN_MESSAGE_MAX); i++) {
            uint8_t byte = partial->error_message.data[i];
            ret_rejection->message[i] = (char)(byte >= ' ' && byte <= '~' ? byte : '?');
        }
    }
    otlp__export_response__free_unpacked(response, NULL);
}
