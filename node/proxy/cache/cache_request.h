/*
 * One client request on a route with a cache: its lookup (cache_lookup.c) and the sending of a
 * stored response (cache_send.c). Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_CACHE_CACHE_REQUEST_H
#define SKEIN_NODE_PROXY_CACHE_CACHE_REQUEST_H

#include "node/proxy/cache/cache_fill.h"
#include "node/proxy/cache/cache_rules.h"
#include "node/proxy/cache/cache_stream.h"
#include "node/proxy/exchange/response_source.h"

enum cache_step {
    CACHE_STEP_FORWARD, /* the exchange has no source */
    CACHE_STEP_WAIT,    /* for a lock */
    CACHE_STEP_REFUSE,  /* only-if-cached */
    CACHE_STEP_REFETCH, /* a 304 was for another version */
    CACHE_STEP_HEAD,
    CACHE_STEP_BODY,
    CACHE_STEP_STOPPED,
};

struct cache_request {
    struct exchange_source source;
    struct exchange *exchange; /* NULL: it has ended, and the task frees this */
    struct worker *worker;
    const struct cache_config *config;
    struct cache *cache;
    struct cache_query *query; /* a reference; NULL for a plain hit and a bypass */
    struct cache_entry *entry; /* a reference: what is sent, or the stale response */
    struct cache_fill *fill;   /* until a subrequest has it */
    char *unsafe_url; /* the host and target that a successful response invalidates; may be NULL */
    uint64_t lock_id;
    enum cache_step step;
    uint8_t waits;
    bool is_head;
    bool is_multiplexed;
    bool has_pin;           /* on the entry's body */
    bool replaces_fallback; /* the stale response is served in place of the fallback's */

    /* For Cache-Status. */
    const char *forward; /* why it needed an endpoint; NULL: it did not */
    const char *detail;  /* may be NULL */
    uint16_t forward_status;
    bool is_stored;
    bool is_collapsed;

    /* For sending. */
    struct cache_selection selection;
    struct cache_body *body; /* the entry's, or a compressed copy of it */
    uint64_t offset;
    uint64_t end;
    uint32_t burst_bytes; /* sent in this turn */
    bool is_paused;
    bool is_scheduled;
    enum proxy_coding coding;
    struct cache_body *encoded; /* a compressed copy that this response writes */
    struct cache_fill_reader reader;
    struct cache_stream_reader stream; /* it has joined if the length was unknown at the lookup */

    struct cache_waiter waiter;
    struct task task;
    struct wheel_timer timer;
    struct chunk *memory;
};

/* ---- the filter's hooks ---- */

/* In FILTER_SEND. Looks the request up, unless `refusal` is why it bypasses the cache. */
struct cache_request *cache_request_begin(const struct filter *filter, struct cache_query *query,
                                          enum cache_refusal refusal);
enum reason cache_request_on_response(struct cache_request *request, struct filter *filter);
bool cache_request_on_error(struct cache_request *request, const struct exchange_answer *error);
/* See cache_precedes_fallback. */
bool cache_request_on_fallback(struct cache_request *request);
void cache_request_on_client_gone(struct cache_request *request);
void cache_request_close(struct cache_request *request);

/* ---- for the compression filter, in FILTER_RESPONSE ---- */

/* Returns true if the cache has this response in that coding. It then sends that, and the head has
 * its length. */
bool cache_send_encoded(struct exchange *exchange, enum proxy_coding coding, struct h1_head *head);
/* If the response is a stored one, the cache keeps the output that the filter passes to it. */
void cache_begin_encoded(struct exchange *exchange, enum proxy_coding coding);
void cache_keep_encoded(struct exchange *exchange, const char *bytes, size_t len);

/* ---- cache_send.c ---- */

void cache_send_init(struct cache_request *request);
/* Pins the body of request->entry as necessary. Returns false if the request cannot use the body.
 */
MUST_CHECK bool cache_send_hold(struct cache_request *request);
/* Undoes that, and releases request->entry. */
void cache_send_drop_entry(struct cache_request *request);
/* Makes the request the source of its exchange, and takes the step at the end of the event. */
void cache_send_begin(struct cache_request *request, enum cache_step step);
/* Frees the request at the end of the event. */
void cache_send_end(struct cache_request *request);
/* Adds Cache-Status, and for a stored response Age and Content-Range. */
void cache_send_add_fields(const struct cache_request *request, struct buf *added);

#endif
