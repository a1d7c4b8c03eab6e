/*
 * CORS: fixed lines are made once, the rest depends on the Origin that came; see cors.h.
 */
#include "node/proxy/filter/cors.h"

#include "node/base/ascii.h"
#include "node/base/check.h"
#include "node/base/mem.h"
#include "node/http/h1_edit.h"
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

enum { CORS_LINES_MAX = 32768, CORS_ECHO_MAX = 4096 };

static const char field_prefix[] = "access-control-";

struct cors {
    bool any;
    bool exposes_all; /* each response lists its own fields */
    char *const *origins;
    size_t origin_count;
    char *methods; /* the whole line; NULL: what is asked for */
    char *headers;
    char *fixed;           /* lines of every allowed response: credentials, exposed fields */
    char *fixed_preflight; /* the same, and the age */
};

/* A list of one field with the texts as its value; NULL for an empty list. */
static char *list_line(const char *name, char *const *texts, size_t count)
{
    if (count == 0) {
        return NULL;
    }
    struct buf line;
    buf_init(&line, CORS_LINES_MAX);
    size_t mark = http_fields_open(&line, name);
    for (size_t i = 0; i < count; i++) {
        (void)buf_printf(&line, "%s%s", i != 0 ? ", " : "", texts[i]);
    }
    http_fields_close(&line, mark);
    ASSERT(!line.full); /* validation allows 64 names of 256 bytes */
    return buf_take(&line, NULL);
}

struct cors *cors_new(const Skein__Cors *spec)
{
    struct cors *cors = mem_new(sizeof(*cors));
    for (size_t i = 0; i < spec->n_allow_origins; i++) {
        cors->any = cors->any || strcmp(spec->allow_origins[i], "*") == 0;
    }
    cors->origins = spec->allow_origins;
    cors->origin_count = spec->n_allow_origins;
    cors->methods =
        list_line("Access-Control-Allow-Methods", spec->allow_methods, spec->n_allow_methods);
    cors->headers =
        list_line("Access-Control-Allow-Headers", spec->allow_headers, spec->n_allow_headers);
    const char *credentials =
        spec->allow_credentials ? HTTP_FIELD("Access-Control-Allow-Credentials", "true") : "";
    for (size_t i = 0; i < spec->n_expose_headers; i++) {
        cors->exposes_all = cors->exposes_all || strcmp(spec->expose_headers[i], "**") == 0;
    }
    char *expose = list_line("Access-Control-Expose-Headers", spec->expose_headers,
                             cors->exposes_all ? 0 : spec->n_expose_headers);
    cors->fixed = mem_printf("%s%s", credentials, expose != NULL ? expose : "");
    mem_free(expose);
    unsigned max_age_s = (unsigned)(duration_ms(spec->max_age, 0) / 1000);
    cors->fixed_preflight =
        max_age_s != 0
            ? mem_printf("%s" HTTP_FIELD("Access-Control-Max-Age", "%u"), cors->fixed, max_age_s)
            : mem_strdup(cors->fixed);
    return cors;
}

void cors_free(struct cors *cors)
{
    if (cors == NULL) {
        return;
    }
    mem_free(cors->methods);
    mem_free(cors->headers);
    mem_free(cors->fixed);
    mem_free(cors->fixed_preflight);
    mem_free(cors);
}

#define METHOD_FIELD  "access-control-request-method"
#define HEADERS_FIELD "access-control-request-headers"

bool cors_is_preflight(const struct h1_head *request, const char *bytes)
{
    return request->method_id == H1_OPTIONS && h1_find(request, H1_ORIGIN) != NULL &&
           h1_find_named(request, bytes, METHOD_FIELD, sizeof(METHOD_FIELD) - 1) != NULL;
}

/* Whether the text is one DNS label, or with `several` also a series of them. */
static bool is_labels(const char *text, size_t len, bool several)
{
    bool in_label = false;
    for (size_t i = 0; i < len; i++) {
        if (text[i] == '.' ? !several || !in_label
                           : !isalnum((unsigned char)text[i]) && text[i] != '-' && text[i] != '_') {
            return false;
        }
        in_label = text[i] != '.';
    }
    return in_label;
}

/* As in the host of a route, one star stands for one DNS label and two stand for one or more. */
static bool origin_matches(const char *pattern, const char *origin, size_t len)
{
    size_t before = strcspn(pattern, "*");
    size_t stars = strspn(pattern + before, "*");
    const char *suffix = pattern + before + stars;
    size_t after = strlen(suffix);
    if (len < before + after || strncasecmp(pattern, origin, before) != 0 ||
        strncasecmp(suffix, origin + len - after, after) != 0) {
        return false;
    }
    if (stars == 0) {
        return len == before;
    }
    return strcmp(pattern, "**") == 0 ||
           is_labels(origin + before, len - before - after, stars > 1);
}

/* The Origin when it is one and allowed; len 0: not. */
static struct h1_span allowed_origin(const struct cors *cors, const struct h1_head *request,
                                     const char *bytes)
{
    const struct h1_field *field = h1_find(request, H1_ORIGIN);
    if (field == NULL || h1_find_next(request, field) != NULL) {
        return (struct h1_span){0};
    }
    const char *origin = bytes + field->value.off;
    size_t len = field->value.len;
    for (size_t i = 0; i < cors->origin_count && !cors->any; i++) {
        if (origin_matches(cors->origins[i], origin, len)) {
            return field->value;
        }
    }
    return cors->any ? field->value : (struct h1_span){0};
}

/* True: the origin is allowed, and its line is there. */
static bool put_origin(const struct cors *cors, const struct h1_head *request, const char *bytes,
                       struct buf *lines)
{
    struct h1_span origin = allowed_origin(cors, request, bytes);
    if (origin.len == 0) {
        return false;
    }
    size_t mark = http_fields_open(lines, "Access-Control-Allow-Origin");
    if (cors->any) {
        (void)buf_putc(lines, '*');
    } else {
        (void)buf_put(lines, bytes + origin.off, origin.len);
    }
    http_fields_close(lines, mark);
    return true;
}

/* The configured list, or what was asked for. */
static void put_list(const char *configured, const char *name, const struct h1_field *asked,
                     const char *bytes, struct buf *lines)
{
    if (configured != NULL) {
        (void)buf_puts(lines, configured);
    } else if (asked != NULL && asked->value.len != 0 && asked->value.len <= CORS_ECHO_MAX) {
        http_fields_put(lines, &(const struct http_field){
                                   name, strlen(name), bytes + asked->value.off, asked->value.len});
    }
}

void cors_put_preflight(const struct cors *cors, const struct h1_head *request, const char *bytes,
                        struct buf *lines)
{
    if (put_origin(cors, request, bytes, lines)) {
        put_list(cors->methods, "Access-Control-Allow-Methods",
                 h1_find_named(request, bytes, METHOD_FIELD, sizeof(METHOD_FIELD) - 1), bytes,
                 lines);
        put_list(cors->headers, "Access-Control-Allow-Headers",
                 h1_find_named(request, bytes, HEADERS_FIELD, sizeof(HEADERS_FIELD) - 1), bytes,
                 lines);
        (void)buf_puts(lines, cors->fixed_preflight);
    }
    (void)buf_puts(
        lines, HTTP_FIELD("Vary",
                          "Origin, Access-Control-Request-Method, Access-Control-Request-Headers"));
}

void cors_put(const struct cors *cors, const struct h1_head *request, const char *bytes,
              struct buf *lines)
{
    if (put_origin(cors, request, bytes, lines)) {
        (void)buf_puts(lines, cors->fixed);
    }
    if (!cors->any) {
        (void)buf_puts(lines, HTTP_FIELD("Vary", "Origin"));
    }
}

void cors_drop(struct h1_head *response, const char *bytes, struct buf *lines)
{
    h1_drop_prefix(response, bytes, field_prefix, strlen(field_prefix), lines);
}

/* ---- the filters ---- */

static void append_field(char **lines, const char *name, char *value)
{
    char *line = list_line(name, &value, 1);
    char *longer = mem_printf("%s%s", *lines, line);
    mem_free(line);
    mem_free(*lines);
    *lines = longer;
}

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    struct cors *cors = from->route->cors != NULL ? cors_new(from->route->cors) : NULL;
    const Skein__Sticky *sticky = from->route->sticky;
    if (cors != NULL && sticky != NULL && sticky->header != NULL) {
        /* A script has to read the token and send it back. */
        append_field(&cors->fixed, "Access-Control-Expose-Headers", sticky->header);
        if (cors->headers != NULL) {
            append_field(&cors->headers, "Access-Control-Allow-Headers", sticky->header);
        }
    }
    *ret_config = cors;
    return RC_OK;
}

static void free_config(void *config)
{
    cors_free(config);
}

/* The fields of the response depend on the request, so they are prepared now. */
static enum reason on_request(struct filter *filter)
{
    const struct http_message *request = &filter->request->message;
    cors_put(filter->config, request->head, request->bytes, filter->added);
    return filter_save_added(filter);
}

static void list_name(const char *name, size_t len, struct buf *names)
{
    bool is_hidden =
        ascii_equals_nocase(name, len, "Set-Cookie") ||
        (len > strlen(field_prefix) && strncasecmp(name, field_prefix, strlen(field_prefix)) == 0);
    if (!is_hidden && names->len + len + 2 <= CORS_ECHO_MAX) {
        (void)buf_printf(names, "%s%.*s", names->len != 0 ? ", " : "", (int)len, name);
    }
}

/* A browser takes the star literally if the request has credentials, so this lists the names. */
static void expose_all(const struct filter *filter)
{
    struct buf names;
    buf_init(&names, CORS_ECHO_MAX + 1);
    const struct http_message *response = filter->response;
    for (uint32_t i = 0; response != NULL && i < response->head->field_count; i++) {
        const struct h1_field *field = &response->head->fields[i];
        if (!field->drop && !field->hop) {
            list_name(response->bytes + field->name.off, field->name.len, &names);
        }
    }
    struct http_field field;
    for (struct http_fields rest = http_fields_of(filter->added);
         http_fields_next(&rest, &field);) {
        list_name(field.name, field.name_len, &names);
    }
    if (names.len != 0) {
        http_fields_add(filter->added, "Access-Control-Expose-Headers", names.data);
    }
    buf_deinit(&names);
}

static enum reason add_saved_fields(struct filter *filter)
{
    const struct cors *cors = filter->config;
    struct http_field origin;
    size_t len = 0;
    const char *fields = filter_state(filter, &len);
    if (cors->exposes_all && http_fields_find((struct http_fields){.data = fields, .len = len},
                                              "Access-Control-Allow-Origin", &origin)) {
        expose_all(filter);
    }
    (void)buf_put(filter->added, fields, len);
    return REASON_NONE;
}

static enum reason on_response(struct filter *filter)
{
    cors_drop(filter->response->head, filter->response->bytes, filter->added);
    return add_saved_fields(filter);
}

/* Removes Vary if it only repeats what the policy adds. */
static void remove_vary_origin(struct buf *list)
{
    struct http_field field;
    for (struct http_fields rest = http_fields_of(list); http_fields_next(&rest, &field);) {
        if (http_field_is(&field, "Vary") &&
            !ascii_equals_nocase(field.value, field.value_len, "Origin")) {
            return;
        }
    }
    http_fields_remove(list, "Vary", 4, false);
}

/* An auth service's denial or a fixed response may bring fields of its own. */
static enum reason on_local_response(struct filter *filter)
{
    const struct cors *cors = filter->config;
    if (filter->answer->reason == REASON_PREFLIGHT) {
        return REASON_NONE;
    }
    http_fields_remove(filter->added, field_prefix, strlen(field_prefix), true);
    if (!cors->any) {
        remove_vary_origin(filter->added);
    }
    return add_saved_fields(filter);
}

static enum reason on_preflight(struct filter *filter)
{
    const struct http_message *request = &filter->request->message;
    if (!cors_is_preflight(request->head, request->bytes)) {
        return REASON_NONE;
    }
    cors_put_preflight(filter->config, request->head, request->bytes, filter->added);
    FILTER_CAUSE(filter->exchange, "a CORS preflight, answered by the route's cors");
    return filter->added->full ? REASON_HEADERS_TOO_BIG : REASON_PREFLIGHT;
}

FILTER(cors) = {
    .name = "cors",
    .compile = compile,
    .free = free_config,
    .on = {[FILTER_REFUSAL] = on_request,
           [FILTER_REQUEST] = on_request,
           [FILTER_RESPONSE] = on_response,
           [FILTER_LOCAL_RESPONSE] = on_local_response},
};

/* A row of its own, because access lists apply to preflights. */
FILTER(cors_preflight) = {
    .name = "cors preflight",
    .compile = compile,
    .free = free_config,
    .on = {[FILTER_REQUEST] = on_preflight},
};
