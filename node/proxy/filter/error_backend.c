/*
 * Route errorBackend: fetches the page for an error of the route from a Backend.
 */
#include "node/base/mem.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/identity.h"
#include "node/proxy/exchange/request_buffer.h"
#include "node/proxy/exchange/subrequest.h"
#include "node/proxy/filter/headers.h"

enum { PAGE_TIMEOUT_MS = 5000, PAGE_BYTES_MAX = 256 << 10 };

struct error_backend_config {
    const Skein__RouteSpec *route;
    struct proxy_service service;
    struct h1_edits edits;
};

struct error_backend_state {
    const struct error_backend_config *config;
    struct exchange *exchange;
    struct request_copy *copy;

    /* Set while the page is fetched. */
    struct subrequest *subrequest;
    struct exchange_answer error; /* its fields are in `fields` */
    struct buf fields;
    struct endpoint *endpoint; /* a reference, because the connection that kept it is closed */
};

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    const Skein__ErrorBackend *spec = from->route->error_backend;
    if (spec == NULL) {
        return RC_OK;
    }
    struct error_backend_config *config = *ret_config = mem_new(sizeof(*config));
    config->route = from->route;
    config->service = (struct proxy_service){
        .backend = filter_backend(from, spec->backend), .path = "/", .timeout_ms = PAGE_TIMEOUT_MS};
    return request_edits_init(&config->edits, spec->request_headers, spec->n_request_headers, err);
}

static void free_config(void *arg)
{
    struct error_backend_config *config = arg;
    header_edits_deinit(&config->edits);
    mem_free(config);
}

static enum reason on_request(struct filter *filter)
{
    const struct error_backend_config *config = filter->config;
    struct exchange *exchange = filter->exchange;
    if (config->service.backend == NULL || exchange->grpc) { /* a gRPC client shows no page */
        return REASON_NONE;
    }
    FILTER_STEP(exchange, "Backend %s serves the pages for the statuses of interceptErrors%s",
                config->service.backend->name,
                config->route->error_backend->local_only ? ", if Skein itself responds" : "");
    const struct error_backend_state state = {
        .config = config, .exchange = exchange, .copy = request_copy_new(filter)};
    (void)filter_save(filter, &state, sizeof(state));
    filter_watch_errors(filter);
    return REASON_NONE;
}

static unsigned status_of(const struct exchange_answer *error)
{
    return error->status != 0 ? error->status : reason_row(error->reason)->status;
}

static bool needs_page(const Skein__RouteSpec *route, const struct exchange_answer *error)
{
    /* A subrequest would add to an overload or a loop. */
    if (error->reason == REASON_OVERLOAD || error->reason == REASON_LOOP ||
        (error->reason == REASON_FIXED_RESPONSE && error->body != NULL)) {
        return false;
    }
    bool listed = false;
    for (size_t i = 0; i < route->n_intercept_errors; i++) {
        listed = listed || route->intercept_errors[i] == status_of(error);
    }
    return listed;
}

static void describe_error(const struct error_backend_state *state, struct buf *list)
{
    const struct filter filter = {.exchange = state->exchange, .request = &state->copy->request};
    struct h1_head *head = filter.request->message.head;
    const char *bytes = filter.request->message.bytes;
    char client[ADDR_TEXT_MAX];
    const struct addr address = addr_unmapped(&state->exchange->client_addr);
    http_fields_put(
        list, &(struct http_field){"Host", strlen("Host"), bytes + head->host.off, head->host.len});
    http_fields_add(list, "X-Forwarded-For", addr_format_ip(&address, client));
    http_fields_add_number(list, "X-Code", status_of(&state->error));
    struct template_value accept =
        h1_value_named(head, bytes, "accept", strlen("accept"), &state->exchange->worker->value);
    if (accept.len != 0) {
        http_fields_put(
            list, &(struct http_field){"X-Format", strlen("X-Format"), accept.at, accept.len});
    }
    size_t mark = http_fields_open(list, "X-Original-URI");
    (void)buf_printf(list, "%s%.*s%s%.*s", head->path.len == 0 ? "/" : "", (int)head->path.len,
                     bytes + head->path.off, head->has_query ? "?" : "",
                     head->has_query ? (int)head->query.len : 0, bytes + head->query.off);
    http_fields_close(list, mark);
    h1_drop_named(head, bytes, "X-Code", strlen("X-Code"));
    h1_drop_named(head, bytes, "X-Format", strlen("X-Format"));
    service_request_copy(&filter, &state->config->edits, list);
    service_request_edit(&filter, &state->config->edits, list);
}

static bool adds_up(const struct http_field *field)
{
    static const char *const names[] = {"Set-Cookie", "WWW-Authenticate", "Vary"};
    bool found = false;
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        found = found || http_field_is(field, names[i]);
    }
    return found;
}

/* The page's headers replace the error's, of which the client still needs the others. */
static void merge_fields(struct buf *fields, struct http_fields page)
{
    struct http_fields rest = page;
    struct http_field field;
    http_fields_remove(fields, "Content-Encoding", strlen("Content-Encoding"), false);
    while (http_fields_next(&rest, &field)) {
        if (!adds_up(&field)) {
            http_fields_remove(fields, field.name, field.name_len, false);
        }
    }
    while (http_fields_next(&page, &field)) {
        http_fields_put(fields, &field);
    }
}

/* Ends the exchange. `page` is NULL if the Backend was not asked. */
static void respond(struct error_backend_state *state, const struct subrequest *page)
{
    struct exchange_answer response = state->error;
    if (page != NULL && page->failure == REASON_NONE && !page->body.full &&
        state->fields.len + page->fields.len <= WORKER_LINES_MAX) {
        merge_fields(&state->fields, http_fields_of(&page->fields));
        response.status = page->status;
        response.content_type = page->content_type != NULL ? page->content_type : "text/plain";
        response.body = page->body.len != 0 ? page->body.data : "";
        response.body_len = page->body.len;
    }
    response.fields = http_fields_of(&state->fields);
    exchange_answer_with(state->exchange, &response);
}

static void on_done(struct subrequest *subrequest)
{
    respond(subrequest->owner, subrequest);
}

static bool on_error(void *arg, const struct exchange_answer *error)
{
    struct error_backend_state *state = arg;
    struct exchange *exchange = state->exchange;
    if (!needs_page(state->config->route, error)) {
        return false;
    }
    state->error = *error;
    buf_init(&state->fields, WORKER_LINES_MAX);
    if (error->fields.len != 0) {
        (void)buf_put(&state->fields, error->fields.data, error->fields.len);
    }
    state->endpoint = exchange->endpoint;
    if (state->endpoint != NULL) {
        endpoint_ref(state->endpoint);
    }
    worker_online(exchange->worker);
    exchange_stop_forwarding(exchange);
    identity_strip_credentials(exchange, &state->copy->request.message);
    struct buf *list = &exchange->worker->lines;
    buf_reset(list);
    describe_error(state, list);
    struct subrequest *subrequest = state->subrequest =
        list->full ? NULL
                   : subrequest_new_get(exchange, &state->config->service, http_fields_of(list));
    if (subrequest == NULL) {
        respond(state, NULL);
        return true;
    }
    subrequest->on_done = on_done;
    subrequest->owner = state;
    subrequest->body.cap_bytes = PAGE_BYTES_MAX;
    subrequest_send(subrequest, HTTP_NO_FIELDS);
    return true;
}

static void on_close(void *arg)
{
    struct error_backend_state *state = arg;
    subrequest_free(state->subrequest);
    endpoint_unref(state->endpoint);
    buf_deinit(&state->fields);
    mem_free(state->copy);
}

FILTER(error_backend) = {
    .name = "errorBackend",
    .compile = compile,
    .free = free_config,
    .on = {[FILTER_REQUEST] = on_request},
    .on_error = on_error,
    .on_close = on_close,
};
