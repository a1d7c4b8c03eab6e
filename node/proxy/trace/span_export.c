/*
 * The exporter's rings and its thread, which moves spans from the rings to the queue of batches.
 *
 * The thread checks the rings at an interval, and a worker wakes it only after every eighth of a
 * ring. A span therefore costs its worker no system call.
 */
#include "node/proxy/trace/span_export.h"

#include "node/base/log.h"
#include "node/base/mem.h"
#include "node/base/metrics_text.h"
#include "node/base/rng.h"
#include "node/base/timesrc.h"
#include "node/net/fetch.h"
#include "node/proxy/base/shared.h"
#include "node/proxy/log/record_ring.h"
#include "node/proxy/trace/span_encode.h"
#include "node/proxy/trace/span_record.h"
#include "proto/validate/tracing.h"

#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <sys/eventfd.h>
#include <time.h>
#include <unistd.h>

/*
 * The batches of spans that wait for the collector: their size, age, delivery and retries.
 * Thread: the exporter's.
 * Collects spans into batches and posts them as OTLP/HTTP. All batches share one backoff, so a
 * failing collector gets one request at a time.
 */

enum { SPAN_BATCHES_MAX = 16 };

/* What became of the spans that have left the rings. Any thread may read these. */
struct span_counts {
    struct counter exported;
    struct counter rejected; /* the collector refused them for good */
    struct counter expired;  /* no retry succeeded in time */
    struct counter stopped;  /* tracing or the node stopped first */
    struct counter errors;   /* failed export requests */
};

struct span_batch {
    struct span_queue *queue;
    size_t span_count; /* 0: the slot is free */
    uint64_t sealed_ms;
    bool is_sending;
    struct buf body;
    struct fetch fetch;
};

struct span_queue {
    struct span_counts *counts;
    struct err_info problem; /* of the latest export request; empty if it succeeded */
    bool is_flushing;        /* set by the owner: no batch waits to fill or for a retry */

    /* private */
    struct fetch_client *client; /* NULL: libcurl is missing */
    char *url;
    char *ca;
    struct tracing_headers secrets;
    const char *headers[TRACING_HEADERS_MAX + 2];
    struct span_cache *cache;
    struct buf resource;
    struct buf spans; /* of the batch that is filling */
    size_t span_count;
    uint64_t opened_ms;
    uint64_t retry_at_ms;
    uint32_t backoff_ms; /* 0: the collector is responding */
    size_t sending;
    struct span_batch batches[SPAN_BATCHES_MAX];
};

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

static void span_queue_init(struct span_queue *queue, struct span_counts *counts)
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

/* Counts the remaining spans as stopped. */
static void span_queue_deinit(struct span_queue *queue)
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

/* Waiting batches go to the new collector, and so do those that were being sent. */
static void span_queue_configure(struct span_queue *queue, const Skein__Tracing *spec,
                                 const char *node)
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

/* Returns false, and does not take the span, if the queue is full. */
static bool span_queue_add(struct span_queue *queue, struct span_record *record,
                           uint64_t clock_offset_ns)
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

/* Seals, sends and expires the batches that are due. If a request is in flight, it waits for up to
 * `wait_ms` for a response and returns true. */
static bool span_queue_advance(struct span_queue *queue, uint32_t wait_ms)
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

static bool span_queue_is_empty(const struct span_queue *queue)
{
    size_t count = queue->span_count;
    for (size_t i = 0; i < SPAN_BATCHES_MAX; i++) {
        count += queue->batches[i].span_count;
    }
    return count == 0;
}

/* ---- the exporter ---- */

enum {
    WAKE_EVERY_BYTES = RECORD_RING_BYTES / 8,
    IDLE_WAIT_MS = 200,
    SENDING_WAIT_MS = 5, /* workers cannot wake the thread while it waits for a response */
    FLUSH_MS = 2000,
    OVERFLOW_SHOWN_MS = 60000,
    LOG_EVERY_MS = 10000,
    CLOCK_STEP_NS = 1000000,
};

struct span_exporter {
    struct record_ring *rings; /* their memory and wake_fd exist from the first start on */
    size_t ring_count;
    int wake_fd;
    _Atomic bool is_on;
    char *node;
    struct span_counts counts;
    _Atomic uint64_t late; /* spans of requests that outlasted tracing */

    /* The control thread's. */
    Skein__Tracing *spec; /* without the fields of sampling; NULL: off */
    pthread_t thread;
    bool is_joinable;

    pthread_mutex_t lock; /* guards the rest */
    Skein__Tracing *next; /* a configuration that the thread has not taken yet */
    bool is_running;      /* the thread will look at `next` again */
    struct err_info problem;
    bool is_overflow; /* that problem is a full buffer, which a flood of requests can cause */
};

/* The thread's own state. */
struct export_run {
    struct span_exporter *exporter;
    struct span_queue queue;
    uint64_t clock_offset_ns;
    uint64_t flush_until_ms;
    uint64_t overflows;
    uint64_t overflow_shown_until_ms;
    uint64_t log_at_ms;
    size_t first_ring;
};

static void free_spec(Skein__Tracing *spec)
{
    if (spec != NULL && spec->headers != NULL) {
        mem_wipe(spec->headers, strlen(spec->headers));
    }
    message_free((ProtobufCMessage *)spec);
}

/* ---- workers ---- */

struct span_record *span_reserve(struct span_exporter *exporter, size_t worker, uint64_t tenant,
                                 size_t texts_len)
{
    if (!atomic_load_explicit(&exporter->is_on, memory_order_acquire)) {
        atomic_fetch_add_explicit(&exporter->late, 1, memory_order_relaxed);
        return NULL;
    }
    return record_ring_reserve(&exporter->rings[worker],
                               record_ring_round(sizeof(struct span_record) + texts_len), tenant);
}

void span_commit(struct span_exporter *exporter, size_t worker, struct span_record *record,
                 size_t texts_len)
{
    struct record_ring *ring = &exporter->rings[worker];
    size_t size = record_ring_round(sizeof(*record) + texts_len);
    uint64_t before = atomic_load_explicit(&ring->head, memory_order_relaxed);
    record->size = (uint32_t)size;
    record_ring_commit(ring, size);
    if (before / WAKE_EVERY_BYTES != (ring->reserved_at + size) / WAKE_EVERY_BYTES) {
        (void)eventfd_write(exporter->wake_fd, 1); /* cannot overflow */
    }
}

/* ---- the thread ---- */

static uint64_t overflows_of(const struct span_exporter *exporter)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < exporter->ring_count; i++) {
        sum += counter_read(&exporter->rings[i].dropped);
    }
    return sum;
}

/* The offset changes only when the wall clock is set, so that the spans of a trace share one. */
static void follow_clock(struct export_run *run)
{
    uint64_t best_gap_ns = UINT64_MAX;
    uint64_t offset_ns = 0;
    for (int i = 0; i < 3; i++) { /* the thread may be preempted between two readings */
        struct timespec wall;
        uint64_t before_ns = time_mono_ns();
        (void)clock_gettime(CLOCK_REALTIME, &wall);
        uint64_t gap_ns = time_mono_ns() - before_ns;
        if (gap_ns < best_gap_ns) {
            best_gap_ns = gap_ns;
            offset_ns = (uint64_t)wall.tv_sec * 1000000000U + (uint64_t)wall.tv_nsec - before_ns -
                        gap_ns / 2;
        }
    }
    if (llabs((int64_t)(offset_ns - run->clock_offset_ns)) > CLOCK_STEP_NS) {
        run->clock_offset_ns = offset_ns;
    }
}

/* Returns false if the queue is full. The rings take turns in being first. */
static bool drain_rings(struct export_run *run)
{
    struct span_exporter *exporter = run->exporter;
    run->first_ring++;
    for (size_t i = 0; i < exporter->ring_count; i++) {
        struct record_ring *ring = &exporter->rings[(run->first_ring + i) % exporter->ring_count];
        if (!record_ring_refresh(ring)) {
            continue;
        }
        follow_clock(run);
        for (struct span_record *record; (record = record_ring_peek(ring)) != NULL;) {
            if (!span_queue_add(&run->queue, record, run->clock_offset_ns)) {
                return false;
            }
            record_ring_release(ring, record->size);
        }
    }
    return true;
}

static void discard_rings(struct span_exporter *exporter)
{
    for (size_t i = 0; i < exporter->ring_count; i++) {
        struct record_ring *ring = &exporter->rings[i];
        (void)record_ring_refresh(ring);
        for (const struct span_record *record; (record = record_ring_peek(ring)) != NULL;) {
            counter_add(&exporter->counts.stopped, 1);
            record_ring_release(ring, record->size);
        }
    }
}

static const char *current_problem(struct export_run *run, uint64_t now_ms)
{
    uint64_t overflows = overflows_of(run->exporter);
    if (overflows != run->overflows) {
        run->overflows = overflows;
        run->overflow_shown_until_ms = now_ms + OVERFLOW_SHOWN_MS;
    }
    if (run->queue.problem.text[0] != '\0' || now_ms >= run->overflow_shown_until_ms) {
        return run->queue.problem.text;
    }
    return "spans were dropped in the last minute, because the export cannot keep up";
}

/* Publishes the problem, and takes a new configuration or the request to stop. */
static void follow_control(struct export_run *run, uint64_t now_ms)
{
    struct span_exporter *exporter = run->exporter;
    const char *problem = current_problem(run, now_ms);
    pthread_mutex_lock(&exporter->lock);
    Skein__Tracing *next = exporter->next;
    bool is_on = atomic_load_explicit(&exporter->is_on, memory_order_relaxed);
    bool is_news = next == NULL && is_on && strcmp(problem, exporter->problem.text) != 0;
    exporter->next = NULL;
    if (is_news) {
        (void)err_set(&exporter->problem, RC_IO, "%s", problem);
        exporter->is_overflow = problem != run->queue.problem.text;
    }
    pthread_mutex_unlock(&exporter->lock);
    if (is_news && problem[0] != '\0' && now_ms >= run->log_at_ms) {
        run->log_at_ms = now_ms + LOG_EVERY_MS;
        log_warn("the export of traces has a problem", "reason=\"%s\"", problem);
    }
    if (next != NULL) {
        span_queue_configure(&run->queue, next, exporter->node);
        run->overflow_shown_until_ms = 0;
        free_spec(next);
    }
    if (!is_on && !run->queue.is_flushing) {
        run->flush_until_ms = now_ms + FLUSH_MS;
    }
    run->queue.is_flushing = !is_on;
}

/* Returns when tracing is off, and the spans are sent or the time for that is over. */
static void export_spans(struct export_run *run)
{
    int wake_fd = run->exporter->wake_fd;
    for (;;) {
        uint64_t now_ms = time_mono_ms();
        follow_control(run, now_ms);
        bool is_drained = drain_rings(run);
        if (run->queue.is_flushing &&
            (now_ms >= run->flush_until_ms || (is_drained && span_queue_is_empty(&run->queue)))) {
            return;
        }
        if (!span_queue_advance(&run->queue, SENDING_WAIT_MS) && !run->queue.is_flushing) {
            eventfd_t count;
            (void)poll(&(struct pollfd){.fd = wake_fd, .events = POLLIN}, 1, IDLE_WAIT_MS);
            (void)eventfd_read(wake_fd, &count); /* non-blocking; may have nothing */
        }
    }
}

static void *thread_main(void *arg)
{
    struct span_exporter *exporter = arg;
    (void)pthread_setname_np(pthread_self(), "skein-spans");
    for (bool is_wanted = true; is_wanted;) {
        struct export_run run = {.exporter = exporter, .overflows = overflows_of(exporter)};
        span_queue_init(&run.queue, &exporter->counts);
        export_spans(&run);
        span_queue_deinit(&run.queue);
        discard_rings(exporter);
        pthread_mutex_lock(&exporter->lock);
        is_wanted = exporter->is_running = exporter->next != NULL; /* it is on again */
        pthread_mutex_unlock(&exporter->lock);
    }
    return NULL;
}

/* ---- the control thread ---- */

struct span_exporter *span_exporter_new(const char *node, size_t workers)
{
    struct span_exporter *exporter = mem_new(sizeof(*exporter));
    exporter->rings = mem_lines(workers * sizeof(*exporter->rings));
    exporter->ring_count = workers;
    exporter->wake_fd = -1;
    exporter->node = mem_strdup(node);
    pthread_mutex_init(&exporter->lock, NULL);
    return exporter;
}

static bool is_same_spec(const Skein__Tracing *a, const Skein__Tracing *b)
{
    if (a == NULL || b == NULL) {
        return a == b;
    }
    size_t len = skein__tracing__get_packed_size(a);
    if (len != skein__tracing__get_packed_size(b)) {
        return false;
    }
    uint8_t *packed = mem_array(2, len + 1);
    (void)skein__tracing__pack(a, packed);
    (void)skein__tracing__pack(b, packed + len);
    bool is_same = memcmp(packed, packed + len, len) == 0;
    mem_wipe(packed, 2 * len);
    mem_free(packed);
    return is_same;
}

static void join_thread(struct span_exporter *exporter)
{
    if (exporter->is_joinable) {
        (void)pthread_join(exporter->thread, NULL);
        exporter->is_joinable = false;
    }
}

/* Called with the lock, which an earlier thread no longer needs. Returns an errno. */
static int start_thread(struct span_exporter *exporter)
{
    join_thread(exporter);
    if (exporter->wake_fd < 0) {
        exporter->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
        if (exporter->wake_fd < 0) {
            return errno;
        }
        for (size_t i = 0; i < exporter->ring_count; i++) {
            exporter->rings[i].bytes = mem_new(RECORD_RING_BYTES);
        }
    }
    int error = pthread_create(&exporter->thread, NULL, thread_main, exporter);
    exporter->is_running = exporter->is_joinable = error == 0;
    return error;
}

void span_exporter_set(struct span_exporter *exporter, const Skein__Tracing *spec)
{
    Skein__Tracing copy;
    if (spec != NULL) {
        copy = *spec;
        copy.has_percent = copy.has_follow_parent = false; /* they concern only the workers */
        spec = &copy;
    }
    if (is_same_spec(spec, exporter->spec)) {
        return;
    }
    free_spec(exporter->spec);
    exporter->spec = spec != NULL ? (void *)message_copy(&spec->base) : NULL;
    pthread_mutex_lock(&exporter->lock);
    exporter->problem.text[0] = '\0';
    exporter->is_overflow = false;
    if (spec != NULL) { /* otherwise the flush may need a configuration that is still pending */
        free_spec(exporter->next);
        exporter->next = (void *)message_copy(&spec->base);
    }
    int error = spec != NULL && !exporter->is_running ? start_thread(exporter) : 0;
    atomic_store_explicit(&exporter->is_on, spec != NULL && error == 0, memory_order_release);
    if (error != 0) {
        (void)err_set(&exporter->problem, RC_IO, "the exporter cannot start: %s", strerror(error));
        free_spec(exporter->spec);
        exporter->spec = NULL; /* the next change of Settings tries again */
    }
    pthread_mutex_unlock(&exporter->lock);
    if (exporter->wake_fd >= 0) {
        (void)eventfd_write(exporter->wake_fd, 1); /* cannot overflow */
    }
}

void span_exporter_free(struct span_exporter *exporter)
{
    if (exporter == NULL) {
        return;
    }
    span_exporter_set(exporter, NULL);
    join_thread(exporter);
    if (exporter->wake_fd >= 0) {
        (void)close(exporter->wake_fd);
    }
    for (size_t i = 0; i < exporter->ring_count; i++) {
        mem_free(exporter->rings[i].bytes);
    }
    pthread_mutex_destroy(&exporter->lock);
    free_spec(exporter->next);
    mem_free(exporter->rings);
    mem_free(exporter->node);
    mem_free(exporter);
}

char *span_exporter_problem(struct span_exporter *exporter)
{
    pthread_mutex_lock(&exporter->lock);
    const char *text = exporter->problem.text;
    char *problem =
        text[0] != '\0' ? mem_printf("tracing on node %s: %s", exporter->node, text) : NULL;
    pthread_mutex_unlock(&exporter->lock);
    return problem;
}

void span_exporter_visit_fault(struct span_exporter *exporter, proxy_fault_visit *visit, void *arg)
{
    pthread_mutex_lock(&exporter->lock);
    const struct proxy_fault fault = {PROBLEM_TracingFailing, exporter->is_overflow, "Settings",
                                      "default"};
    if (exporter->problem.text[0] != '\0') {
        visit(arg, &fault, exporter->problem.text);
    }
    pthread_mutex_unlock(&exporter->lock);
}

void span_exporter_metrics(const struct span_exporter *exporter, struct buf *out)
{
    static const char dropped[] = "skein_tracing_spans_dropped_total";
    const struct span_counts *counts = &exporter->counts;
    text_counter(out, "skein_tracing_spans_exported_total", "Spans that the collector accepted.",
                 counter_read(&counts->exported));
    text_family(out, dropped, "counter",
                "Spans lost to a full buffer (full), refused by the collector (rejected), not "
                "delivered in 30 seconds (expired), or left when tracing stopped (stopped).");
    text_sample(out, dropped, TEXT_LABELS("reason", "full"), overflows_of(exporter));
    text_sample(out, dropped, TEXT_LABELS("reason", "rejected"), counter_read(&counts->rejected));
    text_sample(out, dropped, TEXT_LABELS("reason", "expired"), counter_read(&counts->expired));
    text_sample(out, dropped, TEXT_LABELS("reason", "stopped"),
                counter_read(&counts->stopped) +
                    atomic_load_explicit(&exporter->late, memory_order_relaxed));
    text_counter(out, "skein_tracing_export_errors_total",
                 "Requests to the trace collector that failed, including those that are retried.",
                 counter_read(&counts->errors));
}
