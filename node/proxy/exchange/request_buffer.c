/*
 * Reads a request body during a suspension, and charges it to the worker's budget.
 */
#include "node/proxy/exchange/request_buffer.h"

#include "node/base/hash.h"
#include "node/base/mem.h"
#include "node/proxy/exchange/client_address.h"
#include "node/proxy/exchange/request_spool.h"
#include "node/proxy/exchange/suspension.h"

struct body_claim worker_claim_of(struct worker *worker, const uint64_t keys[BODY_BUDGET_LEVELS])
{
    if (worker->body_budget.seed == 0) {
        worker->body_budget.seed = rng_next(&worker->io.rng) | 1;
    }
    return body_claim_of(&worker->body_budget, keys);
}

bool worker_claim_resize(struct worker *worker, struct body_claim *claim, size_t bytes)
{
    bool resized = body_claim_resize(&worker->body_budget, claim, bytes);
    counter_set(&worker->stats.buffered_bytes, worker->body_budget.total);
    return resized;
}

void request_buffer_keys(const struct exchange *exchange, uint64_t ret_keys[BODY_BUDGET_LEVELS])
{
    const struct cidr client = cidr_around(client_address_of_settings(exchange), 32, 64);
    ret_keys[0] = exchange->rule->route->tenant;
    ret_keys[1] = exchange->rule->route->identity;
    ret_keys[2] = hash_sip64(0, 0, client.addr, client.len);
}

bool request_buffer_init(struct request_buffer *buffer, const struct filter *filter)
{
    const struct exchange *exchange = filter->exchange;
    uint64_t keys[BODY_BUDGET_LEVELS];
    request_buffer_keys(exchange, keys);
    *buffer = (struct request_buffer){.worker = exchange->worker,
                                      .claim = worker_claim_of(exchange->worker, keys)};
    size_t bytes = filter->request->message.head->len + (size_t)BODY_BUDGET_OVERHEAD;
    buffer->exhausted = !worker_claim_resize(buffer->worker, &buffer->claim, bytes);
    buffer->head_bytes = buffer->claim.bytes;
    return !buffer->exhausted;
}

/* Only bytes that have arrived count, so a Content-Length reserves nothing. */
static bool claim_and_want_more(struct request_buffer *buffer, const struct exchange *exchange)
{
    size_t bytes = buffer->head_bytes + MIN(exchange->body.len, buffer->max_bytes);
    buffer->exhausted = !worker_claim_resize(buffer->worker, &buffer->claim, bytes);
    return !buffer->exhausted && !exchange->request_done && exchange->body.len <= buffer->max_bytes;
}

void request_send_continue(struct exchange *exchange)
{
    if (exchange->continue_sent) {
        return;
    }
    exchange->continue_sent = true;
    struct client_side *client = exchange->client;
    static const char text[] = "HTTP/1.1 100 Continue\r\n\r\n";
    const struct h1_limits limits = {sizeof(text), 1, sizeof(text)};
    struct h1_scan scan = {0};
    struct h1_field field;
    struct h1_head head;
    h1_head_init(&head, &field, 1);
    int rc = h1_parse_response(&scan, text, strlen(text), H1_POST, &limits, &head);
    ASSERT(rc == RC_OK);
    /* exchange_interim would rule out retries, as it must after an endpoint's interim response. */
    client->ops->interim(client,
                         &(struct http_message){.head = &head, .bytes = text, .version = HTTP_1_1});
}

bool filter_buffer_request(const struct filter *filter, struct request_buffer *buffer,
                           size_t max_bytes, uint32_t timeout_ms)
{
    struct exchange *exchange = filter->exchange;
    buffer->max_bytes = max_bytes;
    if (!claim_and_want_more(buffer, exchange)) {
        return false;
    }
    const struct http_message *request = &filter->request->message;
    if (request->head->expect_continue) {
        /* The endpoint must not get the expectation, or the client would get a second 100. */
        request->head->expect_continue = false;
        h1_drop_named(request->head, request->bytes, "Expect", strlen("Expect"));
        request_send_continue(exchange);
    }
    filter_suspend(filter, timeout_ms, REASON_NONE);
    exchange->suspension->buffer = buffer;
    exchange->client->ops->hold(exchange->client, false);
    return true;
}

void request_buffer_update(struct exchange *exchange)
{
    struct request_buffer *buffer = exchange->suspension->buffer;
    if (exchange->spool != NULL) {
        request_spool_write(exchange->spool);
    } else if (buffer != NULL && !buffer->exhausted && !claim_and_want_more(buffer, exchange)) {
        exchange->client->ops->hold(exchange->client, !exchange->request_done);
        filter_resume(exchange);
    }
}

enum request_buffer_result request_buffer_result(const struct request_buffer *buffer,
                                                 const struct exchange *exchange)
{
    if (buffer->exhausted) {
        return REQUEST_BUFFER_NO_MEMORY;
    }
    if (exchange->body.len > buffer->max_bytes) {
        return REQUEST_BUFFER_TOO_LARGE;
    }
    return exchange->request_done ? REQUEST_BUFFER_COMPLETE : REQUEST_BUFFER_TIMED_OUT;
}

void request_buffer_release_head(struct request_buffer *buffer)
{
    if (buffer->head_bytes != 0) {
        (void)worker_claim_resize(buffer->worker, &buffer->claim, request_buffer_len(buffer));
        buffer->head_bytes = 0;
    }
}

void request_buffer_release_sent(struct request_buffer *buffer, const struct exchange *exchange)
{
    if (exchange->upstream->ops->sent(exchange->upstream) >= buffer->claim.bytes) {
        request_buffer_release(buffer);
    }
}

void request_buffer_release(struct request_buffer *buffer)
{
    if (buffer->claim.bytes != 0) {
        (void)worker_claim_resize(buffer->worker, &buffer->claim, 0);
        buffer->head_bytes = 0;
    }
}

/* ---- Copies a request head, its field index and its canonical path into one block ---- */

struct request_copy *request_copy_new(const struct filter *filter)
{
    const struct http_message *message = &filter->request->message;
    const struct h1_head *head = message->head;
    size_t index_bytes = head->field_count * sizeof(*head->fields);
    struct request_copy *copy =
        mem_new(sizeof(*copy) + index_bytes + head->len + filter->path->len);
    char *bytes = (char *)copy->fields + index_bytes;
    ASSERT(message->added == NULL);
    copy->head = *head;
    copy->head.fields = memcpy(copy->fields, head->fields, index_bytes);
    copy->head.fields_cap = head->field_count;
    copy->request = *filter->request;
    copy->request.note = NULL; /* exchange_arrived has consumed it */
    copy->request.message.head = &copy->head;
    copy->request.message.bytes = memcpy(bytes, message->bytes, head->len);
    copy->path = *filter->path;
    copy->path.at = memcpy(bytes + head->len, filter->path->at, filter->path->len);
    return copy;
}
