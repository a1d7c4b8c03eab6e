/*
 * The batches of spans that wait for the collector: their size, age, delivery and retries.
 * Thread: the exporter's.
 */
#ifndef SKEIN_NODE_PROXY_TRACE_SPAN_QUEUE_H
#define SKEIN_NODE_PROXY_TRACE_SPAN_QUEUE_H

#include "node/net/fetch.h"
#include "node/proxy/base/shared.h"
#include "node/proxy/trace/span_record.h"
#include "proto/validate/tracing.h"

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

void span_queue_init(struct span_queue *queue, struct span_counts *counts);
/* Counts the remaining spans as stopped. */
void span_queue_deinit(struct span_queue *queue);

/* Waiting batches go to the new collector, and so do those that were being sent. */
void span_queue_configure(struct span_queue *queue, const Skein__Tracing *spec, const char *node);

/* Returns false, and does not take the span, if the queue is full. */
bool span_queue_add(struct span_queue *queue, struct span_record *record, uint64_t clock_offset_ns);

/* Seals, sends and expires the batches that are due. If a request is in flight, it waits for up to
 * `wait_ms` for a response and returns true. */
bool span_queue_advance(struct span_queue *queue, uint32_t wait_ms);

bool span_queue_is_empty(const struct span_queue *queue);

#endif
