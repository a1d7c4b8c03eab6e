/*
 * Lets a filter read the request body before the request goes on; see docs/design/filters.md.
 * The body stays in exchange->body, from where the exchange sends it. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_REQUEST_BUFFER_H
#define SKEIN_NODE_PROXY_EXCHANGE_REQUEST_BUFFER_H

#include "node/proxy/exchange/filter.h"

enum request_buffer_result {
    REQUEST_BUFFER_COMPLETE, /* with the trailers in exchange->trailers */
    REQUEST_BUFFER_TOO_LARGE,
    REQUEST_BUFFER_NO_MEMORY,
    REQUEST_BUFFER_TIMED_OUT,
};

/* A part of the filter's saved state. */
struct request_buffer {
    struct worker *worker;
    struct body_claim claim;
    size_t head_bytes; /* the part of the claim that is not body */
    size_t max_bytes;
    bool exhausted;
};

/* Sets the size of a claim on the worker's budget. Returns false if it may not grow that much. */
bool worker_claim_resize(struct worker *worker, struct body_claim *claim, size_t bytes);
struct body_claim worker_claim_of(struct worker *worker, const uint64_t keys[BODY_BUDGET_LEVELS]);
/* The accounts of a request: its namespace, its route and its client. */
void request_buffer_keys(const struct exchange *exchange, uint64_t ret_keys[BODY_BUDGET_LEVELS]);

/* Claims the memory for the head of a request that will wait. Returns false if there is none. The
 * filter's on_close must call request_buffer_release in either case. */
bool request_buffer_init(struct request_buffer *buffer, const struct filter *filter);

/* Reads the body until it is complete or has more than max_bytes, the budget is exhausted, or the
 * timeout expires. Returns true if the hook must return EXCHANGE_SUSPENDED and will run again.
 * Sends 100 Continue if the client expects it. Not for a dry run. */
bool filter_buffer_request(const struct filter *filter, struct request_buffer *buffer,
                           size_t max_bytes, uint32_t timeout_ms);

/* Why the reading has stopped. */
enum request_buffer_result request_buffer_result(const struct request_buffer *buffer,
                                                 const struct exchange *exchange);

/* How many bytes at the start of exchange->body the claim covers. */
static inline size_t request_buffer_len(const struct request_buffer *buffer)
{
    return buffer->claim.bytes - buffer->head_bytes;
}

/* The request has stopped waiting, so only its body still counts. */
void request_buffer_release_head(struct request_buffer *buffer);
/* In FILTER_RESPONSE: releases the claim, unless the endpoint has not read the body yet. */
void request_buffer_release_sent(struct request_buffer *buffer, const struct exchange *exchange);
void request_buffer_release(struct request_buffer *buffer);

/* For the exchange: more of the body, or its end, has arrived during a suspension. */
void request_buffer_update(struct exchange *exchange);

/* Sends the node's own 100 Continue, unless it has done so. The client then gets no other. */
void request_send_continue(struct exchange *exchange);

/* ---- A copy of a request head that outlives the scratch memory of the worker ---- */

struct request_copy {
    struct exchange_request request;
    struct uri_path path;
    struct h1_head head;
    struct h1_field fields[]; /* followed by the bytes of the head and the path */
};

/* In FILTER_REQUEST. The copy is valid while the exchange lasts; release it with mem_free. */
struct request_copy *request_copy_new(const struct filter *filter);

#endif
