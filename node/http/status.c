/*
 * Reason phrases, error responses, dates.
 */
#include "node/http/status.h"

#include <stdio.h>
#include <string.h>
#include <time.h>

const char STATUS_CONTINUE[25 + 1] = "HTTP/1.1 100 Continue\r\n\r\n";

struct row {
    int status;
    const char *reason;
    const char *detail; /* for the reader of an error page; NULL: none */
};

/* In ascending order. */
static const struct row rows[] = {
    {100, "Continue", NULL},
    {101, "Switching Protocols", NULL},
    {103, "Early Hints", NULL},
    {200, "OK", NULL},
    {201, "Created", NULL},
    {202, "Accepted", NULL},
    {203, "Non-Authoritative Information", NULL},
    {204, "No Content", NULL},
    {205, "Reset Content", NULL},
    {206, "Partial Content", NULL},
    {300, "Multiple Choices", NULL},
    {301, "Moved Permanently", NULL},
    {302, "Found", NULL},
    {303, "See Other", NULL},
    {304, "Not Modified", NULL},
    {307, "Temporary Redirect", NULL},
    {308, "Permanent Redirect", NULL},
    {400, "Bad Request", "The request is malformed or could be read in more than one way."},
    {401, "Unauthorized", NULL},
    {403, "Forbidden", NULL},
    {404, "Not Found", "No route serves this host and path."},
    {405, "Method Not Allowed", "This method is not served here."},
    {406, "Not Acceptable", NULL},
    {408, "Request Timeout", "The request did not arrive in time."},
    {409, "Conflict", NULL},
    {410, "Gone", NULL},
    {411, "Length Required", NULL},
    {412, "Precondition Failed", NULL},
    {413, "Content Too Large", "The request body is too large."},
    {414, "URI Too Long", "The request target is too long."},
    {415, "Unsupported Media Type", NULL},
    {416, "Range Not Satisfiable", NULL},
    {417, "Expectation Failed", "The Expect header is not supported."},
    {421, "Misdirected Request", "This host is not served on this connection."},
    {422, "Unprocessable Content", NULL},
    {426, "Upgrade Required", NULL},
    {428, "Precondition Required", NULL},
    {429, "Too Many Requests", "The rate limit was exceeded. Try again later."},
    {431, "Request Header Fields Too Large", "The request headers are too large."},
    {500, "Internal Server Error", "The request could not be handled."},
    {501, "Not Implemented", "The request needs an unsupported feature."},
    {502, "Bad Gateway", "The server behind this address gave no valid response."},
    {503, "Service Unavailable", "No server is available for this request. Try again later."},
    {504, "Gateway Timeout", "The server behind this address did not respond in time."},
    {505, "HTTP Version Not Supported", "This HTTP version is not supported."},
    {507, "Insufficient Storage", NULL},
    {508, "Loop Detected", NULL},
};

static const struct row *find_row(int status)
{
    size_t low = 0, high = ARRAY_LEN(rows);
    while (low < high) {
        size_t mid = (low + high) / 2;
        if (rows[mid].status == status) {
            return &rows[mid];
        }
        if (rows[mid].status < status) {
            low = mid + 1;
        } else {
            high = mid;
        }
    }
    return NULL;
}

const char *status_reason(int status)
{
    static const char *const classes[] = {"Informational", "Success", "Redirection", "Client Error",
                                          "Server Error"};
    const struct row *row = find_row(status);
    if (row != NULL) {
        return row->reason;
    }
    return status >= 100 && status < 600 ? classes[status / 100 - 1] : "Unknown";
}

/* Text that cannot end the element it stands in. */
static void put_escaped(struct buf *out, const char *text)
{
    for (; *text != '\0'; text++) {
        switch (*text) {
        case '<':
            (void)buf_puts(out, "&lt;");
            break;
        case '>':
            (void)buf_puts(out, "&gt;");
            break;
        case '&':
            (void)buf_puts(out, "&amp;");
            break;
        case '"':
            (void)buf_puts(out, "&quot;");
            break;
        default:
            (void)buf_putc(out, *text);
        }
    }
}

static void put_page(struct buf *out, const struct status_answer *answer)
{
    const struct row *row = find_row(answer->status);
    const char *detail = answer->detail;
    if (detail == NULL) {
        detail = row != NULL && row->detail != NULL ? row->detail : "";
    }
    const char *reason = status_reason(answer->status);
    (void)buf_printf(out,
                     "<!DOCTYPE html>\n<html lang=\"en\"><head><title>%d %s</title></head>\n"
                     "<body><h1>%d %s</h1><p>",
                     answer->status, reason, answer->status, reason);
    put_escaped(out, detail);
    (void)buf_puts(out, "</p></body></html>\n");
}

static void render_body(const struct status_answer *answer, struct status_body *body)
{
    body->data = answer->body;
    body->len = answer->body_len;
    if (answer->body != NULL) {
        return;
    }
    struct buf page = {
        .data = body->page, .size = sizeof(body->page), .cap_bytes = STATUS_PAGE_MAX};
    put_page(&page, answer);
    if (page.full) { /* a detail that is no line: do without it */
        buf_reset(&page);
        struct status_answer plain = *answer;
        plain.detail = "";
        put_page(&page, &plain);
    }
    body->data = body->page;
    body->len = page.len;
}

/* Adds a field unless the response brings its own. */
static void add_default(const struct status_answer *answer, struct buf *fields, const char *name,
                        const char *value)
{
    struct http_field own;
    if (!http_fields_find(answer->fields, name, &own)) {
        http_fields_add(fields, name, value);
    }
}

void status_render(const struct status_answer *answer, struct buf *fields,
                   struct status_body *ret_body)
{
    ret_body->data = "";
    ret_body->len = 0;
    if (answer->date != NULL) {
        add_default(answer, fields, "Date", answer->date);
    }
    bool bodiless = answer->status == 204 || answer->status == 304;
    if (!bodiless && (answer->status >= 300 || answer->body != NULL)) {
        bool has_type = answer->body != NULL && answer->content_type != NULL;
        render_body(answer, ret_body);
        add_default(answer, fields, "Content-Type",
                    has_type ? answer->content_type : "text/html; charset=utf-8");
    }
    if (!bodiless) {
        http_fields_add_number(fields, "Content-Length", ret_body->len);
    }
    if (answer->status >= 400) {
        add_default(answer, fields, "Cache-Control", "no-store");
    }
    struct http_fields extra = {answer->extra, answer->extra != NULL ? strlen(answer->extra) : 0};
    for (struct http_field field; http_fields_next(&extra, &field);) {
        if (!http_fields_have(answer->fields, &field)) {
            http_fields_put(fields, &field);
        }
    }
    (void)buf_put(fields, answer->fields.data, answer->fields.len);
    if (answer->is_head) {
        ret_body->len = 0;
    }
}

static int settle(struct buf *out, size_t begin)
{
    if (!out->full) {
        return RC_OK;
    }
    out->len = begin;
    if (out->data != NULL) {
        out->data[begin] = '\0';
    }
    return RC_FULL;
}

int status_put_answer(struct buf *out, const struct status_answer *answer)
{
    size_t begin = out->len;
    struct status_body body;
    (void)buf_printf(out, "HTTP/1.1 %d %s\r\n", answer->status, status_reason(answer->status));
    status_render(answer, out, &body);
    if (answer->end != STATUS_END_KEEP) {
        http_fields_add(out, "Connection",
                        answer->end == STATUS_END_CLOSE ? "close" : "keep-alive");
    }
    (void)buf_puts(out, "\r\n");
    (void)buf_put(out, body.data, body.len);
    return settle(out, begin);
}

const char *http_date_text(struct http_date *cache, uint64_t wall_ms)
{
    static const char days[7][4] = {"Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"};
    static const char months[12][4] = {"Jan", "Feb", "Mar", "Apr", "May", "Jun",
                                       "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"};
    uint64_t second = wall_ms / 1000;
    if (second == cache->second && cache->text[0] != '\0') {
        return cache->text;
    }
    time_t when = (time_t)second;
    struct tm tm = {0};
    (void)gmtime_r(&when, &tm); /* fails only for years that do not fit an int */
    (void)snprintf(cache->text, sizeof(cache->text), "%s, %02d %s %04d %02d:%02d:%02d GMT",
                   days[tm.tm_wday % 7], tm.tm_mday % 100, months[tm.tm_mon % 12],
                   (tm.tm_year + 1900) % 10000, tm.tm_hour % 100, tm.tm_min % 100, tm.tm_sec % 100);
    cache->second = second;
    return cache->text;
}
