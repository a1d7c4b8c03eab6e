/*
 * Route waf: buffers the request body, has skein-waf inspect the request, and applies the verdict.
 * Nothing of the request reaches an endpoint or a mirror before that. See docs/guides/waf.md.
 */
#include "node/base/mem.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/request_buffer.h"
#include "node/proxy/exchange/suspension.h"
#include "node/proxy/filter/waf_check.h"
#include "node/proxy/log/access_log.h"
#include "proto/validate/route_waf.h"

#include <stdio.h>
#include <strings.h>

/* Checks are piling up if those of one worker wait with this many bytes. */
enum { BACKLOG_BYTES = BODY_BUDGET_BYTES / 16 };

/* What the check covers of the request body. */
enum body_plan {
    BODY_NONE,
    BODY_SKIPPED,
    BODY_BUFFERED,
};

struct waf_state {
    struct request_buffer buffer;
    struct subrequest *check; /* NULL unless the request waits for its verdict */
    bool check_done;
};

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    const Skein__Waf *spec = from->route->waf;
    if (spec == NULL) {
        return RC_OK;
    }
    struct waf_config *config = *ret_config =
        mem_new(sizeof(*config) + spec->n_exclusions * sizeof(char *));
    config->spec = spec;
    config->service = (struct proxy_service){
        .backend = filter_backend(from, spec->backend),
        .path = "/v1/check",
        .method = "POST",
        .timeout_ms = (uint32_t)duration_ms(spec->timeout, WAF_DEFAULT_TIMEOUT_MS),
    };
    int rc = RC_OK;
    for (size_t i = 0; i < spec->n_exclusions && rc == RC_OK; i++) {
        char path[PATH_MAX_BYTES + 1];
        if (spec->exclusions[i]->path != NULL) {
            rc = path_canonical(spec->exclusions[i]->path, false, path, err);
            config->paths[i] = rc == RC_OK ? mem_strdup(strcmp(path, "/") != 0 ? path : "") : NULL;
        }
    }
    return rc;
}

static void free_config(void *arg)
{
    struct waf_config *config = arg;
    for (size_t i = 0; i < config->spec->n_exclusions; i++) {
        mem_free(config->paths[i]);
    }
    mem_free(config);
}

static void *start(struct worker *worker)
{
    (void)worker;
    return mem_new(sizeof(size_t));
}

/* The claims of this worker's requests that wait for a verdict. */
static size_t *waiting_bytes(struct worker *worker)
{
    return filter_worker_state(worker, FILTER_ROW_waf);
}

/* ---- results ---- */

static void note_cause(const struct filter *filter, const char *cause)
{
    access_note(filter->exchange, ACCESS_ITEM_CAUSE, cause, strlen(cause));
}

/* Rejects a request whose body cannot be inspected. */
static enum reason refuse(const struct filter *filter, enum reason reason, const char *cause)
{
    stat_add(&filter->exchange->worker->stats, STAT_WAF_REFUSED, 1);
    access_note_waf(filter->exchange, "refused", "");
    note_cause(filter, cause);
    FILTER_CAUSE(filter->exchange, "%s", cause);
    return reason;
}

/* The route's status reports these requests, although they do not fail. */
static void record_unchecked(const struct exchange *exchange)
{
    struct recorder_table *table = recorder_open(&exchange->worker->recorder);
    struct proxy_flow *flow =
        recorder_flow(table, &(struct flow_source){.route = exchange->rule->route, .failed = true});
    flow->counts.values[FLOW_UNCHECKED]++;
    if (flow->failure.reason == REASON_NONE) {
        flow->failure.reason = REASON_WAF_UNAVAILABLE;
    }
    recorder_close(&exchange->worker->recorder, table);
}

static enum reason no_verdict(const struct filter *filter, enum stat_id failure, const char *cause)
{
    const struct waf_config *config = filter->config;
    struct exchange *exchange = filter->exchange;
    /* Otherwise a client could bypass a healthy WAF by filling its own share with slow uploads. */
    bool is_outage =
        failure != STAT_WAF_NO_MEMORY || *waiting_bytes(exchange->worker) >= BACKLOG_BYTES;
    bool forwards = !waf_blocks(config->spec) || (config->spec->fail_open && is_outage);
    stat_add(&exchange->worker->stats, failure, 1);
    stat_add(&exchange->worker->stats, forwards ? STAT_WAF_UNCHECKED : STAT_WAF_FAILED, 1);
    access_note_waf(exchange, forwards ? "unchecked" : "failed", "");
    note_cause(filter, cause);
    if (forwards) {
        record_unchecked(exchange);
    }
    return forwards ? REASON_NONE : REASON_WAF_UNAVAILABLE;
}

static enum reason no_memory(const struct filter *filter)
{
    return no_verdict(filter, STAT_WAF_NO_MEMORY,
                      "the client, route or namespace has used up its memory for WAF checks");
}

static enum reason apply_verdict(const struct filter *filter, const struct waf_state *state)
{
    const struct waf_config *config = filter->config;
    const struct subrequest *check = state->check;
    struct waf_result result;
    char cause[128];
    if (!state->check_done || check->failure == REASON_REQUEST_TIMEOUT ||
        check->failure == REASON_SERVER_TIMEOUT) {
        return no_verdict(filter, STAT_WAF_TIMEOUT, "the WAF gave no verdict within waf.timeout");
    }
    if (check->failure != REASON_NONE) {
        (void)snprintf(cause, sizeof(cause), "the check at the WAF's Backend failed: %s",
                       reason_row(check->failure)->label);
        return no_verdict(filter, STAT_WAF_UNREACHABLE, cause);
    }
    if (check->status == 503) {
        return no_verdict(filter, STAT_WAF_OVERLOADED, "the WAF is overloaded");
    }
    if (check->status != 200 || check->body.full ||
        !waf_result_read(check->body.data, check->body.len, &result)) {
        (void)snprintf(cause, sizeof(cause), "the WAF's Backend responded with %u and no verdict",
                       check->status);
        return no_verdict(filter, STAT_WAF_BAD_VERDICT, cause);
    }
    bool denies = result.status != 0;
    bool blocks = denies && waf_blocks(config->spec);
    stat_add(&filter->exchange->worker->stats,
             blocks   ? STAT_WAF_BLOCKED
             : denies ? STAT_WAF_DETECTED
                      : STAT_WAF_PASSED,
             1);
    access_note_waf(filter->exchange,
                    blocks   ? "blocked"
                    : denies ? "detected"
                             : "passed",
                    result.rules);
    if (blocks) {
        filter->answer->status = result.status;
    }
    return blocks ? REASON_WAF_BLOCKED : REASON_NONE;
}

/* ---- the check ---- */

static void on_done(struct subrequest *check)
{
    const struct filter filter = {.exchange = check->owner, .row = FILTER_ROW_waf};
    struct waf_state *state = filter_state(&filter, NULL);
    state->check_done = true;
    filter_resume(filter.exchange);
}

static enum reason send_check(const struct filter *filter, struct waf_state *state, bool truncated)
{
    const struct waf_config *config = filter->config;
    state->check = waf_check_new(filter, request_buffer_len(&state->buffer), truncated);
    if (state->check == NULL) { /* the client chooses Skein-Hops, so failOpen does not apply */
        return waf_blocks(config->spec) ? refuse(filter, REASON_LOOP, "the WAF check loops")
                                        : REASON_NONE;
    }
    stat_add(&filter->exchange->worker->stats, STAT_WAF_PARTIAL, truncated);
    *waiting_bytes(state->buffer.worker) += state->buffer.claim.bytes;
    state->check->on_done = on_done;
    state->check->owner = filter->exchange;
    filter_suspend(filter, config->service.timeout_ms, REASON_NONE);
    subrequest_send(state->check, HTTP_NO_FIELDS);
    return EXCHANGE_SUSPENDED;
}

static void end_check(struct waf_state *state)
{
    if (state->check != NULL) {
        *waiting_bytes(state->buffer.worker) -= state->buffer.claim.bytes;
        subrequest_free(state->check);
        state->check = NULL;
    }
}

/* ---- the body ---- */

static const char too_large[] = "the body is larger than waf.bodyBytes";

static bool rejects_oversize(const Skein__Waf *spec)
{
    return waf_blocks(spec) && spec->oversize == SKEIN__WAF__OVERSIZE__Reject;
}

static enum reason check_buffered(const struct filter *filter, struct waf_state *state)
{
    const struct waf_config *config = filter->config;
    enum request_buffer_result result = request_buffer_result(&state->buffer, filter->exchange);
    if (result == REQUEST_BUFFER_NO_MEMORY) {
        return no_memory(filter);
    }
    if (result == REQUEST_BUFFER_TOO_LARGE && rejects_oversize(config->spec)) {
        return refuse(filter, REASON_BODY_TOO_BIG, too_large);
    }
    if (result == REQUEST_BUFFER_TIMED_OUT && waf_blocks(config->spec)) {
        return refuse(filter, REASON_CLIENT_TIMEOUT,
                      "the WAF needs the whole body within timeouts.client; a stream needs "
                      "waf.streamTypes");
    }
    if (result != REQUEST_BUFFER_COMPLETE) {
        note_cause(filter, result == REQUEST_BUFFER_TOO_LARGE
                               ? too_large
                               : "the WAF saw only what arrived of the body within waf.timeout");
    }
    return send_check(filter, state, result != REQUEST_BUFFER_COMPLETE);
}

static bool equals_text(const char *at, size_t len, const char *text)
{
    return len == strlen(text) && strncasecmp(at, text, len) == 0;
}

static bool is_stream(const Skein__Waf *spec, const struct http_message *request)
{
    bool listed = false;
    for (size_t i = 0; i < spec->n_stream_types; i++) {
        listed = listed || waf_has_type(request, spec->stream_types[i]);
    }
    return listed;
}

static bool is_encoded(const struct http_message *request)
{
    const struct h1_field *field = h1_find(request->head, H1_CONTENT_ENCODING);
    while (field != NULL && (field->value.len == 0 || equals_text(request->bytes + field->value.off,
                                                                  field->value.len, "identity"))) {
        field = h1_find_next(request->head, field);
    }
    return field != NULL;
}

/* Decides from the head alone, so that a client does not send a body that would be refused. */
static enum reason plan_body(const struct filter *filter, enum body_plan *ret_plan)
{
    static const char encoded[] = "the WAF cannot inspect a body with a Content-Encoding";
    const Skein__Waf *spec = ((const struct waf_config *)filter->config)->spec;
    const struct exchange *exchange = filter->exchange;
    const struct http_message *request = &filter->request->message;
    uint64_t declared =
        request->head->framing == H1_BODY_LENGTH ? request->head->content_length : 0;
    bool has_body = request->head->framing != H1_BODY_NONE && !http_message_is_complete(request);
    *ret_plan = has_body ? BODY_SKIPPED : BODY_NONE;
    /* No endpoint gets the body of a redirect or a fixed response. */
    if (!has_body || exchange->policy->spec->n_to == 0 || waf_body_bytes(spec) == 0 ||
        is_stream(spec, request) || (exchange->grpc && !waf_blocks(spec))) {
        return REASON_NONE;
    }
    if (exchange->body_bytes_max != 0 && declared > exchange->body_bytes_max) {
        return REASON_BODY_TOO_BIG;
    }
    if (declared > waf_body_bytes(spec) && rejects_oversize(spec)) {
        return refuse(filter, REASON_BODY_TOO_BIG, too_large);
    }
    if (!is_encoded(request)) {
        *ret_plan = BODY_BUFFERED;
    } else if (waf_blocks(spec)) {
        http_fields_add(filter->added, "Accept-Encoding", "identity"); /* RFC 9110 12.5.3 */
        return refuse(filter, REASON_WAF_ENCODING, encoded);
    } else {
        note_cause(filter, encoded);
    }
    return REASON_NONE;
}

/* ---- hooks ---- */

static void explain(const struct filter *filter, enum body_plan plan)
{
    const struct waf_config *config = filter->config;
    const Skein__Waf *spec = config->spec;
    struct exchange *exchange = filter->exchange;
    FILTER_STEP(exchange,
                "the WAF at Backend %s inspects the request and %s; explain does not contact it",
                config->service.backend != NULL ? config->service.backend->name : spec->backend,
                !waf_blocks(spec) ? "only logs its verdict"
                : spec->fail_open ? "may block it (without a verdict it passes)"
                                  : "may block it (without a verdict it gets 503)");
    if (plan == BODY_SKIPPED) {
        FILTER_STEP(exchange, "the WAF does not inspect this body");
    } else if (plan == BODY_BUFFERED) {
        FILTER_STEP(exchange, "the WAF inspects up to %u bytes of the body", waf_body_bytes(spec));
    }
    for (size_t i = 0; i < spec->n_exclusions; i++) {
        if (config->paths[i] == NULL || waf_path_is_below(filter->path, config->paths[i])) {
            FILTER_STEP(exchange, "waf.exclusions[%zu] applies", i);
        }
    }
}

static enum reason begin(const struct filter *filter)
{
    const struct waf_config *config = filter->config;
    struct exchange *exchange = filter->exchange;
    enum body_plan plan;
    enum reason reason = plan_body(filter, &plan);
    if (reason != REASON_NONE) {
        return reason;
    }
    if (exchange->trace != NULL) {
        explain(filter, plan);
        return REASON_NONE;
    }
    if (config->service.backend == NULL) {
        return no_verdict(filter, STAT_WAF_UNREACHABLE, "the WAF's Backend is not active");
    }
    struct waf_state *state = filter_save(filter, &(struct waf_state){0}, sizeof(*state));
    if (!request_buffer_init(&state->buffer, filter)) {
        return no_memory(filter);
    }
    if (plan != BODY_BUFFERED) {
        return send_check(filter, state, plan == BODY_SKIPPED);
    }
    /* Detect must not stall a stream until it times out. */
    uint32_t timeout_ms = waf_blocks(config->spec)
                              ? exchange->timeouts.client_ms
                              : MIN(config->service.timeout_ms, exchange->timeouts.client_ms / 2);
    return filter_buffer_request(filter, &state->buffer, waf_body_bytes(config->spec), timeout_ms)
               ? EXCHANGE_SUSPENDED
               : check_buffered(filter, state);
}

/* Runs at the start, after the body has arrived, and after the check. */
static enum reason on_request(struct filter *filter)
{
    struct waf_state *state = filter_state(filter, NULL);
    enum reason reason = state == NULL          ? begin(filter)
                         : state->check == NULL ? check_buffered(filter, state)
                                                : apply_verdict(filter, state);
    state = filter_state(filter, NULL);
    if (reason != EXCHANGE_SUSPENDED && state != NULL) {
        end_check(state);
        request_buffer_release_head(&state->buffer);
    }
    return reason;
}

static enum reason on_response(struct filter *filter)
{
    struct waf_state *state = filter_state(filter, NULL);
    if (state != NULL) {
        request_buffer_release_sent(&state->buffer, filter->exchange);
    }
    return REASON_NONE;
}

static void on_close(void *arg)
{
    struct waf_state *state = arg;
    end_check(state);
    request_buffer_release(&state->buffer);
}

FILTER(waf) = {
    .name = "waf",
    .compile = compile,
    .free = free_config,
    .on = {[FILTER_REQUEST] = on_request, [FILTER_RESPONSE] = on_response},
    .on_close = on_close,
    .start = start,
    .stop = mem_free,
};
