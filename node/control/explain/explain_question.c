/*
 * The question of an explanation: read, checked, and written as the head that a client would send,
 * which the parser of the data plane then judges.
 */
#include "node/control/explain/explain_int.h"

#include "node/base/cidr.h"
#include "node/base/url.h"
#include "node/control/routing/routing_int.h"
#include "node/control/status/status.h"
#include "proto/api.pb-c.h"
#include "proto/codec/json.h"
#include "proto/fault.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { METHOD_MAX = 64 };

static int take_scheme(struct question *question, const char *text, size_t len,
                       struct err_info *err)
{
    static const char *const schemes[] = {"http", "https", "tcp", "udp"};
    for (size_t i = 0; i < ARRAY_LEN(schemes); i++) {
        if (strlen(schemes[i]) == len && strncmp(schemes[i], text, len) == 0) {
            question->scheme = schemes[i];
            return RC_OK;
        }
    }
    return err_set(err, RC_INVALID, "\"%.*s\" is not one of http, https, tcp, udp",
                   (int)MIN(len, (size_t)40), text);
}

static bool names_port(const struct question *question)
{
    return strncmp(question->scheme, "http", strlen("http")) != 0;
}

/* Sets question->address if the text is an IP address. */
static void take_ip(struct question *question, const char *text, size_t len, uint16_t port)
{
    size_t brackets = len > 2 && text[0] == '[' && text[len - 1] == ']';
    struct addr addr;
    if (addr_parse_ip(text + brackets, len - 2 * brackets, &addr) == RC_OK) {
        addr_set_port(&addr, port);
        question->address = addr_unmapped(&addr);
    }
}

static int take_host(struct question *question, const char *text, size_t len, struct err_info *err)
{
    struct uri_host host;
    char *end = NULL;
    if (names_port(question)) {
        const char *colon = memrchr(text, ':', len);
        question->port = colon != NULL ? strtoul(colon + 1, &end, 10) : 0;
        take_ip(question, text, colon != NULL ? (size_t)(colon - text) : 0,
                (uint16_t)question->port);
        return question->port >= 1 && question->port <= UINT16_MAX
                   ? RC_OK
                   : err_set(err, RC_INVALID, "expected the port of a %s, as in %s://:9000",
                             route_kind_of_scheme(question->scheme), question->scheme);
    }
    if (uri_host_canon(text, len, question->host, &host) != RC_OK) {
        return err_set(err, RC_INVALID,
                       "\"%.*s\" is not a host; expected one such as shop.example.com",
                       (int)MIN(len, (size_t)80), text);
    }
    int32_t default_port = strcmp(question->scheme, "https") == 0 ? 443 : 80;
    take_ip(question, question->host, strlen(question->host),
            (uint16_t)(host.port > 0 ? host.port : default_port));
    question->url_port = host.port;
    question->authority = text;
    question->authority_len = len;
    return RC_OK;
}

/* The path as the data plane matches it, and the target with its query. */
static int take_path(struct question *question, const char *text, struct err_info *err)
{
    char scratch[EXPLAIN_PATH_MAX];
    struct uri_path path;
    size_t len = strcspn(text, "?#");
    question->target = text;
    question->target_len = strcspn(text, "#");
    if (question->target_len >= sizeof(scratch)) {
        return err_set(err, RC_INVALID, "the path is longer than %d bytes", EXPLAIN_PATH_MAX - 1);
    }
    if (len == 0) {
        (void)snprintf(question->path, sizeof(question->path), "/");
        return RC_OK;
    }
    bool keep = question->defaults->dot_segments == DOT_SEGMENTS_KEEP;
    if (uri_path_canon(text, len, keep ? URI_DOTS_KEEP : URI_DOTS_REMOVE, scratch, sizeof(scratch),
                       &path) != RC_OK) {
        return err_set(
            err, RC_INVALID,
            "\"%.*s\" is not a valid path: it must start with / and have complete escapes",
            (int)MIN(len, (size_t)80), text);
    }
    question->had_dots = path.had_dots;
    (void)snprintf(question->path, sizeof(question->path), "%.*s", (int)path.len, path.at);
    return RC_OK;
}

static int take_url(struct question *question, const char *url, struct err_info *err)
{
    const struct url_parts parts = url_split(url, strlen(url));
    const char *host = parts.scheme_len != 0 ? parts.authority : url;
    int rc = parts.scheme_len != 0 ? take_scheme(question, url, parts.scheme_len - 1, err) : RC_OK;
    size_t len = strcspn(host, "/?#");
    rc = rc != RC_OK ? rc : take_host(question, host, len, err);
    return rc != RC_OK ? rc : take_path(question, host + len, err);
}

/* Where the request goes. */
static int take_address(struct question *question, struct err_info *err)
{
    const Skein__ExplainQuestion *asked = question->asked;
    if ((asked->url != NULL) == (asked->host != NULL)) {
        return err_set(err, RC_INVALID, "expected either a url or a host");
    }
    if (asked->url != NULL) {
        return asked->path == NULL && asked->scheme == NULL
                   ? take_url(question, asked->url, err)
                   : err_set(err, RC_INVALID,
                             "path and scheme can be used with host, but not with url");
    }
    int rc = asked->scheme != NULL
                 ? take_scheme(question, asked->scheme, strlen(asked->scheme), err)
                 : RC_OK;
    rc = rc != RC_OK ? rc : take_host(question, asked->host, strlen(asked->host), err);
    return rc != RC_OK ? rc : take_path(question, asked->path != NULL ? asked->path : "/", err);
}

/* ---- the head ---- */

/* `field` names the list in errors. */
static int put_headers(struct buf *head, const char *field, char *const *lines, size_t count,
                       struct err_info *err)
{
    if (count > EXPLAIN_HEADERS_MAX) {
        return err_set(err, RC_INVALID, "%s: %zu are too many; the limit is %d", field, count,
                       EXPLAIN_HEADERS_MAX);
    }
    for (size_t i = 0; i < count; i++) {
        size_t len = strcspn(lines[i], ":");
        const char *value = lines[i][len] == ':' ? lines[i] + len + 1 : NULL;
        if (value == NULL || !h1_is_token(lines[i], len) ||
            !h1_is_field_value(value, strlen(value))) {
            return err_set(err, RC_INVALID,
                           "%s[%zu]: \"%.80s\" is not a header; expected \"Name: value\" without "
                           "line ends, as in \"Cookie: a=b\"",
                           field, i, lines[i]);
        }
        (void)buf_printf(head, "%s\r\n", lines[i]);
    }
    return RC_OK;
}

static int put_head(struct question *question, struct err_info *err)
{
    const Skein__ExplainQuestion *asked = question->asked;
    const char *method = asked->method != NULL ? asked->method : "GET";
    if (!h1_is_token(method, strlen(method)) || strlen(method) > METHOD_MAX) {
        return err_set(err, RC_INVALID,
                       "method: \"%.80s\" is invalid; expected at most %d letters, such as GET",
                       method, METHOD_MAX);
    }
    bool is_path = question->target_len != 0 && question->target[0] == '/';
    if (question->target_len == 0 && strcmp(method, "CONNECT") == 0) {
        (void)buf_printf(&question->bytes, "CONNECT %.*s HTTP/1.1\r\n",
                         (int)question->authority_len, question->authority);
    } else {
        (void)buf_printf(&question->bytes, "%s %s%.*s HTTP/1.1\r\n", method, is_path ? "" : "/",
                         (int)question->target_len, question->target);
    }
    int rc = put_headers(&question->bytes, "headers", asked->headers, asked->n_headers, err);
    for (size_t i = 0; i < asked->n_headers; i++) {
        question->names_host |= strncasecmp(asked->headers[i], "Host:", strlen("Host:")) == 0;
    }
    if (!question->names_host) {
        (void)buf_printf(&question->bytes, "Host: %.*s\r\n", (int)question->authority_len,
                         question->authority);
    }
    (void)buf_puts(&question->bytes, "\r\n");
    return rc == RC_OK && question->bytes.full
               ? err_set(err, RC_INVALID, "headers: more than %d bytes altogether",
                         EXPLAIN_HEAD_BYTES_MAX)
               : rc;
}

/* What the parser refuses is no fault of the question: the client would be told. */
static int take_head(struct question *question, struct err_info *err)
{
    const struct h1_limits limits = {
        .head_bytes = question->defaults->header_bytes_max,
        .field_count = question->defaults->header_count_max,
        .target_bytes = question->defaults->uri_bytes_max,
    };
    struct h1_scan scan = {0};
    int rc = put_head(question, err);
    if (rc != RC_OK) {
        return rc;
    }
    h1_head_init(&question->head, question->fields, ARRAY_LEN(question->fields));
    if (h1_parse_request(&scan, question->bytes.data, question->bytes.len, &limits,
                         &question->head) == RC_OK) {
        (void)snprintf(question->host, sizeof(question->host), "%s", question->head.host_name);
    }
    return RC_OK;
}

static int take_response(struct question *question, struct err_info *err)
{
    const Skein__ExplainQuestion *asked = question->asked;
    uint32_t status = asked->has_response_status ? asked->response_status : 200;
    if (!asked->has_response_status && asked->n_response_headers == 0) {
        return RC_OK;
    }
    if (names_port(question)) {
        return err_set(err, RC_INVALID, "responseStatus and responseHeaders do not apply to a %s",
                       route_kind_of_scheme(question->scheme));
    }
    if (status < 200 || status > 599) {
        return err_set(err, RC_INVALID, "responseStatus: %u is not between 200 and 599", status);
    }
    (void)buf_printf(&question->response, "HTTP/1.1 %u \r\n", status);
    int rc = put_headers(&question->response, "responseHeaders", asked->response_headers,
                         asked->n_response_headers, err);
    (void)buf_puts(&question->response, "\r\n");
    return rc == RC_OK && question->response.full
               ? err_set(err, RC_INVALID, "responseHeaders: more than %d bytes altogether",
                         EXPLAIN_HEAD_BYTES_MAX)
               : rc;
}

/* ---- the whole ---- */

static int take_client(struct question *question, struct err_info *err)
{
    const char *client = question->asked->client;
    question->has_client = client != NULL;
    return client == NULL || addr_parse_ip(client, strlen(client), &question->client) == RC_OK
               ? RC_OK
               : err_set(err, RC_INVALID,
                         "client: \"%.80s\" is not an IP address; expected one such as 10.0.0.1",
                         client);
}

static int read_fields(const json_t *json, struct question *question, struct err_info *err)
{
    struct faults faults;
    faults_init(&faults);
    question->asked = (Skein__ExplainQuestion *)(void *)message_from_json(
        &skein__explain_question__descriptor, json, &faults);
    int rc = faults_any(&faults) ? faults_err(&faults, RC_INVALID, err) : RC_OK;
    faults_deinit(&faults);
    return rc;
}

int question_read(const json_t *json, const struct proxy_defaults *defaults,
                  struct question *question, struct err_info *err)
{
    *question = (struct question){.defaults = defaults, .scheme = "http"};
    buf_init(&question->bytes, EXPLAIN_HEAD_BYTES_MAX);
    buf_init(&question->response, EXPLAIN_HEAD_BYTES_MAX);
    int rc = read_fields(json, question, err);
    rc = rc != RC_OK ? rc : take_address(question, err);
    rc = rc != RC_OK ? rc : take_client(question, err);
    rc = rc != RC_OK ? rc : take_response(question, err);
    if (rc == RC_OK && !names_port(question)) {
        return take_head(question, err);
    }
    if (rc == RC_OK && (question->asked->method != NULL || question->asked->n_headers != 0)) {
        return err_set(err, RC_INVALID, "method and headers do not apply to a %s",
                       route_kind_of_scheme(question->scheme));
    }
    return rc;
}

/* Of several Listeners on a port, the oldest. Those on the node's own ports must be named. */
static const struct route_table *listener_on_port(const struct routing *routing, uint32_t port,
                                                  bool tls)
{
    const struct route_table *table =
        routing_own_setting(&routing->tcp, port) == NULL ? routing->tables.by_name : NULL;
    while (table != NULL &&
           (table->port != port || table->address_count == 0 || table_is_https(table) != tls)) {
        table = table->hh.next;
    }
    return table;
}

int question_find_listener(const struct routing *routing, struct question *question,
                           struct err_info *err)
{
    const char *name = question->asked->listener;
    if (name == NULL) {
        bool tls = strcmp(question->scheme, "https") == 0;
        struct address_listener found = {0};
        if (!names_port(question) && question->address.sa.sa_family != AF_UNSPEC) {
            found = listener_of_address(routing, &question->address, NULL);
        }
        if (found.protocol == (tls ? BUILTIN_HTTPS : BUILTIN_HTTP)) {
            question->table = found.table;
        } else if (question->url_port > 0) {
            question->table = listener_on_port(routing, (uint32_t)question->url_port, tls);
        }
        return RC_OK;
    }
    const char *scheme = name;
    if (listener_builtin(name) == 0) {
        question->table = table_find(routing, name);
        if (table_spec(question->table) == NULL) {
            return err_set(err, RC_INVALID, "listener: there is no Listener \"%.80s\"", name);
        }
        scheme = table_is_https(question->table) ? "https" : "http";
    }
    return strcmp(scheme, question->scheme) == 0
               ? RC_OK
               : err_set(err, RC_INVALID, "listener: %.80s needs the scheme %s", name, scheme);
}

void question_deinit(struct question *question)
{
    buf_deinit(&question->bytes);
    buf_deinit(&question->response);
    message_free((ProtobufCMessage *)(void *)question->asked);
    question->asked = NULL;
}
