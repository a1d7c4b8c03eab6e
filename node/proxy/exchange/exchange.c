/*
 * The life of an exchange: begin, events from both sides, end; see exchange.h for the table.
 *
 * Order when it ends: both codecs are detached first, then they are told, so that nothing they do
 * comes back here.
 */
#include "node/proxy/exchange/exchange.h"

#include "node/base/mem.h"
#include "node/proxy/exchange/exchange_forward.h"
#include "node/proxy/exchange/exchange_grpc.h"
#include "node/proxy/exchange/exchange_stream.h"
#include "node/proxy/exchange/failed_request.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/identity.h"
#include "node/proxy/exchange/request_spool.h"
#include "node/proxy/exchange/spare_buffers.h"
#include "node/proxy/exchange/suspension.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/trace/spans.h"
#include "node/proxy/worker/proxy_int.h"

void exchange_begin_tries(struct exchange *exchange)
{
    if (exchange->timeouts.request_ms != 0) {
        exchange->timed = true;
        exchange->timer = (struct wheel_entry){.kind = WHEEL_EXCHANGE};
        worker_deadline(exchange->worker, &exchange->timer, exchange->timeouts.request_ms);
    }
    if (LIKELY(!exchange->has_source)) {
        exchange_try(exchange);
    }
}

/* A request that has waited may already hold a body, which arrived before its limit was known. */
static enum reason end_wait(struct exchange *exchange, enum reason reason)
{
    bool was_suspended = exchange->suspension != NULL;
    suspension_end(exchange);
    if (reason != REASON_NONE) {
        return reason;
    }
    if (exchange->body_bytes_max != 0 && exchange->bytes_in > exchange->body_bytes_max) {
        return REASON_BODY_TOO_BIG;
    }
    exchange->queued = was_suspended; /* the wait is not part of the endpoint's response time */
    return REASON_NONE;
}

static bool is_failure(const struct exchange_answer *answer)
{
    return answer->reason != REASON_FIXED_RESPONSE &&
           (answer->status != 0 ? answer->status : reason_row(answer->reason)->status) >= 500;
}

static __attribute__((noinline)) void respond_locally(struct exchange *exchange,
                                                      const struct exchange_request *request,
                                                      const struct exchange_answer *answer)
{
    if (is_failure(answer)) {
        failed_request_prepare(exchange, request);
    }
    exchange_answer_with(exchange, answer);
}

/* Routes the request and acts on the result. May free the exchange. */
static inline __attribute__((always_inline)) void
dispatch(struct exchange *exchange, const struct exchange_request *request, bool has_waited)
{
    struct exchange_answer answer = {0};
    answer.reason = exchange_route(exchange, request, &answer);
    if (has_waited && answer.reason != EXCHANGE_SUSPENDED) {
        answer.reason = end_wait(exchange, answer.reason);
    }
    if (UNLIKELY(answer.reason != REASON_NONE)) {
        if (answer.reason == EXCHANGE_FORWARDED) {
            binding_route(exchange, request);
            if (UNLIKELY(exchange_may_stream(exchange, &request->message))) {
                exchange_stream_request(exchange, &request->message);
            }
            exchange_forward(exchange);
        } else if (answer.reason != EXCHANGE_SUSPENDED) {
            respond_locally(exchange, request, &answer);
        }
        return;
    }
    if (UNLIKELY(has_waited || (request->message.head->present & BINDING_FIELDS) != 0 ||
                 request->bindings->head != NULL)) {
        binding_route(exchange, request);
    }
    if (UNLIKELY(exchange_may_stream(exchange, &request->message))) {
        exchange_stream_request(exchange, &request->message);
    }
    exchange_begin_tries(exchange);
}

void exchange_start(struct worker *worker, struct client_side *side,
                    const struct exchange_request *request)
{
    struct exchange *exchange = pool_take(&worker->exchange_pool);
    memset(exchange, 0, offsetof(struct exchange, attempt.tried));
    exchange->worker = worker;
    exchange->client = side;
    exchange->start_ns = request->start_ns;
    exchange->routed_ns = request->routed_ns;
    exchange->replayable = true;
    exchange->client_addr = *request->client;
    exchange->waiter.rank = 0;
    response_watch_cancel(&exchange->watch);
    buf_init(&exchange->trailers, WORKER_SCRATCH_BYTES);
    side->exchange = exchange;
    crash_attribute(0);
    in_flight_begin(&worker->io.poller.in_flight, &exchange->awaited);
    stat_add(&worker->stats, STAT_REQUESTS, 1);
    if ((request->message.head->present & H1_BIT(H1_CONTENT_TYPE)) != 0) {
        /* gRPC errors have status 200, which must not reach a cache or an auth subrequest. */
        exchange->grpc = request->message.head->method_id == H1_POST &&
                         grpc_has_content_type(request->message.head, request->message.bytes);
    }
    if (UNLIKELY(recorder_is_tailing(&worker->recorder)) || access_log_wants(worker)) {
        access_begin(exchange, request);
    }
    if (UNLIKELY(request->arrival != ARRIVED_DIRECTLY)) {
        exchange_arrived(exchange, request);
    }
    dispatch(exchange, request, false);
}

void exchange_continue(struct exchange *exchange, const struct exchange_request *request)
{
    dispatch(exchange, request, true);
}

/* Detach both sides, account, free. The sides are still there, and told by the caller. */
static void exchange_over(struct exchange *exchange)
{
    struct worker *worker = exchange->worker;
    exchange->client->exchange = NULL;
    if (exchange->upstream != NULL) {
        exchange->upstream->exchange = NULL;
    }
    in_flight_end(&worker->io.poller.in_flight, &exchange->awaited);
    exchange_account(exchange);
    response_watch_abandon(&exchange->watch, worker_now(exchange->worker));
    place_cancel(&exchange->waiter);
    if (UNLIKELY(exchange->wishes)) {
        exchange_forward_end(exchange);
    }
    if (UNLIKELY(!exchange->reused)) {
        exchange_protocol(exchange)->cancel(exchange);
    }
    if (exchange->timed) {
        wheel_clear(&worker->io.wheel, &exchange->timer);
    }
    if (UNLIKELY(exchange->response_buffer != NULL)) {
        response_buffer_free(exchange);
    }
    if (UNLIKELY(exchange->slot_moved)) {
        endpoint_unref(exchange->endpoint);
    } else if (exchange->endpoint != NULL) {
        place_give_back(worker, exchange->backend, exchange->endpoint);
    }
    if (exchange->wanted != NULL) {
        endpoint_unref(exchange->wanted);
    }
    attempt_release(&exchange->attempt);
    if (exchange->replayable || exchange->body.len != 0) { /* else it was forgotten before */
        exchange_forget_replay(exchange);
    }
    if (exchange->policy != NULL || exchange->base != NULL) {
        suspension_end(exchange);
        filters_on_log(exchange);
        filters_on_close(exchange);
    }
    if (local_refs_leave(&exchange->worker->refs, exchange->host)) {
        host_unref(exchange->host);
    }
    pool_put(&worker->exchange_pool, exchange);
}

/* End it without a complete response from the endpoint. */
static void exchange_fail(struct exchange *exchange)
{
    struct upstream_side *upstream = exchange->upstream;
    if (!exchange->replayable) {
        exchange_forget_replay(exchange); /* it may have kept its head */
    }
    exchange_over(exchange);
    if (upstream != NULL) {
        upstream->ops->abandon(upstream);
    }
}

void exchange_stop_forwarding(struct exchange *exchange)
{
    struct upstream_side *upstream = exchange->upstream;
    spans_interrupt(exchange);
    response_watch_abandon(&exchange->watch, worker_now(exchange->worker));
    exchange->may_decline = false; /* what was sent is no longer known, so it cannot be declined */
    suspension_end(exchange);
    place_cancel(&exchange->waiter);
    exchange_protocol(exchange)->cancel(exchange);
    if (exchange->timed) {
        exchange->timed = false;
        wheel_clear(&exchange->worker->io.wheel, &exchange->timer);
    }
    exchange_forget_replay(exchange);
    exchange->body_bytes_max = 0;
    exchange->request_watched = false;
    if (upstream != NULL) {
        upstream->exchange = NULL;
        exchange->upstream = NULL;
        upstream->ops->abandon(upstream);
    }
    exchange->client->ops->hold(exchange->client, !exchange->request_done);
}

__attribute__((noinline)) void exchange_answer(struct exchange *exchange, enum reason reason)
{
    exchange_answer_with(exchange, &(const struct exchange_answer){.reason = reason});
}

/* What policies add to an answer, in *shaped when they do. */
static const struct exchange_answer *shape_answer(struct exchange *exchange,
                                                  const struct exchange_answer *answer,
                                                  struct exchange_answer *shaped)
{
    if (exchange->policy == NULL && exchange->base == NULL) {
        return answer;
    }
    *shaped = *answer;
    filters_on_local_response(exchange, shaped);
    return shaped;
}

/* Ends the exchange for respond.close. A response with fields is the notice to a non-owner. */
static __attribute__((noinline)) void close_client(struct exchange *exchange,
                                                   const struct exchange_answer *answer)
{
    struct client_side *client = exchange->client;
    exchange->reason = REASON_CLOSED;
    exchange->status = reason_row(REASON_CLOSED)->status;
    counter_add(&exchange->worker->stats.answered[REASON_CLOSED], !exchange->forwarded);
    exchange_fail(exchange);
    if (answer->fields.len != 0) {
        client->ops->answer(client, answer);
    } else {
        client->ops->cut(client);
    }
}

/* The result borrows `fields`, which this function initializes. */
static struct exchange_answer with_declined_notice(struct exchange_answer answer,
                                                   struct buf *fields)
{
    buf_init(fields, answer.fields.len + WORKER_LINES_MAX);
    if (answer.fields.len != 0) {
        (void)buf_put(fields, answer.fields.data, answer.fields.len);
    }
    http_fields_add(fields, "Keep-Alive", EXCHANGE_DECLINED);
    answer.fields = http_fields_of(fields);
    return answer;
}

void exchange_answer_with(struct exchange *exchange, const struct exchange_answer *answer)
{
    struct client_side *client = exchange->client;
    enum reason reason = answer->reason;
    bool cut = exchange->response_begun;
    struct exchange_answer shaped;
    exchange_attribute(exchange);
    if (reason == REASON_CLOSED) {
        close_client(exchange, answer);
        return;
    }
    exchange->reason = reason;
    if (exchange->head != NULL && is_failure(answer)) {
        failed_request_prepare(exchange, NULL);
    }
    if (exchange->errors_watched && !cut && filters_on_error(exchange, answer)) {
        return;
    }
    if (cut) {
        stat_add(&exchange->worker->stats, STAT_RESPONSE_CUT, !exchange->is_subrequest);
        exchange->status = exchange->tunnel ? exchange->status : 0;
    } else {
        exchange->status = answer->status != 0 ? answer->status : reason_row(reason)->status;
        counter_add(&exchange->worker->stats.answered[reason], !exchange->is_subrequest);
        answer = shape_answer(exchange, answer, &shaped);
    }
    struct buf fields = {0};
    if (!cut && exchange_may_decline(exchange, reason)) {
        shaped = with_declined_notice(*answer, &fields);
        answer = &shaped;
    }
    bool grpc = cut ? exchange->grpc_trailers : exchange->grpc;
    enum grpc_status grpc_status = exchange_grpc_status(exchange);
    /* The host owns the body, and the exchange may hold its last reference. */
    struct host *host = answer->body != NULL ? exchange->host : NULL;
    if (host != NULL) {
        host_ref(host);
    }
    exchange_fail(exchange);
    if (grpc) {
        exchange_grpc_respond(client, answer, grpc_status, cut);
    } else if (cut) {
        client->ops->cut(client);
    } else {
        client->ops->answer(client, answer);
    }
    host_unref(host);
    buf_deinit(&fields);
}

static __attribute__((noinline)) void retain_body(struct exchange *exchange, const char *bytes,
                                                  size_t len)
{
    chunkq_put(&exchange->worker->io.chunks, &exchange->body, bytes, len);
    if (exchange->suspension != NULL) {
        request_buffer_update(exchange);
    }
}

/* The request is complete and has no upstream yet. Reading goes on, to notice a client that leaves.
 */
static __attribute__((noinline)) void end_while_waiting(struct exchange *exchange)
{
    exchange->client->ops->hold(exchange->client, false);
    if (exchange->suspension != NULL) {
        request_buffer_update(exchange);
    }
}

void exchange_request_data(struct exchange *exchange, const char *bytes, size_t len)
{
    struct upstream_side *upstream = exchange->upstream;
    exchange_attribute(exchange);
    in_flight_begin(&exchange->worker->io.poller.in_flight, &exchange->awaited);
    exchange->bytes_in += len;
    if (UNLIKELY(exchange->bytes_in > exchange->body_bytes_max) && exchange->body_bytes_max != 0 &&
        !exchange->tunnel) {
        exchange_answer(exchange, REASON_BODY_TOO_BIG);
        return;
    }
    if (UNLIKELY(exchange->request_watched)) {
        filters_on_request_body(exchange, bytes, len);
    }
    if (upstream == NULL) { /* it waits for a place: no more is read than was at hand */
        retain_body(exchange, bytes, len);
        return;
    }
    if (exchange->replayable) {
        exchange_keep_for_replay(exchange, bytes, len);
    }
    upstream->ops->data(upstream, bytes, len);
}

static inline void end_request(struct exchange *exchange, struct http_fields trailers)
{
    exchange->request_done = true;
    exchange->watch.is_waiting = !exchange->response_begun;
    exchange->watch.complete_ms = worker_now(exchange->worker);
    if (trailers.len != 0 && exchange->replayable &&
        buf_put(&exchange->trailers, trailers.data, trailers.len) != RC_OK) {
        exchange_forget_replay(exchange);
    }
    if (UNLIKELY(exchange->request_watched)) {
        filters_on_request_end(exchange, trailers);
    }
    if (exchange->upstream != NULL) {
        exchange->upstream->ops->end(exchange->upstream, trailers);
    } else {
        end_while_waiting(exchange);
    }
}

static __attribute__((noinline)) void end_with_trailers(struct exchange *exchange,
                                                        struct http_fields trailers)
{
    struct buf kept;
    buf_init(&kept, trailers.len);
    (void)buf_put(&kept, trailers.data, trailers.len);
    identity_strip_trailers(exchange, &kept);
    end_request(exchange, http_fields_of(&kept));
    buf_deinit(&kept);
}

void exchange_request_end(struct exchange *exchange, struct http_fields trailers)
{
    exchange_attribute(exchange);
    if (UNLIKELY(trailers.len != 0)) {
        end_with_trailers(exchange, trailers);
    } else {
        end_request(exchange, HTTP_NO_FIELDS);
    }
}

void exchange_request_fault(struct exchange *exchange, enum reason reason)
{
    exchange->errors_watched = false; /* the codec cannot go on reading this request */
    exchange_answer(exchange, reason);
}

void exchange_timeout(struct exchange *exchange)
{
    if (exchange->backs_off) {
        exchange_end_backoff(exchange);
    } else {
        exchange_note_loss(exchange);
        exchange_answer(exchange, REASON_REQUEST_TIMEOUT);
    }
}

void exchange_client_gone(struct exchange *exchange)
{
    exchange_note_loss(exchange);
    if (!exchange->tunnel) {
        stat_add(&exchange->worker->stats, STAT_CLIENT_ABORTED, !exchange->is_subrequest);
        exchange->status = 0;
    }
    if (exchange->end != EXCHANGE_END_TIME) {
        exchange->end = EXCHANGE_END_CLIENT;
    }
    if (exchange->errors_watched) {
        filters_on_client_gone(exchange);
    }
    exchange_fail(exchange);
}

void exchange_client_full(struct exchange *exchange, bool full)
{
    bool pauses = response_buffer_set_full(exchange, full);
    if (exchange->upstream != NULL) {
        exchange->upstream->ops->hold(exchange->upstream, pauses);
    }
}

uint64_t exchange_tunnel_progress_ms(const struct exchange *exchange)
{
    struct sock *sock = exchange->upstream != NULL ? exchange->upstream->tunnel : NULL;
    return sock != NULL ? sock_delivery(sock).progress_ms : 0;
}

void exchange_upstream_full(struct exchange *exchange, bool full)
{
    if (UNLIKELY(exchange->spool != NULL)) {
        request_spool_pause(exchange->spool, full);
    } else {
        exchange->client->ops->hold(exchange->client, full);
    }
}

void exchange_interim(struct exchange *exchange, const struct http_message *response)
{
    exchange->interim_sent = true;
    if (response->head->status != 100 || !exchange->continue_sent) {
        exchange->client->ops->interim(exchange->client, response);
    }
}

/* Returns false if a source or a local response has replaced this one. The latter ends the
 * exchange. Not inlined, so that a route without filters does not pay for its stack frame. */
static __attribute__((noinline)) bool filter_response(struct exchange *exchange,
                                                      struct http_message *response)
{
    struct exchange_answer answer = {0};
    answer.reason = filters_on_response(exchange, response, &answer);
    if (answer.reason != REASON_NONE && answer.reason != EXCHANGE_SUSPENDED) {
        exchange_answer_with(exchange, &answer);
    }
    return answer.reason == REASON_NONE;
}

/* Counts the response for passiveCheck. Returns true if the request is retried. */
static __attribute__((noinline)) bool handle_error_status(struct exchange *exchange,
                                                          const struct http_message *response)
{
    uint16_t status = (uint16_t)response->head->status;
    worker_online(exchange->worker);
    if (backend_counts_status(exchange->backend, status, false)) {
        backend_failed(exchange->backend, exchange->endpoint, worker_now(exchange->worker));
    }
    if (status >= 500) {
        failed_request_prepare(exchange, NULL);
        if (exchange_retry_in_panic(exchange, status) ||
            (exchange->forwarded && exchange_retry_declined(exchange, response))) {
            return true;
        }
    }
    return (exchange->attempt.retry_on & PROXY_RETRY_STATUS) != 0 &&
           exchange_retry_status(exchange, status);
}

void exchange_response_head(struct exchange *exchange, struct http_message *response)
{
    struct h1_head *head = response->head;
    exchange_attribute(exchange);
    if (UNLIKELY(exchange->upgrade) && exchange->client->ops->check_upgrade != NULL &&
        !exchange->client->ops->check_upgrade(exchange->client, response)) {
        exchange_answer(exchange, REASON_BAD_RESPONSE);
        return;
    }
    if (response_watch_is_on(&exchange->watch)) {
        exchange_watch_head(exchange, response);
    }
    if (head->status >= 400 && !exchange->has_source && handle_error_status(exchange, response)) {
        return;
    }
    /* The owner of a forwarded request has run the filters. */
    if (UNLIKELY(exchange->policy != NULL || exchange->base != NULL) && !exchange->forwarded &&
        !filter_response(exchange, response)) {
        return;
    }
    exchange->response_begun = true;
    exchange->status = head->status;
    exchange_forget_replay(exchange);
    if (head->upgrade) {
        exchange->tunnel = true;
        if (exchange->timed) { /* timeouts.request ends with the response */
            exchange->timed = false;
            wheel_clear(&exchange->worker->io.wheel, &exchange->timer);
        }
        if (exchange->forwarded) {
            exchange->timeouts.client_fin_ms = 0; /* the owner applies it */
        }
        stat_add(&exchange->worker->stats, STAT_TUNNELS, 1);
        counter_add(&exchange->worker->stats.tunnels, 1);
        if (exchange_is_traced(exchange) && !exchange->forwarded) {
            spans_on_response(exchange, response);
        }
    }
    exchange_note_head(exchange, head, response->bytes);
    if (UNLIKELY(exchange->forwarded)) {
        if (exchange_is_traced(exchange)) {
            spans_on_response(exchange, response);
        }
        if (exchange_owner_closes(response)) {
            exchange_answer(exchange, REASON_CLOSED);
            return;
        }
        head->present |= H1_BIT(H1_DATE); /* add none: if it is missing, the route deleted it */
    }
    exchange->client->ops->head(exchange->client, response);
}

void exchange_response_data(struct exchange *exchange, const char *bytes, size_t len)
{
    in_flight_respond(&exchange->worker->io.poller.in_flight, &exchange->awaited, len);
    if (UNLIKELY(exchange->response_buffer != NULL)) {
        response_buffer_add(exchange, len);
    }
    if (UNLIKELY(exchange->body_filters != 0)) {
        exchange_attribute(exchange);
        filters_on_body(exchange, bytes, len);
        return;
    }
    exchange->bytes_out += len;
    exchange->client->ops->data(exchange->client, bytes, len);
}

void exchange_response_end(struct exchange *exchange, struct http_fields trailers)
{
    exchange_attribute(exchange);
    if (UNLIKELY(exchange->response_buffer != NULL) && response_buffer_end(exchange, trailers)) {
        return;
    }
    if (UNLIKELY(exchange->body_filters != 0) && !filters_on_body_end(exchange)) {
        exchange_answer(exchange, REASON_OVERLOAD);
        return;
    }
    struct client_side *client = exchange->client;
    struct upstream_side *upstream = exchange->upstream;
    bool request_done = exchange->request_done;
    if (UNLIKELY(exchange->grpc)) {
        exchange_grpc_trailers(exchange, trailers);
    }
    if (response_watch_is_on(&exchange->watch)) {
        exchange_watch_end(exchange);
    }
    exchange_over(exchange);
    client->ops->end(client, trailers);
    if (request_done) {
        upstream->ops->release(upstream);
    } else {
        upstream->ops->abandon(upstream);
    }
}

/* Both directions of a tunnel are done. */
static void tunnel_end_if_done(struct exchange *exchange)
{
    if (exchange->client_finished && exchange->upstream_finished) {
        exchange->request_done = true;
        exchange_response_end(exchange, HTTP_NO_FIELDS);
    }
}

void exchange_client_finished(struct exchange *exchange)
{
    exchange->client_finished = true;
    exchange->upstream->ops->finish(exchange->upstream);
    tunnel_end_if_done(exchange);
}

void exchange_upstream_finished(struct exchange *exchange)
{
    exchange->upstream_finished = true;
    exchange->client->ops->finish(exchange->client);
    tunnel_end_if_done(exchange);
}
