/*
 * Keeps what the spans of an exchange need in a pooled chunk, and turns it into span records.
 */
#include "node/proxy/trace/spans.h"

#include "node/proxy/exchange/exchange_forward.h"
#include "node/proxy/exchange/exchange_grpc.h"
#include "node/proxy/exchange/suspension.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/trace/span_export.h"
#include "node/proxy/worker/proxy_int.h"

struct span_draft {
    uint8_t span_id[SPAN_ID_BYTES]; /* the parent of the attempts */
    uint8_t parent_id[SPAN_ID_BYTES];
    uint8_t filter_id[SPAN_ID_BYTES];
    const char *filter_name; /* NULL: no filter's span is open */
    uint64_t start_ns;
    uint64_t filter_ns;
    uint64_t ready_ns;      /* no later attempt starts before this */
    struct chunk *out_path; /* the path for the endpoint, if it differs from the client's */
    uint16_t status;        /* of the endpoint's final response */
    uint16_t attempts;
    uint16_t port;
    uint8_t version;
    bool has_parent;
    bool is_known_method;
    bool is_secure;
    bool has_tried_owner;
    bool keeps_filter; /* the open filter's span has waited or has a child */
    struct access_text texts[SPAN_TEXTS];
    char bytes[];
};

static struct span_draft *draft_of(const struct exchange *exchange)
{
    return (void *)exchange->traced.spans->bytes;
}

static struct access_text text_of(const char *text, size_t len)
{
    return (struct access_text){text, MIN(len, (size_t)SPAN_TEXT_MAX)};
}

static struct access_text name_of(const char *name)
{
    return text_of(name, strlen(name));
}

static struct access_text without_query(const char *target, size_t len)
{
    const char *mark = memchr(target, '?', len);
    return (struct access_text){
        target, MIN(mark != NULL ? (size_t)(mark - target) : len, (size_t)SPAN_TARGET_MAX)};
}

static size_t total_len(const struct access_text texts[SPAN_TEXTS])
{
    size_t len = 0;
    for (size_t i = 0; i < SPAN_TEXTS; i++) {
        len += texts[i].len;
    }
    return len;
}

/* Adds the trace, the parent, the texts and their redaction. */
static void export_span(const struct exchange *exchange, const struct span_record *fields,
                        const uint8_t *span_id, const struct access_text texts[SPAN_TEXTS])
{
    struct worker *worker = exchange->worker;
    const struct span_draft *draft = draft_of(exchange);
    struct span_record *record = span_reserve(worker->proxy->spans, worker->io.idx,
                                              exchange_tenant(exchange), total_len(texts));
    if (record == NULL) {
        return;
    }
    *record = *fields;
    record->context = exchange->traced.context;
    record->end_ns = MAX(fields->end_ns, fields->start_ns);
    record->is_known_method = draft->is_known_method;
    record->has_parent = fields->type != SPAN_SERVER || draft->has_parent;
    memcpy(record->context.span_id, span_id, SPAN_ID_BYTES);
    memcpy(record->parent_id, fields->type == SPAN_SERVER ? draft->parent_id : draft->span_id,
           SPAN_ID_BYTES);
    size_t len = 0;
    for (size_t i = 0; i < SPAN_TEXTS; i++) {
        record->lens[i] = (uint16_t)texts[i].len;
        if (texts[i].len != 0) {
            memcpy(record->texts + len, texts[i].at, texts[i].len);
            len += texts[i].len;
        }
    }
    len -= texts[SPAN_TEXT_TARGET].len;
    record->lens[SPAN_TEXT_TARGET] =
        (uint16_t)access_redact_url(exchange->host != NULL ? &exchange->host->rules : NULL,
                                    record->texts + len, texts[SPAN_TEXT_TARGET].len);
    span_commit(worker->proxy->spans, worker->io.idx, record, len + record->lens[SPAN_TEXT_TARGET]);
}

/* ---- the start ---- */

/* Adds the method and the target to the texts, and copies them all. */
static struct span_draft *draft_new(struct exchange *exchange, const struct http_message *request,
                                    struct access_text texts[SPAN_TEXTS])
{
    const struct h1_head *head = request->head;
    size_t target_len = head->path.len + (head->has_query ? 1U + head->query.len : 0U);
    texts[SPAN_TEXT_METHOD] = text_of(request->bytes + head->method.off, head->method.len);
    texts[SPAN_TEXT_TARGET] = (struct access_text){request->bytes + head->path.off,
                                                   MIN(target_len, (size_t)SPAN_TARGET_MAX)};
    exchange->traced.spans =
        chunk_take(&exchange->worker->io.chunks, sizeof(struct span_draft) + total_len(texts));
    exchange->tracing = TRACING_SAMPLED;
    struct span_draft *draft = draft_of(exchange);
    memset(draft, 0, offsetof(struct span_draft, texts));
    draft->is_known_method = head->method_id != H1_METHOD_OTHER;
    char *at = draft->bytes;
    for (size_t i = 0; i < SPAN_TEXTS; i++) {
        draft->texts[i] = (struct access_text){at, texts[i].len};
        if (texts[i].len != 0) {
            memcpy(at, texts[i].at, texts[i].len);
            at += texts[i].len;
        }
    }
    return draft;
}

/* Returns 0 if Host has no port. The parser has validated it. */
static uint16_t port_of_host(const struct http_message *request)
{
    int32_t port = http_host_port(request);
    return port >= 0 ? (uint16_t)port : 0;
}

/* A longer tracestate reaches the endpoint, but is not exported. */
static struct access_text state_of(struct exchange *exchange, const struct http_message *request)
{
    struct buf *list = &exchange->worker->value;
    struct http_field field;
    buf_reset(list);
    tracestate_put(request, list);
    struct http_fields rest = http_fields_of(list);
    return http_fields_next(&rest, &field) && field.value_len <= SPAN_TEXT_MAX
               ? text_of(field.value, field.value_len)
               : (struct access_text){0};
}

void spans_start(struct exchange *exchange, const struct exchange_request *request,
                 const uint8_t *parent_id)
{
    const struct http_message *message = &request->message;
    const struct h1_field *agent = h1_find(message->head, H1_USER_AGENT);
    struct access_text texts[SPAN_TEXTS] = {
        [SPAN_TEXT_HOST] = text_of(message->head->host_name, message->head->host_name_len),
        [SPAN_TEXT_PEER] = text_of(request->peer->address, request->peer->address_len),
    };
    if (agent != NULL) {
        texts[SPAN_TEXT_AGENT] = text_of(message->bytes + agent->value.off, agent->value.len);
    }
    struct addr node;
    char node_text[ADDR_TEXT_MAX];
    if (request->arrival != ARRIVED_DIRECTLY &&
        exchange->client->ops->peer(exchange->client, &node)) {
        texts[SPAN_TEXT_FORWARDER] = name_of(addr_format_ip(&node, node_text));
    }
    if (exchange->traced.keeps_state) {
        texts[SPAN_TEXT_STATE] = state_of(exchange, message);
    }
    struct span_draft *draft = draft_new(exchange, message, texts);
    trace_id_randomize(exchange->worker, draft->span_id, SPAN_ID_BYTES);
    if (parent_id != NULL) {
        draft->has_parent = true;
        memcpy(draft->parent_id, parent_id, SPAN_ID_BYTES);
    }
    /* start_ns is the start of the loop's turn, which can precede the span of the hop. */
    draft->start_ns = request->arrival == ARRIVED_NOTED ? uv_hrtime() : exchange->start_ns;
    draft->version = message->version;
    draft->is_secure = exchange->secure || request->peer->secure || request->tls != NULL;
    draft->port = port_of_host(message);
    if (draft->port == 0) {
        draft->port = draft->is_secure ? 443 : 80;
    }
    if (exchange->log != NULL) {
        char text[2 * SPAN_ID_BYTES];
        trace_id_format(draft->span_id, SPAN_ID_BYTES, text);
        access_note(exchange, ACCESS_ITEM_SPAN_ID, text, sizeof(text));
    }
}

void spans_start_subrequest(struct exchange *exchange, const struct exchange *parent,
                            const struct http_message *request, const struct h1_out *how)
{
    if (!exchange_is_sampled(parent)) {
        return;
    }
    struct span_draft *from = draft_of(parent);
    struct access_text texts[SPAN_TEXTS] = {[SPAN_TEXT_STATE] = from->texts[SPAN_TEXT_STATE]};
    struct span_draft *draft = draft_new(exchange, request, texts);
    from->keeps_filter = from->filter_name != NULL;
    memcpy(draft->span_id, from->keeps_filter ? from->filter_id : from->span_id, SPAN_ID_BYTES);
    exchange->traced.context = parent->traced.context;
    trace_renew_span_id(exchange);
    spans_forward(exchange, how);
}

/* ---- filters ---- */

static bool is_error(enum reason reason)
{
    return reason != REASON_NONE && reason != REASON_INTERCEPTED &&
           reason_row(reason)->status >= 500;
}

static void end_filter(struct exchange *exchange, enum reason reason, bool is_cancelled,
                       uint64_t end_ns)
{
    struct span_draft *draft = draft_of(exchange);
    const struct span_record record = {
        .type = SPAN_FILTER,
        .start_ns = draft->filter_ns,
        .end_ns = end_ns,
        .reason = (uint16_t)reason,
        .has_failed = is_error(reason),
        .is_cancelled = is_cancelled,
    };
    const struct access_text texts[SPAN_TEXTS] = {
        [SPAN_TEXT_STATE] = draft->texts[SPAN_TEXT_STATE],
        [SPAN_TEXT_NAME] = name_of(draft->filter_name),
    };
    export_span(exchange, &record, draft->filter_id, texts);
    draft->filter_name = NULL;
}

enum reason spans_run_filter(const struct filter_ops *ops, struct filter *filter)
{
    struct exchange *exchange = filter->exchange;
    struct span_draft *draft = draft_of(exchange);
    if (draft->filter_name == NULL) { /* otherwise the filter resumes */
        draft->filter_name = ops->name;
        draft->filter_ns = uv_hrtime();
        draft->keeps_filter = strncmp(ops->name, "auth.", strlen("auth.")) == 0;
        trace_id_randomize(exchange->worker, draft->filter_id, SPAN_ID_BYTES);
    }
    enum reason reason = ops->on[FILTER_REQUEST](filter);
    if (!exchange_is_sampled(exchange)) {
        return reason; /* the route is not traced, and the draft is gone */
    }
    if (reason == EXCHANGE_SUSPENDED) {
        draft->keeps_filter = true;
    } else if (draft->keeps_filter) {
        end_filter(exchange, reason, false, uv_hrtime());
    } else {
        draft->filter_name = NULL;
    }
    return reason;
}

/* ---- attempts ---- */

static void forget_path(struct exchange *exchange)
{
    struct span_draft *draft = draft_of(exchange);
    if (draft->out_path != NULL) {
        chunk_put(&exchange->worker->io.chunks, draft->out_path);
        draft->out_path = NULL;
    }
}

void spans_forward(struct exchange *exchange, const struct h1_out *how)
{
    struct span_draft *draft = draft_of(exchange);
    draft->ready_ns = uv_hrtime();
    if (draft->has_tried_owner) { /* this node serves the request after all */
        draft->has_tried_owner = false;
        draft->attempts = 0;
    }
    forget_path(exchange);
    if (how != NULL && how->target != NULL) {
        struct access_text path = without_query(how->target, how->target_len);
        draft->out_path = chunk_take(&exchange->worker->io.chunks, path.len);
        draft->out_path->end = (uint32_t)path.len;
        memcpy(draft->out_path->bytes, path.at, path.len);
    }
}

void spans_end_wait(struct exchange *exchange)
{
    draft_of(exchange)->ready_ns = uv_hrtime();
}

void spans_note_status(struct exchange *exchange, uint16_t status)
{
    draft_of(exchange)->status = status;
}

static bool uses_tls(const struct exchange *exchange)
{
    worker_online(exchange->worker);
    return (exchange->rule->target != NULL && rule_has_target(exchange->rule, exchange->backend)) ||
           backend_endpoints(exchange->backend)->policy.tls != NULL;
}

/* The record has the outcome and the end. */
static void export_attempt(struct exchange *exchange, const struct endpoint *endpoint,
                           struct span_record *record)
{
    struct span_draft *draft = draft_of(exchange);
    const struct access_text *target = &draft->texts[SPAN_TEXT_TARGET];
    struct access_text texts[SPAN_TEXTS] = {
        [SPAN_TEXT_METHOD] = draft->texts[SPAN_TEXT_METHOD],
        [SPAN_TEXT_STATE] = draft->texts[SPAN_TEXT_STATE],
        [SPAN_TEXT_PEER] = name_of(endpoint_text(endpoint)),
        [SPAN_TEXT_NAME] = name_of(exchange->forwarded ? "" : exchange->backend->name),
        [SPAN_TEXT_TARGET] = draft->out_path != NULL
                                 ? without_query(draft->out_path->bytes, draft->out_path->end)
                                 : without_query(target->at, target->len),
    };
    if (texts[SPAN_TEXT_TARGET].len != 0 && texts[SPAN_TEXT_TARGET].at[0] != '/') {
        texts[SPAN_TEXT_TARGET].len = 0; /* OPTIONS * */
    }
    record->type = exchange->forwarded ? SPAN_HOP : SPAN_ATTEMPT;
    /* sent_ns is not set for a first attempt on a pooled connection, and a connect that fails
     * immediately has neither it nor an upstream. */
    record->start_ns =
        exchange->upstream != NULL ? MAX(draft->ready_ns, exchange->sent_ns) : record->end_ns;
    record->version = exchange->http2 ? HTTP_2 : HTTP_1_1;
    record->is_secure = uses_tls(exchange);
    record->port = addr_port(&endpoint->addr);
    record->resend_count = draft->attempts++;
    record->has_failed = record->reason != REASON_NONE;
    record->is_cancelled = record->is_cancelled && !record->has_failed;
    draft->has_tried_owner = exchange->forwarded;
    draft->ready_ns = record->end_ns;
    export_span(exchange, record, exchange->traced.context.span_id, texts);
}

void spans_end_attempt(struct exchange *exchange, const struct endpoint *endpoint, uint16_t status,
                       enum reason error)
{
    if (!exchange_is_sampled(exchange)) {
        return;
    }
    struct span_record record = {
        .end_ns = uv_hrtime(),
        .status = status != 0 ? status : draft_of(exchange)->status,
        .reason = (uint16_t)error,
        .is_cancelled = status == 0,
    };
    export_attempt(exchange, endpoint, &record);
    trace_renew_span_id(exchange);
    if (exchange->upstream != NULL && exchange->sent_ns == 0) {
        exchange->sent_ns = record.start_ns; /* so that the next attempt reads the clock */
    }
}

/* ---- the end ---- */

static void end_children(struct exchange *exchange, uint64_t end_ns)
{
    const struct span_draft *draft = draft_of(exchange);
    enum reason reason = exchange->reason;
    bool client_left = exchange->end == EXCHANGE_END_CLIENT;
    if (draft->filter_name != NULL) {
        end_filter(exchange, reason, client_left, end_ns);
    }
    if (exchange->upstream == NULL || exchange->endpoint == NULL || exchange->has_source) {
        return;
    }
    struct span_record record = {
        .end_ns = end_ns,
        .status =
            exchange->is_subrequest && reason == REASON_NONE ? exchange->status : draft->status,
        .reason = (uint16_t)(is_error(reason) ? reason : REASON_NONE),
    };
    record.is_cancelled = client_left || record.status == 0;
    if (exchange->grpc && reason == REASON_NONE && !record.is_cancelled) {
        record.is_grpc = true;
        record.grpc_status = exchange->grpc_status;
    }
    export_attempt(exchange, exchange->endpoint, &record);
}

void spans_interrupt(struct exchange *exchange)
{
    if (exchange_is_sampled(exchange)) {
        end_children(exchange, uv_hrtime());
    }
}

/* Returns the status that the client got, or 0. */
static uint16_t status_for_client(const struct exchange *exchange)
{
    const struct span_draft *draft = draft_of(exchange);
    if (exchange->response_begun) {
        uint16_t status = exchange->status != 0 ? exchange->status : draft->status;
        return exchange->tunnel && draft->version >= HTTP_2 ? 200 : status;
    }
    if (exchange->reason == REASON_CLOSED || exchange->status == 0) {
        return 0;
    }
    return exchange->grpc ? 200 : exchange->status;
}

static void export_server_span(struct exchange *exchange, uint64_t end_ns)
{
    struct span_draft *draft = draft_of(exchange);
    const struct rule *rule = exchange->rule;
    struct span_record record = {
        .type = SPAN_SERVER,
        .start_ns = draft->start_ns,
        .end_ns = end_ns,
        .status = exchange->reason != REASON_CLOSED ? status_for_client(exchange) : 0,
        .reason = (uint16_t)exchange->reason,
        .version = draft->version,
        .port = draft->port,
        .is_secure = draft->is_secure,
        .is_grpc = exchange->grpc,
        .grpc_status = (uint8_t)(exchange->grpc ? exchange_grpc_status(exchange) : GRPC_OK),
        .is_cancelled = exchange->end == EXCHANGE_END_CLIENT,
        .has_failed = exchange->response_begun && is_error(exchange->reason),
    };
    if (exchange->peer_trusted || exchange->client_of_route) {
        record.client = exchange->client_addr;
    }
    if (rule != NULL && rule->forward == NULL) {
        draft->texts[SPAN_TEXT_NAME] = name_of(rule->route->name);
        draft->texts[SPAN_TEXT_ROUTE] =
            rule->path_len != 0 ? text_of(rule->path, rule->path_len) : name_of("/");
    }
    export_span(exchange, &record, draft->span_id, draft->texts);
}

static void draft_free(struct exchange *exchange)
{
    forget_path(exchange);
    chunk_put(&exchange->worker->io.chunks, exchange->traced.spans);
    exchange->tracing = TRACING_UNSAMPLED;
}

void spans_end(struct exchange *exchange)
{
    /* A parent cancels its subrequests after its own spans have ended. They end at the start of
     * the turn instead, which the parent has read first. */
    uint64_t turn_ns = worker_turn_ns(exchange->worker);
    bool is_cancelled = exchange->is_subrequest && exchange->end == EXCHANGE_END_CLIENT;
    uint64_t end_ns = is_cancelled ? turn_ns : uv_hrtime();
    end_children(exchange, end_ns);
    if (!exchange->is_subrequest) {
        export_server_span(exchange, end_ns);
    }
    draft_free(exchange);
}

void spans_cancel(struct exchange *exchange)
{
    if (exchange_is_sampled(exchange)) {
        draft_free(exchange);
    }
    exchange->tracing = TRACING_OFF;
    access_note(exchange, ACCESS_ITEM_TRACE_ID, NULL, 0);
    access_note(exchange, ACCESS_ITEM_SPAN_ID, NULL, 0);
}

void spans_on_response(struct exchange *exchange, const struct http_message *response)
{
    if (exchange->forwarded && trace_is_declined(response)) {
        spans_cancel(exchange);
    } else if (exchange_is_sampled(exchange) && !exchange_owner_closes(response)) {
        spans_note_status(exchange, response->head->status);
        if (exchange->tunnel) { /* it may last for days */
            spans_end(exchange);
        }
    }
}
