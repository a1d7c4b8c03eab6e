/*
 * What h2.c (the session: frames, time, the end) and h2_stream.c (requests and responses) share.
 * Nobody else includes it.
 */
#ifndef SKEIN_NODE_PROXY_CLIENT_H2_INT_H
#define SKEIN_NODE_PROXY_CLIENT_H2_INT_H

#include "node/http/h2_frames.h"
#include "node/http/h2_head.h"
#include "node/proxy/client/client_int.h"
#include "node/proxy/client/h2.h"

enum {
    H2_STREAMS_DEFAULT = 100,
    H2_TRAILERS_MAX = 64,
    H2_STREAM_WINDOW = 65535,       /* of a request's body at first, */
    H2_WIDE_WINDOW = 1 << 19,       /* of one that is large: a window a round trip is its speed */
    H2_WIDE_STREAMS_MAX = 4,        /* bounds the request bytes that a connection can buffer */
    H2_CONNECTION_WINDOW = 1 << 22, /* reopened on receipt: a stalled stream holds none of it */
    H2_FRAME_BYTES = 16384 - 9,     /* of data: with its header one TLS record */
    H2_LOW_BYTES = SOCK_FULL_BYTES / 2, /* of a response: the endpoint goes on */
};

struct h2 {
    nghttp2_session *session;
    struct h2_stream *streams; /* utlist: all that are open */
    struct h2_block head;      /* the header block that is coming in */
    struct h2_frames frames;
    uint64_t since_ms;     /* without a stream, or PARTING */
    uint64_t moved_ms;     /* response data went into frames last */
    uint64_t paid_ms;      /* patience was given last */
    int32_t patience;      /* see H2_PATIENCE_MAX */
    int32_t last_accepted; /* stream; nghttp2's own number includes refused ones */
    size_t head_size;      /* of the incoming header block so far, written as HTTP/1.1 */
    uint16_t exchanges;    /* streams with `charged` */
    uint16_t wide_streams;
    bool in_block : 1;   /* `head` is incomplete */
    bool pushing : 1;    /* inside h2_push */
    bool has_closed : 1; /* some streams wait for h2_release_closed */
    bool flooded : 1;    /* the flood budget ran out */
    bool inside : 1;     /* nghttp2 is calling, and must not be called to send or receive */
    bool stirred : 1;    /* a stream has become full, or is no more */
    bool parting : 1;
    bool parted : 1;
};

/* Freed when nghttp2 closes it. Callers of h2_push still use streams and their exchanges, so a
 * stream that closes there is only marked, and the next flush frees it. */
struct h2_stream {
    struct client_side side;
    struct client *client;
    struct h2_stream *prev; /* utlist: the session's */
    struct h2_stream *next;
    int32_t id;
    uint32_t client_ms;
    uint64_t progress_ms;
    uint64_t start_ns; /* its first byte */
    uint64_t discard_until_ms;
    uint64_t taken;     /* of the request's body, ever */
    uint64_t announced; /* the request's Content-Length; UINT64_MAX: none */
    size_t owed;        /* that the window is not opened for yet */
    uint64_t left;      /* of the response's body, to come; without a length: very much */
    const char *lent;   /* what comes behind `out`, borrowed for one call; lent_len bytes */
    size_t lent_len;
    struct chunkq out;              /* of the response's body */
    struct h2_websocket *websocket; /* NULL: an ordinary request */
    struct chunk *trailers;         /* whole lines; NULL: none */

    bool heading : 1; /* its header block is not complete */
    bool request_done : 1;
    bool is_head : 1;
    bool tunnel : 1;     /* the WebSocket is open */
    bool declined : 1;   /* the response has a status of 300 or above */
    bool aborted : 1;    /* a reset is queued */
    bool held : 1;       /* the exchange wants no more of the request now */
    bool wide : 1;       /* its window is that of large bodies */
    bool ended : 1;      /* all of the response is here */
    bool sealed : 1;     /* the end was given to nghttp2 */
    bool waits : 1;      /* nghttp2 is to be told when there is more */
    bool full : 1;       /* the exchange knows that enough waits */
    bool charged : 1;    /* counts in the descriptor budget */
    bool discarding : 1; /* the response is sent; the rest of the request is dropped */
    bool closed : 1;     /* nghttp2 knows it no more */
};

static inline struct worker *h2_stream_worker(const struct h2_stream *stream)
{
    return stream->client->sock.worker;
}

/* Send when the events that came together are over: many responses go out as one record. */
void h2_flush_soon(struct client *client);
/* The same now, unless nghttp2 is calling. */
void h2_push(struct client *client);
/* Sends the final GOAWAY: open streams complete, and later ones are refused. */
void h2_refuse_streams(struct client *client);
/* Its time limit begins, or has changed. */
void h2_arm_stream(struct h2_stream *stream);
/* The last one has gone. */
void h2_idle(struct client *client);

/* ---- h2_stream.c ---- */

struct h2_stream *h2_stream_new(struct client *client, int32_t id);
/* Its header block is complete: the request begins, or is refused. */
void h2_stream_request(struct h2_stream *stream, bool body);
void h2_stream_data(struct h2_stream *stream, const char *bytes, size_t len);
/* All of the request is there. has_trailers: they are in the connection's header block. */
void h2_stream_end(struct h2_stream *stream, bool has_trailers);
/* The response was sent before the request was complete. */
void h2_stream_discard(struct h2_stream *stream);
/* Cancels the exchange and resets the stream. */
void h2_stream_abort(struct h2_stream *stream, uint32_t error);
/* nghttp2 has closed it. */
void h2_stream_closed(struct h2_stream *stream);
/* Frees the streams that closed during h2_push. */
void h2_release_closed(struct client *client);
/* Nothing of it was heard, or could be sent, for its time limit. stuck: nor of any other. */
void h2_stream_late(struct h2_stream *stream, bool stuck);
/* Tell exchanges of fullness. */
void h2_tell_room(struct client *client);

/* ---- h2_websocket.c ---- */

/* Adds a Sec-WebSocket-Key to the unfinished header block. False: none could be generated. */
bool h2_websocket_begin(struct h2_stream *stream);
void h2_websocket_drop_client_key(struct http_message *request);
void h2_websocket_free(struct h2_stream *stream);
/* Keeps data until the tunnel opens. */
void h2_websocket_buffer(struct h2_stream *stream, const char *bytes, size_t len);
/* client_ops.check_upgrade */
bool h2_websocket_check(struct client_side *side, struct http_message *response);
void h2_websocket_open(struct h2_stream *stream);
/* One direction has ended. The first function may end the exchange. */
void h2_websocket_client_finished(struct h2_stream *stream);
void h2_websocket_endpoint_finished(struct h2_stream *stream);

#endif
