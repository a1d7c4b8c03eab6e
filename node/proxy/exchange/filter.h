/*
 * Runs the filter chains of an exchange, and provides what a filter's hooks may call.
 * See docs/design/filters.md. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_FILTER_H
#define SKEIN_NODE_PROXY_EXCHANGE_FILTER_H

#include "node/proxy/exchange/exchange.h"
#include "node/proxy/route/policy.h"
#include "proto/validate/validate.h"

/* The argument of a hook; valid for that call. */
struct filter {
    struct exchange *exchange;
    const void *config; /* the route's if it has one for this filter, else that of Settings */
    unsigned row;
    const struct exchange_request *request; /* in the phases before RESPONSE */
    const struct uri_path *path;            /* REQUEST, FORWARD: the path that was matched */
    struct h1_out *out;                     /* FORWARD, SEND: how the request is sent */
    struct http_message *response;          /* RESPONSE */
    struct exchange_answer *answer;         /* REQUEST, RESPONSE, LOCAL_RESPONSE */
    /* The fields to add to the outgoing message. In REQUEST that is the local response, so a hook
     * that lets the request pass leaves the list empty. */
    struct buf *added;
};

/* ---- for filters ---- */

/* Saves a copy of the filter's state, at most WORKER_LINES_MAX bytes and once per exchange. The
 * copy is in pooled memory, is aligned for pointers and lives until on_close. */
void *filter_save(const struct filter *filter, const void *state, size_t len);
/* Moves the contents of filter->added into the state. Fails if the list has overflowed. */
enum reason filter_save_added(const struct filter *filter);
/* Returns NULL and length 0 if nothing was saved. ret_len may be NULL. */
void *filter_state(const struct filter *filter, size_t *ret_len);

/* Returns this worker's state of the filter in that row; see `start` in struct filter_ops. */
void *filter_worker_state(struct worker *worker, unsigned row);

/* In RESPONSE: removes the length, turns splicing off and sends the body through on_body. */
void filter_take_body(const struct filter *filter);
/* Passes body data to the next body filter above this row, or to the client. */
void filter_send(struct exchange *exchange, unsigned row, const char *bytes, size_t len);

/* In SEND, after filter_save: passes the whole request body to on_request_body. */
void filter_watch_request(const struct filter *filter);

/* In REQUEST, after filter_save: offers the exchange's local response to on_error. */
static inline void filter_watch_errors(const struct filter *filter)
{
    filter->exchange->errors_watched = true;
}

/* In on_error: closes the upstream, cancels every wait and pauses the request body. */
void exchange_stop_forwarding(struct exchange *exchange);

/* The request's path as it would be forwarded. */
struct template_value filter_path(const struct filter *filter);

/* Report a step, or the cause of a local response, to explain. A real request pays one test. */
#define FILTER_STEP(exchange, ...)                                                                 \
    (UNLIKELY((exchange)->trace != NULL) ? filter_trace((exchange)->trace, false, __VA_ARGS__)     \
                                         : (void)0)
#define FILTER_CAUSE(exchange, ...)                                                                \
    (UNLIKELY((exchange)->trace != NULL) ? filter_trace((exchange)->trace, true, __VA_ARGS__)      \
                                         : (void)0)
void filter_trace(struct proxy_trace *trace, bool is_cause, const char *fmt, ...) PRINTF_LIKE(3, 4);

/* ---- for the exchange; called only if the route or Settings have filters ---- */

/* Sets exchange->base, unless it is set or `base` is NULL. */
void filters_keep_settings(struct exchange *exchange, struct policy_base *base);

/* Also sets exchange->base if the later phases need it. */
void filters_on_arrival(struct exchange *exchange, const struct exchange_request *request,
                        struct policy_base *base);
/* The rule may be unknown. Sets exchange->policy if the refusal is a response of the route. */
void filters_on_refusal(struct exchange *exchange, const struct exchange_request *request,
                        enum reason reason);
enum reason filters_on_request(struct exchange *exchange, const struct exchange_request *request,
                               const struct uri_path *path, struct exchange_answer *answer);
/* Appends to worker->lines. base may be NULL. */
enum reason filters_on_forward(struct exchange *exchange, const struct exchange_request *request,
                               const struct uri_path *path, const struct policy_base *base,
                               struct h1_out *out);
void filters_on_send(struct exchange *exchange, const struct exchange_request *request,
                     struct h1_out *out);
/* A hook offers another Backend by setting exchange->backend, and the request for it in its
 * argument. Returns that argument; its request is NULL if no hook did so. */
struct filter filters_on_unavailable(struct exchange *exchange);
void filters_on_request_body(struct exchange *exchange, const char *bytes, size_t len);
void filters_on_request_end(struct exchange *exchange, struct http_fields trailers);
enum reason filters_on_response(struct exchange *exchange, struct http_message *response,
                                struct exchange_answer *answer);
/* Returns true if a filter has taken the response over, which may have ended the exchange. */
bool filters_on_error(struct exchange *exchange, const struct exchange_answer *error);
void filters_on_client_gone(struct exchange *exchange);
void filters_on_local_response(struct exchange *exchange, struct exchange_answer *answer);
/* The local response to a request that never became an exchange, after the filters of Settings. */
struct exchange_answer filters_on_unreadable(struct worker *worker, struct client_side *side,
                                             const struct addr *peer, enum reason reason);
void filters_on_body(struct exchange *exchange, const char *bytes, size_t len);
/* Returns false if the response must be aborted. */
bool filters_on_body_end(struct exchange *exchange);
void filters_on_log(struct exchange *exchange);
void filters_on_close(struct exchange *exchange);
/* Frees the states of a worker whose thread has ended. */
void filters_stop(struct worker *worker);

#endif
