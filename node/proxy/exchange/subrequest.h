/*
 * A request that a filter sends to a Backend. It is an exchange with an in-memory client, so it is
 * balanced, pooled, encrypted and retried like any other. It may outlive its parent, and counts
 * only in the metrics of the Backend. Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_EXCHANGE_SUBREQUEST_H
#define SKEIN_NODE_PROXY_EXCHANGE_SUBREQUEST_H

#include "node/proxy/exchange/exchange.h"

/* The destination of a subrequest. */
struct proxy_service {
    struct backend *backend;
    const char *host;   /* NULL: that of the client's request */
    const char *path;   /* may have a query */
    const char *method; /* NULL: GET */
    uint32_t timeout_ms;
};

struct subrequest {
    /* The owner sets these before subrequest_send. on_done runs once, possibly within that call. */
    void (*on_done)(struct subrequest *subrequest);
    void *owner;
    /* With these the response streams to the owner, and only the next two results are set. Either
     * may free the subrequest. */
    void (*on_head)(struct subrequest *subrequest, const struct http_message *response);
    void (*on_data)(struct subrequest *subrequest, const char *bytes, size_t len);

    /* The result. */
    enum reason failure;   /* REASON_NONE: the response is complete */
    bool has_mixed_chunks; /* a chunk line or trailer ended in a bare LF, unlike the head */
    uint16_t status;
    struct buf fields;  /* end-to-end headers, without Date and those of content type and framing */
    char *content_type; /* may be NULL */
    struct buf body;    /* kept up to cap_bytes, which the owner may raise from 0 */

    /* private */
    struct client_side side;
    struct worker *worker;
    struct host *host; /* a reference; keeps the filter's configuration and the backend */
    struct rule rule;
    struct addr local;
    struct task task;
    struct subrequest *prev, *next;
};

/* For the endpoint's codec: sets has_mixed_chunks. Returns whether the node itself interprets the
 * response. Otherwise it streams to an owner that passes it on to clients. */
bool subrequest_note_mixed_chunks(const struct exchange *exchange);

/* Both prepare a subrequest, and return NULL if its head is too large or it is part of a loop. */
struct subrequest *subrequest_new(const struct exchange *parent, const struct proxy_service *to,
                                  const struct http_message *request, const struct h1_out *how);
/* A request for to->path that has no body and may be repeated. The fields must include Host. */
struct subrequest *subrequest_new_get(const struct exchange *parent, const struct proxy_service *to,
                                      struct http_fields fields);
/* The same with a body of this length, which subrequest_add_body supplies. */
struct subrequest *subrequest_new_with_body(const struct exchange *parent,
                                            const struct proxy_service *to,
                                            struct http_fields fields, size_t body_bytes);

/* A request that goes where the parent's would, with its TLS settings, timeouts and retries. */
struct subrequest *subrequest_new_like(const struct exchange *parent,
                                       const struct http_message *request,
                                       const struct h1_out *how);

/* Takes over the parent's upstream, to which a whole GET request has been sent. With `has_head`,
 * the parent has the response head and the subrequest gets the rest. The parent still accounts for
 * the request. */
struct subrequest *subrequest_adopt(struct exchange *parent, bool has_head);

/* Gives an exchange that has sent nothing another head. Returns false if that is too large. */
MUST_CHECK bool exchange_replace_head(struct exchange *exchange, const struct http_message *request,
                                      const struct h1_out *how);

void subrequest_pause(struct subrequest *subrequest, bool pause);

/* Buffers a part of the request body. */
void subrequest_add_body(struct subrequest *subrequest, const char *bytes, size_t len);
void subrequest_send(struct subrequest *subrequest, struct http_fields trailers);

/* Cancels the subrequest without on_done. The result stays readable until the end of the event, so
 * a local response may refer to it. NULL is accepted. */
void subrequest_free(struct subrequest *subrequest);

/* Fails the subrequests that have outlived their parents when the worker stops. */
void subrequests_stop(struct worker *worker);

#endif
