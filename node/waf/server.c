/*
 * Reads checks within one memory budget, passes them to the pool, and writes and logs the verdicts.
 */
#include "node/waf/server.h"

#include "node/base/ascii.h"
#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/http/status.h"
#include "node/net/listener.h"
#include "node/waf/request.h"

#include <stdio.h>
#include <string.h>
#include <utlist.h>

enum {
    CONNECTIONS_MAX = 8192,
    HEAD_BYTES_MAX = 4096,
    FIELDS_MAX = 64,
    BUDGET_BYTES = 128 << 20,
    CHARGE_MIN = 64 << 10, /* so the budget also limits the number of checks, to 2,048 */
    IDLE_MS = 120000,
    READ_MS = 10000,
    LINGER_MS = 1000,
    TIMEOUT_MS_MAX = 60000,
};

enum connection_state { READING_HEAD, READING_BODY, CHECKING, FINISHED };

struct waf_connection {
    struct waf_server *server;
    struct stream *stream;
    enum connection_state state;
    bool keep_alive;
    bool is_head;
    struct buf head;
    struct h1_scan scan;
    struct waf_check check;
    uint32_t received;
    struct {
        char tenant[WAF_TENANT_MAX + 1], id[64], client[ADDR_TEXT_MAX], host[100], path[160];
        bool detect_only;
    } log;
    struct waf_connection *prev, *next;
};

static void release_check(struct waf_connection *connection)
{
    waf_pool_cancel(connection->server->pool, &connection->check);
    connection->server->charged -= connection->check.charge;
    connection->check.charge = 0;
    MEM_FREE(connection->check.message);
}

static void respond(struct waf_connection *connection, int status, const char *type,
                    const void *body, size_t len)
{
    bool keep = connection->keep_alive && connection->server->listener != NULL;
    struct status_answer answer = {.status = status,
                                   .end = keep ? STATUS_END_KEEP : STATUS_END_CLOSE,
                                   .is_head = connection->is_head,
                                   .body = body,
                                   .body_len = len,
                                   .content_type = type};
    struct buf out;
    buf_init(&out, STATUS_PAGE_MAX);
    bool sent = status_put_answer(&out, &answer) == RC_OK &&
                stream_write(connection->stream, out.data, out.len) == RC_OK;
    buf_deinit(&out);
    release_check(connection);
    buf_reset(&connection->head);
    connection->scan = (struct h1_scan){0};
    connection->state = keep && sent ? READING_HEAD : FINISHED;
    if (connection->state == READING_HEAD) {
        stream_deadline(connection->stream, IDLE_MS);
    } else {
        stream_finish(connection->stream, LINGER_MS);
    }
}

static void respond_text(struct waf_connection *connection, int status, const char *text)
{
    char *line = mem_printf("%s\n", text);
    respond(connection, status, "text/plain", line, strlen(line));
    mem_free(line);
}

static void fail_check(struct waf_connection *connection, int status, const char *reason)
{
    uint32_t suppressed;
    if (log_limit_pass(&connection->server->failures, 10, &suppressed)) {
        log_warn("no verdict", "status=%d namespace=%s request_id=%s suppressed=%u error=\"%s\"",
                 status, connection->log.tenant, connection->log.id, suppressed, reason);
    }
    respond_text(connection, status, reason);
}

#define MATCH_FORMAT                                                                               \
    "rule=%u action=%s namespace=%s request_id=%s client=%s host=%s path=%s variable=\"%.159s\" "  \
    "message=\"%.159s\""

static void log_match(const struct waf_connection *connection, const struct waf_match *match,
                      bool is_denied)
{
    const char *action = !is_denied ? "pass" : connection->log.detect_only ? "detect" : "deny";
    bool with_data = connection->server->pool->options->log_data;
    log_info("rule matched", with_data ? MATCH_FORMAT " data=\"%.199s\"" : MATCH_FORMAT "%.0s",
             match->rule, action, connection->log.tenant, connection->log.id,
             connection->log.client, connection->log.host, connection->log.path, match->variable,
             match->message, match->data);
}

static void on_done(struct waf_check *check, const struct waf_result *result, int status,
                    const char *reason)
{
    struct waf_connection *connection = CONTAINER_OF(check, struct waf_connection, check);
    if (result == NULL) {
        fail_check(connection, status, reason);
        return;
    }
    uint32_t rules[WAF_MATCHES_MAX];
    Skein__Waf__WafVerdict verdict = SKEIN__WAF__WAF_VERDICT__INIT;
    verdict.has_action = true;
    verdict.action = result->status != 0 ? SKEIN__WAF__WAF_VERDICT__ACTION__Deny
                                         : SKEIN__WAF__WAF_VERDICT__ACTION__Pass;
    verdict.has_status = result->status != 0;
    verdict.status = result->status;
    verdict.rules = rules;
    verdict.n_rules = result->count;
    for (size_t i = 0; i < result->count; i++) {
        rules[i] = result->matches[i].rule;
        log_match(connection, &result->matches[i], result->status != 0);
    }
    uint8_t packed[8 * (WAF_MATCHES_MAX + 2)];
    respond(connection, 200, "application/x-protobuf", packed,
            skein__waf__waf_verdict__pack(&verdict, packed));
}

/* Copies text for the log as one printable word. It ends before a query, which may have secrets. */
static void copy_word(char *out, size_t size, const void *text, size_t len)
{
    const char *bytes = text;
    size_t i = 0;
    for (; i < MIN(len, size - 1) && bytes[i] != '?'; i++) {
        out[i] = (char)(bytes[i] > ' ' && bytes[i] <= '~' && bytes[i] != '"' ? bytes[i] : '_');
    }
    (void)snprintf(out + i, size - i, "%s", i == 0 ? "-" : "");
}

#define COPY_STRING(out, text) copy_word(out, sizeof(out), text, (text) != NULL ? strlen(text) : 0)

static void submit(struct waf_connection *connection)
{
    struct waf_check *check = &connection->check;
    struct err_info err = {0};
    Skein__Waf__WafRequest *request = waf_request_unpack(check->message, check->len, &err);
    if (request == NULL) {
        fail_check(connection, 400, err.text);
        return;
    }
    COPY_STRING(connection->log.tenant, request->tenant);
    COPY_STRING(connection->log.id, request->request_id);
    COPY_STRING(connection->log.client, request->client_ip);
    copy_word(connection->log.path, sizeof(connection->log.path), request->target.data,
              request->target.len);
    for (size_t i = 0; i < request->n_headers; i++) {
        const Skein__Waf__WafHeader *header = request->headers[i];
        if (header->name.len == 4 && strncasecmp((char *)header->name.data, "host", 4) == 0) {
            copy_word(connection->log.host, sizeof(connection->log.host), header->value.data,
                      header->value.len);
        }
    }
    connection->log.detect_only = request->detect_only;
    uint32_t timeout_ms = request->timeout_ms != 0 ? request->timeout_ms : TIMEOUT_MS_MAX;
    check->deadline_ms = time_mono_ms() + MIN(timeout_ms, (uint32_t)TIMEOUT_MS_MAX);
    waf_request_free(request);
    connection->state = CHECKING;
    stream_deadline(connection->stream, 0);
    waf_pool_submit(connection->server->pool, check, connection->log.tenant);
}

static void read_body(struct waf_connection *connection, const void *bytes, size_t len)
{
    size_t wanted = connection->check.len - connection->received;
    connection->keep_alive &= len <= wanted; /* pipelining is not supported */
    memcpy(connection->check.message + connection->received, bytes, MIN(len, wanted));
    connection->received += (uint32_t)MIN(len, wanted);
    if (len >= wanted) {
        submit(connection);
    }
}

/* Makes room at the expense of the tenant with the largest queue. */
static bool reserve(struct waf_connection *connection, uint32_t len)
{
    struct waf_server *server = connection->server;
    size_t charge = MAX(len, (size_t)CHARGE_MIN);
    while (server->charged + charge > BUDGET_BYTES) {
        struct waf_check *victim = waf_queue_victim(&server->pool->queue, charge);
        if (victim == NULL) {
            return false;
        }
        on_done(victim, NULL, 503, "the queue is full");
    }
    server->charged += charge;
    connection->check = (struct waf_check){
        .message = try_mem((size_t)len + 1), .len = len, .charge = charge, .on_done = on_done};
    connection->received = 0;
    return connection->check.message != NULL;
}

static bool has_path(const struct waf_connection *connection, const struct h1_head *head,
                     const char *path)
{
    return ascii_equals(connection->head.data + head->path.off, head->path.len, path);
}

/* `rest` is what has arrived after the head. */
static void route(struct waf_connection *connection, const struct h1_head *head, const void *rest,
                  size_t len)
{
    bool can_keep = head->keep_alive && head->minor == 1;
    connection->is_head = head->method_id == H1_HEAD;
    connection->keep_alive = can_keep && head->framing == H1_BODY_NONE && len == 0;
    connection->log.tenant[0] = connection->log.id[0] = connection->log.host[0] = '\0';
    if (has_path(connection, head, "/healthz") &&
        (head->method_id == H1_GET || connection->is_head)) {
        respond_text(connection, 200, "ok");
    } else if (!has_path(connection, head, "/v1/check") || head->method_id != H1_POST) {
        respond_text(connection, 404, "skein-waf serves POST /v1/check and GET /healthz");
    } else if (head->framing != H1_BODY_LENGTH) {
        fail_check(connection, 411, "a check needs Content-Length");
    } else if (head->content_length > WAF_REQUEST_BYTES_MAX) {
        fail_check(connection, 413, "a check is limited to 17 MiB");
    } else if (!reserve(connection, (uint32_t)head->content_length)) {
        fail_check(connection, 503, "the queue is full");
    } else {
        connection->keep_alive = can_keep;
        connection->state = READING_BODY;
        read_body(connection, rest, len);
    }
}

static void read_head(struct waf_connection *connection, const uint8_t *bytes, size_t len)
{
    static const struct h1_limits limits = {HEAD_BYTES_MAX, FIELDS_MAX, HEAD_BYTES_MAX};
    struct buf *text = &connection->head;
    size_t before = text->len;
    if (before == 0) {
        stream_deadline(connection->stream, READ_MS);
    }
    buf_put(text, bytes, MIN(len, text->cap_bytes - before));
    struct h1_field fields[FIELDS_MAX];
    struct h1_head head;
    h1_head_init(&head, fields, FIELDS_MAX);
    int rc = h1_parse_request(&connection->scan, text->data, text->len, &limits, &head);
    if (rc == RC_OK) {
        route(connection, &head, bytes + (head.len - before), len - (head.len - before));
    } else if (rc != RC_AGAIN) {
        connection->keep_alive = connection->is_head = false;
        respond_text(connection, h1_fault_status(head.fault), h1_fault_text(head.fault));
    }
}

static void on_data(void *owner, const uint8_t *bytes, size_t len)
{
    struct waf_connection *connection = owner;
    if (connection->state == READING_HEAD) {
        read_head(connection, bytes, len);
    } else if (connection->state == READING_BODY) {
        read_body(connection, bytes, len);
    } else {
        connection->keep_alive = false;
    }
}

static void on_closed(void *owner, UNUSED enum stream_reason reason, UNUSED const char *text)
{
    struct waf_connection *connection = owner;
    struct waf_server *server = connection->server;
    release_check(connection);
    buf_deinit(&connection->head);
    DL_DELETE(server->connections, connection);
    mem_free(connection);
    if (server->listener == NULL && server->connections == NULL) {
        server->on_stopped(server);
    }
}

static void on_accept(void *owner, struct stream *stream)
{
    static const struct stream_ops ops = {
        .on_data = on_data, .on_closed = on_closed, .write_cap_bytes = STATUS_PAGE_MAX};
    struct waf_connection *connection = mem_new(sizeof(*connection));
    connection->server = owner;
    connection->stream = stream;
    buf_init(&connection->head, HEAD_BYTES_MAX + 1);
    DL_APPEND(connection->server->connections, connection);
    stream_adopt(stream, &ops, connection);
    stream_deadline(stream, READ_MS);
}

int waf_server_start(struct waf_server *server, struct err_info *err)
{
    struct listener_config config = {
        .streams_max = CONNECTIONS_MAX, .backlog = 4096, .on_accept = on_accept, .owner = server};
    return listener_open_tcp(server->pool->loop, &server->pool->options->listen, &config,
                             &server->listener, err);
}

void waf_server_stop(struct waf_server *server)
{
    listener_close(server->listener, NULL, NULL);
    server->listener = NULL;
    struct waf_connection *connection;
    DL_FOREACH (server->connections, connection) {
        if (connection->state == READING_HEAD && connection->head.len == 0) {
            stream_close(connection->stream, STREAM_SHUTDOWN, NULL);
        }
    }
    if (server->connections == NULL) {
        server->on_stopped(server);
    }
}
