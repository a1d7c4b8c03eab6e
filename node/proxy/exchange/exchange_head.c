/*
 * The head that goes to the endpoint: kept while the request may be repeated.
 */
#include "node/base/ascii.h"
#include "node/base/mem.h"
#include "node/http/forwarded.h"
#include "node/http/h2_head.h"
#include "node/proxy/exchange/exchange_int.h"
#include "node/proxy/exchange/exchange_tls.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/forwarded_headers.h"
#include "node/proxy/exchange/identity.h"
#include "node/proxy/exchange/request_buffer.h"
#include "node/proxy/log/access_log.h"
#include "node/proxy/route/policy.h"

enum {
    CHUNK_HEAD_BYTES = 900, /* what is taken for a head whose size is not known yet */
};

/* After dot segments were removed: the canonical path with the query behind it. */
static bool changed_target(struct worker *worker, const struct exchange_request *request,
                           const struct uri_path *path, struct h1_out *how)
{
    const struct h1_head *head = request->message.head;
    size_t len = path->len;
    size_t need = len + (head->has_query ? 1U + head->query.len : 0U);
    if (need > sizeof(worker->path)) {
        return false;
    }
    memmove(worker->path, path->at, len);
    if (head->has_query) {
        worker->path[len++] = '?';
        memcpy(worker->path + len, request->message.bytes + head->query.off, head->query.len);
        len += head->query.len;
    }
    how->target = worker->path;
    how->target_len = len;
    return true;
}

/* OPTIONS and TRACE count the hops they are allowed (RFC 9110 7.6.2). False: none is left. A value
 * that is no number is left to the endpoint. */
static bool count_hop(const struct h1_head *head, const char *bytes, struct buf *added,
                      struct h1_out *how)
{
    if ((head->present & H1_BIT(H1_MAX_FORWARDS)) == 0 ||
        (head->method_id != H1_OPTIONS && head->method_id != H1_TRACE)) {
        return true;
    }
    const struct h1_span *value = &h1_find(head, H1_MAX_FORWARDS)->value;
    int64_t hops = value->len <= 10 ? decimal_parse(bytes + value->off, value->len, INT64_MAX) : -1;
    if (hops <= 0) {
        return hops < 0;
    }
    how->drop |= H1_BIT(H1_MAX_FORWARDS);
    http_fields_add_number(added, "Max-Forwards", (uint64_t)hops - 1);
    return true;
}

/* Applies the Backend's sendContinue. A fallback does not get an expectation that has been met. */
static void meet_expectation(struct exchange *exchange, const struct h1_head *head,
                             struct h1_out *how)
{
    if (!exchange->continue_sent && !backend_endpoints(exchange->backend)->policy.sends_continue) {
        return;
    }
    how->drop |= H1_BIT(H1_EXPECT);
    if (head->expect_continue && exchange->trace == NULL) {
        request_send_continue(exchange);
    }
}

/* A rule with a matcher may have a clientAddress, which can name any header. */
static inline bool has_claims(const struct exchange *exchange, const struct h1_head *head)
{
    return (head->present & FWD_CLAIMS) != 0 || exchange->rule->has_matcher;
}

/* Runs the steps that add or remove fields. Each appends to the worker's field list. */
static __attribute__((noinline)) enum reason
edit_request(struct exchange *exchange, const struct exchange_request *request,
             const struct uri_path *path, struct policy_base *base, struct h1_out *how)
{
    struct h1_head *head = request->message.head;
    struct buf *added = &exchange->worker->lines;
    buf_reset(added);
    if (!count_hop(head, request->message.bytes, added, how)) {
        return head->method_id == H1_OPTIONS ? REASON_OPTIONS : REASON_TRACE_METHOD;
    }
    if (exchange->rule->termination != PROXY_PLAIN) {
        exchange_tell_tls(exchange, request, added);
    }
    if (has_claims(exchange, head)) {
        enum reason reason = forwarded_headers_decide(exchange, request, base, added, how);
        if (reason != REASON_NONE) {
            return reason;
        }
    }
    identity_strip_for_application(exchange, &request->message);
    if (exchange->policy != NULL || base != NULL) {
        enum reason reason = filters_on_forward(exchange, request, path, base, how);
        if (reason != REASON_NONE) {
            return reason;
        }
    }
    if ((exchange->policy != NULL || base != NULL || loop_is_possible(head, how)) &&
        !loop_count_hop(head, request->message.bytes, added, how)) {
        return REASON_LOOP;
    }
    if (UNLIKELY(exchange->trailers.len != 0)) { /* they arrived before this node had the route */
        identity_strip_trailers(exchange, &exchange->trailers);
    }
    if (exchange->log != NULL) {
        access_capture_verified(exchange, http_fields_of(added));
    }
    how->extra = added->data;
    how->extra_len = added->len;
    if (added->full) {
        return REASON_HEADERS_TOO_BIG;
    }
    if (UNLIKELY((head->present & H1_BIT(H1_EXPECT)) != 0)) {
        meet_expectation(exchange, head, how);
    }
    return REASON_NONE;
}

/* Into a chunk of the exchange's. */
static enum reason write_head(struct exchange *exchange, const struct exchange_request *request,
                              const struct h1_out *how)
{
    struct worker *worker = exchange->worker;
    const struct h1_head *head = request->message.head;
    struct chunk *chunk = chunk_take(&worker->io.chunks, CHUNK_HEAD_BYTES);
    struct buf out = {.data = chunk->bytes, .size = chunk->size, .cap_bytes = chunk->size - 1};
    __typeof__(h1_write_request) *encode = h1_write_request;
    if (UNLIKELY(backend_endpoints(exchange->backend)->policy.http2) &&
        exchange_can_multiplex(exchange, request)) {
        exchange->http2 = true;
        encode = h2_write_request;
    }
    int rc = encode(&out, head, request->message.bytes, how);
    if (UNLIKELY(rc == RC_FULL)) {
        buf_reset(&worker->head_out);
        rc = encode(&worker->head_out, head, request->message.bytes, how);
        out.len = worker->head_out.len;
        chunk_put(&worker->io.chunks, chunk);
        if (rc == RC_FULL || out.len > EXCHANGE_HEAD_MAX) {
            return REASON_HEADERS_TOO_BIG;
        }
        chunk = chunk_take(&worker->io.chunks, out.len);
        memcpy(chunk->bytes, worker->head_out.data, out.len);
    }
    chunk->end = (uint32_t)out.len;
    exchange->head = chunk;
    exchange->head_len = chunk->end;
    return rc == RC_OK ? REASON_NONE : REASON_BAD_HOST;
}

enum reason exchange_build_head(struct exchange *exchange, const struct exchange_request *request,
                                const struct uri_path *path, struct policy_base *base,
                                enum forwarded_policy policy)
{
    struct worker *worker = exchange->worker;
    const struct h1_head *head = request->message.head;
    struct h1_out how = {
        .framing = head->framing,
        .content_length = head->content_length,
        .connection = head->upgrade ? H1_CONNECTION_UPGRADE : H1_CONNECTION_SILENT,
        .peer = request->peer,
        .policy = (enum fwd_policy)policy,
        .te_trailers = head->te_trailers,
    };
    if (exchange->policy != NULL || base != NULL || exchange->rule->termination != PROXY_PLAIN ||
        (head->present & (H1_BIT(H1_MAX_FORWARDS) | H1_BIT(H1_EXPECT))) != 0 ||
        has_claims(exchange, head) || loop_is_possible(head, &how) ||
        backend_endpoints(exchange->backend)->policy.identity_headers != NULL) {
        enum reason reason = edit_request(exchange, request, path, base, &how);
        if (reason != REASON_NONE) {
            return reason;
        }
    }
    if (path->had_dots && how.target == NULL && !changed_target(worker, request, path, &how)) {
        return REASON_URI_TOO_LONG;
    }
    enum reason reason = write_head(exchange, request, &how);
    if (reason != REASON_NONE) {
        return reason;
    }
    if (exchange->policy != NULL && exchange->policy->chain.phases[FILTER_SEND] != 0 &&
        !exchange->send_filtered) {
        exchange->send_filtered = true;
        filters_on_send(exchange, request, &how);
    }
    if (UNLIKELY(head->content_length > EXCHANGE_LARGE_BODY_BYTES)) {
        exchange->has_large_body = true;
    }
    exchange->framing = how.framing;
    exchange->method = head->method_id;
    exchange->upgrade = head->upgrade;
    return REASON_NONE;
}
