/*
 * Sending a request to an endpoint, and once more when that failed and may be repeated.
 *
 * A request is sent twice only if it may be (RFC 9110 9.2.2): nothing of it left the machine, the
 * endpoint refused it unprocessed, or its method is idempotent, and never after a byte of the
 * response. What is repeated is kept in head, body and trailers; when more was sent than is kept,
 * there is no repetition. The budget of the backend bounds how many are repeated.
 */
#include "node/base/mem.h"
#include "node/net/socket_endpoint.h"
#include "node/proxy/exchange/exchange_forward.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/head_protocol.h"
#include "node/proxy/exchange/request_spool.h"
#include "node/proxy/exchange/response_source.h"
#include "node/proxy/exchange/spare_buffers.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/route/balance.h"
#include "node/proxy/route/hold.h"
#include "node/proxy/route/verdict.h"
#include "node/proxy/trace/spans.h"

void exchange_forget_replay(struct exchange *exchange)
{
    struct chunk_pool *chunks = &exchange->worker->io.chunks;
    exchange->replayable = false;
    if (exchange->head != NULL) {
        chunk_put(chunks, exchange->head);
        exchange->head = NULL;
    }
    if (UNLIKELY(exchange->body.head != NULL || exchange->trailers.data != NULL)) {
        chunkq_clear(chunks, &exchange->body);
        buf_deinit(&exchange->trailers);
        stale_replay_release(exchange);
    }
}

/* The head stays until the response begins, because the record of a failure needs its path. */
static void forget_body(struct exchange *exchange)
{
    struct chunk *head = exchange->head;
    exchange->head = NULL;
    exchange_forget_replay(exchange);
    exchange->head = head;
}

/* Such a body allows no other retry, which would otherwise depend on the state of the pool. */
static bool is_kept_for_stale(const struct exchange *exchange)
{
    return exchange->replay_claim.bytes != 0;
}

void exchange_keep_for_replay(struct exchange *exchange, const char *bytes, size_t len)
{
    uint64_t sent = exchange->upstream->ops->sent(exchange->upstream);
    /* An HTTP/2 endpoint can refuse a request of any method. Back-pressure bounds the unsent part.
     */
    bool keep = exchange->http2 ? sent <= EXCHANGE_REPLAY_HTTP2_BYTES
                                : sent == 0 || ((exchange->idempotent || exchange->forwarded) &&
                                                exchange->body.len + len <= EXCHANGE_REPLAY_BYTES);
    if (keep || stale_replay_keeps(exchange, len)) {
        chunkq_put(&exchange->worker->io.chunks, &exchange->body, bytes, len);
    } else {
        forget_body(exchange);
    }
}

bool exchange_can_multiplex(const struct exchange *exchange, const struct exchange_request *request)
{
    return !request->message.head->upgrade &&
           (exchange->grpc || !binding_is_needed(exchange, request));
}

static struct backend_slot *slot_of(const struct exchange *exchange)
{
    return backend_slot(exchange->backend, exchange->worker->io.idx);
}

void exchange_set_retries(struct exchange *exchange, const struct proxy_retries *rule,
                          const struct proxy_defaults *defaults)
{
    const struct proxy_retries *retries = rule != NULL && rule->set ? rule : &defaults->retries;
    if (!retries->set) {
        exchange->attempt.retries_left = defaults->retries_max;
        exchange->attempt.retry_on = PROXY_RETRY_CONNECT | PROXY_RETRY_RESET;
        return;
    }
    exchange->attempt.retries_left = retries->attempts;
    exchange->attempt.retry_on = retries->on;
    exchange->per_try_ms = retries->per_try_ms;
    if ((retries->on & PROXY_RETRY_ANY_METHOD) != 0) {
        exchange->idempotent = true;
    }
    if ((retries->on & PROXY_RETRY_BOUNDS) != 0) {
        attempt_set_bounds(&exchange->attempt, retries->bounds, worker_now(exchange->worker));
    }
    if ((retries->on & PROXY_RETRY_BACKOFF) != 0) {
        exchange->backoff_ms = retries->backoff_ms;
        FILTER_STEP(exchange, "each retry waits for %u ms and may go to the same endpoint",
                    (unsigned)retries->backoff_ms);
    }
    if ((retries->on & PROXY_RETRY_STATUS) != 0) {
        exchange->status_count =
            MIN((uint32_t)retries->status_count, (uint32_t)PROXY_RETRY_STATUSES_MAX);
        memcpy(exchange->statuses, retries->statuses, sizeof(exchange->statuses));
    }
}

static struct attempt_context context_of(struct exchange *exchange, struct endpoint *endpoint)
{
    struct worker *worker = exchange->worker;
    worker_online(worker);
    return (struct attempt_context){
        .stats = &worker->stats,
        .worker_idx = worker->io.idx,
        .now_ms = worker_now(worker),
        .backend = exchange->backend,
        .endpoint = endpoint,
        .forwarded = exchange->forwarded,
        .is_sticky = endpoint == exchange->wanted,
    };
}

static bool is_connect_failure(enum reason reason)
{
    return reason == REASON_CONNECT_FAILED || reason == REASON_CONNECT_TIMEOUT ||
           reason == REASON_ENDPOINT_TLS || reason == REASON_ENDPOINT_CERTIFICATE;
}

static bool may_reroute(const struct exchange *exchange, enum reason reason)
{
    bool unreachable = reason == REASON_NO_ENDPOINT || is_connect_failure(reason);
    return unreachable && exchange->policy != NULL && exchange->replayable &&
           !exchange->interim_sent && (exchange->idempotent || !exchange->half_sent);
}

static struct place_ask ask_of(const struct exchange *exchange)
{
    return (struct place_ask){
        .backend = exchange->backend,
        .hash = exchange->hash,
        .wanted = exchange->wanted,
        .tried = exchange->attempt.tried,
        .tried_count = exchange->attempt.tried_count,
        .queue_ms = exchange->timeouts.queue_ms,
        .rule = exchange->rule,
        .generation = exchange->generation,
        .attempt = &exchange->attempt,
    };
}

static __attribute__((noinline)) void refuse_full(struct exchange *exchange)
{
    const struct exchange_answer answer = {
        .reason = REASON_QUEUE_FULL,
        .status = backend_endpoints(exchange->backend)->policy.full_status};
    exchange_answer_with(exchange, &answer);
}

/* A held request makes any number of attempts, and each would grant a stream another window. So a
 * body that fills the next upstream anyway keeps its client paused until that upstream has room. */
static bool awaits_connection(const struct exchange *exchange)
{
    return exchange->body.len > 4 * (size_t)SOCK_FULL_BYTES && exchange->attempt.held_until_ms != 0;
}

static void resume_client(struct exchange *exchange)
{
    if (!awaits_connection(exchange)) {
        exchange->client->ops->hold(exchange->client, false);
    }
}

/* The Backend may have changed since the head was encoded. */
static void try_again(struct exchange *exchange)
{
    head_follow_protocol(exchange);
    exchange_try(exchange);
}

static void on_hold_end(struct waiter *waiter)
{
    struct exchange *exchange = CONTAINER_OF(waiter, struct exchange, waiter);
    resume_client(exchange);
    try_again(exchange);
}

/* Applies waitForEndpoint. Returns true if the request is held, or has been refused. */
static bool wait_for_endpoint(struct exchange *exchange)
{
    if (!exchange->replayable || exchange->interim_sent || exchange->skips_backend) {
        return false;
    }
    worker_online(exchange->worker);
    const struct place_ask ask = ask_of(exchange);
    exchange->waiter.on_turn = on_hold_end;
    enum place place = hold_begin(exchange->worker, &ask, &exchange->attempt, &exchange->waiter);
    if (place == PLACE_FULL) {
        refuse_full(exchange);
    } else if (place == PLACE_WAITING) {
        exchange->queued = true;
        exchange->client->ops->hold(exchange->client,
                                    exchange->framing != H1_BODY_NONE && !exchange->request_done);
    }
    return place != PLACE_NONE;
}

/* No endpoint took it. */
static __attribute__((noinline)) void give_up(struct exchange *exchange, enum reason reason)
{
    if (may_reroute(exchange, reason) && exchange_reroute(exchange)) {
        return;
    }
    if (hold_covers(reason) && wait_for_endpoint(exchange)) {
        return;
    }
    bool is_unreachable =
        is_connect_failure(reason) || (reason == REASON_NO_ENDPOINT && exchange->backend != NULL);
    if (!exchange->forwarded && exchange->attempt.owners_lost == 0 && is_unreachable) {
        worker_online(exchange->worker);
        uint16_t status = backend_endpoints(exchange->backend)->policy.connect_failure_status;
        bool keeps_504 = status == 502 && reason == REASON_CONNECT_TIMEOUT;
        const struct exchange_answer answer = {.reason = reason, .status = keeps_504 ? 0 : status};
        exchange_answer_with(exchange, &answer);
    } else if (!exchange->forwarded || !exchange_forward_failed(exchange)) {
        exchange_answer(exchange,
                        exchange->attempt.owners_lost != 0 ? REASON_UPSTREAM_CLOSED : reason);
    }
}

/* A sticky client chooses its endpoint, so its outcomes cannot be compared with those elsewhere. */
static __attribute__((noinline)) void begin_watch(struct exchange *exchange)
{
    struct endpoint *endpoint = exchange->endpoint;
    if (exchange->forwarded ||
        (endpoint == exchange->wanted && (endpoint_flags(endpoint) & ENDPOINT_OUT) == 0)) {
        return;
    }
    response_watch_begin(&exchange->watch, endpoint,
                         exchange->request_done || exchange->framing == H1_BODY_NONE,
                         worker_now(exchange->worker));
}

static enum outcome outcome_of_status(unsigned status)
{
    if (status >= 500 || status == 429) {
        return OUTCOME_FAILURE;
    }
    return status < 300 || status == 304 ? OUTCOME_SUCCESS : OUTCOME_NEUTRAL;
}

/* After a 2xx, the body must follow. The result of a gRPC call comes with its trailers. */
void exchange_watch_head(struct exchange *exchange, const struct http_message *response)
{
    static const char grpc_status[] = "grpc-status";
    const struct h1_head *head = response->head;
    struct response_watch *watch = &exchange->watch;
    if (exchange->has_source) {
        response_watch_cancel(watch);
    } else if (head->status / 100 != 2 || (exchange->is_stream && !exchange->grpc)) {
        response_watch_answer(watch, outcome_of_status(head->status), worker_now(exchange->worker));
    } else if (!exchange->grpc ||
               h1_find_named(head, response->bytes, grpc_status, strlen(grpc_status)) == NULL) {
        response_watch_head(watch);
    }
}

void exchange_watch_end(struct exchange *exchange)
{
    enum outcome outcome = OUTCOME_SUCCESS;
    if (exchange->grpc && exchange->grpc_status != GRPC_OK) {
        bool has_failed = grpc_is_server_error(exchange->grpc_status) ||
                          exchange->grpc_status == GRPC_RESOURCE_EXHAUSTED;
        outcome = has_failed ? OUTCOME_FAILURE : OUTCOME_NEUTRAL;
    }
    response_watch_answer(&exchange->watch, outcome, worker_now(exchange->worker));
}

static inline __attribute__((always_inline)) void send_request(struct exchange *exchange,
                                                               struct upstream_side *upstream)
{
    upstream->exchange = exchange;
    exchange->upstream = upstream;
    if (backend_endpoints(exchange->backend)->count > 1) {
        begin_watch(exchange);
    }
    if (UNLIKELY(exchange->bindings != NULL)) {
        binding_attach(exchange);
    }
    upstream->ops->request(upstream);
    exchange->head_sent = true;
    if (UNLIKELY(awaits_connection(exchange)) && upstream->ops->phase(upstream) == UPSTREAM_READY) {
        exchange->client->ops->hold(exchange->client, false);
    }
    for (const struct chunk *chunk = exchange->body.head; chunk != NULL; chunk = chunk->next) {
        upstream->ops->data(upstream, chunk->bytes + chunk->start, chunk->end - chunk->start);
    }
    if (exchange->request_done && UNLIKELY(exchange->spool != NULL)) {
        request_spool_send(exchange->spool);
    } else if (exchange->request_done) {
        upstream->ops->end(upstream, http_fields_of(&exchange->trailers));
    }
}

static bool has_backoff(const struct exchange *exchange)
{
    return (exchange->attempt.retry_on & PROXY_RETRY_BACKOFF) != 0;
}

/* Waits before a retry, without an upstream. The timer of the whole exchange ends the wait, unless
 * its own deadline comes first. */
static void back_off(struct exchange *exchange)
{
    if (!exchange->timed) {
        exchange->timed = true;
        exchange->timer = (struct wheel_entry){.kind = WHEEL_EXCHANGE};
    }
    /* The worker's clock is rounded down to milliseconds. */
    uint64_t until_ms = worker_now(exchange->worker) + exchange->backoff_ms + 1;
    exchange->deadline_ms = exchange->timer.deadline_ms;
    if (exchange->deadline_ms == 0 || until_ms < exchange->deadline_ms) {
        exchange->backs_off = true;
        worker_deadline_set(exchange->worker, &exchange->timer, until_ms);
    }
    /* A client with nothing more to send is read on, so that its departure is noticed. */
    exchange->client->ops->hold(exchange->client,
                                exchange->framing != H1_BODY_NONE && !exchange->request_done);
}

/* The connect failed immediately. Retries or responds, and may free the exchange. */
static __attribute__((noinline)) void connect_failed(struct exchange *exchange,
                                                     struct endpoint *endpoint, int error)
{
    const struct attempt_context context = context_of(exchange, endpoint);
    const struct attempt_failure failure = {
        .lost = attempt_classify(error), .error = error, .retryable = true};
    spans_end_attempt(exchange, endpoint, 0, attempt_reason(failure.lost));
    if (endpoint_is_socket(endpoint)) { /* such a connect usually fails immediately */
        const char *cause = socket_endpoint_error_text(error);
        access_note(exchange, ACCESS_ITEM_ENDPOINT, endpoint_text(endpoint),
                    strlen(endpoint_text(endpoint)));
        access_note(exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
    }
    enum attempt_action action = attempt_failed(&exchange->attempt, &context, &failure);
    place_give_back(exchange->worker, exchange->backend, endpoint);
    if (action == ATTEMPT_RETRY && has_backoff(exchange)) {
        back_off(exchange);
    } else if (action == ATTEMPT_RETRY) {
        try_again(exchange); /* at most ATTEMPTS_MAX deep */
    } else {
        give_up(exchange, exchange->attempt.failure);
    }
}

/* Sends the request to the endpoint at which it holds a slot. May free the exchange. */
static inline __attribute__((always_inline)) void try_endpoint(struct exchange *exchange,
                                                               struct endpoint *endpoint)
{
    int error = 0;
    struct upstream_side *upstream =
        exchange_protocol(exchange)->acquire(exchange, endpoint, &error);
    if (UNLIKELY(upstream == NULL)) {
        connect_failed(exchange, endpoint, error);
        return;
    }
    exchange_note_sent(exchange, upstream->reused);
    exchange->endpoint = endpoint;
    send_request(exchange, upstream);
}

void exchange_note_loss(const struct exchange *exchange)
{
    if (exchange->queued && !exchange->response_begun && exchange->backend != NULL &&
        !exchange->has_source && place_waiting(exchange->backend) != 0) {
        place_note_loss(exchange->worker, exchange->backend,
                        (uv_hrtime() - exchange->routed_ns) / 1000000);
    }
}

static void on_turn(struct waiter *waiter)
{
    struct exchange *exchange = CONTAINER_OF(waiter, struct exchange, waiter);
    try_again(exchange);
}

/* A place at some endpoint; else the exchange waits, or is answered. */
static struct endpoint *find_place(struct exchange *exchange)
{
    const struct place_ask ask = ask_of(exchange);
    bool waited = exchange->waiter.rank != 0;
    exchange->waiter.on_turn = on_turn;
    struct endpoint *endpoint = NULL;
    switch (place_seek(exchange->worker, &ask, &exchange->waiter, &endpoint)) {
    case PLACE_TAKEN:
        if (waited) {
            resume_client(exchange);
        }
        return endpoint;
    case PLACE_WAITING:
        exchange->queued = true;
        if (!waited && exchange->framing != H1_BODY_NONE && !exchange->request_done) {
            exchange->client->ops->hold(exchange->client, true);
        } /* else it is read on, to see it go away */
        return NULL;
    case PLACE_FULL:
        if (exchange->may_decline) {
            /* A non-owner reports departures late, perhaps after a short queue has been passed. */
            place_note_loss(exchange->worker, exchange->backend, UINT64_MAX);
        }
        refuse_full(exchange);
        return NULL;
    case PLACE_LATE:
        exchange_answer(exchange, REASON_QUEUE_TIMEOUT);
        return NULL;
    case PLACE_NONE:
        if (exchange->attempt.failure == REASON_UPSTREAM_CLOSED && wait_for_endpoint(exchange)) {
            return NULL; /* it was granted a retry, for which no endpoint is left */
        }
        give_up(exchange, exchange->attempt.failure == REASON_NONE ? REASON_NO_ENDPOINT
                                                                   : exchange->attempt.failure);
        return NULL;
    }
    UNREACHABLE("place");
}

void exchange_try(struct exchange *exchange)
{
    crash_attribute(exchange->crash_subject);
    if (UNLIKELY(exchange->skips_backend)) {
        give_up(exchange, REASON_NO_ENDPOINT);
        return;
    }
    if (exchange->attempt.tried_count == 0 && exchange->waiter.rank == 0) {
        retry_count_request(&slot_of(exchange)->budget, worker_now(exchange->worker));
    }
    struct endpoint *endpoint = find_place(exchange);
    if (endpoint != NULL) {
        try_endpoint(exchange, endpoint);
    }
}

/* It has no upstream any more; its place goes to whoever waits for it. */
static void detach(struct exchange *exchange)
{
    response_watch_cancel(&exchange->watch);
    exchange->upstream->exchange = NULL;
    exchange->upstream = NULL;
    place_give_back(exchange->worker, exchange->backend, exchange->endpoint);
    exchange->endpoint = NULL;
}

void exchange_end_backoff(struct exchange *exchange)
{
    exchange->backs_off = false;
    if (exchange->deadline_ms != 0) {
        if (worker_now(exchange->worker) >= exchange->deadline_ms) {
            exchange_answer(exchange, REASON_REQUEST_TIMEOUT);
            return;
        }
        worker_deadline_set(exchange->worker, &exchange->timer, exchange->deadline_ms);
    }
    const struct place_ask ask = ask_of(exchange);
    worker_online(exchange->worker);
    bool stays = (exchange->attempt.retry_on & PROXY_RETRY_CONNECT) == 0 &&
                 balance_stays(backend_endpoints(exchange->backend), exchange->wanted != NULL);
    if (stays || !place_is_there(exchange->worker, &ask)) {
        attempt_readmit(&exchange->attempt);
    }
    resume_client(exchange);
    try_again(exchange);
}

static void try_another(struct exchange *exchange)
{
    if (has_backoff(exchange)) {
        back_off(exchange);
        return;
    }
    resume_client(exchange);
    try_again(exchange);
}

/* Sends the request to the same endpoint again, keeping its slot there. */
static void repeat(struct exchange *exchange)
{
    response_watch_cancel(&exchange->watch);
    struct endpoint *endpoint = exchange->endpoint;
    exchange->upstream->exchange = NULL;
    exchange->upstream = NULL;
    exchange->endpoint = NULL;
    resume_client(exchange);
    try_endpoint(exchange, endpoint);
}

void exchange_race_won(struct exchange *exchange, struct upstream_side *upstream,
                       struct endpoint *endpoint)
{
    struct upstream_side *slow = exchange->upstream;
    struct endpoint *before = exchange->endpoint;
    endpoint_connect_failed(before, worker_now(exchange->worker)); /* others shall not wait, too */
    attempt_exclude(&exchange->attempt, before);
    spans_end_attempt(exchange, before, 0, REASON_NONE);
    detach(exchange);
    slow->ops->abandon(slow);
    exchange_note_sent(exchange, false);
    exchange->connected_ns =
        upstream->ops->phase(upstream) == UPSTREAM_READY ? exchange->sent_ns : 0;
    exchange->endpoint = endpoint;
    resume_client(exchange);
    send_request(exchange, upstream);
}

void exchange_upstream_lost(struct exchange *exchange, enum lost lost, int error, bool any_byte)
{
    exchange_protocol(exchange)->cancel(exchange);
    struct endpoint *endpoint = exchange->endpoint;
    bool sent = exchange->upstream->ops->sent(exchange->upstream) != 0;
    exchange->half_sent = exchange->half_sent || sent;
    bool unprocessed = !sent || lost == LOST_REFUSED || lost == LOST_DISPLACED;
    bool unharmed = exchange->replayable &&
                    (!any_byte || lost == LOST_GARBLED || !exchange->forwarded) &&
                    !exchange->response_begun && (exchange->idempotent || unprocessed);
    const struct attempt_context context = context_of(exchange, endpoint);
    access_note(exchange, ACCESS_ITEM_ENDPOINT, endpoint_text(endpoint),
                strlen(endpoint_text(endpoint)));
    spans_end_attempt(exchange, endpoint, 0, attempt_reason(lost));
    if (unharmed && !any_byte &&
        attempt_repeat(&exchange->attempt, &context, lost, exchange->reused)) {
        exchange->fresh_only = lost == LOST_CLOSED;
        repeat(exchange);
        return;
    }
    /* gRPC servers cancel the stream when the client's deadline passes. */
    bool cancelled =
        exchange->grpc && lost == LOST_RESET && exchange->grpc_status == GRPC_CANCELLED;
    const struct attempt_failure failure = {
        .lost = lost,
        .error = error,
        .retryable =
            unharmed && !exchange->interim_sent && (unprocessed || !is_kept_for_stale(exchange)),
        /* One route's certificate requirements say nothing about the endpoint for other routes. */
        .blameless = cancelled || exchange->response_begun ||
                     (lost == LOST_CERTIFICATE && exchange->rule->target != NULL),
    };
    /* Unlike passiveCheck, balancing counts a broken body. A stream may end in silence. */
    bool breaks_body = exchange->response_begun && !cancelled &&
                       !(exchange->is_stream && attempt_reason(lost) == REASON_SERVER_TIMEOUT);
    const struct attempt_failure outcome = {.lost = lost,
                                            .blameless = failure.blameless && !breaks_body};
    if (cancelled) { /* the client has given up */
        response_watch_abandon(&exchange->watch, context.now_ms);
    }
    response_watch_end(&exchange->watch, attempt_outcome(&outcome, endpoint), context.now_ms);
    bool again = attempt_failed(&exchange->attempt, &context, &failure) == ATTEMPT_RETRY;
    detach(exchange);
    if (again) {
        try_another(exchange);
    } else {
        if (any_byte || !(exchange->idempotent || unprocessed)) {
            forget_body(exchange); /* neither a fallback nor a wait may send it again */
        }
        give_up(exchange, exchange->attempt.failure);
    }
}

/* ---- statuses ---- */

static bool wants_status(const struct exchange *exchange, uint16_t status)
{
    if (status == 508) {
        return false; /* retrying a request that loops would multiply it */
    }
    for (uint32_t i = 0; i < exchange->status_count; i++) {
        if (exchange->statuses[i] == status) {
            return true;
        }
    }
    return false;
}

void exchange_drop_response(struct exchange *exchange, uint16_t status)
{
    exchange->may_decline = false; /* an endpoint has seen the request, so it cannot be declined */
    struct upstream_side *upstream = exchange->upstream;
    struct endpoint *endpoint = exchange->endpoint;
    counter_add(
        &endpoint_slot(endpoint, exchange->worker->io.idx)->traffic.responses[status / 100U], 1);
    spans_end_attempt(exchange, endpoint, status, REASON_NONE);
    detach(exchange);
    upstream->ops->abandon(upstream);
}

static bool retry_response(struct exchange *exchange, uint16_t status)
{
    if (!exchange->replayable || is_kept_for_stale(exchange) || exchange->interim_sent ||
        !attempt_can_retry(&exchange->attempt)) {
        return false;
    }
    struct endpoint *endpoint = exchange->endpoint;
    const struct attempt_context context = context_of(exchange, endpoint);
    struct place_ask ask = ask_of(exchange);
    exchange->attempt.tried[ask.tried_count++] = endpoint; /* excluded for this query only */
    if ((!has_backoff(exchange) && !place_is_there(exchange->worker, &ask)) ||
        !attempt_retry(&exchange->attempt, &context)) {
        return false; /* this response is better than none */
    }
    if (!backend_counts_status(exchange->backend, status, false) &&
        backend_counts_status(exchange->backend, status, true)) {
        backend_failed(exchange->backend, endpoint, context.now_ms);
    }
    exchange_drop_response(exchange, status);
    try_another(exchange);
    return true;
}

bool exchange_retry_status(struct exchange *exchange, uint16_t status)
{
    return wants_status(exchange, status) && exchange->idempotent &&
           retry_response(exchange, status);
}

bool exchange_retry_in_panic(struct exchange *exchange, uint16_t status)
{
    struct verdict verdict = verdict_of(backend_endpoints(exchange->backend), exchange->endpoint,
                                        worker_now(exchange->worker));
    return verdict_has(verdict, VERDICT_BIT(DOWN)) && verdict_has(verdict, VERDICT_BIT(PANIC)) &&
           exchange->backend->available != 0 && exchange->idempotent && status != 508 &&
           (exchange->attempt.retry_on & PROXY_RETRY_RESET) != 0 &&
           retry_response(exchange, status);
}

bool exchange_retry_declined(struct exchange *exchange, const struct http_message *response)
{
    if (exchange->was_declined || !exchange_owner_declines(response)) {
        return false;
    }
    exchange->was_declined = true;
    return retry_response(exchange, (uint16_t)response->head->status);
}

/* ---- response sources ---- */

void exchange_use_source(struct exchange *exchange, struct exchange_source *source)
{
    ASSERT(exchange->upstream == NULL);
    source->side.exchange = exchange;
    exchange->upstream = &source->side;
    exchange->has_source = true;
}

void exchange_leave_source(struct exchange *exchange)
{
    exchange->upstream->exchange = NULL;
    exchange->upstream = NULL;
    exchange->has_source = false;
    exchange->queued = true; /* the wait is not part of the endpoint's response time */
    if (exchange_is_sampled(exchange)) {
        spans_end_wait(exchange);
    }
    try_again(exchange);
}

void exchange_discard_attempt(struct exchange *exchange, uint16_t status)
{
    struct endpoint *endpoint = exchange->endpoint;
    if (endpoint != NULL) {
        struct traffic *traffic = &endpoint_slot(endpoint, exchange->worker->io.idx)->traffic;
        counter_add(&traffic->responses[status / 100U], 1);
        endpoint_ref(endpoint); /* its connection closes next */
    }
    exchange_stop_forwarding(exchange);
    if (endpoint != NULL) {
        place_give_back(exchange->worker, exchange->backend, endpoint);
        endpoint_unref(endpoint);
    }
    exchange->endpoint = NULL;
    exchange->reason = REASON_NONE;
}

const struct addr *exchange_origin(const struct exchange *exchange)
{
    return exchange->has_source
               ? CONTAINER_OF(exchange->upstream, struct exchange_source, side)->origin
               : &exchange->endpoint->addr;
}
