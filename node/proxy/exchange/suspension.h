/*
 * Lets a filter wait in FILTER_REQUEST; see docs/design/filters.md. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_SUSPENSION_H
#define SKEIN_NODE_PROXY_EXCHANGE_SUSPENSION_H

#include "node/proxy/exchange/request_buffer.h"

/* The result of a hook, and of exchange_route, for a request that waits. */
#define EXCHANGE_SUSPENDED ((enum reason)(REASON_COUNT + 1))

struct suspension {
    struct exchange *exchange; /* NULL: it ended while the task was queued or running */
    struct request_copy *copy;
    unsigned row;                  /* the filter that waits */
    struct request_buffer *buffer; /* set while it reads the body (request_buffer.h) */
    enum reason timeout_reason;
    bool resuming;
    struct task task;
    struct wheel_timer timer;
};

/* Retains the request and pauses its body. The hook must then return EXCHANGE_SUSPENDED, and its
 * on_close must cancel the pending work. With REASON_NONE, the timeout runs the hook again instead
 * of sending a local response. Not for a dry run. */
void filter_suspend(const struct filter *filter, uint32_t timeout_ms, enum reason timeout_reason);

/* Runs the suspended hook again, and then the rest of the chain, at the end of this event. */
void filter_resume(struct exchange *exchange);

/* Releases the suspension of the exchange, if it has one. */
void suspension_end(struct exchange *exchange);

#endif
