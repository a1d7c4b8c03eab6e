/*
 * A finished span on its way from a worker to the exporter's thread. The worker only copies; the
 * exporter derives names, attributes and the status (span_encode.c).
 */
#ifndef SKEIN_NODE_PROXY_TRACE_SPAN_RECORD_H
#define SKEIN_NODE_PROXY_TRACE_SPAN_RECORD_H

#include "node/base/addr.h"
#include "node/http/trace_context.h"

enum span_type {
    SPAN_SERVER,  /* a request, as this node received it */
    SPAN_ATTEMPT, /* one attempt at an endpoint */
    SPAN_HOP,     /* one attempt at an owner */
    SPAN_FILTER,  /* an authentication filter, or any filter that waits */
};

/* The texts of a span, which are unvalidated bytes. An empty one is not exported. */
enum span_text {
    SPAN_TEXT_METHOD,
    SPAN_TEXT_STATE, /* tracestate */
    SPAN_TEXT_HOST,
    SPAN_TEXT_AGENT,
    SPAN_TEXT_PEER,      /* the peer's IP address, or the endpoint as address:port */
    SPAN_TEXT_NAME,      /* of the route, the Backend or the filter */
    SPAN_TEXT_ROUTE,     /* the route's path */
    SPAN_TEXT_FORWARDER, /* the IP address of the non-owner */
    SPAN_TEXT_TARGET,    /* the last one, because redaction shortens it */
    SPAN_TEXTS,
};

enum {
    SPAN_TEXT_MAX = 512,
    SPAN_TARGET_MAX = 2048,
    SPAN_TEXTS_BYTES_MAX = (SPAN_TEXTS - 1) * SPAN_TEXT_MAX + SPAN_TARGET_MAX,
};

struct span_record {
    uint32_t size;             /* with the texts; see record_ring.h */
    uint16_t status;           /* 0: there was no response */
    uint16_t reason;           /* enum reason */
    uint64_t start_ns, end_ns; /* monotonic */
    struct trace_context context;
    uint8_t parent_id[SPAN_ID_BYTES];
    uint8_t type;    /* enum span_type */
    uint8_t version; /* enum http_version */
    uint8_t grpc_status;
    bool has_parent;
    bool is_known_method;
    bool is_secure;
    bool is_grpc;
    bool is_cancelled; /* the client left, or this node no longer needed the result */
    bool has_failed;   /* `reason` is an error, whatever the status */
    uint16_t port;     /* of the host, or of the endpoint */
    uint16_t resend_count;
    uint16_t lens[SPAN_TEXTS];
    struct addr client; /* unset: it is the peer */
    char texts[];
};

#endif
