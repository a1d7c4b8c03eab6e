/*
 * Sources of values for templates; see policy_keep.h. A kept value is two bytes of length and the
 * value.
 */
#include "node/proxy/filter/policy_keep.h"

#include "node/base/mem.h"
#include "node/base/timesrc.h"
#include "node/proxy/auth/auth.h"
#include "node/proxy/log/tls_info.h"
#include "node/proxy/match/match_values.h"
#include "node/proxy/match/path_match.h"
#include "node/proxy/route/hosts.h"
#include "node/proxy/trace/trace_propagation.h"
#include "node/tls/tls_variables.h"

#include <stdio.h>
#include <strings.h>
#include <time.h>

enum { NOT_KEPT = UINT16_MAX };

static void format_time(enum template_form form, char text[ADDR_TEXT_MAX])
{
    unsigned long long ms = time_wall_ms();
    time_t seconds = (time_t)(ms / 1000);
    struct tm date;
    if (form == TEMPLATE_ISO8601 && gmtime_r(&seconds, &date) != NULL) {
        (void)strftime(text, ADDR_TEXT_MAX, "%Y-%m-%dT%H:%M:%S+00:00", &date);
    } else if (form == TEMPLATE_SECONDS) {
        (void)snprintf(text, ADDR_TEXT_MAX, "%llu.%03llu", ms / 1000, ms % 1000);
    } else {
        (void)snprintf(text, ADDR_TEXT_MAX, "%llu", ms);
    }
}

static bool is_of_request(enum template_var var)
{
    return var == TEMPLATE_HOST || var == TEMPLATE_PATH || var == TEMPLATE_QUERY ||
           var == TEMPLATE_METHOD || var == TEMPLATE_LISTENER_PORT ||
           var == TEMPLATE_REQUEST_HEADER || var == TEMPLATE_REQUEST_LAST_VALUE ||
           var == TEMPLATE_REQUEST_QUERY || var == TEMPLATE_REQUEST_TARGET ||
           var == TEMPLATE_REQUEST_COOKIE || var == TEMPLATE_FORWARDED_FOR ||
           var == TEMPLATE_SERVER_NAME || var == TEMPLATE_MATCH_GROUP ||
           var >= TEMPLATE_CERT_SUBJECT;
}

static bool is_same(const struct template_part *a, const struct template_part *b)
{
    return a->var == b->var && a->form == b->form && a->len == b->len &&
           (a->len == 0 || memcmp(a->text, b->text, a->len) == 0);
}

static int keep_part(struct policy_keeps *keeps, struct template_part *part, struct err_info *err)
{
    part->slot = NOT_KEPT;
    if (!is_of_request(part->var)) {
        return RC_OK;
    }
    size_t slot = 0;
    while (slot < keeps->count && !is_same(&keeps->items[slot], part)) {
        slot++;
    }
    if (slot == keeps->count) {
        if (slot == POLICY_KEEPS_MAX) {
            return err_set(err, RC_INVALID, "responses mention more than %d values of requests",
                           POLICY_KEEPS_MAX);
        }
        keeps->items = mem_grow(keeps->items, slot + 1, sizeof(*keeps->items));
        keeps->items[keeps->count++] = *part;
    }
    part->slot = (uint16_t)slot;
    return RC_OK;
}

int policy_keeps_add(struct policy_keeps *keeps, struct template *value, struct err_info *err)
{
    int rc = RC_OK;
    for (size_t i = 0; value != NULL && i < value->count && rc == RC_OK; i++) {
        rc = keep_part(keeps, &value->parts[i], err);
    }
    return rc;
}

int policy_keeps_init(struct policy_keeps *keeps, struct h1_edits *edits, struct err_info *err)
{
    int rc = RC_OK;
    for (size_t i = 0; i < edits->count && rc == RC_OK; i++) {
        rc = policy_keeps_add(keeps, edits->items[i].value, err);
    }
    return rc;
}

void policy_keeps_deinit(struct policy_keeps *keeps)
{
    MEM_FREE(keeps->items);
    keeps->count = 0;
}

static struct template_value value_of(const char *text, size_t len)
{
    return (struct template_value){.at = text, .len = len};
}

static struct template_value text_value(const char *text)
{
    return value_of(text, strlen(text));
}

/* "shop" of "shop/checkout", or what is behind the slash. */
static struct template_value half(const char *id, bool first)
{
    const char *slash = strchr(id, '/');
    if (slash == NULL) {
        return first ? value_of("", 0) : text_value(id);
    }
    return first ? value_of(id, (size_t)(slash - id)) : text_value(slash + 1);
}

static struct template_value hex_random(struct rng *rng, char text[ADDR_TEXT_MAX])
{
    (void)snprintf(text, ADDR_TEXT_MAX, "%016llx%016llx", (unsigned long long)rng_next(rng),
                   (unsigned long long)rng_next(rng));
    return value_of(text, 32);
}

/* What is known of an exchange at any time. */
static struct template_value exchange_value(const struct exchange *exchange,
                                            const struct template_part *part, struct buf *scratch,
                                            char text[ADDR_TEXT_MAX])
{
    switch ((int)part->var) {
    case TEMPLATE_CLIENT_ADDRESS: {
        struct addr plain = addr_unmapped(&exchange->client_addr);
        if (plain.sa.sa_family != AF_INET && plain.sa.sa_family != AF_INET6) {
            return value_of("unknown", 7);
        }
        return text_value(addr_format_ip(&plain, text));
    }
    case TEMPLATE_CLIENT_PORT:
        if (addr_port(&exchange->client_addr) == 0) {
            return value_of("", 0);
        }
        (void)snprintf(text, ADDR_TEXT_MAX, "%u", (unsigned)addr_port(&exchange->client_addr));
        return text_value(text);
    case TEMPLATE_REQUEST_ID:
        if (exchange->request_id_len == 0) {
            request_id_randomize(unconst(exchange));
        }
        return value_of(exchange->request_id, exchange->request_id_len);
    case TEMPLATE_TRACE_ID:
        if (!exchange_is_traced(exchange)) {
            break;
        }
        trace_id_format(exchange->traced.context.trace_id, TRACE_ID_BYTES, text);
        return value_of(text, (size_t)2 * TRACE_ID_BYTES);
    case TEMPLATE_ROUTE:
        return exchange->rule != NULL ? half(exchange->rule->route->name, false) : value_of("", 0);
    case TEMPLATE_NAMESPACE:
        return exchange->rule != NULL ? half(exchange->rule->route->name, true) : value_of("", 0);
    case TEMPLATE_BACKEND:
        return exchange->backend != NULL ? half(exchange->backend->name, false) : value_of("", 0);
    case TEMPLATE_ENDPOINT:
        return exchange->endpoint != NULL ? text_value(endpoint_text(exchange->endpoint))
                                          : value_of("", 0);
    case TEMPLATE_NODE:
        return text_value(exchange->worker->node_name);
    case TEMPLATE_SCHEME:
        return text_value(exchange->secure ? "https" : "http");
    case TEMPLATE_TIME:
        format_time(part->form, text);
        return text_value(text);
    case TEMPLATE_AUTH_USER:
    case TEMPLATE_AUTH_CLAIM:
    case TEMPLATE_AUTH_HEADER:
        return auth_variable(exchange, part, scratch);
    case TEMPLATE_RANDOM:
        return hex_random(&exchange->worker->io.rng, text);
    default:
        break;
    }
    return value_of("", 0);
}

static struct template_value span_value(const char *bytes, struct h1_span span)
{
    return value_of(bytes + span.off, span.len);
}

static struct template_value certificate_value(const struct request_source *source,
                                               enum template_var var)
{
    struct buf *out = source->scratch;
    buf_reset(out);
    if (source->request->tls != NULL && source->request->tls->engine != NULL) {
        tls_put_variable(source->request->tls->engine, var, out);
    }
    return out->full || out->len == 0 ? value_of("", 0) : value_of(out->data, out->len);
}

/* An identity header has the value that the route's authentication gives it. */
static struct template_value request_header(const struct request_source *source,
                                            const struct template_part *part)
{
    const struct http_message *request = &source->request->message;
    const struct policy *policy = source->exchange->policy;
    struct template_value value = {0};
    if (policy != NULL && policy->auth_id != 0) {
        value = auth_variable(source->exchange, part, source->scratch);
    }
    if (part->var == TEMPLATE_REQUEST_LAST_VALUE) {
        return h1_last_element(
            value.at != NULL ? value
                             : h1_last_line(request->head, request->bytes, part->text, part->len));
    }
    /* :nginx of any header. Unlike a condition, an edit also gets "Connection: keep-alive". */
    if (value.at == NULL && part->form == TEMPLATE_NGINX_HEADER &&
        h1_name_id(part->text, part->len) != H1_CONNECTION) {
        buf_reset(source->scratch);
        value = match_values_nginx_header(request, part->text, part->len, source->scratch);
    } else if (value.at == NULL) {
        value = part->form == TEMPLATE_LAST_LINE
                    ? h1_last_line(request->head, request->bytes, part->text, part->len)
                    : h1_value_named(request->head, request->bytes, part->text, part->len,
                                     source->scratch);
    }
    size_t www = strlen("www.");
    return part->form == TEMPLATE_WITHOUT_WWW && value.len >= www &&
                   strncasecmp(value.at, "www.", www) == 0
               ? value_of(value.at + www, value.len - www)
               : value;
}

/* Empty for a parameter in which any route of the host takes a token or key. */
static struct template_value request_parameter(const struct request_source *source,
                                               const struct template_part *part)
{
    const struct host *host = source->exchange->host;
    struct buf *out = source->scratch;
    buf_reset(out);
    const char *name = match_values_put_parameter(source->request, part, out);
    bool is_secret = rules_have_credential(host != NULL ? &host->rules : NULL,
                                           ROUTE_CREDENTIAL_PARAMETER, name, part->len);
    return is_secret || out->full || out->len == 0 ? value_of("", 0)
                                                   : value_of(out->data, out->len);
}

static struct template_value match_group(const struct request_source *source,
                                         const struct template_part *part)
{
    struct buf *out = source->scratch;
    buf_reset(out);
    match_values_put_group(source->exchange, source->request, part, out);
    return out->full || out->len == 0 ? value_of("", 0) : value_of(out->data, out->len);
}

static struct template_value request_path(const struct request_source *source)
{
    const struct http_message *request = &source->request->message;
    const struct rule *rule = source->exchange->rule;
    if (rule != NULL && rule->path_form == PATH_FORM_DECODED &&
        path_put_decoded(source->exchange, source->request, source->scratch)) {
        return value_of(source->scratch->data, source->scratch->len);
    }
    return request->head->path.len != 0 ? span_value(request->bytes, request->head->path)
                                        : value_of("/", 1);
}

static struct template_value request_target(const struct request_source *source)
{
    const struct h1_head *head = source->request->message.head;
    const char *bytes = source->request->message.bytes;
    struct buf *out = source->scratch;
    buf_reset(out);
    (void)buf_put(out, head->path.len != 0 ? bytes + head->path.off : "/",
                  head->path.len != 0 ? head->path.len : 1);
    if (head->has_query) {
        (void)buf_printf(out, "?%.*s", (int)head->query.len, bytes + head->query.off);
    }
    return out->full ? value_of("", 0) : value_of(out->data, out->len);
}

static struct template_value request_cookie(const struct request_source *source,
                                            const struct template_part *part)
{
    struct buf *out = source->scratch;
    buf_reset(out);
    match_values_put_cookie(source->request, part, out);
    return out->full || out->len == 0 ? value_of("", 0) : value_of(out->data, out->len);
}

/* Always ends with the peer, so a list that does not fit is left out. */
static struct template_value forwarded_for(struct request_source *source)
{
    const struct http_message *request = &source->request->message;
    const struct fwd_peer *peer = source->request->peer;
    const struct template_part client = {.var = TEMPLATE_CLIENT_ADDRESS};
    const struct template_value last =
        source->exchange->client_of_route
            ? exchange_value(source->exchange, &client, source->scratch, source->text)
            : value_of(peer->address, peer->address_len);
    struct buf *out = source->scratch;
    buf_reset(out);
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        const struct h1_field *field = &request->head->fields[i];
        if (field->id == H1_X_FORWARDED_FOR && field->name.len != 0 && !field->hop) {
            (void)buf_put(out, request->bytes + field->value.off, field->value.len);
            (void)buf_puts(out, ", ");
        }
    }
    (void)buf_put(out, last.at, last.len);
    return out->full ? last : value_of(out->data, out->len);
}

struct template_value request_value(void *ctx, const struct template_part *part)
{
    struct request_source *source = ctx;
    const struct h1_head *head = source->request->message.head;
    const char *bytes = source->request->message.bytes;
    switch ((int)part->var) {
    case TEMPLATE_HOST:
        return value_of(head->host_name, head->host_name_len);
    case TEMPLATE_PATH:
        return request_path(source);
    case TEMPLATE_QUERY:
        return head->has_query ? span_value(bytes, head->query) : value_of("", 0);
    case TEMPLATE_REQUEST_TARGET:
        return request_target(source);
    case TEMPLATE_METHOD:
        return span_value(bytes, head->method);
    case TEMPLATE_LISTENER_PORT:
        return value_of(source->request->peer->port, source->request->peer->port_len);
    case TEMPLATE_REQUEST_HEADER:
    case TEMPLATE_REQUEST_LAST_VALUE:
        return request_header(source, part);
    case TEMPLATE_REQUEST_QUERY:
        return request_parameter(source, part);
    case TEMPLATE_REQUEST_COOKIE:
        return request_cookie(source, part);
    case TEMPLATE_SERVER_NAME: {
        const char *name = match_values_server_name(source->exchange, source->request);
        return value_of(name, strlen(name));
    }
    case TEMPLATE_MATCH_GROUP:
        return match_group(source, part);
    case TEMPLATE_FORWARDED_FOR:
        return forwarded_for(source);
    case TEMPLATE_CLIENT_ADDRESS:
        if (!source->exchange->peer_trusted && !source->exchange->client_of_route) {
            /* It is the peer, whose text is at hand. */
            return value_of(source->request->peer->address, source->request->peer->address_len);
        }
        return exchange_value(source->exchange, part, source->scratch, source->text);
    default:
        return part->var >= TEMPLATE_CERT_SUBJECT
                   ? certificate_value(source, part->var)
                   : exchange_value(source->exchange, part, source->scratch, source->text);
    }
}

/* The kept value number slot. */
static struct template_value kept_value(const struct response_source *source, uint16_t slot)
{
    const char *at = source->kept;
    size_t left = source->kept_len;
    for (;; slot--) {
        uint16_t len;
        if (left < sizeof(len)) {
            return value_of("", 0);
        }
        memcpy(&len, at, sizeof(len));
        at += sizeof(len);
        left -= sizeof(len);
        if (len > left) {
            return value_of("", 0);
        }
        if (slot == 0) {
            return value_of(at, len);
        }
        at += len;
        left -= len;
    }
}

struct template_value response_value(void *ctx, const struct template_part *part)
{
    struct response_source *source = ctx;
    if (is_of_request(part->var)) {
        return kept_value(source, part->slot);
    }
    if (part->var == TEMPLATE_RESPONSE_HEADER) {
        return h1_value_named(source->head, source->bytes, part->text, part->len, source->scratch);
    }
    return exchange_value(source->exchange, part, source->scratch, source->text);
}

void policy_keep(const struct policy_keeps *keeps, struct request_source *source, struct buf *out)
{
    for (size_t i = 0; i < keeps->count; i++) {
        struct template_value value = request_value(source, &keeps->items[i]);
        uint16_t len = (uint16_t)MIN(value.len, (size_t)UINT16_MAX); /* of a head, so below */
        (void)buf_put(out, &len, sizeof(len));
        (void)buf_put(out, value.at, len);
    }
}
