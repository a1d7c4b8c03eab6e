/*
 * Sends the requests of a scenario, and checks the responses with llhttp and nghttp2.
 */
#include "tests/fuzz/scenario/clients.h"

#include "node/base/mem.h"
#include "tests/fuzz/scenario/conduit.h"
#include "tests/fuzz/support/live_node.h"

#include <llhttp.h>
#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static const struct request_kind {
    const char *method, *host;
    size_t body_bytes;
    bool pauses; /* after half of the body */
    bool is_chunked;
} kinds[REQUEST_KINDS] = {
    {"GET", "a", 0, false, false},     {"GET", "b", 0, false, false},
    {"POST", "a", 8, false, false},    {"POST", "b", 0, false, false},
    {"POST", "a", 8, true, false},     {"PUT", "a", 8, false, false},
    {"PUT", "a", 8, true, true},       {"PUT", "a", 140000, true, false},
    {"POST", "a", 70000, false, true}, {"PUT", "b", 20000, false, false},
};

struct scripted_client {
    struct conduit conduit;
    llhttp_t parser;
    nghttp2_session *session; /* NULL: HTTP/1.1 */
    bool owes_body;           /* of its last HTTP/1.1 request */
};

static struct scripted_request {
    const struct request_kind *kind;
    struct scripted_client *client; /* NULL: the request has ended */
    bool needs_response;            /* no race with the end of its connection excuses silence */
    int32_t stream;
    size_t released, framed; /* bytes of the body; the second counts only with HTTP/2 */
    unsigned status;
    size_t received;
} requests[REQUESTS_MAX];

static struct scripted_client clients[CLIENTS];
static unsigned request_count;
static size_t served;

static unsigned id_of(const struct scripted_request *request)
{
    return (unsigned)(request - requests);
}

static struct scripted_request *oldest_of(const struct scripted_client *client)
{
    for (unsigned id = 0; id < request_count; id++) {
        if (requests[id].client == client) {
            return &requests[id];
        }
    }
    return NULL;
}

/* ---- responses ---- */

static bool is_from_endpoint(const struct scripted_request *request)
{
    return request->status == STATUS_SERVED || request->status == STATUS_FAILED;
}

static void note_status(struct scripted_request *request, unsigned status)
{
    ASSERT(request != NULL && request->status == 0);
    if (status >= 200) {
        request->status = status;
        ASSERT(is_from_endpoint(request) || status > 400);
    }
}

static void note_body(struct scripted_request *request, const void *bytes, size_t len)
{
    request->received += len;
    if (is_from_endpoint(request)) {
        body_check(id_of(request), bytes, len);
    }
}

static void note_complete(struct scripted_request *request)
{
    ASSERT(!is_from_endpoint(request) || request->received == RESPONSE_BYTES);
    served += is_from_endpoint(request);
}

static void end_request(struct scripted_request *request)
{
    ASSERT(request->status != 0 || !request->needs_response);
    request->client = NULL;
}

static int on_h1_head(llhttp_t *parser)
{
    note_status(oldest_of(parser->data), parser->status_code);
    return 0;
}

static int on_h1_body(llhttp_t *parser, const char *bytes, size_t len)
{
    note_body(oldest_of(parser->data), bytes, len);
    return 0;
}

static int on_h1_complete(llhttp_t *parser)
{
    struct scripted_request *request = oldest_of(parser->data);
    if (request->status != 0) {
        note_complete(request);
        end_request(request);
    }
    return 0;
}

static int on_h2_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                        size_t name_len UNUSED, const uint8_t *value, size_t value_len UNUSED,
                        uint8_t flags UNUSED, void *arg UNUSED)
{
    if (strcmp((const char *)name, ":status") == 0) {
        note_status(nghttp2_session_get_stream_user_data(session, frame->hd.stream_id),
                    (unsigned)strtoul((const char *)value, NULL, 10));
    }
    return 0;
}

static int on_h2_data(nghttp2_session *session, uint8_t flags UNUSED, int32_t stream,
                      const uint8_t *bytes, size_t len, void *arg UNUSED)
{
    note_body(nghttp2_session_get_stream_user_data(session, stream), bytes, len);
    return 0;
}

static int on_h2_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg UNUSED)
{
    if (frame->hd.type <= NGHTTP2_HEADERS && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0) {
        note_complete(nghttp2_session_get_stream_user_data(session, frame->hd.stream_id));
    }
    return 0;
}

static int on_h2_invalid(nghttp2_session *session UNUSED, const nghttp2_frame *frame UNUSED,
                         int error, void *arg UNUSED)
{
    UNREACHABLE(nghttp2_strerror(error));
}

static int on_h2_close(nghttp2_session *session, int32_t stream, uint32_t error UNUSED,
                       void *arg UNUSED)
{
    end_request(nghttp2_session_get_stream_user_data(session, stream));
    return 0;
}

/* ---- connections ---- */

static void start_http2(struct scripted_client *client)
{
    nghttp2_session_callbacks *callbacks = NULL;
    ASSERT(nghttp2_session_callbacks_new(&callbacks) == 0);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_h2_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_h2_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_h2_frame);
    nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(callbacks, on_h2_invalid);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_h2_close);
    ASSERT(nghttp2_session_client_new(&client->session, callbacks, NULL) == 0);
    nghttp2_session_callbacks_del(callbacks);
    ASSERT(nghttp2_submit_settings(client->session, 0, NULL, 0) == 0);
}

static void open_connection(struct scripted_client *client)
{
    static const llhttp_settings_t settings = {.on_headers_complete = on_h1_head,
                                               .on_body = on_h1_body,
                                               .on_message_complete = on_h1_complete};
    conduit_open(&client->conduit, live_connect(PORT_HTTP));
    llhttp_init(&client->parser, HTTP_RESPONSE, &settings);
    client->parser.data = client;
    if (client - clients >= CLIENTS_HTTP1) {
        start_http2(client);
    }
}

static void close_connection(struct scripted_client *client)
{
    for (struct scripted_request *request; (request = oldest_of(client)) != NULL;) {
        end_request(request);
    }
    nghttp2_session_del(client->session);
    client->session = NULL;
    conduit_reset(&client->conduit);
}

static bool step(struct scripted_client *client)
{
    const char *bytes = NULL;
    ssize_t len = conduit_receive(&client->conduit, "client", &bytes);
    if (len == 0) {
        close_connection(client);
        return true;
    }
    if (len > 0 && client->session == NULL) {
        ASSERT(llhttp_execute(&client->parser, bytes, (size_t)len) == HPE_OK);
    } else if (len > 0) {
        ASSERT(nghttp2_session_mem_recv(client->session, (const void *)bytes, (size_t)len) == len);
    }
    const uint8_t *frame = NULL;
    ssize_t frame_len = 0;
    while (client->session != NULL && !client->conduit.half_closes &&
           (frame_len = nghttp2_session_mem_send(client->session, &frame)) > 0) {
        (void)buf_put(&client->conduit.out, frame, (size_t)frame_len);
    }
    return conduit_send(&client->conduit) || len > 0;
}

bool clients_step(void)
{
    bool is_active = false;
    for (size_t i = 0; i < CLIENTS; i++) {
        is_active |= clients[i].conduit.is_open && step(&clients[i]);
    }
    return is_active;
}

/* ---- requests ---- */

static ssize_t read_h2_body(nghttp2_session *session UNUSED, int32_t stream UNUSED, uint8_t *out,
                            size_t size, uint32_t *flags, nghttp2_data_source *source,
                            void *arg UNUSED)
{
    struct scripted_request *request = source->ptr;
    size_t len = MIN(size, request->released - request->framed);
    memset(out, body_byte(id_of(request)), len);
    request->framed += len;
    if (request->framed == request->kind->body_bytes) {
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    }
    return len > 0 ? (ssize_t)len : NGHTTP2_ERR_DEFERRED;
}

static nghttp2_nv field(const char *name, const char *value)
{
    return (nghttp2_nv){unconst(name), unconst(value), strlen(name), strlen(value), 0};
}

static void send_head(struct scripted_request *request)
{
    const struct request_kind *kind = request->kind;
    struct scripted_client *client = request->client;
    char path[16], length[24];
    (void)snprintf(path, sizeof(path), "/%u", id_of(request));
    (void)snprintf(length, sizeof(length), "%zu", kind->body_bytes);
    if (client->session == NULL) {
        (void)buf_printf(&client->conduit.out, "%s %s HTTP/1.1\r\nHost: %s\r\n%s: %s\r\n\r\n",
                         kind->method, path, kind->host,
                         kind->is_chunked ? "Transfer-Encoding" : "Content-Length",
                         kind->is_chunked ? "chunked" : length);
        return;
    }
    const nghttp2_nv fields[] = {field(":method", kind->method), field(":scheme", "http"),
                                 field(":authority", kind->host), field(":path", path),
                                 field("content-length", length)};
    const nghttp2_data_provider body = {.source.ptr = request, .read_callback = read_h2_body};
    request->stream =
        nghttp2_submit_request(client->session, NULL, fields, ARRAY_LEN(fields) - kind->is_chunked,
                               kind->body_bytes > 0 ? &body : NULL, request);
    ASSERT(request->stream > 0);
}

static void release_body(struct scripted_client *client, struct scripted_request *request,
                         size_t len)
{
    const struct request_kind *kind = request->kind;
    request->released += len;
    if (client->session != NULL) {
        (void)nghttp2_session_resume_data(client->session, request->stream); /* if deferred */
        return;
    }
    conduit_put_body(&client->conduit, id_of(request), len, kind->is_chunked);
    client->owes_body = request->released < kind->body_bytes;
    if (kind->is_chunked && !client->owes_body) {
        (void)buf_puts(&client->conduit.out, "0\r\n\r\n");
    }
}

void client_finish_body(unsigned index)
{
    struct scripted_client *client = &clients[index];
    for (unsigned id = 0; id < request_count && !client->conduit.half_closes; id++) {
        size_t left = requests[id].kind->body_bytes - requests[id].released;
        if (requests[id].client == client && left > 0) {
            release_body(client, &requests[id], left);
            return;
        }
    }
}

/* With HTTP/1.1, a request cannot follow one that had its response before the end of its body. */
static bool can_send(const struct scripted_client *client)
{
    return !client->conduit.half_closes &&
           (client->session == NULL ? !client->owes_body
                                    : nghttp2_session_check_request_allowed(client->session));
}

void client_request(unsigned index, unsigned kind)
{
    struct scripted_client *client = &clients[index];
    if (client->session == NULL) {
        client_finish_body(index);
    }
    if (client->conduit.is_open && !can_send(client)) {
        client_leave(index, LEAVE_RESET);
    }
    ASSERT(request_count < REQUESTS_MAX);
    struct scripted_request *request = &requests[request_count++];
    *request = (struct scripted_request){
        .kind = &kinds[kind], .client = client, .needs_response = !client->conduit.is_open};
    if (!client->conduit.is_open) {
        open_connection(client);
    }
    send_head(request);
    release_body(client, request, kinds[kind].body_bytes / (kinds[kind].pauses ? 2 : 1));
}

void client_leave(unsigned index, enum departure how)
{
    struct scripted_client *client = &clients[index];
    struct scripted_request *oldest = oldest_of(client);
    if (oldest != NULL) {
        oldest->needs_response = false;
    }
    if (how == LEAVE_HALF_CLOSE) {
        client->conduit.half_closes = client->conduit.is_open;
    } else if (how == LEAVE_RESET || client->session == NULL) {
        close_connection(client);
    } else if (oldest != NULL) {
        ASSERT(nghttp2_submit_rst_stream(client->session, 0, oldest->stream, NGHTTP2_CANCEL) == 0);
    }
}

size_t clients_waiting(void)
{
    size_t count = 0;
    for (unsigned id = 0; id < request_count; id++) {
        count += requests[id].client != NULL;
    }
    return count;
}

size_t clients_served(void)
{
    return served;
}

void clients_reset(void)
{
    for (unsigned i = 0; i < CLIENTS; i++) {
        client_leave(i, LEAVE_RESET);
    }
}

void clients_forget(void)
{
    request_count = 0;
}

size_t request_body_bytes(unsigned id)
{
    ASSERT(id < request_count);
    return requests[id].kind->body_bytes;
}
