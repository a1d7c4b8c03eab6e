/*
 * The in-memory client; see subrequest.h.
 */
#include "node/proxy/exchange/subrequest.h"

#include "node/base/mem.h"
#include "node/base/uninitialized.h"
#include "node/http/h2_head.h"
#include "node/proxy/base/ops_check.h"
#include "node/proxy/exchange/client_address.h"
#include "node/proxy/exchange/exchange_int.h"
#include "node/proxy/sticky/affinity.h"
#include "node/proxy/trace/spans.h"

#include <utlist.h>

static struct subrequest *of_side(const struct client_side *side)
{
    return CONTAINER_OF(unconst(side), struct subrequest, side);
}

static void on_head(struct client_side *side, const struct http_message *response)
{
    const uint64_t omitted = H1_BIT(H1_CONTENT_LENGTH) | H1_BIT(H1_TRANSFER_ENCODING) |
                             H1_BIT(H1_TRAILER) | H1_BIT(H1_DATE);
    struct subrequest *subrequest = of_side(side);
    if (subrequest->on_head != NULL) {
        subrequest->on_head(subrequest, response);
        return;
    }
    subrequest->status = response->head->status;
    for (uint32_t i = 0; i < response->head->field_count && subrequest->body.cap_bytes != 0; i++) {
        const struct h1_field *at = &response->head->fields[i];
        const struct http_field field = http_field_of(at, response->bytes);
        if (at->id == H1_CONTENT_TYPE) {
            mem_free(subrequest->content_type);
            subrequest->content_type = mem_strndup(field.value, MIN(field.value_len, (size_t)256));
        } else if (!at->hop && (omitted & H1_BIT(at->id)) == 0) {
            http_fields_put(&subrequest->fields, &field);
        }
    }
}

static void on_data(struct client_side *side, const char *bytes, size_t len)
{
    struct subrequest *subrequest = of_side(side);
    if (subrequest->on_data != NULL) {
        subrequest->on_data(subrequest, bytes, len);
    } else {
        (void)buf_put(&subrequest->body, bytes, len); /* the owner tests `full` */
    }
}

static void unlist(struct subrequest *subrequest)
{
    DL_DELETE(subrequest->worker->subrequests, subrequest);
}

static void complete(struct subrequest *subrequest, enum reason failure)
{
    unlist(subrequest);
    subrequest->failure = failure;
    subrequest->on_done(subrequest);
}

static void on_end(struct client_side *side, struct http_fields trailers)
{
    (void)trailers;
    complete(of_side(side), of_side(side)->fields.full ? REASON_BAD_RESPONSE : REASON_NONE);
}

static void on_local_response(struct client_side *side, const struct exchange_answer *answer)
{
    complete(of_side(side), answer->reason);
}

static void on_abort(struct client_side *side)
{
    complete(of_side(side), REASON_UPSTREAM_CLOSED);
}

static void ignore_interim(struct client_side *side, const struct http_message *response)
{
    (void)side;
    (void)response;
}

static void ignore_pause(struct client_side *side, bool pause)
{
    (void)side; /* the whole request is already in memory */
    (void)pause;
}

static void get_local(const struct client_side *side, struct addr *ret_local)
{
    *ret_local = of_side(side)->local;
}

static const struct client_tls *no_tls(const struct client_side *side)
{
    (void)side;
    return NULL;
}

static struct sock *no_socket(struct client_side *side)
{
    (void)side;
    return NULL;
}

static bool no_peer(UNUSED const struct client_side *side, UNUSED struct addr *ret_peer)
{
    return false;
}

/* A subrequest is never upgraded. */
static void ignore_finish(UNUSED struct client_side *side)
{
}

static void ignore_reconnect(UNUSED struct client_side *side, UNUSED bool refuses)
{
}

static const struct client_ops memory_client = {
    .interim = ignore_interim,
    .head = on_head,
    .data = on_data,
    .end = on_end,
    .answer = on_local_response,
    .cut = on_abort,
    .hold = ignore_pause,
    .local = get_local,
    .peer = no_peer,
    .tls = no_tls,
    .finish = ignore_finish,
    .raw = no_socket,
    .reconnect = ignore_reconnect,
};
CHECK_OPS_BEFORE(memory_client, check_upgrade);

static struct chunk *encode_head(struct worker *worker, const struct http_message *request,
                                 const struct h1_out *how, bool http2)
{
    struct buf *out = &worker->head_out;
    struct h1_out own = *how;
    own.drop |= H1_BIT(H1_EXPECT);
    if (binding_has_credentials(request->head, request->bytes)) {
        own.connection = H1_CONNECTION_CLOSE; /* no other client may inherit the login */
    }
    buf_reset(out);
    int rc =
        (http2 ? h2_write_request : h1_write_request)(out, request->head, request->bytes, &own);
    if (rc != RC_OK || out->len > EXCHANGE_HEAD_MAX) {
        return NULL;
    }
    struct chunk *chunk = chunk_take(&worker->io.chunks, out->len);
    memcpy(chunk->bytes, out->data, out->len);
    chunk->end = (uint32_t)out->len;
    return chunk;
}

/* Encodes the head with the parent's trace context in place of any other. */
static struct chunk *encode_traced_head(const struct exchange *parent,
                                        const struct http_message *request,
                                        const struct h1_out *how, bool http2)
{
    struct h1_out own = *how;
    struct buf added;
    buf_init(&added, WORKER_HEAD_OUT_MAX);
    if (how->extra_len != 0) {
        (void)buf_put(&added, how->extra, how->extra_len);
    }
    trace_put_headers(parent, request, &added);
    trace_headers_drop(request); /* also those that the filter has made */
    own.extra = added.data;
    own.extra_len = added.len;
    struct chunk *head = added.full ? NULL : encode_head(parent->worker, request, &own, http2);
    buf_deinit(&added);
    return head;
}

static struct subrequest *make(const struct exchange *parent, struct backend *backend)
{
    struct worker *worker = parent->worker;
    struct exchange *exchange = pool_take(&worker->exchange_pool);
    struct subrequest *subrequest = mem_new(sizeof(*subrequest));
    subrequest->side = (struct client_side){.ops = &memory_client, .exchange = exchange};
    subrequest->worker = worker;
    subrequest->host = parent->host;
    subrequest->rule.route = parent->rule->route;
    subrequest->rule.generation = parent->rule->generation;
    host_ref(parent->host);
    buf_init(&subrequest->fields, WORKER_LINES_MAX);
    DL_APPEND(worker->subrequests, subrequest);
    *exchange = (struct exchange){
        .worker = worker,
        .client = &subrequest->side,
        .rule = &subrequest->rule,
        .generation = UINT64_MAX, /* a revocation must not make a check fail open */
        .crash_subject = parent->crash_subject,
        .tenant = parent->tenant,
        .backend = backend,
        .is_subrequest = true,
        .client_addr = *client_address_for_backend(parent, backend),
    };
    buf_init(&exchange->trailers, WORKER_SCRATCH_BYTES);
    return subrequest;
}

struct subrequest *subrequest_new(const struct exchange *parent, const struct proxy_service *to,
                                  const struct http_message *request, const struct h1_out *how)
{
    struct worker *worker = parent->worker;
    const struct proxy_defaults *defaults = worker_defaults(worker);
    bool http2 = backend_endpoints(to->backend)->policy.http2;
    struct chunk *head = exchange_is_traced(parent)
                             ? encode_traced_head(parent, request, how, http2)
                             : encode_head(worker, request, how, http2);
    if (head == NULL) {
        return NULL;
    }
    struct subrequest *subrequest = make(parent, to->backend);
    struct exchange *exchange = subrequest->side.exchange;
    parent->client->ops->local(parent->client, &subrequest->local);
    exchange->hash = affinity_client_key(&parent->client_addr);
    exchange->head = head;
    exchange->head_len = head->end;
    exchange->framing = how->framing;
    exchange->method = request->head->method_id;
    exchange->idempotent = exchange_is_idempotent(request->head->method_id);
    exchange->replayable = true;
    exchange->http2 = http2;
    exchange->timeouts = defaults->timeouts;
    exchange->timeouts.request_ms = exchange->timeouts.server_ms = to->timeout_ms;
    exchange_set_retries(exchange, NULL, defaults);
    spans_start_subrequest(exchange, parent, request, how);
    return subrequest;
}

struct subrequest *subrequest_new_like(const struct exchange *parent,
                                       const struct http_message *request, const struct h1_out *how)
{
    const struct proxy_service to = {.backend = parent->backend};
    struct subrequest *subrequest = subrequest_new(parent, &to, request, how);
    if (subrequest != NULL) {
        struct exchange *exchange = subrequest->side.exchange;
        exchange->rule = parent->rule;
        exchange->generation = parent->generation;
        exchange->hash = parent->hash;
        exchange->timeouts = parent->timeouts;
        exchange_set_retries(exchange, parent->rule->retries, worker_defaults(parent->worker));
    }
    return subrequest;
}

struct subrequest *subrequest_adopt(struct exchange *parent, bool has_head)
{
    spans_interrupt(parent);
    exchange_protocol(parent)->cancel(parent);
    struct subrequest *subrequest = make(parent, parent->backend);
    struct exchange *exchange = subrequest->side.exchange;
    struct upstream_side *upstream = parent->upstream;
    exchange->rule = parent->rule;
    exchange->timeouts = parent->timeouts;
    exchange->method = H1_GET;
    exchange->http2 = parent->http2;
    exchange->request_done = exchange->head_sent = exchange->reused = true;
    exchange->response_begun = has_head;
    exchange->endpoint = parent->endpoint;
    exchange->upstream = upstream;
    upstream->exchange = exchange;
    if (parent->timed && parent->timer.deadline_ms != 0) {
        exchange->timed = true;
        exchange->timer.kind = WHEEL_EXCHANGE;
        worker_deadline_set(parent->worker, &exchange->timer, parent->timer.deadline_ms);
    }
    parent->upstream = NULL;
    exchange->watch = parent->watch;
    response_watch_cancel(&parent->watch);
    parent->slot_moved = true;
    endpoint_ref(parent->endpoint);
    upstream->ops->hold(upstream, false);
    return subrequest;
}

bool exchange_replace_head(struct exchange *exchange, const struct http_message *request,
                           const struct h1_out *how)
{
    struct chunk *head = encode_head(exchange->worker, request, how, exchange->http2);
    if (head != NULL) {
        chunk_put(&exchange->worker->io.chunks, exchange->head);
        exchange->head = head;
        exchange->head_len = head->end;
    }
    return head != NULL;
}

bool subrequest_note_mixed_chunks(const struct exchange *exchange)
{
    struct subrequest *subrequest = of_side(exchange->client);
    subrequest->has_mixed_chunks = true;
    return subrequest->on_data == NULL;
}

void subrequest_pause(struct subrequest *subrequest, bool pause)
{
    exchange_client_full(subrequest->side.exchange, pause);
}

struct subrequest *subrequest_new_get(const struct exchange *parent, const struct proxy_service *to,
                                      struct http_fields fields)
{
    return subrequest_new_with_body(parent, to, fields, 0);
}

struct subrequest *subrequest_new_with_body(const struct exchange *parent,
                                            const struct proxy_service *to,
                                            struct http_fields fields, size_t body_bytes)
{
    const struct h1_limits limits = {H1_HEAD_BYTES_MAX, H1_FIELDS_MAX, H1_HEAD_BYTES_MAX};
    char *text = mem_printf("%s %s HTTP/1.1\r\n%.*s\r\n", to->method != NULL ? to->method : "GET",
                            to->path, (int)fields.len, fields.data);
    struct h1_field index[H1_FIELDS_MAX] UNINITIALIZED;
    struct h1_head head;
    struct h1_scan scan = {0};
    struct h1_out how = {.framing = body_bytes != 0 ? H1_BODY_LENGTH : H1_BODY_NONE,
                         .content_length = body_bytes};
    struct buf hops;
    struct subrequest *subrequest = NULL;
    h1_head_init(&head, index, H1_FIELDS_MAX);
    buf_init(&hops, WORKER_LINES_MAX);
    if (h1_parse_request(&scan, text, strlen(text), &limits, &head) == RC_OK &&
        loop_count_hop(&head, text, &hops, &how)) {
        const struct http_message request = {.head = &head, .bytes = text, .version = HTTP_1_1};
        how.extra = hops.data;
        how.extra_len = hops.len;
        subrequest = subrequest_new(parent, to, &request, &how);
    }
    if (subrequest != NULL) {
        subrequest->side.exchange->idempotent = true;
    }
    buf_deinit(&hops);
    mem_free(text);
    return subrequest;
}

void subrequest_add_body(struct subrequest *subrequest, const char *bytes, size_t len)
{
    exchange_request_data(subrequest->side.exchange, bytes, len);
}

void subrequest_send(struct subrequest *subrequest, struct http_fields trailers)
{
    struct exchange *exchange = subrequest->side.exchange;
    worker_online(exchange->worker);
    exchange->start_ns = exchange->routed_ns = worker_turn_ns(exchange->worker);
    exchange->request_done = true;
    if (trailers.len != 0 && buf_put(&exchange->trailers, trailers.data, trailers.len) != RC_OK) {
        exchange_answer(exchange, REASON_HEADERS_TOO_BIG);
        return;
    }
    exchange_begin_tries(exchange);
}

static void release(struct task *task)
{
    struct subrequest *subrequest = CONTAINER_OF(task, struct subrequest, task);
    host_unref(subrequest->host);
    buf_deinit(&subrequest->fields);
    buf_deinit(&subrequest->body);
    mem_free(subrequest->content_type);
    mem_free(subrequest);
}

void subrequest_free(struct subrequest *subrequest)
{
    if (subrequest == NULL) {
        return;
    }
    if (subrequest->side.exchange != NULL) {
        unlist(subrequest);
        exchange_client_gone(subrequest->side.exchange);
    }
    worker_defer(subrequest->worker, &subrequest->task, release);
}

void subrequests_stop(struct worker *worker)
{
    while (worker->subrequests != NULL) {
        exchange_answer(worker->subrequests->side.exchange, REASON_OVERLOAD);
    }
}
