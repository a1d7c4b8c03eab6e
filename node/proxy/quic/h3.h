/*
 * HTTP/3 (RFC 9114) on a QUIC connection. Requests and responses are those of client_stream.h.
 *
 * The framing is done here and QPACK by nghttp3, without a dynamic table. So a connection has no
 * compression state, no stream waits for another, and a malformed request ends only its stream.
 */
#ifndef SKEIN_NODE_PROXY_QUIC_H3_H
#define SKEIN_NODE_PROXY_QUIC_H3_H

#include "node/proxy/client/client_stream.h"
#include "node/proxy/quic/conn_compat.h"

#include <nghttp3/nghttp3.h>

struct quic_conn;

enum h3_error {
    H3_NO_ERROR = 0x100,
    H3_INTERNAL_ERROR = 0x102,
    H3_STREAM_CREATION_ERROR = 0x103,
    H3_CLOSED_CRITICAL_STREAM = 0x104,
    H3_FRAME_UNEXPECTED = 0x105,
    H3_FRAME_ERROR = 0x106,
    H3_EXCESSIVE_LOAD = 0x107,
    H3_ID_ERROR = 0x108,
    H3_SETTINGS_ERROR = 0x109,
    H3_MISSING_SETTINGS = 0x10a,
    H3_REQUEST_REJECTED = 0x10b,
    H3_REQUEST_CANCELLED = 0x10c,
    H3_REQUEST_INCOMPLETE = 0x10d,
    H3_MESSAGE_ERROR = 0x10e,
    H3_QPACK_DECOMPRESSION_FAILED = 0x200,
    H3_QPACK_ENCODER_STREAM_ERROR = 0x201,
    H3_QPACK_DECODER_STREAM_ERROR = 0x202,
};

enum h3_frame_type {
    H3_DATA = 0x0,
    H3_HEADERS = 0x1,
    H3_CANCEL_PUSH = 0x3,
    H3_SETTINGS = 0x4,
    H3_PUSH_PROMISE = 0x5,
    H3_GOAWAY = 0x7,
    H3_MAX_PUSH_ID = 0xd,
    H3_PRIORITY_UPDATE = 0xf0700,
    H3_PUSH_PRIORITY_UPDATE = 0xf0701,
};

enum {
    H3_UNI_STREAMS_MAX = 8, /* that a client may ever open; it needs three */
    H3_VARINT_MAX = 8,
    H3_CONTROL_MAX = 48, /* the stream type, SETTINGS and two GOAWAY frames */
    H3_OFFER_PIECES = 2,
    H3_PAYLOAD_KEPT = 48,           /* bytes of a control frame; a longer priority is ignored */
    H3_EARLY_PRIORITIES = 8,        /* updates that are kept for streams that have not arrived */
    H3_CONNECTION_WINDOW = 1 << 22, /* reopened on receipt, also for a paused stream */
    /* Several versions of ngtcp2 close the connection at 1,000 gaps in a stream. A window must stay
     * below that even if every other datagram is lost. */
    H3_STREAM_WINDOW_MAX = 1 << 21,
};

/* ---- h3_control.c ---- */

/* A variable-length integer (RFC 9000 16) that may arrive in pieces. Zeroed: none has begun. */
struct h3_varint {
    uint64_t value;
    uint8_t left; /* bytes */
};

struct h3_input {
    const uint8_t *bytes;
    size_t len;
};

struct h3_frame {
    struct h3_varint varint;
    uint64_t type;
    uint64_t left; /* of the payload */
    enum h3_frame_part { H3_IN_TYPE = 0, H3_IN_LENGTH, H3_IN_PAYLOAD } part;
};

bool h3_read_frame_header(struct h3_frame *frame, struct h3_input *in);
/* Consumes and returns what there is of the payload. After its last byte the next frame begins. */
struct h3_input h3_read_payload(struct h3_frame *frame, struct h3_input *in);
/* Whether a frame type belongs to HTTP/2 only, or may only be sent by a server. */
bool h3_frame_is_forbidden(uint64_t type);
/* Returns the length. */
size_t h3_put_varint(uint8_t *out, uint64_t value);

/* ---- h3_qpack.c ---- */

/* One for all connections of a worker. Zeroed: nothing is allocated yet. */
struct h3_qpack {
    nghttp3_qpack_decoder *decoder;
    nghttp3_qpack_stream_context *context;
    nghttp3_qpack_encoder *encoder;
    nghttp3_buf prefix; /* the result of h3_qpack_encode is these two */
    nghttp3_buf lines;
    nghttp3_buf instructions; /* stays empty */
    struct buf names;         /* in lower case */
    struct h2_block block;    /* the result of h3_qpack_decode */
    size_t block_size;        /* of that, written as HTTP/1.1 */
    size_t block_max;
};

void h3_qpack_deinit(struct h3_qpack *qpack);
/* Returns false if the encoding is invalid. is_cut: the section is too large, and this is its
 * start. */
bool h3_qpack_decode(struct h3_qpack *qpack, struct h3_input in, bool is_cut, size_t bytes_max);
/* Returns false if the fields are too large. */
bool h3_qpack_encode(struct h3_qpack *qpack, const struct h2_fields *fields);

/* ---- streams ---- */

struct h3_stream {
    struct client_stream base;
    struct h3_stream *ready_prev; /* utlist: h3_session.ready; NULL: it is not in it */
    struct h3_stream *ready_next;
    struct h3_stream *next_changed;

    struct h3_frame frame;
    struct buf section; /* a field section that is incomplete, or waits for what follows it */
    uint64_t window;    /* bytes by which the client's window is to be opened */
    uint64_t granted;   /* bytes of the body that the client may send beyond the initial window */

    struct chunkq out;    /* frames that are not acknowledged yet, sent or not */
    struct chunk *cursor; /* has the first unsent byte, if there is one */
    size_t cursor_at;
    size_t unsent;
    uint64_t send_limit; /* the client's last MAX_STREAM_DATA; 0: none */
    uint32_t reading_ms; /* that the client needs to read one window, if it is the slow side */
    uint32_t turn_bytes; /* sent since it last gave way to another stream */
    uint16_t reset_code; /* enum h3_error; 0: it has not been reset */
    uint8_t urgency;

    bool takes_turns : 1;
    bool has_priority_update : 1; /* which overrides the Priority header */
    bool has_section : 1;         /* `section` is complete */
    bool is_oversized : 1;
    bool has_trailers : 1;
    bool has_one_frame : 1; /* one DATA frame covers the whole response body */
    bool has_fin : 1;       /* nothing more is added to `out` */
    bool is_fin_sent : 1;
    bool is_blocked : 1; /* by its flow control */
    bool is_dead : 1;    /* nothing can be sent any more */
    bool wants_reset : 1;
    bool is_abandoned : 1; /* the client has not confirmed the reset in time */
    bool is_changed : 1;   /* in h3_session.changed */
    bool is_closed : 1;    /* by ngtcp2; the next flush frees it */
};

/* A unidirectional stream of the client. */
struct h3_uni_stream {
    struct h3_varint varint;
    enum h3_uni_kind {
        H3_UNI_NEW = 0,
        H3_UNI_CONTROL,
        H3_UNI_ENCODER,
        H3_UNI_DECODER,
        H3_UNI_IGNORED
    } kind;
};

struct h3_early_priority {
    uint64_t stream_number : 60; /* the ID / 4 + 1; 0: unused */
    uint64_t urgency : 3;
    uint64_t takes_turns : 1;
};

struct h3_session {
    struct h3_stream *ready;   /* have something to send; the most urgent first */
    struct h3_stream *changed; /* the next flush must look at them */
    uint64_t streams_opened;
    uint64_t streams_granted;  /* the limit that the client knows */
    uint64_t streams_owed;     /* have closed since that was last raised */
    int64_t next_id;           /* above all requests so far; the final GOAWAY names it */
    uint64_t window;           /* bytes by which the connection's window is to be opened */
    size_t unacknowledged;     /* bytes of responses */
    size_t section_bytes;      /* in the `section` of all streams */
    uint64_t reading_until_ms; /* the client is probably still reading a complete response */
    uint32_t keepalive_ms;
    uint32_t client_stream_window; /* as the client announced them, at most CLIENT_WINDOW_MAX */
    uint32_t client_connection_window;

    struct h3_uni_stream uni[H3_UNI_STREAMS_MAX];
    struct h3_frame control_frame;
    uint64_t setting_id;       /* whose value is being read, + 1; 0: none */
    uint64_t settings_seen;    /* a bit for each identifier below 64 */
    uint64_t push_ids_allowed; /* by MAX_PUSH_ID */
    uint64_t goaway_limit;     /* the ID in the client's last GOAWAY + 1; 0: none */
    struct h3_early_priority early_priorities[H3_EARLY_PRIORITIES];
    uint8_t payload[H3_PAYLOAD_KEPT]; /* of control_frame */
    uint8_t payload_len;              /* above H3_PAYLOAD_KEPT: the frame is longer */
    int64_t control_id;               /* of the server's control stream */
    uint8_t control[H3_CONTROL_MAX];
    uint8_t control_len;
    uint8_t control_sent;
    uint8_t control_acknowledged;

    enum h3_shutdown { H3_SERVING = 0, H3_NOTIFIED, H3_REFUSING, H3_FINISHED } shutdown;
    bool wants_goaway;
    bool has_settings;
    bool has_resets;
    bool is_flooded;
    bool is_control_blocked;
    bool is_blocked; /* by the connection's flow control, as of the last flush */
};

/* ---- h3_session.c ---- */

extern const struct client_mux_ops h3_mux_ops;

void h3_set_callbacks(ngtcp2_callbacks *callbacks);
/* Under quic_call: opens the control stream. Returns false if the client allows none. */
bool h3_begin(struct quic_conn *conn);
/* Counts a client's error and returns the result of quic_conn_fail. */
int h3_fail(struct quic_conn *conn, enum h3_error error);
/* Draws on the flood budget. Returns 0 or the result of quic_conn_fail. */
int h3_charge(struct quic_conn *conn, int32_t units);
void h3_stream_changed(struct h3_stream *stream);
void h3_stream_reset(struct h3_stream *stream, enum h3_error error);
void h3_arm(struct client_mux *mux, uint64_t due_ms);

/* The steps of a flush, in order. Those that return a result run under quic_call. */
void h3_release_streams(struct quic_conn *conn);
int h3_open_windows(struct quic_conn *conn);
int h3_send_resets(struct quic_conn *conn);
void h3_after_send(struct quic_conn *conn);
bool h3_has_finished(const struct quic_conn *conn);
/* Whether the client has requests open, or is probably still reading a response. */
bool h3_is_busy(const struct quic_conn *conn);
enum h3_error h3_closing_code(const struct quic_conn *conn);

/* Sends a GOAWAY that refuses nothing, and a second later the final one. Both are idempotent. */
void h3_shut_down(struct quic_conn *conn);
void h3_refuse_streams(struct quic_conn *conn);
/* For client_conn_ops. A response counts until the client has acknowledged all of it. */
uint64_t h3_oldest_response_ms(const struct quic_conn *conn);
void h3_timeout(struct quic_conn *conn);
void h3_close_streams(struct quic_conn *conn);

/* ---- h3_control.c, h3_request.c: these return 0 or the result of quic_conn_fail ---- */

int h3_uni_input(struct quic_conn *conn, int64_t id, struct h3_input in);
int h3_uni_ended(struct quic_conn *conn, int64_t id);
/* Applies a PRIORITY_UPDATE that has overtaken the new stream. */
void h3_apply_early_priority(struct h3_stream *stream);
int h3_request_input(struct h3_stream *stream, struct h3_input in, bool is_end);
void h3_drop_section(struct h3_stream *stream);

/* ---- h3_response.c ---- */

/* The next bytes to send, for ngtcp2_conn_writev_stream. */
struct h3_offer {
    struct h3_stream *stream; /* NULL: the control stream, or nothing */
    int64_t stream_id;        /* -1: nothing */
    ngtcp2_vec data[H3_OFFER_PIECES];
    size_t data_count;
    uint32_t flags;
};

void h3_offer(struct quic_conn *conn, struct h3_offer *offer);
void h3_taken(struct quic_conn *conn, const struct h3_offer *offer, size_t len);
void h3_declined(struct quic_conn *conn, const struct h3_offer *offer, bool is_blocked);
void h3_acknowledged(struct h3_stream *stream, size_t len);
/* Adds the stream to h3_session.ready or removes it, as its state requires. */
void h3_schedule(struct h3_stream *stream);
void h3_set_priority(struct h3_stream *stream, nghttp2_extpri priority);

#endif
