/*
 * Collects spans into batches and posts them as OTLP/HTTP. All batches share one backoff, so a
 * failing collector gets one request at a time.
 */
#include "node/proxy/trace/span_queue.h"

#include "node/base/mem.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "node/proxy/trace/span_encode.h"

enum {
    BATCH_BYTES_MAX = 512 << 10,
    BATCH_AGE_MS = 1000,
    RESOURCE_BYTES_MAX = 4 << 20, /* more than an object can hold */
    RESPONSE_BYTES_MAX = 64 << 10,
    SENDING_MAX = 4,
    REQUEST_TIMEOUT_MS = 10000,
    EXPIRY_MS = 30000,
    BACKOFF_FIRST_MS = 250,
    BACKOFF_MAX_MS = 4000,
};

void span_queue_init(struct span_queue *queue, struct span_counts *counts)
{
    *queue = (struct span_queue){.counts = counts, .cache = mem_new(sizeof(*queue->cache))};
    buf_init(&queue->resource, RESOURCE_BYTES_MAX);
    buf_init(&queue->spans, BATCH_BYTES_MAX);
    for (size_t i = 0; i < SPAN_BATCHES_MAX; i++) {
        queue->batches[i].queue = queue;
        buf_init(&queue->batches[i].body, (size_t)2 * RESOURCE_BYTES_MAX);
        buf_init(&queue->batches[i].fetch.response, RESPONSE_BYTES_MAX);
    }
}

static void forget_collector(struct span_queue *queue)
{
    for (size_t i = 0; i < SPAN_BATCHES_MAX; i++) {
        if (queue->batches[i].is_sending) {
            fetch_cancel(queue->client, &queue->batches[i].fetch);
            queue->batches[i].is_sending = false;
        }
    }
    queue->sending = 0;
    queue->retry_at_ms = queue->backoff_ms = 0;
    queue->problem.text[0] = '\0';
    MEM_FREE(queue->url);
    MEM_FREE(queue->ca);
    tracing_headers_deinit(&queue->secrets);
    fetch_client_free(queue->client); /* with its connections */
    queue->client = NULL;
}

static void close_batch(struct span_batch *batch, struct counter *outcome)
{
    counter_add(outcome, batch->span_count);
    batch->span_count = 0;
}

void span_queue_deinit(struct span_queue *queue)
{
    forget_collector(queue);
    counter_add(&queue->counts->stopped, queue->span_count);
    for (size_t i = 0; i < SPAN_BATCHES_MAX; i++) {
        close_batch(&queue->batches[i], &queue->counts->stopped);
        buf_deinit(&queue->batches[i].body);
        buf_deinit(&queue->batches[i].fetch.response);
    }
    buf_deinit(&queue->resource);
    buf_deinit(&queue->spans);
    mem_free(queue->cache);
}

void span_queue_configure(struct span_queue *queue, const Skein__Tracing *spec, const char *node)
{
    forget_collector(queue);
    queue->url = tracing_export_url(spec->url);
    queue->ca = spec->ca != NULL ? mem_strdup(spec->ca) : NULL;
    if (tracing_headers_parse(spec->headers, &queue->secrets, &queue->problem) == RC_OK) {
        queue->client = fetch_client_new(&queue->problem);
    }
    queue->headers[0] = "Content-Type: application/x-protobuf";
    for (size_t i = 0; i <= queue->secrets.count; i++) {
        queue->headers[i + 1] = i < queue->secrets.count ? queue->secrets.lines[i] : NULL;
    }
    buf_reset(&queue->resource);
    span_encode_resource(spec, node, &queue->resource);
}

/* ---- filling ---- */

static bool seal(struct span_queue *queue)
{
    for (size_t i = 0; i < SPAN_BATCHES_MAX; i++) {
        struct span_batch *batch = &queue->batches[i];
        if (batch->span_count == 0) {
            buf_reset(&batch->body);
            span_encode_request(&queue->resource, &queue->spans, &batch->body);
            batch->span_count = queue->span_count;
            batch->sealed_ms = time_mono_ms();
            queue->span_count = 0;
            return true;
        }
    }
    return false;
}

bool span_queue_add(struct span_queue *queue, struct span_record *record, uint64_t clock_offset_ns)
{
    if (queue->span_count != 0 && queue->spans.len + SPAN_ENCODED_MAX > BATCH_BYTES_MAX &&
        !seal(queue)) {
        return false;
    }
    if (queue->span_count++ == 0) {
        buf_reset(&queue->spans);
        span_encode_scope(&queue->spans);
        queue->opened_ms = time_mono_ms();
    }
    span_encode(queue->cache, record, clock_offset_ns, &queue->spans);
    return true;
}

/* ---- responses ---- */

/* A collector may quote a credential, also without its scheme or only in part. */
static bool quotes_secret(const struct span_queue *queue, const char *message)
{
    enum { PART_BYTES = 6 };
    size_t message_len = strlen(message);
    for (size_t i = 0; i < queue->secrets.count; i++) {
        const char *value = strchr(queue->secrets.lines[i], ':') + strlen(": ");
        size_t len = strlen(value);
        size_t part = MIN(len, (size_t)PART_BYTES);
        for (size_t at = 0; at + part <= len; at++) {
            if (memmem(message, message_len, value + at, part) != NULL) {
                return true;
            }
        }
    }
    return false;
}

static void on_accepted(struct span_queue *queue, struct span_batch *batch)
{
    struct span_rejection rejection;
    span_decode_response(batch->fetch.response.data, batch->fetch.response.len, batch->span_count,
                         &rejection);
    queue->problem.text[0] = '\0';
    if (rejection.is_web_page) {
        (void)err_set(
            &queue->problem, RC_INVALID,
            "the response is a web page instead of OTLP; check the port and path of tracing.url");
    } else if (rejection.count != 0) {
        bool is_shown = rejection.message[0] != '\0' && !quotes_secret(queue, rejection.message);
        (void)err_set(&queue->problem, RC_INVALID, "the collector rejected %zu of %zu spans%s%s",
                      rejection.count, batch->span_count, is_shown ? ": " : "",
                      is_shown ? rejection.message : "");
    }
    counter_add(&queue->counts->rejected, rejection.count);
    batch->span_count -= rejection.count;
    close_batch(batch, &queue->counts->exported);
}

static const char *hint_for(const struct span_queue *queue, unsigned status)
{
    if (status == 401 || status == 403) {
        return queue->secrets.count != 0
                   ? "; check tracing.headers"
                   : "; tracing.headers is not set, and a new url needs it again";
    }
    if (status >= 300 && status < 400) {
        return "; redirects are not followed";
    }
    return status == 404 || status == 405 ? "; check the path of tracing.url" : "";
}

static void back_off(struct span_queue *queue, uint64_t retry_after_ms)
{
    queue->backoff_ms =
        MIN(MAX(2 * queue->backoff_ms, (uint32_t)BACKOFF_FIRST_MS), (uint32_t)BACKOFF_MAX_MS);
    uint64_t delay_ms = MAX(MIN(retry_after_ms, (uint64_t)EXPIRY_MS), (uint64_t)queue->backoff_ms);
    uint64_t jitter_ms = rng_secret_u64() % (queue->backoff_ms / 2); /* nodes retry apart */
    queue->retry_at_ms = MAX(queue->retry_at_ms, time_mono_ms() + delay_ms + jitter_ms);
}

static bool is_retryable(const struct fetch *fetch)
{
    if (fetch->rc != RC_OK) {
        return fetch->rc != RC_TOO_BIG;
    }
    return fetch->status == 429 || (fetch->status >= 502 && fetch->status <= 504);
}

static void on_done(struct fetch *fetch)
{
    struct span_batch *batch = fetch->owner;
    struct span_queue *queue = batch->queue;
    batch->is_sending = false;
    queue->sending--;
    if (!is_retryable(fetch)) {
        queue->backoff_ms = 0;
    }
    if (fetch->rc == RC_OK && fetch->status / 100 == 2) {
        on_accepted(queue, batch);
        return;
    }
    counter_add(&queue->counts->errors, 1);
    if (fetch->rc != RC_OK) {
        (void)err_set(&queue->problem, fetch->rc,
                      "the request to the collector failed: %.300s; check tracing.%s",
                      fetch->error.text, fetch->rc == RC_AUTH ? "ca" : "url");
    } else {
        (void)err_set(&queue->problem, RC_IO, "the collector responded with %u%s", fetch->status,
                      hint_for(queue, fetch->status));
    }
    if (!is_retryable(fetch)) {
        close_batch(batch, &queue->counts->rejected);
    } else if (queue->is_flushing) {
        close_batch(batch, &queue->counts->stopped);
    } else {
        back_off(queue, fetch->retry_after_ms);
    }
}

/* ---- sending ---- */

static void send_batch(struct span_queue *queue, struct span_batch *batch)
{
    batch->fetch = (struct fetch){
        .url = queue->url,
        .ca = queue->ca,
        .headers = queue->headers,
        .body = batch->body.data,
        .body_len = batch->body.len,
        .timeout_ms = REQUEST_TIMEOUT_MS,
        .on_done = on_done,
        .owner = batch,
        .response = batch->fetch.response,
    };
    batch->is_sending = true;
    queue->sending++;
    fetch_start(queue->client, &batch->fetch);
}

/* Drops the batches that have expired. Returns the oldest of the others that wait, or NULL. */
static struct span_batch *oldest_waiting(struct span_queue *queue, uint64_t now_ms)
{
    struct span_batch *oldest = NULL;
    for (size_t i = 0; i < SPAN_BATCHES_MAX; i++) {
        struct span_batch *batch = &queue->batches[i];
        if (batch->span_count == 0 || batch->is_sending) {
            continue;
        }
        if (queue->client == NULL || now_ms >= batch->sealed_ms + EXPIRY_MS) {
            close_batch(batch, &queue->counts->expired);
        } else if (oldest == NULL || batch->sealed_ms < oldest->sealed_ms) {
            oldest = batch;
        }
    }
    return oldest;
}

static bool may_send(const struct span_queue *queue, uint64_t now_ms)
{
    if (queue->is_flushing) {
        return queue->sending < SENDING_MAX;
    }
    return now_ms >= queue->retry_at_ms &&
           queue->sending < (queue->backoff_ms != 0 ? 1 : SENDING_MAX);
}

bool span_queue_advance(struct span_queue *queue, uint32_t wait_ms)
{
    uint64_t now_ms = time_mono_ms();
    /* While others wait, a batch keeps filling, so that an outage does not waste slots. */
    uint64_t age_ms = oldest_waiting(queue, now_ms) != NULL ? EXPIRY_MS / 4 : BATCH_AGE_MS;
    if (queue->span_count != 0 && (queue->is_flushing || now_ms >= queue->opened_ms + age_ms)) {
        (void)seal(queue);
    }
    for (struct span_batch *batch = oldest_waiting(queue, now_ms);
         batch != NULL && may_send(queue, now_ms); batch = oldest_waiting(queue, now_ms)) {
        send_batch(queue, batch);
    }
    if (queue->sending == 0) {
        return false;
    }
    fetch_poll(queue->client, wait_ms);
    return true;
}

bool span_queue_is_empty(const struct span_queue *queue)
{
    size_t count = queue->span_count;
    for (size_t i = 0; i < SPAN_BATCHES_MAX; i++) {
        count += queue->batches[i].span_count;
    }
    return count == 0;
}
