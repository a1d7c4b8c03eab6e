/*
 * headers of a route and of Settings: edits request and response headers. Each of the four lists is
 * a filter of its own, because a route's edits add to those of Settings instead of replacing them.
 * Two further filters save the request's values early, for `always` edits of a rejection.
 * The last two filters remove request headers by rule: dropUnusualHeaders and upgrades.
 */
#include "node/proxy/filter/headers.h"

#include "node/base/mem.h"
#include "node/base/shared_value.h"
#include "node/http/fwd_chain.h"
#include "node/proxy/exchange/filter_table.h"
#include "node/proxy/filter/policy_keep.h"
#include "proto/header_names.h"
#include "proto/header_secrets.h"

#include <stdlib.h>
#include <strings.h>

struct headers_config {
    struct h1_edits edits;
    struct policy_keeps keeps; /* the request values that response edits use */
    struct h1_edits *chain;    /* the edit of FWD_KEEP_CHAIN, if Settings edit the same header */
};

static struct h1_edit header_edit_of(const Skein__HeaderAction *from)
{
    static const uint8_t actions[] = {
        [SKEIN__HEADER_ACTION__ACTION__Set] = H1_EDIT_SET,
        [SKEIN__HEADER_ACTION__ACTION__Add] = H1_EDIT_ADD,
        [SKEIN__HEADER_ACTION__ACTION__Delete] = H1_EDIT_DELETE,
        [SKEIN__HEADER_ACTION__ACTION__SetIfAbsent] = H1_EDIT_SET_IF_ABSENT,
        [SKEIN__HEADER_ACTION__ACTION__Replace] = H1_EDIT_REPLACE,
    };
    return (struct h1_edit){
        .action = (size_t)from->action < ARRAY_LEN(actions) ? actions[from->action] : H1_EDIT_SET,
        .always = from->always,
        .keeps_empty = from->has_omit_empty && !from->omit_empty,
    };
}

/* Checks the name again, because a node does not validate the Settings that it receives. */
static int edit_new(const Skein__HeaderAction *from, enum template_place place,
                    struct h1_edit *edit, struct err_info *err)
{
    const char *name = header_edit_name(from);
    size_t len = strlen(name);
    if (!h1_is_token(name, len) || len > TEMPLATE_NAME_MAX || h1_edit_refuses(name, len)) {
        return err_set(err, RC_INVALID, "header %.60s cannot be changed", name);
    }
    *edit = header_edit_of(from);
    edit->name = mem_strdup(name);
    edit->id = (uint8_t)h1_name_id(name, len);
    edit->name_len = (uint16_t)len;
    if (from->name_pattern != NULL) {
        edit->action = H1_EDIT_DELETE_PATTERN;
        return RC_OK;
    }
    if (edit->action == H1_EDIT_REPLACE) {
        edit->match = regex_new(from->match != NULL ? from->match : "", false, err);
        if (edit->match == NULL) {
            return err_prefix(err, RC_INVALID, "header %.60s", name);
        }
        place = place == TEMPLATE_IN_RESPONSE ? TEMPLATE_IN_RESPONSE_REPLACE : TEMPLATE_IN_URL;
    }
    if (from->secret_value != NULL && strcmp(from->secret_value, HEADER_SECRET_HIDDEN) == 0) {
        edit->action = H1_EDIT_DELETE; /* the client's own value must not pass for the secret */
    }
    if (edit->action == H1_EDIT_DELETE) {
        return RC_OK;
    }
    if (from->secret_value != NULL) {
        edit->value = template_literal(from->secret_value);
        return RC_OK;
    }
    int rc = template_new(from->value != NULL ? from->value : "", place, &edit->value, err);
    return rc != RC_OK ? err_prefix(err, rc, "header %.60s", name) : RC_OK;
}

static void add_statuses(struct h1_edits *edits, size_t index, size_t count,
                         const Skein__HeaderAction *from)
{
    if (from->n_statuses == 0) {
        return;
    }
    if (edits->statuses == NULL) {
        edits->statuses = mem_array(count, sizeof(*edits->statuses));
    }
    struct h1_edit_statuses *own = &edits->statuses[index];
    own->count = (uint16_t)MIN(from->n_statuses, ARRAY_LEN(own->ranges));
    for (size_t i = 0; i < own->count; i++) {
        char *end = NULL;
        own->ranges[i].low = (uint16_t)strtoul(from->statuses[i], &end, 10);
        own->ranges[i].high =
            *end == '-' ? (uint16_t)strtoul(end + 1, NULL, 10) : own->ranges[i].low;
    }
}

static bool covers_status(const struct h1_edits *edits, size_t index, unsigned status)
{
    const struct h1_edit_statuses *own = edits->statuses != NULL ? &edits->statuses[index] : NULL;
    bool found = own == NULL || own->count == 0;
    for (size_t i = 0; !found && i < own->count; i++) {
        found = status >= own->ranges[i].low && status <= own->ranges[i].high;
    }
    return found;
}

/* Returns H1_BIT of the edited name. For a pattern, only those that the codecs write count. */
static uint64_t edited_names(const struct h1_edit *edit)
{
    static const char *const written[] = {"date",
                                          "forwarded",
                                          "x-forwarded-for",
                                          "x-forwarded-host",
                                          "x-forwarded-port",
                                          "x-forwarded-proto"};
    uint64_t names = H1_BIT(edit->id) & ~H1_BIT(H1_OTHER);
    for (size_t i = 0; edit->action == H1_EDIT_DELETE_PATTERN && i < ARRAY_LEN(written); i++) {
        if (header_pattern_matches(edit->name, written[i], strlen(written[i]))) {
            names |= H1_BIT(h1_name_id(written[i], strlen(written[i])));
        }
    }
    return names;
}

int header_edits_init(struct h1_edits *edits, const Skein__HeaderActions *from,
                      enum template_place place, struct err_info *err)
{
    bool in_response = place == TEMPLATE_IN_RESPONSE;
    size_t count = from == NULL ? 0 : in_response ? from->n_response : from->n_request;
    edits->items = count != 0 ? mem_array(count, sizeof(*edits->items)) : NULL;
    for (size_t i = 0; i < count; i++) {
        const Skein__HeaderAction *action = in_response ? from->response[i] : from->request[i];
        int rc = edit_new(action, place, &edits->items[edits->count++], err);
        if (rc != RC_OK) {
            return rc;
        }
        add_statuses(edits, i, count, action);
        if (action->when != NULL) {
            if (edits->conditions == NULL) {
                edits->conditions = mem_array(count, sizeof(*edits->conditions));
            }
            edits->conditions[i] = action->when;
        }
        edits->names |= edited_names(&edits->items[i]);
        edits->has_patterns |= edits->items[i].match != NULL || action->name_pattern != NULL;
    }
    return RC_OK;
}

int request_edits_init(struct h1_edits *edits, Skein__HeaderAction **actions, size_t count,
                       struct err_info *err)
{
    const Skein__HeaderActions list = {.n_request = count, .request = actions};
    return header_edits_init(edits, &list, TEMPLATE_IN_REQUEST, err);
}

void header_edits_deinit(struct h1_edits *edits)
{
    for (size_t i = 0; i < edits->count; i++) {
        mem_free(edits->items[i].name);
        template_free(edits->items[i].value);
        regex_free(edits->items[i].match);
    }
    mem_free(edits->items);
    mem_free(edits->statuses);
    mem_free((void *)edits->conditions);
}

static void config_deinit(void *arg)
{
    struct headers_config *config = arg;
    policy_keeps_deinit(&config->keeps);
    header_edits_deinit(&config->edits);
    if (config->chain != NULL) {
        header_edits_deinit(config->chain);
        mem_free(config->chain);
    }
}

static int compile_edits(const Skein__HeaderActions *from, enum template_place place,
                         void **ret_config, struct err_info *err)
{
    static struct shared_type configs = {.deinit = config_deinit};
    bool in_response = place == TEMPLATE_IN_RESPONSE;
    if (from == NULL || (in_response ? from->n_response : from->n_request) == 0) {
        return RC_OK;
    }
    const void *list = in_response ? from->response : from->request;
    *ret_config = shared_find_for(&configs, list);
    if (*ret_config != NULL) {
        return RC_OK;
    }
    struct headers_config *config = *ret_config = shared_new(&configs, sizeof(*config));
    int rc = header_edits_init(&config->edits, from, place, err);
    if (rc == RC_OK && in_response) {
        rc = policy_keeps_init(&config->keeps, &config->edits, err);
    }
    if (rc == RC_OK) {
        shared_attach_to(config, list);
    }
    return rc;
}

static int compile_settings_request(const struct filter_source *from, void **ret_config,
                                    struct err_info *err)
{
    int rc = compile_edits(from->settings->headers, TEMPLATE_IN_REQUEST, ret_config, err);
    struct headers_config *config = *ret_config;
    if (rc != RC_OK || config == NULL || (config->edits.names & H1_BIT(H1_X_FORWARDED_FOR)) == 0) {
        return rc;
    }
    Skein__HeaderAction edit = SKEIN__HEADER_ACTION__INIT, *list = &edit;
    edit.name = unconst(FWD_CHAIN_HEADER);
    edit.value = unconst(FWD_CHAIN_VALUE);
    config->chain = mem_new(sizeof(*config->chain));
    return request_edits_init(config->chain, &list, 1, err);
}

static int compile_request(const struct filter_source *from, void **ret_config,
                           struct err_info *err)
{
    return compile_edits(from->route->headers, TEMPLATE_IN_REQUEST, ret_config, err);
}

static int compile_settings_response(const struct filter_source *from, void **ret_config,
                                     struct err_info *err)
{
    return compile_edits(from->settings->headers, TEMPLATE_IN_RESPONSE, ret_config, err);
}

static int compile_response(const struct filter_source *from, void **ret_config,
                            struct err_info *err)
{
    return compile_edits(from->route->headers, TEMPLATE_IN_RESPONSE, ret_config, err);
}

/* Compiles the whole list, so that the values have the same slots as in the later filter. */
static int compile_early(const Skein__HeaderActions *headers, void **ret_config,
                         struct err_info *err)
{
    int rc = compile_edits(headers, TEMPLATE_IN_RESPONSE, ret_config, err);
    struct headers_config *config = *ret_config;
    if (rc != RC_OK || config == NULL) {
        return rc;
    }
    for (size_t i = 0; i < config->edits.count && config->keeps.count != 0; i++) {
        if (config->edits.items[i].always && config->edits.items[i].value != NULL &&
            config->edits.items[i].value->has_vars) {
            return RC_OK;
        }
    }
    shared_unref(config);
    *ret_config = NULL;
    return RC_OK;
}

static int compile_settings_early(const struct filter_source *from, void **ret_config,
                                  struct err_info *err)
{
    return compile_early(from->settings->headers, ret_config, err);
}

static int compile_route_early(const struct filter_source *from, void **ret_config,
                               struct err_info *err)
{
    return compile_early(from->route->headers, ret_config, err);
}

struct request_source request_source_of(const struct filter *filter)
{
    return (struct request_source){.exchange = filter->exchange,
                                   .request = filter->request,
                                   .scratch = &filter->exchange->worker->value};
}

bool header_edits_apply_matching(const struct h1_edits *edits, const struct filter *filter,
                                 struct h1_head *head, const char *bytes, struct buf *list)
{
    struct request_source source = request_source_of(filter);
    const struct edited_fields fields = {.head = head,
                                         .bytes = bytes,
                                         .added = list,
                                         .dropped = filter->out != NULL ? filter->out->drop : 0,
                                         .source = request_value,
                                         .source_ctx = &source};
    bool is_decided = true;
    for (size_t i = 0; i < edits->count; i++) {
        enum match_result result = header_edit_result(edits, i, filter);
        is_decided &= result != MATCH_UNDECIDED;
        if (result == MATCH_YES) {
            is_decided &= header_edit_apply(&edits->items[i], filter->exchange, &fields);
        }
    }
    return is_decided;
}

enum reason header_edits_to_request(const struct h1_edits *edits, struct filter *filter)
{
    const struct http_message *request = &filter->request->message;
    struct h1_out *out = filter->out;
    /* Edits override the forwarded headers, so those must be written first. */
    if (out->peer != NULL && (edits->names & fwd_drop(FWD_REPLACE)) != 0) {
        if (fwd_put(filter->added, out->peer, out->policy, request->head, request->bytes) !=
            RC_OK) {
            return REASON_HEADERS_TOO_BIG;
        }
        out->drop |= fwd_drop(out->policy);
        out->peer = NULL;
    }
    if (UNLIKELY(edits->conditions != NULL || edits->has_patterns)) {
        return header_edits_apply_matching(edits, filter, request->head, request->bytes,
                                           filter->added)
                   ? REASON_NONE
                   : REASON_MATCH_LIMIT;
    }
    struct request_source source = request_source_of(filter);
    h1_edits_apply(edits, request->head, request->bytes, request_value, &source, filter->added);
    return REASON_NONE;
}

static enum reason on_forward(struct filter *filter)
{
    const struct headers_config *config = filter->config;
    return header_edits_to_request(&config->edits, filter);
}

/* A route's edit overrides those of Settings, even when a forwarding mode stands for it. */
static enum reason on_settings_forward(struct filter *filter)
{
    const struct headers_config *config = filter->config;
    if (config->chain == NULL || filter->out->policy != FWD_KEEP_CHAIN) {
        return on_forward(filter);
    }
    enum reason reason = on_forward(filter);
    return reason != REASON_NONE ? reason : header_edits_to_request(config->chain, filter);
}

/* Cannot reject the request. Values that do not fit are empty in a rejection. */
static enum reason save_early(struct filter *filter)
{
    const struct headers_config *config = filter->config;
    struct request_source source = request_source_of(filter);
    struct buf *values = &filter->exchange->worker->head_out;
    buf_reset(values);
    policy_keep(&config->keeps, &source, values);
    buf_reset(source.scratch); /* in FILTER_REFUSAL it is also filter->added */
    if (!values->full && values->len <= WORKER_LINES_MAX) {
        (void)filter_save(filter, values->data, values->len);
    }
    return REASON_NONE;
}

static enum reason on_request(struct filter *filter)
{
    const struct headers_config *config = filter->config;
    struct request_source source = request_source_of(filter);
    policy_keep(&config->keeps, &source, filter->added);
    return filter_save_added(filter);
}

static bool applies_to_local(const struct h1_edit *edit, const struct filter *filter)
{
    static const char cors[] = "access-control-";
    enum reason reason = filter->answer->reason;
    if ((filter->exchange->grpc && edit->id == H1_CONTENT_TYPE) ||
        (reason == REASON_PREFLIGHT && strncasecmp(edit->name, cors, strlen(cors)) == 0)) {
        return false; /* the protocol determines these */
    }
    return edit->always || reason == REASON_FIXED_RESPONSE || reason == REASON_INTERCEPTED;
}

static void edit_local_response(const struct h1_edits *edits, struct filter *filter,
                                struct response_source *source)
{
    struct exchange *exchange = filter->exchange;
    struct h1_head no_head = {0};
    bool secure = exchange->secure;
    const struct exchange_answer *answer = filter->answer;
    unsigned status = answer->status != 0 ? answer->status : reason_row(answer->reason)->status;
    source->head = &no_head;
    source->bytes = "";
    const struct edited_fields fields = {.head = &no_head,
                                         .bytes = "",
                                         .added = filter->added,
                                         .source = response_value,
                                         .source_ctx = source};
    /* For %{scheme}: the flag is set only once a request has a route. */
    exchange->secure = secure || exchange->client->ops->tls(exchange->client) != NULL;
    for (size_t i = 0; i < edits->count; i++) {
        if (applies_to_local(&edits->items[i], filter) && covers_status(edits, i, status) &&
            header_edit_result(edits, i, filter) == MATCH_YES) {
            (void)header_edit_apply(&edits->items[i], exchange, &fields);
            filter->added->full = false; /* the response goes out without what does not fit */
        }
    }
    exchange->secure = secure;
    source->head = NULL;
}

enum reason header_edits_to_response(const struct h1_edits *edits, struct filter *filter,
                                     const char *kept, size_t kept_len)
{
    struct response_source source = {
        .exchange = filter->exchange,
        .kept = kept,
        .kept_len = kept_len,
        .scratch = &filter->exchange->worker->value,
    };
    if (filter->response == NULL) {
        edit_local_response(edits, filter, &source);
        return REASON_NONE;
    }
    struct h1_head *head = filter->response->head;
    source.head = head;
    source.bytes = filter->response->bytes;
    /* After an edit of Date, the codec must not add its own. */
    if (edits->statuses == NULL && edits->conditions == NULL && !edits->has_patterns) {
        h1_edits_apply(edits, head, source.bytes, response_value, &source, filter->added);
        head->present |= edits->names & H1_BIT(H1_DATE);
        return REASON_NONE;
    }
    const struct edited_fields fields = {.head = head,
                                         .bytes = source.bytes,
                                         .added = filter->added,
                                         .source = response_value,
                                         .source_ctx = &source};
    for (size_t i = 0; i < edits->count; i++) {
        if (covers_status(edits, i, head->status) &&
            header_edit_result(edits, i, filter) == MATCH_YES) {
            if (!header_edit_apply(&edits->items[i], filter->exchange, &fields)) {
                return REASON_MATCH_LIMIT;
            }
            head->present |= edited_names(&edits->items[i]) & H1_BIT(H1_DATE);
        }
    }
    return REASON_NONE;
}

static enum reason on_response(struct filter *filter)
{
    const struct headers_config *config = filter->config;
    size_t len = 0;
    const char *kept = filter_state(filter, &len);
    if (kept == NULL && filter->response == NULL) { /* rejected before on_request ran */
        struct filter early = *filter;
        early.row = filter->row == FILTER_ROW_response_headers ? FILTER_ROW_always_headers
                                                               : FILTER_ROW_settings_always_headers;
        kept = filter_state(&early, &len);
    }
    return header_edits_to_response(&config->edits, filter, kept, len);
}

FILTER(settings_always_headers) = {
    .name = "Settings.headers.response.always",
    .compile = compile_settings_early,
    .free = shared_unref,
    .on = {[FILTER_ARRIVAL] = save_early},
};

FILTER(always_headers) = {
    .name = "headers.response.always",
    .compile = compile_route_early,
    .free = shared_unref,
    .on = {[FILTER_REFUSAL] = save_early, [FILTER_REQUEST] = save_early},
};

FILTER(settings_request_headers) = {
    .name = "Settings.headers.request",
    .compile = compile_settings_request,
    .free = shared_unref,
    .on = {[FILTER_FORWARD] = on_settings_forward},
};

FILTER(request_headers) = {
    .name = "headers.request",
    .compile = compile_request,
    .free = shared_unref,
    .on = {[FILTER_FORWARD] = on_forward},
};

FILTER(settings_response_headers) = {
    .name = "Settings.headers.response",
    .compile = compile_settings_response,
    .free = shared_unref,
    .on = {[FILTER_REQUEST] = on_request,
           [FILTER_RESPONSE] = on_response,
           [FILTER_LOCAL_RESPONSE] = on_response},
};

FILTER(response_headers) = {
    .name = "headers.response",
    .compile = compile_response,
    .free = shared_unref,
    .on = {[FILTER_REQUEST] = on_request,
           [FILTER_RESPONSE] = on_response,
           [FILTER_LOCAL_RESPONSE] = on_response},
};

/* ---- dropUnusualHeaders and upgrades ---- */

static int compile_unusual(const struct filter_source *from, void **ret_config,
                           struct err_info *err)
{
    (void)err;
    *ret_config = from->route->drop_unusual_headers ? unconst(from->route) : NULL;
    return RC_OK;
}

/* identity_strip_trailers does the same for trailers. */
static enum reason drop_unusual(struct filter *filter)
{
    const struct http_message *request = &filter->request->message;
    for (uint32_t i = 0; i < request->head->field_count; i++) {
        struct h1_field *field = &request->head->fields[i];
        const char *name = request->bytes + field->name.off;
        if (h1_name_is_unusual(name, field->name.len)) {
            field->drop = true;
            FILTER_STEP(filter->exchange, "dropUnusualHeaders removes %.*s", (int)field->name.len,
                        name);
        }
    }
    return REASON_NONE;
}

FILTER(unusual_headers) = {
    .name = "dropUnusualHeaders",
    .compile = compile_unusual,
    .on = {[FILTER_REQUEST] = drop_unusual},
};

static int compile_upgrades(const struct filter_source *from, void **ret_config,
                            struct err_info *err)
{
    (void)err;
    *ret_config = from->route->has_upgrades && !from->route->upgrades ? unconst(from->route) : NULL;
    return RC_OK;
}

static enum reason drop_upgrade(struct filter *filter)
{
    const struct http_message *request = &filter->request->message;
    if (!request->head->upgrade) {
        return REASON_NONE;
    }
    /* An extended CONNECT has no ordinary form: any 2xx would tell the client that a tunnel is
     * open. */
    if (request->version >= HTTP_2) {
        return REASON_CONNECT_METHOD;
    }
    request->head->upgrade = false; /* Upgrade is hop-by-hop, so it is now left out */
    FILTER_STEP(filter->exchange, "upgrades is false, so the endpoint gets no Upgrade header");
    return REASON_NONE;
}

FILTER(upgrades) = {
    .name = "upgrades",
    .compile = compile_upgrades,
    .on = {[FILTER_REQUEST] = drop_upgrade},
};
