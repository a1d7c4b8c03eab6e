/*
 * Route redirect: responds with a Location that is derived from the request.
 */
#include "node/base/mem.h"
#include "node/http/uri_decoded.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/filter/location.h"
#include "node/proxy/filter/policy_keep.h"
#include "node/proxy/filter/rewrite.h"
#include "node/proxy/match/path_match.h"

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    const Skein__Redirect *spec = from->route->redirect;
    if (spec == NULL) {
        return RC_OK;
    }
    struct policy_redirect *config = *ret_config = mem_new(sizeof(*config));
    config->spec = spec;
    if (spec->url != NULL) {
        return template_new(spec->url, TEMPLATE_IN_URL, &config->url, err);
    }
    config->host = rewrite_host_new(spec->host);
    return rewrite_query_new(spec->query, spec->n_query, &config->query, err);
}

static void free_config(void *arg)
{
    struct policy_redirect *config = arg;
    rewrite_query_free(config->query);
    template_free(config->url);
    mem_free(config->host);
    mem_free(config);
}

/* Whether a client that follows this Location would send the same request again. */
static bool is_loop(const struct filter *filter, struct redirect_ask url)
{
    static const Skein__Redirect unchanged = SKEIN__REDIRECT__INIT;
    const struct http_message *request = &filter->request->message;
    struct worker *worker = filter->exchange->worker;
    struct buf *own = &worker->head_out;
    struct http_field location;
    url.path_is_ready = false;
    url.query = request->head->has_query ? request->bytes + request->head->query.off : NULL;
    url.query_len = request->head->query.len;
    buf_reset(own);
    redirect_location(&(struct policy_redirect){.spec = &unchanged}, &url, &worker->value, own);
    return (request->head->method_id == H1_GET || request->head->method_id == H1_HEAD) &&
           http_fields_find(http_fields_of(filter->added), "Location", &location) &&
           location.value_len == own->len && memcmp(location.value, own->data, own->len) == 0;
}

/* Escapes only what would end the URL or the header. */
static void put_url_text(struct buf *out, struct template_value text)
{
    for (size_t i = 0; i < text.len; i++) {
        unsigned char byte = (unsigned char)text.at[i];
        (void)(byte <= ' ' || byte == 0x7f ? buf_printf(out, "%%%02X", byte)
                                           : buf_putc(out, text.at[i]));
    }
}

static void put_group(const struct filter *filter, const struct uri_path *subject, size_t number,
                      bool in_query, struct buf *out)
{
    const char reference[] = {'$', (char)('0' + number), '\0'};
    size_t start = out->len;
    path_expand(filter, subject, reference, out);
    if (in_query && filter->exchange->rule->path_form == PATH_FORM_DECODED) {
        uri_path_escape(out, start, out->len, URI_TEXT_IN_QUERY);
    }
}

static enum reason put_url(const struct filter *filter, struct buf *out)
{
    const struct policy_redirect *config = filter->config;
    struct request_source source = request_source_of(filter);
    struct uri_path subject = {0};
    size_t start = out->len;
    struct location url = location_begin(config->url, out);
    for (size_t i = 0; i < config->url->count; i++) {
        size_t part_start = out->len;
        const struct template_part *part = &config->url->parts[i];
        if (part->var == TEMPLATE_LITERAL) {
            put_url_text(out, (struct template_value){part->text, part->len});
        } else if (part->var == TEMPLATE_GROUP) {
            enum reason reason = subject.at == NULL ? path_subject(filter, &subject) : REASON_NONE;
            if (reason != REASON_NONE) {
                return reason;
            }
            put_group(filter, &subject, part->len,
                      memchr(out->data + start, '?', out->len - start) != NULL, out);
        } else {
            put_url_text(out, request_value(&source, part));
        }
        location_confine(&url, i, part_start);
    }
    location_end(&url);
    return REASON_NONE;
}

static enum reason add_location_from_url(const struct filter *filter)
{
    const struct policy_redirect *config = filter->config;
    const struct http_message *request = &filter->request->message;
    struct buf *out = filter->added;
    size_t mark = http_fields_open(out, "Location");
    size_t start = out->len;
    enum reason reason = put_url(filter, out);
    if (config->spec->keep_query && request->head->has_query && request->head->query.len != 0) {
        (void)buf_putc(out, memchr(out->data + start, '?', out->len - start) != NULL ? '&' : '?');
        (void)buf_put(out, request->bytes + request->head->query.off, request->head->query.len);
    }
    http_fields_close(out, mark);
    return out->full ? REASON_URI_TOO_LONG : reason;
}

static enum reason add_location_from_fields(const struct filter *filter)
{
    const struct policy_redirect *config = filter->config;
    const Skein__Redirect *spec = config->spec;
    struct exchange *exchange = filter->exchange;
    struct template_value path = filter_path(filter);
    struct buf *query = &exchange->worker->head_out;
    buf_reset(query);
    enum reason reason = rewrite_query_put(config->query, filter, query);
    const struct redirect_ask url = {
        .scheme = exchange->secure ? "https" : "http",
        .host = filter->request->message.head->host_name,
        .port = http_host_port(&filter->request->message),
        .rule_path = exchange->rule->path,
        .path = path.at,
        .path_len = path.len,
        .path_is_ready =
            rewrite_uses_pattern(exchange->rule, spec->replace_prefix, spec->replace_path),
        .query = query->len != 0 ? query->data + 1 : NULL,
        .query_len = query->len != 0 ? query->len - 1 : 0,
    };
    if (reason == REASON_NONE && url.path_is_ready) {
        reason = rewrite_pattern(filter, spec->replace_prefix, spec->replace_path,
                                 &exchange->worker->value);
    }
    if (reason != REASON_NONE) {
        return reason;
    }
    size_t mark = http_fields_open(filter->added, "Location");
    redirect_location(config, &url, &exchange->worker->value, filter->added);
    http_fields_close(filter->added, mark);
    if (filter->added->full) {
        return REASON_URI_TOO_LONG;
    }
    if (config->query != NULL && is_loop(filter, url)) {
        FILTER_CAUSE(exchange,
                     "the redirect leads to the requested URL; add a match.query condition");
        return REASON_LOOP;
    }
    return REASON_NONE;
}

static enum reason on_request(struct filter *filter)
{
    const struct policy_redirect *config = filter->config;
    enum reason reason =
        config->url != NULL ? add_location_from_url(filter) : add_location_from_fields(filter);
    if (reason != REASON_NONE) {
        buf_reset(filter->added);
        return reason;
    }
    filter->answer->status = config->spec->has_status ? (uint16_t)config->spec->status : 302;
    return REASON_REDIRECT;
}

FILTER(redirect) = {
    .name = "redirect",
    .compile = compile,
    .free = free_config,
    .on = {[FILTER_REQUEST] = on_request},
};
