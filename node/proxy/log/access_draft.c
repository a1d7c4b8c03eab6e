/*
 * Records of exchanges for the access log: what is needed of a head is copied into a draft while
 * the head is there, the rest follows when the exchange is over. The draft is a chunk of the
 * worker's pool, taken only while the log is on; see access_log.h.
 */
#include "node/base/log.h"
#include "node/base/tenant.h"
#include "node/base/uninitialized.h"
#include "node/http/cookie.h"
#include "node/http/h1_salvage.h"
#include "node/proxy/exchange/exchange.h"
#include "node/proxy/exchange/identity.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/log/top_counts.h"
#include "node/proxy/route/policy.h"
#include "node/proxy/worker/proxy_int.h"

#include <stdio.h>
#include <strings.h>

enum {
    DRAFT_FIRST = 512,
    DRAFT_LAST = ACCESS_RECORD_MAX - (int)sizeof(struct access_record),
};

/* ---- the draft ---- */

static struct access_items items_of(const struct exchange *exchange, size_t most)
{
    struct chunk *chunk = exchange->log;
    return (struct access_items){
        .bytes = chunk->bytes, .len = chunk->end, .size = MIN((size_t)chunk->size, most)};
}

/* Make room for `need` more bytes, or for what is left until `most`. */
static void draft_grow(struct exchange *exchange, size_t need, size_t most)
{
    struct chunk_pool *chunks = &exchange->worker->io.chunks;
    struct chunk *old = exchange->log;
    size_t want = MIN(old->end + need, most);
    if (want <= old->size) {
        return;
    }
    struct chunk *chunk = chunk_take(chunks, want);
    memcpy(chunk->bytes, old->bytes, old->end);
    chunk->end = old->end;
    chunk_put(chunks, old);
    exchange->log = chunk;
}

static void draft_put(struct exchange *exchange, enum access_item_id id,
                      const struct access_text *name, const struct access_text *value, size_t most)
{
    draft_grow(exchange, sizeof(struct access_item) + name->len + value->len + 4, most);
    struct access_items items = items_of(exchange, most);
    access_item_put_named(&items, id, name, value);
    exchange->log->end = (uint32_t)items.len;
}

static void draft_tls(struct exchange *exchange, const struct client_tls *tls)
{
    draft_grow(exchange, ACCESS_TLS_ROOM, ACCESS_DRAFT_MAX);
    struct access_items items = items_of(exchange, ACCESS_DRAFT_MAX);
    access_tls_items(&items, tls);
    exchange->log->end = (uint32_t)items.len;
}

static void draft_text(struct exchange *exchange, enum access_item_id id, const char *text,
                       size_t len, size_t max)
{
    if (len != 0) {
        draft_put(exchange, id, &(const struct access_text){0},
                  &(const struct access_text){text, MIN(len, max)}, ACCESS_DRAFT_MAX);
    }
}

/* ---- heads ---- */

static void take_field(struct exchange *exchange, enum access_item_id id,
                       const struct h1_field *field, const char *bytes, size_t max)
{
    draft_text(exchange, id, bytes + field->value.off, field->value.len, max);
}

static void take_known_fields(struct exchange *exchange, const struct h1_head *head,
                              const char *bytes)
{
    static const char referer[] = "referer";
    if ((head->present & H1_BIT(H1_USER_AGENT)) != 0) {
        take_field(exchange, ACCESS_ITEM_AGENT, h1_find(head, H1_USER_AGENT), bytes,
                   ACCESS_AGENT_MAX);
    }
    if ((head->present & H1_BIT(H1_X_REQUEST_ID)) != 0) {
        take_field(exchange, ACCESS_ITEM_REQUEST_ID, h1_find(head, H1_X_REQUEST_ID), bytes,
                   ACCESS_ID_MAX);
    }
    for (uint32_t i = 0; i < head->field_count; i++) {
        if (h1_field_is(&head->fields[i], bytes, referer, sizeof(referer) - 1)) {
            take_field(exchange, ACCESS_ITEM_REFERER, &head->fields[i], bytes, ACCESS_REFERER_MAX);
            return;
        }
    }
}

/* The values of all fields of one name, joined by a comma (RFC 9110 5.3). */
struct captured_value {
    size_t len;
    bool any;
    char text[CAPTURE_LENGTH_MAX];
};

static void append_value(struct captured_value *value, const struct capture *capture,
                         const char *text, size_t len)
{
    size_t n = MIN(len, capture->max_length - value->len);
    memcpy(value->text + value->len, text, n);
    value->len += n;
}

static void append_masked(struct captured_value *value, const struct capture *capture,
                          const char *text, size_t len)
{
    static atomic_bool has_logged;
    if (!atomic_load(&has_logged) && !atomic_exchange(&has_logged, true)) {
        log_info("the access log masks the credentials in a capture", "name=%.*s",
                 (int)capture->name_len, capture->name);
    }
    for (const char *end = text + len; text < end;) {
        bool has_cookies = capture->mask != CAPTURE_MASK_ALL;
        const char *next = has_cookies ? memchr(text, ';', (size_t)(end - text)) : NULL;
        next = next != NULL ? next : end;
        const char *equals = has_cookies ? memchr(text, '=', (size_t)(next - text)) : NULL;
        append_value(value, capture, text, equals != NULL ? (size_t)(equals + 1 - text) : 0);
        append_value(value, capture, "***", 3);
        size_t plain = (size_t)(end - next);
        if (capture->mask == CAPTURE_MASK_COOKIES && plain != 0) {
            plain = 1;
        }
        append_value(value, capture, next, plain);
        text = next + plain;
    }
}

static void join_value(struct captured_value *value, const struct capture *capture,
                       const char *text, size_t len)
{
    if (value->any && value->len + 2U < capture->max_length) {
        memcpy(value->text + value->len, ", ", 2);
        value->len += 2;
    }
    value->any = true;
    if (capture->mask == CAPTURE_MASK_NONE) {
        append_value(value, capture, text, len);
    } else {
        append_masked(value, capture, text, len);
    }
}

static void put_captured(struct exchange *exchange, enum access_item_id id,
                         const struct capture *capture, const struct captured_value *value)
{
    if (value->any) {
        draft_put(exchange, id, &(const struct access_text){capture->name, capture->name_len},
                  &(const struct access_text){value->text, value->len}, ACCESS_DRAFT_MAX);
    }
}

static void capture_field(struct exchange *exchange, enum access_item_id id,
                          const struct h1_head *head, const char *bytes,
                          const struct capture *capture)
{
    struct captured_value value UNINITIALIZED;
    value.len = 0;
    value.any = false;
    for (uint32_t i = 0; i < head->field_count; i++) {
        const struct h1_field *field = &head->fields[i];
        if (h1_field_is(field, bytes, capture->name, capture->name_len)) {
            join_value(&value, capture, bytes + field->value.off, field->value.len);
        }
    }
    put_captured(exchange, id, capture, &value);
}

static void capture_cookie(struct exchange *exchange, const struct h1_head *head, const char *bytes,
                           const struct capture *capture)
{
    struct template_value cookie = cookie_find(head, bytes, capture->name, capture->name_len);
    if (cookie.at != NULL) {
        struct captured_value value UNINITIALIZED;
        value.len = 0;
        value.any = false;
        join_value(&value, capture, cookie.at, cookie.len);
        put_captured(exchange, ACCESS_ITEM_COOKIE, capture, &value);
    }
}

/* Asked for by the defaults and the rule: it is there already. */
static bool is_taken(const struct exchange *exchange, enum access_item_id id,
                     const struct capture *capture)
{
    const struct chunk *chunk = exchange->log;
    const struct access_item *item;
    for (size_t at = 0; (item = access_item_next(chunk->bytes, chunk->end, &at)) != NULL;) {
        if (item->id == id && item->name_len == capture->name_len &&
            memcmp(access_item_name(item), capture->name, item->name_len) == 0) {
            return true;
        }
    }
    return false;
}

static void capture_request(struct exchange *exchange, const struct h1_head *head,
                            const char *bytes, const struct captures *captures)
{
    for (uint16_t i = 0; i < captures->request_count; i++) {
        if (!is_taken(exchange, ACCESS_ITEM_REQUEST_FIELD, &captures->request[i])) {
            capture_field(exchange, ACCESS_ITEM_REQUEST_FIELD, head, bytes, &captures->request[i]);
        }
    }
    for (uint16_t i = 0; i < captures->cookie_count; i++) {
        if (!is_taken(exchange, ACCESS_ITEM_COOKIE, &captures->cookies[i])) {
            capture_cookie(exchange, head, bytes, &captures->cookies[i]);
        }
    }
}

static bool is_watched(const struct exchange *exchange)
{
    return exchange->tails != 0 || recorder_has_tops(&exchange->worker->recorder);
}

void access_begin(struct exchange *exchange, const struct exchange_request *request)
{
    const struct h1_head *head = request->message.head;
    exchange->tails =
        recorder_tails_of(&exchange->worker->recorder, head->host_name, head->host_name_len);
    exchange->tail_only = !access_log_wants(exchange->worker);
    if (exchange->tail_only && !is_watched(exchange)) {
        return;
    }
    exchange->log = chunk_take(&exchange->worker->io.chunks, DRAFT_FIRST);
    exchange->version = request->message.version;
    draft_text(exchange, ACCESS_ITEM_LISTENER, request->listener, strlen(request->listener),
               ADDR_TEXT_MAX);
    if (UNLIKELY(request->tls != NULL)) {
        draft_tls(exchange, request->tls);
    }
    draft_text(exchange, ACCESS_ITEM_METHOD, request->message.bytes + head->method.off,
               head->method.len, ACCESS_METHOD_MAX);
    draft_text(exchange, ACCESS_ITEM_HOST, head->host_name, head->host_name_len, ACCESS_HOST_MAX);
    draft_text(exchange, ACCESS_ITEM_TARGET, request->message.bytes + head->target.off,
               head->target.len, ACCESS_TARGET_MAX);
    take_known_fields(exchange, head, request->message.bytes);
    const struct captures *captures = worker_settings(exchange->worker)->captures;
    if (captures != NULL) {
        capture_request(exchange, head, request->message.bytes, captures);
    }
}

static void draft_free(struct exchange *exchange)
{
    chunk_put(&exchange->worker->io.chunks, exchange->log);
    exchange->log = NULL;
}

void access_follow(struct exchange *exchange, const struct exchange_request *request)
{
    const struct policy *policy = exchange->policy;
    if (policy->access_log_off && is_watched(exchange)) {
        exchange->tail_only = true;
    } else if (policy->access_log_off) {
        draft_free(exchange);
    } else if (policy->captures != NULL) {
        capture_request(exchange, request->message.head, request->message.bytes, policy->captures);
    }
}

static void capture_verified(struct exchange *exchange, struct http_fields added,
                             const struct captures *captures)
{
    for (uint16_t i = 0; captures != NULL && i < captures->request_count; i++) {
        const struct capture *capture = &captures->request[i];
        if (!identity_is_vouched(exchange, capture->name, capture->name_len) ||
            is_taken(exchange, ACCESS_ITEM_VERIFIED_FIELD, capture)) {
            continue;
        }
        struct captured_value value = {0};
        struct http_field field;
        for (struct http_fields rest = added; http_fields_next(&rest, &field);) {
            if (field.name_len == capture->name_len &&
                strncasecmp(field.name, capture->name, field.name_len) == 0) {
                join_value(&value, capture, field.value, field.value_len);
            }
        }
        put_captured(exchange, ACCESS_ITEM_VERIFIED_FIELD, capture, &value);
    }
}

void access_capture_verified(struct exchange *exchange, struct http_fields added)
{
    capture_verified(exchange, added, worker_settings(exchange->worker)->captures);
    if (exchange->policy != NULL) {
        capture_verified(exchange, added, exchange->policy->captures);
    }
}

/* The captures of Settings were taken before the route was known, so they may be forged. */
static void replace_forged_captures(struct exchange *exchange)
{
    struct chunk *chunk = exchange->log;
    struct access_item *item;
    for (size_t at = 0;
         (item = unconst(access_item_next(chunk->bytes, chunk->end, &at))) != NULL;) {
        if (item->id == ACCESS_ITEM_VERIFIED_FIELD) {
            item->id = ACCESS_ITEM_REQUEST_FIELD;
        } else if (item->id == ACCESS_ITEM_REQUEST_FIELD &&
                   identity_is_vouched(exchange, access_item_name(item), item->name_len)) {
            item->id = ACCESS_ITEM_NONE;
        }
    }
}

static void capture_response(struct exchange *exchange, const struct h1_head *head,
                             const char *bytes, const struct captures *captures)
{
    for (uint16_t i = 0; captures != NULL && i < captures->response_count; i++) {
        if (!is_taken(exchange, ACCESS_ITEM_RESPONSE_FIELD, &captures->response[i])) {
            capture_field(exchange, ACCESS_ITEM_RESPONSE_FIELD, head, bytes,
                          &captures->response[i]);
        }
    }
}

void access_response(struct exchange *exchange, const struct h1_head *head, const char *bytes)
{
    capture_response(exchange, head, bytes, worker_settings(exchange->worker)->captures);
    if (exchange->policy != NULL) {
        capture_response(exchange, head, bytes, exchange->policy->captures);
    }
}

/* It is skipped from now on. */
static void forget_item(struct exchange *exchange, enum access_item_id id)
{
    struct chunk *chunk = exchange->log;
    const struct access_item *item;
    for (size_t at = 0; (item = access_item_next(chunk->bytes, chunk->end, &at)) != NULL;) {
        if (item->id == id) {
            ((struct access_item *)unconst(item))->id = ACCESS_ITEM_NONE;
        }
    }
}

void access_note(struct exchange *exchange, enum access_item_id id, const char *text, size_t len)
{
    if (exchange->log == NULL || (len == 0 && text != NULL)) {
        return;
    }
    forget_item(exchange, id);
    if (text == NULL) {
        return;
    }
    draft_text(exchange, id, text, len, id == ACCESS_ITEM_CAUSE ? ACCESS_CAUSE_MAX : ACCESS_ID_MAX);
}

void access_note_user(struct exchange *exchange, const char *name, size_t len)
{
    if (exchange->log != NULL && len != 0) {
        /* It goes beyond ACCESS_DRAFT_MAX, so that long headers cannot crowd it out. */
        draft_put(exchange, ACCESS_ITEM_USER, &(const struct access_text){0},
                  &(const struct access_text){name, MIN(len, (size_t)ACCESS_USER_MAX)}, DRAFT_LAST);
    }
}

/* ---- the end ---- */

static uint64_t span_us(uint64_t from_ns, uint64_t to_ns)
{
    return from_ns != 0 && to_ns >= from_ns ? (to_ns - from_ns) / 1000 : ACCESS_TIME_NONE;
}

static void put_name(struct exchange *exchange, enum access_item_id id, const char *name)
{
    if (name != NULL) {
        draft_put(exchange, id, &(const struct access_text){0},
                  &(const struct access_text){name, MIN(strlen(name), (size_t)ACCESS_NAME_MAX)},
                  DRAFT_LAST);
    }
}

void access_note_waf(struct exchange *exchange, const char *result, const char *rules)
{
    if (exchange->log != NULL) { /* as with the user, long headers cannot crowd these out */
        put_name(exchange, ACCESS_ITEM_WAF, result);
        put_name(exchange, ACCESS_ITEM_WAF_RULES, rules[0] != '\0' ? rules : NULL);
    }
}

static bool is_of_tls(enum reason reason)
{
    return reason == REASON_ENDPOINT_TLS || reason == REASON_ENDPOINT_CERTIFICATE;
}

static enum access_phase phase_of(const struct exchange *exchange)
{
    enum reason reason = exchange->reason;
    if (exchange->tunnel) {
        return ACCESS_PHASE_TUNNEL;
    }
    if (exchange->response_begun) {
        return ACCESS_PHASE_RESPONSE;
    }
    if (reason == REASON_CONNECT_FAILED || reason == REASON_CONNECT_TIMEOUT || is_of_tls(reason)) {
        return ACCESS_PHASE_CONNECT;
    }
    if (reason == REASON_NO_ENDPOINT || reason == REASON_QUEUE_FULL ||
        reason == REASON_QUEUE_TIMEOUT) {
        return ACCESS_PHASE_QUEUE;
    }
    if (exchange->sent_ns == 0) {
        return exchange->queued ? ACCESS_PHASE_QUEUE : ACCESS_PHASE_ROUTE;
    }
    if (!exchange->reused && exchange->connected_ns == 0) {
        return ACCESS_PHASE_CONNECT;
    }
    return exchange->request_done ? ACCESS_PHASE_WAIT : ACCESS_PHASE_REQUEST;
}

/* A worker that stops aborts its connections, which its codecs report as the loss of the client. */
static enum exchange_end end_of_lost_client(const struct worker *worker)
{
    return worker->stopping ? EXCHANGE_END_PROXY : EXCHANGE_END_CLIENT;
}

/* Who ended it, unless that was told: what Skein answered says it. */
static enum exchange_end end_of(const struct exchange *exchange)
{
    if (exchange->end == EXCHANGE_END_CLIENT) {
        return end_of_lost_client(exchange->worker);
    }
    if (exchange->end != EXCHANGE_END_NONE || exchange->reason == REASON_NONE) {
        return exchange->end;
    }
    switch (reason_row(exchange->reason)->status) {
    case 408:
    case 504:
        return EXCHANGE_END_TIME;
    case 502:
        return EXCHANGE_END_ENDPOINT;
    case 503:
        return exchange->reason == REASON_QUEUE_TIMEOUT ? EXCHANGE_END_TIME : EXCHANGE_END_RESOURCE;
    default:
        return EXCHANGE_END_PROXY;
    }
}

/* What became of the affinity that the rule asks for; NULL: it asks for none. */
static const char *sticky_text(const struct exchange *exchange)
{
    if (exchange->rule == NULL || exchange->rule->sticky == NULL || exchange->endpoint == NULL) {
        return NULL;
    }
    if (exchange->wanted == NULL) {
        return "new";
    }
    return exchange->endpoint == exchange->wanted ? "kept" : "moved";
}

static __attribute__((noinline)) void put_tail(struct exchange *exchange,
                                               const struct access_record *record,
                                               const struct access_items *items)
{
    struct {
        struct access_record record;
        char items[DRAFT_LAST];
    } whole UNINITIALIZED;
    whole.record = *record;
    whole.record.size = (uint32_t)((sizeof(*record) + items->len + 7) / 8 * 8);
    whole.record.items_len = (uint32_t)items->len;
    whole.record.wall_ms = time_wall_ms();
    memcpy(whole.items, items->bytes, items->len);
    recorder_put_tail(&exchange->worker->recorder, exchange->tails,
                      exchange->rule != NULL ? exchange->rule->route->name : "", &whole,
                      whole.record.size);
}

static __attribute__((noinline)) void report_to_watchers(struct exchange *exchange,
                                                         const struct access_record *record,
                                                         const struct access_items *items)
{
    struct recorder *recorder = &exchange->worker->recorder;
    if (exchange->tails != 0) {
        put_tail(exchange, record, items);
    }
    if (recorder_has_tops(recorder) && !exchange->is_subrequest) {
        const struct rule *rule = exchange->rule;
        const struct top_request request = {
            .route = rule != NULL && rule->forward == NULL ? rule->route->name : "",
            .client = &exchange->client_addr,
            .items = items,
            .reason = exchange->reason,
            .status = exchange->status,
        };
        top_count(recorder, &request);
    }
}

void access_end(struct exchange *exchange, uint64_t end_ns)
{
    uint64_t ready_ns = exchange->reused ? exchange->sent_ns : exchange->connected_ns;
    struct access_record record = {
        .kind = ACCESS_HTTP,
        .wait_us = span_us(exchange->start_ns, exchange->routed_ns),
        .queue_us = exchange->sent_ns != 0 ? span_us(exchange->routed_ns, exchange->sent_ns)
                                           : ACCESS_TIME_NONE,
        .connect_us = exchange->reused ? 0 : span_us(exchange->sent_ns, exchange->connected_ns),
        .first_us = span_us(ready_ns, exchange->head_ns),
        .total_us = span_us(exchange->start_ns, end_ns),
        .bytes_in = exchange->bytes_in,
        .bytes_out = exchange->bytes_out,
        .client = exchange->client_addr,
        .status = exchange->status,
        .reason = (uint16_t)exchange->reason,
        .retries = (uint16_t)(exchange->attempt.tried_count + exchange->attempt.repeats +
                              exchange->attempt.displacements),
        .version = exchange->version,
        .reused = exchange->reused,
        .end = (uint8_t)end_of(exchange),
    };
    record.phase = record.end != EXCHANGE_END_NONE ? (uint8_t)phase_of(exchange) : 0;
    access_note(exchange, ACCESS_ITEM_REQUEST_ID, exchange->request_id, exchange->request_id_len);
    replace_forged_captures(exchange);
    put_name(exchange, ACCESS_ITEM_STICKY, sticky_text(exchange));
    put_name(exchange, ACCESS_ITEM_ROUTE,
             exchange->rule != NULL ? exchange->rule->route->name : NULL);
    put_name(exchange, ACCESS_ITEM_BACKEND,
             exchange->backend != NULL ? exchange->backend->name : NULL);
    if (exchange->endpoint != NULL) { /* else the draft names the last one that failed, if any */
        forget_item(exchange, ACCESS_ITEM_ENDPOINT);
        put_name(exchange, ACCESS_ITEM_ENDPOINT, endpoint_text(exchange->endpoint));
    }
    struct access_items items = items_of(exchange, DRAFT_LAST);
    /* Every route that takes a token or key names a header for it. */
    if (UNLIKELY(credential_names_exist(ROUTE_CREDENTIAL_HEADER))) {
        access_redact(&items, exchange->host != NULL ? &exchange->host->rules : NULL);
    }
    if (UNLIKELY(recorder_is_tailing(&exchange->worker->recorder)) && !exchange->forwarded) {
        report_to_watchers(exchange, &record, &items);
    }
    if (!exchange->tail_only) {
        access_log_put(exchange->worker, exchange_tenant(exchange), &record, &items);
    }
    draft_free(exchange);
}

static void record_init(struct access_record *record, enum access_kind kind,
                        const struct addr *client)
{
    *record = (struct access_record){
        .kind = (uint8_t)kind,
        .wait_us = ACCESS_TIME_NONE,
        .queue_us = ACCESS_TIME_NONE,
        .connect_us = ACCESS_TIME_NONE,
        .first_us = ACCESS_TIME_NONE,
        .client = *client,
    };
}

/* Adds what can be read of a refused or incomplete head. Returns its HTTP version. */
static uint8_t put_refused_head(struct access_items *items, const struct exchange_refusal *refusal)
{
    const char *bytes = refusal->head != NULL ? refusal->head : "";
    struct h1_salvage found;
    char cause[ACCESS_CAUSE_MAX] = "";
    if (refusal->salvage != NULL) {
        found = *refusal->salvage;
    } else {
        h1_salvage(bytes, refusal->head_len, &found);
    }
    if (refusal->fault != H1_FAULT_NONE) {
        (void)snprintf(cause, sizeof(cause), "request: %s (%zu bytes received)",
                       h1_fault_text(refusal->fault), refusal->head_size);
    }
    const struct {
        enum access_item_id id;
        const char *text;
        size_t len;
        size_t max;
    } parts[] = {
        {ACCESS_ITEM_METHOD, bytes + found.method.off, found.method.len, ACCESS_METHOD_MAX},
        {ACCESS_ITEM_HOST, found.host, strlen(found.host), ACCESS_HOST_MAX},
        {ACCESS_ITEM_TARGET, bytes + found.target.off, found.target.len, ACCESS_TARGET_MAX},
        {ACCESS_ITEM_AGENT, bytes + found.agent.off, found.agent.len, ACCESS_AGENT_MAX},
        {ACCESS_ITEM_CAUSE, cause, strlen(cause), ACCESS_CAUSE_MAX},
    };
    for (size_t i = 0; i < ARRAY_LEN(parts); i++) {
        if (parts[i].len != 0) {
            access_item_put(items, parts[i].id, parts[i].text, parts[i].len, parts[i].max);
        }
    }
    return refusal->version != 0 ? refusal->version : (uint8_t)(10 + found.minor);
}

void access_refused(struct worker *worker, const struct exchange_refusal *refusal)
{
    bool empty = refusal->start_ns == 0; /* not a byte came */
    if (!access_log_wants(worker) ||
        (empty && !atomic_load_explicit(&worker->access->empty_requests, memory_order_relaxed))) {
        return;
    }
    struct access_record record;
    record_init(&record, empty ? ACCESS_HTTP_EMPTY : ACCESS_HTTP, refusal->client);
    record.status = refusal->reason != REASON_NONE ? reason_row(refusal->reason)->status : 0;
    record.reason = (uint16_t)refusal->reason;
    record.total_us = empty ? ACCESS_TIME_NONE : span_us(refusal->start_ns, uv_hrtime());
    record.end = (uint8_t)(empty                                      ? EXCHANGE_END_NONE
                           : refusal->reason == REASON_NONE           ? end_of_lost_client(worker)
                           : refusal->reason == REASON_CLIENT_TIMEOUT ? EXCHANGE_END_TIME
                           : refusal->reason == REASON_OVERLOAD       ? EXCHANGE_END_RESOURCE
                                                                      : EXCHANGE_END_PROXY);
    record.phase = ACCESS_PHASE_HEAD;
    union {
        struct access_item align;
        char bytes[ACCESS_DRAFT_MAX];
    } room UNINITIALIZED;
    struct access_items items = {.bytes = room.bytes, .size = sizeof(room.bytes)};
    access_item_put(&items, ACCESS_ITEM_LISTENER, refusal->listener, strlen(refusal->listener),
                    ADDR_TEXT_MAX);
    if (refusal->tls != NULL) {
        access_tls_items(&items, refusal->tls);
    }
    record.version = put_refused_head(&items, refusal);
    access_redact(&items, NULL);
    access_log_put(worker, 0, &record, &items);
}

void access_log_tcp(struct worker *worker, const struct tcp_record *from)
{
    if (!access_log_wants(worker)) {
        return;
    }
    struct access_record record;
    record_init(&record, from->is_udp ? ACCESS_UDP : ACCESS_TCP, from->client);
    record.queue_us =
        from->sent_ns != 0 ? span_us(from->start_ns, from->sent_ns) : ACCESS_TIME_NONE;
    record.connect_us = span_us(from->sent_ns, from->connected_ns);
    record.first_us = span_us(from->connected_ns, from->first_ns);
    record.total_us = span_us(from->start_ns, from->end_ns != 0 ? from->end_ns : uv_hrtime());
    record.bytes_in = from->bytes_in;
    record.bytes_out = from->bytes_out;
    record.reason = (uint16_t)from->reason;
    record.retries = (uint16_t)from->retries;
    record.end = (uint8_t)from->end;
    record.phase = (uint8_t)(from->end == EXCHANGE_END_NONE ? ACCESS_PHASE_NONE
                             : from->connected_ns != 0      ? ACCESS_PHASE_TUNNEL
                             : from->sent_ns != 0           ? ACCESS_PHASE_CONNECT
                             : from->backend != NULL        ? ACCESS_PHASE_QUEUE
                                                            : ACCESS_PHASE_ROUTE);
    union {
        struct access_item align;
        char bytes[8 * (ACCESS_NAME_MAX + sizeof(struct access_item)) + ACCESS_SUBJECT_MAX];
    } room UNINITIALIZED;
    struct access_items items = {.bytes = room.bytes, .size = sizeof(room.bytes)};
    const struct {
        enum access_item_id id;
        const char *text;
    } texts[] = {{ACCESS_ITEM_LISTENER, from->listener}, {ACCESS_ITEM_ROUTE, from->route},
                 {ACCESS_ITEM_BACKEND, from->backend},   {ACCESS_ITEM_TLS_NAME, from->server_name},
                 {ACCESS_ITEM_ENDPOINT, from->endpoint}, {ACCESS_ITEM_FORWARDED, from->forwarded}};
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        if (texts[i].text != NULL) {
            access_item_put(&items, texts[i].id, texts[i].text, strlen(texts[i].text),
                            ACCESS_NAME_MAX);
        }
    }
    if (from->tls != NULL) {
        access_tls_items(&items, from->tls);
    }
    access_log_put(worker, from->route != NULL ? tenant_of(from->route) : 0, &record, &items);
}
