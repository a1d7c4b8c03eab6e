/*
 * Health probes over HTTP/2; see probe_steps.h.
 */
#include "node/health/probe_steps.h"

#include "node/base/mem.h"
#include "node/http/grpc.h"

#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    INPUT_BYTES_MAX = 4 * CHECK_BODY_SEARCH_BYTES, /* also bounds the acknowledgements to send */
    MESSAGE_PREFIX_BYTES = 5,                      /* compression flag and length */
    SERVICE_TAG = 0x0a,                            /* protobuf field 1, length-delimited */
    STATUS_TAG = 0x08,                             /* protobuf field 1, varint */
    SERVING = 1,
};

struct probe_h2 {
    nghttp2_session *session;
    struct judge *judge;
    struct buf *out;
    struct buf request; /* the unsent part of the gRPC message */
    size_t received;
    uint16_t status;
    enum grpc_status grpc_status;
    enum look_result result;
    char why[LOOK_TEXT_MAX];
};

static bool is_grpc(const struct probe_h2 *probe)
{
    return probe->judge->spec->type == CHECK_GRPC;
}

/* The first result stands. */
static void conclude(struct probe_h2 *probe, enum look_result result, const char *text,
                     const char *detail)
{
    if (probe->result == LOOK_PENDING) {
        probe->result = result;
        (void)snprintf(probe->why, sizeof(probe->why), "%s%s", text, detail);
    }
}

/* HealthCheckResponse has one field, which is omitted when it is UNKNOWN. */
static void evaluate_call(struct probe_h2 *probe)
{
    static const char *const names[] = {"UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"};
    const struct buf *body = &probe->judge->text;
    const uint8_t *at = (const uint8_t *)body->data;
    if (probe->grpc_status != GRPC_OK) {
        conclude(probe, LOOK_STATUS, "gRPC status ", grpc_status_name(probe->grpc_status));
        return;
    }
    if (body->full || body->len < MESSAGE_PREFIX_BYTES || (at[0] | at[1] | at[2]) != 0 ||
        (size_t)at[3] * 256 + at[4] != body->len - MESSAGE_PREFIX_BYTES) {
        conclude(probe, LOOK_PROTOCOL, "malformed gRPC health response", "");
        return;
    }
    at += MESSAGE_PREFIX_BYTES;
    bool is_set = body->len >= MESSAGE_PREFIX_BYTES + 2 && at[0] == STATUS_TAG;
    size_t state = is_set && at[1] < ARRAY_LEN(names) ? at[1] : 0;
    if (state == SERVING) {
        conclude(probe, LOOK_GOOD, "", "");
    } else {
        conclude(probe, LOOK_STATUS, "gRPC health status ", names[state]);
    }
}

/* nghttp2 has validated the field and terminates both strings. */
static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_len, const uint8_t *value, size_t value_len, uint8_t flags,
                     void *arg)
{
    struct probe_h2 *probe = arg;
    (void)session, (void)name_len, (void)flags;
    if (frame->hd.type == NGHTTP2_PUSH_PROMISE) {
        return NGHTTP2_ERR_CALLBACK_FAILURE;
    }
    if (strcmp((const char *)name, ":status") == 0) {
        probe->status = (uint16_t)strtoul((const char *)value, NULL, 10);
    } else if (strcmp((const char *)name, "grpc-status") == 0) {
        probe->grpc_status = grpc_status_parse((const char *)value, value_len);
    }
    return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t id, const uint8_t *bytes,
                   size_t len, void *arg)
{
    struct probe_h2 *probe = arg;
    (void)session, (void)flags, (void)id;
    if (is_grpc(probe)) {
        (void)buf_put(&probe->judge->text, bytes, len); /* evaluate_call tests `full` */
    } else if (probe->result == LOOK_PENDING && probe->judge->in_body) {
        probe->result = judge_content(probe->judge, (const char *)bytes, len, probe->why);
    }
    return 0;
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *arg)
{
    struct probe_h2 *probe = arg;
    (void)session;
    bool is_headers = frame->hd.type == NGHTTP2_HEADERS;
    if (is_headers && probe->result == LOOK_PENDING && !probe->judge->in_body) {
        probe->result = judge_status(probe->judge, probe->status, probe->why);
    }
    if ((is_headers || frame->hd.type == NGHTTP2_DATA) && probe->result == LOOK_PENDING &&
        probe->judge->in_body && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0) {
        if (is_grpc(probe)) {
            evaluate_call(probe);
        } else {
            probe->result = judge_content_end(probe->judge, probe->why);
        }
    }
    return 0;
}

static int on_stream_close(nghttp2_session *session, int32_t id, uint32_t error, void *arg)
{
    (void)session, (void)id;
    conclude(arg, error == NGHTTP2_PROTOCOL_ERROR ? LOOK_PROTOCOL : LOOK_CLOSED,
             "HTTP/2 stream reset: ", nghttp2_http2_strerror(error));
    return 0;
}

static ssize_t read_request(nghttp2_session *session, int32_t id, uint8_t *room, size_t len,
                            uint32_t *flags, nghttp2_data_source *source, void *arg)
{
    struct buf *request = source->ptr;
    (void)session, (void)id, (void)arg;
    len = MIN(len, request->len);
    memcpy(room, request->data, len);
    buf_drop(request, len);
    if (request->len == 0) {
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    }
    return (ssize_t)len;
}

/* Encodes a HealthCheckRequest. The service name is shorter than 16384 bytes. */
static void encode_request(struct buf *out, const char *service)
{
    size_t len = strlen(service);
    size_t key_len = len < 128 ? 2 : 3;
    size_t size = key_len + len;
    const uint8_t prefix[] = {0, 0, 0, (uint8_t)(size >> 8), (uint8_t)size};
    const uint8_t key[] = {SERVICE_TAG, (uint8_t)(len < 128 ? len : len | 128),
                           (uint8_t)(len >> 7)};
    buf_init(out, sizeof(prefix) + size);
    (void)buf_put(out, prefix, sizeof(prefix));
    (void)buf_put(out, key, key_len);
    (void)buf_put(out, service, len);
}

static void submit_request(struct probe_h2 *probe, const char *host)
{
    const struct check_spec *spec = probe->judge->spec;
    nghttp2_nv fields[CHECK_FIELDS_MAX];
    for (size_t i = 0; i < spec->field_count; i++) {
        const char *name = spec->fields[i].name;
        const char *value = spec->fields[i].value != NULL ? spec->fields[i].value : host;
        fields[i] = (nghttp2_nv){unconst(name), unconst(value), strlen(name), strlen(value), 0};
    }
    const nghttp2_data_provider body = {{.ptr = &probe->request}, read_request};
    if (is_grpc(probe)) {
        encode_request(&probe->request, spec->service);
    }
    int32_t id = nghttp2_submit_request(probe->session, NULL, fields, spec->field_count,
                                        is_grpc(probe) ? &body : NULL, NULL);
    ASSERT(id > 0);
}

static void write_frames(struct probe_h2 *probe)
{
    const uint8_t *bytes = NULL;
    ssize_t len = 0;
    while ((len = nghttp2_session_mem_send(probe->session, &bytes)) > 0) {
        (void)buf_put(probe->out, bytes, (size_t)len); /* the callers test `full` */
    }
}

struct probe_h2 *probe_h2_new(struct judge *judge, const char *host, struct buf *out)
{
    struct probe_h2 *probe = mem_new(sizeof(*probe));
    probe->judge = judge;
    probe->out = out;
    probe->grpc_status = GRPC_UNKNOWN;
    nghttp2_session_callbacks *callbacks = NULL;
    int rc = nghttp2_session_callbacks_new(&callbacks);
    ASSERT(rc == 0);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
    rc = nghttp2_session_client_new(&probe->session, callbacks, probe);
    ASSERT(rc == 0);
    nghttp2_session_callbacks_del(callbacks);
    const nghttp2_settings_entry no_push = {NGHTTP2_SETTINGS_ENABLE_PUSH, 0};
    rc = nghttp2_submit_settings(probe->session, NGHTTP2_FLAG_NONE, &no_push, 1);
    ASSERT(rc == 0);
    submit_request(probe, host);
    write_frames(probe);
    return probe;
}

void probe_h2_free(struct probe_h2 *probe)
{
    if (probe != NULL) {
        nghttp2_session_del(probe->session);
        buf_deinit(&probe->request);
        mem_free(probe);
    }
}

enum look_result probe_h2_feed(struct probe_h2 *probe, const char *bytes, size_t len,
                               char why[LOOK_TEXT_MAX])
{
    probe->received += len;
    bool ok = probe->received <= INPUT_BYTES_MAX &&
              nghttp2_session_mem_recv(probe->session, (const uint8_t *)bytes, len) >= 0;
    if (ok) {
        write_frames(probe);
    }
    if (!ok || probe->out->full || nghttp2_session_want_read(probe->session) == 0) {
        conclude(probe, LOOK_PROTOCOL, "no valid HTTP/2 response", "");
    }
    memcpy(why, probe->why, LOOK_TEXT_MAX);
    return probe->result;
}
