/*
 * Route waf: buffers the request body, has skein-waf inspect the request, and applies the verdict.
 * Nothing of the request reaches an endpoint or a mirror before that. See docs/guides/waf.md.
 */
#include "node/base/ascii.h"
#include "node/base/mem.h"
#include "node/proxy/exchange/client_address.h"
#include "node/proxy/exchange/exchange_forward.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/request_buffer.h"
#include "node/proxy/exchange/suspension.h"
#include "node/proxy/filter/policy_keep.h"
#include "node/proxy/filter/waf_check.h"
#include "node/proxy/log/access_log.h"
#include "proto/validate/route_waf.h"
#include "proto/waf.pb-c.h"

#include <stdio.h>
#include <strings.h>

/* ---- Encodes a request for skein-waf, and decodes its verdict ---- */

/* The key of WafRequest.body: field 5, length-delimited. A length has at most 10 bytes. */
enum { BODY_KEY = 5 << 3 | 2, BODY_PREFIX_MAX = 11 };

/* A WafRequest without its body, and the memory that it points to. */
struct check_message {
    Skein__Waf__WafRequest request;
    Skein__Waf__WafHeader *headers;
    Skein__Waf__WafRuleExclusion exclusions[WAF_EXCLUSIONS_MAX];
    Skein__Waf__WafRuleExclusion *exclusion_list[WAF_EXCLUSIONS_MAX];
    char client_ip[ADDR_TEXT_MAX];
    char server_ip[ADDR_TEXT_MAX];
    char tenant[NAME_MAX_BYTES + 1];
    char request_id[EXCHANGE_ID_MAX + 1];
};

/* Whether the canonical path lies below the prefix, however a server reads it. */
static bool waf_path_is_below(const struct uri_path *path, const char *prefix)
{
    /* With these, a server may leave the prefix: dot segments, parameters, backslashes, and the
     * escapes that can hide a dot from one decoding (percent signs, controls, overlong UTF-8). */
    static const char *const unsafe[] = {"..", ";",  "%3B", "\\",  "%5C",    "%25",
                                         "%0", "%1", "%C0", "%C1", "%E0%80", "%F0%80"};
    size_t len = strlen(prefix);
    if (path->len < len || memcmp(path->at, prefix, len) != 0 ||
        (path->len > len && path->at[len] != '/')) {
        return false;
    }
    for (size_t i = 0; i < ARRAY_LEN(unsafe); i++) {
        if (memmem(path->at + len, path->len - len, unsafe[i], strlen(unsafe[i])) != NULL) {
            return false;
        }
    }
    return true;
}

/* Whether this is the request's only media type. application/grpc includes its +proto form.
 * A second type, in a list or another header, could be the one that the endpoint reads. */
static bool waf_has_type(const struct http_message *request, const char *type)
{
    const struct h1_field *field = h1_find(request->head, H1_CONTENT_TYPE);
    if (field == NULL || field->hop || h1_find_next(request->head, field) != NULL) {
        return false;
    }
    const char *value = request->bytes + field->value.off;
    size_t len = 0;
    while (len < field->value.len && strchr("; \t", value[len]) == NULL) {
        len++;
    }
    if (len > strlen(type) && strcasecmp(type, "application/grpc") == 0) {
        type = "application/grpc+proto";
    }
    return ascii_equals_nocase(value, len, type) && memchr(value, ',', field->value.len) == NULL;
}

static ProtobufCBinaryData bytes_of(const char *at, size_t len)
{
    return (ProtobufCBinaryData){.len = len, .data = unconst(at)};
}

static void add_header(struct check_message *message, const struct http_field *field)
{
    Skein__Waf__WafHeader *header = &message->headers[message->request.n_headers];
    skein__waf__waf_header__init(header);
    header->has_name = header->has_value = true;
    header->name = bytes_of(field->name, field->name_len);
    header->value = bytes_of(field->value, field->value_len);
    message->request.headers[message->request.n_headers++] = header;
}

/* Dropped and hop-by-hop fields are included, because a header template can read them. */
static void add_headers(struct check_message *message, const struct filter *filter, bool truncated)
{
    const struct h1_head *head = filter->request->message.head;
    const char *bytes = filter->request->message.bytes;
    struct http_fields trailers = http_fields_of(truncated ? NULL : &filter->exchange->trailers);
    struct http_field field;
    size_t count = head->field_count + 1;
    for (struct http_fields rest = trailers; http_fields_next(&rest, &field);) {
        count++;
    }
    message->headers = mem_array(count, sizeof(*message->headers));
    message->request.headers = mem_array(count, sizeof(Skein__Waf__WafHeader *));
    if (h1_find(head, H1_HOST) == NULL && head->host.len != 0) {
        add_header(message, &(struct http_field){"Host", strlen("Host"), bytes + head->host.off,
                                                 head->host.len});
    }
    for (uint32_t i = 0; i < head->field_count; i++) {
        const struct h1_field *at = &head->fields[i];
        bool is_of_node =
            at->id == H1_SKEIN_FORWARDED || at->id == H1_KEEP_ALIVE ||
            (at->id == H1_TRANSFER_ENCODING && exchange_client_multiplexes(filter->request));
        if (at->name.len != 0 && !is_of_node) {
            add_header(message, &(struct http_field){bytes + at->name.off, at->name.len,
                                                     bytes + at->value.off, at->value.len});
        }
    }
    while (http_fields_next(&trailers, &field)) {
        /* A trailer must not choose the WAF's body parser. */
        if (!ascii_starts_nocase(field.name, field.name_len, "content-")) {
            add_header(message, &field);
        }
    }
}

static void add_exclusions(struct check_message *message, const struct filter *filter)
{
    const struct waf_config *config = filter->config;
    message->request.exclusions = message->exclusion_list;
    for (size_t i = 0; i < config->spec->n_exclusions; i++) {
        const Skein__WafExclusion *from = config->spec->exclusions[i];
        Skein__Waf__WafRuleExclusion *to = &message->exclusions[i];
        if (config->paths[i] != NULL && !waf_path_is_below(filter->path, config->paths[i])) {
            continue;
        }
        skein__waf__waf_rule_exclusion__init(to);
        to->n_rules = from->n_rules;
        to->rules = from->rules;
        to->n_tags = from->n_tags;
        to->tags = from->tags;
        to->n_variables = from->n_variables;
        to->variables = from->variables;
        message->exclusion_list[message->request.n_exclusions++] = to;
    }
}

static void add_allowances(Skein__Waf__WafRequest *request, const struct filter *filter)
{
    const Skein__Waf *spec = ((const struct waf_config *)filter->config)->spec;
    for (size_t i = 0; i < spec->n_allow_methods; i++) {
        if (strcmp(request->method, spec->allow_methods[i]) == 0) {
            request->has_method_allowed = request->method_allowed = true;
        }
    }
    for (size_t i = 0; i < spec->n_allow_content_types; i++) {
        if (waf_has_type(&filter->request->message, spec->allow_content_types[i]->type)) {
            request->has_parser = true;
            request->parser = (Skein__Waf__WafRequest__Parser)spec->allow_content_types[i]->parser;
        }
    }
}

static void add_addresses(struct check_message *message, const struct filter *filter)
{
    const struct waf_config *config = filter->config;
    const struct exchange *exchange = filter->exchange;
    Skein__Waf__WafRequest *request = &message->request;
    struct addr client =
        addr_unmapped(client_address_for_backend(exchange, config->service.backend));
    struct addr server = {0};
    exchange->client->ops->local(exchange->client, &server);
    server = addr_unmapped(&server);
    if (client.sa.sa_family != AF_UNSPEC) {
        request->client_ip = unconst(addr_format_ip(&client, message->client_ip));
        request->has_client_port = true;
        request->client_port = addr_port(&client);
    }
    if (server.sa.sa_family != AF_UNSPEC) {
        request->server_ip = unconst(addr_format_ip(&server, message->server_ip));
        request->has_server_port = true;
        request->server_port = addr_port(&server);
    }
}

static void add_settings(struct check_message *message, const struct filter *filter)
{
    const struct waf_config *config = filter->config;
    const struct exchange *exchange = filter->exchange;
    const char *route = exchange->rule->route->name;
    Skein__Waf__WafRequest *request = &message->request;
    request->has_level = config->spec->has_level;
    request->level = config->spec->level;
    request->has_threshold = config->spec->has_threshold;
    request->threshold = config->spec->threshold;
    request->has_timeout_ms = true;
    request->timeout_ms = config->service.timeout_ms;
    request->has_detect_only = request->detect_only = !waf_blocks(config->spec);
    (void)snprintf(message->tenant, sizeof(message->tenant), "%.*s", (int)strcspn(route, "/"),
                   route);
    request->tenant = message->tenant;
    /* The ID that the access log has, by which the two logs can be joined. */
    const struct http_message *from = &filter->request->message;
    const struct h1_field *given = h1_find(from->head, H1_X_REQUEST_ID);
    if (exchange->request_id_len == 0 && (given == NULL || given->value.len == 0)) {
        request_id_randomize(filter->exchange);
    }
    request->request_id =
        exchange->request_id_len != 0 || given == NULL
            ? memcpy(message->request_id, exchange->request_id, exchange->request_id_len)
            : memcpy(message->request_id, from->bytes + given->value.off,
                     MIN((size_t)given->value.len, (size_t)EXCHANGE_ID_MAX));
}

/* Returns the packed message, followed by the key and the length of its body. */
static uint8_t *encode(const struct filter *filter, size_t body_bytes, bool truncated,
                       size_t *ret_len)
{
    const struct http_message *from = &filter->request->message;
    const struct h1_head *head = from->head;
    struct check_message message = {.request = SKEIN__WAF__WAF_REQUEST__INIT};
    Skein__Waf__WafRequest *request = &message.request;
    char *target =
        mem_printf("%s%.*s%s%.*s", head->path.len == 0 ? "/" : "", (int)head->path.len,
                   from->bytes + head->path.off, head->has_query ? "?" : "",
                   head->has_query ? (int)head->query.len : 0, from->bytes + head->query.off);
    request->method = mem_strndup(from->bytes + head->method.off, head->method.len);
    request->has_target = true;
    request->target = bytes_of(target, strlen(target));
    /* Older releases of the Core Rule Set block HTTP/3 as an unknown version, and exempt only
     * HTTP/2 from their rules about Content-Length. */
    request->version = unconst(from->version == HTTP_1_0 ? "1.0" : "1.1");
    if (exchange_client_multiplexes(filter->request)) {
        request->version = unconst("2.0");
    }
    request->has_body_truncated = request->body_truncated = truncated;
    add_headers(&message, filter, truncated);
    add_exclusions(&message, filter);
    add_allowances(request, filter);
    add_addresses(&message, filter);
    add_settings(&message, filter);
    uint8_t *packed = mem_new(skein__waf__waf_request__get_packed_size(request) + BODY_PREFIX_MAX);
    size_t len = skein__waf__waf_request__pack(request, packed);
    if (body_bytes != 0) { /* protobuf-c would need the body in one piece */
        packed[len++] = BODY_KEY;
        for (size_t rest = body_bytes; rest != 0; rest >>= 7) {
            packed[len++] = (uint8_t)((rest & 0x7f) | (rest > 0x7f ? 0x80 : 0));
        }
    }
    mem_free(request->method);
    mem_free(request->headers);
    mem_free(message.headers);
    mem_free(target);
    *ret_len = len;
    return packed;
}

/* Prepares the check of a request with the first body_bytes of exchange->body. Returns NULL if the
 * request is part of a loop. */
static struct subrequest *waf_check_new(const struct filter *filter, size_t body_bytes,
                                        bool truncated)
{
    static const char hops[] = "Skein-Hops"; /* ends the loop of a Backend that leads back here */
    const struct waf_config *config = filter->config;
    const struct http_message *request = &filter->request->message;
    struct buf *list = filter->added;
    size_t len = 0;
    uint8_t *packed = encode(filter, body_bytes, truncated, &len);
    struct template_value count = h1_value_named(request->head, request->bytes, "skein-hops",
                                                 strlen(hops), &filter->exchange->worker->value);
    http_fields_add(list, "Host", "skein-waf");
    http_fields_add(list, "Content-Type", "application/x-protobuf");
    if (count.len != 0) {
        http_fields_put(list, &(struct http_field){hops, strlen(hops), count.at, count.len});
    }
    struct subrequest *check = subrequest_new_with_body(filter->exchange, &config->service,
                                                        http_fields_of(list), len + body_bytes);
    buf_reset(list);
    if (check != NULL) {
        /* A check that killed or stalled one WAF process must not do so to the next. */
        check->side.exchange->attempt.retry_on &= PROXY_RETRY_CONNECT | PROXY_RETRY_RESET;
        check->body.cap_bytes = WAF_VERDICT_BYTES_MAX;
        subrequest_add_body(check, (const char *)packed, len);
        for (const struct chunk *at = filter->exchange->body.head; body_bytes != 0; at = at->next) {
            size_t part = MIN(body_bytes, (size_t)(at->end - at->start));
            subrequest_add_body(check, at->bytes + at->start, part);
            body_bytes -= part;
        }
    }
    mem_free(packed);
    return check;
}

bool waf_result_read(const char *bytes, size_t len, struct waf_result *ret_result)
{
    Skein__Waf__WafVerdict *verdict =
        len != 0 ? skein__waf__waf_verdict__unpack(NULL, len, (const uint8_t *)bytes) : NULL;
    if (verdict == NULL) {
        return false;
    }
    bool denies = verdict->action == SKEIN__WAF__WAF_VERDICT__ACTION__Deny;
    bool valid =
        verdict->has_action && (denies || verdict->action == SKEIN__WAF__WAF_VERDICT__ACTION__Pass);
    bool is_error = verdict->status >= 400 && verdict->status <= 599;
    ret_result->status = (uint16_t)(!denies ? 0 : is_error ? verdict->status : 403);
    ret_result->rules[0] = '\0';
    size_t used = 0;
    for (size_t i = 0; i < MIN(verdict->n_rules, (size_t)WAF_VERDICT_RULES_MAX); i++) {
        used += (size_t)snprintf(ret_result->rules + used, sizeof(ret_result->rules) - used, "%s%u",
                                 i != 0 ? "," : "", verdict->rules[i]);
    }
    skein__waf__waf_verdict__free_unpacked(verdict, NULL);
    return valid;
}

/* ---- the filter ---- */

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
    client_sample_add(&flow->clients, client_hash(&exchange->client_addr));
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
    while (field != NULL &&
           (field->value.len == 0 ||
            ascii_equals_nocase(request->bytes + field->value.off, field->value.len, "identity"))) {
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
