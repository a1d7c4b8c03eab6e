/*
 * Encodes spans as OTLP with the HTTP semantic conventions, and decodes the collector's response.
 * Pure; thread: any.
 */
#ifndef SKEIN_NODE_PROXY_TRACE_SPAN_ENCODE_H
#define SKEIN_NODE_PROXY_TRACE_SPAN_ENCODE_H

#include "node/proxy/trace/span_record.h"
#include "proto/validate/tracing.h"

/* Holds any span: its texts, some of them twice, a query that redaction grew, and the keys. */
enum { SPAN_ENCODED_MAX = 4 * SPAN_TEXTS_BYTES_MAX + 2048 };

enum { SPAN_CACHE_ENTRIES = 1024 };

/* Packed attributes, because packing takes most of the exporter's time. It starts as zeros. */
struct span_cache {
    struct span_cache_entry {
        const void *key; /* a string literal */
        int64_t number;  /* the value, or the length of the text with which `packed` ends */
        uint8_t len;
        uint8_t packed[175];
    } entries[SPAN_CACHE_ENTRIES];
};

/* Appends the Resource message of a node. */
void span_encode_resource(const Skein__Tracing *spec, const char *node, struct buf *out);

/* Starts the spans of a batch in an empty buffer. */
void span_encode_scope(struct buf *spans);

/* Appends a span; the buffer has room for SPAN_ENCODED_MAX. It replaces the bytes of the record's
 * texts that are not printable UTF-8. The offset turns monotonic times into Unix times. */
void span_encode(struct span_cache *cache, struct span_record *record, uint64_t clock_offset_ns,
                 struct buf *spans);

/* Appends the body of an export request. */
void span_encode_request(const struct buf *resource, const struct buf *spans, struct buf *out);

enum { SPAN_MESSAGE_MAX = 200 };

struct span_rejection {
    size_t count;
    bool is_web_page;
    char message[SPAN_MESSAGE_MAX + 1]; /* printable ASCII; may be empty */
};

/* Reads the partial success in a 2xx response to `sent` spans. A web page rejects them all, and any
 * other body none. */
void span_decode_response(const char *body, size_t len, size_t sent,
                          struct span_rejection *ret_rejection);

#endif
