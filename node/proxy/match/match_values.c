/*
 * The variables that are known while routes are matched; see match_values.h. Unlike the values of
 * header edits, they exist before a route is chosen and are never sent anywhere.
 */
#include "node/proxy/match/match_values.h"

#include "node/base/cidr.h"
#include "node/base/match_budget.h"
#include "node/base/uninitialized.h"
#include "node/http/cookie.h"
#include "node/http/query_edit.h"
#include "node/http/uri.h"
#include "node/proxy/exchange/client_address.h"
#include "node/proxy/exchange/exchange_forward.h"
#include "node/proxy/exchange/tls_client.h"
#include "node/proxy/route/hosts.h"
#include "node/proxy/route/matchers.h"
#include "node/proxy/sticky/affinity.h"
#include "node/tls/tls_variables.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

static void put_span(const struct http_message *request, struct h1_span span, struct buf *out)
{
    (void)buf_put(out, request->bytes + span.off, span.len);
}

static void put_path(const struct http_message *request, struct buf *out)
{
    (void)buf_puts(out, request->head->path.len == 0 ? "/" : "");
    put_span(request, request->head->path, out);
}

static void put_lines(const struct http_message *request, const struct template_part *name,
                      bool with_hop_by_hop, struct buf *out)
{
    const struct h1_head *head = request->head;
    const char *separator = "";
    size_t start = out->len;
    for (uint32_t i = 0; i < head->field_count; i++) {
        const struct h1_field *field = &head->fields[i];
        if (h1_field_is(field, request->bytes, name->text, name->len) &&
            (!field->hop || (with_hop_by_hop && exchange_forwards_field(request, field)))) {
            if (name->form == TEMPLATE_LAST_LINE) {
                out->len = start;
            } else {
                (void)buf_puts(out, separator);
            }
            put_span(request, field->value, out);
            separator = ", ";
        }
    }
}

/* An underscore in the name also stands for a hyphen, as in the name of an nginx variable. */
static bool has_nginx_name(const char *field, const char *name, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        if (tolower((unsigned char)field[i]) != name[i] && (name[i] != '_' || field[i] != '-')) {
            return false;
        }
    }
    return true;
}

struct template_value match_values_nginx_header(const struct http_message *request,
                                                const char *name, size_t len, struct buf *scratch)
{
    const struct h1_head *head = request->head;
    enum h1_name id = h1_name_id(name, len);
    const char *separator = id == H1_COOKIE ? "; " : id == H1_X_FORWARDED_FOR ? ", " : NULL;
    size_t start = scratch->len;
    size_t found = 0;
    for (uint32_t i = 0; i < head->field_count && (found == 0 || separator != NULL); i++) {
        const struct h1_field *field = &head->fields[i];
        if (field->name.len == len && has_nginx_name(request->bytes + field->name.off, name, len) &&
            (!field->hop || exchange_forwards_field(request, field))) {
            (void)buf_puts(scratch, found++ != 0 ? separator : "");
            put_span(request, field->value, scratch);
        }
    }
    if (id == H1_CONNECTION && found == 0 && head->upgrade) { /* a WebSocket over HTTP/2 */
        (void)buf_puts(scratch, "upgrade");
    }
    return (struct template_value){scratch->len != start ? scratch->data + start : "",
                                   scratch->len - start};
}

/* Writes a header in a way that does not depend on whether another node has forwarded it. */
static void put_header(const struct http_message *request, const struct template_part *name,
                       struct buf *out)
{
    const struct h1_head *head = request->head;
    enum h1_name id = h1_name_id(name->text, name->len);
    if (name->form != TEMPLATE_PLAIN && id != H1_HOST && id != H1_CONTENT_LENGTH &&
        id != H1_TRANSFER_ENCODING && (id != H1_TRAILER || head->framing == H1_BODY_CHUNKED)) {
        if (name->form == TEMPLATE_LAST_LINE) {
            put_lines(request, name, true, out);
        } else {
            (void)match_values_nginx_header(request, name->text, name->len, out);
        }
        return;
    }
    switch ((int)id) {
    case H1_HOST:
        put_span(request, head->host, out);
        break;
    case H1_CONNECTION:
        (void)buf_puts(out, head->upgrade ? "upgrade" : "");
        break;
    case H1_UPGRADE:
        put_lines(request, name, head->upgrade, out);
        break;
    case H1_CONTENT_LENGTH:
        if (head->framing == H1_BODY_LENGTH) {
            (void)buf_printf(out, "%llu", (unsigned long long)head->content_length);
        }
        break;
    case H1_TRANSFER_ENCODING:
        (void)buf_puts(out, head->framing == H1_BODY_CHUNKED ? "chunked" : "");
        break;
    case H1_TRAILER:
        if (head->framing == H1_BODY_CHUNKED) {
            put_lines(request, name, false, out);
        }
        break;
    default:
        put_lines(request, name, false, out);
        break;
    }
}

void match_values_put_cookie(const struct exchange_request *request,
                             const struct template_part *part, struct buf *out)
{
    if (part->form == TEMPLATE_PLAIN) {
        (void)affinity_read_cookie(request, part->text, out);
        return;
    }
    const struct h1_head *head = request->message.head;
    bool is_nginx = part->form == TEMPLATE_NGINX_HEADER;
    struct template_value value = {0};
    for (const struct h1_field *field = h1_find(head, H1_COOKIE);
         field != NULL && !(is_nginx && value.at != NULL); field = h1_find_next(head, field)) {
        struct template_value line = {request->message.bytes + field->value.off, field->value.len};
        line = (is_nginx ? foreign_cookie_nginx : foreign_cookie_haproxy)(line, part->text);
        value = line.at != NULL ? line : value;
    }
    if (value.len != 0) {
        (void)buf_put(out, value.at, value.len);
    }
}

static void put_cookie(const struct exchange_request *request, const struct template_part *part,
                       struct buf *out)
{
    const struct h1_field *field = h1_find(request->message.head, H1_COOKIE);
    if (field != NULL && (!field->hop || part->form != TEMPLATE_PLAIN)) {
        match_values_put_cookie(request, part, out);
    }
}

const char *match_values_put_parameter(const struct exchange_request *request,
                                       const struct template_part *part, struct buf *out)
{
    const struct h1_head *head = request->message.head;
    const char *query = request->message.bytes + head->query.off;
    size_t len = head->has_query ? head->query.len : 0;
    if (part->form == TEMPLATE_PLAIN) {
        query_put_value(out, query, len, part->text);
        return part->text;
    }
    for (size_t at = 0, end = 0; at < len; at = end + 1) {
        const char *next = memchr(query + at, '&', len - at);
        end = next != NULL ? (size_t)(next - query) : len;
        if (end - at > part->len && query[at + part->len] == '=' &&
            strncasecmp(query + at, part->text, part->len) == 0) {
            (void)buf_put(out, query + at + part->len + 1, end - at - part->len - 1);
            return query + at;
        }
    }
    return part->text;
}

const char *match_values_server_name(const struct exchange *exchange,
                                     const struct exchange_request *request)
{
    if (request->tls == NULL) {
        return "";
    }
    bool is_dry_run = exchange->trace != NULL || request->tls->engine == NULL;
    return is_dry_run ? request->message.head->host_name : request->tls->server_name;
}

static void put_client(const struct exchange *exchange, struct buf *out)
{
    char text[ADDR_TEXT_MAX];
    struct addr client = addr_unmapped(&exchange->client_addr);
    if (client.sa.sa_family == AF_INET || client.sa.sa_family == AF_INET6) {
        (void)buf_puts(out, addr_format_ip(&client, text));
    }
}

static void put_part(const struct exchange *exchange, const struct exchange_request *request,
                     const struct template_part *part, struct buf *out)
{
    const struct http_message *message = &request->message;
    const struct h1_head *head = message->head;
    struct h1_span query = head->has_query ? head->query : (struct h1_span){0};
    bool secure = exchange->secure || request->peer->secure || request->tls != NULL;
    switch ((int)part->var) {
    case TEMPLATE_LITERAL:
        (void)buf_put(out, part->text, part->len);
        break;
    case TEMPLATE_PATH:
        put_path(message, out);
        break;
    case TEMPLATE_REQUEST_TARGET:
        put_path(message, out);
        (void)buf_puts(out, head->has_query ? "?" : "");
        put_span(message, query, out);
        break;
    case TEMPLATE_QUERY:
        put_span(message, query, out);
        break;
    case TEMPLATE_HOST:
        (void)buf_put(out, head->host_name, head->host_name_len);
        break;
    case TEMPLATE_METHOD:
        put_span(message, head->method, out);
        break;
    case TEMPLATE_SCHEME:
        (void)buf_puts(out, secure ? "https" : "http");
        break;
    case TEMPLATE_CLIENT_ADDRESS:
        put_client(exchange, out);
        out->full = out->full || client_address_is_unreadable(&exchange->client_addr, request);
        break;
    case TEMPLATE_LISTENER_PORT:
        (void)buf_put(out, request->peer->port, request->peer->port_len);
        break;
    case TEMPLATE_REQUEST_HEADER:
        put_header(message, part, out);
        break;
    case TEMPLATE_REQUEST_QUERY:
        (void)match_values_put_parameter(request, part, out);
        break;
    case TEMPLATE_REQUEST_COOKIE:
        put_cookie(request, part, out);
        break;
    case TEMPLATE_SERVER_NAME:
        (void)buf_puts(out, match_values_server_name(exchange, request));
        break;
    case TEMPLATE_CERT_VERIFY:
    case TEMPLATE_CERT_PRESENTED_SUBJECT:
    case TEMPLATE_CERT_PRESENTED_ISSUER:
        if (request->tls != NULL && request->tls->engine != NULL) { /* a dry run has no engine */
            tls_put_variable(request->tls->engine, part->var, out);
        }
        break;
    default:
        out->full = true;
        break;
    }
}

void match_values_render(const struct exchange *exchange, const struct exchange_request *request,
                         const struct template *template, const struct uri_path *decoded,
                         struct buf *out)
{
    out->full = out->full || template == NULL;
    for (size_t i = 0; !out->full && i < template->count; i++) {
        if (decoded != NULL && template->parts[i].var == TEMPLATE_PATH) {
            (void)buf_put(out, decoded->at, decoded->len);
        } else {
            put_part(exchange, request, &template->parts[i], out);
        }
    }
}

void match_values_put_group(const struct exchange *exchange, const struct exchange_request *request,
                            const struct template_part *part, struct buf *out)
{
    size_t index = 0;
    size_t group = 0;
    if (exchange->rule == NULL || !exchange->rule->has_matcher || exchange->lacks_group ||
        !template_match_group(part->text, part->len, &index, &group)) {
        return;
    }
    const struct matcher *matcher =
        matchers_find(rules_matchers(&exchange->host->rules), exchange->rule);
    for (size_t i = 0; i < matcher->condition_count; i++) {
        const struct match_condition *condition = &matcher->conditions[i];
        if (condition->spec.source != PROXY_IN_TEMPLATE || index-- != 0) {
            continue;
        }
        char text[WORKER_SCRATCH_BYTES + 1] UNINITIALIZED;
        struct buf subject = {.data = text, .size = sizeof(text), .cap_bytes = sizeof(text) - 1};
        const char reference[] = {'$', (char)('0' + group), '\0'};
        struct regex_scratch **scratch = &exchange->worker->value_regex;
        struct exchange *metered = unconst(exchange);
        match_budget_begin(matcher->route, exchange->match_us);
        match_values_render(exchange, request, condition->text, NULL, &subject);
        enum match_result result =
            subject.full ? MATCH_NO : regex_match(condition->regex, text, subject.len, scratch);
        metered->match_us = match_budget_end();
        metered->lacks_group = result == MATCH_UNDECIDED;
        if (result == MATCH_YES) {
            regex_expand(*scratch, text, reference, out);
        }
        return;
    }
}
