/*
 * Route auth.forward: lets a service such as oauth2-proxy or Authelia decide on each request.
 */
#include "node/base/mem.h"
#include "node/base/url.h"
#include "node/proxy/auth/auth.h"
#include "node/proxy/auth/auth_int.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/exchange/subrequest.h"
#include "node/proxy/filter/headers.h"
#include "node/proxy/filter/location.h"
#include "node/proxy/filter/policy_keep.h"
#include "node/proxy/worker/proxy_int.h"

#include <ctype.h>
#include <stdio.h>
#include <strings.h>

enum { DENIAL_BYTES_MAX = 32768 };

struct forward_auth_config {
    const Skein__ForwardAuth *spec;
    struct proxy_service service;
    char *sign_in;                     /* ends with "rd=" or the like; NULL: a 401 is relayed */
    struct template *sign_in_template; /* of sign_in, if that has variables */
    bool has_parameter;                /* false: sign_in is the whole Location */
    struct h1_edits edits;
};

struct forward_auth_state {
    struct auth_identity identity;
    struct subrequest *subrequest;
};

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    const Skein__ForwardAuth *spec = from->route->auth != NULL ? from->route->auth->forward : NULL;
    if (spec == NULL) {
        return RC_OK;
    }
    struct forward_auth_config *config = mem_new(sizeof(*config));
    config->spec = spec;
    config->service = (struct proxy_service){
        .backend = filter_backend(from, spec->backend),
        .host = spec->host,
        .path = spec->path != NULL ? spec->path : "/",
        .method = spec->method,
        .timeout_ms = (uint32_t)duration_ms(spec->timeout, AUTH_SERVICE_TIMEOUT_MS),
    };
    config->has_parameter = spec->sign_in_parameter == NULL || spec->sign_in_parameter[0] != '\0';
    if (spec->sign_in != NULL && !config->has_parameter) {
        config->sign_in = mem_strdup(spec->sign_in);
    } else if (spec->sign_in != NULL) {
        config->sign_in =
            mem_printf("%s%c%s=", spec->sign_in, strchr(spec->sign_in, '?') != NULL ? '&' : '?',
                       spec->sign_in_parameter != NULL ? spec->sign_in_parameter : "rd");
    }
    *ret_config = config;
    int rc =
        spec->sign_in != NULL && strstr(spec->sign_in, "%{") != NULL
            ? template_new(config->sign_in, TEMPLATE_IN_REQUEST, &config->sign_in_template, err)
            : RC_OK;
    return rc != RC_OK ? rc
                       : request_edits_init(&config->edits, spec->request_headers,
                                            spec->n_request_headers, err);
}

static void free_config(void *arg)
{
    struct forward_auth_config *config = arg;
    header_edits_deinit(&config->edits);
    template_free(config->sign_in_template);
    mem_free(config->sign_in);
    mem_free(config);
}

/* ---- the subrequest ---- */

/* The parts of the request's URL, in worker->value. */
struct original_url {
    const char *whole;
    const char *host; /* ends at target */
    const char *target;
};

/* Uses the canonical host and path, so that the service decides on what was routed. */
static bool build_url(const struct filter *filter, struct original_url *ret_url)
{
    const struct http_message *request = &filter->request->message;
    const struct h1_head *head = request->head;
    struct buf *url = &filter->exchange->worker->value;
    char name[URI_HOST_MAX + 1];
    struct uri_host host;
    if (uri_host_canon(request->bytes + head->host.off, head->host.len, name, &host) != RC_OK) {
        return false;
    }
    buf_reset(url);
    (void)buf_puts(url, filter->exchange->secure ? "https://" : "http://");
    size_t host_at = url->len;
    (void)buf_puts(url, name);
    if (host.port >= 0) {
        (void)buf_printf(url, ":%d", host.port);
    }
    size_t target_at = url->len;
    (void)buf_put(url, head->form == H1_FORM_ASTERISK ? "/" : filter->path->at, filter->path->len);
    if (head->has_query) {
        (void)buf_printf(url, "?%.*s", (int)head->query.len, request->bytes + head->query.off);
    }
    *ret_url = (struct original_url){url->data, url->data + host_at, url->data + target_at};
    return !url->full;
}

static void add_span(struct buf *list, const char *name, const char *value, size_t len)
{
    http_fields_put(list, &(struct http_field){name, strlen(name), value, len});
}

static void describe_request(const struct filter *filter, const struct original_url *url,
                             struct buf *list)
{
    const struct forward_auth_config *config = filter->config;
    const struct h1_head *head = filter->request->message.head;
    const char *bytes = filter->request->message.bytes;
    size_t host_len = (size_t)(url->target - url->host);
    char client[ADDR_TEXT_MAX];
    (void)addr_format_ip(&filter->exchange->client_addr, client);
    if (config->service.host != NULL) {
        http_fields_add(list, "Host", config->service.host);
    } else {
        add_span(list, "Host", url->host, host_len);
    }
    add_span(list, "X-Forwarded-Method", bytes + head->method.off, head->method.len);
    add_span(list, "X-Original-Method", bytes + head->method.off, head->method.len);
    add_span(list, "X-Forwarded-Host", url->host, host_len);
    http_fields_add(list, "X-Forwarded-Proto", filter->exchange->secure ? "https" : "http");
    http_fields_add(list, "X-Forwarded-Uri", url->target);
    http_fields_add(list, "X-Original-URL", url->whole);
    http_fields_add(list, "X-Forwarded-For", client);
    http_fields_add(list, "X-Real-IP", client);
    const struct policy_base *base = filter->exchange->base;
    if (base != NULL && base->request_id_header != NULL) {
        add_span(list, base->request_id_header, filter->exchange->request_id,
                 filter->exchange->request_id_len);
    }
    service_request_copy(filter, &config->edits, list);
}

static bool may_redirect(const struct filter *filter)
{
    const struct forward_auth_config *config = filter->config;
    return !filter->exchange->grpc &&
           (config->spec->sign_in_for == SKEIN__FORWARD_AUTH__SIGN_IN_FOR__All ||
            !request_is_from_script(&filter->request->message));
}

static void on_done(struct subrequest *subrequest)
{
    filter_resume(subrequest->owner);
}

static enum reason send_subrequest(const struct filter *filter, const struct original_url *url)
{
    const struct forward_auth_config *config = filter->config;
    const struct proxy_service *service = &config->service;
    if (service->backend == NULL) {
        return auth_reject(filter, REASON_AUTH_UNAVAILABLE,
                           "the Backend of auth.forward is not active");
    }
    if (filter->exchange->trace != NULL) {
        FILTER_STEP(filter->exchange,
                    "Backend %s must allow the request at %s; explain does not contact it",
                    service->backend->name, service->path);
        if (config->sign_in != NULL) {
            FILTER_STEP(filter->exchange, "if the service responds with 401, this client gets %s",
                        may_redirect(filter) ? "a redirect to signIn" : "401 and no redirect");
        }
        return REASON_NONE;
    }
    struct buf *list = filter->added;
    describe_request(filter, url, list);
    service_request_edit(filter, &config->edits, list);
    struct subrequest *subrequest =
        list->full ? NULL : subrequest_new_get(filter->exchange, service, http_fields_of(list));
    buf_reset(list);
    if (subrequest == NULL) {
        return auth_reject(filter, REASON_AUTH_UNAVAILABLE, "the subrequest loops or is too large");
    }
    const struct forward_auth_state state = {.subrequest = subrequest};
    (void)filter_save(filter, &state, sizeof(state));
    subrequest->on_done = on_done;
    subrequest->owner = filter->exchange;
    subrequest->body.cap_bytes = DENIAL_BYTES_MAX;
    filter_suspend(filter, service->timeout_ms, REASON_AUTH_UNAVAILABLE);
    subrequest_send(subrequest, HTTP_NO_FIELDS);
    return EXCHANGE_SUSPENDED;
}

/* ---- its response ---- */

static void copy_fields(const struct subrequest *from, const char *name, struct buf *to)
{
    struct http_fields rest = http_fields_of(&from->fields);
    struct http_field field;
    while (http_fields_next(&rest, &field)) {
        if (http_field_is(&field, name)) {
            http_fields_put(to, &field);
        }
    }
}

struct sign_in_source {
    struct request_source request;
    const struct subrequest *response;
};

/* Here, %{auth.header.NAME} is a header of the service's 401 response. */
static struct template_value sign_in_value(void *ctx, const struct template_part *part)
{
    struct sign_in_source *source = ctx;
    struct http_field field;
    if (part->var != TEMPLATE_AUTH_HEADER) {
        return request_value(&source->request, part);
    }
    return http_fields_find(http_fields_of(&source->response->fields), part->text, &field)
               ? (struct template_value){field.value, field.value_len}
               : (struct template_value){"", 0};
}

static void add_sign_in(const struct filter *filter, const struct subrequest *response,
                        const struct original_url *url)
{
    const struct forward_auth_config *config = filter->config;
    const char *sign_in = config->sign_in;
    struct buf *list = filter->added;
    size_t mark = http_fields_open(list, "Location");
    if (config->sign_in_template != NULL) {
        struct sign_in_source source = {{.exchange = filter->exchange,
                                         .request = filter->request,
                                         .scratch = &filter->exchange->worker->head_out},
                                        response};
        struct location target = location_begin(config->sign_in_template, list);
        location_render(&target, sign_in_value, &source);
    } else {
        (void)buf_puts(list, sign_in);
    }
    /* A target that starts with two slashes would name another host. */
    bool relative = sign_in[0] == '/' && strspn(url->target, "/\\") == 1;
    const char *back = relative ? url->target : url->whole;
    url_put_encoded(list, back, config->has_parameter ? strlen(back) : 0);
    http_fields_close(list, mark);
}

static enum reason deny(const struct filter *filter, const struct subrequest *response,
                        const struct original_url *url)
{
    const struct forward_auth_config *config = filter->config;
    struct exchange_answer *answer = filter->answer;
    char cause[64];
    (void)snprintf(cause, sizeof(cause), "the auth service responded with %u", response->status);
    if (response->status >= 500) {
        return auth_reject(filter, REASON_AUTH_UNAVAILABLE, cause);
    }
    bool has_sign_in = response->status == 401 && config->sign_in != NULL;
    bool redirects = may_redirect(filter);
    if (has_sign_in && redirects) {
        answer->status = 302;
        add_sign_in(filter, response, url);
        copy_fields(response, "Set-Cookie", filter->added);
        return auth_reject(filter, REASON_UNAUTHORIZED, cause);
    }
    answer->status = !redirects && response->status < 400 ? 401 : response->status;
    if (response->fields.len != 0) {
        (void)buf_put(filter->added, response->fields.data, response->fields.len);
    }
    if (has_sign_in && !filter->exchange->grpc) { /* a script may send its user there */
        http_fields_remove(filter->added, "Location", strlen("Location"), false);
        add_sign_in(filter, response, url);
    }
    if (response->body.len != 0 && !response->body.full) {
        answer->content_type =
            response->content_type != NULL ? response->content_type : "text/plain";
        answer->body = response->body.data;
        answer->body_len = response->body.len;
    }
    if (answer->body == NULL || filter->exchange->grpc) { /* the node writes its own body */
        http_fields_remove(filter->added, "Content-Encoding", strlen("Content-Encoding"), false);
    }
    if (filter->exchange->grpc) {
        http_fields_remove(filter->added, "grpc-status", strlen("grpc-status"), true);
        http_fields_remove(filter->added, "grpc-message", strlen("grpc-message"), false);
    }
    return auth_reject(filter, REASON_UNAUTHORIZED, cause);
}

static bool ends_with_word(const char *name, const char *word)
{
    size_t len = strlen(name);
    size_t skip = len - MIN(len, strlen(word));
    return strcasecmp(name + skip, word) == 0 &&
           (skip == 0 || !isalnum((unsigned char)name[skip - 1]));
}

/* Chooses by name, because other responseHeaders may carry tokens, which must not be logged. */
static void log_user(const struct filter *filter, const struct subrequest *response)
{
    static const char *const words[] = {"user",    "username", "user-name", "login",
                                        "user-id", "userid",   "uid",       "subject",
                                        "sub",     "identity", "principal", "email"};
    const struct forward_auth_config *config = filter->config;
    for (size_t i = 0; i < ARRAY_LEN(words) && filter->exchange->log != NULL; i++) {
        for (size_t j = 0; j < config->spec->n_response_headers; j++) {
            const char *name = config->spec->response_headers[j];
            struct http_field field;
            if (ends_with_word(name, words[i]) &&
                http_fields_find(http_fields_of(&response->fields), name, &field) &&
                field.value_len != 0) {
                access_note_user(filter->exchange, field.value, field.value_len);
                return;
            }
        }
    }
}

static enum reason on_request(struct filter *filter)
{
    struct forward_auth_state *state = filter_state(filter, NULL);
    struct original_url url;
    if (auth_is_exempt(filter)) {
        return REASON_NONE;
    }
    if (!build_url(filter, &url)) {
        return REASON_URI_TOO_LONG;
    }
    if (state == NULL) {
        return send_subrequest(filter, &url);
    }
    const struct subrequest *response = state->subrequest;
    if (response->failure != REASON_NONE) {
        return auth_reject(filter, REASON_AUTH_UNAVAILABLE, reason_row(response->failure)->text);
    }
    if (response->status / 100 != 2) {
        return deny(filter, response, &url);
    }
    const struct forward_auth_config *config = filter->config;
    state->identity.response = response;
    if (config->spec->user_from == NULL) {
        log_user(filter, response);
    }
    return auth_accept(filter);
}

static enum reason on_forward(struct filter *filter)
{
    const struct forward_auth_config *config = filter->config;
    const struct forward_auth_state *state = filter_state(filter, NULL);
    identity_strip_head(filter->exchange, &filter->request->message, true);
    for (size_t i = 0; state != NULL && i < config->spec->n_response_headers; i++) {
        copy_fields(state->subrequest, config->spec->response_headers[i], filter->added);
    }
    return REASON_NONE;
}

/* The service may have refreshed the session. */
static enum reason on_response(struct filter *filter)
{
    const struct forward_auth_state *state = filter_state(filter, NULL);
    if (state != NULL && state->identity.response != NULL) {
        copy_fields(state->subrequest, "Set-Cookie", filter->added);
    }
    return REASON_NONE;
}

static void on_close(void *arg)
{
    const struct forward_auth_state *state = arg;
    subrequest_free(state->subrequest);
}

FILTER(auth_forward) = {
    .name = "auth.forward",
    .compile = compile,
    .free = free_config,
    .on = {[FILTER_REQUEST] = on_request,
           [FILTER_FORWARD] = on_forward,
           [FILTER_RESPONSE] = on_response,
           [FILTER_LOCAL_RESPONSE] = on_response},
    .on_close = on_close,
};
