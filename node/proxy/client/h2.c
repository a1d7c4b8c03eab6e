/*
 * Sessions of HTTP/2: frames in and out, patience, time, the end; see h2.h for the states. Streams
 * are in h2_stream.c.
 */
#include "node/proxy/client/h2.h"

#include "node/base/mem.h"
#include "node/proxy/base/ops_check.h"
#include "node/proxy/client/h2_int.h"
#include "node/proxy/worker/proxy_int.h"

#include <utlist.h>

/* client_stream.h describes the flood budget. PING, SETTINGS, empty DATA, WINDOW_UPDATE and
 * priorities draw on it. nghttp2 handles floods of CONTINUATION frames, and streams beyond the
 * limit.
 */
enum {
    H2_PATIENCE_BYTES = 1024, /* of a response: some clients acknowledge each 4 KiB, twice */
    H2_OUTBOUND_MAX = 10000,  /* frames that wait because the client does not read */
    H2_WRITE_BYTES = 73728,   /* written at once, and one frame more */
    H2_PAUSE_MS = 100,        /* without a stream, before GOAWAY */
    H2_READER_IDLE_MS = 5000, /* how long httpx reuses an idle connection by default */
    H2_UPLOAD_BYTES = 65536,
    H2_UPLOAD_WAIT_MS = 5000, /* between the two GOAWAYs */
    /* Reopened on receipt, also for a paused stream, when half of it is used. */
    H2_CONNECTION_WINDOW = 2 * RECEIVE_CHARGE_MAX,
};

static const uint8_t probe_payload[8] = "reading";

static struct worker *worker_of(const struct client *client)
{
    return client->sock.worker;
}

static uint64_t now_of(const struct client *client)
{
    return worker_now(worker_of(client));
}

static struct client *of_sock(struct sock *sock)
{
    return CONTAINER_OF(sock, struct client, sock);
}

bool h2_is_preface(const char *bytes, size_t len)
{
    static const char line[] = "PRI * HTTP/2.0\r\n";
    return len >= sizeof(line) - 1 && memcmp(bytes, line, sizeof(line) - 1) == 0;
}

/* ---- what nghttp2 tells ---- */

static struct h2_stream *stream_of(nghttp2_session *session, int32_t id)
{
    return nghttp2_session_get_stream_user_data(session, id);
}

/* After the final GOAWAY a reset starts no work, so it costs no more than any other frame. */
static void charge_reset(struct h2 *h2)
{
    if (!h2->flooded) {
        client_mux_earn(&h2->mux, -FLOOD_COST_RESET);
    }
}

static void charge_frame(struct client *client, int32_t units)
{
    struct h2 *h2 = client->h2;
    h2->mux.flood_budget -= units;
    if (h2->mux.flood_budget < 0 && !h2->flooded) {
        h2->flooded = true;
        stat_add(&worker_of(client)->stats, STAT_H2_FLOOD, 1);
        h2_refuse_streams(client);
    }
}

static int on_begin_frame(nghttp2_session *session, const nghttp2_frame_hd *hd, void *arg)
{
    struct client *client = arg;
    (void)session;
    bool is_data =
        hd->type == NGHTTP2_DATA && (hd->length != 0 || (hd->flags & NGHTTP2_FLAG_END_STREAM) != 0);
    charge_frame(client, !is_data && (hd->type != NGHTTP2_HEADERS || client->h2->flooded));
    return 0;
}

/* A stream that has closed needs no priority, so the result does not matter. */
static void set_priority(struct h2 *h2, int32_t id, nghttp2_extpri priority)
{
    (void)nghttp2_session_change_extpri_stream_priority(h2->session, id, &priority, 0);
}

static void update_priority(struct client *client, struct h2_priority_update update)
{
    struct h2 *h2 = client->h2;
    charge_frame(client, 1);
    h2->prioritized = true;
    if (update.stream_id > h2->last_accepted) {
        h2->early_update = update;
    } else {
        set_priority(h2, update.stream_id, update.priority);
    }
}

static int on_begin_headers(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct client *client = arg;
    if (client->h2->parted && frame->headers.cat == NGHTTP2_HCAT_REQUEST) {
        /* The queued GOAWAY promises that this request is not processed. */
        (void)nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id,
                                        NGHTTP2_REFUSED_STREAM);
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    client->h2->head_size = 0;
    client->h2->in_block = true;
    h2_block_move_memory(&client->h2->head, &worker_of(client)->spare_block);
    h2_block_begin(&client->h2->head);
    if (frame->headers.cat == NGHTTP2_HCAT_REQUEST) {
        struct h2_stream *stream = h2_stream_new(client, frame->hd.stream_id);
        client->h2->last_accepted = frame->hd.stream_id;
        (void)nghttp2_session_set_stream_user_data(session, frame->hd.stream_id,
                                                   stream); /* it is there */
        /* Unless the client says otherwise (RFC 9218), responses take turns: a large one is not to
         * keep others waiting. */
        const nghttp2_extpri turns = {.urgency = NGHTTP2_EXTPRI_DEFAULT_URGENCY, .inc = 1};
        set_priority(client->h2, frame->hd.stream_id, turns);
    }
    return 0;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_len, const uint8_t *value, size_t value_len, uint8_t flags,
                     void *arg)
{
    struct client *client = arg;
    (void)session, (void)frame, (void)flags;
    client->h2->head_size += name_len + value_len + strlen(": \r\n");
    h2_block_field(&client->h2->head, (const char *)name, name_len, (const char *)value, value_len);
    return 0;
}

static void send_notice(struct client *client);
static void part_at_request(struct client *client);

static void take_headers(struct client *client, const nghttp2_frame *frame,
                         struct h2_stream *stream)
{
    struct h2 *h2 = client->h2;
    if (frame->headers.cat == NGHTTP2_HCAT_REQUEST) {
        if (UNLIKELY(h2->early_update.stream_id == frame->hd.stream_id)) {
            set_priority(h2, frame->hd.stream_id, h2->early_update.priority);
        } else if (h2->head.priority.len != 0) {
            h2->prioritized = true;
            set_priority(h2, frame->hd.stream_id, h2_block_priority(&h2->head));
        }
        bool is_first = client->start_ns == 0;
        client->start_ns = stream->base.start_ns;
        bool has_body = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) == 0;
        if (has_body) {
            client->has_written = true;
        }
        client_stream_request(&stream->base, &h2->head, h2->head_size, has_body);
        if (h2->part_by_ms != 0 && !is_first) {
            part_at_request(client);
        } else if (client_is_parting(client)) {
            h2->part_by_ms = 0; /* the wait for a first request does not count */
            h2_part(client);
        }
    } else if ((frame->hd.flags & NGHTTP2_FLAG_END_STREAM) == 0 || stream->base.websocket != NULL) {
        client_stream_abort(&stream->base, STREAM_MALFORMED); /* RFC 9113 8.1 and 8.5 */
    } else {
        h2_stream_end(stream, true);
    }
}

/* A request that began before the first GOAWAY may still wait behind the data of an upload. */
static bool may_hide_requests(const struct client *client)
{
    const struct client_stream *stream;
    DL_FOREACH (client->h2->mux.streams, stream) {
        const struct exchange *exchange = stream->side.exchange;
        if (exchange != NULL && exchange->bytes_in >= H2_UPLOAD_BYTES) {
            return now_of(client) - client->h2->mux.since_ms < H2_UPLOAD_WAIT_MS;
        }
    }
    return false;
}

/* No new requests, from here on: those that were on their way have come. */
static void say_last(struct client *client)
{
    struct h2 *h2 = client->h2;
    if (h2->parting && !h2->parted) {
        h2->parted = true;
        (void)nghttp2_submit_goaway(h2->session, NGHTTP2_FLAG_NONE, h2->last_accepted,
                                    NGHTTP2_NO_ERROR, NULL, 0);
    }
}

static int on_frame_recv(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct client *client = arg;
    struct h2_stream *stream = stream_of(session, frame->hd.stream_id);
    bool is_end = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    if (frame->hd.type == NGHTTP2_HEADERS && stream != NULL) {
        take_headers(client, frame, stream);
    } else if (frame->hd.type == NGHTTP2_DATA && stream != NULL && is_end) {
        h2_stream_end(stream, false);
    } else if (frame->hd.type == NGHTTP2_RST_STREAM) {
        stat_add(&worker_of(client)->stats, STAT_H2_RESET_CLIENT, 1);
        charge_reset(client->h2);
    } else if (frame->hd.type == NGHTTP2_PING && (frame->hd.flags & NGHTTP2_FLAG_ACK) != 0) {
        if (memcmp(frame->ping.opaque_data, probe_payload, sizeof(probe_payload)) != 0) {
            if (!h2_round_trip_ping_ack(client->h2, &frame->ping) && !may_hide_requests(client)) {
                say_last(client);
            }
        } else if (client->h2->probe_ms != 0) {
            send_notice(client);
        }
    } else if (frame->hd.type == NGHTTP2_SETTINGS && (frame->hd.flags & NGHTTP2_FLAG_ACK) != 0) {
        h2_round_trip_settings_ack(client->h2);
    }
    client->h2->in_block = false; /* no other frame may interrupt a header block */
    return 0;
}

static int on_data_chunk(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *bytes,
                         size_t len, void *arg)
{
    struct h2_stream *stream = stream_of(session, id);
    (void)flags;
    (void)arg;
    (void)nghttp2_session_consume_connection(session, len); /* fails for lack of memory only */
    if (stream != NULL) {
        client_stream_data(&stream->base, (const char *)bytes, len);
    }
    return 0;
}

static void count_reset(struct client *client, uint32_t error)
{
    static const struct {
        uint32_t error;
        enum stat_id stat;
    } rows[] = {
        {NGHTTP2_REFUSED_STREAM, STAT_H2_RESET_REFUSED},
        {NGHTTP2_INTERNAL_ERROR, STAT_H2_RESET_CUT},
        {NGHTTP2_CANCEL, STAT_H2_RESET_LATE},
    };
    enum stat_id stat = STAT_H2_RESET_FAULT;
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        stat = rows[i].error == error ? rows[i].stat : stat;
    }
    stat_add(&worker_of(client)->stats, stat, 1);
    if (error != NGHTTP2_INTERNAL_ERROR) { /* which is not its fault */
        charge_reset(client->h2);
    }
}

static int on_frame_send(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct client *client = arg;
    bool is_data = frame->hd.type == NGHTTP2_DATA;
    if (is_data) {
        client_mux_earn(&client->h2->mux, 3 + (int32_t)frame->hd.length / H2_PATIENCE_BYTES);
    }
    if ((is_data || frame->hd.type == NGHTTP2_HEADERS) &&
        (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0) {
        struct h2_stream *stream = stream_of(session, frame->hd.stream_id);
        client_mux_earn(&client->h2->mux, FLOOD_COST_RESET);
        if (stream != NULL) {
            client_stream_sent(&stream->base);
        }
    } else if (frame->hd.type == NGHTTP2_RST_STREAM &&
               frame->rst_stream.error_code != NGHTTP2_NO_ERROR) {
        count_reset(client, frame->rst_stream.error_code);
    } else if (frame->hd.type == NGHTTP2_GOAWAY && frame->goaway.error_code != NGHTTP2_NO_ERROR &&
               !client->h2->flooded) {
        bool is_flood = frame->goaway.error_code == NGHTTP2_ENHANCE_YOUR_CALM;
        stat_add(&worker_of(client)->stats, is_flood ? STAT_H2_FLOOD : STAT_H2_FAULT, 1);
    }
    return 0;
}

/* A head that is too large for nghttp2. */
static int on_frame_not_send(nghttp2_session *session, const nghttp2_frame *frame, int error,
                             void *arg)
{
    (void)error;
    (void)arg;
    if (frame->hd.type == NGHTTP2_HEADERS && stream_of(session, frame->hd.stream_id) != NULL) {
        (void)nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, frame->hd.stream_id,
                                        NGHTTP2_INTERNAL_ERROR);
    }
    return 0;
}

static bool has_open_stream(const struct h2 *h2)
{
    struct client_stream *stream;
    DL_FOREACH (h2->mux.streams, stream) {
        if (!h2_stream_of(stream)->closed) {
            return true;
        }
    }
    return false;
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t error, void *arg)
{
    struct h2_stream *stream = stream_of(session, id);
    struct client *client = arg;
    (void)error;
    if (stream != NULL) {
        h2_stream_closed(stream);
    }
    if (UNLIKELY(client->h2->notice_at_end) && !has_open_stream(client->h2)) {
        send_notice(client);
    }
    return 0;
}

/* ---- bytes ---- */

/* The session has nothing to do any more: say so, and see that it arrives. */
static void end_session(struct client *client)
{
    h2_cancel(client);
    client_end_h2(client);
}

/* Frames go into the socket while it takes them, many at once. An urgent response cannot overtake
 * what is written, so a slow client gets one batch at a time. */
static void pump(struct client *client)
{
    struct h2 *h2 = client->h2;
    struct sock *sock = &client->sock;
    struct buf *out = &worker_of(client)->head_out;
    ssize_t n = 1;
    h2->mux.inside = true;
    while (n > 0 && sock_waiting(sock) < SOCK_FULL_BYTES) {
        const uint8_t *bytes;
        uint64_t position = h2_output_position(client);
        if (UNLIKELY(unsent_batch_is_over(&h2->batch, position, now_of(client))) &&
            (nghttp2_session_want_write(h2->session) == 0 ||
             !unsent_batch_begin(&h2->batch, sock))) {
            n = 0;
            break;
        }
        buf_reset(out);
        while (out->len < H2_WRITE_BYTES && position + out->len < h2->batch.end &&
               (n = nghttp2_session_mem_send(h2->session, &bytes)) > 0) {
            if (UNLIKELY(h2->notice_at_end) && h2->parting) {
                h2->notice_at_end = false; /* one write has this frame and GOAWAY */
                h2->batch.end = MAX(h2->batch.end, position + H2_WRITE_BYTES);
                sock_write(sock, out->data, out->len);
                buf_reset(out);
            }
            (void)buf_put(out, bytes, (size_t)n); /* there is room for the largest frame */
        }
        sock_write(sock, out->data, out->len);
    }
    h2->mux.inside = false;
    if (n > 0) {
        sock_want_drain(sock);
    }
}

void h2_push(struct client *client)
{
    if (!client->h2->mux.inside && client->state == CLIENT_H2) {
        client->h2->pushing = true;
        pump(client);
        client->h2->pushing = false;
    }
}

static void abort_flood(struct h2 *h2)
{
    (void)nghttp2_session_terminate_session2(h2->session, h2->last_accepted,
                                             NGHTTP2_ENHANCE_YOUR_CALM);
}

static void on_flush(struct task *task)
{
    struct client *client = CONTAINER_OF(task, struct client, resume);
    if (!client_resumed(client) || client->state != CLIENT_H2) {
        return;
    }
    struct h2 *h2 = client->h2;
    pump(client);
    if (h2->has_closed) {
        h2_release_closed(client);
    }
    if (h2->stirred) {
        h2->stirred = false;
        h2_tell_room(client);
    }
    if (nghttp2_session_want_read(h2->session) == 0 &&
        nghttp2_session_want_write(h2->session) == 0) {
        if (h2->flooded) { /* only now: clients may not retry streams that an error refuses */
            abort_flood(h2);
            h2->batch.end = UINT64_MAX; /* no later batch could carry the GOAWAY */
            pump(client);
        }
        end_session(client);
    }
}

void h2_flush_soon(struct client *client)
{
    if (!client->resuming && client->state == CLIENT_H2) {
        client->resuming = true;
        worker_defer_last(worker_of(client), &client->resume, on_flush);
    }
}

/* Passes input to nghttp2 and reports the errors that it ignores. Negative: nghttp2's error. */
static ssize_t receive(struct client *client, const uint8_t *bytes, size_t len)
{
    struct h2 *h2 = client->h2;
    while (len != 0) {
        struct h2_frame_error error;
        size_t used = h2_frames_scan(&h2->frames, bytes, len, &error);
        ssize_t rc = nghttp2_session_mem_recv(h2->session, bytes, used);
        if (rc < 0) {
            return rc;
        }
        if (error.stream_id != 0) {
            (void)nghttp2_submit_rst_stream(h2->session, NGHTTP2_FLAG_NONE, error.stream_id,
                                            error.code);
        } else if (error.code != 0) {
            return nghttp2_session_terminate_session2(h2->session, h2->last_accepted, error.code);
        } else if (h2->frames.update.stream_id != 0) {
            update_priority(client, h2->frames.update);
        }
        bytes += used;
        len -= used;
    }
    return 0;
}

void h2_input(struct client *client, const char *bytes, size_t len)
{
    struct h2 *h2 = client->h2;
    client_mux_refill(&h2->mux);
    h2->mux.inside = true;
    ssize_t n = receive(client, (const uint8_t *)bytes, len);
    h2->mux.inside = false;
    if (!h2->in_block) { /* a connection holds memory only for an incomplete header block */
        h2_block_move_memory(&worker_of(client)->spare_block, &h2->head);
        h2_block_deinit(&h2->head);
    }
    if (n < 0) { /* nothing can be said to it */
        bool is_flood = n == NGHTTP2_ERR_FLOODED || n == NGHTTP2_ERR_TOO_MANY_CONTINUATIONS;
        stat_add(&worker_of(client)->stats, is_flood ? STAT_H2_FLOOD : STAT_H2_FAULT, !h2->flooded);
        client_lost(client);
        return;
    }
    if (h2->mux.flood_budget < -FLOOD_BUDGET_MAX ||
        nghttp2_session_get_outbound_queue_size(h2->session) > H2_OUTBOUND_MAX) {
        abort_flood(h2);
    }
    h2_flush_soon(client);
}

static void on_data(struct sock *sock, const char *bytes, size_t len)
{
    struct client *client = of_sock(sock);
    if (client->state == CLIENT_H2) {
        h2_input(client, bytes, len);
    }
}

/* Nobody closes only his direction of it: GOAWAY says that. */
static void on_eof(struct sock *sock)
{
    client_lost(of_sock(sock));
}

static void on_error(struct sock *sock, int error)
{
    (void)error;
    client_lost(of_sock(sock));
}

static void on_full(struct sock *sock)
{
    (void)sock; /* the pump looks by itself */
}

static void on_drain(struct sock *sock)
{
    h2_flush_soon(of_sock(sock));
}

static const struct sock_ops h2_sock_ops = {
    .on_data = on_data,
    .on_eof = on_eof,
    .on_error = on_error,
    .on_full = on_full,
    .on_drain = on_drain,
    .on_closed = client_closed,
};
CHECK_OPS_BEFORE(h2_sock_ops, on_connected);

/* ---- begin and end ---- */

static void make_session(struct client *client)
{
    nghttp2_session_callbacks *calls = NULL;
    nghttp2_option *option = NULL;
    int rc = nghttp2_session_callbacks_new(&calls);
    rc = rc == 0 ? nghttp2_option_new(&option) : rc;
    ASSERT(rc == 0);
    nghttp2_session_callbacks_set_on_begin_frame_callback(calls, on_begin_frame);
    nghttp2_session_callbacks_set_on_begin_headers_callback(calls, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(calls, on_header);
    nghttp2_session_callbacks_set_on_frame_recv_callback(calls, on_frame_recv);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(calls, on_data_chunk);
    nghttp2_session_callbacks_set_on_frame_send_callback(calls, on_frame_send);
    nghttp2_session_callbacks_set_on_frame_not_send_callback(calls, on_frame_not_send);
    nghttp2_session_callbacks_set_on_stream_close_callback(calls, on_stream_close);
    /* Messages are validated here: nghttp2 1.68 would end the connection for a malformed one. */
    nghttp2_option_set_no_http_messaging(option, 1);
    nghttp2_option_set_no_auto_window_update(option, 1);
    nghttp2_option_set_stream_reset_rate_limit(option, INT32_MAX, INT32_MAX); /* patience is ours */
    nghttp2_option_set_max_send_header_block_length(option, WORKER_HEAD_OUT_MAX);
    rc = nghttp2_session_server_new2(&client->h2->session, calls, client, option);
    ASSERT(rc == 0);
    nghttp2_session_callbacks_del(calls);
    nghttp2_option_del(option);
}

void h2_begin(struct client *client)
{
    struct worker *worker = worker_of(client);
    const struct proxy_defaults *defaults = worker_defaults(worker);
    struct h2 *h2 = mem_new(sizeof(*h2));
    client_end_work(client);
    client->h2 = h2;
    client->state = CLIENT_H2;
    client->sock.ops = &h2_sock_ops;
    client->keepalive_ms = defaults->timeouts.keepalive_ms;
    client_mux_init(&h2->mux, &h2_mux_ops, worker, &client->conn, HTTP_2);
    h2_block_init(&h2->head, defaults->header_bytes_max);
    h2_frames_init(&h2->frames);
    make_session(client);
    h2->echo_sent_ms = worker_now(worker);
    const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS,
         defaults->h2_streams_max != 0 ? defaults->h2_streams_max : MUX_STREAMS_DEFAULT},
        {NGHTTP2_SETTINGS_ENABLE_CONNECT_PROTOCOL, 1},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, MUX_STREAM_WINDOW},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, defaults->header_bytes_max},
        {NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1},
    };
    int rc = nghttp2_submit_settings(h2->session, NGHTTP2_FLAG_NONE, settings, ARRAY_LEN(settings));
    ASSERT(rc == 0);
    rc = nghttp2_session_set_local_window_size(h2->session, NGHTTP2_FLAG_NONE, 0,
                                               H2_CONNECTION_WINDOW);
    ASSERT(rc == 0);
    stat_add(&worker->stats, STAT_H2_CONNECTIONS, 1);
    counter_add(&worker->stats.h2_clients, 1);
    h2_flush_soon(client);
}

void h2_free(struct client *client)
{
    struct h2 *h2 = client->h2;
    if (h2 != NULL) {
        ASSERT(h2->mux.streams == NULL);
        counter_add(&worker_of(client)->stats.h2_clients, UINT64_MAX); /* one less */
        nghttp2_session_del(h2->session);
        h2_block_deinit(&h2->head);
        mem_free(h2);
    }
}

void h2_cancel(struct client *client)
{
    struct client_stream *stream, *next;
    DL_FOREACH_SAFE (client->h2->mux.streams, stream, next) {
        (void)nghttp2_session_set_stream_user_data(client->h2->session, (int32_t)stream->id, NULL);
        h2_stream_closed(h2_stream_of(stream));
    }
}

static void send_notice(struct client *client)
{
    struct h2 *h2 = client->h2;
    if (!h2->parting) {
        h2->parting = true;
        h2->mux.since_ms = now_of(client);
        h2->notice_end = h2_output_position(client) + 1;
        (void)nghttp2_submit_shutdown_notice(h2->session);
        (void)nghttp2_submit_ping(h2->session, NGHTTP2_FLAG_NONE, NULL);
        worker_deadline(worker_of(client), &client->timer, MUX_GOAWAY_MS);
        h2_flush_soon(client);
    }
}

/* ---- time ---- */

static void arm(struct client *client, uint64_t due_ms)
{
    uint64_t now_ms = now_of(client);
    if (client->timer.deadline_ms == 0 || due_ms < client->timer.deadline_ms) {
        worker_deadline(worker_of(client), &client->timer, due_ms > now_ms ? due_ms - now_ms : 1);
    }
}

/* Whether the limits of a drain allow another request on this connection. */
static bool may_wait(const struct client *client)
{
    const struct worker *worker = worker_of(client);
    return !client->h2->must_close &&
           (!worker->draining || now_of(client) < worker->proxy->idle_readers_ms);
}

static void part_at_request(struct client *client)
{
    struct h2 *h2 = client->h2;
    uint64_t now_ms = now_of(client);
    bool is_late = now_ms >= h2->part_by_ms;
    if (h2->probe_ms == 0) {
        if (!h2->notice_at_end || is_late || !may_wait(client)) {
            send_notice(client); /* this client makes no pause */
        }
    } else if (is_late || now_ms - h2->probe_ms >= H2_PAUSE_MS) { /* else it crossed the PING */
        h2->notice_at_end = true;
        h2->part_by_ms = now_ms + MUX_GOAWAY_MS;
    }
    h2->probe_ms = 0;
}

/* The client has not read the PING, so it would not read a GOAWAY before its next request. */
static void await_request(struct client *client)
{
    struct h2 *h2 = client->h2;
    uint64_t now_ms = now_of(client);
    uint32_t idle_ms = client->has_written ? client->keepalive_ms
                                           : MIN(client->keepalive_ms, (uint32_t)H2_READER_IDLE_MS);
    if (now_ms - h2->probe_ms < MUX_GOAWAY_MS) {
        arm(client, h2->probe_ms + MUX_GOAWAY_MS);
    } else if (may_wait(client) && now_ms - h2->mux.since_ms < idle_ms) {
        arm(client, now_ms + MUX_GOAWAY_MS);
    } else if (client_is_receiving(client)) {
        send_notice(client);
    } else {
        h2_refuse_streams(client); /* httpx repeats a request only if the first GOAWAY refuses it */
        h2_flush_soon(client);
    }
}

/* Whether a GOAWAY could fail a POST that the endpoint already has. gRPC clients handle it. */
static bool awaits_responses(const struct client *client)
{
    const struct client_stream *stream;
    DL_FOREACH (client->h2->mux.streams, stream) {
        if (!stream->request_done || stream->is_grpc) {
            return false;
        }
    }
    return client->has_written;
}

/* Java 17 and httpx fail the requests that are open at any GOAWAY, so it waits for a pause. A PING
 * then shows whether the client reads while it is idle. One that does not, like httpx, must find
 * GOAWAY in the same read as the end of a response. */
void h2_part(struct client *client)
{
    struct h2 *h2 = client->h2;
    uint64_t now_ms = now_of(client);
    if (h2->parting) {
        return;
    }
    if (h2->part_by_ms == 0) {
        h2->part_by_ms = now_ms + MUX_GOAWAY_MS;
    }
    bool is_idle = h2->mux.streams == NULL && client->start_ns != 0;
    if (is_idle && h2->probe_ms == 0 && now_ms - h2->mux.since_ms >= H2_PAUSE_MS) {
        h2->probe_ms = now_ms;
        (void)nghttp2_submit_ping(h2->session, NGHTTP2_FLAG_NONE, probe_payload);
        h2_flush_soon(client);
    }
    if (h2->probe_ms != 0) {
        await_request(client);
    } else if (now_ms < h2->part_by_ms ||
               (may_wait(client) && (is_idle || h2->notice_at_end || awaits_responses(client)))) {
        arm(client, now_ms + H2_PAUSE_MS);
    } else {
        send_notice(client);
    }
}

void h2_refuse_streams(struct client *client)
{
    client->h2->parting = true;
    client->h2->mux.since_ms = now_of(client);
    say_last(client);
    arm(client, now_of(client) + MUX_GOAWAY_MS);
}

void h2_arm(struct client_mux *mux, uint64_t due_ms)
{
    arm(CONTAINER_OF(mux->conn, struct client, conn), due_ms);
}

void h2_idle(struct client *client)
{
    struct h2 *h2 = client->h2;
    if (client->state != CLIENT_H2) {
        return;
    }
    h2_block_deinit(&h2->head); /* an idle connection holds no buffer */
    if (!h2->parting) {
        h2->mux.since_ms = now_of(client);
        worker_deadline(worker_of(client), &client->timer,
                        h2->part_by_ms != 0 ? H2_PAUSE_MS : client->keepalive_ms);
    }
}

/* Acknowledgements count only up to the position `end`. Later ones may be for PING responses or for
 * other streams, which must not keep a stalled stream open. */
static void credit_progress(const struct delivery *delivery, uint64_t *end, uint64_t *progress_ms)
{
    if (*end != 0) {
        *progress_ms = MAX(*progress_ms, delivery->progress_ms);
        *end = delivery->undelivered != 0 && delivery->delivered < *end ? *end : 0;
    }
}

void h2_note_delivery(struct client *client, const struct delivery *delivery)
{
    struct h2 *h2 = client->h2;
    struct client_stream *stream;
    credit_progress(delivery, &h2->data_end, &h2->mux.moved_ms);
    credit_progress(delivery, &h2->notice_end, &h2->mux.since_ms);
    client->progress_ms = MAX(client->progress_ms, h2->mux.moved_ms);
    DL_FOREACH (h2->mux.streams, stream) {
        if (stream->discarding) {
            h2_stream_of(stream)->data_end = 0;
        }
        credit_progress(delivery, &h2_stream_of(stream)->data_end, &stream->progress_ms);
    }
}

/* Output waits for the socket, and the client has acknowledged none for the stream's timeout. */
static bool has_stopped_reading(const struct client *client, const struct client_stream *stream)
{
    uint32_t limit_ms =
        stream->heading || stream->discarding ? client->client_ms : stream->client_ms;
    return client->sock.writing &&
           now_of(client) - client->progress_ms >= client_stall_ms(client, limit_ms);
}

/* When the stream times out. That is later if it has filled a large window of its client. */
static uint64_t stream_due_ms(const struct client *client, struct client_stream *base)
{
    const struct h2_stream *stream = h2_stream_of(base);
    nghttp2_session *session = client->h2->session;
    if (stream->out.len == 0 || stream->aborted || base->discarding || base->delays_end ||
        (nghttp2_session_get_stream_remote_window_size(session, (int32_t)base->id) > 0 &&
         nghttp2_session_get_remote_window_size(session) > 0)) {
        return client_stream_due_ms(base);
    }
    uint32_t window =
        nghttp2_session_get_remote_settings(session, NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE);
    return base->progress_ms + client_stream_reading_ms(base, MIN(window, stream->body_sent));
}

/* Each stream has its own limit; the entry in the wheel stands for the first that is due. May end
 * the connection. */
static void time_streams(struct client *client)
{
    struct client_stream *stream, *next;
    uint64_t now_ms = now_of(client);
    bool stuck = !client->sock.writing && now_ms - client->h2->mux.moved_ms >= client->client_ms;
    DL_FOREACH_SAFE (client->h2->mux.streams, stream, next) {
        bool is_due = stream_due_ms(client, stream) <= now_ms;
        if (is_due && stream->delays_end) {
            h2_stream_send_delayed_end(h2_stream_of(stream));
        } else if (is_due) {
            if (has_stopped_reading(client, stream)) {
                exchange_client_stalled(stream->side.exchange);
                client_lost(client); /* it would not hear of it either */
                return;
            }
            h2_stream_late(h2_stream_of(stream), stuck);
        }
    }
    DL_FOREACH (client->h2->mux.streams, stream) {
        uint64_t due_ms = stream_due_ms(client, stream);
        arm(client, MIN(due_ms, now_ms + stream->client_ms));
        if (h2_stream_of(stream)->data_end != 0) {
            arm(client, h2_stream_measure_ms(stream));
        }
    }
}

void h2_timeout(struct client *client)
{
    struct h2 *h2 = client->h2;
    uint64_t now_ms = now_of(client);
    bool is_receiving = client_delivery(client).undelivered != 0 &&
                        now_ms - client->progress_ms < client_stall_ms(client, client->client_ms);
    bool is_overdue = h2->parting && now_ms - h2->mux.since_ms >= MUX_GOAWAY_MS;
    if (is_overdue && !h2->parted && !(is_receiving && h2->notice_end != 0) &&
        !may_hide_requests(client)) {
        say_last(client); /* it does not answer */
        h2->mux.since_ms = now_ms;
    } else if (is_overdue && h2->parted && h2->mux.streams == NULL &&
               (!is_receiving || h2->flooded)) {
        client_lost(client); /* nor does it take what is said */
        return;
    } else if (h2->part_by_ms != 0 && !h2->parting) {
        h2_part(client);
    } else if (h2->mux.streams == NULL && !h2->parting) {
        if (is_receiving && h2->data_end != 0) {
            arm(client, now_ms + MIN(client->keepalive_ms, client->client_ms));
        } else {
            send_notice(client);
        }
        return;
    }
    if (h2->mux.streams != NULL) {
        time_streams(client);
    }
    if (h2->parting && client->state == CLIENT_H2) {
        arm(client, now_ms + MUX_GOAWAY_MS);
    }
    h2_flush_soon(client);
}
