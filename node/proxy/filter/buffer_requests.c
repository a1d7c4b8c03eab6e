/*
 * Route bufferChunkedRequests: reads a body of unknown length, and sends it with a Content-Length.
 */
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/request_spool.h"
#include "node/proxy/exchange/suspension.h"
#include "node/proxy/log/access_log.h"

enum {
    MEMORY_BYTES_MAX = 1 << 20, /* a larger body goes to a file, and is too large for mirrors */
    UPLOAD_MS_MAX = 24 * 3600 * 1000,
};
static const uint64_t file_bytes_max = (uint64_t)4 << 30;

struct buffer_state {
    struct request_buffer buffer;
    struct exchange *exchange;
};

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    *ret_config = from->route->buffer_chunked_requests ? unconst(from->route) : NULL;
    return RC_OK;
}

static enum reason refuse(const struct filter *filter, enum reason reason, const char *cause)
{
    access_note(filter->exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
    return reason;
}

/* The client's codec also limits each pause of the client to timeouts.client. */
static uint32_t upload_ms(const struct exchange *exchange)
{
    return exchange->timeouts.request_ms != 0 ? exchange->timeouts.request_ms : UPLOAD_MS_MAX;
}

static enum reason after_memory(const struct filter *filter, struct buffer_state *state)
{
    struct exchange *exchange = filter->exchange;
    switch (request_buffer_result(&state->buffer, exchange)) {
    case REQUEST_BUFFER_COMPLETE:
        return REASON_NONE;
    case REQUEST_BUFFER_TIMED_OUT:
        return refuse(filter, REASON_CLIENT_TIMEOUT, "the body took longer than timeouts.request");
    case REQUEST_BUFFER_NO_MEMORY:
        return refuse(filter, REASON_BUFFER_FULL,
                      "the client, route or namespace has used up its memory for bodies");
    case REQUEST_BUFFER_TOO_LARGE:
        break;
    }
    if (!worker_has_spare_file(exchange->worker)) {
        return refuse(filter, REASON_BUFFER_FULL, "the node has no file descriptor for the body");
    }
    if (exchange->body_bytes_max == 0 || exchange->body_bytes_max > file_bytes_max) {
        exchange->body_bytes_max = file_bytes_max;
    }
    filter_suspend(filter, upload_ms(exchange), REASON_CLIENT_TIMEOUT);
    request_spool_start(exchange, &state->buffer);
    return EXCHANGE_SUSPENDED;
}

/* Runs at the start, after the part that fits into memory, and after the file is complete. */
static enum reason on_request(struct filter *filter)
{
    const struct http_message *request = &filter->request->message;
    struct exchange *exchange = filter->exchange;
    struct buffer_state *state = filter_state(filter, NULL);
    if (state != NULL) {
        return exchange->spool != NULL ? REASON_NONE : after_memory(filter, state);
    }
    if (request->head->framing != H1_BODY_CHUNKED || request->head->upgrade || exchange->grpc ||
        exchange->policy->spec->n_to == 0) {
        return REASON_NONE;
    }
    FILTER_STEP(exchange, "the whole body is read first, and sent with a Content-Length");
    if (exchange->trace != NULL) {
        return REASON_NONE;
    }
    state = filter_save(filter, &(struct buffer_state){.exchange = exchange}, sizeof(*state));
    bool waits =
        request_buffer_init(&state->buffer, filter) &&
        filter_buffer_request(filter, &state->buffer, MEMORY_BYTES_MAX, upload_ms(exchange));
    return waits ? EXCHANGE_SUSPENDED : after_memory(filter, state);
}

static enum reason on_forward(struct filter *filter)
{
    struct exchange *exchange = filter->exchange;
    if (filter_state(filter, NULL) == NULL) {
        return REASON_NONE;
    }
    struct h1_out *out = filter->out;
    out->framing = H1_BODY_LENGTH;
    out->content_length =
        exchange->spool != NULL ? request_spool_size(exchange->spool) : exchange->body.len;
    out->drop |= H1_BIT(H1_TRAILER);
    buf_reset(&exchange->trailers);
    /* The exchange discards the body together with trailers that are too large to keep. */
    return exchange->replayable ? REASON_NONE : REASON_HEADERS_TOO_BIG;
}

static enum reason on_response(struct filter *filter)
{
    struct buffer_state *state = filter_state(filter, NULL);
    if (state != NULL && filter->exchange->spool == NULL) {
        request_buffer_release_head(&state->buffer);
        request_buffer_release_sent(&state->buffer, filter->exchange);
    }
    return REASON_NONE;
}

static void on_close(void *arg)
{
    struct buffer_state *state = arg;
    request_spool_close(state->exchange->spool);
    request_buffer_release(&state->buffer);
}

FILTER(buffer_requests) = {
    .name = "bufferChunkedRequests",
    .compile = compile,
    .on = {[FILTER_REQUEST] = on_request,
           [FILTER_FORWARD] = on_forward,
           [FILTER_RESPONSE] = on_response},
    .on_close = on_close,
};
