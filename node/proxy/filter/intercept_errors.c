/*
 * Route interceptErrors: replaces an endpoint's error response by the error page for its status.
 */
#include "node/proxy/exchange/filter.h"
#include "node/proxy/exchange/filter_table.h"

#include <strings.h>

static int compile(const struct filter_source *from, void **ret_config, struct err_info *err)
{
    (void)err;
    const Skein__RouteSpec *spec = from->route;
    bool local_only = spec->error_backend != NULL && spec->error_backend->local_only;
    *ret_config = spec->n_intercept_errors != 0 && !local_only ? unconst(spec) : NULL;
    return RC_OK;
}

static enum reason on_request(struct filter *filter)
{
    const Skein__RouteSpec *spec = filter->config;
    struct buf *list = &filter->exchange->worker->value;
    if (filter->exchange->trace != NULL) {
        buf_reset(list);
        for (size_t i = 0; i < spec->n_intercept_errors; i++) {
            (void)buf_printf(list, "%s%u", i != 0 ? ", " : "", spec->intercept_errors[i]);
        }
        FILTER_STEP(filter->exchange, "an error page replaces responses with status %s",
                    list->data);
    }
    return REASON_NONE;
}

/* The client needs these to act on the status. The other headers describe the replaced content. */
static bool is_kept(const struct http_field *field)
{
    static const char cors[] = "Access-Control-";
    static const char *const names[] = {"WWW-Authenticate", "Retry-After", "Allow",
                                        "Content-Range",    "Set-Cookie",  "Vary"};
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        if (http_field_is(field, names[i])) {
            return true;
        }
    }
    return field->name_len > strlen(cors) && strncasecmp(field->name, cors, strlen(cors)) == 0;
}

static enum reason on_response(struct filter *filter)
{
    const Skein__RouteSpec *spec = filter->config;
    const struct h1_head *head = filter->response->head;
    const char *bytes = filter->response->bytes;
    bool listed = false;
    for (size_t i = 0; i < spec->n_intercept_errors; i++) {
        listed = listed || spec->intercept_errors[i] == head->status;
    }
    /* A gRPC client shows no page, and the next step of an NTLM login needs this connection. */
    if (!listed || filter->exchange->grpc || filter->exchange->authenticates) {
        return REASON_NONE;
    }
    for (uint32_t i = 0; i < head->field_count; i++) {
        const struct h1_field *at = &head->fields[i];
        const struct http_field field = http_field_of(at, bytes);
        if (!at->hop && is_kept(&field)) {
            http_fields_put(filter->added, &field);
        }
    }
    filter->answer->status = head->status;
    filter->answer->fields = http_fields_of(filter->added);
    return REASON_INTERCEPTED;
}

FILTER(intercept_errors) = {
    .name = "interceptErrors",
    .compile = compile,
    .on = {[FILTER_REQUEST] = on_request, [FILTER_RESPONSE] = on_response},
};
