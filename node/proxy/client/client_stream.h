/*
 * Request streams of HTTP/2 and HTTP/3: everything about them that does not depend on the framing.
 *
 * A protocol embeds a client_mux in its connection and a client_stream in each stream. It decodes
 * header lists into an h2_block and reports input to the functions here, which validate it, apply
 * the limits and drive the exchange. Output goes back through client_mux_ops.
 * Thread: the worker's.
 */
#ifndef SKEIN_NODE_PROXY_CLIENT_CLIENT_STREAM_H
#define SKEIN_NODE_PROXY_CLIENT_CLIENT_STREAM_H

#include "node/http/h2_head.h"
#include "node/proxy/client/client_conn.h"
#include "node/proxy/io/delivery.h"

enum {
    MUX_STREAMS_DEFAULT = 100,
    MUX_FIELDS_MAX = WORKER_FIELDS_MAX + 256, /* of a response, with what policies add */
    MUX_STREAM_WINDOW = 65535,                /* of a request body at first */
    MUX_WIDE_STREAMS_MAX = 4,                 /* see receive_account.wide_left */
    MUX_LOW_BYTES = SOCK_FULL_BYTES / 2,      /* of a response: the endpoint is resumed */
    MUX_GOAWAY_MS = 1000,                     /* between the two GOAWAY frames */
};

/*
 * Frames that cause work and carry nothing cost one unit of the flood budget, and streams that end
 * without a response cost much more. Responses and time refill it. When it is empty the connection
 * shuts down gracefully, because a browser repeats requests, even a POST, that an abrupt close
 * leaves unanswered. The connection is aborted if the client overdraws by as much again.
 */
enum {
    FLOOD_BUDGET_MAX = 10000,
    FLOOD_BUDGET_PER_S = 2000,
    FLOOD_COST_RESET = 20, /* so 500 in a burst, and 100 a second */
};

enum stream_error {
    STREAM_NO_ERROR = 0, /* the response is complete, and the rest of the request is not wanted */
    STREAM_MALFORMED,
    STREAM_INTERNAL, /* the response cannot be completed */
    STREAM_STALLED,
    STREAM_REFUSED, /* the request was not processed, so the client may repeat it */
};

enum stream_head { STREAM_HEAD_INTERIM = 0, STREAM_HEAD_WITH_BODY, STREAM_HEAD_ONLY };

struct client_mux {
    const struct client_mux_ops *ops;
    struct worker *worker;
    struct client_conn *conn;
    struct client_stream *streams; /* utlist: all that are open */
    uint64_t since_ms;             /* it has no stream, or it sent GOAWAY */
    uint64_t moved_ms;             /* response data last made progress */
    uint64_t refilled_ms;
    struct receive_account windows;
    int32_t flood_budget;
    uint16_t exchanges; /* streams with `charged` */
    uint8_t version;    /* enum http_version */
    bool inside;        /* the protocol's library is calling, so the connection must stay */
};

struct client_stream {
    struct client_side side;
    struct client_mux *mux;
    struct client_stream *prev;
    struct client_stream *next;
    int64_t id;
    uint64_t progress_ms;
    uint64_t start_ns; /* its first byte */
    uint64_t discard_since_ms;
    uint64_t discard_until_ms;
    uint64_t taken;     /* bytes of the request body so far */
    uint64_t announced; /* the request's Content-Length; UINT64_MAX: none */
    uint64_t left;      /* bytes of the response body to come; without a length: very many */
    size_t owed;        /* request bytes that `window` has not counted yet */
    struct receive_window window;
    struct stream_websocket *websocket; /* NULL: an ordinary request */
    uint32_t client_ms;

    bool heading : 1; /* the request has not begun */
    bool request_done : 1;
    bool is_head : 1;
    bool tunnel : 1;     /* the WebSocket is open */
    bool declined : 1;   /* the response has a status of 300 or above */
    bool held : 1;       /* the exchange has paused the request body */
    bool ended : 1;      /* the whole response has been given to the protocol */
    bool full : 1;       /* the exchange has been told to pause the response */
    bool charged : 1;    /* counts in the descriptor budget */
    bool discarding : 1; /* the response is sent; the rest of the request is dropped */
    bool is_grpc : 1;    /* set only if the request has a body */
    bool is_duplex : 1;  /* neither the request body nor the response body has a length */
    bool is_refused : 1; /* see client_ops.reconnect */
    bool delays_end : 1; /* the end of the response waits for the end of the request */
};

/* None of these frees a stream or closes the connection. */
struct client_mux_ops {
    void (*send_head)(struct client_stream *stream, const struct h2_fields *fields,
                      enum stream_head kind);
    /* stream->ended is already set for the last bytes of a body with a length. */
    void (*send_data)(struct client_stream *stream, const char *bytes, size_t len);
    /* May follow a response that has already ended. */
    void (*send_end)(struct client_stream *stream, struct http_fields trailers);
    /* Idempotent. */
    void (*reset)(struct client_stream *stream, enum stream_error error);
    /* The client may send `len` more bytes of the request body. */
    void (*open_window)(struct client_stream *stream, size_t len);
    /* How many bytes of the request body the client may still send. */
    size_t (*credit)(struct client_stream *stream);
    /* As in receive_account. */
    uint32_t (*round_trip_us)(const struct client_mux *mux);
    /* The connection's timer must fire no later than this. */
    void (*arm)(struct client_mux *mux, uint64_t due_ms);
    /* As in client_ops. */
    void (*local)(const struct client_mux *mux, struct addr *ret_local);
    bool (*peer)(const struct client_mux *mux, struct addr *ret_peer);
    /* Begins a graceful shutdown. With `refuses`, its first GOAWAY is the final one. */
    void (*shut_down)(struct client_mux *mux, bool refuses);
    /* Optional. A successful response is about to end before its request. */
    void (*on_early_success)(struct client_stream *stream);
};

void client_mux_init(struct client_mux *mux, const struct client_mux_ops *ops,
                     struct worker *worker, struct client_conn *conn, enum http_version version);
/* Adds to the flood budget what the time since the last call has earned. */
void client_mux_refill(struct client_mux *mux);
static inline void client_mux_earn(struct client_mux *mux, int32_t units)
{
    mux->flood_budget = MIN(mux->flood_budget + units, (int32_t)FLOOD_BUDGET_MAX);
}
uint64_t client_mux_oldest_response_ms(const struct client_mux *mux);
/* Ends the gRPC calls of a node that stops. Returns whether there are statuses to send. */
bool client_mux_abort_calls(struct client_mux *mux);

/* `stream` is zeroed. The timeout of its header block begins. */
void client_stream_open(struct client_stream *stream, struct client_mux *mux, int64_t id);
/* Cancels the exchange. The caller frees the memory. */
void client_stream_close(struct client_stream *stream);

/* Begins or refuses the request in `block`. head_size: its size if it were written as HTTP/1.1. */
void client_stream_request(struct client_stream *stream, struct h2_block *block, size_t head_size,
                           bool has_body);
void client_stream_data(struct client_stream *stream, const char *bytes, size_t len);
/* The request is complete. `trailers` may be NULL. */
void client_stream_end(struct client_stream *stream, struct h2_block *trailers);
/* The response has been sent, except perhaps for a delayed end. What remains of the request is
 * discarded. Idempotent. */
void client_stream_sent(struct client_stream *stream);
/* When the end of a stream with `delays_end` is due, unless more of the request arrives. */
uint64_t client_stream_delayed_end_ms(const struct client_stream *stream);
/* Cancels the exchange and resets the stream. */
void client_stream_abort(struct client_stream *stream, enum stream_error error);
/* Pauses or resumes the exchange according to the response bytes that wait to be sent. */
void client_stream_report_backlog(struct client_stream *stream, size_t waiting);
/* The timeout of a stream that is past its header block has expired. is_blocked: output waits that
 * the client does not take. */
void client_stream_timeout(struct client_stream *stream, bool is_blocked);

static inline void client_stream_touch(struct client_stream *stream)
{
    stream->progress_ms = worker_now(stream->mux->worker);
}

static inline uint64_t client_stream_due_ms(const struct client_stream *stream)
{
    if (UNLIKELY(stream->delays_end)) {
        return client_stream_delayed_end_ms(stream);
    }
    return stream->progress_ms + stream->client_ms;
}

/* The longest silence that is allowed while the client reads a full window of this size. */
static inline uint64_t client_stream_reading_ms(const struct client_stream *stream, uint32_t window)
{
    return delivery_reading_ms(stream->client_ms, stream->tunnel ? 0 : window);
}

static inline void client_stream_arm(struct client_stream *stream)
{
    stream->mux->ops->arm(stream->mux, client_stream_due_ms(stream));
}

/* ---- client_shed.c ---- */

/* Lists the streams, or else the connection as `holder`, whose shed and owner are set, and whose
 * state and time apply while there is no stream. */
void client_mux_list_holders(struct client_mux *mux, enum overload_resource resource,
                             struct holder holder, struct holder_list *list);
/* Responds with 503 to all unanswered requests. */
void client_mux_shed_requests(struct client_mux *mux);

/* ---- client_blocked.c ---- */

/* Ends the requests of blocked clients. Returns whether the connection had gRPC calls. */
bool client_mux_end_blocked(struct client_mux *mux);

/* ---- stream_websocket.c ---- */

/* Adds a Sec-WebSocket-Key to the unfinished header block. False: none could be generated. */
bool stream_websocket_begin(struct client_stream *stream, struct h2_block *block);
void stream_websocket_drop_client_key(struct http_message *request);
void stream_websocket_free(struct client_stream *stream);
/* Keeps data until the tunnel opens. */
void stream_websocket_buffer(struct client_stream *stream, const char *bytes, size_t len);
/* client_ops.check_upgrade */
bool stream_websocket_check(struct client_side *side, struct http_message *response);
void stream_websocket_open(struct client_stream *stream);
/* One direction has ended. The first function may end the exchange. */
void stream_websocket_client_finished(struct client_stream *stream);
void stream_websocket_endpoint_finished(struct client_stream *stream);

#endif
