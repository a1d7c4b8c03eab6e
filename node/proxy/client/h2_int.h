/*
 * What h2.c (the session: frames, time, the end) and h2_stream.c (requests and responses) share.
 * Nobody else includes it.
 */
#ifndef SKEIN_NODE_PROXY_CLIENT_H2_INT_H
#define SKEIN_NODE_PROXY_CLIENT_H2_INT_H

#include "node/http/h2_frames.h"
#include "node/proxy/client/client_int.h"
#include "node/proxy/client/client_stream.h"
#include "node/proxy/client/h2.h"
#include "node/proxy/io/unsent.h"

enum { H2_FRAME_BYTES = 16384 - 9 }; /* of data: with its header one TLS record */

struct h2 {
    struct client_mux mux;
    nghttp2_session *session;
    struct h2_block head; /* the header block that is coming in */
    struct h2_frames frames;
    struct h2_priority_update early_update; /* the latest one that preceded its request */
    struct unsent_batch batch;
    /* Positions in the socket's output; 0 once they are delivered. */
    uint64_t data_end;       /* of the latest DATA frame */
    uint64_t notice_end;     /* of the first GOAWAY */
    uint64_t part_by_ms;     /* when h2_part stops waiting for a pause; 0: it was not called */
    uint64_t probe_ms;       /* when h2_part sent its PING; 0: none since the latest request */
    uint64_t echo_sent_ms;   /* of the SETTINGS or PING that is being timed; 0: none is */
    uint32_t echo_us;        /* the shortest such time */
    int32_t last_accepted;   /* stream; nghttp2's own number includes refused ones */
    size_t head_size;        /* of the incoming header block so far, written as HTTP/1.1 */
    bool in_block : 1;       /* `head` is incomplete */
    bool pushing : 1;        /* inside h2_push */
    bool has_closed : 1;     /* some streams wait for h2_release_closed */
    bool flooded : 1;        /* the flood budget ran out */
    bool stirred : 1;        /* a stream has become full, or is no more */
    bool notice_at_end : 1;  /* GOAWAY goes out with the end of the last open stream */
    bool must_close : 1;     /* its listener or its relaying node is gone */
    bool prioritized : 1;    /* the client has sent a priority */
    bool echo_confirmed : 1; /* by a PING */
    bool parting : 1;
    bool parted : 1;
};

/* Freed when nghttp2 closes it. Callers of h2_push still use streams and their exchanges, so a
 * stream that closes there is only marked, and the next flush frees it. */
struct h2_stream {
    struct client_stream base;
    struct client *client;
    const char *lent; /* what comes behind `out`, borrowed for one call; lent_len bytes */
    size_t lent_len;
    uint64_t data_end;      /* as in struct h2 */
    struct chunkq out;      /* of the response's body */
    struct chunk *trailers; /* whole lines; NULL: none */
    uint32_t body_sent;     /* in DATA frames; counts up to CLIENT_WINDOW_MAX */

    bool aborted : 1; /* a reset is queued */
    bool broken : 1;  /* a tunnel that is reset once `out` is sent */
    bool sealed : 1;  /* the end was given to nghttp2 */
    bool waits : 1;   /* nghttp2 is to be told when there is more */
    bool closed : 1;  /* nghttp2 knows it no more */
};

static inline struct h2_stream *h2_stream_of(struct client_stream *base)
{
    return CONTAINER_OF(base, struct h2_stream, base);
}

/* Where the next frame begins in the socket's output, not counting pending TLS overhead. */
static inline uint64_t h2_output_position(const struct client *client)
{
    return client->sock.sent + sock_waiting(&client->sock);
}

/* When to measure the delivery of a stream's data. A measurement does not show which stream an
 * acknowledgement was for, so a stalled stream can exceed its timeout by this interval. */
static inline uint64_t h2_stream_measure_ms(const struct client_stream *stream)
{
    return worker_now(stream->mux->worker) + stream->client_ms / 4;
}

/* Send when the events that came together are over: many responses go out as one record. */
void h2_flush_soon(struct client *client);
/* The same now, unless nghttp2 is calling. */
void h2_push(struct client *client);
/* Sends the final GOAWAY: open streams complete, and later ones are refused. */
void h2_refuse_streams(struct client *client);
/* client_mux_ops.arm */
void h2_arm(struct client_mux *mux, uint64_t due_ms);
/* The last one has gone. */
void h2_idle(struct client *client);

/* ---- h2_round_trip.c ---- */

void h2_round_trip_settings_ack(struct h2 *h2);
/* Returns false if the PING had another purpose. */
bool h2_round_trip_ping_ack(struct h2 *h2, const nghttp2_ping *ping);
/* client_mux_ops.round_trip_us */
uint32_t h2_round_trip_us(const struct client_mux *mux);

/* ---- h2_stream.c ---- */

extern const struct client_mux_ops h2_mux_ops;

struct h2_stream *h2_stream_new(struct client *client, int32_t id);
/* All of the request is there. has_trailers: they are in the connection's header block. */
void h2_stream_end(struct h2_stream *stream, bool has_trailers);
/* Ends a response that has `delays_end` set. */
void h2_stream_send_delayed_end(struct h2_stream *stream);
/* nghttp2 has closed it. */
void h2_stream_closed(struct h2_stream *stream);
/* Frees the streams that closed during h2_push. */
void h2_release_closed(struct client *client);
/* Nothing of it was heard, or could be sent, for its time limit. stuck: nor of any other. */
void h2_stream_late(struct h2_stream *stream, bool stuck);
/* Tell exchanges of fullness. */
void h2_tell_room(struct client *client);

#endif
